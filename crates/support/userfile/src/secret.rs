//! What must not be seen: passwords, tokens, keys.

use crate::text::{TextDefect, read_text};
use secrecy::{ExposeSecret, SecretString};
use std::{fmt, io, path::Path};

/// A text that can be used, but not printed. Its memory is wiped when it is dropped.
#[derive(Clone)]
pub struct Secret(SecretString);

impl Secret {
    /// Keeps `text`.
    pub fn new(text: impl Into<String>) -> Self {
        let text: String = text.into();
        Self(text.into())
    }

    /// Reads a file whose first line is a secret, without the blanks around it.
    pub fn read(path: &Path) -> io::Result<Self> {
        let text = read_text(path)?;
        let line = text.lines().next().unwrap_or_default().trim_matches(is_blank);
        if line.is_empty() { Err(TextDefect::EmptyFirstLine.into()) } else { Ok(Self::new(line)) }
    }

    /// The secret itself.
    pub fn reveal(&self) -> &str {
        self.0.expose_secret()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[secret]")
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        self.reveal() == other.reveal()
    }
}

impl Eq for Secret {}

impl From<Secret> for SecretString {
    fn from(secret: Secret) -> Self {
        secret.0
    }
}

/// Blanks that people see, and those that they do not.
fn is_blank(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{200b}' | '\u{feff}')
}

/// `-----BEGIN` in base64, as a kubeconfig and a Kubernetes Secret have it.
const PEM_IN_BASE64: &str = "LS0tLS1CRUdJTi";

/// No person writes longer words with digits, capitals and small letters in them; keys and tokens are made of such.
const WORD_MAX: usize = 31;

/// Whether a text has a private key in it, by the words that keys begin with.
pub fn holds_key(text: &str) -> bool {
    text.contains("-----BEGIN")
        || text.contains(PEM_IN_BASE64)
        || ["AGE-SECRET-KEY-1", "LIFEBOAT-WRITER-KEY-1"]
            .iter()
            .any(|start| text.to_ascii_uppercase().contains(start))
}

/// Secret keys of Amazon, and of all who do as it does, have so many characters of base64. A slash among them makes them look
/// like paths.
const SECRET_ACCESS_KEY_LEN: usize = 40;

/// Whether a text that should be a name or a setting looks like a key or a token, whole or in part.
pub(crate) fn may_be_secret(text: &str) -> bool {
    let is_base64 = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '/');
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '+' | '='));
    holds_key(text)
        || text.len() == SECRET_ACCESS_KEY_LEN && text.chars().all(is_base64) && is_mixed(text)
        || words.any(|word| word.len() > WORD_MAX && is_mixed(word))
}

/// Whether digits, capitals and small letters are in it.
fn is_mixed(text: &str) -> bool {
    text.contains(|c: char| c.is_ascii_digit())
        && text.contains(|c: char| c.is_ascii_uppercase())
        && text.contains(|c: char| c.is_ascii_lowercase())
}

/// How a file that may be secret is named in messages. Where its content was given in place of its name, that is what
/// is said.
pub fn name_of(path: &Path) -> String {
    let name = path.to_string_lossy();
    if name.contains("://") {
        // It may have a password or a token in it.
        "(a URL instead of a file name)".to_owned()
    } else if may_be_secret(&name) || name.contains('\n') {
        "(a secret instead of a file name)".to_owned()
    } else {
        name.into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_the_first_line_whatever_editors_put_around_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for text in [
            "hunter2",
            "hunter2\nrest\n",
            "\u{feff}hunter2\r\n",
            " hunter2\u{a0}\n",
            "hunter2\u{200b}",
        ] {
            std::fs::write(file.path(), text).unwrap();
            let secret = Secret::read(file.path()).unwrap();
            assert_eq!(secret.reveal(), "hunter2", "{text:?}");
            assert_eq!(format!("{secret:?}"), "[secret]");
        }
        std::fs::write(file.path(), "\nhunter2").unwrap();
        let error = Secret::read(file.path()).unwrap_err();
        assert_eq!(error.to_string(), "its first line is empty");
    }

    #[test]
    fn a_secret_in_place_of_a_name_is_not_repeated() {
        for name in [
            "/etc/key.pem",
            "/nix/store/5n2rk3fqp0v7x1y8z9a4b6c7d8f0g1h2-keys/Prod-2026.pem",
            "Backups/production-cluster/identity-of-the-second-administrator-2026.txt",
        ] {
            assert_eq!(name_of(Path::new(name)), name);
        }
        for given in [
            "-----BEGIN PRIVATE KEY-----\nMIIE",
            "AGE-SECRET-KEY-1QQQ",
            "age-secret-key-1qqq",
            "LIFEBOAT-WRITER-KEY-1QQQ",
            "two\nlines",
            // A key of a kubeconfig, one without its frame, and a token.
            "LS0tLS1CRUdJTiBQUklW",
            "MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSjAgEAAoIBAQ",
            "eyJhbGciOiJSUzI1NiIsImtpZCI6IjEyMyJ9.eyJzdWIi",
            "/JalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
        ] {
            let name = name_of(Path::new(given));
            assert_eq!(name, "(a secret instead of a file name)", "{given}");
        }
        let url = name_of(Path::new("https://bob:hunter2@host/key"));
        assert_eq!(url, "(a URL instead of a file name)");
    }
}
