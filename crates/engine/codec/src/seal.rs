//! Encryption to public keys, in the format of the `age` command.
//!
//! ```text
//!   age-encryption.org/v1
//!   -> X25519 …              the file's key, wrapped for one recipient; one such stanza for each
//!   --- MAC of all above, under the file's key
//!   nonce, then pieces of 64 KiB, each with its own tag; the last is marked as such
//! ```
//!
//! Whoever writes backups needs only [`Recipients`], so a stolen writer can read none. [`Identities`] are
//! the secret keys. A passphrase protects a file of identities, never a backup itself.
//!
//! * A changed bit, a missing end and bytes behind the end are all found.
//! * No error and no `Debug` shows a secret.
//! * Memory is bounded: by [`HEADER_BYTES_MAX`], and by [`WORK_FACTOR_MAX`] for passphrases.

#![expect(deprecated, reason = "stored backups and earlier releases use X25519 keys")]

use crate::{TagPolicy, shared_key::SharedKey};
use advice::{Advice, Explain, FailureKind, advise};
use age::armor::ArmoredReader;
use age::stream::{StreamReader, StreamWriter};
use age::{DecryptError, Decryptor, EncryptError, Encryptor, scrypt, x25519};
use std::io::{self, BufRead, BufReader, Chain, Cursor, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::{fmt, str::FromStr, sync::Arc};
use userfile::{Zeroizing, name_of};

pub use userfile::SecretString;

/// The first line of an encrypted file.
const MAGIC: &[u8] = b"age-encryption.org/v1\n";

/// How the last line of a header begins.
const HEADER_END: &[u8] = b"---";

/// A header holds one stanza of about 100 bytes for each recipient.
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// Files of keys have a line for each.
const KEY_FILE_BYTES_MAX: u64 = 1 << 20;

/// Logarithm of the work that a passphrase may cost: four times what `age` itself asks for.
const WORK_FACTOR_MAX: u8 = 20;

/// How a public key begins.
const RECIPIENT_START: &str = "age1";

/// How a secret key begins.
const IDENTITY_START: &str = "AGE-SECRET-KEY-1";

/// The longest name of a kind of key that is looked for. Keys themselves are longer.
const KIND_CHARS_MAX: usize = 20;

/// Public keys that stand in documentation: age's own, and that of Lifeboat's first release. Whoever copied one has not its
/// secret half, and of some everybody has it.
const EXAMPLES: [&str; 7] = [
    "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p",
    "age1lggyhqrw2nlhcxprm67z43rta597azn8gknawjehu9d9dl0jq3yqqvfafg",
    "age1yhm4gctwfmrpz87tdslm550wrx6m79y9f2hdzt0lndjnehwj0ukqrjpyx5",
    "age1gde3ncmahlqd9gg50tanl99r960llztrhfapnmx853s4tjum03uqfssgdh",
    "age1lvyvwawkr0mcnnnncaghunadrqkmuf9e6507x9y920xxpp866cnql7dp2z",
    "age1t7rxyev2z3rw82stdlrrepyc39nvn86l5078zqkf5uasdy86jp6svpy7pa",
    "age1s9pq08gyqxvfgw7zkmnkmj9pcn3s5qc7yglyfpx9aqayywjkcf0suglecu",
];

/// Why something cannot be encrypted or decrypted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum SealError {
    /// A recipient is no public key.
    #[error("{place} is not an age recipient: a recipient starts with age1")]
    Recipient { place: String },
    /// A recipient was cut short, wrapped or mistyped.
    #[error("{place} is incomplete or mistyped: invalid age recipient checksum")]
    BrokenRecipient { place: String },
    /// A recipient of a plugin, of hardware or of another kind of key than `age-keygen` makes unasked.
    #[error("{place} is an unsupported type of age recipient: only X25519 is supported")]
    OtherRecipient { place: String },
    /// A recipient was copied from documentation.
    #[error("{place} is an example key: you could never decrypt data encrypted to it")]
    ExampleRecipient { place: String },
    /// A secret key was given as a recipient.
    #[error("{place} is a secret key, but a recipient must be a public key")]
    SecretRecipient { place: String },
    /// An identity is no secret key.
    #[error("{place} is not an age identity: an identity starts with AGE-SECRET-KEY-1")]
    Identity { place: String },
    /// An identity was cut short, wrapped or mistyped.
    #[error("{place} is incomplete or mistyped: invalid age identity checksum")]
    BrokenIdentity { place: String },
    /// A writer key was cut short or mistyped, or is something else.
    #[error("{place} is not a complete writer key: one starts with LIFEBOAT-WRITER-KEY-1")]
    WriterKey { place: String },
    /// No recipient could check the tags of a writer key.
    #[error("the writer key belongs to {recipient}, which is not one of the recipients")]
    WriterKeyOfOther { recipient: String },
    /// A file of keys is one line, and that is a comment.
    #[error("{path} has lost its line breaks, so the key is inside a comment", path = name_of(path))]
    LineBreaksLost { path: PathBuf },
    /// A file of keys holds none.
    #[error("{path} contains no key", path = name_of(path))]
    NoKeys { path: PathBuf },
    /// A file of keys is larger than any.
    #[error("{path} is too large for a key file", path = name_of(path))]
    KeyFileSize { path: PathBuf },
    /// A file of keys cannot be read.
    #[error("cannot read {path}", path = name_of(path))]
    KeyFile { path: PathBuf, source: io::Error },
    /// The passphrase could not be had.
    #[error("no passphrase provided for {path}", path = name_of(path))]
    NoPassphrase { path: PathBuf, source: io::Error },
    /// The passphrase does not open the file.
    #[error("wrong passphrase for {path}", path = name_of(path))]
    Passphrase { path: PathBuf },
    /// Opening the file would cost too much time and memory.
    #[error(
        "the scrypt work factor of {path} is 2^{work_factor}, above the limit of 2^{WORK_FACTOR_MAX}",
        path = name_of(path)
    )]
    Work { path: PathBuf, work_factor: u8 },
    /// A file of identities is encrypted, but not by a passphrase.
    #[error("{path} is encrypted, but not with a passphrase", path = name_of(path))]
    NotByPassphrase { path: PathBuf },
    /// It does not begin as an encrypted file does.
    #[error("not an age file")]
    NotAge,
    /// Its header is wrong.
    #[error("the age header is damaged")]
    Header,
    /// None of the identities opens it.
    #[error("the data is encrypted to other keys")]
    NotForUs,
    /// There is no identity to open it with.
    #[error("the data is encrypted, and no identity was specified")]
    NoIdentity,
    /// Its end is missing.
    #[error("the age file is truncated")]
    CutShort,
    /// Its bytes are not those that were encrypted.
    #[error("the age file is damaged: a chunk failed authentication")]
    Damaged,
    /// The input failed.
    #[error("cannot read")]
    Read(#[source] io::Error),
    /// The output failed.
    #[error("cannot write")]
    Write(#[source] io::Error),
}

impl SealError {
    /// Whether the bytes themselves are wrong.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::NotAge | Self::Header | Self::CutShort | Self::Damaged)
    }
}

