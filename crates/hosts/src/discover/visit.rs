//! Visits hosts over ssh, or this machine. Each runs `gather.sh`, and again as long as its answer
//! refers to files that it does not have.

use super::finding::Finding;
use super::gather::{ANSWER_BYTES_MAX, HostInventory, gather_script};
use super::host::{HostReport, examine_host};
use super::overlay::FileOverlay;
use crate::spec::SshSettings;
use crate::ssh::{HostError, RemoteHost, SshConnections};
use advice::Explain;
use futures::future::join_all;
use std::{collections::BTreeMap, io, path::Path, process::Stdio};
use tokio::process::Command;

/// Visits all hosts at once, and reports on them in the order of `hosts`. A host that does not answer has a report that says so.
pub async fn visit_hosts(ssh: &SshSettings, hosts: &[String]) -> io::Result<Vec<HostReport>> {
    let connections = SshConnections::new()?;
    let (remotes, overlay) = (connections.remote_hosts(ssh, hosts), FileOverlay::default());
    Ok(join_all(remotes.iter().map(|remote| visit_host(remote, &overlay))).await)
}

/// How often a host is asked at most. A unit may refer to a script, that to a file of variables, that to a config file, and that to
/// directories.
const VISITS_MAX: usize = 8;

/// Reports on the machine that this process runs on.
pub async fn visit_this_host() -> HostReport {
    visit_here(Vec::new()).await
}

/// The same, but skips the processes that use other data than `data_dir`, which is faster.
pub async fn visit_this_host_for(data_dir: &Path) -> HostReport {
    visit_here(vec![format!("only {}", data_dir.join("member/snap/db").display())]).await
}

async fn visit_here(wanted: Vec<String>) -> HostReport {
    let run = async |script: String| {
        let mut shell = Command::new("sh");
        let output =
            shell.args(["-c", &script]).stdin(Stdio::null()).kill_on_drop(true).output().await;
        let output = output.map_err(|error| format!("cannot run sh: {error}"))?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    };
    visit("this host".to_owned(), wanted, &FileOverlay::default(), run).await
}

/// Reports on a host as it will be once the files of `overlay` are installed.
pub async fn visit_host(remote: &RemoteHost, overlay: &FileOverlay) -> HostReport {
    let run = |script: String| async move {
        remote.run_script(&script).await.map_err(|error| match error {
            HostError::SudoNeedsTty { .. } => format!("{error}; {}", error.advice().text(|_| None)),
            _ => error.to_string(),
        })
    };
    visit(remote.label().to_owned(), overlay.list_requests(), overlay, run).await
}

/// `run` runs a script on the host and returns its output.
async fn visit<F>(
    host: String,
    mut wanted: Vec<String>,
    overlay: &FileOverlay,
    run: impl Fn(String) -> F,
) -> HostReport
where
    F: Future<Output = Result<String, String>>,
{
    let script = gather_script(wanted.iter().map(String::as_str));
    let mut image_files = BTreeMap::new();
    let mut report = match examine_answer(&host, overlay, &mut image_files, run(script).await) {
        Ok(report) => report,
        Err(why) => {
            let finding = Finding::Unreachable { host: host.clone(), why };
            return HostReport { host, findings: vec![finding], ..HostReport::default() };
        }
    };
    for _ in 1..VISITS_MAX {
        // Files of images are slow to read, so each is read once.
        wanted
            .retain(|it| !it.strip_prefix("image ").is_some_and(|it| image_files.contains_key(it)));
        let before = wanted.len();
        let is_new = |what: &&String| !wanted.contains(*what);
        let new: Vec<_> = report.requests.iter().filter(is_new).cloned().collect();
        wanted.extend(new);
        // What was asked for before and is still missing is not there.
        if wanted.len() == before {
            break;
        }
        let script = gather_script(wanted.iter().map(String::as_str));
        match examine_answer(&host, overlay, &mut image_files, run(script).await) {
            Ok(next) => report = next,
            Err(_) => break,
        }
    }
    report
}

fn examine_answer(
    host: &str,
    overlay: &FileOverlay,
    image_files: &mut BTreeMap<String, String>,
    answer: Result<String, String>,
) -> Result<HostReport, String> {
    let answer = answer?;
    if u64::try_from(answer.len()).unwrap_or(u64::MAX) > ANSWER_BYTES_MAX {
        return Err("the response is too long".to_owned());
    }
    let mut inventory = HostInventory::parse(&answer).map_err(|error| error.to_string())?;
    image_files.append(&mut inventory.image_files);
    inventory.image_files.clone_from(image_files);
    overlay.apply(&mut inventory);
    Ok(examine_host(host, &inventory))
}
