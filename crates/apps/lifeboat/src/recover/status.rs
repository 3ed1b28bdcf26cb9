//! `recover status`: where each host is.

use super::{progress_view::show_progress, select_run::RunSelector};
use crate::{
    context::{CommandContext, block_on},
    output::{self, Format},
    report::{Exit, Failure, help},
};
use recover::{Fleet, HostProgress, RecoveryRun, RunReport, StepTime};
use std::{io::IsTerminal, time::Duration};

/// Show the progress of a recovery on each host
///
/// Example:
///   lifeboat recover status prod
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    selector: RunSelector,
}

impl StatusArgs {
    pub(super) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let (runs, plan, journal) = self.selector.find_run(context)?;
        let report = block_on(async {
            let fleet = Fleet::new(&plan.spec, show_progress(&plan.spec))?;
            let fleet = &fleet.with_patience(Some(Duration::ZERO));
            Ok(RecoveryRun { plan: &plan, journal: &journal, fleet }.report(&runs).await?)
        })?;
        output::print_result(&render(&report, context.format))?;
        if context.format != Format::Json && !report.steps.is_empty() {
            stderr_line!("{}", describe_longest_steps(report.steps));
        }
        let unknown = report.hosts.iter().filter_map(|it| Some((&*it.host, it.error.as_ref()?)));
        let (labels, errors): (Vec<_>, Vec<_>) = unknown.unzip();
        let Some(first) = errors.first() else { return Ok(()) };
        Err(Failure::new(
            Exit::Unreachable,
            format!("cannot determine the status of {}", labels.join(", ")),
            help(*first),
        ))
    }
}

fn describe_longest_steps(mut steps: Vec<StepTime>) -> String {
    let total: f64 = steps.iter().map(|time| time.seconds).sum();
    steps.sort_by(|a, b| b.seconds.total_cmp(&a.seconds));
    let longest = steps.iter().take(3).map(|time| format!("{} {:.1} s", time.step, time.seconds));
    format!("longest steps: {}; total {total:.1} s", longest.collect::<Vec<_>>().join(", "))
}

fn render(report: &RunReport, format: Format) -> String {
    if format == Format::Json {
        return output::to_json_line(report);
    }
    // A host without a member is listed by its own name.
    let headers = ["member", "data", "etcd", "clients", "last"];
    // Programs that read the output line by line expect one host on each line.
    let table = match std::io::stdout().is_terminal() {
        true => output::draw_table,
        false => output::draw_wide_table,
    };
    let rows = report.hosts.iter().map(|HostProgress { host, status: on, .. }| {
        [host, &on.data, &on.etcd, &on.clients, &on.last].map(Clone::clone).to_vec()
    });
    format!(
        "run {} of cluster {}: {}\n{}",
        report.run,
        report.cluster,
        report.state,
        table(&headers, &rows.collect::<Vec<_>>())
    )
}
