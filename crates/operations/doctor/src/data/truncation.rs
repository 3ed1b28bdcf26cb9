//! Committed writes that etcd has dropped when it truncated a damaged WAL.

use crate::{
    backups::back_up,
    facts::{MemberFacts, Observations},
    finding::{Cause, Finding, Step},
};
use data_dir::TruncatedWal;
use hosts::quote_path;

pub(crate) fn diagnose(seen: &Observations, findings: &mut Vec<Finding>) {
    for member in &seen.members {
        let truncations = member.data.truncations.iter();
        findings.extend(truncations.map(|truncation| report(seen, member, truncation)));
    }
}

fn report(seen: &Observations, member: &MemberFacts, truncation: &TruncatedWal) -> Finding {
    let TruncatedWal { file, kept_index, committed_index, key_count, example_keys } = truncation;
    let file = quote_path(file);
    let entries = format!(
        "etcd truncated its WAL at a damaged record after entry {kept_index}, but {file} has committed entries up to {committed_index}"
    );
    let keys = (*key_count > 0).then(|| {
        format!(
            "keys that the readable entries put: {key_count}, such as {}",
            example_keys.join(", ")
        )
    });
    let compare = seen.invocation.has_repository.then(|| {
        back_up(seen, "take a backup; if it reports a loss, the backups have some of these writes, so run doctor again")
    });
    let redo = Step::manual(
        "repeat the lost writes, which cannot be replayed across the damage, and restart etcd's clients, such as kube-apiserver",
    );
    let keep = Step::run(
        "move the file away, which ends this report; it contains the lost values",
        format!("mv {file} ~/"),
    );
    Finding::about(member, Cause::MemberBehind, "has lost committed writes")
        .evidence([entries])
        .evidence(keys)
        .cure(compare)
        .cure([redo, keep.on(member)])
}
