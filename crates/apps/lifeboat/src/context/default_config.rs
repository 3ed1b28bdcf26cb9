//! The host's default config file, and the service's environment file next to it.
//!
//! Whether a command falls back to the file is decided once, from its whole command line and before
//! it starts, because applying the environment file restarts the process.

use crate::{
    backups::setting,
    report::{Exit, Failure},
};
use clap::ArgMatches;
use hosts::spec::ClusterSpec;
use settings::{DEFAULT_FILE, ENVIRONMENT_FILE, RepositorySettings, Settings};
use std::{
    collections::BTreeMap,
    env, fs, io,
    os::unix::{fs::MetadataExt, process::CommandExt},
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
};

/// Variables that would change what a command operates on.
const SELECTING_VARIABLES: [&str; 5] = [
    "LIFEBOAT_CLUSTER",
    "LIFEBOAT_CONFIG",
    "LIFEBOAT_DISCOVERY_SRV",
    "LIFEBOAT_ENDPOINTS",
    "LIFEBOAT_REPO",
];

static IS_FALLBACK: AtomicBool = AtomicBool::new(false);
static ARE_CREDENTIALS_UNREADABLE: AtomicBool = AtomicBool::new(false);

/// The default config file, if the running command falls back to it.
pub(crate) fn fallback() -> Option<PathBuf> {
    IS_FALLBACK.load(Ordering::Relaxed).then(|| DEFAULT_FILE.into())
}

/// Whether the command lacks the service's credentials because this user may not read them.
pub(crate) fn are_credentials_unreadable() -> bool {
    ARE_CREDENTIALS_UNREADABLE.load(Ordering::Relaxed)
}

/// Decides whether the command uses the default file. If it does, this may restart the process with
/// the service's variables.
pub(crate) fn select(commands: &clap::Command, matches: &ArgMatches) -> Result<(), Failure> {
    let Some(line) = CommandLine::of(commands, matches) else { return Ok(()) };
    let destination = line.destination_url();
    let variable = || setting(None, "LIFEBOAT_CONFIG").map(PathBuf::from);
    let is_default = match line.config_file().or_else(variable) {
        Some(file) => {
            file == Path::new(DEFAULT_FILE) && !line.names_other_source() && destination.is_none()
        }
        None => {
            // Set here, the variable is empty, which turns the fallback off.
            let is_fallback = env::var_os("LIFEBOAT_CONFIG").is_none()
                && !matches!(Path::new(DEFAULT_FILE).try_exists(), Ok(false))
                && !line.names_other_source();
            IS_FALLBACK.store(is_fallback, Ordering::Relaxed);
            is_fallback
        }
    };
    let has_own_store = destination.is_none() && line.names_configured_url();
    if !is_default && !has_own_store {
        return Ok(());
    }
    let error = match read_service_variables() {
        Ok(added) if added.is_empty() => return Ok(()),
        Ok(added) => {
            destination.map_or(Ok(()), |url| check_destination(&url, &added))?;
            restart_with(&added)
        }
        Err(error) => error,
    };
    warning!("cannot apply the variables in {ENVIRONMENT_FILE}: {error}");
    Ok(())
}

/// The arguments of a command that accepts `--config`. They are found by their ids, so each id that
/// is used here must mean the same in every such command.
struct CommandLine<'a> {
    command: &'a clap::Command,
    matches: &'a ArgMatches,
}

impl<'a> CommandLine<'a> {
    fn of(command: &'a clap::Command, matches: &'a ArgMatches) -> Option<Self> {
        match matches.subcommand() {
            // etcdctl's commands behave the same on every host.
            Some(("snapshot", _)) => None,
            // It takes no flag for the repository, but records the rollback there.
            Some(("rollback", matches)) => Some(Self { command, matches }),
            Some((name, matches)) => Self::of(command.find_subcommand(name)?, matches),
            None => Some(Self { command, matches }).filter(|line| line.accepts("config")),
        }
    }

    fn accepts(&self, id: &str) -> bool {
        self.command.get_arguments().any(|argument| argument.get_id() == id)
    }

    fn paths(&self, id: &str) -> Vec<PathBuf> {
        let values = self.matches.try_get_raw(id).ok().flatten();
        values.into_iter().flatten().map(PathBuf::from).collect()
    }

    fn path(&self, id: &str) -> Option<PathBuf> {
        self.paths(id).pop()
    }

