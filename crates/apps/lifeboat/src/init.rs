//! `init`: the whole setup on an etcd host.

mod import;
mod uninstall;
mod writer_key;

use crate::{
    backups::PolicyArgs,
    confirm::confirm,
    context::{CommandContext, Config, block_on, flags, report_waiting},
    interrupt::Interrupt,
    loss::on_loss,
    loss::print_accepted,
    output::{self, Format},
    report::{Exit, Failure},
};
use advice::FailureKind;
use codec::{Recipients, TagKeys};
use import::ImportSummary;
use repository::ClusterName;
use settings::Settings;
use setup::{
    Change, FirstDrill, KEY_FILE, PolicyRequest, SHEET_FILE, SetupPlan, SetupRequest, SetupWarning,
    SheetState,
};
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
/// writes a recovery sheet and tests a restore. Run it again to change the settings
/// that its flags name. On the cluster's other hosts, pass the same repositories
/// and key; they take the first host's schedule and retention. Exits with 6 if the
/// setup is done, but the cluster is not protected or a warning needs attention.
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
    /// File with a bucket's keys as NAME=VALUE; one for each bucket, in their order
    ///
    /// The names are those of the store's variables, such as AWS_ACCESS_KEY_ID and
    /// AWS_SECRET_ACCESS_KEY. The keys are copied to /etc/lifeboat.
    #[arg(long = "credentials-file", value_name = "FILE", help_heading = "Repository")]
    credential_files: Vec<PathBuf>,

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

    /// Delete no backups from this host, because an admin host does
    #[arg(long)]
    no_prune: bool,

    /// Apply the retention from this host again
    #[arg(long, conflicts_with = "no_prune")]
    prune: bool,

    /// Import the snapshot files in and below this directory, encrypted
    ///
    /// Damaged files, other clusters' snapshots and files that are already imported are skipped.
    /// The originals are not changed.
    #[arg(long, value_name = "DIR")]
    import: Option<PathBuf>,

    /// Write the config file and the key, but do not install the service
    #[arg(long)]
    no_service: bool,

    /// Remove the service and its settings; keep the backups, the key and the sheet
    #[arg(long, conflicts_with_all = [
        "repo", "cluster", "identity", "credential_files", "recipients", "writer_key",
        "print_writer_key", "schedule", "no_prune", "prune", "import", "no_service",
    ])]
    uninstall: bool,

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
        .action(clap::ArgAction::Append)
        .help("Repository: a directory or a URL; repeat it for a second site [env: LIFEBOAT_REPO]");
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
    /// Whether the run has changed anything, or would.
    changed: bool,
    changes: Vec<&'a str>,
    /// The lines that are removed from existing files and added to them.
    changed_lines: Vec<&'a String>,
    /// The verdict of `status`, if the service was set up.
    protected: Option<bool>,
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
        if self.uninstall {
            return uninstall::run(context, self.dry_run, self.yes);
        }
        let request = self.to_request(context)?;
        let mut plan = block_on(async { Ok(SetupPlan::new(&request).await?) })?;
        plan.losses.iter().for_each(print_accepted);
        let recovery = crate::recover::RecoveryCheck::run(&Settings::parse(&plan.config)?)?;
        plan.warnings.extend(recovery.warnings().map(SetupWarning::Unrecoverable));
        let sheet = plan.compare_sheet();
        let description = self.describe_plan(&plan, sheet);
        let mut changed = !plan.changes.is_empty() || sheet != SheetState::Current;
        let mut imported = None;
        let mut drill = None;
        let mut protected = None;
        if !self.dry_run {
            if !self.yes || !crate::quiet::is_quiet() {
                stderr_line!("{description}");
            }
            let interrupt = self.confirm(&plan)?;
            // The service needs Docker's root to find a container without a published port.
            recovery.store_containers();
            imported = self.apply(&mut plan, &interrupt)?;
            changed |= imported.as_ref().is_some_and(|summary| summary.has_stored);
            recovery.store();
            changed |= save_key_and_sheet(&mut plan, sheet)?;
            if plan.has_first_drill() {
                drill = Some(run_first_drill(&plan));
            }
            if !self.no_service {
                protected = Some(report_protection(&plan.cluster)?);
            }
        }
        let (warnings, notes): (Vec<_>, Vec<_>) =
            plan.warnings.iter().partition(|warning| warning.needs_attention());
        output::print_result(&match context.format {
            Format::Json => output::to_json_line(&InitJson {
                cluster: &plan.cluster,
                dry_run: self.dry_run,
                changed,
                changes: plan.steps.iter().map(|step| step.text.as_str()).collect(),
                changed_lines: plan.steps.iter().flat_map(|step| &step.changed_lines).collect(),
                protected,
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
            _ if self.dry_run => description,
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
        // A shell may have these variables for other commands, so on a host that is set up, they
        // remove neither a repository nor a key.
        let configured = Config::reread_default();
        let configured = configured.usable_settings();
        let is_known =
            |url: &String| configured.is_some_and(|file| setup::has_repository(file, url));
        let repositories = match context.repos.all().iter().all(is_known) {
            true => context.repos.flags(),
            false => context.repos.all(),
        };
        let needs_key =
            configured.is_none_or(|file| file.repositories.iter().any(setup::lacks_key_file));
        let identities =
            if needs_key { context.keys.files.all() } else { context.keys.files.flags() };
        Ok(SetupRequest {
            repositories: repositories.to_vec(),
            credential_files: self.credential_files.clone(),
            cluster: context.named_cluster()?,
            recipients,
            identity: identities.first().cloned().filter(|_| writer_keys.is_none()),
            writer_keys,
            endpoints: if has_endpoints { context.connection.endpoints()? } else { Vec::new() },
            connection: context.connection.connect_options()?,
            policy: PolicyRequest {
                schedule: self.schedule.clone(),
                retention: self.retention.clone().over(None),
                prune: (self.prune || self.no_prune).then_some(self.prune),
                min_backups: self.retention.min_backups,
                time_zone: self.retention.time_zone.clone(),
            },
            import: self.import.clone(),
            with_service: !self.no_service,
            on_loss: on_loss(),
            on_wait: Some(|text| info_line!("{text}")),
        })
    }

    /// Asks if there is anything to do. Signals are watched from then on.
    fn confirm(&self, plan: &SetupPlan) -> Result<Interrupt, Failure> {
        if !self.yes && !plan.steps.is_empty() {
            print_warnings(plan);
            confirm()?;
        }
        Ok(Interrupt::watch()?)
    }

    fn apply(
        &self,
        plan: &mut SetupPlan,
        interrupt: &Interrupt,
    ) -> Result<Option<ImportSummary>, Failure> {
        if plan.steps.is_empty() {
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
        let warnings = applied.inspect_err(|_| {
            let creates_key = plan.changes.iter().any(|step| matches!(step, Change::CreateKey(_)));
            if creates_key && Path::new(KEY_FILE).exists() {
                info_line!("note: the setup was undone; {KEY_FILE} remains for the next attempt");
            } else if !matches!(plan.changes[..], [] | [Change::StartService]) {
                info_line!("note: the setup was undone");
            }
        })?;
        plan.warnings.extend(warnings);
        if self.no_service && !plan.changes.is_empty() {
            match plan.is_first() {
                true => stderr_line!("note: there are no backups until you run `lifeboat serve`\n"),
                false => stderr_line!("note: the changes apply once `lifeboat serve` restarts\n"),
            }
        }
        Ok(imported)
    }

    fn describe_plan(&self, plan: &SetupPlan, sheet: SheetState) -> String {
        let mut text = format!("Found {}.\n", plan.found);
        let writes_sheet = !plan.is_first() && sheet != SheetState::Current;
        if plan.steps.is_empty() && !writes_sheet {
            return text + "The settings and the service are in place: nothing to change.\n";
        }
        text += "\nPlan:\n";
        for step in &plan.steps {
            text += &format!("  - {}\n", step.text);
            let details = match step.writes_config && plan.is_first() {
                true => self.describe_new_config(plan),
                false => step.changed_lines.clone(),
            };
            text.extend(details.iter().map(|line| format!("      {line}\n")));
        }
        if writes_sheet {
            text += &format!("  - write {SHEET_FILE}\n");
        }
        text
    }

    fn describe_new_config(&self, plan: &SetupPlan) -> Vec<String> {
        if self.dry_run {
            let settings = plan.config.lines().filter(|line| !line.trim_start().starts_with('#'));
            return settings.map(str::to_owned).collect();
        }
        let urls: Vec<_> = plan.repositories.iter().map(|section| section.url.as_str()).collect();
        let place = format!("cluster {}, repository {}", plan.cluster, urls.join(" and "));
        vec![format!("{place} (--dry-run shows all settings)"), plan.policy.to_string()]
    }
}

/// Returns whether either has changed. `earlier` is the state of the sheet before the setup.
fn save_key_and_sheet(plan: &mut SetupPlan, earlier: SheetState) -> Result<bool, Failure> {
    let has_marked_key = block_on(async { Ok(plan.require_authentication().await?) })?;
    if has_marked_key {
        warning!("{KEY_FILE} now requires authentication; replace your copies of it");
    }
    let has_saved = plan.save_sheet()?;
    let message = "the recovery sheet has changed; replace your copies of it";
    match earlier {
        SheetState::Outdated => warning!("{message}"),
        SheetState::Current | SheetState::Incomplete if has_saved => {
            stderr_line!("note: {message}");
        }
        _ => {}
    }
    Ok(has_marked_key || has_saved)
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
fn report_protection(cluster: &ClusterName) -> Result<bool, Failure> {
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
    Ok(report.protected)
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
