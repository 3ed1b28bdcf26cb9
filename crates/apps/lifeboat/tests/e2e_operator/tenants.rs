//! Nothing of the operator's environment reaches a tenant's server.
//!
//! Every ambient source holds a marker. One mock is the tenant's server, every metadata service and
//! the proxy for all other addresses. A metadata service has its marker in its URL.

use crate::e2e_operator::{
    compat, pods,
    world::{Operator, World, backup_of, plain},
};
use operator::{
    api::{BackupStore, EtcdBackup, coreos::CoreosBackup},
    conditions,
};
use serde_json::{Value, json};
use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    os::unix::net::UnixListener,
    process::Command,
    sync::{Arc, Mutex},
};
use tempfile::TempDir;
use testbed::{Etcd, Run, Tool};

const SCHEMES: [&str; 4] = ["s3", "gcs", "azblob", "oss"];

/// Set for every process, so that none contacts a real service.
const SERVICES: &str = "ALL_PROXY=http://{mock} NO_PROXY=127.0.0.1 HOME={dir}
    AWS_EC2_METADATA_SERVICE_ENDPOINT=http://{mock}/planted-ec2
    AWS_CONTAINER_CREDENTIALS_FULL_URI=http://{mock}/planted-ecs
    GCE_METADATA_HOST={mock}/planted-gce
    AZURE_IMDS_ENDPOINT=http://{mock}/planted-imds AZURE_AUTHORITY_HOST=http://{mock}
    ALIBABA_CLOUD_ECS_METADATA_SERVICE_ENDPOINT=http://{mock}/planted-ram
    ALIBABA_CLOUD_STS_ENDPOINT=http://{mock}";

/// The backend, the marker and the variables of each ambient source.
const SOURCES: [(&str, &str, &str); 14] = [
    ("s3", "planted-ec2", ""),
    ("s3", "planted-ecs", ""),
    ("s3", "planted-id", "AWS_ACCESS_KEY_ID=planted-id AWS_SECRET_ACCESS_KEY=k"),
    ("s3", "planted-profile", "AWS_SHARED_CREDENTIALS_FILE={dir}/credentials"),
    ("s3", "planted-process", "AWS_CONFIG_FILE={dir}/config"),
    ("gcs", "planted-gce", ""),
    ("gcs", "planted-file", "GOOGLE_APPLICATION_CREDENTIALS={dir}/google"),
    ("azblob", "planted-imds", ""),
    ("azblob", "planted-sas", "AZURE_STORAGE_SAS_TOKEN=sig=planted-sas"),
    ("azblob", "planted-bearer", "AZURE_STORAGE_BEARER_TOKEN=planted-bearer"),
    (
        "azblob",
        "planted-file",
        "AZURE_FEDERATED_TOKEN_FILE={dir}/token AZURE_TENANT_ID=t AZURE_CLIENT_ID=c",
    ),
    ("oss", "planted-ram", ""),
    ("oss", "planted-id", "OSS_ACCESS_KEY_ID=planted-id OSS_ACCESS_KEY_SECRET=k"),
    (
        "oss",
        "planted-file",
        "ALIBABA_CLOUD_OIDC_TOKEN_FILE={dir}/token ALIBABA_CLOUD_ROLE_ARN=r
        ALIBABA_CLOUD_OIDC_PROVIDER_ARN=p",
    ),
];

/// The files of an operator, and the mock.
struct Environment {
    dir: TempDir,
    mock: String,
    requests: Arc<Mutex<String>>,
}

fn read_request(stream: &TcpStream) -> String {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = Vec::new();
    let _ = reader.take(length.unwrap_or(0)).read_to_end(&mut body);
    format!("{head:?} {}\n", String::from_utf8_lossy(&body))
}

