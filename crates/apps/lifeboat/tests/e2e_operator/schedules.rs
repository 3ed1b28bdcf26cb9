//! Backups that recur.

use crate::e2e_operator::world::{World, backup_of, is_ready, plain};
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use operator::api::{BackupPhase, BackupStore, EtcdBackup, EtcdBackupSchedule};
use operator::conditions;
use serde_json::{Value, json};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use testbed::{Etcd, Fault, FaultProxy};
use units::Revision;

pub(crate) fn schedule(backup: Value, more: Value) -> Value {
    let mut spec =
        json!({ "schedule": testbed::distant_schedule(), "template": { "spec": backup } });
    spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    spec
}

pub(crate) async fn run_now(world: &World, name: &str, value: &str) {
    let patch = json!({ "metadata": { "annotations": { "lifeboat.dev/run-now": value } } });
    let all = world.all::<EtcdBackupSchedule>();
    all.patch(name, &PatchParams::default(), &Patch::Merge(&patch)).await.unwrap();
}

/// Waits until a run that was asked for has made a backup of that revision, and been looked after.
async fn answered(world: &World, name: &str, value: &str, revision: i64) {
    let is_answered = |schedule: &EtcdBackupSchedule| {
        let status = schedule.status.clone().unwrap_or_default();
        let retained = conditions::get(&status.conditions, "Retained");
        status.last_run_now.as_deref() == Some(value)
            && status.active.is_none()
            && status.last_success_revision == Some(Revision(revision))
            && retained.is_none_or(|retained| retained.status == "True")
    };
    world.wait_for::<EtcdBackupSchedule>(name, "answered", is_answered).await;
}

#[tokio::test]
async fn a_run_that_is_asked_for_is_made_at_once_and_retention_keeps_what_it_says() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_7);
    let _operator = world.start_operator("a");
    world.store("s3", "sched", json!({})).await;

    world.wait_for::<BackupStore>("s3", "ready", is_ready).await;
    world.make::<EtcdBackup>("by-hand", backup_of(&cluster.endpoints(), "s3", json!({}))).await;
    let by_hand = world.wait_for_phase("by-hand", BackupPhase::Succeeded).await.status.unwrap();
    assert_eq!(conditions::get(&by_hand.conditions, "Stored").unwrap().status, "True");
    // The first backup triggers one more check. During a prune, it would report `Missing` first.
    let has_id =
        |store: &BackupStore| store.status.as_ref().is_some_and(|s| s.repository_id.is_some());
    world.wait_for("s3", "aware of its repository", has_id).await;
    let template = backup_of(&cluster.endpoints(), "s3", json!({ "deletionPolicy": "Delete" }));
    let more = json!({ "retention": { "keepLast": 2 }, "suspend": true });
    world.make::<EtcdBackupSchedule>("yearly", schedule(template, more)).await;

    let mut revisions = Vec::new();
    for run in ["1", "2", "3"] {
        cluster.put("run", run);
        revisions.push(Revision(cluster.revision()));
        run_now(&world, "yearly", run).await;
        answered(&world, "yearly", run, cluster.revision()).await;
    }
    let manifests = world.manifests("sched");
    assert_eq!(manifests.len(), 3, "two of the schedule, and the manual one");
    assert!(manifests[0].contains(&by_hand.backup.unwrap()));
    let retained = world.wait_for_schedule("yearly", "Retained", "Pruned").await;
    assert!(retained.contains("no schedule prunes 1 of them"), "{retained}");
    world.remove::<EtcdBackup>("by-hand").await;
    let shows_the_rest = |all: &[EtcdBackup]| {
        let revision = |backup: &EtcdBackup| backup.status.as_ref()?.revision;
        let mut shown: Vec<_> = all.iter().filter_map(revision).collect();
        shown.sort_unstable();
        (shown == revisions[1..]).then_some(())
    };
    world.wait_for_listed("that an object whose backup is gone goes too", shows_the_rest).await;
    world.wait_for_event("yearly", "Pruned").await;
}

