//! `confirm`: accepts the data of the running cluster.

use super::{adopt::AdoptRequest, backup::BackupArgs, encoding::EncodingArgs, events::Show};
use crate::context::flags;
use crate::{
    audit_trail,
    context::{CommandContext, block_on},
    interrupt::{Interrupt, block_on_unless},
    output::{self, Format},
    report::{Exit, Failure, for_cluster},
};
use advice::advise;
use backup::{Event, Job, Source, TargetReport, Watcher};

use jiff::Timestamp;
use repository::{
    BackupId, ClusterName, Repository,
    lease::this_host,
    lineage::{LineRow, Loss, SeveralLines, SharedName},
    listing::Listing,
};
use serde::Serialize;
use units::Revision;

/// Accept the running cluster's data after a loss, a revert or a clone
///
/// Run it where `lifeboat backup` reaches the cluster that you want to keep. It
/// takes a backup, shows what it accepts, and asks. `latest` then means this
/// cluster's data. It deletes nothing, but retention may then prune other data.
///
/// Example:
///   lifeboat confirm --repo s3://backups/etcd --cluster prod --dry-run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::cluster()), args(flags::keys_of_writer()))]
pub(crate) struct ConfirmArgs {
    /// Instead, accept the stored backups and history that are not authenticated
    ///
    /// Needs the private key, but no running cluster.
    #[arg(long)]
    unauthenticated: bool,

    /// Show what would be accepted, without a backup or a confirmation
    #[arg(long, short = 'n')]
    dry_run: bool,

    /// Skip the confirmation prompt
    #[arg(long, short = 'y')]
    yes: bool,

    #[command(flatten)]
    encoding: EncodingArgs,
}

#[derive(Serialize)]
struct Confirmation {
    cluster: ClusterName,
    running: RunningCluster,
    /// The repositories that have something to confirm.
    repositories: Vec<OpenQuestion>,
    confirmed: bool,
}

#[derive(Serialize)]
struct RunningCluster {
    endpoint: String,
    cluster_id: String,
    revision: Revision,
    /// `None` if the user may not count them.
    keys: Option<u64>,
}

/// What one repository holds until the cluster is confirmed.
#[derive(Serialize)]
struct OpenQuestion {
    repository: String,
    /// The new backup of the running cluster. A dry run takes none.
    backup: Option<BackupId>,
    lines: Vec<LineRow>,
    /// The losses and mass deletions, in words.
    losses: Vec<String>,
    /// The number of backups that retention may then prune.
    earlier_backups: usize,
    /// Whether a copy of the cluster has been running next to it.
    #[serde(skip)]
    has_copy: bool,
    #[serde(skip)]
    opened: Repository,
}

