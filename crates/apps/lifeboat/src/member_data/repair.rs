use super::{
    StateArgs, StateJson, print_first_findings, report::report_state_with_warnings, report_state,
};
use crate::context::flags;
use crate::{
    audit_trail,
    context::{CommandContext, block_on},
    doctor::{
        cure_check::{CureCheckArgs, describe_refusal, print_dry_run},
        diagnose, print_cure, render_finding,
    },
    interrupt::Interrupt,
    loss::{on_loss, print_accepted},
    other_etcd::is_other_etcd,
    output::{self, Format, humanize_bytes},
    report::{Exit, Failure, help},
    warnings,
};
use advice::{OnLoss, quote_local_path};
use data_dir::repair::{
    LaterWrites, OutdatedRepair, RepairError, RepairOptions, RepairPlan, UndoReport,
    find_outdated_repair, repair, undo_repair,
};
use data_dir::{OfflineError, StoppedMember};
use doctor::{Cause, Diagnosis, DryRun, Finding, Outcome, Severity, diagnose_directory};
use hosts::{discover::visit_this_host_for, platform::Installation};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};
use units::Revision;

/// An etcd in a crash loop has its files open for a moment, so doctor's dry run tries again.
const LOCK_ATTEMPTS: usize = 8;
const LOCK_WAIT: Duration = Duration::from_millis(300);

/// Repair a corrupted etcd data directory using its WAL
///
/// Stop etcd first. The member keeps its identity, and the replaced files are
/// kept in DIR/lifeboat-repair-N. If etcd has purged the start of its WAL, pass
/// --base or --repo. If the backups have more data, or the member must be
/// replaced, it prints that cure and exits with 5. A repair that would lose data
/// exits with 3 unless the loss is accepted.
///
/// Example:
///   lifeboat repair /var/lib/etcd --dry-run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::cluster()), args(flags::keys()))]
pub(crate) struct RepairArgs {
    /// Data directory (the parent of `member`)
    #[arg(id = "member_dir", value_name = "DIR")]
    data_dir: PathBuf,

    /// WAL directory of that member [default: DIR/member/wal]
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,

    /// Show the damage and the planned repair, without changing anything
    #[arg(long, short = 'n')]
    pub(crate) dry_run: bool,

    /// Where to build the new files and keep the old ones; use another disk if this one is full
    /// [default: DIR]
    #[arg(long, value_name = "DIR")]
    aside_dir: Option<PathBuf>,

    /// If the database and the WAL disagree, use the WAL and drop the writes that only the database
    /// has
    #[arg(long, conflicts_with = "undo")]
    prefer_wal: bool,

    /// Undo the last repair; the repaired files are kept
    #[arg(long, conflicts_with_all = ["at", "salvage", "bases", "other_members"])]
    undo: bool,

    #[command(flatten)]
    state: StateArgs,

    #[command(flatten)]
    check: CureCheckArgs,
}

#[derive(serde::Serialize)]
struct RepairJson<'a> {
    /// `sound`, `planned` or `repaired`.
    result: &'static str,
    /// The same as `result`. The manual shows both names.
    outcome: &'static str,

    member: &'a str,
    member_id: String,
    cluster_size: usize,
    revision: Revision,
    database_bytes: Option<u64>,
    log_bytes: Option<u64>,
    kept_in: Option<String>,
    /// What else `lifeboat doctor` finds in the directory.
    findings: &'a [Finding],
    #[serde(flatten)]
    state: StateJson,
}