#[tokio::test]
async fn frequent_schedule_keeps_the_backups_of_another_even_after_that_is_deleted() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_6);
    let _operator = world.start_operator("a");
    world.store("s3", "owners", json!({})).await;
    let template = backup_of(&cluster.endpoints(), "s3", json!({}));
    for (name, keep) in [("daily", 2), ("hourly", 1)] {
        let more = json!({ "retention": { "keepLast": keep }, "suspend": true });
        world.make::<EtcdBackupSchedule>(name, schedule(template.clone(), more)).await;
    }
    let run = async |name: &str, value: &str| {
        cluster.put("run", value);
        run_now(&world, name, value).await;
        answered(&world, name, value, cluster.revision()).await;
    };
    let list_owners = || {
        let read = |path: &String| serde_json::from_slice::<Value>(&world.s3.get(path)).unwrap();
        Vec::from_iter(world.manifests("owners").iter().map(|path| read(path)["owner"].clone()))
    };
    let expected = ["daily", "daily", "hourly"].map(|name| format!("EtcdBackupSchedule {name}"));

    for (name, value) in [("daily", "1"), ("daily", "2"), ("daily", "3"), ("hourly", "4")] {
        run(name, value).await;
    }
    run("hourly", "5").await;
    assert_eq!(list_owners(), expected);
    world.remove::<EtcdBackupSchedule>("daily").await;
    run("hourly", "6").await;
    assert_eq!(list_owners(), expected);
}

#[tokio::test]
async fn interrupted_retention_leaves_no_object_of_a_pruned_backup() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_7);
    // Pruning deletes the manifest first, and stalls at the snapshot.
    let stalls = Arc::new(AtomicBool::new(true));
    let proxy = FaultProxy::before(world.s3.endpoint(), {
        let stalls = stalls.clone();
        move |request| match request.is("DELETE", "/db.zst") && stalls.load(Ordering::Acquire) {
            true => Fault::Stall,
            false => Fault::Pass,
        }
    });
    let options = json!({ "endpoint": proxy.url(), "region": "us-east-1" });
    world.store("s3", "cut", json!({ "options": options })).await;
    let first = world.start_operator("first");
    let mut template = backup_of(&cluster.endpoints(), "s3", json!({}));
    template["cluster"]["name"] = json!("former");
    let more = json!({ "retention": { "keepLast": 1 }, "suspend": true });
    world.make::<EtcdBackupSchedule>("yearly", schedule(template, more)).await;
    let run = |value: &str| {
        cluster.put("run", value);
        cluster.revision()
    };

    // A backup under another cluster name is not subject to the later retention.
    let former = run("1");
    run_now(&world, "yearly", "1").await;
    answered(&world, "yearly", "1", former).await;
    let patch = json!({ "spec": { "template": { "spec": { "cluster": { "name": "prod" } } } } });
    let schedules = world.all::<EtcdBackupSchedule>();
    schedules.patch("yearly", &PatchParams::default(), &Patch::Merge(&patch)).await.unwrap();
    let pruned = run("2");
    run_now(&world, "yearly", "2").await;
    answered(&world, "yearly", "2", pruned).await;
    let latest = run("3");
    run_now(&world, "yearly", "3").await;
    world.wait_until_stalled(&proxy).await;
    first.kill();
    stalls.store(false, Ordering::Release);
    assert_eq!(world.manifests("cut/prod").len(), 1);

    let _second = world.start_operator("second");
    answered(&world, "yearly", "3", latest).await;
    // Nothing repeats retention once the status is written, so the object must be gone by now.
    let objects = world.all::<EtcdBackup>().list(&ListParams::default()).await.unwrap().items;
    let mut shown: Vec<_> = objects.into_iter().filter_map(|o| o.status?.revision).collect();
    shown.sort_unstable();
    assert_eq!(shown, [Revision(former), Revision(latest)]);
    world.wait_for_event("yearly", "BackupsMissing").await;
}

#[tokio::test]
async fn retention_keeps_the_objects_if_the_store_is_emptied() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_7);
    world.store("s3", "emptied", json!({})).await;
    let _operator = world.start_operator("only");
    let template = backup_of(&cluster.endpoints(), "s3", json!({}));
    let more = json!({ "retention": { "keepLast": 5 }, "suspend": true });
    world.make::<EtcdBackupSchedule>("yearly", schedule(template, more)).await;
    for value in ["1", "2", "3"] {
        if value == "3" {
            world.manifests("emptied/prod").iter().for_each(|key| world.s3.delete(key));
        }
        cluster.put("run", value);
        run_now(&world, "yearly", value).await;
        answered(&world, "yearly", value, cluster.revision()).await;
    }
    assert_eq!(world.manifests("emptied/prod").len(), 1);
    let objects = world.all::<EtcdBackup>().list(&ListParams::default()).await.unwrap().items;
    assert_eq!(objects.iter().filter(|it| it.metadata.deletion_timestamp.is_none()).count(), 3);
}

