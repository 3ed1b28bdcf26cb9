//! Copies `lifeboat` to the hosts. It is larger than most compressed databases, so hosts that have `zstd` get it compressed.

use super::{
    Fleet, RunError, RunWatcher, retry_patiently, run_all_or_fail,
    send::{receive_command, send_file},
};
use crate::{
    plan::AgentProgram,
    shell::{ALREADY_DONE, quote, quote_path},
    ssh::{HostError, RemoteHost},
    transfer::ProgramFile,
};
use std::{path::Path, sync::Arc};

/// What a host prints if it can unpack the program.
const HAS_ZSTD: &str = "lifeboat:zstd";

/// Shell command: unpacks standard input to `$part`. Whatever fails here gives a wrong hash.
const TAKE_COMPRESSED: &str = r#"zstd -dcq >"$part" || true"#;
/// Shell command: writes standard input to `$part`.
const TAKE_PLAIN: &str = r#"cat >"$part" || { rm -f "$part"; return 1; }"#;

/// The program on this machine.
struct LocalProgram {
    file: ProgramFile,
    sha256: String,
}

impl Fleet {
    /// Copies the program to every host that does not have it yet.
    pub async fn push_agent(&self, agent: &AgentProgram, program: &Path) -> Result<(), RunError> {
        let (file, sha256) = (ProgramFile::new(program), agent.sha256.clone());
        let program = Arc::new(LocalProgram { file, sha256 });
        let parts = self.hosts.iter().zip(&self.remotes).map(|(host, remote)| {
            let (remote, program, watcher) =
                (remote.clone(), program.clone(), self.watcher.clone());
            let to = quote_path(&agent.path_on(host));
            async move { program.copy_to_host(&remote, &to, &watcher).await }
        });
        run_all_or_fail("copy lifeboat to the hosts", parts.collect()).await?;
        Ok(())
    }
}

impl LocalProgram {
    async fn copy_to_host(
        &self,
        remote: &RemoteHost,
        to: &str,
        watcher: &RunWatcher,
    ) -> Result<(), HostError> {
        // The program computes its own hash, as that is much faster than `sha256sum` on most hosts. A damaged one fails to run, or
        // prints another hash.
        let look = format!(
            "set -u\n\
             if [ -x {to} ] && [ \"$({to} recover digest {to} 2>/dev/null)\" = {} ]; then echo {ALREADY_DONE}; fi\n\
             if command -v zstd >/dev/null; then echo {HAS_ZSTD}; fi\n",
            quote(&self.sha256)
        );
        let found = retry_patiently(remote, watcher, || remote.run_script(&look)).await?;
        if found.contains(ALREADY_DONE) {
            return Ok(());
        }
        if found.contains(HAS_ZSTD)
            && let Some(compressed) = self.file.compress_once().await
        {
            let receive = self.install_command(TAKE_COMPRESSED, to);
            let send = || remote.send_file(&receive, &compressed, &|_| {});
            // Otherwise the plain way succeeds, or tells what is wrong.
            if retry_patiently(remote, watcher, send).await?.contains(&self.sha256) {
                return Ok(());
            }
        }
        let receive = self.install_command(TAKE_PLAIN, to);
        send_file(remote, &receive, &self.file.path, &self.sha256, &|_| {}, watcher).await
    }

    /// A command that receives the program by `take`, and gives it its name if it is whole and the host can run it.
    fn install_command(&self, take: &str, to: &str) -> String {
        // `openssl` uses the processor's instructions for SHA-256, which `sha256sum` does not on many hosts.
        let take = format!(
            r#"{take}
sum=$({{ openssl dgst -sha256 -r <"$part" 2>/dev/null || sha256sum <"$part"; }} | cut -c1-64)"#
        );
        let try_it = "chmod 755 \"$part\"\n\"$part\" --version >/dev/null";
        // The survey need not wait for the disk: a copy that a power loss has damaged is replaced.
        // A run waits for this sync before it stores its plan.
        let install = receive_command(&take, to, &self.sha256, try_it);
        install + "\nsync \"$to\" </dev/null >/dev/null 2>&1 &"
    }
}
