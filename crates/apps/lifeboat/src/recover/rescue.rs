//! `--from-member`: the data that a member has left, in place of a backup.

use super::next_commands::NextCommands;
use crate::{
    report::{Exit, Failure},
    selection::suggest,
};
use advice::{Advice, LossRefused};
use hosts::spec::{ClusterSpec, WantedMember};
use recover::{ChosenBackup, MemberDataError, RecoveryPlan, RunError, most_recent_data};

/// Whether a member's data are taken, and how.
#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct RescueArgs {
    /// Restore this member's data and WAL, even if another source has more; `newest` picks the
    /// most recent member
    ///
    /// The member is stopped first, and its directory is only read. If you also specify a backup,
    /// it is compared with the member's data, and used as the base for the WAL if the database is
    /// corrupted. `newest` refuses a member that is behind the backups.
    #[arg(long, value_name = "MEMBER", conflicts_with = "pull")]
    pub(super) from_member: Option<WantedMember>,

    /// With --from-member, ignore the WAL; may lose acknowledged writes
    #[arg(long, requires = "from_member")]
    pub(super) db_only: bool,

    /// With --from-member, salvage keys from corrupted pages if exact recovery is impossible
    #[arg(long, requires = "from_member", conflicts_with = "at")]
    pub(super) salvage: bool,
}

impl RescueArgs {
    pub(super) fn is_requested(&self) -> bool {
        self.from_member.is_some()
    }

    /// The member, and the flags with which `export` reads its data directory.
    pub(super) fn to_export_flags(&self) -> Option<(WantedMember, String)> {
        let member = self.from_member.clone()?;
        let flags = [(self.db_only, " --db-only"), (self.salvage, " --salvage")];
        Some((member, flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| *flag).collect()))
    }

    /// Refuses a member that is not recovered. It may also be named by its host, or as k3s and RKE2
    /// name it: the node's name and eight random characters.
    pub(super) fn resolve_member(&mut self, spec: &ClusterSpec) -> Result<(), Failure> {
        let Some(WantedMember::Named(member)) = &mut self.from_member else { return Ok(()) };
        let hosts = spec.resolve_hosts();
        let known: Vec<_> = hosts.iter().map(|host| host.label.clone()).collect();
        let node = member.rsplit_once('-').filter(|(_, id)| id.len() == 8).map(|(node, _)| node);
        let meant = hosts.iter().filter(|it| it.host == *member || Some(&*it.label) == node);
        if let ([only], false) = (&meant.collect::<Vec<_>>()[..], known.contains(member)) {
            member.clone_from(&only.label);
        }
        match known.contains(member) {
            true => Ok(()),
            false => Err(Failure::new(
                Exit::Usage,
                format!("--from-member: {member} is not among the members to recover"),
                format!(
                    "specify one of {}, or `newest` for the most recent data",
                    known.join(", ")
                ),
            )),
        }
    }

    /// Refuses to continue a run with other data than it was begun with.
    pub(super) fn check_same_source(
        &self,
        plan: &RecoveryPlan,
        next: &NextCommands,
    ) -> Result<(), Failure> {
        let Some(wanted) = &self.from_member else { return Ok(()) };
        let difference = match &plan.rescue {
            Some(rescue) if rescue.is_of(wanted) => {
                if self.db_only && !rescue.db_only {
                    " with --db-only"
                } else if self.salvage && !rescue.salvage {
                    " with --salvage"
                } else {
                    return Ok(());
                }
            }
            _ => "",
        };
        Err(Failure::new(
            Exit::Refused,
            format!(
                "run {} was started with {}, not {wanted}'s data{difference}",
                plan.run, plan.backup.from
            ),
            format!("to use that data, roll the run back first: {}", next.rollback(&plan.run)),
        ))
    }
}

/// Says what to do if the data of a member cannot be restored.
pub(super) fn explain_member_data(
    error: MemberDataError,
    backup: Option<&ChosenBackup>,
) -> Failure {
    let selection = backup.map_or("pass --backup".to_owned(), ChosenBackup::describe_selection);
    let (exit, help) = match &error {
        MemberDataError::ClusterServing(_) => (
            Exit::Refused,
            suggest("no recovery is needed; to take a backup, run `lifeboat backup`"),
        ),
        MemberDataError::Behind { member, .. } => (
            Exit::Refused,
            format!(
                "to keep those writes, {selection}; to discard them, pass --from-member {}",
                hosts::quote(member)
            ),
        ),
        MemberDataError::NoneLeft { most_recent, .. } => (
            Exit::Failed,
            format!("{most_recent} has the most recent data: --from-member {most_recent}"),
        ),
        MemberDataError::Unusable { remedy, database_alone, most_recent, .. } => {
            let mut help = remedy.clone().unwrap_or_default();
            if *database_alone {
                help += ", or use the database without the latest writes: --db-only";
            }
            if let Some(other) = most_recent {
                help += &format!("; {other} also has data: --from-member {other}");
            }
            if backup.is_some() {
                help += &format!("; to restore the backup, {selection}");
            }
            (Exit::Failed, help)
        }
        _ => (Exit::Failed, format!("to recover the cluster from a backup, {selection}")),
    };
    Failure { exit, error: error.into(), help: Some(help) }
}

/// Suggests the data of a member if there is no backup.
pub(super) fn offer_member_data(failure: Failure) -> Failure {
    let offer = "to recover from a surviving member's data directory without a backup, pass --from-member newest";
    let help = match failure.help {
        Some(help) => format!("{help}\nhelp: {offer}"),
        None => offer.to_owned(),
    };
    Failure { help: Some(help), ..failure }
}

pub(super) fn offer_backup(plan: &RecoveryPlan) -> String {
    match &plan.other_backup {
        Some(backup) => format!("\nhelp: to restore the backup, {}", backup.describe_selection()),
        None => "\nhelp: to restore a backup, pass --backup, without --from-member".to_owned(),
    }
}

/// A loss of damaged data has no remedy of its own.
pub(super) fn explain_loss(plan: &RecoveryPlan, refused: LossRefused) -> Failure {
    if refused.losses().iter().any(|loss| loss.remedy != Advice::NONE) {
        return refused.into();
    }
    let mut help = "nothing was replaced; to accept the loss, pass --accept-loss".to_owned();
    help += &offer_backup(plan);
    help += "\nhelp: `lifeboat doctor` compares what each source would lose";
    Failure { help: Some(help), ..refused.into() }
}

/// Explains damage that was found only when all data were read.
pub(super) fn explain_damaged_data(plan: &RecoveryPlan, error: RunError) -> Failure {
    let member = plan.rescue.as_ref().map(|rescue| rescue.member.as_str()).unwrap_or_default();
    let mut help = format!(
        "{member}'s data is unusable; the cluster is in its previous state, and nothing else was changed"
    );
    let others = plan.survivors.iter().filter(|other| other.label != member);
    let others: Vec<_> = others.cloned().collect();
    if let Some(other) = most_recent_data(&others) {
        help += &format!("\nhelp: {0} also has data: --from-member {0}", other.label);
    }
    help += &offer_backup(plan);
    let failure = Failure::from(error);
    // Salvage yields only the latest state.
    let wants_latest = plan.rescue.as_ref().is_some_and(|rescue| rescue.at.is_none());
    if failure.exit == Exit::Damaged && wants_latest {
        help += &format!(
            "\nhelp: to salvage data from the damaged pages (the result is not exact), pass --from-member {} --salvage",
            hosts::quote(member)
        );
    }
    Failure { help: Some(help), ..failure }
}
