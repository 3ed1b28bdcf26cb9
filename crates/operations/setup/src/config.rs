//! Writes the config file of a new setup, and the values that [`edit`] puts into an existing one.

mod edit;

pub(crate) use edit::edit;

use crate::{
    PASSWORD_FILE, WRITER_KEY_FILE, host::LocalEtcd, key::KeyChoice, policy::BackupPolicy,
};
use etcd_live::{ConnectOptions, TlsOptions};
use repository::{ClusterName, retention::Policy};
use settings::{ClientTls, DrillSettings, RepositorySettings, Timetable};
use std::{
    fmt::{Display, Write},
    path::{Path, PathBuf},
};

/// A key, and its value as YAML on one line. There is no value if the default applies.
type Setting = (&'static str, Option<String>);

/// The port of `http.listen`, unless it is set.
pub(crate) const DEFAULT_PORT: u16 = 9812;

const WEEKLY_DRILL: &str = "schedule: '0 5 * * 0', best-effort: true";

/// The values of a new config file.
pub(crate) struct NewConfig<'a> {
    pub(crate) name: &'a ClusterName,
    pub(crate) endpoints: &'a [String],
    pub(crate) connection: &'a ConnectOptions,
    pub(crate) etcd: &'a LocalEtcd,
    /// The etcd binary, if the service would not find it by itself.
    pub(crate) drill_etcd: Option<&'a Path>,
    pub(crate) repositories: &'a [RepositorySettings],
    pub(crate) key: &'a KeyChoice,
    pub(crate) policy: &'a BackupPolicy,
    pub(crate) port: u16,
}

impl NewConfig<'_> {
    pub(crate) fn to_yaml(&self) -> String {
        let mut yaml = "\
# Created by `lifeboat init`. After a change, run `lifeboat init` again to apply and test it.
# `lifeboat config example` shows all settings.
"
        .to_owned();
        for line in [self.cluster_lines(), self.repository_lines()].concat() {
            writeln!(yaml, "{line}").expect("a string accepts any text");
        }
        if self.port != DEFAULT_PORT {
            yaml += &format!("http:\n  listen: 127.0.0.1:{}\n", self.port);
        }
        yaml
    }

    fn cluster_lines(&self) -> Vec<String> {
        let mut lines = vec![
            "clusters:".to_owned(),
            format!("  - name: {}", scalar(self.name.as_str())),
            "    endpoints:".to_owned(),
        ];
        lines.extend(self.endpoints.iter().map(|url| format!("      - {}", scalar(url))));
        let mut tls = ClientTls::default();
        apply_tls(&self.connection.tls, &mut tls);
        if tls != ClientTls::default() {
            lines.push("    tls:".to_owned());
            lines.extend(format_entries(tls_settings(&tls)).map(|entry| format!("      {entry}")));
        }
        if let Some(credentials) = &self.connection.credentials {
            lines.push(format!("    user: {}", scalar(&credentials.user)));
            lines.push(format!("    password-file: {PASSWORD_FILE}"));
        }
        let names = self.repositories.iter().map(|repository| scalar(&repository.name));
        lines.push(format!("    repositories: {}", flow_list(names).unwrap_or_default()));
        let schedule = Timetable {
            cron: self.policy.cron.clone(),
            time_zone: self.policy.time_zone.clone(),
            catch_up: true,
            ..Timetable::default()
        };
        lines.push(format!("    schedule: {}", format_schedule(&schedule)));
        lines.push("    verify: '30 3 * * *'".to_owned());
        if self.key.identities.is_empty() {
            lines.push("    # Weekly restore drill; requires the private key:".to_owned());
            lines.push(format!("    # drill: {{{WEEKLY_DRILL}}}"));
        } else {
            let etcd = self.drill_etcd.map(|binary| format!(", etcd: {}", path(binary)));
            lines.push(format!("    drill: {{{WEEKLY_DRILL}{}}}", etcd.unwrap_or_default()));
        }
        if let Some(data_dir) = &self.etcd.data_dir {
            lines.push("    history:".to_owned());
            lines.push(format!("      fill-from: {}", path(data_dir)));
            lines.extend(
                self.etcd.wal_dir.iter().map(|dir| format!("      wal-dir: {}", path(dir))),
            );
        } else {
            lines.push("    history: true".to_owned());
        }
        if !self.policy.prune {
            lines.push("    prune: false  # this host does not apply `retention`".to_owned());
        }
        lines.push("    include:".to_owned());
        lines.push(format!("      - {}", crate::CONFIG_FILE));
        if self.key.has_writer_key {
            // A recovered host needs it, and whoever can decrypt the backup can derive it anyway.
            lines.push(format!("      - {WRITER_KEY_FILE}"));
        }
        lines.extend(self.etcd.include.iter().map(|file| format!("      - {}", path(file))));
        lines
    }

    fn repository_lines(&self) -> Vec<String> {
        let mut lines = vec!["repositories:".to_owned()];
        for repository in self.repositories {
            for (index, entry) in format_entries(repository_settings(repository)).enumerate() {
                lines.push(format!("  {} {entry}", if index == 0 { '-' } else { ' ' }));
            }
        }
        lines
    }
}

