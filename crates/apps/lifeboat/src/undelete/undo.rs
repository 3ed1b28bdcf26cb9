//! `lifeboat undo`: lists the changes to Kubernetes objects, and reverts one.

mod choice;
mod cluster;

use crate::{
    context::{CommandContext, block_on},
    inspect::{
        args::SelectionArgs,
        past::{OccurrenceJson, PastArgs},
    },
    output::{self, Format, escape_to_one_line},
    report::{Exit, Failure},
    selection::repeat_flags,
    selection::suggest,
};
use advice::quote_bytes;
use choice::{RelatedChanges, choose_changes, combine_changes};
use cluster::Cluster;
use history::RestorePoint;
use inspect::{
    Changeset, Follow, InspectError, Inspector, NamedChange, Recurring, Selection, Timeline,
    join_wide_changes,
};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;
use std::{collections::BTreeSet, ffi::OsString, path::PathBuf, time::Duration};
use undelete::{Lag, LiveRevision};

const DEFAULT_WINDOW: SignedDuration = SignedDuration::from_hours(24);

const REACH_TIMEOUT: Duration = Duration::from_secs(3);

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
    /// The change to revert, or several with commas [default: list the changes]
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

    /// The kubeconfig file [default: $KUBECONFIG, ~/.kube/config, or the host's admin kubeconfig]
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
        let parse = |text: &OsString| text.to_str()?.split(',').map(NamedChange::parse).collect();
        let names: BTreeSet<NamedChange> = self.id.as_ref().and_then(parse).unwrap_or_default();
        let id = names.first().map(|name| name.id);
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
        self.past.view.check_target(selection.target.as_deref())?;
        if let Some(name) = super::find_empty_part(&selection, false) {
            return Err(Failure::new(
                Exit::Usage,
                format!("{name} is empty"),
                "omit it, or give it a value",
            ));
        }
        block_on(async {
            match names.is_empty() {
                true => self.list_changes(context, &selection).await,
                false => self.undo_changes(context, &selection, &names).await,
            }
        })
    }

    async fn list_changes(
        &self,
        context: &CommandContext,
        selection: &Selection,
    ) -> Result<(), Failure> {
        let inspector = self.past.view.inspector(context).await?;
        let cluster = self.reach_cluster(context, &inspector).await;
        let lag = match &cluster {
            Some(cluster) => undelete::wait_for_history(&inspector, cluster.revision).await?,
            None => None,
        };
        let mut timeline =
            self.past.open(&inspector, selection, Follow::Edits, Some(DEFAULT_WINDOW)).await?;
        check_is_kubernetes(&timeline)?;
        if context.format != Format::Json && !self.past.has_since() {
            timeline.narrow_to_rows(ROWS_MAX).await?;
        }
        let changes = timeline.list_changes().await?;
        self.print_list(context, &timeline, selection, &changes)?;
        if let Some((lag, cluster)) = lag.zip(cluster)
            && !cluster.is_other_than(timeline.view()).await
        {
            let help = suggest("check the continuous backup with `lifeboat history status`");
            warning!("{lag}, so they are not listed; {help}");
        }
        Ok(())
    }

    async fn undo_changes(
        &self,
        context: &CommandContext,
        selection: &Selection,
        names: &BTreeSet<NamedChange>,
    ) -> Result<(), Failure> {
        let inspector = super::open_for_plan(context, &self.past.view).await?;
        if !self.dry_run {
            super::begin_record("undo", context, &inspector);
        }
        let read = async || -> Result<_, Failure> {
            let mut timeline = self.past.open(&inspector, selection, Follow::Edits, None).await?;
            check_is_kubernetes(&timeline)?;
            let all = timeline.read_back_to(names).await?;
            Ok((timeline, all))
        };
        let (mut timeline, mut all) = read().await?;
        // The plan compares with the live objects, so later writes matter only if they may be part
        // of the change.
        let has_ended = choose_changes(names, &all)
            .is_ok_and(|chosen| chosen.iter().all(|change| timeline.has_ended(change)));
        let has_history = timeline.view().point().is_some_and(|point| point.chosen.has_history);
        let mut lag = None;
        if has_history && !has_ended && self.depends_on_latest_writes(&inspector) {
            let live = Cluster::reach(context, self.kubeconfig.as_deref(), self.context.as_deref())
                .await?
                .revision;
            lag = undelete::wait_for_history(&inspector, live).await?;
            if live != LiveRevision::Known(timeline.view().revision()) {
                drop((timeline, all));
                (timeline, all) = read().await?;
            }
        }
        let chosen = choose_changes(names, &all).inspect_err(|_| {
            self.past.report_coverage(timeline.coverage());
            lag.iter().for_each(|lag| warning!("{lag}"));
        })?;
        let change = combine_changes(&chosen, &all)?;
        let related = RelatedChanges::find(&change, &chosen, &all, selection);
        warn_of_unreadable(&timeline);
        let backup = undelete::read_change(&inspector, &timeline, selection, &change).await?;
        self.revert(context, &change, (backup, lag), related).await
    }

    fn depends_on_latest_writes(&self, inspector: &Inspector) -> bool {
        let at = self.past.view.at().unwrap_or(&RestorePoint::Latest);
        undelete::depends_on_latest_writes(inspector, at)
    }

    /// A listing needs no cluster, so one that does not respond soon is ignored.
    async fn reach_cluster(
        &self,
        context: &CommandContext,
        inspector: &Inspector,
    ) -> Option<Cluster> {
        if !self.depends_on_latest_writes(inspector) {
            return None;
        }
        let reach = Cluster::reach(context, self.kubeconfig.as_deref(), self.context.as_deref());
        tokio::time::timeout(REACH_TIMEOUT, reach).await.ok()?.ok()
    }

    fn print_list(
        &self,
        context: &CommandContext,
        timeline: &Timeline,
        selection: &Selection,
        changes: &[Changeset],
    ) -> Result<(), Failure> {
        let flags = repeat_selection(selection);
        if context.format == Format::Json {
            output::print_lines(changes.iter().map(|change| Ok(render_json(change, &flags))))?;
        } else if changes.is_empty() {
            info_line!("no changes found");
        } else {
            let to_row = |change: &Changeset, id: String, text: String| {
                let when = change.time.map(|time| units::ago(time, Timestamp::now()));
                let when = when.unwrap_or_else(|| change.start.describe_time());
                let cells = [&id, &when, change.author.as_deref().unwrap_or("unknown"), &text];
                Ok(cells.iter().map(|cell| escape_to_one_line(cell).into_owned()).collect())
            };
            let (folded, single): (Vec<_>, Vec<_>) =
                changes.iter().partition(|it| it.is_recurring && selection.target.is_none());
            let folded = Recurring::fold(folded.into_iter());
            let single = join_wide_changes(single.into_iter());
            let rows = single.iter().take(ROWS_MAX).map(|row| {
                let change = row.to_change();
                let marks = change.marks();
                let text = marks.fold(change.describe(), |text, mark| format!("{text} [{mark}]"));
                to_row(&change, row.name().to_string(), text)
            });
            let rows =
                rows.chain(folded.iter().map(|it| to_row(it.0[0], "-".to_owned(), it.describe())));
            output::print_columns(&["ID", "WHEN", "BY", "WHAT"], rows)?;
            if let Some(first) = folded.first() {
                let kind = advice::quote(&first.0[0].objects()[0].0.resource);
                let kind = escape_to_one_line(&kind);
                info_line!(
                    "to list recurring changes, name their kind: lifeboat undo {kind}{flags}"
                );
            }
            if single.iter().take(ROWS_MAX).any(|row| row.name().is_wide) {
                info_line!("an ID with + spans namespaces; to list its parts, pass --namespace");
            }
            if single.len() > ROWS_MAX {
                info_line!("older changes are not listed; select objects, or pass -w json");
            }
            info_line!("to see the plan for one, and revert it: lifeboat undo ID{flags}");
        }
        self.past.report_coverage(timeline.coverage());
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
        _: (undelete::Backup, Option<Lag>),
        _: RelatedChanges,
    ) -> Result<(), Failure> {
        Err(cluster::lack_client())
    }

    #[cfg(feature = "operator")]
    async fn revert(
        &self,
        context: &CommandContext,
        change: &Changeset,
        (mut backup, lag): (undelete::Backup, Option<Lag>),
        related: RelatedChanges,
    ) -> Result<(), Failure> {
        use super::{ViewArgs, api, render};
        use undelete::api::{Client, dry_run, read_live};

        let admin =
            self.kubeconfig.is_none().then(|| api::find_admin_kubeconfig(context)).flatten();
        let admin = admin.as_deref();
        let mut kubectl_flags =
            repeat_flags::<Self>(|flag| ["kubeconfig", "context"].contains(&flag));
        kubectl_flags.extend(admin.map(|it| format!(" --kubeconfig {}", it.display())));
        let source = undelete::SourcePoint {
            name: format!("by {}", change.author.as_deref().unwrap_or("an unknown client")),
            change: self.id.as_ref().map(|it| it.display().to_string()),
            at: change.start.before.at.to_string(),
            is_since: true,
            flags: repeat_flags::<ViewArgs>(|flag| flag != "at") + &kubectl_flags,
            kubectl_flags,
            repetition: None,
            revision: change.start.before.revision,
            time: change.time,
        };
        let client =
            Client::new(self.kubeconfig.as_deref().or(admin), self.context.as_deref()).await?;
        let live = read_live(&client, &mut backup).await?;
        let mut plan = undelete::plan(&backup, &live, false, source, client.target());
        plan.add_lag(lag);
        backup.check_decrypted(&plan)?;
        undelete::check_releases(&backup, &live, &plan)?;
        dry_run(&client, (&backup, &live), &mut plan).await?;
        plan.next_steps.extend(related.list_next_steps(&plan));
        let subject = super::describe_for_record(&plan);
        crate::audit_trail::set_subject(format!("change {} after {subject}", change.id));
        render::print_plan(context, &plan, self.dry_run)?;
        render::check_plan(&plan, self.dry_run)?;
        if self.dry_run {
            return Ok(());
        }
        let is_prompted = !self.yes && plan.changes() > 0;
        if is_prompted {
            crate::confirm::confirm()?;
        }
        api::carry_out(context, &client, &backup, &plan, !is_prompted && self.context.is_none())
            .await
    }
}

