//! Calls heartbeat URLs while their clusters are protected. Their service raises the alarm if the
//! calls stop, which also covers a daemon that is frozen or gone.

use crate::{
    board::StatusBoard,
    hooks::{
        HookError,
        delivery::{build_client, read_secret, send},
    },
};
use etcd_live::one_line;
use jiff::Timestamp;
use reqwest::Client;
use settings::Settings;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::Instant;

/// Uptime Kuma expects a call each minute by default, and Healthchecks accepts five in a minute.
const CALL_EVERY: Duration = Duration::from_secs(25);

const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The heartbeats of the settings, by the file with their URL.
pub(super) struct Heartbeats {
    beats: BTreeMap<PathBuf, Heartbeat>,
    client: Option<Client>,
}

#[derive(Default)]
struct Heartbeat {
    clusters: BTreeSet<String>,
    last_call: Option<Instant>,
}

impl Heartbeats {
    pub(super) fn of(settings: &Settings) -> Self {
        let mut beats = BTreeMap::<_, Heartbeat>::new();
        for cluster in &settings.clusters {
            if let Some(file) = &cluster.heartbeat_file {
                beats.entry(file.clone()).or_default().clusters.insert(cluster.name.to_string());
            }
        }
        Self { beats, client: None }
    }

    /// Starts the calls that are due, and does not wait for them.
    pub(super) fn call_due(&mut self, board: &StatusBoard, now: Timestamp) {
        let mut due: Vec<_> = self.beats.iter_mut().collect();
        due.retain(|(_, beat)| beat.last_call.is_none_or(|last| last.elapsed() >= CALL_EVERY));
        if !due.iter().any(|(_, beat)| board.are_protected(&beat.clusters)) {
            return;
        }
        // A verdict may have expired since its runner has renewed it.
        board.renew_verdicts(now);
        self.client = self.client.take().or_else(|| build_client().inspect_err(log_failure).ok());
        let Some(client) = &self.client else { return };
        for (file, beat) in due.into_iter().filter(|(_, beat)| board.are_protected(&beat.clusters))
        {
            beat.last_call = Some(Instant::now());
            let file = file.clone();
            let client = client.clone();
            tokio::spawn(async move { call(&client, &file).await.inspect_err(log_failure) });
        }
    }
}

async fn call(client: &Client, file: &Path) -> Result<(), HookError> {
    let url = read_secret(file)?;
    send(client.get(url.reveal()).timeout(CALL_TIMEOUT)).await
}

fn log_failure(error: &HookError) {
    tracing::warn!(error = %one_line(error), "heartbeat failed");
}
