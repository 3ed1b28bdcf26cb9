# What tools/kube/restore.sh brings back: three members with a volume each, which are folders of the node below @FOLDER@. They run as
# a user of their own, and their pods start together, as a member alone is never ready.
apiVersion: v1
kind: Service
metadata: {name: etcd}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: etcd}
  ports:
  - {name: client, port: 2379}
  - {name: peer, port: 2380}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: etcd-0}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  claimRef: {namespace: restore, name: data-etcd-0}
  hostPath: {path: '@FOLDER@/0'}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: etcd-1}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  claimRef: {namespace: restore, name: data-etcd-1}
  hostPath: {path: '@FOLDER@/1'}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: etcd-2}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  claimRef: {namespace: restore, name: data-etcd-2}
  hostPath: {path: '@FOLDER@/2'}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: etcd}
spec:
  replicas: 3
  serviceName: etcd
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: etcd}}
  template:
    metadata: {labels: {app: etcd}}
    spec:
      terminationGracePeriodSeconds: 2
      securityContext: {runAsUser: 1000, runAsGroup: 1000}
      containers:
      - name: etcd
        image: localhost/programs:node
        imagePullPolicy: Never
        env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        command:
        - sh
        - -c
        - >-
          exec etcd --name $POD --data-dir /data/etcd --initial-cluster-token t
          --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$POD.etcd:2379
          --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$POD.etcd:2380
          --initial-cluster etcd-0=http://etcd-0.etcd:2380,etcd-1=http://etcd-1.etcd:2380,etcd-2=http://etcd-2.etcd:2380
        readinessProbe: {periodSeconds: 2, timeoutSeconds: 5, httpGet: {path: /health, port: 2379}}
        volumeMounts:
        - {name: data, mountPath: /data}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      storageClassName: ""
      resources: {requests: {storage: 1Gi}}
