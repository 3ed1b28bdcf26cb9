//! What the user should know before the restored cluster is started.

use crate::output;
use restore::{Destination, DirectoryOwner, RestoreReport};
use snapshot::Survey;

/// Says what became of alarms, users and revisions.
pub(super) fn print_notes(survey: &Survey, bump: u64, database_bytes: u64) {
    for alarm in &survey.alarms {
        let (kind, hint) = match alarm.alarm == 1 {
            true => ("NOSPACE", no_space_hint(database_bytes)),
            false => ("CORRUPT", String::new()),
        };
        info_line!("note: the {kind} alarm of member {:x} was dropped{hint}", alarm.member_id);
    }
    if survey.auth_enabled {
        info_line!("note: authentication is on, with the users and passwords of the snapshot");
    }
    if bump == 0 {
        info_line!(
            "note: revisions go back to {}; restart clients that have seen later ones, or \
             restore with --bump-revision auto",
            survey.revision()
        );
    }
}

/// Advice that keeps the NOSPACE alarm from coming back with the first writes.
fn no_space_hint(database_bytes: u64) -> String {
    format!(
        "; the new database has {database_bytes} bytes ({}): start etcd with a --quota-backend-bytes well above \
         that, or the alarm comes back",
        output::humanize_bytes(database_bytes)
    )
}

/// Names the `chown` without which etcd may be unable to open its files.
pub(super) fn print_owner_note(destination: &Destination, report: &RestoreReport) {
    let dirs = destination.named_dirs();
    let shown = dirs.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(" ");
    let owns_all = |owner: DirectoryOwner| {
        dirs.iter().all(|dir| owner.owns(dir))
            && report.data_dirs.iter().all(|(_, dir)| owner.owns(&dir.join("member")))
    };
    match DirectoryOwner::find(&dirs) {
        Some(owner) if owns_all(owner) => {}
        Some(owner) => stderr_line!(
            "warning: not all that was restored belongs to the directory's owner; if etcd runs as that user: chown -R {owner} {shown}"
        ),
        None => info_line!(
            "note: if etcd runs as another user than this command: chown -R USER: {shown}"
        ),
    }
}
