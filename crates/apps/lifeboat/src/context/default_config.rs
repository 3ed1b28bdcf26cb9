//! The host's default config file, and the service's environment file next to it.
//!
//! Whether a command falls back to the file is decided once, from its whole command line and before
//! it starts, because applying the environment file restarts the process.

use super::{CommandLine, Config, Setting, Variables, config::Origin};
use crate::report::{Exit, Failure};
use hosts::spec::ClusterSpec;
use settings::{DEFAULT_FILE, ENVIRONMENT_FILE, RepositorySettings};
use std::{
    collections::BTreeMap,
    env, fs, io,
    os::unix::{fs::MetadataExt, process::CommandExt},
    path::{Path, PathBuf},
    process::Command,
};

/// Variables that would change what a command operates on.
const SELECTING_VARIABLES: [&str; 5] = [
    "LIFEBOAT_CLUSTER",
    "LIFEBOAT_CONFIG",
    "LIFEBOAT_DISCOVERY_SRV",
    "LIFEBOAT_ENDPOINTS",
    "LIFEBOAT_REPO",
];

/// Selects the command's config file. If that is the default file, or a repository of it is used,
/// this may restart the process with the service's variables.
pub(super) fn select(
    line: &CommandLine<'_>,
    variables: &Variables,
    repos: &Setting<String>,
) -> Result<Config, Failure> {
    let mut config = Config::new(!variables.is_defined("LIFEBOAT_CONFIG"));
    // `config check` also takes the file as its operand.
    if let Some(file) = line.path_of("config_file").or(line.paths("config").pop()) {
        config.select(&file, Origin::Flag);
    } else if let Some(file) = variables.path("LIFEBOAT_CONFIG") {
        config.select(&file, Origin::Variable);
    }
    if !may_use_default(line) {
        return Ok(config);
    }
    let repos = if line.accepts("repo") { repos.all() } else { &[] };
    let destination = find_destination_url(line);
    let uses_default = match config.file() {
        Some(file) => file == Path::new(DEFAULT_FILE) && destination.is_none(),
        None => {
            config.may_use_default() && !matches!(Path::new(DEFAULT_FILE).try_exists(), Ok(false))
        }
    };
    let uses_default = uses_default && !names_other_source(line, repos, &config);
    if uses_default && config.file().is_none() {
        config.select(DEFAULT_FILE.as_ref(), Origin::Fallback);
    }
    // The host's repositories are searched for a backup with the name of that path.
    let searches_default = config.file().is_none()
        && repos.is_empty()
        && crate::operand::find_bare_path(line).is_some()
        && config.host_settings().is_some();
    let has_own_store = destination.is_none() && names_configured_url(line, repos, &config);
    if uses_default || searches_default || has_own_store {
        apply_service_variables(&mut config, variables, destination.as_deref())?;
    }
    Ok(config)
}

fn may_use_default(line: &CommandLine<'_>) -> bool {
    // etcdctl's commands behave the same on every host. A rollback takes no flag for the
    // repository, but is recorded there.
    !line.path.starts_with("snapshot ") && line.accepts("config") || line.path == "recover rollback"
}

/// The destination of `copy`, if it is specified as the URL of a bucket.
fn find_destination_url(line: &CommandLine<'_>) -> Option<String> {
    line.texts("to").pop().filter(|url| !stores::credential_variables(url).is_empty())
}

/// Whether every repository that the command names is the URL of one in the default file.
fn names_configured_url(line: &CommandLine<'_>, repos: &[String], config: &Config) -> bool {
    let sources = line.values_of("backup").chain(line.values_of("source"));
    let mut urls = repos.to_vec();
    urls.extend(sources.map(|url| url.to_string_lossy().into_owned()));
    !urls.is_empty() && urls.iter().all(|url| config.find_host_repository(url).is_some())
}

