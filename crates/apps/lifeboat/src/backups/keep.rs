//! `keep`: pins, which hold backups whatever the policy says.

use super::{
    args::{IdentityArgs, RepositoryArgs, one_cluster},
    list::warn_fallen,
};
use crate::{
    context::{CommandContext, block_on},
    loss::require_acceptance,
    output::{self, Format},
    report::{Exit, Failure, help},
    source_args::is_point,
};
use jiff::Timestamp;
use repository::{
    BackupId, ClusterName, Repository,
    keep::{Pin, PinName},
    listing::Target,
};
use serde::Serialize;

/// Pin a backup so that it is never pruned
///
/// Without BACKUP or --remove, lists the pins.
///
/// Example:
///   lifeboat keep latest --repo s3://backups/etcd --as before-upgrade
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct KeepArgs {
    /// Backup name or name prefix, `latest`, `revision:N` or `time:TIME`
    #[arg(value_name = "BACKUP", requires = "name")]
    target: Option<Target>,

    /// Name of the pin: letters, digits, '.', '_' and '-'
    #[arg(long = "as", value_name = "PIN", requires = "target")]
    name: Option<PinName>,

    /// Reason for keeping the backup
    #[arg(long, value_name = "TEXT", requires = "target")]
    note: Option<String>,

    /// Remove this pin; the retention policy applies again
    #[arg(long, value_name = "PIN", conflicts_with = "target")]
    remove: Option<PinName>,

    /// Cluster name, if the repository has several [env: LIFEBOAT_CLUSTER]
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterName>,

    #[command(flatten)]
    identities: IdentityArgs,

    #[command(flatten)]
    repository: RepositoryArgs,
}

/// A pin that was set, or removed.
#[derive(Serialize)]
struct Done<'a> {
    cluster: &'a ClusterName,
    pin: String,
    /// What it holds; none if it was removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<BackupId>,
    /// The released name of `name`.
    #[serde(skip_serializing_if = "Option::is_none")]
    backup: Option<BackupId>,
}

impl Done<'_> {
    fn tell(&self, format: Format, words: &str) -> Result<(), Failure> {
        let backup = self.backup.map(|id| id.to_string()).unwrap_or_default();
        output::print_result(&match format {
            Format::Simple => format!("{words}\n"),
            Format::Json => output::to_json_line(self),
            format => output::render_rows(
                format,
                &["Cluster", "Pin", "Backup"],
                &[vec![self.cluster.to_string(), self.pin.clone(), backup]],
            ),
        })
    }
}

impl KeepArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        super::args::warn_future_targets(&self.target);
        block_on(async {
            let repository = self.repository.place()?.open(&self.identities).await?;
            let cluster = one_cluster(&repository, self.cluster.as_ref()).await?;
            match (&self.target, &self.name, &self.remove) {
                (Some(target), Some(name), _) => {
                    self.pin(context.format, &repository, &cluster, target, name).await
                }
                (_, _, Some(name)) => {
                    repository.remove_pin(&cluster, name).await?;
                    let done =
                        Done { cluster: &cluster, pin: name.to_string(), name: None, backup: None };
                    done.tell(context.format, &format!("removed pin {name} of {cluster}"))
                }
                _ => list(context.format, &repository, &cluster).await,
            }
        })
    }

    async fn pin(
        &self,
        format: Format,
        repository: &Repository,
        cluster: &ClusterName,
        target: &Target,
        name: &PinName,
    ) -> Result<(), Failure> {
        if is_point(&name.to_string()) {
            let message = format!("{name} already names a restore point, so it cannot be a pin");
            return Err(Failure::new(Exit::Usage, message, "pass another name to --as"));
        }
        let listing = repository.backups_near(cluster, target, Timestamp::now()).await?;
        let found = listing.find_to_protect(target, Timestamp::now())?;
        require_acceptance(listing.find_skipped(target, &found).as_slice())?;
        warn_fallen(found.fallen.as_ref(), &listing.cluster);
        let backup = found.backup;
        let by = std::env::var("USER").ok();
        let pin = Pin::new(backup.id(), self.note.clone(), by, Timestamp::now());
        repository.pin(cluster, name, &pin).await?;
        let id = Some(backup.id());
        let done = Done { cluster, pin: name.to_string(), name: id, backup: id };
        done.tell(format, &format!("{} of {cluster} is pinned as {name}", backup.id()))
    }
}

async fn list(
    format: Format,
    repository: &Repository,
    cluster: &ClusterName,
) -> Result<(), Failure> {
    let pins = repository.read_pins(cluster).await?;
    let rows: Vec<Vec<String>> = pins
        .pins
        .iter()
        .map(|(name, pin)| {
            vec![
                name.to_string(),
                pin.id.to_string(),
                format!("{:.0}", pin.at),
                pin.by.clone().unwrap_or_default(),
                output::escape_to_one_line(pin.note.as_deref().unwrap_or_default()).into_owned(),
            ]
        })
        .collect();
    output::print_result(&match format {
        Format::Json => output::to_json_line(
            &pins
                .pins
                .iter()
                .map(|(name, pin)| (name.to_string(), pin))
                .collect::<std::collections::BTreeMap<_, _>>(),
        ),
        format => output::render_rows(format, &["Pin", "Backup", "Since", "By", "Note"], &rows),
    })?;
    match pins.unreadable.first() {
        None => Ok(()),
        Some(error) => Err(Failure::new(Exit::Damaged, error.to_string(), help(error))),
    }
}
