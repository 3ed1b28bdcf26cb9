//! Keyrings against values that real API servers wrote, and against a KMS plugin.

use advice::{Explain, Means};
use base64::{Engine, engine::general_purpose::STANDARD};
use cbc::cipher::{BlockModeEncrypt, KeyIvInit, block_padding::Pkcs7};
use etcd_schema::{KeyValue, bucket, records};
use kube_encryption::{DecryptError, EncryptError, KeyName, Keyring, PluginError};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use testbed::{KmsBehavior, KmsPlugin, fixtures::fixture};

const KEY: &[u8] = b"/registry/secrets/shop/db";
const OBJECT: &[u8] = br#"{"apiVersion":"v1","kind":"Secret","data":{"password":"aHVudGVyMg=="}}"#;

fn unpack(path: &str) -> Vec<u8> {
    let packed = std::fs::read(fixture(&format!("kubernetes/{path}"))).expect("a fixture");
    zstd::decode_all(&packed[..]).expect("a fixture is valid")
}

/// Every stored version of every key, in revision order.
fn versions(name: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
    let file = unpack(&format!("{name}/snapshot.db.zst"));
    let db = bolt::Db::open(snapshot_database(&file)).expect("a database");
    let keys = db.bucket(bucket::KEY).ok().flatten().expect("the key bucket");
    records(&keys)
        .map(|record| KeyValue::parse(record.expect("a record").value).expect("a key"))
        .map(|kv| (kv.key.to_vec(), kv.value.to_vec()))
        .collect()
}

fn snapshot_database(file: &[u8]) -> &[u8] {
    &file[..file.len() - file.len() % 512]
}

/// Decrypts all versions, compares the latest with the server's responses, returns the providers.
fn check_fixture(name: &str, keyring: &Keyring) -> BTreeSet<String> {
    let (mut latest, mut providers) = (BTreeMap::new(), BTreeSet::new());
    for (key, value) in versions(name) {
        let plain = keyring.decrypt(&key, &value).expect("the key is known").into_owned();
        match KeyName::of(&value) {
            Some(name) => drop(providers.insert(name.provider)),
            None => assert_eq!(plain, value),
        }
        latest.insert(key, plain);
    }
    let truth = unpack(&format!("{name}/truth.jsonl.zst"));
    let mut compared = 0;
    for line in serde_json::Deserializer::from_slice(&truth).into_iter::<Value>() {
        let line = line.expect("JSON");
        let Some(uid) = line["object"]["metadata"]["uid"].as_str() else { continue };
        let key = line["key"].as_str().expect("a key");
        assert!(String::from_utf8_lossy(&latest[key.as_bytes()]).contains(uid), "{key}");
        compared += 1;
    }
    assert!(compared > 100);
    providers
}

fn config(rules: Value) -> String {
    json!({"kind": "EncryptionConfiguration", "resources": rules}).to_string()
}

fn parse(text: &str) -> Keyring {
    Keyring::parse("test", text.as_bytes()).expect("a valid configuration")
}

fn for_secrets(provider: Value) -> Keyring {
    parse(&config(json!([{"resources": ["secrets"], "providers": [provider]}])))
}

fn local(provider: &str, name: &str, secret: &[u8]) -> Value {
    json!({provider: {"keys": [{"name": name, "secret": STANDARD.encode(secret)}]}})
}

fn kms(version: &str, endpoint: &str, timeout: &str) -> Keyring {
    for_secrets(
        json!({"kms": {"apiVersion": version, "name": "vault", "endpoint": endpoint, "timeout": timeout}}),
    )
}

fn seal(keyring: &Keyring) -> Vec<u8> {
    keyring.encrypt("", "secrets", KEY, OBJECT).expect("encryption works")
}

