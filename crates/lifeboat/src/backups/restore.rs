//! `restore`: data directories from the repository, or from what another tool has stored.

mod from_member;
mod plan;

use super::{
    args::{ChosenRepository, IdentityArgs, RepositoryArgs, one_cluster},
    events::{Show, print_replay_notes},
    show::plural,
    source::fetch_source,
};
use crate::{
    context::CommandContext,
    interrupt::Interrupt,
    report::{Exit, Failure},
    restore_args::{NewClusterArgs, PlannedCluster},
};
use backup::{
    fetch::{FetchError, fetch_include},
    include::check_absent_or_empty,
};
use codec::{CodecError, Identities};
use from_member::FromMemberArgs;
use history::{ChosenPoint, HistoryAccess, HistoryError, RestorePoint};
use jiff::Timestamp;
use plan::Plan;
use repository::{
    BackupId, ClusterName, Manifest, Repository,
    listing::{ListedBackup, State},
};
use restore::{BUMP_AUTO, Room};
use snapshot::DigestRule;
use std::path::PathBuf;

/// Make data directories for a new cluster from a backup
///
/// From a repository: the newest backup that is verified and all history after it,
/// or the point that --at names.
/// Or from a file, a folder or a URL that another tool has written:
/// etcdctl, k3s and RKE2 (.zip), OpenShift, kOps (.gz), etcd-backup-restore
/// (with its deltas, to their end or to the point that --at names).
/// Or from the data directory of a stopped member, at any revision in its log.
///
/// It is decrypted, decompressed and proved on the way; nothing is put in place
/// before, and nothing that exists is touched. What can be known before (a target
/// that is in use, too little room, a missing identity) is told before anything
/// is fetched. The revision is raised above what clients can have seen, and what
/// was before is marked compacted, so that no client waits for a future that was
/// undone: --bump-revision 0 leaves that out.
///
/// Examples:
///   lifeboat restore --repo s3://backups/etcd --cluster prod --dry-run
///   lifeboat restore --repo s3://backups/etcd --cluster prod \
///       --identity identity.txt --all-members restored/ \
///       --initial-cluster m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380
///   lifeboat restore /backup/etcd-snapshot.zip --data-dir /var/lib/etcd
///   lifeboat restore --from-data-dir /var/lib/etcd --all-members restored/ \
///       --at before-delete:/registry/namespaces/shop
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct RestoreArgs {
    /// File, folder or URL of a snapshot, instead of a repository
    #[arg(value_name = "SOURCE", conflicts_with_all = ["repo", "cluster"])]
    source: Option<String>,

    /// Which point: latest, revision:N, time:2026-11-22T16:00Z, mark:NAME, before-delete:KEY, before:KEY@REVISION, or a backup's name
    ///
    /// Where no history has that revision or time, the nearest backup before it is taken. A backup that is named is restored
    /// without the history after it. Points that name a key need history, deltas of etcd-backup-restore, or --from-data-dir.
    #[arg(long, value_name = "POINT", default_value = "latest")]
    at: RestorePoint,

    /// The cluster, if the repository has several [env: LIFEBOAT_CLUSTER]
    #[arg(long, value_name = "NAME")]
    cluster: Option<ClusterName>,

    /// Put the files that were kept with the backup into this folder: absent or empty
    #[arg(long, value_name = "DIR", conflicts_with = "source")]
    include_to: Option<PathBuf>,

    /// Accept a SOURCE without a digest, such as a copied `db`; pages and records are checked all the same
    #[arg(long, requires = "source")]
    skip_hash_check: bool,

    /// Where the snapshot is unpacked [default: beside the data directories]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) new_cluster: NewClusterArgs,

    #[command(flatten)]
    identities: IdentityArgs,

    #[command(flatten)]
    repository: RepositoryArgs,

    #[command(flatten)]
    from_member: FromMemberArgs,
}

/// Damage is seen when a backup is read. Who needs a cluster back at night is then told which backup to take instead.
fn name_next_backup(failure: Failure, chosen: &ChosenPoint) -> Failure {
    match chosen.next {
        _ if failure.exit == Exit::Damaged && chosen.replay.is_some() => Failure {
            help: Some(format!(
                "`lifeboat verify {}` marks it; then this command replays history on an earlier backup",
                chosen.backup.id()
            )),
            ..failure
        },
        Some(id) if failure.exit == Exit::Damaged => Failure {
            help: Some(format!(
                "restore the next one with --at {id}; `lifeboat verify` marks the damaged one, so that it is passed over"
            )),
            ..failure
        },
        _ => failure,
    }
}

