//! Builds new data for a volume: fetches a snapshot, verifies it, and restores it beside the old data.

use super::{
    VolumeError, VolumeReport, VolumeRequest, VolumeTarget, io_error,
    traces::{RestoreMarker, read_old_revision},
};
use backup::{
    Watcher,
    fetch::{FetchError, From as FetchFrom, fetch, find_object},
};
use codec::Identities;
use data_swap::{DataDirSwap, SwapState};
use history::{ChosenPoint, HistoryError, RestorePoint};
use repository::{ClusterName, Repository};
use restore::{
    BUMP_AUTO, Destination, RestoreError, RestorePlan, RestoredCluster, Room, TargetVersion,
    bump_past, parse_cluster,
};
use serde::{Deserialize, Serialize};
use snapshot::{DigestRule, Fetched, Snapshot};
use source::{Notices, ReadOptions, RepositoryPoint};
use std::{
    fs::{self, File},
    io::{self, Seek},
    ops::ControlFlow,
    path::Path,
};
use stores::Store;
use units::Revision;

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
    let source = SnapshotSource::find(contents, store, identities).await?;
    let work = VolumeBuilder { request, contents, source, identities, stop };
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
    stop: &dyn Fn() -> bool,
) -> Result<VolumeReport, VolumeError> {
    let contents = request.contents.as_ref().ok_or(VolumeError::Incomplete("contents"))?;
    let source = SnapshotSource::find(contents, store, identities).await?;
    let bytes = match &source {
        SnapshotSource::Object { store, path } => {
            find_object(store, path, &Watcher::none()).await?.1
        }
        SnapshotSource::Point(..) => source.bytes(),
    };
    let work = VolumeBuilder { request, contents, source, identities, stop };
    let VolumeTarget::Member { name, data_dir } = &request.target else {
        return Ok(VolumeReport::default());
    };
    let cluster = work.restored_cluster()?;
    let destination =
        Destination::Member { name: name.clone(), data_dir: data_dir.clone(), wal_dir: None };
    let needed = |bytes| VolumeReport {
        volume_bytes: Some(destination.bytes(&cluster, bytes)),
        ..VolumeReport::default()
    };
    let rooms = Room::of(&[(spool.to_owned(), bytes)])?;
    // A pod without the volume may lack the space for a snapshot that the volume has space for.
    if rooms.iter().any(|room| room.check().is_err()) {
        return Ok(needed(bytes));
    }
    let snapshot = match work.fetch_snapshot(spool).await {
        Err(
            VolumeError::Fetch(FetchError::Spool(_) | FetchError::Write { .. })
            | VolumeError::History(HistoryError::Spool { .. } | HistoryError::Build(_)),
        ) => {
            return Ok(needed(bytes));
        }
        fetched => work.check_snapshot(fetched?)?,
    };
    let has_auth = Some(snapshot.survey().auth_enabled);
    let report = VolumeReport { has_auth, ..needed(snapshot.database_bytes()) };
    let target = work.target_version(&snapshot)?;
    RestorePlan::new(&snapshot, cluster, destination, target, contents.bump)?;
    snapshot.prove(DigestRule::Required, &mut |_| {})?;
    Ok(report)
}

/// Where the snapshot comes from.
enum SnapshotSource {
    /// A backup in a repository, and the history on top of it.
    Point(Box<RepositoryPoint>),
    /// A plain snapshot.
    Object { store: Store, path: String },
}

impl SnapshotSource {
    async fn find(
        contents: &DataToBuild,
        store: Store,
        identities: &Identities,
    ) -> Result<Self, VolumeError> {
        match (&contents.backup, &contents.object) {
            (Some((cluster, point)), _) => {
                let notices = Notices::new(|notice| {
                    if let Some(warning) = notice.to_warning() {
                        eprintln!("warning: {warning}");
                    }
                });
                let options =
                    ReadOptions { spool_dir: std::env::temp_dir(), notices, keyring: None };
                let (repository, keys) = (Repository::open(store).await?, || identities.clone());
                let point =
                    RepositoryPoint::choose(repository, cluster.clone(), point, keys, &options);
                Ok(Self::Point(Box::new(point.await?)))
            }
            (None, Some(path)) => Ok(Self::Object { store, path: path.clone() }),
            (None, None) => Err(VolumeError::Incomplete("a source")),
        }
    }

    fn chosen_point(&self) -> Option<&ChosenPoint> {
        match self {
            Self::Point(point) => Some(&point.chosen),
            Self::Object { .. } => None,
        }
    }

    /// The size of the snapshot, as far as it is known before it is fetched.
    fn bytes(&self) -> u64 {
        self.chosen_point().map_or(0, ChosenPoint::estimate_bytes)
    }
}

struct VolumeBuilder<'a> {
    request: &'a VolumeRequest,
    contents: &'a DataToBuild,
    source: SnapshotSource,
    identities: &'a Identities,
    stop: &'a dyn Fn() -> bool,
}