impl RepairArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        if self.check.is_requested() {
            let refuse = |failure: Failure| DryRun::Refused(describe_refusal(&failure));
            return print_dry_run(&self.check_cure(context).unwrap_or_else(refuse));
        }
        let mut member = self.state.choose_state(&self.data_dir, self.wal_dir.clone())?;
        member.prefer_wal = self.prefer_wal;
        let (aside_dir, dry_run) = (self.aside_dir.as_deref(), self.dry_run);
        if let Some(outdated) = find_outdated_repair(&member)? {
            report_outdated(&outdated);
        }
        if !dry_run {
            self.begin_record(context);
        }
        if self.undo {
            let undone = undo_repair(&member, aside_dir, dry_run, on_loss())?;
            undone.later_writes.iter().for_each(report_later_writes);
            return output::print_result(&self.render_undo(context, &undone));
        }
        let spool = self.aside_dir.clone().unwrap_or_else(std::env::temp_dir);
        let member = self.state.bases.add_with_repository(context, member, &spool)?;
        let diagnosis = self.ask_doctor(context, &member);
        if let Some(diagnosis) = &diagnosis {
            self.refuse_for_better_cure(&member, diagnosis)?;
        }
        let interrupt = Interrupt::watch()?;
        let options = RepairOptions {
            aside_dir,
            dry_run,
            on_loss: on_loss(),
            on_finding: &mut print_first_findings(),
            on_plan: &mut report_plan,
            interrupted: &|| interrupt.is_requested(),
        };
        let plan =
            repair(&member, options).map_err(|error| self.explain(error, diagnosis.as_ref()))?;
        let done = if plan.database_bytes.is_some() { "repaired" } else { "unchanged" };
        let name = &plan.member.name;
        let revision = plan.state.revision;
        audit_trail::set_subject(format!("member {name} {done} at revision {revision}"));
        let findings = self.diagnose();
        let has_fault = findings.iter().any(|it| it.severity == Severity::Fault);
        if has_fault {
            warnings::record();
        }
        output::print_result(&match context.format {
            Format::Json => self.render_json(&plan, &findings),
            _ => {
                let mut text = self.render_text(&plan, has_fault);
                text.extend(findings.iter().map(|it| format!("\n{}", render_finding(it))));
                text
            }
        })
    }

    fn begin_record(&self, context: &CommandContext) {
        if context.has_repository() && !is_other_etcd(context, &self.data_dir) {
            let operation = if self.undo { "repair --undo" } else { "repair" };
            audit_trail::begin_in_context(operation, "a data directory".to_owned(), context);
        }
    }

    /// The dry run for doctor.
    fn check_cure(&self, context: &CommandContext) -> Result<DryRun, Failure> {
        let member = self.state.choose_state(&self.data_dir, self.wal_dir.clone())?;
        let member =
            self.state.bases.add_with_repository(context, member, &std::env::temp_dir())?;
        for _ in 0..LOCK_ATTEMPTS {
            return Ok(match plan_silently(&member, None) {
                Ok(plan) if plan.database_bytes.is_some() => {
                    DryRun::Passed(Outcome::of_state(&plan.state))
                }
                Ok(_) => DryRun::Refused("it would change nothing".to_owned()),
                Err(RepairError::State(OfflineError::InUse { .. }) | RepairError::Busy { .. }) => {
                    std::thread::sleep(LOCK_WAIT);
                    continue;
                }
                Err(error @ RepairError::Unfinished { .. }) => DryRun::Unchecked(error.to_string()),
                Err(error) => return Err(error.into()),
            });
        }
        Ok(DryRun::Unchecked("etcd has the files open; stop it, and run doctor again".to_owned()))
    }

    /// Returns `None` if there is nothing to compare the member with, or if the user has chosen
    /// an earlier state.
    fn ask_doctor(&self, context: &CommandContext, member: &StoppedMember) -> Option<Diagnosis> {
        let is_of_this_host = self.is_of_this_host();
        let has_backups = member.backups.is_some() && self.data_dir.is_dir();
        if member.at.is_some() || !is_of_this_host && !has_backups {
            return None;
        }
        info_line!("checking whether another cure keeps more data");

        // Unlike a repair, doctor does not assume that a repository's only cluster is meant.
        let mut context = context.clone();
        if context.repos.has_flag()
            && let Ok((.., cluster)) = block_on(context.open_cluster())
        {
            context = context.with_cluster(Some(&cluster));
        }
        diagnose(&context, (!is_of_this_host).then_some(member))
    }

    /// Fails with doctor's cure if another source has more data, or the member must be replaced.
    fn refuse_for_better_cure(
        &self,
        member: &StoppedMember,
        diagnosis: &Diagnosis,
    ) -> Result<(), Failure> {
        let Some(fault) = diagnosis.find_better_cure(Revision::UNSET) else { return Ok(()) };
        // With flags such as --base, this repair may reach further than the one that doctor tried.
        let plan = match plan_silently(member, self.aside_dir.as_deref()) {
            Ok(plan) => plan,
            // Doctor has seen a mixture of old and new files.
            Err(RepairError::Unfinished { .. }) => return Ok(()),
            // Its own hint is to stop etcd and retry.
            Err(error @ RepairError::State(OfflineError::InUse { .. })) => {
                return Err(print_cure(error.into(), None, diagnosis, fault));
            }
            Err(error) => {
                let hint = help(&error);
                return Err(print_cure(error.into(), Some(&hint), diagnosis, fault));
            }
        };
        let revision = Outcome::of_state(&plan.state).revision.unwrap_or_default();
        let Some(fault) = diagnosis.find_better_cure(revision) else { return Ok(()) };
        let reason = match fault.cure.iter().filter_map(|step| step.revision).max() {
            Some(later) if later > revision => {
                format!("it has revision {revision}, and another source has {later}")
            }
            _ if plan.cluster_size == 1 => "another source has writes that it lacks".to_owned(),
            _ => "it cannot rejoin its cluster with this data".to_owned(),
        };
        let message = format!("refusing to repair the member: {reason}");
        let help = (plan.cluster_size == 1 && plan.database_bytes.is_some() && !member.salvage)
            .then(|| format!("to use this member's data anyway, pass --at revision:{revision}"));
        let failure = Failure { exit: Exit::Refused, error: message.into(), help: None };
        Err(print_cure(failure, help.as_deref(), diagnosis, fault))
    }

    /// Whether the directory is that of the etcd which doctor examines on this host.
    fn is_of_this_host(&self) -> bool {
        let Ok(dir) = self.data_dir.canonicalize() else { return false };
        let report = block_on(async { Ok(visit_this_host_for(&dir).await) }).unwrap_or_default();
        let etcd = report.etcd.filter(|etcd| etcd.service.is_some() && report.others.is_empty());
        etcd.and_then(|etcd| etcd.data_dir?.canonicalize().ok()) == Some(dir)
    }

    fn diagnose(&self) -> Vec<Finding> {
        diagnose_directory(&self.data_dir, self.wal_dir.as_deref())
    }

    /// An emptied or removed member looks damaged to a repair, but needs a different cure.
    fn explain(&self, error: RepairError, diagnosis: Option<&Diagnosis>) -> Failure {
        use OfflineError::{InUse, NoLog, NoState};
        let may_mislead = matches!(
            error,
            RepairError::State(NoLog { .. } | NoState { .. }) | RepairError::NotAMember { .. }
        );
        let is_running = matches!(error, RepairError::State(InUse { .. }));
        let needs_other_cure = may_mislead
            || matches!(error, RepairError::LostEntries { .. } | RepairError::MembersLost { .. });
        let mut failure = Failure::from(error);
        if let Some(diagnosis) = diagnosis.filter(|_| needs_other_cure && self.is_of_this_host())
            && let Some(fault) = diagnosis.faults().next()
        {
            return print_cure(failure, None, diagnosis, fault);
        }
        if let Some(found) = Installation::of_data_dir(&self.data_dir).filter(|_| is_running) {
            failure.help = Some(format!("stop etcd with `{}`, then retry", found.stop_command()));
        }
        let findings = if may_mislead { self.diagnose() } else { Vec::new() };
        let is_cause = |it: &&Finding| {
            matches!(it.cause, Cause::DiskNotMounted | Cause::MemberEmptied | Cause::MemberRemoved)
        };
        let Some(cause) = findings.iter().find(is_cause) else { return failure };
        stderr_line!("{}", render_finding(cause));
        let message = format!("cannot repair the member: {}", cause.summary);
        Failure::new(failure.exit, message, "follow the steps above")
    }

    fn render_text(&self, plan: &RepairPlan, has_fault: bool) -> String {
        let (dir, kept_in, revision) =
            (self.data_dir.display(), plan.kept_in.display(), plan.state.revision);
        let member = format!("member {} ({}) in {dir}", plan.member.name, plan.member.id);
        if plan.database_bytes.is_none() && !plan.state.is_exact() {
            return format!(
                "Nothing was changed: {member} keeps its database, at revision {revision}. Its data is in doubt; see above.\n"
            );
        }
        if plan.database_bytes.is_none() && has_fault {
            return format!(
                "Nothing to repair, but {member}, at revision {revision}, has another fault.\n"
            );
        }
        if plan.database_bytes.is_none() {
            return format!(
                "Nothing to repair: {member} is intact, at revision {revision}.\nIf etcd does not start, run `lifeboat doctor` on its host.\n"
            );
        }
        let state = match (plan.state.is_complete(), plan.state.point) {
            (true, _) if !plan.state.is_exact_for_v3() => {
                format!("revision {revision}, with the doubts listed above")
            }
            (true, None) if !plan.state.dropped_v2_keys.is_empty() => {
                format!("revision {revision}, with every v3 write in its WAL, WITHOUT its v2 keys")
            }
            (true, None) => format!("revision {revision}, with every write in its WAL"),
            (true, Some(_)) => format!("rolled back to revision {revision}"),
            (false, _) => format!("revision {revision}, WITHOUT the data listed above"),
        };
        if self.dry_run {
            return format!(
                "Would repair {member}: {state}.\nThe old files would be kept in {kept_in}. Nothing was changed.\n"
            );
        }
        let clients = match plan.state.is_complete() && plan.state.point.is_none() {
            true => "",
            false => {
                " Then restart its clients, such as kube-apiserver: they may have seen writes that no longer exist."
            }
        };
        let next = match Installation::of_data_dir(&self.data_dir) {
            _ if has_fault => "Fix the faults below".to_owned(),
            Some(found) => format!("Start etcd now with `{}`", found.start_command()),
            None => "Start etcd now".to_owned(),
        };
        format!(
            "Repaired {member}: {state}.\nThe old files are in {kept_in}; --undo restores them.\n{next}, and take a backup.{clients}\n"
        )
    }

    fn render_json(&self, plan: &RepairPlan, findings: &[Finding]) -> String {
        let result = match (plan.database_bytes, self.dry_run) {
            (None, _) => "sound",
            (_, true) => "planned",
            (_, false) => "repaired",
        };
        output::to_compatible_json_line(&RepairJson {
            result,
            outcome: result,
            member: &plan.member.name,
            member_id: plan.member.id.to_string(),
            cluster_size: plan.cluster_size,
            revision: plan.state.revision,
            database_bytes: plan.database_bytes,
            log_bytes: plan.log_bytes,
            kept_in: plan.database_bytes.map(|_| plan.kept_in.display().to_string()),
            findings,
            state: StateJson::from(&plan.state),
        })
    }

    fn render_undo(&self, context: &CommandContext, undone: &UndoReport) -> String {
        let (dir, kept_in) = (self.data_dir.display(), undone.kept_in.display().to_string());
        match (context.format, self.dry_run) {
            (Format::Json, dry_run) => output::to_compatible_json_line(&serde_json::json!({
                "result": if dry_run { "planned" } else { "undone" },
                "outcome": if dry_run { "planned" } else { "undone" },
                "kept_in": kept_in,
                "later_writes": undone.later_writes.is_some(),
            })),
            (_, true) => format!(
                "Would undo the last repair of {dir}, and keep its files in {kept_in}. Nothing was changed.\n"
            ),
            (_, false) => {
                format!("Undid the last repair of {dir}. Its files are in {kept_in}.\n")
            }
        }
    }
}

