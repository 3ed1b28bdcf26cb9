//! The steps of a run, as shell commands. What is printed, written as a script, and executed all comes from here.
//!
//! For each host that takes part, a step has a check that tells whether it is done, commands that do it and can be run again after any
//! interruption, and commands that undo it.
//!
//! ```text
//!   lock        hold        stop-clients ─ stop-etcd ─ set-aside ─ swap-in ─ start-etcd ─ verify ─ start-client-… ─ restart-…
//!   push send   (nothing that runs is touched)     │                            │
//!                                                  └── the mark in `member` ────┴── `started` in the run's folder
//! ```
//!
//! * Once `started` exists, nothing is stopped any more: a run that continues does not stop what it has started.
//! * Once the mark is in place, the current data are the new ones, and are not set aside any more.
//! * A rollback undoes all steps from the last to the first. To undo a step that was not done changes nothing.
//!
//! Functions that begin with `test_` return a shell expression whose exit code is 0 if the answer is yes. All others return commands.

use crate::{claim, kubernetes::CONTROLLER_MANAGER, plan::RecoveryPlan};
use data_swap::HostDirs;
use hosts::{
    facts::RunOutcome,
    quote_path,
    shell::{CLAIM_STEP, sync_file},
    spec::{ResolvedHost, Service},
};
use services::start_client_steps;
use std::path::Path;

pub(crate) mod actions;
mod backups;
mod data;
mod disks;
mod distribution;
mod files;
mod pulled;
mod replace;
mod rescue;
mod services;
mod swap;
mod verify;

pub(crate) use pulled::PulledDigests;
pub(crate) use verify::refuse_serving_by_hand;

/// The id of the step in which the hosts get the new data.
pub(crate) const SEND: &str = "send";
/// The ID of the step in which the hosts receive their files.
pub(crate) const STAGE_FILES: &str = "stage-files";
/// The ID of the last step.
pub(crate) const RESUME_BACKUPS: &str = "resume-backups";

/// One step of a run. Its hosts work on it at the same time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunStep {
    /// Names the step in the journal.
    pub id: String,
    /// Tells an operator what the step does.
    pub title: String,
    /// Describes its rollback, if the ID alone does not determine that.
    pub undo_title: Option<String>,
    /// How the step is carried out.
    pub kind: StepKind,
    /// The commands for each host that takes part.
    pub hosts: Vec<HostCommands>,
}

/// How a step is carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepKind {
    /// Each host runs its commands.
    Script,
    /// Each host is sent files, and then runs its commands.
    Send,
    /// A file is fetched from the host, which then runs its commands.
    Fetch,
    /// The members are asked, and their answers are compared with what was built.
    Verify,
    /// Objects are changed through the API server.
    Kubernetes,
    /// The cluster is asked to change its membership.
    Member(MemberChange),
}

/// How the membership of the cluster changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// The lost member is removed.
    Remove,
    /// The CORRUPT alarm is disarmed, if the remaining members hold the same data.
    Disarm,
    /// The new member is added.
    Add,
    /// The new member gets its vote when it has caught up.
    Promote,
}

/// The shell commands of one step on one host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostCommands {
    /// The index of the host in the plan.
    pub host: usize,
    /// Shell expression: exit 0 if this step is already complete on the host.
    pub check: String,
    /// Commands that do the step. They can be run again after any interruption.
    pub run: String,
    /// Commands that undo the step. They do nothing if the step was not begun.
    pub undo: String,
    /// What a person would run instead of `run`, where that needs `lifeboat`.
    pub by_hand: Option<String>,
}

/// Builds the commands for one host of a plan.
struct StepBuilder<'a> {
    number: usize,
    plan: &'a RecoveryPlan,
    host: &'a ResolvedHost,
    dirs: HostDirs,
    run_dir: String,
}

