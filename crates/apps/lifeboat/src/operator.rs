//! `operator`: backups and restores as objects of Kubernetes.

use crate::{
    context::{CommandContext, Variables, block_on},
    interrupt::Interrupt,
    output,
    report::{Exit, Failure},
    volume::write_termination_message,
};
use clap::builder::NonEmptyStringValueParser;
use operator::{
    context::OperatorSettings,
    error::OperatorError,
    failure::ConditionReason,
    limits::ObjectLimits,
    run::{run_operator, stop_signals},
};
use settings::{LogFormat, LogSettings};
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

/// Run the Kubernetes operator
///
/// Reconciles Lifeboat's stores, backups, schedules and restores.
/// Uses the pod's ServiceAccount, or KUBECONFIG outside a pod.
///
/// Example:
///   lifeboat operator --namespace kube-system
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct OperatorArgs {
    /// Namespaces to watch; comma-separated or repeated [default: the operator's own]
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = parse_kubernetes_name)]
    namespace: Vec<String>,

    /// Watch all namespaces
    #[arg(long, conflicts_with = "namespace")]
    all_namespaces: bool,

    /// Reconcile only the objects with these labels, such as shard=a or '!shard'
    #[arg(long, value_name = "LABELS", value_parser = NonEmptyStringValueParser::new())]
    selector: Option<String>,

    /// Name of the Lease for leader election
    #[arg(long, value_name = "NAME", default_value = "lifeboat-operator", value_parser = NonEmptyStringValueParser::new())]
    lease: String,

    /// Namespace of the Lease [default: the operator's own]
    #[arg(long, value_name = "NAME", value_parser = parse_kubernetes_name)]
    lease_namespace: Option<String>,

    /// Disable leader election; safe only if no other operator watches the same namespaces
    #[arg(long, conflicts_with_all = ["lease", "lease_namespace"])]
    no_leader_election: bool,

    /// Also reconcile CoreOS etcd-operator EtcdBackups; stop that operator first
    ///
    /// Requires the CRD from `lifeboat crds --coreos-compat`. These backups are plain snapshot
    /// files.
    #[arg(long)]
    coreos_compat: bool,

    /// Never use the operator's cloud identity, region or endpoint, even in its own namespace
    #[arg(long)]
    no_ambient_credentials: bool,

    /// Allow file:// BackupStores under this directory
    #[arg(long, value_name = "DIR")]
    file_stores: Vec<PathBuf>,

    /// Maximum number of concurrent backups
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..))]
    parallel_backups: u16,

    /// Image for the pods that the operator starts [env: LIFEBOAT_IMAGE]
    #[arg(long, value_name = "IMAGE", value_parser = NonEmptyStringValueParser::new())]
    image: Option<String>,

    /// Temporary directory [default: $TMPDIR] [env: LIFEBOAT_SPOOL_DIR]
    #[arg(long, visible_alias = "spool-dir", value_name = "DIR")]
    spool: Option<PathBuf>,

    /// Address for health checks and metrics, or `none`
    #[arg(long, value_name = "HOST:PORT", default_value = "0.0.0.0:8080")]
    listen: String,

    /// Time for running work to finish at shutdown
    #[arg(long, value_name = "SECONDS", default_value_t = 20)]
    stop_grace: u64,

    /// Log format
    #[arg(long, value_name = "FORMAT", default_value = "json", value_parser = ["text", "json"])]
    log_format: String,

    /// error, warn, info, debug, trace, or COMPONENT=LEVEL
    #[arg(long, value_name = "LEVEL", default_value = "info", value_parser = NonEmptyStringValueParser::new())]
    log_level: String,
}

impl OperatorArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let listen = self.listen_address()?;
        let format = if self.log_format == "json" { LogFormat::Json } else { LogFormat::Text };
        start_logging(format, &self.log_level)?;
        let runtime = jobs::limits::prepare_runtime()?;
        let ended = runtime.block_on(self.run_operator(&context.variables, listen));
        runtime.shutdown_background();
        ended
    }

    async fn run_operator(
        self,
        variables: &Variables,
        listen: Option<SocketAddr>,
    ) -> Result<(), Failure> {
        let signals = stop_signals().map_err(to_failure)?;
        let (client, own) = operator::create_client().await.map_err(to_failure)?;
        let namespaces = match (self.all_namespaces, self.namespace.is_empty()) {
            (true, _) => Vec::new(),
            (false, true) => vec![own.clone()],
            (false, false) => self.namespace,
        };
        let settings = OperatorSettings {
            namespaces,
            selector: self.selector.unwrap_or_default(),
            home: own.clone(),
            lease_namespace: self.lease_namespace.unwrap_or(own),
            lease_name: (!self.no_leader_election).then_some(self.lease),
            identity: operator::process_identity(),
            image: self.image.or_else(|| variables.text("LIFEBOAT_IMAGE")),
            image_pull_secrets: variables
                .text("LIFEBOAT_IMAGE_PULL_SECRETS")
                .unwrap_or_default()
                .split([',', ' '])
                .filter(|name| !name.is_empty())
                .map(str::to_owned)
                .collect(),
            spool: self.spool.unwrap_or_else(|| settings::spool_folder(None)),
            parallel_backups: self.parallel_backups.into(),
            listen,
            stop_grace: Duration::from_secs(self.stop_grace),
            limits: ObjectLimits {
                no_ambient_credentials: self.no_ambient_credentials,
                file_stores: self.file_stores,
            },
            coreos_compat: self.coreos_compat,
        };
        run_operator(client, settings, signals).await.map_err(to_failure)
    }

    fn listen_address(&self) -> Result<Option<SocketAddr>, Failure> {
        match self.listen.as_str() {
            "none" => Ok(None),
            text => text.parse().map(Some).map_err(|_| {
                usage_failure(
                    format!("--listen {text:?} is not a valid address"),
                    "use HOST:PORT, such as 0.0.0.0:8080",
                )
            }),
        }
    }
}

