//! Prints a plan and its warnings, and turns a refusal into an error with the next command.

use super::{
    args::ClusterArgs,
    next_commands::{NextCommands, write_replace_command},
    plan::write_run_command,
    run::RunArgs,
    target::{repeat_run, suggest_hosts},
};
use crate::{
    context::CommandContext,
    output,
    report::{Exit, Failure},
    selection::repeat_flags,
    stderr::clear_live_table,
};
use hosts::{platform::replace_advice, quote, service::STOP_ETCD_POD, spec::Service};
use jiff::Timestamp;
use recover::{
    ClusterInUse, DistantSource, RecoveryPlan, Refusal, Review, render_brief, render_runbook,
    render_shell_script, render_summary,
};
use std::collections::BTreeSet;

/// The hint for a member that denies access.
pub(super) const LOGIN: &str = "pass --user NAME for an etcd user with the root role, or set \
                                etcd.user and etcd.password-file in a cluster file";

/// How a plan is printed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    Brief,
    Verbose,
    Script,
}

impl Layout {
    pub(super) fn new(verbose: bool) -> Self {
        if verbose { Self::Verbose } else { Self::Brief }
    }
}

impl ClusterArgs {
    /// Prints the result of a dry run. A cluster that serves does not fail it.
    pub(super) fn print_dry_run(
        &self,
        context: &CommandContext,
        plan: &RecoveryPlan,
        review: &Review,
        layout: Layout,
    ) -> Result<(), Failure> {
        clear_live_table();
        let mut refusals = review.refusals.iter().peekable();
        if let Some(in_use) = refusals.next_if(|it| matches!(it, Refusal::InUse(_))) {
            let help = self.explain_refusal(context, plan, in_use).help.unwrap_or_default();
            stderr_line!(
                "note: {in_use}; `lifeboat recover run` refuses to replace it\nhelp: {help}"
            );
        }
        let refusal = refusals.next();
        output::print_result(&match layout {
            Layout::Brief => self.render_brief(plan, refusal),
            Layout::Verbose => render_runbook(plan, Timestamp::now()),
            Layout::Script => render_shell_script(plan, Timestamp::now()),
        })?;
        print_remarks(review);
        refusal.map_or(Ok(()), |refusal| Err(self.explain_refusal(context, plan, refusal)))
    }

    /// Prints the plan that the user is about to confirm, or fails with its first refusal.
    pub(super) fn print_before_run(
        &self,
        context: &CommandContext,
        plan: &RecoveryPlan,
        review: &Review,
        verbose: bool,
    ) -> Result<(), Failure> {
        match review.refusals.first() {
            Some(refusal) => return Err(self.explain_refusal(context, plan, refusal)),
            None if verbose => stderr_text!("{}", render_summary(plan, Timestamp::now())),
            None => stderr_text!("{}", self.render_brief(plan, None)),
        }
        print_remarks(review);
        Ok(())
    }

    fn render_brief(&self, plan: &RecoveryPlan, refusal: Option<&Refusal>) -> String {
        // The run after a dry run has another ID.
        let rollback = NextCommands::for_cluster(self).rollback(&plan.spec.cluster);
        render_brief(plan, refusal, &rollback, Timestamp::now())
    }

    fn suggest_for_silent_hosts(&self, plan: &RecoveryPlan, silent: &[String]) -> String {
        let is_moved = plan.has_replacement_hosts();
        let include = if self.spec.is_some() {
            "add them to the cluster file".to_owned()
        } else if is_moved {
            "add them to --discover, and remove their members from --replaces".to_owned()
        } else {
            let all = plan.spec.hosts.iter().map(|host| &host.host).chain(silent).cloned();
            let all = Vec::from_iter(all.collect::<BTreeSet<_>>()).join(",");
            format!("`{} --discover {}`", repeat_run(), quote(&all))
        };
        let rehearse = if is_moved { "\nhelp: for a rehearsal, pass --no-backups" } else { "" };
        format!(
            "if SSH reaches them, compare and recover them too: {include}\nhelp: if they are lost, or \
             etcd stays stopped there until you replace them: `{}{} --lost-hosts {}`{rehearse}",
            write_run_command(self, plan, &["lost-hosts"]),
            repeat_flags::<RunArgs>(|flag| ["allow-healthy", "dry-run"].contains(&flag)),
            quote(&silent.join(",")),
        )
    }

