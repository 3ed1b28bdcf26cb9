//! `lifeboat undo`: lists the changes to Kubernetes objects, and reverts one.

use crate::{
    context::{CommandContext, block_on},
    inspect::{
        args::SelectionArgs,
        past::{OccurrenceJson, PastArgs, report_coverage},
    },
    output::{self, Format, escape_to_one_line},
    report::{Exit, Failure},
    selection::repeat_flags,
    selection::suggest,
};
use advice::quote_bytes;
use inspect::{ChangeId, Changeset, Follow, InspectError, Selection, Timeline};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;
use std::{ffi::OsString, path::PathBuf};

const DEFAULT_WINDOW: SignedDuration = SignedDuration::from_hours(24);

/// The most changes that are listed, except in JSON.
const ROWS_MAX: usize = 50;

/// Revert one bad change to Kubernetes objects, and keep the rest
///
/// Without an ID, lists the changes of the last 24 hours. With one, reverts the
/// fields that this change wrote, deletes what it created and restores what it
/// deleted. Prints a plan first. An interrupted run can be repeated.
///
/// Example:
///   lifeboat undo --since 1h --repo s3://backups/etcd
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(mut_arg("at", |at| at.help("Search back from this point [default: latest]").long_help(None)))]
#[cfg_attr(not(feature = "operator"), allow(dead_code, reason = "flags of the API client"))]
pub(crate) struct UndoArgs {
    /// The change to revert [default: list the changes]
    #[arg(value_name = "ID")]
    id: Option<OsString>,

    #[command(flatten)]
    selection: SelectionArgs,

    /// Print the plan and change nothing
    #[arg(long)]
    dry_run: bool,

    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,

    /// The kubeconfig file [default: $KUBECONFIG, or ~/.kube/config]
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,

    /// The kubeconfig context [default: the current one]
    #[arg(long, value_name = "NAME")]
    context: Option<String>,

    #[command(flatten)]
    past: PastArgs,
}

