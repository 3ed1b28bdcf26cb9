//! `lifeboat diff`.

use super::{
    args::{SelectionArgs, ViewArgs, report_view},
    render::{KeyJson, name_cells},
};
use crate::{
    context::{CommandContext, block_on},
    control_characters::escape_bytes,
    operand::is_file_name,
    output::{self, Format},
    report::Failure,
    selection::suggest,
};
use backup::Watcher;
use base64::{Engine, prelude::BASE64_STANDARD};
use etcd_live::one_line;
use history::RestorePoint;
use inspect::{
    Against, Change, Comparison, Detail, DiffOptions, DiffSummary, Difference, FieldChange,
    InspectError, Inspector, LiveCluster, View,
};
use kube_objects::MASK;
use serde::Serialize;
use serde_json::Value;
use std::{path::Path, str::FromStr, sync::Arc};
use tokio::{runtime::Handle, task::JoinHandle};

/// Compare a backup with another point, a snapshot or the live cluster
///
/// Lists the objects and keys that were added, removed or modified from --at to
/// --against. Differences do not change the exit code.
///
/// Example:
///   lifeboat diff --at time:1h --against live --namespace shop --fields
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct DiffArgs {
    /// The other side: a point of the same source, a snapshot (file or URL), or `live`
    #[arg(long, value_name = "POINT|FILE|live")]
    against: AgainstArg,

    /// Show the fields and values that differ
    #[arg(long)]
    fields: bool,

    /// Include routine churn: Leases, Events, managedFields and node heartbeats
    #[arg(long)]
    all: bool,

    /// Print Secret values instead of masking them
    #[arg(long)]
    show_secrets: bool,

    #[command(flatten)]
    selection: SelectionArgs,

    #[command(flatten)]
    view: ViewArgs,
}

#[derive(Clone, Debug)]
enum AgainstArg {
    Live,
    Point(RestorePoint),
    Snapshot(String),
}

impl FromStr for AgainstArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_path = Path::new(text).exists();
        match text.parse() {
            _ if text == "live" => Ok(Self::Live),
            Ok(RestorePoint::Backup(_)) if is_file_name(text) => {
                Ok(Self::Snapshot(text.to_owned()))
            }
            Err(_) if is_path || text.contains("://") => Ok(Self::Snapshot(text.to_owned())),
            point => point.map(Self::Point).map_err(|error: units::InvalidPoint| error.to_string()),
        }
    }
}

impl DiffArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        self.view.check_target(self.selection.to_selection().target.as_deref())?;
        if let AgainstArg::Point(RestorePoint::Backup(name)) = &self.against
            && !context.has_repository()
        {
            let help = "pass `live`, a point such as latest, revision:N or time:1h, or a snapshot; a backup's name needs --repo";
            return Err(Failure::usage(format!("--against {name}: no such file"), help));
        }
        block_on(async {
            let (view, other) = self.open_views(context).await?;
            let cluster = view.point().map(|point| &point.access.cluster);
            let live = || context.connect_to_cluster_of(cluster);
            let live = other.is_none().then(live).transpose()?;
            let format = context.format;
            // Comparing blocks, and the runtime must keep running to download encryption keys.
            let compare = tokio::task::spawn_blocking(move || {
                let against = match live {
                    Some((connector, endpoints)) => {
                        Against::Live(Box::new(LiveCluster::open(&connector, &endpoints)?))
                    }
                    None => Against::Point(other.expect("the other side is live or a view")),
                };
                self.compare(view, against, format)
            });
            compare.await.expect("comparing does not panic")
        })
    }

    fn compare(&self, view: View, against: Against, format: Format) -> Result<(), Failure> {
        let place = match &against {
            Against::Live(live) => format!(" of {}", live.endpoint()),
            Against::Point(_) => String::new(),
        };
        let is_from_history = view.point().is_some_and(|point| point.chosen.replay.is_some());
        if matches!(against, Against::Live(_)) && is_from_history && self.view.at().is_none() {
            info_line!(
                "{}",
                suggest(
                    "note: the latest point is from history, so it already includes recent changes; \
                     pass an earlier one, such as --at time:1h, or run `lifeboat inspect deleted`"
                )
            );
        }
        let selection = self.selection.to_selection();
        let options = DiffOptions { show_routine: self.all, show_secrets: self.show_secrets };
        let mut comparison = Comparison::new(view, against, &selection, options)?;
        if self.view.source_args.encryption_config.is_none() {
            comparison.search_included_keys(Handle::current());
        }
        let (old, new) = comparison.revisions();
        info_line!("changes from revision {old} to revision {new}{place}");

        let mut differences = comparison.differences();
        let mut first_error = None;
        output::print_lines(differences.by_ref().map(|difference| {
            let difference = difference?;
            let text = match format {
                Format::Json => {
                    output::to_json_line(&DifferenceJson::new(&difference, self.fields))
                }
                _ => to_text(&difference, selection.prefix.is_none(), self.fields),
            };
            if let Some(Detail::NotCompared(error)) = difference.detail {
                first_error.get_or_insert_with(|| error.for_key(&difference.key));
            }
            Ok(text)
        }))?;
        if let Some(summary) = differences.summary() {
            report_summary(summary, first_error);
        }
        Ok(())
    }

    /// Opens the point, and the other side unless that is the live cluster.
    async fn open_views(&self, context: &CommandContext) -> Result<(View, Option<View>), Failure> {
        let at = self.view.at().cloned().unwrap_or(RestorePoint::Latest);
        let inspector = self.view.inspector(context).await?;
        let other = match &self.against {
            AgainstArg::Live => None,
            AgainstArg::Point(point) => Some((inspector.clone(), point.clone())),
            AgainstArg::Snapshot(location) => {
                let other =
                    self.view.source_args.inspect_external(context, &inspector, location)?;
                Some((other, RestorePoint::Latest))
            }
        };
        // Two progress bars would overwrite each other.
        let other = other.map(|(other, at)| {
            spawn_view(Inspector { watch: Arc::new(|_| Watcher::none()), ..other }, at)
        });
        // Both are awaited before a failure is returned, so that neither prints after it.
        let view = spawn_view(inspector, at).await;
        let other = match other {
            Some(other) => Some(other.await.expect("opening a view does not panic")),
            None => None,
        };
        let (view, other) = (view.expect("opening a view does not panic")?, other.transpose()?);
        [&view].into_iter().chain(&other).for_each(report_view);
        Ok((view, other))
    }
}

