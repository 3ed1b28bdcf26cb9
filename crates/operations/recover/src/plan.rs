//! The plan of a recovery: pure data, decided before a host is touched, and kept as `plan.yaml` of the run.

use crate::{
    claim::{self, RunHolder, RunOwnership, UnreachedHosts},
    kubernetes::KubernetesPlan,
    replace::MemberReplacement,
    request::RecoveryRequest,
    rescue::{RescueSource, SurvivingData},
    setup::HostSetup,
};
use data_swap::{HostDirs, MovedFiles, SwapScope, SwappedDir};
use etcd_schema::{EtcdRelease, MemberId};
use hosts::{
    facts::{EtcdDirectory, HostFacts},
    shell::ScriptFrame,
    spec::{ClusterSpec, ResolvedHost},
};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use source::{DataLineage, SpooledChanges};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};
use units::Revision;

mod other_runs;
mod preflight;

pub use other_runs::HeldHosts;
pub use preflight::PreflightFindings;

/// Everything that a recovery will do, decided before a host is touched. It is kept as `plan.yaml` in the folder of the run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct RecoveryPlan {
    /// The run's id: the time at which it was planned and a random suffix.
    pub run: String,
    /// When the plan was made.
    pub made: Timestamp,
    /// The user, machine and process that work on the run now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<RunHolder>,
    /// Who began the run, if another machine has taken it over since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begun_by: Option<RunHolder>,
    /// Hosts that did not answer when the run was taken over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left: Option<UnreachedHosts>,
    /// The token of the new cluster, from which the ids of its members are drawn. No other cluster has it.
    pub token: String,
    /// The backup, or the description of the member's data, that the cluster is restored from.
    pub backup: ChosenBackup,
    /// What the user asked for. Replacements and plans of earlier releases do not have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<RecoveryRequest>,
    /// How far the revision of the backup is raised.
    pub bump: RevisionBump,
    /// The member whose data are restored, if that is not a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rescue: Option<RescueSource>,
    /// What data are left on the hosts. Nothing is listed while the cluster has a quorum.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub survivors: Vec<SurvivingData>,
    /// The backup that could be restored instead, where the data of a member are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_backup: Option<ChosenBackup>,
    /// The one member that is replaced, if the others still serve.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replace: Option<MemberReplacement>,
    /// How the hosts fetch the backup by themselves. Without it, they are sent the data that were built here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull: Option<PullSettings>,
    /// The `lifeboat` that is copied to the hosts, to ask etcd there.
    pub agent: AgentProgram,
    /// What was found on each host, by the host's label.
    pub facts: BTreeMap<String, HostFacts>,
    /// What each host needs besides etcd's data, by its label. Empty with a cluster file.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub setups: BTreeMap<String, HostSetup>,
    /// Whether the run only installs files, and leaves etcd stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub files_only: bool,
    /// Whether a bump also raises the raft counters. Earlier releases did not do that, and all
    /// members of a run must agree.
    #[serde(default)]
    pub raises_counters: bool,
    /// The hosts of the members that the recovery leaves out, which can rejoin afterwards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub absent_hosts: Vec<String>,
    /// What the run does for Kubernetes.
    #[serde(default)]
    pub kubernetes: KubernetesPlan,
    /// The cluster's file, as it was read.
    pub spec: ClusterSpec,
}

