//! `copy`: backups and history into a second repository.

use super::{
    encoding::EncodingArgs,
    events::tell_new_repository,
    history::rewritten::report_copied,
    known,
    list::{unreadable_failure, warn_fallen},
    named::{BackupNames, NamedBackups, access_without_key, list_rival_backups},
    period::PeriodArgs,
    rekey::rekey_copies,
};
use crate::context::flags;
use crate::{
    context::{ChosenRepository, CommandContext, block_on},
    interrupt::Interrupt,
    loss::require_acceptance,
    output::{self, Format, humanize_bytes},
    report::{Exit, Failure, help},
};
use advice::Selection;
use codec::Encoding;
use history::RestorePoint;
use jiff::Timestamp;
use jobs::rewrite::{
    add_other_lines, find_current_keys, list_other_keys, list_skipped, require_new_writer_key,
    select_backups, writer_terms,
};
use repository::{
    BackupId, ClusterName, Repository,
    copy::{CopyError, CopyOptions, CopyOutcome, CopyReport, CopyStorage, copy},
    history::HistoryCopy,
    lease::{Holder, SystemClock},
    listing::{Listing, Target},
};
use serde::Serialize;
use std::{collections::BTreeSet, sync::Arc};

/// Copy backups and history to another repository
///
/// Data is verified as it is copied. Existing backups are skipped, so rerun the
/// command to resume. Pass --recipient to encrypt the copies with other keys.
/// History is included unless you name individual backups; a mark includes it.
///
/// Example:
///   lifeboat copy --repo /var/backups/etcd --to s3://archive/etcd --all
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::clusters()), args(flags::keys_of_writer()))]
#[command(mut_arg("operands", |operand| {
    operand.required_unless_present_any(["at", "all", "since", "until"])
}))]
pub(crate) struct CopyArgs {
    #[command(flatten)]
    backups: BackupNames,

    /// Destination repository; created if it does not exist
    #[arg(long, value_name = "URL")]
    to: String,

    /// Copy all backups
    #[arg(long, conflicts_with = "backups")]
    all: bool,

    /// Read each copy back before committing it
    #[arg(long)]
    read_back: bool,

    /// Do not copy history
    #[arg(long)]
    no_history: bool,

    /// Also copy pins; implied if a backup is named by its pin
    #[arg(long)]
    pins: bool,

    #[command(flatten)]
    filter: PeriodArgs,

    #[command(flatten)]
    encoding: EncodingArgs,
}

