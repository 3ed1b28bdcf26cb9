//! The command line.

mod parse;

use crate::{
    backups,
    commands::SnapshotCommand,
    context::{
        CommandContext, CommandLine, InvokedAs, Variables,
        connection::{ConnectionArgs, choose_etcd_version, choose_format},
    },
    etcd_version::EtcdVersion,
    exit_codes::ExitCodes,
    help::ETCD_COMMANDS,
    live, manuals, member_data,
    output::{self, Format, Style},
    quiet,
    real_tool::describe_stand_in,
    recover::RecoverCommand,
    report::Failure,
    serve, warnings,
};
use clap::{Arg, Args, CommandFactory, Parser, Subcommand, ValueEnum};
use parse::{Parsed, parse_or_exit};
use std::{path::PathBuf, process::ExitCode};

const HEADING: &str = "Output";

/// Backup, point-in-time recovery and disaster recovery for etcd
///
/// When run through a link named `etcdctl` or `etcdutl`, Lifeboat accepts that tool's command line
/// for snapshot, member list, endpoint and cluster-health, and passes other commands to the real
/// tool. Settings come from flags, then LIFEBOAT_* variables, then ETCDCTL_* variables, then the
/// config file.
///
/// Exit codes: 0 success; 1 failure; 2 invalid usage; 3 damage found, members differ, or data
/// would be lost; 4 cluster or store unreachable; 5 refused by a safety check; 6 done, but a
/// warning needs attention; 130 interrupted.
#[derive(Debug, Parser)]
#[command(name = "lifeboat", version, max_term_width = 100)]
pub(crate) struct Cli {
    /// Print results as JSON; same as `-w json`
    #[arg(long, global = true, help_heading = HEADING, conflicts_with = "write_out")]
    json: bool,

    /// Output format: simple, table, json or fields [default: simple]
    ///
    /// [env: LIFEBOAT_WRITE_OUT, ETCDCTL_WRITE_OUT]
    #[arg(short = 'w', long = "write-out", global = true, help_heading = HEADING, value_enum, value_name = "FORMAT")]
    pub(crate) write_out: Option<Format>,

    /// Match the output of this etcd release's tools: 3.4 to 3.7 [default: 3.5]
    ///
    /// Releases differ in columns, fields and table borders. When Lifeboat runs as etcdctl or
    /// etcdutl, this also selects etcd's exit codes. By default, a snapshot that has a storage
    /// version (etcd 3.6 or later) is described in the 3.6 format. [env: LIFEBOAT_ETCD_VERSION,
    /// ETCDCTL_ETCD_VERSION]
    #[arg(long, global = true, help_heading = HEADING, value_enum, value_name = "VERSION")]
    etcd_version: Option<EtcdVersion>,

    /// Print only warnings, errors and requested output
    ///
    /// Suppresses progress and notes. Commands that create, verify or delete backups also omit
    /// their report, unless they fail or --dry-run, --write-out or --json is set.
    #[arg(short, long, global = true, help_heading = HEADING)]
    quiet: bool,

    /// Continue although the result is known to lose data
    ///
    /// Without it, the command lists the losses and asks on a terminal. Elsewhere it exits with 3
    /// before it changes anything. --yes does not accept a loss.
    #[arg(long, global = true, hide = true)]
    accept_loss: bool,

    /// Skip the confirmation prompt, if the command has one
    #[arg(long = "yes", short = 'y', id = "yes", global = true, hide = true)]
    _yes: bool,

    /// Accepted for etcdctl compatibility; see `member list`
    #[arg(long, global = true, hide = true)]
    hex: bool,

    /// Accepted for etcdctl compatibility; errors are always reported in full
    #[arg(long, global = true, hide = true)]
    debug: bool,