/// Lists all steps of a plan, in the order in which they run.
pub fn list_steps(plan: &RecoveryPlan) -> Vec<RunStep> {
    if let Some(replace) = &plan.replace {
        return replace::list_replacement_steps(plan, replace);
    }
    let hosts = plan.hosts();
    let builders = StepBuilder::for_hosts(plan, &hosts);
    let members = || builders.iter().filter(|builder| builder.host.member.is_some());
    let lock = builders.iter().map(StepBuilder::claim_host);
    let mut steps = vec![script_step(CLAIM_STEP, "Lock the hosts for this run", lock)];
    for builder in builders.iter().filter(|builder| plan.is_rescue_source(builder.host)) {
        steps.extend(builder.rescue_steps());
    }
    let where_needed = |id, title, build: &dyn Fn(&StepBuilder<'_>) -> Option<HostCommands>| {
        script_step(id, title, builders.iter().filter_map(build))
    };
    steps.extend([
        new_step(
            SEND,
            "Stage the new data next to the old data",
            if plan.pull.is_some() { StepKind::Script } else { StepKind::Send },
            members().filter(|builder| !builder.joins()).map(|builder| match &plan.pull {
                Some(pull) => builder.fetch_and_restore(pull),
                None => builder.finish_sent_data(),
            }),
        ),
        where_needed(STAGE_FILES, "Stage the hosts' files", &|it| it.stage_files()),
        where_needed("pause-backups", "Pause the backups", &|it| it.pause_backups()),
        where_needed("stop-clients", "Stop the etcd clients", &|it| {
            it.clients_to_stop().next().map(|_| it.stop_clients())
        }),
        script_step("stop-etcd", "Stop etcd", builders.iter().map(StepBuilder::stop_etcd)),
        script_step(
            "set-aside",
            "Move the old data aside",
            builders.iter().map(StepBuilder::set_aside),
        ),
        where_needed("install-files", "Install the hosts' files", &|it| it.install_files()),
    ]);
    let verify = new_step(
        "verify",
        "Wait for the cluster and verify it against the backup",
        StepKind::Verify,
        members().map(StepBuilder::verify_by_hand),
    );
    let resume = where_needed(RESUME_BACKUPS, "Resume the backups", &|it| it.resume_backups());
    if plan.files_only {
        steps.retain(|step| ![SEND, "pause-backups", "set-aside"].contains(&&*step.id));
        steps.push(where_needed("release", "Keep the kubelet stopped", &|it| {
            it.release_manifests()
        }));
    } else if plan.is_rancher() {
        steps.extend(distribution::list_rancher_steps(&builders));
        steps.extend([verify, resume]);
    } else {
        steps.extend([
            where_needed("hold-manifests", "Move your k0s manifests aside", &|it| {
                it.hold_manifests()
            }),
            script_step(
                "swap-in",
                "Move the new data into place",
                members().map(StepBuilder::swap_in),
            ),
            script_step("start-etcd", "Start all members", members().map(StepBuilder::start_etcd)),
            verify,
            where_needed("wait", "Wait for the API servers", &|it| it.wait_until_ready()),
        ]);
        steps.extend(start_client_steps(&members().collect::<Vec<_>>()));
        let controllers =
            steps.iter().position(|it| it.id == format!("start-{CONTROLLER_MANAGER}"));
        if let Some(position) = controllers.filter(|_| plan.changes_objects()) {
            steps.insert(position, change_objects_step(plan, &builders));
        }
        steps.push(resume);
    }
    steps.retain(|step| !step.hosts.is_empty());
    steps
}

