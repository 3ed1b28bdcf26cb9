//! What Go knows of ECDSA and ring does not: keys on P-521, which `etcd --auto-tls` makes, and SHA-512 on the other curves.

use std::sync::{Arc, LazyLock};

use ecdsa::Signature;
use ecdsa::hazmat::{sign_prehashed_rfc6979, verify_prehashed};
use p521::elliptic_curve::{PublicKey, sec1::ToSec1Point};
use p521::pkcs8::DecodePrivateKey;
use p521::{NistP521, SecretKey};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{SignatureAlgorithm, SignatureScheme};
use rustls_pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use sha2::{Digest, Sha256, Sha384, Sha512};

const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;

const P521_SHA256: &dyn SignatureVerificationAlgorithm = &EcdsaVerifier(Curve::P521, Hash::Sha256);
const P521_SHA384: &dyn SignatureVerificationAlgorithm = &EcdsaVerifier(Curve::P521, Hash::Sha384);
const P521_SHA512: &dyn SignatureVerificationAlgorithm = &EcdsaVerifier(Curve::P521, Hash::Sha512);

/// TLS 1.3 takes only the first of these for a handshake.
const WITH_SHA512: &[&dyn SignatureVerificationAlgorithm] = &[
    P521_SHA512,
    &EcdsaVerifier(Curve::P384, Hash::Sha512),
    &EcdsaVerifier(Curve::P256, Hash::Sha512),
];

/// The signatures that can be checked: ring's, and those above.
pub(super) static SIGNATURE_ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let of_ring = userfile::tls::crypto_provider().signature_verification_algorithms;
    // TLS 1.2 does not tie a hash to a curve, so a key on P-521 may sign by the schemes of the other curves there.
    let mapping = of_ring.mapping.iter().map(|&(scheme, known)| match scheme {
        SignatureScheme::ECDSA_NISTP384_SHA384 => {
            (scheme, &*[known, &[P521_SHA384]].concat().leak())
        }
        SignatureScheme::ECDSA_NISTP256_SHA256 => {
            (scheme, &*[known, &[P521_SHA256]].concat().leak())
        }
        _ => (scheme, known),
    });
    WebPkiSupportedAlgorithms {
        all: [of_ring.all, &[P521_SHA256, P521_SHA384], WITH_SHA512].concat().leak(),
        mapping: mapping.chain([(SCHEME, WITH_SHA512)]).collect::<Vec<_>>().leak(),
    }
});

#[derive(Debug)]
struct EcdsaVerifier(Curve, Hash);

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl SignatureVerificationAlgorithm for EcdsaVerifier {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = match self.1 {
            Hash::Sha256 => Sha256::digest(message).to_vec(),
            Hash::Sha384 => Sha384::digest(message).to_vec(),
            Hash::Sha512 => Sha512::digest(message).to_vec(),
        };
        // A generic function would need more lines of bounds than it has code.
        macro_rules! verify_on {
            ($curve:ty) => {{
                let key = PublicKey::<$curve>::from_sec1_bytes(public_key);
                let key = key.map_err(|_| InvalidSignature)?.to_projective();
                Signature::<$curve>::from_der(signature)
                    .and_then(|signature| verify_prehashed(&key, &hash, &signature))
                    .map_err(|_| InvalidSignature)
            }};
        }
        match self.0 {
            Curve::P256 => verify_on!(p256::NistP256),
            Curve::P384 => verify_on!(p384::NistP384),
            Curve::P521 => verify_on!(NistP521),
        }
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self.1 {
            Hash::Sha256 => alg_id::ECDSA_SHA256,
            Hash::Sha384 => alg_id::ECDSA_SHA384,
            Hash::Sha512 => alg_id::ECDSA_SHA512,
        }
    }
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
        let point = self.0.public_key().to_sec1_point(false);
        Some(public_key_to_spki(&alg_id::ECDSA_P521, point))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let (secret, hash) = (self.0.to_nonzero_scalar(), Sha512::digest(message));
        let (signature, _) = sign_prehashed_rfc6979::<NistP521, Sha512>(&secret, &hash, &[]);
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SCHEME
    }
}
