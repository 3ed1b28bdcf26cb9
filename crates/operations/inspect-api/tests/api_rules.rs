//! The rules of `docs/restore/kubectl.md`, on snapshots of real API servers. The API is served by
//! the test process.

use base64::{Engine, prelude::BASE64_STANDARD};
use etcd_schema::{KeyValue, RecordRevision, bucket};
use inspect::View;
use inspect_api::{Server, ServerOptions};
use kube_encryption::Keyring;
use reqwest::{Method, RequestBuilder};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use serde_json::{Value, json};
use snapshot::{DigestRule, Snapshot};
use source::KeyView;
use std::{fs::File, sync::Arc};
use tempfile::NamedTempFile;
use testbed::fixtures::fixture;

const CORE: &str = "/api/v1/namespaces/dikibo";
const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";
const METADATA: &str = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io";
const MASK: &str = "PG1hc2tlZD4=";

fn unpack(name: &str, file: &str) -> Vec<u8> {
    zstd::decode_all(File::open(fixture(&format!("kubernetes/{name}/{file}.zst"))).unwrap())
        .unwrap()
}

fn snapshot(name: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, unpack(name, "snapshot.db")).unwrap();
    file
}

/// The real API server's responses for the keys with a prefix, in key order.
fn recorded(name: &str, prefix: &str) -> Vec<Value> {
    let text = String::from_utf8(unpack(name, "truth.jsonl")).unwrap();
    let start = format!(r#"{{"key":"/registry/{prefix}"#);
    let lines = text.lines().filter(|line| line.starts_with(&start));
    lines.map(|line| serde_json::from_str::<Value>(line).unwrap()["object"].take()).collect()
}

struct Api {
    client: reqwest::Client,
    url: String,
    token: String,
}

struct Reply {
    code: u16,
    warnings: String,
    body: Value,
}

impl Api {
    async fn start(name: &str) -> Self {
        Self::serve(&snapshot(name), Keyring::default(), false).await
    }

    async fn serve(file: &NamedTempFile, keyring: Keyring, show_secrets: bool) -> Self {
        let keys = KeyView::open(Snapshot::open(file.path()).unwrap(), DigestRule::Skip, &mut drop);
        let view = View::new(keys.unwrap(), None, Arc::new(keyring), None).unwrap();
        let server =
            Server::bind(view, ServerOptions { show_secrets, warn: |_| {}, on_incomplete: || {} })
                .await
                .unwrap();
        let config = server.kubeconfig();
        let setting = |name: &str| {
            let value = config.reveal().lines().find_map(|line| line.trim().strip_prefix(name));
            value.unwrap().trim_matches([':', ' ', '"']).to_owned()
        };
        let pem = BASE64_STANDARD.decode(setting("certificate-authority-data")).unwrap();
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(&pem).unwrap()).unwrap();
        let provider = Arc::new(userfile::tls::crypto_provider());
        let tls = rustls::ClientConfig::builder_with_provider(provider);
        let tls = tls.with_safe_default_protocol_versions().unwrap();
        let tls = tls.with_root_certificates(roots).with_no_client_auth();
        let client = reqwest::Client::builder().tls_backend_preconfigured(tls).no_proxy();
        tokio::spawn(server.serve());
        Self { client: client.build().unwrap(), url: setting("server"), token: setting("token") }
    }

    /// A path without a leading slash is below [`CORE`].
    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let base = if path.starts_with('/') { String::new() } else { format!("{CORE}/") };
        self.client.request(method, format!("{}{base}{path}", self.url)).bearer_auth(&self.token)
    }

    async fn get(&self, path: &str) -> Reply {
        self.get_as(path, "application/json").await
    }

    async fn get_as(&self, path: &str, accept: &str) -> Reply {
        send(self.request(Method::GET, path).header("accept", accept)).await
    }
}

async fn send(request: RequestBuilder) -> Reply {
    let response = request.send().await.unwrap();
    let warnings = response.headers().get_all("warning").iter();
    let warnings = warnings.map(|text| text.to_str().unwrap()).collect();
    let code = response.status().as_u16();
    Reply {
        code,
        warnings,
        body: serde_json::from_slice(&response.bytes().await.unwrap()).unwrap(),
    }
}

