//! `doctor`: why etcd is down or at risk, and what cures it.

mod backups;
pub(crate) mod cure_check;
mod fix;
mod render;

pub(crate) use render::render_finding;

use crate::context::flags;
use crate::{
    colour::Tone,
    context::{CommandContext, block_on},
    output::{self, Format},
    report::{Exit, Failure},
    selection::selection,
};
use advice::{Selection, Verb};
use backups::Backups;
use data_dir::StoppedMember;
use doctor::{BackupFacts, Diagnosis, Examination, ExamineError, Finding, Invocation, Scope};
use fix::FixOutcome;
use hosts::{discover::LastSeen, quote, spec::ClusterSpec};

use std::{os::unix::ffi::OsStrExt, path::PathBuf, pin::pin, time::Duration};

/// How long a member may take to serve a request, unless `--command-timeout` is set.
const PATIENCE: Duration = Duration::from_secs(5);

/// The variables that conflict with the flags of a printed etcdctl command.
const ETCDCTL_VARIABLES: [&str; 6] = [
    "ETCDCTL_ENDPOINTS",
    "ETCDCTL_CACERT",
    "ETCDCTL_CERT",
    "ETCDCTL_KEY",
    "ETCDCTL_USER",
    "ETCDCTL_INSECURE_SKIP_TLS_VERIFY",
];

/// Find why etcd is down, and print the command that fixes it
///
/// Examines the etcd of this host, the --endpoints, a data directory, or the
/// hosts of a cluster file over SSH. Checks a repair or a recovery with its dry
/// run before printing it. Changes nothing without --fix. Members have
/// --command-timeout to respond. Without a fault, it exits with 0, or with 6 if
/// there is a warning or a check could not run.
///
/// Example:
///   lifeboat doctor prod.yaml
#[derive(Debug, Default, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::cluster()))]
pub(crate) struct DoctorArgs {
    /// Data directory or cluster file [default: the etcd of this host]
    #[arg(value_name = "DIR|CLUSTER.yaml")]
    target: Option<PathBuf>,

    /// Apply the safe fixes: compact, defragment, disarm NOSPACE, correct the files' owner
    #[arg(long)]
    fix: bool,

    /// Show the plan of --fix, without changing anything
    #[arg(long, short = 'n', requires = "fix")]
    dry_run: bool,

    /// Skip the confirmation prompt
    #[arg(long, short = 'y', requires = "fix")]
    yes: bool,

    /// Do not take a backup before the fixes
    #[arg(long, requires = "fix")]
    no_backup: bool,

    /// WAL directory of that data directory [default: DIR/member/wal]
    #[arg(long, value_name = "DIR", requires = "target")]
    wal_dir: Option<PathBuf>,

    /// Static lifeboat binary to run on the hosts of a cluster file [default: this binary]
    #[arg(long, value_name = "FILE", requires = "target")]
    agent: Option<PathBuf>,

    /// Answer a JSON request from stdin (internal)
    #[arg(long, hide = true, exclusive = true)]
    answer: bool,
}

/// The JSON result.
#[derive(serde::Serialize)]
struct Outcome {
    /// After the fixes, if any were applied.
    #[serde(flatten)]
    diagnosis: Diagnosis,
    #[serde(skip_serializing_if = "Option::is_none")]
    fix: Option<FixOutcome>,
}

/// One run of the command.
struct Doctor<'a> {
    args: &'a DoctorArgs,
    context: &'a CommandContext,
    scope: Scope,
    /// A broken config file must not stop a diagnosis.
    backups: Result<Option<Backups>, Failure>,
    invocation: Invocation,
}

