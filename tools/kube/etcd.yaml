# etcd with TLS, whose members are reached as @NAME@-0.@NAME@ and so on; their data is in memory. For begin_etcd of tools/kube/lib.sh,
# which fills in what stands between @.
apiVersion: v1
kind: Service
metadata: {name: @NAME@}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: @NAME@}
  ports:
  - {name: client, port: 2379}
  - {name: peer, port: 2380}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: @NAME@}
spec:
  replicas: @REPLICAS@
  serviceName: @NAME@
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: @NAME@}}
  template:
    metadata: {labels: {app: @NAME@}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: etcd
        image: "@IMAGE@"
        imagePullPolicy: Never
        env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        command:
        - sh
        - -c
        - >-
          exec etcd --name $POD --data-dir /data/etcd --initial-cluster-token t
          --cert-file /pki/tls.crt --key-file /pki/tls.key --trusted-ca-file /pki/ca.crt --client-cert-auth
          --listen-client-urls https://0.0.0.0:2379 --advertise-client-urls https://$POD.@NAME@:2379
          --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$POD.@NAME@:2380
          --listen-metrics-urls http://0.0.0.0:2381 --initial-cluster @MEMBERS@
        readinessProbe: {periodSeconds: 2, timeoutSeconds: 5, httpGet: {path: /health, port: 2381}}
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: pki, mountPath: /pki, readOnly: true}
      volumes:
      - {name: data, emptyDir: {medium: Memory}}
      - {name: pki, secret: {secretName: @SECRET@}}