impl Environment {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = listener.local_addr().unwrap().to_string();
        let this = Self { dir: TempDir::new().unwrap(), mock, requests: Arc::default() };
        let requests = Arc::clone(&this.requests);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let request = read_request(&stream);
                requests.lock().unwrap().push_str(&request);
                let _ = stream.write_all(b"HTTP/1.1 403 Forbidden\r\nConnection: close\r\n\r\n");
            }
        });
        let keys =
            json!({ "Version": 1, "AccessKeyId": "planted-process", "SecretAccessKey": "k" });
        for (name, content) in [
            ("token", "planted-file"),
            (
                "credentials",
                "[default]\naws_access_key_id=planted-profile\naws_secret_access_key=k",
            ),
            ("config", "[default]\ncredential_process = /bin/sh {dir}/program"),
            ("program", &format!(": >{{dir}}/ran; echo '{keys}'")),
            ("google", &external_account("a", json!({ "file": "{dir}/token" }))),
        ] {
            fs::write(this.dir.path().join(name), this.expand(content)).unwrap();
        }
        this
    }

    fn expand(&self, text: &str) -> String {
        text.replace("{mock}", &self.mock).replace("{dir}", self.dir.path().to_str().unwrap())
    }

    fn command(&self, args: Vec<String>, variables: &str) -> Command {
        let mut command = Tool::new(env!("CARGO_BIN_EXE_lifeboat")).command(args);
        command.env_clear().env("LIFEBOAT_CONFIG", "");
        for variable in SERVICES.split_whitespace().chain(variables.split_whitespace()) {
            let (name, value) = variable.split_once('=').unwrap();
            command.env(name, self.expand(value));
        }
        command
    }

    fn start_operator(&self, world: &World, flags: &[&str], variables: &str) -> Operator {
        let common = [
            "--no-leader-election",
            "--coreos-compat",
            "--image=i",
            "--namespace",
            &world.namespace,
        ];
        let variables = format!("{} {variables}", all_sources());
        world.spawn("a", self.command(world.args(&[&common, flags].concat()), &variables))
    }

    fn store(&self, scheme: &str, secret: Option<&str>) -> Value {
        let mut options = json!({ "endpoint": self.expand("http://{mock}"), "retries": "0" });
        if scheme == "oss" {
            options["path-style"] = json!("true");
        }
        let credentials = secret.map(|name| json!({ "secretName": name }));
        json!({ "url": format!("{scheme}://bucket"), "options": options, "credentials": credentials })
    }

    fn take_requests(&self) -> String {
        std::mem::take(&mut *self.requests.lock().unwrap())
    }

    /// Returns the requests since the last call.
    #[track_caller]
    fn assert_no_marker(&self) -> String {
        let requests = self.take_requests();
        assert!(!requests.contains("planted"), "{requests}");
        assert!(!self.dir.path().join("ran").exists(), "a program was run");
        requests
    }
}

fn all_sources() -> String {
    let sources = SOURCES.map(|(_, _, variables)| variables).join(" ");
    format!("{sources} GOOGLE_EXTERNAL_ACCOUNT_ALLOW_EXECUTABLES=1")
}

fn external_account(audience: &str, mut source: Value) -> String {
    source["format"] = json!({ "type": "text" });
    let account = json!({
        "type": "external_account", "audience": audience, "subject_token_type": "t",
        "token_url": "http://{mock}/token", "credential_source": source,
    });
    account.to_string()
}

/// Waits for the check of a store, which always fails, and returns the reason.
async fn failure_of(world: &World, name: &str) -> String {
    let reason = |store: &BackupStore| {
        let ready = conditions::get(&store.status.as_ref()?.conditions, "Ready")?;
        (ready.status == "False").then(|| ready.reason.clone())
    };
    reason(&world.wait_for(name, "checked", |store| reason(store).is_some()).await).unwrap()
}

async fn coreos_failure(world: &World, name: &str, spec: Value) -> String {
    world.make::<CoreosBackup>(name, spec).await;
    compat::until(world, name, "failed", |status| !status.reason.is_empty()).await.reason
}

