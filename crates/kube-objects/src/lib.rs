//! Decodes the Kubernetes objects that are stored in etcd.
