//! Finds the other places that may have later data than a source.

use crate::context::CommandContext;
use repository::ClusterName;
use settings::{RepositoryAccess, Settings};
use source::Elsewhere;

use stores::{Store, WhileWaiting};

/// The spools on this machine, and the cluster's repositories in the config file.
pub(crate) fn find_elsewhere(context: &CommandContext) -> Elsewhere {
    // A command that needs the file reports its errors when it opens the repository.
    let config = context.config.usable_settings();
    let cluster = context.cluster_name().ok();
    let mut spool_dirs = vec![settings::spool_folder(None), std::env::temp_dir()];
    spool_dirs.extend(config.and_then(|config| config.spool.clone()));
    spool_dirs.dedup();
    let configured = config.zip(cluster.as_ref());
    let named = context.repos.first().map_or("", String::as_str);
    let repositories = configured.map(|(config, name)| open_repositories(config, name, named));
    Elsewhere { spool_dirs, repositories: repositories.unwrap_or_default(), cluster }
}

/// Adds the repository that the command line names, for a source that is not a repository.
pub(super) fn add_named_repository(context: &CommandContext, elsewhere: &mut Elsewhere) {
    if context.repos.first().is_some()
        && let Ok(place) = context.repository()
        && elsewhere.repositories.iter().all(|(_, known)| known.url() != place.store.url())
    {
        elsewhere.repositories.push((place.name, place.store));
    }
}

fn open_repositories(
    config: &Settings,
    cluster: &ClusterName,
    named: &str,
) -> Vec<(String, Store)> {
    let names = config.cluster(cluster).into_iter().flat_map(|cluster| &cluster.repositories);
    // Under another prefix, the same name is another cluster.
    let names = names.filter(|name| config.split_name(name).1 == config.split_name(named).1);
    let open = |name: &String| {
        let settings = config.repository(name)?;
        let access = RepositoryAccess::open_without_identities(settings, WhileWaiting::default());
        Some((name.clone(), access.ok()?.store))
    };
    names.filter_map(open).collect()
}
