//! Recovers a whole etcd cluster, on this host or over SSH.
//!
//! ```text
//!   YAML, or discovered ─▶ ClusterSpec ─┐
//!   hosts, over ssh     ─▶ HostFacts ───┼─▶ Plan (pure data) ─▶ steps ─▶ printed, or executed with a journal
//!   repository, or file ─▶ backup ──────┘
//! ```
//!
//! | modules | role |
//! | --- | --- |
//! | `operation` | the entry points, `Recovery` and `Replacement`, which call all others |
//! | `survey`, `agent` | the state of hosts and members; the agent queries etcd on its own host |
//! | `setup` | without a cluster file: finds the hosts, and the files and backup service of each |
//! | `planner` | gathers the facts, and turns them into a plan and its refusals |
//! | `choice`, `evidence`, `source` | which source has the most data, and what is restored |
//! | `guard`, `selection` | whether the cluster may be stopped, and which backup is read |
//! | `left_out` | whether the members that a recovery leaves out have quorum |
//! | `plan`, `steps`, `runbook` | the run as data, as shell scripts, and as printed text |
//! | `run`, `journal` | execution, resume, rollback and commit, and their record |
//! | `rescue`, `replace` | recovery from a member's data, and replacement of one member |
//! | `claim`, `adopt` | the locks on the hosts, and the takeover of another machine's run |
//!
//! The `hosts` crate has the cluster file, discovery and SSH.
//!
//! **Invariants:** what is printed is what is executed; a check on the host, not the journal, says whether a step is done; old data
//! are renamed, never changed and never deleted; nothing secret is in a plan, a journal or a list of processes.

mod adopt;
mod agent;
mod build;
mod choice;
mod claim;
mod comparison;
mod evidence;
mod guard;
mod journal;
mod kubernetes;
mod left_out;
mod operation;
mod plan;
mod planner;
mod point;
mod replace;
mod request;
mod rescue;
mod run;
mod runbook;
mod selection;
mod set_aside;
mod setup;
mod source;
mod spec_changes;
mod steps;
mod survey;
mod text;

pub use adopt::{AdoptError, AdoptableRun, RunHistory, find_adoptable_runs};
pub use agent::{AgentAnswer, AgentQuestion, ExitQuestion, MembershipChange, WriteProbe};
pub use build::{BuildError, BuiltData, DataHashes, build_member_data};
pub use choice::{Alternative, Alternatives, DistantSource};
pub use claim::{RunElsewhere, RunHolder, UnreachedHosts};
pub use comparison::Newer;
pub use evidence::DataEvidence;
pub use guard::{ClusterInUse, ServingCluster};
pub use journal::{
    ClusterLock, EtcdState, FindRunError, Journal, JournalError, JournalLine, JournalLineKind,
    RunState, RunStore, StepTime,
};
pub use kubernetes::{
    ApiAccess, ApiServer, KubeconfigQuestion, KubernetesPlan, KubernetesQuestion, KubernetesReport,
    LaterObjects,
};
pub use left_out::{LeftOut, MemberList, SplitRisk, StoredMembers};
pub use operation::{
    BackupReader, BackupSource, FinishedRun, Frontend, Located, OperationEvent, OtherOptions,
    Proposed, Question, Recovery, RecoveryError, RecoveryFrontend, RecoveryOptions, Replacement,
    ReplacementFrontend, ReplacementOptions, Start,
};
pub use plan::{
    AgentProgram, ChosenBackup, HeldHosts, KeyBaseline, PreflightFindings, PullSettings,
    RecoveryPlan, RevisionBump,
};
pub use planner::{Goal, Original, PlanError, PlanFacts, PlanRequest, Refusal, Review, plan_run};
pub use point::is_snapshot_file;
pub use replace::{LEARNER_ON_DISK, MemberReplacement, PeerHints, ReplaceError};
pub use request::{PointMatch, RecoveryRequest, RequestedPoint};
pub use rescue::{
    DataDirContents, LogBeyondDatabase, RescueSource, RescuedSnapshot, SurvivingData,
    most_recent_data,
};
pub use run::{
    Fleet, HostProgress, HostStatus, RecoveryRun, RollbackOutcome, RollbackStage, RunError,
    RunEvent, RunReport, RunStanding, RunWatcher, VerifiedCluster,
};
pub use runbook::{
    describe_built_data, describe_loss, describe_membership, describe_not_serving,
    describe_rollback, list_old_data, render_brief, render_runbook, render_shell_script,
    render_summary,
};
pub use selection::{BackupLocation, select_cluster, select_point};
pub use set_aside::SetAsideData;
pub use setup::{
    DiscoveredCluster, DiscoveryError, DiscoveryRequest, HostAmbiguity, HostSecrets, HostSetup,
    StepInputs, find_obstacles, list_manual_steps,
};
pub use source::{ChosenSource, MemberDataError};
pub use spec_changes::SpecChanged;
pub use steps::{HostCommands, MemberChange, RunStep, StepKind, list_steps};
pub use survey::ClusterSurvey;
