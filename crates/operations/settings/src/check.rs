//! What is wrong with settings that can be read: all of it, at once.

use crate::{
    ClusterSettings, ConsoleSettings, HashMismatch, Hook, HttpSettings, RepositorySettings,
    Settings, VerifySettings, access::CREDENTIAL_NAMES, in_settings, parse_log_filter,
};
use advice::Explain;
use etcd_live::{Endpoint, one_line};
use rustix::fs::{Access, AtFlags, CWD, accessat};
use std::{
    collections::BTreeSet,
    env, fmt, io,
    path::{Path, PathBuf},
};
use stores::{Store, StoreOptions};
use userfile::{
    Secret, name_of,
    pem::{PemError, read_certificates, read_private_key},
};

/// Something wrong, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The setting, as `clusters.prod.schedule`.
    pub at: String,
    /// What is wrong with it, and what would be right.
    pub what: String,
    /// Its line in the file, if the settings come from one.
    pub line: Option<u64>,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.at, self.what)?;
        self.line.map_or(Ok(()), |line| write!(f, " (line {line})"))
    }
}

/// Which of the files that a config file names must be usable. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequiredFiles {
    /// Only the text is validated.
    None,
    /// Those without which the daemon cannot work: certificates, credentials and the spool.
    Daemon,
    /// Also included paths, identities and the files of hooks.
    All,
}

impl Settings {
    /// Finds everything that is wrong. Reads the files that the settings name, but contacts no store and no cluster.
    pub fn check(&self) -> Vec<Problem> {
        self.find_problems(RequiredFiles::All)
    }

    /// Validates the text, and the required files among those that it names.
    pub fn find_problems(&self, required: RequiredFiles) -> Vec<Problem> {
        let mut problems = Problems(Vec::new());
        problems.check_general(self);
        for cluster in &self.clusters {
            problems.check_cluster(self, cluster);
        }
        if let Some(defaults) = self.defaults.as_ref().filter(|_| self.is_watching()) {
            problems.check_admin_host(self, defaults);
        }
        for repository in &self.repositories {
            problems.check_repository(repository);
        }
        problems.check_http(&self.http);
        if let Some(console) = &self.console {
            problems.check_console(console, &self.http);
        }
        for (index, hook) in self.hooks.iter().enumerate() {
            problems.check_hook(&format!("hooks[{index}]"), hook);
        }
        if required >= RequiredFiles::Daemon {
            problems.check_daemon_files(self);
        }
        if required == RequiredFiles::All {
            problems.check_other_files(self);
        }
        self.inheritance.attribute(problems.0)
    }
}

/// What was found so far.
struct Problems(Vec<Problem>);

impl Problems {
    fn add(&mut self, at: impl fmt::Display, what: impl fmt::Display) {
        self.0.push(Problem { at: at.to_string(), what: what.to_string(), line: None });
    }

    fn require(&mut self, right: bool, at: impl fmt::Display, what: impl fmt::Display) {
        if !right {
            self.add(at, what);
        }
    }

    fn check_general(&mut self, settings: &Settings) {
        if !settings.is_watching() {
            self.require(!settings.clusters.is_empty(), "clusters", "must not be empty");
            self.require(
                settings.ignore.is_empty(),
                "ignore",
                "requires a file without `clusters`",
            );
        }
        self.require(!settings.repositories.is_empty(), "repositories", "must not be empty");
        self.require(settings.parallel_backups > 0, "parallel-backups", "must be at least 1");
        self.require(settings.retries.attempts > 0, "retries.attempts", "must be at least 1");
        let names = settings.clusters.iter().map(|cluster| cluster.name.as_str());
        self.check_unique("clusters", names);
        let names = settings.repositories.iter().map(|repository| repository.name.as_str());
        self.check_unique("repositories", names);
        if let Err(error) = parse_log_filter(&settings.log.level) {
            self.add("log.level", error);
        }
    }