/// A backup to restore from, as it was found in a repository or as a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct ChosenBackup {
    /// The repository or the file. A URL has no credentials in it.
    pub from: String,
    /// The name of the cluster in the repository.
    pub cluster: Option<String>,
    /// The name of the backup in the repository.
    pub name: Option<String>,
    /// Whether it was authenticated, so that a host which fetches it must check that too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_authenticated: bool,
    /// The newest revision in the backup and the history on top of it, if that is known before it is read.
    pub revision: Option<Revision>,
    /// Member ids of the cluster that the backup was made of, as far as the backup lists them.
    pub members: BTreeSet<MemberId>,
    /// The repository's member lists, which show the members that a recovery leaves out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_lists: Option<crate::StoredMembers>,
    /// When the backup was begun, or until when history tells the same state. Later writes are not in it.
    pub taken: Option<Timestamp>,
    /// The date of the snapshot file, if nothing else tells its age. A copied file may have the date of the copy.
    pub dated: Option<Timestamp>,
    /// The size of the database in bytes.
    pub bytes: u64,
    /// The version of etcd that the backup was made of.
    pub version: Option<String>,
    /// What is replayed on top of the backup, in words, if the point lies in history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay: Option<String>,
    /// The highest revision that the repository's history had recorded, if it has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recorded: Option<Revision>,
    /// The highest revision in the repository. A stored plan has it in [`RevisionBump::stored`].
    #[serde(skip)]
    pub highest: Option<Revision>,
    /// Whether the repository lacks the requested point, and this is the nearest one before it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_before_point: bool,
    /// Whether the recovered hosts have stored these backups. An emptied etcd there is then this
    /// cluster, even if an earlier recovery has given the backup other member IDs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_of_these_hosts: bool,
    /// Whether the repository records a loss of data after this point.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub precedes_loss: bool,
    /// Whether the repository records a loss, before or after this point.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_open_loss: bool,
    /// Whether the user has confirmed other data since this point.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_given_up: bool,
    /// The number of keys as text, with the last good point if most keys were lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<String>,
    /// What a member's data is compared with, to find a mass deletion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baseline: Option<KeyBaseline>,
    /// What the manifest of the backup shows, to compare it with a member's data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evidence: Option<crate::DataEvidence>,
    /// The later changes in a capture's spool on this machine.
    #[serde(skip)]
    pub spooled: Option<SpooledChanges>,
    /// What the recovery undoes, and the last drill, as labelled lines. They are not stored,
    /// because they go stale.
    #[serde(skip)]
    pub undone: Vec<(String, String)>,
}

/// The repository's last point before any mass deletion.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyBaseline {
    /// The point, as `--at` takes it.
    pub point: String,
    /// Its number of keys.
    pub keys: u64,
}

/// What hosts need to fetch the backup from the repository by themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct PullSettings {
    /// The URL of the repository, without credentials.
    pub repo: String,
    /// A file on the hosts that sets variables with the store's credentials.
    pub env_file: Option<PathBuf>,
    /// The names of the variables with the store's credentials. Their values are sent to the hosts over ssh, and are in no plan.
    pub variables: Vec<String>,
    /// A file on the hosts that has an age identity, to decrypt the backup.
    pub identity: Option<PathBuf>,
}

/// How far the revision is raised, so that no client sees it go back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct RevisionBump {
    /// What is added on top of the newest revision that is known. With 0, the revision of the backup stays as it is.
    pub margin: u64,
    /// The newest revision that any member reported.
    pub last_seen: Option<Revision>,
    /// The label of the member that reported it.
    pub seen_at: Option<String>,
    /// Member ids of the cluster that this member belongs to.
    pub members: BTreeSet<MemberId>,
    /// The highest revision that history has recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recorded: Option<Revision>,
    /// The highest revision in the repository, on a host's disk, of an earlier run or of the clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stored: Option<Revision>,
}

/// The `lifeboat` that runs on the hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct AgentProgram {
    /// The version, as `lifeboat --version` prints it.
    pub version: String,
    /// The SHA-256 of the file, in hex.
    pub sha256: String,
    /// The file's digest by the faster hash, with which a copy on a host is checked.
    #[serde(skip)]
    pub xxh128: String,
    /// The file on this machine. Each process that continues a run brings its own.
    #[serde(skip)]
    pub path: PathBuf,
    /// For a dry run that must copy nothing: the program's path on each other host, by label.
    #[serde(skip)]
    pub provided: Option<BTreeMap<String, PathBuf>>,
}

impl AgentProgram {
    /// The path at which the host has the program without a copy.
    pub(crate) fn find_provided(&self, host: &ResolvedHost) -> Option<PathBuf> {
        let path = self.provided.as_ref()?.get(&host.label);
        path.or(host.is_local().then_some(&self.path)).cloned()
    }

