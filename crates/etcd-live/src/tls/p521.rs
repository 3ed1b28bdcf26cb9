//! Keys on the curve P-521, which `etcd --auto-tls` makes and ring does not know.

use std::sync::{Arc, LazyLock};

use ecdsa::Signature;
use ecdsa::hazmat::{sign_prehashed, verify_prehashed};
use p521::elliptic_curve::{rand_core::OsRng, sec1::ToEncodedPoint};
use p521::pkcs8::DecodePrivateKey;
use p521::{FieldBytes, NistP521, NonZeroScalar, PublicKey, SecretKey};
use rustls::crypto::{WebPkiSupportedAlgorithms, ring};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{SignatureAlgorithm, SignatureScheme};
use rustls_pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use sha2::{Digest, Sha256, Sha384, Sha512};

const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;

/// A handshake is signed with the first. Certificates come with any of them: `openssl` takes SHA-256 for every curve.
const VERIFIERS: &[&dyn SignatureVerificationAlgorithm] =
    &[&P521Verifier::Sha512, &P521Verifier::Sha384, &P521Verifier::Sha256];

/// The signatures that can be checked: ring's, and those of P-521.
pub(super) static SIGNATURE_ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let of_ring = ring::default_provider().signature_verification_algorithms;
    // TLS 1.2 does not tie a hash to a curve, so a key on P-521 may sign by the schemes of the other curves there.
    let mapping = of_ring.mapping.iter().map(|&(scheme, known)| match scheme {
        SignatureScheme::ECDSA_NISTP384_SHA384 => {
            (scheme, &*[known, &VERIFIERS[1..2]].concat().leak())
        }
        SignatureScheme::ECDSA_NISTP256_SHA256 => {
            (scheme, &*[known, &VERIFIERS[2..]].concat().leak())
        }
        _ => (scheme, known),
    });
    WebPkiSupportedAlgorithms {
        all: [of_ring.all, VERIFIERS].concat().leak(),
        mapping: mapping.chain([(SCHEME, &VERIFIERS[..1])]).collect::<Vec<_>>().leak(),
    }
});

/// ECDSA on P-521, by the hash that is signed.
#[derive(Debug)]
enum P521Verifier {
    Sha256,
    Sha384,
    Sha512,
}

impl SignatureVerificationAlgorithm for P521Verifier {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = match self {
            Self::Sha256 => hash_to_field::<Sha256>(message),
            Self::Sha384 => hash_to_field::<Sha384>(message),
            Self::Sha512 => hash_to_field::<Sha512>(message),
        };
        let key = PublicKey::from_sec1_bytes(public_key).map_err(|_| InvalidSignature)?;
        let signature = Signature::<NistP521>::from_der(signature).map_err(|_| InvalidSignature)?;
        verify_prehashed(&key.to_projective(), &hash, &signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self {
            Self::Sha256 => alg_id::ECDSA_SHA256,
            Self::Sha384 => alg_id::ECDSA_SHA384,
            Self::Sha512 => alg_id::ECDSA_SHA512,
        }
    }
}

/// The hash of a message as a number of the curve's width, which is more than that of any hash.
fn hash_to_field<H: Digest>(message: &[u8]) -> FieldBytes {
    let (hash, mut padded) = (H::digest(message), FieldBytes::default());
    let zeros = padded.len() - hash.len();
    padded[zeros..].copy_from_slice(&hash);
    padded
}

/// Reads a client's key, if it is one on P-521.
pub(super) fn load_p521_key(der: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    let secret = match der {
        PrivateKeyDer::Sec1(der) => SecretKey::from_sec1_der(der.secret_sec1_der()).ok()?,
        PrivateKeyDer::Pkcs8(der) => SecretKey::from_pkcs8_der(der.secret_pkcs8_der()).ok()?,
        _ => return None,
    };
    Some(Arc::new(P521Key(secret)))
}

/// A client's key. `SecretKey` prints nothing of itself.
#[derive(Clone, Debug)]
struct P521Key(SecretKey);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&SCHEME).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let point = self.0.public_key().to_encoded_point(false);
        Some(public_key_to_spki(&alg_id::ECDSA_P521, point))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        // The nonce must be uniform and fresh for each signature, or the signatures give the key away.
        let nonce = NonZeroScalar::random(&mut OsRng);
        let hash = hash_to_field::<Sha512>(message);
        let signed = sign_prehashed::<NistP521, _>(&self.0.to_nonzero_scalar(), *nonce, &hash);
        let (signature, _) = signed.map_err(|error| rustls::Error::General(error.to_string()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SCHEME
    }
}
