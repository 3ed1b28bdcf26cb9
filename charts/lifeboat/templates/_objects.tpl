{{/* The objects that `store` and `schedules` declare, as a JSON map by KIND/NAMESPACE/NAME. */}}
{{- define "lifeboat.objects" -}}
{{- $store := .Values.store | default dict }}
{{- $storeName := $store.name | default "backups" }}
{{- $home := $store.namespace | default .Release.Namespace }}
{{- $storeNamespaces := compact (list $store.namespace) }}
{{- $declared := list }}

{{- range $name, $values := .Values.schedules }}
{{- if not (kindIs "invalid" $values) }}
  {{- $path := printf "schedules.%s" $name }}
  {{- $namespace := $values.namespace | default $home }}
  {{- $spec := deepCopy (omit $values "namespace" "cluster") }}
  {{- $cluster := merge (deepCopy $values.cluster) (dict "name" $name) }}
  {{- $spec = merge $spec (dict "template" (dict "spec" (dict "cluster" $cluster))) }}
  {{- $backup := $spec.template.spec }}
  {{- if ne 1 (len (compact (list $cluster.statefulSet $cluster.service $cluster.endpoints))) }}
    {{- fail (printf "%s.cluster needs exactly one of statefulSet, service and endpoints" $path) }}
  {{- end }}
  {{- if eq (toString $backup.deletionPolicy) "Delete" }}
    {{- fail (printf "%s.template.spec.deletionPolicy cannot be Delete, because helm uninstall would delete backups: use %s.retention" $path $path) }}
  {{- end }}
  {{- if not (or $store $backup.storeName) }}
    {{- fail (printf "%s has no store: set store.url, or name an existing BackupStore in %s.template.spec.storeName" $path $path) }}
  {{- end }}
  {{- $_ := set $backup "storeName" ($backup.storeName | default $storeName) }}
  {{- if eq $backup.storeName $storeName }}
    {{- $storeNamespaces = append $storeNamespaces $namespace }}
  {{- end }}
  {{- $declared = append $declared (dict "kind" "EtcdBackupSchedule" "namespace" $namespace "name" $name "spec" $spec "path" $path) }}
{{- end }}
{{- end }}

{{- if $store }}
{{- $tenants := list }}
{{- range $namespace := uniq $storeNamespaces | default (list $home) }}
  {{- $spec := deepCopy (omit $store "name" "namespace") }}
  {{- $declared = append $declared (dict "kind" "BackupStore" "namespace" $namespace "name" $storeName "spec" $spec "path" "store") }}
  {{- if ne $namespace $.Release.Namespace }}
    {{- $tenants = append $tenants (printf "%s/%s" $namespace $storeName) }}
  {{- end }}
{{- end }}
{{- /* Whoever installs the chart also gives the operator its identity, so these stores may use it. */}}
{{- if and $tenants (not $store.credentials) (not (hasPrefix "file:" (toString $store.url))) }}
  {{- $spec := merge (dict "allowedStores" $tenants) (deepCopy (pick $store "url" "options")) }}
  {{- $declared = append $declared (dict "kind" "ClusterBackupStore" "namespace" "" "name" (include "lifeboat.name" .) "spec" $spec "path" "store") }}
{{- end }}
{{- end }}

{{- $schemas := dict }}
{{- if $declared }}
{{- range splitList "\n---\n" (.Files.Get "files/crds.yaml") }}
{{- with (fromYaml .).spec }}
  {{- $_ := set $schemas .names.kind (first .versions).schema.openAPIV3Schema.properties.spec }}
{{- end }}
{{- end }}
{{- end }}

{{- if and $declared .Values.selector (not (hasPrefix "!" .Values.selector)) }}
  {{- fail "store and schedules have no labels that selector could match: declare them in the release whose selector starts with !" }}
{{- end }}

