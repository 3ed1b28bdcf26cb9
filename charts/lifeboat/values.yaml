# Image for the operator and for the backup and restore pods.
image:
  # A .invalid name cannot be pulled. It matches a release's image archive, if that is imported on every node.
  repository: lifeboat.invalid/lifeboat
  # Default: the chart's appVersion.
  tag: ""
  # Image digest (sha256:…), used instead of the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of image pull Secrets. Jobs and capture pods use those that also exist in their namespace.
  pullSecrets: []

# One replica is the leader; the others are on standby.
replicas: 1

# Namespaces to watch, each with its own RoleBinding. Empty means all namespaces.
watchNamespaces: []
# Watch only the release's namespace, with no RBAC outside it. An administrator must apply the CRDs.
namespaced: false
# Reconcile only the objects with these labels, such as shard=a, so that several releases can divide a fleet.
selector: ""

crds:
  # Install and upgrade the CRDs with the chart. Uninstall always keeps the CRDs.
  install: true

# A BackupStore: the fields of its spec (docs/reference/crds.md), and optionally `name` (default: backups)
# and `namespace` (default: the release's). Its Secrets must be in the same namespace as etcd.
# Pass --wait to the first `helm install`, so that the CRDs are ready for it.
store: {}
#  namespace: prod
#  url: s3://backups/etcd
#  options: {region: eu-central-1}
#  credentials: {secretName: backups}

# EtcdBackupSchedules by name: the fields of their spec, with `cluster` in place of template.spec.cluster.
# cluster.name defaults to the schedule's name. A schedule with its own `namespace` gets a copy of the store there.
schedules: {}
#  prod:
#    schedule: "0 * * * *"
#    retention: {keepLast: 24, keepDaily: 7}
#    cluster: {statefulSet: {name: etcd}}

# Also handle CoreOS etcd-operator EtcdBackups (etcd.database.coreos.com/v1beta2). Stop that operator
# first. crds.install includes their CRD; if the CoreOS operator already created it, see README.md.
coreosCompat: false

# Back up this cluster's own etcd with its certificates and encryption keys, by a DaemonSet on kubeadm's
# control plane nodes. See docs/kubernetes/control-plane.md.
controlPlane:
  enabled: false
  # The name that the backups are stored under.
  cluster: kubernetes
  # Required: a bucket's URL with its options, such as s3://BUCKET/PREFIX?region=REGION.
  repository: ""
  # Required: age public keys. Keep the private key off the cluster.
  recipients: []
  # A Secret whose writer-key.txt authenticates the backups. `lifeboat init --print-writer-key` prints that file.
  writerKeySecret: ""
  # A Secret with the store's environment variables, such as AWS_ACCESS_KEY_ID.
  credentialsSecret: ""
  schedule: "0 */6 * * *"
  retention: {keep-last: 8, keep-daily: 7, keep-weekly: 4, keep-monthly: 6, keep-history: 7d}
  # Files outside /etc/kubernetes that the control plane's flags name, or their directories.
  hostPaths: []
  # Metrics and status, on each node's 127.0.0.1.
  port: 9812

# Add Lifeboat's resources to the built-in view and edit roles.
aggregatedRoles: true

# Maximum number of concurrent backups.
parallelBackups: 4
# Seconds that running backups have to finish when the operator is stopped.
stopGraceSeconds: 20
# error, warn, info, debug, trace, or MODULE=LEVEL.
logLevel: info
# json or text.
logFormat: json
# Extra arguments for `lifeboat operator`.
extraArgs: []
# Extra environment variables, for example for a proxy or a cloud identity.
extraEnv: []
# Extra volumes and mounts, for example for certificates or file:// BackupStores. The latter also
# require extraArgs: [--file-stores=DIRECTORY].
extraVolumes: []
extraVolumeMounts: []

# Temporary disk space for snapshots. Allow parallelBackups times the largest database.
spool:
  sizeLimit: 20Gi

resources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 512Mi}

serviceAccount:
  # For a cloud identity (IRSA, workload identity), used by `store`, ClusterBackupStores and the
  # BackupStores in this namespace, if they have no credentials.
  annotations: {}

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""

networkPolicy:
  # Allow ingress only to the health and metrics port.
  enabled: true

# These require the Prometheus Operator CRDs, or a Grafana that loads dashboards from ConfigMaps.
serviceMonitor:
  enabled: false
  labels: {}
  interval: 30s
prometheusRule:
  enabled: false
  labels: {}
  # Alert when a schedule has no successful backup for this long. Default: 25 hours, for daily backups.
  staleAfterSeconds: 90000
  # Alert when a schedule with `drill` or `verify` has no successful run for this many days.
  drillStaleAfterDays: 8
dashboard:
  enabled: false
  labels: {grafana_dashboard: "1"}
