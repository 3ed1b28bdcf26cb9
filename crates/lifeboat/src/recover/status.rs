//! `recover status`: where each host is.

use super::{progress_view::ProgressView, select_run::RunSelector};
use crate::{
    context::CommandContext,
    output::{self, Format},
    report::{Exit, Failure, help},
};
use recover::{
    Fleet, RecoveryRun, RunElsewhere, RunError, RunState, StepTime, describe_membership,
};
use serde::Serialize;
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

#[derive(Serialize)]
struct StatusJson {
    run: String,
    cluster: String,
    state: &'static str,
    hosts: Vec<HostJson>,
    steps: Vec<StepTime>,
}

#[derive(Serialize)]
struct HostJson {
    host: String,
    data: String,
    etcd: String,
    clients: String,
    last: String,
}

impl StatusArgs {
    pub(super) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let (runs, plan, journal) = self.selector.find_run()?;
        let has_ended = matches!(journal.run_state()?, RunState::RolledBack | RunState::Committed);
        let view = ProgressView::new(&plan.spec);
        let (found, elsewhere, served) = context.block_on(async {
            let fleet = Fleet::new(&plan.spec, view.watcher())?.with_patience(Duration::ZERO);
            let run = RecoveryRun { plan: &plan, journal: &journal, fleet: &fleet };
            let found = run.inspect_status().await;
            let elsewhere = if has_ended { Ok(()) } else { run.refuse_if_elsewhere().await };
            Ok((found, elsewhere, run.ask_who_serves().await))
        })?;
        // If the run has ended elsewhere, the journal here says so by now.
        let state = match (journal.run_state()?, &elsewhere) {
            (_, Err(RunError::Elsewhere { how: RunElsewhere::TakenOver { .. }, .. })) => {
                "taken over"
            }
            (RunState::Unfinished, _) => "unfinished",
            (RunState::RollingBack, _) => "being taken back",
            (RunState::Finished, _) => "finished",
            (RunState::RolledBack, _) => "taken back",
            (RunState::Committed, _) => "committed",
        };
        if let Err(error) = elsewhere {
            stderr_line!("{error}");
        }
        if let Some(changed) = describe_membership(&plan, &journal.lines()?) {
            stderr_line!("{changed}");
        }
        if let Some(followed) = runs.find_followed_run(&plan)?.filter(|_| state == "taken back") {
            stderr_line!(
                "the earlier run {followed} is in place, neither committed nor rolled back"
            );
        }
        let unknown: Vec<_> = found
            .iter()
            .filter_map(|(host, found)| Some((host.clone(), help(found.as_ref().err()?))))
            .collect();
        let hosts = found.into_iter().map(|(host, found)| match found {
            Ok(on) => {
                HostJson { host, data: on.data, etcd: on.etcd, clients: on.clients, last: on.last }
            }
            Err(error) => HostJson {
                host,
                data: "unknown".to_owned(),
                etcd: "unknown".to_owned(),
                clients: "unknown".to_owned(),
                last: error.to_string(),
            },
        });
        let mut hosts: Vec<_> = hosts.collect();
        let order: Vec<_> = plan.hosts().into_iter().map(|host| host.label).collect();
        for (label, serves) in served {
            match hosts.iter_mut().find(|known| known.host == label) {
                Some(known) => known.etcd += &format!(", {serves}"),
                // Only the host of the replaced member has files of the run.
                None => hosts.push(HostJson {
                    host: label,
                    data: "not touched".to_owned(),
                    etcd: serves,
                    clients: String::new(),
                    last: String::new(),
                }),
            }
        }
        let place = |host: &HostJson| order.iter().position(|label| *label == host.host);
        hosts.sort_by_key(place);
        let json = StatusJson {
            run: plan.run.clone(),
            cluster: plan.spec.cluster.to_string(),
            state,
            hosts,
            steps: journal.step_times()?,
        };
        output::print_result(&json.render(context.format))?;
        if context.format != Format::Json && !json.steps.is_empty() {
            stderr_line!("{}", describe_longest_steps(json.steps));
        }
        let Some((_, help)) = unknown.first() else { return Ok(()) };
        let labels: Vec<_> = unknown.iter().map(|(label, _)| label.as_str()).collect();
        Err(Failure::new(
            Exit::Unreachable,
            format!("cannot determine the status of {}", labels.join(", ")),
            help,
        ))
    }
}

fn describe_longest_steps(mut steps: Vec<StepTime>) -> String {
    let total: f64 = steps.iter().map(|time| time.seconds).sum();
    steps.sort_by(|a, b| b.seconds.total_cmp(&a.seconds));
    let longest = steps.iter().take(3).map(|time| format!("{} {:.1} s", time.step, time.seconds));
    format!("longest steps: {}; total {total:.1} s", longest.collect::<Vec<_>>().join(", "))
}

impl StatusJson {
    fn render(&self, format: Format) -> String {
        if format == Format::Json {
            return output::to_json_line(self);
        }
        // A host without a member is listed by its own name.
        let headers = ["member", "data", "etcd", "clients", "last"];
        // Programs that read the output line by line expect one host on each line.
        let table = match std::io::stdout().is_terminal() {
            true => output::draw_table,
            false => output::draw_wide_table,
        };
        let rows = self.hosts.iter().map(|on| {
            [&on.host, &on.data, &on.etcd, &on.clients, &on.last].map(Clone::clone).to_vec()
        });
        format!(
            "run {} of cluster {}: {}\n{}",
            self.run,
            self.cluster,
            self.state,
            table(&headers, &rows.collect::<Vec<_>>())
        )
    }
}