    #[command(flatten)]
    pub(crate) connection: ConnectionArgs,

    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    #[command(subcommand)]
    Member(live::MemberCommand),
    Endpoint(live::EndpointArgs),
    ClusterHealth(live::ClusterHealthArgs),
    Init(crate::init::InitArgs),
    Backup(backups::BackupArgs),
    List(backups::ListArgs),
    Show(backups::ShowArgs),
    Verify(backups::VerifyArgs),
    Drill(crate::drill::DrillArgs),
    Doctor(crate::doctor::DoctorArgs),
    Undelete(crate::undelete::UndeleteArgs),
    Undo(crate::undelete::UndoArgs),
    Restore(backups::RestoreArgs),
    #[command(subcommand)]
    History(backups::HistoryCommand),
    Repair(member_data::RepairArgs),
    Log(member_data::LogArgs),
    #[command(subcommand)]
    Inspect(crate::inspect::InspectCommand),
    Kubectl(crate::inspect::KubectlArgs),
    Diff(crate::inspect::DiffArgs),
    Export(backups::ExportArgs),
    Prune(backups::PruneArgs),
    Confirm(backups::ConfirmArgs),
    Keep(backups::KeepArgs),
    Copy(backups::CopyArgs),
    Rekey(backups::RekeyArgs),
    #[command(subcommand)]
    Recover(RecoverCommand),
    Status(crate::status::StatusArgs),
    Console(crate::console::ConsoleArgs),
    Serve(serve::ServeArgs),
    #[command(subcommand)]
    Config(serve::ConfigCommand),
    Completions(crate::completion::CompletionsArgs),
    ManPages(manuals::ManPagesArgs),
    /// Print Lifeboat's version
    Version,
    #[cfg(feature = "operator")]
    #[command(flatten)]
    Kubernetes(crate::kubernetes::KubernetesCommand),
}

/// What `lifeboat version` prints, and `--version` too.
const VERSION_LINE: &str = concat!("lifeboat ", env!("CARGO_PKG_VERSION"), "\n");

/// The commands, with their subcommands, that need no connection to an etcd. `restore` and
/// `recover run` use one only to summarise what they undo.
const OFFLINE_COMMANDS: &[&str] = &[
    "snapshot status",
    "snapshot verify",
    "snapshot hashkv",
    "snapshot restore",
    "list",
    "show",
    "verify",
    "drill",
    "restore",
    "history status",
    "history mark",
    "history fill",
    "history base",
    "repair",
    "log",
    "inspect",
    "kubectl",
    "undo",
    "export",
    "prune",
    "keep",
    "copy",
    "rekey",
    "recover run",
    "recover rollback",
    "recover commit",
    "recover status",
    "recover adopt",
    "status",
    "console",
    "serve",
    "config",
    "completions",
    "man-pages",
    "version",
    "operator",
    "backup-job",
    "capture-job",
    "check-job",
    "volume",
    "crds",
];

/// The commands whose help shows `--accept-loss`. All commands accept it.
const COMMANDS_WITH_LOSSES: &[&str] = &[
    "init",
    "snapshot save",
    "backup",
    "restore",
    "export",
    "repair",
    "undelete",
    "undo",
    "recover run",
];

fn show_loss_flag(flag: &Arg, command: clap::Command, path: &str) -> clap::Command {
    command.mut_subcommands(|below| {
        let path = format!("{path} {}", below.get_name());
        match COMMANDS_WITH_LOSSES.contains(&path.trim_start()) {
            true => below.arg(flag),
            false => show_loss_flag(flag, below, &path),
        }
    })
}

/// Hides the connection flags in the help of the commands that never connect. They accept them all the same, as scripts
/// give them to any command.
fn hide_connection_flags(flags: &[Arg], command: clap::Command, path: &str) -> clap::Command {
    command.mut_subcommands(|below| {
        let path = format!("{path} {}", below.get_name());
        match OFFLINE_COMMANDS.contains(&path.trim_start()) {
            true => below.args(flags),
            false => hide_connection_flags(flags, below, &path),
        }
    })
}

impl Command {
    /// Whether the command's output only reports what it has done, and is not what it was run for.
    fn only_reports(&self) -> bool {
        match self {
            Self::Snapshot(SnapshotCommand::Save(_) | SnapshotCommand::Verify(_))
            | Self::Backup(_)
            | Self::Verify(_)
            | Self::Drill(_)
            | Self::Export(_)
            | Self::Copy(_)
            | Self::Rekey(_) => true,
            Self::Snapshot(SnapshotCommand::Restore(args)) => !args.new_cluster.dry_run,
            Self::Restore(args) => !args.new_cluster.dry_run,
            Self::Prune(args) => !args.dry_run,
            _ => false,
        }
    }

