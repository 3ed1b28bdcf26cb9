//! Restores a cluster from the data of one of its members, where these are newer than the newest backup.
//!
//! ```text
//!   lock ─ hold-source ─ take ─────────────── fetch ──▶ proved and built here ─ send ─ stop-clients ─ …
//!          etcd of that   its db and WAL as a   the snapshot, here;
//!          member stops   snapshot, beside it   SHA-256 compared
//! ```
//!
//! * The member's data directory is only read. Its snapshot lies beside it until it is fetched.
//! * The step `hold-source` exists only if that etcd runs. Without a quorum nobody can write to it, but it still uses its files.
//! * All entries of the log are restored, even those after the last commit that it records (see `data_dir::UseLog`). Clients may
//!   have been told that these writes are done.
//! * Up to the step `fetch`, only this one member is touched. If its data is damaged or
//!   incomplete, or an earlier state is wanted, the files of all members are fetched and the state
//!   is made here. If that fails too, everything is undone.

mod gather;

use crate::{
    agent::AgentAnswer,
    evidence::DataEvidence,
    journal::Journal,
    plan::RecoveryPlan,
    run::{Fleet, RecoveryRun, RunError, RunEvent},
    steps::{RunStep, StepKind, list_steps},
};
use advice::{Advice, Explain, KnownLoss, Means, OnLoss};
use data_dir::{
    BackupSupply, HistoryPoint, OfflineError, Replayed, StateReport, StoppedMember,
    list_raft_members,
};
use etcd_schema::MemberId;
use gather::Gathering;
use hosts::{
    facts::HostFacts,
    quote_path,
    shell::CLAIM_STEP,
    spec::ClusterSpec,
    ssh::{HostError, RemoteHost},
};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use source::{DataLineage, LineageRelation};
use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};
use units::Revision;

/// The ids of the steps that fetch the data of a member. They come before anything can be built.
pub(crate) const BEFORE_BUILD: [&str; 4] = [CLAIM_STEP, HOLD, TAKE, FETCH];
pub(crate) const HOLD: &str = "hold-source";
pub(crate) const TAKE: &str = "take";
pub(crate) const FETCH: &str = "fetch";

/// Describes the fetched snapshot, in the run's folder.
const RESCUED: &str = "rescued.yaml";
/// Exists in the run's folder once its losses are accepted.
const LOSS_ACCEPTED: &str = "loss-accepted.yaml";
/// The exit code with which `lifeboat` reports damage.
const DAMAGED: i32 = 3;
/// The log is applied only to databases up to this size. In larger ones its entries are counted, as applying them reads every key
/// from disk.
const APPLY_BYTES_MAX: u64 = 512 << 20;
/// How often a snapshot is fetched if it arrives damaged.
const FETCHES_MAX: u32 = 3;

/// The member whose data are restored instead of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
#[expect(clippy::struct_excessive_bools, reason = "independent facts in a stored plan")]
pub struct RescueSource {
    /// The label of its host in the plan.
    pub member: String,
    /// Whether its etcd runs, and must be stopped before the data are read.
    pub etcd_runs: bool,
    /// Whether its write-ahead log is left out.
    pub db_only: bool,
    /// The state that is wanted, if it is not the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<HistoryPoint>,
    /// Whether damaged pages are salvaged where nothing gives the data exactly.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub salvage: bool,
    /// The Kubernetes `EncryptionConfiguration` on this machine, for `at` and `salvage`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption_config: Option<std::path::PathBuf>,
    /// Whether it is known beforehand that the state is made on this machine, of the files of all members and the backup.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_gathered: bool,
    /// Whether the user asked for the most recent data, instead of naming the member.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_newest: bool,
    /// Whether the user named no source, and this member has the most data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_chosen: bool,
}

