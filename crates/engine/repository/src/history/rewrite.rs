//! What copying and rekeying share: a segment is written again, elsewhere or for other keys.

use super::{Block, BlockCheck, SegmentName, tag_content};
use crate::{ClusterName, Repository, RepositoryError, lease::LeaseError};
use advice::{Advice, Explain, FailureKind, advise};
use codec::{Bandwidth, ClusterKeys, CodecError, Encoding, Identities};
use stores::StoreError;

/// Why history was not copied, or not encrypted anew. Nothing of it is lost.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant says what it and its fields are")]
pub enum RewriteError {
    #[error(
        "the backups of {cluster} in the destination are encrypted, but the copied history would be unencrypted"
    )]
    Exposed { cluster: ClusterName },
    #[error(
        "the destination has a different history of {cluster}: timeline {number} does not match"
    )]
    OtherHistory { cluster: ClusterName, number: u32 },
    #[error("segment {0} failed read-back verification")]
    NotStored(SegmentName),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Lease(#[from] LeaseError),
    #[error(transparent)]
    Repository(#[from] RepositoryError),
}

impl From<StoreError> for RewriteError {
    fn from(error: StoreError) -> Self {
        Self::Repository(error.into())
    }
}

impl Explain for RewriteError {
    fn kind(&self) -> FailureKind {
        match self {
            Self::Exposed { .. } => FailureKind::Refused,
            Self::Codec(error) => error.kind(),
            Self::Repository(error) => error.kind(),
            Self::Lease(LeaseError::Store { source, .. }) => source.kind(),
            Self::OtherHistory { .. } | Self::NotStored(_) | Self::Lease(_) => FailureKind::Failed,
        }
    }

    fn advice(&self) -> Advice {
        match self {
            Self::Exposed { .. } => advise!("encrypt the copies" => Recipients),
            Self::OtherHistory { .. } => advise!(
                "copy to another repository, or copy only the backups with `lifeboat copy --no-history`"
            ),
            Self::NotStored(_) => advise!("check the store, then run the command again"),
            Self::Codec(error) => error.advice(),
            Self::Lease(error) => error.advice(),
            Self::Repository(error) => error.advice(),
        }
    }
}

impl SegmentName {
    /// Whether the other has no revision and no time outside of this one.
    pub(super) fn spans(&self, other: &Self) -> bool {
        self.revisions.contains(other.revisions)
            && self.from <= other.from
            && other.until <= self.until
    }

    /// What stays of a name within its timeline when the segment is encrypted anew.
    pub(super) fn span(&self) -> impl Ord + use<> {
        (self.revisions, self.from, self.until)
    }
}

/// Encrypts and tags the blocks that a capture without a key has left in its spool.
pub fn encrypt_plain_blocks(
    cluster: &ClusterName,
    name: SegmentName,
    mut blocks: Vec<Block>,
    encoding: &Encoding,
) -> Result<Vec<Block>, CodecError> {
    for block in blocks.iter_mut().filter(|block| encoding.is_encrypted() && !block.is_encrypted) {
        let content = block.open(&format!("segment {name}"), &Identities::none())?;
        let keys = encoding.tag_keys.for_cluster(cluster.as_str());
        *block = Block::seal(&block.index, &tag_content(&block.index, &content, &keys), encoding)?;
    }
    Ok(blocks)
}

/// Encodes the blocks of one cluster for other recipients.
#[derive(Debug)]
pub(super) struct Resealer<'a> {
    identities: &'a Identities,
    pub(super) encoding: &'a Encoding,
    check: BlockCheck,
    keys: ClusterKeys,
}

impl<'a> Resealer<'a> {
    pub(super) async fn new(
        source: &Repository,
        cluster: &ClusterName,
        identities: &'a Identities,
        encoding: &'a Encoding,
    ) -> Result<Self, RepositoryError> {
        let source = source.clone().with_identities(identities);
        let check = source.check_blocks(cluster).await?;
        Ok(Self { identities, encoding, check, keys: source.keys_for_rewrite(cluster, encoding) })
    }

    /// Skips the blocks that have these recipients already. Only an authenticated block gets new
    /// tags, so that a forgery stays one.
    pub(super) async fn reseal(
        &self,
        name: SegmentName,
        blocks: &[Block],
    ) -> Result<Vec<Block>, RewriteError> {
        let mut resealed = Vec::new();
        for block in blocks {
            if block.is_sealed_for(&self.encoding.recipients) {
                resealed.push(block.clone());
                continue;
            }
            let mut content = block.open(&format!("segment {name}"), self.identities)?;
            if self.check.is_required() && self.check.accepts(block, Some(&content)).await? {
                content = tag_content(&block.index, &content, &self.keys);
            }
            resealed.push(Block::seal(&block.index, &content, self.encoding)?);
        }
        Ok(resealed)
    }
}

impl Repository {
    /// Stores the blocks of a sound segment.
    pub(super) async fn rewrite_segment(
        &self,
        cluster: &ClusterName,
        blocks: &[Block],
        bandwidth: Option<&Bandwidth>,
    ) -> Result<SegmentName, RewriteError> {
        if let Some(bandwidth) = bandwidth {
            bandwidth.take(blocks.iter().map(|block| block.bytes().len()).sum()).await;
        }
        Ok(self.write_segment(cluster, blocks).await?.expect("a sound segment has a block"))
    }

    /// Reads a new segment back. One that is damaged is deleted, or the next run would take it as done.
    pub(super) async fn prove_segment(
        &self,
        cluster: &ClusterName,
        name: SegmentName,
    ) -> Result<(), RewriteError> {
        if self.read_segment(cluster, name).await?.1.is_none() {
            return Ok(());
        }
        self.store().delete(&name.path(cluster)).await?;
        Err(RewriteError::NotStored(name))
    }
}
