//! The hashes that show whether a file has arrived undamaged.

use snapshot::{DigestHasher, Sha256Digest};
use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};
use twox_hash::XxHash3_128;

const XXH128_PREFIX: &str = "xxh128:";
/// A piece of this size stays in the processor's cache between reading and hashing.
const PIECE_BYTES: usize = 256 << 10;

/// A hash function for transfers. Its digests are text that also identifies the function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferHash {
    /// Every host can compute it with `sha256sum`. Releases up to 1.1 know no other.
    Sha256,
    /// Ten or more times faster. It detects damage, not forgery, against which SSH protects.
    Xxh128,
}

/// A digest that is being computed.
pub(super) enum Hasher {
    Sha256(Box<DigestHasher>),
    Xxh128(Box<XxHash3_128>),
}

impl TransferHash {
    /// The function that has computed `digest`.
    pub fn of_digest(digest: &str) -> Self {
        if digest.starts_with(XXH128_PREFIX) { Self::Xxh128 } else { Self::Sha256 }
    }

    /// What to append to `lifeboat recover receive` or `digest`, to select this function.
    pub fn flag(self) -> &'static str {
        match self {
            Self::Sha256 => "",
            Self::Xxh128 => " --xxh128",
        }
    }

    /// A shell command with which `program`, a copy of `lifeboat`, prints the digest of a file.
    /// Both arguments must be quoted.
    pub fn to_command(self, program: &str, file: &str) -> String {
        format!("{program} recover digest{} {file}", self.flag())
    }

    /// Returns the digest of a file.
    pub fn hash_file(self, path: &Path) -> io::Result<String> {
        let (mut file, mut hasher) = (File::open(path)?, self.start());
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            match file.read(&mut piece)? {
                0 => return Ok(hasher.finish()),
                bytes => hasher.update(&piece[..bytes]),
            }
        }
    }

    pub(super) fn start(self) -> Hasher {
        match self {
            Self::Sha256 => Hasher::Sha256(Box::default()),
            Self::Xxh128 => Hasher::Xxh128(Box::default()),
        }
    }
}

impl Hasher {
    pub(super) fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Sha256(hasher) => hasher.update(bytes),
            Self::Xxh128(hasher) => hasher.write(bytes),
        }
    }

    pub(super) fn finish(self) -> String {
        match self {
            Self::Sha256(hasher) => hasher.finish().to_string(),
            Self::Xxh128(hasher) => format!("{XXH128_PREFIX}{:032x}", hasher.finish_128()),
        }
    }
}

/// The SHA-256 of some bytes, in hex.
pub fn sha256_of_bytes(bytes: &[u8]) -> String {
    Sha256Digest::of(bytes).to_string()
}

/// The SHA-256 of a file, in hex.
pub fn sha256_of_file(path: &Path) -> io::Result<String> {
    TransferHash::Sha256.hash_file(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs store these digests, so later releases must compute the same.
    #[test]
    fn digests_equal_those_of_sha256sum_and_xxh128sum() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "etcd".repeat(100_000)).unwrap();
        for (hash, digest) in [
            (
                TransferHash::Sha256,
                "28aefa793e384abfc9270dc84342401384b1c7d7186ad4850cc05702eeb7fdf5",
            ),
            (TransferHash::Xxh128, "xxh128:8a6b5b2841e628edbbf3d3b50ea68a9e"),
        ] {
            assert_eq!(hash.hash_file(file.path()).unwrap(), digest);
            assert_eq!(TransferHash::of_digest(digest), hash);
        }
    }
}
