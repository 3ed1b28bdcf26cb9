//! `lifeboat inspect deleted`.

use super::{
    args::{SelectionArgs, ViewArgs},
    command_line::{quote_bytes, repeat_flags},
    past::{OccurrenceJson, PastArgs, report_coverage, revision_cell},
    render::KeyJson,
};
use crate::{
    connection::ConnectionArgs,
    context::CommandContext,
    control_characters::escape_bytes,
    output::{self, Format, escape_to_one_line},
    report::Failure,
};
use history::RestorePoint;
use hosts::quote;
use inspect::{Deletion, DeletionGroup, Follow, ObjectName, group_deletions};
use jiff::SignedDuration;
use std::collections::{BTreeMap, BTreeSet};

const DEFAULT_WINDOW: SignedDuration = SignedDuration::from_hours(24);

/// The most rows that are printed for one group, except in JSON.
const ROWS_MAX: usize = 50;

/// List what was deleted and when, grouped by namespace
///
/// Covers the 24 hours before --at, unless --since is given, and prints the
/// command that undeletes each group. Without history, backups are compared.
///
/// Example:
///   lifeboat inspect deleted --since 3d --repo s3://backups/etcd
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct DeletedArgs {
    #[command(flatten)]
    selection: SelectionArgs,

    /// Include routine churn, such as Events, Leases and replaced Pods [default: if TARGET is a
    /// kind]
    #[arg(long)]
    all: bool,

    #[command(flatten)]
    past: PastArgs,
}

#[derive(serde::Serialize)]
struct DeletionJson<'a> {
    #[serde(flatten)]
    key: KeyJson<'a>,
    /// `deleted` or `terminating`.
    change: &'static str,
    #[serde(flatten)]
    when: OccurrenceJson,
    recreated: bool,
    routine: bool,
    /// The last state before the deletion of its group started.
    point: &'a RestorePoint,
    undelete: &'a str,
    /// How many keys of later deletions that command restores too.
    also_restores: usize,
}

/// What a deletion is listed under.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Heading {
    Namespace(String),
    ClusterScoped,
    PlainKeys,
}

/// The flags that an `undelete` command takes over from this one.
struct UndeleteFlags {
    source: String,
    /// Narrows a whole namespace to the selection.
    selection: String,
    /// For the modes that write directly to etcd.
    connection: String,
    /// The source flags that matter to `--stuck`, which reads no backup.
    live_cluster: String,
}

