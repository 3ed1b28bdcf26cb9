//! What `lifeboat check-job` does in the pod of a check.

use super::{CheckKind, RunFailure, verify::verify_backup};
use crate::{
    api::{CheckPoint, CheckResult},
    failure::Failure,
    files::SecretFiles,
    store::{KnownRepository, known},
    volume::StoreAccess,
};
use codec::Identities;
use drill::{Drill, DrillError, DrillOutcome};
use etcd_live::one_line;
use jiff::Timestamp;
use repository::{
    ClusterName, Repository,
    drills::{DrillCause, DrillStep},
};
use serde::{Deserialize, Serialize};
use settings::PointChoice;
use std::{fs, io, path::Path, sync::Arc};

/// The names of the files that [`install_program`] writes.
pub(super) const PROGRAM_FILE: &str = "lifeboat";
pub(super) const CA_FILE: &str = "ca-certificates.crt";

/// What a pod is to check. It holds no secrets: those are mounted.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct CheckRequest {
    pub(super) kind: CheckKind,
    pub(super) job: String,
    pub(super) cluster: ClusterName,
    pub(super) at: CheckPoint,
    pub(super) store: StoreAccess,
    pub(super) repository: Option<KnownRepository>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) keys_kept_elsewhere: Option<bool>,
}

/// Copies this program and its CA certificates to a directory, for a container of another image.
pub fn install_program(directory: &Path) -> io::Result<()> {
    fs::copy(std::env::current_exe()?, directory.join(PROGRAM_FILE))?;
    match fs::copy(Path::new("/etc/ssl/certs").join(CA_FILE), directory.join(CA_FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Runs the check that `request` describes. Returns no result if it was interrupted: Kubernetes
/// knows why, and the operator reports that.
pub async fn run_in_pod(
    request: &str,
    log: fn(&str),
    interrupted: impl Future<Output = ()> + Send,
) -> Result<Option<CheckResult>, Failure> {
    let request: CheckRequest = serde_json::from_str(request).map_err(|error| {
        let remedy = "use the same image version as the operator";
        Failure::of_setting("invalid job request", &error, remedy)
    })?;
    let files = SecretFiles::default();
    let mut interrupted = std::pin::pin!(interrupted);
    let opened = tokio::select! {
        () = &mut interrupted => return Ok(None),
        opened = request.open_repository(&files) => opened,
    };
    let (repository, identities) = match opened {
        Ok(opened) => opened,
        Err(failure) => {
            let failure = RunFailure(DrillCause::RepositoryError, failure.text());
            return Ok(Some(CheckResult::new(&request.job, Err(failure), Timestamp::now())));
        }
    };
    if request.kind == CheckKind::Verify {
        return Ok(tokio::select! {
            () = interrupted => None,
            result = verify_backup(&request, &repository, &identities) => Some(result),
        });
    }
    let drill = Drill {
        repository,
        cluster: request.cluster.clone(),
        target: request.choice().into(),
        identities: Arc::new(move || identities.clone()),
        scratch_parent: std::env::temp_dir(),
        reserve_backup_space: false,
        is_best_effort: false,
        // A bare name is looked up on the image's PATH.
        etcd: Some("etcd".into()),
        api_server: None,
        keys_kept_elsewhere: request.keys_kept_elsewhere,
        selection: advice::Selection::default(),
        on_step: Arc::new(move |step: &DrillStep| {
            log(&format!("{} ({:.1} s): {}", step.name, step.seconds, step.detail));
        }),
    };
    let outcome = drill.run(interrupted).await;
    outcome.report.notes.iter().for_each(|note| log(&format!("note: {note}")));
    outcome.report.warnings.iter().for_each(|warning| log(&format!("warning: {warning}")));
    let detail = outcome.error.as_ref().and_then(DrillError::private_detail);
    detail.unwrap_or_default().lines().for_each(log);
    Ok(summarize_drill(&request.job, outcome))
}

impl CheckRequest {
    pub(super) fn choice(&self) -> PointChoice {
        match self.at {
            CheckPoint::Latest => PointChoice::Latest,
            CheckPoint::Random => PointChoice::Random,
        }
    }

    async fn open_repository(
        &self,
        files: &SecretFiles,
    ) -> Result<(Repository, Identities), Failure> {
        let opened = self.store.open_store(files);
        let (store, identities) = opened
            .map_err(|error| Failure::of_setting("cannot open the store", &error, error.help()))?;
        let repository = known::open_repository(self.repository.as_ref(), store).await?;
        Ok((repository.with_identities(&identities), identities))
    }
}

pub(super) fn summarize_drill(
    job: &str,
    DrillOutcome { report, stored, .. }: DrillOutcome,
) -> Option<CheckResult> {
    let stored = stored?;
    let seconds = report.recovery_seconds.map(|seconds| (seconds * 1000.0).round() / 1000.0);
    let point = report.point.map(|point| match point.from_history {
        true => format!("{}@{}", point.backup, point.revision),
        false => point.backup.to_string(),
    });
    let outcome = match (report.failure, &stored) {
        (Some(failure), _) => {
            // The engine's advice names flags, for which an object has fields.
            let help = match failure.cause {
                DrillCause::MissingIdentity => {
                    "check spec.encryption.identities in the BackupStore"
                }
                DrillCause::EtcdNotFound | DrillCause::WrongEtcdVersion => {
                    "check spec.drill.etcdImage"
                }
                DrillCause::DiskFull => {
                    "request more ephemeral-storage in spec.drill.job.resources"
                }
                _ => failure.help.as_deref().unwrap_or("check the pod's logs"),
            };
            Err(RunFailure(failure.cause, format!("{}; {help}", failure.message)))
        }
        (None, Err(error)) => Err(RunFailure(
            DrillCause::RepositoryError,
            format!("the restore worked, but the pod cannot store its report: {}", one_line(error)),
        )),
        (None, Ok(_)) => Ok(format!(
            "restored {} and started etcd {} in {:.1} s",
            point.as_deref().unwrap_or_default(),
            report.etcd_version.unwrap_or_default(),
            seconds.unwrap_or_default()
        )),
    };
    Some(CheckResult {
        point,
        recovery_seconds: seconds,
        report: stored.ok().map(|id| id.to_string()),
        ..CheckResult::new(job, outcome, report.finished)
    })
}
