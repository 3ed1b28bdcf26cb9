//! Runs the drill that ends a new setup.
//!
//! It runs in the service's sandbox, with its priority and its memory limit. That keeps it harmless,
//! and shows whether the weekly drills will work.

use crate::{CONFIG_FILE, SetupPlan, sandbox::Service, service::UNIT};
use repository::drills::{DrillCause, DrillFailure, DrillReport};
use settings::Settings;
use std::{ffi::OsStr, path::Path, time::Duration};

const TIME_LIMIT: Duration = Duration::from_mins(15);

/// How the first drill has ended.
#[derive(Clone, Debug)]
pub enum FirstDrill {
    /// It passed, with this recovery time in seconds.
    Passed(f64),
    /// It does not apply to this host. The text says why, and how to enable it.
    Skipped(String),
    /// It should have passed, but failed for this reason, which does not concern the data.
    Failed(String),
    /// It found damaged or doubtful data.
    Damaged(DrillFailure),
}

impl SetupPlan {
    /// Whether this setup ends with a drill. An existing config file keeps its behaviour.
    pub fn has_first_drill(&self) -> bool {
        self.is_first() && self.monitor.is_some()
    }

    /// Drills the latest point. Call it after the plan has been applied.
    pub fn run_first_drill(&self) -> FirstDrill {
        let settings = Settings::parse(&self.config).ok();
        if settings.is_none_or(|settings| settings.clusters[0].drill.is_none()) {
            return FirstDrill::Skipped(
                "this host has no private key; run `lifeboat drill --identity FILE` where the key is"
                    .to_owned(),
            );
        }
        match run_in_sandbox() {
            Ok(DrillReport { failure: None, recovery_seconds, .. }) => {
                FirstDrill::Passed(recovery_seconds.unwrap_or_default())
            }
            Ok(DrillReport { failure: Some(failure), .. }) => match failure.cause {
                cause if cause.is_damage() => FirstDrill::Damaged(failure),
                // `Other` includes the limits of a best-effort drill.
                DrillCause::EtcdNotFound
                | DrillCause::WrongEtcdVersion
                | DrillCause::DiskFull
                | DrillCause::Other => FirstDrill::Skipped(explain(failure)),
                _ => FirstDrill::Failed(explain(failure)),
            },
            Err(reason) => FirstDrill::Failed(format!("{reason}; run `lifeboat drill`")),
        }
    }
}

fn run_in_sandbox() -> Result<DrillReport, String> {
    let service = Service::using(Path::new(CONFIG_FILE));
    let service = service.ok_or_else(|| format!("{UNIT} does not run Lifeboat directly"))?;
    let arguments = ["drill", "--best-effort", "--quiet", "--json", "--config", CONFIG_FILE];
    service.run(&arguments.map(OsStr::new), TIME_LIMIT)
}

fn explain(failure: DrillFailure) -> String {
    match failure.help {
        // That hint names a flag of `lifeboat drill`.
        _ if matches!(failure.cause, DrillCause::EtcdNotFound | DrillCause::WrongEtcdVersion) => {
            format!(
                "{}; to enable drills, set `drill.etcd` in {CONFIG_FILE} to such a binary",
                failure.message
            )
        }
        Some(help) => format!("{}; {help}", failure.message),
        None => format!("{}; run `lifeboat drill`", failure.message),
    }
}
