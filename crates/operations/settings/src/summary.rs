//! What settings mean, for whoever wrote them: when, where to, what is kept, and who can read it.

use crate::{ClusterSettings, RepositorySettings, Settings, access::read_identities};
use jiff::{Timestamp, Zoned};
use repository::retention::Policy;
use serde::Serialize;
use std::fmt;

/// The lowest `max-total-size` that is not questioned.
const PLAUSIBLE_SIZE_MIN: u64 = 1_000_000;

/// Sound settings, as they are understood.
#[derive(Clone, Debug, Serialize)]
pub struct SettingsSummary {
    /// In the order of the file.
    pub clusters: Vec<ClusterSummary>,
    /// What an admin host does with the clusters that it finds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watched: Option<ClusterSummary>,
    /// In the order of the file.
    pub repositories: Vec<RepositorySummary>,
    /// What happens on which events.
    pub hooks: Vec<String>,
    /// What may not be meant as it is written.
    pub notes: Vec<String>,
    /// What the daemon cannot do with these settings, which may well be intended.
    pub limits: Vec<String>,
}

/// What is done for a cluster.
#[derive(Clone, Debug, Serialize)]
pub struct ClusterSummary {
    /// The name of the cluster in the settings.
    pub name: String,
    /// When the next two backups begin, by the clock of the schedule's time zone.
    pub next_backups: Vec<Zoned>,
    /// When the next verification begins; none if there is none.
    pub next_verification: Option<Zoned>,
    /// When the next drill is due, if drills are scheduled.
    pub next_drill: Option<Zoned>,
    /// When the next defragmentation starts, if it is scheduled.
    pub next_defragmentation: Option<Zoned>,
    /// The data directory in the volume snapshot, if backups are read from one.
    pub volume_snapshot: Option<String>,
    /// Where its history goes, and how soon; none if none is recorded.
    pub history: Option<String>,
    /// Where its backups go, and how long they stay there.
    pub repositories: Vec<KeptBackups>,
}

/// What stays of a cluster in one repository.
#[derive(Clone, Debug, Serialize)]
pub struct KeptBackups {
    /// The name of the repository in the settings.
    pub repository: String,
    /// Which backups are kept.
    pub keeps: String,
}

/// A place for backups.
#[derive(Clone, Debug, Serialize)]
pub struct RepositorySummary {
    /// The name of the repository in the settings.
    pub name: String,
    /// The URL, without the options behind it.
    pub url: String,
    /// The public keys that backups are encrypted to; none if everybody can read them.
    pub encrypted_to: Vec<String>,
    /// Whether an identity that the settings name can read them; not known if the identities cannot be read.
    pub readable_here: Option<bool>,
}

impl Settings {
    /// What the settings mean at that time. Reads identities, and reaches no store and no cluster.
    pub fn summarize(&self, now: Timestamp) -> SettingsSummary {
        let repositories: Vec<_> = self.repositories.iter().map(RepositorySummary::of).collect();
        let hooks = self.hooks.iter().map(|hook| {
            let events: Vec<_> =
                hook.on.iter().map(|on| format!("{on:?}").to_lowercase()).collect();
            let what = hook.command.first().map_or("a webhook", String::as_str);
            format!("{}: {what}", events.join(", "))
        });
        SettingsSummary {
            clusters: self
                .clusters
                .iter()
                .map(|cluster| self.summarize_cluster(cluster, now))
                .collect(),
            watched: self.defaults.as_ref().filter(|_| self.is_watching()).map(|defaults| {
                let repositories = self.repositories.iter().map(|each| each.name.clone()).collect();
                self.summarize_cluster(&ClusterSettings { repositories, ..defaults.clone() }, now)
            }),
            hooks: hooks.collect(),
            notes: self.collect_notes(&repositories),
            limits: repositories.iter().filter_map(|it| self.find_verification_limit(it)).collect(),
            repositories,
        }
    }

