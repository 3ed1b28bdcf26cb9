//! `lifeboat undelete`: recreates deleted objects in a running cluster, or as files.

#[cfg(feature = "operator")]
mod api;
mod etcd;
mod render;
mod undo;

pub(crate) use undo::UndoArgs;

use crate::{
    audit_trail,
    confirm::confirm,
    context::{CommandContext, block_on},
    inspect::args::{SelectionArgs, ViewArgs, report_view},
    interrupt::Interrupt,
    loss::on_loss,
    report::{Exit, Failure},
    selection::{repeat_flags, suggest},
    source_args::{PointUse, print_notices_for},
};
use advice::{Verb, quote, quote_bytes};
use data_dir::HistoryPoint;
use etcd_schema::KeyValue;
use history::RestorePoint;
use inspect::{Inspector, Selection, View};
use kube_objects::LabelSelector;
use repository::BackupId;
use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};
use undelete::{Backup, Lag, Live, LiveRevision, Plan, Reason, Since, SourcePoint, State, Target};
use units::{InvalidTime, Moment};

const AT_HELP: &str = "Point in time: latest, revision:N, time:TIME, mark:NAME, before-delete:KEY, \
    before:KEY@REVISION or a backup name [default: before the deletion]";

/// Restore deleted objects without rolling back the cluster
///
/// Recreates the selected objects through the API server, with all that belongs
/// to them: a namespace's contents, a CRD's objects, owned objects and volumes.
/// Undoes the latest deletion, or all with --since. Prints a plan first.
/// An interrupted run can be repeated.
///
/// Example:
///   lifeboat undelete namespace/shop --dry-run --repo s3://backups/etcd
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment, mut_arg("at", |at| at.help(AT_HELP).long_help(None)))]
#[cfg_attr(not(feature = "operator"), allow(dead_code, reason = "flags of the API client"))]
pub(crate) struct UndeleteArgs {
    #[command(flatten)]
    selection: SelectionArgs,

    /// Select every etcd key; only with --raw
    #[arg(long, requires = "raw", conflicts_with_all = ["target", "prefix", "namespace", "selector", "stuck", "as_manifests", "kubeconfig", "context"])]
    all_keys: bool,

    /// Undo every deletion since this time or point, such as 30m
    #[arg(long, value_name = "TIME", value_parser = parse_time_or_point, conflicts_with_all = ["at", "stuck"])]
    since: Option<RestorePoint>,

    /// With --since, undo no deletion after this time or point
    #[arg(long, value_name = "TIME", value_parser = parse_time_or_point, requires = "since", conflicts_with_all = ["at", "stuck"])]
    until: Option<RestorePoint>,

    /// Restore a copy of the namespace under this name
    #[arg(long, value_name = "NAME", conflicts_with_all = ["replace", "raw", "stuck"])]
    to_namespace: Option<String>,

    /// Also overwrite existing objects, except claims, volumes, CRDs, Jobs and Pods
    #[arg(long)]
    replace: bool,

    /// Print the plan and change nothing
    #[arg(long)]
    dry_run: bool,

    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,

    /// Write the objects as files to this new directory, Secrets included
    #[arg(long, value_name = "DIR", conflicts_with_all = ["replace", "raw", "stuck", "kubeconfig", "context"])]
    as_manifests: Option<PathBuf>,

    /// Write directly to etcd: for plain keys, or without an API server
    #[arg(long, conflicts_with_all = ["stuck", "kubeconfig", "context"])]
    raw: bool,

    /// Cancel a deletion that hangs in Terminating, directly in etcd; needs no backup
    #[arg(long, conflicts_with_all = ["replace", "at", "kubeconfig", "context"])]
    stuck: bool,

    /// The kubeconfig file [default: $KUBECONFIG, ~/.kube/config, or the host's admin kubeconfig]
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,

    /// The kubeconfig context [default: the current one]
    #[arg(long, value_name = "NAME")]
    context: Option<String>,

    #[command(flatten)]
    view: ViewArgs,
}

