# The operator for all namespaces: kubectl apply --server-side -f lifeboat-operator.yaml
# Generated from deploy/operator/base by tools/operator-install-check.sh --update. The image is set in two places.
apiVersion: v1
kind: Namespace
metadata:
  labels:
    app.kubernetes.io/part-of: lifeboat
    pod-security.kubernetes.io/enforce: restricted
  name: lifeboat
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    lifeboat.dev/schema: "1"
  labels:
    app.kubernetes.io/name: lifeboat
    app.kubernetes.io/part-of: lifeboat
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
        description: 'A place for backups: a bucket with its credentials and encryption.'
        properties:
          spec:
            description: What is wanted.
            properties:
              bandwidthLimit:
                description: 'The most bytes per second to upload: `20MiB/s`.'
                pattern: ^[0-9]+ ?([kKMG]i?)?B?(/s)?$
                type: string
              ca:
                description: 'Certificate authorities for the store, as PEM. Default:
                  those of the system.'
                properties:
                  key:
                    description: The key in that Secret.
                    minLength: 1
                    type: string
                  secretName:
                    description: Name of a Secret in the object's namespace.
                    minLength: 1
                    type: string
                required:
                - key
                - secretName
                type: object
              compressionLevel:
                default: 1
                description: The zstd compression level.
                format: int32
                maximum: 19
                minimum: 1
                type: integer
              credentials:
                description: 'Credentials for the store. Default: the operator''s
                  own cloud identity (IRSA, workload identity), unless it runs with
                  `--no-ambient-credentials`. A Job uses the identity of its pod.'
                properties:
                  secretName:
                    description: Name of a Secret in the object's namespace with `access-key-id`
                      and `secret-access-key`, and `session-token` if there is one.
                      Names such as `AWS_ACCESS_KEY_ID` work too, and so does a file
                      `credentials` as in `~/.aws`.
                    minLength: 1
                    type: string
                required:
                - secretName
                type: object
              encryption:
                description: 'Who can decrypt the backups. Default: backups are not
                  encrypted.'
                properties:
                  identities:
                    description: 'The private keys, which are needed for restores
                      only. One must belong to one of `recipients`: the condition
                      `Decryptable` tells whether it does.'
                    properties:
                      key:
                        description: The key in that Secret.
                        minLength: 1
                        type: string
                      secretName:
                        description: Name of a Secret in the object's namespace.
                        minLength: 1
                        type: string
                    required:
                    - key
                    - secretName
                    type: object
                  recipients:
                    description: 'Public keys (`age1…`) that backups are encrypted
                      to. Never write a private key here: everybody who can read the
                      object can read it.'
                    items:
                      pattern: ^age1[a-z0-9]{20,}$
                      type: string
                    minItems: 1
                    type: array
                required:
                - recipients
                type: object
              options:
                additionalProperties:
                  type: string
                description: Options of the store, such as `endpoint`, `region`, `path-style`
                  and `sse`. Options that name a file are not allowed.
                type: object
              sync:
                default: false
                description: Create an EtcdBackup object for every backup in the store,
                  whoever made it, so that the backups of a lost cluster show up again.
                  Deleting such an object deletes no backup.
                type: boolean
              unencrypted:
                default: false
                description: Allow unencrypted backups although the newest backup
                  in the store is encrypted. Without this, a lost list of recipients
                  cannot lead to an unencrypted backup.
                type: boolean
              url:
                description: '`s3://bucket/prefix`, `gcs://…`, `azblob://…` or `oss://…`,
                  without credentials. `file:///…` is allowed only below a folder
                  that the operator was given with `--file-stores`.'
                pattern: ^(s3|gcs|azblob|oss|file)://[^@?#]+$
                type: string
            required:
            - url
            type: object
          status:
            description: The state of the store when it was last checked.
            properties:
              backups:
                description: How many backups the store had when it was last checked.
                  It is checked every ten minutes.
                format: int64
                minimum: 0
                type: integer
              checkedAt:
                description: When the store was last checked.
                format: date-time
                type: string
              conditions:
                description: '`Ready`: whether the store is reachable and writable.
                  `CreateOnly`: whether the store refuses to create an object twice,
                  which keeps two writers from harming each other. `ObjectLock`: whether
                  new objects are locked against deletion for some time, which delays
                  pruning. `Decryptable`: whether the private key here can decrypt
                  new backups.'
                items:
                  description: One aspect of the object's state.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The details, for people. It may be empty.
                      type: string
                    observedGeneration:
                      description: The generation of the object that this condition
                        describes.
                      format: int64
                      type: integer
                    reason:
                      description: The cause of the status, as one word for programs.
                      type: string
                    status:
                      description: '`True`, `False` or `Unknown`.'
                      type: string
                    type:
                      description: The name of the condition.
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
                description: The generation of the object that this status describes.
                format: int64
                type: integer
              repositoryId:
                description: The id of the repository in the store. Backups are written
                  only to this repository. If it is gone, for example because a disk
                  is not mounted, no new one is created in its place. To accept another
                  repository, set the annotation `lifeboat.dev/forget-repository`
                  to this id.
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
    app.kubernetes.io/part-of: lifeboat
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
        description: One verified backup of one cluster. Once the backup has started,
          changes to the spec are ignored, and the condition `SpecChanged` says so.
        properties:
          spec:
            description: What is wanted.
            properties:
              attempts:
                default: 3
                description: How many attempts are made before the backup counts as
                  failed.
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
                  authSecretName:
                    description: Name of a Secret with `username` and `password`,
                      if etcd's authentication is on.
                    minLength: 1
                    type: string
                  endpoints:
                    description: URLs of members, such as `https://etcd-0.etcd.prod.svc:2379`,
                      without user and path. The backup is taken from a healthy one;
                      if that fails, from the next.
                    items:
                      pattern: ^https?://[^/@?#]+/?$
                      type: string
                    minItems: 1
                    type: array
                  name:
                    description: The name of the cluster in the store. Its backups
                      are stored under this name, so no two clusters may share one.
                    pattern: ^[A-Za-z0-9]([A-Za-z0-9._-]{0,126}[A-Za-z0-9])?$
                    type: string
                  service:
                    description: A Service in the object's namespace whose endpoints
                      are the members.
                    properties:
                      name:
                        description: The name of the Service or StatefulSet.
                        minLength: 1
                        type: string
                      port:
                        default: 2379
                        description: The port that etcd serves clients on.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      scheme:
                        default: http
                        description: Whether the members are reached by `http` or
                          `https`.
                        enum:
                        - http
                        - https
                        type: string
                    required:
                    - name
                    type: object
                  statefulSet:
                    description: A StatefulSet in the object's namespace whose pods
                      are the members. They are reached by their names in its headless
                      Service.
                    properties:
                      name:
                        description: The name of the Service or StatefulSet.
                        minLength: 1
                        type: string
                      port:
                        default: 2379
                        description: The port that etcd serves clients on.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      scheme:
                        default: http
                        description: Whether the members are reached by `http` or
                          `https`.
                        enum:
                        - http
                        - https
                        type: string
                    required:
                    - name
                    type: object
                  tls:
                    description: 'Certificates for the connection. Default: the system''s
                      certificate authorities, and no client certificate.'
                    properties:
                      insecureSkipVerify:
                        default: false
                        description: Accept any server certificate. Anybody on the
                          network path can then read all data.
                        type: boolean
                      secretName:
                        description: Name of a Secret in the object's namespace with
                          `ca.crt`, `tls.crt` and `tls.key`, or `etcd-client-ca.crt`,
                          `etcd-client.crt` and `etcd-client.key`. `ca.crt` alone
                          is enough if etcd asks for no client certificate.
                        minLength: 1
                        type: string
                      serverName:
                        description: The host name to expect in the members' certificates,
                          if it is not the one in their URLs.
                        type: string
                    required:
                    - secretName
                    type: object
                required:
                - name
                type: object
              deletionPolicy:
                default: Retain
                description: Whether the backup in the store is kept or deleted when
                  this object is deleted.
                enum:
                - Retain
                - Delete
                type: string
              hashMismatch:
                default: Warn
                description: What to do when the members' HashKV values differ. `Fail`
                  compares in full at any size, which blocks writes on each member
                  in turn.
                enum:
                - Warn
                - Fail
                type: string
              job:
                description: Options for that pod, if `runAs` is `Job`.
                properties:
                  image:
                    description: 'The image of the pods. Default: the operator''s
                      own image.'
                    type: string
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a node must have to run the pods.
                    type: object
                  resources:
                    description: Resource requests and limits of the pods.
                    properties:
                      limits:
                        additionalProperties:
                          description: 'An amount, in quotes: `"1"`, `250m`, `512Mi`.'
                          pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                          type: string
                        description: The most that a pod may use of each resource.
                        type: object
                      requests:
                        additionalProperties:
                          description: 'An amount, in quotes: `"1"`, `250m`, `512Mi`.'
                          pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                          type: string
                        description: 'What is reserved for a pod of each resource.
                          Default: its limit.'
                        type: object
                    type: object
                  securityContext:
                    description: 'The user that the pods run as. Default for backups:
                      the image''s user. Default for restores: the user of etcd''s
                      container if the target is a StatefulSet, otherwise root, which
                      can write any volume.'
                    properties:
                      fsGroup:
                        description: The group that gets access to the volume, if
                          the volume's type supports that.
                        format: int64
                        minimum: 0
                        type: integer
                      runAsGroup:
                        description: The group id.
                        format: int64
                        minimum: 0
                        type: integer
                      runAsUser:
                        description: The user id. In a restore it owns the new data.
                        format: int64
                        minimum: 0
                        type: integer
                    type: object
                  serviceAccountName:
                    description: The pods' ServiceAccount. It needs no rights in Kubernetes;
                      its cloud identity is used for a store without credentials.
                    type: string
                  tolerations:
                    description: Taints of nodes that the pods tolerate.
                    items:
                      description: A toleration, as in the spec of a pod.
                      properties:
                        effect:
                          description: '`NoSchedule`, `PreferNoSchedule` or `NoExecute`.
                            Default: all of them.'
                          type: string
                        key:
                          description: 'The key of the taint. Default: all keys, which
                            needs the operator `Exists`.'
                          type: string
                        operator:
                          description: '`Equal` for one value, `Exists` for any. Default:
                            `Equal`.'
                          type: string
                        tolerationSeconds:
                          description: 'How long a `NoExecute` taint is tolerated.
                            Default: for ever.'
                          format: int64
                          type: integer
                        value:
                          description: The value of the taint, for the operator `Equal`.
                          type: string
                      type: object
                    type: array
                type: object
              runAs:
                default: Operator
                description: 'Where the backup is made: in the operator, or in a Job''s
                  pod near the cluster.'
                enum:
                - Operator
                - Job
                type: string
              storeName:
                description: Name of a BackupStore in the object's namespace.
                minLength: 1
                type: string
              ttlSecondsAfterFinished:
                description: Delete this object so many seconds after the backup has
                  succeeded or failed. Whether the backup in the store goes too is
                  up to `deletionPolicy`.
                format: int64
                minimum: 0
                type: integer
            required:
            - cluster
            - storeName
            type: object
          status:
            description: The state of the backup, and what was stored.
            properties:
              attempts:
                description: How many attempts were made.
                format: int64
                minimum: 0
                type: integer
              backup:
                description: The name of the backup in the store.
                type: string
              begunWith:
                description: The spec at the time of the first attempt. It applies
                  until the object is gone, also to the deletion; later changes are
                  ignored.
                properties:
                  attempts:
                    default: 3
                    description: How many attempts are made before the backup counts
                      as failed.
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
                      authSecretName:
                        description: Name of a Secret with `username` and `password`,
                          if etcd's authentication is on.
                        minLength: 1
                        type: string
                      endpoints:
                        description: URLs of members, such as `https://etcd-0.etcd.prod.svc:2379`,
                          without user and path. The backup is taken from a healthy
                          one; if that fails, from the next.
                        items:
                          pattern: ^https?://[^/@?#]+/?$
                          type: string
                        minItems: 1
                        type: array
                      name:
                        description: The name of the cluster in the store. Its backups
                          are stored under this name, so no two clusters may share
                          one.
                        pattern: ^[A-Za-z0-9]([A-Za-z0-9._-]{0,126}[A-Za-z0-9])?$
                        type: string
                      service:
                        description: A Service in the object's namespace whose endpoints
                          are the members.
                        properties:
                          name:
                            description: The name of the Service or StatefulSet.
                            minLength: 1
                            type: string
                          port:
                            default: 2379
                            description: The port that etcd serves clients on.
                            format: int32
                            maximum: 65535
                            minimum: 1
                            type: integer
                          scheme:
                            default: http
                            description: Whether the members are reached by `http`
                              or `https`.
                            enum:
                            - http
                            - https
                            type: string
                        required:
                        - name
                        type: object
                      statefulSet:
                        description: A StatefulSet in the object's namespace whose
                          pods are the members. They are reached by their names in
                          its headless Service.
                        properties:
                          name:
                            description: The name of the Service or StatefulSet.
                            minLength: 1
                            type: string
                          port:
                            default: 2379
                            description: The port that etcd serves clients on.
                            format: int32
                            maximum: 65535
                            minimum: 1
                            type: integer
                          scheme:
                            default: http
                            description: Whether the members are reached by `http`
                              or `https`.
                            enum:
                            - http
                            - https
                            type: string
                        required:
                        - name
                        type: object
                      tls:
                        description: 'Certificates for the connection. Default: the
                          system''s certificate authorities, and no client certificate.'
                        properties:
                          insecureSkipVerify:
                            default: false
                            description: Accept any server certificate. Anybody on
                              the network path can then read all data.
                            type: boolean
                          secretName:
                            description: Name of a Secret in the object's namespace
                              with `ca.crt`, `tls.crt` and `tls.key`, or `etcd-client-ca.crt`,
                              `etcd-client.crt` and `etcd-client.key`. `ca.crt` alone
                              is enough if etcd asks for no client certificate.
                            minLength: 1
                            type: string
                          serverName:
                            description: The host name to expect in the members' certificates,
                              if it is not the one in their URLs.
                            type: string
                        required:
                        - secretName
                        type: object
                    required:
                    - name
                    type: object
                  deletionPolicy:
                    default: Retain
                    description: Whether the backup in the store is kept or deleted
                      when this object is deleted.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  hashMismatch:
                    default: Warn
                    description: What to do when the members' HashKV values differ.
                      `Fail` compares in full at any size, which blocks writes on
                      each member in turn.
                    enum:
                    - Warn
                    - Fail
                    type: string
                  job:
                    description: Options for that pod, if `runAs` is `Job`.
                    properties:
                      image:
                        description: 'The image of the pods. Default: the operator''s
                          own image.'
                        type: string
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Labels that a node must have to run the pods.
                        type: object
                      resources:
                        description: Resource requests and limits of the pods.
                        properties:
                          limits:
                            additionalProperties:
                              description: 'An amount, in quotes: `"1"`, `250m`, `512Mi`.'
                              pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                              type: string
                            description: The most that a pod may use of each resource.
                            type: object
                          requests:
                            additionalProperties:
                              description: 'An amount, in quotes: `"1"`, `250m`, `512Mi`.'
                              pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                              type: string
                            description: 'What is reserved for a pod of each resource.
                              Default: its limit.'
                            type: object
                        type: object
                      securityContext:
                        description: 'The user that the pods run as. Default for backups:
                          the image''s user. Default for restores: the user of etcd''s
                          container if the target is a StatefulSet, otherwise root,
                          which can write any volume.'
                        properties:
                          fsGroup:
                            description: The group that gets access to the volume,
                              if the volume's type supports that.
                            format: int64
                            minimum: 0
                            type: integer
                          runAsGroup:
                            description: The group id.
                            format: int64
                            minimum: 0
                            type: integer
                          runAsUser:
                            description: The user id. In a restore it owns the new
                              data.
                            format: int64
                            minimum: 0
                            type: integer
                        type: object
                      serviceAccountName:
                        description: The pods' ServiceAccount. It needs no rights
                          in Kubernetes; its cloud identity is used for a store without
                          credentials.
                        type: string
                      tolerations:
                        description: Taints of nodes that the pods tolerate.
                        items:
                          description: A toleration, as in the spec of a pod.
                          properties:
                            effect:
                              description: '`NoSchedule`, `PreferNoSchedule` or `NoExecute`.
                                Default: all of them.'
                              type: string
                            key:
                              description: 'The key of the taint. Default: all keys,
                                which needs the operator `Exists`.'
                              type: string
                            operator:
                              description: '`Equal` for one value, `Exists` for any.
                                Default: `Equal`.'
                              type: string
                            tolerationSeconds:
                              description: 'How long a `NoExecute` taint is tolerated.
                                Default: for ever.'
                              format: int64
                              type: integer
                            value:
                              description: The value of the taint, for the operator
                                `Equal`.
                              type: string
                          type: object
                        type: array
                    type: object
                  runAs:
                    default: Operator
                    description: 'Where the backup is made: in the operator, or in
                      a Job''s pod near the cluster.'
                    enum:
                    - Operator
                    - Job
                    type: string
                  storeName:
                    description: Name of a BackupStore in the object's namespace.
                    minLength: 1
                    type: string
                  ttlSecondsAfterFinished:
                    description: Delete this object so many seconds after the backup
                      has succeeded or failed. Whether the backup in the store goes
                      too is up to `deletionPolicy`.
                    format: int64
                    minimum: 0
                    type: integer
                required:
                - cluster
                - storeName
                type: object
              cluster:
                description: The cluster's name in the store. The backup is there,
                  whatever the spec says now.
                type: string
              conditions:
                description: '`Succeeded`: whether the backup was stored, with the
                  reason if not. `Ended`: true once the backup has succeeded or failed.
                  `Stored`: whether the backup is still in the store. `ClusterChanged`:
                  earlier backups under this name are of another cluster. `SpecChanged`:
                  a change of the spec is ignored. `Deleted`: why an object that is
                  being deleted is still there.'
                items:
                  description: One aspect of the object's state.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The details, for people. It may be empty.
                      type: string
                    observedGeneration:
                      description: The generation of the object that this condition
                        describes.
                      format: int64
                      type: integer
                    reason:
                      description: The cause of the status, as one word for programs.
                      type: string
                    status:
                      description: '`True`, `False` or `Unknown`.'
                      type: string
                    type:
                      description: The name of the condition.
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
                description: The version of etcd that the snapshot is from.
                type: string
              finishedAt:
                description: When the backup succeeded or failed.
                format: date-time
                type: string
              leftNothing:
                description: How many of these attempts certainly left nothing in
                  the store.
                format: int64
                minimum: 0
                type: integer
              observedGeneration:
                description: The generation of the object that this status describes.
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
                description: When the next attempt is made.
                format: date-time
                type: string
              revision:
                description: The newest revision in the snapshot.
                format: int64
                type: integer
              sha256:
                description: The SHA-256 digest of the snapshot, in hexadecimal.
                type: string
              size:
                description: The size of the snapshot in readable units.
                type: string
              sizeBytes:
                description: The size of the snapshot in bytes.
                format: int64
                minimum: 0
                type: integer
              startedAt:
                description: When the backup started.
                format: date-time
                type: string
              storeName:
                description: The BackupStore that holds the backup, whatever the spec
                  says now.
                type: string
              storedBytes:
                description: How many bytes the backup takes in the store.
                format: int64
                minimum: 0
                type: integer
              uri:
                description: The URL of the snapshot.
                type: string
              verification:
                description: How the snapshot compares with the members.
                properties:
                  agreed:
                    description: Members with the same HashKV.
                    items:
                      type: string
                    type: array
                  check:
                    description: 'How the members were compared: `full` (with the
                      snapshot), `compaction` (with each other, by cached hashes)
                      or `skipped`.'
                    type: string
                  differed:
                    description: 'Members with another HashKV: their data differ from
                      the snapshot.'
                    items:
                      type: string
                    type: array
                  hashKv:
                    description: The HashKV of the snapshot at its revision.
                    format: int64
                    minimum: 0
                    type: integer
                  unasked:
                    description: Members that did not answer.
                    items:
                      type: string
                    type: array
                required:
                - agreed
                - differed
                - hashKv
                - unasked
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
    app.kubernetes.io/part-of: lifeboat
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
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'Makes backups on a schedule, and deletes those that retention
          does not keep. Backups of one schedule never overlap: one that is due while
          the last still runs is skipped. Changing the value of the annotation `lifeboat.dev/run-now`
          starts a backup at once.'
        properties:
          spec:
            description: What is wanted.
            properties:
              failedHistoryLimit:
                default: 10
                description: How many failed EtcdBackup objects are kept.
                format: int64
                maximum: 1000
                minimum: 0
                type: integer
              history:
                description: 'Record every change of the template''s cluster in its
                  store, so that any revision or second can be restored. `{}` takes
                  the defaults. The operator itself does that, whatever `runAs` says.
                  Default: no history.'
                properties:
                  baseEvery:
                    description: 'How old the newest backup may get before the capture
                      makes one. Default: `24h`.'
                    pattern: ^([0-9]+[smhd])+$
                    type: string
                  fullHashKv:
                    description: 'Whether members compute that hash above 64 MiB too,
                      which blocks their writes. Default: `false`.'
                    type: boolean
                  hashEvery:
                    description: 'How often members are asked for the HashKV that
                      proves history. Default: `4m`.'
                    pattern: ^([0-9]+[smhd])+$
                    type: string
                  maxSpoolSize:
                    description: 'How much may wait in the operator''s spool while
                      the store is away. Default: `1GiB`.'
                    pattern: ^[0-9]+ ?([kKmMgGtT]i?)?B?$
                    type: string
                  segmentAge:
                    description: 'How long changes wait for the store at most, from
                      `1s` to `5m`. Default: `10s`.'
                    pattern: ^([0-9]+[smhd])+$
                    type: string
                type: object
              jitterSeconds:
                default: 0
                description: Delay each start by up to this many seconds. Every schedule
                  has its own fixed delay, so that hundreds of them do not start at
                  once.
                format: int64
                maximum: 86400
                minimum: 0
                type: integer
              retention:
                description: 'Which backups of the cluster are kept in the store.
                  Default: all. This applies to all backups of the cluster in that
                  store, also to manual ones and those of other schedules: if policies
                  differ, the stricter one wins.'
                properties:
                  keepDaily:
                    default: 0
                    description: Keep the newest backup of each of the last N days
                      that have one.
                    format: int64
                    minimum: 0
                    type: integer
                  keepHistory:
                    description: 'How far back any revision can be restored, where
                      history is recorded: `7d`. Default: back to the oldest backup
                      that is kept.'
                    pattern: ^([0-9]+ ?(h(ours?|rs?)?|d(ays?)?|w(eeks?|ks?)?|mo(nths?|s)?|y(ears?|rs?)?)
                      ?)+$
                    type: string
                  keepHourly:
                    default: 0
                    description: Keep the newest backup of each of the last N hours
                      that have one.
                    format: int64
                    minimum: 0
                    type: integer
                  keepLast:
                    default: 0
                    description: Keep the newest N backups.
                    format: int64
                    minimum: 0
                    type: integer
                  keepMonthly:
                    default: 0
                    description: Keep the newest backup of each of the last N months
                      that have one.
                    format: int64
                    minimum: 0
                    type: integer
                  keepWeekly:
                    default: 0
                    description: Keep the newest backup of each of the last N ISO
                      weeks that have one.
                    format: int64
                    minimum: 0
                    type: integer
                  keepWithin:
                    description: 'Keep all backups that are at most this much older
                      than the newest one: `36h`, `15d`, `4w`, `6mo`, `1y`.'
                    pattern: ^([0-9]+ ?(h(ours?|rs?)?|d(ays?)?|w(eeks?|ks?)?|mo(nths?|s)?|y(ears?|rs?)?)
                      ?)+$
                    type: string
                  keepYearly:
                    default: 0
                    description: Keep the newest backup of each of the last N years
                      that have one.
                    format: int64
                    minimum: 0
                    type: integer
                  maxTotalSize:
                    description: 'The most space that all backups of the cluster may
                      take in the store together: `50GiB`.'
                    pattern: ^[0-9]+ ?([kKmMgGtT]i?)?B?$
                    type: string
                  minBackups:
                    default: 1
                    description: Always keep at least this many verified backups.
                    format: int64
                    minimum: 1
                    type: integer
                type: object
              schedule:
                description: When to make backups, as a cron expression with minute,
                  hour, day, month and weekday, or `@hourly`, `@daily`, `@weekly`,
                  `@monthly`, `@yearly`.
                pattern: ^(@(hourly|daily|weekly|monthly|yearly|annually)|[^ @][^
                  ]*( +[^ ]+){4})$
                type: string
              startingDeadlineSeconds:
                description: 'How many seconds late a backup may start; one that is
                  later is skipped. Default: no limit, so the newest missed backup
                  is always made up for.'
                format: int64
                minimum: 0
                type: integer
              successfulHistoryLimit:
                default: 10
                description: How many successful EtcdBackup objects are kept. Backups
                  in the store are kept as `retention` says.
                format: int64
                maximum: 1000
                minimum: 0
                type: integer
              suspend:
                default: false
                description: Make no new backups and record no history for now.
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
                        description: How many attempts are made before the backup
                          counts as failed.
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
                          authSecretName:
                            description: Name of a Secret with `username` and `password`,
                              if etcd's authentication is on.
                            minLength: 1
                            type: string
                          endpoints:
                            description: URLs of members, such as `https://etcd-0.etcd.prod.svc:2379`,
                              without user and path. The backup is taken from a healthy
                              one; if that fails, from the next.
                            items:
                              pattern: ^https?://[^/@?#]+/?$
                              type: string
                            minItems: 1
                            type: array
                          name:
                            description: The name of the cluster in the store. Its
                              backups are stored under this name, so no two clusters
                              may share one.
                            pattern: ^[A-Za-z0-9]([A-Za-z0-9._-]{0,126}[A-Za-z0-9])?$
                            type: string
                          service:
                            description: A Service in the object's namespace whose
                              endpoints are the members.
                            properties:
                              name:
                                description: The name of the Service or StatefulSet.
                                minLength: 1
                                type: string
                              port:
                                default: 2379
                                description: The port that etcd serves clients on.
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              scheme:
                                default: http
                                description: Whether the members are reached by `http`
                                  or `https`.
                                enum:
                                - http
                                - https
                                type: string
                            required:
                            - name
                            type: object
                          statefulSet:
                            description: A StatefulSet in the object's namespace whose
                              pods are the members. They are reached by their names
                              in its headless Service.
                            properties:
                              name:
                                description: The name of the Service or StatefulSet.
                                minLength: 1
                                type: string
                              port:
                                default: 2379
                                description: The port that etcd serves clients on.
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              scheme:
                                default: http
                                description: Whether the members are reached by `http`
                                  or `https`.
                                enum:
                                - http
                                - https
                                type: string
                            required:
                            - name
                            type: object
                          tls:
                            description: 'Certificates for the connection. Default:
                              the system''s certificate authorities, and no client
                              certificate.'
                            properties:
                              insecureSkipVerify:
                                default: false
                                description: Accept any server certificate. Anybody
                                  on the network path can then read all data.
                                type: boolean
                              secretName:
                                description: Name of a Secret in the object's namespace
                                  with `ca.crt`, `tls.crt` and `tls.key`, or `etcd-client-ca.crt`,
                                  `etcd-client.crt` and `etcd-client.key`. `ca.crt`
                                  alone is enough if etcd asks for no client certificate.
                                minLength: 1
                                type: string
                              serverName:
                                description: The host name to expect in the members'
                                  certificates, if it is not the one in their URLs.
                                type: string
                            required:
                            - secretName
                            type: object
                        required:
                        - name
                        type: object
                      deletionPolicy:
                        default: Retain
                        description: Whether the backup in the store is kept or deleted
                          when this object is deleted.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      hashMismatch:
                        default: Warn
                        description: What to do when the members' HashKV values differ.
                          `Fail` compares in full at any size, which blocks writes
                          on each member in turn.
                        enum:
                        - Warn
                        - Fail
                        type: string
                      job:
                        description: Options for that pod, if `runAs` is `Job`.
                        properties:
                          image:
                            description: 'The image of the pods. Default: the operator''s
                              own image.'
                            type: string
                          nodeSelector:
                            additionalProperties:
                              type: string
                            description: Labels that a node must have to run the pods.
                            type: object
                          resources:
                            description: Resource requests and limits of the pods.
                            properties:
                              limits:
                                additionalProperties:
                                  description: 'An amount, in quotes: `"1"`, `250m`,
                                    `512Mi`.'
                                  pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                                  type: string
                                description: The most that a pod may use of each resource.
                                type: object
                              requests:
                                additionalProperties:
                                  description: 'An amount, in quotes: `"1"`, `250m`,
                                    `512Mi`.'
                                  pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                                  type: string
                                description: 'What is reserved for a pod of each resource.
                                  Default: its limit.'
                                type: object
                            type: object
                          securityContext:
                            description: 'The user that the pods run as. Default for
                              backups: the image''s user. Default for restores: the
                              user of etcd''s container if the target is a StatefulSet,
                              otherwise root, which can write any volume.'
                            properties:
                              fsGroup:
                                description: The group that gets access to the volume,
                                  if the volume's type supports that.
                                format: int64
                                minimum: 0
                                type: integer
                              runAsGroup:
                                description: The group id.
                                format: int64
                                minimum: 0
                                type: integer
                              runAsUser:
                                description: The user id. In a restore it owns the
                                  new data.
                                format: int64
                                minimum: 0
                                type: integer
                            type: object
                          serviceAccountName:
                            description: The pods' ServiceAccount. It needs no rights
                              in Kubernetes; its cloud identity is used for a store
                              without credentials.
                            type: string
                          tolerations:
                            description: Taints of nodes that the pods tolerate.
                            items:
                              description: A toleration, as in the spec of a pod.
                              properties:
                                effect:
                                  description: '`NoSchedule`, `PreferNoSchedule` or
                                    `NoExecute`. Default: all of them.'
                                  type: string
                                key:
                                  description: 'The key of the taint. Default: all
                                    keys, which needs the operator `Exists`.'
                                  type: string
                                operator:
                                  description: '`Equal` for one value, `Exists` for
                                    any. Default: `Equal`.'
                                  type: string
                                tolerationSeconds:
                                  description: 'How long a `NoExecute` taint is tolerated.
                                    Default: for ever.'
                                  format: int64
                                  type: integer
                                value:
                                  description: The value of the taint, for the operator
                                    `Equal`.
                                  type: string
                              type: object
                            type: array
                        type: object
                      runAs:
                        default: Operator
                        description: 'Where the backup is made: in the operator, or
                          in a Job''s pod near the cluster.'
                        enum:
                        - Operator
                        - Job
                        type: string
                      storeName:
                        description: Name of a BackupStore in the object's namespace.
                        minLength: 1
                        type: string
                      ttlSecondsAfterFinished:
                        description: Delete this object so many seconds after the
                          backup has succeeded or failed. Whether the backup in the
                          store goes too is up to `deletionPolicy`.
                        format: int64
                        minimum: 0
                        type: integer
                    required:
                    - cluster
                    - storeName
                    type: object
                required:
                - spec
                type: object
              timeZone:
                default: UTC
                description: The time zone of the schedule, such as `Europe/Berlin`.
                minLength: 1
                type: string
            required:
            - schedule
            - template
            type: object
          status:
            description: The state of the schedule.
            properties:
              active:
                description: The EtcdBackup that is running.
                type: string
              conditions:
                description: '`Ready`: whether backups can be made on schedule and
                  the last one succeeded. `Retained`: whether old backups were deleted
                  after the last backup. `RevisionFallen`: the newest backup has a
                  lower revision than an earlier one. `Recording`: whether history
                  can restore the newest changes.'
                items:
                  description: One aspect of the object's state.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The details, for people. It may be empty.
                      type: string
                    observedGeneration:
                      description: The generation of the object that this condition
                        describes.
                      format: int64
                      type: integer
                    reason:
                      description: The cause of the status, as one word for programs.
                      type: string
                    status:
                      description: '`True`, `False` or `Unknown`.'
                      type: string
                    type:
                      description: The name of the condition.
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
              history:
                description: What history can restore, as of at most half a minute
                  ago.
                properties:
                  damagedRanges:
                    description: How many ranges of revisions in between were found
                      damaged.
                    format: int64
                    minimum: 0
                    type: integer
                  holes:
                    description: How many ranges of revisions in between were never
                      recorded.
                    format: int64
                    minimum: 0
                    type: integer
                  recoverableFrom:
                    description: The earliest moment that can be restored.
                    format: date-time
                    type: string
                  recoverableUntil:
                    description: The latest moment that can be restored.
                    format: date-time
                    type: string
                  revision:
                    description: The latest revision that can be restored.
                    format: int64
                    type: integer
                  timeline:
                    description: The timeline of that revision.
                    format: int64
                    minimum: 0
                    type: integer
                required:
                - damagedRanges
                - holes
                type: object
              lastFailureTime:
                description: When a backup last failed for good, after all its attempts.
                format: date-time
                type: string
              lastRunNow:
                description: The last value of `lifeboat.dev/run-now` that was handled.
                type: string
              lastScheduleTime:
                description: The last scheduled time that was handled.
                format: date-time
                type: string
              lastSuccessBackup:
                description: The name of the last successful backup in the store.
                type: string
              lastSuccessRevision:
                description: The revision of the last successful backup.
                format: int64
                type: integer
              lastSuccessTime:
                description: When the last successful backup finished.
                format: date-time
                type: string
              nextScheduleTime:
                description: The next scheduled time.
                format: date-time
                type: string
              observedGeneration:
                description: The generation of the object that this status describes.
                format: int64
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
    app.kubernetes.io/part-of: lifeboat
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
        description: Restores a backup into a running cluster or into a volume. Nothing
          starts until `confirm` holds the target's name. Old data are renamed, never
          deleted. Once the restore has started, only `job` and `readySeconds` can
          be changed; other changes are ignored, and the condition `SpecChanged` says
          so. Deleting the object stops the restore and puts the old data back.
        properties:
          spec:
            description: What is wanted.
            properties:
              bumpRevision:
                default: Auto
                description: How far revisions are raised, so that no client sees
                  an old revision again.
                enum:
                - Auto
                - None
                type: string
              confirm:
                description: The name of the StatefulSet or PersistentVolumeClaim
                  that will be written to. Nothing happens until it is set.
                type: string
              job:
                description: 'Options for the pods that write the volumes. Can be
                  changed at any time: a pod that has not started yet is then replaced.'
                properties:
                  image:
                    description: 'The image of the pods. Default: the operator''s
                      own image.'
                    type: string
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a node must have to run the pods.
                    type: object
                  resources:
                    description: Resource requests and limits of the pods.
                    properties:
                      limits:
                        additionalProperties:
                          description: 'An amount, in quotes: `"1"`, `250m`, `512Mi`.'
                          pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                          type: string
                        description: The most that a pod may use of each resource.
                        type: object
                      requests:
                        additionalProperties:
                          description: 'An amount, in quotes: `"1"`, `250m`, `512Mi`.'
                          pattern: ^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$
                          type: string
                        description: 'What is reserved for a pod of each resource.
                          Default: its limit.'
                        type: object
                    type: object
                  securityContext:
                    description: 'The user that the pods run as. Default for backups:
                      the image''s user. Default for restores: the user of etcd''s
                      container if the target is a StatefulSet, otherwise root, which
                      can write any volume.'
                    properties:
                      fsGroup:
                        description: The group that gets access to the volume, if
                          the volume's type supports that.
                        format: int64
                        minimum: 0
                        type: integer
                      runAsGroup:
                        description: The group id.
                        format: int64
                        minimum: 0
                        type: integer
                      runAsUser:
                        description: The user id. In a restore it owns the new data.
                        format: int64
                        minimum: 0
                        type: integer
                    type: object
                  serviceAccountName:
                    description: The pods' ServiceAccount. It needs no rights in Kubernetes;
                      its cloud identity is used for a store without credentials.
                    type: string
                  tolerations:
                    description: Taints of nodes that the pods tolerate.
                    items:
                      description: A toleration, as in the spec of a pod.
                      properties:
                        effect:
                          description: '`NoSchedule`, `PreferNoSchedule` or `NoExecute`.
                            Default: all of them.'
                          type: string
                        key:
                          description: 'The key of the taint. Default: all keys, which
                            needs the operator `Exists`.'
                          type: string
                        operator:
                          description: '`Equal` for one value, `Exists` for any. Default:
                            `Equal`.'
                          type: string
                        tolerationSeconds:
                          description: 'How long a `NoExecute` taint is tolerated.
                            Default: for ever.'
                          format: int64
                          type: integer
                        value:
                          description: The value of the taint, for the operator `Equal`.
                          type: string
                      type: object
                    type: array
                type: object
              readySeconds:
                default: 300
                description: How many seconds the restored cluster may take to become
                  healthy before the old data are put back. Can be changed at any
                  time.
                format: int64
                minimum: 10
                type: integer
              source:
                description: The backup to restore.
                oneOf:
                - required:
                  - backupName
                - required:
                  - store
                - required:
                  - url
                properties:
                  backupName:
                    description: Name of an EtcdBackup in the object's namespace.
                    minLength: 1
                    type: string
                  store:
                    description: A backup in a BackupStore.
                    properties:
                      at:
                        default: latest
                        description: 'Which point: `latest`, `revision:N`, `time:2026-11-22T10:00:00Z`
                          or the name of a backup. With history also `mark:NAME`,
                          `before-delete:KEY`, `before:KEY@REVISION` and `BACKUP@REVISION`.'
                        minLength: 1
                        type: string
                      cluster:
                        description: The cluster's name in the store.
                        minLength: 1
                        type: string
                      name:
                        description: Name of a BackupStore in the object's namespace.
                        minLength: 1
                        type: string
                    required:
                    - cluster
                    - name
                    type: object
                  url:
                    description: 'URL of a plain snapshot in an object store, with
                      the store''s options after a `?`: `s3://bucket/etcd.db?region=eu-central-1&endpoint=https://minio.example.com`.'
                    pattern: ^(s3|gcs|azblob|oss)://[^@]+$
                    type: string
                  urlCredentials:
                    description: 'Credentials for that URL. Default: the cloud identity
                      of the pods, set by `job.serviceAccountName`.'
                    properties:
                      secretName:
                        description: Name of a Secret in the object's namespace with
                          `access-key-id` and `secret-access-key`, and `session-token`
                          if there is one. Names such as `AWS_ACCESS_KEY_ID` work
                          too, and so does a file `credentials` as in `~/.aws`.
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                type: object
              target:
                description: Where to restore it.
                oneOf:
                - required:
                  - statefulSet
                - required:
                  - pvc
                - required:
                  - files
                properties:
                  files:
                    description: The snapshot itself as a file in a volume.
                    properties:
                      claimName:
                        description: Name of a PersistentVolumeClaim in the object's
                          namespace.
                        minLength: 1
                        type: string
                      path:
                        default: snapshot.db
                        description: The path of the file in the volume.
                        pattern: ^([^/.]|\.[^/.])[^/]*(/([^/.]|\.[^/.])[^/]*)*$
                        type: string
                    required:
                    - claimName
                    type: object
                  pvc:
                    description: New data directories in a volume that no pod uses.
                    properties:
                      claimName:
                        description: Name of a PersistentVolumeClaim in the object's
                          namespace.
                        minLength: 1
                        type: string
                      members:
                        description: The members to create data directories for, each
                          in a folder with the member's name.
                        items:
                          description: A member of the restored cluster.
                          properties:
                            name:
                              description: 'The name of the member: etcd''s `--name`.'
                              pattern: ^[^,=/\s]+$
                              type: string
                            peerUrls:
                              description: 'The peer URLs of the member: etcd''s `--initial-advertise-peer-urls`.'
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
                    description: A StatefulSet whose pods run etcd, each with its
                      own volume. It is stopped, gets the new data, and is started
                      and verified.
                    properties:
                      cluster:
                        description: How to reach the cluster once it runs again.
                        oneOf:
                        - required:
                          - endpoints
                        - required:
                          - service
                        - required:
                          - statefulSet
                        properties:
                          authSecretName:
                            description: Name of a Secret with `username` and `password`,
                              if etcd's authentication is on.
                            minLength: 1
                            type: string
                          endpoints:
                            description: URLs of members, such as `https://etcd-0.etcd.prod.svc:2379`,
                              without user and path. The backup is taken from a healthy
                              one; if that fails, from the next.
                            items:
                              pattern: ^https?://[^/@?#]+/?$
                              type: string
                            minItems: 1
                            type: array
                          name:
                            description: The name of the cluster in the store. Its
                              backups are stored under this name, so no two clusters
                              may share one.
                            pattern: ^[A-Za-z0-9]([A-Za-z0-9._-]{0,126}[A-Za-z0-9])?$
                            type: string
                          service:
                            description: A Service in the object's namespace whose
                              endpoints are the members.
                            properties:
                              name:
                                description: The name of the Service or StatefulSet.
                                minLength: 1
                                type: string
                              port:
                                default: 2379
                                description: The port that etcd serves clients on.
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              scheme:
                                default: http
                                description: Whether the members are reached by `http`
                                  or `https`.
                                enum:
                                - http
                                - https
                                type: string
                            required:
                            - name
                            type: object
                          statefulSet:
                            description: A StatefulSet in the object's namespace whose
                              pods are the members. They are reached by their names
                              in its headless Service.
                            properties:
                              name:
                                description: The name of the Service or StatefulSet.
                                minLength: 1
                                type: string
                              port:
                                default: 2379
                                description: The port that etcd serves clients on.
                                format: int32
                                maximum: 65535
                                minimum: 1
                                type: integer
                              scheme:
                                default: http
                                description: Whether the members are reached by `http`
                                  or `https`.
                                enum:
                                - http
                                - https
                                type: string
                            required:
                            - name
                            type: object
                          tls:
                            description: 'Certificates for the connection. Default:
                              the system''s certificate authorities, and no client
                              certificate.'
                            properties:
                              insecureSkipVerify:
                                default: false
                                description: Accept any server certificate. Anybody
                                  on the network path can then read all data.
                                type: boolean
                              secretName:
                                description: Name of a Secret in the object's namespace
                                  with `ca.crt`, `tls.crt` and `tls.key`, or `etcd-client-ca.crt`,
                                  `etcd-client.crt` and `etcd-client.key`. `ca.crt`
                                  alone is enough if etcd asks for no client certificate.
                                minLength: 1
                                type: string
                              serverName:
                                description: The host name to expect in the members'
                                  certificates, if it is not the one in their URLs.
                                type: string
                            required:
                            - secretName
                            type: object
                        required:
                        - name
                        type: object
                      container:
                        description: 'The container that runs etcd. Default: the only
                          container, or the one named `etcd`.'
                        type: string
                      dataDir:
                        description: 'etcd''s `--data-dir` in that container. Default:
                          what its arguments or environment variables say.'
                        pattern: ^/
                        type: string
                      members:
                        description: 'All members with their peer URLs, in the order
                          of the pods. Each name is etcd''s `--name` in its pod. Default:
                          the members in the backup, if they are named like the pods.'
                        items:
                          description: A member of the restored cluster.
                          properties:
                            name:
                              description: 'The name of the member: etcd''s `--name`.'
                              pattern: ^[^,=/\s]+$
                              type: string
                            peerUrls:
                              description: 'The peer URLs of the member: etcd''s `--initial-advertise-peer-urls`.'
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
                        description: The name of the StatefulSet.
                        minLength: 1
                        type: string
                      replicas:
                        description: 'How many members the restored cluster has. Default:
                          the replicas of the StatefulSet.'
                        format: int32
                        maximum: 9
                        minimum: 1
                        type: integer
                      suspendDeployment:
                        description: 'Name of a Deployment to scale to 0 during the
                          restore: another operator that would otherwise scale the
                          StatefulSet up again.'
                        type: string
                    required:
                    - cluster
                    - name
                    type: object
                type: object
              targetVersion:
                description: 'The version of etcd that will run on the data, such
                  as `3.6`. Default: the version in the backup.'
                pattern: ^v?[0-9]+\.[0-9]+
                type: string
            required:
            - source
            - target
            type: object
          status:
            description: The state of the restore, and what it needs to remember.
            properties:
              backup:
                description: The backup that is restored. Before the restore is confirmed,
                  the one that would be restored now. For `source.url`, that URL.
                type: string
              begunWith:
                description: The spec at the time when the restore started to change
                  something, as JSON. It applies until the end.
                type: string
              conditions:
                description: '`Succeeded`: whether the restore succeeded, with the
                  reason if not. `SpecChanged`: a change of the spec came too late
                  and is ignored. `RevisionFallen`: the latest backup has a lower
                  revision than an earlier one; the message names both.'
                items:
                  description: One aspect of the object's state.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: The details, for people. It may be empty.
                      type: string
                    observedGeneration:
                      description: The generation of the object that this condition
                        describes.
                      format: int64
                      type: integer
                    reason:
                      description: The cause of the status, as one word for programs.
                      type: string
                    status:
                      description: '`True`, `False` or `Unknown`.'
                      type: string
                    type:
                      description: The name of the condition.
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
                description: Why the old data are put back.
                properties:
                  message:
                    description: What happened, as a sentence.
                    type: string
                  phase:
                    description: The phase in which the restore failed.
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
                    description: The reason as one word.
                    type: string
                required:
                - message
                - phase
                - reason
                type: object
              finishedAt:
                description: When the restore succeeded or failed.
                format: date-time
                type: string
              hashKv:
                description: The HashKV that each member must have at that revision.
                format: int64
                minimum: 0
                type: integer
              history:
                description: The point that was chosen, if the store has history of
                  the cluster.
                properties:
                  asked:
                    description: What was asked for. The choice is made anew if that
                      changes.
                    properties:
                      at:
                        default: latest
                        description: 'Which point: `latest`, `revision:N`, `time:2026-11-22T10:00:00Z`
                          or the name of a backup. With history also `mark:NAME`,
                          `before-delete:KEY`, `before:KEY@REVISION` and `BACKUP@REVISION`.'
                        minLength: 1
                        type: string
                      cluster:
                        description: The cluster's name in the store.
                        minLength: 1
                        type: string
                      name:
                        description: Name of a BackupStore in the object's namespace.
                        minLength: 1
                        type: string
                    required:
                    - cluster
                    - name
                    type: object
                  chosenAt:
                    description: When the choice was made.
                    format: date-time
                    type: string
                  point:
                    description: The choice, as `BACKUP@REVISION` or the name of a
                      backup.
                    type: string
                  recordedRevision:
                    description: The highest revision that history had recorded. `bumpRevision`
                      raises revisions above it.
                    format: int64
                    type: integer
                  time:
                    description: When the restored revision was recorded.
                    format: date-time
                    type: string
                  warnings:
                    description: Why the choice may not be what was meant, such as
                      a hole or another timeline.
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
                description: The generation of the object that this status describes.
                format: int64
                type: integer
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
                description: How many replicas the StatefulSet had before.
                format: int32
                type: integer
              restoredRevision:
                description: The revision that the restored cluster starts with.
                format: int64
                type: integer
              revision:
                description: The revision of the backup, with the history on top of
                  it.
                format: int64
                type: integer
              run:
                description: The name of this restore on the volumes. Old data are
                  kept under it.
                type: string
              source:
                description: The source with the exact backup that was chosen.
                oneOf:
                - required:
                  - backupName
                - required:
                  - store
                - required:
                  - url
                properties:
                  backupName:
                    description: Name of an EtcdBackup in the object's namespace.
                    minLength: 1
                    type: string
                  store:
                    description: A backup in a BackupStore.
                    properties:
                      at:
                        default: latest
                        description: 'Which point: `latest`, `revision:N`, `time:2026-11-22T10:00:00Z`
                          or the name of a backup. With history also `mark:NAME`,
                          `before-delete:KEY`, `before:KEY@REVISION` and `BACKUP@REVISION`.'
                        minLength: 1
                        type: string
                      cluster:
                        description: The cluster's name in the store.
                        minLength: 1
                        type: string
                      name:
                        description: Name of a BackupStore in the object's namespace.
                        minLength: 1
                        type: string
                    required:
                    - cluster
                    - name
                    type: object
                  url:
                    description: 'URL of a plain snapshot in an object store, with
                      the store''s options after a `?`: `s3://bucket/etcd.db?region=eu-central-1&endpoint=https://minio.example.com`.'
                    pattern: ^(s3|gcs|azblob|oss)://[^@]+$
                    type: string
                  urlCredentials:
                    description: 'Credentials for that URL. Default: the cloud identity
                      of the pods, set by `job.serviceAccountName`.'
                    properties:
                      secretName:
                        description: Name of a Secret in the object's namespace with
                          `access-key-id` and `secret-access-key`, and `session-token`
                          if there is one. Names such as `AWS_ACCESS_KEY_ID` work
                          too, and so does a file `credentials` as in `~/.aws`.
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                type: object
              startedAgainAt:
                description: When etcd was started again on the old data.
                format: date-time
                type: string
              startedAt:
                description: When the restore started.
                format: date-time
                type: string
              suspendedReplicas:
                description: How many replicas the Deployment in `suspendDeployment`
                  had before.
                format: int32
                type: integer
              target:
                description: The object that is written to, such as `statefulset/etcd`.
                type: string
              volumes:
                description: The volumes that are written.
                items:
                  description: A volume that is written, and the member it belongs
                    to.
                  properties:
                    claim:
                      description: The name of the PersistentVolumeClaim.
                      type: string
                    claimUid:
                      description: The claim's uid when the restore started. A claim
                        of the same name with another uid has other data.
                      type: string
                    member:
                      description: The member whose data are in the volume.
                      type: string
                    path:
                      description: The path of etcd's data directory in the volume
                        when the restore started.
                      type: string
                    peerUrls:
                      description: The peer URLs of that member.
                      items:
                        type: string
                      type: array
                    phase:
                      description: The phase of the volume.
                      enum:
                      - Untouched
                      - Building
                      - Built
                      - Swapped
                      - RolledBack
                      - Left
                      - Lost
                      type: string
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
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/part-of: lifeboat
  name: lifeboat-operator
  namespace: lifeboat
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/part-of: lifeboat
  name: lifeboat-operator-lease
  namespace: lifeboat
