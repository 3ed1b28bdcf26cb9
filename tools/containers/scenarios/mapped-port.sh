# shellcheck shell=bash disable=SC2034 # lib.sh reads the variables
# The published port differs from the one that etcd listens on.
require_test_host || exit
build_bitnami_image
sed -i 's/2379:2379/12379:2379/' /test/projects/apisix.yaml
start_project apisix
endpoint=127.0.0.1:12379
put_keys a
protect
expect 0 lifeboat doctor
compose apisix down --volumes
compose apisix up --detach
follow_status
has_keys a
