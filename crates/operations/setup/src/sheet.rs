//! The recovery sheet: where the backups are, which key opens them, and how to restore them.
//!
//! It has facts as comments, one command, and no secret. A sheet is kept for years, so everything
//! that can change or need a fix is in the repository or in the binary.
//!
//! The braces make a copy that is cut short, or has lost its line breaks, a syntax error. A comment
//! absorbs the carriage return of a Windows line ending; on the command's line, the binary does.

pub(crate) mod location;

pub(crate) use location::{OPTION_VARIABLES, complete_url, configured_url, options_from_profile};

use crate::host::Manager;
use hosts::{platform::is_recoverable, quote, quote_path};
use location::Location;
use settings::{ClusterSettings, RepositorySettings, Settings};
use std::collections::BTreeMap;

const USAGE: &str = "\
# To recover, run this in a root shell (sudo -s) on an etcd host, or on a machine with SSH access to the hosts:
#      sh recovery-sheet.txt
# A new host needs the packages of the lost one. With another name or address, add --replaces MEMBER.
# --dry-run shows the plan, and --at 'time:2 hours ago' restores an earlier time.
# On new hosts, add --original-is-lost. To rehearse on spares that cannot reach the cluster, add --no-backups.
# If it is interrupted, run it again. `lifeboat recover rollback` undoes it.";

const PROCEDURE_USAGE: &str = "\
# To print the distribution's restore procedure, run:
#      sh recovery-sheet.txt
# --at 'time:2 hours ago' selects an earlier time.";

/// Returns the sheet with a variable that rejects untagged data, even with a copy of the key that
/// does not. Earlier releases ignore it.
pub(crate) fn require_authentication(sheet: &str) -> String {
    let command = "\nlifeboat recover run ";
    let variable = "\nexport LIFEBOAT_REQUIRE_AUTHENTICATION=1 # rejects a stranger's backups";
    sheet.replacen(command, &format!("{variable}{command}"), 1)
}

/// Whether a copy of the `old` sheet still recovers the cluster: all its repositories are in use,
/// and one of its keys.
pub(crate) fn still_works(old: &str, new: &str) -> bool {
    let is_kept = |line: &str| new.lines().any(|own| own == line);
    let lines_with = |start: &'static str| old.lines().filter(move |line| line.starts_with(start));
    old.contains(" recover run --sheet ")
        && old.lines().next().is_some_and(is_kept)
        && lines_with("# Backups:").all(is_kept)
        && lines_with("# Key:").any(is_kept)
}

