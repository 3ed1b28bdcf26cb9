//! Changes settings in an existing config file, and keeps its other settings and its comments.

use super::{
    Setting, flow_list, flow_map, format_entries, format_retention, format_schedule, path,
    repository_settings, scalar, tls_settings,
};
use crate::SetupError;
use settings::{ClusterSettings, RepositorySettings, RequiredFiles, Settings, SettingsError};
use yaml_edit::{Document, Mapping, Sequence, YamlFile, YamlNode};

/// Returns the text with the `desired` settings instead of the `current` ones, which are those of
/// `text`. Only the settings that differ are written.
pub(crate) fn edit(
    text: &str,
    current: &Settings,
    desired: &Settings,
) -> Result<String, SetupError> {
    let wanted = list_settings(desired);
    if list_settings(current) == wanted {
        return Ok(text.to_owned());
    }
    let problems = desired.find_problems(RequiredFiles::None);
    if !problems.is_empty() {
        return Err(SettingsError::Problems(problems).into());
    }
    // With anchors or `defaults`, an edit may have another effect than intended.
    let has_effect = |edited: &String| {
        let Ok(mut settings) = Settings::parse(edited) else { return false };
        for repository in &mut settings.repositories {
            // Loading the file fills in the recipients that it omits.
            if let Some(loaded) = current.repository(&repository.name)
                && repository.recipients.is_empty()
            {
                repository.recipients.clone_from(&loaded.recipients);
            }
        }
        list_settings(&settings) == wanted
    };
    rewrite(text, current, desired).filter(has_effect).ok_or(SetupError::ConfigNotEditable)
}

fn rewrite(text: &str, current: &Settings, desired: &Settings) -> Option<String> {
    let file: YamlFile = text.parse().ok()?;
    let root = file.document()?.as_mapping()?;
    let clusters = root.get_sequence("clusters")?;
    for (index, (old, new)) in current.clusters.iter().zip(&desired.clusters).enumerate() {
        let node = clusters.get(index)?;
        let section = node.as_mapping()?;
        update(section, &cluster_settings(old), &cluster_settings(new))?;
        if old.include != new.include {
            update_include(section, old, new)?;
        }
    }
    update_repositories(&root.get_sequence("repositories")?, current, desired)?;
    Some(file.to_string())
}

fn update_repositories(sections: &Sequence, current: &Settings, desired: &Settings) -> Option<()> {
    let is_new = |section: &&RepositorySettings| current.repository(&section.name).is_none();
    for new in desired.repositories.iter().filter(is_new) {
        let lines = format_entries(repository_settings(new)).map(|entry| entry + "\n");
        let section: Document = lines.collect::<String>().parse().ok()?;
        sections.push(section.as_mapping()?);
    }
    // From the end, so that a removal does not shift the remaining indexes.
    for (index, old) in current.repositories.iter().enumerate().rev() {
        let Some(new) = desired.repository(&old.name) else {
            sections.remove(index)?;
            continue;
        };
        let node = sections.get(index)?;
        update(node.as_mapping()?, &repository_settings(old), &repository_settings(new))?;
    }
    Some(())
}

fn update(section: &Mapping, old: &[Setting], new: &[Setting]) -> Option<()> {
    for (key, value) in new.iter().filter(|setting| !old.contains(setting)) {
        match value {
            Some(value) => section.set(*key, parse_value(value)?),
            None => _ = section.remove(*key),
        }
    }
    Some(())
}

/// The list is long, so its entries are changed one by one.
fn update_include(section: &Mapping, old: &ClusterSettings, new: &ClusterSettings) -> Option<()> {
    let Some(list) = section.get_sequence("include") else {
        section.set("include", parse_value(&format_include(new))?);
        return Some(());
    };
    for file in new.include.iter().filter(|file| !old.include.contains(file)) {
        list.push(parse_value(&path(file))?);
    }
    for (index, file) in old.include.iter().enumerate().rev() {
        if !new.include.contains(file) {
            list.remove(index)?;
        }
    }
    Some(())
}

fn parse_value(text: &str) -> Option<YamlNode> {
    format!("value: {text}\n").parse::<Document>().ok()?.get("value")
}

/// All settings that `init` can change.
fn list_settings(settings: &Settings) -> Vec<Setting> {
    let mut all = Vec::new();
    for cluster in &settings.clusters {
        all.extend(cluster_settings(cluster));
        all.push(("include", Some(format_include(cluster))));
    }
    all.extend(settings.repositories.iter().flat_map(repository_settings));
    all
}

