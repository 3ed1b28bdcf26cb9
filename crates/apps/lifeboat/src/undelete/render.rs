//! Prints the plan and the result of an undelete or an undo.
//!
//! With `-w json`, standard output is one document: the plan, `dry_run` and `result`. The plan that
//! precedes a change then goes to standard error.

use crate::{
    context::CommandContext,
    context::connection::ConnectionArgs,
    control_characters::escape_bytes,
    inspect::args::ViewArgs,
    loss::require_acceptance,
    output::{Format, align_columns, escape_to_one_line, print_result, to_json_line},
    report::{Exit, Failure},
    selection::{repeat_flags, suggest},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use inspect::FieldChange;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};
use undelete::{Action, Entry, Plan, Severity, SkipReason, Target, Warning, list_some};

/// A longer plan is summarised by kind. The JSON plan is always complete.
const ENTRIES_MAX: usize = 20;

/// A longer value of a field is shortened. The JSON plan has all of it.
const CHARACTERS_MAX: usize = 120;

/// How the API server starts to explain that RBAC has denied a request.
pub(super) const ACCESS_DENIED: &str = "is forbidden: User ";

pub(super) const WAY_IN: &str = "if you are locked out, repeat the command as root on a control \
    plane host, with a kubeconfig that RBAC cannot restrict: --kubeconfig \
    /etc/kubernetes/super-admin.conf (kubeadm; admin.conf before 1.29), \
    /etc/rancher/k3s/k3s.yaml, /etc/rancher/rke2/rke2.yaml or /var/lib/k0s/pki/admin.conf";

pub(super) fn print_plan(
    context: &CommandContext,
    plan: &Plan,
    dry_run: bool,
) -> Result<(), Failure> {
    match (context.format, dry_run) {
        (Format::Json, true) => print_result(&render_json(plan, None::<&()>))?,
        (Format::Json, false) => stderr_text!("{}", render_text(plan)),
        _ => print_result(&render_text(plan))?,
    }
    print_warnings(&plan.warnings);
    if dry_run {
        print_next_steps(plan);
        info_line!("dry run: nothing was changed");
    }
    Ok(())
}

pub(super) fn print_next_steps(plan: &Plan) {
    for step in &plan.next_steps {
        let [cause, command] = [&step.cause, &step.command].map(|it| escape_to_one_line(it));
        stderr_line!("next: {cause}:\n  {command}");
    }
}

/// Losses are printed by [`check_plan`]. Notes are part of the plan, so `--quiet` keeps them.
pub(super) fn print_warnings(warnings: &[Warning]) {
    for warning in warnings {
        let text = escape_to_one_line(&warning.to_string()).into_owned();
        match warning.severity() {
            Severity::Note => stderr_line!("note: {text}"),
            Severity::Attention => warning!("{text}"),
            Severity::Loss(_) => {}
        }
    }
}

/// The checks between printing a plan and carrying it out. A dry run also fails if the real run
/// would fail at its end.
pub(super) fn check_plan(plan: &Plan, dry_run: bool) -> Result<(), Failure> {
    check_selection_is_written(plan)?;
    require_acceptance(&plan.losses())?;
    if dry_run { check_result(plan) } else { Ok(()) }
}

/// Fails unless carrying out the plan returns every selected object to its earlier state.
pub(super) fn check_result(plan: &Plan) -> Result<(), Failure> {
    check_problems(plan)?;
    check_nothing_is_left(plan)
}

/// Reports the entries that were not carried out as planned, because the cluster has changed.
pub(super) fn print_deviations(planned: &Plan, done: &Plan) {
    for (number, entry) in done.entries.iter().enumerate() {
        if planned.entries.get(number) != Some(entry) {
            let [verb, name, note] = describe(entry);
            stderr_line!("{}", format!("changed since the plan: {verb} {name}  {note}").trim_end());
        }
    }
}

