//! `rekey`: old backups and history for new keys.

use super::{
    encoding::EncodingArgs,
    history::rewritten::report_rekeyed,
    named::{BackupNames, NamedBackups},
};
use crate::context::flags;
use crate::{
    audit_trail,
    context::{CommandContext, block_on},
    loss::require_acceptance,
    output::{self, Format},
    report::Failure,
};
use audit::{Outcome, Record};
use codec::{Encoding, Identities};
use jobs::rewrite::{list_skipped, rekey_cluster, require_new_writer_key, select_backups};
use repository::{BackupId, ClusterName, Repository, listing::Listing, rekey::RekeyedBackup};
use serde::Serialize;

/// Re-encrypt backups and history with new keys
///
/// The copies encrypted with the old keys are deleted. If the command is
/// interrupted, each backup and its history stay readable with the old or the new
/// keys; rerun it to finish. Without --repo, it covers every repository in the
/// config file that has the cluster.
///
/// Example:
///   lifeboat rekey --repo s3://backups/etcd --all --identity old.txt \
///       --identity new.txt --recipient age1…
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::cluster()), args(flags::keys_of_writer()))]
#[command(mut_arg("operands", |operand| operand.required_unless_present_any(["at", "all"])))]
pub(crate) struct RekeyArgs {
    #[command(flatten)]
    backups: BackupNames,

    /// Re-encrypt all backups and the history of the cluster
    #[arg(long, conflicts_with = "backups")]
    all: bool,

    #[command(flatten)]
    encoding: EncodingArgs,
}

/// What became of one backup, for machines.
#[derive(Serialize)]
struct DoneJson<'a> {
    cluster: &'a ClusterName,
    name: BackupId,
    /// `rekeyed`, or `present`: it was encrypted to these keys already.
    result: &'static str,
    /// Objects that the store has locked: the old keys still open them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    locked: Vec<String>,
}

const HEADERS: [&str; 3] = ["Cluster", "Name", "Result"];

impl DoneJson<'_> {
    /// For people.
    fn line(&self) -> String {
        let Self { cluster, name, result, .. } = self;
        let done = match *result {
            "rekeyed" => "re-encrypted",
            _ => "already encrypted to these keys",
        };
        format!("{name} of {cluster}: {done}\n")
    }

    fn row(&self) -> Vec<String> {
        vec![self.cluster.to_string(), self.name.to_string(), self.result.to_owned()]
    }
}

impl RekeyArgs {
    /// Also covers the config file's other repositories with the cluster, which `copy` may have
    /// filled. One that cannot be listed counts, so that its failure is reported.
    pub(crate) fn run_everywhere(&self, context: &CommandContext) -> Result<(), Failure> {
        let mut names = context.list_repositories_of_cluster()?;
        let config = context.config.settings()?.filter(|_| !names.is_empty());
        for section in config.iter().flat_map(|config| &config.repositories) {
            let has_cluster = async {
                let store = context.configured_repository(section)?.store;
                Ok(store.folders("").await?.contains(&context.cluster_name()?.to_string()))
            };
            if !names.contains(&section.name) && block_on(has_cluster).unwrap_or(true) {
                names.push(section.name.clone());
            }
        }
        context.run_in(&names, |context| self.run(context))
    }

