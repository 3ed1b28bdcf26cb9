//! Backups encrypted to other keys, in a folder.

use codec::{
    CodecError, ContentDigest, Encoding, ExpectedObject, Identities, ObjectEnds, Recipients,
};
use repository::{
    BackupId, ClusterName, Repository,
    manifest::{Compression, Encryption, Manifest, ObjectKind, object_name},
    rekey::{RekeyError, rekey},
};
use std::io;
use stores::{Store, StoreError, testing::faulty};

/// Secret keys, fixed so that a failure can be repeated.
const KEYS: [&str; 2] = [
    "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX",
    "AGE-SECRET-KEY-1Q5HR7QAW2YR6AU563P067SUUEA00LYKK800FJXNJFKSWR4FE2H0Q40FH7T",
];

fn identities(n: usize) -> Identities {
    let mut identities = Identities::none();
    identities.add(KEYS[n], "a test").unwrap();
    identities
}

fn encoding(is_encrypted: bool) -> Encoding {
    let recipients = if is_encrypted { identities(0).recipients() } else { Recipients::none() };
    Encoding { recipients, ..Encoding::default() }
}

fn data(bytes: usize) -> Vec<u8> {
    let mut state = 0x2545_F491_4F6C_DD1D_u64;
    let word = |_| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 60).to_le_bytes()
    };
    let mut data: Vec<u8> = (0..bytes / 8 + 1).flat_map(word).collect();
    data.truncate(bytes);
    data
}

struct Folder {
    root: tempfile::TempDir,
    store: Store,
}

impl Folder {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let store = Store::local(root.path());
        Self { root, store }
    }

    /// Flips the last bit of an object, as bad hardware does.
    fn damage(&self, path: &str) {
        let path = self.root.path().join(path);
        let mut bytes = std::fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        std::fs::remove_file(&path).unwrap();
        std::fs::write(&path, bytes).unwrap();
    }
}

async fn put(store: &Store, path: &str, content: &[u8], encoding: &Encoding) -> ExpectedObject {
    let input = io::Cursor::new(content.to_vec());
    let uploaded = codec::upload(store, path, input, encoding, |_| ()).await.unwrap();
    let ObjectEnds { content, stored } = uploaded.finish().await.unwrap();
    ExpectedObject { content, stored, recipients: encoding.recipients.keys() }
}

async fn get(
    store: &Store,
    path: &str,
    expected: &ExpectedObject,
    identities: &Identities,
) -> Result<Vec<u8>, CodecError> {
    let output = codec::download(store, path, expected, identities, Vec::new(), |_| ()).await?;
    assert_eq!(output.ends.content, expected.content);
    Ok(output.output)
}

const CLUSTER: &str = "prod";
const ID: &str = "00000000000000012345-20261122T164424Z";

fn names() -> (ClusterName, BackupId) {
    (CLUSTER.parse().unwrap(), ID.parse().unwrap())
}

fn path(name: &str) -> String {
    format!("{CLUSTER}/snapshots/{ID}/{name}")
}

fn manifest(db: &ExpectedObject, include: &ExpectedObject, encoding: &Encoding) -> Manifest {
    let content = |c: &ContentDigest| serde_json::json!({"bytes": c.bytes, "sha256": c.sha256});
    let object = |kind, c: &ContentDigest| {
        let mut object = content(c);
        object["name"] = object_name(kind, 1, encoding.is_encrypted()).into();
        object
    };
    let json = serde_json::json!({
        "format": 1, "id": ID, "cluster": CLUSTER, "fence": 1,
        "source": {"kind": "file", "path": "snapshot.db"},
        "started": "2026-11-22T16:44:24Z", "finished": "2026-11-22T16:44:25Z", "tool": "a test",
        "etcd": {
            "revision": 12345, "compact_revision": 0, "hash": 1, "total_key": 1, "live_keys": 1,
            "hash_kv": {"hash": 1, "compact_revision": 0},
        },
        "db": content(&db.content),
        "object": object(ObjectKind::Db, &db.stored),
        "include": {
            "object": object(ObjectKind::Include, &include.stored),
            "tar": content(&include.content),
            "paths": ["pki"],
        },
        "compression": Compression::of(encoding),
        "encryption": Encryption::of(encoding),
        "verification": {"at": "2026-11-22T16:44:25Z", "digest": true, "tree": true, "hash_kv": false},
    });
    serde_json::from_value(json).unwrap()
}

async fn backup(store: &Store, encoding: &Encoding) {
    let db_path = path(&object_name(ObjectKind::Db, 1, encoding.is_encrypted()));
    let db = put(store, &db_path, &data(300_000), encoding).await;
    let include_path = path(&object_name(ObjectKind::Include, 1, encoding.is_encrypted()));
    let include = put(store, &include_path, b"a tar", encoding).await;
    let json = serde_json::to_vec(&manifest(&db, &include, encoding)).unwrap();
    store.create(&path("manifest.json"), json.into()).await.unwrap();
}

/// Reads the newest generation, as a restore does.
async fn restore(store: &Store, key: usize) -> Result<Manifest, CodecError> {
    use repository::manifest::{ManifestContent, manifest_generation, manifest_name};
    let folder = path("");
    let entries = store.list(&folder).await?;
    let generation =
        |entry: &stores::StoredObject| manifest_generation(&entry.path[folder.len()..]);
    let newest = entries.iter().filter_map(generation).max().expect("there is a manifest");
    let manifest = path(&manifest_name(newest));
    let json = store.read(&manifest, 1 << 20).await?;
    let ManifestContent::Backup(manifest) = ManifestContent::parse(&manifest, &json).unwrap()
    else {
        panic!("abandoned")
    };
    let db = path(&manifest.object.name);
    let content = get(store, &db, &manifest.expected_db(), &identities(key)).await?;
    assert!(content == data(300_000));
    let include = path(&manifest.include.as_ref().unwrap().object.name);
    let expected = manifest.expected_include().unwrap();
    assert_eq!(get(store, &include, &expected, &identities(key)).await?, b"a tar");
    Ok(*manifest)
}

