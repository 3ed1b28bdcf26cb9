{{- /*
The store and the schedules are ordinary resources, except in the revision that installs their CRD:
Helm rejects a resource of an unknown kind before it creates anything. (It would install a crds/
directory first, but never upgrade it.) That revision creates the objects with hooks, and lists them
in a ConfigMap, so that the next revision can adopt them.

`lookup` finds nothing under `helm template` and Argo CD, so they never get a hook.
*/}}
{{- $objects := include "lifeboat.objects" . | fromJson }}
{{- $listName := printf "%s-hook-objects" (include "lifeboat.name" .) }}
{{- $hasKinds := .Capabilities.APIVersions.Has "lifeboat.dev/v1alpha1/EtcdBackupSchedule" }}
{{- $hooked := dict }}
{{- range $key, $object := $objects }}
  {{- $hasKind := $.Capabilities.APIVersions.Has (printf "lifeboat.dev/v1alpha1/%s" .kind) }}
  {{- $needsHook := false }}
  {{- if and $.Values.crds.install (not $hasKind) }}
    {{- $needsHook = lookup "v1" "Namespace" "" "kube-system" }}
  {{- end }}
  {{- if $needsHook }}
    {{- $_ := set $hooked $key . }}
    {{- include "lifeboat.object" (dict "release" $.Release "object" . "hook" "post-install,post-upgrade,post-rollback") }}
    {{- include "lifeboat.object" (dict "release" $.Release "object" . "hook" "pre-delete" "delete" true) }}
  {{- else }}
    {{- include "lifeboat.object" (dict "release" $.Release "object" .) }}
  {{- end }}
{{- end }}

{{- if $hooked }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $listName }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "lifeboat.labels" . | nindent 4 }}
data:
  objects: {{ toJson $hooked | quote }}
{{- end }}

{{- if and .Release.IsUpgrade $hasKinds }}
{{- with lookup "v1" "ConfigMap" .Release.Namespace $listName }}
{{- range $key, $created := fromJson .data.objects }}
  {{- $live := lookup "lifeboat.dev/v1alpha1" $created.kind $created.namespace $created.name }}
  {{- $digest := dig "metadata" "annotations" "lifeboat.dev/values" "" $live }}
  {{- $wanted := get $objects $key }}
  {{- if not $digest }}
    {{- /* The object was deleted, or somebody has replaced it with their own. */}}
  {{- else if not $wanted }}
    {{- include "lifeboat.object" (dict "release" $.Release "object" $created "hook" "pre-upgrade" "delete" true) }}
  {{- else if ne $digest (toJson $wanted.spec | sha256sum) }}
    {{- /* Helm 3 does not change a custom resource while it adopts it. */}}
    {{- include "lifeboat.object" (dict "release" $.Release "object" $wanted "hook" "pre-upgrade") }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
