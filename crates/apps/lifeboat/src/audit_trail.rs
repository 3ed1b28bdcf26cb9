//! The audit record of the running command.
//!
//! A command calls a `begin` function once it knows what it works on, unless it is a dry run.
//! [`finish`] stores the record after the command, so every way out is recorded, and no store
//! delays the work. A record that cannot be stored is only a note.

use crate::{
    context::{CommandContext, block_on},
    report::{Exit, Failure},
    warnings,
};
use audit::{APPEND_TIMEOUT, NotStored, Outcome, Record};
use futures::future::join_all;
use jiff::Timestamp;
use repository::{BackupId, ClusterName, Repository};
use source::RepositoryPoint;
use std::{
    sync::{Mutex, MutexGuard, PoisonError, mpsc},
    time::Duration,
};
use stores::Store;

/// Added to the timeout of an append, so that the append can report which store is slow.
const GRACE: Duration = Duration::from_millis(500);

/// A store that gets the record, and the cluster's name in it.
pub(crate) type Destination = Result<(Store, ClusterName), Failure>;

struct Attempt {
    operation: &'static str,
    subject: String,
    backups: Vec<BackupId>,
    started: Timestamp,
    find_destinations: Box<dyn FnOnce() -> Vec<Destination> + Send>,
}

static ATTEMPT: Mutex<Option<Attempt>> = Mutex::new(None);

fn lock() -> MutexGuard<'static, Option<Attempt>> {
    ATTEMPT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts the record, in place of an earlier one. The stores are found after the command.
/// `subject` is stored unencrypted, so it must name no key and repeat no argument that could.
pub(crate) fn begin_with(
    operation: &'static str,
    subject: String,
    find_destinations: impl FnOnce() -> Vec<Destination> + Send + 'static,
) {
    let mut attempt = lock();
    let started = attempt.as_ref().map_or_else(Timestamp::now, |earlier| earlier.started);
    let find_destinations = Box::new(find_destinations);
    *attempt =
        Some(Attempt { operation, subject, backups: Vec::new(), started, find_destinations });
}

/// Starts the record of a command that has opened its repository.
pub(crate) fn begin(
    operation: &'static str,
    subject: String,
    repository: &Repository,
    cluster: &ClusterName,
) {
    let destination = (repository.store().clone(), cluster.clone());
    begin_with(operation, subject, move || vec![Ok(destination)]);
}

/// Starts the record of a command that reads a point of a repository.
pub(crate) fn begin_at_point(operation: &'static str, point: &RepositoryPoint) {
    // The requested point may name a key.
    let subject = format!("point {}", point.chosen.to_fixed_point());
    begin(operation, subject, &point.access.repository, &point.access.cluster);
}

/// Starts the record of a command that needs no repository, if it has one.
pub(crate) fn begin_in_context(operation: &'static str, subject: String, context: &CommandContext) {
    if !context.has_repository() {
        return;
    }
    let context = context.clone();
    let find = move || {
        let store = context.repository()?.store;
        // It is opened without keys, which could prompt for a passphrase.
        let select =
            async { context.select_cluster(&Repository::open(store.clone()).await?).await };
        let cluster = block_on(select)?;
        Ok((store, cluster))
    };
    begin_with(operation, subject, move || vec![find()]);
}

/// Replaces the subject of the record, if one was started.
pub(crate) fn set_subject(subject: String) {
    if let Some(attempt) = lock().as_mut() {
        attempt.subject = subject;
    }
}

/// Adds a backup that the command has changed or confirmed.
pub(crate) fn add_backup(id: BackupId) {
    if let Some(attempt) = lock().as_mut().filter(|attempt| !attempt.backups.contains(&id)) {
        attempt.backups.push(id);
    }
}

/// Stores the record, if one was started.
pub(crate) fn finish(result: &Result<(), Failure>) {
    let Some(attempt) = lock().take() else { return };
    let exit = result.as_ref().err().map(|failure| failure.exit);
    let outcome = match exit {
        None if warnings::has_warned() => Outcome::Warned,
        None => Outcome::Succeeded,
        Some(Exit::Attention) => Outcome::Warned,
        Some(Exit::Refused | Exit::KnownLoss) => Outcome::Refused,
        Some(Exit::Interrupted) => Outcome::Interrupted,
        Some(Exit::Failed | Exit::Usage | Exit::Damaged | Exit::Unreachable) => Outcome::Failed,
    };
    // Even the search for a store can block, as on a dead NFS mount. So a thread does the work,
    // and the process exits without it if need be.
    let (sender, receiver) = mpsc::channel();
    let work = move || drop(sender.send(attempt.store(outcome, exit.map(Exit::code))));
    let notes = match std::thread::Builder::new().spawn(work) {
        Ok(_) => receiver.recv_timeout(APPEND_TIMEOUT + GRACE).ok(),
        Err(_) => None,
    };
    let silent = || vec!["no audit record was stored: the repository did not respond".to_owned()];
    for note in notes.unwrap_or_else(silent) {
        info_line!("note: {note}");
    }
}

/// Reports the failure of an append that the command has made itself.
pub(crate) fn note_unstored(result: Result<(), NotStored>) {
    if let Err(error) = result {
        info_line!("note: {error}");
    }
}

impl Attempt {
    /// Returns a note for each store that lacks the record.
    fn store(self, outcome: Outcome, exit_code: Option<u8>) -> Vec<String> {
        let Self { operation, subject, backups, started, find_destinations } = self;
        let append = async |destination: Destination| {
            let (store, cluster) =
                destination.map_err(|failure| format!("no audit record was stored: {failure}"))?;
            let mut record = Record::begin(cluster, operation, subject.clone()).finish(outcome);
            record.backups.clone_from(&backups);
            record.started = started;
            record.exit_code = exit_code;
            audit::append(&store, &record).await.map_err(|error| error.to_string())
        };
        let results = runtime::block_on(join_all(find_destinations().into_iter().map(&append)));
        results.into_iter().filter_map(Result::err).collect()
    }
}
