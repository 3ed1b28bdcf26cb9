//! A read-only Kubernetes API that serves one point.
