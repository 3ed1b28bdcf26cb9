//! Faults of the objects.
