//! A BackupStore with `identities` authenticates its backups, and remembers that it does.

use crate::e2e_operator::{
    command_line::{command, create_encrypted_store},
    jobs::job,
    pods::run,
    world::{World, backup_of, plain},
};
use operator::api::{BackupPhase, BackupStore, EtcdBackup};
use serde_json::json;
use testbed::{Etcd, Identity, Run};

#[tokio::test]
async fn a_job_tags_without_the_private_key_and_an_emptied_store_still_requires_tags() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_7);
    cluster.put("/owner", "genuine");
    let _operator = world.start_operator_with("a", &["--image", "lifeboat:1"]);
    let repo = create_encrypted_store(&world).await;
    let user = |line: &str| Run::of(&mut command(&world, &format!("{line} {repo}")));

    let spec = backup_of(&cluster.endpoints(), "s3", json!({ "runAs": "Job" }));
    world.make::<EtcdBackup>("in-job", spec).await;
    let created = job(&world, 1).await;
    let pod = created.spec.clone().unwrap().template.spec.unwrap();
    let volumes = pod.volumes.unwrap().into_iter();
    let mut secrets: Vec<_> = volumes.filter_map(|volume| volume.secret?.secret_name).collect();
    secrets.retain(|name| name != "s3");
    assert!(matches!(&secrets[..], [name] if name.starts_with("lifeboat-writer-key-")));
    run(&world, &created, "/volume", world.folder()).await.ok();
    world.wait_for_phase("in-job", BackupPhase::Succeeded).await;
    assert!(user("verify").ok().stdout.contains(", authenticated"));
    assert!(!world.told().await.contains("LIFEBOAT-WRITER-KEY"));

    let remembers = |store: &BackupStore| {
        store.status.as_ref().is_some_and(|status| status.authenticated_clusters == ["prod"])
    };
    let store = world.wait_for("s3", "requiring tags", remembers).await;
    for object in world.s3.list("user/prod/") {
        world.s3.delete(&object);
    }
    cluster.put("/owner", "stranger");
    let forge = format!(
        "backup --cluster prod --endpoints {} --repo {} --recipient {}",
        cluster.endpoints(),
        world.s3.url("user"),
        store.spec.encryption.unwrap().recipients[0],
    );
    Run::of(command(&world, &forge).envs(Identity::Admin.env())).ok();
    user("inspect get /owner").code_is(5).stderr_has(&["not authenticated"]);

    user("confirm --unauthenticated --yes").ok();
    assert_eq!(user("inspect get /owner").ok().stdout.trim(), "stranger");
}
