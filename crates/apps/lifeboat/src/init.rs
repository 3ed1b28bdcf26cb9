//! `init`: the whole setup on an etcd host.

mod import;
mod writer_key;

use crate::{
    backups::PolicyArgs,
    confirm::confirm,
    context::{CommandContext, Config, block_on, flags, report_waiting},
    interrupt::Interrupt,
    output::{self, Format},
    report::{Exit, Failure},
};
use advice::FailureKind;
use codec::{Recipients, TagKeys};
use import::ImportSummary;
use repository::ClusterName;
use settings::Settings;
use setup::{Change, FirstDrill, KEY_FILE, PolicyRequest, SHEET_FILE, SetupPlan, SetupRequest};
use status::{StatusOptions, StatusSource, format_recovery_time, read_status};
use std::{
    fs::File,
    io,
    os::{
        fd::{AsFd, BorrowedFd},
        unix::fs::MetadataExt,
    },
    path::{Path, PathBuf},
};

/// Set up encrypted backups and history on an etcd host
///
/// Finds etcd, writes /etc/lifeboat/lifeboat.yaml and a key, and starts the
/// service. Succeeds once the service has taken and verified a backup, then
/// writes a recovery sheet and tests a restore. Running it again changes nothing.
/// On the cluster's other hosts, pass the same repository and key; they take the
/// first host's schedule and retention. Exits with 6 if the setup is done, but the
/// cluster is not protected or another warning needs attention.
///
/// By default, the latest 8, 7 daily, 4 weekly and 6 monthly backups are kept,
/// and 7 days of history. --time-zone also applies to the schedule.
///
/// Example:
///   lifeboat init --repo s3://backups/etcd --schedule @hourly \
///       --keep-within 15d --import /var/lib/etcd_backup
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(mut_arg("keep_history", |arg| arg.help("Keep every revision of history for SPAN [default: 7d]")))]
#[command(args(selection_flags()))]
pub(crate) struct InitArgs {
    /// Encrypt to this public key (age1…) and keep no private key on the host; repeatable
    ///
    /// Scheduled verification then checks the stored checksums, but cannot decrypt the backups.
    #[arg(long = "recipient", value_name = "AGE")]
    recipients: Vec<String>,

    /// Authenticate backups with this writer key, and encrypt them to the public key that it names
    ///
    /// As with --recipient, the host keeps no private key.
    #[arg(long, value_name = "FILE", conflicts_with = "identity")]
    writer_key: Option<PathBuf>,

    /// Print the cluster's writer key, derived from --identity or this host's key, and exit
    #[arg(long, conflicts_with_all = ["writer_key", "recipients", "import"])]
    print_writer_key: bool,

    /// When to back up, as a cron expression [default: '0 */6 * * *']
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,

    /// Import the snapshot files in and below this directory, encrypted
    ///
    /// Damaged files, other clusters' snapshots and files that are already imported are skipped.
    /// The originals are not changed.
    #[arg(long, value_name = "DIR")]
    import: Option<PathBuf>,

    /// Write the config file and the key, but do not install the service
    #[arg(long)]
    no_service: bool,

    /// Show the plan and the new config file, without changing anything
    #[arg(long, short = 'n')]
    dry_run: bool,

    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    yes: bool,

    #[command(flatten)]
    retention: PolicyArgs,
}

fn selection_flags() -> [clap::Arg; 3] {
    let repo = flags::repo()
        .value_name("DIR|URL")
        .help("Repository: a directory or a URL [env: LIFEBOAT_REPO]");
    let cluster = flags::cluster()
        .help("Cluster name in the repository [default: detected] [env: LIFEBOAT_CLUSTER]");
    let [identity, ..] = flags::keys();
    let help = "Use this private key (age) instead of creating one [env: LIFEBOAT_IDENTITY]";
    [
        flags::with_details(
            repo,
            "Store credentials from the environment or from ~/.aws are passed on to the service. sudo \
             drops them, so export them in a root shell (`sudo -s`).",
        ),
        flags::with_details(
            cluster,
            "The default is the name of this cluster's existing backups, or else `kubernetes`, `etcd` \
             or the distribution's name.",
        ),
        identity
            .action(clap::ArgAction::Set)
            .help(help)
            .long_help(clap::builder::Resettable::Reset),
    ]
}

#[derive(serde::Serialize)]
struct InitJson<'a> {
    cluster: &'a ClusterName,
    dry_run: bool,
    changes: Vec<String>,
    warnings: Vec<String>,
    notes: Vec<String>,
    config: &'a str,
    recovery_sheet: &'a str,
    /// What the first drill has measured, if it passed.
    recovery_seconds: Option<f64>,
    #[serde(flatten)]
    import: Option<&'a ImportSummary>,
}

