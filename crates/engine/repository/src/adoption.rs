//! Tagged records that vouch for data without tags: that of earlier releases, and what a user
//! accepts.
//!
//! ```text
//!   <cluster>/anew/<digest>.adopted-backups     {"format":1,"digests":[…],"tags":[…]}
//!   <cluster>/anew/<digest>.adopted-history     the same, for blocks
//! ```
//!
//! A record lists digests instead of a date, because a forger chooses dates. History is listed by
//! block, because merging renames segments. That record is large, so only a reader that meets an
//! untagged block fetches it. [Confirmations](crate::anew) are never read, so they cannot have a
//! tag, and are listed with the backups.

use crate::{
    ClusterName, Manifest, Repository, RepositoryError,
    anew::{Confirmation, notes_folder},
    authentication::{Authenticity, has_valid_tag, make_tags},
    history::{Block, BlockCheck, SegmentName, VanishedSegments},
    listing::Listing,
    repository::{FORMAT, accept_existing},
};
use codec::ClusterKeys;
use futures::{StreamExt, stream};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use stores::StoreError;

pub(crate) const BACKUPS_SUFFIX: &str = ".adopted-backups";
pub(crate) const HISTORY_SUFFIX: &str = ".adopted-history";

const ADOPTION: &str = "adoption";

/// A record with this digest vouches for nothing. It keeps tags required when the tagged backups
/// are gone, as after a prune by an earlier release.
const MARKER: Digest = [0; 16];

/// A longer list is split into several records.
const RECORD_DIGESTS_MAX: usize = 100_000;

const RECORD_BYTES_MAX: u64 = 4 << 20;

/// How many segments, of up to 8 MiB each, are read at once.
const SEGMENTS_PARALLEL: usize = 4;

/// The first half of a SHA-256.
pub(crate) type Digest = [u8; 16];

fn digest_of(bytes: &[u8]) -> Digest {
    *digest(&SHA256, bytes).as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}

impl Manifest {
    pub(crate) fn adoption_digest(&self) -> Digest {
        digest_of(&self.to_tagged_json())
    }
}

impl Confirmation {
    pub(crate) fn adoption_digest(&self) -> Digest {
        digest_of(self.file_name().as_bytes())
    }
}

impl Block {
    pub(crate) fn adoption_digest(&self) -> Digest {
        digest_of(self.bytes())
    }
}

/// The data of a cluster that is not authenticated.
#[derive(Debug, Default)]
pub struct Adoption {
    /// The backups.
    pub backups: Vec<Manifest>,
    /// The segments that have such blocks.
    pub segments: BTreeSet<SegmentName>,
    /// The confirmations of losses.
    pub confirmations: Vec<Confirmation>,
    blocks: BTreeSet<Digest>,
}

impl Adoption {
    /// Whether all data is authenticated already.
    pub fn is_empty(&self) -> bool {
        self.backups.is_empty() && self.segments.is_empty() && self.confirmations.is_empty()
    }
}

impl Repository {
    /// Adopts all data of a cluster that has never had a tag. Returns `None` for any other.
    ///
    /// A tag of an unknown key counts too. Otherwise a key rotation would adopt what the old key
    /// has set aside.
    pub async fn adopt_earlier_data(
        &self,
        listing: &Listing,
    ) -> Result<Option<Adoption>, RepositoryError> {
        let cluster = &listing.cluster;
        let is_first = |listing: &Listing| {
            !listing.backups.is_empty() && !listing.has_any_tag() && !listing.requires_tags
        };
        if self.cluster_keys(cluster).is_empty() || !is_first(listing) {
            return Ok(None);
        }
        // The given listing may rest on the index, which anyone can write.
        let listing = self.backups(cluster).await?;
        if !is_first(&listing) {
            return Ok(None);
        }
        let adoption = self.find_unauthenticated(&listing).await?;
        self.adopt(cluster, &adoption).await?;
        Ok(Some(adoption))
    }

    /// Reads all history. Without a private key, every encrypted block counts as unauthenticated.
    pub async fn find_unauthenticated(
        &self,
        listing: &Listing,
    ) -> Result<Adoption, RepositoryError> {
        let missing =
            listing.list_all().filter(|backup| backup.authenticity == Authenticity::Missing);
        let backups = missing.map(|backup| backup.manifest.clone()).collect();
        let confirmations = listing.unadopted_confirmations.clone();
        let mut adoption = Adoption { backups, confirmations, ..Adoption::default() };
        let check = BlockCheck::new(self, &listing.cluster, true);
        let mut read = BTreeSet::new();
        let mut vanished = VanishedSegments::default();
        loop {
            match self.add_blocks(&listing.cluster, &check, &mut read, &mut adoption).await {
                Err(RepositoryError::Store(error)) if vanished.should_list_again(&error) => {}
                added => return added.map(|()| adoption),
            }
        }
    }

    async fn add_blocks(
        &self,
        cluster: &ClusterName,
        check: &BlockCheck,
        read: &mut BTreeSet<SegmentName>,
        adoption: &mut Adoption,
    ) -> Result<(), RepositoryError> {
        let catalog = self.history(cluster).await?;
        let segments = catalog.timelines.iter().flat_map(|timeline| &timeline.segments);
        let names: Vec<_> = segments
            .filter(|segment| segment.bytes != crate::history::EMPTY_BLOCK_BYTES)
            .map(|segment| segment.name)
            .filter(|name| !read.contains(name))
            .collect();
        let mut reads = stream::iter(names)
            .map(|name| async move { (name, self.read_segment(cluster, name).await) })
            .buffered(SEGMENTS_PARALLEL);
        while let Some((name, segment)) = reads.next().await {
            for block in segment?.0 {
                let content = block.open("a segment", self.keys().identities()).ok();
                if !check.accepts(&block, content.as_deref()).await? {
                    adoption.segments.insert(name);
                    adoption.blocks.insert(block.adoption_digest());
                }
            }
            read.insert(name);
        }
        Ok(())
    }