impl CopyArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        self.backups.warn_of_future();
        context.keys.require_check()?;
        let place = context.repository_for(&RestorePoint::Latest, Some(&self.to))?;
        let mut to = context.find_repository(Some(&self.to))?;
        // `--identity` is the key of the source.
        to.keys = context.keys.with_only(None);
        let options = self.options(&place, &to)?;
        let interrupt = Interrupt::watch()?;
        block_on(async {
            let from = place.open().await?;
            let mut keys = to.tag_keys()?;
            keys.extend(from.keys());
            if to.store.url() == from.store().url() {
                return Err(Failure::usage(
                    "the source and destination are the same repository",
                    "pass a different repository with --to",
                ));
            }
            let known = known::find_id(&to.store);
            let opening = Repository::open_or_create_unless_known(
                to.store,
                Timestamp::now(),
                known.as_deref(),
            );
            let to = opening.await?.with_keys(&keys);
            known::remember(to.store(), to.id());
            if to.is_new() {
                tell_new_repository(to.store().url());
            }
            let mut failure = None;
            for cluster in context.select_clusters(&from).await? {
                let NamedBackups { targets, later_marks } =
                    self.backups.resolve(&from, &cluster).await?;
                if let Some(mark) =
                    later_marks.first().filter(|_| self.no_history || self.filter.until.is_some())
                {
                    return Err(Failure::usage(
                        format!("{mark}, so its history must be copied"),
                        "omit --no-history and --until",
                    ));
                }
                let listing = from.backups(&cluster).await?;
                let mut ids = select_backups(&listing, &targets, |at| self.filter.covers(at))?;
                require_acceptance(&list_skipped(&listing, &targets))?;
                if targets.contains(&Target::Newest) {
                    add_other_lines(&listing, &mut ids);
                    let mut rivals = list_rival_backups(&from, &cluster).await;
                    rivals.retain(|id| !ids.contains(id));
                    ids.extend(rivals);
                    warn_fallen(
                        listing.fallen_revision(Timestamp::now()).as_ref(),
                        &listing.cluster,
                    );
                }
                // What was asked for by name was found; of all others, none is left out in silence.
                if targets.is_empty() {
                    failure = failure.or(unreadable_failure(&listing));
                    super::list::warn_unauthenticated(&listing, "was not copied");
                }
                let mut options =
                    self.encrypt_plain_backups(context, options.clone(), &listing, &ids)?;
                let following = follow_rotation(context, &place, &listing, &to, &options);
                match unless_interrupted(&interrupt, following).await? {
                    Err(later) if failure.is_some() => later.warn(),
                    followed => failure = failure.or(followed.err()),
                }
                // The name that selects a backup here must select its copy too.
                options.pins |= targets.iter().any(|target| is_pin(&listing, target));
                let report =
                    unless_interrupted(&interrupt, copy(&from, &to, &cluster, &ids, &options))
                        .await??;
                let mut failed = tell(context.format, &cluster, &report)?;
                warn_set_aside(&report, &self.to, &cluster);
                if let CopyStorage::Anew { encoding, .. } = &options.storage
                    && encoding.is_encrypted()
                    && require_new_writer_key(&listing, encoding).is_err()
                {
                    info_line!(
                        "note: the new recipients cannot authenticate the copies of {cluster}; \
                         pass their writer key with --writer-key"
                    );
                }
                if let Some(loss) = &report.loss_in_destination {
                    warning!("in {}: {loss}", to.store().url());
                    stderr_line!("help: run `lifeboat status` on that repository");
                }
                if (targets.is_empty() || !later_marks.is_empty())
                    && !self.no_history
                    && failed.as_ref().is_none_or(|failed| failed.exit != Exit::Unreachable)
                {
                    let until = self.filter.until.map_or(Timestamp::MAX, |until| until.0);
                    let history = HistoryCopy {
                        from: &from,
                        to: &to,
                        cluster: &cluster,
                        until,
                        options: &options,
                    };
                    match unless_interrupted(&interrupt, copy_history(context.format, &history))
                        .await?
                    {
                        Err(later) if failure.is_some() || failed.is_some() => later.warn(),
                        copied => failed = failed.or(copied.err()),
                    }
                }
                failure = failure.or(failed);
            }
            failure.map_or(Ok(()), Err)
        })
    }

    /// If copies would be unencrypted although a key is given, encrypts them to that key.
    fn encrypt_plain_backups(
        &self,
        context: &CommandContext,
        mut options: CopyOptions,
        listing: &Listing,
        ids: &[BackupId],
    ) -> Result<CopyOptions, Failure> {
        let mut selected = ids.iter().filter_map(|id| listing.get(*id));
        if matches!(options.storage, CopyStorage::AsIs)
            && selected.any(|backup| backup.manifest.encryption.is_none())
        {
            let mut encoding = self.encoding.read()?;
            let identities = context.keys.read()?;
            encoding.recipients =
                encoding.recipients.or_identities(false, || context.keys.read())?;
            if encoding.is_encrypted() {
                options.storage = CopyStorage::Anew { encoding, identities };
            }
        }
        Ok(options)
    }

    /// Copies are stored as the originals are, unless flags or the destination's settings name other recipients.
    fn options(
        &self,
        from: &ChosenRepository,
        to: &ChosenRepository,
    ) -> Result<CopyOptions, Failure> {
        let encoding = match &to.settings {
            _ if self.encoding.names_recipients() => Some(self.encoding.read()?),
            Some(settings) => {
                let mut encoding = settings.encoding.clone();
                let read = || to.configured_identities();
                encoding.recipients =
                    encoding.recipients.or_identities(settings.may_expose, read)?;
                // Only `unencrypted` makes a copy decrypt the originals.
                (encoding.is_encrypted() || settings.may_expose).then_some(encoding)
            }
            None => None,
        };
        let storage = match encoding {
            Some(mut encoding) => {
                encoding.tag_keys.extend(&self.encoding.read()?.tag_keys);
                encoding.tag_keys.extend(&to.tag_keys()?);
                encoding.tag_keys.extend(&from.tag_keys()?);
                let identities = from.configured_identities()?;
                CopyStorage::Anew { encoding, identities }
            }
            None => CopyStorage::AsIs,
        };
        let bandwidth = self.encoding.bandwidth().cloned();
        Ok(CopyOptions {
            storage,
            read_back: self.read_back,
            pins: self.pins,
            bandwidth,
            holder: Holder::this_process(),
            terms: writer_terms(),
            clock: Arc::new(SystemClock::default()),
        })
    }
}