/// What a data directory holds, as far as a quick inspection can tell.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
#[expect(clippy::struct_excessive_bools, reason = "independent facts in a stored plan")]
pub struct DataDirContents {
    /// The newest revision, including the write-ahead log if that could be applied.
    pub revision: Option<Revision>,
    /// The ids of the members that the database lists.
    pub members: BTreeSet<MemberId>,
    /// How many of these members are learners in the database. Some releases of etcd never record there that a learner was
    /// promoted.
    #[serde(skip_serializing_if = "is_zero")]
    pub learners: usize,
    /// The size of the database in bytes.
    pub bytes: u64,
    /// What the database shows, if it was read to compare it with another source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evidence: Option<DataEvidence>,
    /// Whether its WAL shows that it has never made some of the backup's writes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lacks_stored_write: bool,
    /// When the data were last written to, according to the times of the files.
    pub written: Option<Timestamp>,
    /// What the write-ahead log has beyond the database.
    pub log: Option<LogBeyondDatabase>,
    /// Whether the entries of the log were only counted, so that `revision` does not include them.
    pub counted_only: bool,
    /// The raft index of the WAL's last entry, if the WAL can be read but not applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unapplied_index: Option<u64>,
    /// How many WAL entries beyond `revision` a rebuild has found to be missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing_entries: Option<u64>,
    /// Why the data cannot be restored as they are.
    pub trouble: Option<String>,
    /// Whether the reason is damage.
    pub damaged: bool,
    /// What can be done about it.
    pub remedy: Option<String>,
    /// Whether the database can be taken without its write-ahead log, where that is the trouble.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub database_alone: bool,
}

/// What a write-ahead log has beyond the database. The aliases are those of `snapshot save`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct LogBeyondDatabase {
    /// How many entries are only in the log.
    pub entries: usize,
    /// How many of them are after the last commit that the log records.
    #[serde(alias = "beyondCommit")]
    pub beyond_commit: usize,
    /// The raft index of the last entry.
    #[serde(alias = "lastIndex")]
    pub last_index: u64,
    /// The raft term of the last entry, if it is known.
    #[serde(alias = "lastTerm")]
    pub last_term: Option<u64>,
}

/// Data of the old cluster that are left on a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct SurvivingData {
    /// The label of the host.
    pub label: String,
    /// Whether etcd runs there.
    pub etcd_runs: bool,
    /// What the data directory holds. The revision is missing if the host was not asked.
    pub held: DataDirContents,
}

/// A snapshot that was fetched from a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct RescuedSnapshot {
    /// The SHA-256 in hex, as the host computed it.
    pub sha256: String,
    /// The size in bytes.
    pub bytes: u64,
    /// The newest revision in it.
    pub revision: Revision,
    /// What the write-ahead log has added, unless it was left out.
    pub log: Option<LogBeyondDatabase>,
    /// How it differs from the member's database with its whole log, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caveat: Option<String>,
    /// Its known losses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<String>,
    /// Whether it was made on the host, and lacks WAL entries that other members may have.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_gap: bool,
}

/// The part of the output of `lifeboat snapshot save -w json` that is needed here.
#[derive(Deserialize)]
struct SaveReport {
    revision: Revision,
    log: Option<SavedLog>,
    caveat: Option<String>,
    #[serde(default)]
    losses: Vec<String>,
    base: Option<String>,
}

#[derive(Deserialize)]
struct SavedLog {
    #[serde(flatten)]
    applied: LogBeyondDatabase,
    missing_entries: Option<u64>,
}

impl From<Replayed> for LogBeyondDatabase {
    fn from(Replayed { entries, beyond_commit, index, term, .. }: Replayed) -> Self {
        Self { entries, beyond_commit, last_index: index, last_term: term }
    }
}

impl DataDirContents {
    /// Inspects a data directory on this machine, unless it has no database and no WAL.
    pub fn inspect(data_dir: &Path, wal_dir: Option<&Path>) -> Option<Self> {
        let db = data_dir.join("member/snap/db");
        let found = fs::metadata(&db).ok();
        let contents = DataLineage::read_from_file(&db).unwrap_or_default();
        let of_database = contents.revision;
        let member = StoppedMember::new(data_dir, wal_dir.map(Path::to_owned));
        let last_segment = newest_segment(&member.log_dir());
        if found.is_none() && last_segment.is_none() {
            return None;
        }
        let mut held = Self {
            revision: of_database,
            members: contents.members,
            learners: DataLineage::count_learners(&db).unwrap_or_default(),
            bytes: found.as_ref().map_or(0, fs::Metadata::len),
            ..Self::default()
        };
        if held.members.is_empty() {
            held.members = list_raft_members(&member).into_iter().map(|member| member.id).collect();
        }
        let mut written = found.and_then(|found| found.modified().ok());
        match data_dir::glance(&member, APPLY_BYTES_MAX) {
            Ok(glance) => {
                held.revision = glance.revision.or(of_database);
                held.counted_only = glance.revision.is_none() && glance.replayed.entries > 0;
                held.log = Some(glance.replayed.into());
                (held.trouble, held.damaged) =
                    (glance.loss.map(|loss| loss.to_string()), glance.loss.is_some());
                // A member without quorum writes votes to its log. Only entries mean that the data are newer than the database.
                if held.counted_only || glance.revision > of_database {
                    written = written.max(last_segment);
                }
            }
            Err(error) => {
                held.trouble = Some(etcd_live::one_line(&error));
                held.damaged = error.is_damage();
                let wal = data_dir::outline(&member).ok().and_then(|outline| outline.wal);
                held.unapplied_index = wal.map(|wal| wal.last_index);
                held.damaged |= of_database.is_none() && held.unapplied_index.is_some();
                let advice = error.advice();
                held.database_alone = advice.offers(Means::DatabaseOnly);
                held.remedy = Some(advice.text(|_| None));
            }
        }
        held.written = written.and_then(|time| Timestamp::try_from(time).ok());
        Some(held)
    }

