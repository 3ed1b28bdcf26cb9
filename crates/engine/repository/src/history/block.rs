//! A block of a segment: an open index, a payload that is compressed and may be encrypted, and a checksum of both.
//!
//! `docs/internals/repository-format.md` has the diagram. A block depends on no other, so segments are merged by writing their blocks
//! one after the other, and a segment that has lost its end is read up to there.

use super::{RevisionRange, TimelineId, tags::TAG_FIELD_BYTES};
use crate::Manifest;
use bytes::{Buf, BufMut, Bytes};
use codec::{CodecError, Encoding, Identities, Recipients, decode_block, encode_block};
use crc32c::crc32c;
use jiff::Timestamp;
use units::Revision;

const MAGIC: &[u8; 4] = b"LBHS";
const FORMAT: u32 = 2;

/// Magic, format, the length of the block, and the checksum of these three. Every later format begins with the same.
const FRAME_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 4;

/// The size of a block that has neither revisions nor content. It only shows that a capture ran.
pub const EMPTY_BLOCK_BYTES: u64 = 84;

/// The most bytes of a block, and of its content. A revision is never split, so this is also the limit of one revision.
pub const BLOCK_BYTES_MAX: usize = 1 << 30;

/// What is known of users and roles, which no watch shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AuthState {
    /// A number that changes with them.
    pub fingerprint: u32,
    /// When a change was last seen, or the epoch. A backup from before has other users or roles.
    pub changed: Timestamp,
}

/// What a block says without a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockIndex {
    /// The timeline that it belongs to.
    pub timeline: TimelineId,
    /// The revision before its first one.
    pub after: Revision,
    /// For each of its revisions, when it was received.
    pub times: Vec<Timestamp>,
    /// Nothing else was received until this time.
    pub until: Timestamp,
    /// No write that etcd had acknowledged by this time has a later revision than the block. It is far before `until` while a
    /// capture is behind.
    pub caught_up: Timestamp,
    /// By this a capture that goes on from here recognises the last revision. It is 0 if that is not known.
    pub fingerprint: u32,
    /// Users and roles at its end.
    pub auth: AuthState,
}

impl BlockIndex {
    /// The changes that the block holds.
    pub fn revisions(&self) -> RevisionRange {
        RevisionRange {
            after: self.after,
            last: self.after.saturating_add(self.times.len() as u64),
        }
    }

    /// Bytes 16 to 67 of a block.
    pub(super) fn encode_position(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_u32(self.timeline.number);
        bytes.put_i64(self.timeline.began.as_microsecond());
        bytes.put_i64(self.after.0);
        bytes.put_i64(self.until.as_microsecond());
        bytes.put_i64(self.caught_up.as_microsecond());
        bytes.put_u32(self.fingerprint);
        bytes.put_u32(self.auth.fingerprint);
        bytes.put_i64(self.auth.changed.as_microsecond());
        bytes
    }

    /// The bytes from offset 76 to the payload: the number of revisions, and their times.
    pub(super) fn encode_times(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        // A block with more revisions exceeds its size limit, and is never stored.
        bytes.put_u32(u32::try_from(self.times.len()).unwrap_or(u32::MAX));
        self.times.iter().for_each(|time| bytes.put_i64(time.as_microsecond()));
        bytes
    }

    /// Each revision with its time.
    pub fn dated_revisions(&self) -> impl Iterator<Item = (Revision, Timestamp)> {
        (1..).zip(&self.times).map(|(count, time)| (self.after.saturating_add(count), *time))
    }
}

/// A block whose checksums are right. Cheap to clone, but for its times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// What it says without a key.
    pub index: BlockIndex,
    /// Whether its content takes a key.
    pub is_encrypted: bool,
    recipients_sum: u32,
    content_bytes: usize,
    payload: Bytes,
    whole: Bytes,
}

/// Why a segment cannot be read to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockError {
    /// The segment ends inside a block.
    #[error("the block at byte {0} is truncated")]
    CutShort(usize),
    /// A checksum is wrong, or a field is impossible.
    #[error("the block at byte {0} is damaged")]
    Damaged(usize),
    /// Whole blocks are missing, or are of another segment.
    #[error("the segment's blocks do not match its name")]
    Misnamed,
    /// It has a format to come.
    #[error(
        "written by a newer Lifeboat (format {0}); this version supports up to format {FORMAT}"
    )]
    Format(u32),
}

impl Block {
    /// Makes a block of its content. Times are cut to whole microseconds.
    pub fn seal(
        index: &BlockIndex,
        content: &[u8],
        encoding: &Encoding,
    ) -> Result<Self, CodecError> {
        let object = index.revisions().to_string();
        let payload =
            if content.is_empty() { Vec::new() } else { encode_block(&object, content, encoding)? };
        let narrow = |number: usize| {
            let narrowed = u32::try_from(number).ok().filter(|_| number <= BLOCK_BYTES_MAX);
            narrowed.ok_or_else(|| CodecError::Compress {
                object: object.clone(),
                reason: "the segment exceeds 1 GiB",
            })
        };
        let mut head = index.encode_position();
        head.put_u32(sum_recipients(encoding.recipients.keys()));
        head.put_u32(narrow(content.len())?);
        head.extend(index.encode_times());

        let length = FRAME_BYTES + head.len() + payload.len() + CHECKSUM_BYTES;
        let mut whole = Vec::with_capacity(length);
        whole.put_slice(MAGIC);
        whole.put_u32(FORMAT);
        whole.put_u32(narrow(length)?);
        whole.put_u32(crc32c(&whole));
        whole.put_slice(&head);
        whole.put_slice(&payload);
        whole.put_u32(crc32c(&whole[FRAME_BYTES..]));
        Ok(Self::parse_body(whole.into(), FORMAT).expect("it was just written"))
    }

