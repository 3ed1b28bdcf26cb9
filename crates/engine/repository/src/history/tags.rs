//! The tags of a block. They precede its content as protobuf fields, which earlier releases skip.
//!
//! A block without content has no tag. It only says that a capture ran, and adds nothing to a
//! replay.

use super::{Block, BlockIndex};
use crate::{
    ClusterName, Repository, RepositoryError,
    adoption::{Digest, HISTORY_SUFFIX},
};
use codec::{ClusterKeys, TAG_BYTES};
use ring::digest::{Context, SHA256};
use std::collections::BTreeSet;
use tokio::sync::OnceCell;

const BLOCK: &str = "block";

/// The protobuf key of field 4, and the length of a tag.
const FIELD_START: [u8; 2] = [0x22, 0x20];

/// What each tag adds to the content.
pub(super) const TAG_FIELD_BYTES: usize = FIELD_START.len() + TAG_BYTES;

/// Returns the content with a tag of each key, instead of the tags that it had.
pub fn tag_content(index: &BlockIndex, content: &[u8], keys: &ClusterKeys) -> Vec<u8> {
    let (_, content) = split_tags(content);
    let mut tagged = Vec::new();
    if !content.is_empty() && !keys.is_empty() {
        for tag in keys.tag(BLOCK, digest_block(index, content).as_ref()) {
            tagged.extend(FIELD_START);
            tagged.extend(tag.as_ref());
        }
    }
    tagged.extend(content);
    tagged
}

fn split_tags(mut content: &[u8]) -> (Vec<&[u8]>, &[u8]) {
    let mut tags = Vec::new();
    while let Some((tag, rest)) =
        content.strip_prefix(&FIELD_START).and_then(|field| field.split_at_checked(TAG_BYTES))
    {
        tags.push(tag);
        content = rest;
    }
    (tags, content)
}

/// Covers the index too, so that a block cannot be moved to another timeline, revision or time.
fn digest_block(index: &BlockIndex, content: &[u8]) -> ring::digest::Digest {
    let mut digest = Context::new(&SHA256);
    digest.update(&index.encode_position());
    digest.update(&index.encode_times());
    digest.update(content);
    digest.finish()
}

/// Decides which blocks of one cluster may be used.
#[derive(Debug)]
pub struct BlockCheck {
    repository: Repository,
    cluster: ClusterName,
    keys: ClusterKeys,
    is_required: bool,
    adopted: OnceCell<BTreeSet<Digest>>,
}

impl BlockCheck {
    pub(crate) fn new(repository: &Repository, cluster: &ClusterName, is_required: bool) -> Self {
        Self {
            repository: repository.clone(),
            cluster: cluster.clone(),
            keys: repository.cluster_keys(cluster),
            is_required,
            adopted: OnceCell::new(),
        }
    }

    /// Whether the cluster requires tags. If not, every block is accepted.
    pub fn is_required(&self) -> bool {
        self.is_required
    }

    /// Whether the block may be used. `content` is `None` if it cannot be decrypted.
    pub async fn accepts(
        &self,
        block: &Block,
        content: Option<&[u8]>,
    ) -> Result<bool, RepositoryError> {
        if !self.is_required || content.is_some_and(|content| self.is_tagged(block, content)) {
            return Ok(true);
        }
        let read = async || {
            let paths = self.repository.list_notes(&self.cluster).await?.adoptions;
            self.repository.read_adopted(&self.cluster, &paths, HISTORY_SUFFIX).await
        };
        Ok(self.adopted.get_or_try_init(read).await?.contains(&block.adoption_digest()))
    }

    fn is_tagged(&self, block: &Block, content: &[u8]) -> bool {
        let (tags, changes) = split_tags(content);
        content.is_empty()
            || self.keys.verify(BLOCK, digest_block(&block.index, changes).as_ref(), &tags)
    }
}

impl Repository {
    /// Prepares to authenticate the cluster's history.
    pub async fn check_blocks(&self, cluster: &ClusterName) -> Result<BlockCheck, RepositoryError> {
        Ok(BlockCheck::new(self, cluster, self.requires_tags(cluster).await?))
    }
}
