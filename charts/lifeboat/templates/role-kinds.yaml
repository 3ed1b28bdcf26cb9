{{- if not .Values.namespaced }}
{{- $name := printf "%s-kinds" (include "lifeboat.name" .) }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- include "lifeboat.labels" . | nindent 4 }}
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
  {{- if .Values.coreosCompat }}
  - etcdbackups.etcd.database.coreos.com
  {{- end }}
  verbs: [get]
- apiGroups: [storage.k8s.io]
  resources: [storageclasses]
  verbs: [list]
- apiGroups: [snapshot.storage.k8s.io]
  resources: [volumesnapshotclasses]
  verbs: [list]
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
  name: {{ $name }}
  labels: {{- include "lifeboat.labels" . | nindent 4 }}
{{ include "lifeboat.roleRef" (list "ClusterRole" $name) }}
{{ include "lifeboat.subjects" . }}
{{- end }}
