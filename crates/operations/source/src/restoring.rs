//! Restores a checked point to data directories.

use crate::{CheckedPoint, Notice, SourceError};
use etcd_schema::RestoreIntent;
use restore::{
    Destination, Progress, RestoreError, RestorePlan, RestoreReport, RestoredCluster,
    TargetVersion, release_of,
};
use std::ops::ControlFlow;
use units::Revision;

/// What to create from a point.
#[derive(Clone, Debug)]
pub struct RestoreRequest {
    /// The new cluster.
    pub cluster: RestoredCluster,
    /// Which members are restored, and where.
    pub destination: Destination,
    /// The etcd version that will run the data. By default, the cluster's version at the point.
    pub target: Option<TargetVersion>,
    /// What to add to the revision; 0 keeps it.
    pub bump: u64,
    /// Whether the result is etcdutl's: no record of the restore, and a raft log that restarts.
    pub is_like_etcdutl: bool,
    /// What the record of the restore says besides its revisions.
    pub intent: RestoreIntent,
}

/// The result of a restore or a dry run.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The new cluster, with the ID and the raft position that it starts with.
    pub cluster: RestoredCluster,
    /// The revision that the new cluster starts at.
    pub revision: Revision,
    /// The etcd version that the data is for.
    pub target: TargetVersion,
    /// The data directories.
    pub report: RestoreReport,
}

impl CheckedPoint {
    /// Builds the data directories, completes the checks, and puts them in place.
    pub fn restore(
        self,
        request: &RestoreRequest,
        on_progress: impl Fn(Progress),
        is_interrupted: &dyn Fn() -> bool,
    ) -> Result<Restored, SourceError> {
        request.destination.check(&request.cluster)?;
        let (plan, target) = self.plan(request)?;
        if is_interrupted() {
            return Err(RestoreError::Interrupted.into());
        }
        let (cluster, revision) = (plan.cluster().clone(), plan.revision());
        let report = move |progress| {
            on_progress(progress);
            if is_interrupted() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        // The build mostly waits for the disk.
        let staged = std::thread::scope(|scope| {
            let comparing = scope.spawn(|| self.compare_keys());
            let staged = plan.build(&report)?;
            comparing.join().expect("comparing does not panic").map(|()| staged)
        })?;
        let snapshot = self.snapshot.prove(self.rule, &mut |found| (self.on_finding)(&found))?;
        if is_interrupted() {
            return Err(RestoreError::Interrupted.into());
        }
        Ok(Restored { cluster, revision, target, report: staged.commit(snapshot)? })
    }

    /// Plans the restore and completes the checks, without accessing the destination.
    pub fn dry_run(self, request: &RestoreRequest) -> Result<Restored, SourceError> {
        let (plan, target) = self.plan(request)?;
        let (cluster, revision) = (plan.cluster().clone(), plan.revision());
        self.compare_keys()?;
        let snapshot = self.snapshot.prove(self.rule, &mut |found| (self.on_finding)(&found))?;
        let data_dirs = request.destination.data_dirs(&request.cluster);
        let report = RestoreReport { data_dirs, database_bytes: snapshot.database_bytes() };
        Ok(Restored { cluster, revision, target, report })
    }

    fn plan(
        &self,
        request: &RestoreRequest,
    ) -> Result<(RestorePlan<'_>, TargetVersion), RestoreError> {
        let RestoreRequest { cluster, destination, target, bump, is_like_etcdutl, intent } =
            request.clone();
        let target = target.map_or_else(|| self.default_target(), Ok)?;
        let plan = RestorePlan::new(&self.snapshot, cluster, destination, target, bump)?;
        Ok((if is_like_etcdutl { plan } else { plan.with_extensions(intent) }, target))
    }

    /// The version that the repository records, or else the one in the snapshot.
    fn default_target(&self) -> Result<TargetVersion, RestoreError> {
        let recorded = self.point.as_ref().and_then(|point| point.etcd_version.as_deref());
        let target = match recorded.and_then(TargetVersion::nearest) {
            Some(target) => target,
            None => TargetVersion::of_snapshot(&self.snapshot)?,
        };
        if let Some(note) = recorded.or(release_of(&self.snapshot)).and_then(|it| target.note(it)) {
            self.notices.emit(Notice::Doubt(note));
        }
        Ok(target)
    }
}