{{- $watched := ternary (list .Release.Namespace) .Values.watchNamespaces .Values.namespaced }}
{{- $objects := dict }}
{{- range $declared }}
  {{- if and $watched .namespace (not (has .namespace $watched)) }}
    {{- fail (printf "%s is in namespace %s, which the operator does not watch: change %s.namespace, watchNamespaces or namespaced" .path .namespace .path) }}
  {{- end }}
  {{- $_ := include "lifeboat.checkValue" (dict "value" .spec "schema" (get $schemas .kind) "path" .path) }}
  {{- $_ := set $objects (printf "%s/%s/%s" .kind .namespace .name) (omit . "path") }}
{{- end }}
{{- toJson $objects }}
{{- end }}

{{/*
Checks a value against a CRD's schema, and removes its null fields. Helm 3 lets the API server drop
unknown fields, so a misspelled `encryption` would mean no encryption. Errors never quote the value.
*/}}
{{- define "lifeboat.checkValue" -}}
{{- $value := .value }}
{{- $schema := .schema }}
{{- $path := .path | replace ".template.spec.cluster" ".cluster" }}
{{- $help := "see docs/reference/crds.md" }}
{{- $types := dict "map" "object" "slice" "array" "string" "string" "bool" "boolean" }}
{{- $type := get $types (kindOf $value) | default "integer" }}
{{- if and $schema.type (ne $type (toString $schema.type)) }}
  {{- fail (printf "%s must be of type %s, not %s; %s" $path $schema.type $type $help) }}
{{- else if $schema.enum }}
  {{- if not (has $value $schema.enum) }}{{ fail (printf "%s must be one of %s" $path (join ", " $schema.enum)) }}{{ end }}
{{- else if $schema.pattern }}
  {{- if not (regexMatch $schema.pattern (toString $value)) }}{{ fail (printf "%s must match %s; %s" $path $schema.pattern $help) }}{{ end }}
{{- else if $schema.items }}
  {{- range $index, $item := $value }}
    {{- include "lifeboat.checkValue" (dict "value" $item "schema" $schema.items "path" (printf "%s[%d]" $path $index)) }}
  {{- end }}
{{- else if eq $type "object" }}
  {{- range $key, $item := $value }}
    {{- $field := get ($schema.properties | default dict) $key | default $schema.additionalProperties }}
    {{- if kindIs "invalid" $item }}
      {{- $_ := unset $value $key }}
    {{- else if kindIs "map" $field }}
      {{- include "lifeboat.checkValue" (dict "value" $item "schema" $field "path" (printf "%s.%s" $path $key)) }}
    {{- else if $schema.properties }}
      {{- fail (printf "%s.%s is unknown; use one of %s" $path $key (keys $schema.properties | sortAlpha | join ", ")) }}
    {{- end }}
  {{- end }}
  {{- range $schema.required }}
    {{- if not (hasKey $value .) }}{{ fail (printf "%s.%s is required; %s" $path . $help) }}{{ end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* One declared object. With `hook`, it replaces the existing object then; with `delete` too, it deletes it. */}}
{{- define "lifeboat.object" }}
{{- $spec := deepCopy .object.spec }}
{{- /* A hook can only delete an object that it has created, so that copy must start nothing. */}}
{{- if and .delete (eq .object.kind "EtcdBackupSchedule") }}{{ $_ := set $spec "suspend" true }}{{ end }}
---
apiVersion: lifeboat.dev/v1alpha1
kind: {{ .object.kind }}
metadata:
  name: {{ quote .object.name }}
  {{- with .object.namespace }}
  namespace: {{ quote . }}
  {{- end }}
  labels:
    app.kubernetes.io/part-of: lifeboat
    app.kubernetes.io/managed-by: {{ .release.Service }}
  {{- if .hook }}
  annotations:
    helm.sh/hook: {{ .hook }}
    helm.sh/hook-weight: {{ hasSuffix "BackupStore" .object.kind | ternary 0 1 | quote }}
    helm.sh/hook-delete-policy: before-hook-creation{{ if .delete }},hook-succeeded{{ end }}
    meta.helm.sh/release-name: {{ quote .release.Name }}
    meta.helm.sh/release-namespace: {{ quote .release.Namespace }}
    lifeboat.dev/values: {{ toJson $spec | sha256sum | quote }}
  {{- end }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
