//! Repositories that are gone, and such that are full.

use crate::e2e_operator::{
    jobs::{job, obey},
    world::{World, backup_of, is_ready, plain},
};
use kube::{
    ResourceExt,
    api::{Patch, PatchParams},
};
use operator::{
    api::{BackupPhase, BackupStore, EtcdBackup, EtcdBackupSchedule},
    conditions,
};
use serde_json::json;
use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use testbed::{Etcd, Fault, FaultProxy};

fn repository_of(store: &BackupStore) -> Option<String> {
    store.status.as_ref()?.repository_id.clone()
}

#[tokio::test]
async fn a_repository_that_is_gone_is_made_anew_only_when_that_is_said() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_7);
    cluster.put("a", "b");
    let _operator = world.start_operator("a");
    let disk = world.folder().join("disk");
    let url = format!("file://{}", disk.display());
    world.make::<BackupStore>("disk", json!({ "url": url })).await;
    let once = json!({ "attempts": 1 });
    let backup = backup_of(&cluster.endpoints(), "disk", once.clone());
    world.make::<EtcdBackup>("before", backup.clone()).await;
    world.wait_for_phase("before", BackupPhase::Succeeded).await;
    let is_known = |store: &BackupStore| repository_of(store).is_some();
    let before = world.wait_for::<BackupStore>("disk", "known", is_known).await;

    // As a folder looks whose disk is not mounted.
    fs::rename(&disk, world.folder().join("unmounted")).unwrap();
    fs::create_dir(&disk).unwrap();
    world.make::<EtcdBackup>("into-nothing", backup.clone()).await;
    let refused = world.wait_for_phase("into-nothing", BackupPhase::Failed).await.status.unwrap();
    let why = conditions::get(&refused.conditions, "Succeeded").unwrap();
    assert_eq!(why.reason, "RepositoryGone", "{why:?}");
    let near = json!({ "attempts": 1, "runAs": "Job", "job": { "image": "lifeboat:1" } });
    world.make::<EtcdBackup>("near", backup_of(&cluster.endpoints(), "disk", near)).await;
    obey(&job(&world, 1).await).code_is(1).stderr_has(&["there is no repository at", "annotate"]);
    assert_eq!(fs::read_dir(&disk).unwrap().count(), 0, "nothing is made there");

    let ready = |store: &BackupStore| {
        let status = store.status.clone().unwrap_or_default();
        conditions::get(&status.conditions, "Ready").cloned()
    };
    let is_gone = |store: &BackupStore| ready(store).is_some_and(|told| told.reason == why.reason);
    let gone =
        world.wait_for::<BackupStore>("disk", "told to be without repository", is_gone).await;
    let told = ready(&gone).unwrap().message;
    let (_, command) = told.split_once("kubectl ").unwrap();
    let (command, _) = command.split_once(';').unwrap();
    world.kubectl(&command.split(' ').collect::<Vec<_>>());
    let is_another =
        |store: &BackupStore| is_ready(store) && repository_of(store) != repository_of(&before);
    world.wait_for::<BackupStore>("disk", "ready with another repository", is_another).await;
    world.make::<EtcdBackup>("anew", backup).await;
    world.wait_for_phase("anew", BackupPhase::Succeeded).await;
}

#[tokio::test]
async fn a_full_store_loses_what_retention_does_not_keep_and_the_backup_is_made() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_6);
    cluster.put("a", "b");
    let full = Arc::new(AtomicBool::new(false));
    let is_full = full.clone();
    let proxy = FaultProxy::before(world.s3.endpoint(), move |request| {
        if request.is("DELETE", "/manifest.json") {
            is_full.store(false, Ordering::Release);
        }
        let writes = request.is("PUT", "/db.zst") || request.is("POST", "/db.zst");
        match writes && is_full.load(Ordering::Acquire) {
            true => Fault::Answer(507),
            false => Fault::Pass,
        }
    });
    let _operator = world.start_operator("a");
    let options = json!({ "endpoint": proxy.url(), "region": "us-east-1" });
    world.store("s3", "full", json!({ "options": options })).await;
    let backup = backup_of(&cluster.endpoints(), "s3", json!({ "attempts": 1 }));
    for name in ["oldest", "newer"] {
        // An earlier schedule of that name has created them.
        let owner = json!({
            "apiVersion": "lifeboat.dev/v1alpha1", "kind": "EtcdBackupSchedule",
            "name": "yearly", "uid": "earlier",
        });
        world.apply(&json!({
            "apiVersion": "lifeboat.dev/v1alpha1", "kind": "EtcdBackup", "spec": backup,
            "metadata": { "name": name, "ownerReferences": [owner] },
        }));
        world.wait_for_phase(name, BackupPhase::Succeeded).await;
    }
    full.store(true, Ordering::Release);

    let schedule = json!({
        "schedule": testbed::distant_schedule(), "retention": { "keepLast": 1 }, "template": { "spec": backup },
    });
    world.make::<EtcdBackupSchedule>("yearly", schedule).await;
    let patch = json!({ "metadata": { "annotations": { "lifeboat.dev/run-now": "1" } } });
    let schedules = world.all::<EtcdBackupSchedule>();
    schedules.patch("yearly", &PatchParams::default(), &Patch::Merge(&patch)).await.unwrap();
    let made = |all: &[EtcdBackup]| {
        let made = all.iter().find(|backup| backup.name_any().starts_with("yearly-now-"))?;
        (made.status.as_ref()?.phase == Some(BackupPhase::Succeeded)).then(|| made.name_any())
    };
    let made = world.wait_for_listed("the schedule's backup is made", made).await;
    world.wait_for_event(&made, "MadeRoom").await;
    assert!(!world.s3.list("full/_audit/").is_empty(), "the prune has no audit record");
    let is_told = |backup: &EtcdBackup| {
        let status = backup.status.clone().unwrap_or_default();
        conditions::get(&status.conditions, "Stored").is_some_and(|told| told.status == "False")
    };
    world.wait_for::<EtcdBackup>("oldest", "told to be gone", is_told).await;
}
