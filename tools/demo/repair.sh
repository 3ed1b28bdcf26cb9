# shellcheck shell=bash disable=SC2154,SC2164 # a part of ./demo, which sets what is used here, and errexit
# The story of ./demo repair: one etcd, no backup, a power cut.

# shellcheck source=tools/demo/solo.sh
. tools/demo/solo.sh

tell "1. Start one etcd member, with no backup: $(etcd --version | head -n 1)."
start_etcd
until_healthy
write_data
hash=$(etcdctl endpoint hashkv -w json | hash_in)

tell "2. Simulate a power loss on a disk that ignores fsync: kill etcd and corrupt pages of its database."
stop_everything
head -c 1M /dev/zero | tr '\0' x >garbage
run dd if=garbage of=data/member/snap/db bs=4096 seek=2 conv=notrunc status=none

tell "3. etcd fails to start."
start_etcd
if wait "${pids[0]}"; then echo "etcd should have failed on the corrupted database." >&2; exit 1; fi
pids=()
grep -m 1 -E '^(panic|fatal)' etcd.log

tell "4. Repair the data directory from its write-ahead log (WAL)."
run lifeboat repair data

tell "5. etcd starts and has the last acknowledged write."
start_etcd
until_healthy
run etcdctl get /greeting
[ "$(etcdctl endpoint hashkv -w json | hash_in)" = "$hash" ] || { echo "HashKV differs from its value before the power loss." >&2; exit 1; }
echo "HashKV is $hash, the same as before the power loss."

tell "6. The WAL also shows recent changes."
run lifeboat log data --limit 3 /single/
