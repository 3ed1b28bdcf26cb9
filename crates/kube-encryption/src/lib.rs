//! Kubernetes encryption at rest: configuration, ciphers and KMS plugins.
