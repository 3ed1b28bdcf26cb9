//! The side of `repair` and `recover` in doctor's check of a cure: the hidden flag, and its output.

use crate::{loss, output, report::Failure, warnings};
use doctor::DryRun;
use std::{collections::BTreeMap, path::PathBuf};

/// The path of `lifeboat` on each host of a cluster file, by the host's label.
type ProvidedPrograms = BTreeMap<String, PathBuf>;

/// The flag with which doctor runs a dry run.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct CureCheckArgs {
    /// Print only the result of the dry run, and copy nothing to the hosts (internal)
    #[arg(long, hide = true, value_name = "JSON", value_parser = parse_programs)]
    pub(crate) check_cure: Option<ProvidedPrograms>,
}

fn parse_programs(text: &str) -> Result<ProvidedPrograms, serde_json::Error> {
    serde_json::from_str(text)
}

impl CureCheckArgs {
    pub(crate) fn is_requested(&self) -> bool {
        self.check_cure.is_some()
    }
}

/// Prints the result, with the losses that the dry run has accepted on its way.
pub(crate) fn print_dry_run(result: &DryRun) -> Result<(), Failure> {
    let mut result = result.clone();
    if let DryRun::Passed(outcome) | DryRun::NeedsStop { outcome, .. } = &mut result {
        outcome.known_losses.extend(loss::list_accepted());
    }
    // On another host, doctor would take any exit code but 0 for a failed check.
    warnings::forget();
    output::print_result(&format!("\n{}", output::to_json_line(&result)))
}

/// The error of a dry run, in one line.
pub(crate) fn describe_refusal(failure: &Failure) -> String {
    let text = etcd_live::one_line(&*failure.error).replace(":\n  ", ": ");
    Vec::from_iter(text.lines().map(str::trim)).join("; ")
}