/// After a key rotation, the new key must open the earlier copies too, including those whose
/// originals are pruned. A destination that is given keys of its own keeps them.
async fn follow_rotation(
    context: &CommandContext,
    from: &ChosenRepository,
    originals: &Listing,
    to: &Repository,
    options: &CopyOptions,
) -> Result<(), Failure> {
    let Some(keys) = find_current_keys(originals) else { return Ok(()) };
    if let CopyStorage::Anew { encoding: wanted, .. } = &options.storage
        && BTreeSet::from_iter(&wanted.recipients.keys()) != BTreeSet::from_iter(&keys)
    {
        return Ok(());
    }
    let copies = to.backups_by_index(&originals.cluster).await?;
    if list_other_keys(&copies, &keys).next().is_none() {
        return Ok(());
    }
    let mut encoding = Encoding { tag_keys: to.keys().clone(), ..Encoding::default() };
    keys.iter().try_for_each(|key| encoding.recipients.add(key))?;
    let identities = from.configured_identities()?;
    let own = identities.recipients().keys();
    let is_sealed = |recipients: &&[String]| !recipients.iter().any(|key| own.contains(key));
    if let Some(old) = list_other_keys(&copies, &keys).find(is_sealed) {
        let cluster = &originals.cluster;
        return Err(Failure::new(
            Exit::Refused,
            format!(
                "the earlier copies of {cluster} in {} are encrypted to a key that the originals no longer have",
                to.store().url()
            ),
            format!(
                "to re-encrypt them, repeat the command with --identity for the new key and for {}",
                old.join(" or ")
            ),
        ));
    }
    rekey_copies(context.format, to, &copies, &identities, &encoding).await
}

fn is_pin(listing: &Listing, target: &Target) -> bool {
    matches!(target, Target::Name(name) if listing.backups.iter().any(|backup| backup.pins.contains(name)))
}

fn warn_set_aside(report: &CopyReport, destination: &str, cluster: &ClusterName) {
    let Some(first) = report.unauthenticated.first() else { return };
    let count = report.unauthenticated.len();
    warning!("the destination has backups that are set aside ({count}): {first}");
    if first.has_other_keys {
        stderr_line!(
            "help: if they are your earlier copies, run `lifeboat rekey --all` there with the old and the new key"
        );
        return;
    }
    let selection =
        Selection::default().with("repo", [destination]).with("cluster", [cluster.as_str()]);
    let command = selection.complete("`lifeboat confirm --unauthenticated`", &[]);
    stderr_line!(
        "help: delete them, or accept your own earlier copies with {command} and --identity FILE"
    );
}

async fn unless_interrupted<T>(
    interrupt: &Interrupt,
    work: impl Future<Output = T>,
) -> Result<T, Failure> {
    tokio::select! {
        biased;
        () = interrupt.wait() => {
            let message = "interrupted; completed copies are kept";
            Err(Failure::new(Exit::Interrupted, message, "run the command again to copy the rest"))
        }
        done = work => Ok(done),
    }
}

