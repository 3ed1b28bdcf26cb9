//! Selects among several repositories, for a command that names none.
//!
//! A command that reads uses the one with the most data. One that maintains them runs in each.

use super::{CommandContext, Setting, repository::report_waiting};
use crate::{
    audit_trail,
    report::{Exit, Failure},
    selection::remove_credentials,
    source_args::find_elsewhere,
};
use history::RestorePoint;
use jobs::watched::KnownClusters;
use repository::ClusterName;
use settings::Settings;
use source::RepositoryChoice;
use std::sync::PoisonError;

/// The repository that was chosen for a point of a cluster.
#[derive(Debug)]
pub(crate) struct ChosenSite {
    cluster: ClusterName,
    at: RestorePoint,
    name: String,
    /// The next candidate.
    other: Option<String>,
}

/// Fails if the repositories have different data for the point. `flag` selects one of them.
pub(crate) fn refuse_conflict(choice: &RepositoryChoice, flag: &str) -> Result<(), Failure> {
    if choice.conflict.is_empty() {
        return Ok(());
    }
    let describe =
        |(name, data): &(String, String)| format!("\n  {}: {data}", remove_credentials(name));
    let listed: String = choice.conflict.iter().map(describe).collect();
    Err(Failure::new(
        Exit::Refused,
        format!(
            "the repositories disagree, because one was away during a change such as a rollback:{listed}"
        ),
        format!("select one with {flag}; the later time is what the cluster had last"),
    ))
}

impl CommandContext {
    /// On an admin host, returns the context with the clusters that its repositories contain.
    pub(crate) fn with_found_clusters(&self) -> Self {
        let watching = self.config.usable_settings().filter(|config| config.is_watching());
        let Some(mut config) = watching.cloned() else { return self.clone() };
        if let Some(repo) = self.repos.first() {
            let root = config.split_name(repo).0;
            config.repositories.retain(|section| section.name == root);
            // A URL, or a mistyped name.
            if config.repositories.is_empty() {
                return self.clone();
            }
        }
        // A retired cluster can still be restored.
        if self.clusters.first().is_some() {
            config.ignore.clear();
        }
        let search = runtime::block_on(status::search(&config, report_waiting()));
        // A cluster that the daemon knows must be reported if it has disappeared.
        let mut known = KnownClusters::load(self.config.is_default_file());
        known.add(&config, search.found);
        let config = config.with_found(&known.list(&config));
        // The name of a location selects all repositories under its prefixes.
        let is_location = |repo: &String| config.split_name(repo).1.is_none();
        let mut context = self.clone();
        if self.repos.first().is_some_and(is_location) {
            context.repos = Setting::without_value();
        }
        context.config = self.config.with_settings(config);
        context
    }

    /// The repositories of the selected clusters, or else all of the config file.
    pub(super) fn list_candidates(&self, config: &Settings) -> Vec<String> {
        let named = self.clusters.all();
        let mut clusters: Vec<_> = config.clusters.iter().collect();
        clusters.retain(|cluster| named.is_empty() || named.contains(&cluster.name.to_string()));
        let is_used = |name: &String| clusters.iter().any(|used| used.repositories.contains(name));
        // The search of an admin host has failed there, so it may have any cluster.
        let is_unsearched = |name: &String| {
            config.is_watching()
                && !config.clusters.iter().any(|any| any.repositories.contains(name))
        };
        let all = config.repositories.iter().map(|section| section.name.clone());
        all.filter(|name| clusters.is_empty() || is_used(name) || is_unsearched(name)).collect()
    }

    /// Whether all candidates have the same cluster. On an admin host, a name does not show that.
    fn has_one_cluster(&self, config: &Settings) -> bool {
        let name = self.cluster_name().ok().filter(|_| self.clusters.all().len() <= 1);
        !config.is_watching() && name.is_some_and(|name| config.cluster(&name).is_some())
    }

