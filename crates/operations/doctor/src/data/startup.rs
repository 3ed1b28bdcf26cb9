//! Why the data of a member that does not respond keeps it from starting.

use super::{Contents, DamageKind, directory, has_responded, versions};
use crate::{
    diagnosis::is_explained,
    facts::{MemberFacts, Observations},
    finding::{Cause, Finding, Step, only_if},
    live::{FaultKind, ListedMember},
    logs::join_cluster,
};
use etcd_schema::ClusterId;
use hosts::{quote, quote_path};

/// A finding, and whether its cure continues with new data for the member.
enum Fault {
    Curable(Finding),
    DataLost(Finding),
}

pub(super) fn diagnose(seen: &Observations, findings: &mut Vec<Finding>) {
    let stalled = seen.members.iter().filter(|member| member.fault() == Some(FaultKind::Stalled));
    findings.extend(stalled.filter_map(|member| check_ahead(seen, member)));
    let down = seen.members.iter().filter(|member| !is_running(seen, member));
    let faults: Vec<_> = down
        .filter_map(|member| {
            let fault = check_empty(seen, member, findings)
                .or_else(|| check_cluster(seen, member))
                .or_else(|| check_left_out(seen, member))
                .or_else(|| check_diverged(seen, member).map(Fault::Curable))
                .or_else(|| check_removal(seen, member))
                .or_else(|| check_ahead(seen, member).map(Fault::Curable))
                .or_else(|| check_other_wal(member).map(Fault::Curable))
                .or_else(|| check_damage(member))
                .or_else(|| versions::check_binary(seen, member).map(Fault::Curable))
                .or_else(|| check_backups(seen, member))?;
            Some((member, fault))
        })
        .collect();
    let is_lost_voter = |(member, fault): &&(&MemberFacts, Fault)| {
        matches!(fault, Fault::DataLost(it) if it.cause != Cause::MemberRemoved)
            && (member.data.last_index().is_none()
                || member.data.damage.is_none()
                || seen.count_voters() == 1)
            && find_listed(seen, member).is_none_or(|listed| !listed.is_learner)
    };
    let lost = faults.iter().filter(is_lost_voter).count();
    let voters = match seen.listed_members().iter().filter(|listed| !listed.is_learner).count() {
        0 if seen.cluster_file.is_some() => Some(seen.members.len()),
        0 if seen.members.iter().all(|member| member.data.recorded_members().len() == 1) => Some(1),
        0 => {
            let mut stored = seen.backups.iter().flat_map(|backups| &backups.report.clusters);
            let is_alone = seen.members.len() + seen.unexamined.len() == 1;
            (is_alone && stored.any(|it| it.backed_up.as_ref().is_some_and(|it| it.members == 1)))
                .then_some(1)
        }
        voters => Some(voters),
    };
    let is_quorum_lost =
        seen.has_quorum() != Some(true) && voters.is_some_and(|voters| lost * 2 >= voters);
    for (member, fault) in faults {
        findings.push(match fault {
            Fault::Curable(finding) => finding,
            Fault::DataLost(finding) if is_copy(seen, member) => finding.cure([Step::manual(
                "the member itself serves, so this is not its current data; leave the member as it is",
            )]),
            Fault::DataLost(finding) => {
                let cure = seen.renew(member, finding.cause, is_quorum_lost);
                finding.cure(cure)
            }
        });
    }
}

/// Whether only a directory was examined, and the member that it belongs to serves.
fn is_copy(seen: &Observations, member: &MemberFacts) -> bool {
    let listed = find_listed(seen, member).filter(|_| member.live.is_none());
    listed.is_some_and(|listed| seen.serving().any(|(_, state)| state.id == listed.id))
}

/// Whether its etcd runs, even if its own endpoint is unknown or out of reach.
fn is_running(seen: &Observations, member: &MemberFacts) -> bool {
    // A directory without an endpoint may be a copy of a running member's.
    let listed = member.live.as_ref().and(find_listed(seen, member));
    let is_own = |id| member.data.wal().is_some_and(|wal| wal.member == id);
    has_responded(member)
        || listed.is_some_and(|it| is_own(it.id) && seen.is_linked(it.id) == Some(true))
}

fn find_listed<'s>(seen: &'s Observations, member: &MemberFacts) -> Option<&'s ListedMember> {
    let listed = || seen.listed_members().iter();
    let by_id = member.data.wal().and_then(|wal| listed().find(|it| it.id == wal.member));
    by_id.or_else(|| listed().find(|it| member.is(it) || member.data.name() == Some(&it.name)))
}

