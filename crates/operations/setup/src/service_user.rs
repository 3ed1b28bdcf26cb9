//! The service's user, and its ID.
//!
//! A network share knows users only by ID, so all hosts that write to one need the same.

use crate::{
    Change, SetupError, local_repository,
    service::{self, USER, run},
};
use std::{
    fs::File,
    os::unix::{fs::MetadataExt, process::CommandExt},
    path::{Path, PathBuf},
    process::Command,
};

/// The ID for a new directory. Neither `useradd` nor systemd assigns it, so it is free on the
/// other hosts too.
pub(crate) const SHARED_ID: u32 = 60879;

/// Plans the user, and its access to the `directories` of repositories. The running service
/// already writes to those that are `in_use`.
pub(crate) fn plan(directories: &[PathBuf], in_use: &[PathBuf]) -> Result<Vec<Change>, SetupError> {
    let current = service::user_id();
    let runs_as_other = service::property("User").is_ok_and(|user| !["", USER].contains(&&*user));
    let wanted = if runs_as_other { None } else { choose_id(directories, in_use, current)? };
    let mut changes = Vec::from_iter(match (current, wanted) {
        (None, id) => Some(Change::CreateUser(id)),
        (Some(old), Some(new)) => Some(Change::SetUserId { old, new }),
        (Some(_), None) => None,
    });
    for directory in directories {
        changes.extend(local_repository::plan_ownership(directory, wanted.or(current))?);
    }
    Ok(changes)
}

/// Returns the ID that the user must get, if any.
fn choose_id(
    directories: &[PathBuf],
    in_use: &[PathBuf],
    current: Option<u32>,
) -> Result<Option<u32>, SetupError> {
    let owned: Vec<_> =
        directories.iter().filter_map(|dir| Some((dir, find_owner(dir)?))).collect();
    let mut unproven = owned.iter().filter(|(dir, _)| !in_use.contains(dir));
    let denied = unproven.find(|(dir, _)| !can_write(dir, current.unwrap_or(SHARED_ID)));
    if let Some(&(directory, owner)) = denied {
        // A second name for the ID would let that account read the service's snapshots.
        if is_taken(owner) || !owned.iter().all(|(dir, _)| can_write(dir, owner)) {
            return Err(SetupError::OwnerDiffers { directory: directory.clone(), owner });
        }
        return Ok(Some(owner));
    }
    let is_free_to_choose = match current {
        None => !directories.is_empty(),
        // A package has created the user, with an ID that may be taken on the other hosts.
        Some(_) => {
            owned.is_empty() && directories.iter().any(|dir| settings::is_network_share(dir))
        }
    };
    Ok((is_free_to_choose && !is_taken(SHARED_ID)).then_some(SHARED_ID))
}

/// The owner of an existing repository. One of root is given to the service instead.
fn find_owner(directory: &Path) -> Option<u32> {
    let owner = directory.metadata().ok()?.uid();
    (owner != 0 && directory.join("lifeboat.json").exists()).then_some(owner)
}

fn is_taken(id: u32) -> bool {
    run("getent", &["passwd", &id.to_string()]).is_ok()
}

/// Asks the file system, because a share may map IDs. If that fails, the first backup shows it.
fn can_write(directory: &Path, id: u32) -> bool {
    let Ok(opened) = File::open(directory) else { return true };
    let groups = run("id", &["-G", USER]).unwrap_or_default();
    let is_member = |group: &u32| groups.split_whitespace().any(|own| own == group.to_string());
    let group = opened.metadata().ok().map(|metadata| metadata.gid()).filter(is_member);
    // The service can pass through any parent, so the test gets the directory already open.
    let mut test = Command::new("test");
    test.args(["-w", "/dev/stdin"]).stdin(opened).uid(id).gid(group.unwrap_or(id));
    !test.status().is_ok_and(|status| status.code() == Some(1))
}
