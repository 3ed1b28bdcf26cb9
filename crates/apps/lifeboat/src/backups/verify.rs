//! `verify`: backups read back and proved.

use super::{
    events::Show,
    history::proof::print_history,
    list::{unreadable_failure, warn_unauthenticated},
    named::BackupNames,
    period::PeriodArgs,
};
use crate::context::flags;
use crate::{
    colour::Tone,
    context::{ChosenRepository, CommandContext, block_on, join_names},
    encryption_at_rest::{EncryptionArgs, ObjectsJson, report_objects},
    interrupt::Interrupt,
    output::{self, Format},
    report::{Exit, Failure, help},
    selection::suggest,
};
use advice::Explain;
use backup::verify::ObjectScope;
use history::RestorePoint;
use jobs::verify::{BackupVerdict, VerifyRequest, VerifyScope};
use repository::{
    BackupId, ClusterName, Repository,
    listing::{FindError, ListedBackup, Target},
};
use serde::Serialize;
use std::{num::NonZeroU32, path::PathBuf, str::FromStr};

/// Check the integrity of stored backups and history
///
/// Downloads the latest backup of each cluster and verifies its checksum, pages
/// and records. New history is replayed and compared with etcd's hashes. Damaged
/// backups are marked, and restored only by name. Exits with 3 on damage, and
/// with 1 or 4 if the check could not run or there was nothing to check.
///
/// Also reports the Kubernetes encryption keys that a backup needs, and warns of
/// Kubernetes objects that do not decode.
///
/// Example:
///   lifeboat verify --repo s3://backups/etcd --all --identity identity.txt
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::clusters()), args(flags::keys()))]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    backups: BackupNames,

    /// Verify all backups and all history
    #[arg(long, conflicts_with_all = ["backups", "sample"])]
    all: bool,

    /// Verify a different 1/N of the backups on each run, such as 1/7
    #[arg(long, value_name = "1/N", conflicts_with = "backups")]
    sample: Option<Sample>,

    /// Only check that objects exist and have the expected size
    #[arg(long)]
    quick: bool,

    /// Do not record the result in the repository
    #[arg(long)]
    no_record: bool,

    /// Temporary directory; needs space for the largest database [default: $TMPDIR] [env:
    /// LIFEBOAT_SPOOL_DIR]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    #[command(flatten)]
    encryption: EncryptionArgs,

    #[command(flatten)]
    filter: PeriodArgs,
}

/// `--sample 1/N`.
#[derive(Clone, Copy, Debug)]
struct Sample(NonZeroU32);

impl FromStr for Sample {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let of = text.strip_prefix("1/").and_then(|of| of.parse().ok());
        of.map(Self).ok_or("expected a fraction such as 1/7")
    }
}

/// What was found of one backup.
#[derive(Serialize)]
struct VerdictJson<'a> {
    cluster: &'a ClusterName,
    name: BackupId,
    /// `verified`, `whole` (of --quick: all objects are there, and nothing was read), `damaged`, `unknown` (it could not be
    /// found out), or `gone` (removed meanwhile).
    result: &'static str,
    #[serde(skip)]
    tone: Tone,
    /// Null without a key.
    authenticated: Option<bool>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    findings: Vec<String>,
    #[serde(flatten)]
    objects: Option<ObjectsJson>,
}

impl<'a> VerdictJson<'a> {
    fn of(backup: &'a ListedBackup, verdict: &BackupVerdict) -> Self {
        let (result, tone, findings) = match verdict {
            BackupVerdict::Present | BackupVerdict::Checksummed => {
                ("whole", Tone::Good, Vec::new())
            }
            BackupVerdict::Verified(_) => ("verified", Tone::Good, Vec::new()),
            BackupVerdict::Damaged(findings) => ("damaged", Tone::Bad, findings.clone()),
            BackupVerdict::Unknown(error) => {
                ("unknown", Tone::Attention, vec![etcd_live::one_line(error)])
            }
            BackupVerdict::Gone => ("gone", Tone::Attention, Vec::new()),
        };
        let objects = match verdict {
            BackupVerdict::Verified(Some(found)) => ObjectsJson::new(&found.report),
            _ => None,
        };
        Self {
            cluster: &backup.manifest.cluster,
            name: backup.id(),
            result,
            tone,
            authenticated: backup.authenticity.is_authenticated(),
            findings,
            objects,
        }
    }
}