/// Prints the result of a plan that was carried out: `result` as JSON, or else `text`.
pub(super) fn print_outcome(
    context: &CommandContext,
    plan: &Plan,
    result: &impl Serialize,
    text: &str,
) -> Result<(), Failure> {
    match context.format {
        Format::Json => print_result(&render_json(plan, Some(result))),
        _ => print_result(text),
    }
}

/// The last line. `later` has the warnings of the run itself.
pub(super) fn describe_restored(
    restored: usize,
    plan: &Plan,
    later: &[Warning],
    noun: &str,
) -> String {
    let (mut missing, mut outdated, mut reduced, mut rejected) = (0, 0, BTreeSet::new(), 0);
    let (mut added, mut unlisted, mut omitted) = (0, 0, 0);
    for warning in plan.warnings.iter().chain(later) {
        match warning {
            Warning::Added { objects } => added += objects.len(),
            Warning::AddedUnknown { resources, .. } => unlisted += resources.len(),
            Warning::NotSelected { count } => omitted += count,
            Warning::StillMissing { missing: names, .. } => missing += names.len(),
            Warning::PossiblyOutdated { count, .. }
            | Warning::DeletedInGap { count, .. }
            | Warning::ChangedInGap { count } => {
                outdated += count;
            }
            Warning::FieldsDropped { objects, .. } => reduced.append(&mut objects.iter().collect()),
            Warning::PodsRejected { .. } => rejected += 1,
            _ => {}
        }
    }
    let count = |is_counted: fn(&Action) -> bool| {
        plan.entries.iter().filter(|entry| is_counted(&entry.action)).count()
    };
    let counts = [
        (
            "differing",
            count_differing(plan) + count(|it| *it == Action::Skip(SkipReason::ReleaseChanged)),
        ),
        ("with conflicts", count(|it| !list_fields(it)[1].is_empty())),
        ("not deleted", count(|it| matches!(it, Action::Keep { .. }))),
        ("not selected", omitted),
        ("added since", added),
        (if unlisted == 1 { "kind not checked" } else { "kinds not checked" }, unlisted),
        ("possibly outdated", outdated),
        ("still missing", missing),
        ("skipped", plan.problems().count()),
        ("with dropped fields", reduced.len()),
        ("with Pods that may be rejected", rejected),
    ];
    let open = counts.into_iter().filter(|(_, count)| *count > 0);
    let open: Vec<_> = open.map(|(label, count)| format!("{count} {label}")).collect();
    let done = match (plan.changes(), &plan.source.change) {
        (0, _) if !open.is_empty() => "Nothing was changed".to_owned(),
        (0, None) => "Nothing to restore".to_owned(),
        (0, Some(_)) => "This change is already undone".to_owned(),
        (total, None) => format!("Restored {restored} of {total} {noun}"),
        (total, Some(_)) if restored < total => format!("Reverted {restored} of {total} objects"),
        (_, Some(_)) => {
            format!("Reverted {restored} object{}", if restored == 1 { "" } else { "s" })
        }
    };
    match open.is_empty() {
        true => format!("{done}.\n"),
        false => format!("{done}. Not as before: {}.\n", open.join(", ")),
    }
}

fn count_differing(plan: &Plan) -> usize {
    plan.entries.iter().filter(|entry| matches!(entry.action, Action::Differs { .. })).count()
}

/// Routine skips are expected next to other objects, but fail a command that selects nothing else.
fn check_selection_is_written(plan: &Plan) -> Result<(), Failure> {
    let Some(first) = plan.omitted_selection() else { return Ok(()) };
    let [_, name, reason] = describe(first);
    let message =
        format!("everything selected is skipped, so nothing was changed; {name}: {reason}");
    Err(Failure::new(Exit::Refused, message, hints(plan).join("\nhelp: ")))
}

