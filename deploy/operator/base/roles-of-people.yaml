# Adds Lifeboat's resources to the built-in view and edit roles. An EtcdRestore can stop and overwrite etcd in its
# namespace, and an EtcdBackup can read that namespace's Secrets into a store. `edit` already allows both.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: lifeboat-view
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [lifeboat.dev]
  resources: [backupstores, etcdbackups, etcdbackupschedules, etcdrestores]
  verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: lifeboat-edit
  labels:
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [lifeboat.dev]
  resources: [backupstores, etcdbackups, etcdbackupschedules, etcdrestores]
  verbs: [create, update, patch, delete, deletecollection]