/// The results so far, of all clusters.
#[derive(Default)]
struct Totals {
    /// Whether another cluster may have a backup that one lacks.
    has_several_clusters: bool,
    /// The arguments that have matched a backup.
    found: Vec<RestorePoint>,
    checked: usize,
    failure: Option<Failure>,
}

impl Totals {
    /// Keeps the first failure, unless a later one is the first damage.
    fn add(&mut self, failure: Option<Failure>) {
        let failures = self.failure.take().into_iter().chain(failure);
        self.failure = failures.min_by_key(|failure| failure.exit != Exit::Damaged);
    }
}

impl VerifyArgs {
    pub(crate) fn run(&self, context: &CommandContext) -> Result<(), Failure> {
        self.backups.warn_of_future();
        let place = context.repository()?;
        let objects = self.encryption.load()?.map_or(ObjectScope::IncludedKeys, ObjectScope::Keys);
        let interrupt = Interrupt::watch()?;
        block_on(async {
            let repository = place.open().await?;
            let clusters = context.select_clusters(&repository).await?;
            let spool_dir = context.spool_dir(self.spool_dir.as_ref())?;
            let mut totals =
                Totals { has_several_clusters: clusters.len() > 1, ..Totals::default() };
            for cluster in &clusters {
                let named = interrupt.cut_short(self.backups.resolve(&repository, cluster)).await?;
                let request = VerifyRequest {
                    with_all_history: !named.later_marks.is_empty(),
                    period: self.filter.period(),
                    quick: self.quick,
                    objects: objects.clone(),
                    record: !self.no_record && !repository.store().is_read_only(),
                    ..VerifyRequest::new(
                        &repository,
                        cluster,
                        &spool_dir,
                        self.scope(named.targets),
                    )
                };
                interrupt.cut_short(self.verify(context, &place, &request, &mut totals)).await?;
            }
            totals.add(self.not_found(&totals.found, &clusters));
            match totals.failure {
                Some(failure) => Err(failure),
                None if totals.checked == 0 => Err(self.nothing_read(&repository, &clusters)),
                None => Ok(()),
            }
        })
    }

    fn scope(&self, targets: Vec<Target>) -> VerifyScope {
        match self.sample {
            Some(Sample(of)) => VerifyScope::Share(of),
            None if !targets.is_empty() => VerifyScope::Named(targets),
            None if self.all || self.quick => VerifyScope::All,
            None => VerifyScope::Newest,
        }
    }

    /// The first name that no cluster has a backup of.
    fn not_found(&self, found: &[RestorePoint], clusters: &[ClusterName]) -> Option<Failure> {
        let mut missing = self.backups.points().iter().filter(|point| !found.contains(point));
        let name =
            missing.find(|point| matches!(point, RestorePoint::Backup(_) | RestorePoint::Mark(_)));
        let name = name.filter(|_| !clusters.is_empty())?;
        let message = format!("no backup of {} is named {name}", join_names(clusters));
        Some(Failure::new(
            Exit::Failed,
            message,
            suggest("run `lifeboat list` to see the available backups"),
        ))
    }

    /// A verification that has read nothing must not pass.
    fn nothing_read(&self, repository: &Repository, clusters: &[ClusterName]) -> Failure {
        let (url, names) = (repository.store().url(), join_names(clusters));
        let (why, help) = match (clusters, self.filter.period()) {
            ([], _) => (format!("{url} has no backups"), "create one with `lifeboat backup`"),
            (_, Some(_)) => (
                format!("no backup of {names} in {url} started in that time range"),
                "see `lifeboat list`, and change --since or --until",
            ),
            (_, None) => (
                format!("{url} has no backup of {names}"),
                "see `lifeboat list`, or create a backup with `lifeboat backup`",
            ),
        };
        Failure::new(Exit::Failed, format!("nothing to verify: {why}"), suggest(help))
    }

