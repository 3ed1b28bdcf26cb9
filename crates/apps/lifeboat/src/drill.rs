//! `drill`: restores a point, starts a real etcd on it, and prints the report.

use crate::context::flags;
use crate::{
    colour::Tone,
    context::{CommandContext, block_on},
    interrupt::Interrupt,
    output::{self, Format},
    progress::start_status_line,
    report::{Exit, Failure},
    selection::selection,
};
use codec::Identities;
use drill::{ApiServerOptions, Drill, DrillOutcome, DrillTarget, RECOVERY_STEPS};
use hosts::discover::{has_container_engine, visit_this_host};
use repository::{
    Repository,
    drills::{DrillId, DrillReport, DrillStep},
};
use serde::Serialize;
use std::{path::PathBuf, sync::Arc};

/// Test a restore on a real etcd, and measure the recovery time
///
/// Restores a point to a private scratch directory, starts etcd on it, compares
/// HashKV and the key count, and removes everything again. The report is stored
/// in the repository. The running cluster is never contacted. A drill of doubtful
/// data, such as a point without keys, fails with exit code 3.
///
/// Example:
///   lifeboat drill --repo s3://backups/etcd --cluster prod --at random \
///       --identity identity.txt
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::cluster()), args(flags::keys()))]
pub(crate) struct DrillArgs {
    /// Backup name or a prefix of it, a pin, a mark, or any point of --at
    #[arg(value_name = "BACKUP", value_parser = parse_target, conflicts_with = "at")]
    backup: Option<DrillTarget>,

    /// Point to test: latest, random, revision:N, time:TIME, mark:NAME or a backup name
    #[arg(long, value_name = "POINT", default_value = "latest", value_parser = parse_target)]
    at: DrillTarget,

    /// etcd binary of the cluster's minor version [default: search this host]
    #[arg(long, value_name = "BINARY")]
    etcd: Option<PathBuf>,

    /// Also start this API server, and compare the objects that it lists with the keys
    #[arg(long, value_name = "BINARY")]
    kube_apiserver: Option<PathBuf>,

    /// The API server's EncryptionConfiguration [default: the one included in the backup]
    #[arg(long, value_name = "FILE", requires = "kube_apiserver")]
    encryption_config: Option<PathBuf>,

    /// The API server's etcd prefix [default: detected]
    #[arg(long, value_name = "PREFIX", requires = "kube_apiserver")]
    etcd_prefix: Option<String>,

    /// Directory for the scratch directory; needs twice the database size [env: LIFEBOAT_SPOOL_DIR]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    /// Run as the service's best-effort drill does (internal, for `init`)
    #[arg(long, hide = true)]
    best_effort: bool,
}

#[derive(Serialize)]
struct DrillJson<'a> {
    name: Option<DrillId>,
    #[serde(flatten)]
    report: &'a DrillReport,
}

fn parse_target(text: &str) -> Result<DrillTarget, units::InvalidPoint> {
    if text == "random" { Ok(DrillTarget::Random) } else { text.parse().map(DrillTarget::Point) }
}

impl DrillArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let place = context.repository()?;
        let config = context.config.settings()?;
        let scratch_parent = context.spool_dir(self.spool_dir.as_ref())?;
        let keys = place.tag_keys()?;
        let store = place.store.clone();
        let load_identities = move || {
            place.configured_identities().unwrap_or_else(|failure| {
                failure.warn();
                Identities::none()
            })
        };
        let identities = std::sync::LazyLock::new(load_identities);
        let (encryption_config, etcd_prefix) = (self.encryption_config, self.etcd_prefix);
        // The text report lists the steps, so there they are shown only while the drill runs.
        let status = (context.format != Format::Json).then(start_status_line);
        let shown = status.clone();
        let show_step = move |step: &DrillStep| match &shown {
            Some(status) => status.set_message(format!("drill running; last step: {}", step.name)),
            None => info_line!("{}: {}", step.name, step.detail),
        };
        let outcome = block_on(async {
            let repository = Repository::open(store).await?.with_keys(&keys);
            let cluster = context.select_cluster(&repository).await?;
            let configured = config.and_then(|config| config.cluster(&cluster));
            let copy = match configured.filter(|_| self.etcd.is_none() && !self.best_effort) {
                Some(cluster) => copy_container_etcd(cluster, &scratch_parent).await,
                None => None,
            };
            let scheduled = configured.and_then(|cluster| cluster.drill.as_ref()?.etcd.clone());
            let found = match self.best_effort {
                true => scheduled,
                false => copy.as_ref().map(|directory| directory.path().join("etcd")),
            };
            let drill = Drill {
                keys_kept_elsewhere: configured.map(|it| it.keys_kept_elsewhere),
                cluster,
                repository,
                target: self.backup.unwrap_or(self.at),
                identities: Arc::new(move || Identities::clone(&identities)),
                scratch_parent,
                reserve_backup_space: self.best_effort,
                is_best_effort: self.best_effort,
                etcd: self.etcd.or(found),
                api_server: (self.kube_apiserver).map(|binary| ApiServerOptions {
                    binary,
                    encryption_config,
                    etcd_prefix,
                }),
                selection: selection(),
                on_step: Arc::new(show_step),
            };
            Ok(drill.run(Interrupt::watch()?.wait()).await)
        });
        if let Some(status) = status {
            status.finish_and_clear();
        }
        print_outcome(context, outcome?)
    }
}

