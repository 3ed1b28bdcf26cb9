# shellcheck shell=bash disable=SC2034 # lib.sh reads the variables
# Rootful Podman, on a host without Docker.
require_test_host || exit
engine=podman
build_bitnami_image
remove_docker
quietly podman run --detach --name etcd --restart always --publish 2379:2379 --volume data:/bitnami/etcd \
  --env ETCD_ADVERTISE_CLIENT_URLS=http://etcd:2379 localhost/bitnami/etcd:latest
put_keys a
protect
expect 0 lifeboat doctor
expect 0 lifeboat drill
quietly podman stop etcd
rm -r "$(volume_path data)/data/member"
expect '1|3' lifeboat doctor
follow_cure
has_keys a
