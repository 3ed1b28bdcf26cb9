//! The lines of a restore plan that summarise what the restore undoes.

use crate::{
    context::CommandContext,
    control_characters::escape_bytes,
    interrupt::{Interrupt, block_on_unless},
    output::escape_to_one_line,
    report::Failure,
};
use etcd_live::{Connector, Endpoint};
use inspect::{LaterSource, LaterState, ObjectNames, Undone, UndoneSearch};

use serde::Serialize;
use std::time::Duration;

/// The time limit if the plan is reviewed before anything happens.
const REVIEW_LIMIT: Duration = Duration::from_secs(5);

/// The time limit if the restore follows immediately.
const UNATTENDED_LIMIT: Duration = Duration::from_secs(1);

const NAMES_SHOWN: usize = 8;

/// How a command looks for the changes that it undoes.
pub(crate) struct UndoneLookup {
    live: Result<Option<(Connector, Vec<Endpoint>)>, String>,
    limit: Duration,
}

/// What a restore undoes, as far as it is known. Embed it with `#[serde(flatten)]`.
#[derive(Default, Serialize)]
pub(crate) struct UndoneSummary {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) undone: Option<Undone>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    undone_unread: Vec<UnreadSource>,
}

#[derive(Serialize)]
struct UnreadSource {
    source: LaterSource,
    reason: String,
}

impl UndoneLookup {
    pub(crate) fn new(context: &CommandContext, is_reviewed: bool) -> Self {
        let limit = if is_reviewed { REVIEW_LIMIT } else { UNATTENDED_LIMIT };
        Self { live: context.find_live_cluster(), limit }
    }

    /// Fails only if it is interrupted.
    pub(crate) fn run(
        self,
        mut search: UndoneSearch<'_>,
        interrupt: Option<&Interrupt>,
    ) -> Result<UndoneSummary, Failure> {
        let unusable = self.live.as_ref().err().map(|reason| (LaterSource::Live, reason.clone()));
        search.live = self.live.ok().flatten();
        let report = block_on_unless(interrupt, async { Ok(search.run(self.limit).await) })?;
        let unread = report.unread.into_iter().chain(unusable);
        let undone_unread =
            unread.map(|(source, reason)| UnreadSource { source, reason }).collect();
        Ok(UndoneSummary { undone: report.undone, undone_unread })
    }
}

impl UndoneSummary {
    /// Returns each line's label and text.
    pub(crate) fn to_lines(&self) -> Vec<(&'static str, String)> {
        let mut lines = self.undone.as_ref().map(|it| describe(it, true)).unwrap_or_default();
        lines.extend(self.undone_unread.iter().map(UnreadSource::describe));
        std::iter::once("undoes").chain(std::iter::repeat("")).zip(lines).collect()
    }

    /// Returns the counts and the objects, with the same labels. An outage explains why the live
    /// cluster was not read.
    pub(crate) fn to_brief_lines(&self) -> Vec<(&'static str, String)> {
        let mut lines = self.undone.as_ref().map(|it| describe(it, false)).unwrap_or_default();
        let unread = self.undone_unread.iter().filter(|it| it.source != LaterSource::Live);
        lines.extend(unread.map(UnreadSource::describe));
        lines.into_iter().map(|line| ("undoes", line)).collect()
    }

    /// Returns the lines in the layout of a plan.
    pub(crate) fn to_text(&self) -> String {
        self.to_lines().iter().map(|(label, text)| format!("  {label:<9} {text}\n")).collect()
    }
}

impl UnreadSource {
    fn describe(&self) -> String {
        format!("cannot check {}: {}", name_source(self.source), escape_to_one_line(&self.reason))
    }
}

fn describe(Undone { up_to, changes }: &Undone, with_source: bool) -> Vec<String> {
    let LaterState { source, revision, time } = up_to;
    let deleted = match changes.deleted_keys {
        Some(keys) => format!(", {keys} deleted"),
        None => ", deletions not counted".to_owned(),
    };
    let time = time.map(|time| format!(" at {time:.0}")).unwrap_or_default();
    let later = if *source == LaterSource::Live { "" } else { "; later changes are not known" };
    let mut lines = vec![
        format!(
            "changes to keys: {} created, {} modified{deleted}",
            changes.created_keys, changes.modified_keys
        ),
        format!("according to {}, up to revision {revision}{time}{later}", name_source(*source)),
    ];
    if !with_source {
        lines = vec![format!("{}{later}", lines[0])];
    }
    lines.extend(list_objects(&changes.created, "created since, to be removed"));
    lines.extend(
        changes
            .deleted
            .iter()
            .flat_map(|names| list_objects(names, "deleted since, to be restored")),
    );
    lines
}

fn list_objects(names: &ObjectNames, fate: &str) -> impl Iterator<Item = String> {
    let kinds =
        [("nodes", &names.nodes), ("volumes", &names.volumes), ("namespaces", &names.namespaces)];
    kinds.into_iter().filter(|(_, names)| !names.is_empty()).map(move |(kind, names)| {
        let shown: Vec<_> =
            names.iter().take(NAMES_SHOWN).map(|name| escape_bytes(name.as_bytes())).collect();
        match names.len() - shown.len() {
            0 => format!("{kind} {fate}: {}", shown.join(", ")),
            more => format!("{kind} {fate}: {} and {more} more", shown.join(", ")),
        }
    })
}

fn name_source(source: LaterSource) -> &'static str {
    match source {
        LaterSource::History => "the history",
        LaterSource::Backup => "a later backup",
        LaterSource::Live => "the live cluster",
    }
}
