//! The running cluster that history is compared with.

use crate::{context::CommandContext, report::Failure};
use inspect::View;
use std::path::Path;
use undelete::LiveRevision;

pub(super) struct Cluster {
    #[cfg(feature = "operator")]
    client: undelete::api::Client,
    pub(super) revision: LiveRevision,
}

#[cfg(feature = "operator")]
impl Cluster {
    pub(super) async fn reach(
        command: &CommandContext,
        file: Option<&Path>,
        context: Option<&str>,
    ) -> Result<Self, Failure> {
        let admin =
            file.is_none().then(|| crate::undelete::api::find_admin_kubeconfig(command)).flatten();
        let client = undelete::api::Client::new(file.or(admin.as_deref()), context).await?;
        let revision = undelete::api::read_revision(&client).await?;
        Ok(Self { client, revision })
    }

    /// Whether it is known not to be the cluster of the view.
    pub(super) async fn is_other_than(&self, view: &View) -> bool {
        undelete::api::is_other_cluster(&self.client, view).await.unwrap_or(false)
    }
}

#[cfg(not(feature = "operator"))]
impl Cluster {
    pub(super) async fn reach(
        _: &CommandContext,
        _: Option<&Path>,
        _: Option<&str>,
    ) -> Result<Self, Failure> {
        Err(lack_client())
    }

    pub(super) async fn is_other_than(&self, _: &View) -> bool {
        false
    }
}

#[cfg(not(feature = "operator"))]
pub(super) fn lack_client() -> Failure {
    let message = "this build of lifeboat has no Kubernetes client";
    Failure::new(crate::report::Exit::Usage, message, "use a build with the default features")
}
