# shellcheck shell=bash disable=SC2154,SC2164 # a part of ./demo, which sets what is used here, and errexit
# The story of ./demo repair: one etcd, no backup, a power cut.

start_etcd() {
  setsid etcd --name solo --data-dir data --logger zap \
    --listen-client-urls "$ETCDCTL_ENDPOINTS" --advertise-client-urls "$ETCDCTL_ENDPOINTS" \
    --listen-peer-urls "$peer_url" --initial-advertise-peer-urls "$peer_url" --initial-cluster "solo=$peer_url" \
    >etcd.log 2>&1 </dev/null &
  etcd_pid=$!
}

stop_everything() {
  [ -n "${etcd_pid:-}" ] || return 0
  kill -9 "$etcd_pid" 2>/dev/null || true
  wait "$etcd_pid" 2>/dev/null || true # until it is gone, and without the shell's word on it
  etcd_pid=''
}

cd "$folder"
find_ports 2
peer_url=http://127.0.0.1:${ports[1]}
export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=http://127.0.0.1:${ports[0]}

tell "1. One etcd, and no backup: $(etcd --version | head -n 1)."
start_etcd
until_healthy
write_data
hash=$(etcdctl endpoint hashkv -w json | hash_in)

tell "2. The power fails, on a disk that had not written what it said it had: pages of the database hold other bytes."
stop_everything
head -c 1M /dev/zero | tr '\0' x >garbage
run dd if=garbage of=data/member/snap/db bs=4096 seek=2 conv=notrunc status=none

tell "3. etcd does not start."
start_etcd
if wait "$etcd_pid"; then echo "But it did." >&2; exit 1; fi
etcd_pid=''
grep -m 1 -E '^(panic|fatal)' etcd.log

tell "4. One command."
run lifeboat repair data

tell "5. It runs, and the last write that it had acknowledged is there."
start_etcd
until_healthy
run etcdctl get /greeting
[ "$(etcdctl endpoint hashkv -w json | hash_in)" = "$hash" ] || { echo "The data differ." >&2; exit 1; }
echo "HashKV is $hash, as before the power cut."

tell "6. The log also tells what has happened."
run lifeboat log data --limit 3 /single/
