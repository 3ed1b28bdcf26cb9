//! The known errors in the log of a member's last start.

use crate::{
    diagnosis::is_explained,
    facts::{MemberFacts, Observations},
    files::{Layout, list},
    finding::{Cause, Finding, Step},
    live::LiveFacts,
    process::run_tool,
};
use etcd_launch::PodManifest;
use hosts::{quote, spec::Service};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    fs::{self, File},
    io::{Read, Seek, SeekFrom},
    os::unix::fs::MetadataExt,
    path::Path,
};

const TAIL_BYTES: u64 = 256 << 10;
const QUOTE_CHARS: usize = 240;
/// A start that is younger than this may not have failed yet, so the one before it counts.
const YOUNG_SECONDS: i64 = 5;
const MISMATCH: &str = "cluster ID mismatch";
const READY: &str = "ready to serve client requests";
const REMOVED: &str = "the member has been permanently removed from the cluster";

/// Parts of etcd's fatal messages. A full disk, a lock or an address is judged by its state.
const KNOWN: [(&str, Cause, &str); 12] = [
    (
        "is out of range [lastIndex",
        Cause::MemberBehind,
        "has lost entries that it had acknowledged",
    ),
    ("has already been bootstrapped", Cause::MemberEmptied, "has lost its data"),
    (REMOVED, Cause::MemberRemoved, "was removed from the cluster"),
    (MISMATCH, Cause::OtherCluster, "belongs to a different cluster than the others"),
    ("crc mismatch", Cause::DataDamaged, "has a corrupted WAL or snapshot"),
    ("invalid database", Cause::DataDamaged, "has a corrupted database"),
    ("freepages: failed", Cause::DataDamaged, "has a corrupted database"),
    ("failed to find database snapshot file", Cause::DataDamaged, "has a missing or old database"),
    ("invalid downgrade", Cause::DataTooNew, "has data of a later etcd version"),
    ("custom content in v2store", Cause::V2Data, "has v2 data"),
    ("private key does not match", Cause::CertificateMismatch, "has a key of another certificate"),
    ("permission denied", Cause::WrongOwner, "cannot open a file that it needs"),
];

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LogFacts {
    /// The message with which its last start ended.
    failure: Option<String>,
}

struct Line {
    /// The same for all lines of one start.
    start: String,
    unix_seconds: i64,
    text: String,
}

pub(crate) fn read(member: &mut MemberFacts) {
    let Some(local) = &member.local else { return };
    if member.state().is_some() || !member.live.as_ref().is_some_and(LiveFacts::has_failed) {
        return;
    }
    let lines = match &local.service {
        Some(Service::Systemd(unit)) => read_journal(unit),
        Some(Service::StaticPod(manifest)) => read_pod_log(manifest, Path::new("/var/log/pods")),
        _ => return,
    };
    let Some(lines) = lines else {
        return member.unchecked.push("its log: not found, or not readable".to_owned());
    };
    // After a repair or a restore, the log is about other data.
    let database = Layout::of(local).and_then(|it| fs::metadata(it.snap.join("db")).ok());
    let is_stale =
        database.zip(lines.last()).is_some_and(|(it, last)| it.ctime() > last.unix_seconds + 1);
    member.log.failure = find_failure(&lines, Timestamp::now().as_second()).filter(|_| !is_stale);
}

fn read_journal(unit: &str) -> Option<Vec<Line>> {
    let (unit, fields) =
        (format!("--unit={unit}"), "--output-fields=MESSAGE,_SYSTEMD_INVOCATION_ID");
    let output = run_tool(
        "journalctl",
        &[&unit, fields, "--lines=500", "--output=json", "--all", "--quiet"],
    )?;
    let parse = |line: &str| {
        let entry: Value = serde_json::from_str(line).ok()?;
        Some(Line {
            start: entry["_SYSTEMD_INVOCATION_ID"].as_str()?.to_owned(),
            unix_seconds: entry["__REALTIME_TIMESTAMP"].as_str()?.parse::<i64>().ok()? / 1_000_000,
            text: entry["MESSAGE"].as_str()?.to_owned(),
        })
    };
    Some(output.lines().filter_map(parse).collect())
}

