//! The schedule and the retention, which must agree on all hosts of a cluster.
//!
//! Each backup includes its host's config file, so a further host reads the settings from there.

use crate::{
    CONFIG_FILE, SetupError, SetupRequest, SetupWarning, change::Effects, import::SnapshotFiles,
    join::ClusterPlace, key::KeyChoice,
};
use advice::{KnownLoss, advise};
use backup::include::read_included_text;
use codec::Identities;
use jiff::tz::TimeZone;
use repository::{
    ClusterName, Manifest, Repository, lease::this_host, listing::Listing, retention::Policy,
};
use settings::{ClusterSettings, RepositoryAccess, RepositorySettings, Schedule, Settings};
use std::{fmt, path::Path, time::Duration};
use stores::{Store, WhileWaiting};

const DEFAULT_SCHEDULE: &str = "0 */6 * * *";
const DEFAULT_RETENTION: &str =
    "{keep-last: 8, keep-daily: 7, keep-weekly: 4, keep-monthly: 6, keep-history: 7d}";

/// How long a host that is already set up waits for the other hosts' settings.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(10);

/// When backups are taken, and which are kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupPolicy {
    pub(crate) cron: String,
    pub(crate) time_zone: String,
    pub(crate) retention: Policy,
    pub(crate) prune: bool,
}

/// The parts of a [`BackupPolicy`] that the user has given.
#[derive(Debug, Default)]
pub struct PolicyRequest {
    /// A cron expression.
    pub schedule: Option<String>,
    /// The rules and limits. Those that were not given have their defaults.
    pub retention: Policy,
    /// The number of backups that are always kept.
    pub min_backups: Option<u32>,
    /// The time zone of the schedule and of the retention.
    pub time_zone: Option<TimeZone>,
    /// Whether this host applies the retention.
    pub prune: Option<bool>,
}

/// The policy in another host's last backup.
struct HostPolicy {
    host: String,
    /// `None` if it cannot be read, as on a host without the private key.
    policy: Option<BackupPolicy>,
}

/// Returns the policy of a new config file: the request, else another host's, else the default.
pub(crate) async fn choose(
    request: &SetupRequest,
    places: &[ClusterPlace],
    key: &KeyChoice,
    files: Option<&SnapshotFiles>,
    effects: &mut Effects,
) -> Result<BackupPolicy, SetupError> {
    let Effects { warnings, losses, .. } = effects;
    let place = &places[0];
    let others = match &place.listing {
        Some(listing) => read_other_hosts(&place.store, listing, &key.identities).await,
        None => Vec::new(),
    };
    let inherited = others.iter().find_map(|other| other.policy.as_ref());
    let base = inherited.cloned().unwrap_or_default();
    let mut policy = request.policy.apply_to(&base)?;
    let is_chosen = request.policy.retention.has_rule() || request.policy.prune.is_some();
    if is_chosen {
        policy.prune = request.policy.prune.unwrap_or(true);
    } else if inherited.is_none() {
        // The default retention must not delete what the user has brought.
        policy.prune = files.is_none_or(|files| files.count_expired(&policy.retention) == 0)
            && list_losses(places, &policy.retention).await?.is_empty();
    }
    let is_inherited =
        inherited.is_some_and(|other| other.prune && other.retention == policy.retention);
    if !is_chosen && !policy.prune {
        warnings.push(SetupWarning::PruningDisabled);
    } else if is_chosen && policy.prune && !is_inherited {
        losses.extend(list_losses(places, &policy.retention).await?);
    }
    warnings.extend(policy.find_difference(&others));
    // With a repository on each host, only the key shows that this host is not the first.
    let may_be_further = !others.is_empty()
        || request.identity.is_some() && place.is_local() && request.policy.is_empty();
    if may_be_further && inherited.is_none() {
        warnings.push(SetupWarning::PolicyNotCompared);
    }
    Ok(policy)
}

async fn list_losses(
    places: &[ClusterPlace],
    retention: &Policy,
) -> Result<Vec<KnownLoss>, SetupError> {
    let mut losses = Vec::new();
    for place in places {
        losses.extend(find_loss(place, retention).await?);
    }
    Ok(losses)
}

/// Returns a loss if the retention would delete existing backups or history.
pub(crate) async fn find_loss(
    place: &ClusterPlace,
    retention: &Policy,
) -> Result<Option<KnownLoss>, SetupError> {
    Ok(place.would_delete(retention).await?.then(|| {
        KnownLoss::new(
            format!("this retention deletes existing backups or history in {}", place.store.url()),
            advise!("keep more; `lifeboat prune --dry-run` with the same rules lists them"),
        )
    }))
}

impl PolicyRequest {
    fn is_empty(&self) -> bool {
        self.schedule.is_none()
            && self.min_backups.is_none()
            && self.time_zone.is_none()
            && self.retention == Policy::default()
    }

    /// Returns `base` with the settings that were given. One retention rule replaces all rules.
    pub(crate) fn apply_to(&self, base: &BackupPolicy) -> Result<BackupPolicy, SetupError> {
        let given = &self.retention;
        let rules = if given.has_rule() { given } else { &base.retention };
        let mut policy = BackupPolicy {
            retention: Policy {
                keep_history: given.keep_history.or(base.retention.keep_history),
                max_total_size: given.max_total_size.or(base.retention.max_total_size),
                min_backups: self.min_backups.unwrap_or(base.retention.min_backups),
                time_zone: base.retention.time_zone.clone(),
                ..rules.clone()
            },
            prune: self.prune.unwrap_or(base.prune),
            ..base.clone()
        };
        if let Some(zone) = &self.time_zone {
            zone.iana_name().unwrap_or("UTC").clone_into(&mut policy.time_zone);
            policy.retention.time_zone = zone.clone();
        }
        if let Some(schedule) = &self.schedule {
            policy.cron = normalize(schedule);
        }
        if !self.is_empty() {
            Schedule::new(&policy.cron, &policy.time_zone)?;
        }
        Ok(policy)
    }
}