impl VolumeBuilder<'_> {
    async fn build_member(&self, swap: &DataDirSwap, name: &str) -> Result<BuiltData, VolumeError> {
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
            self.restore_into(destination, swap.data_dir()).await?;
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

    async fn build_all_members(&self, folder: &Path) -> Result<(), VolumeError> {
        let cluster = self.restored_cluster()?;
        let destination = Destination::AllMembers { dir: folder.to_owned() };
        let made = destination.data_dirs(&cluster);
        // Several folders cannot appear at once. If any is missing, the restore is repeated.
        let marker = folder.join(format!(".lifeboat-{}", self.request.run));
        if marker.exists() && made.iter().all(|(_, dir)| dir.join("member").is_dir()) {
            return Ok(());
        }
        self.restore_into(destination, folder).await?;
        made.iter().try_for_each(|(_, dir)| data_swap::copy_owner(folder, dir))?;
        File::create(&marker).and_then(|file| file.sync_all()).map_err(io_error("create", &marker))
    }

    async fn write_snapshot_file(&self, path: &Path) -> Result<(), VolumeError> {
        let folder = path.parent().unwrap_or(Path::new("/"));
        fs::create_dir_all(folder).map_err(io_error("create", folder))?;
        if path.symlink_metadata().is_ok() {
            return Err(VolumeError::Exists(path.to_owned()));
        }
        Room::of(&[(folder.to_owned(), self.source.bytes())])?.iter().try_for_each(Room::check)?;
        let snapshot = self.fetch_snapshot(folder).await?;
        let snapshot = self.check_snapshot(snapshot)?.prove(DigestRule::Required, &mut |_| {})?;
        copy_durably(snapshot.try_clone_file()?, path).map_err(io_error("write", path))
    }

    fn restored_cluster(&self) -> Result<RestoredCluster, VolumeError> {
        let DataToBuild { initial_cluster, token, .. } = self.contents;
        parse_cluster(initial_cluster, token, &[])
            .map_err(|error| VolumeError::Restore(error.into()))
    }

    async fn fetch_snapshot(&self, spool: &Path) -> Result<Snapshot<Fetched>, VolumeError> {
        match &self.source {
            SnapshotSource::Point(point) => {
                Ok(point.with_spool_dir(spool).fetch_snapshot(Watcher::none()).await?)
            }
            SnapshotSource::Object { store, path } => {
                let from = FetchFrom::Object { store: store.clone(), path: path.clone() };
                let watcher = Watcher::new(|event| {
                    if let backup::Event::LeftOut(left) = event {
                        eprintln!("note: {left}");
                    }
                });
                Ok(fetch(&from, self.identities, spool, &watcher).await?)
            }
        }
    }

    /// Checks the pages of the snapshot, and compares it with its manifest.
    fn check_snapshot(
        &self,
        snapshot: Snapshot<Fetched>,
    ) -> Result<Snapshot<snapshot::Walked>, VolumeError> {
        let snapshot = snapshot.walk(&mut |_| {})?;
        let Some(chosen) = self.source.chosen_point() else { return Ok(snapshot) };
        let (etcd, survey) = (&chosen.backup.manifest.etcd, snapshot.survey());
        let mut pairs = vec![("revision", chosen.revision().0, survey.revision().0)];
        // A replay has compared its base with the manifest, and its result with etcd's own hashes.
        if chosen.revision() == etcd.revision {
            pairs.push(("hash", etcd.hash.into(), survey.status_hash.into()));
        }
        match pairs.into_iter().find(|(_, said, found)| said != found) {
            Some((what, said, found)) => Err(VolumeError::Differs { what, said, found }),
            None => Ok(snapshot),
        }
    }

    /// The version of etcd to build for: the requested one, or else the one at the point.
    fn target_version(
        &self,
        snapshot: &Snapshot<snapshot::Walked>,
    ) -> Result<TargetVersion, VolumeError> {
        if let Some(asked) = &self.contents.target_version {
            let unknown = || RestoreError::UnknownVersion { found: asked.clone() };
            return Ok(TargetVersion::of_release(asked).ok_or_else(unknown)?);
        }
        // etcd may have been upgraded since the base. A replayed snapshot has the later version.
        let made = self
            .source
            .chosen_point()
            .filter(|chosen| !chosen.replays_changes())
            .and_then(|chosen| chosen.backup.manifest.etcd.version.as_deref());
        match made.and_then(TargetVersion::of_release) {
            Some(target) => Ok(target),
            None => Ok(TargetVersion::of_snapshot(snapshot)?),
        }
    }

    async fn restore_into(
        &self,
        destination: Destination,
        spool: &Path,
    ) -> Result<(), VolumeError> {
        let cluster = self.restored_cluster()?;
        destination.check(&cluster)?;
        let needed = destination.bytes(&cluster, self.source.bytes());
        Room::of(&[(spool.to_owned(), needed)])?.iter().try_for_each(Room::check)?;
        let snapshot = self.check_snapshot(self.fetch_snapshot(spool).await?)?;
        let target = self.target_version(&snapshot)?;
        let bump = match self.contents.highest_revision {
            Some(highest) => bump_past(highest, snapshot.survey().revision(), BUMP_AUTO),
            None => self.contents.bump,
        };
        let plan = RestorePlan::new(&snapshot, cluster, destination, target, bump)?;
        let staged = plan.build(&|_| match (self.stop)() {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        })?;
        staged.commit(snapshot.prove(DigestRule::Required, &mut |_| {})?)?;
        Ok(())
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
    })
}
