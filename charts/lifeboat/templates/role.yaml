{{- /* The rules are those of deploy/operator/base/role.yaml, and of its component coreos-compat. */}}
{{- $name := include "lifeboat.name" . }}
{{- $rules := (fromYaml (.Files.Get "files/role.yaml")).rules }}
{{- $kind := ternary "Role" "ClusterRole" .Values.namespaced }}
{{- if and .Values.namespaced .Values.watchNamespaces }}
{{- fail "watchNamespaces and namespaced exclude each other: namespaced watches only the release's namespace" }}
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $name }}
  {{- if .Values.namespaced }}
  namespace: {{ .Release.Namespace }}
  {{- end }}
  labels: {{- include "lifeboat.labels" . | nindent 4 }}
rules: {{- toYaml $rules | nindent 0 }}
{{- if .Values.coreosCompat }}
# patch: removes the CoreOS operator's finalizer when an object is deleted.
- apiGroups: [etcd.database.coreos.com]
  resources: [etcdbackups]
  verbs: [get, list, watch, patch]
- apiGroups: [etcd.database.coreos.com]
  resources: [etcdbackups/status]
  verbs: [patch]
{{- end }}
{{- if or .Values.namespaced .Values.watchNamespaces }}
{{- range default (list .Release.Namespace) .Values.watchNamespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels: {{- include "lifeboat.labels" $ | nindent 4 }}
{{ include "lifeboat.roleRef" (list $kind $name) }}
{{ include "lifeboat.subjects" $ }}
{{- end }}
{{- else }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "lifeboat.labels" . | nindent 4 }}
{{ include "lifeboat.roleRef" (list $kind $name) }}
{{ include "lifeboat.subjects" . }}
{{- end }}