/// What an `undelete` command selects.
enum Target<'a> {
    Key(&'a [u8]),
    /// An empty prefix is all keys.
    Prefix(&'a [u8]),
    Object(&'a ObjectName),
    Namespace(&'a str),
    Resource(&'a str),
}

/// A command that undeletes a group, or a part of it.
struct Undelete {
    line: String,
    also_restores: usize,
    /// False if all of its keys exist again.
    is_needed: bool,
}

impl DeletedArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let selection = self.selection.to_selection();
        self.past.view.hint_at_file(&selection);
        let kind = selection.target_text().filter(|target| !target.contains('/'));
        let follow =
            if self.all || kind.is_some() { Follow::AllDeletions } else { Follow::Deletions };
        let timeline = context.block_on(async {
            let mut timeline = self.past.open(&selection, follow, Some(DEFAULT_WINDOW)).await?;
            timeline.read_all().await?;
            Ok(timeline)
        })?;
        let mut by_heading = BTreeMap::<_, Vec<_>>::new();
        let deletions = timeline.deletions();
        for deletion in &deletions {
            let heading = match deletion.object.as_ref().map(ObjectName::group_name) {
                Some(Some(namespace)) => Heading::Namespace(namespace.to_owned()),
                Some(None) => Heading::ClusterScoped,
                None => Heading::PlainKeys,
            };
            by_heading.entry(heading).or_default().push(deletion.clone());
        }
        if by_heading.is_empty() {
            info_line!("no deletions found");
        }
        let is_live = ["repo", "config", "cluster", "etcd-prefix", "encryption-config"];
        let flags = UndeleteFlags {
            source: repeat_flags::<ViewArgs>(|flag| flag != "at"),
            selection: kind.map(|kind| format!(" {}", quote(kind))).unwrap_or_default()
                + &repeat_flags::<SelectionArgs>(|flag| flag != "namespace"),
            connection: repeat_flags::<ConnectionArgs>(|_| true),
            live_cluster: repeat_flags::<ViewArgs>(|flag| is_live.contains(&flag)),
        };
        let mut groups = Vec::new();
        for (heading, deletions) in by_heading {
            groups.extend(group_deletions(deletions).into_iter().map(|it| (heading.clone(), it)));
        }
        // A terminal shows the end of the text, and a script reads the first line.
        groups.sort_by_key(|(_, group)| group.start().position());
        if context.format == Format::Json {
            groups.reverse();
        }
        for (heading, group) in &groups {
            let commands = list_commands(group, &deletions, &flags);
            if context.format == Format::Json {
                print_json(group, &commands)?;
            } else {
                print_text(heading, group, &commands, &flags)?;
            }
            if !group.is_start_known() {
                stderr_line!(
                    "warning: {} was already being deleted at the point {}; search further back or \
                     use an older backup",
                    escape_bytes(&group.0[0].key),
                    group.start().before.at
                );
            }
        }
        let coverage = timeline.coverage();
        if coverage.routine > 0 {
            info_line!(
                "routine deletions are hidden ({}); pass --all to list them",
                coverage.routine
            );
        }
        report_coverage(coverage);
        if self.past.view.at().is_none() {
            let time = timeline.until().map(|time| format!(", {time:.0}")).unwrap_or_default();
            info_line!(
                "note: deletions after the latest stored state (revision {}{time}) are not listed; \
                 `lifeboat diff --against live` shows those",
                timeline.view().revision()
            );
        }
        Ok(())
    }
}

fn print_json(group: &DeletionGroup, commands: &BTreeMap<&str, Undelete>) -> Result<(), Failure> {
    output::print_lines(group.0.iter().map(|deletion| {
        let command = commands.get(resource_of(deletion)).or(commands.values().next());
        Ok(output::to_json_line(&DeletionJson {
            key: KeyJson::of_past(&deletion.key, deletion.object.as_ref()),
            change: if deletion.end.is_some() { "deleted" } else { "terminating" },
            when: deletion.end.as_ref().unwrap_or(&deletion.start).into(),
            recreated: deletion.is_recreated,
            routine: deletion.is_routine,
            point: &group.start().before.at,
            undelete: command.map_or("", |it| &it.line),
            also_restores: command.map_or(0, |it| it.also_restores),
        }))
    }))
}

fn print_text(
    heading: &Heading,
    group: &DeletionGroup,
    commands: &BTreeMap<&str, Undelete>,
    flags: &UndeleteFlags,
) -> Result<(), Failure> {
    let heading = match heading {
        Heading::Namespace(name) => format!("namespace {}", escape_to_one_line(name)),
        Heading::ClusterScoped => "cluster-scoped objects".to_owned(),
        Heading::PlainKeys => "etcd keys".to_owned(),
    };
    let (count, time) = (group.0.len(), group.start().describe_time());
    let totals = ["deleted", "terminating", "recreated"].into_iter().filter_map(|state| {
        let count = group.0.iter().filter(|it| state_of(it) == state).count();
        (count > 0).then(|| format!("{count} {state}, "))
    });
    let mut lines = vec![format!("{heading}: {}{time}", totals.collect::<String>())];
    // Undelete leaves an object alone as long as it exists.
    if let Some(stuck) = group.0.iter().find(|deletion| deletion.end.is_none()) {
        let target = Target::of(&[stuck], flags).to_arguments(flags);
        let UndeleteFlags { live_cluster, connection, .. } = flags;
        lines.push("  If it is still terminating, first run:".to_owned());
        lines.push(format!("    lifeboat undelete {target} --stuck{live_cluster}{connection}"));
    }
    // A command for keys that exist again would invite restoring stale data.
    let needed: Vec<_> = commands.values().filter(|command| command.is_needed).collect();
    let label = if needed.is_empty() { "All of these exist again." } else { "To undelete:" };
    lines.push(format!("  {label}"));
    for Undelete { line, also_restores, .. } in needed {
        lines.push(format!("    {line}"));
        if *also_restores > 0 {
            lines.push(format!(
                "  This also restores keys that were deleted later: {also_restores}"
            ));
        }
    }
    output::print_lines(lines.iter().map(|line| Ok(format!("{}\n", escape_to_one_line(line)))))?;
    let to_row = |deletion: &Deletion| {
        let name = deletion.object.as_ref().map_or_else(
            || escape_bytes(&deletion.key),
            |it| escape_to_one_line(&format!("{}/{}", it.resource, it.name)).into_owned(),
        );
        let state = state_of(deletion);
        let when = deletion.end.as_ref().unwrap_or(&deletion.start);
        Ok(vec![format!("  {name}"), state.to_owned(), revision_cell(when), when.describe_time()])
    };
    let rows = group.0.iter().take(ROWS_MAX).map(to_row);
    output::print_columns(&["  NAME", "STATE", "REVISION", "TIME"], rows)?;
    output::print_result(&match count.saturating_sub(ROWS_MAX) {
        0 => "\n".to_owned(),
        more => format!("  and {more} more; -w json lists all\n\n"),
    })
}

fn state_of(deletion: &Deletion) -> &'static str {
    match (&deletion.end, deletion.is_recreated) {
        (None, _) => "terminating",
        (Some(_), true) => "recreated",
        (Some(_), false) => "deleted",
    }
}

fn resource_of(deletion: &Deletion) -> &str {
    deletion.object.as_ref().map_or("", |object| &object.resource)
}

/// Returns the commands that undelete a group: one, or for cluster-scoped objects one per resource.
fn list_commands<'g>(
    group: &'g DeletionGroup,
    all: &[Deletion],
    flags: &UndeleteFlags,
) -> BTreeMap<&'g str, Undelete> {
    let is_cluster_scoped = group.0[0].object.as_ref().is_some_and(|it| it.group_name().is_none());
    let mut parts = BTreeMap::<_, Vec<_>>::new();
    for deletion in &group.0 {
        let part = if is_cluster_scoped { resource_of(deletion) } else { "" };
        parts.entry(part).or_default().push(deletion);
    }
    let start = group.start();
    let at = quote(&start.before.at.to_string());
    let own: BTreeSet<_> = group.0.iter().map(|it| &it.key).collect();
    let to_command = |(part, deletions): (_, Vec<&Deletion>)| {
        let target = Target::of(&deletions, flags);
        let connection = if deletions[0].object.is_none() { flags.connection.as_str() } else { "" };
        let (arguments, source) = (target.to_arguments(flags), &flags.source);
        let line = format!("lifeboat undelete {arguments} --at {at}{source}{connection}");
        let candidates = if target.is_single() { &[] } else { all };
        let others = candidates.iter().filter(|it| {
            it.is_undone_before(start)
                && !it.is_recreated
                && target.includes(it)
                && !own.contains(&it.key)
        });
        let also_restores = others.map(|it| &it.key).collect::<BTreeSet<_>>().len();
        let is_needed = deletions.iter().any(|it| !it.is_recreated);
        (part, Undelete { line, also_restores, is_needed })
    };
    parts.into_iter().map(to_command).collect()
}

