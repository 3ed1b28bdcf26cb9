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
          A single or periodic backup, stored as a plain snapshot file in a bucket.
          Compatible with the CoreOS etcd-operator; requires `lifeboat operator --coreos-compat`.
        properties:
          spec:
            description: The desired state.
            properties:
              abs:
                description: Azure Blob Storage.
                properties:
                  absSecret:
                    description: >-
                      Secret with `storage-account`, `storage-key` and, outside the public cloud,
                      `cloud`.
                    type: string
                  path:
                    description: "`CONTAINER/PATH/FILE`. With an interval, `_vREVISION_DATE` is appended to the file name."
                    type: string
                required:
                - path
                type: object
              backupPolicy:
                description: Interval, retention and timeout.
                properties:
                  backupIntervalInSecond:
                    default: 0
                    description: "Seconds between backups. 0: a single backup."
                    format: int64
                    type: integer
                  maxBackups:
                    default: 0
                    description: "Number of periodic backups to keep, including the CoreOS operator's. 0: all."
                    format: int64
                    type: integer
                  timeoutInSecond:
                    default: 0
                    description: "Backup timeout in seconds. 0: no limit."
                    format: int64
                    type: integer
                type: object
              clientTLSSecret:
                description: Secret with `etcd-client-ca.crt`, `etcd-client.crt` and `etcd-client.key`.
                type: string
              etcdEndpoints:
                description: Member URLs. The backup uses the best member and fails over to the next.
                items:
                  type: string
                type: array
              gcs:
                description: Google Cloud Storage.
                properties:
                  gcpSecret:
                    description: "Secret with `credentials.json`. Default: the pod's cloud identity."
                    type: string
                  path:
                    description: "`BUCKET/PATH/FILE`. With an interval, `_vREVISION_DATE` is appended to the file name."
                    type: string
                required:
                - path
                type: object
              oss:
                description: Alibaba Cloud OSS.
                properties:
                  endpoint:
                    description: "API endpoint URL. Default: `https://oss-cn-hangzhou.aliyuncs.com`."
                    type: string
                  ossSecret:
                    description: Secret with `accessKeyID` and `accessKeySecret`.
                    type: string
                  path:
                    description: "`BUCKET/PATH/FILE`. With an interval, `_vREVISION_DATE` is appended to the file name."
                    type: string
                required:
                - path
                type: object
              s3:
                description: Amazon S3 or S3-compatible object storage.
                properties:
                  awsSecret:
                    description: "Secret with `credentials` and `config` as in `~/.aws`; the `default` profile is used. Default: the pod's cloud identity."
                    type: string
                  endpoint:
                    description: "API endpoint URL. Default: AWS."
                    type: string
                  forcePathStyle:
                    default: false
                    description: Use path-style instead of virtual-hosted-style URLs.
                    type: boolean
                  path:
                    description: "`BUCKET/PATH/FILE`. With an interval, `_vREVISION_DATE` is appended to the file name."
                    type: string
                required:
                - path
                type: object
              storageType:
                description: "Storage backend: `S3`, `ABS`, `GCS` or `OSS`. Also set the matching field: `s3`, `abs`, `gcs` or `oss`."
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
                description: Why the last backup failed, and how to fix it. Empty while a retry is pending.
                nullable: true
                type: string
              attempts:
                description: Number of attempts since the last success.
                format: int64
                maximum: 4294967295
                minimum: 0
                type: integer
              conditions:
                description: "`Succeeded`: the last backup succeeded. `Pruned`: files beyond `maxBackups` were deleted."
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
              etcdRevision:
                description: Latest revision in the last snapshot.
                format: int64
                type: integer
              etcdVersion:
                description: etcd version of the last snapshot.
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
                description: Object generation that this status describes.
                format: int64
                type: integer
              path:
                description: Path of the last snapshot, formatted as in the spec.
                type: string
              retryAt:
                description: Time of the next attempt.
                format: date-time
                type: string
              sha256:
                description: SHA-256 checksum of the last snapshot, in hexadecimal.
                type: string
              sizeBytes:
                description: Size of the last snapshot in bytes.
                format: int64
                minimum: 0
                type: integer
              succeeded:
                default: false
                description: Whether the last backup succeeded.
                type: boolean
              writing:
                description: Path currently being written.
                type: string
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
