{{- if .Values.controlPlane.enabled }}
{{- $values := .Values.controlPlane }}
{{- $name := printf "%s-control-plane" (include "lifeboat.name" . | trimSuffix "-operator") }}
{{- $paths := concat (list "/etc/kubernetes" "/var/lib/kubelet") $values.hostPaths | uniq }}
{{- if not $values.repository }}{{ fail "controlPlane.repository is required: set it to a bucket's URL, such as s3://BUCKET/PREFIX?region=REGION" }}{{ end }}
{{- if not $values.recipients }}{{ fail "controlPlane.recipients is required, because the backups contain the cluster's CA keys: create a key with age-keygen" }}{{ end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "lifeboat.controlPlaneSelector" . | nindent 4 }}
data:
  lifeboat.yaml: |
    clusters:
      - name: {{ toJson $values.cluster }}
        endpoints: [https://127.0.0.1:2379]
        tls:
          ca: /etc/kubernetes/pki/etcd/ca.crt
          cert: /etc/kubernetes/pki/etcd/healthcheck-client.crt
          key: /etc/kubernetes/pki/etcd/healthcheck-client.key
        repositories: [main]
        schedule: {{ toJson $values.schedule }}
        verify: 30 3 * * *
        history: true
        include: [/etc/kubernetes/pki, /etc/kubernetes/manifests]
        discover-files: true
    repositories:
      - name: main
        url: {{ toRawJson $values.repository }}
        recipients: {{ toJson $values.recipients }}
        {{- if $values.writerKeySecret }}
        writer-keys: [/etc/lifeboat-writer-key/writer-key.txt]
        {{- end }}
        retention: {{ toJson $values.retention }}
    spool: /spool
    http: {listen: "127.0.0.1:{{ $values.port }}"}
    log: {format: {{ .Values.logFormat }}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "lifeboat.controlPlaneSelector" . | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "lifeboat.controlPlaneSelector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "lifeboat.controlPlaneSelector" . | nindent 8 }}
      annotations:
        lifeboat.dev/values: {{ toJson $values | sha256sum }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      hostNetwork: true
      nodeSelector: {node-role.kubernetes.io/control-plane: ""}
      tolerations: [{operator: Exists}]
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsUser: 0
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- range . }}{{ printf "\n- name: %s" . | nindent 6 }}{{ end }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      containers:
      - name: lifeboat
        image: {{ include "lifeboat.image" . | quote }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args: [serve, --config, /etc/lifeboat/lifeboat.yaml]
        env:
        - {name: TMPDIR, value: /spool}
        - {name: HOME, value: /spool}
        {{- with .Values.extraEnv }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- with $values.credentialsSecret }}
        envFrom: [{secretRef: {name: {{ quote . }}}}]
        {{- end }}
        # The pod is ready while its node is protected.
        readinessProbe:
          exec: {command: [/lifeboat, status, --quiet]}
          periodSeconds: 60
          timeoutSeconds: 55
          failureThreshold: 1
        resources: {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL], add: [DAC_READ_SEARCH]}
        volumeMounts:
        - {name: config, mountPath: /etc/lifeboat, readOnly: true}
        {{- if $values.writerKeySecret }}
        - {name: writer-key, mountPath: /etc/lifeboat-writer-key, readOnly: true}
        {{- end }}
        - {name: spool, mountPath: /spool}
        {{- range $index, $path := $paths }}
        # Without propagation, this pod would keep other pods' volumes mounted.
        - {name: host-{{ $index }}, mountPath: {{ quote $path }}, readOnly: true, mountPropagation: HostToContainer}
        {{- end }}
      volumes:
      - {name: config, configMap: {name: {{ $name }}}}
      {{- with $values.writerKeySecret }}
      - {name: writer-key, secret: {secretName: {{ quote . }}}}
      {{- end }}
      - {name: spool, emptyDir: {sizeLimit: {{ .Values.spool.sizeLimit }}}}
      {{- range $index, $path := $paths }}
      - {name: host-{{ $index }}, hostPath: {path: {{ quote $path }}, type: {{ lt $index 2 | ternary "Directory" "" | quote }}}}
      {{- end }}
{{- end }}