/// Tries every kind of Secret with every backend.
async fn assert_secrets_are_isolated(world: &World, environment: &Environment) {
    let google = |source| external_account("a", source);
    let user = json!({
        "type": "authorized_user", "client_id": "i", "client_secret": "s", "refresh_token": "t",
    });
    let program = json!({ "executable": { "command": "/bin/sh {dir}/program" } });
    let variable = external_account("${AWS_ACCESS_KEY_ID}", json!({ "file": "{dir}/config" }));
    let mut stores = Vec::new();
    for (name, key, value) in [
        ("keys", "secret-access-key", "a2V5"),
        ("blank", "secret-access-key", "\n"),
        ("token", "session-token", "sig=tenant"),
        ("process", "credentials", "[default]\ncredential_process = /bin/sh {dir}/program"),
        ("role", "config", "[default]\nrole_arn = r\nweb_identity_token_file = {dir}/token"),
        ("user", "credentials.json", &user.to_string()),
        ("file", "credentials.json", &google(json!({ "file": "{dir}/token" }))),
        ("url", "key.json", &google(json!({ "url": "http://{mock}/planted-gce" }))),
        ("program", "credential-file", &google(program)),
        ("variable", "service-account.json", &variable),
    ] {
        world.secret(name, [("access-key-id", "tenant"), (key, &environment.expand(value))]).await;
        for scheme in SCHEMES {
            let store = format!("{scheme}-{name}");
            world.make::<BackupStore>(&store, environment.store(scheme, Some(name))).await;
            stores.push(store);
        }
    }
    for store in stores {
        failure_of(world, &store).await;
    }
    let requests = environment.assert_no_marker();
    for own in
        ["Credential=tenant/", "SharedKey tenant:", "sig=tenant", "OSS tenant:", "CONNECT oauth2."]
    {
        assert!(requests.contains(own), "{own}: {requests}");
    }
    assert_eq!(failure_of(world, "gcs-file").await, "NotAllowed");

    for (name, path, expected) in [
        ("file", "bucket/file", "must have one of the types"),
        ("user", "bucket?credential-file={dir}/google/file", "spec.gcs.path is"),
    ] {
        let gcs = json!({ "path": environment.expand(path), "gcpSecret": name });
        let spec = json!({ "etcdEndpoints": [environment.mock], "storageType": "GCS", "gcs": gcs });
        let reason = coreos_failure(world, name, spec).await;
        assert!(reason.contains(expected), "{reason}");
    }
    environment.assert_no_marker();
    assert!(!world.told().await.contains("planted"));
}

/// The control for the other tests.
#[test]
fn the_marker_of_each_source_is_detected_when_the_source_is_used() {
    let environment = Environment::new();
    for (scheme, marker, variables) in SOURCES {
        let style = if scheme == "oss" { "&path-style=true" } else { "" };
        let repo = format!("--repo={scheme}://b?endpoint=http://{}{style}", environment.mock);
        Run::of(&mut environment.command(vec!["list".to_owned(), repo], variables));
        let requests = environment.take_requests();
        assert!(requests.contains(marker), "{scheme} {marker}: {requests}");
    }
    assert!(environment.dir.path().join("ran").exists());
}

#[tokio::test]
async fn without_ambient_credentials_a_tenant_gets_nothing_of_the_operator() {
    let (world, environment) = (compat::world().await, Environment::new());
    let defaults = "AWS_REGION=planted-region AWS_ENDPOINT_URL=http://{mock}/planted-endpoint
        STORAGE_EMULATOR_HOST={mock}/planted-emulator AZURE_STORAGE_ACCOUNT=plantedaccount";
    let _operator = environment.start_operator(&world, &["--no-ambient-credentials"], defaults);
    assert_secrets_are_isolated(&world, &environment).await;
    for scheme in SCHEMES {
        world.make::<BackupStore>(scheme, environment.store(scheme, None)).await;
        assert_eq!(failure_of(&world, scheme).await, "NotAllowed");
        let (name, mut spec) = (format!("{scheme}-anonymous"), environment.store(scheme, None));
        spec["options"] = json!({ "anonymous": "true", "retries": "0" });
        world.make::<BackupStore>(&name, spec).await;
        failure_of(&world, &name).await;
    }
    environment.assert_no_marker();

    let socket = UnixListener::bind(environment.expand("{dir}/socket")).unwrap();
    socket.set_nonblocking(true).unwrap();
    let endpoint = environment.expand("unix://{dir}/socket");
    let spec = compat::spec(&world, &endpoint, "backups/file", json!({}));
    let reason = coreos_failure(&world, "socket", spec).await;
    assert!(reason.contains("Unix sockets are not allowed"), "{reason}");
    assert!(socket.accept().is_err());
}

