//! The recovery sheet: where the backups are, which key opens them, and how to restore them.
//!
//! It is shell code with comments, and contains no secret. People paste all of it, so the steps run
//! in a subshell that stops at the first failure, and a command that needs a decision, or belongs
//! on another host, is commented out.

use crate::{
    cluster::LiveCluster,
    host::{LocalEtcd, Manager},
};
use hosts::{
    discover::host_of_url,
    platform::{ExportSource, Installation, Procedure, ProcedureInput},
    quote, quote_path,
    spec::Service,
};
use settings::{ClusterSettings, RepositorySettings, Settings};

/// Copies back the included files that are missing. A file that exists may be newer than the
/// backup, like an encryption configuration that has since got another key.
const COPY_FILES: &str = "tar -C files -cf - . | tar -C / -xf - --skip-old-files";

const STOP_CONTROL_PLANE: &str = "crictl ps -q --label io.kubernetes.pod.namespace=kube-system \\
  --name '^(etcd|kube-(apiserver|controller-manager|scheduler))$' | xargs -r crictl stop";

pub(crate) fn render(
    settings: &Settings,
    cluster: &ClusterSettings,
    etcd: &LocalEtcd,
    live: &LiveCluster,
) -> String {
    let name = cluster.history_repository().unwrap_or(&cluster.repositories[0]);
    let repository = settings.repository(name).expect("the settings were checked");
    let url = full_url(repository);
    let identity = if repository.recipients.is_empty() { "" } else { " --identity key.txt" };
    let source = format!("--repo {} --cluster {}{identity}", quote(&url), cluster.name);
    let mut lines = vec![
        format!("# Recovery sheet for the etcd cluster {}. Keep it off this host.", cluster.name),
        "#".to_owned(),
    ];
    let used = cluster.repositories.iter().filter_map(|name| settings.repository(name));
    lines.extend(used.map(|repository| format!("# Backups:  {}", full_url(repository))));
    if !stores::credential_variables(&url).is_empty() {
        lines.push(
            "#           Export the store's credentials first. They are not on this sheet.".into(),
        );
    }
    let variables = crate::credentials::key_variables(&url);
    for (name, variable) in variables {
        if let Some(file) = repository.credential_files.get(name) {
            lines.push(format!(
                "#           On this host: export {variable}=$(cat {})",
                quote_path(file)
            ));
        }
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
    let steps = match &etcd.manager {
        Manager::Platform(installation) => platform_steps(installation, live, &source),
        _ => single_member_steps(etcd, live, &source)
            .unwrap_or_else(|| cluster_steps(cluster, live, &quote(&url), identity, &source)),
    };
    let user = cluster.user.as_deref().map(|user| format!(" --user {}", quote(user)));
    let directory = if identity.is_empty() { "" } else { " that has the key as key.txt" };
    // Without a private key on the host, `init` must not be given one.
    let resume = match &repository.recipients[..] {
        [key, ..] if repository.identities.is_empty() => {
            source.replace(identity, &format!(" --recipient {key}"))
        }
        _ => source,
    };
    format!(
        "{}
#
# Run this as root, in a new directory{directory}.
# To restore an earlier time, add --at 'time:2 hours ago' to each command that names the repository.
# If etcd has restarted with no data, the latest point is empty too: use the --at that the warning
# suggests, and first run `systemctl stop lifeboat` on every host.
(
set -e

{steps}
)

# Once etcd is healthy, check `lifeboat status`. If the service is not running, resume it first:
#      lifeboat init --yes {resume}{}
",
        header.join("\n"),
        user.unwrap_or_default().replace(char::is_control, " ")
    )
}

/// Returns the URL with the repository's `options`, so that it works without the config file.
fn full_url(repository: &RepositorySettings) -> String {
    if repository.options.is_empty() {
        return repository.url.clone();
    }
    let mut query = url::form_urlencoded::Serializer::new(String::new());
    let query = query.extend_pairs(&repository.options).finish();
    // Of two values for an option, the later one counts, and that must be the URL's own.
    match repository.url.split_once('?') {
        Some((base, own)) => format!("{base}?{query}&{own}"),
        None => format!("{}?{query}", repository.url),
    }
}

/// Returns none if the host's layout needs `recover` or a manual restore.
fn single_member_steps(etcd: &LocalEtcd, live: &LiveCluster, source: &str) -> Option<String> {
    let data_dir = etcd.data_dir.as_deref().filter(|_| live.members.len() == 1)?;
    let (Manager::Service(service), None) = (&etcd.manager, &etcd.wal_dir) else { return None };
    let copy = format!(
        "# Copy back the certificates and configuration that are missing. Existing files are kept, so
# on a new host, first delete the packages' defaults, such as /etc/default/etcd.
[ ! -d files ] || {COPY_FILES}"
    );
    let stopping = "# Stop etcd and its clients.";
    // The kubelet starts etcd as soon as its manifest is back, but a unit must be back to be
    // stopped.
    let (prepare, start) = match service {
        Service::StaticPod(_) => (
            format!("{stopping}\nsystemctl stop kubelet\n{STOP_CONTROL_PLANE}\n\n{copy}"),
            "systemctl enable --now kubelet".to_owned(),
        ),
        Service::Systemd(unit) => {
            let units: Vec<_> =
                [unit].into_iter().chain(&etcd.client_units).map(|u| quote(u)).collect();
            let units = units.join(" ");
            (
                format!("{copy}\nsystemctl daemon-reload\n\n{stopping}\nsystemctl stop {units}"),
                format!("systemctl enable --now {units}"),
            )
        }
        Service::Command(commands) => {
            (format!("{stopping}\n{}\n\n{copy}", commands.stop), commands.start.clone())
        }
    };
    let owner =
        crate::service::run("stat", &["-L", "-c", "%U:%G %u:%g", data_dir.to_str()?]).ok()?;
    let (names, numbers) = owner.trim().split_once(' ')?;
    // The user of a container has no name on the host.
    let owner = if names.contains("UNKNOWN") { numbers } else { names };
    let (data_dir, owner) = (quote_path(data_dir), quote(owner));
    Some(format!(
        "# On this host, or on a new one with the same name, address and packages:
lifeboat restore {source} \\
  --data-dir restored --include-to files

{prepare}

# Put the data in place and start. Old data is kept as member.~N~.
mkdir -p -m 700 {data_dir}
mv --backup=numbered restored/member {data_dir}/
chown -R {owner} {data_dir}
{start}"
    ))
}

fn cluster_steps(
    cluster: &ClusterSettings,
    live: &LiveCluster,
    url: &str,
    identity: &str,
    source: &str,
) -> String {
    let hosts = live.members.iter().filter_map(|member| host_of_url(member.peer_urls.first()?));
    let hosts = hosts.collect::<Vec<_>>().join(",");
    let (hosts, name) = (quote(if hosts.is_empty() { "HOSTS" } else { &hosts }), &cluster.name);
    format!(
        "# If only one member is lost, do not restore. Replace it, in a new directory:
#      lifeboat recover replace {name}.yaml MEMBER --cluster {name} --discover {hosts}

# If the hosts are lost, first extract the CAs and one host's configuration into files/:
#      lifeboat restore {source} \\
#        --all-members unused --include-to files
# Adapt the names, addresses and certificates in files/ to each new host, and copy them there:
#      {COPY_FILES}

# Restore all members from any machine with SSH access. If etcd is running, add --allow-healthy.
[ -e {name}.yaml ] || lifeboat recover plan {name}.yaml --cluster {name} --backup {url} \\
  --discover {hosts}
lifeboat recover run {name}.yaml --backup {url}{identity}
# Check the cluster. Then run `lifeboat recover commit {name}`, or `rollback` to undo it."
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
    Procedure::new(&input).to_script(&input.first.host)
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
        let sheet = render(&settings, &settings.clusters[0], &etcd, &live);
        let directory = tempfile::tempdir().unwrap();
        let programs = "systemctl k3s rke2 rke2-killall.sh k0s snap install mv cp rm tar";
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
