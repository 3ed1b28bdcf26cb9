#!/usr/bin/env bash
# Backups of CSI VolumeSnapshots, on a Kubernetes of one node (tools/kube/lib.sh, csi.sh):
#   tools/kube/volume-snapshots.sh BINARY
#
# The operator is installed from the chart. Most cases run at the same time.
# 1. A backup waits for missing snapshot CRDs.
# 2. Under write load, a backup has every write that was acknowledged before the cut, also if the
#    WAL is on a second volume.
# 3. A backup waits for its class, a schedule takes a snapshot, and a user's snapshot is imported.
# 4. The operator is killed while it waits for a snapshot, and while Jobs run.
# 5. A snapshot times out, the driver reports an error, and EtcdBackups are deleted midway.
# 6. No claim, volume or snapshot is left, except the user's.
# Needs root, what tools/install.sh kube provides, and what the header of tools/kube/node.sh says.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tools/kube/lib.sh
. tools/kube/csi.sh
: "${LIFEBOAT_HELM:?}"

tell_all() {
  kubectl get pods,jobs,persistentvolumeclaims,persistentvolumes -o wide
  kubectl get etcdbackups,volumesnapshots,volumesnapshotcontents -o yaml
  kubectl get events --sort-by=.lastTimestamp | tail -n 40
  inside journalctl "${csi_units[@]/#/--unit=}" --lines 60 --no-pager
  kubectl logs -l app.kubernetes.io/component=operator --tail 60
  kubectl logs -l lifeboat.dev/job=backup --prefix --tail 20
}

begin_kube "$@"
own_namespace snapshots
begin_s3
pause=1 # there is much to wait for, and each kubectl takes CPU time from it

# backup NAME STATEFULSET OPTIONS [LINE of the spec]: stored under the cluster name NAME.
backup() {
  kubectl apply -f - >/dev/null <<YAML
apiVersion: lifeboat.dev/v1alpha1
kind: EtcdBackup
metadata: {name: $1}
spec:
  storeName: ${store:-s3}
  cluster: {name: $1, statefulSet: {name: $2}}
  volumeSnapshot: {$3}
  ${4:-}
YAML
}
# of NAME PATH: a field of an EtcdBackup's status.
of() { kubectl get etcdbackup "$1" -o "jsonpath={.status.$2}"; }
is() { [ "$(of "$1" phase)" = "$2" ]; }
succeeds() { until_true 90 "EtcdBackup $1 has succeeded" is "$1" Succeeded; }
# reports NAME TEXT: its condition Succeeded contains that text.
reports() { of "$1" 'conditions[?(@.type=="Succeeded")]' | has "$2"; }
has_job() { kubectl get jobs -o name | has "/$1-"; }
# pod_is NAME PHASE: the pod of its Job.
pod_is() { kubectl get pods --field-selector "status.phase=$2" -o name | has "^pod/$1-"; }
in_store() {
  AWS_ACCESS_KEY_ID=key AWS_SECRET_ACCESS_KEY=a-secret "$binary" "$@" \
    --repo "s3://backups/snapshots?endpoint=http://$host:8333&region=us-east-1"
}
helm() { PYTHONPATH=$LIFEBOAT_HELM python3 tools/test/helm.py "$KUBECONFIG" snapshots "$@" >/dev/null; }

# --- 1. without CRDs
kubectl apply --server-side -f deploy/operator/base/crds.yaml >/dev/null
helm install snapshots '{"watchNamespaces": ["snapshots"], "crds": {"install": false}, "aggregatedRoles": false,
  "image": {"repository": "localhost/lifeboat", "tag": "test"}}'
store_secret
store s3 snapshots
store slow snapshots-slow 'bandwidthLimit: 1KiB/s'
backup early etcd ''
until_true 90 'a backup waits for the snapshot CRDs' reports early SnapshotApiMissing
kubectl delete etcdbackup early >/dev/null

begin_csi
awk -v RS='---\n' -v ORS='---\n' '!/kind: PersistentVolume\n/' tools/kube/etcd-volumes.yaml |
  sed 's/storageClassName: ""/storageClassName: csi/; s/runAsGroup: 1000/&, fsGroup: 1000/' |
  kubectl apply -f - -f tools/kube/etcd-wal.yaml >/dev/null