impl ConfirmArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        context.keys.require_check()?;
        if self.unauthenticated {
            return context.in_each_repository_of_cluster(|context| {
                let place = context.repository()?;
                AdoptRequest { place, dry_run: self.dry_run, yes: self.yes }.run(context)
            });
        }
        let job = block_on(self.prepare_backup(context))?;
        let interrupt = Interrupt::watch()?;
        let mut found = block_on(self.examine(context, &job, &interrupt))?;
        let is_json = context.format == Format::Json;
        match is_json {
            true => stderr_text!("{}", found.describe()),
            false => output::print_result(&found.describe())?,
        }
        if !self.dry_run && !found.repositories.is_empty() {
            found.begin_record();
            if !self.yes {
                crate::confirm::confirm_unless(Some(&interrupt))?;
            }
            block_on_unless(Some(&interrupt), found.store(context))?;
            found.confirmed = true;
            if found.repositories.iter().any(|question| question.has_copy) {
                info_line!(
                    "note: stop or rename the other cluster; `lifeboat status` can report it for \
                     five more minutes, until this cluster's capture has noticed it"
                );
            }
        }
        match (is_json, found.confirmed) {
            (true, _) => output::print_result(&output::to_json_line(&found)),
            (_, true) => output::print_result(&format!(
                "confirmed: `latest` of {} now means the running cluster's data\n",
                found.cluster
            )),
            (_, false) => Ok(()),
        }
    }

    async fn prepare_backup(&self, context: &CommandContext) -> Result<Job, Failure> {
        let cluster = match context.cluster_name() {
            Ok(cluster) => cluster,
            Err(_) => context.open_cluster().await?.2,
        };
        let mut uses_flags = false;
        let source = || {
            uses_flags = true;
            let (connector, endpoints) = context.connect_by_flags()?;
            Ok(Source::Live { connector, endpoints })
        };
        let mut job = BackupArgs::default_job(context, &cluster, Some(&self.encoding), source)?;
        if !uses_flags && context.connection.names_endpoints() {
            return Err(Failure::new(
                Exit::Usage,
                format!(
                    "--endpoints cannot be used, because the config file has those of {cluster}"
                ),
                "omit --endpoints, or also pass --repo URL",
            ));
        }
        if !uses_flags && (self.encoding.is_given() || context.keys.files.has_flag()) {
            let place = context.only_repository()?;
            job.targets = vec![self.encoding.make_target(place, false)?];
        }
        Ok(job)
    }

    async fn examine(
        &self,
        context: &CommandContext,
        job: &Job,
        interrupt: &Interrupt,
    ) -> Result<Confirmation, Failure> {
        let mut opened = Vec::new();
        for target in &job.targets {
            let repository = interrupt.cut_short(async {
                let repository = target.open_repository().await?;
                // A mistyped name must not start the backups of a new cluster.
                context.with_cluster(Some(&job.cluster)).select_cluster(&repository).await?;
                Ok(repository)
            });
            opened.push(repository.await?);
        }
        let running = interrupt.cut_short(RunningCluster::query(job)).await?;
        let backups = match self.dry_run {
            true => vec![None; opened.len()],
            false => take_backup(job, interrupt).await?,
        };
        let mut repositories = Vec::new();
        for (repository, backup) in opened.into_iter().zip(backups) {
            let finding = OpenQuestion::find(repository, &job.cluster, backup);
            repositories.extend(interrupt.cut_short(finding).await?);
        }
        Ok(Confirmation { cluster: job.cluster.clone(), running, repositories, confirmed: false })
    }
}

/// Returns the new backup's name in each repository.
async fn take_backup(job: &Job, interrupt: &Interrupt) -> Result<Vec<Option<BackupId>>, Failure> {
    let show = Show::new(
        job.cluster.as_str(),
        job.targets.iter().map(|target| target.name.clone()).collect(),
    );
    let printer = show.watcher();
    // The plan reports these, and their hints would lead back to this command.
    let watcher = Watcher::new(move |event| {
        let is_in_plan = match &event {
            Event::RevisionFell { .. } | Event::OtherCluster { .. } => true,
            Event::Committed { manifest, .. } => manifest.etcd.doubt.is_none(),
            _ => false,
        };
        if !is_in_plan {
            printer.tell(event);
        }
    });
    let report = show.run_backup(job, &watcher, interrupt.wait()).await?;
    let name = |target: TargetReport| match target.result {
        Ok(manifest) => Ok(Some(manifest.id)),
        Err(error) => {
            let message = format!("nothing was confirmed: no backup in {}", target.name);
            Err(Failure::from_kind(advice::Explain::kind(&error), message, &error))
        }
    };
    report.results.into_iter().map(name).collect()
}

impl RunningCluster {
    async fn query(job: &Job) -> Result<Self, Failure> {
        let Source::Live { connector, endpoints } = &job.source else {
            unreachable!("a default job reads a running member")
        };
        let member = etcd_live::choose(connector, endpoints).await?.candidates.swap_remove(0);
        let header = member.status.header;
        Ok(Self {
            endpoint: member.connection.endpoint().to_string(),
            cluster_id: header.cluster_id.to_string(),
            revision: header.revision,
            keys: member.connection.count_keys(header.revision).await.ok(),
        })
    }
}

