//! `lifeboat inspect deleted`.

use super::{
    args::{SelectionArgs, ViewArgs},
    past::{OccurrenceJson, PastArgs, report_coverage, revision_cell},
    render::KeyJson,
};
use crate::{
    context::CommandContext,
    control_characters::escape_bytes,
    output::{self, Format, escape_to_one_line},
    report::Failure,
};
use clap::Args;
use history::RestorePoint;
use inspect::{Deletion, DeletionGroup, Follow, ObjectName, group_deletions};
use jiff::SignedDuration;
use recover::quote;
use std::collections::BTreeMap;

const DEFAULT_WINDOW: SignedDuration = SignedDuration::from_hours(24);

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
    undelete: String,
}

/// What a deletion is listed under.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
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
}

impl DeletedArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let selection = self.selection.to_selection();
        let kind = selection.target.as_ref().filter(|target| !target.contains('/'));
        let follow =
            if self.all || kind.is_some() { Follow::AllDeletions } else { Follow::Deletions };
        let timeline = context.block_on(async {
            let mut timeline = self.past.open(&selection, follow, Some(DEFAULT_WINDOW)).await?;
            timeline.read_all().await?;
            Ok(timeline)
        })?;
        let mut by_heading = BTreeMap::<_, Vec<_>>::new();
        for deletion in timeline.deletions() {
            let heading = match deletion.object.as_ref().map(ObjectName::group_name) {
                Some(Some(namespace)) => Heading::Namespace(namespace.to_owned()),
                Some(None) => Heading::ClusterScoped,
                None => Heading::PlainKeys,
            };
            by_heading.entry(heading).or_default().push(deletion);
        }
        if by_heading.is_empty() {
            info_line!("no deletions found");
        }
        let flags = UndeleteFlags {
            source: repeat_flags::<ViewArgs>("at"),
            selection: kind.map(|kind| format!(" {}", quote(kind))).unwrap_or_default()
                + &repeat_flags::<SelectionArgs>("namespace"),
        };
        for (heading, deletions) in by_heading {
            for group in group_deletions(deletions) {
                if context.format == Format::Json {
                    print_json(&group, &flags)?;
                } else {
                    print_text(&heading, &group, &flags)?;
                }
                if !group.is_start_known() {
                    stderr_line!(
                        "warning: {} was already being deleted at the point {}; search further back \
                         or use an older backup",
                        escape_bytes(&group.0[0].key),
                        group.start().before.at
                    );
                }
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
        Ok(())
    }
}

fn print_json(group: &DeletionGroup, flags: &UndeleteFlags) -> Result<(), Failure> {
    let commands = list_commands(group, flags);
    output::print_lines(group.0.iter().map(|deletion| {
        let command = commands.get(resource_of(deletion)).or(commands.values().next());
        Ok(output::to_json_line(&DeletionJson {
            key: KeyJson::of_past(&deletion.key, deletion.object.as_ref()),
            change: if deletion.end.is_some() { "deleted" } else { "terminating" },
            when: deletion.end.as_ref().unwrap_or(&deletion.start).into(),
            recreated: deletion.is_recreated,
            routine: deletion.is_routine,
            point: &group.start().before.at,
            undelete: command.cloned().unwrap_or_default(),
        }))
    }))
}

fn print_text(
    heading: &Heading,
    group: &DeletionGroup,
    flags: &UndeleteFlags,
) -> Result<(), Failure> {
    let heading = match heading {
        Heading::Namespace(name) => format!("namespace {}", escape_to_one_line(name)),
        Heading::ClusterScoped => "cluster-scoped objects".to_owned(),
        Heading::PlainKeys => "etcd keys".to_owned(),
    };
    let (count, time) = (group.0.len(), group.start().describe_time());
    output::print_result(&format!("{heading}: {count} deleted, {time}\n"))?;
    let to_row = |deletion: &Deletion| {
        let name = deletion.object.as_ref().map_or_else(
            || escape_bytes(&deletion.key),
            |it| escape_to_one_line(&format!("{}/{}", it.resource, it.name)).into_owned(),
        );
        let state = match (&deletion.end, deletion.is_recreated) {
            (None, _) => "terminating",
            (Some(_), true) => "recreated",
            (Some(_), false) => "deleted",
        };
        let when = deletion.end.as_ref().unwrap_or(&deletion.start);
        Ok(vec![format!("  {name}"), state.to_owned(), revision_cell(when), when.describe_time()])
    };
    output::print_columns(&["  NAME", "STATE", "REVISION", "TIME"], group.0.iter().map(to_row))?;
    let commands = list_commands(group, flags).into_values();
    let commands: String = commands.map(|it| format!("  {}\n", escape_to_one_line(&it))).collect();
    output::print_result(&format!("  To undelete:\n{commands}"))?;
    // Undelete leaves an object alone as long as it exists.
    if let Some(stuck) = group.0.iter().find(|deletion| deletion.end.is_none()) {
        let command = format!("lifeboat undelete {} --stuck", describe_target(&[stuck], flags));
        let command = escape_to_one_line(&command);
        output::print_result(&format!("  If it is still terminating, first run:\n  {command}\n"))?;
    }
    output::print_result("\n")
}

