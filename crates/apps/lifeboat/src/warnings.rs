//! Warnings. A command that has printed one does not exit with 0.
//!
//! | what is known | how it is reported | exit code |
//! | --- | --- | --- |
//! | before a change, that it would lose data | [`crate::loss`] | 3 |
//! | that the result is incomplete, or something needs attention | `warning!` | 6 |
//! | nothing that harms a user who never reads it | `info_line!("note: …")` | 0 |

use crate::{colour::Tone, stderr};
use std::{
    fmt,
    sync::atomic::{AtomicBool, Ordering},
};

static HAS_WARNED: AtomicBool = AtomicBool::new(false);

/// Prints a warning; the macro `warning!` calls it.
pub(crate) fn print(text: fmt::Arguments<'_>) {
    record();
    stderr::print_labelled(Tone::Attention, "warning:", &text);
}

/// Records a warning that the command shows in its own report.
pub(crate) fn record() {
    HAS_WARNED.store(true, Ordering::Relaxed);
}

/// Keeps the warnings so far from changing the exit code, for a command whose caller reads only
/// its standard output.
pub(crate) fn forget() {
    HAS_WARNED.store(false, Ordering::Relaxed);
}

/// Whether the command has reported a warning.
pub(crate) fn has_warned() -> bool {
    HAS_WARNED.load(Ordering::Relaxed)
}