fn plan_silently(
    member: &StoppedMember,
    aside_dir: Option<&Path>,
) -> Result<RepairPlan, RepairError> {
    let options = RepairOptions {
        aside_dir,
        dry_run: true,
        on_loss: OnLoss::Accept,
        on_finding: &mut drop,
        on_plan: &mut |_| {},
        interrupted: &|| false,
    };
    repair(member, options)
}

fn report_outdated(OutdatedRepair { folder, changed }: &OutdatedRepair) {
    stderr_line!(
        "note: not resuming the interrupted repair in {}, because {} has changed since; the files from before that repair are in {}",
        folder.display(),
        changed.display(),
        folder.join("old").display()
    );
}

fn report_later_writes(later: &LaterWrites) {
    print_accepted(&later.to_loss());
    let source = &later.source;
    let wal_dir =
        source.wal_dir.as_ref().map(|dir| format!(" --wal-dir {}", quote_local_path(dir)));
    stderr_line!(
        "help: after the undo, save them with `lifeboat snapshot save later.db --data-dir {}{}`",
        quote_local_path(&source.data_dir),
        wal_dir.unwrap_or_default()
    );
}

fn report_plan(plan: &RepairPlan) {
    plan.snapshot_fault.iter().for_each(|fault| stderr_line!("note: {fault}"));
    match plan.database_bytes {
        Some(_) => report_state(&plan.state),
        None => report_state_with_warnings(&plan.state),
    }
    if plan.resets_v2_store && plan.state.dropped_v2_keys.is_empty() {
        stderr_line!(
            "note: the new raft snapshot has no v2 API keys; none were found in the readable files"
        );
    }
    if let Some(database) = plan.database_bytes.map(humanize_bytes) {
        match plan.log_bytes.map(humanize_bytes) {
            Some(log) => stderr_line!("new database: {database}; rewritten WAL: {log}"),
            None => stderr_line!("new database: {database}; the WAL is unchanged"),
        }
    }
    for room in &plan.rooms {
        stderr_line!(
            "disk space in {}: {} needed, {} free",
            room.path.display(),
            humanize_bytes(room.needed),
            humanize_bytes(room.available)
        );
    }
}