impl DoctorArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        if self.answer {
            return answer();
        }
        let mut doctor = self.prepare(context, repeat_command(context))?;
        let outcome = block_on(doctor.run())?;
        if context.format == Format::Json {
            output::print_result(&output::to_json_line(&outcome))?;
        }
        if let Some(failure) = outcome.fix.and_then(|fix| fix.failure) {
            return Err(failure);
        }
        if outcome.diagnosis.needs_attention() {
            crate::warnings::record();
        }
        outcome.diagnosis.failure().map_or(Ok(()), |kind| {
            let summary = outcome.diagnosis.faults().next().map(|fault| fault.summary.clone());
            Err(Failure {
                exit: kind.into(),
                error: summary.unwrap_or_default().into(),
                help: None,
            })
        })
    }

    /// `command` repeats the examination.
    fn prepare<'a>(
        &'a self,
        context: &'a CommandContext,
        command: String,
    ) -> Result<Doctor<'a>, Failure> {
        let scope = self.choose_scope(context)?;
        let mut backups = Backups::find(context, &scope);
        let dir = self.target.as_ref().filter(|it| it.is_dir());
        let is_other_etcd = dir.is_some_and(|it| crate::other_etcd::is_other_etcd(context, it));
        if is_other_etcd {
            backups = Ok(None);
        }
        // What a flag names must exist, or a fix could change another cluster than the one meant.
        if context.has_selection_flag() {
            backups = Ok(backups?);
        }
        if let (Some(cluster), Ok(None)) = (context.clusters.flags().first(), &backups) {
            let message = format!("--cluster {cluster} needs a config file or a repository");
            return Err(Failure::new(
                Exit::Usage,
                message,
                "pass --config or --repo, or omit --cluster",
            ));
        }
        let found = backups.iter().flatten().next();
        let invocation = Invocation {
            command,
            last_seen: found
                .map(|config| LastSeen::read(config.cluster.as_str()))
                .unwrap_or_default(),
            has_searched_host: false,
            run_name: match &scope {
                Scope::Hosts { spec, .. } => Some(spec.cluster.to_string()),
                _ => found.map(|backups| backups.cluster.to_string()),
            },
            program: std::env::current_exe().ok(),
            selection: select_for_cures(context, found, &scope),
            has_repository: found.is_some(),
            is_other_etcd,
            configured: found
                .and_then(Backups::settings)
                .map(|it| (it.endpoints.clone(), it.local_data_dir().map(Into::into))),
            etcdctl_variables: ETCDCTL_VARIABLES
                .into_iter()
                .filter(|name| context.variables.is_defined(name))
                .collect(),
            patience: context.connection.given_command_timeout()?.unwrap_or(PATIENCE),
        };
        let mut doctor = Doctor { args: self, context, scope, backups, invocation };
        if context.clusters.has_flag() && matches!(doctor.scope, Scope::ThisHost { .. }) {
            doctor.use_configured_endpoints(true)?;
        }
        doctor.use_configured_login();
        Ok(doctor)
    }

    fn choose_scope(&self, context: &CommandContext) -> Result<Scope, Failure> {
        let connection = &context.connection;
        if let Some(file) = self.target.as_ref().filter(|target| !target.is_dir()) {
            if !file.try_exists().unwrap_or(true) {
                let help = "specify a cluster file or a data directory, or pass addresses with --endpoints";
                return Err(Failure::new(
                    Exit::Usage,
                    format!("{} not found", file.display()),
                    help,
                ));
            }
            let program = self.agent.clone().map_or_else(std::env::current_exe, Ok)?;
            let spec = ClusterSpec::load(file)?.into();
            return Ok(Scope::Hosts { spec, file: file.clone(), program });
        }
        let options = connection.connect_options()?;
        let directory = self.target.clone().map(|data_dir| (data_dir, self.wal_dir.clone()));
        Ok(if connection.names_endpoints() {
            Scope::Endpoints { options, endpoints: connection.endpoints()?, directory }
        } else if directory.is_some() {
            Scope::Endpoints { options, endpoints: Vec::new(), directory }
        } else {
            // Variables are often set in the shell of an etcd host, and must not hide the host.
            let endpoints = if connection.has_endpoint_variable() {
                connection.endpoints()?
            } else {
                Vec::new()
            };
            Scope::ThisHost { options, endpoints }
        })
    }
}

/// What the cures select. A cluster file has its own repository and name.
fn select_for_cures(
    context: &CommandContext,
    backups: Option<&Backups>,
    scope: &Scope,
) -> Selection {
    let has_file = matches!(scope, Scope::Hosts { .. });
    let renamed = context.clusters.flags().iter().filter(|_| has_file);
    let own = backups.map(Backups::selection).unwrap_or_default().or(&selection());
    // Each cure that needs a connection has that of its own member.
    let connection = ["endpoints", "cacert", "cert", "key", "wal-dir"].into_iter();
    connection.fold(own, |own, flag| own.with(flag, None::<&str>)).with("backup-cluster", renamed)
}

