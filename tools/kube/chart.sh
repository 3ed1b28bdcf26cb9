#!/usr/bin/env bash
# The chart and the CronJob back up the cluster's own etcd with its files (tools/kube/node.sh):
#   tools/kube/chart.sh BINARY
#
# Secrets are encrypted with a key outside /etc/kubernetes. Neither may report protection until that
# directory is mounted. Then the host is lost, and the sheet from the chart's notes must bring back
# a cluster that can read its Secrets. It changes the API server, so it needs a node of its own.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tools/kube/lib.sh
: "${LIFEBOAT_HELM:?}"

tell_all() {
  tail -n 20 "$work"/*.log
  inside crictl ps --all
  kubectl get pods -o wide
  kubectl logs -l app.kubernetes.io/name=lifeboat --all-containers --prefix --tail 20
}

begin_kube "$@"
begin_s3
own_namespace chart
repository() { echo "s3://backups/$1?endpoint=http://$host:8333&region=us-east-1"; }
with_key() { inside env PATH="$work:/usr/local/bin:/usr/sbin:/usr/bin" AWS_ACCESS_KEY_ID=key AWS_SECRET_ACCESS_KEY=a-secret "$@"; }
in_pod() { kubectl exec daemonset/lifeboat-control-plane -- /lifeboat "$@"; }
mkdir "$work/recovery"
age-keygen -o "$work/recovery/key.txt" 2>/dev/null
recipient=$(age-keygen -y "$work/recovery/key.txt")

# --- encryption at rest
mkdir -p "$NODE/disk/srv/keys"
cat >"$NODE/disk/srv/keys/keys.yaml" <<YAML
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources: [{resources: [secrets], providers: [{aescbc: {keys: [{name: key1, secret: '$(openssl rand -base64 32)'}]}}, {identity: {}}]}]
YAML
inside sed -i -e 's|^    - kube-apiserver$|&\n    - --encryption-provider-config=/srv/keys/keys.yaml|' \
  -e 's|^    volumeMounts:$|&\n    - {name: keys, mountPath: /srv/keys}|' \
  -e 's|^  volumes:$|&\n  - {name: keys, hostPath: {path: /srv/keys}}|' /etc/kubernetes/manifests/kube-apiserver.yaml
has_new_flag() { inside sh -c 'grep -qa provider-confi[g]=/srv /proc/[0-9]*/cmdline' && kubectl get --raw /readyz --request-timeout=2s; }
until_true 120 'the API server has the encryption configuration' has_new_flag
kubectl create secret generic lifeboat-store --from-literal=AWS_ACCESS_KEY_ID=key --from-literal=AWS_SECRET_ACCESS_KEY=a-secret >/dev/null

# --- the CronJob
deploy/kubernetes/render.sh deploy/kubernetes/control-plane-files.yaml --image "$image" |
  sed -e "s|s3://backups/etcd?region=eu-central-1|$(repository cron | sed 's/&/\\&/')|; s|YOUR-PUBLIC-KEY|$recipient|" >"$work/cron.yaml"
kubectl apply -f "$work/cron.yaml" >/dev/null
kubectl create job --from=cronjob/lifeboat without-key >/dev/null
lacks_key() { "$@" 2>&1 | tr '\n' ' ' | has 'NOT PROTECTED.*/srv/keys/keys.yaml'; }
until_true 90 'the Job reports the file that it cannot see' lacks_key kubectl logs job/without-key --container status
kubectl delete job without-key >/dev/null
sed -i -e 's|^            volumeMounts:$|&\n            - {name: keys, mountPath: /srv/keys}|' \
  -e 's|^          volumes:$|&\n          - {name: keys, hostPath: {path: /srv/keys}}|' "$work/cron.yaml"
kubectl apply -f "$work/cron.yaml" >/dev/null
kubectl create job --from=cronjob/lifeboat with-key >/dev/null
until_true 90 'the Job succeeds with that mount' kubectl wait job/with-key --for condition=Complete --timeout 1s
kubectl delete cronjob,job --all >/dev/null

# --- the chart
# deploy install|upgrade HOST_PATHS
deploy() {
  PYTHONPATH=$LIFEBOAT_HELM python3 tools/test/helm.py "$KUBECONFIG" chart "$1" lifeboat "{
    \"image\": {\"repository\": \"${image%:*}\", \"tag\": \"${image##*:}\"},
    \"controlPlane\": {\"enabled\": true, \"repository\": \"$(repository chart)\", \"recipients\": [\"$recipient\"],
      \"credentialsSecret\": \"lifeboat-store\", \"hostPaths\": $2}}" >"$work/release.json"
}
deploy install '[]'
pod_status() { in_pod status || true; }
until_true 90 'the pod reports the file that it cannot see' lacks_key pod_status
deploy upgrade '["/srv/keys"]'
until_true 120 'the pod is ready with that mount' kubectl rollout status daemonset/lifeboat-control-plane --timeout 1s
in_pod status
python3 -c 'import json, sys; print(json.load(sys.stdin)["notes"])' <"$work/release.json" |
  sed -n 's/^    //; /^{ # Recovery sheet/,/^} # End/p' | tee "$work/recovery/recovery-sheet.txt"

# --- total loss; the last Secret is only in history
kubectl create secret generic latest --from-literal=value=readable >/dev/null
in_pod history mark latest-secret --wait 60s
cut_power
rm -rf "$NODE"/disk/{var/lib/etcd,etc/kubernetes,srv/keys} "$NODE"/kubelet/{pki,config.yaml,instance-config.yaml,kubeadm-flags.env}
power_on
cp "$binary" "$work/lifeboat"
with_key sh -c "cd '$work/recovery' && $(sed -n 's/^# *\(lifeboat recover .*\)/\1/p' "$work/cron.yaml") --dry-run --verbose" >"$work/cron-plan.log"
has /srv/keys/keys.yaml <"$work/cron-plan.log" || fail "the CronJob's sheet would not restore the key"
with_key sh -c "cd '$work/recovery' && sh recovery-sheet.txt" </dev/null
is_readable() { [ "$(kubectl get secret latest --request-timeout=2s -o 'jsonpath={.data.value}' | base64 -d)" = readable ]; }
until_true 120 'the Secret is readable' is_readable
until_true 180 'the restored pod records history again' in_pod history mark recovered --wait 20s
until_true 60 'the cluster is protected again' in_pod status
say 'all is well'
