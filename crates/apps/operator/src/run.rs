//! The operator as a whole: check the definitions, wait to lead, run the controllers, stop in order.
//!
//! ```text
//!   definitions ─▶ HTTP ─▶ Lease ─▶ a controller per kind and namespace ─▶ stop: nothing new, finish or interrupt, release the Lease
//! ```
//!
//! An operator that cannot renew the Lease pauses its controllers, but keeps capturing history. It ends once another one has the
//! Lease. Its running backups are then interrupted, and Kubernetes starts the process again.

use crate::{
    api, backup, compat,
    context::{OperatorContext, OperatorSettings},
    controller::WatchScope,
    crds::{self, CrdProblem},
    error::OperatorError,
    failure::Failure,
    fleet,
    http::HttpServer,
    lease::LeaderLease,
    restore, schedule, store,
};
use futures::{FutureExt, future::BoxFuture, future::join_all};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{Api, Client, api::ListParams};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
};

/// How long interrupted backups may take to clean up.
const CLEANUP_GRACE: Duration = Duration::from_secs(15);

/// Receives a message for every SIGTERM and SIGINT.
pub fn stop_signals() -> Result<mpsc::Receiver<()>, OperatorError> {
    use tokio::signal::unix::{SignalKind, signal};
    let (sender, receiver) = mpsc::channel(4);
    for kind in [SignalKind::terminate(), SignalKind::interrupt()] {
        let mut stream = signal(kind).map_err(OperatorError::Signals)?;
        let sender = sender.clone();
        tokio::spawn(async move {
            while stream.recv().await.is_some() && sender.send(()).await.is_ok() {}
        });
    }
    Ok(receiver)
}

/// Runs the operator until a signal stops it. A second signal interrupts running backups at once.
pub async fn run_operator(
    client: Client,
    settings: OperatorSettings,
    mut signals: mpsc::Receiver<()>,
) -> Result<(), OperatorError> {
    check_definitions(&client, &settings).await?;
    check_selector(&client, &settings).await?;
    let (stop, stopping) = watch::channel(false);
    let (interrupt, interrupted) = watch::channel(false);
    tempfile::tempfile_in(&settings.spool)
        .map_err(|source| OperatorError::Spool { folder: settings.spool.clone(), source })?;
    let context = Arc::new(OperatorContext::new(client, settings, stopping.clone(), interrupted));
    let server = match context.settings.listen {
        Some(address) => Some(
            HttpServer::start(address, context.clone())
                .await
                .map_err(|source| OperatorError::Listen { address, source })?,
        ),
        None => None,
    };
    let ready = |is| server.iter().for_each(|server| server.set_ready(is));
    ready(true);
    let lease = leader_lease(&context);
    if let Some(lease) = &lease {
        let waiting =
            |holder: &str| tracing::info!(holder, "another operator is the leader; waiting");
        tokio::select! {
            acquired = lease.acquire(waiting) => acquired?,
            _ = signals.recv() => return Ok(()),
        }
    }
    context.metrics.leader.set(1);
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        identity = context.settings.identity,
        namespaces = describe_namespaces(&context.settings.namespaces),
        "leading"
    );
    let mut controllers = ControllerTasks::start(&context, &stopping);
    let kept = async {
        match &lease {
            Some(lease) => {
                let show = |is_held: bool| {
                    context.metrics.leader.set((is_held && !*stopping.borrow()).into());
                    context.has_lease.send_replace(is_held);
                };
                lease.renew_until_lost(show).await
            }
            None => std::future::pending().await,
        }
    };
    let mut kept = std::pin::pin!(kept);
    let deposed = tokio::select! {
        why = &mut kept => Some(why),
        _ = signals.recv() => None,
        () = controllers.wait_for_any() => None,
    };
    ready(false);
    context.metrics.leader.set(0);
    stop.send_replace(true);
    tracing::info!(
        backups_running = context.metrics.running.get(),
        grace_s = context.settings.stop_grace.as_secs(),
        "stopping: no new work is started; running work may continue for the grace period"
    );
    if deposed.is_none() {
        tokio::select! {
            () = controllers.wait_for_all() => {}
            () = tokio::time::sleep(context.settings.stop_grace) => {}
            _ = signals.recv() => {}
            // The Lease is kept while backups are running.
            _ = &mut kept => {}
        }
    }
    interrupt.send_replace(true);
    if context.metrics.running.get() > 0 {
        tracing::info!(
            backups_running = context.metrics.running.get(),
            "aborting running backups; the next operator will retry them"
        );
    }
    if tokio::time::timeout(CLEANUP_GRACE, controllers.wait_for_all()).await.is_err() {
        tracing::warn!("abandoning work that is still running");
    }
    if let Some(why) = deposed {
        return Err(OperatorError::Deposed(why));
    }
    if let Some(lease) = &lease
        && let Err(failure) = lease.release().await
    {
        tracing::warn!(error = failure.message, "cannot release the Lease");
    }
    tracing::info!("stopped");
    Ok(())
}

/// The watched namespaces, for the log.
fn describe_namespaces(namespaces: &[String]) -> String {
    match namespaces.is_empty() {
        true => "all".to_owned(),
        false => namespaces.join(", "),
    }
}

fn leader_lease(context: &OperatorContext) -> Option<LeaderLease> {
    let settings = &context.settings;
    let name = settings.lease_name.as_ref()?;
    let client = context.client.clone();
    Some(LeaderLease::new(client, &settings.lease_namespace, name, &settings.identity))
}