    fn summarize_cluster(&self, cluster: &ClusterSettings, now: Timestamp) -> ClusterSummary {
        let mut next_backups = Vec::new();
        if let Ok(schedule) = cluster.schedule.schedule() {
            let delay = schedule.delay(cluster.name.as_str());
            let slots = std::iter::successors(schedule.after(now), |slot| schedule.after(*slot));
            let starts = slots.filter_map(|slot| slot.checked_add(delay).ok());
            next_backups.extend(starts.take(2).map(|at| at.to_zoned(schedule.zone().clone())));
        }
        let next = |it: crate::Schedule| Some(it.after(now)?.to_zoned(it.zone().clone()));
        let next_verification = cluster.verify.as_ref().and_then(|it| next(it.schedule().ok()?));
        let repositories = cluster.repositories.iter().map(|name| KeptBackups {
            repository: name.clone(),
            keeps: match self.retention(cluster, name) {
                Some(policy) if cluster.prune => describe_retention(policy),
                _ => "all (prune is false)".to_owned(),
            },
        });
        ClusterSummary {
            name: cluster.name.to_string(),
            next_backups,
            next_verification,
            next_drill: cluster.drill.as_ref().and_then(|it| next(it.schedule().ok()?)),
            next_defragmentation: cluster
                .defragment
                .as_ref()
                .and_then(|it| next(it.schedule().ok()?)),
            volume_snapshot: cluster
                .volume_snapshot
                .as_ref()
                .map(|it| userfile::name_of(&it.data_dir)),
            history: cluster.history.as_ref().map(|history| {
                let repositories = cluster.history_repositories().join(" and ");
                format!(
                    "every change is stored in {repositories} within {:?}",
                    history.segment_age.0
                )
            }),
            repositories: repositories.collect(),
        }
    }

    /// What has two meanings, each with its place.
    pub fn find_ambiguities(&self) -> Vec<String> {
        let of_clusters = self.clusters.iter().filter_map(|cluster| {
            Some((format!("clusters.{}", cluster.name), cluster.retention.as_ref()?))
        });
        let of_repositories = self
            .repositories
            .iter()
            .map(|repository| (format!("repositories.{}", repository.name), &repository.retention));
        let policies = of_clusters.chain(of_repositories);
        let told = policies.flat_map(|(at, policy)| {
            let spans =
                [("keep-within", policy.keep_within), ("keep-history", policy.keep_history)];
            let size = question_size(policy)
                .map(|doubt| format!("{at}.retention.max-total-size: {doubt}"));
            let spans = spans.into_iter().filter_map(move |(name, span)| {
                Some(format!("{at}.retention.{name}: {}", span?.ambiguity()?))
            });
            spans.chain(size)
        });
        told.collect()
    }

    fn collect_notes(&self, repositories: &[RepositorySummary]) -> Vec<String> {
        let mut notes = self.find_ambiguities();
        // This is no error: the same file must serve for a restore after that member's disk is lost.
        notes.extend(self.clusters.iter().filter_map(|cluster| {
            let dir = cluster.history.as_ref()?.fill_from.as_ref()?;
            let error = dir.read_dir().err()?;
            Some(format!(
                "clusters.{}.history.fill-from: cannot read {}: {error}",
                cluster.name,
                userfile::name_of(dir)
            ))
        }));
        for repository in repositories {
            let name = &repository.name;
            let is_sealed = repository.readable_here != Some(true);
            let drilled = |cluster: &&ClusterSettings| {
                cluster.drill.is_some() && cluster.repositories.contains(name)
            };
            if let Some(cluster) = self.clusters.iter().find(drilled).filter(|_| is_sealed) {
                notes.push(format!(
                    "repositories.{name}.identities: no identity matches the recipients, so drills of cluster {} would fail there; add the private key",
                    cluster.name
                ));
            }
        }
        notes
    }

    /// A host may be set up without a private key on purpose.
    fn find_verification_limit(&self, repository: &RepositorySummary) -> Option<String> {
        let name = &repository.name;
        let is_verified = |cluster: &&ClusterSettings| {
            cluster.verify.is_some() && cluster.repositories.contains(name)
        };
        let cluster = self.clusters.iter().find(is_verified)?;
        (repository.readable_here != Some(true)).then(|| format!(
            "repositories.{name}.identities: no identity matches the recipients, so `verify` of cluster {} cannot read its backups there, and checks at most their stored checksums",
            cluster.name
        ))
    }
}

