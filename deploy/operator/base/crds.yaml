# Lifeboat CRDs, as printed by `lifeboat crds`. Generated from the doc comments in crates/apps/operator/src/api.
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    lifeboat.dev/schema: "1"
  labels:
    app.kubernetes.io/name: lifeboat
  name: backupstores.lifeboat.dev
spec:
  group: lifeboat.dev
  names:
    categories:
    - lifeboat
    kind: BackupStore
    plural: backupstores
    shortNames:
    - bst
    singular: backupstore
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.url
      name: Url
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.backups
      name: Backups
      priority: 1
      type: integer
    - jsonPath: .status.checkedAt
      name: Checked
      priority: 1
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A storage location for backups, with its credentials and encryption keys.
        properties:
          spec:
            description: The desired state.
            properties:
              bandwidthLimit:
                description: "Upload rate limit: `20MiB/s`."
                pattern: ^[0-9]+ ?([kKMG]i?)?B?(/s)?$
                type: string
              ca:
                description: "CA certificates for the store, as PEM. Default: the system CAs."
                properties:
                  key:
                    description: Key in the Secret.
                    minLength: 1
                    type: string
                  secretName:
                    description: Secret name, in the same namespace.
                    minLength: 1
                    type: string
                required:
                - key
                - secretName
                type: object
              compressionLevel:
                default: 1
                description: zstd compression level.
                format: int32
                maximum: 19
                minimum: 1
                type: integer
              credentials:
                description: "Store credentials. Default: the operator's cloud identity (IRSA, workload identity), in its own namespace and through a ClusterBackupStore. A Job uses its pod's identity."
                properties:
                  secretName:
                    description: >-
                      Secret in the same namespace with `access-key-id`, `secret-access-key` and
                      optionally `session-token`. Names such as `AWS_ACCESS_KEY_ID`, or a `credentials`
                      file as in `~/.aws`, also work.
                    minLength: 1
                    type: string
                required:
                - secretName
                type: object
              encryption:
                description: "Encryption keys. Default: no encryption."
                properties:
                  identities:
                    description: >-
                      Private keys, which also authenticate the backups. If `recipients` is set, only
                      restores require them, and the `Decryptable` condition reports whether one
                      matches.
                    properties:
                      key:
                        description: Key in the Secret.
                        minLength: 1
                        type: string
                      secretName:
                        description: Secret name, in the same namespace.
                        minLength: 1
                        type: string
                    required:
                    - key
                    - secretName
                    type: object
                  recipients:
                    description: "Public keys (`age1…`) to encrypt backups to. Never put a private key here: anyone who can read the object can see it. Default: the public keys of `identities`."
                    items:
                      pattern: ^age1[a-z0-9]{20,}$
                      type: string
                    minItems: 1
                    type: array
                type: object
              options:
                additionalProperties:
                  type: string
                description: >-
                  Store options, such as `endpoint`, `region`, `path-style` and `sse`. Options
                  that refer to files are not allowed.
                type: object
              sync:
                default: false
                description: >-
                  Create an EtcdBackup for every backup in the store, for example after losing a
                  cluster. Deleting these objects does not delete backups.
                type: boolean
              unencrypted:
                default: false
                description: >-
                  Without `encryption.recipients`, store unencrypted backups although
                  `encryption.identities` is set or the latest backup in the store is encrypted.
                type: boolean
              url:
                description: "`s3://bucket/prefix`, `gcs://…`, `azblob://…` or `oss://…`, without credentials. `file:///…` must be under a directory passed to the operator with `--file-stores`."
                pattern: ^(s3|gcs|azblob|oss|file)://[^@?#]+$
                type: string
            required:
            - url
            type: object
          status:
            description: The state of the store when it was last checked.
            properties:
              authenticatedClusters:
                description: >-
                  Clusters that have had authenticated backups in this repository. Their other
                  backups are set aside, even if all authenticated ones are deleted.
                items:
                  type: string
                type: array
              backups:
                description: >-
                  Number of backups at the last check (every ten minutes). Without `sync`, only
                  the clusters that this namespace's objects name are counted.
                format: int64
                minimum: 0
                type: integer
              checkedAt:
                description: Time of the last check.
                format: date-time
                type: string
              conditions:
                description: "`Ready`: the store is reachable and writable. `CreateOnly`: it supports conditional writes, without which concurrent writers can duplicate a backup. `ObjectLock`: new objects are temporarily immutable, which delays pruning. `Decryptable`: the private key can decrypt new backups."
                items:
                  description: A condition of the object.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable details. May be empty.
                      type: string
                    observedGeneration:
                      description: The object generation that this condition describes.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: "`True`, `False` or `Unknown`."
                      type: string
                    type:
                      description: Condition type.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              observedGeneration:
                description: Object generation that this status describes.
                format: int64
                type: integer
              repositoryId:
                description: >-
                  ID of the only repository that backups are written to. If it disappears (an
                  unmounted disk, for example), it is not recreated. To accept a different repository,
                  set the `lifeboat.dev/forget-repository` annotation to this ID.
                type: string
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    lifeboat.dev/schema: "1"
  labels:
    app.kubernetes.io/name: lifeboat
  name: etcdbackups.lifeboat.dev