    /// The path of the program on a host. Each build has its own.
    pub(crate) fn path_on(&self, host: &ResolvedHost) -> PathBuf {
        if let Some(path) = self.find_provided(host) {
            return path;
        }
        let short: String = self.sha256.chars().take(12).collect();
        host.state_dir.join("bin").join(format!("lifeboat-{}-{short}", self.version))
    }
}

impl ChosenBackup {
    /// What `--at` takes to restore these very data from the repository, whatever is recorded there later.
    pub fn to_fixed_point(&self) -> Option<String> {
        let name = self.name.as_ref()?;
        Some(match self.recorded.and(self.revision) {
            Some(revision) => format!("{name}@{revision}"),
            None => name.clone(),
        })
    }

    /// How a command that restores a member's data selects this backup instead.
    pub fn describe_selection(&self) -> String {
        match self.to_fixed_point() {
            Some(point) => format!("pass --at {point}, without --from-member"),
            None => "omit --from-member".to_owned(),
        }
    }

    /// The revision and the cluster of the backup, to compare it with other data.
    pub(crate) fn lineage(&self) -> DataLineage {
        // An emptied etcd keeps its member IDs, so they no longer show that revisions are comparable.
        let members = if self.precedes_loss { BTreeSet::new() } else { self.members.clone() };
        DataLineage { revision: self.revision, members }
    }
}

impl RevisionBump {
    /// The newest revision that was seen, and its cluster, to compare them with a backup.
    pub(crate) fn lineage(&self) -> DataLineage {
        DataLineage { revision: self.last_seen, members: self.members.clone() }
    }

    /// What must be added to a backup of this revision. It is more than the margin if a later revision was seen or recorded.
    pub fn amount_above(&self, backup_revision: Revision) -> u64 {
        let highest = self.last_seen.max(self.recorded).max(self.stored).unwrap_or_default();
        restore::bump_past(highest, backup_revision, self.margin)
    }
}

impl RecoveryPlan {
    /// Makes an id for a new run. Ids sort by time.
    pub(crate) fn new_run_id(now: Timestamp) -> String {
        format!("{}-{}", now.strftime("%Y%m%dt%H%M%S"), durable::random_id(4))
    }

    /// The member that the run replaces, if it is a replacement.
    pub fn replaced_member(&self) -> Option<&str> {
        self.replace.as_ref().map(|replace| replace.member.as_str())
    }

    /// Whether the run stops etcd on this host. A replacement changes one host only.
    pub(crate) fn touches(&self, host: &ResolvedHost) -> bool {
        self.replaced_member().is_none_or(|member| member == host.label)
    }

    /// The hosts in the order of the cluster's file, each with the settings that hold for it.
    pub fn hosts(&self) -> Vec<ResolvedHost> {
        self.spec.resolve_hosts()
    }

    /// The number of members that form a majority.
    pub(crate) fn quorum(&self) -> usize {
        self.hosts().iter().filter(|host| host.member.is_some()).count() / 2 + 1
    }

    /// What was found on a host; the default if it was not inspected.
    pub fn host_facts(&self, host: &ResolvedHost) -> &HostFacts {
        static NOTHING: std::sync::LazyLock<HostFacts> =
            std::sync::LazyLock::new(HostFacts::default);
        self.facts.get(&host.label).unwrap_or(&NOTHING)
    }

    /// Whether the host has files of etcd in its data directory.
    pub fn has_old_data(&self, host: &ResolvedHost) -> bool {
        self.host_facts(host).data.as_ref().is_some_and(|data| data.filled)
    }

    /// The other run that holds the host, if there is one, and where that run keeps the old data.
    pub(crate) fn other_run_holding(&self, host: &ResolvedHost) -> Option<(&str, PathBuf)> {
        let run = self.host_facts(host).lock.as_ref().map(|lock| lock.run.as_str());
        let run = run.filter(|run| *run != self.run)?;
        let data = self.host_facts(host).data.as_ref();
        let is_its = |name: &&String| name.ends_with(&format!(".lifeboat-{run}"));
        let found = data.and_then(|data| {
            let name = data.beside.iter().find(is_its)?;
            Some(data.path.parent()?.join(name))
        });
        Some((run, found.unwrap_or_else(|| self.host_dirs_of_run(host, run).data.old)))
    }