/// The kubelet writes each start to `NAMESPACE_POD-NODE_UID/CONTAINER/N.log`.
fn read_pod_log(manifest: &Path, root: &Path) -> Option<Vec<Line>> {
    let pod = PodManifest::parse_pods(&fs::read_to_string(manifest).ok()?).ok()?.pop()?;
    let (metadata, containers) = (pod.metadata?, pod.spec?.containers?);
    let container = &containers.iter().find(|it| it.name == "etcd").or(containers.first())?.name;
    let prefix =
        format!("{}_{}-", metadata.namespace.as_deref().unwrap_or("default"), metadata.name?);
    let pods: Vec<_> = list(root).into_iter().filter(|name| name.starts_with(&prefix)).collect();
    // A longer name is another pod's, such as `etcd-events-NODE`.
    let name_length = pods.iter().map(|name| name.rfind('_')).min()?;
    let pods = pods.iter().filter(|name| name.rfind('_') == name_length);
    let files = pods.map(|name| root.join(name).join(container)).flat_map(|directory| {
        list(&directory)
            .into_iter()
            .filter(|it| it.ends_with(".log"))
            .map(move |it| directory.join(it))
    });
    let mut files: Vec<_> =
        files.filter_map(|it| Some((fs::metadata(&it).ok()?.modified().ok()?, it))).collect();
    files.sort();
    let mut lines = Vec::new();
    for (_, path) in &files[files.len().checked_sub(1)?.saturating_sub(1)..] {
        let (mut file, mut tail) = (File::open(path).ok()?, Vec::new());
        file.seek(SeekFrom::Start(file.metadata().ok()?.len().saturating_sub(TAIL_BYTES))).ok()?;
        file.take(TAIL_BYTES).read_to_end(&mut tail).ok()?;
        lines.extend(String::from_utf8_lossy(&tail).lines().filter_map(|line| {
            let mut fields = line.splitn(4, ' ');
            let unix_seconds = fields.next()?.parse::<Timestamp>().ok()?.as_second();
            Some(Line {
                start: path.display().to_string(),
                unix_seconds,
                text: fields.nth(2)?.into(),
            })
        }));
    }
    Some(lines)
}

fn find_failure(lines: &[Line], now: i64) -> Option<String> {
    let mut starts = lines.chunk_by(|one, other| one.start == other.start).rev();
    let last = starts.next()?;
    let is_young = last[0].unix_seconds > now - YOUNG_SECONDS;
    let lines = starts.next().filter(|_| is_young).unwrap_or_default().iter().chain(last);
    let mut recent = lines.rev().take_while(|line| !line.text.contains(READY));
    recent.find_map(|line| read_fatal(&line.text)).map(|message| redact(&message))
}

/// The message and the error of a fatal line. Its other fields may hold keys or values.
fn read_fatal(line: &str) -> Option<String> {
    if line.contains(REMOVED) {
        return Some(REMOVED.to_owned());
    }
    if line.contains("request sent was ignored") && line.contains(MISMATCH) {
        return Some(MISMATCH.to_owned());
    }
    if let Ok(entry) = serde_json::from_str::<Value>(line) {
        let parts: Vec<_> = ["msg", "error"].iter().filter_map(|it| entry[it].as_str()).collect();
        return matches!(entry["level"].as_str()?, "fatal" | "panic").then(|| parts.join(": "));
    }
    let is_plain = line.starts_with("panic: ") || line.starts_with("flag provided but not defined");
    // The other form is that of etcd 3.4.
    is_plain.then_some(line).or_else(|| Some(line.split_once(" C | ")?.1)).map(str::to_owned)
}

/// Cuts a message before anything that may be a secret.
fn redact(message: &str) -> String {
    let lower = message.to_ascii_lowercase();
    let words =
        ["passw", "secret", "token", "key:", "value:"].iter().filter_map(|it| lower.find(it));
    let login = lower.find("://").filter(|at| lower[*at..].contains('@'));
    let length = message.char_indices().nth(QUOTE_CHARS).map(|(at, _)| at);
    words
        .chain(login)
        .chain(length)
        .min()
        .map_or(message.to_owned(), |at| format!("{}…", &message[..at]))
}