fn change_objects_step(plan: &RecoveryPlan, builders: &[StepBuilder<'_>]) -> RunStep {
    let title = match plan.kubernetes.suspends_jobs {
        true => "Suspend the CronJobs and Jobs that would repeat",
        false => "Update the Nodes and ConfigMaps for the new hosts",
    };
    let label = plan.find_api_host().map(|host| host.label);
    let builder = builders.iter().filter(|it| Some(&it.host.label) == label.as_ref());
    let run = "# lifeboat uses the Kubernetes API";
    let parts = builder.map(|it| it.new_commands(String::new(), run.to_owned(), String::new()));
    new_step("change-objects", title, StepKind::Kubernetes, parts)
}

/// Shell expression: exit 0 if the host already has its new data.
pub(crate) fn test_has_new_data(plan: &RecoveryPlan, host: &ResolvedHost) -> String {
    let builder = StepBuilder::new(0, plan, host);
    if builder.joins() { "true".to_owned() } else { builder.test_has_new_data() }
}

/// Shell expression: exit 0 if etcd is stopped, and the run has not started it yet.
pub(crate) fn test_is_unstarted(plan: &RecoveryPlan, host: &ResolvedHost) -> String {
    let builder = StepBuilder::new(0, plan, host);
    format!("! {} && {}", builder.test_started(), builder.etcd_shell().test_is_stopped())
}

/// Shell expression: exit 0 if the run keeps etcd stopped, and has not started it yet.
fn test_awaits_start(plan: &RecoveryPlan, host: &ResolvedHost) -> String {
    let is_unstarted = test_is_unstarted(plan, host);
    match host.service {
        Service::Systemd(_) => is_unstarted,
        Service::StaticPod(_) => {
            let kept = StepBuilder::new(0, plan, host).etcd_shell().kept_manifest_path();
            format!("[ -e {kept} ] && {is_unstarted}")
        }
        Service::Command(_) => "false".to_owned(),
    }
}

/// A script that prints which data the host has: `old`, `new`, or `lost` if the run's data is gone.
/// It prints nothing while the run keeps etcd stopped, or if a disk is not mounted.
pub(crate) fn query_data_state(
    plan: &RecoveryPlan,
    host: &ResolvedHost,
    has_started: bool,
) -> String {
    let builder = StepBuilder::new(0, plan, host);
    let (awaits_start, run_dir) = (test_awaits_start(plan, host), &builder.run_dir);
    let disks = builder.required_disks().into_iter();
    let disks: String = disks.map(|it| disks::test_mounted(it) + " || return 0\n").collect();
    // A reinstalled host has no journal.
    let was_installed = has_started && plan.gets_new_data(host) && !builder.joins();
    plan.script_frame(host).read_only_script(&format!(
        "{disks}if [ -e {run_dir}/filling ] || {{ {awaits_start}; }}; then :\n\
         elif {}; then echo new\n\
         elif {was_installed} || grep -qsE ' done (swap-in|join-)' {run_dir}/journal; then echo lost\n\
         else echo old; fi",
        builder.test_swapped(),
    ))
}

/// Commands that remove new data that was never moved into place.
pub(crate) fn remove_staged_data(plan: &RecoveryPlan, host: &ResolvedHost) -> String {
    StepBuilder::new(0, plan, host).remove_partial_data()
}

/// Commands that create the parent folders of the new directories.
pub(crate) fn make_parent_dirs(plan: &RecoveryPlan, host: &ResolvedHost) -> String {
    StepBuilder::new(0, plan, host).make_parent_dirs()
}

/// The names of the clients that are stopped on the host.
pub(crate) fn list_stopped_clients(plan: &RecoveryPlan, host: &ResolvedHost) -> Vec<String> {
    let builder = StepBuilder::new(0, plan, host);
    builder.clients_to_stop().map(|client| client.service.name()).collect()
}

fn new_step(
    id: &str,
    title: &str,
    kind: StepKind,
    hosts: impl Iterator<Item = HostCommands>,
) -> RunStep {
    RunStep {
        id: id.to_owned(),
        title: title.to_owned(),
        undo_title: None,
        kind,
        hosts: hosts.collect(),
    }
}

fn script_step(id: &str, title: &str, hosts: impl Iterator<Item = HostCommands>) -> RunStep {
    new_step(id, title, StepKind::Script, hosts)
}

impl<'a> StepBuilder<'a> {
    fn for_hosts(plan: &'a RecoveryPlan, hosts: &'a [ResolvedHost]) -> Vec<Self> {
        hosts.iter().enumerate().map(|(number, host)| Self::new(number, plan, host)).collect()
    }

    fn new(number: usize, plan: &'a RecoveryPlan, host: &'a ResolvedHost) -> Self {
        let (dirs, run_dir) = (plan.host_dirs(host), plan.script_frame(host).run_dir());
        Self { number, plan, host, dirs, run_dir }
    }

    fn new_commands(&self, check: String, run: String, undo: String) -> HostCommands {
        HostCommands { host: self.number, check, run, undo, by_hand: None }
    }

    /// A step whose result may change once services run, so that a file records its completion.
    fn run_once(&self, id: &str, functions: &str, run: &str, undo: &str) -> HostCommands {
        let done = format!("{}/{id}.done", self.run_dir);
        let run = format!("{functions}{run}\ntouch {done}\n{}", sync_file(&done));
        let undo = if undo.is_empty() { String::new() } else { format!("{functions}{undo}") };
        self.new_commands(format!("[ -e {done} ]"), run, undo)
    }

    /// Shell expression: exit 0 if the run has started etcd with the new data, and has not stopped it since.
    fn test_started(&self) -> String {
        format!("[ -e {}/started ]", self.run_dir)
    }

    /// Shell expression: exit 0 if etcd has ever run with the new data, even if a rollback has stopped it since.
    fn test_has_run(&self) -> String {
        format!("[ -e {}/has-run ]", self.run_dir)
    }

    fn claim_host(&self) -> HostCommands {
        let lock = self.plan.script_frame(self.host).lock_path();
        self.new_commands(
            claim::test_process_holds(self.plan, &lock),
            claim::claim_host(self.plan, self.host, false),
            claim::end_and_release(self.plan, self.host, RunOutcome::TakenBack),
        )
    }
}

fn test_exists(path: &Path) -> String {
    format!("[ -e {} ]", quote_path(path))
}

fn test_absent(path: &Path) -> String {
    format!("[ ! -e {} ]", quote_path(path))
}

/// The parent folder of a directory, quoted for the shell.
fn quoted_parent(directory: &Path) -> String {
    quote_path(directory.parent().expect("a directory of etcd is not the root"))
}

#[cfg(test)]
mod tests;
