//! What a member's data directory holds.

mod compaction;
mod startup;
pub(crate) mod truncation;
mod upgrade;
mod versions;

use crate::{
    Diagnosis, Invocation,
    facts::{MemberFacts, Observations},
    files,
    finding::{Cause, Finding, Step},
    live::ListedMember,
    local::LocalMember,
    obstacles, process,
};
use data_dir::{
    OfflineError, Outline, StoppedMember, StoreOutline, TruncatedWal, WalOutline,
    list_raft_members, list_wal_truncations, outline,
    repair::{RepairError, check},
};
use etcd_live::one_line;
use etcd_schema::Member;
use hosts::quote;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::{io::ErrorKind, path::Path};

pub(crate) use compaction::OfflineCompaction;
pub(crate) use startup::is_foreign;
pub(crate) use upgrade::lacks_upgrade_facts;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DataFacts {
    contents: Contents,
    members: Vec<ListedMember>,
    /// The members in the raft snapshot and the WAL, if the database lacks some client URL.
    raft_members: Vec<ListedMember>,
    damage: Option<Damage>,
    /// The revision of the database with its WAL, if both were verified or can be repaired.
    revision: Option<units::Revision>,
    /// The last entry of a WAL in the data directory, if etcd is set to use another place.
    unused_wal_index: Option<u64>,
    truncations: Vec<TruncatedWal>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
enum Contents {
    #[default]
    NotRead,
    /// The error.
    Unreadable(String),
    /// There is neither a database nor a WAL.
    Nothing,
    Data(Box<Outline>),
}

/// What the check of `lifeboat repair` found.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Damage {
    kind: DamageKind,
    reasons: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DamageKind {
    /// `repair` rebuilds the data.
    Repairable,
    /// `repair` rebuilds the data, but writes may be missing.
    RepairableWithLoss,
    /// One of several members has lost WAL entries.
    LostEntries,
    /// The WAL alone cannot rebuild the database.
    NeedsBase,
    /// The WAL is missing, unreadable, or of another member.
    NoWal,
}

impl DataFacts {
    /// The member list in the data.
    pub(crate) fn members(&self) -> &[ListedMember] {
        &self.members
    }

    /// That list, or else a less exact one that does not need the database.
    pub(crate) fn recorded_members(&self) -> &[ListedMember] {
        if self.members.is_empty() { &self.raft_members } else { &self.members }
    }

    /// The index of its last raft entry, if the data is intact.
    pub(crate) fn last_index(&self) -> Option<u64> {
        let is_usable = self.damage.as_ref().is_none_or(|it| it.kind == DamageKind::Repairable);
        self.wal().filter(|_| is_usable && !self.is_empty()).map(|wal| wal.last_index)
    }

    pub(crate) fn revision(&self) -> Option<units::Revision> {
        self.revision
    }

    pub(crate) fn damage_kind(&self) -> Option<DamageKind> {
        self.damage.as_ref().map(|damage| damage.kind)
    }

    /// Its cluster, and the revision of its database.
    pub(crate) fn position(&self) -> Option<(etcd_schema::ClusterId, units::Revision)> {
        Some((self.wal()?.cluster, self.store()?.revision))
    }

    /// The member's name, as its data records it.
    pub(crate) fn name(&self) -> Option<&str> {
        let id = self.wal()?.member;
        let own = self.members.iter().find(|listed| listed.id == id && !listed.name.is_empty());
        own.map(|own| own.name.as_str())
    }

    /// The same name, also if only the raft files are readable.
    pub(crate) fn recorded_name(&self) -> Option<&str> {
        let id = self.wal()?.member;
        let own = self.recorded_members().iter().find(|listed| listed.id == id);
        own.map(|own| own.name.as_str()).filter(|name| !name.is_empty())
    }

    /// Whether this file of the WAL directory has the only copy of committed writes.
    pub(crate) fn has_lost_writes_in(&self, file: &Path) -> bool {
        self.truncations.iter().any(|truncation| truncation.file.file_name() == file.file_name())
    }

    pub(crate) fn outline(&self) -> Option<&Outline> {
        if let Contents::Data(outline) = &self.contents { Some(outline) } else { None }
    }

    fn wal(&self) -> Option<&WalOutline> {
        self.outline()?.wal.as_ref()
    }

    fn store(&self) -> Option<&StoreOutline> {
        self.outline()?.store.as_ref()
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self.contents, Contents::Nothing) || self.outline().is_some_and(|it| it.is_empty)
    }
}