/// Fails if the plan skips anything that should have been restored.
fn check_problems(plan: &Plan) -> Result<(), Failure> {
    let Some(first) = plan.problems().next() else { return Ok(()) };
    let is_for_safety = |entry: &Entry| {
        use SkipReason::{LookupFailed, NotServed, PlainKey, Unreadable};
        !matches!(
            entry.action,
            Action::Skip(Unreadable { .. } | LookupFailed { .. } | NotServed { .. } | PlainKey)
        )
    };
    let exit = if plan.problems().all(is_for_safety) { Exit::Refused } else { Exit::Failed };
    let [_, name, reason] = describe(first);
    let verb = if plan.reads_backup() { "restore" } else { "cancel the deletion of" };
    let message = match plan.problems().count() {
        1 => format!("cannot {verb} {name}: {reason}"),
        count => format!("cannot {verb} {count} objects; the first is {name}: {reason}"),
    };
    let mut hints = hints(plan);
    hints.extend(plan.source.repetition.as_ref().map(|_| describe_repetition(plan)));
    Err(Failure::new(exit, message, hints.join("\nhelp: ")))
}

/// Fails if the plan leaves an object in another state than the earlier one.
fn check_nothing_is_left(plan: &Plan) -> Result<(), Failure> {
    let left = plan.entries.iter().filter(|entry| entry.action.is_left());
    let left: Vec<_> = left.map(|entry| describe(entry)[1].clone()).collect();
    if left.is_empty() {
        return Ok(());
    }
    let (problem, help) = match plan.source.change {
        Some(_) => (
            "the change is not completely undone",
            "the plan shows what was left, and why; undo any later change first, or edit or delete \
             these objects with kubectl",
        ),
        None => (
            "what exists with other content is left alone",
            "the plan lists these as `differs`, with the command that replaces each if there is \
             one; to keep them as they are, do nothing",
        ),
    };
    Err(Failure::new(Exit::Refused, format!("{problem}: {}", list_some(&left, 5)), help))
}

/// Says how to continue a run that has not ended well.
pub(super) fn describe_repetition(plan: &Plan) -> String {
    match &plan.source.repetition {
        Some(command) => format!("continue this run with: {}", escape_to_one_line(command)),
        None => "repeat the command, which continues this run".to_owned(),
    }
}

/// What to do about the plan's problems, without repetitions.
fn hints(plan: &Plan) -> Vec<String> {
    let mut hints = Vec::new();
    for entry in plan.omitted_selection().into_iter().chain(plan.problems()) {
        let Action::Skip(reason) = &entry.action else { continue };
        let Some(hint) = advise_skip(plan, reason) else { continue };
        if !hints.contains(&hint) {
            hints.push(hint);
        }
    }
    hints
}

/// What to do about one skipped object.
fn advise_skip(plan: &Plan, reason: &SkipReason) -> Option<String> {
    let hint = match reason {
        SkipReason::Terminating => return Some(suggest_cancellation(plan)),
        SkipReason::Unreadable { .. } if !plan.reads_backup() => {
            "for encrypted objects, repeat the command with --encryption-config FILE, the API \
                 server's current configuration"
        }
        SkipReason::LookupFailed { cause } if cause.contains(ACCESS_DENIED) => WAY_IN,
        SkipReason::LookupFailed { .. } => {
            "an object must be looked up before it is written: if access was denied, repeat \
                 the command as a user who may read it; if a conversion webhook is down, start it"
        }
        SkipReason::Unreadable { .. } => {
            "for encrypted objects pass --encryption-config FILE; for damaged ones choose \
                 another point with --at"
        }
        SkipReason::PlainKey => "restore plain etcd keys with --raw",
        SkipReason::NotServed { .. } => {
            return Some(suggest(
                "write the objects to files with `lifeboat undelete --as-manifests DIR`, and convert them",
            ));
        }
        SkipReason::VolumeTaken { .. } => {
            "check whose data the volume holds; to reuse it, release it and remove its claimRef"
        }
        SkipReason::Etcd(reason) => super::etcd::hint(reason)?,
        SkipReason::VolumeReplaced { .. } => {
            return Some(suggest(
                "write the claim and its volume to files with `lifeboat undelete --as-manifests \
                 DIR`, and give the volume a new name in both",
            ));
        }
        SkipReason::WouldDeleteClaims => {
            "set whenScaled to Retain and scale the StatefulSet down yourself, then repeat the \
                 command"
        }
        SkipReason::Blocked { .. } => {
            "an object that requires another is restored once that one exists: restore or create \
                 it, then repeat the command"
        }
        SkipReason::ReleaseChanged => "to put the old release over the new one, pass --replace",
        SkipReason::ReleaseUpgraded => {
            "`lifeboat undo` lists Helm's operations, and reverts one together with its records"
        }
        SkipReason::DeletedSince => "undo its deletion first; `lifeboat undo` lists it",
        SkipReason::WouldReclaim => {
            "bind the volume to a claim or cancel its claim's deletion first, or leave it as it is"
        }
        SkipReason::NotCopied => "read it with `lifeboat inspect get`, or omit --to-namespace",
        SkipReason::Managed => "undelete its owner instead, whose controller then recreates it",
        SkipReason::Transient | SkipReason::WouldRunAgain => {
            "read it with `lifeboat inspect get`; a finished Job can be restored without \
                 --as-manifests"
        }
    };
    Some(suggest(hint))
}

