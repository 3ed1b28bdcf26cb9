//! `list` on a terminal: a table per cluster, 80 columns wide.

use super::{SET_ASIDE, format_date, state};
use crate::output::humanize_bytes;
use jiff::Timestamp;
use repository::listing::{ListedBackup, Listing, UnfitReason};

const WIDTH: usize = 80;
const HEADERS: [&str; 7] = ["NAME", "DATE (UTC)", "AGE", "REVISION", "KEYS", "STORED", "STATE"];

/// The columns that are omitted, in this order, if the table is too wide: REVISION, which the
/// name starts with, then KEYS and AGE.
const OPTIONAL_COLUMNS: [usize; 3] = [3, 4, 2];

struct Row {
    cells: [String; 7],
    /// Printed below the row, one per line.
    notes: Vec<String>,
}

pub(super) fn render(listing: &Listing, now: Timestamp) -> String {
    let mut rows: Vec<_> = listing.list_all().map(|backup| describe(backup, now)).collect();
    for row in &mut rows[listing.backups.len()..] {
        SET_ASIDE.clone_into(&mut row.cells[6]);
    }
    format!("Cluster {}\n{}", listing.cluster, draw(rows))
}

fn describe(backup: &ListedBackup, now: Timestamp) -> Row {
    let manifest = &backup.manifest;
    let (state, mut notes) = match backup.unfit_reason() {
        Some(UnfitReason::Incomplete(_)) => ("incomplete".to_owned(), vec![state(backup)]),
        _ => (state(backup), Vec::new()),
    };
    if manifest.etcd.members_differed() {
        notes.push("the members' data differed".to_owned());
    }
    if manifest.etcd.doubt.is_some() {
        notes.push("may not have the latest data; see `lifeboat show`".to_owned());
    }
    notes.extend(backup.pins.iter().map(|pin| format!("pinned as {pin}")));
    let is_ahead = manifest.started.as_second() > now.as_second();
    let cells = [
        manifest.id.to_short(),
        format_date(backup),
        if is_ahead { "future".to_owned() } else { units::age(manifest.started, now) },
        manifest.etcd.revision.to_string(),
        manifest.etcd.live_keys.to_string(),
        humanize_bytes(backup.manifest.stored_bytes()),
        state,
    ];
    Row { cells, notes }
}

fn draw(mut rows: Vec<Row>) -> String {
    rows.insert(0, Row { cells: HEADERS.map(str::to_owned), notes: Vec::new() });
    let width_of =
        |column: usize| rows.iter().map(|row| row.cells[column].len()).max().unwrap_or(0);
    let mut columns: Vec<_> = (0..HEADERS.len()).map(|column| (column, width_of(column))).collect();
    for optional in OPTIONAL_COLUMNS {
        if columns.iter().map(|(_, width)| width + 2).sum::<usize>() > WIDTH + 2 {
            columns.retain(|(column, _)| *column != optional);
        }
    }
    let mut text = String::new();
    for row in &rows {
        let cells = columns.iter().map(|&(column, width)| match HEADERS[column] {
            "NAME" | "DATE (UTC)" | "STATE" => format!("{:<width$}", row.cells[column]),
            _ => format!("{:>width$}", row.cells[column]),
        });
        text += cells.collect::<Vec<_>>().join("  ").trim_end();
        text.push('\n');
        text.extend(row.notes.iter().map(|note| format!("  {note}\n")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_omitted_until_the_table_fits() {
        for (revision, keys, state, headers) in [
            ("600", "123", "verified", "NAME DATE (UTC) AGE REVISION KEYS STORED STATE"),
            ("3228512245981", "123456", "verified", "NAME DATE (UTC) AGE KEYS STORED STATE"),
            ("9223372036854775807", "1234567", "incomplete", "NAME DATE (UTC) AGE STORED STATE"),
        ] {
            let name = format!("{revision}-20261226T000247Z");
            let cells = [&name, "2026-12-26 00:02", "47h", revision, keys, "156 MB", state]
                .map(str::to_owned);
            let table = draw(vec![Row { cells, notes: Vec::new() }]);
            assert!(table.lines().all(|line| line.len() <= WIDTH), "{table}");
            let first: Vec<_> = table.lines().next().unwrap().split_whitespace().collect();
            assert_eq!(first.join(" "), headers);
        }
    }
}
