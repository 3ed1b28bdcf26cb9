//! `prune`: what the policy does not keep goes.

use super::{list::warn_fallen, policy::PolicyArgs};
use crate::context::flags;
use crate::{
    audit_trail,
    context::{CommandContext, block_on, note_skipped},
    output::{self, Format, humanize_bytes},
    report::{Exit, Failure, help},
    selection::suggest,
};
use jiff::{SignedDuration, Timestamp};
use repository::{
    ClusterName, Repository,
    lease::this_host,
    lineage::SharedName,
    listing::{FallenRevision, Target},
    prune::{OrphanFate, PruneOptions, PrunePlan, PruneReport},
    retention::{Policy, RetentionReason},
};
use serde::Serialize;
use settings::Span;

/// Delete backups according to a retention policy
///
/// Hourly to yearly rules keep the latest backup of each period; periods without
/// a backup do not count. The latest verified backup, pinned backups and backups
/// locked by the storage backend are always kept. Without a policy (from flags or
/// a config file), only the leftovers of interrupted backups are deleted.
///
/// With the default config file and no --cluster, only the file's clusters are
/// pruned, except those with `prune: false`.
///
/// Example:
///   lifeboat prune --repo s3://backups/etcd --keep-daily 7 --dry-run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::clusters()), args(flags::keys()))]
pub(crate) struct PruneArgs {
    /// Show what would be deleted, without deleting it
    #[arg(long, short = 'n')]
    pub(crate) dry_run: bool,

    /// Confirm that the data loss before BACKUP was intended; deletes nothing
    ///
    /// `lifeboat confirm` does this for the running cluster, and needs no backup's name. `latest`
    /// then means the current data again, and the next prune may delete the last point before the
    /// loss.
    #[arg(long = "first-after-reset", value_name = "BACKUP", conflicts_with = "dry_run")]
    began_anew: Option<Target>,

    /// Minimum age of leftovers before they are deleted
    #[arg(long, value_name = "SPAN", default_value = "24h")]
    grace: Span,

    #[command(flatten)]
    policy: PolicyArgs,
}

#[derive(Serialize)]
struct ClusterJson<'a> {
    cluster: &'a ClusterName,
    /// Whether nothing was done, and all this only would be.
    dry_run: bool,
    decisions: Vec<DecisionJson>,
    /// What was done; absent of a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    removed: Option<usize>,
    /// Of a dry run, what would be freed at most.
    bytes_freed: u64,
    /// Deleted, but not free: the store keeps old versions, or deleted objects for a while.
    bytes_hidden: u64,
    /// How many objects of history no point that is kept needs.
    old_history_objects: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    fallen: Option<&'a FallenRevision>,
}

#[derive(Serialize)]
struct DecisionJson {
    name: String,
    keep: bool,
    reasons: Vec<String>,
    /// The reasons as they are printed, if that differs from their JSON values.
    #[serde(skip)]
    printed_reasons: Option<Vec<String>>,
    stored_bytes: u64,
    #[serde(skip)]
    outcome: PruneOutcome,
}

/// What became of a backup, or would.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PruneOutcome {
    Kept,
    Removed,
    WouldBeRemoved,
    /// It was to go, and is still there; what is said besides tells why.
    Left,
}

impl PruneOutcome {
    fn words(self) -> &'static str {
        match self {
            Self::Kept => "kept",
            Self::Removed => "removed",
            Self::WouldBeRemoved => "would be removed",
            Self::Left => "not removed",
        }
    }
}

impl PruneArgs {
    /// A policy in flags may be meant for only one site, so it needs `--repo` if there are several.
    pub(crate) fn run_everywhere(&self, context: &CommandContext) -> Result<(), Failure> {
        if self.policy.to_policy() == Policy::default() {
            return context.in_each_repository(|context| self.run(context));
        }
        context.only_repository()?;
        self.run(context)
    }

    fn run(&self, context: &CommandContext) -> Result<(), Failure> {
        block_on(async {
            let place = context.repository()?;
            let config = context.config.settings()?;
            if !self.dry_run {
                place.store.check_writable()?;
            }
            let repository = place.open().await?;
            let is_url = place.settings.is_none();
            let of_place = place.settings.map(|settings| settings.retention);

            if let Some(target) = &self.began_anew {
                return begin_anew(context, &repository, target).await;
            }
            let mut failure = None;
            let is_implicit = context.config.is_fallback() && context.clusters.first().is_none();
            for cluster in context.select_clusters(&repository).await? {
                let configured = config.and_then(|config| config.cluster(&cluster));
                if is_implicit && let Some(configured) = configured {
                    if !configured.prune {
                        note_skipped(&cluster, "it has `prune: false`");
                        continue;
                    }
                    // Backups of the same name in another repository may be someone else's.
                    if !configured.repositories.contains(&place.name) {
                        note_skipped(&cluster, "it does not use this repository");
                        continue;
                    }
                }
                let of_cluster = configured.and_then(|configured| configured.retention.clone());
                let policy = self.policy.clone().over(of_cluster.or(of_place.clone()));
                // A URL may lead to any of the cluster's repositories.
                let names = configured.iter().flat_map(|it| &it.repositories);
                let names = names.filter(|name| is_url || **name == place.name);
                let sections = names.filter_map(|name| config?.repository(name));
                let recipients = sections.map(|it| it.recipients.clone()).collect();
                let pruned = self.prune(context, &repository, &cluster, &policy, recipients);
                if let Err(error) = pruned.await {
                    // One cluster that fails does not keep the others; the last failure is told at the end.
                    if let Some(earlier) = failure.replace(error) {
                        earlier.warn();
                    }
                }
            }
            failure.map_or(Ok(()), Err)
        })
    }

