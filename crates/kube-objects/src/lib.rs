//! Decodes the Kubernetes objects that are stored in etcd.

mod catalog;
mod resources;
mod selector;

pub use catalog::{Catalog, LookupError, ObjectRef, find_prefixes};
pub use resources::Resource;
pub use selector::{LabelSelector, SelectorError};
