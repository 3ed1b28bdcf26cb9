//! `list`: what the repository has.

mod terminal;
mod tree;

use super::period::PeriodArgs;
use crate::context::flags;
use crate::{
    context::{CommandContext, block_on, warn_if_hidden},
    output::{self, Format, humanize_bytes},
    report::{Exit, Failure, for_cluster, help},
    selection::suggest,
};
use advice::{Explain, advise};
use jiff::Timestamp;
#[cfg(feature = "operator")]
use operator::store::{BackupsInStore, show_once};
use repository::{
    BackupId, ClusterName, Manifest, Repository,
    history::{HistoryCatalog, HistoryStatus},
    listing::{FallenRevision, ListedBackup, Listing, OrphanFolder, State, UnfitReason},
};
use serde::Serialize;
use std::io::{IsTerminal, stdout};
use units::age;

/// List the backups in a repository
///
/// Sorts each cluster's backups by revision, latest first. Prints a table on a
/// terminal, with a tree if there are several timelines, and comma-separated
/// values in a pipe. Exits with 3 if a backup is damaged or incomplete, and
/// with 1 if a manifest cannot be read.
///
/// Example:
///   lifeboat list --repo s3://backups/etcd --since 7d
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::clusters()), args(flags::keys()))]
pub(crate) struct ListArgs {
    #[command(flatten)]
    filter: PeriodArgs,

    /// Recreate the EtcdBackup objects of this BackupStore in Kubernetes
    ///
    /// The BackupStore must point to this repository. KUBECONFIG selects the Kubernetes cluster and
    /// the default namespace. Creating or deleting these objects does not create or delete backups.
    /// Objects whose backup no longer exists are deleted. With `sync: true` in the BackupStore, the
    /// operator does this continuously.
    #[cfg(feature = "operator")]
    #[arg(long, value_name = "[NAMESPACE/]STORE", conflicts_with_all = ["since", "until"])]
    sync: Option<String>,
}

const HEADERS: [&str; 9] =
    ["Cluster", "Name", "Age", "Revision", "Keys", "Size", "Stored", "Saved", "State"];

const DATE_COLUMN: usize = 2;

/// The state of a backup that is set aside.
const SET_ASIDE: &str = "unauthenticated";

/// One backup in the JSON: its manifest, and what the repository knows besides.
#[derive(Serialize)]
pub(super) struct BackupJson<'a> {
    cluster: &'a ClusterName,
    name: BackupId,
    state: String,
    /// Null without a key.
    authenticated: Option<bool>,
    pins: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    last_check: Option<Timestamp>,
    stored_bytes: u64,
    manifest: &'a Manifest,
}

#[derive(Serialize)]
struct OrphanJson<'a> {
    cluster: &'a str,
    name: BackupId,

    stored_bytes: u64,
}

#[derive(Serialize)]
struct UnreadableJson<'a> {
    cluster: &'a str,
    name: BackupId,

    error: String,
}

#[derive(Serialize)]
struct ListJson<'a> {
    repository: &'a str,
    backups: Vec<BackupJson<'a>>,
    /// The backups that are set aside.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unauthenticated: Vec<BackupJson<'a>>,
    unfinished: Vec<OrphanJson<'a>>,
    unreadable: Vec<UnreadableJson<'a>>,
    /// Clusters whose last backup has a lower revision than an earlier one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fallen: Vec<FallenJson<'a>>,
}

#[derive(Serialize)]
struct FallenJson<'a> {
    cluster: &'a str,
    #[serde(flatten)]
    fallen: FallenRevision,
}

