# shellcheck shell=bash
# The container is stopped and its data is deleted, so neither a process nor a file shows the data
# directory. The image derives it from another variable, as Bitnami's 3.5 does.
require_test_host || exit
sed -i 's|ETCD_DATA_DIR=.*|ETCD_DATA_DIR="${ETCD_VOLUME_DIR}/data"|' /test/bitnami/etcd-env.sh
build_bitnami_image
start_project apisix
data=$(volume_path apisix_data)/data
put_keys a
protect
compose apisix stop
rm -r "$data"
expect '1|3' lifeboat doctor
follow_cure
has_keys a
equal "$(find "$data" ! -uid 1001)" ''