/// Run the backup of an EtcdBackup Job (internal)
#[derive(Debug, clap::Args)]
pub(crate) struct BackupJobArgs {
    /// The operator's request, as JSON
    order: String,
}

impl BackupJobArgs {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let made = block_on(async {
            let mut signals = stop_signals().map_err(to_failure)?;
            let interrupted = async move {
                let _ = signals.recv().await;
            };
            operator::backup::job::run_in_pod(&self.order, interrupted)
                .await
                .map_err(|error| to_failure(OperatorError::Kubernetes(error)))
        });
        output::print_result(&format!("{}\n", made?))
    }
}

/// Capture the history of an EtcdBackupSchedule in its Deployment (internal)
#[derive(Debug, clap::Args)]
pub(crate) struct CaptureJobArgs {
    /// The operator's request, as JSON
    request: String,

    /// Address for the readiness probe and the operator's status requests
    #[arg(long, value_name = "HOST:PORT")]
    listen: SocketAddr,
}

impl CaptureJobArgs {
    pub(crate) fn run(self) -> Result<(), Failure> {
        start_logging(LogFormat::Json, "info")?;
        block_on(async {
            let mut signals = stop_signals().map_err(to_failure)?;
            let stop = async move { _ = signals.recv().await };
            operator::schedule::run_capture_in_pod(&self.request, self.listen, stop)
                .await
                .map_err(|error| to_failure(OperatorError::Kubernetes(error)))
        })
    }
}

/// Run the drill or verification of an EtcdBackupSchedule Job (internal)
#[derive(Debug, clap::Args)]
pub(crate) struct CheckJobArgs {
    /// The operator's request, as JSON
    #[arg(required_unless_present = "install")]
    request: Option<String>,

    /// Only copy this program to DIR, for a container of another image
    #[arg(long, value_name = "DIR", conflicts_with = "request")]
    install: Option<PathBuf>,
}

impl CheckJobArgs {
    pub(crate) fn run(self) -> Result<(), Failure> {
        if let Some(directory) = &self.install {
            return operator::checks::install_program(directory).map_err(|error| {
                let message = format!("cannot copy lifeboat to {}", directory.display());
                Failure::caused(Exit::Failed, message, &error, "check the volume's free space")
            });
        }
        let log = |line: &str| stderr_line!("{line}");
        let interrupt = Interrupt::watch()?;
        let request = self.request.unwrap_or_default();

        let ended =
            runtime::block_on(operator::checks::run_in_pod(&request, log, interrupt.wait()));
        let result = ended.map_err(|error| to_failure(OperatorError::Kubernetes(error)))?;
        let result = result.ok_or_else(Failure::interrupted)?;
        let line = serde_json::to_string(&result).expect("plain data") + "\n";
        write_termination_message(Path::new(operator::backup::job::TERMINATION_LOG), &line);
        output::print_result(&line)?;
        match result.passed {
            true => Ok(()),
            false => Err(Failure { exit: Exit::Failed, error: result.message.into(), help: None }),
        }
    }
}

/// Checks a name by the rules of Kubernetes. An empty one, as an unset variable leaves it, is refused.
fn parse_kubernetes_name(name: &str) -> Result<String, &'static str> {
    let is_inner = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
    let is_label = (1..=63).contains(&name.len())
        && name.bytes().all(is_inner)
        && !name.starts_with('-')
        && !name.ends_with('-');
    match is_label {
        true => Ok(name.to_owned()),
        false => Err(
            "a name must be 1 to 63 characters (a-z, 0-9 and -) and must not start or end with -",
        ),
    }
}

fn start_logging(format: LogFormat, level: &str) -> Result<(), Failure> {
    daemon::start_logging(&LogSettings { format, level: log_filter(level) })
        .map_err(|error| usage_failure(error.to_string(), "pass a valid --log-level, such as info"))
}

/// The log filter for a level. It silences the libraries of the Kubernetes client where the operator reports the same
/// failure itself, with what to do about it.
fn log_filter(level: &str) -> String {
    match level {
        "error" | "warn" | "info" => format!("{level},kube_runtime=error,kube_client=off"),
        _ => level.to_owned(),
    }
}

fn usage_failure(message: String, help: &str) -> Failure {
    Failure::new(Exit::Usage, message, help)
}

pub(crate) fn to_failure(error: OperatorError) -> Failure {
    let exit = match &error {
        OperatorError::Kubernetes(failure) if failure.reason == ConditionReason::Kubernetes => {
            Exit::Unreachable
        }
        OperatorError::Kubernetes(failure) if failure.reason == ConditionReason::Stopped => {
            Exit::Interrupted
        }
        _ => Exit::Failed,
    };
    let help = error.remedy();
    let cause = std::error::Error::source(&error).map(etcd_live::one_line);
    let message = match cause {
        Some(cause) => format!("{error}\ncaused by: {cause}"),
        None => error.to_string(),
    };
    Failure { exit, error: message.into(), help: (!help.is_empty()).then_some(help) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_or_odd_namespace_is_refused_and_never_means_all_of_them() {
        for name in ["prod", "a", "team-1", &"x".repeat(63)] {
            assert_eq!(parse_kubernetes_name(name).as_deref(), Ok(name));
        }
        for name in ["", "Prod_X", "-a", "a-", "a.b", &"x".repeat(64)] {
            assert!(parse_kubernetes_name(name).is_err(), "{name:?}");
        }
    }
}
