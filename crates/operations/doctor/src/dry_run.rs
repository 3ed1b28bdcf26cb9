//! Runs the dry run of a cure, as the command that will be printed.
//!
//! The command gets the hidden flag `--check-cure`. It then copies nothing to any host, and prints
//! a [`DryRun`] as JSON. It also gets `--accept-loss`, so that it reports a loss instead of
//! stopping.

use crate::{Diagnosis, Examination, moved::EarlierData, remote::Remote};
use data_dir::StateReport;
use hosts::quote;
use serde::{Deserialize, Serialize};
use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};
use tokio::{process::Command, time::timeout};
use units::Revision;

/// How many times the patience a dry run may take. By default, that is one minute.
const LIMIT_FACTOR: u32 = 12;

/// The result of a dry run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum DryRun {
    /// The command would run.
    Passed(Outcome),
    /// It would run once the members that still serve are stopped.
    NeedsStop {
        /// What it would restore then.
        outcome: Outcome,
        /// Why it refuses now.
        reason: String,
    },
    /// Its source has data, but it would not run until the user has removed an obstacle.
    Blocked {
        /// The obstacle, and how to remove it if that is known.
        obstacle: String,
        /// The revision of the source, if the dry run has found it.
        revision: Option<Revision>,
    },
    /// The recovery has compared the sources, and none contains all others.
    Undecided {
        /// The sources that the user can choose.
        sources: Vec<SourceOption>,
        /// Whether intact sources differ. Otherwise, the later ones are damaged.
        have_diverged: bool,
    },
    /// It would fail, for this reason.
    Refused(String),
    /// It cannot be checked, for this reason.
    Unchecked(String),
}

/// A source of a recovery.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SourceOption {
    /// Names it, as in "m1's data".
    pub title: String,
    /// The member, unless it is the backup.
    pub member: Option<String>,
    /// The arguments that select it, quoted for the shell.
    pub flags: String,
}

/// What a cure restores.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    /// The revision of the data, if it is known.
    pub revision: Option<Revision>,
    /// How many keys and revisions below that one are lost or suspect.
    pub doubtful: u64,
    /// The writes that are lost, in words.
    pub loss: String,
    /// The losses that the command refuses without `--accept-loss`.
    #[serde(default)]
    pub known_losses: Vec<String>,
    /// How far the revision shows what the cure keeps.
    pub quality: Quality,
    /// The data directories that it would use, which may come from a backup of etcd's settings.
    pub data_dirs: Vec<PathBuf>,
}

/// How far the revision of an [`Outcome`] shows what it keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Quality {
    /// It has every write up to its revision.
    #[default]
    Exact,
    /// It may lack writes that its source had.
    Inexact,
    /// A member's data and the backup cannot be compared.
    Incomparable,
}

impl DryRun {
    pub(crate) fn shows_divergence(&self) -> bool {
        matches!(self, Self::Undecided { have_diverged: true, .. })
    }
}

impl Outcome {
    /// The data that was rebuilt from a member's files.
    pub fn of_state(state: &StateReport) -> Self {
        let mut outcome = Self {
            revision: Some(state.revision),
            loss: "no write that the member has".to_owned(),
            known_losses: state.list_losses().into_iter().map(|loss| loss.what).collect(),
            ..Self::default()
        };
        if let Some(salvage) = &state.salvage {
            let keys = salvage.keys.iter().filter(|(_, verdict)| verdict.is_suspect()).count();
            // The revision of salvaged data is raised above any that the lost pages may have had.
            let mut last = state.revision.0;
            while let Some(lost) = salvage.lost_revisions.iter().find(|lost| lost.contains(&last)) {
                last = lost.start() - 1;
            }
            let ranges = salvage.lost_revisions.iter();
            let revisions: usize =
                ranges.map(|lost| (*lost.start()..=last.min(*lost.end())).count()).sum();
            outcome.revision = Some(Revision(last));
            outcome.doubtful = keys.max(revisions) as u64;
            outcome.loss = format!(
                "the contents of the damaged pages, even if a backup has them (suspect or lost keys: {keys}; unreadable revisions: {revisions})"
            );
        } else if !state.is_complete() {
            "some writes".clone_into(&mut outcome.loss);
        }
        if !state.is_exact_for_v3() {
            outcome.quality = Quality::Inexact;
        }
        outcome
    }
}