#[tokio::test]
async fn by_default_a_tenant_gets_the_identity_only_for_a_store_that_an_administrator_allows() {
    let (world, environment) = (compat::world().await, Environment::new());
    let _operator = environment.start_operator(&world, &[], "AWS_REGION=planted-region");
    assert_secrets_are_isolated(&world, &environment).await;

    let (cluster, in_pod) = (plain(Etcd::V3_6), Environment::new());
    let run_job = async |store: &str| {
        let spec = backup_of(&cluster.endpoints(), store, json!({ "runAs": "Job" }));
        world.make::<EtcdBackup>(store, spec).await;
        let pod = pods::job(&world, store).await.spec.unwrap().template.spec.unwrap();
        Run::of(&mut in_pod.command(pods::mount_secrets(&world, pod).await, &all_sources()));
    };
    for store in ["gcs-keys", "azblob-blank", "gcs-file"] {
        run_job(store).await;
        in_pod.assert_no_marker();
        environment.assert_no_marker();
    }

    for scheme in SCHEMES {
        let name = format!("{scheme}-ambient");
        world.make::<BackupStore>(&name, environment.store(scheme, None)).await;
        assert_eq!(failure_of(&world, &name).await, "NotAllowed");
    }
    environment.assert_no_marker();
    run_job("gcs-ambient").await;
    assert!(in_pod.take_requests().contains("planted-file"));

    let refused: BackupStore = world.all().get("s3-ambient").await.unwrap();
    let status = refused.status.unwrap();
    let command = conditions::get(&status.conditions, "Ready").unwrap().message.split('`').nth(1);
    let kubectl = testbed::from_environment("LIFEBOAT_KUBECTL");
    let script = command.unwrap().replace("kubectl", kubectl.to_str().unwrap());
    Run::of(Command::new("sh").args(["-c", &script]).env("KUBECONFIG", world.kubeconfig())).ok();
    let is_used = async || {
        let requests = environment.take_requests();
        requests.contains("planted").then_some(()).ok_or(requests)
    };
    world.poll("the allowed store uses the identity", is_used).await;

    // The permission does not follow the store to another server.
    let patch = r#"{"spec": {"options": {"endpoint": "http://127.0.0.1:1"}}}"#;
    world.kubectl(&["patch", "bst", "s3-ambient", "--type=merge", "-p", patch]);
    let is_refused = |store: &BackupStore| {
        let ready = conditions::get(&store.status.as_ref().unwrap().conditions, "Ready").unwrap();
        ready.observed_generation == Some(2) && ready.reason == "NotAllowed"
    };
    world.wait_for("s3-ambient", "refused again", is_refused).await;
}

#[tokio::test]
async fn store_in_the_operators_namespace_uses_its_identity_unless_it_has_a_secret() {
    let (world, environment) = (compat::world().await, Environment::new());
    let args = world.args(&["--no-leader-election"]);
    let variables = format!("{} AWS_REGION=default-region", all_sources());
    let mut command = environment.command(args, &variables);
    // The administrator's kubeconfig makes the test's namespace the operator's own.
    command.env("KUBECONFIG", world.kubeconfig());
    let _operator = world.spawn("a", command);

    world.secret("keys", [("access-key-id", "tenant"), ("secret-access-key", "a2V5")]).await;
    world.make::<BackupStore>("region", environment.store("s3", Some("keys"))).await;
    failure_of(&world, "region").await;
    assert!(environment.assert_no_marker().contains("/default-region/s3/"));
    for scheme in SCHEMES {
        world.make::<BackupStore>(scheme, environment.store(scheme, None)).await;
        failure_of(&world, scheme).await;
        assert!(environment.take_requests().contains("planted"), "{scheme}");
    }
}