    async fn prune(
        &self,
        context: &CommandContext,
        repository: &Repository,
        cluster: &ClusterName,
        policy: &Policy,
        recipients: Vec<Vec<String>>,
    ) -> Result<(), Failure> {
        let grace = SignedDuration::try_from(self.grace.0).unwrap_or(SignedDuration::MAX);
        let options = PruneOptions { grace, recipients, ..PruneOptions::default() };
        let plan = PrunePlan::new(repository, cluster, policy, Timestamp::now(), options).await?;
        let mut decisions = decisions(&plan);
        let (to_free, over_size) = (plan.bytes_to_free(), plan.over_size);
        let (fallen, old_history_objects) = (plan.fallen.clone(), plan.old_history.len());
        let (old_revisions, shared_name) = (plan.old_revisions.clone(), plan.shared_name);
        let report = match self.dry_run {
            true => None,
            false => {
                let pending = audit::PendingPrune::new(repository, &plan, None);
                let result = plan.execute(repository).await;
                audit_trail::note_unstored(pending.record(&result).await);
                Some(result?)
            }
        };
        if let Some(report) = &report {
            decisions.iter_mut().for_each(|decision| decision.look_up(report));
        }
        let removed = report.as_ref().map(|report| report.removed.len());
        let bytes_freed = report.as_ref().map_or(to_free, |report| report.bytes_freed);
        let bytes_hidden = report.as_ref().map_or(0, |report| report.bytes_hidden);
        if context.format == Format::Json {
            output::print_result(&output::to_json_line(&ClusterJson {
                cluster,
                dry_run: self.dry_run,
                decisions,
                removed,
                bytes_freed,
                bytes_hidden,
                old_history_objects,
                fallen: fallen.as_ref(),
            }))?;
        } else {
            output::print_result(&explain(context.format, cluster, &decisions))?;
            let gives_up = if self.dry_run { "would remove" } else { "removed" };
            for (timeline, revisions) in old_revisions {
                output::print_result(&format!(
                    "{cluster}: {gives_up} {revisions} of timeline {timeline}\n"
                ))?;
            }
            let would = if self.dry_run { "would free" } else { "freed" };
            output::print_result(&format!("{cluster}: {would} {}\n", humanize_bytes(bytes_freed)))?;
        }
        if bytes_hidden > 0 {
            info_line!(
                "note: {} of {cluster} was deleted but not freed: the store retains old versions \
                 or soft-deleted objects; add a bucket lifecycle rule to expire them",
                humanize_bytes(bytes_hidden)
            );
        }
        warn_fallen(fallen.as_ref(), cluster);
        if let Some(shared) = shared_name {
            stderr_line!("note: {shared}, so those that may be the other cluster's are kept");
            stderr_line!("help: {}", crate::report::for_cluster(&SharedName::advise(), cluster));
        }
        if let Some(over) = over_size {
            warning!(
                "{cluster} exceeds --max-total-size by {}, because --min-backups, pins \
                 and the latest backup take precedence",
                humanize_bytes(over)
            );
        }
        report.map_or(Ok(()), |report| check(cluster, &report))
    }
}

/// Confirms the changes up to that backup, if there are any.
async fn begin_anew(
    context: &CommandContext,
    repository: &Repository,
    target: &Target,
) -> Result<(), Failure> {
    let cluster = context.select_cluster(repository).await?;
    let listing = repository.backups(&cluster).await?;
    let now = Timestamp::now();
    let manifest = &listing.find(target, now)?.backup.manifest;
    let id = manifest.id;
    if !repository.may_follow_reset(&listing, id).await? {
        if let Some(fallen) = listing.describe_loss(&listing.lineage.losses) {
            let message = format!("backup {id} is from before the loss: {fallen}");
            return Err(Failure::new(
                Exit::Usage,
                message,
                crate::report::in_flags(&fallen.advice()),
            ));
        }
        return Err(Failure::new(
            Exit::Usage,
            format!(
                "{cluster} was not reinitialised at {id}: no earlier backup has a higher revision"
            ),
            suggest(
                "specify the first backup taken after the cluster was reinitialised; see `lifeboat list`",
            ),
        ));
    }
    audit_trail::begin("confirm", "the first after a reset".to_owned(), repository, &cluster);
    audit_trail::add_backup(id);
    let by = context.variables.text("USER");
    let covers_all = repository.confirm(&listing, id, by, now).await?;
    // If this fails, the next prune releases the points before the confirmed losses.
    let _ = repository.hold_losses(&cluster, now).await;
    if !covers_all {
        let hint = suggest("`lifeboat status` shows what remains");
        return output::print_result(&format!(
            "confirmed only the loss just before {id}; {hint}\n"
        ));
    }
    output::print_result(&format!(
        "confirmed the changes to {cluster} up to {id}; earlier backups now count as older, and may be pruned\n"
    ))?;
    if listing.find_shared_name(None).is_none() {
        return Ok(());
    }
    if manifest.host.as_ref().is_some_and(|host| *host != this_host()) {
        stderr_line!("note: {id} was not taken on this host");
    }
    output::print_result(&format!(
        "the name {cluster} now belongs to {} (revision {}, keys: {}), and its retention policy \
         prunes the earlier backups of both clusters; if that is the wrong cluster, back up the \
         right one and repeat this command with that backup\n",
        manifest.describe_origin(),
        manifest.etcd.revision,
        manifest.etcd.live_keys,
    ))
}

