//! `--raw` and `--stuck`: directly in etcd.

use super::{UndeleteArgs, render, write_until_interrupted};
use crate::{
    audit_trail,
    context::{CommandContext, block_on},
    loss::on_loss,
    report::Failure,
    source_args::print_notices,
};
use etcd_live::Connection;
use etcd_schema::KeyValue;
use inspect::{Selection, View};
use kube_encryption::Keyring;
use repository::ClusterName;
use serde_json::json;
use source::Source;
use tokio::sync::OnceCell;
use undelete::{EtcdSkip, LiveRevision, Plan, RawUndelete, State, StuckUndelete};

impl UndeleteArgs {
    pub(super) fn write_to_etcd(
        &self,
        context: &CommandContext,
        selection: &Selection,
    ) -> Result<(), Failure> {
        let keyring = self.load_live_keyring()?;
        block_on(async {
            let inspector = self.open_source(context).await?;
            let cluster = match &inspector.source {
                Source::Repository(_, cluster) => Some(cluster),
                _ => None,
            };
            // Connected on first use, so that a mistake in the selection is reported without etcd.
            let etcd = OnceCell::new();
            let connect =
                async || etcd.get_or_try_init(|| self.connect(context, cluster)).await.cloned();
            let read_revision =
                async || Ok(LiveRevision::Known(connect().await?.status().await?.header.revision));
            let lag = self.wait_for_history(&inspector, read_revision).await?;
            let find_lost = async |view: &View, keys: &[KeyValue<'_>]| {
                Ok(Some(undelete::find_lost_keys(&connect().await?, view, keys).await?))
            };
            let (mut states, _) = self.choose_states(&inspector, selection, find_lost).await?;
            if keyring.is_some() {
                for state in &mut states {
                    state.view = state.view.clone().with_included_keys(&print_notices()).await?;
                }
            }
            let (view, collected) = (State::merge_views(&states), undelete::collect(&states)?);
            let (source, etcd) =
                (self.describe_source(&view, &states, selection), connect().await?);
            let mut raw =
                RawUndelete::prepare(&view, source, collected, etcd, keyring.as_ref()).await?;
            raw.add_lag(lag);
            if !self.approve(context, raw.plan())? {
                return Ok(());
            }
            let planned = raw.plan().clone();
            let done = write_until_interrupted(&planned, raw.execute(on_loss())).await?;
            let text = render::describe_restored(done.changes(), &planned, &[], "keys");
            report(context, &planned, &done, "restored", &text)
        })
    }

    pub(super) fn cancel_in_etcd(
        &self,
        context: &CommandContext,
        selection: &Selection,
    ) -> Result<(), Failure> {
        let keyring = self.load_live_keyring()?;
        block_on(async {
            let etcd = self.connect(context, None).await?;
            if !self.dry_run {
                audit_trail::begin_in_context("undelete --stuck", String::new(), context);
            }
            let prefix = self.view.etcd_prefix.as_deref();
            let stuck = StuckUndelete::prepare(etcd, selection, prefix, keyring.as_ref()).await?;
            if !self.approve(context, stuck.plan())? {
                return Ok(());
            }
            let planned = stuck.plan().clone();
            let done = write_until_interrupted(&planned, stuck.execute()).await?;
            let text = match done.changes() {
                0 => "No deletion was cancelled.\n".to_owned(),
                1 => "Cancelled the deletion of 1 object.\n".to_owned(),
                count => format!("Cancelled the deletion of {count} objects.\n"),
            };
            let result = report(context, &planned, &done, "cancelled", &text);
            if done.changes() > 0 {
                info_line!(
                    "note: cleanup that finalizers have already done is not undone; restore objects \
                     that are already gone with `lifeboat undelete`, without --stuck"
                );
            }
            result
        })
    }

    async fn connect(
        &self,
        context: &CommandContext,
        cluster: Option<&ClusterName>,
    ) -> Result<Connection, Failure> {
        let (connector, endpoints) = context.connect_to_cluster_of(cluster)?;
        let mut choice = etcd_live::choose(&connector, &endpoints).await?;
        Ok(choice.candidates.swap_remove(0).connection)
    }

    fn load_live_keyring(&self) -> Result<Option<Keyring>, Failure> {
        Ok(self.view.source_args.encryption_config.as_deref().map(Keyring::load).transpose()?)
    }
}

/// Prints the outcome, with the number of changes in the JSON field `counter`.
fn report(
    context: &CommandContext,
    planned: &Plan,
    done: &Plan,
    counter: &str,
    text: &str,
) -> Result<(), Failure> {
    render::print_deviations(planned, done);
    render::print_outcome(context, done, &json!({counter: done.changes()}), text)?;
    render::check_result(done)
}

/// What to do about a key that was skipped.
pub(super) fn hint(reason: &EtcdSkip) -> Option<&'static str> {
    Some(match reason {
        EtcdSkip::MarkedInSource => "choose a point before the deletion with --at",
        EtcdSkip::Requires { state: undelete::Unusable::Terminating, .. } => {
            "cancel a deletion that hangs with --stuck, or repeat the command when it has ended"
        }
        EtcdSkip::Requires { .. }
        | EtcdSkip::OwnerUnusable { .. }
        | EtcdSkip::WouldBeWiped { .. } => {
            "select the missing objects too, or omit --raw: through the API server, owner \
             references and claims are adjusted"
        }
        EtcdSkip::AddressTaken { .. } => {
            "free the address, or write the Service to a file with --as-manifests DIR and edit it"
        }
        EtcdSkip::ReleaseUninstalled => "omit --raw, so that the release is reinstated",
        EtcdSkip::TooLarge => "increase etcd's --max-request-bytes",
        EtcdSkip::ContainerTerminating { .. } => {
            "select the namespace or CRD instead, as in `lifeboat undelete --stuck namespace/NAME`"
        }
        EtcdSkip::AlreadyGone => "restore it with `lifeboat undelete`, without --stuck",
        EtcdSkip::PodStopping => {
            "a kubelet never resumes a Pod: let its controller replace it, or run `lifeboat \
             undelete` when it is gone"
        }
        EtcdSkip::LeaseGone => "read its value with `lifeboat inspect get`",
        EtcdSkip::UnknownObject => return None,
    })
}