impl ListArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let is_default_format = context.format == Format::Simple && !context.has_format_flag;
        let is_for_terminal = is_default_format && stdout().is_terminal();
        let mut tables = Vec::new();
        let (url, listings, fallen) = block_on(async {
            let repository = context.repository()?.open().await?;
            let (mut listings, mut fallen) = (Vec::new(), Vec::new());
            let clusters = context.named_or_stored_clusters(&repository).await?;
            #[cfg(feature = "operator")]
            let are_all = clusters.len() == repository.clusters().await?.len();
            for cluster in clusters {
                let mut listing = repository.backups_by_index(&cluster).await?;
                let is_intact = |backup: &ListedBackup| backup.state == State::Whole;
                if listing.backups.is_empty()
                    || !listing.unreadable.is_empty()
                    || !listing.backups.iter().all(is_intact)
                {
                    warn_if_hidden(&repository, Some(&cluster)).await;
                }
                let (catalog, now) = (note_history(&repository, &listing).await, Timestamp::now());
                fallen.extend(listing.fallen_revision(now).map(|fell| (cluster, fell)));
                let tree = is_for_terminal.then(|| tree::render(&listing, &catalog, now));
                listing.backups.retain(|backup| self.filter.covers(backup.manifest.started));
                listing
                    .unauthenticated
                    .retain(|backup| self.filter.covers(backup.manifest.started));
                if let Some(tree) = tree.filter(|_| listing.list_all().next().is_some()) {
                    tables.push(terminal::render(&listing, now) + &tree);
                }
                listings.push(listing);
            }
            #[cfg(feature = "operator")]
            if let Some(store) = &self.sync {
                let url = repository.store().url();
                show_in_kubernetes(store, &BackupsInStore { url, listings: &listings, are_all })
                    .await?;
            }
            Ok((repository.store().url().to_owned(), listings, fallen))
        })?;
        for listing in &listings {
            tell_rest(listing);
        }
        for (cluster, fallen) in &fallen {
            warn_fallen(Some(fallen), cluster);
        }
        output::print_result(&match is_for_terminal {
            true if tables.is_empty() => "No backups found.\n".to_owned(),
            true => tables.join("\n"),
            false => render(context.format, &url, &listings, &fallen),
        })?;
        let sound = |backup: &ListedBackup| {
            !matches!(
                backup.unfit_reason(),
                Some(UnfitReason::Damaged | UnfitReason::Incomplete(_))
            )
        };
        let damaged =
            listings.iter().flat_map(|listing| &listing.backups).filter(|b| !sound(b)).count();
        let unreadable = || listings.iter().flat_map(|listing| &listing.unreadable);
        match damaged + unreadable().count() {
            0 => Ok(()),
            bad => Err(Failure::new(
                match damaged > 0 || unreadable().any(|unreadable| unreadable.error.is_damage()) {
                    true => Exit::Damaged,
                    false => Exit::Failed,
                },
                format!("damaged, incomplete or unreadable backups: {bad}"),
                suggest(
                    "see the STATE column, the warnings and `lifeboat show NAME`; `lifeboat prune` \
                 removes a damaged backup once a newer one is verified",
                ),
            )),
        }
    }
}

/// Shows them as objects, and says so.
#[cfg(feature = "operator")]
async fn show_in_kubernetes(store: &str, backups: &BackupsInStore<'_>) -> Result<(), Failure> {
    let (namespace, synced) =
        show_once(store, backups).await.map_err(crate::operator::to_failure)?;
    stderr_line!(
        "namespace {namespace}: created {} EtcdBackups, removed {} whose backup no longer exists",
        synced.made,
        synced.removed
    );
    Ok(())
}

/// Says on stderr how far history reaches. The backups are listed even if it cannot be read.
async fn note_history(repository: &Repository, listing: &Listing) -> HistoryCatalog {
    let cluster = &listing.cluster;
    let catalog = match repository.history(cluster).await {
        Ok(catalog) => catalog,
        Err(error) => {
            warning!("cannot list the history of {cluster}: {}", etcd_live::one_line(&error));
            return HistoryCatalog::default();
        }
    };
    catalog.unreadable.iter().for_each(|error| warning!("{error}"));
    let status = HistoryStatus::new(&catalog, listing);
    match status.earliest.zip(status.latest) {
        Some((earliest, latest)) => info_line!(
            "note: the history of {cluster} covers {earliest} to {latest}; {}",
            for_cluster(&advice::advise!("see `lifeboat history status`"), cluster)
        ),
        None if status.segments > 0 => {
            warning!("the history of {cluster} has no valid base backup");
        }
        None => {}
    }
    status.holes().for_each(|hole| stderr_line!("note: {cluster}: {hole}"));
    catalog
}

/// What is there besides backups, on stderr.
fn tell_rest(listing: &Listing) {
    warn_unauthenticated(listing, "is set aside");
    if listing.requires_tags && !listing.backups.is_empty() {
        let others = if listing.unauthenticated.is_empty() { "" } else { " other" };
        info_line!("note: all{others} backups of {} are authenticated", listing.cluster);
    } else if listing.backups.iter().any(|backup| backup.authenticity.is_authenticated().is_some())
    {
        info_line!("note: no backup of {} is authenticated by this key", listing.cluster);
    }
    warn_unreadable(listing);
    let unfinished = || listing.orphans.iter().filter(|orphan| !orphan.is_only_closed());
    let (count, bytes) = (unfinished().count(), unfinished().map(OrphanFolder::stored_bytes).sum());
    if count > 0 {
        info_line!(
            "note: {count} unfinished or abandoned backup{} of {} ({}); pruning removes them after 24 hours",
            if count == 1 { "" } else { "s" },
            listing.cluster,
            humanize_bytes(bytes)
        );
    }
}

