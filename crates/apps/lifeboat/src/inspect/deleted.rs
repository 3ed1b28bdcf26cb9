//! `lifeboat inspect deleted`.

use super::{
    args::{SelectionArgs, ViewArgs},
    past::{OccurrenceJson, PastArgs, revision_cell},
    render::KeyJson,
};
use crate::{
    context::connection::ConnectionArgs,
    context::{CommandContext, block_on},
    control_characters::escape_bytes,
    output::{self, Format, escape_to_one_line},
    report::Failure,
    selection::{repeat_flags, suggest},
};
use advice::quote_bytes;
use history::RestorePoint;
use inspect::{Accident, Deletion, Follow, ObjectName, find_accidents};
use jiff::SignedDuration;
use std::collections::BTreeSet;

const DEFAULT_WINDOW: SignedDuration = SignedDuration::from_hours(24);

/// The most rows that are printed for one accident, except in JSON.
const ROWS_MAX: usize = 50;

/// List what was deleted and when, grouped by accident
///
/// Covers the 24 hours before --at, unless --since is given, and prints the
/// command that undoes each accident. Without history, backups are compared.
///
/// Example:
///   lifeboat inspect deleted --since 3d --repo s3://backups/etcd
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct DeletedArgs {
    #[command(flatten)]
    selection: SelectionArgs,

    /// Include routine churn, such as Events, Leases and replaced Pods [default: if TARGET is a
    /// kind]
    #[arg(long)]
    all: bool,

    #[command(flatten)]
    past: PastArgs,
}

#[derive(serde::Serialize)]
struct DeletionJson<'a> {
    #[serde(flatten)]
    key: KeyJson<'a>,
    /// `deleted` or `terminating`.
    change: &'static str,
    #[serde(flatten)]
    when: OccurrenceJson,
    recreated: bool,
    routine: bool,
    /// The last state before the operation that deleted it started.
    point: &'a RestorePoint,
    undelete: &'a str,
    /// How many keys of other deletions that command restores too.
    also_restores: usize,
}

/// The flags that an `undelete` command takes over from this one.
struct UndeleteFlags {
    source: String,
    /// For the modes that write directly to etcd.
    connection: String,
    /// The source flags that matter to `--stuck`, which reads no backup.
    live_cluster: String,
}

impl UndeleteFlags {
    fn complete(&self, accident: &Accident) -> String {
        let connection = if accident.is_raw() { self.connection.as_str() } else { "" };
        format!("lifeboat undelete {}{}{connection}", accident.arguments, self.source)
    }
}

impl DeletedArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let selection = self.selection.to_selection();
        self.past.view.check_target(selection.target.as_deref())?;
        let is_all = self.all || selection.is_one_kind();
        let follow = if is_all { Follow::AllDeletions } else { Follow::Deletions };
        let timeline = block_on(async {
            let inspector = self.past.view.inspector(context).await?;
            let mut timeline =
                self.past.open(&inspector, &selection, follow, Some(DEFAULT_WINDOW)).await?;
            timeline.read_all().await?;
            Ok(timeline)
        })?;
        let target = selection.target.as_ref().map(|it| quote_bytes(it.as_encoded_bytes()));
        let narrowing =
            target.unwrap_or_default() + &repeat_flags::<SelectionArgs>(|flag| flag != "namespace");
        let mut accidents = find_accidents(&timeline.deletions(), narrowing.trim_start());
        if accidents.is_empty() {
            self.past.view.check_unmatched_key(selection.target.as_deref(), timeline.view())?;
            info_line!("no deletions found");
        }
        let is_live = ["repo", "config", "cluster", "etcd-prefix", "encryption-config"];
        let flags = UndeleteFlags {
            source: repeat_flags::<ViewArgs>(|flag| flag != "at"),
            connection: repeat_flags::<ConnectionArgs>(|_| true),
            live_cluster: repeat_flags::<ViewArgs>(|flag| is_live.contains(&flag)),
        };
        // A terminal shows the end of the text, and a script reads the first line.
        if context.format != Format::Json {
            accidents.reverse();
        }
        let is_folded = context.format != Format::Json && !self.all && selection.target.is_none();
        let recurring = accidents.extract_if(.., |accident| is_folded && accident.is_recurring);
        let recurring: usize = recurring.map(|accident| accident.deletions().count()).sum();
        for accident in &accidents {
            if context.format == Format::Json {
                print_json(accident, &flags)?;
            } else {
                print_text(accident, &flags)?;
            }
            if let Some(deletion) = accident.deletions().find(|it| !it.is_start_known) {
                warning!(
                    "{} was already being deleted at the point {}; search further back or \
                     use an older backup",
                    escape_bytes(&deletion.key),
                    deletion.start.before.at
                );
            }
        }
        let coverage = timeline.coverage();
        if let hidden @ 1.. = coverage.routine + recurring {
            info_line!("routine deletions are hidden ({hidden}); pass --all to list them");
        }
        if selection.namespace.is_some() && !accidents.is_empty() {
            info_line!(
                "note: an accident can include cluster-scoped objects; to list those, omit --namespace"
            );
        }
        self.past.report_coverage(coverage);
        if self.past.view.at().is_none() {
            let time = timeline.until().map(|time| format!(", {time:.0}")).unwrap_or_default();
            info_line!(
                "note: deletions after the latest stored state (revision {}{time}) are not listed; \
                 {}",
                timeline.view().revision(),
                suggest("`lifeboat diff --against live` shows those")
            );
        }
        Ok(())
    }
}

