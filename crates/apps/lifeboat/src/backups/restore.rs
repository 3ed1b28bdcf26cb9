//! `restore`: data directories from the repository, or from what another tool has stored.

mod plan;

use super::{events::Show, export::report_extracted};
use crate::{
    audit_trail,
    commands::findings::print_finding,
    context::{CommandContext, block_on},
    encryption_at_rest::warn_of_key_dependencies,
    interrupt::Interrupt,
    quiet::is_quiet,
    report::{Exit, Failure},
    restore_args::{NewClusterArgs, PlannedCluster, print_step_after_dry_run},
    revision_bump::find_live_floor,
    selection::selection,
    source_args::{SourceArgs, refuse_point_operand, report_choice},
    undone::{UndoneLookup, UndoneSummary},
};
use backup::{Watcher, fetch::FetchError, include::check_absent_or_empty};
use futures::FutureExt;
use history::{ChosenPoint, HistoryError, ReplayPurpose, RestorePoint};
use inspect::UndoneSearch;
use jiff::Timestamp;
use plan::Plan;
use repository::Manifest;
use restore::{BUMP_AUTO, Room};
use source::{FilesOfPoint, LoadedPoint, PinnedPoint, RepositoryPoint, RestoreRequest};
use std::path::PathBuf;
use units::is_relative_time;

/// Restore a backup or a point in time to data directories
///
/// By default, restores the latest verified backup and all history after it.
/// Existing data is never overwritten. The revision is bumped and earlier ones
/// are marked compacted, so that clients reload their caches.
///
/// Example:
///   lifeboat restore --repo s3://backups/etcd --cluster prod --at latest \
///       --identity identity.txt --all-members restored/ --dry-run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct RestoreArgs {
    /// Backup name, pin, mark or other point, as for --at; or another tool's backup (file, directory
    /// or URL)
    ///
    /// An existing path is always read as a backup of etcdctl, k3s, RKE2, OpenShift, kOps or
    /// etcd-backup-restore.
    #[arg(value_name = "BACKUP|SOURCE")]
    source: Option<String>,

    /// Extract the files stored by `backup --include` to this new or empty directory
    #[arg(long, value_name = "DIR", conflicts_with = "member_dir")]
    include_to: Option<PathBuf>,

    /// Temporary directory [default: next to the data directories] [env: LIFEBOAT_SPOOL_DIR]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) new_cluster: NewClusterArgs,

    #[command(flatten)]
    source_args: SourceArgs,
}

/// Damage is seen when a backup is read. Who needs a cluster back at night is then told which backup to take instead.
pub(super) fn name_next_backup(failure: Failure, chosen: &ChosenPoint) -> Failure {
    match chosen.next {
        _ if failure.exit == Exit::Damaged && chosen.replay.is_some() => Failure {
            help: Some(selection().complete("run `lifeboat verify {}` to mark the backup as damaged, then rerun this command to replay history from an earlier backup", &[chosen.backup.id().to_string()]
            )),
            ..failure
        },
        Some(id) if failure.exit == Exit::Damaged => Failure {
            help: Some(selection().complete("restore the next usable backup with --at {}, or run `lifeboat verify` to mark the damaged one so that it is skipped", &[id.to_string()]
            )),
            ..failure
        },
        None if failure.exit == Exit::Damaged => Failure {
            help: Some(selection().complete(
                "use another copy of the backup; run `lifeboat verify` to mark this one, so that `status` reports it",
                &[],
            )),
            ..failure
        },
        _ => failure,
    }
}

/// Fetches the point with a progress bar.
fn fetch_point(point: &RepositoryPoint, interrupt: &Interrupt) -> Result<LoadedPoint, Failure> {
    let chosen = &point.chosen;
    block_on(interrupt.cut_short(async {
        let watcher = Show::reading(chosen.backup.manifest.db.bytes).watcher();
        point.fetch(ReplayPurpose::Database, watcher).await.map_err(|error| match error {
            HistoryError::Fetch(error) => name_next_backup(error.into(), chosen),
            error => error.into(),
        })
    }))
}

