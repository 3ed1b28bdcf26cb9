//! The systemd service: its files, its user, and the commands that control it.

use crate::{CONFIG_FILE, Change, FileContent, SetupError};
use rustix::{
    fs::{Access, access},
    io::Errno,
};
use settings::ENVIRONMENT_FILE;
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The systemd unit of the daemon.
pub const UNIT: &str = "lifeboat.service";
pub(crate) const USER: &str = "lifeboat";

const UNIT_TEXT: &str = include_str!("../../../../deploy/systemd/lifeboat.service");
pub(crate) const UNIT_FILE: &str = "/etc/systemd/system/lifeboat.service";
pub(crate) const DROP_IN_FILE: &str = "/etc/systemd/system/lifeboat.service.d/10-init.conf";

/// The limits in the unit of release 1.0.0, which left too little page cache for a large database.
const OLD_MEMORY_LIMITS: &str = "MemoryHigh=900M\nMemoryMax=1G\n";
const MEMORY_LIMITS: &str = "OOMScoreAdjust=500\nMemoryHigh=50%\nMemoryMax=55%\n";

/// The binary that [`UNIT_TEXT`] runs.
const BINARY: &str = "/usr/local/bin/lifeboat";
const OPT_BINARY: &str = "/opt/bin/lifeboat";

/// The directory that the unit creates and may write to.
pub(crate) const STATE_DIR: &str = "/var/lib/lifeboat";

/// For a unit that was copied from a release whose service could not read etcd's keys.
const READ_PERMISSION: &str = "AmbientCapabilities=CAP_DAC_READ_SEARCH
CapabilityBoundingSet=CAP_DAC_READ_SEARCH
PrivateUsers=no
";

/// Where the binary is copied to. Hosts such as Flatcar have a read-only `/usr`.
pub(crate) fn install_path() -> &'static str {
    let directory = Path::new(BINARY).ancestors().find(|path| path.is_dir());
    let is_read_only = directory.is_some_and(|it| access(it, Access::WRITE_OK) == Err(Errno::ROFS));
    if is_read_only { OPT_BINARY } else { BINARY }
}

pub(crate) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// Returns the ID of the service's user, if that exists. `id` also knows users from LDAP.
pub(crate) fn user_id() -> Option<u32> {
    run("id", &["-u", USER]).ok()?.trim().parse().ok()
}

/// Returns a property of the unit.
pub(crate) fn property(name: &str) -> Result<String, SetupError> {
    let line = systemctl(&["show", "--property", name, UNIT])?;
    Ok(line.trim().split_once('=').map_or("", |(_, value)| value).to_owned())
}

pub(crate) fn is_active() -> Result<bool, SetupError> {
    Ok(property("ActiveState")? == "active")
}

/// Whether the service is running with the current files. It is enabled only after its first
/// backup, so an interrupted setup does not count.
pub(crate) fn is_current() -> Result<bool, SetupError> {
    let is_running = property("UnitFileState")? == "enabled" && is_active()?;
    // systemd creates this link each time that it starts the unit.
    let started = fs::symlink_metadata(format!("/run/systemd/units/invocation:{UNIT}"));
    let changed_at = |metadata: fs::Metadata| (metadata.ctime(), metadata.ctime_nsec());
    let started = started.ok().map(changed_at);
    let is_older = |file| fs::metadata(file).ok().map(changed_at) <= started;
    Ok(is_running && is_older(CONFIG_FILE) && is_older(ENVIRONMENT_FILE))
}

/// Plans the unit, unless a package has installed one, and a drop-in that opens its sandbox as far
/// as needed. `configuration` is the text of the config file and of the environment file.
pub(crate) fn plan_files(
    directories: &[PathBuf],
    configuration: &str,
) -> Result<Vec<Change>, SetupError> {
    let mut changes = Vec::new();
    let installed = fs::read_to_string(property("FragmentPath")?).ok();
    if installed.is_none() {
        let binary = std::env::current_exe()
            .map_err(|source| SetupError::Read { path: "/proc/self/exe".into(), source })?;
        let is_installed = ["/usr/bin/lifeboat", OPT_BINARY, BINARY];
        let is_installed = is_installed.into_iter().find(|path| binary == Path::new(path));
        if is_installed.is_none() {
            changes.push(Change::InstallBinary(binary));
        }
        let text = UNIT_TEXT.replace(BINARY, is_installed.unwrap_or_else(install_path));
        changes.push(Change::Write(FileContent::public(UNIT_FILE, &text)));
    }
    let drop_in =
        render_drop_in(installed.as_deref().unwrap_or(UNIT_TEXT), directories, configuration);
    if !drop_in.is_empty() || Path::new(DROP_IN_FILE).exists() {
        let text =
            format!("# Written by `lifeboat init`, which overwrites it.\n[Service]\n{drop_in}");
        changes.push(Change::Write(FileContent::public(DROP_IN_FILE, &text)));
    }
    Ok(changes)
}

