//! `lifeboat inspect size`.

use super::{
    args::{SelectionArgs, ViewArgs},
    render::{KeyJson, name_cells},
};
use crate::{
    context::CommandContext,
    output::{self, Format, align_columns, escape_to_one_line, humanize_bytes},
    report::Failure,
};
use inspect::{SizeGroup, SizeReport, View};

/// The number of namespaces and prefixes in the text. JSON has all.
const LISTED_GROUPS: usize = 20;

/// Show what uses the space: by kind, by namespace, and the largest objects
///
/// Sizes are those of current keys and values. The database also has earlier
/// versions and free pages.
///
/// Example:
///   lifeboat inspect size --from snapshot.db
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct SizeArgs {
    #[command(flatten)]
    selection: SelectionArgs,

    #[command(flatten)]
    view: ViewArgs,
}

#[derive(serde::Serialize)]
struct SizeJson<'a> {
    revision: units::Revision,
    keys: u64,
    bytes: u64,
    database_bytes: u64,
    kinds: &'a [SizeGroup],
    namespaces: &'a [SizeGroup],
    prefixes: &'a [SizeGroup],
    largest: Vec<LargestJson<'a>>,
}

#[derive(serde::Serialize)]
struct LargestJson<'a> {
    #[serde(flatten)]
    key: KeyJson<'a>,
    bytes: u64,
}

impl SizeArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let selection = self.selection.to_selection();
        self.view.check_target(selection.target.as_deref())?;
        let view = self.view.open(context)?;
        let filter = selection.resolve(&view)?.with_key_as_prefix();
        let report = view.measure(&filter)?;
        if report.keys == 0 {
            self.view.check_unmatched_key(selection.target.as_deref(), &view)?;
        }
        let render = if context.format == Format::Json { render_json } else { render_text };
        output::print_result(&render(&view, &report))
    }
}

fn render_json(view: &View, report: &SizeReport) -> String {
    let largest = report.largest.iter();
    output::to_json_line(&SizeJson {
        revision: view.revision(),
        keys: report.keys,
        bytes: report.bytes,
        database_bytes: view.keys().snapshot().database_bytes(),
        kinds: &report.kinds,
        namespaces: &report.namespaces,
        prefixes: &report.prefixes,
        largest: largest
            .map(|size| LargestJson { key: KeyJson::new(view, &size.key), bytes: size.bytes })
            .collect(),
    })
}

fn render_text(view: &View, report: &SizeReport) -> String {
    let mut text = format!(
        "{} keys at revision {} use {} of a {} database\n",
        report.keys,
        view.revision(),
        humanize_bytes(report.bytes),
        humanize_bytes(view.keys().snapshot().database_bytes()),
    );
    text += &render_groups("KIND", &report.kinds, usize::MAX);
    text += &render_groups("NAMESPACE", &report.namespaces, LISTED_GROUPS);
    text += &render_groups("PREFIX", &report.prefixes, LISTED_GROUPS);
    let rows = report.largest.iter().map(|size| {
        let [namespace, name] = name_cells(view, &size.key);
        [name, namespace, humanize_bytes(size.bytes)]
    });
    text + &render_section(["LARGEST", "NAMESPACE", "SIZE"], rows)
}

fn render_groups(title: &str, groups: &[SizeGroup], limit: usize) -> String {
    let rows = groups.iter().take(limit).map(|SizeGroup { name, keys, bytes }| {
        [escape_to_one_line(name).into(), keys.to_string(), humanize_bytes(*bytes)]
    });
    let text = render_section([title, "KEYS", "SIZE"], rows);
    match groups.len().saturating_sub(limit) {
        0 => text,
        omitted => format!("{text}and {omitted} more; --json lists all\n"),
    }
}

fn render_section(headers: [&str; 3], rows: impl Iterator<Item = [String; 3]>) -> String {
    let rows: Vec<_> = [headers.map(String::from)].into_iter().chain(rows).map(Vec::from).collect();
    if rows.len() == 1 { String::new() } else { format!("\n{}", align_columns(&rows)) }
}
