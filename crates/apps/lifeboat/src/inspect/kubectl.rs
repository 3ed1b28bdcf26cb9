//! `lifeboat kubectl`: runs the user's kubectl against the read-only API of a point.

use super::{kubeconfig::ClientFiles, serve::ApiArgs};
use crate::{
    context::{CommandContext, block_on},
    interrupt::Interrupt,
    report::{Exit, Failure},
    selection::suggest,
};
use rustix::{
    fs::{Access, access},
    process::{Pid, Signal, kill_process},
};
use std::{
    env,
    ffi::OsString,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
};
use tokio::process::Command;

/// The flags of kubectl that can select another cluster.
const CLUSTER_FLAGS: [&str; 5] = ["--kubeconfig", "--context", "--cluster", "--server", "--kuberc"];

/// Run kubectl against a backup, read-only
///
/// Runs the kubectl in PATH against a temporary API server for one point, and
/// exits with its exit code. The live cluster is not contacted.
///
/// Example:
///   lifeboat kubectl --repo s3://backups/etcd --at time:1h -- get pods -A
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct KubectlArgs {
    #[command(flatten)]
    api: ApiArgs,

    /// The arguments of kubectl, after `--`
    #[arg(required = true, trailing_var_arg = true, value_name = "ARGS")]
    arguments: Vec<OsString>,
}

impl KubectlArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        if let Some(flag) = self.arguments.iter().find_map(|a| cluster_flag(&a.to_string_lossy())) {
            let message =
                format!("kubectl's {flag} is not allowed: it could select a live cluster");
            return Err(Failure::new(Exit::Usage, message, "remove it to read the backup"));
        }
        self.api.view.check_target(Some(&self.arguments[0]))?;
        let kubectl = find_program(context, "kubectl").ok_or_else(|| {
            let help =
                suggest("install kubectl, or use `lifeboat inspect ls` and `lifeboat inspect get`");
            Failure::new(Exit::Failed, "kubectl was not found in PATH", help)
        })?;
        let view = self.api.view.open(context)?;
        let interrupt = Interrupt::watch()?;
        let code = block_on(async {
            let server = self.api.bind(view).await?;
            let files = ClientFiles::create(None, &server)?;
            let mut child = self.command(context, &kubectl, &files).spawn().map_err(|error| {
                let message = format!("cannot run {}", kubectl.display());
                Failure::caused(Exit::Failed, message, &error, "check that `kubectl version` runs")
            })?;
            tokio::spawn(server.serve());
            tokio::select! {
                biased;
                () = interrupt.wait() => {}
                status = child.wait() => {
                    let status = status?;
                    return Ok(status.code().unwrap_or(128 + status.signal().unwrap_or(0)));
                }
            }
            // Only a terminal's signals reach kubectl by themselves. It may have exited already.
            if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
                let _ = kill_process(pid, Signal::TERM);
            }
            // A second signal ends this process at once, so the files are removed before the wait.
            drop(files);
            child.wait().await?;
            Ok(Exit::Interrupted.code().into())
        })?;
        // If kubectl succeeds, a warning about the point or a response decides the exit code.
        if code == 0 { Ok(()) } else { std::process::exit(code) }
    }

    fn command(&self, context: &CommandContext, kubectl: &Path, files: &ClientFiles) -> Command {
        let mut command = Command::new(kubectl);
        // The defaults and aliases of a kuberc file can select another cluster too.
        command.envs(files.variables()).env("KUBERC", "off");
        // Flags override a wrapper script's kubeconfig, and old releases have no KUBECACHEDIR. But
        // kubectl accepts no flag before the name of a plugin.
        let first = self.arguments[0].to_string_lossy().replace('-', "_");
        if find_program(context, &format!("kubectl-{first}")).is_none() {
            command.arg("--kubeconfig").arg(&files.kubeconfig).arg("--cache-dir").arg(&files.cache);
        }
        command.args(&self.arguments);
        command
    }
}

/// The flag in an argument that can select another cluster.
fn cluster_flag(argument: &str) -> Option<&'static str> {
    let name = argument.split('=').next()?;
    // Short flags can follow switches in one argument, as in `-As`.
    let short = name.strip_prefix('-')?.trim_start_matches(['A', 'R', 'i', 'q', 't', 'w']);
    match short.starts_with('s') {
        true => Some("-s (--server)"),
        false => CLUSTER_FLAGS.into_iter().find(|flag| *flag == name),
    }
}

fn find_program(context: &CommandContext, name: &str) -> Option<PathBuf> {
    env::split_paths(context.variables.get("PATH")?)
        .map(|directory| Path::new(".").join(directory).join(name))
        .find(|program| program.is_file() && access(program, Access::EXEC_OK).is_ok())
}