    fn run(&self, context: &CommandContext) -> Result<(), Failure> {
        self.backups.warn_of_future();
        context.keys.require_check()?;
        let mut encoding = self.encoding.read()?;
        if !encoding.is_encrypted() {
            return Err(Failure::usage(
                "no recipients specified",
                "pass the new public keys with --recipient",
            ));
        }
        let place = context.repository()?;
        block_on(async {
            encoding.tag_keys.extend(&place.tag_keys()?);
            let repository =
                Repository::open(place.store.clone()).await?.with_keys(&encoding.tag_keys);
            let cluster = context.select_cluster(&repository).await?;
            let NamedBackups { targets, later_marks } =
                self.backups.resolve(&repository, &cluster).await?;
            if let Some(mark) = later_marks.first() {
                let message = format!("{mark}, and history can only be re-encrypted as a whole");
                return Err(Failure::usage(message, "pass --all instead of the mark"));
            }
            let listing = repository.backups(&cluster).await?;
            let ids = select_backups(&listing, &targets, |_| true)?;
            let subject = if self.all { "all backups and history" } else { "selected backups" };
            audit_trail::begin("rekey", subject.to_owned(), &repository, &cluster);
            require_acceptance(&list_skipped(&listing, &targets))?;
            require_new_writer_key(&listing, &encoding)?;
            if self.all {
                super::list::warn_unauthenticated(&listing, "keeps its encryption");
            }
            let has_history = repository.history(&cluster).await?.next_number > 1;
            let with_history = has_history && self.all;
            if has_history && !self.all {
                info_line!(
                    "note: the history of {cluster} keeps its current keys; pass --all to re-encrypt it too"
                );
            }
            let keys = if with_history {
                place.configured_identities()?
            } else {
                let selected = listing.backups.iter().filter(|backup| ids.contains(&backup.id()));
                place.identities_of(selected.map(|backup| &backup.manifest))?
            };
            repository.carry_confirmations(&listing, &encoding).await?;
            let report = report_backups(context.format, &cluster, ids.len());
            let rekeying =
                rekey_cluster(&repository, &cluster, &ids, with_history, &keys, &encoding, report);
            let Some(history) = rekeying.await? else { return Ok(()) };
            report_rekeyed(context.format, &cluster, &history)
        })
    }
}

/// Re-encrypts a cluster's earlier copies to the keys that the originals have now.
pub(super) async fn rekey_copies(
    format: Format,
    to: &Repository,
    copies: &Listing,
    identities: &Identities,
    encoding: &Encoding,
) -> Result<(), Failure> {
    let cluster = &copies.cluster;
    info_line!("the originals have new keys; re-encrypting the earlier copies of {cluster}");

    require_new_writer_key(copies, encoding)?;
    to.carry_confirmations(copies, encoding).await?;
    let ids: Vec<_> = copies.backups.iter().map(|backup| backup.id()).collect();
    let with_history = to.history(cluster).await?.next_number > 1;
    let report = report_backups(format, cluster, ids.len());
    let record = Record::begin(cluster.clone(), "rekey", "the earlier copies".to_owned());
    let rekeyed =
        rekey_cluster(to, cluster, &ids, with_history, identities, encoding, report).await;
    let record = record.finish(if rekeyed.is_ok() { Outcome::Succeeded } else { Outcome::Failed });
    audit_trail::note_unstored(audit::append(to.store(), &record).await);
    let Some(history) = rekeyed? else { return Ok(()) };
    report_rekeyed(format, cluster, &history)
}

/// Returns a function that prints each backup's result, or a table after the last of `count`.
fn report_backups(
    format: Format,
    cluster: &ClusterName,
    count: usize,
) -> impl FnMut(BackupId, RekeyedBackup) -> Result<(), Failure> {
    let mut rows = Vec::new();
    move |name, rekeyed| {
        if rekeyed.is_rewritten {
            audit_trail::add_backup(name);
        }
        let result = if rekeyed.is_rewritten { "rekeyed" } else { "present" };
        let done = DoneJson { cluster, name, result, locked: rekeyed.locked };
        match format {
            Format::Simple => output::print_result(&done.line())?,
            Format::Json => output::print_result(&output::to_json_line(&done))?,
            Format::Table | Format::Fields => rows.push(done.row()),
        }
        for locked in done.locked {
            warning!(
                "{locked} is locked by the store and was not deleted: the old keys can still decrypt it"
            );
        }
        if rows.len() == count {
            output::print_result(&output::render_rows(format, &HEADERS, &rows))?;
        }
        Ok(())
    }
}