fn resource_of(deletion: &Deletion) -> &str {
    deletion.object.as_ref().map_or("", |object| &object.resource)
}

/// Returns the commands that undelete a group: one, or for cluster-scoped objects one per resource.
fn list_commands<'g>(group: &'g DeletionGroup, flags: &UndeleteFlags) -> BTreeMap<&'g str, String> {
    let is_cluster_scoped = group.0[0].object.as_ref().is_some_and(|it| it.group_name().is_none());
    let mut parts = BTreeMap::<_, Vec<_>>::new();
    for deletion in &group.0 {
        let part = if is_cluster_scoped { resource_of(deletion) } else { "" };
        parts.entry(part).or_default().push(deletion);
    }
    let at = quote(&group.start().before.at.to_string());
    let to_command = |(part, deletions): (_, Vec<_>)| {
        let target = describe_target(&deletions, flags);
        (part, format!("lifeboat undelete {target} --at {at}{}", flags.source))
    };
    parts.into_iter().map(to_command).collect()
}

fn describe_target(deletions: &[&Deletion], flags: &UndeleteFlags) -> String {
    let name = |object: &ObjectName| {
        let resource = if object.resource == "namespaces" { "namespace" } else { &object.resource };
        let namespace = object.namespace.as_ref().map(|it| format!(" --namespace {}", quote(it)));
        quote(&format!("{resource}/{}", object.name)) + &namespace.unwrap_or_default()
    };
    let first = deletions[0];
    let Some(object) = &first.object else {
        let common = deletions.iter().fold(&first.key[..], |common, it| {
            &common[..common.iter().zip(&it.key).take_while(|(a, b)| a == b).count()]
        });
        let text = common.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let text = text.split(char::is_control).next().unwrap_or_default();
        let is_key = deletions.len() == 1 && text.as_bytes() == common && !text.starts_with('-');
        return format!("{}{} --raw", if is_key { "" } else { "--prefix=" }, quote(text));
    };
    let mut objects = deletions.iter().filter_map(|deletion| deletion.object.as_ref());
    let parent = first.parent.as_ref().filter(|_| {
        flags.selection.is_empty() && deletions.iter().all(|it| it.parent == first.parent)
    });
    let namespace = objects.find(|it| it.namespace.is_none() && it.group_name().is_some());
    match (namespace, deletions.len(), parent, &object.namespace) {
        (Some(namespace), ..) => name(namespace),
        (None, 1, ..) => name(object),
        (None, _, Some(parent), _) => name(parent),
        (None, _, None, Some(it)) => {
            format!("{} --namespace {}", flags.selection, quote(it)).trim_start().to_owned()
        }
        (None, _, None, None) => quote(&object.resource),
    }
}

/// Returns the flags of `A` that this command was given, except one, each after a space.
fn repeat_flags<A: Args>(except: &str) -> String {
    let command = A::augment_args(clap::Command::new("flags"));
    let mut words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    let mut repeated = String::new();
    while let Some(word) = words.next() {
        let given = command.get_arguments().find_map(|flag| {
            let long = flag.get_long()?;
            let rest = word.strip_prefix("--").and_then(|word| word.strip_prefix(long));
            let rest = rest.filter(|rest| rest.is_empty() || rest.starts_with('='));
            let rest = rest.or_else(|| word.strip_prefix('-')?.strip_prefix(flag.get_short()?))?;
            Some((long, flag.get_action().takes_values(), rest))
        });
        let Some((long, has_value, rest)) = given else { continue };
        let value = match rest {
            "" if has_value => words.next(),
            rest => has_value.then(|| rest.strip_prefix('=').unwrap_or(rest).to_owned()),
        };
        if long != except {
            repeated += &format!(" --{long}");
            repeated.extend(value.map(|value| format!(" {}", quote(&value))));
        }
    }
    repeated
}
