//! Failed watches. Each cause is logged once in a while, and a refusal by Kubernetes makes the operator not ready.
//!
//! A failed watch is repeated within seconds. Its success is not reported, so a refusal counts until it has not occurred for
//! some time.

use crate::failure::Failure;
use kube::runtime::{utils::Backoff, watcher};
use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

/// Longer than it takes to try a watch twice.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(75);

/// How often the same failure is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(600);

/// The status code for changes that the API server does not keep any more. The watch starts again, and nothing is
/// wrong.
const EXPIRED: u16 = 410;

/// The first and the longest pause after a failed watch.
const PAUSES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(4)];

/// How long a controller pauses after a failed watch.
///
/// Each failure pauses all watches of the controller, and after a restart of the API server each of
/// them fails once more because its resource version has expired. The default pauses grow to a
/// minute, so they would turn an outage of seconds into minutes without backups.
#[derive(Debug, Default)]
pub(crate) struct WatchBackoff(Option<Duration>);

impl Iterator for WatchBackoff {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        let [first, longest] = PAUSES;
        self.0 = Some(self.0.map_or(first, |last| longest.min(last * 2)));
        self.0
    }
}

impl Backoff for WatchBackoff {
    fn reset(&mut self) {
        self.0 = None;
    }
}

/// The failures of watches in the last minutes.
#[derive(Debug, Default)]
pub struct WatchFailures(Mutex<HashMap<String, WatchFailure>>);

#[derive(Debug)]
struct WatchFailure {
    logged: Instant,
    last: Instant,
    is_refusal: bool,
}

impl WatchFailures {
    /// Logs a failed watch, unless the same failure was logged lately.
    pub(crate) fn log_failure(&self, error: watcher::Error, now: Instant) {
        let Some((failure, is_refusal)) = classify_error(error) else { return };
        self.log_classified(failure, is_refusal, now);
    }

    /// The same for a result of [`classify_error`].
    pub(crate) fn log_classified(&self, failure: Failure, is_refusal: bool, now: Instant) {
        if self.record_failure(&failure.message, is_refusal, now) {
            let (error, remedy) = (failure.message, failure.remedy);
            tracing::warn!(error, remedy, "cannot watch objects; retrying");
        }
    }

    fn record_failure(&self, message: &str, is_refusal: bool, now: Instant) -> bool {
        let mut failures = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        failures.retain(|_, failure| now.duration_since(failure.logged) < LOG_INTERVAL);
        let is_new = !failures.contains_key(message);
        let kept = failures.entry(message.to_owned());
        kept.or_insert(WatchFailure { logged: now, last: now, is_refusal }).last = now;
        is_new
    }

    /// The refusal by Kubernetes that keeps the operator from being ready, if there is one.
    pub fn current_refusal(&self, now: Instant) -> Option<String> {
        let failures = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_now = |failure: &WatchFailure| {
            failure.is_refusal && now.duration_since(failure.last) < REFUSAL_LIFETIME
        };
        let refused =
            failures.iter().filter(|(_, failure)| is_now(failure)).map(|(message, _)| message);
        refused.min().cloned()
    }
}

/// Explains a failed watch, and tells whether it was refused. None if nothing is wrong.
pub(crate) fn classify_error(error: watcher::Error) -> Option<(Failure, bool)> {
    use watcher::Error::{InitialListFailed, WatchError, WatchFailed, WatchStartFailed};
    let error = match error {
        InitialListFailed(error) | WatchStartFailed(error) | WatchFailed(error) => error,
        WatchError(status) => kube::Error::Api(status),
        other => return Some((Failure::of_setting("watch failed", &other, ""), false)),
    };
    let is_refusal = match &error {
        kube::Error::Api(status) if status.code == EXPIRED => return None,
        kube::Error::Api(status) => matches!(status.code, 401 | 403 | 404),
        _ => false,
    };
    Some((error.into(), is_refusal))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kube::core::Status;

    fn refused(code: u16) -> watcher::Error {
        let status = Status::failure("cannot list", "Forbidden").with_code(code);
        watcher::Error::InitialListFailed(kube::Error::Api(Box::new(status)))
    }

    #[test]
    fn a_refusal_is_told_once_and_counts_until_it_is_not_heard_any_more() {
        let (watches, begin) = (WatchFailures::default(), Instant::now());
        let later = |seconds| begin + Duration::from_secs(seconds);
        assert!(watches.record_failure("x", true, begin));
        assert!(!watches.record_failure("x", true, later(30)));
        assert_eq!(watches.current_refusal(later(60)).as_deref(), Some("x"));
        assert_eq!(watches.current_refusal(later(200)), None);
        assert!(
            watches.record_failure("x", true, later(700)),
            "who reads the log later wants to know too"
        );
    }

    #[test]
    fn a_failed_watch_is_always_retried_within_seconds() {
        let mut backoff = WatchBackoff::default();
        let pauses: Vec<_> = backoff.by_ref().take(100).map(|pause| pause.as_millis()).collect();
        assert_eq!(pauses[..4], [250, 500, 1000, 2000]);
        assert_eq!(pauses[4..], [4000; 96]);
        backoff.reset();
        assert_eq!(backoff.next(), Some(PAUSES[0]));
    }

    #[test]
    fn what_passes_by_itself_is_no_refusal() {
        let (failure, is_refusal) = classify_error(refused(403)).unwrap();
        assert!(is_refusal && failure.remedy.contains("ServiceAccount"), "{failure:?}");
        assert!(!classify_error(refused(500)).unwrap().1);
        assert_eq!(classify_error(refused(EXPIRED)), None);
    }
}
