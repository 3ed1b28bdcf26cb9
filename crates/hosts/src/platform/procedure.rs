//! A restore procedure as data, and its two text forms.

use super::{Installation, Platform, steps};
use crate::spec::{SshSettings, WantedMember};
use serde::Serialize;

/// The data to restore. All words are already quoted for the shell.
#[derive(Clone, Debug, Default)]
pub struct ExportSource {
    /// A snapshot file or another tool's backup, instead of a repository.
    pub file: Option<String>,
    /// The flags that select the repository, the point and the key.
    pub flags: String,
    /// Whether the backup has included files.
    pub has_files: bool,
    /// The member whose data directory is restored, instead of a backup.
    pub member: Option<WantedMember>,
}

/// What a procedure is written from.
#[derive(Clone, Debug)]
pub struct ProcedureInput {
    /// The host on which the data is restored.
    pub first: Installation,
    /// The hosts that join it afterwards.
    pub others: Vec<Installation>,
    /// The data to restore.
    pub source: ExportSource,
    /// How the hosts are reached.
    pub ssh: SshSettings,
    /// Whether the procedure is run on `first` itself.
    pub is_local: bool,
}

/// The steps that restore a platform's cluster.
#[derive(Clone, Debug, Serialize)]
pub struct Procedure {
    /// The distribution.
    pub platform: Platform,
    /// How far the procedure can be trusted.
    pub warnings: Vec<String>,
    /// What to have at hand.
    pub requirements: Vec<String>,
    /// The steps, in order.
    pub steps: Vec<Step>,
}

/// One step of a procedure.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Step {
    /// What the step does.
    pub title: String,
    /// What to read before running the commands.
    pub notes: Vec<String>,
    /// The commands, in order.
    pub commands: Vec<Commands>,
    /// Whether a person must first wait for something, or decide.
    #[serde(skip)]
    pub(super) is_manual: bool,
}

/// Shell commands that are the same for some hosts.
#[derive(Clone, Debug, Serialize)]
pub struct Commands {
    /// The hosts that run them as root; empty for the machine that has the export.
    pub hosts: Vec<String>,
    /// The commands.
    pub script: String,
}

impl ProcedureInput {
    /// Restores on a host that was inspected, joins no other one and has data, as far as there is
    /// one. Returns none without hosts.
    pub fn for_hosts(
        mut hosts: Vec<Installation>,
        source: ExportSource,
        ssh: SshSettings,
    ) -> Option<Self> {
        let rank = |host: &Installation| (!host.is_inspected, host.join.is_some(), !host.has_data);
        let first = (0..hosts.len()).min_by_key(|&index| rank(&hosts[index]))?;
        Some(Self { first: hosts.remove(first), others: hosts, source, ssh, is_local: false })
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Installation> {
        [&self.first].into_iter().chain(&self.others)
    }
}

impl Procedure {
    /// Writes the procedure of the first host's platform.
    pub fn new(input: &ProcedureInput) -> Self {
        let platform = input.first.platform;
        let name = platform.name();
        let untested = match platform {
            Platform::K0s => "releases other than 1.34".to_owned(),
            _ => format!("{name} itself"),
        };
        let mut warnings = vec![format!(
            "This procedure follows the source and documentation of {name}. It has not been run against {untested}."
        )];
        let assumed: Vec<_> =
            input.all().filter(|host| !host.is_inspected).map(|host| &*host.host).collect();
        if !assumed.is_empty() && platform != Platform::Talos {
            let hosts = assumed.join(", ");
            warnings.push(format!("Check the paths and units for {hosts}: they are assumed."));
        }
        let (requirements, mut steps) = steps::list(input);
        steps.retain(|step| !step.commands.is_empty());
        Self { platform, warnings, requirements, steps }
    }

    /// The procedure as a document.
    pub fn to_text(&self) -> String {
        self.lines(None).into_iter().map(|(line, _)| line + "\n").collect()
    }

    /// The procedure as shell code for `host`. Everything is commented out from the first step
    /// that involves another host or a decision, so pasting all of it skips nothing.
    pub fn to_script(&self, host: &str) -> String {
        let lines = self.lines(Some(host)).into_iter().map(|(line, runs)| match runs {
            true => line.trim_start().to_owned(),
            false => format!("# {}", one_line(&line)).trim_end().to_owned(),
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    /// Returns each line, and whether a script for `host` runs it.
    fn lines(&self, host: Option<&str>) -> Vec<(String, bool)> {
        let text = |line: String| (one_line(&line), false);
        let mut lines = vec![text(format!("Restore procedure for {}", self.platform.name()))];
        lines.extend(self.warnings.iter().cloned().map(text));
        lines.extend([String::new(), "Have at hand:".to_owned()].map(text));
        lines.extend(self.requirements.iter().map(|it| text(format!("  - {it}"))));
        let mut runs = host.is_some();
        for (number, step) in (1..).zip(&self.steps) {
            lines.push(text(String::new()));
            let mut hosts = step.commands.iter().flat_map(|commands| &commands.hosts);
            if runs && (step.is_manual || hosts.any(|it| Some(it.as_str()) != host)) {
                runs = false;
                lines.push(text("Run the remaining steps manually, one at a time.".to_owned()));
            }
            lines.push(text(format!("{number}. {}", step.title)));
            lines.extend(step.notes.iter().map(|note| text(format!("   {note}"))));
            for Commands { hosts, script } in &step.commands {
                match hosts.join(", ").as_str() {
                    _ if runs => {}
                    "" => lines.push(text("   On this machine:".to_owned())),
                    hosts => lines.push(text(format!("   On {hosts}, as root:"))),
                }
                lines.extend(script.lines().map(|line| (format!("     {line}"), runs)));
            }
        }
        lines
    }
}

/// Names come from hosts and backups, and a line break in one would end its comment.
fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

impl Step {
    pub(super) fn new(title: &str) -> Self {
        Self { title: title.to_owned(), ..Self::default() }
    }

    pub(super) fn manual(title: &str) -> Self {
        Self { is_manual: true, ..Self::new(title) }
    }

    pub(super) fn note(mut self, note: impl Into<String>) -> Self {
        self.notes.push(note.into());
        self
    }

    /// Adds commands for the machine that has the export.
    pub(super) fn here(mut self, script: impl Into<String>) -> Self {
        self.commands.push(Commands { hosts: Vec::new(), script: script.into() });
        self
    }

    /// Adds commands for each host. Consecutive hosts with the same commands share an entry.
    pub(super) fn on<'a>(
        mut self,
        hosts: impl IntoIterator<Item = &'a Installation>,
        script: impl Fn(&Installation) -> String,
    ) -> Self {
        for host in hosts {
            let (script, host) = (script(host), host.host.clone());
            match self.commands.last_mut() {
                Some(last) if last.script == script && !last.hosts.is_empty() => {
                    last.hosts.push(host);
                }
                _ => self.commands.push(Commands { hosts: vec![host], script }),
            }
        }
        self
    }
}