/// The arguments that select the same source, cluster and objects, each after a space.
fn repeat_selection(selection: &Selection) -> String {
    let target = selection.target.as_ref().map(|it| quote_bytes(it.as_encoded_bytes()));
    target.map(|it| format!(" {it}")).unwrap_or_default()
        + &repeat_flags::<UndoArgs>(|flag| !["since", "yes", "dry-run"].contains(&flag))
}

fn warn_of_unreadable(timeline: &Timeline) {
    if timeline.coverage().unreadable > 0 {
        warning!(
            "objects that cannot be read may be in the wrong change; list the changes with \
             --encryption-config FILE, which can give them other IDs"
        );
    }
}

fn check_is_kubernetes(timeline: &Timeline) -> Result<(), Failure> {
    match timeline.view().catalog() {
        Err(InspectError::NotKubernetes) => Err(Failure::new(
            Exit::Usage,
            "undo reverts changes to Kubernetes objects, and this source has none",
            suggest(
                "for plain etcd keys, use `lifeboat inspect deleted` and `lifeboat inspect versions KEY`",
            ),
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
    document["recurring"] = change.is_recurring.into();
    document["wide"] = json!(change.wide.map(|id| NamedChange { id, is_wide: true }.to_string()));
    document["objects"] = objects.collect();
    document["undo"] = format!("lifeboat undo {}{flags}", change.id).into();
    output::to_json_line(&document)
}
