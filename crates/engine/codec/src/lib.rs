//! How objects are stored: compressed, then encrypted, by threads, while they travel.
//!
//! ```text
//!   content ──▶ zstd in frames of 4 MiB ──▶ age, if there are recipients ──▶ stored
//!      └ SHA-256, bytes                                      SHA-256, bytes ┘
//! ```
//!
//! What is stored is what the stock commands make and read: `age -d -i FILE db.zst.age | zstd -d`.
//!
//! * Nothing is held whole: a few blocks for each core, and a few pieces on their way to the store.
//! * [`download`] has proved every byte when it returns [`Ok`]: frames by their checksums, encrypted pieces
//!   by their tags, and both ends by the digests that are [`ExpectedObject`]. Its output is written before that,
//!   so on an error it is not to be believed.
//! * A future that is dropped leaves no object, and ends its threads as soon as they touch either end.
//!   What they *read* from must give an error, or bytes, once nobody wants them any more.
//! * A panic of a thread becomes a panic of the caller.
//!
//! The level is [`LEVEL_DEFAULT`]. On databases of Kubernetes objects and of our benchmarks level 1 took half
//! the time of level 3, and made *less* of them: identifiers that never repeat are where a deeper search
//! finds short matches that cost more than they save.

mod bandwidth;
mod block;
mod bridge;
mod decrypted;
mod frames;
mod ordered;
mod reseal;
mod seal;
mod shared_key;
mod tags;

pub use bandwidth::{Bandwidth, BandwidthError};
pub use block::{decode_block, encode_block};
pub use decrypted::DecryptedFile;
pub use frames::{FRAME_BYTES, FrameError};
pub use ordered::workers;
pub use reseal::{ResealRequest, prove_stored, reseal};
pub use seal::{Identities, Recipients, SealError, SecretString};
pub use tags::{ClusterKeys, REQUIRE_TAGS_COMMENT, TAG_BYTES, TagKeys, TagPolicy};

use advice::{Advice, Explain, FailureKind, advise};
use bridge::CodecThread;
use frames::PassError;
use futures::future::{Either, select};
use ring::digest::{Context, SHA256};
use seal::{Opener, Sealer};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::io::{self, Read, Write};
use std::pin::pin;
use stores::{ObjectWriter, Store, StoreError};

/// The level of compression unless another is asked for.
pub const LEVEL_DEFAULT: i32 = 1;

/// At the default level, two threads compress faster than etcd sends. More would only use memory.
const DEFAULT_LEVEL_WORKERS_MAX: usize = 2;

/// How an object is to be stored.
#[derive(Clone, Debug)]
pub struct Encoding {
    /// The level of zstd. Users choose from 1 to 19; negative levels are faster.
    pub level: i32,
    /// Who can read it; everyone if there are none.
    pub recipients: Recipients,
    /// The keys that tag it, so that a reader can tell it from a stranger's.
    pub tag_keys: TagKeys,
    /// A limit for what is sent, shared with all who hold a clone of it.
    pub bandwidth: Option<Bandwidth>,
}

impl Default for Encoding {
    fn default() -> Self {
        Self {
            level: LEVEL_DEFAULT,
            recipients: Recipients::none(),
            tag_keys: TagKeys::default(),
            bandwidth: None,
        }
    }
}

impl Encoding {
    /// Whether objects are encrypted, and so have names that end with `.age`.
    pub fn is_encrypted(&self) -> bool {
        !self.recipients.is_empty()
    }

    /// Without recipients, encrypts to those of the writer keys, unless the user allows cleartext.
    /// Fails if no recipient could check the tags.
    pub fn fit_writer_keys(&mut self, may_expose: bool) -> Result<(), SealError> {
        if !self.is_encrypted() && !may_expose {
            self.tag_keys.list_named_recipients().try_for_each(|key| self.recipients.add(key))?;
        }
        self.tag_keys.check_recipients(&self.recipients)
    }
}

/// Bytes and their digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentDigest {
    /// How many bytes there are.
    pub bytes: u64,
    /// SHA-256 of all of them, hexadecimal.
    pub sha256: String,
}

/// An input that knows the digest of what was read from it.
pub trait DigestedRead: Read + Send {
    /// Returns the size and digest of all input. Called once the input has ended.
    fn digest(&self) -> io::Result<ContentDigest>;
}

/// Computes the digest of `input` as it is read.
pub fn digesting(input: impl Read + Send + 'static) -> Box<dyn DigestedRead> {
    Box::new(DigestingStream::new(input))
}

