//! Builds new data for a volume: fetches a snapshot, verifies it, and restores it beside the old data.

use super::{
    VolumeError, VolumeReport, VolumeRequest, VolumeTarget, io_error,
    login::try_logins,
    traces::{RestoreMarker, read_last_revision, read_old_revision},
};
use advice::OnLoss;
use backup::{
    Watcher,
    fetch::{FetchError, From as FetchFrom, find_object},
};
use codec::Identities;
use data_swap::{DataDirSwap, SwapState};
use history::{HistoryError, RestorePoint};
use repository::{ClusterName, Repository};
use restore::{
    BUMP_AUTO, Destination, RestoreError, Room, TargetVersion, bump_past, parse_cluster,
};
use serde::{Deserialize, Serialize};
use snapshot::DigestRule;
use source::{
    LineChoice, LoadedPoint, Notices, PlainSnapshot, ReadOptions, RepositoryPoint, ResolvedPoint,
    RestoreIntent, RestoreRequest, Severity, SourceError,
};
use std::{
    fs::{self, File},
    io::{self, Seek},
    path::Path,
    sync::mpsc,
};
use stores::Store;
use units::Revision;

/// A report must fit a pod's termination message of 4 KiB. The pod's log has all warnings.
const WARNINGS_BYTES_MAX: usize = 2000;

/// What to build.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DataToBuild {
    /// The backup in a repository: its cluster, and its name or `BACKUP@REVISION`. An image that knows no history refuses the
    /// latter, where it would ignore a field of its own and restore the bare backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<(ClusterName, RestorePoint)>,
    /// The path of a plain snapshot in the store, if there is no repository.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object: Option<String>,
    /// All members of the new cluster, in the form of etcd's `--initial-cluster`.
    pub initial_cluster: String,
    /// The token of the new cluster.
    pub token: String,
    /// The version of etcd that will run on the data. Default: the version in the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_version: Option<String>,
    /// By how much revisions are raised.
    pub bump: u64,
    /// The highest revision that clients may have seen. It replaces `bump`, which older images use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub highest_revision: Option<Revision>,
    /// Identifies the EtcdRestore and its copies. The new data is marked with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_key: Option<String>,
    /// Whether the volume may already have data with that mark.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_repeat: bool,
    /// Whether the point may have a known loss.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_loss: bool,
}

/// The data that were built.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BuiltData {
    /// The revision that the cluster starts with.
    pub revision: Revision,
    /// The HashKV that each member must have at that revision.
    pub hash_kv: u32,
    /// The highest revision of the volume's old data, or 0. Older images do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_revision: Option<Revision>,
    /// The last write of the data that is replaced, if that can be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_write: Option<Revision>,
}

impl BuiltData {
    /// Whether the data starts above `highest` by the full margin of a bump.
    pub(crate) fn is_bumped_past(&self, highest: Revision) -> bool {
        self.revision.writes_since(highest) >= BUMP_AUTO
    }
}

/// Builds what the request asks for, unless it was built before. `stop` is called regularly and returns true to
/// interrupt.
pub async fn build_volume(
    request: &VolumeRequest,
    store: Store,
    identities: &Identities,
    stop: &dyn Fn() -> bool,
) -> Result<(SwapState, Option<BuiltData>), VolumeError> {
    let contents = request.contents.as_ref().ok_or(VolumeError::Incomplete("contents"))?;
    let (point, _) = contents.resolve(store, identities).await?;
    let work = VolumeBuilder { request, contents, point, stop };
    match &request.target {
        VolumeTarget::Member { name, .. } => {
            let swap = request.data_dir_swap().expect("a member has a data directory");
            work.build_member(&swap, name).await.map(|built| (SwapState::Built, Some(built)))
        }
        VolumeTarget::Members { folder } => {
            work.build_all_members(folder).await.map(|()| (SwapState::Built, None))
        }
        VolumeTarget::File { path } => {
            work.write_snapshot_file(path).await.map(|()| (SwapState::Built, None))
        }
    }
}

