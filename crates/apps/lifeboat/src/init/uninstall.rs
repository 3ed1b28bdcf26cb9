//! `init --uninstall`: removes the service and its settings.

use crate::{
    confirm::confirm,
    context::CommandContext,
    output::{self, Format},
    report::Failure,
};
use setup::Removal;

#[derive(serde::Serialize)]
struct UninstallJson<'a> {
    dry_run: bool,
    changed: bool,
    changes: &'a [String],
    kept: &'a [&'a str],
}

pub(super) fn run(context: &CommandContext, dry_run: bool, yes: bool) -> Result<(), Failure> {
    let removal = Removal::plan()?;
    let steps = removal.list_steps();
    let plan: String = steps.iter().map(|step| format!("  - {step}\n")).collect();
    let changed = !steps.is_empty();
    if changed && !dry_run {
        if !yes || !crate::quiet::is_quiet() {
            stderr_line!("Plan:\n{plan}");
        }
        if !yes {
            confirm()?;
        }
        removal.apply()?;
    }
    let mut kept = vec!["all backups", "the binary", "the service's user"];
    kept.extend(&removal.kept);
    let kept = format!("Kept: {}.\n", kept.join(", "));
    output::print_result(&match context.format {
        Format::Json => output::to_json_line(&UninstallJson {
            dry_run,
            changed,
            changes: &steps,
            kept: &removal.kept,
        }),
        _ if !changed => format!("Nothing to remove.\n{kept}"),
        _ if dry_run => format!("Plan:\n{plan}{kept}"),
        _ => format!("This host takes no more backups.\n{kept}"),
    })
}
