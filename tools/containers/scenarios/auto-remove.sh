# shellcheck shell=bash
# Stopping a container that has --rm deletes it, so a recovery must not stop it.
require_test_host || exit
build_plain_image
quietly docker run --detach --rm --name etcd --network host --volume /srv/etcd:/data \
  localhost/etcd:v3.5 etcd --data-dir /data
put_keys a
protect_with_warning
expect '[1-5]' lifeboat recover run --yes --allow-healthy
prints '--rm'
equal "$(inspect etcd State.Running)" true
has_keys a
