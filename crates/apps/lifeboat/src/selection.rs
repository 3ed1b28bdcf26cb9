//! What the running command has selected, for the commands that it suggests.

use crate::context::{CommandLine, Variables};
use advice::Selection;
use clap::{Args, parser::ValueSource};
use std::{ffi::OsStr, path::Path, sync::OnceLock};

/// The flags as they were given, and what they select together with the variables.
static RECORDED: OnceLock<(Selection, Selection)> = OnceLock::new();

/// The scheme of a repository that a BackupStore describes.
pub(crate) const BACKUP_STORE_SCHEME: &str = "k8s://";

/// The command's `--kubeconfig` and `--context`, as the query of such a URL.
static KUBERNETES_QUERY: OnceLock<String> = OnceLock::new();

/// Records the parsed command line.
pub(crate) fn record(line: &CommandLine<'_>, variables: &Variables) {
    RECORDED.get_or_init(|| read(line, variables));
}

fn read(line: &CommandLine<'_>, variables: &Variables) -> (Selection, Selection) {
    let CommandLine { command, matches, .. } = line;
    let values = |id: &str| line.values_of(id);
    let without_secrets = |id: &str| {
        Vec::from_iter(values(id).map(|value| match value.to_str() {
            Some(user) if id == "user" => user.split(':').next().unwrap_or_default().into(),
            Some(text) => remove_credentials(text).into_bytes(),
            None => value.as_encoded_bytes().to_vec(),
        }))
    };
    let mut given = Selection::default();
    for argument in command.get_arguments() {
        let id = argument.get_id().as_str();
        given = match (id, argument.get_long()) {
            _ if matches.value_source(id) != Some(ValueSource::CommandLine) => given,
            ("spec", _) if values(id).any(|file| recover::is_snapshot_file(Path::new(file))) => {
                given.with("backup", without_secrets(id))
            }
            ("spec", _) => given.with(Selection::CLUSTER_FILE, without_secrets(id)),
            ("member_dir", _) => given.with(Selection::DATA_DIR, without_secrets(id)),
            ("password", _) | (_, None) => given,
            (_, Some(long)) if !argument.get_action().takes_values() => given.with_switch(long),
            (_, Some(long)) => given.with(long, without_secrets(id)),
        };
    }
    let mut selected = given.clone();
    if values("backup").any(|it| !Path::new(it).is_file()) && given.get("backup").is_some() {
        selected = selected.with("repo", without_secrets("backup")).with("backup", None::<&str>);
    }
    // Most commands take only one of these.
    for (name, placeholder) in [("repo", "URL"), ("cluster", "NAME")] {
        if values(name).count() > 1 || name == "repo" && values("backup").count() > 1 {
            selected = selected.with(name, [placeholder]);
        }
    }
    // A variable may be set for this command alone, and sudo drops it.
    let mut implied = Selection::default().with("cluster", without_secrets("backup_cluster"));
    let has_file = ["backup", "from"].iter().any(|name| selected.get(name).is_some());
    for name in ["config", "repo", "cluster", "identity", "passphrase-file"] {
        let value = variables.text(&format!("LIFEBOAT_{}", name.to_uppercase().replace('-', "_")));
        let value = value.filter(|_| name != "repo" || !has_file).map(|it| remove_credentials(&it));
        implied = implied.or(&Selection::default().with(name, value));
    }
    // In a command without `--context`, `--kubeconfig` is an output file.
    if line.accepts("context") {
        let options = ["kubeconfig", "context"].into_iter().flat_map(|id| {
            values(id).map(move |value| format!("{id}={}", value.to_string_lossy()))
        });
        KUBERNETES_QUERY.get_or_init(|| Vec::from_iter(options).join("&"));
        // Most suggested commands lack these flags, so the URL must select the cluster.
        let repo = values("repo").next().or(variables.get("LIFEBOAT_REPO").map(AsRef::as_ref));
        let repo = repo.map(OsStr::to_string_lossy);
        if let Some(url) = repo.filter(|url| url.starts_with(BACKUP_STORE_SCHEME) && !has_file) {
            selected = selected.with("repo", [remove_credentials(&qualify_backup_store(&url))]);
        }
    }
    (given, selected.or(&implied))
}

/// Adds the command's Kubernetes cluster to the URL of a BackupStore, unless that selects its own.
pub(crate) fn qualify_backup_store(url: &str) -> String {
    let mut options = url.split(['?', '&']).skip(1);
    let has_cluster =
        options.any(|option| option.starts_with("kubeconfig=") || option.starts_with("context="));
    let separator = if url.contains('?') { '&' } else { '?' };
    match KUBERNETES_QUERY.get() {
        Some(query) if !query.is_empty() && !has_cluster => format!("{url}{separator}{query}"),
        _ => url.to_owned(),
    }
}

/// The repository, cluster and key of the running command.
pub(crate) fn selection() -> Selection {
    RECORDED.get().map(|(_, selected)| selected.clone()).unwrap_or_default()
}

/// Renders the commands of a hint for that selection.
pub(crate) fn suggest(hint: &'static str) -> String {
    selection().complete(hint, &[])
}

/// Returns the wanted flags of `A` that this command was given, each after a space, for a command
/// that repeats it. Passwords are omitted.
pub(crate) fn repeat_flags<A: Args>(is_wanted: impl Fn(&str) -> bool) -> String {
    let flags = A::augment_args(clap::Command::new("flags"));
    let names = flags.get_arguments().filter_map(clap::Arg::get_long).filter(|it| is_wanted(it));
    names.filter_map(|name| Some(RECORDED.get()?.0.repeat(name))).collect()
}

/// Removes `USER:PASSWORD@` from a URL and from those in its query. The query itself is kept: it
/// selects the server, and none of its options is a secret.
pub(crate) fn remove_credentials(text: &str) -> String {
    let mut parts = text.split("://");
    let scheme = parts.next();
    let addresses = parts.map(|rest| {
        let authority = rest.split(['/', '?']).next().unwrap_or_default();
        &rest[authority.rfind('@').map_or(0, |at| at + 1)..]
    });
    scheme.into_iter().chain(addresses).collect::<Vec<_>>().join("://")
}

#[cfg(test)]
mod tests;
