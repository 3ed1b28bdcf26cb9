//! `doctor`: why etcd is down or at risk, and what cures it.

mod render;

pub(crate) use render::render_finding;

use crate::{
    context::CommandContext,
    output::{self, Format},
    report::{Exit, Failure},
};
use doctor::{Diagnosis, Examination, Scope};
use recover::{quote, spec::ClusterSpec};
use std::{path::PathBuf, time::Duration};

/// How long a member may take to serve a request, unless `--command-timeout` is set.
const PATIENCE: Duration = Duration::from_secs(5);

/// Find why etcd is down, and print the command that fixes it
///
/// Examines the etcd of this host, the --endpoints, a data directory, or the hosts
/// of a cluster file over SSH. Changes nothing without --fix. Exits with 0 only if
/// it finds no fault. Members have --command-timeout to respond.
///
/// Example:
///   lifeboat doctor prod.yaml
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct DoctorArgs {
    /// Data directory or cluster file [default: the etcd of this host]
    #[arg(value_name = "DIR|CLUSTER.yaml")]
    target: Option<PathBuf>,

    /// WAL directory of that data directory [default: DIR/member/wal]
    #[arg(long, value_name = "DIR", requires = "target")]
    wal_dir: Option<PathBuf>,

    /// Static lifeboat binary to run on the hosts of a cluster file [default: this binary]
    #[arg(long, value_name = "FILE", requires = "target")]
    agent: Option<PathBuf>,

    /// Answer a JSON request from stdin (internal)
    #[arg(long, hide = true, exclusive = true)]
    answer: bool,
}

impl DoctorArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        if self.answer {
            return answer(context);
        }
        let scope = self.choose_scope(context)?;
        let patience = context.connection.given_command_timeout()?.unwrap_or(PATIENCE);
        let on_waiting = |endpoint: &str| info_line!("waiting for {endpoint}");
        let diagnosis = context.block_on(async {
            let examination =
                Examination::run(&scope, &repeat_command(), patience, &on_waiting).await?;
            let diagnosis = examination.diagnose();
            examination.close().await;
            Ok(diagnosis)
        })?;
        print(context, &diagnosis)
    }

    fn choose_scope(&self, context: &CommandContext) -> Result<Scope, Failure> {
        let connection = &context.connection;
        if let Some(file) = self.target.as_ref().filter(|target| !target.is_dir()) {
            let program = self.agent.clone().map_or_else(std::env::current_exe, Ok)?;
            return Ok(Scope::Hosts {
                spec: ClusterSpec::load(file)?.into(),
                file: file.clone(),
                program,
            });
        }
        let options = connection.connect_options()?;
        let has_endpoints = connection.names_endpoints() || connection.listed_cluster()?.is_some();
        let endpoints = if has_endpoints { connection.endpoints()? } else { Vec::new() };
        let directory = self.target.clone().map(|data_dir| (data_dir, self.wal_dir.clone()));
        Ok(match directory {
            None if !has_endpoints => Scope::ThisHost(options),
            directory => Scope::Endpoints { options, endpoints, directory },
        })
    }
}

fn print(context: &CommandContext, diagnosis: &Diagnosis) -> Result<(), Failure> {
    output::print_result(&match context.format {
        Format::Json => output::to_json_line(diagnosis),
        _ => render::render(diagnosis),
    })?;
    diagnosis.failure().map_or(Ok(()), |kind| {
        let summary = diagnosis.faults().next().map(|fault| fault.summary.clone());
        Err(Failure { exit: kind.into(), error: summary.unwrap_or_default().into(), help: None })
    })
}

fn answer(context: &CommandContext) -> Result<(), Failure> {
    let input = std::io::read_to_string(std::io::stdin())?;
    let answer = context.block_on(async {
        doctor::answer_request(&input).await.map_err(|error| {
            let help = "this is an internal flag; all hosts need the same lifeboat version";
            Failure::new(Exit::Usage, format!("invalid request: {error}"), help)
        })
    })?;
    output::print_result(&answer)
}

/// This command line, without passwords and without the flags that only concern this run.
fn repeat_command() -> String {
    let mut words = vec!["lifeboat".to_owned()];
    let mut arguments = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    while let Some(word) = arguments.next() {
        let (flag, value) =
            word.split_once('=').map_or((&*word, None), |(flag, it)| (flag, Some(it)));
        let mut value =
            || value.map(str::to_owned).or_else(|| arguments.next()).unwrap_or_default();
        match flag {
            "--fix" | "--yes" | "--dry-run" | "-n" | "--json" => {}
            "--password" | "-w" | "--write-out" => drop(value()),
            "--user" => {
                words.push(format!("--user {}", quote(value().split(':').next().unwrap_or(""))));
            }
            _ if word.starts_with("-w") => {}
            _ => words.push(quote(&word)),
        }
    }
    words.join(" ")
}