spec:
  group: lifeboat.dev
  names:
    categories:
    - lifeboat
    kind: EtcdBackup
    plural: etcdbackups
    shortNames:
    - eb
    singular: etcdbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.cluster
      name: Cluster
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.conditions[?(@.type=="Succeeded")].reason
      name: Reason
      type: string
    - jsonPath: .status.revision
      name: Revision
      type: integer
    - jsonPath: .status.size
      name: Size
      type: string
    - jsonPath: .status.conditions[?(@.type=="Stored")].status
      name: Stored
      type: string
    - jsonPath: .status.storeName
      name: Store
      type: string
    - jsonPath: .status.uri
      name: Uri
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          A single verified backup of an etcd cluster. Spec changes after the backup
          starts are ignored and reported in the `SpecChanged` condition.
        properties:
          spec:
            description: The desired state.
            properties:
              attempts:
                default: 3
                description: Maximum number of attempts.
                format: int64
                maximum: 20
                minimum: 1
                type: integer
              cluster:
                description: The etcd cluster to back up.
                oneOf:
                - required:
                  - endpoints
                - required:
                  - service
                - required:
                  - statefulSet
                properties:
                  authPasswordKey:
                    description: "Key of the password in that Secret, such as `etcd-root-password` for Bitnami's chart. Default: `password`."
                    minLength: 1
                    type: string
                  authSecretName:
                    description: Secret with the user name and password, if etcd authentication is enabled.
                    minLength: 1
                    type: string
                  authUsernameKey:
                    description: "Key of the user name in that Secret. Default: `username`; without that key, the user is `root`."
                    minLength: 1
                    type: string
                  endpoints:
                    description: >-
                      Member URLs without credentials or path, such as
                      `https://etcd-0.etcd.prod.svc:2379`. The backup uses a healthy member and fails over to the next.
                    items:
                      pattern: ^https?://[^/@?#]+/?$
                      type: string
                    minItems: 1
                    type: array
                  name:
                    description: Name that the cluster's backups are stored under. Must be unique in the store.
                    pattern: ^[A-Za-z0-9]([A-Za-z0-9._-]{0,126}[A-Za-z0-9])?$
                    type: string
                  service:
                    description: A Service in the same namespace whose endpoints are the members.
                    properties:
                      name:
                        description: Service or StatefulSet name.
                        minLength: 1
                        type: string
                      port:
                        default: 2379
                        description: etcd client port.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      scheme:
                        default: http
                        description: URL scheme of the members.
                        enum:
                        - http
                        - https
                        type: string
                    required:
                    - name
                    type: object
                  statefulSet:
                    description: >-
                      A StatefulSet in the same namespace whose pods are the members, reached through
                      its headless Service.
                    properties:
                      name:
                        description: Service or StatefulSet name.
                        minLength: 1
                        type: string
                      port:
                        default: 2379
                        description: etcd client port.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      scheme:
                        default: http
                        description: URL scheme of the members.
                        enum:
                        - http
                        - https
                        type: string
                    required:
                    - name
                    type: object
                  tls:
                    description: "TLS and mTLS certificates. Default: the system CAs and no client certificate."
                    properties:
                      insecureSkipVerify:
                        default: false
                        description: >-
                          Skip server certificate verification. Anyone on the network path can then read
                          all data.
                        type: boolean
                      secretName:
                        description: >-
                          Secret in the same namespace with `ca.crt`, `tls.crt` and `tls.key`, or
                          `etcd-client-ca.crt`, `etcd-client.crt` and `etcd-client.key`. Without mTLS, `ca.crt` is
                          enough.
                        minLength: 1
                        type: string
                      serverName:
                        description: "Host name expected in the members' certificates. Default: the host in their URLs."
                        type: string
                    required:
                    - secretName
                    type: object
                required:
                - name
                type: object
              deletionPolicy:
                default: Retain
                description: Whether deleting this object also deletes the stored backup.
                enum:
                - Retain
                - Delete
                type: string
              hashMismatch:
                default: Warn
                description: >-
                  Action when the members' HashKV values differ. `Fail` runs a full comparison at
                  any database size, which blocks writes on each member in turn.
                enum:
                - Warn
                - Fail
                type: string
              job:
                description: "Pod options for `runAs: Job`."
                properties:
                  image:
                    description: "Container image. Default: the operator's image."
                    type: string
                  imagePullSecrets:
                    description: "Secrets for pulling images. Default with the operator's image: those of the chart's `image.pullSecrets` that exist in this namespace."
                    items:
                      description: A Secret with registry credentials.
                      properties:
                        name:
                          description: Secret name, in the same namespace.
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    type: array
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Node labels required to schedule the pods.
                    type: object
                  podAnnotations:
                    additionalProperties:
                      type: string
                    description: Additional pod annotations. The same keys are ignored as in `podLabels`.
                    type: object
                  podLabels:
                    additionalProperties:
                      type: string
                    description: >-
                      Additional pod labels. Keys that Lifeboat and Kubernetes use to find the pods
                      are ignored.
                    type: object
                  resources:
                    description: Resource requests and limits.
                    properties:
                      limits:
                        additionalProperties:
                          description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                          pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                          type: string
                        description: Resource limits for each pod.
                        type: object
                      requests:
                        additionalProperties:
                          description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                          pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                          type: string
                        description: "Resource requests for each pod. Default: the limits."
                        type: object
                    type: object
                  securityContext:
                    description: "Pod security context. Default user for backups and verification: the image's. For drills: 65532. For restores: the etcd container's if the target is a StatefulSet, otherwise root, which can write to any volume. For volume snapshots: the etcd container's if the cluster is a StatefulSet, otherwise the image's."
                    properties:
                      fsGroup:
                        description: Group that is granted access to the volume, if the volume type supports it.
                        format: int64
                        minimum: 0
                        type: integer
                      runAsGroup:
                        description: Group ID.
                        format: int64
                        minimum: 0
                        type: integer
                      runAsUser:
                        description: User ID. In a restore, this user owns the new data.
                        format: int64
                        minimum: 0
                        type: integer
                    type: object
                  serviceAccountName:
                    description: >-
                      ServiceAccount of the pods. It needs no RBAC permissions; stores without
                      credentials use its cloud identity.
                    type: string
                  tolerations:
                    description: Pod tolerations.
                    items:
                      description: A pod toleration.
                      properties:
                        effect:
                          description: "`NoSchedule`, `PreferNoSchedule` or `NoExecute`. Default: all effects."
                          type: string
                        key:
                          description: "Taint key. Default: all keys, which requires operator `Exists`."
                          type: string
                        operator:
                          description: "`Equal` for one value, `Exists` for any. Default: `Equal`."
                          type: string
                        tolerationSeconds:
                          description: "How long a `NoExecute` taint is tolerated. Default: forever."
                          format: int64
                          type: integer
                        value:
                          description: Taint value, for operator `Equal`.
                          type: string
                      type: object
                    type: array
                type: object
              runAs:
                default: Operator
                description: Run the backup in the operator or in a Job's pod.
                enum:
                - Operator
                - Job
                type: string
              storeName:
                description: BackupStore name, in the same namespace.
                minLength: 1
                type: string
              ttlSecondsAfterFinished:
                description: >-
                  Delete this object N seconds after the backup finishes. `deletionPolicy`
                  applies to the stored backup.
                format: int64
                minimum: 0
                type: integer
              volumeSnapshot:
                description: "Read a CSI VolumeSnapshot of a member's volume instead of etcd's snapshot stream. Implies `runAs: Job`."
                properties:
                  claimName:
                    description: "PersistentVolumeClaim to snapshot. Default with `cluster.statefulSet`: the leader's."
                    minLength: 1
                    type: string
                  className:
                    description: "VolumeSnapshotClass, which must have `deletionPolicy: Delete`. Default: the CSI driver's default class."
                    minLength: 1
                    type: string
                  container:
                    description: "The etcd container of `cluster.statefulSet`. Default: the only container, or the one named `etcd`."
                    type: string
                  dataDir:
                    description: "With `cluster.statefulSet`: etcd's `--data-dir`, by default from the pod template. Otherwise: the data directory's path in its volume, by default `/`."
                    minLength: 1
                    type: string
                  name:
                    description: >-
                      Existing VolumeSnapshot to import. It is never deleted, and etcd is not
                      contacted.
                    minLength: 1
                    type: string
                  storageClassName:
                    description: "StorageClass of the temporary claims, which must have `reclaimPolicy: Delete`. Default: the source claim's."
                    minLength: 1
                    type: string
                  timeoutSeconds:
                    default: 1800
                    description: Time limit for each snapshot to become ready, and for the Job's pod to start.
                    format: int64
                    maximum: 14400
                    minimum: 1
                    type: integer
                  walClaimName:
                    description: "The same member's claim with the WAL, if that is on a second volume. Default with `cluster.statefulSet`: read from the pod template."
                    minLength: 1
                    type: string
                  walDir:
                    description: "The WAL directory, in the same form as `dataDir`. Default: from the pod template, or `/` of a second volume, or `member/wal` in the data directory."
                    minLength: 1
                    type: string
                  walName:
                    description: Existing VolumeSnapshot of the WAL volume, taken after the one in `name`.
                    minLength: 1
                    type: string
                type: object
            required:
            - cluster
            - storeName
            type: object
          status:
            description: The observed state of the backup.
            properties:
              attempts:
                description: Number of attempts so far.
                format: int64
                maximum: 4294967295
                minimum: 0
                type: integer
              backup:
                description: Backup name in the store.
                type: string
              begunWith:
                description: The spec in effect, recorded at the first attempt. It also applies to deletion.
                properties:
                  attempts:
                    default: 3
                    description: Maximum number of attempts.
                    format: int64
                    maximum: 20
                    minimum: 1
                    type: integer
                  cluster:
                    description: The etcd cluster to back up.
                    oneOf:
                    - required:
                      - endpoints
                    - required:
                      - service
                    - required:
                      - statefulSet
                    properties:
                      authPasswordKey:
                        description: "Key of the password in that Secret, such as `etcd-root-password` for Bitnami's chart. Default: `password`."
                        minLength: 1
                        type: string
                      authSecretName:
                        description: Secret with the user name and password, if etcd authentication is enabled.
                        minLength: 1
                        type: string
                      authUsernameKey:
                        description: "Key of the user name in that Secret. Default: `username`; without that key, the user is `root`."
                        minLength: 1
                        type: string
                      endpoints:
                        description: >-
                          Member URLs without credentials or path, such as
                          `https://etcd-0.etcd.prod.svc:2379`. The backup uses a healthy member and fails over to the next.
                        items:
                          pattern: ^https?://[^/@?#]+/?$
                          type: string
                        minItems: 1
                        type: array
                      name:
                        description: Name that the cluster's backups are stored under. Must be unique in the store.
                        pattern: ^[A-Za-z0-9]([A-Za-z0-9._-]{0,126}[A-Za-z0-9])?$
                        type: string
                      service:
                        description: A Service in the same namespace whose endpoints are the members.
                        properties:
                          name:
                            description: Service or StatefulSet name.
                            minLength: 1
                            type: string
                          port:
                            default: 2379
                            description: etcd client port.
                            format: int32
                            maximum: 65535
                            minimum: 1
                            type: integer
                          scheme:
                            default: http
                            description: URL scheme of the members.
                            enum:
                            - http
                            - https
                            type: string
                        required:
                        - name
                        type: object
                      statefulSet:
                        description: >-
                          A StatefulSet in the same namespace whose pods are the members, reached through
                          its headless Service.
                        properties:
                          name:
                            description: Service or StatefulSet name.
                            minLength: 1
                            type: string
                          port:
                            default: 2379
                            description: etcd client port.
                            format: int32
                            maximum: 65535
                            minimum: 1
                            type: integer
                          scheme:
                            default: http
                            description: URL scheme of the members.
                            enum:
                            - http
                            - https
                            type: string
                        required:
                        - name
                        type: object
                      tls:
                        description: "TLS and mTLS certificates. Default: the system CAs and no client certificate."
                        properties:
                          insecureSkipVerify:
                            default: false
                            description: >-
                              Skip server certificate verification. Anyone on the network path can then read
                              all data.
                            type: boolean
                          secretName:
                            description: >-
                              Secret in the same namespace with `ca.crt`, `tls.crt` and `tls.key`, or
                              `etcd-client-ca.crt`, `etcd-client.crt` and `etcd-client.key`. Without mTLS, `ca.crt` is
                              enough.
                            minLength: 1
                            type: string
                          serverName:
                            description: "Host name expected in the members' certificates. Default: the host in their URLs."
                            type: string
                        required:
                        - secretName
                        type: object
                    required:
                    - name
                    type: object
                  deletionPolicy:
                    default: Retain
                    description: Whether deleting this object also deletes the stored backup.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  hashMismatch:
                    default: Warn
                    description: >-
                      Action when the members' HashKV values differ. `Fail` runs a full comparison at
                      any database size, which blocks writes on each member in turn.
                    enum:
                    - Warn
                    - Fail
                    type: string
                  job:
                    description: "Pod options for `runAs: Job`."
                    properties:
                      image:
                        description: "Container image. Default: the operator's image."
                        type: string
                      imagePullSecrets:
                        description: "Secrets for pulling images. Default with the operator's image: those of the chart's `image.pullSecrets` that exist in this namespace."
                        items:
                          description: A Secret with registry credentials.
                          properties:
                            name:
                              description: Secret name, in the same namespace.
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Node labels required to schedule the pods.
                        type: object
                      podAnnotations:
                        additionalProperties:
                          type: string
                        description: Additional pod annotations. The same keys are ignored as in `podLabels`.
                        type: object
                      podLabels:
                        additionalProperties:
                          type: string
                        description: >-
                          Additional pod labels. Keys that Lifeboat and Kubernetes use to find the pods
                          are ignored.
                        type: object
                      resources:
                        description: Resource requests and limits.
                        properties:
                          limits:
                            additionalProperties:
                              description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                              pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                              type: string
                            description: Resource limits for each pod.
                            type: object
                          requests:
                            additionalProperties:
                              description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                              pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                              type: string
                            description: "Resource requests for each pod. Default: the limits."
                            type: object
                        type: object
                      securityContext:
                        description: "Pod security context. Default user for backups and verification: the image's. For drills: 65532. For restores: the etcd container's if the target is a StatefulSet, otherwise root, which can write to any volume. For volume snapshots: the etcd container's if the cluster is a StatefulSet, otherwise the image's."
                        properties:
                          fsGroup:
                            description: Group that is granted access to the volume, if the volume type supports it.
                            format: int64
                            minimum: 0
                            type: integer
                          runAsGroup:
                            description: Group ID.
                            format: int64
                            minimum: 0
                            type: integer
                          runAsUser:
                            description: User ID. In a restore, this user owns the new data.
                            format: int64
                            minimum: 0
                            type: integer
                        type: object
                      serviceAccountName:
                        description: >-
                          ServiceAccount of the pods. It needs no RBAC permissions; stores without
                          credentials use its cloud identity.
                        type: string
                      tolerations:
                        description: Pod tolerations.
                        items:
                          description: A pod toleration.
                          properties:
                            effect:
                              description: "`NoSchedule`, `PreferNoSchedule` or `NoExecute`. Default: all effects."
                              type: string
                            key:
                              description: "Taint key. Default: all keys, which requires operator `Exists`."
                              type: string
                            operator:
                              description: "`Equal` for one value, `Exists` for any. Default: `Equal`."
                              type: string
                            tolerationSeconds:
                              description: "How long a `NoExecute` taint is tolerated. Default: forever."
                              format: int64
                              type: integer
                            value:
                              description: Taint value, for operator `Equal`.
                              type: string
                          type: object
                        type: array
                    type: object
                  runAs:
                    default: Operator
                    description: Run the backup in the operator or in a Job's pod.
                    enum:
                    - Operator
                    - Job
                    type: string
                  storeName:
                    description: BackupStore name, in the same namespace.
                    minLength: 1
                    type: string
                  ttlSecondsAfterFinished:
                    description: >-
                      Delete this object N seconds after the backup finishes. `deletionPolicy`
                      applies to the stored backup.
                    format: int64
                    minimum: 0
                    type: integer
                  volumeSnapshot:
                    description: "Read a CSI VolumeSnapshot of a member's volume instead of etcd's snapshot stream. Implies `runAs: Job`."
                    properties:
                      claimName:
                        description: "PersistentVolumeClaim to snapshot. Default with `cluster.statefulSet`: the leader's."
                        minLength: 1
                        type: string
                      className:
                        description: "VolumeSnapshotClass, which must have `deletionPolicy: Delete`. Default: the CSI driver's default class."
                        minLength: 1
                        type: string
                      container:
                        description: "The etcd container of `cluster.statefulSet`. Default: the only container, or the one named `etcd`."
                        type: string
                      dataDir:
                        description: "With `cluster.statefulSet`: etcd's `--data-dir`, by default from the pod template. Otherwise: the data directory's path in its volume, by default `/`."
                        minLength: 1
                        type: string
                      name:
                        description: >-
                          Existing VolumeSnapshot to import. It is never deleted, and etcd is not
                          contacted.
                        minLength: 1
                        type: string
                      storageClassName:
                        description: "StorageClass of the temporary claims, which must have `reclaimPolicy: Delete`. Default: the source claim's."
                        minLength: 1
                        type: string
                      timeoutSeconds:
                        default: 1800
                        description: Time limit for each snapshot to become ready, and for the Job's pod to start.
                        format: int64
                        maximum: 14400
                        minimum: 1
                        type: integer
                      walClaimName:
                        description: "The same member's claim with the WAL, if that is on a second volume. Default with `cluster.statefulSet`: read from the pod template."
                        minLength: 1
                        type: string
                      walDir:
                        description: "The WAL directory, in the same form as `dataDir`. Default: from the pod template, or `/` of a second volume, or `member/wal` in the data directory."
                        minLength: 1
                        type: string
                      walName:
                        description: Existing VolumeSnapshot of the WAL volume, taken after the one in `name`.
                        minLength: 1
                        type: string
                    type: object
                required:
                - cluster
                - storeName
                type: object
              cluster:
                description: Cluster name that the backup is stored under, regardless of later spec changes.
                type: string
              conditions:
                description: "`Succeeded`: the backup was stored. `Ended`: it succeeded or failed. `Stored`: it is still in the store. `ClusterChanged`: earlier backups under this name came from a different cluster. `SpecChanged`: a spec change is ignored. `Deleted`: why deletion is blocked. `CleanedUp`: the temporary objects of a volume snapshot were deleted."
                items:
                  description: A condition of the object.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable details. May be empty.
                      type: string
                    observedGeneration:
                      description: The object generation that this condition describes.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: "`True`, `False` or `Unknown`."
                      type: string
                    type:
                      description: Condition type.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              etcdVersion:
                description: etcd version of the snapshot.
                type: string
              finishedAt:
                description: Time of success or failure.
                format: date-time
                type: string
              jobName:
                description: The latest Job that was created.
                type: string
              leftNothing:
                description: Number of attempts known to have stored nothing.
                format: int64
                maximum: 4294967295
                minimum: 0
                type: integer
              observedGeneration:
                description: Object generation that this status describes.
                format: int64
                type: integer
              phase:
                description: The phase of a backup.
                enum:
                - Pending
                - Running
                - Succeeded
                - Failed
                type: string
              retryAt:
                description: Time of the next attempt.
                format: date-time
                type: string
              revision:
                description: Latest revision in the snapshot.
                format: int64
                type: integer
              sha256:
                description: SHA-256 checksum of the snapshot, in hexadecimal.
                type: string
              size:
                description: Human-readable snapshot size.
                type: string
              sizeBytes:
                description: Snapshot size in bytes.
                format: int64
                minimum: 0
                type: integer
              startedAt:
                description: Start time.
                format: date-time
                type: string
              storeName:
                description: BackupStore that holds the backup, regardless of later spec changes.
                type: string
              storedBytes:
                description: Stored size in bytes.
                format: int64
                minimum: 0
                type: integer
              uri:
                description: Snapshot URL.
                type: string
              verification:
                description: Result of the HashKV comparison.
                properties:
                  agreed:
                    description: Members with the same HashKV.
                    items:
                      type: string
                    type: array
                  check:
                    description: "Comparison method: `full` (members against the snapshot), `compaction` (members against each other, using cached hashes) or `skipped`."
                    type: string
                  differed:
                    description: Members whose data differs from the snapshot.
                    items:
                      type: string
                    type: array
                  hashKv:
                    description: The snapshot's HashKV at its revision.
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                  unasked:
                    description: Members that did not respond.
                    items:
                      type: string
                    type: array
                required:
                - agreed
                - differed
                - hashKv
                - unasked
                type: object
              volumeSnapshot:
                description: The volume snapshots that the latest attempt reads.
                properties:
                  dataDir:
                    description: Path of the data directory in the first volume.
                    type: string
                  volumes:
                    description: The database's volume, then the WAL's if it is a separate one.
                    items:
                      description: One volume of an attempt.
                      properties:
                        capacity:
                          description: >-
                            Capacity of the source claim, used unless the snapshot's `restoreSize` is
                            larger.
                          type: string
                        claimName:
                          description: The claim that the operator snapshots. Not set for an import.
                          type: string
                        driver:
                          description: CSI driver, if known.
                          type: string
                        name:
                          description: VolumeSnapshot name.
                          type: string
                        storageClassName:
                          description: StorageClass of the temporary claim.
                          type: string
                      required:
                      - name
                      - storageClassName
                      type: object
                    type: array
                  walDir:
                    description: Path of the WAL directory in the last volume.
                    type: string
                required:
                - dataDir
                - volumes
                - walDir
                type: object
              waitingSince:
                description: Start of the current wait for a dependency, for access, or for cleanup.
                format: date-time
                type: string
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    lifeboat.dev/schema: "1"
  labels:
    app.kubernetes.io/name: lifeboat
  name: etcdbackupschedules.lifeboat.dev
