//! Gives a recovery the hosts and the backups that the flags select.

use super::{
    backup::BackupSelector,
    confirm::ask_yes_or_no,
    discover::DiscoverArgs,
    frontend::{CommandLine, Confirmation},
    last_drill::KnownDrills,
    target::Target,
};
use crate::{
    interrupt::Interrupt,
    progress::ByteProgress,
    report::{Exit, Failure},
    undone::UndoneLookup,
};
use data_dir::BackupSupply;
use hosts::spec::ClusterSpec;
use inspect::{Undone, UndoneSearch};
use jiff::Timestamp;
use recover::{
    BackupReader, BackupSource, Frontend, HostSecrets, LaterObjects, Located, Question,
    RecoveryFrontend, RecoveryPlan, Refusal, Review,
};
use std::{
    io::{self, IsTerminal},
    path::Path,
    sync::Arc,
};

/// The flags that select the hosts and the data of a recovery.
pub(super) struct Sources<'a> {
    pub(super) target: Target,
    pub(super) discover: &'a DiscoverArgs,
    pub(super) backup: BackupSelector,
}

impl CommandLine<'_, Sources<'_>> {
    /// Until the hosts are found, a dry run has nothing to clean up, so it watches no signals.
    pub(super) fn locate_for_dry_run(&mut self) -> Result<Located, Failure> {
        let located = self.locate(&std::env::temp_dir())?;
        self.interrupt = Interrupt::watch()?;
        Ok(located)
    }
}

impl RecoveryFrontend for CommandLine<'_, Sources<'_>> {
    fn locate(&mut self, folder: &Path) -> Result<Located, Failure> {
        let Sources { target, discover, backup } = &mut self.selection;
        let located = target.locate(self.context, discover, backup, folder, &self.interrupt)?;
        if !target.has_file() {
            self.cluster.discovered.get_or_init(|| located.found.clone());
        }
        Ok(located)
    }

    fn describe_cluster(&self, plan: &RecoveryPlan) -> Option<ClusterSpec> {
        self.selection.target.current_spec(plan, self.selection.discover)
    }

    fn resume_cluster(&mut self, plan: &RecoveryPlan) -> Result<ClusterSpec, Failure> {
        let Sources { target, discover, backup } = &mut self.selection;
        let spec = target.resume(plan, self.cluster, discover)?;
        backup.flags.rescue.resolve_member(&spec)?;
        Ok(spec)
    }

    fn check_same_source(&self, plan: &RecoveryPlan) -> Result<(), Failure> {
        self.selection.backup.check_same_source(plan, self.next)
    }

    fn confirm_again(&self, plan: &RecoveryPlan, review: &Review) -> Result<(), Failure> {
        self.show_plan(plan, review).map_err(|failure| {
            let rollback = self.next.rollback(&plan.run);
            let help = failure.help.map(|help| match review.refusals.first() {
                Some(Refusal::Split { .. }) => {
                    format!("first roll back this run: {rollback}\nhelp: {help}")
                }
                _ if plan.rescue.is_some() => {
                    format!("recovery is no longer needed: roll the run back with `{rollback}`")
                }
                _ => help,
            });
            Failure { help, ..failure }
        })?;
        self.confirm(plan, review)
    }

    fn ask(&self, question: Question) -> Result<Option<bool>, Failure> {
        if self.confirmation == Confirmation::Given || !io::stdin().is_terminal() {
            return Ok(None);
        }
        let text = match question {
            Question::IsOriginalLost => {
                "Is the original cluster lost? Answer no for a rehearsal, which starts no backups."
            }
            Question::SuspendsJobs => "Suspend the CronJobs and Jobs that would repeat?",
        };
        ask_yes_or_no(text, &self.interrupt).map(Some)
    }

    fn find_backup(&self, spec: &ClusterSpec) -> Result<Option<BackupSource>, Failure> {
        match self.selection.backup.find_backup(spec) {
            Err(failure) if failure.exit == Exit::Refused => Ok(None),
            found => found.map(Some),
        }
    }

    fn find_planned_backup(&self, plan: &RecoveryPlan) -> Result<BackupSource, Failure> {
        self.selection.backup.find_planned_backup(plan)
    }

    fn supply_bases(&self, plan: &RecoveryPlan, folder: &Path) -> Option<Arc<dyn BackupSupply>> {
        self.selection.backup.supply_bases(plan, folder)
    }

    fn reader(&self) -> BackupReader {
        self.selection.backup.to_reader()
    }

    fn read_secrets(&self, plan: &RecoveryPlan) -> Result<HostSecrets, Failure> {
        self.selection.backup.read_secrets(plan)
    }

    fn describe_undone(
        &self,
        plan: &mut RecoveryPlan,
        source: &BackupSource,
    ) -> Result<Vec<(&'static str, String)>, Failure> {
        let (search, cluster) = match (source.point.in_repository(), source.chosen.revision) {
            (Some(point), _) => (UndoneSearch::of_point(point), Some(&point.access.cluster)),
            (_, Some(revision)) => {
                (UndoneSearch::new(revision, source.chosen.members.clone()), None)
            }
            (_, None) => return Ok(Vec::new()),
        };
        let is_reviewed = self.confirmation != Confirmation::Given;

        let lookup = UndoneLookup::new(&self.context.with_cluster(cluster), is_reviewed);
        let summary = lookup.run(search, Some(&self.interrupt))?;
        plan.kubernetes.later =
            summary.undone.clone().map(|Undone { up_to, changes }| LaterObjects {
                revision: up_to.revision,
                nodes: changes.created.nodes,
                volumes: changes.created.volumes,
                deleted_volumes: changes.deleted.unwrap_or_default().volumes,
            });
        Ok(if self.verbose { summary.to_lines() } else { summary.to_brief_lines() })
    }

    fn describe_drills(&self, plan: &RecoveryPlan, source: &BackupSource) -> Option<String> {
        let drills = KnownDrills::read(source.repository_access()?);
        (self.verbose || drills.has_failed()).then(|| drills.describe(plan, Timestamp::now()))
    }

    fn watch_build(&self) -> impl Fn(restore::Progress) {
        ByteProgress::of_restore()
    }
}
