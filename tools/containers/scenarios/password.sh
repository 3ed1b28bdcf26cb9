# shellcheck shell=bash disable=SC2154 # lib.sh sets $password
# ETCD_ROOT_PASSWORD is in the container's environment and in its log. `expect` fails if a command
# prints it, so this scenario runs the most verbose ones.
require_test_host || exit
build_bitnami_image
start_project apisix
put_keys a
equal "$(docker logs apisix-etcd-1 2>&1 | grep -c "$password")" 1
expect 0 lifeboat init --dry-run --repo /var/backups/etcd
protect
expect 0 lifeboat doctor --json
expect 0 lifeboat drill --json
compose apisix stop
damage_database "$(volume_path apisix_data)/data"
compose apisix start
eventually has_restarted apisix-etcd-1
expect 3 lifeboat doctor --json
expect 0 lifeboat recover run --dry-run --verbose
expect 0 lifeboat recover run --dry-run --json
expect 0 lifeboat recover run --yes --verbose
has_keys a
expect 0 journalctl --unit lifeboat
expect 1 grep -rlf <(echo "$password") /etc/lifeboat /var/backups/etcd /var/lib/lifeboat /root
