//! `recover plan` for a Kubernetes distribution that runs etcd itself: its own restore procedure.

use super::{
    backup::{BackupArgs, BackupSelector},
    discover::DiscoverArgs,
};
use crate::{
    context::CommandContext,
    output::{self, Format},
    report::{Exit, Failure},
    selection::{repeat_flags, selection},
};
use advice::Verb;
use hosts::{
    discover::{DiscoverySources, Finding},
    platform::{
        ExportSource, Installation, Platform, Procedure, ProcedureInput, is_recoverable,
        replace_advice,
    },
};

pub(super) fn parse_platform(name: &str) -> Result<Platform, String> {
    let known = || format!("expected one of {}", Platform::ALL.map(Platform::id).join(", "));
    Platform::by_name(name).ok_or_else(known)
}

/// Prints the procedure for the platform that `--platform` names.
pub(super) fn print_selected(
    context: &CommandContext,
    platform: Platform,
    discover: &DiscoverArgs,
    backup: &BackupSelector,
) -> Result<(), Failure> {
    let chosen = discover.find_platform_backup(backup)?;
    let sources = discover.find_platform_hosts(context, platform, chosen.as_ref())?;
    if let Some((found, host)) = sources.find_platform().filter(|(found, _)| *found != platform) {
        let message = format!("{host} runs {}, not {}", found.name(), platform.name());
        return Err(Failure::new(Exit::Usage, message, "omit --platform, or correct the hosts"));
    }
    // A newly installed host has the default datastore until it is restored.
    for host in sources.list_installations(platform) {
        if let Some((message, _)) = host.explain_other_datastore() {
            stderr_line!("note: {message}");
        }
    }
    let source = backup.to_export_source(chosen.as_ref(), sources.cluster.clone());
    print_procedure(context, platform, &sources, source)
}

/// Prints the procedure if a host runs a platform, and then fails, because there is no cluster file
/// for `recover run`.
pub(super) fn print_if_discovered(
    context: &CommandContext,
    sources: &DiscoverySources,
    backup: &BackupSelector,
    as_shell: bool,
) -> Result<(), Failure> {
    let Some((platform, host)) = sources.find_platform() else { return Ok(()) };
    refuse_other_datastore(sources, platform)?;
    if as_shell {
        let help = "omit --as-shell to print its restore procedure, which is not a script";
        return Err(refuse(platform, host, help.to_owned()));
    }
    let chosen = backup.find_for_export(sources.cluster.clone(), false)?;
    let source = backup.to_export_source(chosen.as_ref(), sources.cluster.clone());
    print_procedure(context, platform, sources, source)?;
    let help = "follow the printed procedure; no cluster file was created";
    Err(refuse(platform, host, help.to_owned()))
}

/// Fails if a host runs a platform, whose members `recover replace` cannot replace.
pub(super) fn refuse_replacement(sources: &DiscoverySources) -> Result<(), Failure> {
    let Some((platform, host)) = sources.find_platform() else { return Ok(()) };
    refuse_other_datastore(sources, platform)?;
    let hosts: Vec<_> = sources.hosts.iter().map(|report| &*report.host).collect();
    let plan = Verb::Plan.with(["--platform", platform.id(), "--discover", &hosts.join(",")]);
    let help = format!(
        "to replace one member, {}; to restore the cluster, run `{}`",
        replace_advice(platform),
        selection().render(&plan)
    );
    Err(refuse(platform, host, help))
}

fn refuse(platform: Platform, host: &str, help: String) -> Failure {
    let finding = Finding::RunByPlatform { host: host.to_owned(), platform };
    Failure::new(Exit::Refused, finding.to_string(), help)
}

fn refuse_other_datastore(sources: &DiscoverySources, platform: Platform) -> Result<(), Failure> {
    let hosts = sources.list_installations(platform);
    let uses_etcd = |host: &Installation| host.has_data && host.other_datastore.is_none();
    match hosts.iter().find_map(Installation::explain_other_datastore) {
        Some((message, advice)) if !hosts.iter().any(uses_etcd) => {
            let id = platform.id();
            let help = format!("{advice}; to restore an etcd backup here, add --platform {id}");
            Err(Failure::new(Exit::Refused, message, help))
        }
        _ => Ok(()),
    }
}

fn print_procedure(
    context: &CommandContext,
    platform: Platform,
    sources: &DiscoverySources,
    source: ExportSource,
) -> Result<(), Failure> {
    let findings = sources.hosts.iter().flat_map(|report| &report.findings);
    for finding in findings.filter(|finding| matches!(finding, Finding::Unreachable { .. })) {
        warning!("{finding}");
    }
    let hosts = sources.list_installations(platform);
    let input = ProcedureInput::for_hosts(hosts, source, sources.ssh.clone()).ok_or_else(|| {
        Failure::new(Exit::Usage, "the member list has no hosts", "list the hosts with --discover")
    })?;
    let mut procedure = Procedure::new(&input);
    if is_recoverable(platform) {
        let flags = repeat_flags::<BackupArgs>(|_| true)
            + &repeat_flags::<DiscoverArgs>(|flag| flag != "no-ssh");
        procedure.warnings.push(format!("If the hosts have their old addresses, one command replaces these steps: lifeboat recover run{flags}"));
    }
    output::print_result(&match context.format {
        Format::Json => output::to_json_line(&procedure),
        _ => procedure.to_text(),
    })
}