    fn explain_refusal(
        &self,
        context: &CommandContext,
        plan: &RecoveryPlan,
        refusal: &Refusal,
    ) -> Failure {
        let (next, mut message) = (NextCommands::for_cluster(self), refusal.to_string());
        let help = match refusal {
            Refusal::Loss(refused) => return refused.clone().into(),
            Refusal::InUse(in_use) => advise_on_use(plan, in_use, &next),
            Refusal::Split { hosts, is_confirmed, platform, .. } => {
                let is_moved = plan.has_replacement_hosts();
                let cure = match platform {
                    _ if is_moved => "add the new host with `kubeadm join --control-plane` or \
                                      `etcdctl member add`"
                        .to_owned(),
                    Some(platform) => replace_advice(*platform).to_owned(),
                    None => suggest_replacement(plan, hosts),
                };
                let hosts = quote(&hosts.join(","));
                let stop = match &plan.hosts()[0].service {
                    Service::Systemd(unit) if platform.is_none() => {
                        format!("run `systemctl stop {}`", quote(unit))
                    }
                    Service::StaticPod(_) => format!("run `{STOP_ETCD_POD}`"),
                    _ => "stop etcd".to_owned(),
                };
                let mut help = format!(
                    "if their data is wrong, {stop} on {hosts} and repeat this command, or add them \
                     to --discover or the cluster file"
                );
                // After a loss, they may be the members that have started empty.
                if !plan.stored_backup().precedes_loss {
                    help = format!(
                        "replace the lost member instead, which loses no writes: {cure}\nhelp: {help}"
                    );
                }
                if is_moved || !is_confirmed {
                    help += "\nhelp: if another cluster now uses these addresses, pass --unrelated-hosts ";
                    help += &hosts;
                }
                help
            }
            Refusal::SilentHosts(silent) => self.suggest_for_silent_hosts(plan, silent),
            Refusal::AmbiguousHosts(ambiguity) => suggest_hosts(ambiguity),
            Refusal::Undecided(alternatives) => {
                let command = write_run_command(self, plan, &["at", "from-member"]);
                let sources = alternatives.sources.iter();
                let offers = sources.map(|source| {
                    format!("to restore {}: `{command} {}`", source.title, source.flags)
                });
                Vec::from_iter(offers).join("\nhelp: ")
            }
            Refusal::LaterData { place, .. } => {
                let instead = match &plan.rescue {
                    Some(rescue) => format!("--from-member {}", quote(&rescue.member)),
                    None => format!("--at {}", plan.pinned_point()),
                };
                format!("{}\nhelp: to discard them, pass {instead}", suggest_later_data(place))
            }
            Refusal::Hosts { held, problems } => {
                let runs = self.runs.open_store(context).ok();
                let state = |run| runs.as_ref()?.open_run(run).ok()?.1.run_state().ok();
                let held = held.iter().map(|it| next.describe_held_hosts(it, state(&it.claim.run)));
                message.push(':');
                message.extend(held.chain(problems.clone()).map(|line| format!("\n  {line}")));
                "fix the listed problems, then run the same command again".to_owned()
            }
        };
        Failure::new(Exit::Refused, message, help)
    }
}

/// The step that makes the later writes of that place available.
pub(super) fn suggest_later_data(place: &DistantSource) -> String {
    let step = match place {
        DistantSource::HostRepository(host) => format!("run `lifeboat recover run` on {host}"),
        DistantSource::LeftOutMember(host) => {
            format!("include {host} in this recovery, or run `lifeboat doctor` there")
        }
        DistantSource::Spool(_) => {
            "start the daemon or the capture, which uploads its spool even if etcd is gone, and try again".to_owned()
        }
    };
    format!("to keep the later writes, {step}")
}

fn print_remarks(review: &Review) {
    review.warnings.iter().for_each(|line| warning!("{line}"));
    review.notes.iter().for_each(|line| stderr_line!("note: {line}"));
    if !review.refusals.iter().any(|refusal| matches!(refusal, Refusal::Loss(_))) {
        review.losses.iter().for_each(crate::loss::print_accepted);
    }
}

fn advise_on_use(plan: &RecoveryPlan, in_use: &ClusterInUse, next: &NextCommands) -> String {
    let at = plan.backup.to_fixed_point().map(|point| format!(" --at {point}")).unwrap_or_default();
    match in_use {
        ClusterInUse::Serving(cluster) | ClusterInUse::NeedsReplacement(cluster) => {
            let cure = next.suggest_cure(cluster).map(|cure| format!("{cure}\nhelp: "));
            cure.unwrap_or_default()
                + "to discard all writes since the backup, pass --allow-healthy"
                + if cluster.lost.is_empty() || plan.requested_point().is_some() { "" } else { &at }
        }
        // By the next attempt, `latest` may be a backup of another cluster.
        ClusterInUse::Doubtful { .. } => format!(
            "this may be the backup's cluster, reinitialised, or a different cluster that is in \
             use; to replace it with the backup, pass --allow-healthy{at}"
        ),
        ClusterInUse::Unresponsive { .. } => format!(
            "it may be serving clients; to replace it, stop it first{}",
            if plan.rescue.is_some() { "" } else { ", or pass --allow-healthy" }
        ),
        _ if plan.rescue.is_some() => LOGIN.to_owned(),
        _ => format!("{LOGIN}; to continue anyway, pass --allow-healthy"),
    }
}

/// The command that lets the plan's members join those on the `others`.
fn suggest_replacement(plan: &RecoveryPlan, others: &[String]) -> String {
    let mut all = Vec::from_iter(plan.spec.hosts.iter().map(|it| &it.host).chain(others).cloned());
    all.dedup();
    let members = plan.spec.hosts.iter().filter_map(|host| Some(&*host.member.as_ref()?.name));
    write_replace_command(
        &plan.spec,
        &plan.setups,
        &Vec::from_iter(members),
        &quote(&all.join(",")),
    )
}
