//! Selects the repository with the most data, if the config file gives the cluster several.

use super::{BackupLocation, BackupSelector};
use crate::{context::block_on, report::Failure, source_args::find_elsewhere};
use hosts::spec::ClusterSpec;
use recover::{RecoveryPlan, select_cluster};
use source::Elsewhere;
use stores::Store;

impl BackupSelector {
    pub(super) fn choose_repository(&mut self, spec: &ClusterSpec) -> Result<(), Failure> {
        let elsewhere = self.list_repositories(spec);
        let [(first, _), _, ..] = &elsewhere.repositories[..] else { return Ok(()) };
        if self.names_no_repository(spec) {
            self.use_repository(first.clone());
        }
        let store = self.open_store(spec)?;
        if let Some(name) = block_on(async { Ok(elsewhere.find_later_repository(&store).await) })? {
            stderr_line!("using repository {name}, which has later data than {}", store.url());
            self.use_repository(name);
        }
        Ok(())
    }

    /// Repeats the choice of an unfinished run, unless the command names an unrelated repository.
    pub(in crate::recover) fn repeat_choice(&mut self, plan: &RecoveryPlan) {
        let chosen = plan.request.as_ref().filter(|request| request.is_repo_chosen);
        let Some(name) = chosen.and_then(|request| request.repo.clone()) else { return };
        let repositories = self.list_repositories(&plan.spec).repositories;
        let is_listed = |store: Store| repositories.iter().any(|(_, own)| own.url() == store.url());
        if self.names_no_repository(&plan.spec) || self.open_store(&plan.spec).is_ok_and(is_listed)
        {
            self.use_repository(name);
        }
    }

    fn list_repositories(&self, spec: &ClusterSpec) -> Elsewhere {
        let named = select_cluster(self.flags.backup_cluster.as_ref(), spec, &[]).ok().flatten();
        let cluster = named.or_else(|| spec.cluster.parse().ok());
        find_elsewhere(&self.context.with_cluster(cluster.as_ref()))
    }

    fn names_no_repository(&self, spec: &ClusterSpec) -> bool {
        self.locate_backup(spec) == BackupLocation::Configured
            && self.context.repos.first().is_none()
    }

    fn open_store(&self, spec: &ClusterSpec) -> Result<Store, Failure> {
        Ok(match self.locate_backup(spec) {
            BackupLocation::Repo(repo) => self.context.repository_at(&repo)?.store,
            _ => self.context.repository()?.store,
        })
    }

    fn use_repository(&mut self, name: String) {
        self.context = self.context.with_repo(Some(name));
        self.flags.backup = None;
        self.is_repo_chosen = true;
    }
}
