//! What to do about each finding in Kubernetes. The findings' own hints are written for a host.

use crate::{
    api::{EtcdBackupSchedule, EtcdBackupScheduleStatus},
    help::{in_objects, select_store},
    schedule::{
        RETAINED, REVISION_FALLEN, ready::READY, recording::RECORDING,
        shared_name::advise_confirmation,
    },
};
use kube::ResourceExt;
use status::{ClusterStatus, Finding, FindingKind, Severity};

/// Describes a finding of the verdict, with its remedy.
pub(in crate::schedule) fn explain(
    schedule: &EtcdBackupSchedule,
    status: &EtcdBackupScheduleStatus,
    verdict: &ClusterStatus,
    finding: &Finding,
) -> String {
    match write_remedy(schedule, status, verdict, finding) {
        remedy if remedy.is_empty() => finding.message.clone(),
        remedy => format!("{}; {remedy}", finding.message),
    }
}

fn write_remedy(
    schedule: &EtcdBackupSchedule,
    status: &EtcdBackupScheduleStatus,
    verdict: &ClusterStatus,
    finding: &Finding,
) -> String {
    let spec = &schedule.spec.template.spec;
    let namespace = schedule.namespace().unwrap_or_default();
    let selection = select_store(&namespace, &spec.store_name, &spec.cluster.name);
    let command = |template: &str| selection.complete(template, &[]);
    let back_up = write_trigger(schedule, "run");
    let confirm = |last| advise_confirmation(schedule, status, last);
    let own_hint = || in_objects(&finding.help.selecting(&selection));
    match finding.kind {
        FindingKind::NoBackup => format!("see the {READY} condition"),
        FindingKind::ClusterSplit => {
            "compare the members' lists with `etcdctl member list`, and look for --force-new-cluster in their command".to_owned()
        }
        FindingKind::ClusterChanged => format!(
            "if etcd has lost its data, create an EtcdRestore; if it was restored or replaced on purpose, back it up: {back_up}"
        ),
        FindingKind::BackupBlocked => {
            format!("check etcd and spec.template.spec.cluster, and then back up: {back_up}")
        }
        FindingKind::BackupStale => format!("see the {READY} condition; to back up now: {back_up}"),
        FindingKind::BackupDamaged if finding.severity == Severity::Warning => {
            command("check the store; `lifeboat verify --all` names them")
        }
        FindingKind::BackupDamaged => format!("check the store, and take a new backup: {back_up}"),
        FindingKind::BackupUnverified => {
            format!("check that every etcd member is healthy, and take a new backup: {back_up}")
        }
        FindingKind::ClusterNameShared => format!(
            "if etcd has lost its data, create an EtcdRestore first; otherwise give each cluster its own cluster.name; then, if this cluster keeps the name, {}",
            confirm(None)
        ),
        FindingKind::RevisionFell if verdict.fallen.iter().any(|fall| fall.loss.is_some()) => {
            format!("the {REVISION_FALLEN} condition shows how to restore or confirm it")
        }
        FindingKind::RevisionFell => command(
            "if etcd has lost data, create an EtcdRestore; if it was reset on purpose, name its first backup since then: `lifeboat prune --first-after-reset BACKUP`",
        ),
        FindingKind::KeyLoss => format!(
            "{}; if the change was intended and a backup has followed it, {}",
            command("`lifeboat inspect deleted` prints the command that restores the keys"),
            confirm(verdict.last_backup.map(|backup| backup.name))
        ),
        FindingKind::KeyMissing => {
            "append the missing private key to the Secret in the BackupStore's spec.encryption.identities; if it is lost, prune those backups".to_owned()
        }
        FindingKind::KeyMismatch => format!(
            "use the BackupStore's spec.encryption.recipients wherever this cluster is backed up, and take a new backup: {back_up}"
        ),
        FindingKind::VerificationOverdue => {
            format!("see status.verify; to verify now: {}", write_trigger(schedule, "verify"))
        }
        // The report is of a drill that somebody has run manually.
        FindingKind::DrillFailed if schedule.spec.drill.is_none() => {
            command("correct the cause, then run `lifeboat drill` again, or set spec.drill")
        }
        FindingKind::DrillFailed | FindingKind::DrillOverdue => {
            format!("see status.drill; to run a drill now: {}", write_trigger(schedule, "drill"))
        }
        FindingKind::HistoryBehind if schedule.spec.history.is_none() => {
            "set spec.history to resume it; otherwise this warning ends within seven days".to_owned()
        }
        FindingKind::HistoryBehind => format!("see the {RECORDING} condition"),
        FindingKind::HistoryDamaged if finding.severity == Severity::Warning => own_hint(),
        FindingKind::HistoryGap if finding.severity == Severity::Warning => {
            command("`lifeboat history status` shows what can be restored")
        }
        FindingKind::HistoryNoBase | FindingKind::HistoryGap | FindingKind::HistoryDamaged => {
            format!("take a backup as a new base: {back_up}")
        }
        FindingKind::PruneFailing => format!("see the {RETAINED} condition"),
        // These hints depend on the cause, and name fields through `Means`.
        FindingKind::RepositoryError
        | FindingKind::Unauthenticated
        | FindingKind::DrillUnreadable
        | FindingKind::EncryptionKeyMissing
        | FindingKind::IncludeMissing
        | FindingKind::BackupVanished
        | FindingKind::V2Keys => own_hint(),
        // Only a configured host has the evidence for these.
        FindingKind::SheetOutdated
        | FindingKind::IncludeChanged
        | FindingKind::RepositoryOnEtcdDisk
        | FindingKind::RecoveryUnfinished
        | FindingKind::HostUnsupported
        | FindingKind::DaemonOutdated => String::new(),
    }
}

