//! The failures that no later success has cleared.

use serde::{Serialize, Serializer};

/// The kinds of work that fail and recover independently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    Backup,
    Verification,
    Survey,
}

/// At most one message for each kind, the latest last. Serialised as the latest one, or null.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenErrors(Vec<(Work, String)>);

impl OpenErrors {
    /// Records how the work ended, and returns whether that differs from the last time.
    pub(super) fn record(&mut self, work: Work, error: Option<String>) -> bool {
        let before = self.0.iter().position(|(kind, _)| *kind == work);
        let is_news = before.map(|at| self.0.remove(at).1) != error;
        self.0.extend(error.map(|error| (work, error)));
        is_news
    }

    pub(super) fn latest(&self) -> Option<&String> {
        self.0.last().map(|(_, error)| error)
    }
}

impl Serialize for OpenErrors {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.latest().serialize(serializer)
    }
}
