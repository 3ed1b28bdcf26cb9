//! Faults of the capacity.
