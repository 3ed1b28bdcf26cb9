//! Lists, reads and compares the keys and Kubernetes objects of a point.
//!
//! ```text
//!   Inspector ──view(point)──▶ View ──select(filter)──▶ keys ──object(key)──▶ JSON
//! ```
//!
//! **Invariant:** keys and object names are available without an encryption key.
//! **Invariant:** nothing is printed or written here, except temporary files.

mod error;
mod inspector;
mod keyring;
mod selection;
mod size;
mod timeline;
mod uncompacted;
mod view;

pub use error::{InspectError, ObjectError};
pub use inspector::Inspector;
pub use selection::{Filter, Selection};
pub use size::{KeySize, SizeGroup, SizeReport};
pub use timeline::{
    ChangeKind, Coverage, Deletion, DeletionGroup, Follow, KeyChange, ObjectName, Occurrence, Stop,
    Timeline, TimelineOptions, Version, group_deletions,
};
pub use view::View;