    /// The revision and the cluster of the data, to compare them with others.
    pub(crate) fn lineage(&self) -> DataLineage {
        DataLineage { revision: self.revision, members: self.members.clone() }
    }

    /// The greatest revision that the data can have, if every counted entry is a write.
    pub(crate) fn greatest_revision(&self) -> Option<Revision> {
        let counted = self.log.filter(|_| self.counted_only).map_or(0, |log| log.entries);
        Some(self.revision?.saturating_add(counted as u64))
    }

    /// The revision that the data may have had before it was damaged.
    pub(crate) fn revision_before_damage(&self) -> Option<Revision> {
        Some(self.greatest_revision()?.saturating_add(self.missing_entries.unwrap_or(0)))
    }

    /// The number of keys, if the database was read and its WAL has no further writes.
    pub(crate) fn count_keys(&self) -> Option<u64> {
        let evidence = self.evidence.as_ref()?;
        (Some(evidence.revision) == self.greatest_revision()).then_some(evidence.keys)
    }

    /// The lowest revision that is known to be committed, if every later entry is a write.
    pub(crate) fn committed_revision(&self) -> Option<Revision> {
        let uncommitted =
            self.log.filter(|_| !self.counted_only).map_or(0, |log| log.beyond_commit);
        Some(Revision(self.revision?.0.saturating_sub_unsigned(uncommitted as u64)))
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &usize) -> bool {
    *number == 0
}

fn newest_segment(wal_dir: &Path) -> Option<SystemTime> {
    let entries = fs::read_dir(wal_dir).ok()?.flatten();
    let segments = entries.filter(|entry| entry.path().extension().is_some_and(|e| e == "wal"));
    segments.filter_map(|entry| entry.metadata().ok()?.modified().ok()).max()
}

impl RescueSource {
    /// Whether it is worth a try to restore these data in the way that was chosen. Damaged ones may be made anew.
    pub fn can_take(&self, held: &DataDirContents) -> bool {
        held.trouble.is_none()
            || held.damaged
            || self.salvage
            || self.db_only && held.revision.is_some()
    }
}

impl SurvivingData {
    /// Sorts data by how recent they are. Raft's own order comes first, by which a majority elects a member that has every
    /// acknowledged write; then the revision.
    fn recency(&self) -> (u64, u64, Revision) {
        let log = self.held.log.filter(|_| self.held.trouble.is_none()).unwrap_or_default();
        (log.last_term.unwrap_or(0), log.last_index, self.held.revision.unwrap_or_default())
    }

    /// Compares two members by how recent their data are. Terms and indexes from before a recovery belong to another log, so only
    /// the revisions count then.
    pub(crate) fn compare_recency(&self, other: &Self) -> Ordering {
        match self.held.lineage().relation_to(&other.held.lineage()) {
            LineageRelation::Recovered => self.held.revision.cmp(&other.held.revision),
            _ => self.recency().cmp(&other.recency()),
        }
    }