/// A dry run whose result a rule needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DryRunRequest {
    /// Names the cure for the user.
    pub(crate) title: String,
    pub(crate) command: String,
    /// The host of the cluster file on which it runs, unless it runs here.
    pub(crate) host: Option<String>,
    /// Whether earlier steps of the cure stop the members that serve.
    pub(crate) stops_serving: bool,
    /// Whether it starts a new cluster. Any other cure can be replaced by one without a loss, so
    /// its obstacles rule it out.
    pub(crate) is_recovery: bool,
}

impl Examination {
    /// Applies the rules, and repeats that until they have the result of every dry run they need.
    pub(crate) async fn diagnose_with_dry_runs(&mut self, on_slow: &dyn Fn(&str)) -> Diagnosis {
        loop {
            let diagnosis = Diagnosis::of(&self.seen);
            let mut steps = diagnosis.findings.iter().flat_map(|finding| &finding.cure);
            let Some(request) = steps.find_map(|step| step.pending.clone()) else {
                return diagnosis;
            };
            let result = match self.run_with_progress(&request, on_slow).await {
                DryRun::NeedsStop { outcome, .. } if request.stops_serving => {
                    DryRun::Passed(outcome)
                }
                DryRun::NeedsStop { reason, .. } => DryRun::Refused(reason),
                DryRun::Blocked { obstacle, .. } if !request.is_recovery => {
                    DryRun::Refused(obstacle)
                }
                result => result,
            };
            if let DryRun::Passed(outcome) = &result
                && self.seen.earlier_data.is_none()
            {
                self.seen.earlier_data = EarlierData::find_among(&self.seen, &outcome.data_dirs);
            }
            self.seen.dry_runs.push((request, result));
        }
    }

    async fn run_with_progress(&self, request: &DryRunRequest, on_slow: &dyn Fn(&str)) -> DryRun {
        let patience = self.seen.invocation.patience;
        let limit = patience.max(Duration::from_secs(5)) * LIMIT_FACTOR;
        let mut run = std::pin::pin!(timeout(limit, self.run_command(request)));
        let output = match timeout(patience, &mut run).await {
            Ok(output) => output,
            Err(_) => {
                on_slow(&format!("checking {} with a dry run", request.title));
                run.await
            }
        };
        match output {
            Ok(Ok(text)) => serde_json::from_str(text.lines().last().unwrap_or_default())
                .unwrap_or_else(|_| DryRun::Unchecked("its dry run gave no result".to_owned())),
            Ok(Err(why)) => DryRun::Unchecked(why),
            Err(_) => DryRun::Unchecked(format!(
                "its dry run takes over {} s; to wait longer, increase --command-timeout",
                limit.as_secs()
            )),
        }
    }

    /// Returns the standard output of the command.
    async fn run_command(&self, request: &DryRunRequest) -> Result<String, String> {
        let arguments = request.command.trim_start_matches("lifeboat ");
        let provided = self.remote.as_ref().map(Remote::list_programs);
        let provided = serde_json::to_string(&provided.unwrap_or_default());
        let provided = provided.map_err(|error| error.to_string())?;
        let arguments =
            format!("{arguments} --dry-run --accept-loss --check-cure {}", quote(&provided));
        if let Some(host) = &request.host {
            return self.run_on_host(host, &arguments).await;
        }
        let program = self.seen.invocation.program.as_deref().unwrap_or(Path::new("lifeboat"));
        let mut command = Command::new("sh");
        command.arg("-c").arg(format!("exec \"$0\" {arguments}")).arg(program);
        command.stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
        // This directory is removed even if the dry run is killed.
        let scratch = tempfile::tempdir();
        command.envs(scratch.iter().map(|dir| ("TMPDIR", dir.path())));
        // The command repeats --user without its password.
        if self.seen.invocation.selection.get("user").is_some()
            && let Some(login) =
                self.connector().and_then(|connector| connector.options().credentials.as_ref())
        {
            command.env("LIFEBOAT_PASSWORD", login.password.reveal());
        }
        let output = command.output().await.map_err(|error| format!("cannot run sh: {error}"))?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