impl Explain for SealError {
    fn kind(&self) -> FailureKind {
        if self.is_damage() { FailureKind::Damaged } else { FailureKind::Settings }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Recipient { .. } | Self::OtherRecipient { .. } => {
                advise!(
                    "specify the public key that age-keygen printed, or the output of age-keygen -y FILE"
                )
            }
            Self::BrokenRecipient { .. } => {
                advise!(
                    "copy the complete key on one line: a recipient has 62 characters; age-keygen -y FILE prints it"
                )
            }
            Self::BrokenIdentity { .. } => {
                advise!(
                    "copy the file that age-keygen wrote again: an identity has 74 characters, on one line"
                )
            }
            Self::ExampleRecipient { .. } => {
                advise!(
                    "generate a key pair with age-keygen, keep the key file, and specify the public key that it prints"
                )
            }
            Self::WriterKey { .. } | Self::WriterKeyOfOther { .. } => advise!(
                "create the file with `lifeboat init --print-writer-key`, on a machine that has a recipient's private key"
            ),
            Self::LineBreaksLost { .. } => advise!("write the file again with its line breaks"),
            Self::SecretRecipient { .. } => {
                advise!(
                    "specify the public key (age-keygen -y prints it), and check whether the secret key was exposed"
                )
            }
            Self::Identity { .. } | Self::NoKeys { .. } | Self::KeyFileSize { .. } => {
                advise!("specify a key file generated by age-keygen")
            }
            Self::KeyFile { .. } => advise!("check the path and the permissions of the file"),
            Self::NoPassphrase { .. } => {
                advise!("run on a terminal", "provide the passphrase" => Passphrase)
            }
            Self::Passphrase { .. } => advise!("provide the correct passphrase" => Passphrase),
            Self::Work { .. } | Self::NotByPassphrase { .. } => {
                advise!(
                    "decrypt the identities with the age command, and encrypt them again with age -p"
                )
            }
            Self::NotForUs | Self::NoIdentity => {
                advise!("specify the identity (private key) of one of the recipients" => Identities)
            }
            Self::NotAge | Self::Header | Self::CutShort | Self::Damaged => {
                advise!("the data is damaged: use another backup, or another copy of this one")
            }
            Self::Read(_) | Self::Write(_) => advise!("fix the cause above, then try again"),
        }
    }
}