/// Verifying and indexing a snapshot blocks, so each side gets its own thread.
fn spawn_view(inspector: Inspector, at: RestorePoint) -> JoinHandle<Result<View, InspectError>> {
    let runtime = Handle::current();
    tokio::task::spawn_blocking(move || runtime.block_on(inspector.view(&at)))
}

#[derive(Serialize)]
struct DifferenceJson<'a> {
    #[serde(flatten)]
    key: KeyJson<'a>,
    change: Change,
    #[serde(skip_serializing_if = "Option::is_none")]
    not_compared: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fields: Option<&'a [FieldChange]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    old_value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    new_value_base64: Option<String>,
    #[serde(skip_serializing_if = "output::is_default")]
    masked: bool,
}

impl<'a> DifferenceJson<'a> {
    fn new(difference: &'a Difference<'_>, with_fields: bool) -> Self {
        let mut json = Self {
            key: KeyJson::new(difference.named_by, &difference.key),
            change: difference.change,
            not_compared: None,
            fields: None,
            old_value_base64: None,
            new_value_base64: None,
            masked: false,
        };
        match &difference.detail {
            Some(Detail::NotCompared(error)) => json.not_compared = Some(one_line(error)),
            Some(Detail::Fields(fields)) if with_fields => json.fields = Some(fields),
            Some(Detail::Values(values)) if with_fields => {
                [json.old_value_base64, json.new_value_base64] =
                    values.each_ref().map(|value| Some(BASE64_STANDARD.encode(value)));
            }
            Some(Detail::MaskedValues) => json.masked = with_fields,
            _ => {}
        }
        json
    }
}

fn to_text(difference: &Difference<'_>, by_name: bool, with_fields: bool) -> String {
    let Difference { key, change, named_by, detail } = difference;
    // Names are ambiguous if there are several clusters.
    let name = match name_cells(named_by, key) {
        _ if !by_name || named_by.catalog().is_err() => escape_bytes(key),
        [namespace, name] if namespace == "-" => name,
        [namespace, name] => format!("{name} -n {namespace}"),
    };
    let change = match change {
        Change::Added => "added",
        Change::Removed => "removed",
        Change::Modified => "modified",
    };
    let details = match detail {
        Some(Detail::NotCompared(_)) => "  (encrypted, and could not be compared)\n".to_owned(),
        Some(Detail::Fields(fields)) if with_fields => {
            let show =
                |value: &Option<Value>| value.as_ref().map_or("(absent)".into(), Value::to_string);
            let lines = fields.iter().map(|FieldChange { path, old, new }| {
                format!("    {path}: {} -> {}\n", show(old), show(new))
            });
            std::iter::once("\n".to_owned()).chain(lines).collect()
        }
        Some(Detail::Values([old, new])) if with_fields => {
            format!("\n    old: {}\n    new: {}\n", escape_bytes(old), escape_bytes(new))
        }
        Some(Detail::MaskedValues) if with_fields => {
            format!("\n    old: {MASK}\n    new: {MASK}\n")
        }
        _ => "\n".to_owned(),
    };
    format!("{change:<8}  {name}{details}")
}

fn report_summary(summary: DiffSummary, first_error: Option<InspectError>) {
    let DiffSummary {
        added,
        removed,
        modified,
        not_compared,
        hidden,
        rewritten,
        labels_unreadable,
    } = summary;
    let others = [
        (not_compared, "not compared"),
        (rewritten, "only re-encrypted or re-encoded"),
        (hidden, "hidden as routine churn (--all shows them)"),
    ];
    let others = others.iter().filter(|(count, _)| *count > 0);
    let others: String = others.map(|(count, what)| format!("; {count} {what}")).collect();
    info_line!("{added} added, {removed} removed, {modified} modified{others}");
    if labels_unreadable > 0 {
        warning!(
            "changed objects that --selector skipped because their labels cannot be \
             decrypted or decoded: {labels_unreadable}"
        );
    }
    if let Some(error) = first_error {
        warning!(
            "encrypted values that could not be compared, and may be unchanged: \
             {not_compared}; the first:"
        );
        Failure::from(error).warn();
    }
}
