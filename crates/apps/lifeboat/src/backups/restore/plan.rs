//! What a restore will do, printed before any data directory is built.

use crate::{
    context::CommandContext,
    output::{self, Format, humanize_bytes},
    quiet::is_quiet,
    report::{Exit, Failure},
    restore_args::PlannedCluster,
    source_args::{describe_keys, report_files},
    undone::UndoneSummary,
};
use history::{KeyLoss, ReplayPlan};
use jiff::Timestamp;
use repository::{
    ClusterName, Manifest,
    listing::{FallenRevision, ListedBackup},
    manifest::Source,
};
use restore::{Room, TargetVersion};
use serde::Serialize;
use source::{FilesOfPoint, Notice, PinnedPoint, RepositoryPoint};
use std::path::PathBuf;
use units::{Revision, age, ago};

/// What a restore from a repository will do.
pub(super) struct Plan {
    pub(super) dry_run: bool,
    pub(super) point: RepositoryPoint,
    pub(super) planned: PlannedCluster,
    pub(super) files: FilesOfPoint,
    pub(super) pinned: Option<PinnedPoint>,
    pub(super) margin: u64,
    pub(super) bump: u64,
    pub(super) rooms: Vec<Room>,
    pub(super) undone: UndoneSummary,
    /// Why the restore is refused.
    pub(super) problems: Vec<Failure>,
}

/// What would be restored.
#[derive(Serialize)]
struct PlanJson<'a> {
    repository: &'a str,
    cluster: &'a ClusterName,
    name: String,
    object: String,
    age_seconds: i64,
    revision: Revision,
    restored_revision: Revision,
    /// The number of keys, unless the history cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    keys: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_loss: Option<&'a KeyLoss>,
    #[serde(flatten)]
    undone: &'a UndoneSummary,
    /// The history that is replayed on the backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<&'a ReplayPlan>,
    exact: bool,
    skipped: Vec<String>,
    /// What the restore is known to lose, whether or not that is accepted.
    losses: Vec<String>,
    /// Where time and revision disagree on which backup is the newest.
    #[serde(skip_serializing_if = "Option::is_none")]
    fallen: Option<&'a FallenRevision>,
    initial_cluster: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    target_version: Option<String>,
    dry_run: bool,
    /// As in the result of a restore.
    members: Vec<MemberJson>,

    rooms: Vec<RoomJson>,
    /// What a person should know of the new cluster.
    notes: &'a [String],
    /// Why it would be refused; empty if it can begin.
    problems: Vec<String>,
    manifest: &'a Manifest,
}

#[derive(Serialize)]
struct MemberJson {
    name: String,
    data_dir: PathBuf,
}

#[derive(Serialize)]
struct RoomJson {
    path: PathBuf,
    needed_bytes: u64,
    available_bytes: u64,
}

impl Plan {
    /// Prints the plan: to stdout in a dry run, otherwise to stderr.
    pub(super) fn tell(&self, context: &CommandContext) -> Result<(), Failure> {
        match (self.dry_run, context.format) {
            (true, Format::Json) => output::print_result(&output::to_json_line(&self.json()))?,
            (true, _) => output::print_result(&self.text(&self.problems))?,
            (false, _) if is_quiet() => {}
            (false, _) => stderr_text!("{}", self.text(&[])),
        }
        report_files(&self.files, true);
        Ok(())
    }

    /// Fails with the first problem, and prints the others.
    pub(super) fn check_problems(&mut self) -> Result<(), Failure> {
        let mut problems = self.problems.drain(..);
        let first = problems.next();
        problems.for_each(|problem| problem.warn());
        first.map_or(Ok(()), Err)
    }

    /// The revision of the new cluster; of one that cannot be raised so far, the problem is told besides.
    fn restored_revision(&self) -> Revision {
        self.point.chosen.revision().saturating_add(self.bump)
    }

    fn list_losses(&self) -> Vec<String> {
        self.point.list_losses().iter().map(ToString::to_string).collect()
    }

    fn target_version(&self) -> Option<TargetVersion> {
        let of_point = self.point.etcd_version.as_deref().and_then(TargetVersion::nearest);
        self.planned.request.target.or(of_point)
    }

