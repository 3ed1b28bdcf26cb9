//! `recover adopt`: a run whose machine is gone goes on from this one.

use super::{
    args::{ClusterArgs, PatienceArgs},
    confirm::unless_interrupted,
    next_commands::NextCommands,
    progress_view::ProgressView,
    run::update_spec,
};
use crate::{
    context::CommandContext,
    interrupt::Interrupt,
    output,
    report::{Exit, Failure},
};
use jiff::Timestamp;
use recover::{
    Fleet, HostFacts, Journal, RecoveryPlan, RunState, RunStore, find_adoptable_runs,
    spec::ClusterSpec,
};
use std::collections::BTreeMap;

/// Take over a recovery that was started on another machine
///
/// Without RUN, lists the runs found on the hosts, and who started them. With RUN,
/// takes that run over so that you can resume, roll back or commit it from here.
/// The original process can no longer change the hosts. Unreachable hosts are
/// reported and skipped.
///
/// Example:
///   lifeboat recover adopt prod.yaml 20261122t160000-12ab
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct AdoptArgs {
    #[command(flatten)]
    cluster: ClusterArgs,

    /// ID of the run to take over
    #[arg(value_name = "RUN")]
    run: Option<String>,

    #[command(flatten)]
    patience: PatienceArgs,
}

/// The labels of hosts that did not answer.
struct AbsentHosts(Vec<String>);

impl AdoptArgs {
    pub(super) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let spec = self.cluster.load_spec()?;
        let runs = self.cluster.runs.open_store()?;
        let lock = runs.lock_cluster(&spec.cluster)?;
        let next = NextCommands::for_cluster(&self.cluster);
        let interrupt = Interrupt::watch()?;
        let (facts, absent) = self.inspect_hosts(context, &spec, &interrupt)?;
        let adoptable = find_adoptable_runs(&facts);
        let list: String = adoptable.iter().map(|run| format!("{run}\n")).collect();
        if adoptable.is_empty() {
            return Err(Failure::new(
                Exit::Failed,
                format!(
                    "no active or uncommitted run was found on {}",
                    absent.describe_others("these hosts")
                ),
                "if the run used a different ssh.state-dir, set that in the cluster file; to \
                 list past runs on a host: `ls -d DATA-DIR.lifeboat-* DATA-DIR/*.lifeboat-*`",
            ));
        }
        let Some(wanted) = &self.run else {
            output::print_result(&list)?;
            for run in adoptable.iter().map(|adoptable| &adoptable.claim.run) {
                match open_own_run(context, &runs, &spec, run, &interrupt) {
                    Ok(Some((plan, journal))) => {
                        let follow_up = next.follow_up(&plan, journal.run_state()?);
                        stderr_line!("help: run {run} belongs to this machine: {follow_up}");
                    }
                    _ => stderr_line!(
                        "help: only if that machine is permanently unavailable: {}",
                        next.adopt(run)
                    ),
                }
            }
            return Ok(());
        };
        if let Some((plan, journal)) = open_own_run(context, &runs, &spec, wanted, &interrupt)? {
            return Err(Failure::new(
                Exit::Refused,
                format!("run {wanted} already belongs to this machine"),
                format!(
                    "{}; `{}` shows its progress",
                    next.follow_up(&plan, journal.run_state()?),
                    next.status(wanted)
                ),
            ));
        }
        if !adoptable.iter().any(|adoptable| adoptable.claim.run == *wanted) {
            return Err(Failure::new(
                Exit::Refused,
                format!(
                    "run {wanted} was not found on {}; these runs can be adopted:\n{}",
                    absent.describe_others("the hosts"),
                    list.trim_end()
                ),
                "specify one of these runs, if its machine is permanently unavailable",
            ));
        }
        stderr_text!("{list}");
        lock.name_run(wanted);
        let plan = self.load_stored_plan(context, spec, wanted, &absent, &interrupt)?;
        let state = take_over(context, &runs, &plan, &absent, &interrupt)?;
        output::print_result(&format!(
            "{}: this machine has adopted run {wanted}\n",
            plan.spec.cluster
        ))?;
        if !absent.0.is_empty() {
            stderr_line!(
                "warning: the run's progress on {} is not known; the next command checks it and \
                 must reach all hosts (`--patience 10m` waits for a host that is booting)",
                absent.0.join(", ")
            );
        }
        stderr_line!("help: {}", next.follow_up(&plan, state));
        Ok(())
    }

    /// Inspects the hosts, and finds out which do not answer.
    fn inspect_hosts(
        &self,
        context: &CommandContext,
        spec: &ClusterSpec,
        interrupt: &Interrupt,
    ) -> Result<(BTreeMap<String, HostFacts>, AbsentHosts), Failure> {
        let view = ProgressView::new(spec);
        let (facts, errors) = unless_interrupted(context, interrupt, async {
            let fleet = self.patience.apply_before_run(Fleet::new(spec, view.watcher())?);
            Ok(fleet.inspect_answering_hosts(&RecoveryPlan::new_run_id(Timestamp::now())?).await?)
        })?;
        view.clear();
        errors.iter().for_each(|error| stderr_line!("warning: {error}"));
        let labels = spec.resolve_hosts().into_iter().map(|host| host.label);
        let absent = labels.filter(|label| !facts.contains_key(label)).collect();
        Ok((facts, AbsentHosts(absent)))
    }

    /// Loads the plan that the hosts have stored, and updates it with the current cluster's file. Nothing is taken over yet.
    fn load_stored_plan(
        &self,
        context: &CommandContext,
        spec: ClusterSpec,
        wanted: &str,
        absent: &AbsentHosts,
        interrupt: &Interrupt,
    ) -> Result<RecoveryPlan, Failure> {
        let view = ProgressView::new(&spec);
        let plan = unless_interrupted(context, interrupt, async {
            let fleet = Fleet::new(&spec, view.watcher())?.without_hosts(&absent.0);
            Ok(fleet.find_stored_plan(wanted).await?)
        })?;
        let plan = plan.ok_or_else(|| {
            let hosts = absent.describe_others("the hosts");
            Failure::new(
                Exit::Failed,
                format!("the plan of run {wanted} was not found on {hosts}"),
                "to restore a host manually, see docs/recover/resume-and-roll-back.md",
            )
        })?;
        if plan.spec.cluster != spec.cluster {
            return Err(Failure::new(
                Exit::Refused,
                format!(
                    "run {wanted} belongs to cluster {}, not {}",
                    plan.spec.cluster, spec.cluster
                ),
                format!("correct `cluster` in {}", self.cluster.spec.display()),
            ));
        }
        let copy = stored_plan_path(&plan, absent);
        let next = NextCommands::for_cluster(&self.cluster);
        update_spec(plan, spec, &next).map_err(|refused| Failure {
            help: Some(format!(
                "nothing was changed; adopt the run with the original cluster file, which is stored on the hosts under `spec:` in {copy}"
            )),
            ..refused
        })
    }
}

