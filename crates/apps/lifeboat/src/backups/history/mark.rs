use crate::context::flags;
use crate::{
    audit_trail,
    backups::named::refuse_reserved_name,
    context::{CommandContext, block_on},
    encryption_at_rest::EncryptionArgs,
    output::{self, Format},
    report::Failure,
    source_args::query_live_state,
};
use advice::{Explain, FailureKind};
use data_dir::HistoryPoint;
use history::{HistoryAccess, HistoryError, RestorePoint};
use repository::{history::Mark, keep::PinName};
use serde_json::json;
use settings::Span;
use std::{
    sync::OnceLock,
    time::{Duration, Instant},
};
use units::Revision;

/// Create a named restore point, for `restore --at mark:NAME`
///
/// The mark includes every key change made before the command starts and none
/// made after it returns. If the cluster can be reached, it also waits for a backup
/// with the current users and roles. `prune` keeps the data that a mark needs.
///
/// Example:
///   lifeboat history mark before-upgrade --repo s3://backups/etcd
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::cluster()), args(flags::keys()))]
pub(crate) struct MarkArgs {
    /// Name of the mark
    name: PinName,

    /// Mark an earlier point (same syntax as `restore --at`)
    #[arg(long, value_name = "POINT")]
    at: Option<RestorePoint>,

    /// Remove the mark
    #[arg(long, conflicts_with = "at")]
    remove: bool,

    /// How long to wait for the capture to store this point
    #[arg(long, value_name = "SPAN", default_value = "30s")]
    wait: Span,

    #[command(flatten)]
    encryption: EncryptionArgs,

    /// The revision that the first repository has marked. The others mark the same one.
    #[arg(skip)]
    marked: OnceLock<Revision>,
}

impl MarkArgs {
    async fn mark_when_stored(
        &self,
        access: &HistoryAccess,
        revision: Revision,
    ) -> Result<Mark, HistoryError> {
        let point = RestorePoint::Past(HistoryPoint::Revision(revision));
        let deadline = Instant::now() + self.wait.0;
        loop {
            match access.mark_point(&self.name, &point, None).await {
                Err(error) if error.kind() != FailureKind::Refused && Instant::now() < deadline => {
                    tokio::time::sleep(Duration::from_millis(500)).await;
                }
                marked => return Ok(marked?.0),
            }
        }
    }

    pub(super) fn run(&self, context: &CommandContext) -> Result<(), Failure> {
        let name = &self.name;
        if !self.remove {
            refuse_reserved_name(name)?;
        }
        let place = context.repository()?;
        let identities = match self.at.as_ref().is_some_and(history::RestorePoint::names_key) {
            true => place.configured_identities()?,
            false => codec::Identities::none(),
        };
        let keyring = self.encryption.load()?;

        let marks_present = self.at.is_none() && !self.remove;
        let live = marks_present.then(|| query_live_state(context));
        let auth_fingerprint = live.flatten().and_then(|live| live.auth_fingerprint);
        let (json, text) = block_on(async {
            let repository = place.open().await?;
            let cluster = context.select_cluster(&repository).await?;
            if self.remove {
                audit_trail::begin("unpin", format!("mark {name}"), &repository, &cluster);
                repository.remove_mark(&cluster, name).await?;
                return Ok((
                    json!({"cluster": cluster, "name": name.to_string(), "removed": true}),
                    format!("removed the mark {name} of {cluster}\n"),
                ));
            }
            let access = HistoryAccess {
                repository,
                cluster: cluster.clone(),
                identities,
                spool_dir: std::env::temp_dir(),
            };
            let mark = match &self.at {
                Some(point) => {
                    let (mark, warnings) = access.mark_point(name, point, keyring.as_ref()).await?;
                    warnings.iter().for_each(|warning| warning!("{warning}"));
                    mark
                }
                None => {
                    info_line!("waiting for the capture to store the current revision");
                    match self.marked.get() {
                        Some(revision) => self.mark_when_stored(&access, *revision).await?,
                        None => access.mark_present(name, auth_fingerprint, self.wait.0).await?,
                    }
                }
            };
            self.marked.get_or_init(|| mark.revision);
            let json = json!({"cluster": cluster, "name": name.to_string(), "timeline": mark.timeline.number, "revision": mark.revision});
            Ok((
                json,
                format!(
                    "marked revision {} of {cluster}; restore it with --at mark:{name}\n",
                    mark.revision
                ),
            ))
        })?;
        output::print_result(&if context.format == Format::Json {
            output::to_json_line(&json)
        } else {
            text
        })
    }
}
