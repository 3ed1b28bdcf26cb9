//! The recovery sheet: where the backups are, which key opens them, and how to restore them.
//!
//! It is shell code with comments, and contains no secret. People paste all of it, so the steps run
//! in a subshell that stops at the first failure, and a command that needs a decision, or belongs
//! on another host, is commented out or needs an argument.

mod location;
mod steps;

pub(crate) use location::configured_url;

use crate::{
    cluster::LiveCluster,
    host::{LocalEtcd, Manager},
};
use hosts::{
    platform::{ExportSource, Installation, Procedure, ProcedureInput},
    quote, quote_path,
};
use location::Location;
use settings::{ClusterSettings, RepositorySettings, Settings};
use std::collections::BTreeMap;
use steps::{StepInput, Steps};

/// `environment` has the variables of the service.
pub(crate) fn render(
    settings: &Settings,
    cluster: &ClusterSettings,
    etcd: &LocalEtcd,
    live: &LiveCluster,
    environment: &BTreeMap<String, String>,
) -> String {
    let repository = cluster.recovery_repository().and_then(|name| settings.repository(name));
    let repository = repository.expect("the settings were checked");
    let location = Location::of(repository, environment);
    let url = &quote(&location.url);
    let identity = if repository.recipients.is_empty() { "" } else { " --identity key.txt" };
    let source = &format!("--repo {url} --cluster {}{identity}", cluster.name);
    let mut lines = vec![
        format!("# Recovery sheet for the etcd cluster {}. Keep it off this host.", cluster.name),
        "#".to_owned(),
    ];
    let used = cluster.repositories.iter().filter_map(|name| settings.repository(name));
    lines.extend(used.map(|used| format!("# Backups:  {}", Location::of(used, environment).url)));
    if !stores::credential_variables(&location.url).is_empty() {
        lines.push(
            "#           Export the store's credentials first. They are not on this sheet.".into(),
        );
    }
    let variables = crate::credentials::key_variables(&location.url);
    for (name, variable) in variables {
        if let Some(file) = repository.credential_files.get(name) {
            lines.push(format!(
                "#           On this host: export {variable}=$(cat {})",
                quote_path(file)
            ));
        }
    }
    for file in &location.files {
        lines.push(format!("#           Keep a copy of {file}, and put it back first."));
    }
    for key in &repository.recipients {
        lines.push(format!("# Key:      the private key for {key}"));
    }
    for file in &repository.identities {
        lines
            .push(format!("#           It is in {}. Keep a copy with this sheet.", file.display()));
    }
    for member in &live.members {
        lines.push(format!("# Member:   {} {}", member.name, member.peer_urls.join(",")));
    }
    lines.push(format!("# Version:  etcd {}", live.version));
    // Member names come from etcd, and a line break in one would end its comment.
    let header: Vec<_> = lines.iter().map(|line| line.replace(char::is_control, " ")).collect();
    let (Steps { usage, script }, place_of_flag) = match &etcd.manager {
        Manager::Platform(installation) => {
            let usage = "# Run this as root, in a new directory.".to_owned();
            let script = platform_steps(installation, live, source);
            (Steps { usage, script }, " to each command that names the repository")
        }
        _ => (StepInput { cluster, etcd, live, url, identity, source }.to_steps(), ""),
    };
    let key = match identity {
        "" => "",
        _ => "\n# The current directory must have the private key as key.txt.",
    };
    format!(
        "{}
#
{usage}
#{key}
# To restore an earlier time, add --at 'time:2 hours ago'{place_of_flag}.
# If etcd has restarted with no data, first run `systemctl stop lifeboat` on every host. The latest
# point may then be empty too: check its time and keys with --dry-run, and if so, pass an earlier --at.
(
set -e

{script}
)

# Once etcd is healthy, resume backups on each host, and then check `lifeboat status`:
#      {}
",
        header.join("\n"),
        resume_command(cluster, repository, &location).replace(char::is_control, " ")
    )
}

