# shellcheck shell=bash disable=SC2034 # lib.sh reads the variables
# etcd is reachable only at the container's address, which changes when the container is recreated.
require_test_host || exit
build_plain_image
start_project milvus
endpoint=$(endpoint_of milvus-etcd)
put_keys a
protect
expect 0 lifeboat doctor
expect 0 lifeboat drill

say 'the container is recreated'
compose milvus down
compose milvus up --detach
[ "$(endpoint_of milvus-etcd)" != "$endpoint" ] || fail 'Docker has reused the address'
endpoint=$(endpoint_of milvus-etcd)
put_keys b
eventually is_stored

say 'the data is deleted'
compose milvus stop
rm -r /srv/milvus/volumes/etcd/member
expect 0 lifeboat recover run --yes
endpoint=$(endpoint_of milvus-etcd)
has_keys a b
