apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "lifeboat.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "lifeboat.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "lifeboat.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "lifeboat.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "lifeboat.name" . }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      # Longer than --stop-grace, so running backups finish or abort cleanly.
      terminationGracePeriodSeconds: {{ add .Values.stopGraceSeconds 40 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- range . }}{{ printf "\n- name: %s" . | nindent 6 }}{{ end }}
      {{- end }}
      containers:
      - name: operator
        image: {{ include "lifeboat.image" . | quote }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args:
        - operator
        {{- if .Values.watchNamespaces }}
        - --namespace={{ join "," .Values.watchNamespaces }}
        {{- else if not .Values.namespaced }}
        - --all-namespaces
        {{- end }}
        {{- with .Values.selector }}
        - {{ printf "--selector=%s" . | quote }}
        {{- end }}
        {{- if .Values.coreosCompat }}
        - --coreos-compat
        {{- end }}
        - --lease={{ include "lifeboat.name" . }}
        - --parallel-backups={{ .Values.parallelBackups }}
        - --stop-grace={{ .Values.stopGraceSeconds }}
        - --log-level={{ .Values.logLevel }}
        - --log-format={{ .Values.logFormat }}
        {{- with .Values.extraArgs }}{{ toYaml . | nindent 8 }}{{ end }}
        env:
        - {name: LIFEBOAT_IMAGE, value: {{ include "lifeboat.image" . | quote }}}
        {{- with .Values.image.pullSecrets }}
        - {name: LIFEBOAT_IMAGE_PULL_SECRETS, value: {{ join "," . | quote }}}
        {{- end }}
        - {name: LIFEBOAT_SPOOL_DIR, value: /spool}
        - {name: TMPDIR, value: /spool}
        {{- with .Values.extraEnv }}{{ toYaml . | nindent 8 }}{{ end }}
        ports:
        - {name: http, containerPort: 8080, protocol: TCP}
        livenessProbe:
          httpGet: {path: /healthz, port: http}
          periodSeconds: 20
          timeoutSeconds: 5
        readinessProbe:
          httpGet: {path: /readyz, port: http}
          periodSeconds: 5
          timeoutSeconds: 5
        resources: {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: spool, mountPath: /spool}
        {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
      volumes:
      - name: spool
        emptyDir: {sizeLimit: {{ .Values.spool.sizeLimit }}}
      {{- with .Values.extraVolumes }}{{ toYaml . | nindent 6 }}{{ end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
