//! The snapshot of a point: a backup, and the history after it replayed on top.

use crate::{
    ClusterState, Doubt, HistoryAccess, HistoryError, KeyTrend, ReplayPlan,
    cluster_state::disarm_alarms,
    key_loss::observe_revision,
    proof::check_newest_answers,
    quota::check_size,
    reader::{ReadSummary, SegmentSource},
    run_blocking,
    state::{ReplayPurpose, ReplayedDatabase},
};
use backup::{Event, Watcher, fetch};
use data_dir::GUESSED_TTL_SECONDS;
use etcd_schema::{Crc32c, RecordRevision, bucket};
use futures::future::BoxFuture;
use repository::{
    Manifest,
    history::{RevisionRange, TimelineId},
};
use snapshot::{DigestRule, Fetched, Snapshot, Verified};
use std::path::PathBuf;
use units::Revision;

/// A point, ready to be restored.
#[derive(Debug)]
pub struct FetchedPoint {
    /// An ordinary snapshot in a temporary file, whose pages are still to be walked.
    pub snapshot: Snapshot<Fetched>,
    /// What is to be expected of its digest.
    pub rule: DigestRule,
    /// The revision on the way at which the replay was found to have the HashKV that etcd had answered.
    pub checked_at: Option<Revision>,
    /// What a person should know of it.
    pub warnings: Vec<Doubt>,
    /// The cluster's etcd version at the point.
    pub etcd_version: Option<String>,
    /// The number of keys from the base to the point.
    pub key_trend: KeyTrend,
    pub(crate) has_old_auth: bool,
    /// The sample whose members, alarms and version the snapshot has, instead of those of its base.
    pub(crate) cluster: Option<ClusterState>,
}

impl HistoryAccess {
    /// Fetches a backup, and replays history on it if there is a plan for that. Pruning leaves both alone meanwhile.
    pub fn fetch_point<'a>(
        &'a self,
        purpose: ReplayPurpose,
        base: &'a Manifest,
        plan: Option<&'a ReplayPlan>,
        watcher: &'a Watcher,
    ) -> BoxFuture<'a, Result<FetchedPoint, HistoryError>> {
        Box::pin(self.fetch_unboxed(purpose, base, plan, watcher))
    }

    async fn fetch_unboxed(
        &self,
        purpose: ReplayPurpose,
        base: &Manifest,
        plan: Option<&ReplayPlan>,
        watcher: &Watcher,
    ) -> Result<FetchedPoint, HistoryError> {
        let Some(plan) = plan.filter(|plan| plan.revision > base.etcd.revision) else {
            let snapshot = self.fetch_backup(base, watcher).await?;
            return Ok(FetchedPoint {
                snapshot,
                rule: DigestRule::Required,
                checked_at: None,
                warnings: Vec::new(),
                etcd_version: base.etcd.version.clone(),
                key_trend: KeyTrend::after(base, 0),
                has_old_auth: false,
                cluster: None,
            });
        };
        // Who may only read the repository must be able to restore too, so a hold that fails stops nothing.
        let hold = self.hold_replay(base.id, plan).await;
        let source = SegmentSource::Needed(plan.timeline);
        let replayed = self.replay(base, source, plan.revision, purpose, watcher).await;
        if let Some(hold) = hold {
            // One that is left behind expires.
            let _ = self.repository.remove_mark(&self.cluster, &hold).await;
        }
        let (replayed, base) = (replayed?, base.clone());
        let name = self.name_point(plan.revision);
        run_blocking(move || finish_point(replayed, purpose, &base, &name)).await
    }

    /// Builds the database at `last`, with the members and alarms of that time.
    pub(crate) async fn replay_for_fill(
        &self,
        base: &Manifest,
        timeline: TimelineId,
        last: Revision,
    ) -> Result<Snapshot<Verified>, HistoryError> {
        let source = SegmentSource::Needed(timeline);
        let replayed =
            self.replay(base, source, last, ReplayPurpose::Proof, &Watcher::none()).await?;
        let (base, name) = (base.clone(), self.name_point(last));
        run_blocking(move || {
            let point = finish_point(replayed, ReplayPurpose::Proof, &base, &name)?;
            Ok(point.snapshot.verify(point.rule, &mut drop)?)
        })
        .await
    }

    fn name_point(&self, revision: Revision) -> PathBuf {
        PathBuf::from(format!("revision {revision} of the history of {}", self.cluster))
    }

    pub(crate) async fn fetch_backup(
        &self,
        manifest: &Manifest,
        watcher: &Watcher,
    ) -> Result<Snapshot<Fetched>, HistoryError> {
        let from = fetch::From::Backup {
            store: self.repository.store().clone(),
            manifest: Box::new(manifest.clone()),
        };
        Ok(fetch::fetch(&from, &self.identities, &self.spool_dir, watcher).await?)
    }

    /// Builds the database with all that the base has, and all changes up to `last`.
    pub(crate) async fn replay(
        &self,
        base: &Manifest,
        source: SegmentSource<'_>,
        last: Revision,
        purpose: ReplayPurpose,
        watcher: &Watcher,
    ) -> Result<(ReplayedDatabase, ReadSummary, KeyTrend), HistoryError> {
        let fetched = self.fetch_backup(base, watcher).await?;
        let (id, after, dir, watcher) =
            (base.id, base.etcd.revision, self.spool_dir.clone(), watcher.clone());
        let cluster_id = base.etcd.cluster_id.clone();
        let (status_hash, mut key_trend) = (base.etcd.hash, KeyTrend::after(base, 0));
        self.read_changes_from(source, RevisionRange { after, last }, move |reader| {
            let base = fetched
                .verify(DigestRule::Required, &mut |finding| watcher.tell(Event::Found(finding)))?;
            if (base.survey().revision(), base.survey().status_hash) != (after, status_hash) {
                return Err(HistoryError::WrongBase(id));
            }
            let mut summary = ReadSummary::default();
            let database = ReplayedDatabase::build(&base.db(), &dir, purpose, |writer| {
                summary = reader.visit(|revision, changes, so_far| {
                    writer.expect_compaction(so_far.compacted);
                    observe_revision(&mut key_trend, revision, changes)?;
                    writer.append(revision, changes)
                })?;
                Ok(())
            })?;
            // No tag covers a timeline's description, which is what pairs it with its bases.
            if let Some((of_history, of_base)) = summary.cluster_id.zip(cluster_id)
                && of_history.to_string() != of_base
            {
                return Err(HistoryError::Conflict {
                    revision: after,
                    first: format!("backup {id}"),
                    second: format!("the history of cluster ID {of_history}"),
                    is_between_segments: false,
                });
            }
            match summary.joint.zip(sum_last_revision(&base)) {
                Some(((of_history, segment), of_base)) if of_history != of_base => {
                    Err(HistoryError::Conflict {
                        revision: after,
                        first: format!("backup {id}"),
                        second: format!("segment {segment}"),
                        is_between_segments: false,
                    })
                }
                _ => Ok((database, summary, key_trend)),
            }
        })
        .await
    }
}