impl Reply {
    #[track_caller]
    fn items(&self) -> &[Value] {
        self.body["items"].as_array().unwrap_or_else(|| panic!("{}", self.body))
    }

    #[track_caller]
    fn names(&self) -> String {
        let names = self.items().iter().map(|item| item["metadata"]["name"].as_str().unwrap());
        Vec::from_iter(names).join(" ")
    }

    /// Clients act on the reason of a `Status`, and print its message.
    #[track_caller]
    fn assert_failure(&self, code: u16, reason: &str, part: &str) {
        let body = &self.body;
        let found = json!([self.code, body["code"], body["kind"], body["reason"]]);
        assert_eq!(found, json!([code, code, "Status", reason]), "{part}: {body}");
        assert!(body["message"].as_str().unwrap().contains(part), "{part}: {body}");
    }
}

#[tokio::test]
async fn the_pages_of_a_list_have_the_objects_that_the_api_server_returned() {
    let api = Api::serve(&snapshot("1.34"), Keyring::default(), true).await;
    for (path, prefix, limit) in [
        ("pods", "pods/dikibo/", 0),
        ("pods", "pods/dikibo/", 1),
        ("pods", "pods/dikibo/", 3),
        ("/api/v1/secrets", "secrets/", 5),
        ("/api/v1/nodes", "minions/", 500),
        ("/apis/apps/v1/deployments", "deployments/", 3),
        ("/apis/dikibo.example.com/v1/boats", "dikibo.example.com/boats/", 1),
    ] {
        let (expected, mut token) = (recorded("1.34", prefix), json!(""));
        for objects in expected.chunks(if limit == 0 { usize::MAX } else { limit }) {
            let query = format!("{path}?limit={limit}&continue={}", token.as_str().unwrap());
            let page = api.get(&query).await;
            assert_eq!((page.items(), &*page.warnings), (objects, ""), "{query}");
            token = page.body["metadata"]["continue"].clone();
        }
        assert!(token.is_null(), "{path} {limit}");
    }
}

#[tokio::test]
async fn label_and_field_selectors_filter_a_list() {
    let api = Api::start("1.34").await;
    for (path, expected) in [
        ("pods?labelSelector=app%3Ddb", "db-0"),
        ("pods?labelSelector=!app", "full leaving once-flp8b"),
        ("pods?labelSelector=app,app!=web", "db-0"),
        ("pods?labelSelector=app+in+(db,other)", "db-0"),
        ("pods?labelSelector=app+notin+(db,web),!job-name", "full leaving"),
        // The limit counts matches, not keys.
        ("pods?labelSelector=!app&limit=2", "full leaving"),
        ("pods?fieldSelector=status.phase=Running", "full"),
        ("pods?fieldSelector=spec.nodeName!=", "leaving"),
        ("pods?fieldSelector=status.phase==Pending&labelSelector=!app", "leaving once-flp8b"),
        ("/api/v1/pods?fieldSelector=metadata.namespace=dikibo,metadata.name=full", "full"),
        ("secrets?fieldSelector=type!=Opaque", "pull"),
        ("events?fieldSelector=involvedObject.name=full", "new.3624 old.53782"),
        (
            "/apis/events.k8s.io/v1/namespaces/dikibo/events?fieldSelector=regarding.name=full",
            "new.3624 old.53782",
        ),
        ("/api/v1/namespaces/diki/pods", ""),
    ] {
        assert_eq!(api.get(path).await.names(), expected, "{path}");
    }
}