fn locate(member: &MemberFacts) -> Option<StoppedMember> {
    let local = member.local.as_ref()?;
    Some(StoppedMember::new(local.data_dir.as_ref()?, local.wal_dir.clone()))
}

/// The data directory, for messages.
pub(crate) fn directory(member: &MemberFacts) -> String {
    locate(member).map(|files| files.data_dir.display().to_string()).unwrap_or_default()
}

/// Whether etcd has responded, if only to reject the user.
fn has_responded(member: &MemberFacts) -> bool {
    member.state().is_some() || member.is_denied()
}

/// Reads what takes no pass over the database. etcd may be running.
pub(crate) fn read(member: &mut MemberFacts) {
    let Some(files) = locate(member) else {
        let is_unknown = member.local.as_ref().is_none_or(|local| local.unmounted_dir.is_none());
        let why = "its data: the data directory is unknown";
        return member.unchecked.extend(is_unknown.then(|| why.to_owned()));
    };
    if is_full_tmpfs(&files.data_dir) {
        return member.unchecked.push("its data: free some space first".to_owned());
    }
    member.data.contents = match outline(&files) {
        Ok(outline) => Contents::Data(outline.into()),
        Err(error @ OfflineError::NotADataDir { .. }) => {
            let is_running = has_responded(member);
            member.unchecked.extend(is_running.then(|| format!("its data: {error}")));
            Contents::Nothing
        }
        Err(error) => {
            let is_denied = matches!(&error, OfflineError::Io { source, .. }
                if source.kind() == ErrorKind::PermissionDenied);
            let hint = if is_denied { "; run as root" } else { "" };
            member.unchecked.push(format!("its data: {}{hint}", one_line(&error)));
            Contents::Unreadable(one_line(&error))
        }
    };
    let local = member.local.as_ref().filter(|local| local.wal_dir.is_some());
    let default = local.and_then(|_| outline(&StoppedMember::new(&files.data_dir, None)).ok()?.wal);
    member.data.unused_wal_index = default.map(|wal| wal.last_index);
    member.data.truncations = list_wal_truncations(&files);
    let convert = |it: Member| {
        ListedMember {
            id: it.id,
            name: it.name,
            peer_urls: it.peer_urls,
            client_urls: it.client_urls,
            is_learner: it.is_learner,
        }
        .with_own_host()
    };
    let data = &mut member.data;
    let stored = data.store().map(|store| store.members.clone()).unwrap_or_default();
    data.members = stored.into_iter().map(convert).collect();
    if data.members.is_empty() || data.members.iter().any(|it| it.client_urls.is_empty()) {
        data.raft_members = list_raft_members(&files).into_iter().map(convert).collect();
    }
    for listed in data.members.iter_mut().filter(|it| it.client_urls.is_empty()) {
        let mut published = data.raft_members.iter().filter(|it| !it.client_urls.is_empty());
        if let Some(known) = published.find(|it| it.id == listed.id) {
            listed.name.clone_from(&known.name);
            listed.client_urls.clone_from(&known.client_urls);
        }
    }
}

/// On tmpfs, reading a hole of a mapped file takes space, and kills the process if there is none.
/// An overlay does not show whether it writes to one.
fn is_full_tmpfs(directory: &Path) -> bool {
    const TMPFS_AND_OVERLAY: [rustix::fs::FsWord; 2] = [crate::files::TMPFS, 0x794c_7630];
    let stats = rustix::fs::statfs(directory);
    stats.is_ok_and(|it| {
        TMPFS_AND_OVERLAY.contains(&it.f_type) && it.f_blocks > 0 && it.f_bavail < 256
    })
}

