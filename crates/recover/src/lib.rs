//! A whole etcd cluster brought back over SSH.
//!
//! ```text
//!   YAML, or discovered ─▶ ClusterSpec ─┐
//!   hosts, over ssh     ─▶ HostFacts ───┼─▶ Plan (pure data) ─▶ steps ─▶ printed, or executed with a journal
//!   repository, or file ─▶ backup ──────┘
//! ```
//!
//! **Invariants:** what is printed is what is executed; a check on the host, not the journal, says whether a step is done; old data
//! are renamed, never changed and never deleted; nothing secret is in a plan, a journal or a list of processes.

mod adopt;
mod agent;
mod build;
mod claim;
mod comparison;
pub mod discover;
mod divergence;
mod facts;
mod guard;
mod journal;
mod lineage;
mod old_data;
mod plan;
pub mod platform;
mod point;
mod replace;
mod request;
mod rescue;
mod run;
mod runbook;
mod service;
mod shell;
mod source;
pub mod spec;
mod spec_changes;
mod ssh;
mod steps;
mod survey;
mod text;
mod transfer;

pub use adopt::{AdoptableRun, RunHistory, find_adoptable_runs};
pub use agent::{
    AgentAnswer, AgentQuestion, ExpectedHash, MembershipChange, WriteProbe, find_cluster_faults,
};
pub use build::{BuildError, BuiltData, DataHashes, build_member_data, sha256_of_file};
pub use claim::{PlacedRun, RunClaim, RunElsewhere, RunHolder, RunOutcome, UnreachedHosts};
pub use divergence::{DataHash, HashVote};
pub use facts::{EtcdDirectory, HostFacts, RivalManifest};
pub use guard::{ClusterInUse, ServingCluster, refuse_cluster_in_use};
pub use journal::{
    ClusterLock, FindRunError, Journal, JournalError, JournalLine, JournalLineKind, KnownRun,
    RunState, RunStore, StepTime,
};
pub use lineage::DataLineage;
pub use old_data::find_old_data_floor;
pub use plan::{
    AgentProgram, ChosenBackup, HeldHosts, PreflightFindings, PullSettings, RecoveryPlan,
    RevisionBump,
};
pub use replace::{DENIED, LEARNER_ON_DISK, MemberReplacement, ReplaceError};
pub use request::{PointMatch, RecoveryRequest, RequestedPoint};
pub use rescue::{
    DataDirContents, LogBeyondDatabase, RescueSource, RescuedSnapshot, SurvivingData,
    load_rescued_snapshot, most_recent_data,
};
pub use run::{
    Fleet, HostStatus, RecoveryRun, RollbackOutcome, RunError, RunEvent, RunWatcher,
    VerifiedCluster,
};
pub use runbook::{
    describe_built_data, describe_membership, describe_rollback, list_old_data, render_runbook,
    render_shell_script, render_summary, warn_not_serving,
};
pub use service::PodContainers;
pub use shell::{quote, quote_bytes, quote_path};
pub use source::{ChosenSource, MemberDataError, WantedMember};
pub use spec_changes::SpecChanged;
pub use ssh::{HostError, TemporaryAgents, ssh_command_line};
pub use steps::{HostCommands, MemberChange, RunStep, StepKind, list_steps};
pub use survey::ClusterSurvey;
pub use transfer::unpack_to_file;
