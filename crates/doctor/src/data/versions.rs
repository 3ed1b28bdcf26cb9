//! Data that a version of etcd does not start on.

use super::{directory, locate};
use crate::{
    diagnosis::is_explained,
    facts::{MemberFacts, Observations},
    finding::{Cause, Finding, Step},
    live::MemberState,
};
use data_dir::V2Outline;
use etcd_schema::EtcdRelease;
use hosts::quote;

/// The minor number of a version such as `3.5.16` or `v3.5`.
fn parse_minor(version: &str) -> Option<u32> {
    let (major, minor) = EtcdRelease::series_of(version)?;
    (major == 3).then_some(minor)
}

/// The minor version that would be started, and how that is known.
fn find_binary(seen: &Observations, member: &MemberFacts) -> Option<(u32, &'static str)> {
    let own = member.local.as_ref().and_then(|local| parse_minor(local.version.as_ref()?));
    let others = || seen.responding().filter_map(|(_, state)| parse_minor(&state.version)).max();
    own.map(|minor| (minor, "its binary, or the cluster file, has version"))
        .or_else(|| Some((others()?, "its binary is unknown, and the other members run at most")))
}

/// Compares the data of a member that is down with its binary.
pub(super) fn check_binary(seen: &Observations, member: &MemberFacts) -> Option<Finding> {
    let (outline, store) = (member.data.outline()?, member.data.store()?);
    let (binary, source) = find_binary(seen, member)?;
    let minor = |version: &Option<String>| parse_minor(version.as_ref()?);
    // Before 3.6, etcd ignores a storage version that a restore has left behind.
    let storage = minor(&store.storage_version).filter(|_| binary >= 6);
    let data = minor(&store.cluster_version).max(storage)?;
    let versions = format!("the data is of etcd 3.{data}; {source} 3.{binary}");
    let v2 = &outline.v2;
    let (finding, error, lossless, loss) = if data > binary {
        (
            Finding::about(member, Cause::DataTooNew, "has data from a later version of etcd"),
            match binary {
                ..6 => "invalid downgrade".to_owned(),
                _ => format!("version \"3.{data}.0\" is not supported"),
            },
            format!("run etcd 3.{data} on this data; that changes nothing"),
            "with all its keys",
        )
    } else if binary >= 6 && v2.wal_writes > 0 || binary == 6 && v2.snapshot_keys > 0 {
        // etcd 3.7 ignores the keys in a raft snapshot.
        let error = match (binary, v2.snapshot_keys) {
            (6, 0) => "detected disallowed v2 WAL",
            (6, _) => "detected disallowed custom content in v2store",
            _ => "unexpected non-metadata legacy v2 request",
        };
        (
            Finding::about(
                member,
                Cause::V2Data,
                format!("has v2 data, which etcd 3.{binary} rejects"),
            )
            .evidence(describe_v2(v2)),
            error.to_owned(),
            format!("to keep the v2 keys, run etcd 3.{data} again, then `lifeboat doctor`"),
            "without its v2 keys",
        )
    } else {
        return None;
    };
    let finding = finding.evidence([versions, format!("etcd fails with `{error}`")]);
    let finding = finding.cure([Step::manual(lossless)]);
    if seen.has_quorum() != Some(true) {
        return Some(finding.cure(convert(seen, member, binary, loss)));
    }
    // A new member gets the cluster's version and v2 keys, so that helps only after a downgrade.
    let is_downgraded = data > binary
        && seen.serving().any(|(_, state)| parse_minor(&state.version) <= Some(binary));
    let replace = seen.replace_member(member).into_iter().filter(|_| is_downgraded);
    Some(finding.cure(replace.map(|step| Step { text: format!("or {}", step.text), ..step })))
}