impl BackupPolicy {
    /// The policy of a cluster in its first repository.
    pub(crate) fn configured(settings: &Settings, cluster: &ClusterSettings) -> Self {
        let first = cluster.repositories.first().and_then(|name| settings.repository(name));
        first.map(|repository| Self::of(cluster, repository)).unwrap_or_default()
    }

    /// The policy of a cluster in one of its repositories.
    pub(crate) fn of(cluster: &ClusterSettings, repository: &RepositorySettings) -> Self {
        Self {
            cron: normalize(&cluster.schedule.cron),
            time_zone: cluster.schedule.time_zone.clone(),
            retention: cluster.retention.as_ref().unwrap_or(&repository.retention).clone(),
            prune: cluster.prune,
        }
    }

    /// Compares an existing config file with those of the other hosts. The service reports a
    /// repository that cannot be read, so that is not an error here.
    pub(crate) async fn compare_with_other_hosts(
        &self,
        repository: &RepositorySettings,
        cluster: &ClusterName,
    ) -> Option<SetupWarning> {
        let access = RepositoryAccess::open(repository, WhileWaiting::default()).ok()?;
        let reading = async {
            let opened = Repository::open(access.store.clone()).await.ok()?;
            let listing = opened.backups_by_index(cluster).await.ok()?;
            Some(read_other_hosts(&access.store, &listing, &access.identities).await)
        };
        let others = tokio::time::timeout(COMPARISON_TIMEOUT, reading).await.ok()??;
        self.find_difference(&others)
    }

    fn find_difference(&self, others: &[HostPolicy]) -> Option<SetupWarning> {
        others.iter().find_map(|other| {
            let policy = other.policy.as_ref().filter(|policy| *policy != self)?;
            Some(SetupWarning::PolicyDiffers {
                host: other.host.clone(),
                policy: policy.to_string(),
            })
        })
    }
}

impl Default for BackupPolicy {
    fn default() -> Self {
        Self {
            cron: DEFAULT_SCHEDULE.to_owned(),
            time_zone: "UTC".to_owned(),
            retention: userfile::parse_yaml(DEFAULT_RETENTION).expect("a test parses it"),
            prune: true,
        }
    }
}

impl fmt::Display for BackupPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let schedule = Schedule::new(&self.cron, &self.time_zone).ok();
        let zone = schedule.as_ref().and_then(|schedule| schedule.zone().iana_name());
        write!(f, "schedule {:?} ({}), ", self.cron, zone.unwrap_or("UTC"))?;
        if self.prune {
            write!(f, "keeping {}", settings::describe_retention(&self.retention))
        } else {
            write!(f, "no pruning")
        }
    }
}

/// A line from a crontab may have tabs.
fn normalize(cron: &str) -> String {
    Vec::from_iter(cron.split_whitespace()).join(" ")
}

/// Lists the other hosts that `init` has set up, the one with the latest backup first.
async fn read_other_hosts(
    store: &Store,
    listing: &Listing,
    identities: &Identities,
) -> Vec<HostPolicy> {
    let own = this_host();
    let mut others = Vec::new();
    for backup in listing.list_host_files() {
        let manifest = &backup.manifest;
        let has_config =
            manifest.include.as_ref().is_some_and(|files| files.covers(Path::new(CONFIG_FILE)));
        if has_config && !manifest.has_files_of(&own) {
            let host = manifest.files_host().unwrap_or_default().to_owned();
            others
                .push(HostPolicy { host, policy: read_policy(store, manifest, identities).await });
        }
    }
    others
}

async fn read_policy(
    store: &Store,
    manifest: &Manifest,
    identities: &Identities,
) -> Option<BackupPolicy> {
    let config = read_included_text(store, manifest, identities, Path::new(CONFIG_FILE)).await;
    let settings = Settings::parse(&config.ok()??).ok()?;
    let cluster = settings.cluster(&manifest.cluster)?;
    cluster.schedule.schedule().ok()?;
    Some(BackupPolicy::configured(&settings, cluster))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply(schedule: Option<&str>, retention: &str) -> Result<String, SetupError> {
        let retention: Policy = userfile::parse_yaml(retention).unwrap();
        let request = PolicyRequest {
            schedule: schedule.map(str::to_owned),
            min_backups: Some(retention.min_backups),
            time_zone: Some(retention.time_zone.clone()),
            prune: None,
            retention,
        };
        Ok(request.apply_to(&BackupPolicy::default())?.to_string())
    }

    #[test]
    fn rule_replaces_the_default_rules_but_not_the_history_limit() {
        assert_eq!(
            apply(Some("0\t*/2 * * * "), "{keep-within: 15d}").unwrap(),
            "schedule \"0 */2 * * *\" (UTC), keeping all from the last 15d; history for the last 7d"
        );
    }

    #[test]
    fn settings_without_a_rule_keep_the_default_rules() {
        assert_eq!(
            apply(None, "{keep-history: 2d, min-backups: 3, time-zone: Asia/Shanghai}").unwrap(),
            "schedule \"0 */6 * * *\" (Asia/Shanghai), keeping the latest 8, 7 daily, 4 weekly, \
             6 monthly; at least 3; history for the last 2d"
        );
    }

    #[test]
    fn whole_crontab_line_is_rejected() {
        let applied = apply(Some("0 */2 * * * /opt/etcd_backup.sh"), "{}");
        assert!(matches!(applied, Err(SetupError::Schedule(_))));
    }
}
