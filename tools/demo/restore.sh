# shellcheck shell=bash disable=SC2154,SC2164 # a part of ./demo, which sets what is used here, and errexit
# The story of ./demo: a backup, a disaster, a restore of all members.

client_url() { echo "https://127.0.0.1:${ports[$1]}"; }
peer_url() { echo "https://127.0.0.1:${ports[$(($1 + 3))]}"; }

# start_members DATA: every member with its data in DATA/<name>
start_members() {
  local i name
  for i in 0 1 2; do
    name=${members[$i]}
    setsid etcd --name "$name" --data-dir "$1/$name" --logger zap \
      --listen-client-urls "$(client_url "$i")" --advertise-client-urls "$(client_url "$i")" \
      --listen-peer-urls "$(peer_url "$i")" --initial-advertise-peer-urls "$(peer_url "$i")" \
      --initial-cluster "$initial_cluster" --initial-cluster-token demo \
      --cert-file server.pem --key-file server-key.pem --trusted-ca-file ca.pem --client-cert-auth \
      --peer-cert-file server.pem --peer-key-file server-key.pem --peer-trusted-ca-file ca.pem \
      --peer-client-cert-auth >>"$name.log" 2>&1 </dev/null &
    echo $! >"$name.pid"
  done
  until_healthy
}

stop_everything() {
  local file pid
  for file in "$folder"/*.pid; do
    [ -e "$file" ] || continue
    pid=$(cat "$file")
    kill -9 "$pid" 2>/dev/null || true
    wait "$pid" 2>/dev/null || true # until it is gone, and without the shell's word on it
    rm "$file"
  done
}

# --- the story

cd "$folder"
make_certificates 2>openssl.log
find_ports 6
initial_cluster=m1=$(peer_url 0),m2=$(peer_url 1),m3=$(peer_url 2)
ETCDCTL_ENDPOINTS=$(client_url 0),$(client_url 1),$(client_url 2)
export ETCDCTL_API=3 ETCDCTL_ENDPOINTS ETCDCTL_CACERT=$folder/ca.pem ETCDCTL_CERT=$folder/client.pem ETCDCTL_KEY=$folder/client-key.pem

tell "1. Start a three-member etcd $(etcd --version | sed -n '1s/.* //p') cluster with TLS, and write 121 keys."
start_members data
write_data
echo
echo "lifeboat connects as etcdctl does, here with ETCDCTL_ENDPOINTS, ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY."

tell "2. Back it up. The repository is a directory here; object storage also works."
export LIFEBOAT_REPO=backups LIFEBOAT_CLUSTER=demo LIFEBOAT_SPOOL_DIR=$folder
printf '\n$ export LIFEBOAT_REPO=backups LIFEBOAT_CLUSTER=demo\n'
run lifeboat backup
run lifeboat verify

tell "3. Record every later change too, and write a key that no backup has."
printf '\n$ lifeboat history capture --segment-age 1s &\n'
setsid lifeboat history capture --segment-age 1s >capture.log 2>&1 </dev/null &
echo $! >capture.pid
until_recorded
late="written after the backup"
run etcdctl put /late "$late"
until_recorded
revision=$(etcdctl get /late -w fields | sed -n 's/^"ModRevision" : //p')
expected=$(hash_of_all --rev "$revision")

tell "4. Disaster: all three members are killed, and their data is deleted."
stop_everything
run rm -r data

tell "5. Restore all members, with the backup and the history after it."
echo "Normally the revision is raised above any that clients have seen. Here it is kept, to compare the hashes."
# Without endpoints, the restore does not ask the dead cluster what it would undo.
ETCDCTL_ENDPOINTS='' run lifeboat restore latest --all-members data --bump-revision 0

tell "6. Start the members on the restored data."
start_members data
run lifeboat endpoint health
run etcdctl get /late --print-value-only
[ "$(etcdctl get /late --print-value-only)" = "$late" ] || { echo "The last write is missing." >&2; exit 1; }
[ "$(hash_of_all --rev "$revision")" = "$expected" ] || { echo "The members' HashKV differs from that before the disaster." >&2; exit 1; }

tell "The last write is back, and all members have the same HashKV as before the disaster: $expected."
[ "$keep" = yes ] || echo "To see one command recover all hosts over SSH, run: ./demo recover"

if [ "$keep" = yes ]; then
  LIFEBOAT_REPO=$folder/backups
  write_environment LIFEBOAT_REPO
  tell "The cluster is still running. To connect:  . $folder/environment; lifeboat endpoint status -w table"
  keep_running "$(cat ./*.pid | tr '\n' ' ')"
fi
