//! The recovery check of `init` and `config check`.

use crate::{
    context::block_on,
    output::escape_to_one_line,
    report::{Failure, in_flags},
};
use repository::ClusterName;
use settings::Settings;

/// What would keep `recover run` from handling this host, for each configured cluster.
pub(crate) struct RecoveryCheck(Vec<(ClusterName, String)>);

impl RecoveryCheck {
    pub(crate) fn run(config: &Settings) -> Result<Self, Failure> {
        block_on(async {
            let mut results = Vec::new();
            for cluster in &config.clusters {
                let obstacles = recover::find_obstacles(config, cluster).await.join("; ");
                results.push((cluster.name.clone(), escape_to_one_line(&obstacles).into_owned()));
            }
            Ok(Self(results))
        })
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        let findings = self.0.iter().filter_map(|(_, it)| status::report_obstacles(it));
        findings.map(|it| format!("{}; {}", it.message, in_flags(&it.help)))
    }

    /// Stores the result for `status`.
    pub(crate) fn store(&self) {
        if let Err(error) = self.0.iter().try_for_each(|it| status::store_obstacles(&it.0, &it.1)) {
            stderr_line!("warning: cannot store the recovery check in /etc/lifeboat: {error}");
        }
    }
}