/// The hint for the plan's Terminating objects. Waiting for a claim would lose its disk.
fn suggest_cancellation(plan: &Plan) -> String {
    let entries = plan.entries.iter();
    let terminating = entries.filter(|entry| entry.action == Action::Skip(SkipReason::Terminating));
    let objects: Vec<_> = terminating.filter_map(|entry| entry.object.as_ref()).collect();
    let find = |resource: &str| objects.iter().find(|object| object.resource.starts_with(resource));
    let storage = find("persistentvolumeclaims").or_else(|| find("persistentvolumes"));
    let targets = match storage.and(find("namespaces")).or(storage) {
        Some(first) => objects.iter().filter(|other| other.resource == first.resource).collect(),
        None => Vec::from_iter(objects.first()),
    };
    let advice = match storage {
        Some(_) => "cancel the deletion now, because its end can destroy a volume's data; run this",
        None => {
            "repeat the command when the deletion has ended; to cancel one that hangs, run this"
        }
    };
    // A cancellation reads no backup, so only the flags that select the live cluster apply.
    let live_flags = ["repo", "config", "cluster", "etcd-prefix", "encryption-config"];
    let flags = repeat_flags::<ViewArgs>(|flag| live_flags.contains(&flag))
        + &repeat_flags::<ConnectionArgs>(|_| true);
    let command =
        |target: &str| format!("lifeboat undelete {} --stuck{flags}", escape_to_one_line(target));
    let commands = Vec::from_iter(targets.iter().map(|object| command(&object.to_arguments())));
    match &commands[..] {
        [] => format!("{advice} with access to etcd: {}", command("KIND/NAME")),
        [only] => format!("{advice} with access to etcd: {only}"),
        several => format!("{advice} with access to etcd:\n  {}", several.join("\n  ")),
    }
}

fn render_json(plan: &Plan, result: Option<&impl Serialize>) -> String {
    let mut document = json!(plan);
    for (number, warning) in plan.warnings.iter().enumerate() {
        document["warnings"][number]["message"] = warning.to_string().into();
        document["warnings"][number]["severity"] = match warning.severity() {
            Severity::Note => "note".into(),
            Severity::Attention => "attention".into(),
            Severity::Loss(_) => "loss".into(),
        };
    }
    for (number, entry) in plan.entries.iter().enumerate() {
        if str::from_utf8(&entry.key).is_err() {
            document["entries"][number]["key_base64"] = BASE64_STANDARD.encode(&entry.key).into();
        }
    }
    document["dry_run"] = result.is_none().into();
    document["result"] = json!(result);
    to_json_line(&document)
}