    /// Whether the command takes `--at`, and changes nothing before it has found that point.
    fn restores_point(&self) -> bool {
        matches!(
            self,
            Self::Restore(_)
                | Self::Export(_)
                | Self::Undelete(_)
                | Self::Recover(RecoverCommand::Run(_) | RecoverCommand::Plan(_))
        )
    }

    /// Whether the command is a server. Its warnings are log entries, and a clean stop is a
    /// success.
    fn runs_until_stopped(&self) -> bool {
        matches!(
            self,
            Self::Serve(_)
                | Self::Console(_)
                | Self::History(backups::HistoryCommand::Capture(_))
                | Self::Inspect(crate::inspect::InspectCommand::Serve(_))
        )
    }

    /// Whether it works on an admin host, with the clusters in its repositories.
    fn reads_repositories(&self) -> bool {
        !matches!(
            self,
            Self::Init(_)
                | Self::Backup(_)
                | Self::Confirm(_)
                | Self::Doctor(_)
                | Self::Serve(_)
                | Self::Config(_)
                | Self::History(backups::HistoryCommand::Capture(_))
        )
    }

    /// Chooses whose exit codes the command ends with. Those of etcd's tools are for scripts that call the program by the
    /// name of such a tool, and say for which release they were written.
    fn exit_codes(&self, invoked_as: InvokedAs, release: Option<EtcdVersion>) -> ExitCodes {
        match (invoked_as, release, self) {
            (InvokedAs::Lifeboat, ..) | (_, None, _) => ExitCodes::Lifeboat,
            (_, _, Self::Snapshot(SnapshotCommand::Save(_))) => ExitCodes::SnapshotSave,
            (_, _, Self::ClusterHealth(_)) => ExitCodes::ClusterHealth,
            (_, _, Self::Endpoint(endpoint)) if endpoint.is_hashkv() => ExitCodes::HashKv,
            _ => ExitCodes::EtcdTool,
        }
    }
}

impl Cli {
    /// Builds the commands. The help of each speaks only of the flags that mean something to it.
    pub(crate) fn build_commands() -> clap::Command {
        let connection = ConnectionArgs::augment_args(clap::Command::new("connection"));
        let hidden: Vec<Arg> =
            connection.get_arguments().map(|flag| flag.clone().hide(true)).collect();
        let commands = hide_connection_flags(&hidden, Self::command(), "");
        let accept_loss = commands.get_arguments().find(|flag| flag.get_id() == "accept_loss");
        let accept_loss = accept_loss.expect("it is one of the flags above").clone().hide(false);
        let commands = show_loss_flag(&accept_loss, commands, "");
        let release = commands.get_arguments().find(|flag| flag.get_id() == "etcd_version");
        let release = release.expect("it is one of the flags above").clone().hide(true);
        commands.mut_subcommands(|command| match ETCD_COMMANDS.contains(&command.get_name()) {
            true => command,
            false => command.arg(release.clone()),
        })
    }

    /// How results are printed.
    fn choose_style(&self) -> Result<Style, Failure> {
        let format = choose_format(self.format_flag())?;
        Ok(Style { format, release: choose_etcd_version(self.etcd_version)?, hex: self.hex })
    }

    fn format_flag(&self) -> Option<Format> {
        self.write_out.or(self.json.then_some(Format::Json))
    }

    fn resolve_context(
        &self,
        line: &CommandLine<'_>,
        invoked_as: InvokedAs,
        variables: Variables,
    ) -> Result<CommandContext, Failure> {
        let style = self.choose_style()?;
        let mut context = CommandContext::resolve(line, self.connection.clone(), variables)?;
        crate::operand::check(line, &context)?;
        if self.command.reads_repositories() {
            context = context.with_found_clusters();
        }
        let has_format_flag = self.format_flag().is_some();
        Ok(CommandContext { invoked_as, format: style.format, has_format_flag, style, ..context })
    }
}

