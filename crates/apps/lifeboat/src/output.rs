//! How results are printed: the four formats of etcdctl, byte for byte.
//!
//! ```text
//! -w simple   8e9e05c52164694d, started, n1, http://127.0.0.1:2380, …   values joined by ", "
//! -w table    +-----+------+    borders in ASCII, titles centred, cells to the right
//! -w json     {"header":{"cluster_id":14841639068965178418,…     one line, as Go encodes it
//! -w fields   "Revision" : 5                                     one line a field
//! ```
//!
//! Scripts parse these outputs, so they equal those of the tools that Lifeboat replaces, down to Go's
//! way of escaping a string or writing a duration. Everything here turns values into text, and only [`print_result()`]
//! and `stream` write it.

mod duration;
mod json;
mod quote;
mod stream;
mod table;

use std::io::{self, Write};

use crate::{
    colour::Tone,
    control_characters::escape_control_characters,
    etcd_version::EtcdVersion,
    report::{Exit, Failure},
};

pub(crate) use crate::control_characters::escape_to_one_line;
pub(crate) use duration::{format_go_duration, parse_go_duration};
pub(crate) use json::{is_default, to_compatible_json_line, to_json_line};
pub(crate) use quote::quote;
pub(crate) use stream::{print_columns, print_lines, print_value};
pub(crate) use table::{align_columns, draw_table, draw_wide_table};
pub(crate) use units::humanize_bytes;

/// The shape of a result on stdout
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// Comma-separated values, one record per line
    #[default]
    Simple,
    /// A table with borders
    Table,
    /// One line of JSON
    Json,
    /// One field per line, as `"Name" : value`
    Fields,
}

/// How results are printed by the commands that etcd's tools have, too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Style {
    pub(crate) format: Format,
    /// The etcd release whose columns and fields are printed. Without one, they are those that Lifeboat has always had.
    pub(crate) release: Option<EtcdVersion>,
    /// Whether ids are printed in hex in every format.
    pub(crate) hex: bool,
}

impl Style {
    /// Whether a release was chosen, and is this one or a newer one.
    pub(crate) fn is_since(self, release: EtcdVersion) -> bool {
        self.release >= Some(release)
    }

    /// Whether an older release than this one was chosen.
    pub(crate) fn is_before(self, release: EtcdVersion) -> bool {
        self.release.is_some_and(|chosen| chosen < release)
    }

    /// Draws a table as the chosen release does.
    pub(crate) fn draw_table(self, headers: &[&str], rows: &[Vec<String>]) -> String {
        match self.is_since(EtcdVersion::V3_7) {
            true => table::draw_boxed_table(headers, rows),
            false => draw_table(headers, rows),
        }
    }
}

/// Joins the cells of a row, as `-w simple` prints a record.
pub(crate) fn join_cells(cells: &[String]) -> String {
    cells.iter().map(|cell| escape_to_one_line(cell)).collect::<Vec<_>>().join(", ")
}

/// Renders rows as `-w simple`, `table` or `fields` print them.
pub(crate) fn render_rows(format: Format, headers: &[&str], rows: &[Vec<String>]) -> String {
    match format {
        Format::Table => draw_table(headers, rows),
        Format::Fields => {
            let line = |(name, value): (&&str, &String)| format!("\"{name}\" : {}\n", quote(value));
            let record = |row: &Vec<String>| headers.iter().zip(row).map(line).collect::<String>();
            rows.iter().map(record).collect::<Vec<_>>().join("\n")
        }
        Format::Simple | Format::Json => rows.iter().map(|row| join_cells(row) + "\n").collect(),
    }
}

/// Writes a result to stdout, without control characters. A reader that went away (`| head`) is not an error worth a
/// message.
pub(crate) fn print_result(text: &str) -> Result<(), Failure> {
    if crate::quiet::append_to_report(text) {
        return Ok(());
    }
    write_stdout(escape_control_characters(text).as_bytes()).map(drop)
}

/// Like [`print_result`], for a text that starts with a verdict.
pub(crate) fn print_verdict(tone: Tone, verdict: &str, rest: &str) -> Result<(), Failure> {
    if crate::quiet::append_to_report(&format!("{verdict}{rest}")) {
        return Ok(());
    }
    let text = tone.paint(verdict, &io::stdout()) + &escape_control_characters(rest);
    write_stdout(text.as_bytes()).map(drop)
}

/// Returns false if the reader has gone.
fn write_stdout(bytes: &[u8]) -> Result<bool, Failure> {
    crate::stderr::clear_live_table();
    let mut stdout = io::stdout().lock();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure::new(
            Exit::Failed,
            format!("the command succeeded, but its result cannot be written to stdout: {error}"),
            "check the pipe or file that stdout is redirected to",
        )),
    }
}