spec:
  group: lifeboat.dev
  names:
    categories:
    - lifeboat
    kind: EtcdBackupSchedule
    plural: etcdbackupschedules
    shortNames:
    - ebs
    singular: etcdbackupschedule
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.template.spec.cluster.name
      name: Cluster
      type: string
    - jsonPath: .spec.schedule
      name: Schedule
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.lastSuccessTime
      name: Last success
      type: date
    - jsonPath: .status.lastSuccessRevision
      name: Revision
      type: integer
    - jsonPath: .status.nextScheduleTime
      name: Next
      type: string
    - jsonPath: .status.restorableUntil
      name: Restorable
      type: date
    - jsonPath: .status.attention
      name: Attention
      type: string
    - jsonPath: .status.conditions[?(@.type=="DrillPassed")].reason
      name: Drill
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          Creates backups on a schedule and applies a retention policy. A backup that is
          due while the previous one is running is skipped. To start a backup immediately,
          change the `lifeboat.dev/run-now` annotation.
        properties:
          spec:
            description: The desired state.
            properties:
              drill:
                description: "Restore drills: a Job restores a point, starts etcd on it and stores a report. To start one immediately, change the `lifeboat.dev/drill-now` annotation. Default: disabled."
                properties:
                  at:
                    default: latest
                    description: "What to check: the latest data, or a random choice for each run."
                    enum:
                    - latest
                    - random
                    type: string
                  etcdImage:
                    description: "Image with the cluster's `etcd` version on its PATH. It runs with the store's credentials and private key. Default: the image of `cluster.statefulSet`; required for other clusters."
                    minLength: 1
                    type: string
                  job:
                    description: "Pod options. Default: `template.spec.job`."
                    properties:
                      image:
                        description: "Container image. Default: the operator's image."
                        type: string
                      imagePullSecrets:
                        description: "Secrets for pulling images. Default with the operator's image: those of the chart's `image.pullSecrets` that exist in this namespace."
                        items:
                          description: A Secret with registry credentials.
                          properties:
                            name:
                              description: Secret name, in the same namespace.
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Node labels required to schedule the pods.
                        type: object
                      podAnnotations:
                        additionalProperties:
                          type: string
                        description: Additional pod annotations. The same keys are ignored as in `podLabels`.
                        type: object
                      podLabels:
                        additionalProperties:
                          type: string
                        description: >-
                          Additional pod labels. Keys that Lifeboat and Kubernetes use to find the pods
                          are ignored.
                        type: object
                      resources:
                        description: Resource requests and limits.
                        properties:
                          limits:
                            additionalProperties:
                              description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                              pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                              type: string
                            description: Resource limits for each pod.
                            type: object
                          requests:
                            additionalProperties:
                              description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                              pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                              type: string
                            description: "Resource requests for each pod. Default: the limits."
                            type: object
                        type: object
                      securityContext:
                        description: "Pod security context. Default user for backups and verification: the image's. For drills: 65532. For restores: the etcd container's if the target is a StatefulSet, otherwise root, which can write to any volume. For volume snapshots: the etcd container's if the cluster is a StatefulSet, otherwise the image's."
                        properties:
                          fsGroup:
                            description: Group that is granted access to the volume, if the volume type supports it.
                            format: int64
                            minimum: 0
                            type: integer
                          runAsGroup:
                            description: Group ID.
                            format: int64
                            minimum: 0
                            type: integer
                          runAsUser:
                            description: User ID. In a restore, this user owns the new data.
                            format: int64
                            minimum: 0
                            type: integer
                        type: object
                      serviceAccountName:
                        description: >-
                          ServiceAccount of the pods. It needs no RBAC permissions; stores without
                          credentials use its cloud identity.
                        type: string
                      tolerations:
                        description: Pod tolerations.
                        items:
                          description: A pod toleration.
                          properties:
                            effect:
                              description: "`NoSchedule`, `PreferNoSchedule` or `NoExecute`. Default: all effects."
                              type: string
                            key:
                              description: "Taint key. Default: all keys, which requires operator `Exists`."
                              type: string
                            operator:
                              description: "`Equal` for one value, `Exists` for any. Default: `Equal`."
                              type: string
                            tolerationSeconds:
                              description: "How long a `NoExecute` taint is tolerated. Default: forever."
                              format: int64
                              type: integer
                            value:
                              description: Taint value, for operator `Equal`.
                              type: string
                          type: object
                        type: array
                    type: object
                  schedule:
                    description: >-
                      Cron expression, as in `spec.schedule`. `timeZone` and `jitterSeconds` also
                      apply.
                    pattern: >-
                      ^((CRON_)?TZ=[^ ]+
                      +)?(@(hourly|daily|midnight|weekly|monthly|yearly|annually|every +[^ ]+)|[^ @][^ ]*( +[^ ]+){4})$
                    type: string
                  timeoutSeconds:
                    default: 7200
                    description: A run that takes longer than N seconds fails.
                    format: int64
                    maximum: 604800
                    minimum: 1
                    type: integer
                required:
                - schedule
                type: object
              failedHistoryLimit:
                default: 10
                description: Number of failed EtcdBackup objects to keep.
                format: int64
                maximum: 1000
                minimum: 0
                type: integer
              history:
                description: "Continuous backup for point-in-time recovery (PITR) to any revision or second, for the template's cluster and store. `{}` enables the defaults. Its Deployment has the template's `job` options. Default: disabled."
                properties:
                  baseEvery:
                    description: "Take a new base backup when the latest backup reaches this age. Default: `24h`."
                    pattern: ^([0-9]+[smhd])+$
                    type: string
                  fullHashKv:
                    description: "Compute HashKV even above 64 MiB, which blocks writes on the member. Default: `false`."
                    type: boolean
                  hashEvery:
                    description: "Interval between the HashKV queries used to verify history. Default: `4m`."
                    pattern: ^([0-9]+[smhd])+$
                    type: string
                  maxSpoolSize:
                    description: "Disk space for buffering changes while the store is unavailable. Default: `1GiB`."
                    pattern: ^[0-9]+ ?([kKmMgGtT]i?)?B?$
                    type: string
                  runAs:
                    description: Where a backup is made.
                    enum:
                    - Operator
                    - Job
                    type: string
                  segmentAge:
                    description: "Maximum delay before changes are uploaded, from `1s` to `5m`. Default: `10s`."
                    pattern: ^([0-9]+[smhd])+$
                    type: string
                type: object
              jitterSeconds:
                default: 0
                description: >-
                  Maximum start delay in seconds. Each schedule has its own fixed delay, which
                  spreads the load.
                format: int64
                maximum: 86400
                minimum: 0
                type: integer
              keysKeptElsewhere:
                description: >-
                  Declares that the Kubernetes encryption configuration, or the server token of
                  k3s or RKE2, is kept outside the backups. Otherwise, a cluster that needs one is
                  not `Protected`.
                type: boolean
              retention:
                description: "Retention policy for this schedule's backups. It never deletes those of other schedules or manual EtcdBackups. Default: keep all."
                properties:
                  keepDaily:
                    default: 0
                    description: Keep N daily backups (the latest of each day that has one).
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                  keepHistory:
                    description: "Point-in-time recovery window, if history is recorded: `7d`. Default: back to the oldest retained backup."
                    pattern: ^([0-9]+ ?(h(ours?|rs?)?|d(ays?)?|w(eeks?|ks?)?|mo(nths?|s)?|y(ears?|rs?)?) ?)+$
                    type: string
                  keepHourly:
                    default: 0
                    description: Keep N hourly backups (the latest of each hour that has one).
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                  keepLast:
                    default: 0
                    description: Keep the latest N backups.
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                  keepMonthly:
                    default: 0
                    description: Keep N monthly backups (the latest of each month that has one).
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                  keepWeekly:
                    default: 0
                    description: Keep N weekly backups (the latest of each ISO week that has one).
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                  keepWithin:
                    description: "Keep all backups within this duration of the latest: `36h`, `15d`, `4w`, `6mo`, `1y`."
                    pattern: ^([0-9]+ ?(h(ours?|rs?)?|d(ays?)?|w(eeks?|ks?)?|mo(nths?|s)?|y(ears?|rs?)?) ?)+$
                    type: string
                  keepYearly:
                    default: 0
                    description: Keep N yearly backups (the latest of each year that has one).
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                  maxTotalSize:
                    description: "Maximum total stored size of the schedule's backups: `50GiB`."
                    pattern: ^[0-9]+ ?([kKmMgGtT]i?)?B?$
                    type: string
                  minBackups:
                    default: 1
                    description: Minimum number of verified backups to keep.
                    format: int64
                    maximum: 4294967295
                    minimum: 1
                    type: integer
                type: object
              schedule:
                description: >-
                  Cron expression (minute, hour, day, month, weekday) as in a CronJob, or
                  `@hourly`, `@daily`, `@weekly`, `@monthly`, `@yearly`, `@every 6h`.
                pattern: >-
                  ^((CRON_)?TZ=[^ ]+
                  +)?(@(hourly|daily|midnight|weekly|monthly|yearly|annually|every +[^ ]+)|[^ @][^ ]*( +[^ ]+){4})$
                type: string
              startingDeadlineSeconds:
                description: "Skip a backup that is more than N seconds late. Default: no deadline, so the latest missed backup always runs."
                format: int64
                minimum: 0
                type: integer
              successfulHistoryLimit:
                default: 10
                description: >-
                  Number of successful EtcdBackup objects to keep. `retention` controls the
                  stored backups.
                format: int64
                maximum: 1000
                minimum: 0
                type: integer
              suspend:
                default: false
                description: Pause backups, history capture, drills and verification.
                type: boolean
              template:
                description: The EtcdBackups to create.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of each EtcdBackup.
                    type: object
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels of each EtcdBackup.
                    type: object
                  spec:
                    description: The spec of each EtcdBackup.
                    properties:
                      attempts:
                        default: 3
                        description: Maximum number of attempts.
                        format: int64
                        maximum: 20
                        minimum: 1
                        type: integer
                      cluster:
                        description: The etcd cluster to back up.
                        oneOf:
                        - required:
                          - endpoints
                        - required:
                          - service
                        - required:
                          - statefulSet
                        properties:
                          authPasswordKey:
                            description: "Key of the password in that Secret, such as `etcd-root-password` for Bitnami's chart. Default: `password`."
                            minLength: 1
                            type: string
                          authSecretName:
                            description: Secret with the user name and password, if etcd authentication is enabled.
                            minLength: 1
                            type: string
                          authUsernameKey:
                            description: "Key of the user name in that Secret. Default: `username`; without that key, the user is `root`."
                            minLength: 1
                            type: string
                          endpoints:
                            description: >-
                              Member URLs without credentials or path, such as
                              `https://etcd-0.etcd.prod.svc:2379`. The backup uses a healthy member and fails over to the next.
                            items:
                              pattern: ^https?://[^/@?#]+/?$
                              type: string
                            minItems: 1
                            type: array
                          name:
                            description: Name that the cluster's backups are stored under. Must be unique in the store.
                            pattern: ^[A-Za-z0-9]([A-Za-z0-9._-]{0,126}[A-Za-z0-9])?$
                            type: string
                          service:
                            description: A Service in the same namespace whose endpoints are the members.
                            properties:
                              name:
                                description: Service or StatefulSet name.
                                minLength: 1
                                type: string
                              port:
                                default: 2379
                                description: etcd client port.
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              scheme:
                                default: http
                                description: URL scheme of the members.
                                enum:
                                - http
                                - https
                                type: string
                            required:
                            - name
                            type: object
                          statefulSet:
                            description: >-
                              A StatefulSet in the same namespace whose pods are the members, reached through
                              its headless Service.
                            properties:
                              name:
                                description: Service or StatefulSet name.
                                minLength: 1
                                type: string
                              port:
                                default: 2379
                                description: etcd client port.
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              scheme:
                                default: http
                                description: URL scheme of the members.
                                enum:
                                - http
                                - https
                                type: string
                            required:
                            - name
                            type: object
                          tls:
                            description: "TLS and mTLS certificates. Default: the system CAs and no client certificate."
                            properties:
                              insecureSkipVerify:
                                default: false
                                description: >-
                                  Skip server certificate verification. Anyone on the network path can then read
                                  all data.
                                type: boolean
                              secretName:
                                description: >-
                                  Secret in the same namespace with `ca.crt`, `tls.crt` and `tls.key`, or
                                  `etcd-client-ca.crt`, `etcd-client.crt` and `etcd-client.key`. Without mTLS, `ca.crt` is
                                  enough.
                                minLength: 1
                                type: string
                              serverName:
                                description: "Host name expected in the members' certificates. Default: the host in their URLs."
                                type: string
                            required:
                            - secretName
                            type: object
                        required:
                        - name
                        type: object
                      deletionPolicy:
                        default: Retain
                        description: Whether deleting this object also deletes the stored backup.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      hashMismatch:
                        default: Warn
                        description: >-
                          Action when the members' HashKV values differ. `Fail` runs a full comparison at
                          any database size, which blocks writes on each member in turn.
                        enum:
                        - Warn
                        - Fail
                        type: string
                      job:
                        description: "Pod options for `runAs: Job`."
                        properties:
                          image:
                            description: "Container image. Default: the operator's image."
                            type: string
                          imagePullSecrets:
                            description: "Secrets for pulling images. Default with the operator's image: those of the chart's `image.pullSecrets` that exist in this namespace."
                            items:
                              description: A Secret with registry credentials.
                              properties:
                                name:
                                  description: Secret name, in the same namespace.
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                            type: array
                          nodeSelector:
                            additionalProperties:
                              type: string
                            description: Node labels required to schedule the pods.
                            type: object
                          podAnnotations:
                            additionalProperties:
                              type: string
                            description: Additional pod annotations. The same keys are ignored as in `podLabels`.
                            type: object
                          podLabels:
                            additionalProperties:
                              type: string
                            description: >-
                              Additional pod labels. Keys that Lifeboat and Kubernetes use to find the pods
                              are ignored.
                            type: object
                          resources:
                            description: Resource requests and limits.
                            properties:
                              limits:
                                additionalProperties:
                                  description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                                  pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                                  type: string
                                description: Resource limits for each pod.
                                type: object
                              requests:
                                additionalProperties:
                                  description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                                  pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                                  type: string
                                description: "Resource requests for each pod. Default: the limits."
                                type: object
                            type: object
                          securityContext:
                            description: "Pod security context. Default user for backups and verification: the image's. For drills: 65532. For restores: the etcd container's if the target is a StatefulSet, otherwise root, which can write to any volume. For volume snapshots: the etcd container's if the cluster is a StatefulSet, otherwise the image's."
                            properties:
                              fsGroup:
                                description: Group that is granted access to the volume, if the volume type supports it.
                                format: int64
                                minimum: 0
                                type: integer
                              runAsGroup:
                                description: Group ID.
                                format: int64
                                minimum: 0
                                type: integer
                              runAsUser:
                                description: User ID. In a restore, this user owns the new data.
                                format: int64
                                minimum: 0
                                type: integer
                            type: object
                          serviceAccountName:
                            description: >-
                              ServiceAccount of the pods. It needs no RBAC permissions; stores without
                              credentials use its cloud identity.
                            type: string
                          tolerations:
                            description: Pod tolerations.
                            items:
                              description: A pod toleration.
                              properties:
                                effect:
                                  description: "`NoSchedule`, `PreferNoSchedule` or `NoExecute`. Default: all effects."
                                  type: string
                                key:
                                  description: "Taint key. Default: all keys, which requires operator `Exists`."
                                  type: string
                                operator:
                                  description: "`Equal` for one value, `Exists` for any. Default: `Equal`."
                                  type: string
                                tolerationSeconds:
                                  description: "How long a `NoExecute` taint is tolerated. Default: forever."
                                  format: int64
                                  type: integer
                                value:
                                  description: Taint value, for operator `Equal`.
                                  type: string
                              type: object
                            type: array
                        type: object
                      runAs:
                        default: Operator
                        description: Run the backup in the operator or in a Job's pod.
                        enum:
                        - Operator
                        - Job
                        type: string
                      storeName:
                        description: BackupStore name, in the same namespace.
                        minLength: 1
                        type: string
                      ttlSecondsAfterFinished:
                        description: >-
                          Delete this object N seconds after the backup finishes. `deletionPolicy`
                          applies to the stored backup.
                        format: int64
                        minimum: 0
                        type: integer
                      volumeSnapshot:
                        description: "Read a CSI VolumeSnapshot of a member's volume instead of etcd's snapshot stream. Implies `runAs: Job`."
                        properties:
                          claimName:
                            description: "PersistentVolumeClaim to snapshot. Default with `cluster.statefulSet`: the leader's."
                            minLength: 1
                            type: string
                          className:
                            description: "VolumeSnapshotClass, which must have `deletionPolicy: Delete`. Default: the CSI driver's default class."
                            minLength: 1
                            type: string
                          container:
                            description: "The etcd container of `cluster.statefulSet`. Default: the only container, or the one named `etcd`."
                            type: string
                          dataDir:
                            description: "With `cluster.statefulSet`: etcd's `--data-dir`, by default from the pod template. Otherwise: the data directory's path in its volume, by default `/`."
                            minLength: 1
                            type: string
                          name:
                            description: >-
                              Existing VolumeSnapshot to import. It is never deleted, and etcd is not
                              contacted.
                            minLength: 1
                            type: string
                          storageClassName:
                            description: "StorageClass of the temporary claims, which must have `reclaimPolicy: Delete`. Default: the source claim's."
                            minLength: 1
                            type: string
                          timeoutSeconds:
                            default: 1800
                            description: Time limit for each snapshot to become ready, and for the Job's pod to start.
                            format: int64
                            maximum: 14400
                            minimum: 1
                            type: integer
                          walClaimName:
                            description: "The same member's claim with the WAL, if that is on a second volume. Default with `cluster.statefulSet`: read from the pod template."
                            minLength: 1
                            type: string
                          walDir:
                            description: "The WAL directory, in the same form as `dataDir`. Default: from the pod template, or `/` of a second volume, or `member/wal` in the data directory."
                            minLength: 1
                            type: string
                          walName:
                            description: Existing VolumeSnapshot of the WAL volume, taken after the one in `name`.
                            minLength: 1
                            type: string
                        type: object
                    required:
                    - cluster
                    - storeName
                    type: object
                required:
                - spec
                type: object
              timeZone:
                default: UTC
                description: Time zone, such as `Europe/Berlin`.
                minLength: 1
                type: string
              verify:
                description: "Verification: a Job checks the integrity of one backup and of new history. To start it immediately, change the `lifeboat.dev/verify-now` annotation. Default: disabled."
                properties:
                  at:
                    default: latest
                    description: "What to check: the latest data, or a random choice for each run."
                    enum:
                    - latest
                    - random
                    type: string
                  job:
                    description: "Pod options. Default: `template.spec.job`."
                    properties:
                      image:
                        description: "Container image. Default: the operator's image."
                        type: string
                      imagePullSecrets:
                        description: "Secrets for pulling images. Default with the operator's image: those of the chart's `image.pullSecrets` that exist in this namespace."
                        items:
                          description: A Secret with registry credentials.
                          properties:
                            name:
                              description: Secret name, in the same namespace.
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Node labels required to schedule the pods.
                        type: object
                      podAnnotations:
                        additionalProperties:
                          type: string
                        description: Additional pod annotations. The same keys are ignored as in `podLabels`.
                        type: object
                      podLabels:
                        additionalProperties:
                          type: string
                        description: >-
                          Additional pod labels. Keys that Lifeboat and Kubernetes use to find the pods
                          are ignored.
                        type: object
                      resources:
                        description: Resource requests and limits.
                        properties:
                          limits:
                            additionalProperties:
                              description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                              pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                              type: string
                            description: Resource limits for each pod.
                            type: object
                          requests:
                            additionalProperties:
                              description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                              pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                              type: string
                            description: "Resource requests for each pod. Default: the limits."
                            type: object
                        type: object
                      securityContext:
                        description: "Pod security context. Default user for backups and verification: the image's. For drills: 65532. For restores: the etcd container's if the target is a StatefulSet, otherwise root, which can write to any volume. For volume snapshots: the etcd container's if the cluster is a StatefulSet, otherwise the image's."
                        properties:
                          fsGroup:
                            description: Group that is granted access to the volume, if the volume type supports it.
                            format: int64
                            minimum: 0
                            type: integer
                          runAsGroup:
                            description: Group ID.
                            format: int64
                            minimum: 0
                            type: integer
                          runAsUser:
                            description: User ID. In a restore, this user owns the new data.
                            format: int64
                            minimum: 0
                            type: integer
                        type: object
                      serviceAccountName:
                        description: >-
                          ServiceAccount of the pods. It needs no RBAC permissions; stores without
                          credentials use its cloud identity.
                        type: string
                      tolerations:
                        description: Pod tolerations.
                        items:
                          description: A pod toleration.
                          properties:
                            effect:
                              description: "`NoSchedule`, `PreferNoSchedule` or `NoExecute`. Default: all effects."
                              type: string
                            key:
                              description: "Taint key. Default: all keys, which requires operator `Exists`."
                              type: string
                            operator:
                              description: "`Equal` for one value, `Exists` for any. Default: `Equal`."
                              type: string
                            tolerationSeconds:
                              description: "How long a `NoExecute` taint is tolerated. Default: forever."
                              format: int64
                              type: integer
                            value:
                              description: Taint value, for operator `Equal`.
                              type: string
                          type: object
                        type: array
                    type: object
                  schedule:
                    description: >-
                      Cron expression, as in `spec.schedule`. `timeZone` and `jitterSeconds` also
                      apply.
                    pattern: >-
                      ^((CRON_)?TZ=[^ ]+
                      +)?(@(hourly|daily|midnight|weekly|monthly|yearly|annually|every +[^ ]+)|[^ @][^ ]*( +[^ ]+){4})$
                    type: string
                  timeoutSeconds:
                    default: 7200
                    description: A run that takes longer than N seconds fails.
                    format: int64
                    maximum: 604800
                    minimum: 1
                    type: integer
                required:
                - schedule
                type: object
            required:
            - schedule
            - template
            type: object
          status:
            description: The observed state of the schedule.
            properties:
              active:
                description: The running EtcdBackup.
                type: string
              attention:
                description: >-
                  Problems that need attention, separated by commas, such as
                  `KeyMissing,DrillFailed`.
                type: string
              checks:
                description: The checks behind the `Protected` condition.
                items:
                  description: One of the checks that decide whether a cluster is protected.
                  properties:
                    evidenceTime:
                      description: Time of the latest positive evidence, in whole minutes.
                      format: date-time
                      type: string
                    name:
                      description: "`recent`, `readable`, `key`, `files` or `latest`."
                      type: string
                    reason:
                      description: The evidence, the problem, or why there is neither.
                      type: string
                    result:
                      description: "`passed`, `failed` or `not_checked`."
                      type: string
                  required:
                  - name
                  - reason
                  - result
                  type: object
                type: array
              conditions:
                description: "`Ready`: restorable backups are being stored on schedule. `Protected`: the verdict of `lifeboat status`. `Retained`: retention was applied after the last backup. `RevisionFallen`: etcd's revision is below one in an earlier backup or in history. `Recording`: history can restore the latest changes. `CaptureDeployed`: a Deployment captures history; if false, the operator does. `DrillPassed`, `VerificationPassed`: the result of the last run. `ClusterNameShared`: the store has another cluster's backups under this name. `RestoreReady`: a restore of the StatefulSet could start without preparation. `Hibernating`: the StatefulSet has no replicas, and history has all its writes."
                items:
                  description: A condition of the object.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable details. May be empty.
                      type: string
                    observedGeneration:
                      description: The object generation that this condition describes.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: "`True`, `False` or `Unknown`."
                      type: string
                    type:
                      description: Condition type.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              drill:
                description: Restore drills.
                properties:
                  active:
                    description: The running Job.
                    type: string
                  blocked:
                    description: Why that Job or its pod has not started.
                    type: string
                  enabledTime:
                    description: When the operator first saw this section of the spec.
                    format: date-time
                    type: string
                  last:
                    description: Result of the last run.
                    properties:
                      cause:
                        description: Class of the failure, such as `damaged_backup` or `missing_identity`.
                        type: string
                      job:
                        description: Name of the Job.
                        type: string
                      message:
                        description: What was checked, or why the run failed.
                        type: string
                      passed:
                        description: Whether the run passed. A run that could not start has failed.
                        type: boolean
                      point:
                        description: "What was checked: a backup name, or `BACKUP@REVISION`."
                        type: string
                      recoverySeconds:
                        description: Measured recovery time of a drill.
                        type: number
                      report:
                        description: Name of a drill's report in the store.
                        type: string
                      time:
                        description: When the run finished.
                        format: date-time
                        type: string
                    required:
                    - job
                    - message
                    - passed
                    - time
                    type: object
                  lastRunNow:
                    description: Last `lifeboat.dev/drill-now` or `lifeboat.dev/verify-now` value handled.
                    type: string
                  lastScheduleTime:
                    description: Last scheduled time handled.
                    format: date-time
                    type: string
                  lastStartTime:
                    description: When the running or last run started.
                    format: date-time
                    type: string
                  lastSuccessRecoverySeconds:
                    description: Recovery time of the last successful drill.
                    type: number
                  lastSuccessTime:
                    description: When the last successful run finished.
                    format: date-time
                    type: string
                  nextScheduleTime:
                    description: Next scheduled time.
                    format: date-time
                    type: string
                type: object
              history:
                description: >-
                  Restorable range of history, updated every 30 seconds; less often if the
                  operator has more than 100 captures.
                properties:
                  damagedRanges:
                    description: Number of damaged revision ranges.
                    format: int64
                    minimum: 0
                    type: integer
                  holes:
                    description: Number of gaps (unrecorded revision ranges).
                    format: int64
                    minimum: 0
                    type: integer
                  recoverableFrom:
                    description: Earliest restorable time.
                    format: date-time
                    type: string
                  recoverableUntil:
                    description: Latest restorable time.
                    format: date-time
                    type: string
                  revision:
                    description: Latest restorable revision.
                    format: int64
                    type: integer
                  timeline:
                    description: Timeline of the latest restorable revision.
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                required:
                - damagedRanges
                - holes
                type: object
              lastFailureTime:
                description: When a backup last failed after all attempts.
                format: date-time
                type: string
              lastRunNow:
                description: Last `lifeboat.dev/run-now` value handled.
                type: string
              lastScheduleTime:
                description: Last scheduled time handled.
                format: date-time
                type: string
              lastSuccessBackup:
                description: Name of the last successful backup in the store.
                type: string
              lastSuccessRevision:
                description: Revision of the last successful backup.
                format: int64
                type: integer
              lastSuccessTime:
                description: When the last successful backup finished.
                format: date-time
                type: string
              nextScheduleTime:
                description: Next scheduled time.
                format: date-time
                type: string
              observedGeneration:
                description: Object generation that this status describes.
                format: int64
                type: integer
              restorableUntil:
                description: Time of the latest restore point, from history or this schedule's backups.
                format: date-time
                type: string
              statefulSetGeneration:
                description: Generation of the StatefulSet that the `Hibernating` condition describes.
                format: int64
                type: integer
              verify:
                description: Verification.
                properties:
                  active:
                    description: The running Job.
                    type: string
                  blocked:
                    description: Why that Job or its pod has not started.
                    type: string
                  enabledTime:
                    description: When the operator first saw this section of the spec.
                    format: date-time
                    type: string
                  last:
                    description: Result of the last run.
                    properties:
                      cause:
                        description: Class of the failure, such as `damaged_backup` or `missing_identity`.
                        type: string
                      job:
                        description: Name of the Job.
                        type: string
                      message:
                        description: What was checked, or why the run failed.
                        type: string
                      passed:
                        description: Whether the run passed. A run that could not start has failed.
                        type: boolean
                      point:
                        description: "What was checked: a backup name, or `BACKUP@REVISION`."
                        type: string
                      recoverySeconds:
                        description: Measured recovery time of a drill.
                        type: number
                      report:
                        description: Name of a drill's report in the store.
                        type: string
                      time:
                        description: When the run finished.
                        format: date-time
                        type: string
                    required:
                    - job
                    - message
                    - passed
                    - time
                    type: object
                  lastRunNow:
                    description: Last `lifeboat.dev/drill-now` or `lifeboat.dev/verify-now` value handled.
                    type: string
                  lastScheduleTime:
                    description: Last scheduled time handled.
                    format: date-time
                    type: string
                  lastStartTime:
                    description: When the running or last run started.
                    format: date-time
                    type: string
                  lastSuccessRecoverySeconds:
                    description: Recovery time of the last successful drill.
                    type: number
                  lastSuccessTime:
                    description: When the last successful run finished.
                    format: date-time
                    type: string
                  nextScheduleTime:
                    description: Next scheduled time.
                    format: date-time
                    type: string
                type: object
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    lifeboat.dev/schema: "1"
  labels:
    app.kubernetes.io/name: lifeboat
  name: etcdrestores.lifeboat.dev