/// Tells of what cannot be read, and what that means for a command that should have done something with all of it.
pub(super) fn unreadable_failure(listing: &Listing) -> Option<Failure> {
    warn_unreadable(listing);
    let unreadable = &listing.unreadable;
    let worst = listing.worst_unreadable()?;
    let exit = if worst.error.is_damage() { Exit::Damaged } else { Exit::Failed };
    let message =
        format!("cannot read {} of the manifests of {}", unreadable.len(), listing.cluster);
    Some(Failure::new(exit, message, help(&worst.error)))
}

/// Says that time and revision disagree on which backup is the newest, and what to do about it.
/// It is only a note: `prune` keeps both, `copy` copies both, and `backup` and `status` report it.
pub(crate) fn warn_fallen(fallen: Option<&FallenRevision>, cluster: &repository::ClusterName) {
    if let Some(fallen) = fallen {
        stderr_line!("note: {fallen}");
        stderr_line!("help: {}", for_cluster(&fallen.advice(), cluster));
    }
}

/// What may be a backup but cannot be read: nobody should look for it in vain.
pub(crate) fn warn_unreadable(listing: &Listing) {
    listing.describe_unreadable().iter().for_each(|warning| warning!("{warning}"));
    warn_vanished(listing);
}

/// Reports the backups that are set aside, and the `effect` of that on this command.
pub(super) fn warn_unauthenticated(listing: &Listing, effect: &str) {
    const NAMED_MAX: usize = 5;
    let backups = listing.unauthenticated.iter().take(NAMED_MAX);
    let backups: Vec<_> = backups.map(|backup| listing.describe_unauthenticated(backup)).collect();
    for backup in &backups {
        warning!("{backup}, so it {effect}");
    }
    if let Some(more @ 1..) = listing.unauthenticated.len().checked_sub(NAMED_MAX) {
        warning!("{more} further backups of {} are not authenticated", listing.cluster);
    }
    if let Some(latest) = backups.first() {
        stderr_line!("help: {}", for_cluster(&latest.advice(), &listing.cluster));
    }
}

/// Reports the pinned backups that no longer exist.
fn warn_vanished(listing: &Listing) {
    for (pin, id) in &listing.vanished {
        let remove =
            advise!("copy it back, or run `lifeboat keep --remove {}`").about(pin.to_string());
        let help = for_cluster(&remove, &listing.cluster);
        warning!("backup {id} of {} is pinned as {pin}, but is missing; {help}", listing.cluster);
    }
}

fn render(
    format: Format,
    url: &str,
    listings: &[Listing],
    fallen: &[(ClusterName, FallenRevision)],
) -> String {
    let now = Timestamp::now();
    let backups = || listings.iter().flat_map(|listing| &listing.backups);
    let set_aside = || listings.iter().flat_map(|listing| &listing.unauthenticated);
    let rows = || {
        let others = set_aside().map(|backup| row(backup, SET_ASIDE.to_owned(), now));
        backups().map(move |backup| row(backup, state(backup), now)).chain(others)
    };
    match format {
        Format::Simple => rows().map(|row| output::join_cells(&row) + "\n").collect(),
        Format::Table => {
            // Scripts read the plain values by position, so only the table has this column.
            let mut headers = HEADERS.to_vec();
            headers.insert(DATE_COLUMN, "Date (UTC)");
            let dated = backups().chain(set_aside()).zip(rows()).map(|(backup, mut row)| {
                row.insert(DATE_COLUMN, format_date(backup));
                row
            });
            output::draw_table(&headers, &dated.collect::<Vec<_>>())
        }
        Format::Json => output::to_json_line(&ListJson {
            repository: url,
            backups: backups().map(BackupJson::of).collect(),
            unauthenticated: set_aside()
                .map(|backup| BackupJson { state: SET_ASIDE.to_owned(), ..BackupJson::of(backup) })
                .collect(),
            unfinished: listings.iter().flat_map(orphans).collect(),
            unreadable: listings.iter().flat_map(unreadable).collect(),
            fallen: fallen
                .iter()
                .map(|(cluster, fallen)| FallenJson {
                    cluster: cluster.as_str(),
                    fallen: fallen.clone(),
                })
                .collect(),
        }),
        Format::Fields => backups().map(|backup| fields(backup) + "\n").collect(),
    }
}