fn check_empty(seen: &Observations, member: &MemberFacts, earlier: &[Finding]) -> Option<Fault> {
    let dir = directory(member);
    let is_lone_directory = member.live.is_none() && seen.cluster_file.is_none();
    let is_unexplained = !is_explained(earlier, member);
    let (state, error) = match &member.data.contents {
        Contents::Unreadable(error) if is_lone_directory && is_unexplained => {
            let finding = Finding::about(member, Cause::AccessDenied, "cannot be read");
            let step = Step::manual("run as root or as its owner; otherwise check its disk");
            return Some(Fault::Curable(finding.evidence([error.clone()]).cure([step])));
        }
        Contents::Nothing if is_lone_directory => {
            let finding =
                Finding::about(member, Cause::NotDataDirectory, "is not an etcd data directory");
            return Some(Fault::Curable(
                finding.evidence([format!("{dir} has neither member/snap/db nor a WAL")]).cure([
                    Step::manual("specify etcd's --data-dir, which is the parent of `member`"),
                    Step::manual("if it was emptied, run `lifeboat doctor` with a cluster file"),
                ]),
            ));
        }
        Contents::Nothing => ("has neither a database nor a WAL", None),
        Contents::Data(outline) if outline.is_empty => match outline.wal {
            None => ("has an empty database and no WAL", Some("has already been bootstrapped")),
            Some(_) => ("has only the files of a first start", Some("tocommit … is out of range")),
        },
        _ => return None,
    };
    let mut evidence = vec![format!("{dir} {state}")];
    let mut cure = vec![Step::manual(
        "first check that its volume is mounted, and that its data or WAL is not in another directory",
    )];
    // A member publishes its client URLs when it has joined its cluster.
    let lists = seen.members.iter().filter(|it| !it.data.is_empty()).map(|it| it.data.members());
    let is_cluster_known = seen.reference().is_some() || lists.flatten().next().is_some();
    if is_cluster_known {
        let listed = find_listed(seen, member);
        let has_joined = listed.is_some_and(|listed| !listed.client_urls.is_empty());
        // A start does not help a member that the serving cluster does not know.
        let must_join = is_lone_directory
            || seen.has_quorum() == Some(true) && is_unexplained && !member.log.is_start_rejected();
        if !has_joined && (listed.is_some() || !must_join) {
            return None;
        }
        evidence.extend(listed.map(|it| format!("the cluster knows it as member {}", it.id)));
    } else {
        // A founding member waits for its peers, and `recover replace` writes only a WAL.
        let outline = member.data.outline();
        let is_waiting = member.data.wal().is_some_and(|wal| wal.last_index > 0)
            || outline.is_some_and(|outline| !outline.has_database);
        if is_waiting || !is_unexplained || member.log.is_start_rejected() {
            return None;
        }
        let mut stored = seen.backups.iter().flat_map(|it| &it.report.clusters);
        if stored.all(|it| it.last_backup.is_none()) {
            let steps = create_directory(member).into_iter().chain([member.start()]);
            cure.extend(only_if("it is new and has never held data", steps));
        }
    }
    evidence
        .extend(error.map(|error| format!("in an existing cluster, etcd fails with `{error}`")));
    let finding = Finding::about(member, Cause::MemberEmptied, "has no data");
    Some(Fault::DataLost(finding.evidence(evidence).cure(cure)))
}

/// etcd's user may lack the right to create its data directory.
fn create_directory(member: &MemberFacts) -> Option<Step> {
    let local = member.local.as_ref().filter(|_| member.data.outline().is_none())?;
    let dir = quote_path(local.data_dir.as_ref()?);
    let owner = quote(local.find_other_user()?);
    let command = format!("mkdir -p -m 700 {dir} && chown {owner} {dir}");
    Some(Step::run("create its data directory for etcd's user", command).on(member))
}

fn cluster_of(member: &MemberFacts) -> Option<ClusterId> {
    member.state().map(|state| state.cluster_id).or(member.data.wal().map(|wal| wal.cluster))
}

/// The ID of a cluster with more members here than the member's own.
fn find_larger_cluster(seen: &Observations, member: &MemberFacts) -> Option<ClusterId> {
    let size = |id: ClusterId| {
        let serving = seen.serving().filter(|(_, state)| state.cluster_id == id);
        let examined = seen.members.iter().filter(|it| cluster_of(it) == Some(id)).count();
        serving.map(|(_, state)| state.members.len()).fold(examined, usize::max)
    };
    let largest = seen.members.iter().filter_map(cluster_of).max_by_key(|id| size(*id))?;
    (size(largest) > size(cluster_of(member)?)).then_some(largest)
}