    async fn verify(
        &self,
        context: &CommandContext,
        place: &ChosenRepository,
        request: &VerifyRequest<'_>,
        totals: &mut Totals,
    ) -> Result<(), Failure> {
        let (cluster, plan) = (request.cluster, request.plan().await?);
        totals.add(unreadable_failure(&plan.listing));
        warn_unauthenticated(&plan.listing, "was not verified");
        for orphan in plan.listing.orphans.iter().filter(|it| plan.listing.is_latest_data(it)) {
            let id = orphan.id;
            warning!(
                "the latest snapshot of {cluster}, {id}, has no manifest; create a new backup"
            );
        }
        let targets = match &request.scope {
            VerifyScope::Named(targets) => targets.as_slice(),
            _ => &[],
        };
        for (point, target) in self.backups.points().iter().zip(targets) {
            match plan.not_found.iter().find(|(missing, _)| *missing == target) {
                None => totals.found.push(point.clone()),
                Some((_, FindError::NoSuchName { .. } | FindError::Empty { .. }))
                    if totals.has_several_clusters => {}
                Some((_, error)) => return Err(error.clone().into()),
            }
        }
        if let Some(share) = plan.share.filter(|_| self.sample.is_some()) {
            let all = plan.listing.backups.len();
            info_line!("{cluster}: sample {share}, {} of {all} backups", plan.backups.len());
        }
        let to_read = plan.backups.iter().filter(|_| !self.quick).map(|backup| &backup.manifest);
        let identities = place.identities_of(to_read)?;
        let watch = |backup: &ListedBackup| Show::reading(backup.manifest.db.bytes).watcher();
        let mut output_error = None;
        let print = |backup: &ListedBackup, verdict: &BackupVerdict| {
            totals.add(failure_of(backup, verdict));
            if let Err(error) = tell(context, &VerdictJson::of(backup, verdict)) {
                output_error.get_or_insert(error);
            }
            if let BackupVerdict::Verified(Some(found)) = verdict {
                for error in &found.unusable_configs {
                    warning!("included file: {}", etcd_live::one_line(error));
                }
                report_objects(&format!("backup {}", backup.id()), &found.report);
            }
        };
        let report = plan.run(&identities, watch, print).await;
        for error in &report.unrecorded {
            stderr_line!("note: cannot record the verification result in the repository: {error}");
        }
        totals.checked += report.selected.len() - report.gone.len();
        totals.add(report.history_error.map(Failure::from));
        totals.add(print_history(context, cluster, &report.history).err());
        output_error.map_or(Ok(()), Err)
    }
}

/// What a verdict makes of the exit code.
fn failure_of(backup: &ListedBackup, verdict: &BackupVerdict) -> Option<Failure> {
    match verdict {
        BackupVerdict::Damaged(_) => Some(Failure::damaged(
            format!("backup {} is damaged", backup.id()),
            suggest(
                "restore from another backup; `lifeboat prune` removes this one once a newer one is verified",
            ),
        )),
        BackupVerdict::Unknown(error) => {
            let message = format!("cannot verify backup {}", backup.id());
            Some(Failure::caused(error.kind().into(), message, error, help(error)))
        }
        _ => None,
    }
}

fn tell(context: &CommandContext, verdict: &VerdictJson<'_>) -> Result<(), Failure> {
    for finding in &verdict.findings {
        stderr_line!("finding: {}: {finding}", verdict.name);
    }
    output::print_result(&match context.format {
        Format::Json => output::to_json_line(verdict),
        Format::Simple => {
            let origin = match verdict.authenticated {
                Some(true) => ", authenticated",
                Some(false) => ", not authenticated",
                None => "",
            };
            let rest = format!(": {} of {}{origin}\n", verdict.name, verdict.cluster);
            return output::print_verdict(verdict.tone, verdict.result, &rest);
        }
        // A table for each: what takes hours is told as it is known.
        format => output::render_rows(
            format,
            &["Cluster", "Name", "Result"],
            &[vec![
                verdict.cluster.to_string(),
                verdict.name.to_string(),
                verdict.result.to_owned(),
            ]],
        ),
    })
}