impl<'a> Target<'a> {
    /// Chooses the narrowest target that has all the keys.
    fn of(deletions: &[&'a Deletion], flags: &UndeleteFlags) -> Self {
        let first = deletions[0];
        let Some(object) = &first.object else {
            // An argument cannot contain a NUL byte.
            let common = deletions.iter().fold(&first.key[..], |common, it| {
                let pairs = common.iter().zip(&it.key);
                &common[..pairs.take_while(|(a, b)| a == b && **a != 0).count()]
            });
            let is_key = deletions.len() == 1 && common == first.key && !common.starts_with(b"-");
            return if is_key { Self::Key(common) } else { Self::Prefix(common) };
        };
        let mut objects = deletions.iter().filter_map(|deletion| deletion.object.as_ref());
        let parent = first.parent.as_ref().filter(|_| {
            flags.selection.is_empty() && deletions.iter().all(|it| it.parent == first.parent)
        });
        let namespace = objects.find(|it| it.namespace.is_none() && it.group_name().is_some());
        match (namespace, deletions.len(), parent, &object.namespace) {
            (Some(namespace), ..) => Self::Object(namespace),
            (None, 1, ..) => Self::Object(object),
            (None, _, Some(parent), _) => Self::Object(parent),
            (None, _, None, Some(namespace)) => Self::Namespace(namespace),
            (None, _, None, None) => Self::Resource(&object.resource),
        }
    }

    fn to_arguments(&self, flags: &UndeleteFlags) -> String {
        match self {
            Self::Key(key) => format!("{} --raw", quote_bytes(key)),
            Self::Prefix([]) => "--all-keys --raw".to_owned(),
            Self::Prefix(prefix) => format!("--prefix={} --raw", quote_bytes(prefix)),
            Self::Object(ObjectName { resource, namespace, name }) => {
                let resource = if resource == "namespaces" { "namespace" } else { resource };
                let namespace = namespace.as_ref().map(|it| format!(" --namespace {}", quote(it)));
                quote(&format!("{resource}/{name}")) + &namespace.unwrap_or_default()
            }
            Self::Namespace(name) => {
                format!("{} --namespace {}", flags.selection, quote(name)).trim_start().to_owned()
            }
            Self::Resource(resource) => quote(resource),
        }
    }

    fn is_single(&self) -> bool {
        matches!(self, Self::Key(_)) || matches!(self, Self::Object(it) if !it.is_container())
    }

    fn includes(&self, deletion: &Deletion) -> bool {
        let namespace = deletion.object.as_ref().and_then(ObjectName::group_name);
        match *self {
            Self::Key(key) => deletion.key == key,
            Self::Prefix(prefix) => deletion.key.starts_with(prefix),
            Self::Object(container) if container.resource == "namespaces" => {
                namespace == Some(container.name.as_str())
            }
            Self::Object(crd) => crd.is_container() && resource_of(deletion) == crd.name,
            Self::Namespace(name) => namespace == Some(name),
            Self::Resource(resource) => resource_of(deletion) == resource,
        }
    }
}
