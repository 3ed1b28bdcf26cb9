# shellcheck shell=bash disable=SC2154,SC2164 # a part of ./demo, which sets what is used here, and errexit
# The story of ./demo repair: one etcd, no backup, a power cut.

# shellcheck source=tools/demo/solo.sh
. tools/demo/solo.sh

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
if wait "${pids[0]}"; then echo "But it did." >&2; exit 1; fi
pids=()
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
