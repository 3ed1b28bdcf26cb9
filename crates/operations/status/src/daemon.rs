//! Finds a daemon on this host that still runs an earlier release.
//!
//! A daemon shows its version in the names of its threads. Any user can read those, it needs no
//! open port, and nothing is left behind when it dies.

use crate::{Finding, FindingKind};
use advice::{advise, quote_bytes};
use std::{fs, path::Path};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The name of a daemon's worker threads.
pub const VERSION_THREAD: &str = concat!("v", env!("CARGO_PKG_VERSION"));

/// Reports an outdated `lifeboat serve` that uses this config file.
pub fn find_outdated_daemon(config: &Path) -> Option<Finding> {
    let config = config.canonicalize().ok()?;
    fs::read_dir("/proc").ok()?.flatten().find_map(|entry| check_process(&entry.path(), &config))
}

fn check_process(process: &Path, config: &Path) -> Option<Finding> {
    let read = |name| fs::read_to_string(process.join(name)).ok();
    // Unlike the name, the command line of a hung process can block its reader.
    read("comm").filter(|name| name.starts_with("lifeboat"))?;
    let command = read("cmdline")?.replace("--config=", "--config\0");
    let words = Vec::from_iter(command.split('\0'));
    let flag = words.windows(2).find(|pair| pair[0] == "--config");
    let variables = read("environ").unwrap_or_default();
    let variable = variables.split('\0').find_map(|it| it.strip_prefix("LIFEBOAT_CONFIG="));
    let file = flag.map(|pair| pair[1]).or(variable).unwrap_or(settings::DEFAULT_FILE);
    // In a container, the same path is another file.
    let is_nested = |line: &str| line.starts_with("NSpid:") && line.matches('\t').count() > 1;
    if !words.contains(&"serve")
        || process.join("cwd").join(file).canonicalize().ok()? != config
        || read("status")?.lines().any(is_nested)
    {
        return None;
    }
    let version = read_version(process).filter(|it| parse_version(it) < parse_version(VERSION))?;
    let help = match read("cgroup")?.contains("/system.slice/lifeboat.service\n") {
        true => {
            advise!("make sure that {} is the new version, and run `systemctl restart lifeboat`")
                .about(quote_bytes(words[0].as_bytes()))
        }
        false => advise!("restart that process with the new version"),
    };
    let id = process.file_name()?.display();
    let message = format!("the daemon (process {id}) still runs Lifeboat {version}, not {VERSION}");
    Some(Finding::warning(FindingKind::DaemonOutdated, message, help))
}

/// A daemon that is starting has no such thread yet.
fn read_version(process: &Path) -> Option<String> {
    let threads = fs::read_dir(process.join("task")).ok()?.flatten();
    let names = Vec::from_iter(threads.flat_map(|it| fs::read_to_string(it.path().join("comm"))));
    let mut versions = names.iter().filter_map(|name| name.trim_end().strip_prefix('v'));
    versions.find(|it| !parse_version(it).is_empty()).map(str::to_owned)
}

fn parse_version(text: &str) -> Vec<u32> {
    text.split(['.', '-']).map_while(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daemon_is_reported_only_if_it_is_older_and_uses_this_config_file() {
        for (command, thread, ids, expected) in [
            ("serve --config a", "v1.0.12", "7", Some("1.0.12")),
            ("serve --config=a", "v1.0.12", "7", Some("1.0.12")),
            ("serve", "v1.0.12", "7", Some("1.0.12")),
            ("serve --config a", VERSION_THREAD, "7", None),
            ("serve --config a", "v10.0.0", "7", None),
            ("serve --config a", "lifeboat", "7", None),
            ("serve --config b", "v1.0.12", "7", None),
            ("serve --config a", "v1.0.12", "7\t1", None),
            ("backup --config a", "v1.0.12", "7", None),
        ] {
            let process = tempfile::tempdir().unwrap();
            for (file, text) in [
                ("comm", "lifeboat\n"),
                ("cmdline", &format!("lifeboat {command} ").replace(' ', "\0")),
                ("environ", "LIFEBOAT_CONFIG=a\0"),
                ("status", &format!("NSpid:\t{ids}\n")),
                ("cgroup", "0::/\n"),
                ("task/8/comm", &format!("{thread}\n")),
                ("cwd/a", ""),
                ("cwd/b", ""),
            ] {
                let path = process.path().join(file);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            let config = process.path().join("cwd/a").canonicalize().unwrap();
            let message = check_process(process.path(), &config).map(|it| it.message);
            let version = message.as_ref().and_then(|it| it.split([' ', ',']).nth(7));
            assert_eq!(version, expected, "{command}, {thread}: {message:?}");
        }
    }
}
