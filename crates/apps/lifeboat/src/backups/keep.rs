//! `keep`: pins, which hold backups whatever the policy says.

use super::{
    list::warn_fallen,
    named::{BackupNames, list_rival_backups, only_one, refuse_reserved_name},
};
use crate::context::flags;
use crate::{
    audit_trail,
    context::{CommandContext, block_on},
    loss::require_acceptance,
    output::{self, Format},
    report::{Exit, Failure, help},
    selection::suggest,
};
use advice::{KnownLoss, advise};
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
#[command(args(flags::repository()), arg(flags::cluster()), args(flags::keys()))]
#[command(mut_arg("operands", only_one), mut_group("backups", |group| group.requires("name")))]
pub(crate) struct KeepArgs {
    #[command(flatten)]
    backup: BackupNames,

    /// Name of the pin: letters, digits, '.', '_' and '-'
    #[arg(long = "as", value_name = "PIN", requires = "backups")]
    name: Option<PinName>,

    /// Reason for keeping the backup
    #[arg(long, value_name = "TEXT", requires = "backups")]
    note: Option<String>,

    /// Remove this pin; the retention policy applies again
    #[arg(long, value_name = "PIN", conflicts_with = "backups")]
    remove: Option<PinName>,
}

/// A pin that was set, or removed.
#[derive(Serialize)]
struct Done<'a> {
    cluster: &'a ClusterName,
    pin: String,
    /// What it holds; none if it was removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<BackupId>,
}

impl Done<'_> {
    fn tell(&self, format: Format, words: &str) -> Result<(), Failure> {
        let backup = self.name.map(|id| id.to_string()).unwrap_or_default();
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
    pub(crate) fn run(&self, context: &CommandContext) -> Result<(), Failure> {
        self.backup.warn_of_future();
        block_on(async {
            let (_, repository, cluster) = context.open_cluster().await?;
            match (&self.name, &self.remove) {
                (Some(name), _) => self.pin(context, &repository, &cluster, name).await,
                (_, Some(name)) => {
                    audit_trail::begin("unpin", format!("pin {name}"), &repository, &cluster);
                    repository.remove_pin(&cluster, name).await?;
                    let done = Done { cluster: &cluster, pin: name.to_string(), name: None };
                    done.tell(context.format, &format!("removed pin {name} of {cluster}"))
                }
                _ => list(context.format, &repository, &cluster).await,
            }
        })
    }

    async fn pin(
        &self,
        context: &CommandContext,
        repository: &Repository,
        cluster: &ClusterName,
        name: &PinName,
    ) -> Result<(), Failure> {
        refuse_reserved_name(name)?;
        let named = self.backup.resolve(repository, cluster).await?;
        for mark in &named.later_marks {
            let text = format!("{mark}, but a pin selects only the backup");
            let remedy =
                advise!("use the mark without a pin: retention keeps all that a mark needs");
            require_acceptance(&[KnownLoss::new(text, remedy)])?;
        }
        let target = &named.targets[0];
        let listing = repository.backups_near(cluster, target, Timestamp::now()).await?;
        let found = listing.find_to_protect(target, Timestamp::now())?;
        require_acceptance(listing.find_skipped(target, &found).as_slice())?;
        // After a loss that the backups show, `latest` is the running cluster's data, with a note.
        if *target == Target::Newest && found.fallen.is_none() {
            refuse_several_timelines(repository, cluster).await?;
        }
        warn_fallen(found.fallen.as_ref(), &listing.cluster);
        let backup = found.backup;
        let by = context.variables.text("USER");
        let pin = Pin::new(backup.id(), self.note.clone(), by, Timestamp::now());
        repository.pin(cluster, name, &pin).await?;

        let done = Done { cluster, pin: name.to_string(), name: Some(backup.id()) };
        done.tell(context.format, &format!("{} of {cluster} is pinned as {name}", backup.id()))
    }
}

async fn refuse_several_timelines(
    repository: &Repository,
    cluster: &ClusterName,
) -> Result<(), Failure> {
    let rivals = list_rival_backups(repository, cluster).await;
    if rivals.is_empty() {
        return Ok(());
    }
    let names = Vec::from_iter(rivals.iter().map(|id| id.to_short())).join(" or ");
    Err(Failure::new(
        Exit::Refused,
        format!("{cluster} has several open timelines, so `latest` could be {names}"),
        suggest("name the backup; `lifeboat status` describes the timelines"),
    ))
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