    pub(crate) fn is_usable(&self) -> bool {
        self.held.trouble.is_none()
    }
}

/// Lists the hosts that have data, in the order of the cluster's file. `answers` may be missing for some or all of them.
pub(crate) fn find_surviving_data(
    spec: &ClusterSpec,
    facts: &BTreeMap<String, HostFacts>,
    answers: &[(String, AgentAnswer)],
) -> Vec<SurvivingData> {
    let hosts = spec.resolve_hosts().into_iter();
    hosts
        .filter_map(|host| {
            let found = facts.get(&host.label)?;
            let data = found.data.as_ref().filter(|data| data.filled)?;
            let answer = answers.iter().find(|(label, _)| *label == host.label);
            let held = answer.and_then(|(_, answer)| answer.held.clone());
            let written = data.written.and_then(|at| Timestamp::from_second(at).ok());
            Some(SurvivingData {
                etcd_runs: found.service_running,
                held: held
                    .unwrap_or_else(|| DataDirContents { written, ..DataDirContents::default() }),
                label: host.label,
            })
        })
        .collect()
}

/// The most recent data that can be restored. If several are equal, it is the first of them.
pub fn most_recent_data(survivors: &[SurvivingData]) -> Option<&SurvivingData> {
    let usable = survivors.iter().filter(|survivor| survivor.is_usable());
    usable.rev().max_by(|a, b| a.compare_recency(b).then(a.held.written.cmp(&b.held.written)))
}

/// The path of the snapshot on the host, until it is fetched.
pub(crate) fn snapshot_path_on_host(plan: &RecoveryPlan, dirs: &data_swap::HostDirs) -> PathBuf {
    let name = dirs.data.current.file_name().unwrap_or_default().to_string_lossy().into_owned();
    dirs.data.current.with_file_name(format!("{name}.lifeboat-{}.snapshot", plan.run))
}

/// The path of the report that `lifeboat snapshot save` has printed about the snapshot.
pub(crate) fn report_path(snapshot: &Path) -> PathBuf {
    snapshot.with_added_extension("json")
}

/// Finds a snapshot that was fetched earlier in the run, if it is complete.
fn load_rescued_snapshot(journal: &Journal) -> Option<RescuedSnapshot> {
    let rescued: RescuedSnapshot = journal.load_value(RESCUED)?;
    let path = journal.rescued_snapshot_path();
    let whole = fs::metadata(&path).is_ok_and(|found| found.len() == rescued.bytes);
    whole.then_some(rescued)
}

impl RunError {
    /// Whether the data of the member are damaged or lack what was asked for, so that another try would end the same.
    pub fn is_damaged_source(&self) -> bool {
        if let Self::MemberData(error) = self {
            return error.is_damage()
                || matches!(**error, OfflineError::Point(_) | OfflineError::Apply { .. });
        }
        let Self::Hosts { failures, .. } = self else { return false };
        failures.iter().any(|failure| failure.exit_code() == Some(DAMAGED))
    }
}

impl RecoveryRun<'_> {
    /// Makes a snapshot of the planned member's data and fetches it. Steps that are done already are skipped.
    /// If the data is unusable, or has losses that are not accepted, the run is rolled back.
    /// Accepted losses are returned with the snapshot.
    ///
    /// Where the state is made on this machine, the log may continue one of `backups`, and `on_state` is told how it was found.
    pub async fn rescue_member_data(
        &self,
        backups: Option<Arc<dyn BackupSupply>>,
        on_loss: OnLoss,
        on_state: &dyn Fn(&StateReport),
    ) -> Result<(RescuedSnapshot, Vec<KnownLoss>), RunError> {
        let steps = list_steps(self.plan);
        let rescue = self.plan.rescue.as_ref().expect("the plan is that of a rescue");
        let mut fetched = load_rescued_snapshot(self.journal);
        for (number, step) in steps.iter().enumerate() {
            if !BEFORE_BUILD.contains(&step.id.as_str()) || step.id == TAKE && fetched.is_some() {
                continue;
            }
            let work = async {
                let done = self.run_rescue_step(step, &mut fetched).await;
                let must_gather = match (step.id.as_str(), &done) {
                    (TAKE, Ok(())) => rescue.is_gathered,
                    (TAKE, Err(error)) => error.is_damaged_source(),
                    (FETCH, Ok(())) => fetched.as_ref().is_some_and(|it| it.has_gap),
                    _ => false,
                };
                if !must_gather {
                    return done;
                }
                let gathering = Gathering {
                    plan: self.plan,
                    fleet: self.fleet,
                    folder: self.journal.gathered_dir(),
                    snapshot: self.journal.rescued_snapshot_path(),
                };
                let (rescued, report) = gathering.run(rescue, backups.clone()).await?;
                on_state(&report);
                Ok(self.journal.store_value(RESCUED, fetched.insert(rescued))?)
            };
            match self.record_step(&steps, number, work).await {
                Err(error) if error.is_damaged_source() => {
                    self.give_up_rescue().await?;
                    return Err(RunError::SourceUnusable(Box::new(error)));
                }
                done => done?,
            }
        }
        // The plan has only an estimate of the revision if the data is large or damaged.
        let mut plan = self.plan.clone();
        plan.record_member_snapshot(&self.journal.rescued_snapshot_path());
        if let Err(behind) = plan.refuse_member_behind() {
            self.give_up_rescue().await?;
            return Err(RunError::SourceBehind(Box::new(behind)));
        }
        let fetched = fetched.expect("the last step fetches it");
        let mut losses = fetched.list_losses();
        losses.extend(plan.find_member_loss());
        self.check_losses(&losses, on_loss).await?;
        Ok((fetched, losses))
    }

