# The operator's permissions in the namespaces that it watches. The code uses every rule;
# crates/apps/operator/tests/e2e_install.rs checks them against a real API server.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: lifeboat-operator
rules:
# Lifeboat's resources. Schedules create and delete EtcdBackups; EtcdBackups and EtcdRestores get finalizers.
# The cluster-scoped kinds create, update and delete BackupStores and EtcdBackupSchedules.
- apiGroups: [lifeboat.dev]
  resources: [backupstores]
  verbs: [get, list, watch, create, update, delete]
- apiGroups: [lifeboat.dev]
  resources: [etcdbackupschedules]
  verbs: [list, watch, create, update, delete]
- apiGroups: [lifeboat.dev]
  resources: [etcdbackups]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [lifeboat.dev]
  resources: [etcdrestores]
  verbs: [get, list, watch, patch]
- apiGroups: [lifeboat.dev]
  resources: [backupstores/status, etcdbackups/status, etcdbackupschedules/status, etcdrestores/status]
  verbs: [patch]
# Referenced credentials, certificates and keys. Without `watch`, which shows changes, they are read on every use.
# Backup Jobs, captures and some restores get a key in a Secret that the operator creates.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, watch, create]
# Discover members, and check that they can resolve each other before they are ready.
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list]
- apiGroups: [""]
  resources: [endpoints, services]
  verbs: [get]
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list]
# Backup, restore, drill and verification Jobs.
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, list, watch, create, delete]
- apiGroups: [""]
  resources: [pods]
  verbs: [list, watch]
# History capture. Restores also read the Deployment that they suspend.
- apiGroups: [apps]
  resources: [deployments]
  verbs: [get, list, watch, create, update, delete]
# Restores: check the claims, record each run in an annotation on them, and stop and restart etcd.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [list, patch]
- apiGroups: [apps]
  resources: [statefulsets/scale, deployments/scale]
  verbs: [patch]
# Restores: check whether Argo CD or Flux would start etcd again.
- apiGroups: [argoproj.io]
  resources: [applications, applicationsets]
  verbs: [list]
- apiGroups: [kustomize.toolkit.fluxcd.io]
  resources: [kustomizations]
  verbs: [list]
- apiGroups: [helm.toolkit.fluxcd.io]
  resources: [helmreleases]
  verbs: [list]
# Volume snapshot backups. Their temporary claims are ephemeral volumes, which Kubernetes manages.
- apiGroups: [snapshot.storage.k8s.io]
  resources: [volumesnapshots]
  verbs: [get, create, delete]
# Events, shown by kubectl describe. They are listed to find out why a pod does not start.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [list, create, patch]
