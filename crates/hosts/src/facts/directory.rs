//! Inspects the directories of etcd on a host: what is in them, who owns them, and which disks they are on.
//!
//! Disks are found by the mount table, never by device numbers: a folder may be mounted on another one of the same disk.

use crate::{
    service::{ServiceScript, unit_name},
    shell::{quote, quote_path},
    spec::{ResolvedHost, Service},
};
use serde::{Deserialize, Serialize};
use std::{fmt::Write as _, path::PathBuf};

/// A directory of etcd on a host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct EtcdDirectory {
    /// Its path, with links followed.
    pub path: PathBuf,
    /// Whether there is a directory at that path.
    pub exists: bool,
    /// Whether something of etcd is in it.
    pub filled: bool,
    /// Whether the path leads to something else than a directory.
    pub no_folder: bool,
    /// The name of a file in it, if nothing in it is etcd's.
    pub foreign: Option<String>,
    /// Data that earlier runs have set aside, if there is nothing of etcd in it.
    pub beside: Vec<String>,
    /// Whether the directory stays, and only etcd's files in it are exchanged. Plans of version 0.1 say so of mount points alone.
    #[serde(rename = "mount-point")]
    pub stays: bool,
    /// Whether it has a folder `proxy`: etcd does not start as a member beside that.
    pub has_proxy: bool,
    /// The mount point that it is on, if that is not the root.
    pub disk: Option<PathBuf>,
    /// Whether something is mounted on a file or folder in it.
    pub mounted_inside: bool,
    /// Its parent folder, if that is missing.
    pub no_parent: Option<PathBuf>,
    /// A mount point above it, or where etcd writes below it, that should be mounted and is not.
    pub not_mounted: Option<PathBuf>,
    /// Where that mount is configured: `/etc/fstab`, or a systemd unit.
    pub wanted_by: Option<String>,
    /// `USER:GROUP`, in numbers: the users of containers have no names on the host.
    pub owner: Option<String>,
    /// Its permissions in octal digits.
    pub mode: Option<String>,
    /// How many bytes etcd's files in it take.
    pub bytes: u64,
    /// How many bytes are free on the disk of the database.
    pub free: u64,
    /// When the database was written to for the last time, in seconds since 1970.
    pub written: Option<i64>,
}

/// Shell functions. `look KEY DIRECTORY INNER` says what is read by [`EtcdDirectory::apply_answer`]; etcd has its files in INNER of it. A unit of
/// systemd's that mounts a disk is named by where it does so.
const FUNCTIONS: &str = r#"escaped() { printf '%s' "$1" | sed 's/\\/\\134/g; s/ /\\040/g'; }
is_mounted() { grep -qF " $(escaped "$1") " /proc/self/mounts; }
has_mounts() { grep -qF " $(escaped "$1")/" /proc/self/mounts; }
missing() {
is_mounted "$2" && return
say "$1-wanted-by" "$3"
say "$1-not-mounted" "$2"
}
missing_unit() {
unit=$(printf '%s' "$2" | sed 's,^/,,; s,\\,\\x5c,g; s,-,\\x2d,g; s, ,\\x20,g; s,/,-,g').mount
systemctl cat "$unit" >/dev/null 2>&1 || return 0
case $(systemctl is-enabled "$unit" 2>/dev/null) in enabled* | linked* | static) missing "$1" "$2" "$unit" ;; esac
}
look() {
at=$2
inner=$3
real=$(readlink -f "$at" 2>/dev/null) || real=$at
say "$1-path" "$real"
place=$real
if [ -L "$at" ] && [ ! -e "$at" ]; then
place=$(readlink "$at")
case $place in /*) ;; *) place=$(dirname "$at")/$place ;; esac
fi
[ -d "$(dirname "$place")" ] || say "$1-no-parent" "$(dirname "$place")"
sed 's/#.*//' /etc/fstab 2>/dev/null | while read -r device point more; do
case $point in /?*) point=$(printf '%s' "${point%/}" | sed 's/\\040/ /g') ;; *) continue ;; esac
case $place/ in "$point"/*) ;; *) case $point/ in "$place$inner"/*) ;; *) continue ;; esac ;; esac
missing "$1" "$point" /etc/fstab
done
disk=$place
until [ "$disk" = / ] || is_mounted "$disk"; do
missing_unit "$1" "$disk"
disk=$(dirname "$disk")
done
[ -z "$inner" ] || for point in "$place$inner" "$place$inner/snap" "$place$inner/wal"; do missing_unit "$1" "$point"; done
[ "$disk" = / ] || say "$1-disk" "$disk"
on=$real$inner/snap/.
until [ -e "$on" ]; do on=$(dirname "$on"); done
say "$1-free-kib" "$(df -Pk "$on" | sed -n '$p' | sed 's/.* \([0-9][0-9]*\)  *[0-9][0-9]*% .*/\1/')"
if [ -z "$(ls -A "$real$inner" 2>/dev/null)" ]; then
for old in "$real".lifeboat-* "$real"/member.lifeboat-*; do
case $old in *.undone | *.undone.*) continue ;; esac
[ ! -e "$old" ] || say "$1-beside" "${old#"${real%/*}"/}"
done
fi
[ ! -e "$real" ] || [ -d "$real" ] || say "$1-no-folder" yes
if [ -d "$real" ]; then
say "$1-exists" yes
whose=$real$inner
[ -e "$whose" ] || whose=$real
say "$1-owner" "$(stat -L -c %u:%g "$whose")"
say "$1-mode" "$(stat -c %a "$real")"
say "$1-kib" "$(du -sk "$whose/." 2>/dev/null | sed 's/[^0-9].*//')"
[ -z "$(ls -A "$real$inner" 2>/dev/null)" ] || say "$1-filled" yes
[ ! -f "$real$inner/snap/db" ] || say "$1-written" "$(stat -L -c %Y "$real$inner/snap/db")"
fi
}
foreign() {
foreign=$(ls -A "$real" 2>/dev/null | grep -v '^lost+found$' | head -n 1)
[ -z "$foreign" ] || ls -A "$real" | grep -q "$2" || say "$1-foreign" "$foreign"
}
among_others() {
! ls -A "$real" 2>/dev/null | grep -v '^lost+found$' | grep -qv '[.]wal$\|[.]tmp$\|[.]broken$' || say wal-stays yes
}
apart() {
! is_mounted "$real" || say "$1-stays" yes
! has_mounts "$real" || say "$1-mounted-inside" yes
}
"#;

