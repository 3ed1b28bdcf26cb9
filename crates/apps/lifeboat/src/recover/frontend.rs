//! Gives the `recover` crate's operations the command line: its flags, its output and its prompts.

use super::{
    args::{ClusterArgs, PatienceArgs, ProgramArgs},
    audit_record::record_run,
    confirm::confirm_by_name,
    local_member::to_login,
    next_commands::NextCommands,
    progress_view::show_progress,
    sheet::is_unattended,
};
use crate::{
    context::CommandContext, interrupt::Interrupt, member_data::report_state, report::Failure,
};
use futures::{FutureExt, future::LocalBoxFuture};
use hosts::spec::ClusterSpec;
use recover::{AgentProgram, Fleet, Frontend, OperationEvent, RecoveryPlan, Review};

/// How a plan is confirmed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Confirmation {
    Prompt,
    /// By `--yes`.
    Given,
    /// As a recovery sheet does it.
    Sheet,
}

/// A command that plans or runs a recovery. `S` selects its data.
pub(super) struct CommandLine<'a, S> {
    pub(super) context: &'a CommandContext,
    pub(super) cluster: &'a ClusterArgs,
    program: &'a ProgramArgs,
    patience: &'a PatienceArgs,
    pub(super) next: &'a NextCommands,
    /// The user and the password for etcd.
    login: Option<(String, String)>,
    pub(super) verbose: bool,
    pub(super) confirmation: Confirmation,
    pub(super) interrupt: Interrupt,
    pub(super) selection: S,
}

impl<'a, S> CommandLine<'a, S> {
    /// A command that prompts, and does not watch for signals yet.
    pub(super) fn new(
        context: &'a CommandContext,
        cluster: &'a ClusterArgs,
        program: &'a ProgramArgs,
        patience: &'a PatienceArgs,
        next: &'a NextCommands,
        selection: S,
    ) -> Result<Self, Failure> {
        Ok(Self {
            context,
            cluster,
            program,
            patience,
            next,
            login: to_login(&context.connection.connect_options()?),
            verbose: false,
            confirmation: Confirmation::Prompt,
            interrupt: Interrupt::default(),
            selection,
        })
    }
}

impl<S> Frontend for CommandLine<'_, S> {
    type Error = Failure;

    fn connect(&self, spec: &ClusterSpec) -> Result<Fleet, Failure> {
        let mut fleet = self.patience.connect(spec)?;
        fleet.login.clone_from(&self.login);
        Ok(fleet)
    }

    fn read_program(&self) -> Result<AgentProgram, Failure> {
        self.program.read_program()
    }

    fn show_plan(&self, plan: &RecoveryPlan, review: &Review) -> Result<(), Failure> {
        record_run(self.context, plan);
        self.cluster.print_before_run(self.context, plan, review, self.verbose)
    }

    fn confirm(&self, plan: &RecoveryPlan, review: &Review) -> Result<(), Failure> {
        let is_confirmed = match self.confirmation {
            Confirmation::Prompt => false,
            Confirmation::Given => true,
            Confirmation::Sheet => is_unattended(plan, review.may_split),
        };
        confirm_by_name(plan, "continue", is_confirmed, &self.interrupt)
    }

    fn watch_steps(&self, plan: &RecoveryPlan, fleet: Fleet) -> Fleet {
        // A run that is resumed may show no plan.
        record_run(self.context, plan);
        // Hosts that fetch the backup themselves need the store's credentials.
        let names = plan.pull.iter().flat_map(|pull| &pull.variables);
        let variables =
            names.filter_map(|name| Some((name.clone(), self.context.variables.text(name)?)));
        fleet.with_watcher(show_progress(&plan.spec)).with_variables(variables.collect())
    }

    fn report(&self, event: OperationEvent<'_>) {
        match event {
            OperationEvent::Selected { runs, run } => self.next.set_run(runs, run),
            OperationEvent::Outdated { run, reason, is_untouched } => {
                stderr_line!("unfinished run {run} is outdated: {reason}; planning a new run");
                if is_untouched {
                    let rollback = self.next.rollback(run);
                    stderr_line!("help: if no recovery is needed, run `{rollback}`");
                }
            }
            OperationEvent::Progress(text) => info_line!("{text}"),
            OperationEvent::Remark(text) => stderr_line!("{text}"),
            OperationEvent::Warning(text) => warning!("{text}"),
            OperationEvent::MemberState(state) => report_state(state),
        }
    }

    fn is_interrupted(&self) -> bool {
        self.interrupt.is_requested()
    }

    fn wait_for_interrupt(&self) -> LocalBoxFuture<'_, ()> {
        self.interrupt.wait().boxed_local()
    }
}