fn parse_time_or_point(text: &str) -> Result<RestorePoint, InvalidTime> {
    match (text.parse::<Moment>(), text.parse::<RestorePoint>()) {
        (Ok(Moment(time)), _) => Ok(RestorePoint::Past(HistoryPoint::Time(time))),
        // Any word could be the start of a backup's name, but is more likely a mistyped time.
        (Err(error), Ok(RestorePoint::Backup(name))) if BackupId::parse_short(&name).is_none() => {
            Err(error)
        }
        (Err(error), point) => point.map_err(|_| error),
    }
}

impl UndeleteArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let selection = self.selection.to_selection();
        self.check_selection(&selection)?;
        self.view.check_target(selection.target.as_deref())?;
        match &self.as_manifests {
            Some(directory) => self.write_manifests(context, &selection, directory),
            None if self.raw && self.replace => Err(Failure::new(
                Exit::Usage,
                "--raw never overwrites a key, so it cannot be used with --replace",
                format!(
                    "to revert a plain key, find its point with `{}`, then run `{}`",
                    crate::selection::selection().render(&Verb::Versions.with(["KEY"])),
                    inspect::format_put_command(
                        &crate::selection::selection()
                            .render(&Verb::Get.with(["KEY", "--at", "POINT"])),
                        "etcdctl put KEY"
                    )
                ),
            )),
            None if self.raw => self.write_to_etcd(context, &selection),
            None if self.stuck => self.cancel_in_etcd(context, &selection),
            None => self.write_through_api(context, &selection),
        }
    }

    fn check_selection(&self, selection: &Selection) -> Result<(), Failure> {
        let message = match find_empty_part(selection, self.raw) {
            Some(name) => format!("nothing is selected: {name} is empty"),
            None if self.to_namespace.as_deref() == Some("") => "--to-namespace is empty".into(),
            None if self.all_keys || self.since.is_some() && !self.raw => return Ok(()),
            None if selection.is_everything() => "nothing is selected".into(),
            None => return Ok(()),
        };
        let help =
            "pass a target such as namespace/shop, or --namespace, --selector, --prefix or --since";
        Err(Failure::new(Exit::Usage, message, help))
    }

    #[cfg(not(feature = "operator"))]
    fn write_through_api(
        &self,
        context: &CommandContext,
        selection: &Selection,
    ) -> Result<(), Failure> {
        self.read_backup(&self.open_states(context, selection)?.0, selection)?;
        Err(Failure::new(
            Exit::Usage,
            "this build of lifeboat has no Kubernetes client",
            "use a build with the default features, or pass --as-manifests DIR",
        ))
    }

    fn write_manifests(
        &self,
        context: &CommandContext,
        selection: &Selection,
        directory: &Path,
    ) -> Result<(), Failure> {
        undelete::check_directory(directory)?;
        let (states, lag) = self.open_states(context, selection)?;
        let (backup, source) = self.read_backup(&states, selection)?;
        let target = Target::Manifests { directory: directory.display().to_string() };
        let mut plan = undelete::plan(&backup, &Live::default(), false, source, target);
        plan.add_lag(lag);
        if !self.present(context, &plan)? {
            return Ok(());
        }
        // New files change nothing that exists, so there is no prompt.
        let files = undelete::write_manifests(&backup, &plan, directory, on_loss())?;
        let path = quote_bytes(directory.as_os_str().as_encoded_bytes());
        let text = format!(
            "Wrote {files} files to {path}. Create the objects with:\n  kubectl create -f {path}\n"
        );
        render::print_outcome(context, &plan, &serde_json::json!({"files": files}), &text)?;
        render::check_result(&plan)
    }

    fn read_backup(
        &self,
        states: &[State],
        selection: &Selection,
    ) -> Result<(Backup, SourcePoint), Failure> {
        let view = State::merge_views(states);
        let mut backup = Backup::read(&view, &undelete::collect(states)?)?;
        if let Some(name) = &self.to_namespace {
            backup = backup.into_copy(view.catalog()?, selection, name)?;
        }
        Ok((backup, self.describe_source(&view, states, selection)))
    }

    /// Opens the source without consulting a cluster.
    fn open_states(
        &self,
        context: &CommandContext,
        selection: &Selection,
    ) -> Result<(Vec<State>, Option<Lag>), Failure> {
        let find_lost = async |_: &View, _: &[KeyValue<'_>]| Ok(None);
        block_on(async {
            let inspector = self.open_source(context).await?;
            let read_revision = async || Ok(LiveRevision::NotConsulted);
            let lag = self.wait_for_history(&inspector, read_revision).await?;
            Ok((self.choose_states(&inspector, selection, find_lost).await?.0, lag))
        })
    }

    async fn open_source(&self, context: &CommandContext) -> Result<Inspector, Failure> {
        let mut inspector = open_for_plan(context, &self.view).await?;
        inspector.options.lines = source::LineChoice::Refuse;
        if !self.dry_run {
            begin_record("undelete", context, &inspector);
        }
        Ok(inspector)
    }

    /// Waits for the cluster's latest writes, unless the user has fixed the point.
    async fn wait_for_history(
        &self,
        inspector: &Inspector,
        read_revision: impl AsyncFnOnce() -> Result<LiveRevision, Failure>,
    ) -> Result<Option<Lag>, Failure> {
        let at = self.view.at().or(self.until.as_ref()).unwrap_or(&RestorePoint::Latest);
        if !undelete::depends_on_latest_writes(inspector, at) {
            return Ok(None);
        }
        Ok(undelete::wait_for_history(inspector, read_revision().await?).await?)
    }

    /// Opens the point of `--at`, or else those before the deletions. See
    /// [`undelete::choose_view`]. Also returns the point, if it was chosen because the latest
    /// stored deletion follows it.
    async fn choose_states(
        &self,
        inspector: &Inspector,
        selection: &Selection,
        find_lost: impl AsyncFn(&View, &[KeyValue<'_>]) -> Result<Option<Vec<Vec<u8>>>, Failure>,
    ) -> Result<(Vec<State>, Option<RestorePoint>), Failure> {
        if let Some(at) = self.view.at() {
            let view = inspector.view(at).await?;
            report_view(&view);
            return Ok((vec![State::new(view, selection)], None));
        }
        if let Some(since) = &self.since {
            let since = match since {
                RestorePoint::Past(HistoryPoint::Time(time)) => Since::Time(*time),
                RestorePoint::Past(HistoryPoint::Revision(revision))
                | RestorePoint::Fixed(_, revision) => Since::Revision(*revision),
                point => Since::Revision(inspector.view(point).await?.revision()),
            };
            let period = (since, self.until.as_ref());
            let has_plain_keys =
                self.raw || selection.target.is_some() || selection.prefix.is_some();
            let states =
                undelete::choose_since(inspector, selection, period, has_plain_keys, find_lost);
            return Ok((states.await?, None));
        }
        let chosen = undelete::choose_view(inspector, selection, find_lost).await?;
        info_line!("using --at {}: {}", chosen.at, chosen.reason);
        let is_before_deletion = matches!(chosen.reason, Reason::BeforeDeletion(_));
        Ok((vec![chosen.state], is_before_deletion.then_some(chosen.at)))
    }

    fn describe_source(&self, view: &View, states: &[State], selection: &Selection) -> SourcePoint {
        let name = match view.point().map(|point| &point.chosen) {
            Some(chosen) if chosen.replay.is_some() => "history".to_owned(),
            Some(chosen) => format!("backup {}", chosen.backup.id()),
            None => self.view.source_name(),
        };
        let revision = view.revision();
        let at = match view.point().map(|point| &point.chosen) {
            Some(chosen) if chosen.revision() == revision => chosen.to_fixed_point(),
            Some(chosen) => RestorePoint::Fixed(chosen.backup.id(), revision),
            None => RestorePoint::Past(HistoryPoint::Revision(revision)),
        };
        let flags = repeat_flags::<ViewArgs>(|flag| flag != "at")
            + &repeat_flags::<Self>(|flag| ["kubeconfig", "context"].contains(&flag));
        let is_since = self.since.is_some();
        let (at, time) = (at.to_string(), view.time());
        let repetition = Some(self.format_repetition(&at, states, selection));
        SourcePoint {
            name,
            at,
            is_since,
            flags,
            repetition,
            revision,
            time,
            ..SourcePoint::default()
        }
    }

    /// This command with a fixed point. Later deletions and the clock can move any other.
    fn format_repetition(&self, at: &str, states: &[State], selection: &Selection) -> String {
        // Only a deletion shows that the objects of a Helm release in other places are meant too.
        let has_releases = states.iter().any(|state| !state.releases.is_empty());
        let flag = if self.since.is_some() || has_releases { "--since" } else { "--at" };
        let mut words = vec!["lifeboat undelete".to_owned()];
        words.extend(selection.target.iter().map(|target| quote_bytes(target.as_encoded_bytes())));
        words.push(format!("{flag} {}", quote(at)));
        words.extend(self.until.iter().map(|end| format!("--until {}", quote(&end.to_string()))));
        let is_repeated = |flag: &str| !["at", "since", "until", "dry-run"].contains(&flag);
        words.join(" ") + &repeat_flags::<Self>(is_repeated)
    }

    /// Prints the plan, and fails if it must not be carried out. Returns false for a dry run.
    fn present(&self, context: &CommandContext, plan: &Plan) -> Result<bool, Failure> {
        audit_trail::set_subject(describe_for_record(plan));
        render::print_plan(context, plan, self.dry_run)?;
        if plan.changes() == 0 && self.view.at().is_none() && self.since.is_none() && !self.stuck {
            info_line!(
                "note: {}",
                suggest(
                    "`lifeboat inspect deleted` lists earlier deletions, each with its command; \
                     `lifeboat undo` reverts other changes"
                )
            );
        }
        render::check_plan(plan, self.dry_run)?;
        Ok(!self.dry_run)
    }

    /// Like [`present`](Self::present), and prompts if the plan changes anything.
    fn approve(&self, context: &CommandContext, plan: &Plan) -> Result<bool, Failure> {
        let is_real = self.present(context, plan)?;
        if is_real && !self.yes && plan.changes() > 0 {
            confirm()?;
        }
        Ok(is_real)
    }
}

/// Opens a source whose losses become part of a plan, where they are refused or accepted.
async fn open_for_plan(context: &CommandContext, view: &ViewArgs) -> Result<Inspector, Failure> {
    let mut inspector = view.inspector(context).await?;
    inspector.options.notices = print_notices_for(PointUse::Consult);
    Ok(inspector)
}

/// Starts the audit record. Its subject follows with the plan.
fn begin_record(operation: &'static str, context: &CommandContext, inspector: &Inspector) {
    match &inspector.source {
        source::Source::Repository(repository, cluster) => {
            audit_trail::begin(operation, String::new(), repository, cluster);
        }
        _ => audit_trail::begin_in_context(operation, String::new(), context),
    }
}

/// A record is not encrypted, so it only counts the objects.
fn describe_for_record(plan: &Plan) -> String {
    let kind = match plan.target {
        Target::Manifests { .. } => "files",
        _ => "changes",
    };
    format!("revision {}; planned {kind}: {}", plan.source.revision, plan.changes())
}

/// An empty value is usually an unset variable, and can select far more than was meant.
fn find_empty_part(selection: &Selection, is_raw: bool) -> Option<&'static str> {
    let Selection { target, prefix, namespace, labels } = selection;
    let is_empty = |text: &Option<OsString>| text.as_ref().map(|text| text.is_empty());
    // A plain etcd key may end with a slash.
    let lacks_name = |text: &str| !is_raw && !text.starts_with('/') && text.ends_with('/');
    let parts = [
        ("the target", is_empty(target)),
        ("the name in KIND/NAME", selection.target_text().map(lacks_name)),
        ("--prefix", is_empty(prefix)),
        ("--namespace", namespace.as_ref().map(String::is_empty)),
        ("--selector", labels.as_ref().map(LabelSelector::is_empty)),
    ];
    parts.into_iter().find(|(_, is_empty)| *is_empty == Some(true)).map(|(name, _)| name)
}

/// Carries out a plan, unless a signal comes first. Every write is atomic, so it can stop anywhere.
async fn write_until_interrupted<T, E: Into<Failure>>(
    plan: &Plan,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, Failure> {
    let interrupt = Interrupt::watch()?;
    tokio::select! {
        biased;
        done = work => done.map_err(|error| {
            let failure: Failure = error.into();
            let hints = failure.help.into_iter().chain([render::describe_repetition(plan)]);
            Failure { help: Some(Vec::from_iter(hints).join("\nhelp: ")), ..failure }
        }),
        () = interrupt.wait() => Err(Failure::new(
            Exit::Interrupted,
            "interrupted; the plan may be only partly applied",
            render::describe_repetition(plan),
        )),
    }
}
