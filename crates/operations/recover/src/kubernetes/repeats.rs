//! Finds the workloads that Kubernetes starts after a restore, even if they have run since.

use etcd_schema::{KeyValue, bucket, records};
use jiff::{SignedDuration, Timestamp};
use kube_encryption::is_encrypted;
use serde_json::Value;
use settings::Schedule;
use std::collections::BTreeMap;

/// The directory of each kind in etcd, and how the plan introduces it.
const KINDS: [(&str, &str, &str); 3] = [
    ("cronjobs", "CronJob", "CronJobs that are due"),
    ("jobs", "Job", "unfinished Jobs"),
    ("pods", "Pod", "unfinished run-once Pods"),
];
const NAMES_SHOWN: usize = 50;

/// Whether Kubernetes would start the restored object at `now`.
pub(super) fn will_repeat(kind: &str, object: &Value, now: Timestamp) -> bool {
    let (metadata, spec, status) = (&object["metadata"], &object["spec"], &object["status"]);
    let any =
        |list: &Value, test: fn(&Value) -> bool| list.as_array().into_iter().flatten().any(test);
    if spec["suspend"] == true || metadata["deletionTimestamp"].is_string() {
        return false;
    }
    match kind {
        "CronJob" => is_due(object, now).unwrap_or(true),
        "Job" => !any(&status["conditions"], |it| {
            matches!(it["type"].as_str(), Some("Complete" | "Failed")) && it["status"] == "True"
        }),
        _ => {
            matches!(spec["restartPolicy"].as_str(), Some("Never" | "OnFailure"))
                && !matches!(status["phase"].as_str(), Some("Succeeded" | "Failed"))
                && !any(&metadata["ownerReferences"], |owner| owner["kind"] == "Job")
        }
    }
}

/// Whether a CronJob has missed a run, and may still start it.
fn is_due(job: &Value, now: Timestamp) -> Option<bool> {
    let spec = &job["spec"];
    let zone = spec["timeZone"].as_str().unwrap_or("UTC");
    let schedule = Schedule::new(spec["schedule"].as_str()?, zone).ok()?;
    let last = job["status"]["lastScheduleTime"].as_str();
    let mut since: Timestamp =
        last.or(job["metadata"]["creationTimestamp"].as_str())?.parse().ok()?;
    if let Some(seconds) = spec["startingDeadlineSeconds"].as_i64() {
        since = since.max(now.checked_sub(SignedDuration::from_secs(seconds)).ok()?);
    }
    Some(schedule.after(since)? <= now)
}

/// The workloads that will repeat.
#[derive(Default)]
pub(crate) struct Repeats {
    /// The lines of a plan that name them.
    pub(crate) lines: Vec<String>,
    /// Whether there may be a CronJob or a Job among them. Pods cannot be suspended.
    pub(crate) has_jobs: bool,
}

/// Finds the workloads in a database that will repeat.
pub(crate) fn find_repeats(db: &bolt::Db<'_>, now: Timestamp) -> Repeats {
    let (keys, mut latest) = (db.bucket(bucket::KEY).ok().flatten(), BTreeMap::new());
    for record in keys.iter().flat_map(records).flatten() {
        let Ok(KeyValue { key, value, .. }) = KeyValue::parse(record.value) else { continue };
        let directory = key.rsplit(|byte| *byte == b'/').nth(2);
        if let Some(kind) = KINDS.iter().position(|(it, ..)| Some(it.as_bytes()) == directory) {
            // A deletion has no value.
            latest.insert((kind, key), value);
        }
    }
    let (mut lines, mut encrypted) = (Vec::new(), 0);
    let mut has_jobs = false;
    for (number, (_, kind, title)) in KINDS.into_iter().enumerate() {
        let mut names = Vec::new();
        for (_, value) in latest.iter().filter(|((it, _), _)| *it == number) {
            encrypted += usize::from(is_encrypted(value));
            let Ok(Some(object)) = kube_objects::decode(value) else { continue };
            let is_built_in = object["apiVersion"].as_str().is_some_and(|it| !it.contains('.'));
            if is_built_in && object["kind"] == kind && will_repeat(kind, &object, now) {
                let name =
                    |field| object["metadata"][field].as_str().unwrap_or_default().escape_debug();
                names.push(format!("{}/{}", name("namespace"), name("name")));
            }
        }
        has_jobs |= kind != "Pod" && (!names.is_empty() || encrypted > 0);
        if names.len() > NAMES_SHOWN {
            let more = names.split_off(NAMES_SHOWN).len();
            names.push(format!("and {more} more"));
        }
        lines.extend((!names.is_empty()).then(|| format!("{title}: {}", names.join(", "))));
    }
    lines.extend((encrypted > 0).then(|| {
        format!("perhaps some of {encrypted} CronJobs, Jobs and Pods that are encrypted at rest")
    }));
    Repeats { lines, has_jobs }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_due_and_unfinished_workloads_repeat() {
        let now = "2026-03-01T10:30:00Z".parse().unwrap();
        let ran = |at: &str| json!({"lastScheduleTime": format!("2026-03-01T{at}:00Z")});
        let (hourly, none) = ("0 * * * *", Value::Null);
        let ended = |status| json!({"conditions": [{"type": "Complete", "status": status}]});
        for (kind, spec, status, expected) in [
            ("CronJob", json!({"schedule": hourly}), ran("09:00"), true),
            ("CronJob", json!({"schedule": hourly}), ran("10:00"), false),
            ("CronJob", json!({"schedule": hourly}), none.clone(), true),
            ("CronJob", json!({"schedule": hourly, "suspend": true}), ran("09:00"), false),
            (
                "CronJob",
                json!({"schedule": hourly, "startingDeadlineSeconds": 60}),
                ran("09:00"),
                false,
            ),
            ("CronJob", json!({"schedule": "0 11 * * *"}), ran("09:00"), false),
            (
                "CronJob",
                json!({"schedule": "0 11 * * *", "timeZone": "Europe/Berlin"}),
                ran("09:00"),
                true,
            ),
            ("CronJob", json!({"schedule": "unknown"}), ran("10:00"), true),
            ("Job", none.clone(), ended("False"), true),
            ("Job", none.clone(), ended("True"), false),
            ("Pod", json!({"restartPolicy": "Never"}), json!({"phase": "Running"}), true),
            ("Pod", json!({"restartPolicy": "Never"}), json!({"phase": "Succeeded"}), false),
            ("Pod", json!({"restartPolicy": "Always"}), json!({"phase": "Running"}), false),
        ] {
            let metadata = json!({"creationTimestamp": "2026-03-01T00:00:00Z"});
            let object = json!({"metadata": metadata, "spec": spec, "status": status});
            assert_eq!(will_repeat(kind, &object, now), expected, "{kind} {object}");
        }
    }
}