snapshot_class plain
kubectl annotate volumesnapshotclass plain snapshot.storage.kubernetes.io/is-default-class=true >/dev/null
snapshot_class gated "readyAfter: $work/ready, mountAfter: $work/mount"
snapshot_class stuck "readyAfter: $work/never"
snapshot_class failing 'fail: the disk array is full'
for name in etcd split; do
  snapshot_class "$name" "witness: $work/$name.acknowledged"
  until_true 120 "$name is ready" kubectl rollout status "statefulset/$name" --timeout=1s
done
# Ten minutes for the slow store.
until_true 60 'etcd has incompressible data' kubectl exec etcd-0 -- sh -c 'head -c 600000 /dev/urandom | etcdctl put noise'
etcd_objects=$(csi_objects)

# --- 2. under load
# find_leader STATEFULSET: sets $leader to its address.
find_leader() {
  for leader in $(kubectl get pods -l "app=$1" -o 'jsonpath={.items[*].status.podIP}'); do
    ! curl -sS "http://$leader:2379/metrics" | has 'etcd_server_is_leader 1' -x || return 0
  done
  return 1
}
# write_load STATEFULSET: writes to $leader until $work/calm exists, and records each acknowledged
# key. Keys are in base64, as in etcd's JSON.
write_load() {
  local n key
  for ((n = 0; n < 100000; n++)); do
    [ ! -e "$work/calm" ] || break
    printf -v key 'load%08d' "$n"
    ! curl -s --fail --max-time 30 -o /dev/null "http://$leader:2379/v3/kv/put" -d "{\"key\": \"$key\"}" ||
      echo "$key" >>"$work/$1.acknowledged"
    sleep 0.02
  done
}
for name in etcd split; do
  until_true 60 "$name has a leader" find_leader $name
  write_load $name &
  until_true 60 "$name is under load" awk 'END {exit NR < 20}' "$work/$name.acknowledged"
  backup "busy-$name" $name "className: $name"
done
for name in etcd split; do until_true 60 "the volumes of $name are cut" has_job "busy-$name"; done
touch "$work/calm"

# --- 3. a missing class, a schedule and an import; the backups for 4 and 5 start too
backup late etcd 'className: late'
until_true 60 'a backup waits for its class' reports late ClassMissing
snapshot_class late
kubectl apply -f - >/dev/null <<YAML
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: {name: mine}
spec: {source: {persistentVolumeClaimName: data-etcd-1}}
---
apiVersion: lifeboat.dev/v1alpha1
kind: EtcdBackupSchedule
metadata: {name: yearly, annotations: {lifeboat.dev/run-now: first}}
spec:
  schedule: "$distant_schedule"
  template: {spec: {storeName: s3, cluster: {name: yearly, statefulSet: {name: etcd}}, volumeSnapshot: {}}}
YAML
backup imported etcd 'name: mine' 'deletionPolicy: Delete'
backup interrupted etcd 'className: gated, claimName: data-etcd-2'
backup stuck etcd 'className: stuck, timeoutSeconds: 10' 'attempts: 1'
backup failing etcd 'className: failing'
store=slow backup slow etcd '' 'deletionPolicy: Delete'

# --- 4. killed
operator() { kubectl get pods -l app.kubernetes.io/component=operator "$@"; }
kill_operator() {
  local container
  until_true 60 'the operator runs' operator_runs
  container=$(operator -o 'jsonpath={.items[0].status.containerStatuses[0].containerID}')
  inside crictl stop --timeout 0 "${container#*//}" >/dev/null
  # Otherwise the next one would wait for the restart delay, and for the Lease to expire.
  kubectl delete pod -l app.kubernetes.io/component=operator --grace-period=0 --force >/dev/null 2>&1
  kubectl delete leases --all >/dev/null
  say "the operator is killed while $1"
}
operator_runs() { operator --field-selector status.phase=Running -o name | has .; }
until_true 60 'a backup waits for its snapshot' reports interrupted 'the CSI driver has not finished it'
kill_operator 'it waits for a snapshot'
touch "$work/ready"
until_true 90 'the next operator has created the Job' has_job interrupted
until_true 90 'another Job is uploading' pod_is slow Running
kill_operator 'Jobs run'
touch "$work/mount"