/// Returns a temporary directory with the etcd of the cluster's container, if it runs on this host.
async fn copy_container_etcd(
    cluster: &settings::ClusterSettings,
    parent: &std::path::Path,
) -> Option<tempfile::TempDir> {
    let mut report = has_container_engine().then(visit_this_host)?.await;
    report.select(&cluster.endpoints, cluster.local_data_dir());
    let (container, directory) = (report.etcd?.container?, tempfile::tempdir().ok()?);
    let binary = directory.path().join("etcd");
    container.copy_etcd(&binary)?;
    let checked = drill::check_etcd(Some(binary), None, parent.to_owned()).await;
    checked.map_err(|error| info_line!("note: cannot use the container's etcd: {error}")).ok()?;
    Some(directory)
}

fn print_outcome(context: &CommandContext, outcome: DrillOutcome) -> Result<(), Failure> {
    let DrillOutcome { report, stored, error } = outcome;
    for note in &report.notes {
        info_line!("note: {note}");
    }
    for warning in &report.warnings {
        warning!("{warning}");
    }
    let name = stored.as_ref().and_then(|stored| stored.as_ref().ok().copied());
    if let Some(Err(error)) = &stored {
        let reason = etcd_live::one_line(error);
        warning!("the report was not stored, so `lifeboat status` omits it: {reason}");
    }
    match context.format {
        Format::Json => {
            output::print_result(&output::to_json_line(&DrillJson { name, report: &report }))?;
        }
        _ => {
            let tone = Tone::of_verdict(report.failure.is_none());
            output::print_verdict(tone, &render_verdict(&report), &render_details(&report, name))?;
        }
    }
    let Some(error) = error else { return Ok(()) };
    let details = error.private_detail().into_iter().flat_map(str::lines);
    let message = details.fold(error.to_string(), |text, line| text + "\ncaused by: " + line);
    let help = report.failure.and_then(|failure| failure.help);
    Err(Failure { exit: Exit::from(error.kind()), error: message.into(), help })
}

fn render_verdict(report: &DrillReport) -> String {
    let verdict = match (&report.failure, report.warnings.len()) {
        (Some(failure), _) => format!("failed: {}", failure.cause.summary()),
        (None, 0) => "passed".to_owned(),
        (None, 1) => "passed with 1 warning".to_owned(),
        (None, warnings) => format!("passed with {warnings} warnings"),
    };
    format!("Drill of {} {verdict}", report.cluster)
}

fn render_details(report: &DrillReport, name: Option<DrillId>) -> String {
    let mut text = "\n".to_owned();
    if let Some(point) = &report.point {
        text += &format!(
            "Point: {}, revision {} of {:.0}, from backup {}{}\n",
            report.requested,
            point.revision,
            point.time,
            point.backup,
            if point.from_history { " and history" } else { "" },
        );
    }
    if !report.steps.is_empty() {
        let header = ["STEP", "RESULT", "TIME", "DETAIL"].map(str::to_owned).to_vec();
        let rows: Vec<_> = [header].into_iter().chain(report.steps.iter().map(to_row)).collect();
        text += &format!("\n{}\n", output::align_columns(&rows));
    }
    if let Some(seconds) = report.recovery_seconds {
        text += &format!(
            "Recovery time: {seconds:.2} s for one member on this host (the steps marked *).\n\
             It excludes noticing the outage, other members and restarting clients.\n"
        );
    }
    text + &name.map_or_else(String::new, |name| format!("Report: {name}\n"))
}

fn to_row(step: &DrillStep) -> Vec<String> {
    let mark = if RECOVERY_STEPS.contains(&&*step.name) { " *" } else { "" };
    vec![
        step.name.clone(),
        if step.passed { "passed" } else { "failed" }.to_owned(),
        format!("{:.2} s{mark}", step.seconds),
        step.detail.clone(),
    ]
}
