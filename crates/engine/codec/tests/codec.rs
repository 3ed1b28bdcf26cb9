//! Objects stored, read back and damaged, in a folder.

use codec::{
    CodecError, Encoding, ExpectedObject, FRAME_BYTES, Identities, ObjectEnd, ObjectEnds,
    Recipients,
};
use std::io::{self, Read, Write};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, mpsc};
use stores::{Store, testing::faulty};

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

fn object_name(is_encrypted: bool) -> &'static str {
    if is_encrypted { "db.zst.age" } else { "db.zst" }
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

/// An output that the test can look at.
#[derive(Clone, Debug, Default)]
struct Shared(Arc<Mutex<Vec<u8>>>);

impl Shared {
    fn bytes(&self) -> Vec<u8> {
        self.0.lock().unwrap().clone()
    }
}

impl Write for Shared {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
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

    async fn put(&self, path: &str, content: &[u8], encoding: &Encoding) -> ExpectedObject {
        put(&self.store, path, content, encoding).await
    }

    fn bytes(&self, path: &str) -> Vec<u8> {
        std::fs::read(self.root.path().join(path)).unwrap()
    }

    /// Puts other bytes in the place of an object, as bad hardware does.
    fn damage(&self, path: &str, bytes: &[u8]) {
        let path = self.root.path().join(path);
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

#[tokio::test]
async fn what_was_uploaded_is_downloaded() {
    let folder = Folder::new();
    for (n, bytes) in [0, 1, 100_000, FRAME_BYTES, 2 * FRAME_BYTES + 5].into_iter().enumerate() {
        for is_encrypted in [false, true] {
            let encoding = encoding(is_encrypted);
            let path = format!("{n}/{}", object_name(is_encrypted));
            let content = data(bytes);
            let expected = folder.put(&path, &content, &encoding).await;
            assert_eq!(expected.content.bytes, bytes as u64);
            assert_eq!(expected.stored.bytes, folder.bytes(&path).len() as u64);
            let found = get(&folder.store, &path, &expected, &identities(0)).await.unwrap();
            assert!(found == content, "{path}");
        }
    }
}

#[tokio::test]
async fn progress_counts_the_content_to_its_end() {
    let folder = Folder::new();
    let content = data(3 * FRAME_BYTES);
    let seen = Arc::new(Mutex::new(Vec::new()));
    let note = |seen: &Arc<Mutex<Vec<u64>>>| {
        let seen = seen.clone();
        move |bytes| seen.lock().unwrap().push(bytes)
    };
    let input = io::Cursor::new(content);
    let (encoding, progress) = (encoding(false), note(&seen));
    let upload = codec::upload(&folder.store, "x.zst", input, &encoding, progress);
    let ends = upload.await.unwrap().finish().await.unwrap();
    let expected =
        ExpectedObject { content: ends.content, stored: ends.stored, recipients: Vec::new() };
    let progress = note(&seen);
    let none = Identities::none();
    codec::download(&folder.store, "x.zst", &expected, &none, io::sink(), progress).await.unwrap();
    let frames = [1, 2, 3].map(|n| n * FRAME_BYTES as u64);
    let seen = seen.lock().unwrap();
    let (uploaded, downloaded) = seen.split_at(frames.len());
    assert_eq!(uploaded, frames);
    assert!(downloaded.is_sorted() && downloaded.last() == frames.last(), "{downloaded:?}");
    assert!(frames.iter().all(|end| downloaded.contains(end)), "{downloaded:?}");
}

/// Goal: with the stock commands alone, any object becomes its content again. Method: they do it.
#[tokio::test]
#[cfg_attr(not(feature = "e2e"), ignore = "needs age: ./test system")]
async fn e2e_age_and_zstd_turn_an_object_into_its_content() {
    let folder = Folder::new();
    let content = data(FRAME_BYTES + 1000);
    folder.put("db.zst.age", &content, &encoding(true)).await;
    let key = folder.root.path().join("key");
    std::fs::write(&key, KEYS[0]).unwrap();
    let mut age = Command::new("age")
        .arg("-d")
        .arg("-i")
        .arg(&key)
        .arg(folder.root.path().join("db.zst.age"))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap_or_else(|e| panic!("age is needed: {e}"));
    let zstd = Command::new("zstd").arg("-dqc").stdin(age.stdout.take().unwrap()).output().unwrap();
    assert!(age.wait().unwrap().success() && zstd.status.success());
    assert!(zstd.stdout == content);
}

/// Goal: no single flipped bit is missed. Method: flip 500, spread over the whole object and dense at both
/// of its ends.
async fn every_flipped_bit_is_found(is_encrypted: bool) {
    let folder = Folder::new();
    let encoding = encoding(is_encrypted);
    let path = object_name(is_encrypted);
    let content = data(300_000);
    let expected = folder.put(path, &content, &encoding).await;
    let whole = folder.bytes(path);
    let bits = whole.len() * 8;
    let spread = (0..300).map(|n| n * (bits / 300) + n % 8);
    let ends = (0..100).flat_map(|n| [n * 11, bits - 1 - n * 3]);
    let flips: std::collections::BTreeSet<_> = spread.chain(ends).collect();
    assert!(flips.len() >= 490, "{}", flips.len());
    for bit in flips {
        let mut bytes = whole.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        folder.damage(path, &bytes);
        match get(&folder.store, path, &expected, &identities(0)).await {
            Ok(_) => panic!("bit {bit} was missed"),
            // A flip in a stanza of the header is one that no key opens any more.
            Err(CodecError::NotForUs { .. }) if is_encrypted && bit / 8 < 400 => {}
            Err(error) => assert!(error.is_damage(), "bit {bit}: {error:?}"),
        }
    }
    folder.damage(path, &whole);
    assert!(get(&folder.store, path, &expected, &identities(0)).await.unwrap() == content);
}

#[tokio::test]
async fn every_flipped_bit_of_a_plain_object_is_found() {
    every_flipped_bit_is_found(false).await;
}

#[tokio::test]
async fn every_flipped_bit_of_an_encrypted_object_is_found() {
    every_flipped_bit_is_found(true).await;
}

#[tokio::test]
async fn an_object_that_is_too_short_or_too_long_is_told_by_its_size() {
    for is_encrypted in [false, true] {
        let folder = Folder::new();
        let encoding = encoding(is_encrypted);
        let path = object_name(is_encrypted);
        let expected = folder.put(path, &data(2 * FRAME_BYTES), &encoding).await;
        let whole = folder.bytes(path);
        let frame = whole.len() / 2;
        let cuts = [0, 1, 100, 65_536, frame - 1, frame, frame + 1, whole.len() - 1];
        for cut in cuts {
            folder.damage(path, &whole[..cut]);
            let error = get(&folder.store, path, &expected, &identities(0)).await.unwrap_err();
            assert!(error.is_damage(), "{cut}: {error}");
            match error {
                CodecError::Size { end: ObjectEnd::Stored, found, .. } => {
                    assert_eq!(found, cut as u64);
                }
                CodecError::Mismatch { found, .. } => assert_eq!(found.bytes, cut as u64),
                error => panic!("{cut}: {error:?}"),
            }
        }
        folder.damage(path, &[&whole[..], &whole[..]].concat());
        let error = get(&folder.store, path, &expected, &identities(0)).await.unwrap_err();
        assert!(matches!(error, CodecError::Size { end: ObjectEnd::Stored, .. }), "{error}");
    }
}

/// Goal: a small object cannot fill a disk. Method: one that unpacks to more than its manifest says.
#[tokio::test]
async fn content_beyond_what_is_expected_is_not_written() {
    let folder = Folder::new();
    let mut expected = folder.put("db.zst", &vec![0; 64 << 20], &encoding(false)).await;
    expected.content.bytes = 1 << 20;
    let output = Shared::default();
    let (store, none) = (&folder.store, Identities::none());
    let download = codec::download(store, "db.zst", &expected, &none, output.clone(), |_| ());
    let error = download.await.unwrap_err();
    assert!(matches!(error, CodecError::Size { end: ObjectEnd::Content, .. }), "{error}");
    assert!(output.bytes().len() <= 2 * FRAME_BYTES);
}

#[tokio::test]
async fn another_valid_object_in_its_place_is_found() {
    let folder = Folder::new();
    let expected = folder.put("db.zst", b"this backup", &encoding(false)).await;
    folder.put("other.zst", b"that backup", &encoding(false)).await;
    folder.damage("db.zst", &folder.bytes("other.zst"));
    let error = get(&folder.store, "db.zst", &expected, &Identities::none()).await.unwrap_err();
    assert!(matches!(error, CodecError::Mismatch { end: ObjectEnd::Stored, .. }), "{error}");
}

#[tokio::test]
async fn who_has_not_the_key_learns_who_has() {
    let folder = Folder::new();
    let expected = folder.put("db.zst.age", b"secret", &encoding(true)).await;
    let other = &identities(1).recipients().keys()[0];
    for (wrong, cause) in [
        (Identities::none(), "and no private key was specified".to_owned()),
        (identities(1), format!("but the private key is the wrong one: it is for {other}")),
    ] {
        let error = get(&folder.store, "db.zst.age", &expected, &wrong).await.unwrap_err();
        assert!(!error.is_damage());
        let key = &identities(0).recipients().keys()[0];
        assert_eq!(
            error.to_string(),
            format!("cannot decrypt db.zst.age: it is encrypted to {key}, {cause}")
        );
    }
}

#[tokio::test]
async fn a_damaged_encrypted_object_is_not_reported_as_a_wrong_key() {
    let folder = Folder::new();
    let expected = folder.put("db.zst.age", b"secret", &encoding(true)).await;
    let whole = folder.bytes("db.zst.age");
    // The header's first line, the recipient's stanza and the last chunk.
    for at in [0, 50, whole.len() - 1] {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        folder.damage("db.zst.age", &bytes);
        let error = get(&folder.store, "db.zst.age", &expected, &identities(0)).await.unwrap_err();
        assert!(error.is_damage(), "{at}: {error:?}");
        assert_eq!(error.to_string(), "the stored object db.zst.age is damaged", "{at}");
    }
}

/// An input that waits for its turn, and tells when it is gone.
struct Tail {
    turns: mpsc::Receiver<Vec<u8>>,
    _gone: mpsc::Sender<()>,
}

impl Read for Tail {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.turns.recv().map_err(|_| io::Error::other("the spool is gone"))?;
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
}

#[tokio::test]
async fn an_upload_that_is_dropped_leaves_no_object_and_ends_its_threads() {
    let folder = Folder::new();
    let (turn, turns) = mpsc::channel();
    let (gone_sender, gone) = mpsc::channel();
    let input = Tail { turns, _gone: gone_sender };
    let encoding = encoding(true);
    let mut upload = Box::pin(codec::upload(&folder.store, "db.zst.age", input, &encoding, |_| ()));
    turn.send(vec![1; 1000]).unwrap();
    assert!(futures::poll!(&mut upload).is_pending());
    drop(upload);
    drop(turn);
    // The thread drops its input as it ends, and only then this fails.
    gone.recv().unwrap_err();
    assert_eq!(folder.store.list("").await.unwrap(), []);
}

/// An output that tells when it is gone.
struct Gauge {
    _gone: mpsc::Sender<()>,
}

impl Write for Gauge {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn a_download_that_is_dropped_ends_its_threads() {
    let folder = Folder::new();
    let expected = folder.put("db.zst", &data(8 * FRAME_BYTES), &encoding(false)).await;
    let (gone_sender, gone) = mpsc::channel();
    let output = Gauge { _gone: gone_sender };
    let none = Identities::none();
    let download = codec::download(&folder.store, "db.zst", &expected, &none, output, |_| ());
    let mut download = Box::pin(download);
    assert!(futures::poll!(&mut download).is_pending());
    drop(download);
    gone.recv().unwrap_err();
}

#[tokio::test]
async fn an_input_that_fails_leaves_no_object() {
    let folder = Folder::new();
    let (turn, turns) = mpsc::channel();
    let (gone_sender, _gone) = mpsc::channel();
    turn.send(vec![1; 1000]).unwrap();
    drop(turn);
    let input = Tail { turns, _gone: gone_sender };
    let error =
        codec::upload(&folder.store, "db.zst", input, &encoding(false), |_| ()).await.unwrap_err();
    assert!(matches!(error, CodecError::Read { .. }), "{error:?}");
    assert_eq!(folder.store.list("").await.unwrap(), []);
}

#[tokio::test]
async fn a_panic_of_the_input_is_a_panic_of_the_caller() {
    struct Broken;
    impl Read for Broken {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            panic!("a bug")
        }
    }
    let folder = Folder::new();
    let store = folder.store.clone();
    let task = tokio::spawn(async move {
        codec::upload(&store, "db.zst", Broken, &encoding(false), |_| ()).await.map(drop)
    });
    assert!(task.await.unwrap_err().is_panic());
}

#[tokio::test]
async fn a_store_that_fails_at_any_operation_gives_its_error_and_no_object() {
    let content = data(FRAME_BYTES);
    let run = async |store: &Store| -> Result<ObjectEnds, CodecError> {
        let input = io::Cursor::new(content.clone());
        let uploaded = codec::upload(store, "db.zst.age", input, &encoding(true), |_| ()).await?;
        let ends = uploaded.finish().await?;
        let recipients = identities(0).recipients().keys();
        let ObjectEnds { content, stored } = ends.clone();
        let expected = ExpectedObject { content, stored, recipients };
        get(store, "db.zst.age", &expected, &identities(0)).await?;
        Ok(ends)
    };
    let (clean, faults) = faulty(Folder::new().store);
    run(&clean).await.unwrap();
    let operations = faults.operations();
    assert!(operations >= 5, "{:?}", faults.log());
    for at in 1..=operations {
        let folder = Folder::new();
        let (store, faults) = faulty(folder.store.clone());
        faults.cut_at(at);
        let error = run(&store).await.unwrap_err();
        assert!(matches!(error, CodecError::Store(_)), "{at}: {error:?}");
    }
}