/// Whether the command names a repository or a backup other than by its name in the default file.
fn names_other_source(line: &CommandLine<'_>, repos: &[String], config: &Config) -> bool {
    if !repos.is_empty() {
        return !repos.iter().all(|repo| is_default_repository(repo, config));
    }
    let reads_local_log =
        line.path == "log" && line.path_of("member_dir").is_some_and(|source| source.exists());
    // A pipe can be read only once, so it is left to the command.
    let names_backup = |file: PathBuf| {
        let spec = file.is_file().then(|| ClusterSpec::load(&file).ok()).flatten();
        let backup = spec.and_then(|spec| spec.backup);
        backup.is_some_and(|backup| backup.repo.is_some() || backup.file.is_some())
    };
    line.path_of("source").or_else(|| line.path_of("backup")).is_some()
        || reads_local_log
        || (!config.has_flag() && line.path_of("spec").is_some_and(names_backup))
}

/// The options must be equal too, or the credentials could reach another server.
pub(crate) fn is_at(repository: &RepositorySettings, url: &str) -> bool {
    let locate = |url, options| {
        let (base, options) = settings::split_store_url(url, options);
        let path = base.strip_prefix("file://").unwrap_or(base);
        (fs::canonicalize(path).unwrap_or_else(|_| path.into()), options)
    };
    let none = BTreeMap::new();
    url == repository.url || locate(url, &none) == locate(&repository.url, &repository.options)
}

/// Whether `--repo` is a name in the default file. An existing directory takes precedence.
fn is_default_repository(repo: &str, config: &Config) -> bool {
    !repo.contains('/')
        && !Path::new(repo).is_dir()
        && config.default_settings().is_ok_and(|file| file.repository(repo).is_some())
}

/// Restarts the process if it lacks any of the service's variables.
fn apply_service_variables(
    config: &mut Config,
    variables: &Variables,
    destination: Option<&str>,
) -> Result<(), Failure> {
    let error = match read_service_variables(config, variables) {
        Ok(added) if added.is_empty() => return Ok(()),
        Ok(added) => {
            destination.map_or(Ok(()), |url| check_destination(url, &added))?;
            restart_with(&added)
        }
        Err(error) => error,
    };
    warning!("cannot apply the variables in {ENVIRONMENT_FILE}: {error}");
    Ok(())
}

/// Returns the service's variables that this process lacks. There are none after the restart.
fn read_service_variables(
    config: &mut Config,
    variables: &Variables,
) -> io::Result<BTreeMap<String, String>> {
    let is_set = |name: &str| variables.get(name).is_some();
    // The caller's credentials for a provider replace all of the service's. The region and the
    // endpoint still apply, because they locate the configured repository.
    let providers = stores::identity_variables().into_iter();
    let replaced: Vec<_> =
        providers.filter(|names| names.iter().copied().any(is_set)).flatten().collect();
    let text = match userfile::read_text(Path::new(ENVIRONMENT_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            config.are_credentials_unreadable = replaced.is_empty();
            return Ok(BTreeMap::new());
        }
        text => text?,
    };
    let mut added: BTreeMap<_, _> =
        etcd_launch::parse_environment_file(&text).into_iter().collect();
    added.retain(|name, value| {
        let is_excluded =
            SELECTING_VARIABLES.contains(&name.as_str()) || replaced.contains(&name.as_str());
        !(is_excluded || value.is_empty() || is_set(name))
    });
    if added.is_empty() {
        return Ok(added);
    }
    // Variables such as LD_PRELOAD would give the file's author the caller's privileges.
    let file = fs::metadata(ENVIRONMENT_FILE)?;
    let is_trusted = [0, rustix::process::geteuid().as_raw()].contains(&file.uid());
    if !is_trusted || file.mode() & 0o022 != 0 {
        return Err(io::Error::other("other users can write to it; give it to root, mode 0600"));
    }
    Ok(added)
}

/// Variables apply to every store of the process, so they also reach the destination of `copy`.
fn check_destination(url: &str, added: &BTreeMap<String, String>) -> Result<(), Failure> {
    let is_added = |name: &&str| added.contains_key(*name);
    if let Some(name) = stores::find_redirecting_variable(url, added) {
        return Err(Failure::new(
            Exit::Usage,
            format!("{name} in {ENVIRONMENT_FILE} would also apply to the destination of --to"),
            "specify the destination's server in its URL, as in \
             's3://BUCKET/PREFIX?endpoint=https://s3.eu-west-1.amazonaws.com&region=eu-west-1'",
        ));
    }
    let names: Vec<_> = stores::credential_variables(url).into_iter().filter(is_added).collect();
    if !names.is_empty() {
        let names = names.join(", ");
        stderr_line!("note: the destination also uses {names} from {ENVIRONMENT_FILE}");
    }
    Ok(())
}