/// The tasks of all controllers.
struct ControllerTasks {
    tasks: Vec<JoinHandle<()>>,
}

impl ControllerTasks {
    fn start(context: &Arc<OperatorContext>, stopping: &watch::Receiver<bool>) -> Self {
        let tasks = watch_scopes(&context.settings)
            .into_iter()
            .flat_map(|scope| scope_controllers(context, &scope, stopping));
        let fleet = fleet::run_controller(context.clone(), wait_for_stop(stopping.clone())).boxed();
        Self { tasks: tasks.chain([fleet]).map(tokio::spawn).collect() }
    }

    /// Waits for any controller to end. Controllers end only when told to, so this would be a bug.
    async fn wait_for_any(&mut self) {
        let _ = futures::future::select_all(&mut self.tasks).await;
        tracing::error!("a controller exited unexpectedly");
    }

    async fn wait_for_all(&mut self) {
        join_all(self.tasks.iter_mut().filter(|task| !task.is_finished())).await;
    }
}

async fn wait_for_stop(mut stopping: watch::Receiver<bool>) {
    let _ = stopping.wait_for(|stopping| *stopping).await;
}

async fn watch_secrets(
    context: Arc<OperatorContext>,
    scope: WatchScope,
    stop: impl Future<Output = ()>,
) {
    let cache = context.cache(scope.0.as_deref().unwrap_or_default());
    tokio::select! {
        never = cache.secrets.watch(scope.api(&context.client)) => match never {},
        () = stop => {}
    }
}

/// The controllers for one scope.
fn scope_controllers(
    context: &Arc<OperatorContext>,
    scope: &WatchScope,
    stopping: &watch::Receiver<bool>,
) -> Vec<BoxFuture<'static, ()>> {
    let stop = || wait_for_stop(stopping.clone());
    let mut controllers = vec![
        watch_secrets(context.clone(), scope.clone(), stop()).boxed(),
        backup::run_controller(context.clone(), scope.clone(), stop()).boxed(),
        schedule::run_controller(context.clone(), scope.clone(), stop()).boxed(),
        restore::run_controller(context.clone(), scope.clone(), stop()).boxed(),
        store::run_controller(context.clone(), scope.clone(), stop()).boxed(),
    ];
    if context.settings.coreos_compat {
        controllers.push(compat::run_controller(context.clone(), scope.clone(), stop()).boxed());
    }
    controllers
}

/// Checks that the API server has all our kinds in a version that is new enough, as far as the operator may read that.
async fn check_definitions(
    client: &Client,
    settings: &OperatorSettings,
) -> Result<(), OperatorError> {
    check_group(client, api::GROUP, api::VERSION, &crds::crd_names()).await?;
    if settings.coreos_compat {
        let (group, version) = (api::coreos::GROUP, api::coreos::VERSION);
        check_group(client, group, version, &[crds::coreos_crd_name()]).await?;
        for scope in watch_scopes(settings) {
            compat::check_rights(client, &scope).await?;
        }
    }
    Ok(())
}

/// Lets the API server parse the selector, so that a mistake ends the operator at its start.
async fn check_selector(client: &Client, settings: &OperatorSettings) -> Result<(), Failure> {
    if settings.selector.is_empty() {
        return Ok(());
    }
    let stores: Api<api::BackupStore> = watch_scopes(settings)[0].api(client);
    match stores.list_metadata(&ListParams::default().labels(&settings.selector).limit(1)).await {
        Err(kube::Error::Api(status)) if status.code == 400 => Err(Failure::invalid(
            format!("--selector is invalid: {}", status.message),
            "use a label selector such as shard=a or '!shard'",
        )),
        _ => Ok(()),
    }
}

/// One scope for each watched namespace, or one for all.
pub(crate) fn watch_scopes(settings: &OperatorSettings) -> Vec<WatchScope> {
    match settings.namespaces.is_empty() {
        true => vec![WatchScope(None)],
        false => {
            let names = BTreeSet::from_iter(settings.namespaces.iter().cloned());
            names.into_iter().map(|name| WatchScope(Some(name))).collect()
        }
    }
}

async fn check_group(
    client: &Client,
    group: &str,
    version: &str,
    names: &[&str],
) -> Result<(), OperatorError> {
    let definitions: Api<CustomResourceDefinition> = Api::all(client.clone());
    for name in names {
        match definitions.get_opt(name).await {
            Ok(found) => crds::check_crd(name, found.as_ref())?,
            Err(kube::Error::Api(status)) if status.code == 403 => {
                return check_served_kinds(client, &format!("{group}/{version}"), names).await;
            }
            Err(error) => return Err(Failure::from(error).into()),
        }
    }
    Ok(())
}

/// Checks only that the kinds exist, as anybody may ask for that without the right to read definitions.
async fn check_served_kinds(
    client: &Client,
    group: &str,
    names: &[&str],
) -> Result<(), OperatorError> {
    let served = match client.list_api_group_resources(group).await {
        Ok(served) => served.resources,
        Err(kube::Error::Api(status)) if status.code == 404 => Vec::new(),
        Err(error) => return Err(Failure::from(error).into()),
    };
    for name in names {
        let plural = name.split('.').next().unwrap_or_default();
        if !served.iter().any(|resource| resource.name == plural) {
            return Err(CrdProblem::Missing((*name).to_owned()).into());
        }
    }
    Ok(())
}