spec:
  group: lifeboat.dev
  names:
    categories:
    - lifeboat
    kind: EtcdRestore
    plural: etcdrestores
    shortNames:
    - er
    singular: etcdrestore
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.target
      name: Target
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.backup
      name: Backup
      type: string
    - jsonPath: .status.revision
      name: Revision
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Succeeded")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          Restores a backup to a running cluster or a volume, once `confirm` is set to
          the target's name. Old data is renamed, never deleted. After the restore starts,
          only `job` and `readySeconds` can change; other changes are ignored and reported in
          the `SpecChanged` condition. Deleting the object stops the restore and rolls
          back to the old data, unless the restored cluster is serving and has accepted writes.
        properties:
          spec:
            anyOf:
            - properties:
                source:
                  properties:
                    store:
                      required:
                      - name
                      - cluster
                target:
                  properties:
                    statefulSet:
                      required:
                      - name
                      - cluster
              required:
              - source
              - target
            - required:
              - scheduleName
            description: The desired state.
            properties:
              acceptLoss:
                description: >-
                  Restore the point although it has a known loss, such as a gap or a mass
                  deletion before it. Without this, the restore waits with `KnownLoss`.
                type: boolean
              bumpRevision:
                default: Auto
                description: Whether to bump the revision so that clients never see an old revision again.
                enum:
                - Auto
                - None
                type: string
              confirm:
                description: >-
                  Name of the target StatefulSet or PersistentVolumeClaim. The restore waits
                  until this is set. To repeat a restore that has already run, use the value that the
                  status shows.
                type: string
              job:
                description: >-
                  Options for the restore pods. Can be changed at any time; pods that have not
                  started are replaced.
                properties:
                  image:
                    description: "Container image. Default: the operator's image."
                    type: string
                  imagePullSecrets:
                    description: "Secrets for pulling images. Default with the operator's image: those of the chart's `image.pullSecrets` that exist in this namespace."
                    items:
                      description: A Secret with registry credentials.
                      properties:
                        name:
                          description: Secret name, in the same namespace.
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    type: array
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Node labels required to schedule the pods.
                    type: object
                  podAnnotations:
                    additionalProperties:
                      type: string
                    description: Additional pod annotations. The same keys are ignored as in `podLabels`.
                    type: object
                  podLabels:
                    additionalProperties:
                      type: string
                    description: >-
                      Additional pod labels. Keys that Lifeboat and Kubernetes use to find the pods
                      are ignored.
                    type: object
                  resources:
                    description: Resource requests and limits.
                    properties:
                      limits:
                        additionalProperties:
                          description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                          pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                          type: string
                        description: Resource limits for each pod.
                        type: object
                      requests:
                        additionalProperties:
                          description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                          pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                          type: string
                        description: "Resource requests for each pod. Default: the limits."
                        type: object
                    type: object
                  securityContext:
                    description: "Pod security context. Default user for backups and verification: the image's. For drills: 65532. For restores: the etcd container's if the target is a StatefulSet, otherwise root, which can write to any volume. For volume snapshots: the etcd container's if the cluster is a StatefulSet, otherwise the image's."
                    properties:
                      fsGroup:
                        description: Group that is granted access to the volume, if the volume type supports it.
                        format: int64
                        minimum: 0
                        type: integer
                      runAsGroup:
                        description: Group ID.
                        format: int64
                        minimum: 0
                        type: integer
                      runAsUser:
                        description: User ID. In a restore, this user owns the new data.
                        format: int64
                        minimum: 0
                        type: integer
                    type: object
                  serviceAccountName:
                    description: >-
                      ServiceAccount of the pods. It needs no RBAC permissions; stores without
                      credentials use its cloud identity.
                    type: string
                  tolerations:
                    description: Pod tolerations.
                    items:
                      description: A pod toleration.
                      properties:
                        effect:
                          description: "`NoSchedule`, `PreferNoSchedule` or `NoExecute`. Default: all effects."
                          type: string
                        key:
                          description: "Taint key. Default: all keys, which requires operator `Exists`."
                          type: string
                        operator:
                          description: "`Equal` for one value, `Exists` for any. Default: `Equal`."
                          type: string
                        tolerationSeconds:
                          description: "How long a `NoExecute` taint is tolerated. Default: forever."
                          format: int64
                          type: integer
                        value:
                          description: Taint value, for operator `Equal`.
                          type: string
                      type: object
                    type: array
                type: object
              readySeconds:
                default: 300
                description: >-
                  Seconds to wait for the restored cluster to become healthy before rolling back.
                  Can be changed at any time.
                format: int64
                minimum: 10
                type: integer
              scheduleName:
                description: >-
                  EtcdBackupSchedule in the same namespace that supplies whatever is omitted of
                  `source.store`, `target.statefulSet` and `job.serviceAccountName`.
                minLength: 1
                type: string
              source:
                description: The backup to restore. Required without `scheduleName`.
                oneOf:
                - required:
                  - backupName
                - required:
                  - store
                - required:
                  - url
                properties:
                  backupName:
                    description: EtcdBackup name, in the same namespace.
                    minLength: 1
                    type: string
                  store:
                    description: A backup in a BackupStore.
                    properties:
                      at:
                        default: latest
                        description: "Restore point: `latest`, `revision:N`, `time:2026-11-22T10:00:00Z` or a backup name. With history, also `mark:NAME`, `before-delete:KEY`, `before:KEY@REVISION` and `BACKUP@REVISION`."
                        minLength: 1
                        type: string
                      cluster:
                        description: Cluster name in the store. Required without `scheduleName`.
                        minLength: 1
                        type: string
                      name:
                        description: BackupStore name, in the same namespace. Required without `scheduleName`.
                        minLength: 1
                        type: string
                    type: object
                  url:
                    description: "URL of a plain snapshot in object storage, with store options as query parameters: `s3://bucket/etcd.db?region=eu-central-1&endpoint=https://minio.example.com`."
                    pattern: ^(s3|gcs|azblob|oss)://[^@]+$
                    type: string
                  urlCredentials:
                    description: "Credentials for `url`. Default: the cloud identity of `job.serviceAccountName`."
                    properties:
                      secretName:
                        description: >-
                          Secret in the same namespace with `access-key-id`, `secret-access-key` and
                          optionally `session-token`. Names such as `AWS_ACCESS_KEY_ID`, or a `credentials`
                          file as in `~/.aws`, also work.
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                type: object
              target:
                description: The restore destination. Required without `scheduleName`.
                oneOf:
                - required:
                  - statefulSet
                - required:
                  - pvc
                - required:
                  - files
                properties:
                  files:
                    description: Write the snapshot file to a volume.
                    properties:
                      claimName:
                        description: PersistentVolumeClaim name, in the same namespace.
                        minLength: 1
                        type: string
                      path:
                        default: snapshot.db
                        description: File path in the volume.
                        pattern: ^([^/.]|\.[^/.])[^/]*(/([^/.]|\.[^/.])[^/]*)*$
                        type: string
                    required:
                    - claimName
                    type: object
                  pvc:
                    description: Create data directories in an unused volume.
                    properties:
                      claimName:
                        description: PersistentVolumeClaim name, in the same namespace.
                        minLength: 1
                        type: string
                      members:
                        description: >-
                          Members to create data directories for. Each directory is named after its
                          member.
                        items:
                          description: A member of the restored cluster.
                          properties:
                            name:
                              description: The member's `--name`.
                              pattern: ^[^,=/\s]+$
                              type: string
                            peerUrls:
                              description: The member's `--initial-advertise-peer-urls`.
                              items:
                                pattern: ^https?://[^/@?#]+$
                                type: string
                              minItems: 1
                              type: array
                          required:
                          - name
                          - peerUrls
                          type: object
                        minItems: 1
                        type: array
                    required:
                    - claimName
                    - members
                    type: object
                  statefulSet:
                    description: >-
                      An etcd StatefulSet with one volume per pod. It is stopped, restored, started
                      and verified.
                    properties:
                      cluster:
                        description: Connection to the restored cluster. Required without `scheduleName`.
                        oneOf:
                        - required:
                          - endpoints
                        - required:
                          - service
                        - required:
                          - statefulSet
                        properties:
                          authPasswordKey:
                            description: "Key of the password in that Secret, such as `etcd-root-password` for Bitnami's chart. Default: `password`."
                            minLength: 1
                            type: string
                          authSecretName:
                            description: Secret with the user name and password, if etcd authentication is enabled.
                            minLength: 1
                            type: string
                          authUsernameKey:
                            description: "Key of the user name in that Secret. Default: `username`; without that key, the user is `root`."
                            minLength: 1
                            type: string
                          endpoints:
                            description: >-
                              Member URLs without credentials or path, such as
                              `https://etcd-0.etcd.prod.svc:2379`. The backup uses a healthy member and fails over to the next.
                            items:
                              pattern: ^https?://[^/@?#]+/?$
                              type: string
                            minItems: 1
                            type: array
                          name:
                            description: Name that the cluster's backups are stored under. Must be unique in the store.
                            pattern: ^[A-Za-z0-9]([A-Za-z0-9._-]{0,126}[A-Za-z0-9])?$
                            type: string
                          service:
                            description: A Service in the same namespace whose endpoints are the members.
                            properties:
                              name:
                                description: Service or StatefulSet name.
                                minLength: 1
                                type: string
                              port:
                                default: 2379
                                description: etcd client port.
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              scheme:
                                default: http
                                description: URL scheme of the members.
                                enum:
                                - http
                                - https
                                type: string
                            required:
                            - name
                            type: object
                          statefulSet:
                            description: >-
                              A StatefulSet in the same namespace whose pods are the members, reached through
                              its headless Service.
                            properties:
                              name:
                                description: Service or StatefulSet name.
                                minLength: 1
                                type: string
                              port:
                                default: 2379
                                description: etcd client port.
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              scheme:
                                default: http
                                description: URL scheme of the members.
                                enum:
                                - http
                                - https
                                type: string
                            required:
                            - name
                            type: object
                          tls:
                            description: "TLS and mTLS certificates. Default: the system CAs and no client certificate."
                            properties:
                              insecureSkipVerify:
                                default: false
                                description: >-
                                  Skip server certificate verification. Anyone on the network path can then read
                                  all data.
                                type: boolean
                              secretName:
                                description: >-
                                  Secret in the same namespace with `ca.crt`, `tls.crt` and `tls.key`, or
                                  `etcd-client-ca.crt`, `etcd-client.crt` and `etcd-client.key`. Without mTLS, `ca.crt` is
                                  enough.
                                minLength: 1
                                type: string
                              serverName:
                                description: "Host name expected in the members' certificates. Default: the host in their URLs."
                                type: string
                            required:
                            - secretName
                            type: object
                        required:
                        - name
                        type: object
                      container:
                        description: "The etcd container. Default: the only container, or the one named `etcd`."
                        type: string
                      dataDir:
                        description: "etcd's `--data-dir`. Default: read from the container's arguments or environment."
                        pattern: ^/
                        type: string
                      members:
                        description: "All members, in pod order. Default: the backup's members, if their names match the pods."
                        items:
                          description: A member of the restored cluster.
                          properties:
                            name:
                              description: The member's `--name`.
                              pattern: ^[^,=/\s]+$
                              type: string
                            peerUrls:
                              description: The member's `--initial-advertise-peer-urls`.
                              items:
                                pattern: ^https?://[^/@?#]+$
                                type: string
                              minItems: 1
                              type: array
                          required:
                          - name
                          - peerUrls
                          type: object
                        type: array
                      name:
                        description: StatefulSet name. Required without `scheduleName`.
                        minLength: 1
                        type: string
                      replicas:
                        description: "Number of members after the restore. Default: the StatefulSet's replicas."
                        format: int32
                        maximum: 9
                        minimum: 1
                        type: integer
                      suspendDeployment:
                        description: "Deployment to scale to 0 during the restore: another operator that would scale the StatefulSet back up."
                        type: string
                    type: object
                type: object
              targetVersion:
                description: "etcd version that will run on the restored data, such as `3.6`. Default: the version at the restored point."
                pattern: ^v?[0-9]+\.[0-9]+
                type: string
            type: object
          status:
            description: The observed state of the restore.
            properties:
              backup:
                description: >-
                  The backup being restored, or `source.url`. Before confirmation, the backup
                  that would be restored now.
                type: string
              begunWith:
                description: The spec in effect, as JSON, recorded when the restore started making changes.
                type: string
              conditions:
                description: "`Succeeded`: the restore succeeded. `SpecChanged`: a late spec change is ignored. `RevisionFallen`: the latest backup has a lower revision than an earlier one; the message names both. `WritesDiscarded`: a rollback took writes to the restored cluster out of use."
                items:
                  description: A condition of the object.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable details. May be empty.
                      type: string
                    observedGeneration:
                      description: The object generation that this condition describes.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: "`True`, `False` or `Unknown`."
                      type: string
                    type:
                      description: Condition type.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              failure:
                description: Cause of the failure or rollback.
                properties:
                  message:
                    description: Human-readable details.
                    type: string
                  phase:
                    description: Phase that failed.
                    enum:
                    - Pending
                    - Checking
                    - Stopping
                    - Building
                    - Swapping
                    - Starting
                    - Verifying
                    - RollingBack
                    - Succeeded
                    - Failed
                    type: string
                  reason:
                    description: Machine-readable reason.
                    type: string
                required:
                - message
                - phase
                - reason
                type: object
              finishedAt:
                description: Time of success or failure.
                format: date-time
                type: string
              hashKv:
                description: Expected HashKV at `restoredRevision`.
                format: int64
                maximum: 4294967295
                minimum: 0
                type: integer
              highestRevision:
                description: >-
                  Highest revision found in the store, the old cluster and its volumes, or
                  derived from the clock. `bumpRevision` bumps past it.
                format: int64
                type: integer
              history:
                description: >-
                  The selected point, if the store has history for the cluster or the point has
                  warnings.
                properties:
                  asked:
                    description: The requested point. Changing it triggers a new selection.
                    properties:
                      at:
                        default: latest
                        description: "Restore point: `latest`, `revision:N`, `time:2026-11-22T10:00:00Z` or a backup name. With history, also `mark:NAME`, `before-delete:KEY`, `before:KEY@REVISION` and `BACKUP@REVISION`."
                        minLength: 1
                        type: string
                      cluster:
                        description: Cluster name in the store. Required without `scheduleName`.
                        minLength: 1
                        type: string
                      name:
                        description: BackupStore name, in the same namespace. Required without `scheduleName`.
                        minLength: 1
                        type: string
                    type: object
                  chosenAt:
                    description: Time of the selection.
                    format: date-time
                    type: string
                  point:
                    description: "The selected point: `BACKUP@REVISION` or a backup name."
                    type: string
                  recordedRevision:
                    description: Highest revision recorded in history. `bumpRevision` bumps past it.
                    format: int64
                    type: integer
                  time:
                    description: When the restored revision was recorded.
                    format: date-time
                    type: string
                  warnings:
                    description: Warnings about the selected point, such as a gap or a different timeline.
                    items:
                      type: string
                    type: array
                required:
                - asked
                - chosenAt
                - point
                - recordedRevision
                type: object
              observedGeneration:
                description: Object generation that this status describes.
                format: int64
                type: integer
              oldMembers:
                description: What each member served before etcd was stopped. A rollback is compared with it.
                items:
                  description: A member of the cluster that is replaced.
                  properties:
                    clusterId:
                      description: Cluster ID.
                      type: string
                    compactRevision:
                      description: Revision of the last compaction, which the hash depends on.
                      format: int64
                      type: integer
                    hashKv:
                      description: HashKV at `revision`.
                      format: int64
                      maximum: 4294967295
                      minimum: 0
                      type: integer
                    id:
                      description: Member ID.
                      type: string
                    revision:
                      description: The member's revision.
                      format: int64
                      type: integer
                  required:
                  - clusterId
                  - compactRevision
                  - hashKv
                  - id
                  - revision
                  type: object
                type: array
              phase:
                description: The phase of a restore.
                enum:
                - Pending
                - Checking
                - Stopping
                - Building
                - Swapping
                - Starting
                - Verifying
                - RollingBack
                - Succeeded
                - Failed
                type: string
              phaseSince:
                description: When the current phase started.
                format: date-time
                type: string
              replicas:
                description: The StatefulSet's original replica count.
                format: int32
                maximum: 2147483647
                minimum: -2147483648
                type: integer
              restoredRevision:
                description: Initial revision of the restored cluster.
                format: int64
                type: integer
              resumeCommands:
                description: >-
                  Commands that resume what had to be paused. Run them in this order after the
                  restore.
                items:
                  type: string
                type: array
              revision:
                description: Revision of the backup, including replayed history.
                format: int64
                type: integer
              rolledBackRevision:
                description: Last revision of the restored cluster, if it was rolled back.
                format: int64
                type: integer
              run:
                description: Run ID. Old data is kept in each volume under this ID.
                type: string
              source:
                description: The source, resolved to an exact backup.
                oneOf:
                - required:
                  - backupName
                - required:
                  - store
                - required:
                  - url
                properties:
                  backupName:
                    description: EtcdBackup name, in the same namespace.
                    minLength: 1
                    type: string
                  store:
                    description: A backup in a BackupStore.
                    properties:
                      at:
                        default: latest
                        description: "Restore point: `latest`, `revision:N`, `time:2026-11-22T10:00:00Z` or a backup name. With history, also `mark:NAME`, `before-delete:KEY`, `before:KEY@REVISION` and `BACKUP@REVISION`."
                        minLength: 1
                        type: string
                      cluster:
                        description: Cluster name in the store. Required without `scheduleName`.
                        minLength: 1
                        type: string
                      name:
                        description: BackupStore name, in the same namespace. Required without `scheduleName`.
                        minLength: 1
                        type: string
                    type: object
                  url:
                    description: "URL of a plain snapshot in object storage, with store options as query parameters: `s3://bucket/etcd.db?region=eu-central-1&endpoint=https://minio.example.com`."
                    pattern: ^(s3|gcs|azblob|oss)://[^@]+$
                    type: string
                  urlCredentials:
                    description: "Credentials for `url`. Default: the cloud identity of `job.serviceAccountName`."
                    properties:
                      secretName:
                        description: >-
                          Secret in the same namespace with `access-key-id`, `secret-access-key` and
                          optionally `session-token`. Names such as `AWS_ACCESS_KEY_ID`, or a `credentials`
                          file as in `~/.aws`, also work.
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                type: object
              startedAgainAt:
                description: When etcd was restarted on the old data.
                format: date-time
                type: string
              startedAt:
                description: Start time.
                format: date-time
                type: string
              stoppedGeneration:
                description: >-
                  The StatefulSet's generation when it was scaled to 0, used to detect another
                  controller.
                format: int64
                type: integer
              suspendedReplicas:
                description: Original replica count of `suspendDeployment`.
                format: int32
                maximum: 2147483647
                minimum: -2147483648
                type: integer
              target:
                description: Target object, such as `statefulset/etcd`.
                type: string
              volumes:
                description: Target volumes.
                items:
                  description: A volume that is written, and the member it belongs to.
                  properties:
                    claim:
                      description: PersistentVolumeClaim name.
                      type: string
                    claimUid:
                      description: The claim's UID when the restore started, used to detect a replaced claim.
                      type: string
                    keptIn:
                      description: Directory in the etcd container in which the old data is kept.
                      type: string
                    member:
                      description: Member that uses the volume.
                      type: string
                    path:
                      description: Data directory path in the volume when the restore started.
                      type: string
                    peerUrls:
                      description: The member's peer URLs.
                      items:
                        type: string
                      type: array
                    phase:
                      description: Current phase of the volume.
                      enum:
                      - Untouched
                      - Building
                      - Built
                      - Swapped
                      - RolledBack
                      - Left
                      - Lost
                      type: string
                    wasReplaced:
                      description: Whether a rollback found that the pod had deleted or replaced the restored data.
                      type: boolean
                  required:
                  - claim
                  - phase
                  type: object
                type: array
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    lifeboat.dev/schema: "1"
  labels:
    app.kubernetes.io/name: lifeboat
  name: clusterbackupstores.lifeboat.dev