    /// An acceptance holds for the whole run: a resumed run may build its data again after it has
    /// stopped the cluster, and must not give up then.
    async fn check_losses(&self, losses: &[KnownLoss], on_loss: OnLoss) -> Result<(), RunError> {
        if losses.is_empty() || self.journal.load_value(LOSS_ACCEPTED) == Some(true) {
            return Ok(());
        }
        if let Err(refused) = on_loss.check(losses) {
            self.give_up_rescue().await?;
            return Err(RunError::SourceIncomplete(refused));
        }
        Ok(self.journal.store_value(LOSS_ACCEPTED, &true)?)
    }

    async fn run_rescue_step(
        &self,
        step: &RunStep,
        fetched: &mut Option<RescuedSnapshot>,
    ) -> Result<(), RunError> {
        if step.kind == StepKind::Fetch && fetched.is_none() {
            let part = step.hosts.first().expect("the member's host takes part");
            let remote = self.fleet.remote(part.host);
            let host = &self.fleet.hosts()[part.host];
            let from = snapshot_path_on_host(self.plan, &self.plan.host_dirs(host));
            let to = self.journal.rescued_snapshot_path();
            let rescued = fetch_snapshot(remote, &from, &to, self.fleet).await;
            let rescued = rescued.map_err(|error| RunError::Hosts {
                step: step.title.clone(),
                failures: vec![error],
            })?;
            self.journal.store_value(RESCUED, &rescued)?;
            *fetched = Some(rescued);
        }
        self.run_step_on_hosts(step, &crate::BuiltData::default()).await
    }

    /// Undoes [`rescue_member_data`](Self::rescue_member_data) and ends the run. Nothing else was changed by then.
    async fn give_up_rescue(&self) -> Result<(), RunError> {
        let steps = list_steps(self.plan);
        let is_done = |step: &&RunStep| {
            BEFORE_BUILD.contains(&step.id.as_str())
                && step.hosts.iter().any(|part| !part.undo.is_empty())
        };
        let done: Vec<_> = steps.iter().filter(is_done).collect();
        for (number, step) in done.iter().rev().enumerate() {
            let title = self.undo_title(step);
            (self.fleet.watcher)(RunEvent::Step { number: number + 1, of: done.len(), title });
            self.undo_step(step).await?;
        }
        Ok(self.journal.drop_run()?)
    }
}

/// Fetches the snapshot until it has arrived undamaged.
async fn fetch_snapshot(
    remote: &RemoteHost,
    from: &Path,
    to: &Path,
    fleet: &Fleet,
) -> Result<RescuedSnapshot, HostError> {
    let look = format!(
        "set -eu\nsha256sum <{from} | cut -c1-64\nwc -c <{from}\ncat {report}\n",
        from = quote_path(from),
        report = quote_path(&report_path(from))
    );
    let answer = fleet.run_script(remote, &look).await?;
    let rescued =
        RescuedSnapshot::parse(&answer).ok_or_else(|| remote.unexpected_answer(&answer))?;
    let label = remote.label().to_owned();
    let on_bytes =
        |bytes| (fleet.watcher)(RunEvent::Sent { label: label.clone(), bytes, of: rescued.bytes });
    let command = format!("exec cat {}", quote_path(from));
    let part = to.with_extension("part");
    let local = |source| HostError::Write { path: part.clone(), source };
    for fetches in 1.. {
        let fetch = || remote.fetch_file(&command, &part, rescued.bytes, &on_bytes);
        fleet.retry(remote, fetch).await?;
        let arrived = hosts::transfer::sha256_of_file(&part).map_err(local)?;
        if arrived == rescued.sha256 {
            break;
        }
        let error = HostError::Damaged {
            label: label.clone(),
            file: from.display().to_string(),
            arrived,
            sent: rescued.sha256.clone(),
        };
        if fetches == FETCHES_MAX {
            return Err(error);
        }
        (fleet.watcher)(RunEvent::Again {
            label: label.clone(),
            why: error.to_string(),
            left: None,
        });
    }
    durable::put_in_place(&part, to).map_err(local)?;
    Ok(rescued)
}