/// What an object must turn out to be, and for whom it is encrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedObject {
    /// The bytes that a reader gets back.
    pub content: ContentDigest,
    /// How it is stored.
    pub stored: ContentDigest,
    /// The keys that it is encrypted to.
    pub recipients: Vec<String>,
}

/// Which end of the codec something is said of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectEnd {
    /// What was backed up.
    Content,
    /// What lies in the store.
    Stored,
}

impl fmt::Display for ObjectEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Content => "content",
            Self::Stored => "stored bytes",
        })
    }
}

/// Why an object could not be stored or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum CodecError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// What is to be stored cannot be read, or the stored bytes of [`decode`].
    #[error("cannot read {object}")]
    Read { object: String, source: io::Error },
    /// What was read cannot be written, or the stored bytes of [`encode`].
    #[error("cannot write {object}")]
    Write { object: String, source: io::Error },
    /// zstd refuses to compress.
    #[error("cannot compress {object}: {reason}")]
    Compress { object: String, reason: &'static str },
    /// It is not what zstd wrote.
    #[error("cannot decompress {object}")]
    Frame { object: String, source: FrameError },
    /// It cannot be encrypted, or is not what age wrote.
    #[error("{}", describe_seal_error(.object, .source))]
    Seal { object: String, source: SealError },
    /// None of the identities opens it. `tried` has their public keys.
    #[error("cannot decrypt {object}: it is encrypted to {}, {}", .recipients.join(", "), describe_tried(.tried))]
    NotForUs { object: String, recipients: Vec<String>, tried: Vec<String> },
    /// It is not what it should be.
    #[error(
        "checksum mismatch in the {end} of {object}: expected {expected_bytes} bytes with \
         SHA-256 {expected_hash}, found {found_bytes} with {found_hash}",
        expected_bytes = .expected.bytes,
        expected_hash = .expected.sha256,
        found_bytes = .found.bytes,
        found_hash = .found.sha256,
    )]
    Mismatch { object: String, end: ObjectEnd, expected: ContentDigest, found: ContentDigest },
    /// It has another size than it should have.
    #[error("size mismatch in the {end} of {object}: expected {expected} bytes, found {found}{}", if *.is_at_least { " or more" } else { "" })]
    Size { object: String, end: ObjectEnd, expected: u64, found: u64, is_at_least: bool },
    /// The machine gives no thread.
    #[error("cannot start a thread")]
    Thread(#[source] io::Error),
}

fn describe_seal_error(object: &str, error: &SealError) -> String {
    match error.is_damage() {
        true => format!("the stored object {object} is damaged"),
        false => format!("cannot encrypt or decrypt {object}"),
    }
}

impl CodecError {
    /// Whether the object itself is wrong, rather than the way to it.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Frame { .. } | Self::Mismatch { .. } | Self::Size { .. } => true,
            Self::Seal { source, .. } => source.is_damage(),
            Self::Store(StoreError::NotFound { .. }) => true,
            _ => false,
        }
    }

    fn of(object: &str, error: PassError) -> Self {
        let object = object.to_owned();
        match error {
            PassError::Frame(source) => Self::Frame { object, source },
            PassError::Read(error) => Self::sealed(&object, seal::read_failed(error)),
            PassError::Write(source) => Self::Write { object, source },
            PassError::Compress(reason) => Self::Compress { object, reason },
            PassError::Thread(source) => Self::Thread(source),
            PassError::Stopped => {
                let source = io::Error::other("the output was closed");
                Self::Write { object, source }
            }
        }
    }

    fn sealed(object: &str, error: SealError) -> Self {
        let object = object.to_owned();
        match error {
            SealError::Read(source) => Self::Read { object, source },
            SealError::Write(source) => Self::Write { object, source },
            source => Self::Seal { object, source },
        }
    }
}

impl Explain for CodecError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Store(error) if error.is_unreachable() => FailureKind::StoreUnreachable,
            _ if self.is_damage() => FailureKind::Damaged,
            _ => FailureKind::Failed,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Store(error) => error.advice(),
            Self::Read { .. } | Self::Write { .. } => {
                advise!("fix the cause above, then try again")
            }
            Self::Compress { .. } => advise!("specify a level between 1 and 19"),
            Self::Frame { source: FrameError::Window { .. }, .. } => {
                advise!(
                    "decompress the file with `zstd -d --long=31` first; Lifeboat's own backups never need this"
                )
            }
            Self::Frame { source: FrameError::Dictionary { .. }, .. } => {
                advise!(
                    "decompress the file with `zstd -d -D DICTIONARY` first; Lifeboat's own backups never need this"
                )
            }
            Self::Frame { .. } | Self::Mismatch { .. } | Self::Size { .. } => {
                advise!("the data is damaged: use another backup, or another copy of this one")
            }
            Self::Seal { source, .. } => source.advice(),
            Self::NotForUs { tried, .. } if tried.is_empty() => {
                advise!("specify the identity (private key) of one of these recipients" => Identities)
            }
            Self::NotForUs { .. } => advise!(
                "find the matching key file (`age-keygen -y FILE` prints its recipient), and specify it" => Identities
            ),
            Self::Thread(_) => {
                advise!("raise the thread limit, or stop other processes on this machine")
            }
        }
    }
}

