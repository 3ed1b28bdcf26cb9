//! Selects the repository with the most data, if the command or the config file names several.

use super::{BackupLocation, BackupSelector};
use crate::{
    context::{block_on, refuse_conflict},
    report::{Exit, Failure},
    selection::remove_credentials,
    source_args::find_elsewhere,
};
use history::RestorePoint;
use hosts::spec::ClusterSpec;
use recover::{RecoveryPlan, select_cluster, select_point};
use repository::ClusterName;
use source::Elsewhere;
use std::path::Path;
use stores::Store;

impl BackupSelector {
    /// Selects one of several `--backup`, as in the recovery sheet of a cluster with two sites.
    pub(in crate::recover) fn choose_listed(&mut self, spec: &ClusterSpec) -> Result<(), Failure> {
        if !self.lists_several() {
            return Ok(());
        }
        let elsewhere = self.list_repositories(spec);
        let at = self.find_requested_point(spec);
        let choice = block_on(async { Ok(elsewhere.choose_repository(&at).await) })?;
        refuse_conflict(&choice, "a further --backup URL")?;
        let mut skipped = choice.skipped;
        for url in self.list_readable() {
            if let Err(failure) = self.context.repository_at(url) {
                skipped.push((url.clone(), failure.to_string()));
            }
        }
        for (url, reason) in &skipped {
            // A URL that was rejected may contain credentials.
            let url = remove_credentials(url);
            warning!("cannot read {url}, which may have later data: {reason}");
        }
        // If none can be read, the first is opened with the usual retries, and reports its error.
        let Some(url) = choice.name else { return Ok(()) };
        self.unreadable.extend(skipped.into_iter().map(|(url, _)| url));
        stderr_line!("using repository {url}");
        self.use_repository(url);
        Ok(())
    }

    /// Selects one of the repositories that the config file gives the cluster.
    pub(super) fn choose_repository(&mut self, spec: &ClusterSpec) -> Result<(), Failure> {
        let elsewhere = self.list_repositories(spec);
        if elsewhere.repositories.len() < 2 || self.lists_several() {
            return Ok(());
        }
        if self.names_no_repository(spec) {
            let context = self.context.with_cluster(elsewhere.cluster.as_ref());
            let chosen = context.repository_for(&self.find_requested_point(spec), None)?;
            self.use_repository(chosen.name);
            return Ok(());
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
        let is_related = match self.lists_several() {
            true => self.flags.backups.contains(&name),
            false => {
                self.names_no_repository(&plan.spec)
                    || self.open_store(&plan.spec).is_ok_and(is_listed)
            }
        };
        if is_related {
            self.use_repository(name);
        }
    }

    /// Rejects a snapshot file among several `--backup`, because it cannot be compared.
    pub(super) fn check_listed(&self) -> Result<(), Failure> {
        let is_file = |source: &String| Path::new(source).is_file();
        if self.lists_several() && self.flags.backups.iter().any(is_file) {
            let message = "--backup can be repeated only for repositories";
            return Err(Failure::new(Exit::Usage, message, "pass a snapshot file by itself"));
        }
        Ok(())
    }

    /// The places that may have data of the cluster.
    pub(super) fn find_other_places(&self, cluster: Option<&ClusterName>) -> Elsewhere {
        let mut elsewhere = find_elsewhere(&self.context.with_cluster(cluster));
        if self.lists_several() {
            let open =
                |url: &String| Some((url.clone(), self.context.repository_at(url).ok()?.store));
            elsewhere.repositories = self.list_readable().filter_map(open).collect();
        }
        elsewhere
    }

    /// A later step reports an invalid point.
    fn find_requested_point(&self, spec: &ClusterSpec) -> RestorePoint {
        select_point(self.repository_point(), spec).unwrap_or(RestorePoint::Latest)
    }

    fn list_readable(&self) -> impl Iterator<Item = &String> {
        self.flags.backups.iter().filter(|url| !self.unreadable.contains(url))
    }

    fn lists_several(&self) -> bool {
        self.flags.backups.len() > 1
    }

    fn list_repositories(&self, spec: &ClusterSpec) -> Elsewhere {
        let named = select_cluster(self.flags.backup_cluster.as_ref(), spec, &[]).ok().flatten();
        let cluster = named.or_else(|| spec.cluster.parse().ok());
        self.find_other_places(cluster.as_ref())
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
        if self.lists_several() {
            self.flags.backup = Some(name);
        } else {
            self.context = self.context.with_repo(Some(name));
            self.flags.backup = None;
        }
        self.is_repo_chosen = true;
    }
}
