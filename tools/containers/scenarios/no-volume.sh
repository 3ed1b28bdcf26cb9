# shellcheck shell=bash
# The volume is mounted at the wrong path, so the data is deleted with the container.
require_test_host || exit
build_bitnami_image
sed -i 's|data:/bitnami/etcd|data:/etcd_data|' /test/projects/apisix.yaml
start_project apisix
put_keys a
protect_with_warning
expect '0|1' lifeboat doctor
prints volume
