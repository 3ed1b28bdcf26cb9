# shellcheck shell=bash disable=SC2154,SC2164 # a part of ./demo, which sets what is used here, and errexit
# The story of ./demo undelete: a namespace is deleted and restored, and later writes are kept.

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

# has VALUE OBJECT JSONPATH: whether a field of an object in the namespace shop has that value.
has() { [ "$(kubectl -n shop get "$2" -o "jsonpath={$3}")" = "$1" ]; }

until_running() {
  eventually has 2 deployment/web .status.replicas
  eventually has 1 statefulset/db .status.replicas
  eventually has Bound pvc/data-db-0 .status.phase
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
    --flex-volume-plugin-dir=plugins --pvclaimbinder-sync-period=2s \
    --controllers=deployment,replicaset,statefulset,namespace,garbagecollector,serviceaccount,persistentvolume-binder,pv-protection,pvc-protection
  eventually kubectl get serviceaccount default
}

create_shop() {
  kubectl create namespace shop
  eventually kubectl -n shop get serviceaccount default
  kubectl -n shop create secret generic payments --from-literal=password=correct-horse
  kubectl -n shop create deployment web --image=web:1 --replicas=2
  kubectl -n shop expose deployment web --port=80
  kubectl create --validate=false -f - <<END
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk-1}
spec:
  csi: {driver: disks.example.com, volumeHandle: disk-1}
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: db, image: "db:1"}]}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
END
  until_running
}

tell "1. Start etcd, kube-apiserver and kube-controller-manager. There are no nodes, so Pods stay Pending."
start_etcd
until_healthy
start_control_plane

tell "2. Create the namespace 'shop' with a Deployment, a Secret and a StatefulSet with a volume. Back up."
create_shop
run lifeboat backup

tell "3. Somebody deletes the namespace. Work continues elsewhere, and another backup is taken."
run kubectl delete namespace shop
eventually has Released pv/disk-1 .status.phase
run kubectl create configmap written-later
run lifeboat backup

tell "4. What is gone, and since when?"
run lifeboat inspect deleted

tell "5. Get it back. Lifeboat finds the last state before the deletion."
run lifeboat undelete namespace/shop --yes

tell "6. The namespace works again, the claim has its volume, and the later write is kept."
until_running
run kubectl -n shop get deployments,statefulsets,pods,pvc,secrets
run kubectl get configmap written-later
has disk-1 pvc/data-db-0 .spec.volumeName && has "$(printf correct-horse | base64)" secret/payments .data.password ||
  { echo "The restored objects differ from the deleted ones." >&2; exit 1; }
echo "The namespace is restored, and nothing else was rolled back."