/// Restarts the process with more variables, as setting them in place is unsafe.
fn restart_with(added: &BTreeMap<String, String>) -> io::Error {
    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_default();
    match env::current_exe() {
        Ok(program) => Command::new(program).arg0(name).args(arguments).envs(added).exec(),
        Err(error) => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;

    /// Every command that takes a repository or a config file, with all of its operands.
    const COMMANDS: &[(&str, &str)] = &[
        ("backup", "--from-file in.db"),
        ("list", ""),
        ("show", "latest"),
        ("verify", "latest"),
        ("drill", ""),
        ("doctor", "data"),
        ("undelete", "namespace/shop"),
        ("undo", ""),
        ("restore", "--data-dir out"),
        ("history capture", ""),
        ("history status", ""),
        ("history mark", "name"),
        ("history fill", "data"),
        ("history base", ""),
        ("repair", "data"),
        ("log", "history /prefix"),
        ("inspect ls", "pods"),
        ("inspect get", "pod name"),
        ("inspect versions", "pod/name"),
        ("inspect deleted", "pods"),
        ("inspect size", "pods"),
        ("inspect dump", ""),
        ("inspect serve", ""),
        ("kubectl", "get pods"),
        ("diff", "pods --against live"),
        ("export", "out.tar.gz --format k0s"),
        ("prune", ""),
        ("confirm", ""),
        ("keep", "latest --as pin"),
        ("copy", "latest --to ./copied"),
        ("rekey", "latest"),
        ("recover plan", "prod.yaml"),
        ("recover run", "prod.yaml"),
        ("recover replace", ""),
        ("status", ""),
        ("console", ""),
        ("serve", ""),
        ("config check", ""),
    ];

    fn falls_back(line: &str) -> bool {
        let commands = Cli::build_commands();
        let words = ["lifeboat"].into_iter().chain(line.split_whitespace());
        let matches = commands.clone().try_get_matches_from(words).expect(line);
        let line = CommandLine::of(&commands, &matches);
        let names_config = line.path_of("config").or(line.path_of("config_file")).is_some();
        may_use_default(&line)
            && !names_config
            && !names_other_source(&line, &line.texts("repo"), &Config::new(true))
    }

    fn list_commands_with_repository(command: &clap::Command, path: &str) -> Vec<String> {
        let visible = command.get_subcommands().filter(|below| !below.is_hide_set());
        let below = visible.flat_map(|below| {
            list_commands_with_repository(below, format!("{path} {}", below.get_name()).trim())
        });
        let mut flags = command.get_arguments().filter_map(clap::Arg::get_long);
        let has_repository = flags.any(|flag| ["repo", "config"].contains(&flag));
        below.chain(has_repository.then(|| path.to_owned())).collect()
    }

    #[test]
    fn every_command_with_a_repository_uses_the_default_file() {
        for (command, operands) in COMMANDS {
            let line = format!("{command} {operands}");
            assert!(falls_back(&line), "{line}");
            assert!(!falls_back(&format!("{command} --config other.yaml {operands}")), "{line}");
        }
        // `init` writes the file, and etcdctl's commands behave the same on every host.
        for command in list_commands_with_repository(&Cli::build_commands(), "") {
            let is_exempt = command == "init" || command.starts_with("snapshot ");
            let is_listed = COMMANDS.iter().any(|(listed, _)| *listed == command);
            assert!(is_exempt || is_listed, "{command}");
        }
    }

    #[test]
    fn a_command_that_names_another_source_does_not() {
        for line in [
            "export out.db --repo ./other",
            "export out.db --from in.db",
            "restore in.db --data-dir out",
            "prune --repo s3://other",
            "backup --repo ./other",
            "log .",
            "recover plan prod.yaml --backup in.db",
            "config check other.yaml",
            "snapshot save out.db",
        ] {
            assert!(!falls_back(line), "{line}");
        }
    }
}
