//! `rekey`: old backups and history for new keys.

use super::{
    args::{IdentityArgs, RepositoryArgs, one_cluster},
    copy::WRITER_PATIENCE,
    encoding::{EncodingArgs, usage},
    history::rewritten::report_rekeyed,
};
use crate::{
    context::CommandContext,
    output::{self, Format},
    report::Failure,
};
use codec::{Encoding, Identities};
use jiff::Timestamp;
use repository::{
    BackupId, ClusterName, Repository, history::HistoryRekey, lease::Terms, listing::Target,
    rekey::rekey,
};
use serde::Serialize;

/// Re-encrypt backups and history with new keys
///
/// The copies encrypted with the old keys are deleted. If the command is
/// interrupted, each backup and its history stay readable with the old or the new
/// keys; rerun it to finish.
///
/// Example:
///   lifeboat rekey --repo s3://backups/etcd --all --identity old.txt \
///       --recipient age1…
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct RekeyArgs {
    /// Backup name or name prefix, or `latest`
    #[arg(value_name = "BACKUP", required_unless_present = "all")]
    targets: Vec<Target>,

    /// Re-encrypt all backups and the history of the cluster
    #[arg(long, conflicts_with = "targets")]
    all: bool,

    /// Cluster name, if the repository has several [env: LIFEBOAT_CLUSTER]
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterName>,

    #[command(flatten)]
    encoding: EncodingArgs,

    #[command(flatten)]
    identities: IdentityArgs,

    #[command(flatten)]
    repository: RepositoryArgs,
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
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        super::args::warn_future_targets(&self.targets);
        let encoding = self.encoding.read()?;
        if !encoding.is_encrypted() {
            return Err(usage(
                "no recipients specified",
                "pass the new public keys with --recipient",
            ));
        }
        let place = self.repository.place()?;
        context.block_on(async {
            let repository = Repository::open(place.store.clone()).await?;
            let cluster = one_cluster(&repository, self.cluster.as_ref()).await?;
            let listing = repository.backups(&cluster).await?;
            let ids = match self.all {
                true => listing.backups.iter().map(|backup| backup.id()).collect::<Vec<_>>(),
                false => {
                    let find = |target| Ok(listing.find(target, Timestamp::now())?.backup.id());
                    self.targets.iter().map(find).collect::<Result<Vec<_>, Failure>>()?
                }
            };
            let manifests = listing.backups.iter().filter(|b| ids.contains(&b.id())).map(|b| &b.manifest);
            let has_history = repository.history(&cluster).await?.next_number > 1;
            if !(has_history && self.all) {
                if has_history {
                    info_line!("note: the history of {cluster} keeps its current keys; pass --all to re-encrypt it too");
                }
                let identities = place.identities_of(&self.identities, manifests)?;
                return rekey_backups(context, &repository, &cluster, ids, &identities, &encoding).await;
            }
            let identities = place.configured_identities(&self.identities)?;
            let history = HistoryRekey::begin(&repository, &cluster, &identities, &encoding).await?;
            rekey_backups(context, &repository, &cluster, ids, &identities, &encoding).await?;
            let rekeyed = history.finish(Terms { patience: WRITER_PATIENCE, ..Terms::default() }).await?;
            report_rekeyed(context.format, &cluster, &rekeyed)
        })
    }
}

async fn rekey_backups(
    context: &CommandContext,
    repository: &Repository,
    cluster: &ClusterName,
    ids: Vec<BackupId>,
    identities: &Identities,
    encoding: &Encoding,
) -> Result<(), Failure> {
    let mut rows = Vec::new();
    for id in ids {
        let bandwidth = encoding.bandwidth.as_ref();
        let rekeyed =
            rekey(repository.store(), cluster, id, identities, &encoding.recipients, bandwidth)
                .await?;
        let result = if rekeyed.is_rewritten { "rekeyed" } else { "present" };
        let locked = rekeyed.locked.clone();
        let done = DoneJson { cluster, name: id, result, locked };
        match context.format {
            Format::Simple => output::print_result(&done.line())?,
            Format::Json => output::print_result(&output::to_json_line(&done))?,
            Format::Table | Format::Fields => rows.push(done.row()),
        }
        for locked in rekeyed.locked {
            stderr_line!(
                "warning: {locked} is locked by the store and was not deleted: the old keys can still decrypt it"
            );
        }
    }
    repository.refresh_index(cluster, Timestamp::now()).await;
    if !rows.is_empty() {
        output::print_result(&output::render_rows(context.format, &HEADERS, &rows))?;
    }
    Ok(())
}
