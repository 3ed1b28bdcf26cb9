//! Recreates deleted Kubernetes objects and etcd keys.