async fn listed(store: &Store) -> Vec<String> {
    let entries = store.list(&path("")).await.unwrap();
    entries.into_iter().map(|entry| entry.path[path("").len()..].to_owned()).collect()
}

async fn rekeyed(store: &Store, from: usize, to: usize) -> Result<bool, RekeyError> {
    let (cluster, id) = names();
    let recipients = identities(to).recipients();
    let encoding = Encoding { recipients, ..Encoding::default() };
    let repository = Repository::open(store.clone()).await?;
    let rekeyed = rekey(&repository, &cluster, id, &identities(from), &encoding).await?;
    assert!(rekeyed.locked.is_empty());
    Ok(rekeyed.is_rewritten)
}

#[tokio::test]
async fn a_rekeyed_backup_opens_with_the_new_key_only() {
    for is_encrypted in [false, true] {
        let folder = Folder::new();
        backup(&folder.store, &encoding(is_encrypted)).await;
        assert!(rekeyed(&folder.store, 0, 1).await.unwrap());
        let names = ["db.2.zst.age", "include.2.tar.zst.age", "manifest.2.json"];
        assert_eq!(listed(&folder.store).await, names);
        let manifest = restore(&folder.store, 1).await.unwrap();
        assert_eq!(manifest.encryption.unwrap().recipients, identities(1).recipients().keys());
        let error = restore(&folder.store, 0).await.unwrap_err();
        assert!(matches!(error, CodecError::NotForUs { .. }), "{error}");

        assert!(!rekeyed(&folder.store, 0, 1).await.unwrap(), "nothing is left to do");
        assert_eq!(listed(&folder.store).await, names);
    }
}

#[tokio::test]
async fn a_damaged_backup_is_not_rekeyed() {
    let folder = Folder::new();
    backup(&folder.store, &encoding(true)).await;
    folder.damage(&path("db.zst.age"));
    let before = listed(&folder.store).await;
    match rekeyed(&folder.store, 0, 1).await.unwrap_err() {
        RekeyError::Codec(error) => assert!(error.is_damage(), "{error:?}"),
        error => panic!("{error:?}"),
    }
    assert_eq!(listed(&folder.store).await, before);
}

#[tokio::test]
async fn what_is_no_backup_is_not_rekeyed() {
    let folder = Folder::new();
    let repository = Repository::open_or_create(folder.store.clone(), jiff::Timestamp::now());
    let repository = repository.await.unwrap();
    let error = rekeyed(&folder.store, 0, 1).await.unwrap_err();
    assert!(matches!(error, RekeyError::NoBackup { .. }), "{error}");
    let (cluster, id) = names();
    let nobody = Encoding { recipients: Recipients::none(), ..Encoding::default() };
    let error = rekey(&repository, &cluster, id, &identities(0), &nobody).await.unwrap_err();
    assert!(matches!(error, RekeyError::NoRecipients), "{error}");
}

/// Goal: whenever a rekey stops, a whole backup is there, and the next rekey comes to the same end. Method:
/// cut at every operation, with the answer to it lost or the operation not done.
#[tokio::test]
async fn a_rekey_cut_at_any_operation_leaves_a_backup_and_can_be_done_again() {
    let folder = Folder::new();
    backup(&folder.store, &encoding(true)).await;
    let (clean, faults) = faulty(folder.store.clone());
    rekeyed(&clean, 0, 1).await.unwrap();
    let operations = faults.operations();
    assert!(operations >= 12, "{:?}", faults.log());
    for at in 1..=operations {
        for is_answer_lost in [false, true] {
            let folder = Folder::new();
            backup(&folder.store, &encoding(true)).await;
            let (store, faults) = faulty(folder.store.clone());
            if is_answer_lost {
                faults.cut_after(at);
            } else {
                faults.cut_at(at);
            }
            let cut = rekeyed(&store, 0, 1).await;
            assert!(cut.is_err() || is_answer_lost, "cut {at}");
            faults.heal();

            let old = restore(&store, 0).await;
            let new = restore(&store, 1).await;
            assert!(old.is_ok() || new.is_ok(), "cut {at}: {old:?} {new:?}");

            rekeyed(&store, 0, 1).await.unwrap_or_else(|e| panic!("cut {at}: {e:?}"));
            let manifest = restore(&store, 1).await.unwrap();
            let names = listed(&store).await;
            assert_eq!(names.len(), 3, "cut {at}: {names:?}");
            assert!(names.contains(&manifest.object.name));
        }
    }
}

#[tokio::test]
async fn two_rekeys_at_once_leave_one_whole_backup() {
    let folder = Folder::new();
    backup(&folder.store, &encoding(true)).await;
    let (one, two) = futures::join!(rekeyed(&folder.store, 0, 1), rekeyed(&folder.store, 0, 1));
    assert!(one.is_ok() || two.is_ok());
    for result in [one, two] {
        match result {
            Ok(_) | Err(RekeyError::Store(StoreError::Exists { .. })) => {}
            Err(RekeyError::Codec(CodecError::Store(
                StoreError::Exists { .. } | StoreError::NotFound { .. },
            ))) => {}
            Err(error) => panic!("{error:?}"),
        }
    }
    restore(&folder.store, 1).await.unwrap();
}