/// Whether the member's data is of another cluster than that of most members.
pub(crate) fn is_foreign(seen: &Observations, member: &MemberFacts) -> bool {
    find_larger_cluster(seen, member).is_some()
}

fn check_cluster(seen: &Observations, member: &MemberFacts) -> Option<Fault> {
    let (own, theirs) = (cluster_of(member)?, find_larger_cluster(seen, member)?);
    // One host may run members of unrelated clusters.
    if seen.cluster_file.is_none() && find_listed(seen, member).is_none() {
        return None;
    }
    let revision = |it: &MemberFacts| {
        it.state().map(|state| state.revision).or(it.data.store().map(|store| store.revision))
    };
    let others = seen.members.iter().filter(|it| cluster_of(it) == Some(theirs));
    let finding =
        Finding::about(member, Cause::OtherCluster, "has the data of a different cluster")
            .evidence([
                format!("{} has cluster ID {own}, and the others {theirs}", directory(member)),
                "with such data, etcd logs `cluster ID mismatch`".to_owned(),
            ]);
    let is_added = find_listed(seen, member).is_some_and(|listed| listed.name.is_empty());
    if is_added && member.data.is_empty() && seen.has_quorum() == Some(true) {
        let predicate = "was added, but has tried to found a new cluster";
        let clear = Step::manual(format!(
            "move away the contents of {}, which has no keys",
            directory(member)
        ));
        let failed =
            Finding::about(member, Cause::JoinFailed, predicate).evidence(finding.evidence);
        return Some(Fault::Curable(
            failed.cure([member.stop(), clear]).cure(join_cluster(seen, member)),
        ));
    }
    if revision(member) <= others.filter_map(revision).max() {
        return Some(Fault::DataLost(finding));
    }
    Some(Fault::Curable(finding.cure(seen.choose_data(member))))
}

/// A former peer serves recovered data. Starting this member could bring the old cluster back too.
fn check_left_out(seen: &Observations, member: &MemberFacts) -> Option<Fault> {
    let (own, (_, state)) = (cluster_of(member)?, seen.serving().next()?);
    let urls = &state.own_entry()?.peer_urls;
    let revision = member.data.store().map(|store| store.revision).unwrap_or_default();
    let is_left_out = own != state.cluster_id
        && repository::lineage::is_bump(revision, state.revision)
        && member.data.members().iter().any(|it| it.peer_urls == *urls && !member.is(it));
    let finding = Finding::about(member, Cause::OtherCluster, "was left out of a recovery");
    is_left_out
        .then(|| Fault::DataLost(finding.evidence(["starting it could split the cluster".into()])))
}

fn check_removal(seen: &Observations, member: &MemberFacts) -> Option<Fault> {
    let wal = member.data.wal()?;
    let serving = seen.serving().filter(|(_, state)| state.cluster_id == wal.cluster);
    let is_listed = serving.map(|(_, state)| state.members.iter().any(|it| it.id == wal.member));
    // The files were read later, and the member may have been added in between.
    let is_list_current = wal.last_index > 0
        && seen.serving().any(|(_, state)| state.applied_index >= wal.last_membership_change);
    let source = match is_listed.reduce(|one, other| one || other) {
        Some(false) if is_list_current => "the cluster's member list does not have",
        None if member.data.store()?.is_removed => "its data records the removal of",
        _ => return None,
    };
    let finding = Finding::about(member, Cause::MemberRemoved, "was removed from the cluster")
        .evidence([
            format!("{source} its member ID {}", wal.member),
            "etcd stops with `the member has been permanently removed from the cluster`".into(),
        ]);
    let serving = seen.serving().filter(|(_, state)| state.cluster_id == wal.cluster);
    let revisions = member.data.store().zip(serving.map(|(_, state)| state.revision).max());
    if revisions.is_some_and(|(store, served)| store.revision > served) {
        return Some(Fault::Curable(finding.cure(seen.choose_data(member))));
    }
    let added = seen.listed_members().iter().find(|it| it.name.is_empty() && member.is(it));
    let finding = finding.evidence(added.map(|it| {
        format!("it was added again as {}, but starts with its old ID instead of joining", it.id)
    }));
    let step = Step::manual("if that was intended, disable its etcd; otherwise continue");
    Some(Fault::DataLost(finding.cure([step])))
}

