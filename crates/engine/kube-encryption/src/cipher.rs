//! The three ciphers, with the API server's layout: a random IV or nonce, then the ciphertext.

use crate::EncryptError;
use aes::{Aes128, Aes192, Aes256};
use aes_gcm::{AeadInOut, AesGcm, KeyInit, aead::consts::U12};
use cbc::cipher::{
    BlockCipherDecrypt, BlockCipherEncrypt, BlockModeDecrypt, BlockModeEncrypt, KeyIvInit,
    block_padding::Pkcs7,
};
use crypto_secretbox::{AeadInPlace, KeyInit as _, XSalsa20Poly1305};
use ring::aead::{AES_128_GCM, AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use userfile::Zeroizing;

/// Key material, wiped when it is dropped.
pub(crate) type Key = Zeroizing<Vec<u8>>;

const BLOCK_BYTES: usize = 16;
const TAG_BYTES: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cipher {
    AesCbc,
    AesGcm,
    Secretbox,
}

impl Cipher {
    pub(crate) fn accepts(self, key: &[u8]) -> bool {
        key.len() == 32 || self != Self::Secretbox && matches!(key.len(), 16 | 24)
    }

    fn nonce_bytes(self) -> usize {
        match self {
            Self::AesCbc => BLOCK_BYTES,
            Self::AesGcm => 12,
            Self::Secretbox => 24,
        }
    }

    /// Whether this cipher can produce output of that length, with any key.
    pub(crate) fn can_produce(self, data: &[u8]) -> bool {
        data.len() >= self.nonce_bytes() + TAG_BYTES
            && (self != Self::AesCbc || data.len().is_multiple_of(BLOCK_BYTES))
    }

    /// The plaintext, or `None` if the key is wrong or the data is damaged.
    pub(crate) fn open(self, key: &[u8], etcd_key: &[u8], data: &[u8]) -> Option<Vec<u8>> {
        let (nonce, sealed) = data.split_at_checked(self.nonce_bytes())?;
        match (self, key.len()) {
            (Self::AesCbc, 16) => open_cbc::<Aes128>(key, nonce, sealed),
            (Self::AesCbc, 24) => open_cbc::<Aes192>(key, nonce, sealed),
            (Self::AesCbc, _) => open_cbc::<Aes256>(key, nonce, sealed),
            (Self::AesGcm, 24) => {
                let cipher = Aes192Gcm::new_from_slice(key).ok()?;
                let mut plain = sealed.to_vec();
                cipher.decrypt_in_place(nonce.try_into().ok()?, etcd_key, &mut plain).ok()?;
                Some(plain)
            }
            (Self::AesGcm, _) => {
                let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
                let mut plain = sealed.to_vec();
                let opened = ring_gcm(key)?.open_in_place(nonce, Aad::from(etcd_key), &mut plain);
                let length = opened.ok()?.len();
                plain.truncate(length);
                Some(plain)
            }
            (Self::Secretbox, _) => {
                let (tag, text) = sealed.split_first_chunk::<TAG_BYTES>()?;
                let cipher = XSalsa20Poly1305::new_from_slice(key).ok()?;
                let mut plain = text.to_vec();
                cipher.decrypt_in_place_detached(nonce.into(), b"", &mut plain, tag.into()).ok()?;
                Some(plain)
            }
        }
    }

    /// Encrypts with a key that the cipher [accepts](Self::accepts).
    pub(crate) fn seal(
        self,
        key: &[u8],
        etcd_key: &[u8],
        plain: &[u8],
    ) -> Result<Vec<u8>, EncryptError> {
        let nonce = random(self.nonce_bytes())?;
        let sealed = self.seal_with(key, &nonce, etcd_key, plain.to_vec());
        Ok([nonce, sealed.expect("the key's length was checked")].concat())
    }

    fn seal_with(
        self,
        key: &[u8],
        nonce: &[u8],
        etcd_key: &[u8],
        mut text: Vec<u8>,
    ) -> Option<Vec<u8>> {
        match (self, key.len()) {
            (Self::AesCbc, 16) => seal_cbc::<Aes128>(key, nonce, text),
            (Self::AesCbc, 24) => seal_cbc::<Aes192>(key, nonce, text),
            (Self::AesCbc, _) => seal_cbc::<Aes256>(key, nonce, text),
            (Self::AesGcm, 24) => {
                let cipher = Aes192Gcm::new_from_slice(key).ok()?;
                cipher.encrypt_in_place(nonce.try_into().ok()?, etcd_key, &mut text).ok()?;
                Some(text)
            }
            (Self::AesGcm, _) => {
                let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
                let aad = Aad::from(etcd_key);
                ring_gcm(key)?.seal_in_place_append_tag(nonce, aad, &mut text).ok()?;
                Some(text)
            }
            (Self::Secretbox, _) => {
                let cipher = XSalsa20Poly1305::new_from_slice(key).ok()?;
                let tag = cipher.encrypt_in_place_detached(nonce.into(), b"", &mut text).ok()?;
                Some([&tag[..], &text[..]].concat())
            }
        }
    }
}

/// `ring` is faster, but has no AES-192.
type Aes192Gcm = AesGcm<Aes192, U12>;

fn ring_gcm(key: &[u8]) -> Option<LessSafeKey> {
    let algorithm = if key.len() == 16 { &AES_128_GCM } else { &AES_256_GCM };
    UnboundKey::new(algorithm, key).ok().map(LessSafeKey::new)
}

fn open_cbc<C>(key: &[u8], iv: &[u8], sealed: &[u8]) -> Option<Vec<u8>>
where
    C: BlockCipherDecrypt + KeyInit,
{
    let cipher = cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?;
    let mut plain = sealed.to_vec();
    let length = cipher.decrypt_padded::<Pkcs7>(&mut plain).ok()?.len();
    plain.truncate(length);
    has_object_signature(&plain).then_some(plain)
}

fn seal_cbc<C>(key: &[u8], iv: &[u8], mut text: Vec<u8>) -> Option<Vec<u8>>
where
    C: BlockCipherEncrypt + KeyInit,
{
    let cipher = cbc::Encryptor::<C>::new_from_slices(key, iv).ok()?;
    let length = text.len();
    text.resize((length + 1).next_multiple_of(BLOCK_BYTES), 0);
    cipher.encrypt_padded::<Pkcs7>(&mut text, length).ok()?;
    Some(text)
}

/// CBC is not authenticated: a wrong key yields valid padding for one value in 256, and a leading
/// `{` as often. Together with the padding, each of these signatures has at least 48 bits.
fn has_object_signature(plain: &[u8]) -> bool {
    const FIELD: &[u8] = b"apiVersion";
    match plain {
        [b'k', b'8', b's', 0, 0x0a, ..] => true,
        [b'{', ..] | [0xd9, 0xd9, 0xf7, ..] => plain.windows(FIELD.len()).any(|at| at == FIELD),
        _ => false,
    }
}

pub(crate) fn random(length: usize) -> Result<Vec<u8>, EncryptError> {
    let mut bytes = vec![0; length];
    SystemRandom::new().fill(&mut bytes).map_err(|_| EncryptError::NoRandomness)?;
    Ok(bytes)
}