impl RepositorySummary {
    fn of(repository: &RepositorySettings) -> Self {
        // The check reports an invalid key.
        let encrypted_to = repository.read_recipients().unwrap_or_default().keys();
        let readable_here = match read_identities(repository) {
            _ if encrypted_to.is_empty() => Some(true),
            Ok(identities) => {
                let ours = identities.recipients().keys();
                Some(ours.iter().any(|key| encrypted_to.contains(key)))
            }
            Err(_) => None,
        };
        // Behind a question mark stand options of the store.
        let url = repository.url.split('?').next().unwrap_or_default().to_owned();
        Self { name: repository.name.clone(), url, encrypted_to, readable_here }
    }
}

/// Questions a size limit that is so low that its unit was probably forgotten.
fn question_size(policy: &Policy) -> Option<String> {
    let bytes = policy.max_total_size?.bytes();
    (bytes < PLAUSIBLE_SIZE_MIN).then(|| {
        format!(
            "this is only {bytes} bytes, so pruning keeps only the minimum number of backups; add \
             a unit, as in 50GiB"
        )
    })
}

/// A policy in words.
pub fn describe_retention(policy: &Policy) -> String {
    let mut kept = Vec::new();
    let rules = [
        (policy.keep_last, "the latest"),
        (policy.keep_hourly, "hourly"),
        (policy.keep_daily, "daily"),
        (policy.keep_weekly, "weekly"),
        (policy.keep_monthly, "monthly"),
        (policy.keep_yearly, "yearly"),
    ];
    for (count, kind) in rules.into_iter().filter(|(count, _)| *count > 0) {
        kept.push(if kind == "the latest" {
            format!("{kind} {count}")
        } else {
            format!("{count} {kind}")
        });
    }
    kept.extend(policy.keep_within.map(|within| format!("all from the last {within}")));
    let mut text = if kept.is_empty() { "all".to_owned() } else { kept.join(", ") };
    if let Some(size) = policy.max_total_size {
        text += &format!("; up to {size} in total");
    }
    if policy.min_backups > 1 {
        text += &format!("; at least {}", policy.min_backups);
    }
    if let Some(span) = policy.keep_history {
        text += &format!("; history for the last {span}");
    }
    text
}

impl fmt::Display for SettingsSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for cluster in self.clusters.iter().chain(&self.watched) {
            if self.watched.is_some() {
                writeln!(f, "\nevery cluster in the repositories; this host takes no backups")?;
            } else {
                writeln!(f, "\ncluster {}", cluster.name)?;
                let next: Vec<_> = cluster.next_backups.iter().map(format_start).collect();
                writeln!(f, "  next backup   {}", next.join(", then "))?;
            }
            let verified =
                cluster.next_verification.as_ref().map_or("never".to_owned(), format_start);
            writeln!(f, "  next verify   {verified}")?;
            if let Some(start) = &cluster.next_drill {
                writeln!(f, "  next drill    {}", format_start(start))?;
            }
            if let Some(start) = &cluster.next_defragmentation {
                writeln!(f, "  next defrag   {}", format_start(start))?;
            }
            if let Some(dir) = &cluster.volume_snapshot {
                writeln!(f, "  source        volume snapshot at {dir}")?;
            }
            if let Some(history) = &cluster.history {
                writeln!(f, "  history       {history}")?;
            }
            for kept in &cluster.repositories {
                writeln!(f, "  kept in {}: {}", kept.repository, kept.keeps)?;
            }
        }
        for repository in &self.repositories {
            writeln!(f, "\nrepository {}", repository.name)?;
            writeln!(f, "  location      {}", repository.url)?;
            let keys = &repository.encrypted_to;
            if keys.is_empty() {
                writeln!(
                    f,
                    "  not encrypted: anyone who can read the repository can read all etcd data"
                )?;
                continue;
            }
            writeln!(f, "  encrypted to  {}", keys.join(", "))?;
            let readers = match repository.readable_here {
                Some(true) => {
                    "an identity in this configuration, and anyone else with a matching identity"
                }
                Some(false) => "anyone with a matching identity; none is configured here",
                None => "unknown: cannot read the identities",
            };
            writeln!(f, "  readable by   {readers}")?;
        }
        if !self.hooks.is_empty() {
            writeln!(f, "\nhooks")?;
        }
        self.hooks.iter().try_for_each(|hook| writeln!(f, "  {hook}"))
    }
}

fn format_start(at: &Zoned) -> String {
    let zone = at.time_zone().iana_name().unwrap_or("UTC");
    format!("{} {zone}", at.strftime("%a %Y-%m-%d %H:%M"))
}
