//! Prints the end of a run: what is left to do, and then the result.

use super::{next_commands::NextCommands, workloads::print_remaining_work};
use crate::{
    interrupt::Interrupt, output, report::Failure, selection::selection, stderr::clear_live_table,
};
use hosts::{discover::remote_host_of_url, platform::replace_advice, quote};
use recover::{FinishedRun, RecoveryPlan, VerifiedCluster, list_old_data};
use std::time::Duration;

pub(super) fn print_recovery(
    finished: &FinishedRun,
    elapsed: Duration,
    next: &NextCommands,
    interrupt: &Interrupt,
) -> Result<(), Failure> {
    let FinishedRun { plan, built, verified, .. } = finished;
    let cluster = &plan.spec.cluster;
    clear_live_table();
    output::print_result(&list_old_data(plan))?;
    if plan.files_only {
        return output::print_result(&format!(
            "If other members have quorum, run: lifeboat recover replace\n\
             Otherwise, run the sheet without `files`.\n\
             {cluster}: the files are installed, and etcd cannot start until it is recovered\n"
        ));
    }
    stderr_line!("recovered {cluster} in {:.1} s", elapsed.as_secs_f64());
    let (rollback, commit) = (next.rollback(&plan.run), next.commit(&plan.run));
    stderr_line!("help: `{rollback}` restores the old data, until you run `{commit}`");
    print_remaining_work(&finished.run(), built, interrupt);
    if !plan.absent_hosts.is_empty() {
        let hosts = plan.absent_hosts.join(", then on ");
        stderr_line!("help: to add the other members, on {hosts}, {}", suggest_rejoining(plan));
    }
    if verified.is_protected.is_none() && !plan.setups.is_empty() {
        stderr_line!(
            "note: no host is set up to back up {cluster} automatically; see `lifeboat init --help`"
        );
    }
    let members = match verified.answers.len() {
        0 => "etcd responds".to_owned(),
        1 => "1 member healthy".to_owned(),
        several => format!("{several} members healthy"),
    };
    let source = if plan.rescue.is_some() { "the snapshot" } else { "the backup" };
    let comparison = match verified.not_compared {
        Some(cause) => format!("not compared with {source} because {cause}"),
        None => format!("HashKV {} on all members, matching {source}", verified.hashes.hash_kv),
    };
    print_verdict(
        cluster,
        &format!("{members}, revision {}, {comparison}", built.revision),
        verified,
    )
}

fn print_verdict(cluster: &str, state: &str, verified: &VerifiedCluster) -> Result<(), Failure> {
    for note in &verified.notes {
        stderr_line!("note: {note}");
    }
    for warning in &verified.warnings {
        warning!("{warning}");
    }
    let mut text = format!("{cluster}: {state}\n");
    text.extend(verified.is_protected.map(|is_protected| {
        format!("{}: {cluster}\n", if is_protected { "Protected" } else { "NOT PROTECTED" })
    }));
    output::print_result(&text)
}

/// The endpoint is named, because an emptied member may serve another cluster meanwhile.
fn suggest_rejoining(plan: &RecoveryPlan) -> String {
    if let Some(platform) = plan.platform() {
        return replace_advice(platform).to_owned();
    }
    let mut urls = plan.hosts().into_iter().flat_map(|it| it.member).flat_map(|it| it.client_urls);
    let url = urls.find(|url| remote_host_of_url(url).is_some());
    let flag = url.map(|url| format!(" --endpoints {}", quote(&url))).unwrap_or_default();
    // The user has chosen to discard the later writes, which the other members may still have.
    let is_file = plan.rescue.is_none() && plan.backup.name.is_none();
    let discard = if is_file || plan.requested_point().is_some() { " --allow-healthy" } else { "" };
    let user = selection().repeat("user");
    format!("run as root: `lifeboat recover replace{flag}{user}{discard}`")
}

pub(super) fn print_replacement(
    FinishedRun { plan, verified, .. }: &FinishedRun,
    elapsed: Duration,
    next: &NextCommands,
) -> Result<(), Failure> {
    let replacement = plan.replace.as_ref().expect("the run has replaced a member");
    clear_live_table();
    output::print_result(&list_old_data(plan))?;
    stderr_line!("replaced {} in {:.1} s", replacement.member, elapsed.as_secs_f64());
    let (rollback, commit) = (next.rollback(&plan.run), next.commit(&plan.run));
    stderr_line!("help: `{commit}` commits the run; `{rollback}` removes the new member");
    for name in replacement.lost_too.keys() {
        stderr_line!("note: {name} is also lost: `{}` replaces it", next.replace(name));
    }
    if replacement.stays_learner_on_disk() {
        stderr_line!("note: {}", recover::LEARNER_ON_DISK);
    }
    let answers = &verified.answers;
    let state = format!(
        "{} members healthy, no learners, revision {}, HashKV {} on all members",
        answers.len(),
        answers.iter().map(|(_, answer)| answer.revision).max().unwrap_or_default(),
        answers.iter().find_map(|(_, answer)| answer.hash).unwrap_or_default(),
    );
    print_verdict(&plan.spec.cluster, &state, verified)
}
