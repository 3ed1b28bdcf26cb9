#!/usr/bin/env bash
# A kubeadm host from installation to total loss (tools/kube/node.sh):
#   tools/kube/protect.sh BINARY
#
# Installs the .deb and runs `lifeboat init`. Backups and history must continue after a certificate
# renewal, a rotation of the store's keys and a power loss. Then etcd's data, /etc/kubernetes and the
# kubelet's files are deleted, and kubeadm creates another CA and service account key. The recovery
# sheet, run as printed, must restore the cluster with its own.
# Without LIFEBOAT_EXHAUSTIVE=1, the reboot is skipped, and the test ends when the API server is back.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tools/kube/lib.sh

tell_all() {
  tail -n 20 "$work"/*.log
  inside crictl ps --all
  inside journalctl --unit lifeboat --lines 40 --no-pager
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
count_backups() { inside lifeboat list | wc -l; }
service_pid() { inside systemctl show --value --property MainPID lifeboat; }

# expect_protection NAME: the service records a new object, and takes a backup on request.
expect_protection() {
  local before
  kubectl create configmap "$1" >/dev/null
  pause=1 until_true 60 "history continues: $1" is_recorded "$1"
  before=$(count_backups)
  inside systemctl kill --signal USR1 lifeboat
  has_new_backup() { [ "$(count_backups)" -gt "$before" ]; }
  pause=1 until_true 60 "backups continue: $1" has_new_backup
  inside lifeboat status
}

# --- setup
DPKG_DEB_COMPRESSOR_LEVEL=1 tools/package.sh "$binary" "$work/packages" 2>"$work/package.log"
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
own_keys() { inside sh -c 'cd /etc/kubernetes/pki && sha256sum ca.crt sa.key'; }
keys=$(own_keys)
cut_power
rm -rf "$NODE"/disk/{var/lib/etcd,etc/kubernetes,etc/lifeboat,var/lib/lifeboat,var/cache/lifeboat} \
  "$NODE"/kubelet/{pki,config.yaml,instance-config.yaml,kubeadm-flags.env}
power_on
inside kubeadm init phase certs ca --config /etc/kubeadm.yaml >"$work/certs.log" 2>&1
inside kubeadm init phase certs sa >>"$work/certs.log" 2>&1

started=$SECONDS
with_key second sh -c "cd '$work/recovery' && sh ../sheet" </dev/null | tee "$work/recovered"
has '^Protected: ' <"$work/recovered" || fail 'the backups were not resumed'
until_true 120 'the API server responds' kubectl get configmap latest --request-timeout=2s
say "recovered with the sheet in $((SECONDS - started)) s"
[ "$(own_keys)" = "$keys" ] || fail 'the cluster has another CA or service account key'
inside sh -c 'test -s /var/backups/lifeboat-*/etc/kubernetes/pki/ca.key' || fail 'the replaced CA was not kept'
[ "$(inside stat -c %a / /etc /var/lib | sort -u)" = 755 ] || fail 'the sheet changed system directories'
is_exhaustive || exit 0

kubectl run pod --image="$programs" --image-pull-policy=Never --restart=Never -- true >/dev/null
has_ended() { [ "$(kubectl get pod pod -o 'jsonpath={.status.phase}')" = Succeeded ]; }
until_true 120 'a new pod has run' has_ended
expect_protection recovered
say 'all is well'
