# shellcheck shell=bash disable=SC2154,SC2164 # a part of ./demo, which sets what is used here, and errexit
# The story of ./demo history: a namespace is deleted, and comes back as it was one revision before.

# shellcheck source=tools/demo/solo.sh
. tools/demo/solo.sh
export LIFEBOAT_REPO=$folder/repository LIFEBOAT_CLUSTER=demo LIFEBOAT_SPOOL_DIR=$folder
namespace=/registry/namespaces/shop

# Every key with its value and its revisions.
dump_keys() { etcdctl get / --prefix -w fields | sed -n '/^"Key"/,$p'; }
show_keys() { run etcdctl get /registry/ --prefix --keys-only | grep .; }

tell "1. Start one etcd member and a continuous backup (history) that records every change."
start_etcd
until_healthy
steadily etcdctl put /registry/namespaces/default '{"metadata":{"name":"default"}}'
start_capture

tell "2. Create the namespace 'shop'. No snapshot contains it."
steadily etcdctl put $namespace '{"metadata":{"name":"shop"}}'
objects=(deployments/shop/web pods/shop/web-1 secrets/shop/payments)
for object in "${objects[@]}"; do steadily etcdctl put "/registry/$object" "created at $(date +%T.%N)"; done
show_keys
before=$(dump_keys)

tell "3. Delete the namespace as Kubernetes does: mark it, delete its objects, then remove it."
steadily etcdctl put $namespace "{\"metadata\":{\"name\":\"shop\",\"deletionTimestamp\":\"$(date -u +%FT%TZ)\"}}"
for object in "${objects[@]}" namespaces/shop; do steadily etcdctl del "/registry/$object"; done
show_keys

tell "4. History shows what changed and when."
until_recorded
run lifeboat log history --limit 6

tell "5. Point-in-time recovery: stop etcd and restore the last revision before the deletion."
stop_everything
run mv data data.old
run lifeboat restore --at before-delete:$namespace --name solo --data-dir data

tell "6. Start etcd. The namespace is restored."
start_etcd
until_healthy
show_keys
[[ $before = *payments* && $(dump_keys) = "$before" ]] || { echo "The restored keys differ from those before the deletion." >&2; exit 1; }
echo "Every key has the same value and revisions as before the deletion."
