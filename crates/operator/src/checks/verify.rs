//! Verifies one backup and all new history, and records the result in the repository.

use super::{RunFailure, in_pod::CheckRequest};
use crate::{
    api::{CheckPoint, CheckResult},
    failure::Failure,
};
use advice::Explain;
use backup::{
    Watcher,
    check::{CheckRun, CheckVerdict, HistoryCheck},
    verify::ObjectScope,
};
use codec::Identities;
use history::{HistoryAccess, ProofOptions, ProofOutcome};
use jiff::Timestamp;
use jobs::choose_backup;
use repository::{Repository, drills::DrillCause, history::SegmentFindings, listing::ListedBackup};
use settings::PointChoice;

/// How many backups are tried if retention prunes them during their verification.
const ATTEMPTS: usize = 3;

pub(super) async fn verify_backup(
    request: &CheckRequest,
    repository: &Repository,
    identities: &Identities,
) -> CheckResult {
    let mut attempt = 1;
    loop {
        let result = choose_and_verify(request, repository, identities).await;
        let was_pruned = result.cause == Some(DrillCause::NoPoint) && result.point.is_some();
        if !was_pruned || attempt == ATTEMPTS {
            return result;
        }
        attempt += 1;
    }
}

async fn choose_and_verify(
    request: &CheckRequest,
    repository: &Repository,
    identities: &Identities,
) -> CheckResult {
    let (mut point, started) = (None, Timestamp::now());
    let outcome = async {
        let cluster = &request.cluster;
        let listing = repository.backups(cluster).await.map_err(repository_error)?;
        let choice = match request.at {
            CheckPoint::Latest => PointChoice::Latest,
            CheckPoint::Random => PointChoice::Random,
        };
        let backup = choose_backup(&listing, choice, started)
            .map_err(|text| RunFailure(DrillCause::DamagedBackup, text))?;
        let backup = backup.ok_or_else(|| {
            RunFailure(DrillCause::NoPoint, format!("the store has no backup of {cluster}"))
        })?;
        let id = backup.id();
        point = Some(id.to_string());
        let is_encrypted = |backup: &ListedBackup| backup.manifest.encryption.is_some();
        let is_keyless = identities.is_empty() && listing.backups.iter().any(is_encrypted);
        // This comes first, because the record of the check includes its result.
        let history = verify_history(request, repository, identities, is_keyless).await;
        let run = CheckRun {
            repository,
            cluster,
            identities,
            spool_dir: &std::env::temp_dir(),
            quick: false,
            allow_keyless: is_keyless,
            objects: ObjectScope::Skip,
            record: true,
            history: match &history {
                Ok(found) => HistoryCheck {
                    is_incomplete: false,
                    is_damaged: !found.damaged.is_empty(),
                    checksummed: found.checksummed.clone(),
                },
                Err(_) => HistoryCheck { is_incomplete: true, ..HistoryCheck::default() },
            },
        };
        let mut verdict = CheckVerdict::Gone;
        let keep = |_: &ListedBackup, found| verdict = found;
        let checked = run.run(&[backup], None, started, |_| Watcher::none(), keep).await;
        let damaged = |text| Err(RunFailure(DrillCause::DamagedBackup, text));
        match (verdict, history) {
            (CheckVerdict::Damaged(findings), _) => {
                damaged(format!("backup {id} is damaged: {}", findings.join("; ")))
            }
            (_, Ok(found)) if !found.damaged.is_empty() => damaged(found.damaged.join("; ")),
            (CheckVerdict::Unknown(error), _) => Err(other_error(error)),
            (CheckVerdict::Gone, _) => {
                Err(RunFailure(DrillCause::NoPoint, format!("backup {id} was deleted meanwhile")))
            }
            (_, Err(failure)) => Err(failure),
            (CheckVerdict::Sound(_), Ok(_)) => match checked.unrecorded.into_iter().next() {
                Some(error) => Err(repository_error(error)),
                None if checked.checksummed.is_empty() => Ok(format!("verified backup {id}")),
                None => Ok(format!(
                    "verified only the stored checksums of backup {id}: the BackupStore has no private key"
                )),
            },
        }
    };
    let outcome = outcome.await;
    CheckResult { point, ..CheckResult::new(&request.job, outcome, Timestamp::now()) }
}

async fn verify_history(
    request: &CheckRequest,
    repository: &Repository,
    identities: &Identities,
    is_keyless: bool,
) -> Result<SegmentFindings, RunFailure> {
    if is_keyless {
        return repository.verify_new_segments(&request.cluster).await.map_err(repository_error);
    }
    let access = HistoryAccess {
        repository: repository.clone(),
        cluster: request.cluster.clone(),
        identities: identities.clone(),
        spool_dir: std::env::temp_dir(),
    };
    let report = access.verify(ProofOptions { again: false, record: true }).await;
    let mut found = SegmentFindings::default();
    for (timeline, revisions, outcome) in report.map_err(other_error)?.results {
        if let ProofOutcome::Damaged(why) = outcome {
            let number = timeline.number;
            found
                .damaged
                .push(format!("history is damaged in {revisions} of timeline {number}: {why}"));
        }
    }
    Ok(found)
}

fn repository_error(error: impl Explain + 'static) -> RunFailure {
    RunFailure(DrillCause::RepositoryError, Failure::caused_by(&error).text())
}

fn other_error(error: impl Explain + 'static) -> RunFailure {
    RunFailure(DrillCause::Other, Failure::caused_by(&error).text())
}
