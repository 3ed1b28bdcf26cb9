# Lets the operator check that the CRDs are up to date. Without it, it only checks that they exist.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: lifeboat-operator-kinds
rules:
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  resourceNames:
  - backupstores.lifeboat.dev
  - etcdbackups.lifeboat.dev
  - etcdbackupschedules.lifeboat.dev
  - etcdrestores.lifeboat.dev
  - clusterbackupstores.lifeboat.dev
  - clusteretcdbackupschedules.lifeboat.dev
  verbs: [get]
# Volume snapshot backups: reject classes that would leave volumes or snapshots behind.
- apiGroups: [storage.k8s.io]
  resources: [storageclasses]
  verbs: [list]
- apiGroups: [snapshot.storage.k8s.io]
  resources: [volumesnapshotclasses]
  verbs: [list]
# The cluster-scoped kinds, and the namespaces that a ClusterBackupStore selects.
- apiGroups: [lifeboat.dev]
  resources: [clusterbackupstores, clusteretcdbackupschedules]
  verbs: [list]
- apiGroups: [lifeboat.dev]
  resources: [clusterbackupstores/status, clusteretcdbackupschedules/status]
  verbs: [patch]
- apiGroups: [""]
  resources: [namespaces]
  verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: lifeboat-operator-kinds
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: lifeboat-operator-kinds
subjects:
- kind: ServiceAccount
  name: lifeboat-operator
  namespace: lifeboat
