//! Keys for encrypted backups.

use age::x25519::Identity;

/// Returns a new secret key of the kind that `age-keygen` creates.
#[expect(deprecated, reason = "Lifeboat encrypts to X25519 keys")]
pub fn generate_age_key() -> Identity {
    Identity::generate()
}