/// An object at both its ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectEnds {
    /// The bytes that a reader gets back.
    pub content: ContentDigest,
    /// How it is stored.
    pub stored: ContentDigest,
}

/// An object that is stored but for its completion. Dropped, it leaves nothing.
#[must_use = "the object is not there before it is finished"]
pub struct PendingUpload {
    /// The bytes that were read from the input.
    pub content: ContentDigest,
    /// The bytes that were sent to the store.
    pub stored: ContentDigest,
    writer: Box<dyn ObjectWriter>,
}

impl PendingUpload {
    /// Completes the object: from now on it is listed.
    pub async fn finish(self) -> Result<ObjectEnds, StoreError> {
        self.writer.finish().await?;
        Ok(ObjectEnds { content: self.content, stored: self.stored })
    }

    /// Gives it up, and removes what was stored of it.
    pub async fn abort(self) -> Result<(), StoreError> {
        self.writer.abort().await
    }
}

impl fmt::Debug for PendingUpload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Uploaded")
            .field("content", &self.content)
            .field("stored", &self.stored)
            .finish_non_exhaustive()
    }
}

/// What was read, and where it went.
#[derive(Debug)]
pub struct DownloadedObject<W> {
    /// The output, all of it written but not flushed.
    pub output: W,
    /// What it is, as expected.
    pub ends: ObjectEnds,
}

/// Stores all that `input` gives, but for the completion of the object, so that the caller can wait for its
/// own verdict on the content. `progress` is called with the bytes of content done.
///
/// # Errors
///
/// Nothing is left in the store. An `input` that waits when the store fails is waited for by its thread, not
/// by the caller.
pub async fn upload(
    store: &Store,
    path: &str,
    input: impl Read + Send + 'static,
    encoding: &Encoding,
    progress: impl Fn(u64) + Send + 'static,
) -> Result<PendingUpload, CodecError> {
    upload_digested(store, path, digesting(input), encoding, progress, std::future::pending()).await
}

/// Like [`upload`], for an input that provides its own digest.
///
/// When `stop` is ready, the upload is aborted before its next write.
pub async fn upload_digested(
    store: &Store,
    path: &str,
    input: Box<dyn DigestedRead>,
    encoding: &Encoding,
    progress: impl Fn(u64) + Send + 'static,
    stop: impl Future<Output = ()>,
) -> Result<PendingUpload, CodecError> {
    let mut writer = store.writer(path).await?;
    let encoded = encode_and_send(&mut *writer, path, input, encoding, progress, stop).await;
    match encoded {
        Ok(ObjectEnds { content, stored }) => Ok(PendingUpload { content, stored, writer }),
        Err(error) => {
            // The first error is the one to tell, and what stays behind is listed nowhere.
            let _ = writer.abort().await;
            Err(error)
        }
    }
}

async fn encode_and_send(
    writer: &mut dyn ObjectWriter,
    path: &str,
    mut input: Box<dyn DigestedRead>,
    encoding: &Encoding,
    progress: impl Fn(u64) + Send + 'static,
    stop: impl Future<Output = ()>,
) -> Result<ObjectEnds, CodecError> {
    let (mut outlet, mut drain) = bridge::open_outlet();
    let (object, encoding) = (path.to_owned(), encoding.clone());
    let bandwidth = encoding.bandwidth.clone();
    let job = CodecThread::spawn(move || {
        let ends = encode_digested(&object, &mut *input, &mut outlet, &encoding, &progress)?;
        outlet.finish().map_err(|source| CodecError::Write { object, source })?;
        Ok(ends)
    });
    let job = job.map_err(CodecError::Thread)?;
    // A write is never dropped, because a bucket could not abort the upload after that.
    let mut stop = pin!(stop);
    loop {
        match select(stop.as_mut(), pin!(drain.next_piece(bandwidth.as_ref()))).await {
            Either::Left(_) => return Err(CodecError::of(path, PassError::Stopped)),
            Either::Right((Some(piece), _)) => writer.write(piece).await?,
            Either::Right((None, _)) => return job.join().await,
        }
    }
}

