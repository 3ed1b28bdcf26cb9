//! The SHA-256 digest that follows the database in a snapshot.

use bolt::Mapped;
use ring::digest::{Context, SHA256};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
};

/// Bytes of the digest.
pub const DIGEST_BYTES: usize = 32;

/// Page sizes are multiples of this, so `size % 512` tells whether a digest follows the database.
pub(crate) const SECTOR_BYTES: usize = 512;

/// A SHA-256 digest; shown in hex.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Sha256Digest(pub [u8; DIGEST_BYTES]);

impl Sha256Digest {
    /// The digest of `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        let mut hasher = DigestHasher::default();
        hasher.update(bytes);
        hasher.finish()
    }
}

/// Not 64 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a SHA-256 digest must have 64 hexadecimal digits")]
pub struct NotADigest;

impl std::str::FromStr for Sha256Digest {
    type Err = NotADigest;

    fn from_str(hex: &str) -> Result<Self, NotADigest> {
        let mut digest = [0; DIGEST_BYTES];
        if hex.len() != 2 * DIGEST_BYTES || !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(NotADigest);
        }
        for (byte, digits) in digest.iter_mut().zip(hex.as_bytes().as_chunks::<2>().0) {
            let digits = std::str::from_utf8(digits).map_err(|_| NotADigest)?;
            *byte = u8::from_str_radix(digits, 16).map_err(|_| NotADigest)?;
        }
        Ok(Self(digest))
    }
}

impl std::fmt::Display for Sha256Digest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl std::fmt::Debug for Sha256Digest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// What is computed in one pass over a snapshot file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digests {
    /// SHA-256 of the database: what etcd writes after it.
    pub database: Sha256Digest,
    /// SHA-256 of the whole file, the digest after the database included: what `sha256sum` prints.
    pub file: Sha256Digest,
}

impl Digests {
    /// The digests of a database that `hasher` has taken in, followed by its digest.
    pub fn with_trailer(mut hasher: DigestHasher) -> Self {
        let database = hasher.clone().finish();
        hasher.update(&database.0);
        Self { database, file: hasher.finish() }
    }
}

/// A digest in the making.
#[derive(Clone)]
pub struct DigestHasher(Context);

impl Default for DigestHasher {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl DigestHasher {
    /// Takes `bytes` in.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The digest of all bytes so far.
    pub fn finish(self) -> Sha256Digest {
        Sha256Digest(self.0.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}

/// A thread that computes the digests of a mapped snapshot.
#[derive(Debug)]
pub(crate) struct DigestThread {
    thread: Option<JoinHandle<Digests>>,
    is_wanted: Arc<AtomicBool>,
}

impl DigestThread {
    pub(crate) fn start(file: Arc<Mapped>) -> Self {
        const PIECE_BYTES: usize = 1 << 20;
        let is_wanted = Arc::new(AtomicBool::new(true));
        let goes_on = Arc::clone(&is_wanted);
        let thread = std::thread::spawn(move || {
            let (database, stored) = split_digest(&file);
            let mut hasher = DigestHasher::default();
            let pieces =
                database.chunks(PIECE_BYTES).take_while(|_| goes_on.load(Ordering::Relaxed));
            pieces.for_each(|piece| hasher.update(piece));
            let database = hasher.clone().finish();
            stored.iter().for_each(|stored| hasher.update(&stored.0));
            Digests { database, file: hasher.finish() }
        });
        Self { thread: Some(thread), is_wanted }
    }

    pub(crate) fn finish(mut self) -> Digests {
        let thread = self.thread.take().expect("only this and drop take the thread");
        thread.join().expect("the digest thread does not panic")
    }
}

/// The owner of a file may change it once its snapshot is dropped, so nothing may read the map after that.
impl Drop for DigestThread {
    fn drop(&mut self) {
        self.is_wanted.store(false, Ordering::Relaxed);
        drop(self.thread.take().map(JoinHandle::join));
    }
}

/// Splits a file into database and digest. A file copied from a data directory has no digest.
pub fn split_digest(file: &[u8]) -> (&[u8], Option<Sha256Digest>) {
    if file.len() % SECTOR_BYTES != DIGEST_BYTES {
        return (file, None);
    }
    match file.split_last_chunk::<DIGEST_BYTES>() {
        Some((database, digest)) => (database, Some(Sha256Digest(*digest))),
        None => (file, None),
    }
}