    /// Decrypts and decompresses the content. Errors call the block `object`.
    pub fn open(&self, object: &str, identities: &Identities) -> Result<Vec<u8>, CodecError> {
        if self.content_bytes == 0 {
            return Ok(Vec::new());
        }
        decode_block(
            object,
            &self.payload,
            self.content_bytes,
            self.is_encrypted.then_some(identities),
        )
    }

    /// Whether these recipients can read its content, and no others.
    pub(super) fn is_sealed_for(&self, recipients: &Recipients) -> bool {
        self.content_bytes == 0 || self.recipients_sum == sum_recipients(recipients.keys())
    }

    /// Whether it is encrypted to other recipients than the backup.
    pub fn has_other_keys(&self, backup: &Manifest) -> bool {
        self.is_encrypted
            && self.content_bytes > 0
            && self.recipients_sum != sum_recipients(backup.expected_db().recipients)
    }

    /// Whether both are the same but for their keys and tags, judged without a key.
    pub(super) fn is_copy_of(&self, other: &Self) -> bool {
        self.index == other.index
            && self.content_bytes.abs_diff(other.content_bytes).is_multiple_of(TAG_FIELD_BYTES)
    }

    /// The block as it is stored.
    pub fn bytes(&self) -> &Bytes {
        &self.whole
    }

    /// The segment that consists of these blocks.
    pub fn concat(blocks: &[Self]) -> Bytes {
        match blocks {
            [only] => only.whole.clone(),
            _ => blocks.iter().map(|block| &block.whole[..]).collect::<Vec<_>>().concat().into(),
        }
    }

    fn read(segment: &Bytes, offset: usize) -> Result<Self, BlockError> {
        let rest = segment.slice(offset..);
        let frame = rest.get(..FRAME_BYTES).ok_or(BlockError::CutShort(offset))?;
        let mut fields = strip_checksum(frame)
            .and_then(|frame| frame.strip_prefix(MAGIC))
            .ok_or(BlockError::Damaged(offset))?;
        match (fields.get_u32(), fields.get_u32() as usize) {
            (1..=FORMAT, length) if length > rest.len() => Err(BlockError::CutShort(offset)),
            (format @ 1..=FORMAT, length) => {
                Self::parse_body(rest.slice(..length), format).ok_or(BlockError::Damaged(offset))
            }
            (format, _) => Err(BlockError::Format(format)),
        }
    }

    fn parse_body(whole: Bytes, format: u32) -> Option<Self> {
        let body = &mut strip_checksum(whole.get(FRAME_BYTES..)?)?;
        let number = |body: &mut &[u8]| body.try_get_u32().ok();
        let time = |body: &mut &[u8]| Timestamp::from_microsecond(body.try_get_i64().ok()?).ok();

        let timeline = TimelineId { number: number(body)?, began: time(body)? };
        let after = Revision(body.try_get_i64().ok().filter(|after| *after >= 0)?);
        let until = time(body)?;
        let caught_up = if format == 1 { until } else { time(body)? };
        let fingerprint = number(body)?;
        let auth = AuthState { fingerprint: number(body)?, changed: time(body)? };
        let recipients_sum = number(body)?;
        let content_bytes =
            Some(number(body)? as usize).filter(|bytes| *bytes <= BLOCK_BYTES_MAX)?;
        let times = (0..number(body)?).map(|_| time(body)).collect::<Option<_>>()?;
        let index = BlockIndex { timeline, after, times, until, caught_up, fingerprint, auth };
        Some(Self {
            index,
            is_encrypted: recipients_sum != 0,
            recipients_sum,
            content_bytes,
            payload: whole.slice_ref(body),
            whole,
        })
    }
}

/// age does not show whom it has encrypted to, and rekeying must know which blocks are done. It is 0 only for nobody.
fn sum_recipients(keys: Vec<String>) -> u32 {
    let keys = std::collections::BTreeSet::from_iter(keys);
    if keys.is_empty() { 0 } else { crc32c(String::from_iter(keys).as_bytes()).max(1) }
}

/// The bytes before the checksum at their end, if that is right.
fn strip_checksum(bytes: &[u8]) -> Option<&[u8]> {
    let (content, sum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
    (crc32c(content) == u32::from_be_bytes(*sum)).then_some(content)
}

/// Reads the sound blocks at the front of a segment, and says what has stopped it before the end.
pub fn read_blocks(segment: &Bytes) -> (Vec<Block>, Option<BlockError>) {
    let (mut blocks, mut offset) = (Vec::new(), 0);
    while offset < segment.len() {
        match Block::read(segment, offset) {
            Ok(block) => {
                offset += block.whole.len();
                blocks.push(block);
            }
            Err(error) => return (blocks, Some(error)),
        }
    }
    (blocks, None)
}