rules:
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
- apiGroups:
  - coordination.k8s.io
  resourceNames:
  - lifeboat-operator
  resources:
  - leases
  verbs:
  - get
  - update
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/part-of: lifeboat
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
  name: lifeboat-edit
rules:
- apiGroups:
  - lifeboat.dev
  resources:
  - backupstores
  - etcdbackups
  - etcdbackupschedules
  - etcdrestores
  verbs:
  - create
  - update
  - patch
  - delete
  - deletecollection
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/part-of: lifeboat
  name: lifeboat-operator
rules:
- apiGroups:
  - lifeboat.dev
  resources:
  - backupstores
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - lifeboat.dev
  resources:
  - etcdbackupschedules
  verbs:
  - list
  - watch
- apiGroups:
  - lifeboat.dev
  resources:
  - etcdbackups
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - lifeboat.dev
  resources:
  - etcdrestores
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - lifeboat.dev
  resources:
  - backupstores/status
  - etcdbackups/status
  - etcdbackupschedules/status
  - etcdrestores/status
  verbs:
  - patch
- apiGroups:
  - ""
  resources:
  - secrets
  verbs:
  - get
- apiGroups:
  - discovery.k8s.io
  resources:
  - endpointslices
  verbs:
  - list
- apiGroups:
  - ""
  resources:
  - endpoints
  - services
  verbs:
  - get
