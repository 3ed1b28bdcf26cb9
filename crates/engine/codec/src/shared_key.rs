//! Encrypts many small age files with one key exchange, which costs far more than such a file.
//!
//! The files have the same header, and so the same file key, although
//! <https://age-encryption.org/v1> requires a new one for each. They are parts of one stream for the
//! same recipients, and each payload's key is derived with its own random nonce, so no key and
//! nonce repeat. The age crate cannot reuse a header, so the payload is written here.

#![expect(deprecated, reason = "stored backups and earlier releases use X25519 keys")]

use crate::seal::{SealError, Sealer, read_header};
use age::secrecy::ExposeSecret;
use age_core::format::{FileKey, Stanza};
use ring::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey},
    error::Unspecified,
    hkdf::{HKDF_SHA256, Salt},
    rand::{SystemRandom, generate},
};
use std::{cell::OnceCell, collections::HashSet, io};
use userfile::Zeroizing;

const CHUNK_BYTES: usize = 64 << 10;

/// A header, and the file key in it. Whoever has this can decrypt all files that it has encrypted.
pub(crate) struct SharedKey {
    header: Vec<u8>,
    file_key: Zeroizing<[u8; 16]>,
}

/// A recipient that adds nothing to the header, and keeps the file key.
#[derive(Default)]
struct KeyKeeper(OnceCell<Zeroizing<[u8; 16]>>);

impl age::Recipient for KeyKeeper {
    fn wrap_file_key(
        &self,
        file_key: &FileKey,
    ) -> Result<(Vec<Stanza>, HashSet<String>), age::EncryptError> {
        self.0.get_or_init(|| Zeroizing::new(*file_key.expose_secret()));
        Ok(Default::default())
    }
}

impl SharedKey {
    /// Creates a file key, and encrypts it to the recipients, of which there is at least one.
    pub(crate) fn new(recipients: &[age::x25519::Recipient]) -> Result<Self, SealError> {
        let keeper = KeyKeeper::default();
        let keys = recipients.iter().map(|key| key as &dyn age::Recipient);
        let empty = Sealer::encrypt(keys.chain([&keeper as _]), Vec::new())?.finish()?;
        let file_key = keeper.0.into_inner().expect("age passes the key to every recipient");
        Ok(Self { header: read_header(&mut &empty[..])?, file_key })
    }

    /// Returns a complete age file. `content` is not empty.
    pub(crate) fn encrypt(&self, content: &[u8]) -> Result<Vec<u8>, SealError> {
        let encrypt = || {
            let salt: [u8; 16] = generate(&SystemRandom::new())?.expose();
            let key = Salt::new(HKDF_SHA256, &salt).extract(&*self.file_key);
            let key = UnboundKey::from(key.expand(&[b"payload"], &CHACHA20_POLY1305)?);
            let (key, mut file) = (LessSafeKey::new(key), [&self.header[..], &salt].concat());
            for (number, chunk) in content.chunks(CHUNK_BYTES).enumerate() {
                // An 11-byte counter, and a flag for the last chunk.
                let mut nonce = [0; 12];
                nonce[3..11].copy_from_slice(&(number as u64).to_be_bytes());
                nonce[11] = u8::from((number + 1) * CHUNK_BYTES >= content.len());
                let (nonce, mut chunk) = (Nonce::assume_unique_for_key(nonce), chunk.to_vec());
                key.seal_in_place_append_tag(nonce, Aad::empty(), &mut chunk)?;
                file.append(&mut chunk);
            }
            Ok(file)
        };
        encrypt().map_err(|Unspecified| SealError::Write(io::Error::other("no random numbers")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use age::x25519::Identity;

    #[test]
    fn age_decrypts_files_of_any_size_for_each_recipient() {
        let identities = [Identity::generate(), Identity::generate()];
        let key = SharedKey::new(&identities.each_ref().map(Identity::to_public)).unwrap();
        for size in [1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES] {
            let content: Vec<_> = (0..=250).cycle().take(size).collect();
            let file = key.encrypt(&content).unwrap();
            for identity in &identities {
                assert!(age::decrypt(identity, &file).unwrap() == content, "{size}");
            }
            assert!(age::decrypt(&Identity::generate(), &file).is_err(), "{size}");
        }
    }

    #[test]
    fn equal_contents_share_only_the_header() {
        let key = SharedKey::new(&[Identity::generate().to_public()]).unwrap();
        let [first, second] = [(); 2].map(|()| key.encrypt(&[0; 64]).unwrap());
        assert!(first.starts_with(&key.header) && second.starts_with(&key.header));
        let payload = key.header.len() + 16;
        assert_ne!(first[payload..], second[payload..]);
    }
}
