//! `verify`: backups read back and proved.

use super::{
    args::{BackupFilter, ChosenRepository, IdentityArgs, RepositoryArgs, spool_dir},
    events::Show,
    history::proof::verify_history,
    list::unreadable_failure,
};
use crate::{
    context::CommandContext,
    encryption_at_rest::{EncryptionArgs, ObjectsJson, report_objects},
    interrupt::Interrupt,
    output::{self, Format},
    report::{Exit, Failure, help},
};
use advice::Explain;
use backup::{
    check::{CheckRun, CheckSelection, CheckVerdict, SelectedBackups},
    verify::ObjectScope,
};
use codec::Identities;
use history::{HistoryAccess, ProofOptions};
use jiff::Timestamp;
use repository::{
    BackupId, ClusterName, Repository,
    listing::{FindError, ListedBackup, Listing, Target},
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
pub(crate) struct VerifyArgs {
    /// Backup name or name prefix, `latest`, `revision:N` or `time:TIME`
    #[arg(value_name = "BACKUP", conflicts_with_all = ["all", "sample"])]
    targets: Vec<Target>,

    /// Verify all backups and all history
    #[arg(long, conflicts_with = "sample")]
    all: bool,

    /// Verify a different 1/N of the backups on each run, such as 1/7
    #[arg(long, value_name = "1/N")]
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
    filter: BackupFilter,

    #[command(flatten)]
    identities: IdentityArgs,

    #[command(flatten)]
    repository: RepositoryArgs,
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
    #[serde(skip_serializing_if = "Vec::is_empty")]
    findings: Vec<String>,
    #[serde(flatten)]
    objects: Option<ObjectsJson>,
}

impl<'a> VerdictJson<'a> {
    fn of(backup: &'a ListedBackup, verdict: &CheckVerdict, quick: bool) -> Self {
        let (result, findings) = match verdict {
            CheckVerdict::Sound(_) if quick => ("whole", Vec::new()),
            CheckVerdict::Sound(_) => ("verified", Vec::new()),
            CheckVerdict::Damaged(findings) => ("damaged", findings.clone()),
            CheckVerdict::Unknown(error) => ("unknown", vec![etcd_live::one_line(error)]),
            CheckVerdict::Gone => ("gone", Vec::new()),
        };
        let objects = match verdict {
            CheckVerdict::Sound(Some(found)) => ObjectsJson::new(&found.report),
            _ => None,
        };
        Self { cluster: &backup.manifest.cluster, name: backup.id(), result, findings, objects }
    }
}

/// Which of the backups that are named were found so far. In a repository of several clusters each is one cluster's alone.
struct Sought {
    /// Whether another cluster may have what one has not.
    in_several: bool,
    /// In the order of the arguments.
    is_found: Vec<bool>,
}

impl VerifyArgs {
    /// History is left out where single backups are asked for, or nothing is to be decoded.
    fn covers_history(&self) -> bool {
        !self.quick
            && self.targets.is_empty()
            && self.filter.since.is_none()
            && self.filter.until.is_none()
    }

    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        super::args::warn_future_targets(&self.targets);
        let place = self.repository.place()?;
        let objects = self.encryption.load()?.map_or(ObjectScope::IncludedKeys, ObjectScope::Keys);
        let interrupt = Interrupt::watch()?;
        context.block_on(async {
            let repository = Repository::open(place.store.clone()).await?;
            let (mut failure, mut looked_at) = (None, 0);
            let clusters = self.filter.clusters(&repository).await?;
            let mut sought = Sought {
                in_several: clusters.len() > 1,
                is_found: vec![false; self.targets.len()],
            };
            for cluster in &clusters {
                tokio::select! {
                    biased;
                    () = interrupt.wait() => return Err(Failure::interrupted()),
                    result = self.cluster(context, &place, &repository, cluster, &objects, &mut sought) => {
                        let (count, found) = result?;
                        looked_at += count;
                        failure = worse(failure, found);
                    }
                }
            }
            failure = worse(failure, self.not_found(&sought, &clusters));
            match failure {
                Some(failure) => Err(failure),
                None if looked_at == 0 => Err(self.nothing_read(&repository, &clusters)),
                None => Ok(()),
            }
        })
    }

    /// The first name that no cluster has a backup of.
    fn not_found(&self, sought: &Sought, clusters: &[ClusterName]) -> Option<Failure> {
        let names = self.targets.iter().zip(&sought.is_found).filter(|(_, is_found)| !**is_found);
        let mut names = names.filter_map(|(target, _)| match target {
            Target::Name(name) => Some(name),
            _ => None,
        });
        let name = names.next().filter(|_| !clusters.is_empty())?;
        let clusters: Vec<_> = clusters.iter().map(ClusterName::as_str).collect();
        let message = format!("no backup of {} is named {name}", clusters.join(", "));
        Some(Failure::new(
            Exit::Failed,
            message,
            "run `lifeboat list` to see the available backups",
        ))
    }

    /// Who relies on this command must hear that there was nothing to rely on.
    fn nothing_read(&self, repository: &Repository, clusters: &[ClusterName]) -> Failure {
        let url = repository.store().url();
        let names: Vec<_> = clusters.iter().map(ClusterName::as_str).collect();
        let is_filtered = self.filter.since.is_some() || self.filter.until.is_some();
        let (message, help) = match (names.is_empty(), is_filtered) {
            (true, _) => (
                format!("nothing to verify: {url} has no backups"),
                "create one with `lifeboat backup`",
            ),
            (false, true) => (
                format!(
                    "nothing to verify: no backup of {} in {url} started in that time range",
                    names.join(", ")
                ),
                "see `lifeboat list`, and change --since or --until",
            ),
            (false, false) => (
                format!("nothing to verify: {url} has no backup of {}", names.join(", ")),
                "see `lifeboat list`, or create a backup with `lifeboat backup`",
            ),
        };
        Failure::new(Exit::Failed, message, help)
    }

    /// How many backups were looked at, and the worst that was found.
    async fn cluster(
        &self,
        context: &CommandContext,
        place: &ChosenRepository,
        repository: &Repository,
        cluster: &ClusterName,
        objects: &ObjectScope,
        sought: &mut Sought,
    ) -> Result<(usize, Option<Failure>), Failure> {
        let begun = Timestamp::now();
        let mut listing = match self.single_target() {
            Some(target) => repository.backups_near(cluster, target, begun).await?,
            None => repository.backups(cluster).await?,
        };
        listing.backups.retain(|backup| self.filter.covers(backup.manifest.started));
        let mut failure = unreadable_failure(&listing);
        let SelectedBackups { share, backups } = self.choose(repository, &listing, sought).await?;
        if let Some(share) = share.filter(|_| self.sample.is_some()) {
            let all = listing.backups.len();
            info_line!("{cluster}: sample {share}, {} of {all} backups", backups.len());
        }
        let identities = match self.quick {
            true => Identities::none(),
            false => place.identities_of(&self.identities, backups.iter().map(|b| &b.manifest))?,
        };
        let record = !self.no_record && !repository.store().is_read_only();
        let checking = CheckRun {
            repository,
            cluster,
            identities: &identities,
            spool_dir: &spool_dir(self.spool_dir.as_ref(), &self.repository)?,
            quick: self.quick,
            allow_keyless: false,
            objects: objects.clone(),
            history: backup::check::HistoryCheck::default(),
            record,
        };
        let watch = |backup: &ListedBackup| Show::reading(backup.manifest.db.bytes).watcher();
        let mut told = Ok(());
        let tell = |backup: &ListedBackup, verdict: CheckVerdict| {
            failure = worse(failure.take(), failure_of(backup, &verdict));
            let printed = tell(context, &VerdictJson::of(backup, &verdict, self.quick));
            told = std::mem::replace(&mut told, Ok(())).and(printed);
            if let CheckVerdict::Sound(Some(found)) = &verdict {
                for error in &found.unusable_configs {
                    stderr_line!("warning: included file: {}", etcd_live::one_line(error));
                }
                report_objects(&format!("backup {}", backup.id()), &found.report);
            }
        };
        let checked = checking.run(&backups, share, begun, watch, tell).await;
        for error in &checked.unrecorded {
            stderr_line!(
                "warning: cannot record the verification result in the repository: {error}"
            );
        }
        let looked_at = checked.sound.len() + checked.damaged.len() + checked.unknown.len();
        if self.covers_history() {
            let spool_dir = checking.spool_dir.to_owned();
            let access = HistoryAccess {
                repository: repository.clone(),
                cluster: cluster.clone(),
                identities,
                spool_dir,
            };
            let options = ProofOptions { again: self.all, record };
            failure = worse(failure, verify_history(context, &access, options).await.err());
        }
        told.map(|()| (looked_at, failure))
    }

    /// The one backup that is meant, if it can be found without the manifests of all.
    fn single_target(&self) -> Option<&Target> {
        match (self.targets.as_slice(), self.which()) {
            _ if self.filter.since.is_some() || self.filter.until.is_some() => None,
            ([], CheckSelection::Newest) => Some(&Target::Newest),
            ([target], _) => Some(target),
            _ => None,
        }
    }

    fn which(&self) -> CheckSelection {
        match self.sample {
            Some(Sample(of)) => CheckSelection::Share(of),
            None if self.all || self.quick => CheckSelection::All,
            None => CheckSelection::Newest,
        }
    }

    async fn choose<'l>(
        &self,
        repository: &Repository,
        listing: &'l Listing,
        sought: &mut Sought,
    ) -> Result<SelectedBackups<'l>, Failure> {
        if self.targets.is_empty() {
            return Ok(self.which().of(repository, listing).await?);
        }
        let mut backups = Vec::new();
        for (target, is_found) in self.targets.iter().zip(&mut sought.is_found) {
            match listing.find(target, Timestamp::now()) {
                Ok(found) => {
                    *is_found = true;
                    backups.push(found.backup);
                }
                Err(FindError::NoSuchName { .. } | FindError::Empty { .. })
                    if sought.in_several => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(SelectedBackups { share: None, backups })
    }
}

