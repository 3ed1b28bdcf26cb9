---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    lifeboat.dev/schema: "1"
  labels:
    app.kubernetes.io/name: lifeboat
  name: etcdbackups.etcd.database.coreos.com
spec:
  group: etcd.database.coreos.com
  names:
    categories:
    - lifeboat
    kind: EtcdBackup
    plural: etcdbackups
    singular: etcdbackup
  preserveUnknownFields: false
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.storageType
      name: Storage
      type: string
    - jsonPath: .status.succeeded
      name: Succeeded
      type: boolean
    - jsonPath: .status.etcdRevision
      name: Revision
      type: integer
    - jsonPath: .status.lastSuccessDate
      name: Last success
      type: date
    - jsonPath: .status.Reason
      name: Reason
      type: string
    - jsonPath: .status.path
      name: Path
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1beta2
    schema:
      openAPIV3Schema:
        description: >-
          One backup of a cluster, or one in every interval, stored as a plain snapshot
          file in a bucket. For users of the CoreOS etcd-operator; needs `lifeboat operator
          --coreos-compat`.
        properties:
          spec:
            description: What is wanted.
            properties:
              abs:
                description: A container of Azure Blob Storage.
                properties:
                  absSecret:
                    description: >-
                      Name of a Secret with `storage-account` and `storage-key`, and `cloud` unless
                      it is the public cloud.
                    type: string
                  path:
                    description: "`CONTAINER/PATH/FILE`. With an interval, `_vREVISION_DATE` is appended to the file name."
                    type: string
                required:
                - path
                type: object
              backupPolicy:
                description: The interval, the number of backups to keep, and the timeout.
                properties:
                  backupIntervalInSecond:
                    default: 0
                    description: "Seconds between two backups. 0: make one backup only."
                    format: int64
                    type: integer
                  maxBackups:
                    default: 0
                    description: "How many backups of an interval are kept, including those made by the CoreOS operator. 0: all."
                    format: int64
                    type: integer
                  timeoutInSecond:
                    default: 0
                    description: "The longest time that a backup may take, in seconds. 0: no limit."
                    format: int64
                    type: integer
                type: object
              clientTLSSecret:
                description: >-
                  Name of a Secret with `etcd-client-ca.crt`, `etcd-client.crt` and
                  `etcd-client.key`.
                type: string
              etcdEndpoints:
                description: >-
                  URLs of the cluster's members. The backup is taken from the best of them; if
                  that fails, from the next.
                items:
                  type: string
                type: array
              gcs:
                description: A bucket of Google Cloud Storage.
                properties:
                  gcpSecret:
                    description: "Name of a Secret with `credentials.json`. Default: the pod's own cloud identity."
                    type: string
                  path:
                    description: "`BUCKET/PATH/FILE`. With an interval, `_vREVISION_DATE` is appended to the file name."
                    type: string
                required:
                - path
                type: object
              oss:
                description: A bucket of Alibaba Cloud OSS.
                properties:
                  endpoint:
                    description: "The URL of the store's API. Default: `https://oss-cn-hangzhou.aliyuncs.com`."
                    type: string
                  ossSecret:
                    description: Name of a Secret with `accessKeyID` and `accessKeySecret`.
                    type: string
                  path:
                    description: "`BUCKET/PATH/FILE`. With an interval, `_vREVISION_DATE` is appended to the file name."
                    type: string
                required:
                - path
                type: object
              s3:
                description: A bucket of Amazon S3, or of a store with the same API.
                properties:
                  awsSecret:
                    description: "Name of a Secret with the files `credentials` and `config` as in `~/.aws`; their profile `default` is used. Default: the pod's own cloud identity."
                    type: string
                  endpoint:
                    description: "The URL of the store's API. Default: the one of AWS."
                    type: string
                  forcePathStyle:
                    default: false
                    description: Whether requests have the bucket in the URL's path instead of its host name.
                    type: boolean
                  path:
                    description: "`BUCKET/PATH/FILE`. With an interval, `_vREVISION_DATE` is appended to the file name."
                    type: string
                required:
                - path
                type: object
              storageType:
                description: "The kind of store: `S3`, `ABS`, `GCS` or `OSS`. The field `s3`, `abs`, `gcs` or `oss` then says where in it."
                type: string
            required:
            - storageType
            type: object
          status:
            description: >-
              The state of the backups. The fields up to `lastExecutionDate` are those of the
              CoreOS operator.
            properties:
              Reason:
                description: >-
                  Why the last backup failed, and what to do about it. Empty while another
                  attempt follows.
                nullable: true
                type: string
              attempts:
                description: How many attempts were made since the last successful backup.
                format: int64
                minimum: 0
                type: integer
              conditions:
                description: "`Succeeded`: whether the last backup succeeded. `Pruned`: whether the files beyond `maxBackups` were deleted."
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
                      description: The generation of the object that this condition describes.
                      format: int64
                      type: integer
                    reason:
                      description: The cause of the status, as one word for programs.
                      type: string
                    status:
                      description: "`True`, `False` or `Unknown`."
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
              etcdRevision:
                description: The newest revision in the last snapshot.
                format: int64
                type: integer
              etcdVersion:
                description: The version of etcd that the last snapshot is from.
                type: string
              lastExecutionDate:
                description: When the last backup started, successful or not.
                format: date-time
                nullable: true
                type: string
              lastSuccessDate:
                description: When the last successful backup started.
                format: date-time
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the object that this status describes.
                format: int64
                type: integer
              path:
                description: The path of the last snapshot, in the form of the spec.
                type: string
              retryAt:
                description: When the next attempt is made.
                format: date-time
                type: string
              sha256:
                description: The SHA-256 digest of the last snapshot, in hexadecimal.
                type: string
              sizeBytes:
                description: The size of the last snapshot in bytes.
                format: int64
                minimum: 0
                type: integer
              succeeded:
                default: false
                description: Whether the last backup succeeded.
                type: boolean
              writing:
                description: The path that a snapshot is being written to now.
                type: string
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
