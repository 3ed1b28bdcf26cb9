//! Lists, reads and compares the keys and Kubernetes objects of a point.