fn render_drop_in(unit: &str, directories: &[PathBuf], configuration: &str) -> String {
    let mut text = String::new();
    if !unit.contains("CAP_DAC_READ_SEARCH") {
        text += READ_PERMISSION;
    }
    if unit.contains(OLD_MEMORY_LIMITS) {
        text += MEMORY_LIMITS;
    }
    for directory in directories {
        let escaped = directory.to_string_lossy().replace('\\', "\\\\").replace('"', "\\\"");
        // With `-`, the service starts and reports the problem if the directory is missing.
        text += &format!("ReadWritePaths=\"-{}\"\n", escaped.replace('%', "%%"));
    }
    let settings = configuration.lines().filter(|line| !line.trim_start().starts_with('#'));
    let is_separator = |c: char| c.is_whitespace() || "\"'=[,&".contains(c);
    let words = settings.flat_map(|line| line.split(is_separator));
    let paths: Vec<_> = words.map(|word| Path::new(word.trim_start_matches("file://"))).collect();
    let uses =
        |tops: [&str; 2]| paths.iter().any(|path| tops.iter().any(|top| path.starts_with(top)));
    if uses(["/root", "/home"]) {
        text += "ProtectHome=read-only\n";
    }
    if uses(["/tmp", "/var/tmp"]) {
        text += "PrivateTmp=no\n";
    }
    text
}

/// Returns the last lines that the service has logged.
pub(crate) fn read_log() -> String {
    let arguments = ["--unit", UNIT, "--lines", "8", "--output", "cat", "--no-pager"];
    let log = run("journalctl", &arguments).unwrap_or_else(|error| error.to_string());
    log.lines().map(|line| format!("  {line}")).collect::<Vec<_>>().join("\n")
}

pub(crate) fn systemctl(arguments: &[&str]) -> Result<String, SetupError> {
    run("systemctl", arguments)
}

/// Runs a program and returns its standard output.
pub(crate) fn run(program: &str, arguments: &[&str]) -> Result<String, SetupError> {
    let failed = |output: String| SetupError::Command {
        command: format!("{program} {}", arguments.join(" ")),
        output,
    };
    // `su` without `-` leaves the directory of `useradd` out of PATH.
    let path =
        format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or("/usr/bin".to_owned()));
    let mut command = Command::new(program);
    let output = command.args(arguments).env("PATH", path).stdin(Stdio::null()).output();
    let output = output.map_err(|error| failed(error.to_string()))?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sandbox_is_opened_only_for_the_paths_in_use() {
        let unneeded = "# /tmp/x\nurl: s3://bucket/tmp/home\nca: /etc/root";
        assert_eq!(render_drop_in(UNIT_TEXT, &[], unneeded), "");
        let configuration = "url: \"file:///tmp/a b\"\nHOME=\"/root\"";
        assert_eq!(
            render_drop_in(UNIT_TEXT, &["/tmp/a \"b\" 5%".into()], configuration),
            "ReadWritePaths=\"-/tmp/a \\\"b\\\" 5%%\"\nProtectHome=read-only\nPrivateTmp=no\n"
        );
        assert_eq!(render_drop_in("[Service]\nPrivateUsers=yes", &[], ""), READ_PERMISSION);
    }

    #[test]
    fn drop_in_replaces_the_old_default_memory_limits_but_not_the_users_own() {
        let render = |limits| render_drop_in(&UNIT_TEXT.replace(MEMORY_LIMITS, limits), &[], "");
        assert_eq!(render(OLD_MEMORY_LIMITS), MEMORY_LIMITS);
        assert_eq!(render("MemoryHigh=2G\nMemoryMax=3G\n"), "");
    }
}
