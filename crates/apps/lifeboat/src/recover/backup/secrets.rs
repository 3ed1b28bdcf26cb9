//! Collects the key and the credentials with which a new host resumes its backups.

use super::BackupSelector;
use crate::report::Failure;
use recover::{HostSecrets, RecoveryPlan};

impl BackupSelector {
    /// Returns what this command uses itself: flags and variables, or else its config file.
    pub(in crate::recover) fn read_secrets(
        &self,

        plan: &RecoveryPlan,
    ) -> Result<HostSecrets, Failure> {
        let settings = self.context.config.settings()?;
        let configured = settings.filter(|_| self.flags.backup.is_none()).and_then(|settings| {
            let name = self.context.repos.first();
            name.map_or(settings.repositories.first(), |name| settings.repository(name))
        });
        let of_plan = plan.spec.backup.as_ref().and_then(|backup| backup.repo.as_deref());
        let url = configured.map(|it| it.url.as_str()).or(of_plan).unwrap_or(plan.repository_url());
        let mut keys = self.context.keys.files.all().to_vec();
        if !self.context.keys.files.has_flag() {
            keys.extend(configured.into_iter().flat_map(|it| it.identities.clone()));
        }
        let keys: Vec<_> = keys
            .iter()
            .flat_map(|file| userfile::read_text(file))
            .map(|it| it.to_string())
            .collect();
        let credentials = self.context.connection.connect_options()?.credentials;
        Ok(HostSecrets {
            identity: (!keys.is_empty()).then(|| keys.join("\n")),
            variables: setup::list_store_variables(url, configured),
            password: credentials.map(|it| it.password.reveal().to_owned()),
            token: self
                .context
                .variables
                .text("K3S_TOKEN")
                .or_else(|| self.context.variables.text("RKE2_TOKEN")),
        })
    }
}