    /// The key and the value that are written, read and removed to prove that the new cluster takes writes.
    pub fn probe_entry(&self) -> (String, String) {
        (
            format!("{}{}", etcd_live::PROBE_KEY_PREFIX, self.run),
            "written by lifeboat recover, and removed".to_owned(),
        )
    }

    /// The members as etcd's flag `--initial-cluster` takes them.
    pub fn initial_cluster(&self) -> String {
        let members: Vec<_> = self.hosts().into_iter().filter_map(|host| host.member).collect();
        restore::format_members(members.iter().map(|member| (&*member.name, &*member.peer_urls)))
    }

    /// Writes the plan as YAML.
    pub fn to_yaml(&self) -> String {
        serde_saphyr::to_string(self).expect("a plan has nothing that YAML cannot say")
    }

    /// Reads a plan from YAML. The error has no excerpt, as the commands in the cluster's file may hold passwords.
    pub fn parse(yaml: &str) -> Result<Self, userfile::YamlError> {
        userfile::parse_yaml(yaml)
    }

    /// The seat whose notes are still on a host that did not answer when the run was taken over.
    pub(crate) fn seat_before_takeover(&self, label: &str) -> Option<&str> {
        let left = self.left.as_ref().filter(|left| left.hosts.iter().any(|host| host == label));
        left.map(|left| left.seat.as_str()).filter(|seat| !seat.is_empty())
    }

    /// Corrects what a host says about the owner of the run. A host that did not answer during a takeover still names the former
    /// machine.
    pub(crate) fn correct_ownership(&self, label: &str, found: RunOwnership) -> RunOwnership {
        let is_old = self.seat_before_takeover(label) == Some(found.seat.as_str());
        match self.by.as_ref().filter(|_| is_old && found.word != "taken-back") {
            Some(by) => RunOwnership { seat: by.seat.clone(), ..found },
            None => found,
        }
    }

    pub(crate) fn script_frame<'a>(&'a self, host: &'a ResolvedHost) -> ScriptFrame<'a> {
        let mut frame = ScriptFrame::new(&self.run, host);
        frame.claim = self.by.as_ref().map(|_| claim::test_process_holds(self, &frame.lock_path()));
        frame
    }

    pub(crate) fn host_dirs(&self, host: &ResolvedHost) -> HostDirs {
        self.host_dirs_of_run(host, &self.run)
    }

    fn host_dirs_of_run(&self, host: &ResolvedHost, run: &str) -> HostDirs {
        // A cluster reset renames the whole data directory, so nothing can be kept inside it.
        if self.is_rancher() {
            let data = SwappedDir::by_renaming(host.data_dir.clone(), run);
            return HostDirs::new(host.data_dir.clone(), (SwapScope::DataDir, data), None, run);
        }

        let facts = self.host_facts(host);
        let of_data = facts.data.as_ref();
        let data_dir = of_data.map_or_else(|| host.data_dir.clone(), |data| data.path.clone());
        let swapped_dir = |found: &EtcdDirectory, files: MovedFiles| match found.stays {
            true => SwappedDir::by_moving_files(found.path.clone(), files, run),
            false => SwappedDir::by_renaming(found.path.clone(), run),
        };
        let data = match &facts.snap {
            Some(snap) => (SwapScope::Database, swapped_dir(snap, MovedFiles::OfDatabase)),
            None if of_data.is_some_and(|data| data.stays) => {
                (SwapScope::Member, SwappedDir::by_renaming(data_dir.join("member"), run))
            }
            None => (SwapScope::DataDir, SwappedDir::by_renaming(data_dir.clone(), run)),
        };
        let wal = facts.wal.as_ref().map(|wal| swapped_dir(wal, MovedFiles::OfLog));
        let wal = wal.or_else(|| Some(SwappedDir::by_renaming(host.wal_dir.clone()?, run)));
        let mut dirs = HostDirs::new(data_dir, data, wal, run);
        if of_data.is_some_and(|data| data.has_proxy) {
            dirs.obsolete.push(SwappedDir::by_renaming(dirs.data_dir().join("proxy"), run));
        }
        dirs
    }