spec:
  group: lifeboat.dev
  names:
    kind: ClusterBackupStore
    plural: clusterbackupstores
    shortNames:
    - cbst
    singular: clusterbackupstore
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.url
      name: Url
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.selected
      name: Namespaces
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          A store that an administrator opens to chosen namespaces. Its Secrets are in
          the operator's namespace, and without `credentials` it uses the operator's cloud
          identity.
        properties:
          spec:
            description: The desired state.
            oneOf:
            - required:
              - namespaceSelector
            - required:
              - allowedStores
            properties:
              allowedStores:
                description: >-
                  Existing BackupStores, as NAMESPACE/NAME, that may use the operator's cloud
                  identity while they have this `url` and these `options`. Each reaches every cluster
                  at that URL.
                items:
                  pattern: ^[a-z0-9-]+/[a-z0-9.-]+$
                  type: string
                minItems: 1
                type: array
              bandwidthLimit:
                description: "Upload rate limit: `20MiB/s`."
                pattern: ^[0-9]+ ?([kKMG]i?)?B?(/s)?$
                type: string
              ca:
                description: "CA certificates for the store, as PEM. Default: the system CAs."
                properties:
                  key:
                    description: Key in the Secret.
                    minLength: 1
                    type: string
                  secretName:
                    description: Secret name, in the same namespace.
                    minLength: 1
                    type: string
                required:
                - key
                - secretName
                type: object
              compressionLevel:
                default: 1
                description: zstd compression level.
                format: int32
                maximum: 19
                minimum: 1
                type: integer
              credentials:
                description: "Store credentials. Default: the operator's cloud identity (IRSA, workload identity), in its own namespace and through a ClusterBackupStore. A Job uses its pod's identity."
                properties:
                  secretName:
                    description: >-
                      Secret in the same namespace with `access-key-id`, `secret-access-key` and
                      optionally `session-token`. Names such as `AWS_ACCESS_KEY_ID`, or a `credentials`
                      file as in `~/.aws`, also work.
                    minLength: 1
                    type: string
                required:
                - secretName
                type: object
              encryption:
                description: "Encryption keys. Default: no encryption."
                properties:
                  identities:
                    description: >-
                      Private keys, which also authenticate the backups. If `recipients` is set, only
                      restores require them, and the `Decryptable` condition reports whether one
                      matches.
                    properties:
                      key:
                        description: Key in the Secret.
                        minLength: 1
                        type: string
                      secretName:
                        description: Secret name, in the same namespace.
                        minLength: 1
                        type: string
                    required:
                    - key
                    - secretName
                    type: object
                  recipients:
                    description: "Public keys (`age1…`) to encrypt backups to. Never put a private key here: anyone who can read the object can see it. Default: the public keys of `identities`."
                    items:
                      pattern: ^age1[a-z0-9]{20,}$
                      type: string
                    minItems: 1
                    type: array
                type: object
              namespaceSelector:
                description: >-
                  Each of these namespaces gets a BackupStore with this name, at `url`/NAMESPACE.
                  `{}` selects all.
                properties:
                  matchExpressions:
                    description: Requirements that must all hold.
                    items:
                      properties:
                        key:
                          description: Label key.
                          type: string
                        operator:
                          description: Comparison.
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                          type: string
                        values:
                          description: Label values.
                          items:
                            type: string
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: Labels that must all be present.
                    type: object
                type: object
              options:
                additionalProperties:
                  type: string
                description: >-
                  Store options, such as `endpoint`, `region`, `path-style` and `sse`. Options
                  that refer to files are not allowed.
                type: object
              sync:
                default: false
                description: >-
                  Create an EtcdBackup for every backup in the store, for example after losing a
                  cluster. Deleting these objects does not delete backups.
                type: boolean
              unencrypted:
                default: false
                description: >-
                  Without `encryption.recipients`, store unencrypted backups although
                  `encryption.identities` is set or the latest backup in the store is encrypted.
                type: boolean
              url:
                description: "`s3://bucket/prefix`, `gcs://…`, `azblob://…` or `oss://…`, without credentials. `file:///…` must be under a directory passed to the operator with `--file-stores`."
                pattern: ^(s3|gcs|azblob|oss|file)://[^@?#]+$
                type: string
            required:
            - url
            type: object
          status:
            description: The state of the objects that this one has created.
            properties:
              conditions:
                description: "`Ready`: every selected namespace has a ready BackupStore, or every selected StatefulSet a protected EtcdBackupSchedule."
                items:
                  description: A condition of the object.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable details. May be empty.
                      type: string
                    observedGeneration:
                      description: The object generation that this condition describes.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: "`True`, `False` or `Unknown`."
                      type: string
                    type:
                      description: Condition type.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              healthy:
                description: How many of them are ready or protected.
                format: int64
                minimum: 0
                type: integer
              observedGeneration:
                description: Object generation that this status describes.
                format: int64
                type: integer
              operatorNamespace:
                description: Namespace of the operator that manages this object.
                type: string
              selected:
                description: Number of selected namespaces or StatefulSets.
                format: int64
                minimum: 0
                type: integer
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    lifeboat.dev/schema: "1"
  labels:
    app.kubernetes.io/name: lifeboat
  name: clusteretcdbackupschedules.lifeboat.dev