/// The command that starts a backup (`run`), a `verify` or a `drill`.
pub(in crate::schedule) fn write_trigger(schedule: &EtcdBackupSchedule, task: &str) -> String {
    let namespace = schedule.namespace().unwrap_or_default();
    let name = schedule.name_any();
    format!(
        "kubectl -n {namespace} annotate etcdbackupschedule {name} lifeboat.dev/{task}-now=$(date +%s) --overwrite"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::tests::schedule;
    use advice::{FailureKind, advise};
    use jiff::Timestamp;
    use serde_json::json;
    use status::{Evidence, Expectations, judge};
    use strum::VariantArray;

    /// The findings whose hints are the same in every front end.
    const WITH_OWN_HINT: [FindingKind; 7] = [
        FindingKind::BackupVanished,
        FindingKind::RepositoryError,
        FindingKind::Unauthenticated,
        FindingKind::DrillUnreadable,
        FindingKind::EncryptionKeyMissing,
        FindingKind::IncludeMissing,
        FindingKind::V2Keys,
    ];

    fn check_remedy(schedule: &EtcdBackupSchedule, kind: FindingKind, severity: Severity) {
        let cluster = "prod".parse().unwrap();
        let now = Timestamp::UNIX_EPOCH;
        let verdict = judge(&cluster, "s", &Evidence::default(), &Expectations::default(), now);
        let is_old_damage = kind == FindingKind::HistoryDamaged && severity == Severity::Warning;
        let help = match WITH_OWN_HINT.contains(&kind) || is_old_damage {
            true => advise!("run `lifeboat verify`"),
            false => advise!("run `lifeboat serve` on one of the cluster's hosts"),
        };
        let finding =
            Finding { kind, severity, message: String::new(), help, failure: FailureKind::Failed };
        let text = explain(schedule, &EtcdBackupScheduleStatus::default(), &verdict, &finding);
        for word in ["serve", "host", "daemon", "doctor", "lifeboat backup", "lifeboat confirm"] {
            assert!(!text.contains(word), "{kind:?}: {text}");
        }
        for command in text.split('`').filter(|part| part.starts_with("lifeboat ")) {
            assert!(command.ends_with(" --repo k8s://prod/s --cluster prod"), "{kind:?}: {text}");
        }
    }

    #[test]
    fn every_finding_has_a_remedy_for_kubernetes() {
        let drill = json!({ "schedule": "@daily", "etcdImage": "etcd" });
        for schedule in [json!({}), json!({ "history": {}, "drill": drill })].map(schedule) {
            for kind in FindingKind::VARIANTS {
                check_remedy(&schedule, *kind, Severity::Problem);
                check_remedy(&schedule, *kind, Severity::Warning);
            }
        }
    }
}
