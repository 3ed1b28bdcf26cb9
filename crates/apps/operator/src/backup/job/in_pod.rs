//! What `lifeboat backup-job` does in the pod of a Job.

use super::request::BackupRequest;
use crate::{
    backup::live::{self, BackupTask, FinishedBackup},
    cluster,
    failure::Failure,
    files::SecretFiles,
    schedule::RetentionRules,
    secrets::{self, SecretContent},
};
use backup::{Options, Source, Target};
use codec::{Encoding, TagKeys};
use etcd_live::{ConnectOptions, TlsOptions};
use std::path::PathBuf;

/// The file whose content Kubernetes shows as the pod's termination message.
pub const TERMINATION_LOG: &str = "/dev/termination-log";

/// Makes the backup that `request` asks for. A failure is written to the pod's termination message, where the operator
/// finds it.
pub async fn run_in_pod(
    request: &str,
    interrupted: impl Future<Output = ()> + Send + 'static,
) -> Result<String, Failure> {
    let made = make_backup(request, interrupted).await;
    let report = match &made {
        Ok(made) => serde_json::to_vec(&made.notes),
        Err(failure) => serde_json::to_vec(failure),
    };
    // Without this file Kubernetes shows the end of the log instead.
    let _ = std::fs::write(TERMINATION_LOG, report.expect("plain data"));
    Ok(made?.manifest.id.to_string())
}

async fn make_backup(
    request: &str,
    interrupted: impl Future<Output = ()> + Send + 'static,
) -> Result<FinishedBackup, Failure> {
    let request: BackupRequest = serde_json::from_str(request).map_err(|error| Failure {
        retryable: false,
        ..Failure::of_setting(
            "invalid job request",
            &error,
            "use the same image version as the operator",
        )
    })?;
    let spool = std::env::temp_dir();
    let files = SecretFiles::default();
    // Another pod would get the same request and the same Secrets, so do not retry.
    let job = request.to_backup_job(&files, spool);
    let job = job.map_err(|failure| Failure { retryable: false, ..failure })?;
    let task = BackupTask { job, known: request.repository };
    live::make_backup(task, interrupted).await
}

impl BackupRequest {
    pub(crate) fn read_writer_keys(&self) -> Result<TagKeys, Failure> {
        settings::read_writer_keys(self.writer_key.as_slice()).map_err(|error| {
            let remedy = "check the pod's volumes with `kubectl describe pod`";
            Failure::of_setting("cannot read the writer key", &error, remedy)
        })
    }

    pub(crate) fn to_backup_job(
        &self,
        files: &SecretFiles,
        spool_dir: PathBuf,
    ) -> Result<backup::Job, Failure> {
        let mounted = |folder: &PathBuf| {
            SecretContent::read_mounted(folder).map_err(|error| {
                Failure::of_setting(
                    "cannot read a mounted Secret",
                    &error,
                    "check the pod's volumes with `kubectl describe pod`",
                )
            })
        };
        let tls = match self.tls.as_ref().zip(self.tls_folder.as_ref()) {
            Some((tls, folder)) => secrets::tls_from_secret(files, &mounted(folder)?, tls)?,
            None => TlsOptions::default(),
        };
        let user = self.user_folder.as_ref().map(mounted).transpose()?;
        let username_key = self.username_key.as_deref();
        let password_key = self.password_key.as_deref();
        let credentials = user
            .map(|secret| secrets::user_from_secret(&secret, username_key, password_key))
            .transpose()?;
        let options = ConnectOptions { tls, credentials, ..ConnectOptions::unattended() };
        let connector = cluster::build_connector(options, files)?;
        let endpoints = cluster::parse_endpoints(&self.endpoints)?;
        let (store, _) = self.store.open_store(files).map_err(|error| {
            Failure::of_setting(
                "cannot open the store",
                &error,
                "check the BackupStore's conditions",
            )
        })?;
        let recipients = secrets::parse_recipients(&self.recipients)?;
        let bandwidth =
            self.bandwidth_limit.as_deref().map(secrets::parse_bandwidth).transpose()?;
        let cluster = self.cluster.parse().map_err(|error| {
            Failure::of_setting("spec.cluster.name", &error, "use a different name")
        })?;
        Ok(backup::Job {
            cluster,
            source: match &self.volume_snapshot {
                Some(snapshot) => snapshot.to_source(connector)?,
                None => Source::Live { connector, endpoints },
            },
            targets: vec![Target {
                name: self.store_name.clone(),
                store,
                encoding: Encoding {
                    level: self.compression_level,
                    recipients,
                    tag_keys: self.read_writer_keys()?,
                    bandwidth,
                },
                may_expose: self.unencrypted,
            }],
            options: Options {
                spool_dir,
                hash_kv: self.hash_mismatch.into(),
                make_room: RetentionRules::cleanup_policies(
                    self.retention.as_ref(),
                    &self.store_name,
                ),
                make_room_owners: self.retention.as_ref().and_then(|rules| rules.owners.clone()),
                owner: self.owner.clone(),
                terms: jobs::lease_terms(false),
                tool: self.tool.clone(),
                ..Options::default()
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_order_says_what_may_go_and_one_of_an_operator_before_says_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let mut request = json!({
            "cluster": "prod", "endpoints": ["http://127.0.0.1:1"], "storeName": "s",
            "store": { "url": format!("file://{}", folder.path().display()) },
            "recipients": [], "unencrypted": false, "compressionLevel": 1, "hashMismatch": "Warn",
            "tool": "lifeboat",
        });
        let kept = |request: &serde_json::Value| {
            let request: BackupRequest = serde_json::from_value(request.clone()).unwrap();
            let job =
                request.to_backup_job(&SecretFiles::default(), folder.path().to_owned()).unwrap();
            job.options.make_room.get("s").map(|policy| policy.keep_last)
        };
        assert_eq!(kept(&request), None);
        request["retention"] = json!({ "retention": { "keepLast": 2 }, "timeZone": "UTC" });
        assert_eq!(kept(&request), Some(2));
    }
}
