//! The command line on a BackupStore: `--repo k8s://NAMESPACE/NAME`.

use crate::e2e_operator::world::{World, plain};
use serde_json::{Value, json};
use std::{
    fs,
    io::{BufRead, BufReader},
    process::{Command, Stdio},
    sync::mpsc,
};
use testbed::{Etcd, Fault, FaultProxy, Identity, Run, Tool};

pub(crate) fn command(world: &World, line: &str) -> Command {
    let mut command = Tool::new(env!("CARGO_BIN_EXE_lifeboat")).command(line.split(' '));
    command.env("KUBECONFIG", world.kubeconfig());
    command
}

/// Creates a BackupStore with encryption, and returns the flag that selects it.
pub(crate) async fn create_encrypted_store(world: &World) -> String {
    let (identities, key) = codec::Identities::generate();
    world.secret("identity", [("key.txt", key.as_str())]).await;
    let encryption = json!({
        "recipients": identities.recipients().keys(),
        "identities": { "secretName": "identity", "key": "key.txt" },
    });
    world.store("s3", "user", json!({ "encryption": encryption })).await;
    format!("--repo k8s://{}/s3", world.namespace)
}

#[tokio::test]
async fn store_supplies_location_credentials_and_key_with_the_users_permissions() {
    let world = World::ready().await;
    let cluster = plain(Etcd::V3_7);
    cluster.put("/greeting", "hello");
    let repo = create_encrypted_store(&world).await;
    let run = |line: &str| Run::of(&mut command(&world, &format!("{line} {repo}")));
    run(&format!("backup --cluster prod --endpoints {}", cluster.endpoints())).ok();
    assert!(run("status").ok().stdout.contains("Protected: prod"));
    assert!(run("inspect get /greeting").ok().stdout.contains("hello"));
    run("verify").ok();

    let mut console = command(&world, &format!("console --listen 127.0.0.1:0 {repo}"));
    let mut console = testbed::end_with_test(&mut console).stdout(Stdio::piped()).spawn().unwrap();
    let url = BufReader::new(console.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    let (address, query) = url.split_once("/?").unwrap();
    let page = format!("{address}/clusters/repo/prod/objects?{query}");
    let look = async || {
        let page = Run::of(Command::new("curl").args(["-sL", "--cookie", "", &page])).stdout;
        if page.contains("greeting") { Ok(()) } else { Err(page) }
    };
    world.poll("the console shows the decrypted keys", look).await;
    console.kill().unwrap();
    console.wait().unwrap();

    // This user may read the store and its credentials, but not its key.
    for line in [
        "create role reader --verb=get --resource=backupstores,secrets --resource-name=s3",
        "create rolebinding reader --role=reader --user=reader",
    ] {
        world.kubectl(&Vec::from_iter(line.split(' ')));
    }
    let text = fs::read_to_string(world.kubeconfig()).unwrap();
    fs::write(world.kubeconfig(), text.replace("user: {token", "user: {as: reader, token"))
        .unwrap();
    let look = async || match run("list") {
        listed if listed.code == Some(0) => Ok(()),
        refused => Err(refused.stderr),
    };
    world.poll("the user can list backups", look).await;
    run("verify").code_is(1).stderr_has(&["private key", "\"identity\"", "ask for permission"]);
}

#[tokio::test]
async fn undo_finds_the_store_in_the_cluster_of_its_flags() {
    let world = World::ready_alone().await;
    let repo = create_encrypted_store(&world).await;
    let etcd = world.kube.etcd_endpoint().unwrap();
    for change in [
        "create configmap app --from-literal=mode=good",
        r#"patch configmap app --field-manager=mistake -p {"data":{"mode":"bad"}}"#,
    ] {
        world.kubectl(&Vec::from_iter(change.split(' ')));
        let line = format!("backup --cluster prod --endpoints {etcd} {repo}");
        Run::of(&mut command(&world, &line)).ok();
    }
    let run = |line: &str| {
        Run::of(command(&world, line).env("KUBECONFIG", world.folder().join("absent")))
    };
    let kubeconfig = world.kubeconfig();
    let flags = format!("{repo} --kubeconfig {}", kubeconfig.display());
    let listed = run(&format!("undo configmap/app -n default -w json {flags}")).ok();
    let change: Value = serde_json::from_str(listed.stdout.lines().next().unwrap()).unwrap();
    let printed = change["undo"].as_str().unwrap().strip_prefix("lifeboat ").unwrap();
    run(&format!("{printed} --yes")).ok();
    run(&format!("undo 1 {flags}")).stderr_has(&["/s3?kubeconfig="]);
    assert_eq!(world.kubectl(&["get", "configmap/app", "-o=jsonpath={.data.mode}"]), "good");
}

#[tokio::test]
async fn unusable_store_is_explained_and_gets_nothing_of_the_user() {
    let world = World::ready().await;
    let (sender, requests) = mpsc::channel();
    let proxy = FaultProxy::before(world.s3.endpoint(), move |_| {
        sender.send(()).unwrap();
        Fault::Pass
    });
    let list = |store: &str| {
        let mut command =
            command(&world, &format!("list --repo k8s://{}/{store}", world.namespace));
        command.env("AWS_ACCESS_KEY_ID", Identity::Admin.access_key());
        command.env("AWS_SECRET_ACCESS_KEY", Identity::Admin.secret());
        Run::of(command.env("AWS_ENDPOINT_URL", world.s3.endpoint()))
    };
    let at = |endpoint: &str| json!({ "endpoint": endpoint, "region": "us-east-1" });
    let endpoint = proxy.url();
    let directory = format!("file://{}", world.folder().display());
    let with_file = json!({ "endpoint": endpoint, "sse-key-file": world.kubeconfig() });
    for (name, spec, code, message) in [
        ("volume", json!({ "url": directory }), 4, "operator's pod"),
        ("inside", json!({ "options": at("http://minio.storage.svc:9000") }), 4, "port-forward"),
        ("file", json!({ "options": with_file }), 5, "sse-key-file"),
        (
            "ambient",
            json!({ "options": { "endpoint": endpoint }, "credentials": null }),
            5,
            "your own",
        ),
        ("path", json!({ "credentials": { "secretName": "../s3" } }), 5, "Secret's name"),
        ("lacking", json!({ "credentials": { "secretName": "absent" } }), 2, "\"absent\""),
    ] {
        world.store(name, "unusable", spec).await;
        list(name).code_is(code).stderr_has(&["BackupStore", name, message]);
    }
    assert_eq!(requests.try_iter().count(), 0);
    list("absent").code_is(2).stderr_has(&["does not exist", "kubectl get backupstores"]);
    list("").code_is(2).stderr_has(&["k8s://NAMESPACE/NAME"]);
    list("inside?region=x").code_is(2).stderr_has(&["\"region\"", "context=NAME"]);
    list("inside?context=absent").code_is(2).stderr_has(&["absent", "KUBECONFIG"]);

    // The user's own choice of an endpoint makes both kinds of store usable.
    let cluster = plain(Etcd::V3_7);
    let forwarded = format!("k8s://{}/inside?endpoint={}", world.namespace, world.s3.endpoint());
    let line =
        format!("backup --cluster prod --endpoints {} --repo {forwarded}", cluster.endpoints());
    Run::of(&mut command(&world, &line)).ok();
    let spec = json!({ "options": { "region": "us-east-1" }, "credentials": null });
    world.store("cloud", "unusable", spec).await;
    assert!(list("cloud").ok().stdout.contains("prod"));
}