/// Runs the process's command, and reports a failure.
pub(crate) fn run(invoked_as: InvokedAs) -> ExitCode {
    let variables = Variables::of_process();
    let Parsed { cli, commands, matches, arguments } = parse_or_exit(invoked_as, &variables);
    let line = CommandLine::of(&commands, &matches);
    crate::report::record_flags(&line);
    crate::selection::record(&line, &variables);
    crate::loss::record_policy(cli.accept_loss);
    let context = match cli.resolve_context(&line, invoked_as, variables) {
        Ok(context) => CommandContext { arguments: arguments.clone(), ..context },
        Err(failure) => return ExitCodes::Lifeboat.report(&failure),
    };
    let codes = cli.command.exit_codes(invoked_as, context.style.release);
    let restores_point = cli.command.restores_point();
    let is_server = cli.command.runs_until_stopped();
    let outcome = match cli.quiet {
        true => cli.command.run_quietly(&context),
        false => cli.command.run(&context),
    };
    crate::audit_trail::finish(&outcome);
    let outcome = outcome.map_err(|failure| context.suggest_other_site(failure));
    let outcome = outcome.map_err(|failure| match restores_point {
        true => crate::line_prompt::restart_with_choice(failure, arguments.clone()),
        false => failure,
    });
    match outcome {
        Ok(()) if warnings::has_warned() && !is_server => codes.of_warning(),
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => codes.report(&crate::loss::restart_if_accepted(failure, arguments)),
    }
}

impl Command {
    fn run_quietly(self, context: &CommandContext) -> Result<(), Failure> {
        quiet::silence_progress();
        if context.has_format_flag || !self.only_reports() {
            return self.run(context);
        }
        let (outcome, report) = quiet::capture_report(|| self.run(context));
        // The report says which backups are concerned. If it cannot be printed, the first failure is the one that counts.
        outcome.inspect_err(|_| drop(output::print_result(&report)))
    }

    fn run(self, context: &CommandContext) -> Result<(), Failure> {
        match self {
            Self::Snapshot(command) => command.run(context),
            Self::Member(command) => command.run(context),
            Self::Endpoint(command) => command.run(context),
            Self::ClusterHealth(args) => args.run(context),
            Self::Init(args) => args.run(context),
            Self::Backup(args) => args.run(context),
            Self::List(args) => args.run(context),
            Self::Show(args) => args.run(context),
            Self::Verify(args) => context.in_each_repository(|context| args.run(context)),
            Self::Drill(args) => args.run(context),
            Self::Doctor(args) => args.run(context),
            Self::Undelete(args) => args.run(context),
            Self::Undo(args) => args.run(context),
            Self::Restore(args) => args.run(context),
            Self::History(command) => command.run(context),
            Self::Repair(args) => args.run(context),
            Self::Log(args) => args.run(context),
            Self::Inspect(command) => command.run(context),
            Self::Kubectl(args) => args.run(context),
            Self::Diff(args) => args.run(context),
            Self::Export(args) => args.run(context),
            Self::Prune(args) => args.run_everywhere(context),
            Self::Confirm(args) => args.run(context),
            Self::Keep(args) => context.in_each_repository_of_cluster(|context| args.run(context)),
            Self::Copy(args) => args.run(context),
            Self::Rekey(args) => args.run_everywhere(context),
            Self::Recover(command) => command.run(context),
            Self::Status(args) => args.run(context),
            Self::Console(args) => args.run(context),
            Self::Serve(args) => args.run(context),
            Self::Config(command) => command.run(context),
            Self::Completions(args) => args.run(),
            Self::ManPages(args) => args.run(Cli::build_commands()),
            Self::Version => print_version(context.invoked_as, context.style.release),
            #[cfg(feature = "operator")]
            Self::Kubernetes(command) => command.run(context),
        }
    }
}

fn print_version(invoked_as: InvokedAs, release: Option<EtcdVersion>) -> Result<(), Failure> {
    if invoked_as == InvokedAs::Lifeboat {
        return output::print_result(VERSION_LINE);
    }
    // Scripts parse the lines of etcd's tool, often only the first, so those come first.
    let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    let tool = program.file_name().unwrap_or_default().display();
    let release = release.unwrap_or(EtcdVersion::V3_5).to_possible_value();
    let release = release.expect("every release has a name");
    let minor = release.get_name();
    output::print_result(&format!(
        "{tool} version: {minor}.0\nAPI version: {minor}\n{VERSION_LINE}"
    ))?;
    info_line!("note: {}", describe_stand_in());
    Ok(())
}

#[cfg(test)]
mod tests;