/// Checks everything that a build needs except the volume, and reads the source to its end. `spool` is a folder for the
/// snapshot. Reports how many bytes the new data of a member needs.
pub async fn probe_source(
    request: &VolumeRequest,
    store: Store,
    identities: &Identities,
    spool: &Path,
) -> Result<VolumeReport, VolumeError> {
    let contents = request.contents.as_ref().ok_or(VolumeError::Incomplete("contents"))?;
    let (point, warnings) = contents.resolve(store.clone(), identities).await?;
    // The operator has the warnings about the choice, but not those from the replay.
    warnings.try_iter().for_each(drop);
    let bytes = match (&point, &contents.object) {
        (ResolvedPoint::Plain(_), Some(path)) => {
            find_object(&store, path, &Watcher::none()).await?.1
        }
        _ => estimate_bytes(&point),
    };
    let VolumeTarget::Member { name, data_dir } = request.target.clone() else {
        return Ok(VolumeReport::default());
    };
    let restore = contents.to_request(Destination::Member { name, data_dir, wal_dir: None })?;
    let needed = |bytes| VolumeReport {
        volume_bytes: Some(restore.destination.bytes(&restore.cluster, bytes)),
        ..VolumeReport::default()
    };
    // A pod without the volume may lack the space for a snapshot that the volume has space for.
    let checked = match load(point, spool, bytes).await {
        Err(
            SourceError::Restore(RestoreError::NoSpace { .. })
            | SourceError::History(
                HistoryError::Fetch(FetchError::Spool(_) | FetchError::Write { .. })
                | HistoryError::Spool { .. }
                | HistoryError::Build(_),
            ),
        ) => return Ok(needed(bytes)),
        loaded => loaded?.check(|_| {})?,
    };
    let has_auth = Some(checked.snapshot.survey().auth_enabled);
    let rejected_logins = Some(try_logins(&checked, &request.logins));
    let bytes = checked.dry_run(&restore)?.report.database_bytes;
    let mut warnings: Vec<_> = warnings.try_iter().collect();
    while warnings.iter().map(String::len).sum::<usize>() > WARNINGS_BYTES_MAX {
        warnings.pop();
    }
    Ok(VolumeReport { has_auth, warnings, rejected_logins, ..needed(bytes) })
}

impl DataToBuild {
    /// Returns the point, and a receiver of its warnings. They are also logged.
    async fn resolve(
        &self,
        store: Store,
        identities: &Identities,
    ) -> Result<(ResolvedPoint, mpsc::Receiver<String>), VolumeError> {
        let (sender, warnings) = mpsc::channel();
        let notices = Notices::new(move |notice| {
            if let Some(warning) = notice.to_line() {
                let level = if notice.severity() == Severity::Note { "note" } else { "warning" };
                eprintln!("{level}: {warning}");
                let _ = sender.send(warning);
            }
        });
        let point = match (&self.backup, &self.object) {
            (Some((cluster, at)), _) => {
                let options = ReadOptions {
                    spool_dir: std::env::temp_dir(),
                    notices,
                    keyring: None,
                    lines: LineChoice::Refuse,
                    on_loss: OnLoss::accept_if(self.accept_loss),
                    live: None,
                    elsewhere: source::Elsewhere::default(),
                };
                let repository = Repository::open(store).await?;
                let point = RepositoryPoint::choose(
                    repository,
                    cluster.clone(),
                    at,
                    identities.clone(),
                    &options,
                );
                ResolvedPoint::Repository(Box::new(point.await.map_err(SourceError::from)?))
            }
            (None, Some(path)) => ResolvedPoint::Plain(Box::new(PlainSnapshot {
                location: FetchFrom::Object { store, path: path.clone() },
                identities: identities.clone(),
                rule: DigestRule::Required,
                notices,
            })),
            (None, None) => return Err(VolumeError::Incomplete("a source")),
        };
        Ok((point, warnings))
    }

    fn to_request(&self, destination: Destination) -> Result<RestoreRequest, RestoreError> {
        let cluster = parse_cluster(&self.initial_cluster, &self.token, &[])?;
        let target = self.target_version.clone().map(|found| {
            TargetVersion::of_release(&found).ok_or(RestoreError::UnknownVersion { found })
        });
        Ok(RestoreRequest {
            cluster,
            destination,
            target: target.transpose()?,
            bump: self.bump,
            is_like_etcdutl: false,
            intent: RestoreIntent::default(),
        })
    }
}

/// The size of the snapshot, as far as it is known before it is fetched.
fn estimate_bytes(point: &ResolvedPoint) -> u64 {
    point.in_repository().map_or(0, |point| point.chosen.estimate_bytes())
}

/// Fetches the point to `spool`, if `needed` bytes are free there.
async fn load(point: ResolvedPoint, spool: &Path, needed: u64) -> Result<LoadedPoint, SourceError> {
    Room::require(spool, needed)?;
    let watcher = Watcher::new(|event| {
        if let backup::Event::LeftOut(left) = event {
            eprintln!("note: {left}");
        }
    });
    Ok(point.fetch_uncounted(spool, |_| watcher).await?)
}