/// Public keys to encrypt to; none means that nothing is encrypted.
#[derive(Clone, Default)]
pub struct Recipients {
    keys: Vec<x25519::Recipient>,
    pub(crate) shared_key: Option<Arc<SharedKey>>,
}

impl PartialEq for Recipients {
    fn eq(&self, other: &Self) -> bool {
        self.keys == other.keys
    }
}

impl Eq for Recipients {}

impl Recipients {
    /// No recipients: objects are not encrypted.
    pub fn none() -> Self {
        Self::default()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Adds a public key, `age1…`. One that is there already is not added again.
    pub fn add(&mut self, key: &str) -> Result<(), SealError> {
        // Files of variables for containers keep quotation marks.
        let key = key.trim().trim_matches(['"', '\'']);
        // What does not look public may be a secret in the wrong place, or have one behind it.
        let is_public = key.starts_with(RECIPIENT_START)
            && key.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
        let place = || if is_public { format!("{key:?}") } else { "a key".to_owned() };
        self.insert(parse_recipient(key, &place)?);
        Ok(())
    }

    /// Adds all public keys of a file: one a line, but for comments after `#`.
    pub fn add_file(&mut self, path: &Path) -> Result<(), SealError> {
        let recipients = parse_lines(path, &read_key_file(path)?, parse_recipient)?;
        recipients.into_iter().for_each(|recipient| self.insert(recipient));
        Ok(())
    }

    /// Without recipients, returns the public keys of the identities, so that a key that is given
    /// is used. `read` is not called if there are recipients, or if `wants_unencrypted` is set.
    pub fn or_identities<E>(
        self,
        wants_unencrypted: bool,
        read: impl FnOnce() -> Result<Identities, E>,
    ) -> Result<Self, E> {
        if self.is_empty() && !wants_unencrypted { Ok(read()?.recipients()) } else { Ok(self) }
    }

    /// The keys as text, in the order in which they were added.
    pub fn keys(&self) -> Vec<String> {
        self.keys.iter().map(ToString::to_string).collect()
    }

    /// Returns a copy with which all blocks share one key exchange. It holds a key that decrypts
    /// those blocks, so it should not outlive their plaintext.
    pub fn share_key(&self) -> Result<Self, SealError> {
        let key = (!self.is_empty()).then(|| SharedKey::new(&self.keys)).transpose()?;
        Ok(Self { keys: self.keys.clone(), shared_key: key.map(Arc::new) })
    }

    fn insert(&mut self, recipient: x25519::Recipient) {
        if !self.keys.contains(&recipient) {
            self.keys.push(recipient);
            self.shared_key = None;
        }
    }
}

impl FromStr for Recipients {
    type Err = SealError;

    /// A single public key.
    fn from_str(key: &str) -> Result<Self, SealError> {
        let mut recipients = Self::none();
        recipients.add(key)?;
        Ok(recipients)
    }
}

impl fmt::Debug for Recipients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.keys()).finish()
    }
}

/// Secret keys to decrypt with.
#[derive(Clone, Default)]
pub struct Identities {
    keys: Vec<x25519::Identity>,
    tag_policy: TagPolicy,
}

