//! Compacts and defragments a live cluster, one member at a time.
