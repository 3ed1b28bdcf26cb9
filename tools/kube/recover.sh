#!/usr/bin/env bash
# The most ordinary disaster of a host that kubeadm has made, on a real one (tools/kube/node.sh):
#   tools/kube/recover.sh BINARY
#
# A backup is taken, and more is written. etcd's database is damaged, the power is cut, and the host boots: kubelet starts etcd in vain, and
# has reached no API server since it runs. `lifeboat recover run` brings the cluster back over ssh, and `kubectl get nodes` answers; the script
# says after how many seconds. The API server has every write in the WAL, and pods run again. Before that, the member's
# log must give back a deleted namespace without any backup, and date it by the leases of this very Kubernetes.
# Needs ssh, and what the header of tools/kube/node.sh says.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tools/kube/lib.sh

tell_all() {
  tail -n 20 "$work"/*.log
  inside crictl ps --all
  inside journalctl --unit kubelet --lines 40 --no-pager
}

begin_kube "$@"
own_namespace recover

# --- before: an administrator who reaches the host by ssh, and a backup
ssh-keygen -q -t ed25519 -N '' -f "$work/key"
inside sh -c 'umask 077; mkdir -p ~/.ssh; cat >~/.ssh/authorized_keys' <"$work/key.pub"
echo "10.200.0.2 $(cat "$NODE/disk/etc/ssh/ssh_host_ed25519_key.pub")" >"$work/known_hosts"
cat >"$work/ssh.config" <<CONFIG
Host node1
  HostName 10.200.0.2
  User root
  IdentityFile $work/key
  GlobalKnownHostsFile /dev/null
  UserKnownHostsFile $work/known_hosts
CONFIG
# Deleting the earlier scripts' namespaces after the backup would be a mass deletion, which a recovery refuses.
# A namespace gets its conditions once its contents have been deleted, except for those with finalizers.
namespaces_are_emptied() {
  local pending
  pending=$(kubectl get namespaces --field-selector status.phase=Terminating \
    -o 'go-template={{range .items}}{{if not .status.conditions}}{{.metadata.name}} {{end}}{{end}}') && [ -z "$pending" ]
}
until_true 120 'the deleted namespaces are emptied' namespaces_are_emptied
kubectl create configmap before --from-literal=greeting='hello from before' >/dev/null
backup_began=$(date +%s)
pki=$NODE/disk/etc/kubernetes/pki/etcd
"$binary" backup --repo "$work/backups" --cluster prod --endpoints https://10.200.0.2:2379 \
  --cacert "$pki/ca.crt" --cert "$pki/healthcheck-client.crt" --key "$pki/healthcheck-client.key" 2>"$work/backup.log"
kubectl create configmap after --from-literal=greeting='only in the WAL' >/dev/null

kubectl create namespace doomed >/dev/null
kubectl create configmap precious --namespace doomed >/dev/null
kubectl delete namespace doomed >/dev/null

# --- the disaster
inside dd if=/dev/zero of=/var/lib/etcd/member/snap/db bs=4096 count=64 conv=notrunc status=none
cut_power
"$binary" snapshot save "$work/earlier.db" --data-dir "$NODE/disk/var/lib/etcd" --at before-delete:/registry/namespaces/doomed
"$binary" log "$work/earlier.db" /registry/configmaps/doomed/precious --limit 1 -w json | has '"change":"put"'
not_before=$("$binary" log "$NODE/disk/var/lib/etcd" /registry/namespaces/doomed --limit 1 -w json | sed -E 's/.*"notBefore":"([^"]*)".*/\1/')
[ "$(date +%s --date "$not_before")" -ge "$((backup_began - 60))" ] || fail "no lease dates the deletion: $not_before"
power_on
waits_for_etcd() { inside crictl ps --name kube-apiserver --quiet | has .; }
until_true 120 'kubelet has started an API server, which waits for etcd' waits_for_etcd
! kubectl get nodes --request-timeout=5s >/dev/null 2>&1 || fail 'the cluster lives'

# --- and after it
export LIFEBOAT_STATE_DIR=$work/runs
"$binary" recover plan "$work/prod.yaml" --cluster prod --discover node1 --ssh-config "$work/ssh.config" --backup "$work/backups"
note_answer() {
  until kubectl get nodes --request-timeout=2s; do sleep 1; done
  date +%s.%N >"$work/answered"
} >/dev/null 2>&1
begun=$(date +%s.%N)
note_answer &
"$binary" recover run "$work/prod.yaml" --backup "$work/backups" --yes
until_true 10 'kubectl get nodes answers' test -s "$work/answered"
say "it did so $(awk -v from="$begun" '{printf "%.1f", $1 - from}' "$work/answered") s after the command had begun"

[ "$(kubectl get configmap before -o 'jsonpath={.data.greeting}')" = 'hello from before' ]
kubectl get configmap after >/dev/null || fail "the object that only the member's WAL had is missing"
kubectl run pod --image="$programs" --image-pull-policy=Never --restart=Never -- true >/dev/null
# The scheduler and the controllers find their way back by themselves, once the restored Leases expire.
is_exhaustive || kubectl delete lease -n kube-system kube-scheduler kube-controller-manager >/dev/null
has_ended() { [ "$(kubectl get pod pod -o 'jsonpath={.status.phase}')" = Succeeded ]; }
until_true 120 'the API server has the recovered objects, and a new pod has run to its end' has_ended
inside sh -c 'ls -d /var/lib/etcd/member.lifeboat-*' >/dev/null
"$binary" recover commit prod
say 'all is well: the old data are where they were set aside'