impl Identities {
    /// None: only what is not encrypted can be read.
    pub fn none() -> Self {
        Self::default()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Adds a secret key, `AGE-SECRET-KEY-1…`. `place` says in errors where it comes from.
    pub fn add(&mut self, key: &str, place: &str) -> Result<(), SealError> {
        self.keys.push(parse_identity(key.trim(), &|| place.to_owned())?);
        Ok(())
    }

    /// Adds all secret keys of a file, as `age-keygen` writes it. `passphrase` is asked only if `age -p` has
    /// encrypted the file.
    pub fn add_file(
        &mut self,
        path: &Path,
        passphrase: impl FnOnce(&Path) -> io::Result<SecretString>,
    ) -> Result<(), SealError> {
        self.extend(&Self::read_file(path, passphrase)?.0);
        Ok(())
    }

    /// Adds the keys of `other` that are new, and takes its policy if that has precedence.
    pub fn extend(&mut self, other: &Self) {
        for key in &other.keys {
            if self.keys.iter().all(|own| own.to_public() != key.to_public()) {
                self.keys.push(key.clone());
            }
        }
        self.set_tag_policy(other.tag_policy);
    }

    /// Whether a reader with these keys rejects untagged data.
    pub fn tag_policy(&self) -> TagPolicy {
        self.tag_policy
    }

    /// Sets the policy, unless the present one has precedence: the user's word over a key file's.
    pub fn set_tag_policy(&mut self, policy: TagPolicy) {
        self.tag_policy = self.tag_policy.max(policy);
    }

    /// The text of each secret key, with its public key.
    pub(crate) fn list_pairs(&self) -> impl Iterator<Item = (SecretString, String)> {
        self.keys.iter().map(|key| (key.to_string(), key.to_public().to_string()))
    }

    /// Returns the keys of a file, and its decrypted content. The file is read once, so it can be a
    /// pipe.
    pub fn read_file(
        path: &Path,
        passphrase: impl FnOnce(&Path) -> io::Result<SecretString>,
    ) -> Result<(Self, Zeroizing<Vec<u8>>), SealError> {
        let mut file = read_key_file(path)?;
        if is_encrypted(&file) {
            file = open_key_file(path, &file, passphrase)?;
        }
        let tag_policy = TagPolicy::of_key_file(&read_key_text(path, &file)?);
        Ok((Self { keys: parse_lines(path, &file, parse_identity)?, tag_policy }, file))
    }

    /// Creates a secret key, and returns it with the text of its file, as `age-keygen` writes it.
    pub fn generate() -> (Self, Zeroizing<String>) {
        let key = x25519::Identity::generate();
        let secret = key.to_string();
        let secret = age::secrecy::ExposeSecret::expose_secret(&secret);
        let file = Zeroizing::new(format!("# public key: {}\n{secret}\n", key.to_public()));
        (Self { keys: vec![key], ..Self::default() }, file)
    }

    /// The public keys that belong to them.
    pub fn recipients(&self) -> Recipients {
        let mut recipients = Recipients::none();
        self.keys.iter().for_each(|identity| recipients.insert(identity.to_public()));
        recipients
    }
}

impl fmt::Debug for Identities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identities").field("public", &self.recipients()).finish_non_exhaustive()
    }
}

fn parse_recipient(key: &str, place: &dyn Fn() -> String) -> Result<x25519::Recipient, SealError> {
    if key.to_ascii_uppercase().starts_with("AGE-SECRET-KEY-") || userfile::holds_key(key) {
        return Err(SealError::SecretRecipient { place: place() });
    }
    if EXAMPLES.contains(&key.to_ascii_lowercase().as_str()) {
        return Err(SealError::ExampleRecipient { place: place() });
    }
    key.parse().map_err(|_| match key.strip_prefix(RECIPIENT_START) {
        None => SealError::Recipient { place: place() },
        Some(rest) if names_other_kind(rest) => SealError::OtherRecipient { place: place() },
        Some(_) => SealError::BrokenRecipient { place: place() },
    })
}

/// Whether what follows `age1` is the name of a kind of key, a `1`, and a key: `yubikey1…`, `pq1…`. No key has a `1` in it.
fn names_other_kind(rest: &str) -> bool {
    let (kind, key) = rest.split_once('1').unwrap_or_default();
    (1..=KIND_CHARS_MAX).contains(&kind.len()) && key.len() > KIND_CHARS_MAX && !key.contains('1')
}

fn parse_identity(key: &str, place: &dyn Fn() -> String) -> Result<x25519::Identity, SealError> {
    key.parse().map_err(|_| match key.starts_with(IDENTITY_START) {
        true => SealError::BrokenIdentity { place: place() },
        false => SealError::Identity { place: place() },
    })
}