#[test]
fn decrypts_local_providers_after_rotations() {
    let keyring = Keyring::load(&fixture("kubernetes/1.34-encrypted/encryption.yaml")).unwrap();
    let providers = check_fixture("1.34-encrypted", &keyring);
    assert_eq!(Vec::from_iter(providers), ["aescbc", "aesgcm", "secretbox"]);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn decrypts_kms_through_an_abstract_socket_inside_a_runtime() {
    let plugin = KmsPlugin::start_abstract();
    let text = std::fs::read_to_string(fixture("kubernetes/1.34-kms/encryption.yaml")).unwrap();
    let keyring = parse(&text.replace("unix:///@kms-fixture", plugin.endpoint()));
    assert_eq!(Vec::from_iter(check_fixture("1.34-kms", &keyring)), ["kms-v1", "kms-v2"]);

    let names: Vec<_> = versions("1.34-kms").iter().filter_map(|kv| KeyName::of(&kv.1)).collect();
    let v1_values = names.iter().filter(|name| name.provider == "kms-v1").count();
    assert!(plugin.calls() <= v1_values + 8, "v2 needs one call per data key, not per value");
    let key_ids: BTreeSet<_> = names.iter().filter_map(|name| name.key_id.as_ref()).collect();
    assert_eq!(key_ids.len(), 2);
}

#[test]
fn every_provider_round_trips_and_detects_truncation() {
    let plugin = KmsPlugin::start();
    let mut keyrings = vec![for_secrets(local("secretbox", "a:b", &[7; 32]))];
    for length in [16, 24, 32] {
        keyrings.extend(["aescbc", "aesgcm"].map(|p| for_secrets(local(p, "k", &vec![7; length]))));
    }
    keyrings.extend(["v1", "v2"].map(|version| kms(version, plugin.endpoint(), "1m30s")));
    for keyring in keyrings {
        let sealed = seal(&keyring);
        assert_ne!(sealed, seal(&keyring), "nonces are random");
        assert_eq!(keyring.decrypt(KEY, &sealed).unwrap(), OBJECT);
        assert_eq!(keyring.encrypt("", "pods", KEY, &sealed), Err(EncryptError::AlreadyEncrypted));
        for length in "k8s:enc:".len()..sealed.len() {
            assert!(keyring.decrypt(KEY, &sealed[..length]).is_err(), "{length}");
        }
    }
}

#[test]
fn aesgcm_is_bound_to_the_etcd_key() {
    let keyring = for_secrets(local("aesgcm", "k", &[7; 32]));
    let error = keyring.decrypt(b"/registry/secrets/shop/other", &seal(&keyring)).unwrap_err();
    assert!(matches!(error, DecryptError::WrongKey(_)));
}

#[test]
fn aescbc_rejects_garbage_with_valid_padding() {
    // What a wrong key produces now and then.
    let keyring = for_secrets(local("aescbc", "k", &[7; 32]));
    for garbage in [&b"{\x9c\x01garbage"[..], b"{}", b"\xd9\xd9\xf7\xa0", b"k8s\0\xff", b""] {
        let sealed = keyring.encrypt("", "secrets", KEY, garbage).unwrap();
        assert!(matches!(keyring.decrypt(KEY, &sealed), Err(DecryptError::WrongKey(_))));
    }
}

#[test]
fn kms_v1_reads_the_aescbc_of_old_releases() {
    let plugin = KmsPlugin::start();
    let key = ring::digest::digest(&ring::digest::SHA256, b"v1");
    let mut buffer = [OBJECT, &[0; 16]].concat();
    let cipher = cbc::Encryptor::<aes::Aes256>::new_from_slices(key.as_ref(), &[1; 16]).unwrap();
    let text = cipher.encrypt_padded::<Pkcs7>(&mut buffer, OBJECT.len()).unwrap();
    let value = [&b"k8s:enc:kms:v1:vault:\0\x20"[..], &[0; 32], &[1; 16], text].concat();
    assert_eq!(kms("v1", plugin.endpoint(), "60s").decrypt(KEY, &value).unwrap(), OBJECT);
}

#[test]
fn encryption_follows_the_first_matching_rule() {
    let rule = |resources: &[&str], name| {
        let providers = [local("aesgcm", name, &[1; 16]), local("aescbc", "old", &[2; 16])];
        json!({"resources": resources, "providers": providers})
    };
    let keyring = parse(&config(json!([
        {"resources": ["events"], "providers": [{"identity": {}}, local("aescbc", "old", &[2; 16])]},
        rule(&["secrets", "widgets.example.com"], "exact"),
        rule(&["*."], "core"),
        rule(&["*.apps"], "apps"),
        rule(&["*.*"], "rest"),
    ])));
    for (group, plural, expected) in [
        ("", "events", None),
        ("events.k8s.io", "events", None),
        ("", "secrets", Some("exact")),
        ("example.com", "widgets", Some("exact")),
        ("", "pods", Some("core")),
        ("apps", "deployments", Some("apps")),
        ("example.com", "secrets", Some("rest")),
    ] {
        let used = KeyName::of(&keyring.encrypt(group, plural, KEY, OBJECT).unwrap());
        assert_eq!(used, keyring.write_key_name(group, plural));
        assert_eq!(used.map(|key| key.name).as_deref(), expected, "{plural}.{group}");
    }
    assert_eq!(seal(&Keyring::default()), OBJECT);
}

#[test]
fn errors_name_the_key_and_added_keys_only_decrypt() {
    let old = for_secrets(local("aescbc", "key1", &[1; 32]));
    let mut new = for_secrets(local("aescbc", "key1", &[2; 32]));
    let sealed = seal(&old);
    for (keyring, expected) in [
        (&Keyring::default(), "no encryption configuration"),
        (&for_secrets(local("aesgcm", "key1", &[1; 32])), "not in the encryption configuration"),
        (&new, "another key of that name"),
    ] {
        let error = keyring.decrypt(KEY, &sealed).unwrap_err();
        let text = error.to_string();
        assert!(text.contains("aescbc:key1") && text.contains(expected), "{text}");
        assert!(error.advice().offers(Means::EncryptionConfig));
    }
    new.add_keys(&old);
    assert_eq!(new.decrypt(KEY, &sealed).unwrap(), OBJECT);
    assert!(old.decrypt(KEY, &seal(&new)).is_err());
    assert_eq!(
        KeyName::of(b"k8s:enc:aescbc:v1:\x1b[2J:").unwrap().to_string(),
        r"aescbc:\u{1b}[2J"
    );
}

fn plugin_error(keyring: &Keyring, value: &[u8]) -> PluginError {
    match keyring.decrypt(KEY, value) {
        Err(DecryptError::Plugin { source, .. }) => *source,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_dead_plugin_is_tried_once() {
    let plugin = KmsPlugin::start();
    let endpoint = plugin.endpoint().to_owned();
    let values = [(); 20].map(|()| seal(&kms("v1", &endpoint, "60s")));
    plugin.set_behavior(KmsBehavior::Hangs);
    let keyring = kms("v1", &endpoint, "200ms");
    for value in &values {
        assert!(plugin_error(&keyring, value).to_string().contains("no response within 200ms"));
    }
    assert!(plugin.calls() <= values.len() + 1);

    drop(plugin);
    let text = plugin_error(&kms("v1", &endpoint, "60s"), &values[0]).to_string();
    assert!(text.contains(&endpoint) && text.contains("not available: No such file"), "{text}");
}

#[test]
fn a_rejected_data_key_does_not_affect_others() {
    let plugin = KmsPlugin::start();
    let keyring = || kms("v2", plugin.endpoint(), "60s");
    let (first, second, reader) = (seal(&keyring()), seal(&keyring()), keyring());
    plugin.set_behavior(KmsBehavior::Rejects);
    for _ in 0..3 {
        assert!(matches!(plugin_error(&reader, &first), PluginError::Rejected { .. }));
    }
    assert_eq!(plugin.calls(), 3);
    plugin.set_behavior(KmsBehavior::Works);
    assert_eq!(reader.decrypt(KEY, &second).unwrap(), OBJECT);
}

const SECRET: &str = "1yHXwh6E//NHSAST3qVHO6mlsxmZhe8GxGF4ADWZY1s=";
const YAML: &str = "kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers:
      - aescbc:
          keys:
            - name: 1
              secret: 1yHXwh6E//NHSAST3qVHO6mlsxmZhe8GxGF4ADWZY1s=
      - identity: {}
";

#[test]
fn reads_files_as_editors_and_tools_save_them() {
    let sealed = seal(&parse(YAML));
    let utf16 = format!("\u{feff}{YAML}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let mut provider = local("aescbc", "1", &STANDARD.decode(SECRET).unwrap());
    provider["kms"] = Value::Null;
    let json = config(json!([{"resources": ["secrets"], "providers": [provider], "new": 1}]));
    let pretty = format!("{:#}", json.parse::<Value>().unwrap()).replace("  ", "\t");
    for (index, bytes) in [
        utf16,
        format!("\u{feff}{}", YAML.replace('\n', "\r\n")).into_bytes(),
        format!("# comment\n---\n{YAML}---\n").into_bytes(),
        YAML.replace(SECRET, &format!("|\n                {SECRET}")).into_bytes(),
        json.into_bytes(),
        pretty.into_bytes(),
    ]
    .iter()
    .enumerate()
    {
        let keyring = Keyring::parse("test", bytes).unwrap_or_else(|e| panic!("{index}: {e:?}"));
        assert_eq!(keyring.decrypt(KEY, &sealed).unwrap(), OBJECT);
    }
}

#[test]
fn configuration_errors_give_the_place_and_never_the_key() {
    for (text, expected) in [
        (YAML.replace("1s=", "1s=!"), "line 8: resources[0].providers[0].aescbc.keys[0].secret is"),
        (YAML.replace("ZY1s=", "Z"), "must be 16, 24 or 32 bytes"),
        (YAML.replace("aescbc", "aesctr"), "must have exactly one of"),
        (YAML.replace("secret: ", ""), "line "),
        (YAML.replace("[secrets]", SECRET), "line 3"),
        (YAML.replace("EncryptionConfiguration", "Pod"), "does not have `kind"),
        (SECRET.to_owned(), "does not have `kind"),
        (YAML.replace("identity: {}", "kms: {name: a, endpoint: 'tcp://a'}"), "unix:///"),
    ] {
        let error = Keyring::parse("test", text.as_bytes()).unwrap_err();
        assert!(error.defect.to_string().contains(expected), "{}", error.defect);
        assert!(!format!("{error} {} {error:?}", error.defect).contains(&SECRET[10..20]));
    }
    assert_eq!(format!("{:?}", parse(YAML)), "Keyring { keys: 1, .. }");
}