    /// Stores the records that make this data count as authenticated.
    pub async fn adopt(
        &self,
        cluster: &ClusterName,
        adoption: &Adoption,
    ) -> Result<(), RepositoryError> {
        let keys = self.cluster_keys(cluster);
        // A record of backups makes tags required, so the one of their history must exist by then.
        let blocks: Vec<_> = adoption.blocks.iter().copied().collect();
        self.store_records(cluster, &blocks, HISTORY_SUFFIX, &keys).await?;
        let mut digests: Vec<_> = adoption.backups.iter().map(Manifest::adoption_digest).collect();
        digests.extend(adoption.confirmations.iter().map(Confirmation::adoption_digest));
        self.store_records(cluster, &digests, BACKUPS_SUFFIX, &keys).await
    }

    /// Makes confirmations count as authenticated for these keys. Repeating it stores nothing.
    pub(crate) async fn adopt_confirmations(
        &self,
        cluster: &ClusterName,
        confirmations: &[Confirmation],
        keys: &ClusterKeys,
    ) -> Result<(), RepositoryError> {
        let digests: Vec<_> = confirmations.iter().map(Confirmation::adoption_digest).collect();
        self.store_records(cluster, &digests, BACKUPS_SUFFIX, keys).await
    }

    /// Records that the cluster has tagged backups. Repeating it stores nothing.
    pub async fn mark_tagged(&self, cluster: &ClusterName) -> Result<(), RepositoryError> {
        self.store_records(cluster, &[MARKER], BACKUPS_SUFFIX, &self.cluster_keys(cluster)).await
    }

    /// Keeps tags required, and the listing's confirmations authenticated, when its data gets the keys of `encoding`.
    pub async fn carry_confirmations(
        &self,
        listing: &Listing,
        encoding: &codec::Encoding,
    ) -> Result<(), RepositoryError> {
        if !listing.requires_tags {
            return Ok(());
        }
        let keys = self.keys_for_rewrite(&listing.cluster, encoding);
        self.store_records(&listing.cluster, &[MARKER], BACKUPS_SUFFIX, &keys).await?;
        self.adopt_confirmations(&listing.cluster, &listing.list_confirmations(), &keys).await
    }

    async fn store_records(
        &self,
        cluster: &ClusterName,
        digests: &[Digest],
        suffix: &str,
        keys: &ClusterKeys,
    ) -> Result<(), RepositoryError> {
        for part in digests.chunks(RECORD_DIGESTS_MAX) {
            let digests: Vec<_> = part.iter().map(hex::encode).collect();
            let mut record = json!({"format": FORMAT, "digests": digests});
            record["tags"] = make_tags(ADOPTION, record.clone(), keys).into();
            let json = record.to_string();
            let name = hex::encode(digest_of(json.as_bytes()));
            let path = format!("{}{name}{suffix}", notes_folder(cluster));
            self.store().create(&path, json.into()).await.or_else(accept_existing)?;
        }
        Ok(())
    }

    /// Returns the digests in those of these records that have a valid tag.
    pub(crate) async fn read_adopted(
        &self,
        cluster: &ClusterName,
        paths: &[String],
        suffix: &str,
    ) -> Result<BTreeSet<Digest>, RepositoryError> {
        let keys = self.cluster_keys(cluster);
        let mut adopted = BTreeSet::new();
        for path in paths.iter().filter(|path| path.ends_with(suffix)) {
            let Some(json) = self.read_record(path).await? else { continue };
            let record: Value = serde_json::from_slice(&json).unwrap_or_default();
            let digests = record["digests"].as_array().into_iter().flatten();
            let decode = |digest: &Value| hex::FromHex::from_hex(digest.as_str()?).ok();
            let digests: Vec<Digest> = digests.filter_map(decode).collect();
            if has_valid_tag(ADOPTION, record, &keys) {
                adopted.extend(digests);
            }
        }
        Ok(adopted)
    }

    /// Copies the records that `to` lacks, which needs no key. Returns whether there were any.
    pub(crate) async fn copy_adoptions(
        &self,
        own: &Listing,
        to: &Self,
        there: &Listing,
    ) -> Result<bool, RepositoryError> {
        let mut missing: Vec<_> =
            own.adoptions.iter().filter(|path| !there.adoptions.contains(path)).collect();
        missing.sort_by_key(|path| path.ends_with(BACKUPS_SUFFIX));
        for path in &missing {
            if let Some(json) = self.read_record(path).await? {
                to.store().create(path, json).await.or_else(accept_existing)?;
            }
        }
        Ok(!missing.is_empty())
    }

    /// Returns `None` if the record has expired, or is too large to be one.
    async fn read_record(&self, path: &str) -> Result<Option<bytes::Bytes>, StoreError> {
        match self.store().read(path, RECORD_BYTES_MAX).await {
            Err(StoreError::NotFound { .. } | StoreError::TooLarge { .. }) => Ok(None),
            read => read.map(Some),
        }
    }
}
