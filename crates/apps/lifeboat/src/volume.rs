//! `lifeboat volume`: what the operator's restore Jobs run in their pods.

use crate::{
    context::block_on,
    interrupt::Interrupt,
    output,
    report::{Exit, Failure},
};
use codec::Identities;
use operator::{
    files::SecretFiles,
    volume::{VolumeError, VolumeReport, VolumeRequest, build_volume, probe_source},
};
use std::path::{Path, PathBuf};
use stores::Store;

/// Run one restore step on the mounted volume (internal)
///
/// Used by the operator's Jobs. Each step can be repeated, and resumes if it was interrupted.
#[derive(Debug, clap::Args)]
pub(crate) struct VolumeArgs {
    /// What to do
    #[arg(value_enum)]
    step: VolumeStep,

    /// The operator's request, as JSON
    order: String,

    /// Also write the result to this file, if it exists
    #[arg(long, value_name = "FILE", default_value = "/dev/termination-log")]
    termination_log: PathBuf,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum VolumeStep {
    /// Check every requirement except the volume, and read the whole source
    Probe,
    /// Keep the pod's preStop hook from removing the member
    Hold,
    /// Build the new data next to the old
    Build,
    /// Put the new data in place
    Swap,
    /// Put the old data back
    Undo,
    /// Report the state of the volume
    Status,
}

impl VolumeArgs {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let order: VolumeRequest = serde_json::from_str(&self.order).map_err(|error| {
            let message = format!("invalid job request: {error}");
            Failure::new(Exit::Usage, message, "this command is only for the operator's Jobs")
        })?;
        let interrupt = Interrupt::watch()?;
        let done = match self.step {
            VolumeStep::Probe => probe(&order, &interrupt),
            VolumeStep::Build => build(&order, &interrupt),
            VolumeStep::Hold => order.hold_member(),
            VolumeStep::Swap => order.swap_in(),
            VolumeStep::Undo => order.roll_back(),
            VolumeStep::Status => read_state(&order),
        };
        let failed = |error: &VolumeError| {
            Failure::caused(Exit::Failed, "the volume step failed", error, error.help())
        };
        let (answer, result) = match done {
            Ok(answer) => (answer, Ok(())),
            Err(error) => (VolumeReport::from_error(&error), Err(failed(&error))),
        };
        let line = output::to_json_line(&answer);
        write_termination_message(&self.termination_log, &line);
        output::print_result(&line)?;
        result
    }
}

/// Writes what Kubernetes shows as the pod's termination message. Outside of a pod there is no such file.
pub(crate) fn write_termination_message(log: &Path, line: &str) {
    if log.exists()
        && let Err(error) = std::fs::write(log, line)
    {
        stderr_line!("note: cannot write the termination message to {}: {error}", log.display());
    }
}

fn read_state(order: &VolumeRequest) -> Result<VolumeReport, VolumeError> {
    let swap = order.data_dir_swap().ok_or(VolumeError::Incomplete("a member"))?;
    Ok(VolumeReport { state: Some(swap.state()?), ..VolumeReport::default() })
}

fn build(order: &VolumeRequest, interrupt: &Interrupt) -> Result<VolumeReport, VolumeError> {
    let stop = || interrupt.is_requested();
    with_store(order, interrupt, async |store, identities| {
        let (state, built) = build_volume(order, store, &identities, &stop).await?;
        Ok(VolumeReport { state: Some(state), built, ..VolumeReport::default() })
    })
}

fn probe(order: &VolumeRequest, interrupt: &Interrupt) -> Result<VolumeReport, VolumeError> {
    with_store(order, interrupt, async |store, identities| {
        let spool = std::env::temp_dir();
        probe_source(order, store, &identities, &spool).await
    })
}

/// Runs `work` with the store of a request, unless it is interrupted.
fn with_store(
    order: &VolumeRequest,
    interrupt: &Interrupt,
    work: impl AsyncFnOnce(Store, Identities) -> Result<VolumeReport, VolumeError>,
) -> Result<VolumeReport, VolumeError> {
    let spool = std::env::temp_dir();
    let files = SecretFiles::default();
    let io = |source| VolumeError::Io { action: "write to", path: spool.clone(), source };
    let downloads = tempfile::tempdir_in(&spool).map_err(io)?;
    let work = async {
        let (store, identities) =
            order.access_source(downloads.path()).await?.open_store(&files)?;
        work(store, identities).await
    };
    let work = async {
        tokio::select! {
            biased;
            () = interrupt.wait() => Err(Failure::interrupted()),
            done = work => Ok(done),
        }
    };
    match block_on(work) {
        Ok(done) => done,
        Err(failure) => Err(io(std::io::Error::other(failure.to_string()))),
    }
}