- apiGroups:
  - apps
  resources:
  - statefulsets
  verbs:
  - get
- apiGroups:
  - batch
  resources:
  - jobs
  verbs:
  - get
  - list
  - watch
  - create
  - delete
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - list
- apiGroups:
  - ""
  resources:
  - persistentvolumeclaims
  verbs:
  - list
- apiGroups:
  - apps
  resources:
  - deployments
  verbs:
  - get
- apiGroups:
  - apps
  resources:
  - statefulsets/scale
  - deployments/scale
  verbs:
  - patch
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/part-of: lifeboat
  name: lifeboat-operator-kinds
rules:
- apiGroups:
  - apiextensions.k8s.io
  resourceNames:
  - backupstores.lifeboat.dev
  - etcdbackups.lifeboat.dev
  - etcdbackupschedules.lifeboat.dev
  - etcdrestores.lifeboat.dev
  resources:
  - customresourcedefinitions
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/part-of: lifeboat
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
  name: lifeboat-view
rules:
- apiGroups:
  - lifeboat.dev
  resources:
  - backupstores
  - etcdbackups
  - etcdbackupschedules
  - etcdrestores
  verbs:
  - get
  - list
  - watch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/part-of: lifeboat
  name: lifeboat-operator-lease
  namespace: lifeboat
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: lifeboat-operator-lease
subjects:
- kind: ServiceAccount
  name: lifeboat-operator
  namespace: lifeboat
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/part-of: lifeboat
  name: lifeboat-operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: lifeboat-operator