fn orphans(listing: &Listing) -> impl Iterator<Item = OrphanJson<'_>> {
    listing.orphans.iter().map(|orphan| OrphanJson {
        cluster: listing.cluster.as_str(),
        name: orphan.id,

        stored_bytes: orphan.stored_bytes(),
    })
}

fn unreadable(listing: &Listing) -> impl Iterator<Item = UnreadableJson<'_>> {
    listing.unreadable.iter().map(|unreadable| UnreadableJson {
        cluster: listing.cluster.as_str(),
        name: unreadable.id,

        error: unreadable.error.to_string(),
    })
}

impl<'a> BackupJson<'a> {
    pub(super) fn of(backup: &'a ListedBackup) -> Self {
        Self {
            cluster: &backup.manifest.cluster,
            name: backup.manifest.id,
            state: state(backup),
            authenticated: backup.authenticity.is_authenticated(),
            pins: &backup.pins,
            last_check: backup.last_check,
            stored_bytes: backup.manifest.stored_bytes(),
            manifest: &backup.manifest,
        }
    }
}

fn row(backup: &ListedBackup, state: String, now: Timestamp) -> Vec<String> {
    let manifest = &backup.manifest;
    let pinned = if backup.pins.is_empty() {
        String::new()
    } else {
        format!(", kept as {}", backup.pins.join(" "))
    };
    let doubtful = if manifest.etcd.doubt.is_some() { ", perhaps not the newest data" } else { "" };
    vec![
        manifest.cluster.to_string(),
        manifest.id.to_string(),
        age(manifest.started, now),
        manifest.etcd.revision.to_string(),
        manifest.etcd.live_keys.to_string(),
        humanize_bytes(manifest.db.bytes),
        humanize_bytes(backup.manifest.stored_bytes()),
        saved(manifest.db.bytes, manifest.object.stored.bytes),
        state + doubtful + &pinned,
    ]
}

fn format_date(backup: &ListedBackup) -> String {
    backup.manifest.started.strftime("%Y-%m-%d %H:%M").to_string()
}

/// The share that compression saves, in percent.
fn saved(bytes: u64, stored: u64) -> String {
    let part = u128::from(bytes.saturating_sub(stored)) * 100 / u128::from(bytes.max(1));
    format!("{part}%")
}

pub(super) fn state(backup: &ListedBackup) -> String {
    match backup.unfit_reason() {
        None if backup.is_verified() => "verified".to_owned(),
        None | Some(UnfitReason::Unverified) => "unverified".to_owned(),
        Some(UnfitReason::Damaged) => "damaged".to_owned(),
        Some(UnfitReason::Incomplete(state)) => state.to_string(),
    }
}

/// A field a line, as `-w fields` has it.
pub(super) fn fields(backup: &ListedBackup) -> String {
    let manifest = &backup.manifest;
    let etcd = &manifest.etcd;
    let text = |value: &dyn std::fmt::Display| output::quote(&value.to_string());
    let mut lines = vec![
        ("Cluster", text(&manifest.cluster)),
        ("Name", text(&manifest.id)),
        ("Started", text(&manifest.started)),
        ("Finished", text(&manifest.finished)),
        ("Revision", etcd.revision.to_string()),
        ("CompactRevision", etcd.compact_revision.to_string()),
        ("Keys", etcd.live_keys.to_string()),
        ("Hash", etcd.hash.to_string()),
        ("HashKV", etcd.hash_kv.hash.to_string()),
        ("Size", manifest.db.bytes.to_string()),
        ("Stored", backup.manifest.stored_bytes().to_string()),
        ("SHA256", text(&manifest.db.sha256)),
        ("State", text(&state(backup))),
    ];
    let authenticated = backup.authenticity.is_authenticated();
    lines.extend(
        authenticated.map(|is_authenticated| ("Authenticated", is_authenticated.to_string())),
    );
    lines.extend(backup.pins.iter().map(|pin| ("Pin", text(pin))));
    lines.into_iter().map(|(name, value)| format!("\"{name}\" : {value}\n")).collect()
}