/// Restores the data for another version. Several members must all be restored from one source.
fn convert(seen: &Observations, member: &MemberFacts, minor: u32, loss: &str) -> Vec<Step> {
    let has_own_wal = locate(member).is_some_and(|files| files.wal_dir.is_none());
    let ([own], true) = (member.data.members(), has_own_wal) else {
        let text = format!(
            "or, if all members are to run 3.{minor}, rebuild the cluster {loss} (set etcd.version to '3.{minor}' if the plan shows another)"
        );
        return vec![Step::run(text, seen.recover_command("run", "--from-member newest"))];
    };
    let dir = directory(member);
    let path = |name: &str| quote(&format!("{dir}/{name}"));
    let stamp = seen.now.as_second();
    let (new, kept) = (format!("lifeboat-restore-{stamp}"), format!("member.before-{stamp}"));
    let (current, restored) = (path("member"), path(&format!("{new}/member")));
    let cluster: Vec<_> = own.peer_urls.iter().map(|url| format!("{}={url}", own.name)).collect();
    let restore = format!(
        "lifeboat restore --from-data-dir {} --target-version 3.{minor} --name {} --initial-cluster {} --data-dir {}",
        quote(&dir),
        quote(&own.name),
        quote(&cluster.join(",")),
        path(&new),
    );
    let swap = format!(
        "chown -R --reference={current} {restored} && mv {current} {} && mv {restored} {current} && rmdir {}",
        path(&kept),
        path(&new),
    );
    let stop = member.stop();
    vec![
        Step { text: format!("or, to run 3.{minor}, {}", stop.text), ..stop },
        Step::run(format!("restore the data for 3.{minor}, {loss}"), restore).on(member),
        Step::run("put it in place, and keep the old data", swap).on(member),
        member.start(),
    ]
}

fn describe_v2(v2: &V2Outline) -> Option<String> {
    let V2Outline { snapshot_keys, wal_writes, example } = v2;
    Some(format!(
        "v2 keys in the raft snapshot: {snapshot_keys}; v2 writes in the WAL: {wal_writes}; for example {}",
        example.as_ref()?
    ))
}

/// Warns of what etcd 3.4 and 3.5 run with, and 3.6 does not.
pub(super) fn warn_of_upgrades(seen: &Observations, findings: &mut Vec<Finding>) {
    for member in &seen.members {
        let Some(outline) = member.data.outline() else { continue };
        let is_old = |state: &&MemberState| parse_minor(&state.version).is_some_and(|it| it < 6);
        let old = member.state().filter(is_old);
        if member.state().is_some() && old.is_none() || is_explained(findings, member) {
            continue;
        }
        let rows = old.filter(|_| member.is_serving()).map(|state| compare_rows(member, state));
        let (rows, v2) = (rows.unwrap_or_default(), describe_v2(&outline.v2));
        let rows_cure = (!rows.is_empty()).then(|| {
            Step::manual("before the upgrade, run etcd 3.5.30 or a later 3.5, which corrects the member list")
        });
        let v2_cure = v2.is_some().then(|| {
            Step::manual("before the upgrade, copy the v2 keys that you need to v3 and delete them all (ETCDCTL_API=2 etcdctl rm); then restart each member once with --snapshot-count=1, and write a v3 key")
        });
        if rows_cure.is_some() || v2_cure.is_some() {
            findings.push(
                Finding::about(member, Cause::UpgradeBlocked, "is not ready for etcd 3.6")
                    .evidence(rows.into_iter().chain(v2))
                    .cure(rows_cure.into_iter().chain(v2_cure)),
            );
        }
    }
}

/// Compares the database's member list, which 3.6 goes by, with the one that the member uses.
fn compare_rows(member: &MemberFacts, state: &MemberState) -> Vec<String> {
    let Some((wal, store)) = member.data.wal().zip(member.data.store()) else { return Vec::new() };
    // The files were read later, and the membership may have changed in between.
    if wal.member != state.id || wal.last_membership_change > state.applied_index {
        return Vec::new();
    }
    let rows = &store.member_rows;
    let stale = rows.iter().filter(|row| state.members.iter().all(|listed| listed.id != row.id));
    let stale =
        stale.map(|row| format!("its database lists the former member {} ({})", row.name, row.id));
    let wrong = state.members.iter().filter_map(|listed| {
        let problem = match rows.iter().find(|row| row.id == listed.id) {
            None => "lacks the member",
            Some(row) if row.is_learner && !listed.is_learner => "still has as a learner the voter",
            Some(_) => return None,
        };
        Some(format!("its database {problem} {} ({})", listed.name, listed.id))
    });
    stale.chain(wrong).collect()
}
