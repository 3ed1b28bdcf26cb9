apiVersion: apps/v1
kind: Deployment
metadata:
  name: lifeboat-operator
spec:
  # Additional replicas are on standby and take over if the leader fails.
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/name: lifeboat, app.kubernetes.io/component: operator}
  template:
    metadata:
      labels: {app.kubernetes.io/name: lifeboat, app.kubernetes.io/component: operator}
    spec:
      serviceAccountName: lifeboat-operator
      automountServiceAccountToken: true
      enableServiceLinks: false
      # Longer than --stop-grace, so running backups finish or abort cleanly.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: operator
        image: lifeboat:latest
        imagePullPolicy: IfNotPresent
        args: [operator, --all-namespaces]
        env:
        # Image for backup and restore pods. Keep it the same as the operator's.
        - {name: LIFEBOAT_IMAGE, value: "lifeboat:latest"}
        - {name: LIFEBOAT_SPOOL_DIR, value: /spool}
        - {name: TMPDIR, value: /spool}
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
        resources:
          requests: {cpu: 100m, memory: 128Mi}
          limits: {memory: 512Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: spool, mountPath: /spool}
      volumes:
      # Temporary space for snapshots. Allow --parallel-backups times the largest database.
      - name: spool
        emptyDir: {sizeLimit: 20Gi}