/// Each line that is neither empty nor a comment.
fn parse_lines<T>(
    path: &Path,
    file: &[u8],
    parse: impl Fn(&str, &dyn Fn() -> String) -> Result<T, SealError>,
) -> Result<Vec<T>, SealError> {
    let text = read_key_text(path, file)?;
    let mut keys = Vec::new();
    for (n, line) in text.lines().enumerate() {
        let line = line.trim().trim_matches(['"', '\'']);
        if !line.is_empty() && !line.starts_with('#') {
            keys.push(parse(line, &|| format!("line {} of {}", n + 1, name_of(path)))?);
        }
    }
    let path = path.to_owned();
    match keys.is_empty() {
        false => Ok(keys),
        true if text.contains(IDENTITY_START) => Err(SealError::LineBreaksLost { path }),
        true => Err(SealError::NoKeys { path }),
    }
}

pub(crate) fn read_key_text(path: &Path, file: &[u8]) -> Result<Zeroizing<String>, SealError> {
    userfile::decode(file)
        .map_err(|defect| SealError::KeyFile { path: path.to_owned(), source: defect.into() })
}

pub(crate) fn read_key_file(path: &Path) -> Result<Zeroizing<Vec<u8>>, SealError> {
    let file = userfile::read_bytes(path)
        .map_err(|source| SealError::KeyFile { path: path.to_owned(), source })?;
    if file.len() as u64 > KEY_FILE_BYTES_MAX {
        return Err(SealError::KeyFileSize { path: path.to_owned() });
    }
    Ok(file)
}

/// As much as a file of keys may have, at most, into memory that does not move while it grows.
fn read_secret(input: impl Read) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(64 << 10));
    input.take(KEY_FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn is_encrypted(file: &[u8]) -> bool {
    file.starts_with(MAGIC) || is_armored(file)
}

fn is_armored(file: &[u8]) -> bool {
    let file = file.strip_prefix(b"\xef\xbb\xbf").unwrap_or(file);
    file.trim_ascii_start().starts_with(b"-----BEGIN AGE ENCRYPTED FILE")
}

/// Opens a file of identities that `age -p` has encrypted, armored or not.
fn open_key_file(
    path: &Path,
    file: &[u8],
    passphrase: impl FnOnce(&Path) -> io::Result<SecretString>,
) -> Result<Zeroizing<Vec<u8>>, SealError> {
    let path = || path.to_owned();
    let broken = |error| match error {
        DecryptError::ExcessiveWork { required, .. } => {
            SealError::Work { path: path(), work_factor: required }
        }
        DecryptError::DecryptionFailed | DecryptError::KeyDecryptionFailed => {
            SealError::Passphrase { path: path() }
        }
        DecryptError::Io(source) => SealError::KeyFile { path: path(), source },
        _ => SealError::KeyFile { path: path(), source: damaged() },
    };
    let file = file.strip_prefix(b"\xef\xbb\xbf").unwrap_or(file);
    // Armor is decoded whole, before anything reads it. Its errors may quote the file.
    let mut plain = Vec::new();
    ArmoredReader::new(file)
        .read_to_end(&mut plain)
        .map_err(|_| SealError::KeyFile { path: path(), source: damaged() })?;
    let decryptor = Decryptor::new_buffered(plain.as_slice()).map_err(broken)?;
    if !decryptor.is_scrypt() {
        return Err(SealError::NotByPassphrase { path: path() });
    }
    let passphrase =
        passphrase(&path()).map_err(|source| SealError::NoPassphrase { path: path(), source })?;
    let mut identity = scrypt::Identity::new(passphrase);
    identity.set_max_work_factor(WORK_FACTOR_MAX);
    let identities: [&dyn age::Identity; 1] = [&identity];
    let reader = decryptor.decrypt(identities.into_iter()).map_err(broken)?;
    read_secret(reader).map_err(|_| SealError::KeyFile { path: path(), source: damaged() })
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the encrypted file is damaged")
}

/// Encrypts what is written to it, if there are recipients.
pub(super) enum Sealer<W: Write> {
    Plain(W),
    Sealed(StreamWriter<W>),
}

impl<W: Write> Sealer<W> {
    pub(super) fn new(recipients: &Recipients, output: W) -> Result<Self, SealError> {
        if recipients.is_empty() {
            return Ok(Self::Plain(output));
        }
        Self::encrypt(recipients.keys.iter().map(|key| key as &dyn age::Recipient), output)
    }

    pub(super) fn encrypt<'a>(
        keys: impl Iterator<Item = &'a dyn age::Recipient>,
        output: W,
    ) -> Result<Self, SealError> {
        let encryptor = Encryptor::with_recipients(keys).map_err(|error| match error {
            EncryptError::Io(error) => SealError::Write(error),
            error => SealError::Write(io::Error::other(error)),
        })?;
        encryptor.wrap_output(output).map(Self::Sealed).map_err(SealError::Write)
    }

    /// Writes the end, without which it would be cut short.
    pub(super) fn finish(self) -> Result<W, SealError> {
        match self {
            Self::Plain(output) => Ok(output),
            Self::Sealed(writer) => writer.finish().map_err(SealError::Write),
        }
    }
}