# --- 5. failures, and deletion midway
until_true 60 "a backup reports the driver's error" reports failing 'the disk array is full'
is slow Running || fail "the slow backup has ended: $(of slow conditions)"
kubectl delete etcdbackup failing slow --wait=false >/dev/null
until_true 60 'a backup fails because its snapshot is not ready in time' is stuck Failed
reports stuck SnapshotNotReady || fail "it failed for another reason: $(of stuck conditions)"

# --- the results
# restores STATEFULSET: a real etcd, restored from its backup, has every key acknowledged before the cut.
restores() {
  local at_cut=$work/$1.acknowledged.at-cut url=http://127.0.0.1:12379 server lost
  in_store restore --cluster "busy-$1" --data-dir "$work/$1.restored" >"$work/restore.log" 2>&1 || fail "$(cat "$work/restore.log")"
  "$LIFEBOAT_ETCD_3_7/etcd" --data-dir "$work/$1.restored" --listen-client-urls $url --advertise-client-urls $url \
    --listen-peer-urls http://127.0.0.1:12380 2>"$work/etcd.log" &
  server=$!
  read_keys() { "$LIFEBOAT_ETCD_3_7/etcdctl" --endpoints $url get '' --prefix --keys-only -w json >"$work/keys"; }
  until_true 30 "the backup of $1 is restored" read_keys
  kill "$server"
  wait "$server" || true
  lost=$(grep -o 'load[0-9]*' "$work/keys" | sort | comm -13 - "$at_cut")
  [ -z "$lost" ] || fail "$1 has lost acknowledged writes: $lost"
  say "it has all $(wc -l <"$at_cut") writes that were acknowledged before the cut"
}
for name in etcd split; do succeeds "busy-$name"; restores $name; done
[ "$(of busy-split 'volumeSnapshot.volumes[*].claimName')" = 'data-split-0 wal-split-0' ] || fail "$(of busy-split volumeSnapshot)"
scheduled=$(kubectl get etcdbackups -l lifeboat.dev/schedule=yearly -o 'jsonpath={.items[0].metadata.name}')
for name in "$scheduled" imported interrupted late; do
  succeeds "$name"
  in_store verify --cluster "$(of "$name" cluster)" >"$work/verify.log" 2>&1 || fail "$name: $(cat "$work/verify.log")"
done
[ "$(of interrupted attempts)" = 1 ] || fail 'killing the operator cost an attempt'

# --- 6. nothing is left, although most EtcdBackups still exist
kubectl wait etcdbackup busy-etcd busy-split --for condition=CleanedUp --timeout=120s >/dev/null
! kubectl get volumesnapshots,persistentvolumeclaims -o name | has /busy- || fail 'CleanedUp is true too early'
kubectl delete etcdbackup imported failing slow --ignore-not-found --timeout=240s >/dev/null
uid=$(kubectl get volumesnapshot mine -o 'jsonpath={.metadata.uid}')
# only_left OBJECT...: besides the volumes of etcd.
only_left() { diff <(printf '%s\n' "$etcd_objects" "$@" | sort) <(csi_objects | sort); }
until_true 90 "only etcd's volumes and the user's snapshot are left" only_left "snapshot-$uid" \
  volumesnapshot.snapshot.storage.k8s.io/mine "volumesnapshotcontent.snapshot.storage.k8s.io/snapcontent-$uid"
[ -z "$(kubectl get volumesnapshot mine -o 'jsonpath={.metadata.deletionTimestamp}')" ] || fail "the user's snapshot is being deleted"
[ -z "$(kubectl get jobs -o name)" ] || fail "Jobs are left: $(kubectl get jobs)"

kubectl delete etcdbackupschedules,etcdbackups,statefulsets,volumesnapshots --all --timeout=240s >/dev/null
helm uninstall snapshots
# The snapshot controller leaves its finalizer on a claim if two unready snapshots are deleted at once.
kubectl get persistentvolumeclaims -o name |
  xargs kubectl patch --type=merge -p '{"metadata": {"finalizers": ["kubernetes.io/pvc-protection"]}}' >/dev/null
kubectl delete persistentvolumeclaims --all --wait=false >/dev/null
is_empty() { left=$(csi_objects) && [ -z "$left" ]; }
until_true 60 'all volumes are deleted' is_empty
end_csi
say 'all is well'