    /// Returns the candidate that has the point or the most data, and says which that is. `None` if
    /// the candidates need not have the same cluster.
    pub(super) fn choose_repository(
        &self,
        config: &Settings,
        at: &RestorePoint,
        except: Option<&str>,
    ) -> Result<Option<String>, Failure> {
        let mut candidates = self.list_candidates(config);
        candidates.retain(|name| Some(name.as_str()) != except);
        if candidates.len() <= 1 || !self.has_one_cluster(config) {
            return Ok(candidates.pop().filter(|_| candidates.is_empty()));
        }
        let mut chosen = self.chosen_site.lock().unwrap_or_else(PoisonError::into_inner);
        let cluster = self.cluster_name()?;
        if let Some(site) = chosen.as_ref().filter(|site| site.cluster == cluster && site.at == *at)
        {
            return Ok(Some(site.name.clone()));
        }
        let mut elsewhere = find_elsewhere(self);
        elsewhere.repositories.retain(|(name, _)| candidates.contains(name));
        let mut choice = runtime::block_on_nested(async || elsewhere.choose_repository(at).await);
        refuse_conflict(&choice, "--repo NAME")?;
        for name in &candidates {
            if elsewhere.repositories.iter().all(|(opened, _)| opened != name) {
                choice.skipped.push((name.clone(), "its settings cannot be used".to_owned()));
            }
        }
        for (name, reason) in &choice.skipped {
            stderr_line!("note: cannot read repository {name}: {reason}");
        }
        let name = choice.name.unwrap_or_else(|| candidates[0].clone());
        stderr_line!("using repository {name}; select another with --repo");
        let other = candidates.into_iter().find(|other| *other != name);
        *chosen = Some(ChosenSite { cluster, at: at.clone(), name: name.clone(), other });
        Ok(Some(name))
    }

    /// After damage in the chosen repository, another may have the same data intact.
    pub(crate) fn suggest_other_site(&self, mut failure: Failure) -> Failure {
        let chosen = self.chosen_site.lock().unwrap_or_else(PoisonError::into_inner);
        let other = chosen.as_ref().and_then(|site| site.other.as_ref());
        if let Some(other) = other.filter(|_| failure.exit == Exit::Damaged) {
            let otherwise = failure.help.map(|help| format!("; otherwise, {help}"));
            let otherwise = otherwise.unwrap_or_default();
            failure.help = Some(format!("first repeat the command with --repo {other}{otherwise}"));
        }
        failure
    }

    /// Runs a command in each repository of the selected clusters, unless one is named.
    pub(crate) fn in_each_repository(
        &self,
        run: impl Fn(&Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        match self.config.settings()?.filter(|_| self.repos.first().is_none()) {
            Some(config) => self.run_in(&self.list_candidates(config), run),
            None => run(self),
        }
    }

    /// The same for a command that changes one cluster.
    pub(crate) fn in_each_repository_of_cluster(
        &self,
        run: impl Fn(&Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.run_in(&self.list_repositories_of_cluster()?, run)
    }

    /// The repositories of the selected cluster. It is empty if one is named, or if there is no
    /// such cluster in the config file.
    pub(crate) fn list_repositories_of_cluster(&self) -> Result<Vec<String>, Failure> {
        let config = self.config.settings()?.filter(|config| self.has_one_cluster(config));
        let config = config.filter(|_| self.repos.first().is_none());
        Ok(config.map(|config| self.list_candidates(config)).unwrap_or_default())
    }

    /// The same for a command that changes its history.
    pub(crate) fn in_each_history(
        &self,
        run: impl Fn(&Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut names = self.list_repositories_of_cluster()?;
        let name = self.cluster_name().ok();
        let cluster =
            self.config.settings()?.zip(name).and_then(|(config, name)| config.cluster(&name));
        if let Some(cluster) = cluster.filter(|cluster| cluster.history.is_some()) {
            names.retain(|name| cluster.history_repositories().contains(name));
        }
        self.run_in(&names, run)
    }

    /// A failure in one repository does not stop the others. Without names, it runs once.
    pub(crate) fn run_in(
        &self,
        repositories: &[String],
        run: impl Fn(&Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        match repositories {
            [] => return run(self),
            [only] => return run(&self.with_repo(Some(only.clone()))),
            _ => {}
        }
        let mut failed = Vec::new();
        for name in repositories {
            info_line!("repository {name}:");
            let result = run(&self.with_repo(Some(name.clone())));
            audit_trail::finish(&result);
            match result {
                Ok(()) => {}
                Err(failure) if failure.exit == Exit::Interrupted => return Err(failure),
                Err(failure) => {
                    failure.print();
                    failed.push((name.as_str(), failure.exit));
                }
            }
        }
        let exits = failed.iter().map(|(_, exit)| *exit);
        let Some(exit) = exits.min_by_key(|exit| *exit != Exit::Damaged) else { return Ok(()) };
        let names: Vec<_> = failed.iter().map(|(name, _)| *name).collect();
        let count = repositories.len();
        Err(Failure::new(
            exit,
            format!(
                "the command failed in {} of {count} repositories: {}",
                names.len(),
                names.join(", ")
            ),
            "correct the errors above, and repeat it there with --repo NAME",
        ))
    }
}