#[tokio::test]
async fn the_path_and_the_accept_header_choose_the_representation() {
    let api = Api::start("1.34").await;
    let boat =
        |version| format!("/apis/dikibo.example.com/{version}/namespaces/dikibo/boats/first");
    let crd = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/boats.dikibo.example.com";
    let role =
        "/apis/rbac.authorization.k8s.io/v1/namespaces/dikibo/roles/dikibo%3Areader%20%C3%BC";
    for (path, accept, field, expected) in [
        ("pods", "application/vnd.kubernetes.protobuf, */*", "/kind", json!("PodList")),
        ("pods", METADATA, "/items/0/kind", json!("PartialObjectMetadata")),
        ("pods", &format!("{TABLE}, application/json"), "/kind", json!("Table")),
        ("pods", "application/json;as=Table;v=v1beta1, */*", "/kind", json!("PodList")),
        ("pods/db-0", TABLE, "/rows/0/cells/2", json!("Pending")),
        ("pods/db-0", TABLE, "/rows/0/object/kind", json!("PartialObjectMetadata")),
        ("pods/db-0?includeObject=Object", TABLE, "/rows/0/object/kind", json!("Pod")),
        ("pods/db-0/status", "*/*", "/kind", json!("Pod")),
        ("pods?watch=false", "*/*", "/kind", json!("PodList")),
        ("status", "*/*", "/kind", json!("Namespace")),
        (&boat("v1"), TABLE, "/rows/0/cells", json!(["first", 7])),
        (&boat("v1beta1"), "*/*", "/apiVersion", json!("dikibo.example.com/v1beta1")),
        (crd, "*/*", "/apiVersion", json!("apiextensions.k8s.io/v1")),
        (role, "*/*", "/metadata/name", json!("dikibo:reader ü")),
        ("/apis/dikibo.example.com", "*/*", "/preferredVersion/version", json!("v1")),
        // No Node of the fixture has a kubelet version.
        ("/version", "*/*", "/minor", json!("0")),
    ] {
        let reply = api.get_as(path, accept).await;
        assert_eq!(reply.body.pointer(field), Some(&expected), "{path} {accept}");
    }
}