/// Checks every page and WAL record of a member that does not respond.
pub(crate) fn verify(member: &mut MemberFacts) {
    let Some(files) = locate(member).filter(|_| member.data.outline().is_some()) else { return };
    if member.live.is_none() {
        member.out_of_scope.push("etcd itself was not queried, only its files".to_owned());
    }
    if member.data.is_empty() || has_responded(member) {
        return;
    }
    let checked = check(&files);
    member.data.revision = checked.as_ref().ok().map(|(plan, _)| plan.state.revision);
    let (kind, reasons) = match checked {
        Ok((plan, false)) => {
            let doubt = plan.state.disagreement.filter(|_| !plan.state.is_complete());
            return member.unchecked.extend(doubt.map(|doubt| format!("its data: {doubt}")));
        }
        Ok((plan, true)) => {
            let state = plan.state;
            let kind = match state.is_complete() {
                true => DamageKind::Repairable,
                false => DamageKind::RepairableWithLoss,
            };
            let database = state.passed_over.into_iter().take(1);
            let loss = state.loss.map(|loss| loss.to_string());
            let reasons = database.chain(state.log_damage).chain(plan.snapshot_fault).chain(loss);
            (kind, reasons.collect())
        }
        Err(RepairError::LostEntries { why, .. }) => (DamageKind::LostEntries, vec![why]),
        Err(RepairError::State(OfflineError::NoState { tried, .. })) => {
            (DamageKind::NeedsBase, tried)
        }
        Err(RepairError::State(error @ OfflineError::Database { .. })) => {
            (DamageKind::NeedsBase, vec![one_line(&error)])
        }
        Err(RepairError::State(
            error @ (OfflineError::NoLog { .. } | OfflineError::Wal { .. }),
        )) => (DamageKind::NoWal, vec![one_line(&error)]),
        Err(_) if member.data.store().is_some_and(|store| store.is_removed) => return,
        Err(error) => {
            let why = one_line(&error);
            return member.unchecked.push(format!("the integrity of its data: {why}"));
        }
    };
    member.data.damage = Some(Damage { kind, reasons });
}

pub(crate) fn diagnose(seen: &Observations, findings: &mut Vec<Finding>) {
    startup::diagnose(seen, findings);
    upgrade::diagnose(seen, findings);
    if seen.reference().is_none() {
        report_stored_alarms(seen, findings);
    }
}

/// Diagnoses a data directory whose integrity the caller checks. Queries no member and no service.
pub fn diagnose_directory(data_dir: &Path, wal_dir: Option<&Path>) -> Vec<Finding> {
    let mut member = MemberFacts::of_local(LocalMember::of_directory(data_dir, wal_dir));
    obstacles::read(&mut member, process::LIMIT * 4);
    files::read(&mut member);
    read(&mut member);
    let mut command = format!("lifeboat doctor {}", quote(&data_dir.to_string_lossy()));
    command.extend(wal_dir.map(|dir| format!(" --wal-dir {}", quote(&dir.to_string_lossy()))));
    let (now, members) = (Timestamp::now(), vec![member]);
    let invocation = Invocation { command, ..Invocation::default() };
    let seen = Observations { now, members, invocation, ..Observations::default() };
    let mut findings = Diagnosis::of(&seen).findings;
    // A directory alone does not show whether the cluster needs a restore, or from where.
    for step in findings.iter_mut().flat_map(|it| &mut it.cure).filter(|it| it.restores()) {
        let examine = Step::run("find the best source of data, on its host", "lifeboat doctor");
        *step = Step { only_if: step.only_if.take(), ..examine };
    }
    findings
}

/// The alarms outlast a restart. With a running member, other rules report them.
fn report_stored_alarms(seen: &Observations, findings: &mut Vec<Finding>) {
    let usable = seen.members.iter().filter(|member| !is_foreign(seen, member));
    let latest = usable.filter_map(|it| Some((it, it.data.store()?, it.data.last_index()?)));
    let Some((member, store, _)) = latest.max_by_key(|(.., index)| *index) else { return };
    let evidence = |alarm: &str, error: &str| {
        [format!("{} has the alarm {alarm}: writes fail with `{error}`", directory(member))]
    };
    if store.has_space_alarm {
        let cure = if OfflineCompaction::of(member).is_some() {
            let fix = "compact, defragment and disarm the alarm; the old files are kept";
            let quota = format!(
                "if the alarm returns, raise `quota-backend-bytes` in {}, and repeat these steps",
                member.settings()
            );
            vec![member.stop(), seen.doctor_fix(fix), member.start(), Step::manual(quota)]
        } else {
            let fix =
                "compact, defragment and disarm the alarm (add --endpoints if etcd is not found)";
            vec![member.start(), seen.doctor_fix(fix)]
        };
        findings.push(
            Finding::new(Cause::DatabaseFull, "the database has reached its quota")
                .evidence(evidence("NOSPACE", "database space exceeded"))
                .cure(cure),
        );
    }
    if store.has_corruption_alarm {
        let compare = "start all members, and run `lifeboat doctor` with their --endpoints or a cluster file to find the one that differs";
        findings.push(
            Finding::new(Cause::DataDiffers, "etcd has found that members hold different data")
                .evidence(evidence("CORRUPT", "corrupt cluster"))
                .cure([Step::manual(compare)]),
        );
    }
}

#[cfg(test)]
mod tests;
