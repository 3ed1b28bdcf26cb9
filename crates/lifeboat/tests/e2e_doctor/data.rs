//! Faults of the data.