impl RestoreArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        match (&self.source, &self.from_member.data_dir) {
            (Some(source), _) => self.restore_source(context, source),
            (None, Some(data_dir)) => self.restore_member(context, data_dir),
            (None, None) => self.restore_backup(context),
        }
    }

    fn bump(&self) -> u64 {
        self.new_cluster.given_bump().unwrap_or(BUMP_AUTO)
    }

    fn spool(&self) -> Result<PathBuf, Failure> {
        self.spool_dir.clone().map_or_else(|| self.new_cluster.parent_folder(), Ok)
    }

    fn restore_backup(&self, context: &CommandContext) -> Result<(), Failure> {
        let place = self.repository.place()?;
        let identities = place.identities_to_find(&self.identities, &self.at)?;
        let interrupt = Interrupt::watch()?;
        let (mut access, mut chosen, with_files) =
            context.block_on(interrupt.cut_short(async {
                let repository = Repository::open(place.store.clone()).await?;
                let cluster = one_cluster(&repository, self.cluster.as_ref()).await?;
                let access =
                    HistoryAccess { repository, cluster, identities, spool_dir: self.spool()? };
                let chosen = access
                    .choose_point(&self.at, Timestamp::now(), &|warning| {
                        stderr_line!("warning: {warning}");
                    })
                    .await?;
                let with_files =
                    match self.include_to.is_some() && chosen.backup.manifest.include.is_none() {
                        true => newest_with_files(
                            &access.repository.backups(&access.cluster).await?.backups,
                        ),
                        false => None,
                    };
                Ok((access, chosen, with_files))
            }))?;
        for (id, unfit) in &chosen.skipped {
            stderr_line!("warning: passed over {id}: {unfit}");
        }
        // Hosts that restore one after the other must end at one revision, though a capture still records.
        if matches!(self.at, RestorePoint::Fixed(..)) && self.new_cluster.given_bump().is_some() {
            chosen.recorded = chosen.revision();
        }

        let manifest = &chosen.backup.manifest;
        let planned = self.new_cluster.plan_cluster_of_point(&chosen)?;
        let mut problems =
            Vec::from_iter(self.add_identities(&place, &chosen, &mut access.identities).err());
        let rooms = self.rooms(&planned, &chosen, &mut problems)?;
        let plan = Plan {
            args: self,
            url: access.repository.store().url(),
            manifest,
            chosen: &chosen,
            planned: &planned,
            rooms,
        };
        plan.tell(context, &problems)?;
        if self.include_to.is_some() && manifest.include.is_none() {
            info_line!("note: {}", no_files_kept(with_files));
        }
        let mut problems = problems.into_iter();
        if let Some(first) = problems.next() {
            problems.for_each(|problem| problem.warn());
            return Err(first);
        }
        if self.new_cluster.dry_run {
            return Ok(());
        }
        let watcher = Show::reading(manifest.db.bytes).watcher();
        let point = context.block_on(interrupt.cut_short(async {
            access.fetch_point_to_restore(manifest, chosen.replay.as_ref(), &watcher).await.map_err(
                |error| match error {
                    HistoryError::Fetch(error) => name_next_backup(error.into(), &chosen),
                    error => error.into(),
                },
            )
        }))?;
        drop(watcher);
        print_replay_notes(&point);
        // Before anything is put in place: whatever is wrong with them is known then.
        self.unpack_include(context, &access.repository, manifest, &access.identities)?;
        self.new_cluster.restore(
            context,
            planned,
            point.snapshot,
            point.rule,
            chosen.widen_bump(self.bump()),
            &interrupt,
        )
    }

    /// Reads the identities if they are needed and not read yet. The manifest tells whether they fit before anything is fetched.
    fn add_identities(
        &self,
        place: &ChosenRepository,
        chosen: &ChosenPoint,
        identities: &mut Identities,
    ) -> Result<(), Failure> {
        if chosen.may_need_key() && identities.is_empty() {
            *identities = place.configured_identities(&self.identities)?;
        }
        let manifest = &chosen.backup.manifest;
        let Some(encryption) = &manifest.encryption else { return Ok(()) };
        let ours = identities.recipients().keys();
        match encryption.recipients.iter().any(|recipient| ours.contains(recipient)) {
            true => Ok(()),
            false => Err(CodecError::NotForUs {
                object: plan::object(manifest),
                recipients: encryption.recipients.clone(),
            }
            .into()),
        }
    }

    /// The room that it takes; and all that speaks against it before anything is fetched.
    fn rooms(
        &self,
        planned: &PlannedCluster,
        chosen: &ChosenPoint,
        problems: &mut Vec<Failure>,
    ) -> Result<Vec<Room>, Failure> {
        let (manifest, bytes) = (&chosen.backup.manifest, chosen.estimate_bytes());
        problems.extend(self.new_cluster.check_feasible(planned, self.bump()).err());
        let tar = manifest.include.as_ref().map_or(0, |include| include.tar.bytes);
        let mut needs = vec![self.new_cluster.space_needed(planned, bytes), (self.spool()?, bytes)];
        if let Some(folder) = self.include_to.as_ref().filter(|_| tar > 0) {
            problems.extend(
                check_absent_or_empty(folder).map_err(FetchError::from).err().map(Failure::from),
            );
            // The archive goes to the spool before it is unpacked.
            needs.extend([(self.spool()?, tar), (folder.clone(), tar)]);
        }
        let rooms = Room::of(&needs)?;
        problems.extend(rooms.iter().filter_map(|room| room.check().err()).map(Failure::from));
        Ok(rooms)
    }

    fn restore_source(&self, context: &CommandContext, source: &str) -> Result<(), Failure> {
        let planned = self.new_cluster.plan_cluster()?;
        self.new_cluster.check_feasible(&planned, self.bump())?;
        let interrupt = Interrupt::watch()?;
        let identities = self.identities.read()?;
        let rule = if self.skip_hash_check { DigestRule::Skip } else { DigestRule::Required };
        let fetching = fetch_source(source, &self.at, rule, &identities, self.spool()?);
        let (snapshot, left_out) = context.block_on(interrupt.cut_short(fetching))?;
        // Clients have seen the revisions that are left out, too.
        let bump = self.new_cluster.given_bump().unwrap_or(self.bump().saturating_add(left_out));
        self.new_cluster.restore(context, planned, snapshot, rule, bump, &interrupt)
    }

    fn unpack_include(
        &self,
        context: &CommandContext,
        repository: &Repository,
        manifest: &Manifest,
        identities: &Identities,
    ) -> Result<(), Failure> {
        let paths = manifest.include.iter().map(|include| include.paths.join(", ")).next();
        match (&self.include_to, paths) {
            (Some(folder), _) => {
                let spool = self.spool()?;
                let unpacked = context.block_on(async {
                    Ok(fetch_include(repository.store(), manifest, identities, &spool, folder)
                        .await?)
                })?;
                // That there are none was told before.
                let Some(unpacked) = unpacked else { return Ok(()) };
                for (link, target) in &unpacked.links_left_out {
                    info_line!(
                        "note: the link {} to {} was not made",
                        link.display(),
                        target.display()
                    );
                }
                info_line!(
                    "unpacked {} file{} kept with the backup into {}",
                    unpacked.files,
                    plural(unpacked.files),
                    folder.display()
                );
            }
            (None, Some(paths)) => {
                info_line!(
                    "note: files were kept with this backup ({paths}); --include-to DIR brings them back"
                );
            }
            (None, None) => {}
        }
        Ok(())
    }
}

/// The newest whole backup that files were kept with.
fn newest_with_files(newest_first: &[ListedBackup]) -> Option<BackupId> {
    let is_whole = |backup: &&ListedBackup| backup.state == State::Whole && !backup.is_damaged;
    let mut whole = newest_first.iter().filter(is_whole);
    whole.find(|backup| backup.manifest.include.is_some()).map(ListedBackup::id)
}

/// What is told who asks for files of a backup that has none.
fn no_files_kept(with_files: Option<BackupId>) -> String {
    match with_files {
        Some(id) => format!(
            "no files were kept with this backup; the newest that has some is {id}: restore it aside, with --at {id}, and \
             take them from there"
        ),
        None => {
            "no files were kept with this backup, nor with any other of this cluster".to_owned()
        }
    }
}