    fn check_admin_host(&mut self, settings: &Settings, defaults: &ClusterSettings) {
        if let Some(Err(error)) = defaults.verify.as_ref().map(VerifySettings::schedule) {
            self.add("defaults.verify", one_line(&error));
        }
        self.check_drill("defaults.drill", defaults);
        let mut policies =
            Vec::from_iter(defaults.retention.iter().map(|own| ("defaults".to_owned(), own)));
        for RepositorySettings { name, retention, .. } in &settings.repositories {
            let at = format!("repositories.{name}");
            self.require(!name.contains('/'), &at, "the name must not contain `/`");
            policies.push((at, retention));
        }
        let what = "would let one host's flood of backups push out older ones; on an admin host, \
                    use keep-within";
        for (at, policy) in policies.into_iter().filter(|_| defaults.prune) {
            self.require(policy.keep_last == 0, format_args!("{at}.retention.keep-last"), what);
            let has_no_limit = policy.max_total_size.is_none();
            self.require(has_no_limit, format_args!("{at}.retention.max-total-size"), what);
        }
    }

    fn check_daemon_files(&mut self, settings: &Settings) {
        if let Some(spool) = &settings.spool {
            self.require(
                spool.is_dir(),
                "spool",
                format_args!("{} is not a directory", name_of(spool)),
            );
        }
        for ClusterSettings { name, tls, password_file, .. } in &settings.clusters {
            let at = format!("clusters.{name}");
            self.check_pem(&format!("{at}.tls.ca"), tls.ca.as_ref(), read_certificates);
            self.check_pem(&format!("{at}.tls.cert"), tls.cert.as_ref(), read_certificates);
            self.check_pem(&format!("{at}.tls.key"), tls.key.as_ref(), read_private_key);
            self.check_secret(&format!("{at}.password-file"), password_file.as_ref());
        }
        for repository in &settings.repositories {
            let at = format!("repositories.{}", repository.name);
            self.check_store(&at, repository);
            for (name, file) in &repository.credential_files {
                self.check_secret(&format!("{at}.credential-files.{name}"), Some(file));
            }
        }
        if let Some(tls) = &settings.http.tls {
            self.check_pem("http.tls.cert", Some(&tls.cert), read_certificates);
            self.check_pem("http.tls.key", Some(&tls.key), read_private_key);
        }
        self.check_secret("http.token-file", settings.http.token_file.as_ref());
        let Some(console) = &settings.console else { return };
        if let Some(tls) = &console.tls {
            self.check_pem("console.tls.cert", Some(&tls.cert), read_certificates);
            self.check_pem("console.tls.key", Some(&tls.key), read_private_key);
        }
        self.check_secret("console.token-file", console.token_file.as_ref());
    }

    fn check_other_files(&mut self, settings: &Settings) {
        if let Some(defaults) = settings.defaults.as_ref().filter(|_| settings.is_watching()) {
            self.check_monitoring_files("defaults", defaults);
        }
        for cluster in &settings.clusters {
            if let Some(dir) = cluster.defragment.as_ref().and_then(|it| it.data_dir.as_ref()) {
                let at = format!("clusters.{}.defragment.data-dir", cluster.name);
                self.require(dir.is_dir(), at, format_args!("{} is not a directory", name_of(dir)));
            }
            if let Some(volume) = &cluster.volume_snapshot {
                for (name, line) in [("create", &volume.create), ("release", &volume.release)] {
                    let at = format!("clusters.{}.volume-snapshot.{name}", cluster.name);
                    line.iter().take(1).for_each(|program| self.check_program(&at, program));
                }
            }
            self.check_monitoring_files(&format!("clusters.{}", cluster.name), cluster);
            for path in &cluster.include {
                let at = format!("clusters.{}.include", cluster.name);
                match path.try_exists() {
                    Ok(true) => {}
                    Ok(false) => self.add(at, format_args!("{} does not exist", name_of(path))),
                    Err(error) => {
                        self.add(at, format_args!("cannot read {}: {error}", name_of(path)));
                    }
                }
            }
        }
        for RepositorySettings { name, identities, writer_keys, passphrase_file, .. } in
            &settings.repositories
        {
            let at = format!("repositories.{name}");
            for file in identities {
                self.check_readable(&format!("{at}.identities"), Some(file));
            }
            for file in writer_keys {
                self.check_readable(&format!("{at}.writer-keys"), Some(file));
            }
            self.check_secret(&format!("{at}.passphrase-file"), passphrase_file.as_ref());
        }
        for (index, hook) in settings.hooks.iter().enumerate() {
            let at = format!("hooks[{index}]");
            if let Some(program) = hook.command.first() {
                self.check_program(&format!("{at}.command"), program);
            }
            self.check_secret(&format!("{at}.webhook-file"), hook.webhook_file.as_ref());
            self.check_secret(&format!("{at}.bearer-file"), hook.bearer_file.as_ref());
        }
    }

