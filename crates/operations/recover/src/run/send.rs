//! Sends files to a host until they arrive undamaged, and only those that are missing there.

use super::{Fleet, RecoveryRun, RunEvent, recheck::check_sent_files};
use crate::{
    build::{BuiltData, MemberFile},
    plan::RecoveryPlan,
    replace::joining_log_file,
    steps::{HostCommands, make_parent_dirs},
};
use hosts::{
    quote, quote_path,
    shell::ALREADY_DONE,
    spec::ResolvedHost,
    ssh::{HostError, RemoteHost},
    transfer::TransferHash,
};
use std::{fs, path::Path};

/// How often a file is sent if it arrives damaged. After that, the file on this machine is checked.
const SENDS_MAX: u32 = 2;
/// The largest file that is sent as part of a script.
const INLINE_BYTES_MAX: u64 = 16 << 10;

/// Commands that write standard input to `$part` and its SHA-256 to `$sum`, with tools that every host has.
const AS_IT_IS: &str = "rm -f \"$part.fifo\" \"$part.sum\"
mkfifo \"$part.fifo\"
sha256sum <\"$part.fifo\" >\"$part.sum\" &
hash=$!
if ! tee \"$part.fifo\" >\"$part\"; then kill \"$hash\" 2>/dev/null || true; rm -f \"$part\" \"$part.fifo\" \"$part.sum\"; return 1; fi
wait \"$hash\"
sum=$(cut -c1-64 <\"$part.sum\")
rm -f \"$part.fifo\" \"$part.sum\"
sync \"$part\" 2>/dev/null || sync";

/// The same for compressed files, which the copied `lifeboat` unpacks.
fn unpack_command(program: &str, digest: &str) -> String {
    let flag = TransferHash::of_digest(digest).flag();
    format!("sum=$({program} recover receive{flag} \"$part\") || {{ rm -f \"$part\"; return 1; }}")
}

/// A command that receives a file from standard input by `take`, syncs it, gives it its name and prints its hash.
///
/// A process of a killed `lifeboat` may still be receiving the same file. So each one writes to a temporary name of its own, and
/// `before_naming` can keep a late one from putting its file in place.
pub(super) fn receive_command(take: &str, to: &str, digest: &str, before_naming: &str) -> String {
    let digest = quote(digest);
    format!(
        "set -eu\n\
         umask 077\n\
         to={to}\n\
         part=$to.part.$$\n\
         mkdir -p \"$(dirname \"$to\")\"\n\
         rm -f \"$part\"\n\
         {take}\n\
         if [ \"$sum\" != {digest} ]; then rm -f \"$part\"; echo \"$sum\"; return 0; fi\n\
         {before_naming}\n\
         mv \"$part\" \"$to\"\n\
         echo \"$sum\""
    )
}

/// Shell expression: exit 0 if the file has this hash.
pub(super) fn test_sha256(path: &str, sha256: &str) -> String {
    format!("[ \"$(sha256sum <{path} | cut -c1-64)\" = {} ]", quote(sha256))
}

/// Shell expression: exit 0 if `program`, a copied `lifeboat`, computes this digest for the file.
pub(super) fn test_digest(program: &str, path: &str, digest: &str) -> String {
    let command = TransferHash::of_digest(digest).to_command(program, path);
    format!("[ \"$({command})\" = {} ]", quote(digest))
}

/// Sends a file until it has arrived undamaged.
pub(super) async fn send_file(
    fleet: &Fleet,
    remote: &RemoteHost,
    receive: &str,
    path: &Path,
    digest: &str,
    on_bytes: &(dyn Fn(u64) + Send + Sync),
) -> Result<(), HostError> {
    let mut sends = 0;
    loop {
        let stdout = fleet.retry(remote, || remote.send_file(receive, path, on_bytes)).await?;
        let arrived = stdout.lines().last().unwrap_or_default().trim().to_owned();
        if arrived == digest {
            return Ok(());
        }
        sends += 1;
        let (label, file) = (remote.label().to_owned(), path.display().to_string());
        let error =
            HostError::Damaged { label: label.clone(), file, arrived, sent: digest.to_owned() };
        if sends == SENDS_MAX {
            return Err(error);
        }
        (fleet.watcher)(RunEvent::Again { label, why: error.to_string(), left: None });
    }
}

/// The same as [`receive_command`], but a late process discards the file if the step is done.
fn receive_member_file(take: &str, file: &MemberFile, to: &str, check: &str) -> String {
    let not_needed = format!(
        "check() {{\n{check}\n}}\nif check; then rm -f \"$part\"; echo \"$sum\"; return 0; fi"
    );
    receive_command(take, to, &file.digest, &not_needed)
}

/// Commands that write a small file's contents to `$part`, and its SHA-256 to `$sum`.
fn write_inline(file: &MemberFile) -> Option<String> {
    let is_small = !file.packed && fs::metadata(&file.path).ok()?.len() <= INLINE_BYTES_MAX;
    let bytes = is_small.then(|| fs::read(&file.path))?.ok()?;
    let escaped: String = bytes.iter().map(|byte| format!("\\{byte:03o}")).collect();
    Some(format!(
        "printf '{escaped}' >\"$part\" || {{ rm -f \"$part\"; return 1; }}\n\
         sum=$(sha256sum <\"$part\" | cut -c1-64)\n\
         sync \"$part\" 2>/dev/null || sync"
    ))
}

/// Shell expression: exit 0 if the file at `to` is an intact copy of `file`.
pub(super) fn test_is_intact(program: &str, file: &MemberFile, to: &str) -> String {
    let test = if file.packed {
        test_digest(program, to, &file.digest)
    } else {
        test_sha256(to, &file.digest)
    };
    format!("[ -f {to} ] && {test}")
}

/// A script that prints `there NUMBER` for each file that need not be sent. It contains the small
/// files, because each ssh session costs several round trips and processes.
fn prepare_script(
    plan: &RecoveryPlan,
    host: &ResolvedHost,
    check: &str,
    files: &[(MemberFile, String)],
) -> String {
    let (claim, parents) = (plan.script_frame(host).check_claim(), make_parent_dirs(plan, host));
    let program = quote_path(&plan.agent.path_on(host));
    let recheck = check_sent_files(plan, host, files);
    let mut text = format!(
        "{claim}{recheck}check() {{\n{check}\n}}\nif check; then echo {ALREADY_DONE}; exit; fi\n{parents}\n"
    );
    for (number, (file, to)) in files.iter().enumerate() {
        text += &match write_inline(file) {
            // If this fails, the file is sent in its own session, which reports why.
            Some(take) => format!(
                "sum=$({})\nif [ \"$sum\" = {} ]; then echo there {number}; fi\n",
                receive_member_file(&take, file, to, check),
                quote(&file.digest)
            ),
            None => {
                format!("if {}; then echo there {number}; fi\n", test_is_intact(&program, file, to))
            }
        };
    }
    format!("main() {{\n{text}}}\nmain </dev/null\n")
}

impl RecoveryRun<'_> {
    /// Sends the files that the host does not have yet.
    pub(super) async fn send_missing_files(
        &self,
        part: &HostCommands,
        built: &BuiltData,
    ) -> Result<(), HostError> {
        let (fleet, check) = (self.fleet, &part.check);
        let (host, remote) = (&fleet.hosts[part.host], fleet.remote(part.host));
        let program = quote_path(&self.plan.agent.path_on(host));
        let files = self.files_to_send(host, built);
        let look = prepare_script(self.plan, host, check, &files);
        let there = fleet.run_script(remote, &look).await?;
        if there.contains(ALREADY_DONE) {
            return Ok(());
        }
        for (number, (file, to)) in files.iter().enumerate() {
            if there.lines().any(|line| line == format!("there {number}")) {
                continue;
            }
            let of = fs::metadata(&file.path).map_or(0, |found| found.len());
            let label = remote.label().to_owned();
            let on_bytes =
                |bytes| (fleet.watcher)(RunEvent::Sent { label: label.clone(), bytes, of });
            let take = if file.packed {
                unpack_command(&program, &file.digest)
            } else {
                AS_IT_IS.to_owned()
            };
            let receive = receive_member_file(&take, file, to, check);
            send_file(fleet, remote, &receive, &file.path, &file.digest, &on_bytes).await?;
        }
        Ok(())
    }

    /// The files that a host is sent, each with its path there.
    fn files_to_send(&self, host: &ResolvedHost, built: &BuiltData) -> Vec<(MemberFile, String)> {
        let dirs = self.plan.host_dirs(host);
        let name = host.member.as_ref().map(|member| member.name.as_str()).unwrap_or_default();
        let folder = self.journal.build_dir();
        let files = match self.plan.replace {
            Some(_) => vec![joining_log_file(&folder)],
            None => built.member_files(&folder, name),
        };
        let files = files.into_iter();
        let path_on_host = |file: &MemberFile| {
            let folder =
                if file.folder == "wal" { dirs.new_wal_dir() } else { dirs.new_snap_dir() };
            quote_path(&folder.join(&file.name))
        };
        files.map(|file| (file.clone(), path_on_host(&file))).collect()
    }
}
