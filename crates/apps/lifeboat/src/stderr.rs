//! Notes, warnings and errors, which go to stderr: stdout is for results alone.

use crate::{colour::Tone, control_characters::escape_control_characters};
use std::{
    fmt,
    io::{self, Write},
    sync::{
        Arc, Mutex, PoisonError, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

/// A table that is redrawn in place on the terminal. Other output must neither overwrite it nor be overwritten by it.
pub(crate) trait LiveTable: Send + Sync {
    /// Calls `print` while the table is out of the way.
    fn print_above(&self, print: &mut dyn FnMut());

    /// Removes the table from the terminal.
    fn clear(&self);
}

/// The table that is on the terminal now.
static LIVE_TABLE: Mutex<Option<Weak<dyn LiveTable>>> = Mutex::new(None);

static IS_SILENT: AtomicBool = AtomicBool::new(false);

/// Keeps later output apart from this table, for as long as it exists.
pub(crate) fn set_live_table(table: Weak<dyn LiveTable>) {
    *LIVE_TABLE.lock().unwrap_or_else(PoisonError::into_inner) = Some(table);
}

/// Removes the table, if one is shown, before the user is asked or a result is printed.
pub(crate) fn clear_live_table() {
    if let Some(table) = live_table() {
        table.clear();
    }
}

fn live_table() -> Option<Arc<dyn LiveTable>> {
    LIVE_TABLE.lock().unwrap_or_else(PoisonError::into_inner).as_ref()?.upgrade()
}

/// Prints `text` and `end`; the macros `stderr_line!` and `stderr_text!` call it. An error is ignored: where nobody reads
/// stderr, the command goes on all the same.
pub(crate) fn print(text: fmt::Arguments<'_>, end: &str) {
    write(&(escape_control_characters(&text.to_string()) + end));
}

/// Prints a line that starts with a coloured label, such as `error:`.
pub(crate) fn print_labelled(tone: Tone, label: &str, text: &dyn fmt::Display) {
    let label = tone.paint(label, &io::stderr());
    write(&format!("{label} {}\n", escape_control_characters(&text.to_string())));
}

/// Discards all later output, which would garble the line that a shell is completing.
pub(crate) fn silence() {
    IS_SILENT.store(true, Ordering::Relaxed);
}

fn write(text: &str) {
    if IS_SILENT.load(Ordering::Relaxed) {
        return;
    }
    let mut print = || drop(io::stderr().write_all(text.as_bytes()));
    match live_table() {
        Some(table) => table.print_above(&mut print),
        None => print(),
    }
}