    fn json(&self) -> PlanJson<'_> {
        let (planned, chosen) = (&self.planned, &self.point.chosen);
        let (url, manifest) = (self.point.access.repository.store().url(), &chosen.backup.manifest);
        let data_dirs = planned.data_dirs().into_iter();
        let members = data_dirs.map(|(name, data_dir)| MemberJson { name, data_dir });
        let rooms = self.rooms.iter().cloned();
        PlanJson {
            repository: url,
            cluster: &manifest.cluster,
            name: manifest.id.to_string(),
            object: format!("{url}/{}", manifest.db_path()),
            age_seconds: Timestamp::now().as_second() - manifest.started.as_second(),
            revision: chosen.revision(),
            restored_revision: self.restored_revision(),
            keys: self.point.keys,
            key_loss: self.point.key_loss.as_ref(),
            undone: &self.undone,
            history: chosen.replay.as_ref(),
            exact: chosen.is_exact,
            skipped: chosen.skipped.iter().map(|(id, unfit)| format!("{id}: {unfit}")).collect(),
            losses: self.list_losses(),
            fallen: chosen.fallen.as_ref(),
            initial_cluster: planned.initial_cluster(),
            target_version: self.target_version().map(|target| target.to_string()),
            dry_run: true,
            members: members.collect(),

            rooms: rooms
                .map(|Room { path, needed, available }| RoomJson {
                    path,
                    needed_bytes: needed,
                    available_bytes: available,
                })
                .collect(),
            notes: &planned.notes,
            problems: self.problems.iter().map(ToString::to_string).collect(),
            manifest,
        }
    }

    fn text(&self, problems: &[Failure]) -> String {
        let (planned, chosen) = (&self.planned, &self.point.chosen);
        let (url, manifest) = (self.point.access.repository.store().url(), &chosen.backup.manifest);
        let (replay, now) = (chosen.replay.as_ref(), Timestamp::now());
        let verb = if self.dry_run { "would restore" } else { "restoring" };
        let mut text = match replay {
            Some(replay) => format!(
                "{verb} {} at {}\n",
                manifest.cluster,
                replay.describe(&self.point.requested, now)
            ),
            None => format!("{verb} {} of {}\n", manifest.id, manifest.cluster),
        };
        let mut line = |name: &str, value: &str| text += &format!("  {name:<9} {value}\n");
        line("from", &format!("{url}/{}", manifest.db_path()));
        let (begun, mut lost) = self.age();
        line("started", &begun);
        if let Some(replay) = replay {
            line("history", &replay.describe_way(manifest));
            lost = format!(
                " since {:.0}: the last {}",
                replay.until,
                age(replay.until, now.max(replay.until))
            );
        }
        let revision = chosen.revision();
        let raised = match self.margin {
            0 => "not bumped".to_owned(),
            _ => format!("bumped to {}", self.restored_revision()),
        };
        line("revision", &format!("{revision}, {raised}"));
        if let Some(keys) = describe_keys(&self.point) {
            line("keys", &keys);
        }
        line("lost", &format!("all writes{lost}, and every revision above {revision}"));
        for (label, text) in self.undone.to_lines() {
            line(label, &text);
        }
        let version = self.target_version();
        let version = version.map(|version| format!(", for etcd {version}")).unwrap_or_default();
        line("cluster", &format!("{}{version}", planned.initial_cluster()));
        for note in &planned.notes {
            line("note", note);
        }
        for (member, data_dir) in planned.data_dirs() {
            line("creates", &format!("{} for member {member}", data_dir.display()));
        }
        if let Some(encryption) = &manifest.encryption {
            line(
                "key",
                &format!("requires the identity for {}", encryption.recipients.join(" or ")),
            );
        }
        // History is counted as it is stored, compressed.
        let at_least = if chosen.replays_changes() { "at least " } else { "" };
        for room in &self.rooms {
            let [needed, free] = [room.needed, room.available].map(humanize_bytes);
            line(
                "space",
                &format!("{at_least}{needed} needed, {free} free in {}", room.path.display()),
            );
        }
        self.list_losses().iter().for_each(|loss| line("LOSS", loss));
        // They are already on stderr, but a dry run's plan may be saved and reviewed on its own.
        for notice in self.point.choice_notices().filter(|_| self.dry_run) {
            match notice {
                Notice::Doubt(text) => line("WARNING", &text),
                Notice::Note(text) => line("note", &text),
                _ => {}
            }
        }
        if let Some(fallen) = &chosen.fallen {
            let other = if fallen.newest == manifest.id { fallen.highest } else { fallen.newest };
            let note = match fallen.loss.as_deref() {
                Some(reported) if reported.loss.precedes(manifest) => {
                    "this point follows a loss of data".into()
                }
                Some(_) => {
                    format!("this point precedes a loss of data; the latest backup is {other}")
                }
                None => format!("to restore the other backup, pass --at {other}"),
            };
            line("note", &note);
        }
        for problem in problems.iter().filter(|problem| problem.exit != Exit::KnownLoss) {
            line("PROBLEM", &problem.to_string());
        }
        text
    }

    /// How old it is, and what of the cluster's life is not in it.
    fn age(&self) -> (String, String) {
        let ListedBackup { manifest, dated, .. } = &self.point.chosen.backup;
        let (started, now) = (manifest.started, Timestamp::now());
        if started > now {
            return (
                format!("{started:.0} (dated in the future: a clock was wrong)"),
                String::new(),
            );
        }
        let begun = format!("{started:.0} ({})", ago(started, now));
        let is_stopped = !manifest.is_of_live_cluster();
        let lost = match manifest.source {
            Source::DataDir { caveat: Some(ref caveat), .. } if is_stopped => {
                format!(" since the member stopped, and some earlier ones ({caveat})")
            }
            // Its data can be much older than the day on which somebody saved it.
            Source::DataDir { .. } if is_stopped => " since the member stopped".to_owned(),
            _ if *dated < started => {
                format!(" since {dated:.0} at the latest: the last {}", age(*dated, now))
            }
            _ => format!(" since then: the last {}", age(started, now)),
        };
        (begun, lost)
    }
}
