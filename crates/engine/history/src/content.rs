//! What is inside a block, as protobuf. The numbers of the fields are part of the repository's format.

use crate::ClusterState;
use bytes::Bytes;
use codec::{CodecError, Encoding};
use etcd_schema::{ClusterId, Crc32c};
use jiff::Timestamp;
use prost::Message;
use repository::{
    ClusterName,
    history::{Block, BlockIndex, tag_content},
};

/// A block is sealed when its changes take this much memory.
const DRAFT_BYTES_MAX: usize = 2 << 20;

/// Up to this size, a block is cheap to seal.
const SMALL_BYTES_MAX: usize = 16 << 10;

/// What a change takes in memory beside its record.
const CHANGE_OVERHEAD_BYTES: usize = 200;

/// The content of a block.
#[derive(Clone, PartialEq, Message)]
pub struct BlockContent {
    /// One for each time in the block's index.
    #[prost(message, repeated, tag = "1")]
    pub revisions: Vec<RevisionChanges>,
    /// Answers that arrived while the block was open. They may be of revisions in earlier blocks.
    #[prost(message, repeated, tag = "2")]
    pub checkpoints: Vec<Checkpoint>,
    /// Samples that were taken while the block was open. Earlier releases neither write nor read them.
    #[prost(message, repeated, tag = "3")]
    pub cluster_states: Vec<ClusterState>,
    /// The ID of the etcd cluster whose revisions these are, or 0 if it is not recorded. Field 4
    /// has the tags.
    #[prost(uint64, tag = "5")]
    pub cluster_id: u64,
}

/// All changes of one revision. The place of each is its sub revision.
#[derive(Clone, PartialEq, Message)]
pub struct RevisionChanges {
    /// There is at least one.
    #[prost(message, repeated, tag = "1")]
    pub changes: Vec<Change>,
}

/// A put or a deletion.
#[derive(Clone, PartialEq, Message)]
pub struct Change {
    /// The value of its record in bucket `key`.
    #[prost(bytes = "bytes", tag = "1")]
    pub record: Bytes,
    /// Whether the record is a tombstone.
    #[prost(bool, tag = "2")]
    pub is_delete: bool,
    /// The seconds for which its lease was granted. It is 0 without a lease, or if that was gone before it could be asked for.
    #[prost(int64, tag = "3")]
    pub lease_ttl: i64,
}

/// What a member has answered to HashKV.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Checkpoint {
    /// The revision that was asked for.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// How far the member had compacted, or 0.
    #[prost(int64, tag = "2")]
    pub compact_revision: i64,
    /// The hash.
    #[prost(uint32, tag = "3")]
    pub hash: u32,
    /// The member's id.
    #[prost(uint64, tag = "4")]
    pub member_id: u64,
}

impl BlockContent {
    /// Reads the content of a block with this index, unless it is no such content.
    pub fn parse(content: Vec<u8>, index: &BlockIndex) -> Option<Self> {
        let parsed = Self::decode(Bytes::from(content)).ok()?;
        let has_changes = parsed.revisions.iter().all(|revision| !revision.changes.is_empty());
        (has_changes && parsed.revisions.len() == index.times.len()).then_some(parsed)
    }
}

impl RevisionChanges {
    /// A sum of its records, by which two copies of a revision are compared.
    pub(crate) fn checksum(&self) -> u32 {
        let mut sum = Crc32c::default();
        self.changes.iter().for_each(|change| sum.update(&change.record));
        sum.value()
    }

    /// A sum of all but the values.
    pub(crate) fn fingerprint(&self) -> u32 {
        etcd_schema::fingerprint(self.changes.iter().map(|change| &change.record[..]))
    }
}

/// A block that is being filled.
#[derive(Clone, Debug)]
pub struct BlockDraft {
    /// Its index so far. The fingerprint is that of the revision before the block.
    pub index: BlockIndex,
    /// Its content so far.
    pub content: BlockContent,
    bytes: usize,
}

impl BlockDraft {
    /// Begins the block that follows the one with this index.
    pub fn after(previous: &BlockIndex) -> Self {
        let index = BlockIndex { after: previous.revisions().last, times: Vec::new(), ..*previous };
        Self { index, content: BlockContent::default(), bytes: 0 }
    }

    /// Adds the next revision.
    pub fn push(&mut self, revision: RevisionChanges, received: Timestamp) {
        self.bytes += revision
            .changes
            .iter()
            .map(|change| change.record.len() + CHANGE_OVERHEAD_BYTES)
            .sum::<usize>();
        self.content.revisions.push(revision);
        self.extend_until(received);
        self.index.times.push(self.index.until);
    }

    /// Notes that nothing else has happened until this time. Times never go back, even if the clock does.
    pub fn extend_until(&mut self, time: Timestamp) {
        self.index.until = self.index.until.max(time);
    }

    /// Whether it is time to seal it.
    pub fn is_full(&self) -> bool {
        self.bytes >= DRAFT_BYTES_MAX
    }

    /// Whether it would be full if it also had the changes of these drafts.
    pub(crate) fn is_full_with(&self, others: &[Self]) -> bool {
        others.iter().chain([self]).map(|draft| draft.bytes).sum::<usize>() >= DRAFT_BYTES_MAX
    }

    pub(crate) fn is_small(&self) -> bool {
        self.content.encoded_len() <= SMALL_BYTES_MAX
    }

    /// Takes all out of it, and begins the next block in its place.
    pub fn take(&mut self) -> Self {
        let next = Self::after(&self.finish_index());
        std::mem::replace(self, next)
    }

    /// A copy without its first revisions.
    pub(crate) fn skip(&self, revisions: usize) -> Self {
        let after = self.index.after.saturating_add(revisions as u64);
        let index =
            BlockIndex { after, times: self.index.times[revisions..].to_vec(), ..self.index };
        let content = BlockContent {
            revisions: self.content.revisions[revisions..].to_vec(),
            ..BlockContent::default()
        };
        Self { index, content, bytes: 0 }
    }

    /// Tags, compresses and encrypts it.
    pub fn seal(self, cluster: &ClusterName, encoding: &Encoding) -> Result<Block, CodecError> {
        let index = self.finish_index();
        let keys = encoding.tag_keys.for_cluster(cluster.as_str());
        Block::seal(&index, &tag_content(&index, &self.content.encode_to_vec(), &keys), encoding)
    }

    /// Records whose revisions it has. An idle block stays empty.
    pub(crate) fn of_cluster(mut self, id: ClusterId) -> Self {
        if !self.content.revisions.is_empty() {
            self.content.cluster_id = id.0;
        }
        self
    }

    fn finish_index(&self) -> BlockIndex {
        let fingerprint = self
            .content
            .revisions
            .last()
            .map_or(self.index.fingerprint, RevisionChanges::fingerprint);
        BlockIndex { fingerprint, ..self.index.clone() }
    }
}