fn print_json(accident: &Accident, flags: &UndeleteFlags) -> Result<(), Failure> {
    let command = flags.complete(accident);
    let rows = accident.steps.iter().flat_map(|step| step.0.iter().map(move |it| (step, it)));
    output::print_lines(rows.map(|(step, deletion)| {
        Ok(output::to_json_line(&DeletionJson {
            key: KeyJson::of_past(&deletion.key, deletion.object.as_ref()),
            change: if deletion.end.is_some() { "deleted" } else { "terminating" },
            when: deletion.last_step().into(),
            recreated: deletion.is_recreated,
            routine: deletion.is_routine,
            point: &step.start().before.at,
            undelete: &command,
            also_restores: accident.also_restores,
        }))
    }))
}

fn print_text(accident: &Accident, flags: &UndeleteFlags) -> Result<(), Failure> {
    let mut lines = vec![format!("{}, {}", accident.describe(), accident.start().describe_time())];
    // Undelete leaves an object alone as long as it exists.
    let stuck = accident.stuck_arguments();
    if !stuck.is_empty() {
        lines.push("  If it is still terminating, first run:".to_owned());
    }
    for arguments in stuck {
        let UndeleteFlags { live_cluster, connection, .. } = flags;
        lines.push(format!("    lifeboat undelete {arguments}{live_cluster}{connection}"));
    }
    let command = flags.complete(accident);
    if !accident.is_undone() {
        lines.extend(["  To undelete:".to_owned(), format!("    {command}")]);
        lines.extend(accident.notes.iter().map(|note| format!("  {note}")));
    } else if accident.is_raw() {
        lines.push("  All of these keys exist again.".to_owned());
    } else {
        lines.push(
            "  These names exist again. To compare them with the deleted objects:".to_owned(),
        );
        lines.push(format!("    {command} --dry-run"));
    }
    output::print_lines(lines.iter().map(|line| Ok(format!("{}\n", escape_to_one_line(line)))))?;

    let objects = accident.deletions().filter_map(|deletion| deletion.object.as_ref());
    let is_mixed = objects.map(ObjectName::group_name).collect::<BTreeSet<_>>().len() > 1;
    let to_row = |deletion: &Deletion| {
        let name = match &deletion.object {
            Some(ObjectName { resource, namespace, name }) => {
                let namespace = namespace.as_ref().filter(|_| is_mixed);
                let place = namespace.map(|it| format!(" in {it}")).unwrap_or_default();
                escape_to_one_line(&format!("{resource}/{name}{place}")).into_owned()
            }
            None => escape_bytes(&deletion.key),
        };
        let (state, when) = (deletion.state().to_owned(), deletion.last_step());
        Ok(vec![format!("  {name}"), state, revision_cell(when), when.describe_time()])
    };
    let rows = accident.deletions().take(ROWS_MAX).map(to_row);
    output::print_columns(&["  NAME", "STATE", "REVISION", "TIME"], rows)?;
    output::print_result(&match accident.deletions().count().saturating_sub(ROWS_MAX) {
        0 => "\n".to_owned(),
        more => format!("  and {more} more; -w json lists all\n\n"),
    })
}