fn render_text(plan: &Plan) -> String {
    let source = &plan.source;
    let time = source.time.map(|time| format!(", {time:.0}")).unwrap_or_default();
    let later = if source.is_since { ", or the last state before each later deletion" } else { "" };
    let from = match &source.change {
        Some(id) => format!("Undo: change {id} {}{time}", source.name),
        None => format!("From: {}, revision {}{time}{later}", source.name, source.revision),
    };
    let to = match &plan.target {
        Target::ApiServer { server, context: Some(name) } => format!("{server} (context {name})"),
        Target::ApiServer { server, context: None } => server.clone(),
        Target::Manifests { directory } => format!("files in {directory}"),
        Target::Etcd { endpoints } => format!("etcd at {}", endpoints.join(", ")),
    };
    let (rows, details): (Vec<_>, Vec<_>) = list_rows(&plan.entries).into_iter().unzip();
    let table = align_columns(&rows);
    let lines = table.lines().zip(details);
    let table: String =
        lines.map(|(line, details)| format!("  {}\n{details}", line.trim_end())).collect();

    let totals = [
        ("create", "to create"),
        ("finish", "to finish"),
        ("rebind", "to rebind"),
        ("relink", "to relink"),
        ("reinstate", "to reinstate"),
        ("replace", "to replace"),
        ("cancel", "to cancel"),
        ("revert", "to revert"),
        ("recreate", "to recreate"),
        ("delete", "to delete"),
        ("conflict", "in conflict"),
        ("keep", "kept"),
        ("undone", "already undone"),
        ("differs", "differing"),
        ("exists", "left alone"),
        ("skip", "skipped"),
    ];
    let totals = totals.iter().filter_map(|(action, label)| {
        let count = plan.entries.iter().filter(|entry| verb(&entry.action) == *action).count();
        (count > 0).then(|| format!("{count} {label}"))
    });
    format!(
        "{}\nTo:   {}\n\n{table}\nPlan: {}.\n",
        escape_to_one_line(&from),
        escape_to_one_line(&to),
        totals.collect::<Vec<_>>().join(", ")
    )
}

/// Returns each row with the lines below it. In a long plan, objects that need no decision share a row.
fn list_rows(entries: &[Entry]) -> Vec<(Vec<String>, String)> {
    let (mut groups, mut positions) = (Vec::<Vec<&Entry>>::new(), HashMap::new());
    for entry in entries {
        let [verb, name, note] = describe(entry);
        let subject = match &entry.action {
            _ if entries.len() <= ENTRIES_MAX => name,
            action if is_routine(action) => String::new(),
            Action::Create | Action::Finish | Action::Skip(_) => resource_of(entry).to_owned(),
            _ => name,
        };
        let position = *positions.entry([verb, subject, note]).or_insert(groups.len());
        groups.resize_with(groups.len().max(position + 1), Vec::new);
        groups[position].push(entry);
    }
    groups.sort_by_key(|group| is_routine(&group[0].action));
    let mut rows = Vec::new();
    for group in groups {
        let row = if group.len() == 1 { describe(group[0]) } else { summarise(&group) };
        rows.push((row.to_vec(), render_details(group[0])));
    }
    rows
}

/// The fields that are reverted, and the conflicts.
fn list_fields(action: &Action) -> [&[FieldChange]; 2] {
    match action {
        Action::Revert { fields, conflicts } => [fields, conflicts],
        Action::Conflict { conflicts } => [&[], conflicts],
        _ => [&[], &[]],
    }
}

fn render_details(entry: &Entry) -> String {
    let show = |value: &Option<Value>| {
        let text = value.as_ref().map_or("(none)".to_owned(), Value::to_string);
        match text.char_indices().nth(CHARACTERS_MAX) {
            Some((end, _)) => format!("{}...", &text[..end]),
            None => text,
        }
    };
    let [fields, conflicts] = list_fields(&entry.action);
    let fields = fields.iter().filter(|_| !is_helm_record(entry));
    let with_diff = |it: &FieldChange, title: String, short: String| match it.diff_lines() {
        lines if lines.is_empty() => vec![short],
        lines => [title].into_iter().chain(lines.iter().map(|it| format!("  {it}"))).collect(),
    };
    let fields = fields.flat_map(|it @ FieldChange { path, old, new }| {
        with_diff(it, format!("{path}:"), format!("{path}: {} -> {}", show(old), show(new)))
    });
    let conflicts = conflicts.iter().flat_map(|it @ FieldChange { path, old, new }| {
        let line = |old: &str, new: &str| {
            format!("CONFLICT {path}: stays {old}; was {new} before the change")
        };
        with_diff(it, line("(-)", "(+)"), line(&show(old), &show(new)))
    });
    let command = match &entry.action {
        Action::Differs { command: Some(command), .. } => Some(format!("to replace it: {command}")),
        Action::Keep { command, .. } => Some(format!("to delete it: {command}")),
        _ => None,
    };
    let lines = fields.chain(conflicts).chain(command);
    lines.map(|line| format!("      {}\n", escape_to_one_line(&line))).collect()
}