subjects:
- kind: ServiceAccount
  name: lifeboat-operator
  namespace: lifeboat
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/part-of: lifeboat
  name: lifeboat-operator-kinds
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: lifeboat-operator-kinds
subjects:
- kind: ServiceAccount
  name: lifeboat-operator
  namespace: lifeboat
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/name: lifeboat
    app.kubernetes.io/part-of: lifeboat
  name: lifeboat-operator
  namespace: lifeboat
spec:
  ports:
  - name: http
    port: 8080
    protocol: TCP
    targetPort: http
  selector:
    app.kubernetes.io/component: operator
    app.kubernetes.io/name: lifeboat
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/part-of: lifeboat
  name: lifeboat-operator
  namespace: lifeboat
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: operator
      app.kubernetes.io/name: lifeboat
  template:
    metadata:
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/name: lifeboat
    spec:
      automountServiceAccountToken: true
      containers:
      - args:
        - operator
        - --all-namespaces
        env:
        - name: LIFEBOAT_IMAGE
          value: lifeboat:latest
        - name: LIFEBOAT_SPOOL_DIR
          value: /spool
        - name: TMPDIR
          value: /spool
        image: lifeboat:latest
        imagePullPolicy: IfNotPresent
        livenessProbe:
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 20
          timeoutSeconds: 5
        name: operator
        ports:
        - containerPort: 8080
          name: http
          protocol: TCP
        readinessProbe:
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 5
          timeoutSeconds: 5
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 100m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /spool
          name: spool
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: lifeboat-operator
      terminationGracePeriodSeconds: 60
      volumes:
      - emptyDir:
          sizeLimit: 20Gi
        name: spool
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/part-of: lifeboat
  name: lifeboat-operator
  namespace: lifeboat
spec:
  ingress:
  - ports:
    - port: 8080
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: operator
      app.kubernetes.io/name: lifeboat
  policyTypes:
  - Ingress