fn cluster_settings(cluster: &ClusterSettings) -> Vec<Setting> {
    let drill = cluster.drill.as_ref().map(|drill| {
        format!("{{schedule: {}, best-effort: {}}}", scalar(&drill.schedule), drill.best_effort)
    });
    vec![
        ("endpoints", flow_list(cluster.endpoints.iter().map(|url| scalar(url)))),
        ("tls", flow_map(tls_settings(&cluster.tls))),
        ("user", cluster.user.as_deref().map(scalar)),
        ("password-file", cluster.password_file.as_deref().map(path)),
        ("repositories", flow_list(cluster.repositories.iter().map(|name| scalar(name)))),
        ("schedule", Some(format_schedule(&cluster.schedule))),
        ("retention", cluster.retention.as_ref().map(format_retention)),
        ("prune", (!cluster.prune).then(|| "false".to_owned())),
        ("drill", drill),
    ]
}

fn format_include(cluster: &ClusterSettings) -> String {
    flow_list(cluster.include.iter().map(|file| path(file))).unwrap_or_else(|| "[]".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "\
# The team's notes
clusters:
  - name: prod
    endpoints:
      - https://a:2379
    repositories: [main]
    schedule: {cron: '@daily', jitter: 2m}
    include:
      - /etc/ours  # added manually
repositories:
  - name: main
    url: /srv/a
    identities: [/etc/key]  # ours
    compression-level: 3
hooks:
  - {on: [failure], command: [/bin/true]}
";

    /// Returns the edited text, after checking that a second edit changes nothing.
    fn edit_with(text: &str, change: impl Fn(&mut Settings)) -> Result<String, SetupError> {
        let current = Settings::parse(text).unwrap();
        let mut desired = current.clone();
        change(&mut desired);
        let edited = edit(text, &current, &desired)?;
        assert_eq!(edit(&edited, &Settings::parse(&edited).unwrap(), &desired).unwrap(), edited);
        Ok(edited)
    }

    #[test]
    fn only_the_changed_settings_are_rewritten() {
        type Case = (fn(&mut Settings), &'static str, &'static str);
        let cases: [Case; 6] = [
            (|_| {}, "", ""),
            (
                |settings| settings.clusters[0].schedule.cron = "0 * * * *".to_owned(),
                "'@daily', jitter: 2m",
                "'0 * * * *', jitter: 120s",
            ),
            (
                |settings| settings.clusters[0].endpoints = vec!["https://[::1]:1".to_owned()],
                "\n      - https://a:2379",
                " [\"https://[::1]:1\"]",
            ),
            (
                |settings| settings.clusters[0].include.push("/etc/new".into()),
                "manually\n",
                "manually\n      - /etc/new\n",
            ),
            (
                |settings| settings.repositories[0].identities = vec!["/etc/new".into()],
                "[/etc/key]",
                "[/etc/new]",
            ),
            (
                |settings| settings.repositories[0].retention.keep_last = 2,
                "level: 3\n",
                "level: 3\n    retention: {keep-last: 2}\n",
            ),
        ];
        for (change, old, new) in cases {
            assert_eq!(edit_with(CONFIG, change).unwrap(), CONFIG.replace(old, new));
        }
    }

    #[test]
    fn repository_is_added_and_removed() {
        let added = edit_with(CONFIG, |settings| {
            let far = "{name: far, url: /srv/b, identities: [/etc/key]}";
            settings.repositories.push(userfile::parse_yaml(far).unwrap());
            settings.clusters[0].repositories.push("far".to_owned());
        });
        let removed = edit_with(&added.unwrap(), |settings| {
            settings.repositories.pop();
            settings.clusters[0].repositories.pop();
        });
        assert_eq!(removed.unwrap(), CONFIG);
    }

    #[test]
    fn edit_that_would_change_another_setting_is_refused() {
        let shared = CONFIG.replace("[/etc/key]", "&keys [/etc/key]\n    writer-keys: *keys");
        let edited = edit_with(&shared, |settings| {
            settings.repositories[0].identities = vec!["/etc/new".into()];
        });
        assert!(matches!(edited, Err(SetupError::ConfigNotEditable)), "{edited:?}");
    }
}