impl InitArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        if self.print_writer_key {
            return writer_key::print(context);
        }
        let request = self.to_request(context)?;
        let mut plan = block_on(async { Ok(SetupPlan::new(&request).await?) })?;
        let recovery = crate::recover::RecoveryCheck::run(&Settings::parse(&plan.config)?)?;
        plan.warnings.extend(recovery.warnings().map(setup::SetupWarning::Unrecoverable));
        let mut imported = None;
        let mut drill = None;
        if !self.dry_run {
            if !self.yes || !crate::quiet::is_quiet() {
                stderr_line!("{}", self.describe_plan(&request, &plan));
            }
            let interrupt = self.confirm(&plan)?;
            // The service needs Docker's root to find a container without a published port.
            recovery.store_containers();
            imported = self.apply(&plan, &interrupt)?;
            recovery.store();
            if block_on(async { Ok(plan.require_authentication().await?) })? {
                warning!("{KEY_FILE} now requires authentication; replace your copies of it");
            }
            if plan.save_sheet()? {
                warning!("the recovery sheet has changed; replace your copies of it");
            }
            if plan.has_first_drill() {
                drill = Some(run_first_drill(&plan));
            }
            if !self.no_service {
                report_protection(&plan.cluster)?;
            }
        }
        let (warnings, notes): (Vec<_>, Vec<_>) =
            plan.warnings.iter().partition(|warning| warning.needs_attention());
        output::print_result(&match context.format {
            Format::Json => output::to_json_line(&InitJson {
                cluster: &plan.cluster,
                dry_run: self.dry_run,
                changes: list_steps(&plan).into_iter().map(|(step, _)| step).collect(),
                warnings: warnings.iter().map(ToString::to_string).collect(),
                notes: notes.iter().map(ToString::to_string).collect(),
                config: &plan.config,
                recovery_sheet: &plan.sheet,
                recovery_seconds: match drill {
                    Some(FirstDrill::Passed(seconds)) => Some(seconds),
                    _ => None,
                },
                import: imported.as_ref(),
            }),
            _ if self.dry_run => self.describe_plan(&request, &plan),
            _ if is_saving_sheet() => format!("{}\n", plan.sheet),
            _ => format!("The recovery sheet is in {SHEET_FILE}. Keep a copy off this host.\n"),
        })?;
        // Last, so that they do not scroll away.
        print_warnings(&plan);
        if let Some(FirstDrill::Damaged(failure)) = drill {
            let message =
                format!("the service is running, but the first drill failed: {}", failure.message);
            let help = failure.help.unwrap_or_else(|| {
                "check the store and this host's disk, and run `lifeboat verify`".to_owned()
            });
            return Err(Failure::new(Exit::from(FailureKind::Damaged), message, help));
        }
        imported.map_or(Ok(()), ImportSummary::finish)
    }

    fn to_request(&self, context: &CommandContext) -> Result<SetupRequest, Failure> {
        let mut recipients = Recipients::none();
        for key in &self.recipients {
            recipients.add(key)?;
        }
        let variables = ["LIFEBOAT_ENDPOINTS", "ETCDCTL_ENDPOINTS"];
        let has_endpoints = context.connection.names_endpoints()
            || variables.iter().any(|name| context.variables.get(name).is_some());

        let writer_keys = self.writer_key.as_deref().map(TagKeys::read_file).transpose()?;
        Ok(SetupRequest {
            repository: context.repos.first().cloned(),
            cluster: context.named_cluster()?,
            recipients,
            identity: context.keys.files.first().cloned().filter(|_| writer_keys.is_none()),
            writer_keys,
            endpoints: if has_endpoints { context.connection.endpoints()? } else { Vec::new() },
            connection: context.connection.connect_options()?,
            policy: PolicyRequest {
                schedule: self.schedule.clone(),
                retention: self.retention.clone().over(None),
            },
            import: self.import.clone(),
            with_service: !self.no_service,
        })
    }

    /// Asks if there is anything to do. Signals are watched from then on.
    fn confirm(&self, plan: &SetupPlan) -> Result<Interrupt, Failure> {
        if !self.yes && !list_steps(plan).is_empty() {
            print_warnings(plan);
            confirm()?;
        }
        Ok(Interrupt::watch()?)
    }

    fn apply(
        &self,
        plan: &SetupPlan,
        interrupt: &Interrupt,
    ) -> Result<Option<ImportSummary>, Failure> {
        if list_steps(plan).is_empty() {
            return Ok(None);
        }
        let mut imported = None;
        let import = Box::pin(async {
            if let Some(files) = &plan.import {
                imported = Some(ImportSummary::run(files, interrupt).await);
            }
            if !self.no_service && !plan.changes.is_empty() && !interrupt.is_requested() {
                info_line!("waiting for the service to take and verify a backup");
            }
        });
        let applied =
            block_on(async { Ok(plan.apply(import, &|| interrupt.is_requested()).await?) });
        if let Err(failure) = applied {
            let creates_key = plan.changes.iter().any(|step| matches!(step, Change::CreateKey(_)));
            if creates_key && Path::new(KEY_FILE).exists() {
                info_line!("note: the setup was undone; {KEY_FILE} remains for the next attempt");
            } else if !matches!(plan.changes[..], [] | [Change::StartService]) {
                info_line!("note: the setup was undone");
            }
            return Err(failure);
        }
        if self.no_service && !plan.changes.is_empty() {
            stderr_line!("note: there are no backups until you run `lifeboat serve`\n");
        }
        Ok(imported)
    }

    fn describe_plan(&self, request: &SetupRequest, plan: &SetupPlan) -> String {
        let mut text = format!("Found {}.\n", plan.found);
        if list_steps(plan).is_empty() {
            return text + "The settings and the service are in place: nothing to change.\n";
        }
        text += "\nPlan:\n";
        for (step, writes_config) in list_steps(plan) {
            text += &format!("  - {step}\n");
            if writes_config && self.dry_run {
                let settings =
                    plan.config.lines().filter(|line| !line.trim_start().starts_with('#'));
                text.extend(settings.map(|line| format!("      {line}\n")));
            } else if writes_config {
                text += &format!(
                    "      cluster {}, repository {} (--dry-run shows all settings)\n",
                    plan.cluster,
                    request.repository.as_deref().unwrap_or_default()
                );
                text += &format!("      {}\n", plan.policy);
            }
        }
        text
    }
}

