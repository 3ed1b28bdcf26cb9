# shellcheck shell=bash disable=SC2154,SC2164 # a part of ./demo, which sets what is used here, and errexit
# A Kubernetes control plane without nodes, on one etcd.

# shellcheck source=tools/demo/solo.sh
. tools/demo/solo.sh
export LIFEBOAT_REPO=$folder/repository LIFEBOAT_CLUSTER=demo LIFEBOAT_SPOOL_DIR=$folder
export KUBECONFIG=$folder/kubeconfig KUBECACHEDIR=$folder/kubectl-cache

kubectl() { "$LIFEBOAT_CONTROL_PLANE/kubectl" "$@"; }

# in_background PROGRAM ARGUMENT...: starts a Kubernetes server.
in_background() {
  setsid "$LIFEBOAT_CONTROL_PLANE/$1" "${@:2}" >"$1.log" 2>&1 </dev/null &
  pids+=($!)
}

# eventually COMMAND...: repeats the command until it succeeds.
eventually() {
  local deadline=$((SECONDS + 240))
  until "$@" >waiting.log 2>&1; do
    [ $SECONDS -lt $deadline ] || { echo "timed out waiting for: $*" >&2; return 1; }
    sleep 0.5
  done
}

start_control_plane() {
  local token
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >tokens.csv
  openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out accounts.key
  openssl pkey -in accounts.key -pubout -out accounts.pub
  find_ports 1
  cat >kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{name: demo, cluster: {server: "https://127.0.0.1:${ports[0]}", certificate-authority: apiserver.crt}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: demo, context: {cluster: demo, user: admin}}]
current-context: demo
END
  # Nothing connects to the advertised address. Without one, the server needs a default route.
  in_background kube-apiserver --etcd-servers="$ETCDCTL_ENDPOINTS" --cert-dir=. \
    --bind-address=127.0.0.1 --secure-port="${ports[0]}" --advertise-address=127.0.0.1 \
    --endpoint-reconciler-type=none --service-cluster-ip-range=10.0.0.0/24 \
    --token-auth-file=tokens.csv --authorization-mode=RBAC \
    --service-account-issuer=https://kubernetes.default.svc \
    --service-account-key-file=accounts.pub --service-account-signing-key-file=accounts.key
  eventually kubectl get --raw /readyz
  in_background kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 \
    --flex-volume-plugin-dir=plugins --pvclaimbinder-sync-period=2s --kube-api-qps=200 \
    --controllers=deployment,replicaset,statefulset,namespace,garbagecollector,serviceaccount,persistentvolume-binder,pv-protection,pvc-protection
  eventually kubectl get serviceaccount default
}
