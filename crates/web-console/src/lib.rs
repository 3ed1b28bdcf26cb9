//! A read-only web UI for repositories.