/// The steps in their order, each with whether it writes the config file.
fn list_steps(plan: &SetupPlan) -> Vec<(String, bool)> {
    let describe = |change: &Change| (change.to_string(), change.writes_config());
    let mut steps: Vec<_> = plan.changes.iter().map(describe).collect();
    if let Some(import) = &plan.import {
        let start = plan.changes.iter().position(|change| matches!(change, Change::StartService));
        steps.insert(start.unwrap_or(steps.len()), (import.to_string(), false));
    }
    steps
}

fn run_first_drill(plan: &SetupPlan) -> FirstDrill {
    info_line!("testing a restore on a scratch etcd");
    let drill = plan.run_first_drill();
    match &drill {
        FirstDrill::Passed(seconds) => info_line!(
            "the drill passed; recovery time of one member: {}; the service repeats it each week",
            format_recovery_time(*seconds)
        ),
        FirstDrill::Skipped(reason) => {
            info_line!("note: no drill: {}", output::escape_to_one_line(reason));
        }
        FirstDrill::Failed(reason) => {
            warning!("the first drill failed: {}", output::escape_to_one_line(reason));
        }
        FirstDrill::Damaged(_) => {}
    }
    drill
}

/// A working service is not enough: the repository may have problems from before the setup.
fn report_protection(cluster: &ClusterName) -> Result<(), Failure> {
    let config = Config::reread_default();
    let settings = config.default_settings()?;
    let sources = (settings.repositories.iter())
        .map(|repository| StatusSource::configured(settings, repository, report_waiting()));
    let options = StatusOptions { clusters: vec![cluster.clone()], stale_after: None };
    let report = block_on(async { Ok(read_status(sources.collect(), &options).await) })?;
    if report.protected {
        info_line!("{cluster} is protected; check it at any time with `lifeboat status`\n");
    } else {
        warning!(
            "the service is running, but {cluster} is NOT PROTECTED; run `lifeboat status` \
             for the cause and the remedy\n"
        );
    }
    Ok(())
}

/// Whether stdout is a file of its own, as in `lifeboat init >sheet`.
fn is_saving_sheet() -> bool {
    let identify = |stream: BorrowedFd<'_>| {
        let metadata = File::from(stream.try_clone_to_owned().ok()?).metadata().ok()?;
        metadata.is_file().then(|| (metadata.dev(), metadata.ino()))
    };
    let (stdout, stderr) = (io::stdout(), io::stderr());
    identify(stdout.as_fd()).is_some_and(|file| Some(file) != identify(stderr.as_fd()))
}

fn print_warnings(plan: &SetupPlan) {
    for warning in &plan.warnings {
        match warning.needs_attention() {
            true => warning!("{warning}"),
            false => stderr_line!("note: {warning}"),
        }
    }
}
