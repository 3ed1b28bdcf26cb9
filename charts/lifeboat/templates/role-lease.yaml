{{- $name := printf "%s-lease" (include "lifeboat.name" .) }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "lifeboat.labels" . | nindent 4 }}
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create] # cannot be restricted by resource name
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [{{ include "lifeboat.name" . }}]
  verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "lifeboat.labels" . | nindent 4 }}
{{ include "lifeboat.roleRef" (list "Role" $name) }}
{{ include "lifeboat.subjects" . }}