/// Emptied members can form a cluster with the same IDs. This member would lose its data to them.
fn check_ahead(seen: &Observations, member: &MemberFacts) -> Option<Finding> {
    let cluster = cluster_of(member)?;
    let revision = member.revision()?;
    let serving = seen.serving().filter(|(_, state)| state.cluster_id == cluster);
    let served = serving.map(|(_, state)| state.revision).max()?;
    // A member that is only out of doctor's reach has gone on while the others were queried.
    let is_halted = match member.fault()? {
        FaultKind::Stalled | FaultKind::Hangs => true,
        _ => !member.files.is_in_use,
    };
    let finding = Finding::about(member, Cause::OtherCluster, "has later data than the cluster");
    let evidence = format!("it is at revision {revision}, and the others at {served}");
    (revision > served && is_halted)
        .then(|| finding.evidence([evidence]).cure(seen.choose_data(member)))
}

/// Emptied or forced members keep their IDs, and may have passed this member's revision. Starting
/// it would mix both histories.
fn check_diverged(seen: &Observations, member: &MemberFacts) -> Option<Finding> {
    let (cluster, revision) = (cluster_of(member)?, member.revision()?);
    let is_passed =
        seen.serving().any(|(_, state)| state.cluster_id == cluster && state.revision >= revision);
    if !is_passed
        || member.data.is_empty()
        || member.data.damage.is_some()
        || member.files.is_in_use
    {
        return None;
    }
    let finding =
        Finding::about(member, Cause::OtherCluster, "may have writes that the cluster lacks");
    let evidence =
        "the others were forced into a new cluster or started empty, or one side is corrupt";
    Some(finding.evidence([evidence.to_owned()]).cure(seen.cure_divergence(member)?))
}

/// `--wal-dir` was added without moving the WAL, so etcd has started a new one.
fn check_other_wal(member: &MemberFacts) -> Option<Finding> {
    let unused = member.data.unused_wal_index?;
    let used = member.data.wal().map_or(0, |wal| wal.last_index);
    let evidence = format!(
        "the WAL in {}/member/wal ends at entry {unused}, and the one in its --wal-dir at {used}",
        directory(member)
    );
    let remove = Step::manual(format!("remove the setting `wal-dir` from {}", member.settings()));
    let finding = Finding::about(member, Cause::DataMoved, "does not use its own WAL");
    (unused > used)
        .then(|| finding.evidence([evidence]).cure([member.stop(), remove, member.start()]))
}

fn check_damage(member: &MemberFacts) -> Option<Fault> {
    let damage = member.data.damage.as_ref()?;
    let (wal, store) = (member.data.wal(), member.data.store());
    let is_behind = damage.kind == DamageKind::LostEntries
        && wal
            .zip(store)
            .is_some_and(|(wal, db)| !wal.is_damaged && wal.last_index < db.applied_index);
    let finding = match is_behind {
        true => Finding::about(member, Cause::MemberBehind, "has lost the end of its WAL"),
        false => Finding::about(member, Cause::DataDamaged, "has damaged data"),
    };
    let error = is_behind.then(|| "etcd can fail with `tocommit … is out of range`".to_owned());
    let locate = (damage.kind == DamageKind::NoWal).then(|| {
        Step::manual("if its WAL is in another directory, specify that; otherwise continue")
    });
    Some(Fault::DataLost(
        finding.evidence(damage.reasons.iter().cloned()).evidence(error).cure(locate),
    ))
}

/// The cluster would start without the latest writes, as after its disks were reverted.
fn check_backups(seen: &Observations, member: &MemberFacts) -> Option<Fault> {
    let revision = member.data.revision().filter(|_| member.live.is_some())?;
    let holders = Vec::from_iter(seen.members.iter().filter(|other| !other.data.is_empty()));
    let is_all_known = member.data.members().len() <= seen.members.len()
        && seen.list_unseen().is_empty()
        && holders.iter().all(|other| other.data.revision().is_some());
    let latest = holders.into_iter().max_by_key(|other| other.data.revision());
    let cure = seen.restore_if_behind(latest.filter(|_| is_all_known)?)?;
    let finding = Finding::about(member, Cause::MemberBehind, "has older data than its backups");
    let evidence = format!("{} is at revision {revision}", directory(member));
    Some(Fault::Curable(finding.evidence([evidence]).cure(cure)))
}