/// Opens the run if it belongs to this machine.
fn open_own_run(
    context: &CommandContext,
    runs: &RunStore,
    spec: &ClusterSpec,
    run: &str,
    interrupt: &Interrupt,
) -> Result<Option<(RecoveryPlan, Journal)>, Failure> {
    let view = ProgressView::new(spec);
    unless_interrupted(context, interrupt, async {
        Ok(runs.open_own_run(run, view.watcher()).await?)
    })
}

/// Makes the run one of this machine, and claims the hosts that answer.
fn take_over(
    context: &CommandContext,
    runs: &RunStore,
    plan: &RecoveryPlan,
    absent: &AbsentHosts,
    interrupt: &Interrupt,
) -> Result<RunState, Failure> {
    let view = ProgressView::new(&plan.spec);
    let state = unless_interrupted(context, interrupt, async {
        let fleet = Fleet::new(&plan.spec, view.watcher())?.without_hosts(&absent.0);
        Ok(runs.take_over(plan.clone(), &fleet).await?)
    })?;
    view.clear();
    Ok(state)
}

/// The path at which a host that answers has stored the plan.
fn stored_plan_path(plan: &RecoveryPlan, absent: &AbsentHosts) -> String {
    let host = plan.hosts().into_iter().find(|host| !absent.0.contains(&host.label));
    let Some(host) = host else { return "plan.yaml".to_owned() };
    let below = format!("recover/{}/{}/plan.yaml", plan.run, host.label);
    format!("{}:{}", host.host, host.state_dir.join(below).display())
}

impl AbsentHosts {
    /// Names the hosts that have answered. `all` is what they are called if none is absent.
    fn describe_others(&self, all: &str) -> String {
        match self.0.is_empty() {
            true => all.to_owned(),
            false => format!("{all} that responded (all except {})", self.0.join(", ")),
        }
    }
}
