//! Records prunes, for every front end.

use crate::{NotStored, Outcome, Record, append};
use backup::{Event, Job, Watcher};
use repository::{
    Repository,
    prune::{PruneError, PrunePlan, PruneReport},
};
use std::sync::{Arc, Mutex};
use stores::Store;

pub(crate) const OPERATION: &str = "prune";

/// A prune that is about to be executed.
#[derive(Debug)]
pub struct PendingPrune {
    store: Store,
    record: Record,
}

impl PendingPrune {
    /// `trigger` names the daemon or the schedule, unless the prune is a command.
    pub fn new(repository: &Repository, plan: &PrunePlan, trigger: Option<String>) -> Self {
        let history = (plan.old_revisions.iter())
            .map(|(timeline, revisions)| format!("{revisions} of timeline {timeline}"));
        let subject = Vec::from_iter(history).join(", ");
        let record = Record::begin(plan.listing().cluster.clone(), OPERATION, subject);
        Self { store: repository.store().clone(), record: Record { trigger, ..record } }
    }

    /// Stores the record. An automatic prune gets one only if it has deleted something.
    pub async fn record(self, result: &Result<PruneReport, PruneError>) -> Result<(), NotStored> {
        let Self { store, mut record } = self;
        let report = result.as_ref().ok();
        record.backups = report.map(|report| report.removed.clone()).unwrap_or_default();
        let has_deleted = !record.backups.is_empty()
            || report.is_some_and(|report| report.bytes_freed > 0 || report.bytes_hidden > 0);
        if !has_deleted && record.trigger.is_some() {
            return Ok(());
        }
        let is_complete = report.is_some_and(PruneReport::is_complete);
        if report.is_some() && !has_deleted {
            "nothing deleted".clone_into(&mut record.subject);
        } else if !is_complete && !record.subject.is_empty() {
            record.subject.insert_str(0, "at most ");
        }
        // Objects that the store has locked are expected to stay.
        let outcome = match report {
            Some(report) if report.failed.is_empty() && report.untried == 0 => Outcome::Succeeded,
            _ => Outcome::Failed,
        };
        append(&store, &record.finish(outcome)).await
    }
}

/// The prunes with which a backup makes room in a full store.
#[derive(Debug)]
pub struct RoomPrunes(Arc<Mutex<Vec<(Store, Record)>>>);

impl RoomPrunes {
    /// Returns the watcher to run the job with. It passes all events on.
    pub fn watch(job: &Job, watcher: Watcher) -> (Self, Watcher) {
        let prunes = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&prunes);
        let cluster = job.cluster.clone();
        let stores = Vec::from_iter(job.targets.iter().map(|target| target.store.clone()));
        let watcher = Watcher::new(move |event| {
            if let Event::MadeRoom { repository, removed, .. } = &event {
                let subject = format!("the store was full; backups deleted: {removed}");
                let record = Record::begin(cluster.clone(), OPERATION, subject);
                let prune = (stores[*repository].clone(), record.finish(Outcome::Succeeded));
                seen.lock().expect("a push cannot panic").push(prune);
            }
            watcher.tell(event);
        });
        (Self(prunes), watcher)
    }

    /// Stores their records. Call it after the backup, which needs the space first.
    pub async fn record(self) -> Result<(), NotStored> {
        let prunes = std::mem::take(&mut *self.0.lock().expect("a push cannot panic"));
        let mut result = Ok(());
        for (store, record) in prunes {
            result = result.and(append(&store, &record).await);
        }
        result
    }
}