impl OpenQuestion {
    async fn find(
        opened: Repository,
        cluster: &ClusterName,
        backup: Option<BackupId>,
    ) -> Result<Option<Self>, Failure> {
        let (listing, losses, lines) = read_lines(&opened, cluster).await?;
        // The new backup shows what the listings alone do not, such as a recent move.
        let is_open = match backup {
            _ if lines.is_some() || !losses.is_empty() => true,
            Some(id) => opened.may_follow_reset(&listing, id).await?,
            None => false,
        };
        Ok(is_open.then(|| Self {
            repository: opened.store().url().to_owned(),
            backup,
            lines: lines.map(|lines| lines.to_rows()).unwrap_or_default(),
            has_copy: losses.iter().any(|loss| loss.is_parallel),
            losses: losses.iter().map(ToString::to_string).collect(),
            earlier_backups: listing.backups.len() - usize::from(backup.is_some()),
            opened,
        }))
    }
}

async fn read_lines(
    repository: &Repository,
    cluster: &ClusterName,
) -> Result<(Listing, Vec<Loss>, Option<SeveralLines>), Failure> {
    let listing = repository.backups(cluster).await?;
    let catalog = repository.history(cluster).await?;
    let now = Timestamp::now();
    let (stretches, losses) = catalog.judge(&listing);
    let lines =
        catalog.find_several_lines(&listing, (&stretches, &losses), Some(&this_host()), now);
    let losses = losses.list_unresolved(now).cloned().collect();
    Ok((listing, losses, lines))
}

impl Confirmation {
    fn describe(&self) -> String {
        let Self { cluster, running, repositories, .. } = self;
        if repositories.is_empty() {
            return format!("{cluster} has one open timeline, so there is nothing to confirm\n");
        }
        let mut text = String::new();
        for OpenQuestion { repository, lines, losses, .. } in repositories {
            text += &format!("{cluster} in {repository}:\n");
            let table = LineRow::format_table(lines, false, Timestamp::now());
            let table = table.iter().filter(|_| !lines.is_empty());
            text.extend(losses.iter().chain(table).map(|line| format!("  {line}\n")));
        }
        let RunningCluster { endpoint, cluster_id, revision, keys } = running;
        let keys = keys.map(|keys| format!(", keys: {keys}")).unwrap_or_default();
        let earlier: usize = repositories.iter().map(|found| found.earlier_backups).sum();
        let pin = for_cluster(&advise!("pin what you need with `lifeboat keep BACKUP`"), cluster);
        text + &format!(
            "Accepts   the cluster at {endpoint}, as {} reaches it (ID {cluster_id}, revision \
             {revision}{keys})\n\
             Gives up  all other data: retention may then prune the earlier backups ({earlier}) and \
             their history; {pin}\n",
            output::escape_to_one_line(&this_host()),
        )
    }

    fn begin_record(&self) {
        let RunningCluster { cluster_id, revision, .. } = &self.running;
        let subject = format!("cluster ID {cluster_id} at revision {revision}");
        let stores = self.repositories.iter().map(|question| question.opened.store().clone());
        let destinations = stores.map(|store| Ok((store, self.cluster.clone()))).collect();
        audit_trail::begin_with("confirm", subject, move || destinations);
        let backups = self.repositories.iter().filter_map(|question| question.backup);
        backups.for_each(audit_trail::add_backup);
    }

    /// Stores the confirmation, and checks that it has left one line.
    async fn store(&self, context: &CommandContext) -> Result<(), Failure> {
        let cluster = &self.cluster;
        let now = Timestamp::now();
        for OpenQuestion { opened, backup, .. } in &self.repositories {
            let id = backup.expect("only a dry run takes no backup");
            opened.note_began_anew(cluster, id, context.variables.text("USER"), now).await?;
            // If this fails, the next prune releases the points before the confirmed losses.
            let _ = opened.hold_losses(cluster, now).await;
        }
        for OpenQuestion { opened, .. } in &self.repositories {
            if let (.., Some(lines)) = read_lines(opened, cluster).await? {
                let message = format!(
                    "another cluster has written since the backup, so {}",
                    lines.summarize()
                );
                let help = for_cluster(&SharedName::advise(), cluster);
                return Err(Failure::new(Exit::Failed, message, help));
            }
        }
        Ok(())
    }
}