#[tokio::test]
async fn a_failed_request_gets_a_status() {
    let api = Api::start("1.34").await;
    let page = api.get("secrets?limit=1").await;
    let other_list =
        format!("pods?continue={}", page.body["metadata"]["continue"].as_str().unwrap());
    for (path, code, reason, part) in [
        ("pods/nosuch", 404, "NotFound", r#"pods "nosuch" not found"#),
        ("podz", 404, "NotFound", "podz"),
        ("nodes", 404, "NotFound", "not namespaced"),
        ("/api/v1/pods/db-0", 404, "NotFound", "are namespaced"),
        ("/apis/apps/v2/deployments", 404, "NotFound", "in v1"),
        ("/apis/metrics.k8s.io/v1beta1", 404, "NotFound", "could not find"),
        ("pods/db-0/log", 400, "BadRequest", "needs a live cluster"),
        ("pods?fieldSelector=spec.x=y", 400, "BadRequest", "not supported"),
        ("pods?fieldSelector=type=Opaque", 400, "BadRequest", "spec.nodeName"),
        ("pods?labelSelector=app+in+(", 400, "BadRequest", "labelSelector"),
        ("pods?limit=many", 400, "BadRequest", "limit"),
        ("pods?continue=!", 400, "BadRequest", "continue"),
        (&other_list, 400, "BadRequest", "continue"),
        ("pods?resourceVersion=5&resourceVersionMatch=Exact", 410, "Gone", "resource version"),
    ] {
        api.get(path).await.assert_failure(code, reason, part);
    }
    for method in [Method::POST, Method::PUT, Method::PATCH, Method::DELETE] {
        let reply = send(api.request(method, "pods/db-0")).await;
        reply.assert_failure(405, "MethodNotAllowed", "lifeboat undelete");
    }
    let version = || api.client.get(format!("{}/version", api.url));
    for request in [version(), version().bearer_auth("other")] {
        send(request).await.assert_failure(401, "Unauthorized", "Unauthorized");
    }
}

#[tokio::test]
async fn a_watch_starts_with_the_masked_objects_and_a_bookmark() {
    let api = Api::start("1.34").await;
    let path = "secrets?watch=1&sendInitialEvents=true&fieldSelector=metadata.name=applied";
    let mut response = api.request(Method::GET, path).send().await.unwrap();
    assert!(response.headers()["warning"].to_str().unwrap().contains("--show-secrets"));
    let mut text = String::new();
    while !(text.contains("BOOKMARK") && text.ends_with('\n')) {
        text += str::from_utf8(&response.chunk().await.unwrap().unwrap()).unwrap();
    }
    let events: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(Vec::from_iter(events.iter().map(|event| &event["type"])), ["ADDED", "BOOKMARK"]);
    assert_eq!(events[0]["object"]["data"], json!({"password": MASK}));
    assert!(!text.contains("throwaway"), "{text}");
}

#[tokio::test]
async fn secrets_are_masked_in_every_representation() {
    let api = Api::start("1.34").await;
    let secret = recorded("1.34", "secrets/dikibo/applied").remove(0);
    let value = secret["data"]["password"].as_str().unwrap();
    for (path, accept, has_warning) in [
        ("secrets", "*/*", true),
        ("secrets/applied", "*/*", true),
        ("secrets?includeObject=Object", TABLE, true),
        // These have only the copy in an annotation, which starts with `throwaway`.
        ("secrets", TABLE, false),
        ("secrets", METADATA, false),
    ] {
        let reply = api.get_as(path, accept).await;
        let text = reply.body.to_string();
        assert!(
            text.contains(MASK) && !text.contains(value) && !text.contains("throwaway"),
            "{text}"
        );
        assert_eq!(reply.warnings.contains("--show-secrets"), has_warning, "{path} {accept}");
    }
}

#[tokio::test]
async fn a_secret_with_a_damaged_kind_is_masked() {
    let value = json!({"apiVersion": "v1", "kind": "Secreu", "data": {"a": "hunter2"}}).to_string();
    let (key, value) = (&b"/registry/secrets/dikibo/db"[..], value.as_bytes());
    let kv = KeyValue { key, value, create_revision: 2, mod_revision: 2, version: 1, lease: 0 };
    let file = NamedTempFile::new().unwrap();
    let mut builder = bolt::Builder::new(file.as_file(), bolt::Options::default()).unwrap();
    builder.begin_bucket(bucket::KEY).unwrap();
    builder.put(&RecordRevision { main: 2, sub: 0 }.encode(), &kv.encode()).unwrap();
    builder.end_bucket().unwrap();
    builder.begin_bucket(bucket::META).unwrap();
    builder.end_bucket().unwrap();
    builder.finish().unwrap();
    let api = Api::serve(&file, Keyring::default(), false).await;
    for path in ["secrets", "secrets/db"] {
        let text = api.get(path).await.body.to_string();
        assert!(text.contains(MASK) && !text.contains("hunter2"), "{text}");
    }
}

#[tokio::test]
async fn encrypted_objects_are_listed_by_name_without_a_key() {
    let (name, list) = ("1.34-encrypted", "/api/v1/secrets");
    let keyring = Keyring::load(&fixture(&format!("kubernetes/{name}/encryption.yaml"))).unwrap();
    let opened = Api::serve(&snapshot(name), keyring, true).await.get(list).await;
    assert_eq!((opened.items(), &*opened.warnings), (&recorded(name, "secrets/")[..], ""));

    let api = Api::start(name).await;
    let listed = api.get(list).await;
    assert_eq!(listed.names(), opened.names());
    assert!(listed.warnings.contains("by name only"), "{}", listed.warnings);
    for selector in ["labelSelector=a=b", "fieldSelector=type=none"] {
        let reply = api.get(&format!("{list}?{selector}")).await;
        assert_eq!(reply.names(), "");
        assert!(["omitted", "--encryption-config"].iter().all(|it| reply.warnings.contains(it)));
    }
    let table = api.get_as(list, TABLE).await.body;
    let mut rows = table["rows"].as_array().unwrap().iter();
    let row = rows.find(|row| row["cells"].to_string().contains("<unreadable>")).unwrap();
    let [namespace, name] =
        ["namespace", "name"].map(|field| row["object"]["metadata"][field].as_str().unwrap());
    let reply = api.get(&format!("/api/v1/namespaces/{namespace}/secrets/{name}")).await;
    reply.assert_failure(500, "InternalError", "cannot read");
}