impl UndoArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let mut selection = self.selection.to_selection();
        let id = self.id.as_ref().and_then(|id| id.to_str()?.parse::<ChangeId>().ok());
        let help = suggest("`lifeboat undo` lists the changes with their IDs");
        match &self.id {
            // A script with an unset variable must not succeed by listing.
            _ if id.is_none() && (self.yes || self.dry_run) => {
                return Err(Failure::new(Exit::Usage, "the ID of a change is missing", help));
            }
            Some(word) if id.is_none() && selection.target.is_some() => {
                let message = format!("{} is not the ID of a change", word.display());
                return Err(Failure::new(Exit::Usage, message, help));
            }
            Some(target) if id.is_none() => selection.target = Some(target.clone()),
            _ => {}
        }
        if let Some(name) = super::find_empty_part(&selection, false) {
            return Err(Failure::new(
                Exit::Usage,
                format!("{name} is empty"),
                "omit it, or give it a value",
            ));
        }
        block_on(async {
            let window = id.is_none().then_some(DEFAULT_WINDOW);
            let (inspector, mut timeline) =
                self.past.open(&selection, Follow::Edits, window).await?;
            check_is_kubernetes(&timeline)?;
            let Some(id) = id else {
                let changes = timeline.list_changes().await?;
                return self.list(context, &timeline, &selection, &changes);
            };
            let Some(change) = timeline.find_change(id).await? else {
                report_coverage(timeline.coverage());
                return Err(Failure::new(Exit::Failed, format!("no change has the ID {id}"), help));
            };
            if change.is_empty() {
                let message = format!("the selection matches no object of change {id}");
                return Err(Failure::new(
                    Exit::Failed,
                    message,
                    "omit the selection to see them all",
                ));
            }
            warn_of_unreadable(&timeline);
            let backup = undelete::read_change(&inspector, &timeline, &selection, &change).await?;
            self.revert(context, &change, backup).await
        })
    }

    fn list(
        &self,
        context: &CommandContext,
        timeline: &Timeline,
        selection: &Selection,
        changes: &[Changeset],
    ) -> Result<(), Failure> {
        let target = selection.target.as_ref().map(|it| quote_bytes(it.as_encoded_bytes()));
        let flags = target.map(|it| format!(" {it}")).unwrap_or_default()
            + &repeat_flags::<Self>(|flag| flag != "since");
        if context.format == Format::Json {
            output::print_lines(changes.iter().map(|change| Ok(render_json(change, &flags))))?;
        } else if changes.is_empty() {
            info_line!("no changes found");
        } else {
            let to_row = |change: &Changeset| {
                let when = change.time.map(|time| units::ago(time, Timestamp::now()));
                let cells = [
                    change.id.to_string(),
                    when.unwrap_or_else(|| change.start.describe_time()),
                    change.author.clone().unwrap_or_else(|| "unknown".to_owned()),
                    change.marks().fold(change.describe(), |text, mark| format!("{text} [{mark}]")),
                ];
                Ok(cells.iter().map(|cell| escape_to_one_line(cell).into_owned()).collect())
            };
            let rows = changes.iter().take(ROWS_MAX).map(to_row);
            output::print_columns(&["ID", "WHEN", "BY", "WHAT"], rows)?;
            if let more @ 1.. = changes.len().saturating_sub(ROWS_MAX) {
                info_line!("{more} older changes are not listed; select objects, or pass -w json");
            }
            info_line!("to see the plan for one, and revert it: lifeboat undo ID{flags}");
        }
        report_coverage(timeline.coverage());
        warn_of_unreadable(timeline);
        let time = timeline.until().map(|time| format!(", {time:.0}")).unwrap_or_default();
        let revision = timeline.view().revision();
        info_line!("note: changes after revision {revision}{time} are not listed");
        Ok(())
    }

    #[cfg(not(feature = "operator"))]
    async fn revert(
        &self,
        _: &CommandContext,
        _: &Changeset,
        _: undelete::Backup,
    ) -> Result<(), Failure> {
        let message = "this build of lifeboat has no Kubernetes client";
        Err(Failure::new(Exit::Usage, message, "use a build with the default features"))
    }

    #[cfg(feature = "operator")]
    async fn revert(
        &self,
        context: &CommandContext,
        change: &Changeset,
        mut backup: undelete::Backup,
    ) -> Result<(), Failure> {
        use super::{ViewArgs, api, render};
        use undelete::api::{Client, dry_run, read_live};

        let kubectl_flags = repeat_flags::<Self>(|flag| ["kubeconfig", "context"].contains(&flag));
        let source = undelete::SourcePoint {
            name: format!("by {}", change.author.as_deref().unwrap_or("an unknown client")),
            change: Some(change.id.to_string()),
            at: change.start.before.at.to_string(),
            is_since: true,
            flags: repeat_flags::<ViewArgs>(|flag| flag != "at") + &kubectl_flags,
            kubectl_flags,
            revision: change.start.before.revision,
            time: change.time,
        };
        let client = Client::new(self.kubeconfig.as_deref(), self.context.as_deref()).await?;
        let live = read_live(&client, &mut backup).await?;
        let mut plan = undelete::plan(&backup, &live, false, source, client.target());
        backup.check_decrypted(&plan)?;
        undelete::check_releases(&backup, &live, &plan)?;
        dry_run(&client, (&backup, &live), &mut plan).await?;
        render::print_plan(context, &plan, self.dry_run)?;
        if self.dry_run {
            return Ok(());
        }
        render::check_selection_is_written(&plan)?;
        if !self.yes && plan.changes() > 0 {
            crate::confirm::confirm()?;
        }
        api::carry_out(context, &client, &backup, &plan, self.yes && self.context.is_none())
            .await?;
        render::check_nothing_is_left(&plan)
    }
}

fn warn_of_unreadable(timeline: &Timeline) {
    if timeline.coverage().unreadable > 0 {
        stderr_line!(
            "warning: objects that cannot be read may be in the wrong change; list the changes with \
             --encryption-config FILE, which can give them other IDs"
        );
    }
}

fn check_is_kubernetes(timeline: &Timeline) -> Result<(), Failure> {
    match timeline.view().catalog() {
        Err(InspectError::NotKubernetes) => Err(Failure::new(
            Exit::Usage,
            "undo reverts changes to Kubernetes objects, and this source has none",
            "for plain etcd keys, use `lifeboat inspect deleted` and `lifeboat inspect versions KEY`",
        )),
        other => Ok(other.map(drop)?),
    }
}

fn render_json(change: &Changeset, flags: &str) -> String {
    let objects = change.objects().into_iter().map(|(object, verb, edit)| {
        let mut object = json!(object);
        object["change"] = verb.into();
        object["fields"] = json!(edit.map_or(&[][..], |edit| &edit.fields));
        object
    });
    let mut document = json!(OccurrenceJson::from(&change.start));
    document["id"] = change.id.to_string().into();
    document["time"] = json!(change.time);
    document["author"] = json!(change.author);
    document["exact"] = (change.count_inexact() == 0).into();
    document["objects"] = objects.collect();
    document["undo"] = format!("lifeboat undo {}{flags}", change.id).into();
    output::to_json_line(&document)
}
