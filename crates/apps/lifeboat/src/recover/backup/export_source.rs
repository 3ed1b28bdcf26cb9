//! Translates the backup flags of `recover plan` into those of `export`.

use super::{BackupLocation, BackupSelector, BackupSource};
use crate::{context::block_on, loss::on_loss, report::Failure};
use advice::OnLoss;
use history::HistoryError;
use hosts::{
    platform::ExportSource,
    quote,
    spec::{ClusterName, ClusterSpec},
};
use std::path::Path;

/// A procedure queries no cluster, so nothing shows which timeline is meant.
fn refuse_outage(source: BackupSource) -> Result<BackupSource, Failure> {
    match source.point.in_repository().and_then(|point| point.outage.clone()) {
        Some(several) => Err(HistoryError::SeveralLines(several).into()),
        None => Ok(source),
    }
}

impl BackupSelector {
    /// Finds the backup. Unless its members are needed, a failure is only a warning, because the
    /// procedure may be meant for another machine, and its export fails before anything is stopped.
    pub(in crate::recover) fn find_for_export(
        &self,
        cluster: Option<ClusterName>,
        needs_members: bool,
    ) -> Result<Option<BackupSource>, Failure> {
        let is_given = self.is_named() || self.context.has_repository();
        let is_unused = self.flags.rescue.is_requested() && !(needs_members && is_given);
        if is_unused || self.find_foreign_directory().is_some() {
            return Ok(None);
        }
        let spec = ClusterSpec { cluster: cluster.unwrap_or_default(), ..ClusterSpec::default() };
        match self.find_backup(&spec).and_then(refuse_outage) {
            Err(failure) if !needs_members => {
                warning!("check the procedure's first command: {failure}");
                Ok(None)
            }
            Err(failure) => Err(failure),
            Ok(mut source) => block_on(async {
                if needs_members && let Err(error) = source.unpack(&std::env::temp_dir()).await {
                    warning!("cannot read the member list: {error}");
                }
                source.count_keys().await;
                source.check_losses()?;
                Ok(Some(source))
            }),
        }
    }

    /// `export` also reads a directory of another tool's backups, such as OpenShift's.
    fn find_foreign_directory(&self) -> Option<&Path> {
        let dir = Path::new(self.flags.backup.as_ref()?);
        (dir.is_dir() && ::backup::import::find_backup_file(dir).is_ok()).then_some(dir)
    }

    pub(in crate::recover) fn to_export_source(
        &self,
        found: Option<&BackupSource>,
        cluster: Option<ClusterName>,
    ) -> ExportSource {
        // A relative time would mean another point when the export is run.
        let at = self.flags.at.as_ref().map(|at| match at.text.starts_with("time:") {
            true => at.point.to_string(),
            false => at.text.clone(),
        });
        let (at, bump) = (flag("at", at), flag("bump-revision", self.flags.bump_revision.as_ref()));
        if let Some((member, flags)) = self.flags.rescue.to_export_flags() {
            let flags = [flags, at, bump].concat().trim().to_owned();
            return ExportSource { flags, member: Some(member), ..ExportSource::default() };
        }
        let location = match self.find_foreign_directory() {
            Some(dir) => BackupLocation::File(dir.to_owned()),
            None => self.locate_backup(&ClusterSpec::default()),
        };
        let point = found.and_then(|found| found.point.in_repository());
        let lacks_key = !self.context.keys.files.has_flag()
            && point.is_some_and(|point| point.check_decryptable().is_err());
        let cluster = (found.and_then(|found| found.chosen.cluster.clone()))
            .or(self.flags.backup_cluster.as_ref().map(ToString::to_string))
            .or(cluster.map(|name| name.to_string()));
        let cluster = flag("cluster", cluster);
        let config = path_flag(
            "config",
            self.context.config.file().filter(|_| self.context.config.has_flag()),
        );
        // A URL that was rejected may contain credentials.
        let (file, place) = match location {
            BackupLocation::File(file) => {
                let skip = if self.flags.skip_hash_check { " --skip-hash-check" } else { "" };
                (Some(quote(&file.to_string_lossy())), skip.to_owned())
            }
            BackupLocation::Repo(repo) if self.context.repository_at(&repo).is_ok() => {
                (None, flag("repo", [repo]) + &cluster)
            }
            BackupLocation::Configured if self.context.repository().is_ok() => {
                (None, config + &flag("repo", self.context.repos.flags()) + &cluster)
            }
            _ => (None, format!("--repo REPOSITORY{cluster}")),
        };
        let flags = [
            place,
            at,
            bump,
            if on_loss() == OnLoss::Accept { " --accept-loss" } else { "" }.to_owned(),
            path_flag("identity", self.context.keys.files.flags()),
            flag("identity", lacks_key.then_some("KEY_FILE")),
            if self.context.keys.allows_unauthenticated { " --allow-unauthenticated" } else { "" }
                .to_owned(),
            path_flag("passphrase-file", self.context.keys.passphrase_file.flags()),
            path_flag("encryption-config", &self.flags.encryption.encryption_config),
        ];
        let has_files = point.is_some_and(|point| point.chosen.backup.manifest.include.is_some());
        ExportSource { file, flags: flags.concat().trim().to_owned(), has_files, member: None }
    }
}

/// Repeats a flag for each value, with a space in front.
fn flag(name: &str, values: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    values.into_iter().map(|value| format!(" --{name} {}", quote(value.as_ref()))).collect()
}

fn path_flag(name: &str, paths: impl IntoIterator<Item = impl AsRef<Path>>) -> String {
    flag(name, paths.into_iter().map(|path| path.as_ref().display().to_string()))
}