/// Prints doctor's cure for this host, after `recover` has refused. The refusal keeps its
/// own hint if doctor finds no fault.
pub(crate) fn refer_to_cure(
    failure: Failure,
    other_hint: Option<&str>,
    context: &CommandContext,
) -> Failure {
    info_line!("looking for a cure that works on this host");
    let Some(diagnosis) = diagnose(context, None) else { return failure };
    let Some(fault) = diagnosis.faults().next() else { return failure };
    print_cure(failure, other_hint, &diagnosis, fault)
}

/// Doctor's diagnosis for another command: of this host, or else only of a member's files.
pub(crate) fn diagnose(
    context: &CommandContext,

    files: Option<&StoppedMember>,
) -> Option<Diagnosis> {
    let args = DoctorArgs {
        target: files.map(|files| files.data_dir.clone()),
        wal_dir: files.and_then(|files| files.wal_dir.clone()),

        ..DoctorArgs::default()
    };
    let command = Verb::Doctor.with(args.target.iter().map(|dir| dir.as_os_str().as_bytes()));
    let mut doctor = args.prepare(context, selection().render(&command)).ok()?;
    let (_, diagnosis) = block_on(doctor.examine_cluster()).ok()?;
    Some(diagnosis)
}

/// Prints the fault with its cure, and makes that the hint of another command's refusal. The
/// refusal's own hint could contradict the cure, so only `other_hint` follows it.
pub(crate) fn print_cure(
    failure: Failure,
    other_hint: Option<&str>,
    diagnosis: &Diagnosis,
    fault: &Finding,
) -> Failure {
    stderr_line!("\n{}{}", render_finding(fault), render::render_ruled_out(diagnosis));
    let help = "follow the steps above; `lifeboat doctor` prints them with all other findings";
    let help = Vec::from_iter([help].into_iter().chain(other_hint)).join("\nhelp: ");
    Failure { help: Some(help), ..failure }
}