impl RestoreArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        self.source.iter().try_for_each(|source| self.check_source(context, source))?;
        // Without a manifest, the members come from the flags, and are checked before any reading.
        if self.source.is_some() || self.source_args.names_data_dir() {
            self.new_cluster.check_flags(self.margin())?;
        }
        let spool = self.spool(context)?;
        let source =
            self.source_args.open_to_restore(context, self.source.as_deref(), spool.clone())?;
        let interrupt = Interrupt::watch()?;
        let (point, identity_failure) = block_on(interrupt.cut_short(source.resolve()))?;
        if let Some(point) = point.in_repository() {
            if !self.new_cluster.dry_run {
                audit_trail::begin_at_point("restore", point);
            }
            let context = &context.with_cluster(Some(&point.access.cluster));
            let mut plan = self.plan(context, point.clone(), identity_failure, &interrupt)?;
            let replayed = self.complete_plan(context, &mut plan, &interrupt)?;
            plan.tell(context)?;
            plan.check_problems()?;
            return match self.new_cluster.dry_run {
                true => {
                    print_step_after_dry_run();
                    Ok(())
                }
                false => self.execute(context, plan, replayed, &interrupt),
            };
        }
        let point = block_on(async { Ok(point.load(&spool, |_| Watcher::none()).await?) })?;
        let (at, given_bump) = (self.source_args.at(), self.new_cluster.given_bump());
        let pinned = point.pin(&at.point, given_bump, is_relative_time(&at.text));
        let undone = self.undone_lookup(context);
        let floor = find_live_floor(context);
        self.new_cluster.restore_loaded(context, point, pinned, floor, undone, &interrupt)
    }

    /// Refuses the flags that need a repository.
    fn check_source(&self, context: &CommandContext, source: &str) -> Result<(), Failure> {
        refuse_point_operand(source)?;
        let help = "to select a backup in the repository, pass it to --at";
        if context.repos.has_flag() || context.clusters.has_flag() {
            return Err(Failure::usage("SOURCE cannot be used with --repo or --cluster", help));
        }
        if self.include_to.is_some() {
            return Err(Failure::usage("SOURCE cannot be used with --include-to", help));
        }
        Ok(())
    }

    fn margin(&self) -> u64 {
        self.new_cluster.given_bump().unwrap_or(BUMP_AUTO)
    }

    fn spool(&self, context: &CommandContext) -> Result<PathBuf, Failure> {
        let variable = || context.variables.path("LIFEBOAT_SPOOL_DIR");
        let given = self.spool_dir.clone().or_else(variable);
        given.map_or_else(|| self.new_cluster.parent_folder(), Ok)
    }

    /// Returns `None` if no plan is printed.
    fn undone_lookup(&self, context: &CommandContext) -> Option<UndoneLookup> {
        let dry_run = self.new_cluster.dry_run;
        (dry_run || !is_quiet()).then(|| UndoneLookup::new(context, dry_run))
    }

    /// Plans the restore from the manifest, without fetching anything.
    fn plan(
        &self,
        context: &CommandContext,
        point: RepositoryPoint,
        identity_failure: Option<Failure>,
        interrupt: &Interrupt,
    ) -> Result<Plan, Failure> {
        let RepositoryPoint { chosen, .. } = &point;
        let (manifest, given_bump) = (&chosen.backup.manifest, self.new_cluster.given_bump());
        let planned = self.new_cluster.plan_cluster_of_point(&point)?;
        let mut problems = Vec::from_iter(
            identity_failure.or_else(|| point.check_decryptable().err().map(Failure::from)),
        );
        let choosing = FilesOfPoint::choose(&point, self.include_to.is_some(), |id| {
            format!("to get them, restore it to another directory with --at {id}")
        });
        let files = block_on(interrupt.cut_short(async { Ok(choosing.await?) }))?;
        let rooms = self.rooms(context, &planned, chosen, &files.manifest, &mut problems)?;
        let is_relative = is_relative_time(&self.source_args.at().text);

        let floor = find_live_floor(context).max(Some(point.floor()));
        let (revision, bump) = (chosen.revision(), point.stable_bump(given_bump));
        let pinned = point.pin(given_bump, is_relative, Timestamp::now());
        let (bump, pinned) = self.new_cluster.settle_bump(floor, pinned, revision, bump)?;
        // Only with this form of the point is a number the whole bump.
        let at = Some(RestorePoint::Fixed(manifest.id, revision));
        let pinned = pinned.map(|pinned| PinnedPoint { at, ..pinned });
        problems.extend(
            self.new_cluster.check_same_on_each_host(context, &planned, pinned.clone()).err(),
        );
        let (dry_run, margin, undone) =
            (self.new_cluster.dry_run, self.margin(), UndoneSummary::default());
        Ok(Plan { dry_run, point, planned, files, pinned, margin, bump, rooms, undone, problems })
    }

    /// Adds what only history shows: the key count, the etcd version, and what is undone. Returns
    /// the point if it was replayed, which also shows whether it fits the quota.
    fn complete_plan(
        &self,
        context: &CommandContext,
        plan: &mut Plan,
        interrupt: &Interrupt,
    ) -> Result<Option<LoadedPoint>, Failure> {
        let mut replayed = None;
        if plan.point.chosen.replays_changes() && plan.problems.is_empty() {
            if !plan.dry_run {
                report_choice(&plan.point);
            }
            match fetch_point(&plan.point, interrupt) {
                Ok(loaded) => replayed = Some(loaded),
                Err(failure) if plan.dry_run && !interrupt.is_requested() => {
                    plan.problems.push(failure);
                }
                Err(failure) => return Err(failure),
            }
        }
        match replayed.as_ref().and_then(LoadedPoint::in_repository) {
            Some(counted) => plan.point = counted.clone(),
            None => block_on(interrupt.cut_short(plan.point.count_keys().map(Ok)))?,
        }
        // It comes last, so that nobody accepts a loss for a restore that then fails.
        plan.problems.extend(plan.point.check_losses().err().map(Failure::from));
        plan.planned.notes.extend(self.new_cluster.note_version(&plan.point));
        if let Some(lookup) = self.undone_lookup(context) {
            plan.undone = lookup.run(UndoneSearch::of_point(&plan.point), Some(interrupt))?;
        }
        Ok(replayed)
    }

    fn execute(
        &self,
        context: &CommandContext,
        plan: Plan,
        replayed: Option<LoadedPoint>,
        interrupt: &Interrupt,
    ) -> Result<(), Failure> {
        let Plan { point, mut planned, files, pinned, bump, .. } = plan;
        let loaded = replayed.map_or_else(|| fetch_point(&point, interrupt), Ok)?;
        let checked = loaded.check(print_finding)?;
        warn_of_key_dependencies(&checked, interrupt)?;
        if planned.lacks_members {
            planned = self.new_cluster.plan_cluster_of_snapshot(context, &checked, pinned)?;
        }
        planned.request.bump = bump;
        // Before anything is put in place: whatever is wrong with them is known then.
        match (&self.include_to, &files.manifest.include) {
            (Some(directory), _) => {
                let unpacked = block_on(async { Ok(files.extract(directory).await?) })?;
                unpacked.inspect(|unpacked| report_extracted(unpacked, directory));
            }
            (None, Some(include)) => info_line!(
                "note: this backup includes files ({}); pass --include-to DIR to restore them",
                include.paths.join(", ")
            ),
            (None, None) => {}
        }
        self.new_cluster.restore(context, planned, checked, UndoneSummary::default(), interrupt)
    }

    /// The room that it takes; and all that speaks against it before anything is fetched.
    fn rooms(
        &self,
        context: &CommandContext,
        planned: &PlannedCluster,
        chosen: &ChosenPoint,
        files: &Manifest,
        problems: &mut Vec<Failure>,
    ) -> Result<Vec<Room>, Failure> {
        let bytes = chosen.estimate_bytes();
        problems.extend(planned.check_feasible(chosen.revision(), self.margin()).err());
        let tar = files.include.as_ref().map_or(0, |include| include.tar.bytes);
        let RestoreRequest { cluster, destination, .. } = &planned.request;
        let data_dirs = (destination.path().to_owned(), destination.bytes(cluster, bytes));
        let mut needs = vec![data_dirs, (self.spool(context)?, bytes)];
        if let Some(folder) = self.include_to.as_ref().filter(|_| tar > 0) {
            problems.extend(
                check_absent_or_empty(folder).map_err(FetchError::from).err().map(Failure::from),
            );
            // The archive goes to the spool before it is unpacked.
            needs.extend([(self.spool(context)?, tar), (folder.clone(), tar)]);
        }
        let rooms = Room::of(&needs)?;
        problems.extend(rooms.iter().filter_map(|room| room.check().err()).map(Failure::from));
        Ok(rooms)
    }
}