    fn check_monitoring_files(&mut self, at: &str, cluster: &ClusterSettings) {
        self.check_secret(&format!("{at}.heartbeat-file"), cluster.heartbeat_file.as_ref());
        let Some(drill) = &cluster.drill else { return };
        // A best-effort drill searches the host if its binary is gone.
        let etcd = drill.etcd.clone().filter(|_| !drill.best_effort);
        for (name, file) in [("etcd", &etcd), ("kube-apiserver", &drill.kube_apiserver)] {
            if let Some(file) = file {
                self.check_binary(&format!("{at}.drill.{name}"), file);
            }
        }
        let file = drill.encryption_config.as_ref();
        self.check_readable(&format!("{at}.drill.encryption-config"), file);
    }

    fn check_unique<'a>(&mut self, at: &str, names: impl Iterator<Item = &'a str>) {
        let mut seen = BTreeSet::new();
        for name in names {
            self.require(seen.insert(name), at, format_args!("duplicate name {name:?}"));
        }
    }

    fn check_cluster(&mut self, settings: &Settings, cluster: &ClusterSettings) {
        let at = format!("clusters.{}", cluster.name);
        self.require(
            !cluster.endpoints.is_empty(),
            format_args!("{at}.endpoints"),
            "must not be empty",
        );
        for endpoint in &cluster.endpoints {
            if let Err(error) = endpoint.parse::<Endpoint>() {
                self.add(format_args!("{at}.endpoints"), one_line(&error));
            }
        }
        self.require(
            !cluster.repositories.is_empty(),
            format_args!("{at}.repositories"),
            "must not be empty",
        );
        self.check_unique(
            &format!("{at}.repositories"),
            cluster.repositories.iter().map(String::as_str),
        );
        for name in &cluster.repositories {
            let known = settings.repository(name);
            let unknown = || format!("unknown repository {name:?}");
            self.require(known.is_some(), format_args!("{at}.repositories"), unknown());
            let open = known.is_some_and(|r| !r.is_encrypted())
                && (!cluster.include.is_empty() || cluster.discover_files == Some(true));
            self.require(!open || cluster.include_unencrypted, format_args!("{at}.include"), format_args!(
                "repository {name:?} has no recipients, so private keys in these files would be stored unencrypted: add recipients, or set include-unencrypted"
            ));
        }
        if let Err(error) = cluster.schedule.schedule() {
            self.add(format_args!("{at}.schedule"), one_line(&error));
        }
        if let Some(Err(error)) = cluster.verify.as_ref().map(VerifySettings::schedule) {
            self.add(format_args!("{at}.verify"), one_line(&error));
        }
        if let Some(defragment) = &cluster.defragment {
            if let Err(error) = defragment.schedule() {
                self.add(format_args!("{at}.defragment.schedule"), one_line(&error));
            }
            self.require(
                defragment.member.is_some() == defragment.data_dir.is_some(),
                format_args!("{at}.defragment.member"),
                "member and data-dir must be set together",
            );
        }
        self.check_connection(&at, cluster);
        self.check_volume_snapshot(&at, cluster);
        self.check_drill(&format!("{at}.drill"), cluster);
        self.check_history(&format!("{at}.history"), cluster);
    }

    fn check_volume_snapshot(&mut self, at: &str, cluster: &ClusterSettings) {
        let Some(volume) = &cluster.volume_snapshot else { return };
        self.require(
            cluster.hash_mismatch != HashMismatch::Fail,
            format_args!("{at}.hash-mismatch"),
            "cannot be `fail` with volume-snapshot, which does not compare the members",
        );
        let (empty, relative) = ("must not be empty", "must be an absolute path");
        for (name, is_valid, what) in [
            ("create", !volume.create.is_empty(), empty),
            ("release", !volume.release.is_empty(), empty),
            ("data-dir", volume.data_dir.is_absolute(), relative),
            ("wal-dir", volume.wal_dir.as_deref().is_none_or(Path::is_absolute), relative),
            ("timeout", !volume.timeout.0.is_zero(), "must be greater than 0"),
        ] {
            self.require(is_valid, format_args!("{at}.volume-snapshot.{name}"), what);
        }
    }

    fn check_drill(&mut self, at: &str, cluster: &ClusterSettings) {
        let Some(drill) = &cluster.drill else { return };
        if let Err(error) = drill.schedule() {
            self.add(format_args!("{at}.schedule"), one_line(&error));
        }
        for (name, is_set) in [
            ("encryption-config", drill.encryption_config.is_some()),
            ("etcd-prefix", drill.etcd_prefix.is_some()),
        ] {
            let is_used = !is_set || drill.kube_apiserver.is_some();
            self.require(is_used, format_args!("{at}.{name}"), "requires kube-apiserver");
        }
    }

    fn check_history(&mut self, at: &str, cluster: &ClusterSettings) {
        let Some(history) = &cluster.history else { return };
        if let Some(name) =
            history.repository.as_ref().filter(|name| !cluster.repositories.contains(name))
        {
            self.add(
                format_args!("{at}.repository"),
                format_args!("{name:?} is not one of the cluster's repositories"),
            );
        }
        if let Err(invalid) = history.to_capture_options().check() {
            self.add(
                format_args!("{at}.{}", invalid.name),
                format_args!("must be {}", invalid.range),
            );
        }
        self.require(
            history.wal_dir.is_none() || history.fill_from.is_some(),
            format_args!("{at}.wal-dir"),
            "requires fill-from",
        );
    }

    fn check_connection(&mut self, at: &str, cluster: &ClusterSettings) {
        let tls = &cluster.tls;
        self.require(
            tls.cert.is_some() == tls.key.is_some(),
            format_args!("{at}.tls"),
            "cert and key must be set together",
        );
        self.require(
            cluster.user.is_some() == cluster.password_file.is_some(),
            format_args!("{at}.user"),
            "user and password-file must be set together",
        );
    }

    fn check_repository(&mut self, repository: &RepositorySettings) {
        let at = format!("repositories.{}", repository.name);
        self.require(!repository.name.is_empty(), "repositories", "a repository has an empty name");
        self.require(!repository.url.is_empty(), format_args!("{at}.url"), "must not be empty");
        self.require(
            !has_credentials(&repository.url),
            format_args!("{at}.url"),
            "must not contain credentials: use credential-files",
        );
        // A daemon is started in one folder today and in another tomorrow.
        let url = &repository.url;
        if !url.is_empty() && !url.contains("://") && !Path::new(url).is_absolute() {
            match Store::open(url, &StoreOptions::default()) {
                Err(error) => self.add(&at, one_line(&error)),
                Ok(_) => self.add(
                    format_args!("{at}.url"),
                    format_args!(
                        "{:?} is neither a URL nor an absolute path",
                        name_of(url.as_ref())
                    ),
                ),
            }
        }
        self.check_credentials(&format!("{at}.credential-files"), repository);
        for (n, recipient) in repository.recipients.iter().enumerate() {
            if let Err(error) = codec::Recipients::none().add(recipient) {
                let what = format!("{}: {}", one_line(&error), in_settings(&error.advice()));
                self.add(format_args!("{at}.recipients[{n}]"), what);
            }
        }
        if let Some(Err(error)) =
            repository.bandwidth_limit.as_ref().map(|l| l.parse::<codec::Bandwidth>())
        {
            self.add(format_args!("{at}.bandwidth-limit"), one_line(&error));
        }
        let level = repository.compression_level;
        self.require(
            (1..=19).contains(&level),
            format_args!("{at}.compression-level"),
            "must be between 1 and 19",
        );
    }

    /// What can be said of the store without reaching it.
    fn check_store(&mut self, at: &str, repository: &RepositorySettings) {
        let url = &repository.url;
        // `check_repository` reports these.
        if has_credentials(url) || !(url.contains("://") || Path::new(url).is_absolute()) {
            return;
        }
        let settings = repository.options.clone();
        let options = StoreOptions { settings, ..StoreOptions::default() };
        if let Err(error) = Store::open(url, &options) {
            self.add(at, one_line(&error));
        }
    }

    fn check_credentials(&mut self, at: &str, repository: &RepositorySettings) {
        let files = &repository.credential_files;
        for name in files.keys() {
            let known = CREDENTIAL_NAMES.contains(&name.as_str());
            self.require(
                known,
                at,
                format_args!("{name:?} is not one of {}", CREDENTIAL_NAMES.join(", ")),
            );
        }
        let [id, key, token] = CREDENTIAL_NAMES.map(|name| files.contains_key(name));
        let whole = id == key && (id || !token);
        self.require(whole, at, "access-key-id and secret-access-key must be set together");
    }

    fn check_http(&mut self, http: &HttpSettings) {
        let Some(listen) = http.listen.filter(|listen| !listen.ip().is_loopback()) else { return };
        self.require(
            http.tls.is_some() && http.token_file.is_some(),
            "http.listen",
            format_args!("{listen} is reachable from other hosts: set http.tls and http.token-file, or listen on 127.0.0.1"),
        );
    }

    fn check_console(&mut self, console: &ConsoleSettings, http: &HttpSettings) {
        let listen = console.listen;
        self.require(
            listen.ip().is_loopback() || console.tls.is_some(),
            "console.listen",
            format_args!(
                "{listen} is reachable from other hosts: set console.tls, or listen on 127.0.0.1"
            ),
        );
        self.require(
            http.listen != Some(listen) || listen.port() == 0,
            "console.listen",
            format_args!("{listen} is also http.listen: use another port"),
        );
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
        for (index, host) in console.hosts.iter().enumerate() {
            self.require(
                !host.is_empty() && host.chars().all(is_allowed),
                format_args!("console.hosts[{index}]"),
                "must be a host name such as lifeboat.example.com, not a URL or a pattern",
            );
        }
    }

    fn check_hook(&mut self, at: &str, hook: &Hook) {
        self.require(!hook.on.is_empty(), format_args!("{at}.on"), "must list at least one event");
        let one = hook.command.is_empty() == hook.webhook_file.is_some();
        self.require(one, at, "requires either command or webhook-file");
        self.require(
            !hook.timeout.0.is_zero(),
            format_args!("{at}.timeout"),
            "must be greater than 0",
        );
    }

    /// A hook's program, which is found as the system finds it: by its path, else in `PATH`.
    fn check_program(&mut self, at: &str, program: &str) {
        if program.contains(char::is_whitespace) && check_executable(Path::new(program)).is_err() {
            // It is not repeated: what follows a program's name can be a token.
            self.add(at, "the first item is a full command line: list the program and each argument separately, as in [logger, -t, etcd]");
            return;
        }
        self.check_binary(at, Path::new(program));
    }

    fn check_binary(&mut self, at: &str, program: &Path) {
        if program.to_string_lossy().contains('/') {
            if let Err(error) = check_executable(program) {
                self.add(at, format_args!("cannot run {}: {error}", name_of(program)));
            }
            return;
        }
        let path = env::var_os("PATH").unwrap_or_default();
        let found =
            env::split_paths(&path).any(|folder| check_executable(&folder.join(program)).is_ok());
        self.require(found, at, format_args!("{:?} not found in PATH", name_of(program)));
    }

    fn check_readable(&mut self, at: &str, file: Option<&PathBuf>) {
        let Some(file) = file else { return };
        if let Err(error) = std::fs::File::open(file) {
            self.add(at, format_args!("cannot read {}: {error}", name_of(file)));
        }
    }

    fn check_pem<T>(
        &mut self,
        at: &str,
        file: Option<&PathBuf>,
        read: impl Fn(&Path) -> Result<T, PemError>,
    ) {
        let Some(Err(error)) = file.map(|file| read(file)) else { return };
        self.add(at, format_args!("{}: {}", one_line(&error), in_settings(&error.advice())));
    }

    fn check_secret(&mut self, at: &str, file: Option<&PathBuf>) {
        let Some(file) = file else { return };
        let Err(error) = Secret::read(file) else { return };
        // Whoever did not read that a file is wanted has written the secret itself.
        let may_be_the_secret = error.kind() == io::ErrorKind::NotFound && !file.is_absolute();
        if may_be_the_secret {
            self.add(
                at,
                "file not found: store the secret in a file and specify its absolute path here",
            );
        } else {
            self.add(at, format_args!("cannot read {}: {error}", name_of(file)));
        }
    }
}

fn has_credentials(url: &str) -> bool {
    match url::Url::parse(url) {
        Ok(url) => url.password().is_some() || !url.username().is_empty(),
        // A key with a slash in it makes the URL unreadable, and is a key all the same.
        Err(_) => url.contains("://") && url.contains('@'),
    }
}

/// Fails if this process may not run that file.
fn check_executable(file: &Path) -> io::Result<()> {
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    // Without EACCESS, the process's capabilities would be ignored.
    Ok(accessat(CWD, file, Access::EXEC_OK, AtFlags::EACCESS)?)
}