/// What a verdict makes of the exit code.
fn failure_of(backup: &ListedBackup, verdict: &CheckVerdict) -> Option<Failure> {
    match verdict {
        CheckVerdict::Sound(_) | CheckVerdict::Gone => None,
        CheckVerdict::Damaged(_) => Some(Failure::damaged(
            format!("backup {} is damaged", backup.id()),
            "restore from another backup; `lifeboat prune` removes this one once a newer one is verified",
        )),
        CheckVerdict::Unknown(error) => {
            let message = format!("cannot verify backup {}", backup.id());
            Some(Failure::caused(error.kind().into(), message, error, help(error)))
        }
    }
}

/// Damage is worse than not knowing.
fn worse(first: Option<Failure>, second: Option<Failure>) -> Option<Failure> {
    match (first, second) {
        (Some(first), Some(second))
            if first.exit == Exit::Damaged || second.exit != Exit::Damaged =>
        {
            Some(first)
        }
        (first, None) => first,
        (_, second) => second,
    }
}

fn tell(context: &CommandContext, verdict: &VerdictJson<'_>) -> Result<(), Failure> {
    for finding in &verdict.findings {
        stderr_line!("finding: {}: {finding}", verdict.name);
    }
    output::print_result(&match context.format {
        Format::Json => output::to_json_line(verdict),
        Format::Simple => format!("{}: {} of {}\n", verdict.result, verdict.name, verdict.cluster),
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
