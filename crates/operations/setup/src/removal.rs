//! Removes what `init` has installed, except for the backups and what a restore needs.

use crate::{
    CONFIG_FILE, KEY_FILE, PASSWORD_FILE, SHEET_FILE, SetupError, WRITER_KEY_FILE,
    credentials::FILE_NAMES,
    service::{self, DROP_IN_FILE, UNIT, UNIT_FILE, systemctl},
};
use hosts::discover::distribution::list;
use settings::ENVIRONMENT_FILE;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The endings of the files in which `init` records what it has found on the host.
const RECORDS: [&str; 3] = [".last-seen", ".recovery-check", "/docker-root"];

/// What is left of a setup on this host.
#[derive(Debug)]
pub struct Removal {
    stops_service: bool,
    files: Vec<PathBuf>,
    /// The private key and the recovery sheet, as far as the host has them. They are not removed.
    pub kept: Vec<&'static str>,
}

impl Removal {
    /// Examines this host. It needs neither etcd nor the repositories.
    pub fn plan() -> Result<Self, SetupError> {
        if !rustix::process::geteuid().is_root() {
            return Err(SetupError::NotRoot);
        }
        let stops_service = service::has_systemd()
            && (service::property("UnitFileState")? == "enabled"
                || service::property("ActiveState")?.starts_with("activ"));
        let named = [
            UNIT_FILE,
            DROP_IN_FILE,
            CONFIG_FILE,
            ENVIRONMENT_FILE,
            PASSWORD_FILE,
            WRITER_KEY_FILE,
        ];
        let mut files = Vec::from(named.map(PathBuf::from));
        files.retain(|file| file.exists());
        let is_written_by_init = |file: &PathBuf| {
            let name = file.to_string_lossy();
            FILE_NAMES.iter().chain(&RECORDS).any(|ending| name.ends_with(ending))
        };
        files.extend(list(Path::new("/etc/lifeboat")).into_iter().filter(is_written_by_init));
        let kept = [KEY_FILE, SHEET_FILE].into_iter().filter(|file| Path::new(file).exists());
        Ok(Self { stops_service, files, kept: kept.collect() })
    }

    /// The steps in words. Empty if nothing is installed.
    pub fn list_steps(&self) -> Vec<String> {
        let stop = self.stops_service.then(|| format!("stop and disable {UNIT}"));
        let removals = self.files.iter().map(|file| format!("remove {}", file.display()));
        stop.into_iter().chain(removals).collect()
    }

    /// Takes the steps. After a failure, a new plan has the remaining ones.
    pub fn apply(&self) -> Result<(), SetupError> {
        if self.stops_service {
            systemctl(&["disable", "--now", UNIT])?;
        }
        for file in &self.files {
            let removed = fs::remove_file(file);
            removed.map_err(|source| SetupError::Write { path: file.clone(), source })?;
        }
        // The directory stays if it has the user's own drop-ins.
        _ = fs::remove_dir(format!("{UNIT_FILE}.d"));
        if service::has_systemd() {
            systemctl(&["daemon-reload"])?;
        }
        Ok(())
    }
}
