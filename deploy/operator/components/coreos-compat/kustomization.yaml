# Adds the flag and RBAC to handle etcd.database.coreos.com/v1beta2 EtcdBackups. In your overlay:
#   components: [../lifeboat/deploy/operator/components/coreos-compat]
# The CRD is not included: use ../../coreos-compat or `lifeboat crds --coreos-compat`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: Deployment, name: ^lifeboat-operator$}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --coreos-compat}
- target: {kind: "^(Cluster)?Role$", name: ^lifeboat-operator$}
  patch: |
    # patch: removes the CoreOS operator's finalizer when an object is deleted.
    - op: add
      path: /rules/-
      value: {apiGroups: [etcd.database.coreos.com], resources: [etcdbackups], verbs: [get, list, watch, patch]}
    - op: add
      path: /rules/-
      value: {apiGroups: [etcd.database.coreos.com], resources: [etcdbackups/status], verbs: [patch]}
- target: {kind: ClusterRole, name: ^lifeboat-operator-kinds$}
  patch: |
    - {op: add, path: /rules/0/resourceNames/-, value: etcdbackups.etcd.database.coreos.com}
- target: {kind: ClusterRole, name: ^lifeboat-view$}
  patch: |
    - op: add
      path: /rules/-
      value: {apiGroups: [etcd.database.coreos.com], resources: [etcdbackups], verbs: [get, list, watch]}
- target: {kind: ClusterRole, name: ^lifeboat-edit$}
  patch: |
    - op: add
      path: /rules/-
      value: {apiGroups: [etcd.database.coreos.com], resources: [etcdbackups], verbs: [create, update, patch, delete, deletecollection]}
