//! Connects to etcd, and waits for one that is starting.

use crate::{SetupError, SetupRequest, cluster::LiveCluster, host::LocalEtcd, service::systemctl};
use etcd_live::{ConnectOptions, Connector, Endpoint, LiveError, Refusal};
use hosts::{
    discover::{HostEtcd, visit_this_host},
    spec::Service,
};
use std::{
    path::Path,
    time::{Duration, Instant},
};

/// How long a starting etcd may take to serve, including the wait for its other members.
const START_TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Finds this host's etcd and connects to it, with the detected settings where the user has given
/// none.
pub(crate) async fn connect_to_detected(
    request: &SetupRequest,
) -> Result<(LocalEtcd, ConnectOptions, LiveCluster), SetupError> {
    let etcd = LocalEtcd::find(&request.endpoints).await?;
    let mut connection = request.connection.clone();
    connection.tls.ca = connection.tls.ca.or_else(|| etcd.tls.ca.clone());
    connection.tls.identity = connection.tls.identity.or_else(|| etcd.tls.identity.clone());
    let connector = Connector::new(connection.clone())?;
    if request.endpoints.is_empty() {
        let mut live = LiveCluster::query(&connector, &parse_endpoints(&etcd.endpoints)).await?;
        if !etcd.siblings.is_empty() {
            live.endpoints.splice(1.., etcd.siblings.clone());
        }
        return Ok((etcd, connection, live));
    }
    let mut live = LiveCluster::query(&connector, &request.endpoints).await?;
    live.endpoints = request.endpoints.iter().map(Endpoint::to_string).collect();
    Ok((keep_if_member(etcd, &connector, &live).await, connection, live))
}

/// Discards a local etcd that belongs to another cluster than the configured endpoints.
pub(crate) async fn keep_if_member(
    etcd: LocalEtcd,
    connector: &Connector,
    live: &LiveCluster,
) -> LocalEtcd {
    let local = LiveCluster::query(connector, &parse_endpoints(&etcd.endpoints)).await;
    if local.is_ok_and(|local| local.id == live.id) { etcd } else { LocalEtcd::default() }
}

pub(crate) fn parse_endpoints(urls: &[String]) -> Vec<Endpoint> {
    urls.iter().filter_map(|url| url.parse().ok()).collect()
}

/// Repeats `attempt` while this host's etcd for these endpoints is starting. A stopped etcd, a
/// wrong address and a rejected certificate fail at once.
pub(crate) async fn wait_for_etcd<T>(
    request: &SetupRequest,
    endpoints: &[Endpoint],
    attempt: impl AsyncFn() -> Result<T, SetupError>,
) -> Result<T, SetupError> {
    let deadline = Instant::now() + START_TIMEOUT;
    let mut on_wait = request.on_wait;
    loop {
        let result = attempt().await;
        let may_pass_later = result.as_ref().is_err_and(is_temporary);
        if !may_pass_later || Instant::now() > deadline || !is_starting(endpoints).await {
            return result;
        }
        if let Some(report) = on_wait.take() {
            report(&format!("waiting up to {}s for etcd to start", START_TIMEOUT.as_secs()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn is_temporary(error: &SetupError) -> bool {
    match error {
        SetupError::NoEtcd { .. }
        | SetupError::Etcd(LiveError::Unreachable { .. } | LiveError::TimedOut { .. }) => true,
        SetupError::Etcd(error) => matches!(error.refusal(), Some(Refusal::NoLeader)),
        _ => false,
    }
}

/// Whether etcd's process runs, or its manager is about to start it.
async fn is_starting(endpoints: &[Endpoint]) -> bool {
    let report = visit_this_host().await;
    let selected = LocalEtcd::select(&report, Path::new("/"), endpoints);
    if selected.is_ok_and(|etcd| !etcd.title.is_empty()) {
        return true;
    }
    if endpoints.is_empty() {
        return report.all_etcds().any(will_be_started);
    }
    let urls: Vec<_> = endpoints.iter().map(Endpoint::to_string).collect();
    report.list_serving(&urls).into_iter().any(will_be_started)
}

fn will_be_started(etcd: &HostEtcd) -> bool {
    match &etcd.service {
        Some(Service::StaticPod(_)) => true,
        Some(Service::Systemd(unit)) => {
            let state = systemctl(&["show", "--property", "ActiveState", unit]);
            state.is_ok_and(|state| state.trim() == "ActiveState=activating")
        }
        _ => false,
    }
}