/// Reads an object into `output`, and proves that it is what it should be. It is decrypted if its name ends
/// with `.age`. `progress` is called with the bytes of content done.
///
/// # Errors
///
/// Any difference is an error. What was written to `output` until then is not to be used.
pub async fn download<W: Write + Send + 'static>(
    store: &Store,
    path: &str,
    expected: &ExpectedObject,
    identities: &Identities,
    mut output: W,
    progress: impl Fn(u64) + Send + 'static,
) -> Result<DownloadedObject<W>, CodecError> {
    let stream = store.reader(path).await?;
    let (feeder, inlet) = bridge::open_inlet();
    let job = {
        let (object, expected) = (path.to_owned(), expected.clone());
        let identities = path.ends_with(".age").then(|| identities.clone());
        CodecThread::spawn(move || {
            let decoding = DecodeOptions {
                object: &object,
                identities: identities.as_ref(),
                expected: Some(&expected),
                workers: workers(),
            };
            let ends = decode(inlet, &mut output, &decoding, &progress)?;
            Ok(DownloadedObject { output, ends })
        })
        .map_err(CodecError::Thread)?
    };
    let fed = feeder.feed_object(stream).await?;
    match (job.join().await, fed) {
        // Whatever was made of half an object: that it is half is the reason.
        (Err::<_, CodecError>(error), Some(found))
            if error.is_damage() && found < expected.stored.bytes =>
        {
            Err(CodecError::Size {
                object: path.to_owned(),
                end: ObjectEnd::Stored,
                expected: expected.stored.bytes,
                found,
                is_at_least: false,
            })
        }
        (result, _) => result,
    }
}

/// Compresses and encrypts all of `input` into `output`, whose name is `object` in errors.
pub fn encode(
    object: &str,
    input: impl Read + Send,
    mut output: impl Write,
    encoding: &Encoding,
    progress: &dyn Fn(u64),
) -> Result<ObjectEnds, CodecError> {
    encode_digested(object, &mut DigestingStream::new(input), &mut output, encoding, progress)
}

fn encode_digested(
    object: &str,
    mut content: &mut dyn DigestedRead,
    output: &mut dyn Write,
    encoding: &Encoding,
    progress: &dyn Fn(u64),
) -> Result<ObjectEnds, CodecError> {
    // The input is anyone's: its errors mean nothing to us.
    let unread = |source| CodecError::Read { object: object.to_owned(), source };
    let workers = match encoding.level {
        ..=LEVEL_DEFAULT => workers().min(DEFAULT_LEVEL_WORKERS_MAX),
        _ => workers(),
    };
    let stored = DigestingStream::new(output);
    let mut sealer = Sealer::new(&encoding.recipients, stored)
        .map_err(|error| CodecError::sealed(object, error))?;
    frames::compress(&mut content, &mut sealer, encoding.level, workers, progress).map_err(
        |error| match error {
            PassError::Read(source) => unread(source),
            error => CodecError::of(object, error),
        },
    )?;
    let stored = sealer.finish().map_err(|error| CodecError::sealed(object, error))?;
    Ok(ObjectEnds { content: content.digest().map_err(unread)?, stored: stored.finish_digest() })
}

/// How [`decode`] is to read.
#[derive(Clone, Debug)]
pub struct DecodeOptions<'a> {
    /// The name in errors.
    pub object: &'a str,
    /// With what to decrypt; nothing for what is not encrypted.
    pub identities: Option<&'a Identities>,
    /// What it must turn out to be, if that is known.
    pub expected: Option<&'a ExpectedObject>,
    /// With more than 1, a thread of its own decrypts and decompresses; else the caller does.
    pub workers: usize,
}

/// Decrypts and decompresses all of `input`, as [`download`] does.
pub fn decode(
    input: impl Read + Send,
    output: impl Write,
    decoding: &DecodeOptions<'_>,
    progress: &dyn Fn(u64),
) -> Result<ObjectEnds, CodecError> {
    let object = decoding.object;
    let limit =
        |end: fn(&ExpectedObject) -> &ContentDigest| decoding.expected.map(|e| end(e).bytes);
    let mut stored = DigestingStream::new(input).at_most(limit(|e| &e.stored));
    let mut content = DigestingStream::new(output).at_most(limit(|e| &e.content));
    let passed = decode_stream(&mut stored, &mut content, decoding, progress);
    for (end, exceeded) in [
        (ObjectEnd::Stored, stored.limit_exceeded()),
        (ObjectEnd::Content, content.limit_exceeded()),
    ] {
        if let Some((expected, found)) = exceeded {
            let object = object.to_owned();
            return Err(CodecError::Size { object, end, expected, found, is_at_least: true });
        }
    }
    passed?;
    let ends = ObjectEnds { content: content.finish_digest(), stored: stored.finish_digest() };
    if let Some(expected) = decoding.expected {
        check_digest(object, ObjectEnd::Stored, &expected.stored, &ends.stored)?;
        check_digest(object, ObjectEnd::Content, &expected.content, &ends.content)?;
    }
    Ok(ends)
}