impl RescuedSnapshot {
    /// Reads the hash, the size and the report, which are on two lines and the rest.
    fn parse(answer: &str) -> Option<Self> {
        let mut parts = answer.splitn(3, '\n');
        let sha256 = parts.next()?.trim().to_owned();
        let bytes = parts.next()?.trim().parse().ok()?;
        let saved: SaveReport = serde_json::from_str(parts.next()?).ok()?;
        let other_base = saved.base.filter(|base| base != "database");
        let caveat = saved.caveat.or(other_base
            .map(|base| format!("its database is damaged and was rebuilt (base: {base})")));
        Some(Self {
            sha256,
            bytes,
            revision: saved.revision,
            has_gap: saved.log.as_ref().is_some_and(|log| log.missing_entries.is_some()),
            log: saved.log.map(|log| log.applied),
            caveat,
            losses: saved.losses,
        })
    }

    /// Its known losses. They have no remedy, because a run already uses all sources.
    fn list_losses(&self) -> Vec<KnownLoss> {
        self.losses.iter().map(|what| KnownLoss::new(what, Advice::NONE)).collect()
    }

    /// Describes the snapshot in one line.
    pub fn describe(&self, member: &str) -> String {
        let log = match self.log {
            None => "its WAL was skipped".to_owned(),
            Some(log) if log.beyond_commit > 0 => format!(
                "applied {} WAL entries, including {} past the recorded commit index",
                log.entries, log.beyond_commit
            ),
            Some(log) => format!("applied {} WAL entries", log.entries),
        };
        format!(
            "{member}'s data: revision {}, verified; {}",
            self.revision,
            self.caveat.as_ref().unwrap_or(&log)
        )
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn example_survivor(
        label: &str,
        revision: i64,
        term: u64,
        index: u64,
    ) -> SurvivingData {
        SurvivingData {
            label: label.to_owned(),
            held: DataDirContents {
                revision: Some(Revision(revision)),
                members: [1, 2, 3].map(MemberId).into(),
                written: Some("2026-11-22T15:58:00Z".parse().unwrap()),
                log: Some(LogBeyondDatabase {
                    last_index: index,
                    last_term: Some(term),
                    ..LogBeyondDatabase::default()
                }),
                ..DataDirContents::default()
            },
            ..SurvivingData::default()
        }
    }

    #[test]
    fn report_of_the_host_keeps_its_losses_and_its_gap() {
        let report = r#"{"revision": 7, "losses": ["3 entries"], "log": {"entries": 2,
            "lastIndex": 9, "last_index": 9, "missingEntries": 3, "missing_entries": 3}}"#;
        let rescued = RescuedSnapshot::parse(&format!("abc\n512\n{report}")).unwrap();
        assert_eq!((rescued.has_gap, rescued.log.unwrap().last_index), (true, 9));
        assert_eq!(rescued.losses, ["3 entries"]);
    }

    #[test]
    fn of_several_members_the_one_that_raft_would_elect_is_the_most_recent() {
        let label =
            |survivors: &[SurvivingData]| most_recent_data(survivors).unwrap().label.clone();
        let (older, newer) =
            (example_survivor("m1", 160, 2, 300), example_survivor("m2", 150, 3, 200));
        assert_eq!(label(&[older.clone(), newer.clone()]), "m2");
        assert_eq!(label(&[example_survivor("m3", 150, 3, 200), newer.clone()]), "m3");
        let mut damaged = newer;
        damaged.held.trouble = Some("damaged".to_owned());
        assert_eq!(label(&[damaged.clone(), older]), "m1");
        assert_eq!(most_recent_data(&[damaged]), None);
    }

    #[test]
    fn data_from_before_a_recovery_are_older_whatever_their_log_says() {
        let (before, after) =
            (example_survivor("m1", 160, 9, 5000), example_survivor("m2", 1_000_000_170, 2, 30));
        assert_eq!(most_recent_data(&[before, after]).unwrap().label, "m2");
    }
}