/// The drill of a host that has the private key.
pub(crate) fn weekly_drill() -> DrillSettings {
    userfile::parse_yaml(&format!("{{{WEEKLY_DRILL}}}")).expect("a test parses it")
}

/// Replaces the settings that were `given`.
pub(crate) fn apply_tls(given: &TlsOptions, tls: &mut ClientTls) {
    if let Some(ca) = &given.ca {
        tls.ca = Some(ca.clone());
    }
    if let Some(identity) = &given.identity {
        tls.cert = Some(identity.cert.clone());
        tls.key = Some(identity.key.clone());
    }
    if let Some(name) = &given.server_name {
        tls.server_name = Some(name.clone());
    }
    // Whoever passes a CA wants it to be used.
    tls.insecure_skip_verify = given.skip_verify || tls.insecure_skip_verify && given.ca.is_none();
}

fn tls_settings(tls: &ClientTls) -> Vec<Setting> {
    vec![
        ("ca", tls.ca.as_deref().map(path)),
        ("cert", tls.cert.as_deref().map(path)),
        ("key", tls.key.as_deref().map(path)),
        ("server-name", tls.server_name.as_deref().map(scalar)),
        ("insecure-skip-verify", tls.insecure_skip_verify.then(|| "true".to_owned())),
    ]
}

fn repository_settings(repository: &RepositorySettings) -> Vec<Setting> {
    let paths = |files: &[PathBuf]| flow_list(files.iter().map(|file| path(file)));
    let options = repository.options.iter().map(|(name, value)| (name, Some(scalar(value))));
    let credentials =
        repository.credential_files.iter().map(|(name, file)| (name, Some(path(file))));
    let has_retention = repository.retention != Policy::default();
    vec![
        ("name", Some(scalar(&repository.name))),
        ("url", Some(scalar(&repository.url))),
        ("options", flow_map(options)),
        ("credential-files", flow_map(credentials)),
        ("recipients", flow_list(repository.recipients.iter().map(|key| scalar(key)))),
        ("identities", paths(&repository.identities)),
        ("passphrase-file", repository.passphrase_file.as_deref().map(path)),
        ("writer-keys", paths(&repository.writer_keys)),
        ("retention", has_retention.then(|| format_retention(&repository.retention))),
    ]
}

fn format_schedule(schedule: &Timetable) -> String {
    let cron = format!("'{}'", schedule.cron.replace('\'', "''"));
    let jitter = schedule.jitter.0.as_secs();
    let details = [
        ("time-zone", (schedule.time_zone != "UTC").then(|| scalar(&schedule.time_zone))),
        ("jitter", (jitter > 0).then(|| format!("{jitter}s"))),
        ("catch-up", (!schedule.catch_up).then(|| "false".to_owned())),
    ];
    let details: Vec<_> = format_entries(details).collect();
    if details.is_empty() { cron } else { format!("{{cron: {cron}, {}}}", details.join(", ")) }
}

/// Returns `key: value` for each setting that has a value.
fn format_entries(
    settings: impl IntoIterator<Item = (impl Display, Option<String>)>,
) -> impl Iterator<Item = String> {
    settings.into_iter().filter_map(|(key, value)| Some(format!("{key}: {}", value?)))
}

fn flow_map(settings: impl IntoIterator<Item = (impl Display, Option<String>)>) -> Option<String> {
    let entries: Vec<_> = format_entries(settings).collect();
    (!entries.is_empty()).then(|| format!("{{{}}}", entries.join(", ")))
}

fn flow_list(values: impl Iterator<Item = String>) -> Option<String> {
    let values: Vec<_> = values.collect();
    (!values.is_empty()).then(|| format!("[{}]", values.join(", ")))
}