pub(crate) fn diagnose(seen: &Observations, findings: &mut Vec<Finding>) {
    for member in &seen.members {
        let Some(failure) = member.log.failure.as_ref().filter(|_| !is_explained(findings, member))
        else {
            continue;
        };
        let Some((_, cause, predicate)) = KNOWN.iter().find(|it| failure.contains(it.0)) else {
            continue;
        };
        let then_start = |text| vec![Step::manual(text), member.start()];
        let cure = match cause {
            // Both sides log a mismatch.
            Cause::OtherCluster if seen.has_quorum() != Some(true) => continue,
            Cause::WrongOwner => then_start(
                "give etcd's user access to that file and its parent directories; check SELinux or AppArmor",
            ),
            Cause::CertificateMismatch => {
                then_start("install a certificate and key that belong together")
            }
            Cause::DataTooNew => then_start("install the etcd version that it ran before"),
            Cause::V2Data => {
                then_start("install etcd 3.5 again, and delete the v2 keys before the upgrade")
            }
            Cause::DataDamaged if seen.has_quorum() != Some(true) => {
                let show = |path: &Path| quote(&path.to_string_lossy());
                let Some(local) = &member.local else { continue };
                let wal = local.wal_dir.as_deref().map(|dir| format!(" --wal-dir {}", show(dir)));
                let data = local.data_dir.as_deref().map_or("DIR".to_owned(), show);
                let repair = format!("lifeboat repair {data}{}", wal.unwrap_or_default());
                vec![member.stop(), Step::run("repair its data", repair).on(member), member.start()]
            }
            _ => seen.replace_member(member),
        };
        findings.push(Finding::about(member, *cause, predicate).cure(cure));
    }
}

/// Adds etcd's fatal message to the first fault of each member. Runs after all other rules.
pub(crate) fn add_evidence(seen: &Observations, findings: &mut [Finding]) {
    for member in &seen.members {
        let is_its_fault =
            |it: &&mut Finding| it.is_fault() && it.member.as_ref() == Some(&member.name);
        if let Some((failure, finding)) =
            member.log.failure.as_ref().zip(findings.iter_mut().find(is_its_fault))
        {
            finding.evidence.push(format!("the log of its last start has `{failure}`"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_start_of_the_own_pod_counts() {
        let root = tempfile::tempdir().unwrap();
        let manifest = root.path().join("etcd.yaml");
        let pod = "kind: Pod\nmetadata: {name: etcd, namespace: kube-system}\nspec: {containers: [{name: etcd}]}";
        fs::write(&manifest, pod).unwrap();
        let write = |pod: &str, number: u8, text: &str| {
            let directory = root.path().join(format!("kube-system_{pod}_uid/etcd"));
            fs::create_dir_all(&directory).unwrap();
            let line = format!("1970-01-01T00:00:1{number}.5Z stderr F {text}\n");
            fs::write(directory.join(format!("{number}.log")), line).unwrap();
        };
        let failure = |now| find_failure(&read_pod_log(&manifest, root.path()).unwrap(), now);
        write("etcd-n1", 0, r#"{"level":"fatal","msg":"failed","error":"bad","value":"hunter2"}"#);
        write("etcd-events-n1", 1, "panic: another pod");
        assert_eq!(failure(99).unwrap(), "failed: bad");
        write("etcd-n1", 1, "starting");
        assert_eq!((failure(12).as_deref(), failure(99)), (Some("failed: bad"), None));
        write("etcd-n1", 1, READY);
        assert_eq!(failure(12), None);
    }

    #[test]
    fn secrets_are_not_quoted() {
        for message in ["dial https://a:hunter2@b", r#"panic: put:<key:"k" value:"hunter2">"#] {
            assert!(!redact(message).contains("hunter2"));
        }
    }
}