fn is_helm_record(entry: &Entry) -> bool {
    entry.object.as_ref().is_some_and(|id| {
        inspect::Release::of_record(&id.resource, id.namespace.as_deref(), &id.name).is_some()
    })
}

fn summarise(group: &[&Entry]) -> [String; 3] {
    let [verb, _, note] = describe(group[0]);
    let (name, examples) = if is_routine(&group[0].action) {
        let kinds: BTreeSet<_> = group.iter().map(|entry| resource_of(entry)).collect();
        ("others", list_some(&Vec::from_iter(kinds), 6))
    } else {
        let name = |entry: &&Entry| match &entry.object {
            Some(id) => {
                id.namespace.iter().chain([&id.name]).cloned().collect::<Vec<_>>().join("/")
            }
            None => escape_bytes(&entry.key),
        };
        (resource_of(group[0]), list_some(&group.iter().map(name).collect::<Vec<_>>(), 3))
    };
    let note = if note.is_empty() { examples } else { format!("{note}: {examples}") };
    let name = format!("{name} ({})", group.len());
    [verb, escape_to_one_line(&name).into_owned(), escape_to_one_line(&note).into_owned()]
}

fn is_routine(action: &Action) -> bool {
    matches!(action, Action::Exists | Action::Undone | Action::Skip(_)) && !action.is_problem()
}

fn resource_of(entry: &Entry) -> &str {
    entry.object.as_ref().map_or("keys", |id| &id.resource)
}

fn verb(action: &Action) -> &'static str {
    match action {
        Action::Create => "create",
        Action::Finish => "finish",
        Action::Rebind => "rebind",
        Action::CancelDeletion => "cancel",
        Action::Replace => "replace",
        Action::Relink => "relink",
        Action::Reinstate => "reinstate",
        Action::Revert { .. } => "revert",
        Action::Recreate => "recreate",
        Action::Delete => "delete",
        Action::Conflict { .. } => "conflict",
        Action::Keep { .. } => "keep",
        Action::Undone => "undone",
        Action::Differs { .. } => "differs",
        Action::Exists => "exists",
        Action::Skip(_) => "skip",
    }
}

/// The action, the object or key, and a note.
fn describe(entry: &Entry) -> [String; 3] {
    let name = match &entry.object {
        Some(id) => escape_bytes(id.to_string().as_bytes()),
        None => escape_bytes(&entry.key),
    };
    let note = match &entry.action {
        Action::Skip(reason) => escape_to_one_line(&reason.to_string()).into_owned(),
        Action::CancelDeletion => "is Terminating, and will be kept".to_owned(),
        Action::Finish => "left unfinished by an earlier run".to_owned(),
        Action::Relink => "has outlived its owner, and is linked to the restored one".to_owned(),
        Action::Reinstate => "marks its Helm release as uninstalled".to_owned(),
        Action::Differs { fields, .. } => escape_to_one_line(&list_some(fields, 5)).into_owned(),
        Action::Keep { cause, .. } => escape_to_one_line(cause).into_owned(),
        Action::Recreate => "an immutable field differs, so it is deleted first".to_owned(),
        Action::Revert { .. } | Action::Delete if is_helm_record(entry) => {
            "Helm's record".to_owned()
        }
        _ => String::new(),
    };
    [verb(&entry.action).to_owned(), name, note]
}
