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

tell "1. Start a three-member cluster: $(etcd --version | head -n 1), TLS, client certificates."
tell "   lifeboat reads the endpoints and certificates from etcdctl's environment variables:"
env | grep '^ETCDCTL_' | sort
start_members data
run lifeboat member list -w table

tell "2. Write 121 keys, overwriting 100 of them and deleting some."
write_data

export LIFEBOAT_REPO=$folder/backups

tell "3. Back up the running cluster to a repository (a directory here; object storage also works). Every backup is verified."
run lifeboat backup --cluster demo
run lifeboat list -w table
run lifeboat verify
revision=$(lifeboat list -w json | grep -o '"revision":[0-9]*' | cut -d: -f2)
expected=$(lifeboat list -w json | grep -o '"hash_kv":{"hash":[0-9]*' | cut -d: -f3)

tell "4. Simulate a disaster: kill all three members and move their data aside."
stop_everything
run mv data data.lost

tell "5. A dry run shows the selected backup, its age and the data loss:"
run lifeboat restore --dry-run

tell "   Restore all members offline, in one pass. Member names and URLs come from the backup."
tell "   (By default, the revision is bumped above any that clients have seen. This demo keeps it unchanged so
   that the hashes can be compared.)"
run lifeboat restore --all-members data --bump-revision 0

tell "6. Start the members on the restored data."
start_members data
run lifeboat member list -w table
run lifeboat endpoint health --cluster
run lifeboat endpoint hashkv --cluster --rev "$revision" -w json
run etcdctl get /greeting

tell "7. Verify the restore: the backup's HashKV at revision $revision is $expected. All members report:"
hash=$(hash_of_all --rev "$revision")
echo "$hash"
[ "$hash" = "$expected" ] || { echo "The members' HashKV differs from the backup's." >&2; exit 1; }
tell "The cluster is restored and matches the backup."
[ "$keep" = yes ] || echo "To see one command recover all hosts over SSH, run: ./demo recover"

if [ "$keep" = yes ]; then
  write_environment LIFEBOAT_REPO
  tell "The cluster is still running. To connect:  . $folder/environment; lifeboat endpoint status -w table"
  keep_running "$(cat ./*.pid | tr '\n' ' ')"
fi