async fn copy_history(format: Format, history: &HistoryCopy<'_>) -> Result<(), Failure> {
    let Some(copied) = history.run().await? else { return Ok(()) };
    let originals = access_without_key(history.from, history.cluster);
    if let Some((revisions, _)) = originals.verify_names().await?.find_damage() {
        warning!("the source lacks the history of {revisions}, so it was not copied");
    }
    report_copied(format, history.cluster, &copied)
}

/// What became of one backup, for machines.
#[derive(Serialize)]
struct OutcomeJson<'a> {
    cluster: &'a ClusterName,
    name: BackupId,
    /// `copied`, `present` (it was there already), `pruned` (meanwhile), or `failed`.
    result: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl<'a> OutcomeJson<'a> {
    fn of(cluster: &'a ClusterName, name: BackupId, outcome: &CopyOutcome) -> Self {
        let (result, bytes, error) = match outcome {
            CopyOutcome::Copied { bytes } => ("copied", Some(*bytes), None),
            CopyOutcome::Present => ("present", None, None),
            // What is copied was listed a moment ago: one that is not there any more was pruned since.
            CopyOutcome::Pruned | CopyOutcome::Failed(CopyError::NoSuchBackup { .. }) => {
                ("pruned", None, None)
            }
            CopyOutcome::Failed(error) => ("failed", None, Some(etcd_live::one_line(error))),
        };
        Self { cluster, name, result, bytes, error }
    }

    /// For people; nothing of a failure, which is told on stderr.
    fn line(&self) -> String {
        let Self { cluster, name, bytes, .. } = self;
        match self.result {
            "copied" => {
                format!("copied {name} of {cluster}, {}\n", humanize_bytes(bytes.unwrap_or(0)))
            }
            "present" => format!("{name} of {cluster} already exists in the destination\n"),
            "pruned" => format!("{name} of {cluster} was pruned during the copy\n"),
            _ => String::new(),
        }
    }

    fn row(&self) -> Vec<String> {
        let bytes = self.bytes.map(humanize_bytes).unwrap_or_default();
        vec![self.cluster.to_string(), self.name.to_string(), self.result.to_owned(), bytes]
    }
}

fn tell(
    format: Format,
    cluster: &ClusterName,
    report: &CopyReport,
) -> Result<Option<Failure>, Failure> {
    let outcomes = report.outcomes.iter();
    let outcomes: Vec<_> =
        outcomes.map(|(id, outcome)| OutcomeJson::of(cluster, *id, outcome)).collect();
    output::print_result(&match format {
        Format::Simple => outcomes.iter().map(OutcomeJson::line).collect(),
        Format::Json => outcomes.iter().map(output::to_json_line).collect(),
        format => {
            let rows: Vec<_> = outcomes.iter().map(OutcomeJson::row).collect();
            output::render_rows(format, &["Cluster", "Name", "Result", "Stored"], &rows)
        }
    })?;
    let mut failure = None;
    for (id, outcome) in &report.outcomes {
        match outcome {
            CopyOutcome::Failed(CopyError::NoSuchBackup { .. }) => {}
            CopyOutcome::Failed(error) => {
                let exit = if error.is_unreachable() { Exit::Unreachable } else { Exit::Failed };
                let failed = Failure::caused(
                    exit,
                    format!("{id} of {cluster} was not copied"),
                    error,
                    help(error),
                );
                if let Some(earlier) = failure.replace(failed) {
                    Failure::warn(&earlier);
                }
            }
            CopyOutcome::Copied { .. } | CopyOutcome::Present | CopyOutcome::Pruned => {}
        }
    }
    for (name, error) in &report.pins_failed {
        warning!("pin {name} was not copied: {error}");
    }
    if let Some(first) = report.with_other_keys.first() {
        warning!(
            "backups that the destination already had are unencrypted or have other keys ({}, such \
             as {first}); run `rekey --all` on the destination with these recipients",
            report.with_other_keys.len()
        );
    }
    if !report.untried.is_empty() {
        warning!("{} backups of {cluster} were not attempted", report.untried.len());
    }
    Ok(failure)
}