impl DecisionJson {
    fn describe_reasons(&self) -> String {
        self.printed_reasons.as_ref().unwrap_or(&self.reasons).join("; ")
    }

    fn look_up(&mut self, report: &PruneReport) {
        if self.outcome == PruneOutcome::WouldBeRemoved {
            let is_gone = report.removed.iter().any(|id| id.to_string() == self.name);
            self.outcome = if is_gone { PruneOutcome::Removed } else { PruneOutcome::Left };
        }
    }
}

/// What a plan means for something that it keeps, or not.
fn planned(keep: bool) -> PruneOutcome {
    if keep { PruneOutcome::Kept } else { PruneOutcome::WouldBeRemoved }
}

/// Backups newest first, then what never became one.
fn decisions(plan: &PrunePlan) -> Vec<DecisionJson> {
    let backups = plan.backups.iter().map(|planned| DecisionJson {
        name: planned.decision.id.to_string(),
        keep: planned.decision.keep,
        reasons: planned.decision.reasons.iter().map(ToString::to_string).collect(),
        printed_reasons: Some(planned.decision.reasons.iter().map(describe_reason).collect()),
        stored_bytes: planned.bytes,
        outcome: self::planned(planned.decision.keep),
    });
    let orphans = plan.orphans.iter().map(|orphan| DecisionJson {
        name: orphan.id.to_string(),
        keep: orphan.fate != OrphanFate::Remove,
        reasons: vec![why(orphan.fate).to_owned()],
        printed_reasons: None,
        stored_bytes: orphan.bytes,
        outcome: planned(orphan.fate != OrphanFate::Remove),
    });
    let unreadable = plan.unreadable.iter().map(|(id, error)| DecisionJson {
        name: id.to_string(),
        keep: true,
        reasons: vec![format!("it cannot be read: {error}")],
        printed_reasons: None,
        stored_bytes: 0,
        outcome: PruneOutcome::Kept,
    });
    backups.chain(orphans).chain(unreadable).collect()
}

fn describe_reason(reason: &RetentionReason) -> String {
    match reason {
        RetentionReason::Floor { min_backups } => format!("min-backups {min_backups}"),
        _ => reason.to_string(),
    }
}

fn why(fate: OrphanFate) -> &'static str {
    match fate {
        OrphanFate::Remove => "unfinished, and older than the grace period",
        OrphanFate::TooYoung => "unfinished, but younger than the grace period",
        OrphanFate::Latest => "unfinished, but it has later data than every backup",
        OrphanFate::Running => "it is being written",
        OrphanFate::Closed => "given up; only what keeps it so is left",
    }
}

fn explain(format: Format, cluster: &ClusterName, decisions: &[DecisionJson]) -> String {
    let rows = decisions.iter().map(|decision| {
        vec![
            cluster.to_string(),
            decision.name.clone(),
            humanize_bytes(decision.stored_bytes),
            decision.outcome.words().to_owned(),
            decision.describe_reasons(),
        ]
    });
    match format {
        Format::Table => output::draw_table(
            &["Cluster", "Name", "Stored", "Decision", "Why"],
            &rows.collect::<Vec<_>>(),
        ),
        _ => decisions
            .iter()
            .map(|d| {
                let outcome = format!("{}:", d.outcome.words());
                format!(
                    "{outcome:8} {cluster} {} ({}): {}\n",
                    d.name,
                    humanize_bytes(d.stored_bytes),
                    d.describe_reasons()
                )
            })
            .collect(),
    }
}

fn check(cluster: &ClusterName, report: &PruneReport) -> Result<(), Failure> {
    for locked in &report.locked {
        info_line!("note: {locked}; skipped");
    }
    for error in &report.failed {
        warning!("{error}");
    }
    let undone = report.failed.len() + report.untried;
    match report.failed.last() {
        _ if undone == 0 => Ok(()),
        Some(error) if error.is_unreachable() => Err(Failure::new(
            Exit::Unreachable,
            format!("cannot remove {undone} of the backups of {cluster}"),
            help(error),
        )),
        last => Err(Failure::new(
            Exit::Failed,
            format!("cannot remove {undone} of the backups of {cluster}"),
            last.map_or_else(|| "run the same command again".to_owned(), help),
        )),
    }
}