#[tokio::test]
async fn objects_that_history_removes_leave_their_backups_to_retention() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_6);
    let _operator = world.start_operator("a");
    world.store("s3", "hist", json!({})).await;
    let template = backup_of(&cluster.endpoints(), "s3", json!({ "deletionPolicy": "Delete" }));
    let more = json!({ "successfulHistoryLimit": 1 });
    world.make::<EtcdBackupSchedule>("kept", schedule(template, more)).await;
    let all = world.all::<EtcdBackup>();
    world.wait_for_event("kept", "Created").await;
    let mut first = None;
    for run in ["1", "2"] {
        cluster.put("run", run);
        run_now(&world, "kept", run).await;
        answered(&world, "kept", run, cluster.revision()).await;
        let made = all.list(&ListParams::default()).await.unwrap().items;
        let mut names = made.into_iter().filter_map(|backup| backup.metadata.name);
        first = first.or_else(|| names.find(|name| name.starts_with("kept-now-")));
    }
    let is_one = |all: &[EtcdBackup]| (all.len() == 1).then_some(());
    world.wait_for_listed("that history keeps one", is_one).await;
    assert_eq!(world.manifests("hist").len(), 3, "the first backup, and two runs");

    // The name that the first run had is somebody else's now.
    let dead = backup_of("http://127.0.0.1:1", "s3", json!({ "attempts": 1 }));
    world.make::<EtcdBackup>(&first.unwrap(), dead).await;
    cluster.put("run", "1 again");
    run_now(&world, "kept", "1").await;
    answered(&world, "kept", "1", cluster.revision()).await;
    world.wait_for_event("kept", "NameTaken").await;

    // Until the next is due, whoever looks sees that the last one failed.
    let dead = json!({ "attempts": 1, "cluster": { "endpoints": ["http://127.0.0.1:1"] } });
    let patch = json!({ "spec": { "template": { "spec": dead } } });
    let schedules = world.all::<EtcdBackupSchedule>();
    schedules.patch("kept", &PatchParams::default(), &Patch::Merge(&patch)).await.unwrap();
    run_now(&world, "kept", "4").await;
    let has_failed = |schedule: &EtcdBackupSchedule| {
        let status = schedule.status.clone().unwrap_or_default();
        conditions::get(&status.conditions, "Ready").is_some_and(|ready| {
            ready.reason == "BackupFailed" && ready.message.contains("127.0.0.1:1")
        })
    };
    world.wait_for::<EtcdBackupSchedule>("kept", "told to have failed", has_failed).await;
}

#[tokio::test]
async fn what_is_no_schedule_says_so_and_is_followed_when_it_is_mended() {
    let world = World::ready().await;
    let _operator = world.start_operator("a");
    let template = backup_of("http://127.0.0.1:1", "s3", json!({}));
    for refused in
        [json!({ "schedule": "@reboot" }), json!({ "retention": { "keepWithin": "2fortnights" } })]
    {
        let spec = serde_json::from_value(schedule(template.clone(), refused)).unwrap();
        let refused = EtcdBackupSchedule::new("refused", spec);
        let all = world.all::<EtcdBackupSchedule>();
        let answer = all.create(&PostParams::default(), &refused).await;
        assert!(answer.unwrap_err().to_string().contains("should match"));
    }
    let wrong = json!({ "schedule": "99 0 1 1 *" });
    world.make::<EtcdBackupSchedule>("wrong", schedule(template, wrong)).await;
    let ready = |schedule: &EtcdBackupSchedule| {
        let status = schedule.status.clone().unwrap_or_default();
        conditions::get(&status.conditions, "Ready").cloned()
    };
    let is_refused = |schedule: &EtcdBackupSchedule| {
        ready(schedule).is_some_and(|ready| {
            ready.reason == "Invalid" && ready.message.contains("spec.schedule")
        })
    };
    world.wait_for::<EtcdBackupSchedule>("wrong", "refused", is_refused).await;
    let patch = json!({ "spec": { "schedule": testbed::distant_schedule() } });
    let all = world.all::<EtcdBackupSchedule>();
    all.patch("wrong", &PatchParams::default(), &Patch::Merge(&patch)).await.unwrap();
    // The schedule is one; that its store is missing is told too.
    let is_followed = |schedule: &EtcdBackupSchedule| {
        ready(schedule).is_some_and(|ready| ready.reason == "StoreMissing")
            && schedule.status.as_ref().is_some_and(|status| status.next_schedule_time.is_some())
    };
    world.wait_for::<EtcdBackupSchedule>("wrong", "followed", is_followed).await;
}