/// The config file is restored but the environment file is not, so `init` gets its variables again.
fn resume_command(
    cluster: &ClusterSettings,
    repository: &RepositorySettings,
    location: &Location,
) -> String {
    let variables = location.variables.iter();
    let variables: String =
        variables.map(|(name, value)| format!("{name}={} ", quote(value))).collect();
    let key = match &repository.recipients[..] {
        [] => String::new(),
        // Without a private key on the host, `init` must not be given one.
        [key, ..] if repository.identities.is_empty() => format!(" --recipient {key}"),
        _ => " --identity key.txt".to_owned(),
    };
    let user = cluster.user.as_deref().map(|user| format!(" --user {}", quote(user)));
    format!(
        "{variables}lifeboat init --yes --repo {} --cluster {}{key}{}",
        quote(&configured_url(repository)),
        cluster.name,
        user.unwrap_or_default()
    )
}

/// The distribution's own procedure, restoring on this host.
fn platform_steps(installation: &Installation, live: &LiveCluster, source: &str) -> String {
    let first = Installation { host: "this host".to_owned(), ..installation.clone() };
    let other = Installation {
        host: "EACH_OTHER_HOST".to_owned(),
        is_inspected: false,
        join: None,
        ..first.clone()
    };
    let input = ProcedureInput {
        first,
        others: Vec::from_iter((live.members.len() > 1).then_some(other)),
        source: ExportSource { flags: source.to_owned(), has_files: true, ..Default::default() },
        ssh: Default::default(),
        is_local: true,
    };
    let refusal = "[ $# = 0 ] || { echo 'error: this sheet takes no arguments' >&2; exit 2; }";
    format!("{refusal}\n{}", Procedure::new(&input).to_script(&input.first.host))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hosts::platform::Platform;
    use std::process::Command;

    /// Runs a sheet with every program replaced by one that records its arguments.
    fn record_commands(manager: Manager, members: usize, lifeboat_exit: u8) -> String {
        let settings = Settings::parse(
            "clusters: [{name: c, endpoints: [e], repositories: [r], schedule: '@daily'}]\n\
             repositories: [{name: r, url: \"/a b/$(echo ran)'\"}]",
        )
        .unwrap();
        let member = etcd_live::Member { name: "m\necho ran".to_owned(), ..Default::default() };
        let live = LiveCluster { members: vec![member; members], ..LiveCluster::default() };
        let etcd = LocalEtcd { manager, ..LocalEtcd::default() };
        let sheet = render(&settings, &settings.clusters[0], &etcd, &live, &BTreeMap::new());
        let directory = tempfile::tempdir().unwrap();
        let programs = "systemctl k3s rke2 rke2-killall.sh k0s snap install mv cp rm tar cd";
        let script = format!(
            "PATH=; mkdir() {{ :; }}; lifeboat() {{ printf '<%s>' lifeboat \"$@\"; return {lifeboat_exit}; }}\n\
             for name in {programs}; do eval \"$name() {{ echo '<$name>'; }}\"; done\n{sheet}"
        );
        let run = Command::new("bash").args(["-c", &script]).current_dir(&directory).output();
        let run = run.unwrap();
        assert_eq!(run.status.code(), Some(lifeboat_exit.into()), "{run:?}\n{sheet}");
        String::from_utf8(run.stdout).unwrap()
    }

    fn installed(platform: Platform) -> Manager {
        let dir = "/top dir\necho ran".into();
        Manager::Platform(Box::new(Installation { dir, ..Installation::new(platform, "") }))
    }

    #[test]
    fn a_sheet_restores_by_itself_only_if_no_other_host_must_be_stopped_first() {
        assert!(record_commands(installed(Platform::K3s), 1, 0).contains("<k3s>\n"));
        let commands = record_commands(installed(Platform::K3s), 3, 0);
        assert!(!commands.contains("<k3s>\n") && !commands.contains("<systemctl>"), "{commands}");
    }

    #[test]
    fn a_sheet_keeps_text_as_text_and_stops_at_the_first_failure() {
        let managers = Platform::ALL.into_iter().filter(|it| *it != Platform::Talos).map(installed);
        for manager in managers.chain([Manager::Unknown]) {
            let all = record_commands(manager.clone(), 1, 0);
            assert!(all.contains("</a b/$(echo ran)'>") && !all.contains("ran\n"), "{all}");
            let stopped = record_commands(manager, 1, 4);
            assert_eq!(stopped.matches("<lifeboat>").count(), 1, "{stopped}");
            assert!(!stopped.contains('\n'), "another program ran: {stopped}");
        }
    }
}