/// The comments about one repository. `is_first` adds the one that `status` reads.
fn describe_repository(
    repository: &RepositorySettings,
    location: &Location,
    is_first: bool,
) -> Vec<String> {
    let mut lines = vec![format!("# Backups:  {}", location.url)];
    // `status` compares this with the config file, without knowing the service's variables.
    let configured = configured_url(repository);
    if is_first && configured != location.url {
        lines.push(format!("# Configured as: {}", quote(&configured)));
    }
    if !stores::credential_variables(&location.url).is_empty() {
        lines.push(
            "#           Export the store's credentials in the shell that runs this sheet.".into(),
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
    lines
}

/// `environment` has the variables of the service.
pub(crate) fn render(
    settings: &Settings,
    cluster: &ClusterSettings,
    manager: &Manager,
    environment: &BTreeMap<String, String>,
) -> String {
    let repository = cluster.recovery_repository().and_then(|name| settings.repository(name));
    let repository = repository.expect("the settings were checked");
    let identity = if repository.recipients.is_empty() { "" } else { " --identity key.txt" };

    let mut lines = vec![
        format!(
            "{{ # Recovery sheet for the etcd cluster {}. Keep it off this host.",
            cluster.name
        ),
        "#".to_owned(),
    ];
    let used = cluster.repositories.iter().filter_map(|name| settings.repository(name));
    let others = used.filter(|other| other.name != repository.name);
    let mut sources = String::new();
    for used in [repository].into_iter().chain(others) {
        let location = Location::of(used, environment);
        lines.extend(describe_repository(used, &location, sources.is_empty()));
        sources += &format!(" --backup {}", quote(&location.url));
    }
    if cluster.repositories.len() > 1 {
        lines.push("#           One is enough. Of those that it can read, the sheet uses the one with the most data.".into());
    }
    for key in &repository.recipients {
        lines.push(format!("# Key:      the private key for {key}"));
    }
    for file in &repository.identities {
        lines
            .push(format!("#           It is in {}. Keep a copy with this sheet.", file.display()));
    }
    if !identity.is_empty() {
        lines.push("#           Put it in the current directory as key.txt.".to_owned());
    }
    if let Some(user) = &cluster.user {
        lines.push(format!(
            "# etcd:     for a new host, export ETCDCTL_USER={}:PASSWORD",
            quote(user)
        ));
    }
    // A line break in a path would end its comment.
    let header: Vec<_> = lines.iter().map(|line| line.replace(char::is_control, " ")).collect();
    let (usage, platform) = match manager {
        Manager::Platform(platform) if !is_recoverable(*platform) => {
            (PROCEDURE_USAGE, format!(" --platform {}", platform.id()))
        }
        _ => (USAGE, String::new()),
    };
    format!(
        "{}
#
{usage}
#
# If etcd has restarted with no data, this restores the last point before that.
command -v lifeboat >/dev/null || PATH=/usr/local/bin:/opt/bin:$PATH # sudo may omit these
lifeboat recover run --sheet{sources} --cluster {}{identity}{platform} \"$@\"
exit # with the command's status
}} # End of the sheet. Keep its line breaks.
",
        header.join("\n"),
        cluster.name
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use hosts::platform::Platform;
    use std::process::Command;

    fn render_for(urls: &[&str], recipients: &str) -> String {
        let names = &["a", "b"][..urls.len()];
        let section =
            |(name, url)| format!("{{name: {name}, url: {url}, recipients: [{recipients}]}}");
        let settings = Settings::parse(&format!(
            "clusters: [{{name: c, endpoints: [e], repositories: [{}], schedule: '@daily'}}]\n\
             repositories: [{}]",
            names.join(", "),
            Vec::from_iter(names.iter().zip(urls).map(section)).join(", ")
        ))
        .unwrap();
        render(&settings, &settings.clusters[0], &Manager::Unknown, &BTreeMap::new())
    }

    #[test]
    fn sheet_passes_every_repository() {
        let sheet = render_for(&["/a", "/b"], "k");
        assert!(sheet.contains(" --sheet --backup /a --backup /b --cluster c "), "{sheet}");
    }

    #[test]
    fn old_sheet_works_until_a_repository_or_its_last_key_is_removed() {
        let old = render_for(&["/a"], "k, l");
        assert!(still_works(&old, &render_for(&["/a", "/b"], "l, m")));
        assert!(!still_works(&old, &render_for(&["/ab"], "k, l")));
        assert!(!still_works(&old, &render_for(&["/a"], "m")));
    }

    #[test]
    fn sheet_runs_one_command_with_all_arguments() {
        let settings = Settings::parse(
            "clusters: [{name: c, endpoints: [e], repositories: [r], schedule: '@daily'}]\n\
             repositories: [{name: r, url: \"/a b/$(echo ran)'\\necho ran\"}]",
        )
        .unwrap();
        for manager in Platform::ALL.map(Manager::Platform).into_iter().chain([Manager::Unknown]) {
            let sheet = render(&settings, &settings.clusters[0], &manager, &BTreeMap::new());
            assert!(sheet.lines().count() <= 25, "{sheet}");
            let script =
                format!("PATH=; lifeboat() {{ printf '<%s>' \"$@\"; return 4; }}\n{sheet}");
            let run = Command::new("sh")
                .args(["-c", &script, "sheet", "--dry-run", "a b"])
                .output()
                .unwrap();
            assert_eq!((run.status.code(), &run.stderr[..]), (Some(4), &b""[..]), "{sheet}");
            let words = String::from_utf8(run.stdout).unwrap();
            let start =
                "<recover><run><--sheet><--backup></a b/$(echo ran)'\necho ran><--cluster><c>";
            assert!(words.starts_with(start) && words.ends_with("<--dry-run><a b>"), "{words}");

            let cut = script[..script.rfind(" \"$@").unwrap()].to_owned();
            let joined = ["", " ", "\r"].map(|it| script.replace(&sheet, &sheet.replace('\n', it)));
            for damaged in joined.into_iter().chain([cut]) {
                let run = Command::new("sh").args(["-c", &damaged]).output().unwrap();
                assert_eq!((run.status.code(), run.stdout.len()), (Some(2), 0), "{damaged}");
            }
        }
    }
}