    /// Whether the cluster is restored from the data of this host.
    pub(crate) fn is_rescue_source(&self, host: &ResolvedHost) -> bool {
        self.rescue.as_ref().is_some_and(|rescue| rescue.member == host.label)
    }

    /// Whether the run puts new data on this host.
    pub(crate) fn gets_new_data(&self, host: &ResolvedHost) -> bool {
        match &self.replace {
            Some(replace) => replace.member == host.label,
            None => host.member.is_some(),
        }
    }

    /// The version of etcd that the data are built for: the one in the cluster's file, else the oldest on the hosts, else the
    /// backup's.
    pub fn target_version(&self) -> Option<String> {
        let configured = self.spec.etcd.version.clone().map(String::from);
        let hosts = self.hosts();
        let found = hosts.iter().filter(|host| host.member.is_some());
        let oldest = found
            .filter_map(|host| self.host_facts(host).etcd_version.clone())
            .min_by_key(|version| EtcdRelease::parse(version));
        configured.or(oldest).or_else(|| self.backup.version.clone())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use serde_json::Value;

    /// A plan with three members, of which the last has no clients.
    pub(crate) fn example_plan() -> RecoveryPlan {
        let spec = ClusterSpec::parse(
            "cluster: prod
etcd: {data-dir: '/var/lib/my etcd', owner: 'etcd:etcd'}
clients: [{systemd: kube-apiserver, ready: 'https://127.0.0.1:6443/readyz'}, {systemd: kubelet, restart: true}]
hosts:
- {host: 10.0.0.1, member: {name: m1, peer-urls: ['http://10.0.0.1:2380']}}
- {host: 10.0.0.2, ssh: {user: admin, port: 2222}, member: {name: m2, peer-urls: ['http://10.0.0.2:2380']}}
- {host: 10.0.0.3, clients: [], member: {name: m3, peer-urls: ['http://10.0.0.3:2380']}}
",
        )
        .unwrap();
        let facts = |clients: usize| HostFacts {
            root: true,
            machine: "x86_64".to_owned(),
            service_known: true,
            etcd_version: Some("3.5.16".to_owned()),
            clients: vec![(true, true); clients],
            data: Some(EtcdDirectory {
                path: "/var/lib/my etcd".into(),
                exists: true,
                filled: true,
                stays: true,
                owner: Some("123:456".to_owned()),
                mode: Some("700".to_owned()),
                bytes: 1 << 20,
                free: 1 << 40,
                ..EtcdDirectory::default()
            }),
            ..HostFacts::default()
        };
        RecoveryPlan {
            run: "20261122t160000-12ab".to_owned(),
            made: "2026-11-22T16:00:00Z".parse().unwrap(),
            token: "lifeboat-20261122t160000-12ab".to_owned(),
            backup: ChosenBackup {
                is_authenticated: false,
                member_lists: None,
                baseline: None,
                evidence: None,
                spooled: None,
                from: "s3://backups/etcd".to_owned(),
                cluster: Some("prod".to_owned()),
                name: Some("00000000000000000100-20261122T150000Z".to_owned()),
                revision: Some(Revision(100)),
                members: [1, 2, 3].map(MemberId).into(),
                dated: None,
                taken: Some("2026-11-22T15:00:00Z".parse().unwrap()),
                bytes: 1 << 20,
                version: Some("3.5.16".to_owned()),
                replay: None,
                recorded: None,
                highest: None,
                is_before_point: false,
                precedes_loss: false,
                has_open_loss: false,
                is_given_up: false,
                is_of_these_hosts: false,
                keys: None,
                undone: Vec::new(),
            },
            request: None,
            bump: RevisionBump {
                margin: 1000,
                stored: None,
                recorded: None,
                last_seen: Some(Revision(150)),
                seen_at: Some("m1".to_owned()),
                members: [1, 2, 3].map(MemberId).into(),
            },
            by: None,
            begun_by: None,
            left: None,
            rescue: None,
            survivors: Vec::new(),
            other_backup: None,
            replace: None,
            pull: None,
            setups: BTreeMap::new(),
            files_only: false,
            absent_hosts: Vec::new(),
            raises_counters: true,
            kubernetes: KubernetesPlan::default(),
            agent: AgentProgram {
                xxh128: String::new(),
                version: "0.1.0".to_owned(),
                sha256: "ab".repeat(32),
                ..AgentProgram::default()
            },
            facts: [("m1", facts(2)), ("m2", facts(2)), ("m3", facts(0))]
                .map(|(label, facts)| (label.to_owned(), facts))
                .into(),
            spec,
        }
    }

    #[test]
    fn a_plan_that_is_written_reads_back_the_same() {
        let yaml = example_plan().to_yaml();
        assert_eq!(
            RecoveryPlan::parse(&yaml).unwrap_or_else(|e| panic!("{e}\n{yaml}")),
            example_plan()
        );
    }

    #[test]
    fn a_plan_that_cannot_be_read_is_refused_without_an_excerpt() {
        let yaml = example_plan()
            .to_yaml()
            .replace("s3://backups/etcd", "pw-5a1f0c\n  revision: [pw-5a1f0c");
        let error = RecoveryPlan::parse(&yaml).unwrap_err();
        assert!(!format!("{error} {error:?}").contains("pw-5a1f0c"), "{error:?}");
    }

    /// Goal: no field of a stored plan is lost when its Rust name changes. Method: a plan that uses all of them is read and written again.
    #[test]
    fn a_stored_plan_of_an_earlier_release_keeps_every_field() {
        let stored = include_str!("../fixtures/plan-0.1.yaml");
        let value = |yaml: &str| serde_saphyr::from_str::<Value>(yaml).unwrap();
        let written = RecoveryPlan::parse(stored).unwrap().to_yaml();
        assert_contains(&value(&written), &value(stored), "plan");
    }

    /// Fields that are new since then may be there too.
    fn assert_contains(all: &Value, part: &Value, path: &str) {
        match (all, part) {
            (Value::Object(all), Value::Object(part)) => {
                for (key, part) in part {
                    let path = format!("{path}.{key}");
                    assert_contains(all.get(key).unwrap_or(&Value::Null), part, &path);
                }
            }
            (Value::Array(all), Value::Array(part)) if all.len() == part.len() => {
                all.iter().zip(part).for_each(|(all, part)| assert_contains(all, part, path));
            }
            _ => assert_eq!(all, part, "{path}"),
        }
    }

    /// Plans of version 0.1 set `stays` for mount points only, under the name `mount-point`.
    #[test]
    fn a_run_of_version_0_1_has_its_data_where_that_put_them() {
        let mut plan = example_plan();
        let mut old = |mount_point: bool| {
            let yaml = format!(
                "root: true\ndata:\n  path: /var/lib/etcd\n  exists: true\n  filled: true\n  mount-point: {mount_point}\n  owner: etcd:etcd\n"
            );
            plan.facts.insert("m1".to_owned(), serde_saphyr::from_str(&yaml).unwrap());
            plan.host_dirs(&plan.hosts()[0]).data.old.display().to_string()
        };
        assert_eq!(old(false), "/var/lib/etcd.lifeboat-20261122t160000-12ab");
        assert_eq!(old(true), "/var/lib/etcd/member.lifeboat-20261122t160000-12ab");
    }

    #[test]
    fn the_revision_is_raised_above_what_was_seen_last() {
        assert_eq!(example_plan().bump.amount_above(Revision(100)), 1050);
        assert_eq!(
            RevisionBump { margin: 7, ..RevisionBump::default() }.amount_above(Revision(100)),
            7
        );
        assert_eq!(
            RevisionBump { margin: 0, last_seen: Some(Revision(500)), ..RevisionBump::default() }
                .amount_above(Revision(100)),
            0
        );
    }

    #[test]
    fn run_ids_sort_by_time_and_differ_by_chance() {
        let id = |at: &str| RecoveryPlan::new_run_id(at.parse().unwrap());
        let first = id("2026-11-22T15:00:00Z");
        assert!(first.starts_with("20261122t150000-") && first < id("2026-11-22T15:00:01Z"));
    }

    #[test]
    fn the_new_cluster_is_that_of_the_spec() {
        assert_eq!(
            example_plan().initial_cluster(),
            "m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380"
        );
        assert_eq!(example_plan().target_version().as_deref(), Some("3.5.16"));
    }
}
