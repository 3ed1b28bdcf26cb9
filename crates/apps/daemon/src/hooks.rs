//! Sends events to commands and webhooks.
//!
//! * A hook has bounded time, and its failure is a line in the log and a count: it never disturbs a
//!   backup.
//! * Each hook gets its events in order, from a bounded queue. A full one drops new events.
//! * A webhook is retried. A command is retried only for an alarm, because others may do work that
//!   must not be repeated.

pub(crate) mod delivery;
mod message;

pub use delivery::HookError;
pub use message::HookMessage;

use crate::{
    board::{ALL_CLUSTERS, StatusBoard},
    metrics::FailedHook,
};
use delivery::run_hook;
use etcd_live::one_line;
use futures::future::join_all;
use jiff::Timestamp;
use settings::{Hook, HookEvent};
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, timeout},
};

/// Events that may wait for a slow hook. An outage causes several for every cluster at once.
const QUEUE_EVENTS: usize = 8192;

/// The pause after the first failed delivery. It doubles up to the maximum.
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_mins(1);

/// How long after an event its delivery is retried.
const RETRY_PERIOD: Duration = Duration::from_hours(24);

/// Where events go. Cheap to clone; never waits.
#[derive(Clone, Debug)]
pub struct Hooks {
    queues: Arc<[HookQueue]>,
}

#[derive(Debug)]
struct HookQueue {
    receiver: Arc<Receiver>,
    events: mpsc::Sender<(HookMessage, Instant)>,
    /// Retries end when this is dropped, at a reload or a stop.
    _open: watch::Sender<()>,
}

/// One hook of the settings.
#[derive(Debug)]
struct Receiver {
    hook: Hook,
    number: u64,
    board: Arc<StatusBoard>,
    /// How many alarms it has not taken yet.
    pending_alarms: AtomicUsize,
}

impl Hooks {
    /// Starts a task for each hook; it ends when the last clone is gone and its queue is empty.
    pub fn start(
        hooks: &[Hook],
        board: &Arc<StatusBoard>,
    ) -> (Self, Vec<tokio::task::JoinHandle<()>>) {
        let mut tasks = Vec::new();
        let start = |(number, hook): (u64, &Hook)| {
            let (events, queue) = mpsc::channel(QUEUE_EVENTS);
            let (open, closed) = watch::channel(());
            let receiver = Arc::new(Receiver {
                hook: hook.clone(),
                number,
                board: board.clone(),
                pending_alarms: AtomicUsize::new(0),
            });
            tasks.push(tokio::spawn(receiver.clone().deliver_all(queue, closed)));
            HookQueue { receiver, events, _open: open }
        };
        let queues: Vec<_> = (0..).zip(hooks).map(start).collect();
        (Self { queues: queues.into() }, tasks)
    }

    /// No hooks, for tests.
    pub fn none() -> Self {
        Self { queues: Arc::new([]) }
    }

    /// Tells all hooks that wait for it.
    pub fn tell(&self, event: &HookMessage) {
        for HookQueue { receiver, events, .. } in self.queues.iter() {
            if receiver.hook.on.iter().all(|on| on.name() != event.event) {
                continue;
            }
            let Ok(slot) = events.try_reserve() else {
                receiver.count_failure("dropped");
                tracing::warn!(
                    event = event.event,
                    cluster = event.cluster,
                    "event dropped: a hook is too slow"
                );
                continue;
            };
            receiver.pending_alarms.fetch_add(event.is_alarm().into(), Ordering::Relaxed);
            slot.send((event.clone(), Instant::now() + RETRY_PERIOD));
        }
    }

    /// Whether any hook is for the start or the end of an alarm.
    pub(crate) fn wants_alarms(&self) -> bool {
        let mut events = self.queues.iter().flat_map(|queue| &queue.receiver.hook.on);
        events.any(|event| HookEvent::alarms().contains(event))
    }

    /// Whether the start or the end of an alarm is still on its way to a hook.
    pub(crate) fn has_pending_alarms(&self) -> bool {
        self.queues.iter().any(|queue| queue.receiver.pending_alarms.load(Ordering::Relaxed) > 0)
    }
}