struct VolumeBuilder<'a> {
    request: &'a VolumeRequest,
    contents: &'a DataToBuild,
    point: ResolvedPoint,
    stop: &'a dyn Fn() -> bool,
}

impl VolumeBuilder<'_> {
    async fn build_member(self, swap: &DataDirSwap, name: &str) -> Result<BuiltData, VolumeError> {
        swap.create_data_dir()?;
        let DataToBuild { highest_revision, restore_key, may_repeat, .. } = self.contents;
        let is_copy = |marker: &RestoreMarker| Some(&marker.restore) == restore_key.as_ref();
        if !may_repeat && RestoreMarker::read_all(swap).iter().any(is_copy) {
            return Err(VolumeError::AlreadyRestored);
        }
        if swap.state()? == SwapState::Built {
            let built = describe_built(swap, &swap.new_data())?;
            if highest_revision.is_none_or(|highest| built.is_bumped_past(highest)) {
                return Ok(built);
            }
            // One of the volumes had a higher revision than was known during the first build.
            swap.roll_back()?;
        }
        let _lock = swap.lock()?;
        let state = swap.state()?;
        if state != SwapState::Untouched {
            return Err(swap.out_of_order("build new data", state).into());
        }
        let building = swap.build_dir();
        // The folder appears by one rename, so it is complete. An earlier run may already have moved its content.
        if !building.join("member").is_dir() {
            let _ = fs::remove_dir(&building);
            let destination = Destination::Member {
                name: name.to_owned(),
                data_dir: building.clone(),
                wal_dir: None,
            };
            let request = self.contents.to_request(destination)?;
            self.restore(request, swap.data_dir()).await?;
        }
        let member = building.join("member");
        let built = describe_built(swap, &member)?;
        if let Some(restore) = restore_key.clone() {
            RestoreMarker { restore, revision: built.revision }.write(&member)?;
        }
        swap.stage(&member)?;
        fs::remove_dir(&building).map_err(io_error("remove", &building))?;
        Ok(built)
    }

    async fn build_all_members(self, folder: &Path) -> Result<(), VolumeError> {
        let request = self.contents.to_request(Destination::AllMembers { dir: folder.into() })?;
        let made = request.destination.data_dirs(&request.cluster);
        // Several folders cannot appear at once. If any is missing, the restore is repeated.
        let marker = folder.join(format!(".lifeboat-{}", self.request.run));
        if marker.exists() && made.iter().all(|(_, dir)| dir.join("member").is_dir()) {
            return Ok(());
        }
        self.restore(request, folder).await?;
        made.iter().try_for_each(|(_, dir)| data_swap::copy_owner(folder, dir))?;
        File::create(&marker).and_then(|file| file.sync_all()).map_err(io_error("create", &marker))
    }

    async fn write_snapshot_file(self, path: &Path) -> Result<(), VolumeError> {
        let folder = path.parent().unwrap_or(Path::new("/"));
        fs::create_dir_all(folder).map_err(io_error("create", folder))?;
        if path.symlink_metadata().is_ok() {
            return Err(VolumeError::Exists(path.to_owned()));
        }
        let needed = estimate_bytes(&self.point);
        let snapshot = load(self.point, folder, needed).await?.verify(|_| {})?;
        copy_durably(snapshot.try_clone_file()?, path).map_err(io_error("write", path))
    }

    async fn restore(self, mut request: RestoreRequest, spool: &Path) -> Result<(), SourceError> {
        request.destination.check(&request.cluster)?;
        let needed = request.destination.bytes(&request.cluster, estimate_bytes(&self.point));
        let checked = load(self.point, spool, needed).await?.check(|_| {})?;
        if let Some(highest) = self.contents.highest_revision {
            request.bump = bump_past(highest, checked.snapshot.survey().revision(), BUMP_AUTO);
        }
        checked.restore(&request, drop, self.stop).map(drop)
    }
}

/// Copies a file durably. It gets its name only when it is complete.
fn copy_durably(mut from: File, path: &Path) -> io::Result<()> {
    let part = path.with_extension("lifeboat-part");
    let mut to = File::create(&part)?;
    from.rewind()?;
    io::copy(&mut from, &mut to)?;
    durable::put_in_place(&part, path)
}

/// Reads revision and hash from the data, so that a repeated build returns the same.
fn describe_built(swap: &DataDirSwap, member: &Path) -> Result<BuiltData, VolumeError> {
    let hash = restore::hash_restored(&member.join("snap/db"), None, None)?;
    Ok(BuiltData {
        revision: Revision(hash.hash_revision),
        hash_kv: hash.hash,
        old_revision: Some(read_old_revision(swap)),
        last_write: read_last_revision(swap),
    })
}
