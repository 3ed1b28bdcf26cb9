//! The one sentence and the one table in which every front end reports several open timelines.

use super::{DataLine, LineKind, SeveralLines};
use jiff::Timestamp;
use serde::Serialize;
use std::fmt;
use units::ago;

/// A timeline as it is shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LineRow {
    /// The host's name and address.
    pub written_by: String,
    /// The time of its oldest stored backup.
    pub from: Timestamp,
    /// Until when it is known to have been in use.
    pub until: Timestamp,
    /// The keys in its last backup, and the writes since.
    pub keys: String,
    /// Its last point, as `--at` takes it.
    pub point: String,
    /// What happened to it.
    pub event: String,
}

fn write_headline(cluster: &str, lines: usize) -> String {
    match lines {
        ..=2 => format!("{cluster} has two open timelines"),
        count => format!("{cluster} has {count} open timelines"),
    }
}

impl LineRow {
    /// The headline and the rows in one sentence.
    pub fn summarize(cluster: &str, rows: &[Self]) -> String {
        let describe = |Self { written_by, until, keys, point, event, .. }: &Self| {
            format!("{point} (by {written_by}, until {until:.0}, keys: {keys}; {event})")
        };
        let points = Vec::from_iter(rows.iter().map(describe));
        format!("{}, which end at {}", write_headline(cluster, rows.len()), points.join(" and "))
    }

    /// Formats the rows below a header. With `is_numbered`, they are counted from 1.
    pub fn format_table(rows: &[Self], is_numbered: bool, now: Timestamp) -> Vec<String> {
        let header = ["", "WRITTEN BY", "FROM", "UNTIL", "KEYS", "POINT", "WHAT HAPPENED"];
        let mut table = vec![header.map(String::from)];
        table.extend(rows.iter().zip(1..).map(|(row, number)| {
            [
                if is_numbered { format!("{number})") } else { String::new() },
                row.written_by.clone(),
                ago(row.from, now),
                ago(row.until, now),
                row.keys.clone(),
                format!("--at {}", row.point),
                row.event.clone(),
            ]
        }));
        let width = |column: usize| table.iter().map(|row| row[column].len()).max().unwrap_or(0);
        let format_row = |row: &[String; 7]| {
            let cells = row.iter().enumerate().skip(usize::from(!is_numbered));
            let padded = cells.map(|(column, cell)| format!("{cell:0$}", width(column)));
            Vec::from_iter(padded).join("  ").trim_end().to_owned()
        };
        table.iter().map(format_row).collect()
    }
}

impl DataLine {
    /// Describes the line for a table.
    pub fn to_row(&self) -> LineRow {
        let host = self.host.as_deref().unwrap_or("unknown");
        LineRow {
            written_by: self
                .address
                .map_or(host.to_owned(), |address| format!("{host} ({address})")),
            from: self.from,
            until: self.until,
            keys: match self.revision.writes_since(self.base) {
                0 => self.keys.to_string(),
                1 => format!("{} + 1 write", self.keys),
                writes => format!("{} + {writes} writes", self.keys),
            },
            point: self.name_point(),
            event: match self.kind {
                LineKind::Lost(loss) => format!("ended when etcd {}", loss.describe()),
                LineKind::AfterLoss(loss) => format!("started when etcd {}", loss.describe()),
                LineKind::Restored => "started with a restore".to_owned(),
                LineKind::RolledBack => "started with a restore that was rolled back".to_owned(),
                LineKind::Returned => "preceded a restore that was rolled back".to_owned(),
                LineKind::Branch => "started as a copy at a new address".to_owned(),
                LineKind::Parallel => "was in use next to another timeline".to_owned(),
                LineKind::SharedHistory => "history that two clusters wrote".to_owned(),
            },
        }
    }
}

impl SeveralLines {
    /// The first sentence of every report.
    pub fn headline(&self) -> String {
        write_headline(self.cluster.as_str(), self.lines.len())
    }

    /// What a recovery discards if it takes the line before an [outage](Self::find_outage).
    pub fn describe_discarded(&self) -> Option<String> {
        let LineRow { keys, point, event, from, .. } = self.find_outage()?.1.to_row();
        Some(format!(
            "the data that etcd is serving, which {event} ({}; keys: {keys}); the repository has it \
             as the point {point}",
            ago(from, self.now)
        ))
    }

    /// The rows of the table.
    pub fn to_rows(&self) -> Vec<LineRow> {
        self.lines.iter().map(DataLine::to_row).collect()
    }

    /// The table in one sentence, for a condition or a log.
    pub fn summarize(&self) -> String {
        LineRow::summarize(self.cluster.as_str(), &self.to_rows())
    }

    /// The question, and the table for a terminal.
    pub fn format_question(&self, is_numbered: bool) -> String {
        let table = LineRow::format_table(&self.to_rows(), is_numbered, self.now);
        format!("{}; choose one\n  {}", self.headline(), table.join("\n  "))
    }
}

impl fmt::Display for SeveralLines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.format_question(false))
    }
}
