//! `show`: all that is known of one backup.

use super::{
    list::{BackupJson, fields, state, warn_fallen, warn_unauthenticated, warn_unreadable},
    named::{BackupNames, only_one},
};
use crate::context::flags;
use crate::{
    context::{CommandContext, block_on},
    encryption_at_rest::describe_key,
    output::{self, Format, humanize_bytes},
    report::Failure,
    selection::suggest,
};
use jiff::Timestamp;
use kube_encryption::KeyName;
use repository::{
    listing::{ListedBackup, Target},
    manifest::{HashKvCheck, HashKvComparison, NeededKey, Source},
};
use units::ago;

/// Show the details of a backup
///
/// Example:
///   lifeboat show latest --repo s3://backups/etcd
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::cluster()), args(flags::keys()))]
#[command(mut_arg("operands", only_one))]
pub(crate) struct ShowArgs {
    #[command(flatten)]
    backup: BackupNames,
}

impl ShowArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        self.backup.warn_of_future();
        let (url, backup) = block_on(async {
            let (_, repository, cluster) = context.open_cluster().await?;
            let named = self.backup.resolve(&repository, &cluster).await?;
            named.later_marks.iter().for_each(|mark| info_line!("note: {mark}"));
            let target = named.targets.first().unwrap_or(&Target::Newest);
            let listing = repository.backups_near(&cluster, target, Timestamp::now()).await?;
            warn_unreadable(&listing);
            warn_unauthenticated(&listing, "is set aside");
            let found = listing.find(target, Timestamp::now())?;
            warn_fallen(found.fallen.as_ref(), &listing.cluster);
            let damage = repository.damage(&cluster, found.backup.id()).await?;
            for finding in damage.iter().flat_map(|damage| &damage.findings) {
                stderr_line!("finding: {finding}");
            }
            Ok((repository.store().url().to_owned(), found.backup.clone()))
        })?;
        output::print_result(&match context.format {
            Format::Json => output::to_json_line(&BackupJson::of(&backup)),
            Format::Fields => fields(&backup),
            Format::Simple | Format::Table => text(&url, &backup),
        })
    }
}

/// For people: a line a thing.
fn text(url: &str, backup: &ListedBackup) -> String {
    let manifest = &backup.manifest;
    let etcd = &manifest.etcd;
    let lines = [
        ("backup", manifest.id.to_string()),
        (
            "cluster",
            format!(
                "{}{}",
                manifest.cluster,
                etcd.cluster_id.iter().map(|id| format!(" (id {id})")).collect::<String>()
            ),
        ),
        ("repository", url.to_owned()),
        ("state", state(backup)),
        ("origin", backup.authenticity.describe().to_owned()),
        ("begun", format!("{:.0} ({})", manifest.started, ago(manifest.started, Timestamp::now()))),
        ("finished", format!("{:.0}", manifest.finished)),
        ("made from", source(manifest)),
        ("etcd", etcd.version.clone().unwrap_or_else(|| "version unknown".to_owned())),
        ("revision", format!("{}, compacted at {}", etcd.revision, etcd.compact_revision)),
        ("keys", format!("{} ({} records)", etcd.live_keys, etcd.total_key)),
        ("size", format!("{} ({} bytes)", humanize_bytes(manifest.db.bytes), manifest.db.bytes)),
        (
            "stored",
            format!(
                "{} ({} bytes), {}",
                humanize_bytes(backup.manifest.stored_bytes()),
                backup.manifest.stored_bytes(),
                how(backup)
            ),
        ),
        ("sha256", manifest.db.sha256.clone()),
        ("hash", format!("{:x}", etcd.hash)),
        ("hashkv", hash_kv(&etcd.hash_kv)),
        (
            "last check",
            backup.last_check.map_or_else(|| "at creation".to_owned(), |at| format!("{at:.0}")),
        ),
    ];
    let mut text: String =
        lines.iter().map(|(name, value)| format!("{name:<11} {value}\n")).collect();
    if let Some(doubt) = etcd.doubt {
        text += &format!("warning     newer data may exist: {doubt}\n");
    }
    for recipient in manifest.encryption.iter().flat_map(|encryption| &encryption.recipients) {
        text += &format!("recipient   {recipient}\n");
    }
    for key in needed_keys(etcd.encryption_keys.as_deref()) {
        text += &format!("k8s key     {key}\n");
    }
    for pin in &backup.pins {
        text += &format!("kept as     {pin}\n");
    }
    for path in manifest.include.iter().flat_map(|include| &include.paths) {
        text += &format!("includes    {}\n", output::escape_to_one_line(path));
    }
    for member in &etcd.members {
        text +=
            &format!("member      {} {} {}\n", member.name, member.id, member.peer_urls.join(","));
    }
    text
}

/// The Kubernetes encryption keys that the backup needs, one per line.
fn needed_keys(keys: Option<&[NeededKey]>) -> Vec<String> {
    let describe = |NeededKey { provider, name, key_id, values }| {
        describe_key(&KeyName { provider, name, key_id }, values)
    };
    match keys {
        None => vec![suggest("not recorded; `lifeboat verify` reports the keys that are needed")],
        Some([]) => vec!["none needed: no value is encrypted at rest".to_owned()],
        Some(keys) => keys.iter().cloned().map(describe).collect(),
    }
}

fn source(manifest: &repository::Manifest) -> String {
    match &manifest.source {
        Source::DataDir { path, caveat } if manifest.is_of_live_cluster() => {
            let caveat = caveat.as_ref().map(|caveat| format!("; {caveat}"));
            format!("volume snapshot at {path}{}", caveat.unwrap_or_default())
        }
        Source::Live { endpoint, member_id, .. } if member_id.is_empty() => {
            format!("a member behind the gRPC proxy at {endpoint}")
        }
        // Earlier releases recorded no name through a proxy.
        Source::Live { endpoint, member_id, member_name, .. } if member_name.is_empty() => {
            format!("member {member_id} at {endpoint}")
        }
        Source::Live { endpoint, member_name, .. } => format!("member {member_name} at {endpoint}"),
        Source::File { path } => format!("file {path}"),
        Source::DataDir { path, caveat: Some(caveat) } => {
            format!("data directory {path} of a stopped member; {caveat}")
        }
        Source::DataDir { path, caveat: None } => {
            format!("data directory {path} of a stopped member")
        }
    }
}

fn how(backup: &ListedBackup) -> String {
    let compression = &backup.manifest.compression;
    let encryption =
        backup.manifest.encryption.as_ref().map_or("not encrypted", |_| "encrypted with age");
    format!("{} level {}, {encryption}", compression.format, compression.level)
}

fn hash_kv(hash: &HashKvComparison) -> String {
    let mut text = match hash.agreed.len() {
        0 => format!("{}, not compared with any member", hash.hash),
        agreed if hash.check == Some(HashKvCheck::Compaction) => format!(
            "{}; the compaction hash at revision {} is equal on {agreed} member{}",
            hash.hash,
            hash.checked_revision.unwrap_or_default(),
            plural(agreed)
        ),
        agreed => format!("{}, equal on {agreed} member{}", hash.hash, plural(agreed)),
    };
    if !hash.differed.is_empty() {
        text += &format!(", DIFFERENT on {}", hash.differed.join(", "));
    }
    if !hash.unasked.is_empty() {
        text += &format!(", not checked on {}", hash.unasked.join(", "));
    }
    text
}

pub(super) fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}
