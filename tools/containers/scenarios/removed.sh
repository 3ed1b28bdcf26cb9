# shellcheck shell=bash
# The container is gone. The recovery changes nothing until the user has created it again.
require_test_host || exit
state() {
  docker ps --all --quiet
  ls /var/lib/docker/volumes
  checksums /srv /etc/lifeboat
  systemctl show lifeboat --property MainPID
}
build_bitnami_image
start_project apisix
put_keys a
protect
compose apisix down --volumes
before=$(state)
expect '[1-5]' lifeboat recover run --yes
equal "$(state)" "$before"
cd /srv/apisix || exit
follow_hint 0 'docker compose .*create'
expect 0 lifeboat recover run --yes
has_keys a
