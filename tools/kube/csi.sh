# shellcheck shell=bash disable=SC2154 # lib.sh sets $work
# CSI on the node of tools/kube/lib.sh: the real snapshot controller, snapshotter and provisioner,
# with the driver of tools/install/csi/driver.go. They run as systemd units of the node.
#
#   begin_csi                         starts them, and creates the StorageClass `csi`
#   snapshot_class NAME [PARAMETERS]  a VolumeSnapshotClass; driver.go lists the parameters
#   csi_objects                       prints everything that exists in the API and in the driver
#   end_csi                           stops them, and deletes the classes and CRDs

csi_driver=csi.lifeboat.test
csi_units=(csi-driver snapshot-controller csi-snapshotter csi-provisioner)

begin_csi() {
  local socket=/var/lib/kubelet/plugins_registry/$csi_driver.sock
  local client=(--kubeconfig=/etc/kubernetes/admin.conf --retry-interval-max=2s --kube-api-qps=50 --kube-api-burst=100)
  local sidecar=("${client[@]}" --csi-address="$socket" --timeout=2m)
  cp -R "${LIFEBOAT_CSI:?run: env=\$(LIFEBOAT_EXHAUSTIVE=1 tools/install.sh kube) && eval \"\$env\"}" "$work/csi"
  mkdir "$work/csi/data"
  kubectl apply --server-side -f "$work/csi/crds.yaml" >/dev/null
  kubectl apply -f - >/dev/null <<YAML
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: $csi_driver}
spec: {attachRequired: false, fsGroupPolicy: File}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: csi}
provisioner: $csi_driver
volumeBindingMode: WaitForFirstConsumer
YAML
  until_true 30 'the snapshot CRDs are served' kubectl get volumesnapshots,volumesnapshotcontents,volumesnapshotclasses
  start_unit csi-driver "$work/csi/data" "$socket"
  start_unit snapshot-controller "${client[@]}"
  start_unit csi-snapshotter "${sidecar[@]}"
  start_unit csi-provisioner "${sidecar[@]}" --snapshot-orphan-sweep-interval=5s
  is_registered() { kubectl get csinode node1 -o 'jsonpath={.spec.drivers[*].name}' | has $csi_driver; }
  until_true 30 'the CSI driver is registered' is_registered
}

start_unit() { inside systemd-run --quiet --unit "$1" "$work/csi/$1" "${@:2}"; }

snapshot_class() {
  kubectl apply -f - >/dev/null <<YAML
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata: {name: $1}
driver: $csi_driver
deletionPolicy: Delete
parameters: {${2:-}}
YAML
}

csi_objects() {
  kubectl get persistentvolumeclaims,volumesnapshots,volumesnapshotcontents -o name &&
    kubectl get persistentvolumes -o "jsonpath={range .items[?(@.spec.storageClassName=='csi')]}pv/{.metadata.name}{'\n'}{end}" &&
    ls "$work/csi/data"
}

end_csi() {
  inside systemctl stop "${csi_units[@]}"
  kubectl delete storageclass/csi csidriver/$csi_driver >/dev/null
  kubectl delete -f "$work/csi/crds.yaml" --timeout=240s >/dev/null
  rm -r "$work/csi"
}