spec:
  group: lifeboat.dev
  names:
    kind: ClusterEtcdBackupSchedule
    plural: clusteretcdbackupschedules
    shortNames:
    - cebs
    singular: clusteretcdbackupschedule
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.schedule
      name: Schedule
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.selected
      name: Clusters
      type: integer
    - jsonPath: .status.healthy
      name: Protected
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          Creates an EtcdBackupSchedule for each etcd StatefulSet that has these labels,
          in its namespace. The cluster's name in the store is NAMESPACE.STATEFULSET. In
          the names of the cluster's Secrets, `{name}` stands for the StatefulSet's name.
        properties:
          spec:
            description: The desired state.
            properties:
              drill:
                description: "Restore drills: a Job restores a point, starts etcd on it and stores a report. To start one immediately, change the `lifeboat.dev/drill-now` annotation. Default: disabled."
                properties:
                  at:
                    default: latest
                    description: "What to check: the latest data, or a random choice for each run."
                    enum:
                    - latest
                    - random
                    type: string
                  etcdImage:
                    description: "Image with the cluster's `etcd` version on its PATH. It runs with the store's credentials and private key. Default: the image of `cluster.statefulSet`; required for other clusters."
                    minLength: 1
                    type: string
                  job:
                    description: "Pod options. Default: `template.spec.job`."
                    properties:
                      image:
                        description: "Container image. Default: the operator's image."
                        type: string
                      imagePullSecrets:
                        description: "Secrets for pulling images. Default with the operator's image: those of the chart's `image.pullSecrets` that exist in this namespace."
                        items:
                          description: A Secret with registry credentials.
                          properties:
                            name:
                              description: Secret name, in the same namespace.
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Node labels required to schedule the pods.
                        type: object
                      podAnnotations:
                        additionalProperties:
                          type: string
                        description: Additional pod annotations. The same keys are ignored as in `podLabels`.
                        type: object
                      podLabels:
                        additionalProperties:
                          type: string
                        description: >-
                          Additional pod labels. Keys that Lifeboat and Kubernetes use to find the pods
                          are ignored.
                        type: object
                      resources:
                        description: Resource requests and limits.
                        properties:
                          limits:
                            additionalProperties:
                              description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                              pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                              type: string
                            description: Resource limits for each pod.
                            type: object
                          requests:
                            additionalProperties:
                              description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                              pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                              type: string
                            description: "Resource requests for each pod. Default: the limits."
                            type: object
                        type: object
                      securityContext:
                        description: "Pod security context. Default user for backups and verification: the image's. For drills: 65532. For restores: the etcd container's if the target is a StatefulSet, otherwise root, which can write to any volume. For volume snapshots: the etcd container's if the cluster is a StatefulSet, otherwise the image's."
                        properties:
                          fsGroup:
                            description: Group that is granted access to the volume, if the volume type supports it.
                            format: int64
                            minimum: 0
                            type: integer
                          runAsGroup:
                            description: Group ID.
                            format: int64
                            minimum: 0
                            type: integer
                          runAsUser:
                            description: User ID. In a restore, this user owns the new data.
                            format: int64
                            minimum: 0
                            type: integer
                        type: object
                      serviceAccountName:
                        description: >-
                          ServiceAccount of the pods. It needs no RBAC permissions; stores without
                          credentials use its cloud identity.
                        type: string
                      tolerations:
                        description: Pod tolerations.
                        items:
                          description: A pod toleration.
                          properties:
                            effect:
                              description: "`NoSchedule`, `PreferNoSchedule` or `NoExecute`. Default: all effects."
                              type: string
                            key:
                              description: "Taint key. Default: all keys, which requires operator `Exists`."
                              type: string
                            operator:
                              description: "`Equal` for one value, `Exists` for any. Default: `Equal`."
                              type: string
                            tolerationSeconds:
                              description: "How long a `NoExecute` taint is tolerated. Default: forever."
                              format: int64
                              type: integer
                            value:
                              description: Taint value, for operator `Equal`.
                              type: string
                          type: object
                        type: array
                    type: object
                  schedule:
                    description: >-
                      Cron expression, as in `spec.schedule`. `timeZone` and `jitterSeconds` also
                      apply.
                    pattern: >-
                      ^((CRON_)?TZ=[^ ]+
                      +)?(@(hourly|daily|midnight|weekly|monthly|yearly|annually|every +[^ ]+)|[^ @][^ ]*( +[^ ]+){4})$
                    type: string
                  timeoutSeconds:
                    default: 7200
                    description: A run that takes longer than N seconds fails.
                    format: int64
                    maximum: 604800
                    minimum: 1
                    type: integer
                required:
                - schedule
                type: object
              failedHistoryLimit:
                default: 10
                description: Number of failed EtcdBackup objects to keep.
                format: int64
                maximum: 1000
                minimum: 0
                type: integer
              history:
                description: "Continuous backup for point-in-time recovery (PITR) to any revision or second, for the template's cluster and store. `{}` enables the defaults. Its Deployment has the template's `job` options. Default: disabled."
                properties:
                  baseEvery:
                    description: "Take a new base backup when the latest backup reaches this age. Default: `24h`."
                    pattern: ^([0-9]+[smhd])+$
                    type: string
                  fullHashKv:
                    description: "Compute HashKV even above 64 MiB, which blocks writes on the member. Default: `false`."
                    type: boolean
                  hashEvery:
                    description: "Interval between the HashKV queries used to verify history. Default: `4m`."
                    pattern: ^([0-9]+[smhd])+$
                    type: string
                  maxSpoolSize:
                    description: "Disk space for buffering changes while the store is unavailable. Default: `1GiB`."
                    pattern: ^[0-9]+ ?([kKmMgGtT]i?)?B?$
                    type: string
                  runAs:
                    description: Where a backup is made.
                    enum:
                    - Operator
                    - Job
                    type: string
                  segmentAge:
                    description: "Maximum delay before changes are uploaded, from `1s` to `5m`. Default: `10s`."
                    pattern: ^([0-9]+[smhd])+$
                    type: string
                type: object
              jitterSeconds:
                default: 0
                description: >-
                  Maximum start delay in seconds. Each schedule has its own fixed delay, which
                  spreads the load.
                format: int64
                maximum: 86400
                minimum: 0
                type: integer
              keysKeptElsewhere:
                description: >-
                  Declares that the Kubernetes encryption configuration, or the server token of
                  k3s or RKE2, is kept outside the backups. Otherwise, a cluster that needs one is
                  not `Protected`.
                type: boolean
              retention:
                description: "Retention policy for this schedule's backups. It never deletes those of other schedules or manual EtcdBackups. Default: keep all."
                properties:
                  keepDaily:
                    default: 0
                    description: Keep N daily backups (the latest of each day that has one).
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                  keepHistory:
                    description: "Point-in-time recovery window, if history is recorded: `7d`. Default: back to the oldest retained backup."
                    pattern: ^([0-9]+ ?(h(ours?|rs?)?|d(ays?)?|w(eeks?|ks?)?|mo(nths?|s)?|y(ears?|rs?)?) ?)+$
                    type: string
                  keepHourly:
                    default: 0
                    description: Keep N hourly backups (the latest of each hour that has one).
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                  keepLast:
                    default: 0
                    description: Keep the latest N backups.
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                  keepMonthly:
                    default: 0
                    description: Keep N monthly backups (the latest of each month that has one).
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                  keepWeekly:
                    default: 0
                    description: Keep N weekly backups (the latest of each ISO week that has one).
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                  keepWithin:
                    description: "Keep all backups within this duration of the latest: `36h`, `15d`, `4w`, `6mo`, `1y`."
                    pattern: ^([0-9]+ ?(h(ours?|rs?)?|d(ays?)?|w(eeks?|ks?)?|mo(nths?|s)?|y(ears?|rs?)?) ?)+$
                    type: string
                  keepYearly:
                    default: 0
                    description: Keep N yearly backups (the latest of each year that has one).
                    format: int64
                    maximum: 4294967295
                    minimum: 0
                    type: integer
                  maxTotalSize:
                    description: "Maximum total stored size of the schedule's backups: `50GiB`."
                    pattern: ^[0-9]+ ?([kKmMgGtT]i?)?B?$
                    type: string
                  minBackups:
                    default: 1
                    description: Minimum number of verified backups to keep.
                    format: int64
                    maximum: 4294967295
                    minimum: 1
                    type: integer
                type: object
              schedule:
                description: >-
                  Cron expression (minute, hour, day, month, weekday) as in a CronJob, or
                  `@hourly`, `@daily`, `@weekly`, `@monthly`, `@yearly`, `@every 6h`.
                pattern: >-
                  ^((CRON_)?TZ=[^ ]+
                  +)?(@(hourly|daily|midnight|weekly|monthly|yearly|annually|every +[^ ]+)|[^ @][^ ]*( +[^ ]+){4})$
                type: string
              selector:
                description: Labels of the StatefulSets. Must not be empty.
                properties:
                  matchExpressions:
                    description: Requirements that must all hold.
                    items:
                      properties:
                        key:
                          description: Label key.
                          type: string
                        operator:
                          description: Comparison.
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                          type: string
                        values:
                          description: Label values.
                          items:
                            type: string
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: Labels that must all be present.
                    type: object
                type: object
              startingDeadlineSeconds:
                description: "Skip a backup that is more than N seconds late. Default: no deadline, so the latest missed backup always runs."
                format: int64
                minimum: 0
                type: integer
              successfulHistoryLimit:
                default: 10
                description: >-
                  Number of successful EtcdBackup objects to keep. `retention` controls the
                  stored backups.
                format: int64
                maximum: 1000
                minimum: 0
                type: integer
              suspend:
                default: false
                description: Pause backups, history capture, drills and verification.
                type: boolean
              template:
                description: The EtcdBackups to create.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of each EtcdBackup.
                    type: object
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels of each EtcdBackup.
                    type: object
                  spec:
                    description: The spec of each EtcdBackup.
                    properties:
                      attempts:
                        default: 3
                        description: Maximum number of attempts.
                        format: int64
                        maximum: 20
                        minimum: 1
                        type: integer
                      cluster:
                        description: How to connect to each StatefulSet.
                        properties:
                          authPasswordKey:
                            description: "Key of the password in that Secret, such as `etcd-root-password` for Bitnami's chart. Default: `password`."
                            minLength: 1
                            type: string
                          authSecretName:
                            description: Secret with the user name and password, if etcd authentication is enabled.
                            minLength: 1
                            type: string
                          authUsernameKey:
                            description: "Key of the user name in that Secret. Default: `username`; without that key, the user is `root`."
                            minLength: 1
                            type: string
                          statefulSet:
                            description: >-
                              A StatefulSet in the same namespace whose pods are the members, reached through
                              its headless Service.
                            properties:
                              port:
                                default: 2379
                                description: etcd client port.
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              scheme:
                                default: http
                                description: URL scheme of the members.
                                enum:
                                - http
                                - https
                                type: string
                            type: object
                          tls:
                            description: "TLS and mTLS certificates. Default: the system CAs and no client certificate."
                            properties:
                              insecureSkipVerify:
                                default: false
                                description: >-
                                  Skip server certificate verification. Anyone on the network path can then read
                                  all data.
                                type: boolean
                              secretName:
                                description: >-
                                  Secret in the same namespace with `ca.crt`, `tls.crt` and `tls.key`, or
                                  `etcd-client-ca.crt`, `etcd-client.crt` and `etcd-client.key`. Without mTLS, `ca.crt` is
                                  enough.
                                minLength: 1
                                type: string
                              serverName:
                                description: "Host name expected in the members' certificates. Default: the host in their URLs."
                                type: string
                            required:
                            - secretName
                            type: object
                        type: object
                      deletionPolicy:
                        default: Retain
                        description: Whether deleting this object also deletes the stored backup.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      hashMismatch:
                        default: Warn
                        description: >-
                          Action when the members' HashKV values differ. `Fail` runs a full comparison at
                          any database size, which blocks writes on each member in turn.
                        enum:
                        - Warn
                        - Fail
                        type: string
                      job:
                        description: "Pod options for `runAs: Job`."
                        properties:
                          image:
                            description: "Container image. Default: the operator's image."
                            type: string
                          imagePullSecrets:
                            description: "Secrets for pulling images. Default with the operator's image: those of the chart's `image.pullSecrets` that exist in this namespace."
                            items:
                              description: A Secret with registry credentials.
                              properties:
                                name:
                                  description: Secret name, in the same namespace.
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                            type: array
                          nodeSelector:
                            additionalProperties:
                              type: string
                            description: Node labels required to schedule the pods.
                            type: object
                          podAnnotations:
                            additionalProperties:
                              type: string
                            description: Additional pod annotations. The same keys are ignored as in `podLabels`.
                            type: object
                          podLabels:
                            additionalProperties:
                              type: string
                            description: >-
                              Additional pod labels. Keys that Lifeboat and Kubernetes use to find the pods
                              are ignored.
                            type: object
                          resources:
                            description: Resource requests and limits.
                            properties:
                              limits:
                                additionalProperties:
                                  description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                                  pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                                  type: string
                                description: Resource limits for each pod.
                                type: object
                              requests:
                                additionalProperties:
                                  description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                                  pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                                  type: string
                                description: "Resource requests for each pod. Default: the limits."
                                type: object
                            type: object
                          securityContext:
                            description: "Pod security context. Default user for backups and verification: the image's. For drills: 65532. For restores: the etcd container's if the target is a StatefulSet, otherwise root, which can write to any volume. For volume snapshots: the etcd container's if the cluster is a StatefulSet, otherwise the image's."
                            properties:
                              fsGroup:
                                description: Group that is granted access to the volume, if the volume type supports it.
                                format: int64
                                minimum: 0
                                type: integer
                              runAsGroup:
                                description: Group ID.
                                format: int64
                                minimum: 0
                                type: integer
                              runAsUser:
                                description: User ID. In a restore, this user owns the new data.
                                format: int64
                                minimum: 0
                                type: integer
                            type: object
                          serviceAccountName:
                            description: >-
                              ServiceAccount of the pods. It needs no RBAC permissions; stores without
                              credentials use its cloud identity.
                            type: string
                          tolerations:
                            description: Pod tolerations.
                            items:
                              description: A pod toleration.
                              properties:
                                effect:
                                  description: "`NoSchedule`, `PreferNoSchedule` or `NoExecute`. Default: all effects."
                                  type: string
                                key:
                                  description: "Taint key. Default: all keys, which requires operator `Exists`."
                                  type: string
                                operator:
                                  description: "`Equal` for one value, `Exists` for any. Default: `Equal`."
                                  type: string
                                tolerationSeconds:
                                  description: "How long a `NoExecute` taint is tolerated. Default: forever."
                                  format: int64
                                  type: integer
                                value:
                                  description: Taint value, for operator `Equal`.
                                  type: string
                              type: object
                            type: array
                        type: object
                      runAs:
                        default: Operator
                        description: Run the backup in the operator or in a Job's pod.
                        enum:
                        - Operator
                        - Job
                        type: string
                      storeName:
                        description: BackupStore name, in the same namespace.
                        minLength: 1
                        type: string
                      ttlSecondsAfterFinished:
                        description: >-
                          Delete this object N seconds after the backup finishes. `deletionPolicy`
                          applies to the stored backup.
                        format: int64
                        minimum: 0
                        type: integer
                      volumeSnapshot:
                        description: "Read a CSI VolumeSnapshot of a member's volume instead of etcd's snapshot stream. Implies `runAs: Job`."
                        properties:
                          claimName:
                            description: "PersistentVolumeClaim to snapshot. Default with `cluster.statefulSet`: the leader's."
                            minLength: 1
                            type: string
                          className:
                            description: "VolumeSnapshotClass, which must have `deletionPolicy: Delete`. Default: the CSI driver's default class."
                            minLength: 1
                            type: string
                          container:
                            description: "The etcd container of `cluster.statefulSet`. Default: the only container, or the one named `etcd`."
                            type: string
                          dataDir:
                            description: "With `cluster.statefulSet`: etcd's `--data-dir`, by default from the pod template. Otherwise: the data directory's path in its volume, by default `/`."
                            minLength: 1
                            type: string
                          name:
                            description: >-
                              Existing VolumeSnapshot to import. It is never deleted, and etcd is not
                              contacted.
                            minLength: 1
                            type: string
                          storageClassName:
                            description: "StorageClass of the temporary claims, which must have `reclaimPolicy: Delete`. Default: the source claim's."
                            minLength: 1
                            type: string
                          timeoutSeconds:
                            default: 1800
                            description: Time limit for each snapshot to become ready, and for the Job's pod to start.
                            format: int64
                            maximum: 14400
                            minimum: 1
                            type: integer
                          walClaimName:
                            description: "The same member's claim with the WAL, if that is on a second volume. Default with `cluster.statefulSet`: read from the pod template."
                            minLength: 1
                            type: string
                          walDir:
                            description: "The WAL directory, in the same form as `dataDir`. Default: from the pod template, or `/` of a second volume, or `member/wal` in the data directory."
                            minLength: 1
                            type: string
                          walName:
                            description: Existing VolumeSnapshot of the WAL volume, taken after the one in `name`.
                            minLength: 1
                            type: string
                        type: object
                    required:
                    - storeName
                    type: object
                required:
                - spec
                type: object
              timeZone:
                default: UTC
                description: Time zone, such as `Europe/Berlin`.
                minLength: 1
                type: string
              verify:
                description: "Verification: a Job checks the integrity of one backup and of new history. To start it immediately, change the `lifeboat.dev/verify-now` annotation. Default: disabled."
                properties:
                  at:
                    default: latest
                    description: "What to check: the latest data, or a random choice for each run."
                    enum:
                    - latest
                    - random
                    type: string
                  job:
                    description: "Pod options. Default: `template.spec.job`."
                    properties:
                      image:
                        description: "Container image. Default: the operator's image."
                        type: string
                      imagePullSecrets:
                        description: "Secrets for pulling images. Default with the operator's image: those of the chart's `image.pullSecrets` that exist in this namespace."
                        items:
                          description: A Secret with registry credentials.
                          properties:
                            name:
                              description: Secret name, in the same namespace.
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Node labels required to schedule the pods.
                        type: object
                      podAnnotations:
                        additionalProperties:
                          type: string
                        description: Additional pod annotations. The same keys are ignored as in `podLabels`.
                        type: object
                      podLabels:
                        additionalProperties:
                          type: string
                        description: >-
                          Additional pod labels. Keys that Lifeboat and Kubernetes use to find the pods
                          are ignored.
                        type: object
                      resources:
                        description: Resource requests and limits.
                        properties:
                          limits:
                            additionalProperties:
                              description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                              pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                              type: string
                            description: Resource limits for each pod.
                            type: object
                          requests:
                            additionalProperties:
                              description: "A quantity, as a string: `\"1\"`, `250m`, `512Mi`."
                              pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                              type: string
                            description: "Resource requests for each pod. Default: the limits."
                            type: object
                        type: object
                      securityContext:
                        description: "Pod security context. Default user for backups and verification: the image's. For drills: 65532. For restores: the etcd container's if the target is a StatefulSet, otherwise root, which can write to any volume. For volume snapshots: the etcd container's if the cluster is a StatefulSet, otherwise the image's."
                        properties:
                          fsGroup:
                            description: Group that is granted access to the volume, if the volume type supports it.
                            format: int64
                            minimum: 0
                            type: integer
                          runAsGroup:
                            description: Group ID.
                            format: int64
                            minimum: 0
                            type: integer
                          runAsUser:
                            description: User ID. In a restore, this user owns the new data.
                            format: int64
                            minimum: 0
                            type: integer
                        type: object
                      serviceAccountName:
                        description: >-
                          ServiceAccount of the pods. It needs no RBAC permissions; stores without
                          credentials use its cloud identity.
                        type: string
                      tolerations:
                        description: Pod tolerations.
                        items:
                          description: A pod toleration.
                          properties:
                            effect:
                              description: "`NoSchedule`, `PreferNoSchedule` or `NoExecute`. Default: all effects."
                              type: string
                            key:
                              description: "Taint key. Default: all keys, which requires operator `Exists`."
                              type: string
                            operator:
                              description: "`Equal` for one value, `Exists` for any. Default: `Equal`."
                              type: string
                            tolerationSeconds:
                              description: "How long a `NoExecute` taint is tolerated. Default: forever."
                              format: int64
                              type: integer
                            value:
                              description: Taint value, for operator `Equal`.
                              type: string
                          type: object
                        type: array
                    type: object
                  schedule:
                    description: >-
                      Cron expression, as in `spec.schedule`. `timeZone` and `jitterSeconds` also
                      apply.
                    pattern: >-
                      ^((CRON_)?TZ=[^ ]+
                      +)?(@(hourly|daily|midnight|weekly|monthly|yearly|annually|every +[^ ]+)|[^ @][^ ]*( +[^ ]+){4})$
                    type: string
                  timeoutSeconds:
                    default: 7200
                    description: A run that takes longer than N seconds fails.
                    format: int64
                    maximum: 604800
                    minimum: 1
                    type: integer
                required:
                - schedule
                type: object
            required:
            - schedule
            - selector
            - template
            type: object
          status:
            description: The state of the objects that this one has created.
            properties:
              conditions:
                description: "`Ready`: every selected namespace has a ready BackupStore, or every selected StatefulSet a protected EtcdBackupSchedule."
                items:
                  description: A condition of the object.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable details. May be empty.
                      type: string
                    observedGeneration:
                      description: The object generation that this condition describes.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    status:
                      description: "`True`, `False` or `Unknown`."
                      type: string
                    type:
                      description: Condition type.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              healthy:
                description: How many of them are ready or protected.
                format: int64
                minimum: 0
                type: integer
              observedGeneration:
                description: Object generation that this status describes.
                format: int64
                type: integer
              operatorNamespace:
                description: Namespace of the operator that manages this object.
                type: string
              selected:
                description: Number of selected namespaces or StatefulSets.
                format: int64
                minimum: 0
                type: integer
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