/// Shell commands: print what a plan needs to know about a host's directories. `run_dir` is the run's folder there.
pub(super) fn inspect_directories(host: &ResolvedHost, run_dir: &str) -> String {
    let mut text = FUNCTIONS.to_owned();
    let data_dir = quote_path(&host.data_dir);
    let _ = writeln!(
        text,
        "look data {data_dir} /member\n\
         say data-stays yes\n\
         [ ! -e \"$real/proxy\" ] || say data-proxy yes\n\
         {} || foreign data '^member\\|^proxy$'\n\
         member=$real/member\n\
         apart=no\n\
         if [ -L \"$member\" ] || [ -L \"$member/snap\" ] || [ -L \"$member/wal\" ] || is_mounted \"$member\" || has_mounts \"$member\"; then apart=yes; fi",
        test_is_named(&host.service, &data_dir, run_dir)
    );
    match &host.wal_dir {
        // A log with a directory of its own is exchanged apart from the data.
        Some(wal_dir) => {
            let _ = writeln!(
                text,
                "look wal {} ''\n\
                 apart wal\n\
                 foreign wal '[.]wal\\|[.]tmp'\n\
                 among_others\n\
                 case $real/ in \"$(readlink -f \"$member\" 2>/dev/null || echo \"$member\")\"/*) apart=yes ;; esac\n\
                 if [ $apart = yes ]; then look snap \"$member/snap\" ''; apart snap; fi",
                quote_path(wal_dir)
            );
        }
        None => {
            text += "if [ $apart = yes ]; then\nlook snap \"$member/snap\" ''\napart snap\nlook wal \"$member/wal\" ''\napart wal\namong_others\nfi\n";
        }
    }
    text
}

/// Shell expression: exit 0 if the service of etcd names the directory. Then it is etcd's, whatever is in it.
fn test_is_named(service: &Service, data_dir: &str, run_dir: &str) -> String {
    let start = match service {
        Service::Systemd(name) => format!("systemctl cat {} 2>/dev/null", quote(&unit_name(name))),
        Service::StaticPod(_) => {
            format!(
                "cat \"$({})\" 2>/dev/null",
                ServiceScript::new(service, run_dir).print_manifest_path()
            )
        }
        Service::Command(commands) => format!("printf '%s\\n' {}", quote(&commands.start)),
    };
    format!("{{ {start} | grep -qF {data_dir}; }}")
}

impl EtcdDirectory {
    /// Applies a line of the script's answer.
    pub(super) fn apply_answer(&mut self, key: &str, value: &str) {
        let bytes = || value.parse::<u64>().unwrap_or(0).saturating_mul(1024);
        match key {
            "path" => self.path = value.into(),
            "exists" => self.exists = true,
            "filled" => self.filled = true,
            "no-folder" => self.no_folder = true,
            "beside" => self.beside.push(value.to_owned()),
            "foreign" => self.foreign = Some(value.to_owned()),
            "stays" => self.stays = true,
            "proxy" => self.has_proxy = true,
            "disk" => self.disk = Some(value.into()),
            "mounted-inside" => self.mounted_inside = true,
            "no-parent" => self.no_parent = Some(value.into()),
            "not-mounted" => self.not_mounted = Some(value.into()),
            "wanted-by" => self.wanted_by = Some(value.to_owned()),
            "owner" => self.owner = Some(value.to_owned()),
            "mode" => self.mode = Some(value.to_owned()),
            "kib" => self.bytes = bytes(),
            "free-kib" => self.free = bytes(),
            "written" => self.written = value.parse().ok(),
            _ => {}
        }
    }
}
