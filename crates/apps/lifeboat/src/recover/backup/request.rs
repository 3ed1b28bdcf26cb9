//! Records what a run was asked to restore, and checks that a resuming command asks for the same.

use super::{BackupLocation, BackupSelector};
use crate::{
    recover::next_commands::NextCommands,
    report::{Exit, Failure},
    source_args::PointArg,
};
use history::RestorePoint;
use hosts::spec::ClusterSpec;
use recover::{PointMatch, RecoveryPlan, RecoveryRequest, RequestedPoint};

impl PointArg {
    /// Returns the point as a plan stores it, or `None` for `latest`.
    fn to_requested(&self) -> Option<RequestedPoint> {
        (self.point != RestorePoint::Latest)
            .then(|| RequestedPoint { text: self.text.clone(), resolved: self.point.to_string() })
    }
}

impl BackupSelector {
    /// Describes the point and the repository as the flags, variables and cluster file specify them.
    pub(super) fn to_request(&self, spec: &ClusterSpec) -> RecoveryRequest {
        let (repo, config) = match self.locate_backup(spec) {
            BackupLocation::File(_) => (None, None),
            BackupLocation::Repo(repo) => (Some(repo), None),
            BackupLocation::Configured => {
                let config = self.context.config.file().map(Into::into);
                (self.context.repos.first().cloned(), config)
            }
        };
        if self.flags.rescue.is_requested() {
            // The repository is optional here, so its URL may be an invalid one with credentials.
            let at = self.flags.at.as_ref().and_then(PointArg::to_requested);
            return RecoveryRequest { at, ..RecoveryRequest::default() };
        }
        let has_repository = repo.is_some() || config.is_some();
        let of_spec = || spec.backup.as_ref().filter(|_| has_repository)?.at.as_ref()?.parse().ok();
        let at = self.flags.at.clone().or_else(of_spec).and_then(|at| at.to_requested());
        RecoveryRequest { at, repo, config, is_repo_chosen: self.is_repo_chosen }
    }

    /// Refuses to resume a run with a flag that selects other data. An omitted flag keeps the
    /// run's value.
    pub(super) fn check_same_request(
        &self,
        plan: &RecoveryPlan,
        next: &NextCommands,
    ) -> Result<(), Failure> {
        let refuse = |flag: &str, old: &str, new: &str| {
            Err(Failure::new(
                Exit::Refused,
                format!("unfinished run {} restores with {flag} {old}, not {new}", plan.run),
                format!(
                    "to use {flag} {new}, roll the run back first: `{}`; to resume it unchanged, omit {flag}",
                    next.rollback(&plan.run)
                ),
            ))
        };
        if let Some((new, old)) =
            self.flags.backup_cluster.as_ref().zip(plan.backup.cluster.as_ref())
            && new.as_str() != old
        {
            return refuse("--backup-cluster", old, new.as_str());
        }
        if let Some(new) = &self.flags.bump_revision
            && self.bump_margin()? != plan.bump.margin
        {
            return refuse("--bump-revision", &plan.bump.margin.to_string(), new);
        }
        let Some(at) = &self.flags.at else { return Ok(()) };
        let pinned = plan.pinned_point();
        match plan.match_point(at.to_requested().as_ref()) {
            PointMatch::Same if pinned == at.text => {}
            PointMatch::Same => {
                stderr_line!(
                    "note: --at {} was resolved to {pinned} when the run started",
                    at.text
                );
            }
            // An earlier release has not recorded --at, so it may be another point.
            PointMatch::Unknown => return refuse("--at", &pinned, &at.text),
            PointMatch::Different => {
                let old = match &plan.request {
                    Some(request) => request.at.as_ref().map_or("latest", |at| &at.text),
                    None => &pinned,
                };
                return refuse("--at", old, &at.text);
            }
        }
        Ok(())
    }
}
