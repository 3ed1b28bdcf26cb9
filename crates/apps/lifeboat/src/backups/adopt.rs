//! `confirm --unauthenticated`: accepts backups and history that have no valid tag.

use crate::{
    audit_trail,
    context::{ChosenRepository, CommandContext, block_on},
    interrupt::{Interrupt, block_on_unless},
    output::{self, Format},
    report::{Exit, Failure, help},
};

use repository::{BackupId, ClusterName, Manifest, adoption::Adoption, history::RevisionRange};
use serde::Serialize;

/// What the command line asks for.
pub(super) struct AdoptRequest {
    pub(super) place: ChosenRepository,

    pub(super) dry_run: bool,
    pub(super) yes: bool,
}

#[derive(Serialize)]
struct AdoptionJson<'a> {
    cluster: &'a ClusterName,
    backups: Vec<BackupId>,
    segments: Vec<String>,
    /// The backups that confirmations name.
    confirmations: Vec<BackupId>,
    confirmed: bool,
}

impl AdoptRequest {
    pub(super) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let format = context.format;
        // A writer key cannot read the tags of history, so the plan would list all of it.
        if self.place.configured_identities()?.is_empty() {
            let message = "accepting unauthenticated data requires the private key";
            return Err(Failure::new(Exit::Usage, message, "pass it with --identity FILE"));
        }
        let (repository, cluster, adoption) = block_on(async {
            let repository = self.place.open().await?;
            let cluster = context.select_cluster(&repository).await?;
            let listing = repository.backups(&cluster).await?;
            let adoption = repository.find_unauthenticated(&listing).await?;
            // They would count as restorable, although this key cannot decrypt them.
            let described =
                listing.list_all().map(|backup| listing.describe_unauthenticated(backup));
            for backup in described.filter(|backup| backup.has_other_keys) {
                if adoption.backups.contains(&backup.manifest) {
                    return Err(Failure::new(
                        Exit::Refused,
                        format!("nothing was accepted: {backup}"),
                        help(&backup),
                    ));
                }
            }
            Ok((repository, cluster, adoption))
        })?;
        let plan = describe(&cluster, &adoption);
        match format {
            Format::Json => stderr_text!("{plan}"),
            _ => output::print_result(&plan)?,
        }
        let confirmed = !self.dry_run && !adoption.is_empty();
        if confirmed {
            let subject = format!("unauthenticated data; segments: {}", adoption.segments.len());
            audit_trail::begin("confirm", subject, &repository, &cluster);
            adoption.backups.iter().for_each(|backup| audit_trail::add_backup(backup.id));
            let interrupt = Interrupt::watch()?;
            if !self.yes {
                crate::confirm::confirm_unless(Some(&interrupt))?;
            }
            block_on_unless(Some(&interrupt), async {
                Ok(repository.adopt(&cluster, &adoption).await?)
            })?;
        }
        match format {
            Format::Json => output::print_result(&output::to_json_line(&AdoptionJson {
                cluster: &cluster,
                backups: adoption.backups.iter().map(|backup| backup.id).collect(),
                segments: adoption.segments.iter().map(ToString::to_string).collect(),
                confirmations: adoption.confirmations.iter().map(|note| note.backup).collect(),
                confirmed,
            })),
            _ if confirmed => {
                output::print_result("confirmed: this data now counts as authenticated\n")
            }
            _ => Ok(()),
        }
    }
}

fn describe(cluster: &ClusterName, adoption: &Adoption) -> String {
    if adoption.is_empty() {
        return format!("all data of {cluster} is authenticated, so there is nothing to confirm\n");
    }
    let mut text =
        format!("This data of {cluster} is not authenticated, so its origin is only a claim:\n");
    for Manifest { id, host, tool, etcd, .. } in &adoption.backups {
        let host = host.as_deref().unwrap_or("unknown");
        text +=
            &format!("  backup {id}, keys: {}, from host {host:?} by {tool:?}\n", etcd.live_keys);
    }
    let segments: Vec<_> = adoption.segments.iter().collect();
    for segments in segments.chunk_by(|one, next| one.timeline == next.timeline) {
        for revisions in RevisionRange::join(segments.iter().map(|segment| segment.revisions)) {
            let until = segments.iter().filter(|segment| revisions.contains(segment.revisions));
            let until = until.map(|segment| segment.until).max().unwrap_or_default();
            let timeline = segments[0].timeline.number;
            text +=
                &format!("  history within {revisions} of timeline {timeline}, until {until:.0}\n");
        }
    }
    for confirmation in &adoption.confirmations {
        text +=
            &format!("  a confirmation of the data loss before backup {}\n", confirmation.backup);
    }
    text + "Accepts   all of it: `latest` may then restore it, and a recovery install its files as root\n"
}