impl ReadSummary {
    /// The etcd version at the last revision: that of the base, unless history has a later one.
    pub(crate) fn etcd_version(&self, base: &Manifest) -> Option<String> {
        let state = self.cluster.as_ref().filter(|state| state.is_newer_than(base));
        let sampled = state.map(|state| &state.version).filter(|version| !version.is_empty());
        sampled.or(base.etcd.version.as_ref()).cloned()
    }
}

fn finish_point(
    (database, summary, key_trend): (ReplayedDatabase, ReadSummary, KeyTrend),
    purpose: ReplayPurpose,
    base: &Manifest,
    name: &std::path::Path,
) -> Result<FetchedPoint, HistoryError> {
    let (guessed_leases, etcd_version) = (database.guessed_leases, summary.etcd_version(base));
    let [earlier, latest] = [&summary.cluster, &summary.final_cluster]
        .map(|state| state.as_ref().filter(|state| state.is_newer_than(base)));
    let latest = latest.or(earlier);
    // Samples at the last revision may still be arriving, and a point must be the same on every host.
    let cluster = if purpose == ReplayPurpose::Base { latest } else { earlier };
    let rows = cluster.map(|state| state.find_row_changes(&database.db())).transpose();
    let mut rows = rows.map_err(HistoryError::of_records)?.unwrap_or_default();
    // Samples are seconds apart. etcd accepts no put under an alarm, so a later put shows its end.
    if summary.last_put > cluster.map_or(base.etcd.revision, |state| Revision(state.revision)) {
        disarm_alarms(&database.db(), &mut rows).map_err(HistoryError::of_records)?;
    }
    let is_search = purpose == ReplayPurpose::Search;
    let mut size_warning = None;
    let (checked, snapshot) = database.into_snapshot(
        if is_search { Revision::UNSET } else { summary.compacted },
        &rows,
        name,
        |database| check_newest_answers(database, &summary.checkpoints, base.id),
        |database, bytes| {
            if !is_search {
                size_warning = check_size(bytes, database, &summary, base)?;
            }
            Ok(())
        },
    )?;

    let has_old_auth = summary.auth_changed > base.started;
    let mut warnings: Vec<_> =
        summary.damage.into_iter().chain(size_warning).map(Doubt::warning).collect();
    if let Some(change) = latest.and_then(|state| state.describe_change(&base.etcd)) {
        let version = if etcd_version == base.etcd.version { " and etcd version" } else { "" };
        warnings.push(Doubt::note(format!(
            "the default members{version} are those of backup {}, but at this point the cluster had {change}",
            base.id
        )));
    }
    if guessed_leases > 0 {
        warnings.push(Doubt::note(format!("the TTL of {guessed_leases} of the leases is unknown, because they ended before it was recorded; using {GUESSED_TTL_SECONDS} s")));
    }
    Ok(FetchedPoint {
        rule: snapshot.stored_digest().map_or(DigestRule::Skip, |_| DigestRule::Required),
        snapshot,
        checked_at: checked.map(|range| range.last),
        warnings,
        etcd_version,
        key_trend,
        has_old_auth,
        cluster: cluster.cloned(),
    })
}

/// The checksum of the records of a snapshot's last revision, unless a compaction may have taken some of them.
pub(crate) fn sum_last_revision(snapshot: &Snapshot<Verified>) -> Option<u32> {
    let Revision(main) = snapshot.survey().revision();
    let records = snapshot
        .db()
        .bucket(bucket::KEY)
        .ok()??
        .range_from(&RecordRevision { main, sub: 0 }.encode());
    let mut sum = Crc32c::default();
    records.flatten().for_each(|(_, record)| sum.update(record));
    (snapshot.survey().meta.compact_revision() < Some(main)).then(|| sum.value())
}
