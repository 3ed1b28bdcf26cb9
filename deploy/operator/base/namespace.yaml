apiVersion: v1
kind: Namespace
metadata:
  name: lifeboat
  labels:
    # Applies to the operator's pod. Job pods run in the etcd clusters' namespaces.
    pod-security.kubernetes.io/enforce: restricted