impl Receiver {
    async fn deliver_all(
        self: Arc<Self>,
        mut queue: mpsc::Receiver<(HookMessage, Instant)>,
        mut closed: watch::Receiver<()>,
    ) {
        while let Some((event, deadline)) = queue.recv().await {
            self.deliver(&event, deadline, &mut closed).await;
            self.pending_alarms.fetch_sub(event.is_alarm().into(), Ordering::Relaxed);
        }
    }

    async fn deliver(
        &self,
        event: &HookMessage,
        deadline: Instant,
        closed: &mut watch::Receiver<()>,
    ) {
        let may_repeat = event.is_alarm() || self.hook.webhook_file.is_some();
        let mut pause = PAUSE_FIRST;
        while let Err(error) = run_hook(&self.hook, event).await {
            self.count_failure(error.reason());
            let will_retry = may_repeat && !error.is_final() && Instant::now() < deadline;
            tracing::warn!(
                event = event.event, cluster = event.cluster, error = %one_line(&error), will_retry,
                "hook failed"
            );
            if !will_retry || timeout(pause, closed.changed()).await.is_ok() {
                return;
            }
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    fn count_failure(&self, reason: &'static str) {
        let failed = FailedHook { hook: self.number, reason };
        self.board.metrics.hook_failures.get_or_create(&failed).inc();
    }
}

/// Sends a test message, once, and returns the result for each hook by its position. A hook that is
/// only for `success` is skipped, because it may process the backup.
pub async fn send_test(hooks: &[Hook]) -> Vec<(usize, Result<(), HookError>)> {
    let message = &HookMessage {
        event: message::TEST_EVENT,
        ..HookMessage::new(HookEvent::Warning, ALL_CLUSTERS, Timestamp::now())
    };
    let tested = hooks.iter().enumerate().filter(|(_, hook)| hook.on != [HookEvent::Success]);
    join_all(tested.map(async |(position, hook)| (position, run_hook(hook, message).await))).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use settings::Span;
    use units::Revision;

    fn hook(command: &[&str]) -> Hook {
        Hook {
            on: vec![HookEvent::Failure],
            command: command.iter().map(|&part| part.to_owned()).collect(),
            webhook_file: None,
            bearer_file: None,
            timeout: Span(Duration::from_secs(20)),
        }
    }

    fn event() -> HookMessage {
        HookMessage::new(HookEvent::Failure, "prod", Timestamp::UNIX_EPOCH)
    }

    /// What the metrics say after the hook was told.
    async fn told(hook: Hook, event: &HookMessage) -> String {
        let board = Arc::new(StatusBoard::default());
        let (hooks, tasks) = Hooks::start(&[hook], &board);
        hooks.tell(event);
        hooks.tell(&HookMessage { event: HookEvent::Success.name(), ..event.clone() });
        drop(hooks);
        for task in tasks {
            task.await.unwrap();
        }
        board.render_metrics(Timestamp::UNIX_EPOCH)
    }

    #[tokio::test]
    async fn a_command_gets_the_event_on_its_standard_input() {
        let folder = tempfile::tempdir().unwrap();
        let out = folder.path().join("out");
        let hook = hook(&["/bin/sh", "-c", "cat >> \"$0\"", out.to_str().unwrap()]);
        let metrics = told(hook, &event()).await;
        assert!(!metrics.contains("hook_failures_total"), "{metrics}");
        let written = std::fs::read_to_string(out).unwrap();
        let start = r#"{"event":"failure","cluster":"prod","at":"1970-01-01T00:00:00Z","host":"#;
        assert!(
            written.starts_with(start) && written.ends_with(r#"of cluster prod"}"#),
            "{written}"
        );
    }

    /// Cargo gives tests variables of its own: they stand for the keys that a daemon may have.
    #[tokio::test]
    async fn a_command_has_no_variable_but_the_plain_ones_and_what_the_event_tells() {
        assert!(std::env::var_os("CARGO_MANIFEST_DIR").is_some());
        let folder = tempfile::tempdir().unwrap();
        let out = folder.path().join("out");
        let hook = hook(&["/bin/sh", "-c", "env > \"$0\"", out.to_str().unwrap()]);
        let event = HookMessage {
            repository: Some("bucket".to_owned()),
            backups: vec!["a".to_owned(), "b".to_owned()],
            revision: Some(Revision(7)),
            ..event()
        };
        let metrics = told(hook, &event).await;
        assert!(!metrics.contains("hook_failures_total"), "{metrics}");
        let written = std::fs::read_to_string(out).unwrap();
        // The shell itself sets some more.
        let of_shell = ["PWD", "OLDPWD", "SHLVL", "_"];
        let names = written.lines().filter_map(|line| line.split_once('=')).map(|(name, _)| name);
        let others: Vec<_> = names
            .filter(|name| !name.starts_with("LIFEBOAT_"))
            .filter(|name| !of_shell.contains(name) && !["PATH", "HOME", "LANG"].contains(name))
            .collect();
        assert!(others.is_empty(), "{others:?}");
        for line in [
            "LIFEBOAT_EVENT=failure",
            "LIFEBOAT_CLUSTER=prod",
            "LIFEBOAT_REPOSITORY=bucket",
            "LIFEBOAT_BACKUPS=a b",
            "LIFEBOAT_REVISION=7",
        ] {
            assert!(written.lines().any(|found| found == line), "{line} in {written}");
        }
        assert!(!written.contains("LIFEBOAT_REASON"));
    }

    #[tokio::test]
    async fn alarms_are_retried_in_order_and_other_events_reach_a_command_once() {
        let folder = tempfile::tempdir().unwrap();
        let out = folder.path().join("out");
        // It fails twice.
        let script = r#"echo $LIFEBOAT_EVENT >> "$0"; [ $(wc -l < "$0") -gt 2 ]"#;
        let mut hook = hook(&["/bin/sh", "-c", script, out.to_str().unwrap()]);
        hook.on.extend(HookEvent::alarms());
        let (hooks, _tasks) = Hooks::start(&[hook], &Arc::default());
        for occasion in [HookEvent::Failure, HookEvent::Unprotected, HookEvent::Protected] {
            hooks.tell(&HookMessage { event: occasion.name(), ..event() });
        }
        while hooks.has_pending_alarms() {
            tokio::task::yield_now().await;
        }
        let written = std::fs::read_to_string(out).unwrap();
        assert_eq!(written, "failure\nunprotected\nunprotected\nprotected\n");
    }

    #[tokio::test]
    async fn a_command_that_never_ends_is_stopped() {
        let hook =
            Hook { timeout: Span(Duration::from_millis(50)), ..hook(&["/bin/sleep", "1000"]) };
        let metrics = told(hook, &event()).await; // comes back
        let line = r#"lifeboat_hook_failures_total{hook="0",reason="timeout"} 1"#;
        assert!(metrics.contains(line), "{metrics}");
    }

    #[tokio::test]
    async fn a_command_that_fails_or_is_not_there_is_told_by_its_name_alone() {
        let failed = run_hook(&hook(&["/bin/false", "secret"]), &event()).await.unwrap_err();
        assert_eq!(failed.to_string(), "/bin/false failed with exit status: 1");
        let missing = run_hook(&hook(&["/nowhere", "secret"]), &event()).await.unwrap_err();
        assert_eq!(missing.to_string(), "cannot run /nowhere");
    }

    #[tokio::test]
    async fn a_webhook_gets_the_event_and_its_token_and_errors_tell_no_url() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let folder = tempfile::tempdir().unwrap();
        let (url, token) = (folder.path().join("url"), folder.path().join("token"));
        std::fs::write(&url, format!("http://{address}/hidden\n")).unwrap();
        std::fs::write(&token, "s3cret\n").unwrap();
        let hook = Hook { webhook_file: Some(url), bearer_file: Some(token), ..hook(&[]) };

        let serve = axum::Router::new().route(
            "/hidden",
            axum::routing::post(|headers: axum::http::HeaderMap, body: String| async move {
                let right =
                    headers["authorization"] == "Bearer s3cret" && body.contains("\"prod\"");
                if right { axum::http::StatusCode::OK } else { axum::http::StatusCode::BAD_REQUEST }
            }),
        );
        let server = tokio::spawn(async move { axum::serve(listener, serve).await });
        run_hook(&hook, &event()).await.unwrap();
        server.abort();
        let _ = server.await;
        let error = one_line(&run_hook(&hook, &event()).await.unwrap_err());
        assert!(!error.contains("hidden") && !error.contains("s3cret"), "{error}");
    }
}