/// Writes the settings that differ from their defaults.
fn format_retention(policy: &Policy) -> String {
    let counts = [
        ("keep-last", policy.keep_last),
        ("keep-hourly", policy.keep_hourly),
        ("keep-daily", policy.keep_daily),
        ("keep-weekly", policy.keep_weekly),
        ("keep-monthly", policy.keep_monthly),
        ("keep-yearly", policy.keep_yearly),
    ];
    let counts = counts.into_iter().filter(|(_, count)| *count > 0);
    let mut settings: Vec<_> = counts.map(|(name, count)| format!("{name}: {count}")).collect();
    settings.extend(policy.keep_within.map(|span| format!("keep-within: {span}")));
    settings.extend(policy.keep_history.map(|span| format!("keep-history: {span}")));
    settings.extend(policy.max_total_size.map(|size| format!("max-total-size: {size}")));
    if policy.min_backups != Policy::default().min_backups {
        settings.push(format!("min-backups: {}", policy.min_backups));
    }
    let zone = policy.time_zone.iana_name().filter(|zone| *zone != "UTC");
    settings.extend(zone.map(|zone| format!("time-zone: {}", scalar(zone))));
    format!("{{{}}}", settings.join(", "))
}

/// The service has another working directory, so paths are made absolute.
fn path(path: &Path) -> String {
    scalar(&std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).to_string_lossy())
}

/// Quotes a text, unless YAML reads it as that string anyway.
fn scalar(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/:._-".contains(c);
    // Short words and digits could be booleans, null or numbers.
    let is_string = text.starts_with(|c: char| c == '/' || c.is_ascii_alphabetic())
        && !["true", "false", "null", "yes", "no", "on", "off", "y", "n"]
            .contains(&text.to_ascii_lowercase().as_str());
    if is_string && text.chars().all(is_plain) && !text.ends_with(':') {
        text.to_owned()
    } else {
        serde_json::Value::from(text).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_live::Credentials;
    use settings::Settings;

    #[test]
    fn any_value_is_read_back_unchanged() {
        let retention = "{keep-last: 1, keep-hourly: 2, keep-daily: 3, keep-weekly: 4, \
            keep-monthly: 5, keep-yearly: 6, keep-within: 1y 6mo, keep-history: 90min, \
            max-total-size: 50GB, min-backups: 2, time-zone: Etc/GMT+8}";
        let policy = BackupPolicy {
            cron: "*/30 * * * *".to_owned(),
            time_zone: "Etc/GMT+8".to_owned(),
            retention: userfile::parse_yaml(retention).unwrap(),
            prune: false,
        };
        let identities = codec::Identities::generate().0;
        let key =
            KeyChoice { has_writer_key: false, recipients: Vec::new(), identities, change: None };
        for (name, odd) in [("null", "/a b/#c: \"d\" \\ é"), ("0123", "/x, [y]"), ("prod", "/z:")]
        {
            let user = odd.to_owned();
            let credentials = Credentials { user, password: userfile::Secret::new("hunter2") };
            let mut repositories =
                crate::repositories::choose(&[odd.to_owned()], &[], &[]).unwrap();
            repositories[0].url = odd.to_owned();
            repositories[0].retention = policy.retention.clone();
            let yaml = NewConfig {
                name: &name.parse().unwrap(),
                endpoints: &["https://[::1]:2379".to_owned()],
                connection: &ConnectOptions {
                    credentials: Some(credentials),
                    ..Default::default()
                },
                etcd: &LocalEtcd { include: vec![odd.into()], ..LocalEtcd::default() },
                drill_etcd: Some(Path::new(odd)),
                repositories: &repositories,
                key: &key,
                policy: &policy,
                port: 9813,
            }
            .to_yaml();
            assert!(!yaml.contains("hunter2"), "{yaml}");
            let settings = Settings::parse(&yaml).unwrap();
            let (cluster, repository) = (&settings.clusters[0], &settings.repositories[0]);
            assert_eq!((cluster.name.as_str(), cluster.user.as_deref()), (name, Some(odd)));
            assert_eq!((cluster.include[1].to_str(), repository.url.as_str()), (Some(odd), odd));
            assert_eq!(cluster.endpoints, ["https://[::1]:2379"]);
            assert!(cluster.history.is_some() && cluster.verify.is_some() && !cluster.prune);
            let drill = cluster.drill.as_ref().unwrap();
            assert!(drill.best_effort && drill.etcd == Some(odd.into()));
            assert_eq!(drill.schedule, weekly_drill().schedule);
            assert_eq!(BackupPolicy::configured(&settings, cluster), policy);
            assert_eq!(settings.http.listen.unwrap().port(), 9813);
        }
    }
}
