//! Checks that the planned point is still the latest one, before anything is stopped.
//!
//! A capture may upload the last writes before an outage only after the plan, or when it is paused.

use super::{RecoveryRun, RunError};
use crate::{plan::ChosenBackup, setup::StepInputs};
use history::{HistoryAccess, HistoryError, RestorePoint};
use jiff::Timestamp;
use source::{LineChoice, Notices, ReadOptions, RepositoryPoint};

/// How a repository's latest point relates to the planned one.
#[derive(Debug, PartialEq, Eq)]
enum LatestPoint {
    Planned,
    /// It has further writes, which the recovery must include.
    Later,
    /// Its cluster still accepts writes, so no plan can have them all.
    Advancing,
}

impl RecoveryRun<'_> {
    /// Whether the run restores a repository's latest point, and has not stopped anything yet.
    pub fn must_check_latest(&self) -> Result<bool, RunError> {
        let plan = self.plan;
        Ok(plan.request.as_ref().is_some_and(|request| request.at.is_none())
            && plan.backup.name.is_some()
            && !plan.files_only
            && !self.journal.has_stopped_services()?)
    }

    pub(super) async fn check_latest(&self, inputs: &StepInputs) -> Result<(), RunError> {
        let Some(access) = &inputs.access else { return Ok(()) };
        let outdated = |why| Err(RunError::PointOutdated { run: self.plan.run.clone(), why });
        let latest = match Box::pin(find_latest(access)).await {
            Ok(latest) => latest,
            Err(HistoryError::SeveralLines(lines)) => return outdated(lines.headline()),
            // The data is staged, so a store that has failed since must not prevent the recovery.
            Err(error) => {
                self.fleet.report_warning(format!(
                    "cannot check the repository for writes that arrived after the plan: {}",
                    etcd_live::one_line(&error)
                ));
                return Ok(());
            }
        };
        let difference = format!(
            "the backups now reach revision {}, and the plan restores {}",
            latest.revision.unwrap_or_default(),
            self.plan.backup.revision.unwrap_or_default()
        );
        match compare_latest(&self.plan.backup, &latest, inputs.may_serve_after) {
            LatestPoint::Planned => Ok(()),
            LatestPoint::Later => outdated(difference),
            LatestPoint::Advancing => {
                self.fleet.report_remark(format!(
                    "note: the original cluster has kept accepting writes: {difference}"
                ));
                Ok(())
            }
        }
    }
}

async fn find_latest(access: &HistoryAccess) -> Result<ChosenBackup, HistoryError> {
    let HistoryAccess { repository, cluster, identities, spool_dir } = access.clone();
    // The plan has already reported the notices.
    let notices = Notices::new(drop);
    let options = ReadOptions {
        spool_dir,
        notices,
        keyring: None,
        lines: LineChoice::BeforeOutage,
        on_loss: advice::OnLoss::Accept,
        live: None,
        elsewhere: source::Elsewhere::default(),
    };
    let at = RestorePoint::Latest;
    let point = RepositoryPoint::choose(repository, cluster, &at, identities, &options).await?;
    Ok(ChosenBackup::of_point(&point))
}

fn compare_latest(
    planned: &ChosenBackup,
    latest: &ChosenBackup,
    may_serve_after: Option<Timestamp>,
) -> LatestPoint {
    if latest.revision <= planned.revision {
        LatestPoint::Planned
    } else if may_serve_after.is_some() && latest.taken > may_serve_after {
        LatestPoint::Advancing
    } else {
        LatestPoint::Later
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use units::Revision;

    #[test]
    fn later_writes_are_omitted_only_if_their_cluster_may_serve_and_does() {
        let time = |second| Timestamp::from_second(second).ok();
        let point = |revision, second| ChosenBackup {
            revision: Some(Revision(revision)),
            taken: time(second),
            ..ChosenBackup::default()
        };
        for (latest, may_serve_after, expected) in [
            (point(10, 105), None, LatestPoint::Planned),
            (point(20, 95), None, LatestPoint::Later),
            // The capture's clock may be ahead.
            (point(20, 105), None, LatestPoint::Later),
            (point(20, 95), time(100), LatestPoint::Later),
            (point(20, 105), time(100), LatestPoint::Advancing),
        ] {
            assert_eq!(compare_latest(&point(10, 90), &latest, may_serve_after), expected);
        }
    }
}