impl Doctor<'_> {
    /// Examines the scope, or else the configured endpoints if this host shows no etcd.
    async fn examine_cluster(&mut self) -> Result<(Examination, Diagnosis), Failure> {
        Ok(match self.examine().await {
            Err(ExamineError::NoEtcd | ExamineError::OtherDatastore { .. })
                if self.use_configured_endpoints(false)? =>
            {
                self.invocation.has_searched_host = true;
                self.examine().await?
            }
            examined => examined?,
        })
    }

    async fn run(&mut self) -> Result<Outcome, Failure> {
        let (examination, diagnosis) = self.examine_cluster().await?;
        let fix = async {
            self.print_diagnosis(&diagnosis)?;
            let fix =
                if self.args.fix { Some(self.fix(&examination, &diagnosis).await) } else { None };
            Ok::<_, Failure>(fix)
        };
        let fix = fix.await;
        examination.close().await;
        let fix = fix?;
        if !fix.as_ref().is_some_and(|fix| fix.applied) {
            return Ok(Outcome { diagnosis, fix });
        }
        let (examination, diagnosis) = self.examine().await?;
        examination.close().await;
        self.print("\n")?;
        self.print_diagnosis(&diagnosis)?;
        Ok(Outcome { diagnosis, fix })
    }

    /// Logs in as the config file's user, unless one was passed. If its password is unreadable, the
    /// diagnosis asks for a user.
    fn use_configured_login(&mut self) {
        let cluster = self.backups.iter().flatten().find_map(Backups::settings);
        if let Scope::ThisHost { options, .. } | Scope::Endpoints { options, .. } = &mut self.scope
            && options.credentials.is_none()
            && let Some(Ok((configured, _))) = cluster.map(settings::connect_options)
        {
            options.credentials = configured.credentials;
        }
    }

    /// Examines the cluster of the config file, if there is one. `with_host` includes this host, if
    /// it has a member.
    fn use_configured_endpoints(&mut self, with_host: bool) -> Result<bool, Failure> {
        let Some(cluster) = self.backups.iter().flatten().find_map(Backups::settings) else {
            return Ok(false);
        };
        let (connector, endpoints) = self.context.connect_as_configured(cluster)?;
        let options = connector.options().clone();
        // An application that embeds etcd is not found while it is stopped, but its data is.
        let has_container = self.invocation.last_seen.container.is_some();
        let data_dir = cluster.local_data_dir().filter(|dir| dir.join("member/wal").exists());
        let directory = data_dir.filter(|_| !has_container).map(|dir| (dir.to_owned(), None));
        self.scope = match with_host {
            true => Scope::ThisHost { options, endpoints },
            false => Scope::Endpoints { options, endpoints, directory },
        };
        Ok(true)
    }

    async fn examine(&self) -> Result<(Examination, Diagnosis), ExamineError> {
        let once = std::sync::Once::new();
        let on_waiting = |endpoint: &str| once.call_once(|| info_line!("waiting for {endpoint}"));
        let status = async {
            let backups = match &self.backups {
                Ok(Some(backups)) => backups,
                Ok(None) => return Ok(None),
                Err(failure) => return Err(failure.describe()),
            };
            let read = tokio::time::timeout(self.invocation.patience, backups.read_status()).await;
            let report = read.map_err(|_| "the repository did not respond in time")?;
            let report = report.map_err(|failure| failure.describe())?;
            Ok(Some(BackupFacts { report, is_configured: backups.is_configured() }))
        };
        let examine = async {
            let mut run = pin!(Examination::run(&self.scope, &self.invocation, &on_waiting));
            match tokio::time::timeout(self.invocation.patience * 3, &mut run).await {
                Ok(examination) => examination,
                Err(_) => {
                    info_line!("still examining; a large database takes minutes to verify");
                    run.await
                }
            }
        };
        let (examination, status) = tokio::join!(examine, status);
        let mut examination = examination?;
        let diagnosis = examination.diagnose(status, &|line| info_line!("{line}")).await;
        Ok((examination, diagnosis))
    }

    fn print_diagnosis(&self, diagnosis: &Diagnosis) -> Result<(), Failure> {
        if self.context.format == Format::Json {
            return Ok(());
        }
        let tone = match diagnosis.faults().next() {
            Some(_) => Tone::Bad,
            None if diagnosis.needs_attention() || !diagnosis.complete => Tone::Attention,
            None => Tone::Good,
        };
        let details = render::render_details(diagnosis, &self.invocation.command);
        output::print_verdict(tone, &render::render_verdict(diagnosis), &details)
    }

    /// Prints text, unless the result is JSON.
    fn print(&self, text: &str) -> Result<(), Failure> {
        if self.context.format == Format::Json { Ok(()) } else { output::print_result(text) }
    }
}

fn answer() -> Result<(), Failure> {
    let input = std::io::read_to_string(std::io::stdin())?;
    let answer = block_on(async {
        doctor::answer_request(&input).await.map_err(|error| {
            let help = "this is an internal flag; all hosts need the same lifeboat version";
            Failure::new(Exit::Usage, format!("invalid request: {error}"), help)
        })
    })?;
    output::print_result(&answer)
}

/// This command line, without passwords and without the flags that only concern this run.
fn repeat_command(context: &CommandContext) -> String {
    let mut words = vec!["lifeboat".to_owned()];
    let mut arguments =
        context.arguments.iter().skip(1).map(|word| word.to_string_lossy().into_owned());
    while let Some(word) = arguments.next() {
        let (flag, value) =
            word.split_once('=').map_or((&*word, None), |(flag, it)| (flag, Some(it)));
        let mut value =
            || value.map(str::to_owned).or_else(|| arguments.next()).unwrap_or_default();
        match flag {
            "--fix" | "--yes" | "-y" | "--no-backup" | "--dry-run" | "-n" | "--json" | "-q"
            | "--quiet" => {}
            "--password" | "-w" | "--write-out" => drop(value()),
            "--user" => {
                words.push(format!("--user {}", quote(value().split(':').next().unwrap_or(""))));
            }
            _ if word.starts_with("-w") => {}
            _ => words.push(quote(&word)),
        }
    }
    words.join(" ")
}