fn decode_stream(
    stored: &mut (impl Read + Send),
    content: &mut impl Write,
    decoding: &DecodeOptions<'_>,
    progress: &dyn Fn(u64),
) -> Result<(), CodecError> {
    let mut opener = match decoding.identities {
        None => Opener::plain(stored),
        Some(identities) => Opener::sealed(identities, stored).map_err(|error| {
            explain_unopened(decoding.object, decoding.expected, identities, error)
        })?,
    };
    frames::decompress(&mut opener, content, decoding.workers, progress)
        .map_err(|error| CodecError::of(decoding.object, error))
}

/// Why an object cannot be opened. Where one of our keys is among those that it was encrypted to, its own head is at
/// fault: a single wrong bit there makes every key the wrong one.
fn explain_unopened(
    object: &str,
    expected: Option<&ExpectedObject>,
    identities: &Identities,
    error: SealError,
) -> CodecError {
    let expected = expected.map(|expected| &expected.recipients);
    let Some(recipients) = expected.filter(|recipients| !recipients.is_empty()) else {
        return CodecError::sealed(object, error);
    };
    let object = object.to_owned();
    let tried = identities.recipients().keys();
    let is_ours = tried.iter().any(|key| recipients.contains(key));
    match error {
        SealError::Read(_) | SealError::Write(_) => CodecError::sealed(&object, error),
        error if is_ours && !error.is_damage() => CodecError::sealed(&object, SealError::Header),
        SealError::NotForUs | SealError::NoIdentity => {
            CodecError::NotForUs { object, recipients: recipients.clone(), tried }
        }
        error => CodecError::sealed(&object, error),
    }
}

fn describe_tried(public_keys: &[String]) -> String {
    match public_keys {
        [] => "and no private key was specified".to_owned(),
        keys => format!("but the private key is the wrong one: it is for {}", keys.join(", ")),
    }
}

/// Whether one end of an object is what it should be.
fn check_digest(
    object: &str,
    end: ObjectEnd,
    expected: &ContentDigest,
    found: &ContentDigest,
) -> Result<(), CodecError> {
    if expected.bytes == found.bytes && expected.sha256.eq_ignore_ascii_case(&found.sha256) {
        return Ok(());
    }
    let object = object.to_owned();
    Err(CodecError::Mismatch { object, end, expected: expected.clone(), found: found.clone() })
}

/// Counts and digests what goes through.
struct DigestingStream<T> {
    inner: T,
    sha256: Context,
    bytes: u64,
    bytes_max: Option<u64>,
}

impl<T> DigestingStream<T> {
    fn new(inner: T) -> Self {
        Self { inner, sha256: Context::new(&SHA256), bytes: 0, bytes_max: None }
    }

    /// Refuses what goes beyond.
    fn at_most(self, bytes_max: Option<u64>) -> Self {
        Self { bytes_max, ..self }
    }

    /// Returns the digest so far, with the number of bytes.
    fn finish_digest(&self) -> ContentDigest {
        let digest = self.sha256.clone().finish();
        let sha256 = digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        ContentDigest { bytes: self.bytes, sha256 }
    }

    /// How many there should have been at most, and were, if that is what stopped it.
    fn limit_exceeded(&self) -> Option<(u64, u64)> {
        self.bytes_max.filter(|max| self.bytes > *max).map(|max| (max, self.bytes))
    }

    fn take_note(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.sha256.update(bytes);
        self.bytes += bytes.len() as u64;
        // Told by `exceeded`, whatever becomes of this error on its way.
        if self.limit_exceeded().is_some() {
            Err(io::Error::other("more than expected"))
        } else {
            Ok(())
        }
    }
}

impl<R: Read> Read for DigestingStream<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.inner.read(buffer)?;
        self.take_note(buffer.get(..bytes).unwrap_or_default())?;
        Ok(bytes)
    }
}

impl<R: Read + Send> DigestedRead for DigestingStream<R> {
    fn digest(&self) -> io::Result<ContentDigest> {
        Ok(self.finish_digest())
    }
}

impl<W: Write> Write for DigestingStream<W> {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        let bytes = self.inner.write(buffer)?;
        self.take_note(buffer.get(..bytes).unwrap_or_default())?;
        Ok(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