impl<W: Write> Write for Sealer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(output) => output.write(bytes),
            Self::Sealed(writer) => writer.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(output) => output.flush(),
            Self::Sealed(writer) => writer.flush(),
        }
    }
}

/// A header that was read already, and what follows it.
type HeaderAnd<R> = Chain<Cursor<Vec<u8>>, BufReader<CipherReader<R>>>;

/// Decrypts what is read through it, if it is encrypted.
pub(super) enum Opener<R: Read> {
    Plain(CipherReader<R>),
    // Boxed for its size.
    Sealed(Box<StreamReader<HeaderAnd<R>>>),
}

impl<R: Read> Opener<R> {
    /// Takes the input as it is.
    pub(super) fn plain(input: R) -> Self {
        Self::Plain(CipherReader(input))
    }

    /// Reads the header of an encrypted input.
    pub(super) fn sealed(identities: &Identities, input: R) -> Result<Self, SealError> {
        let mut input = BufReader::with_capacity(64 << 10, CipherReader(input));
        let header = read_header(&mut input)?;
        let reader = start_decrypting(identities, Cursor::new(header).chain(input))?;
        Ok(Self::Sealed(Box::new(reader)))
    }
}

/// Decrypts the header, whose size [`read_header`] must have checked.
pub(super) fn start_decrypting<R: BufRead>(
    identities: &Identities,
    input: R,
) -> Result<StreamReader<R>, SealError> {
    if identities.is_empty() {
        return Err(SealError::NoIdentity);
    }
    let keys = identities.keys.iter().map(|key| key as &dyn age::Identity);
    Decryptor::new_buffered(input).and_then(|decryptor| decryptor.decrypt(keys)).map_err(opened)
}

impl<R: Read> Read for Opener<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(input) => input.read(buffer),
            Self::Sealed(reader) => reader.read(buffer),
        }
    }
}

/// All up to the MAC, but never more than [`HEADER_BYTES_MAX`]: the parser of `age` itself has no bound.
pub(super) fn read_header(input: &mut impl BufRead) -> Result<Vec<u8>, SealError> {
    let mut header = Vec::new();
    let mut input = input.take(HEADER_BYTES_MAX);
    loop {
        let line = header.len();
        let bytes = input.read_until(b'\n', &mut header).map_err(read_failed)?;
        let line = header.get(line..).unwrap_or_default();
        if line.len() == header.len() && line != MAGIC {
            return Err(SealError::NotAge);
        }
        if bytes == 0 || !line.ends_with(b"\n") {
            let is_over = input.limit() == 0;
            return Err(if is_over { SealError::Header } else { SealError::CutShort });
        }
        if line.starts_with(HEADER_END) {
            return Ok(header);
        }
    }
}

fn opened(error: DecryptError) -> SealError {
    match error {
        DecryptError::NoMatchingKeys => SealError::NotForUs,
        DecryptError::Io(error) => read_failed(error),
        _ => SealError::Header,
    }
}

/// Marks the errors of an input, so that they are not taken for those of the decryption around it.
pub(super) struct CipherReader<R>(pub(super) R);

/// An error of the input itself.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct SourceError(io::Error);

impl<R: Read> Read for CipherReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::Interrupted => error,
            _ => io::Error::other(SourceError(error)),
        })
    }
}

impl<R: Seek> Seek for CipherReader<R> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.0.seek(position).map_err(|error| io::Error::other(SourceError(error)))
    }
}

/// What an error that came out of an [`Opener`] means.
pub(super) fn read_failed(error: io::Error) -> SealError {
    match error.downcast::<SourceError>() {
        Ok(SourceError(error)) => SealError::Read(error),
        Err(error) => match error.kind() {
            io::ErrorKind::UnexpectedEof => SealError::CutShort,
            io::ErrorKind::InvalidData => SealError::Damaged,
            _ => SealError::Read(error),
        },
    }
}

#[cfg(test)]
mod tests;
