//! Faults of the files.
