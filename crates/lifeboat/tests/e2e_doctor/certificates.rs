//! Faults of the certificates.