    /// The value of `--config`, or the operand of `config check`.
    fn config_file(&self) -> Option<PathBuf> {
        self.path("config").or_else(|| self.path("config_file"))
    }

    /// The destination of `copy`, if it is specified as the URL of a bucket.
    fn destination_url(&self) -> Option<String> {
        let url = self.path("to")?.into_os_string().into_string().ok()?;
        (!stores::credential_variables(&url).is_empty()).then_some(url)
    }

    fn repos(&self) -> Vec<PathBuf> {
        let mut repos = [self.paths("repo"), self.paths("repos")].concat();
        if repos.is_empty() && (self.accepts("repo") || self.accepts("repos")) {
            repos.extend(setting(None, "LIFEBOAT_REPO").map(PathBuf::from));
        }
        repos
    }

    /// Whether every repository that the command names is the URL of one in the default file.
    fn names_configured_url(&self) -> bool {
        let repos = [self.repos(), self.paths("backup"), self.paths("source")].concat();
        let is_configured = |url: &PathBuf| url.to_str().and_then(find_by_url).is_some();
        !repos.is_empty() && repos.iter().all(is_configured)
    }

    /// Whether the command names a repository or a backup other than by its name in the default
    /// file.
    fn names_other_source(&self) -> bool {
        let repos = self.repos();
        if !repos.is_empty() {
            return !repos.iter().all(|repo| is_default_repository(repo));
        }
        let reads_local_log = self.command.get_name() == "log"
            && self.path("member_dir").is_some_and(|source| source.exists());
        // A pipe can be read only once, so it is left to the command.
        let names_backup = |file: PathBuf| {
            let spec = file.is_file().then(|| ClusterSpec::load(&file).ok()).flatten();
            let backup = spec.and_then(|spec| spec.backup);
            backup.is_some_and(|backup| backup.repo.is_some() || backup.file.is_some())
        };
        self.path("source").or_else(|| self.path("backup")).is_some()
            || reads_local_log
            || (self.path("config").is_none() && self.path("spec").is_some_and(names_backup))
    }
}

/// The default file, for a command that does not fall back to it. `LIFEBOAT_CONFIG` turns it off.
pub(crate) fn load() -> Option<Settings> {
    env::var_os("LIFEBOAT_CONFIG").is_none().then(|| Settings::load(DEFAULT_FILE.as_ref()).ok())?
}

/// The default file's repository at this location.
pub(crate) fn find_by_url(url: &str) -> Option<RepositorySettings> {
    load()?.repositories.into_iter().find(|repository| is_at(repository, url))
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
fn is_default_repository(repo: &Path) -> bool {
    let name = repo.to_str().filter(|name| !name.contains('/') && !repo.is_dir());
    name.is_some_and(|name| {
        Settings::load(Path::new(DEFAULT_FILE)).is_ok_and(|file| file.repository(name).is_some())
    })
}

/// Returns the service's variables that this process lacks. There are none after the restart.
fn read_service_variables() -> io::Result<BTreeMap<String, String>> {
    let is_set = |name: &str| env::var_os(name).is_some_and(|value| !value.is_empty());
    // The caller's credentials for a provider replace all of the service's. The region and the
    // endpoint still apply, because they locate the configured repository.
    let providers = stores::identity_variables().into_iter();
    let replaced: Vec<_> =
        providers.filter(|names| names.iter().copied().any(is_set)).flatten().collect();
    let text = match userfile::read_text(Path::new(ENVIRONMENT_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            ARE_CREDENTIALS_UNREADABLE.store(replaced.is_empty(), Ordering::Relaxed);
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
    if let Some(name) = stores::redirecting_variables(url).iter().copied().find(is_added) {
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

    fn may_use_default(line: &str) -> bool {
        let commands = Cli::build_commands();
        let words = ["lifeboat"].into_iter().chain(line.split_whitespace());
        let matches = commands.clone().try_get_matches_from(words).expect(line);
        CommandLine::of(&commands, &matches)
            .is_some_and(|line| line.config_file().is_none() && !line.names_other_source())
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
            assert!(may_use_default(&line), "{line}");
            assert!(
                !may_use_default(&format!("{command} --config other.yaml {operands}")),
                "{line}"
            );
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
            assert!(!may_use_default(line), "{line}");
        }
    }
}
