//! Prints an undelete's plan and result.
//!
//! With `-w json`, standard output is one document: the plan, `dry_run` and `result`. The plan that
//! precedes a change then goes to standard error.

use crate::{
    context::CommandContext,
    control_characters::escape_bytes,
    output::{Format, align_columns, escape_to_one_line, print_result, to_json_line},
    report::{Exit, Failure},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde::Serialize;
use serde_json::json;
use undelete::{Action, Entry, Plan, SkipReason, Target, Warning};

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
        hints(plan).iter().for_each(|hint| stderr_line!("help: {hint}"));
        info_line!("dry run: nothing was changed");
    }
    Ok(())
}

pub(super) fn print_warnings(warnings: &[Warning]) {
    for warning in warnings {
        stderr_line!("warning: {}", escape_to_one_line(&warning.to_string()));
    }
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

pub(super) fn describe_restored(restored: usize, plan: &Plan, noun: &str) -> String {
    match plan.changes() {
        0 => "Nothing to restore.\n".to_owned(),
        total => format!("Restored {restored} of {total} {noun}.\n"),
    }
}

/// Routine skips are expected next to other objects, but fail a command that selects nothing else.
pub(super) fn check_selection_is_written(plan: &Plan) -> Result<(), Failure> {
    let Some(first) = plan.omitted_selection() else { return Ok(()) };
    let [_, name, reason] = describe(first);
    let message =
        format!("everything selected is skipped, so nothing was changed; {name}: {reason}");
    Err(Failure::new(Exit::Refused, message, hints(plan).join("\nhelp: ")))
}

/// Fails if the plan skips anything that should have been restored.
pub(super) fn check_problems(plan: &Plan) -> Result<(), Failure> {
    let Some(first) = plan.problems().next() else { return Ok(()) };
    let is_for_safety = |entry: &Entry| {
        use SkipReason::{NotServed, PlainKey, Unreadable};
        !matches!(entry.action, Action::Skip(Unreadable { .. } | NotServed { .. } | PlainKey))
    };
    let exit = if plan.problems().all(is_for_safety) { Exit::Refused } else { Exit::Failed };
    let [_, name, reason] = describe(first);
    let verb = if plan.reads_backup() { "restore" } else { "cancel the deletion of" };
    let message = match plan.problems().count() {
        1 => format!("cannot {verb} {name}: {reason}"),
        count => format!("cannot {verb} {count} objects; the first is {name}: {reason}"),
    };
    Err(Failure::new(exit, message, hints(plan).join("\nhelp: ")))
}

/// What to do about the plan's problems, without repetitions.
fn hints(plan: &Plan) -> Vec<&'static str> {
    let mut hints = Vec::new();
    for entry in plan.omitted_selection().into_iter().chain(plan.problems()) {
        let Action::Skip(reason) = &entry.action else { continue };
        let hint = match reason {
            SkipReason::Terminating => {
                "cancel a deletion that hangs with --stuck, or repeat the command when it has ended"
            }
            SkipReason::Unreadable { .. } if !plan.reads_backup() => {
                "for encrypted objects, repeat the command with --encryption-config FILE, the API \
                 server's current configuration"
            }
            SkipReason::Unreadable { .. } => {
                "for encrypted objects pass --encryption-config FILE; for damaged ones choose \
                 another point with --at"
            }
            SkipReason::PlainKey => "restore plain etcd keys with --raw",
            SkipReason::NotServed { .. } => {
                "write the objects to files with --as-manifests DIR, and convert them"
            }
            SkipReason::VolumeTaken { .. } => {
                "check whose data the volume holds; to reuse it, release it and remove its claimRef"
            }
            SkipReason::Etcd(reason) => match super::etcd::hint(reason) {
                Some(hint) => hint,
                None => continue,
            },
            SkipReason::VolumeReplaced { .. } => {
                "write the claim and its volume to files with --as-manifests DIR, and give the \
                 volume a new name in both"
            }
            SkipReason::WouldDeleteClaims => {
                "set whenScaled to Retain and scale the StatefulSet down yourself, then repeat the \
                 command"
            }
            SkipReason::Blocked { .. } => {
                "an object that requires another is restored once that one exists: restore or create \
                 it, then repeat the command"
            }
            SkipReason::Managed => "undelete its owner instead, whose controller then recreates it",
            SkipReason::Transient | SkipReason::WouldRunAgain => {
                "read it with `lifeboat inspect get`; a finished Job can be restored without \
                 --as-manifests"
            }
        };
        if !hints.contains(&hint) {
            hints.push(hint);
        }
    }
    hints
}

fn render_json(plan: &Plan, result: Option<&impl Serialize>) -> String {
    let mut document = json!(plan);
    for (number, warning) in plan.warnings.iter().enumerate() {
        document["warnings"][number]["message"] = warning.to_string().into();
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
    let from = format!("{}, revision {}{time}", source.name, source.revision);
    let to = match &plan.target {
        Target::ApiServer { server, context: Some(name) } => format!("{server} (context {name})"),
        Target::ApiServer { server, context: None } => server.clone(),
        Target::Manifests { directory } => format!("files in {directory}"),
        Target::Etcd { endpoints } => format!("etcd at {}", endpoints.join(", ")),
    };
    // Events would bury the rest. The JSON plan lists them.
    let is_event = |entry: &&Entry| {
        entry.action == Action::Skip(SkipReason::Transient)
            && entry.object.as_ref().is_some_and(|id| id.resource == "events")
    };
    let listed = plan.entries.iter().filter(|entry| !is_event(entry));
    let mut rows: Vec<_> = listed.map(|entry| describe(entry).to_vec()).collect();
    if let events @ 1.. = plan.entries.len() - rows.len() {
        rows.push(vec![
            "skip".into(),
            format!("events ({events})"),
            SkipReason::Transient.to_string(),
        ]);
    }
    let table = align_columns(&rows);
    let table: String = table.lines().map(|line| format!("  {}\n", line.trim_end())).collect();

    let totals = [
        ("create", "to create"),
        ("finish", "to finish"),
        ("rebind", "to rebind"),
        ("replace", "to replace"),
        ("cancel", "to cancel"),
        ("exists", "left alone"),
        ("skip", "skipped"),
    ];
    let totals = totals.iter().filter_map(|(action, label)| {
        let count = plan.entries.iter().filter(|entry| verb(&entry.action) == *action).count();
        (count > 0).then(|| format!("{count} {label}"))
    });
    format!(
        "From: {}\nTo:   {}\n\n{table}\nPlan: {}.\n",
        escape_to_one_line(&from),
        escape_to_one_line(&to),
        totals.collect::<Vec<_>>().join(", ")
    )
}

fn verb(action: &Action) -> &'static str {
    match action {
        Action::Create => "create",
        Action::Finish => "finish",
        Action::Rebind => "rebind",
        Action::CancelDeletion => "cancel",
        Action::Replace => "replace",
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
        _ => String::new(),
    };
    [verb(&entry.action).to_owned(), name, note]
}
