#!/usr/bin/env bash
# A kubeadm host from installation to total loss (tools/kube/node.sh):
#   tools/kube/protect.sh BINARY
#
# Installs the .deb and runs `lifeboat init`. Backups and history must continue after a certificate
# renewal, a rotation of the store's keys and a power loss. Then etcd's data, /etc/kubernetes and the
# kubelet's files are deleted, and kubeadm creates another CA and service account key. The recovery
# sheet, run as printed, must restore the cluster with its own.
# After a second loss, a host with another name and address takes its place.
# Without LIFEBOAT_EXHAUSTIVE=1, the reboot and the new pod are skipped.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tools/kube/lib.sh

tell_all() {
  tail -n 20 "$work"/*.log
  inside crictl ps --all
  inside journalctl --unit lifeboat --lines 40 --no-pager
  inside journalctl --unit kubelet --lines 12 --no-pager
}

begin_kube "$@"
begin_s3
own_namespace protect

# accept_key ID: the store accepts this key, and no earlier one of this script.
accept_key() {
  write_s3_identities "$1"
  kill -HUP "$S3_PID"
  until_true 20 "the store accepts the key $1" s3 --user "$1:$1-secret" "http://$host:8333/backups"
}
is_recorded() { inside lifeboat log history "/registry/configmaps/protect/$1" -w json | has '"put"'; }
with_key() { inside env AWS_ACCESS_KEY_ID="$1" AWS_SECRET_ACCESS_KEY="$1-secret" "${@:2}"; }
# The count of backups may stay the same, because each backup is followed by a prune.
newest_backup() { inside lifeboat list | grep -oE '[0-9]{20}-[0-9T]+Z' | sort | tail -n 1; }
service_pid() { inside systemctl show --value --property MainPID lifeboat; }

# expect_protection NAME: the service records a new object, and takes a backup on request.
expect_protection() {
  local before
  kubectl create configmap "$1" >/dev/null
  pause=1 until_true 60 "history continues: $1" is_recorded "$1"
  before=$(newest_backup)
  inside systemctl kill --signal USR1 lifeboat
  has_new_backup() { [[ $(newest_backup) > $before ]]; }
  pause=1 until_true 60 "backups continue: $1" has_new_backup
  inside lifeboat status
}

lose_host() {
  cut_power
  rm -rf "$NODE"/disk/{var/lib/etcd,etc/kubernetes,etc/lifeboat,var/lib/lifeboat,var/cache/lifeboat} \
    "$NODE"/kubelet/{pki,config.yaml,instance-config.yaml,kubeadm-flags.env}
}

# recover [ARGUMENTS]: runs the sheet, whose output is then in $work/recovered. It may exit with $code.
recover() {
  { with_key second sh -c "cd '$work/recovery' && sh ../sheet $*" </dev/null 2>&1 || [ $? = "${code:-0}" ]; } |
    tee "$work/recovered" ||
    { note_cause 'the sheet failed' "$(cat "$work/recovered")"; exit 1; }
  has '^Protected: ' <"$work/recovered" || fail 'the backups were not resumed'
}

# --- setup
DPKG_DEB_COMPRESSOR_LEVEL=1 tools/release/package.sh "$binary" "$work/packages" 2>"$work/package.log"
accept_key first
started=$SECONDS
inside dpkg --install "$work"/packages/*.deb >"$work/dpkg.log"
with_key first lifeboat init --yes --repo "s3://backups/protect?endpoint=http://$host:8333" >"$work/sheet"
inside lifeboat status
say "protected with 3 commands in $((SECONDS - started)) s"
inside lifeboat drill # with the etcd of the static pod
cat "$work/sheet"
mkdir "$work/recovery"
inside cat /etc/lifeboat/key.txt >"$work/recovery/key.txt"

# --- renewals, without a restart
pid=$(service_pid)
inside kubeadm certs renew all --config /etc/kubeadm.yaml >"$work/renew.log"
accept_key second
inside sh -c 'cd /etc/lifeboat; echo second >access-key-id; echo second-secret >secret-access-key'
! s3 --user first:first-secret "http://$host:8333/backups" 2>/dev/null || fail 'the old key still works'
expect_protection renewed
[ "$(service_pid)" = "$pid" ] || fail 'the service was restarted'

# --- a reboot
if is_exhaustive; then
  cut_power
  power_on
  until_true 120 'the API server is back' kubectl get configmap renewed --request-timeout=2s
  expect_protection rebooted
fi

# --- total loss; the last object is in no backup, only in history
kubectl create configmap latest >/dev/null
pause=1 until_true 60 'history has the last object' is_recorded latest
own_keys() { inside sha256sum /etc/kubernetes/pki/{ca.crt,sa.key} /var/lib/kubelet/pki/kubelet.{crt,key}; }
keys=$(own_keys)
lose_host
# A kubelet that starts between the installation of two files would create its own certificate.
sed -i 's/^RestartSec=.*/RestartSec=100ms/' "$NODE/disk/etc/systemd/system/kubelet.service"
power_on
inside kubeadm init phase certs ca --config /etc/kubeadm.yaml >"$work/certs.log" 2>&1
inside kubeadm init phase certs sa >>"$work/certs.log" 2>&1

started=$SECONDS
recover --original-is-lost
until_true 120 'the API server responds' kubectl get configmap latest --request-timeout=2s
say "recovered with the sheet in $((SECONDS - started)) s"
[ "$(own_keys)" = "$keys" ] || fail 'the cluster has another CA, service account key or kubelet key'
inside sh -c '! ls -d /var/backups/lifeboat-*/var/lib/kubelet 2>/dev/null' || fail 'the kubelet ran while its files were installed'
inside sh -c 'test -s /var/backups/lifeboat-*/etc/kubernetes/pki/ca.key' || fail 'the replaced CA was not kept'
[ "$(inside stat -c %a / /etc /var/lib | sort -u)" = 755 ] || fail 'the sheet changed system directories'

# --- a new name and address, with a CronJob that is due and expired certificates
kubectl create cronjob billing --image="$programs" --schedule="$distant_schedule" -- true >/dev/null
kubectl patch cronjob billing --type merge -p '{"spec":{"suspend":true}}' >/dev/null
kubectl patch cronjob billing --subresource status -p '{"status":{"lastScheduleTime":"2020-01-01T00:00:00Z"}}' >/dev/null
inside sh -c 'cd /etc/kubernetes; mv manifests/kube-controller-manager.yaml .'
has_no_controllers() { [ -z "$(inside crictl ps --quiet --name kube-controller-manager)" ]; }
until_true 60 'the controller manager has stopped' has_no_controllers
kubectl patch cronjob billing -p '{"spec":{"suspend":false}}' >/dev/null
kubectl taint node node1 dedicated=own:PreferNoSchedule >/dev/null
inside systemctl stop kubelet
inside sh -c 'cd /etc/kubernetes; mv kube-controller-manager.yaml manifests; echo "# edited" >>manifests/etcd.yaml'
(
  cd "$NODE/disk/etc/kubernetes/pki"
  openssl req -new -key apiserver-etcd-client.key -subj /CN=kube-apiserver-etcd-client |
    openssl x509 -req -CA etcd/ca.crt -CAkey etcd/ca.key -days 0 -out apiserver-etcd-client.crt
  sed -i "s|certificate-data: .*|certificate-data: $(base64 -w 0 apiserver-etcd-client.crt)|" ../scheduler.conf
)
inside lifeboat backup --wait 5m
cp "$NODE/disk/etc/kubernetes/pki/ca.crt" "$work/ca.crt"
lose_host
move_node node2 10.200.0.3
power_on

started=$SECONDS
code=6 recover --replaces node1 --original-is-lost
say "recovered at a new address in $((SECONDS - started)) s"
for line in 'CronJobs that are due: protect/billing' '^warning: .* stay suspended' \
  'since the recovery: node2$' 'kubectl delete node node1$'; do
  has "$line" <"$work/recovered" || fail "the sheet did not print: $line"
done
sed -i 's|//10.200.0.2:|//10.200.0.3:|' "$KUBECONFIG"
kubectl get node node2 -o json >"$work/node2.json"
has node-role.kubernetes.io/control-plane <"$work/node2.json" || fail 'the new node lacks its role'
has '"dedicated"' <"$work/node2.json" || fail 'the new node lacks the taint of the old one'
kubectl get configmap cluster-info -n kube-public -o yaml | has //10.200.0.3: || fail 'cluster-info has the old address'
inside grep -q '^# edited' /etc/kubernetes/manifests/etcd.yaml || fail 'the edited manifest was not kept'
inside kubectl --kubeconfig /etc/kubernetes/scheduler.conf auth whoami | has system:kube-scheduler ||
  fail "the scheduler's certificate was not renewed"
cmp "$NODE/disk/etc/kubernetes/pki/ca.crt" "$work/ca.crt"
[ "$(kubectl get cronjob billing -o 'jsonpath={.spec.suspend}')" = true ] || fail 'the CronJob is not suspended'
sed -nE 's/^ +(to skip|to resume|node node1 )[^:]*: //p' "$work/recovered" | sh -ex
[ "$(kubectl get cronjob billing -o 'jsonpath={.spec.suspend}')" = false ] || fail 'the CronJob was not resumed'
[ -z "$(kubectl get jobs -o name)" ] || fail 'the CronJob has run'
is_exhaustive || exit 0

kubectl run pod --image="$programs" --image-pull-policy=Never --restart=Never -- true >/dev/null
has_ended() { [ "$(kubectl get pod pod -o 'jsonpath={.status.phase}')" = Succeeded ]; }
until_true 120 'a new pod has run' has_ended
expect_protection recovered
say 'all is well'
