//! Any bytes as a segment of history: no panic, and what is read is written and read again to the same.
#![no_main]

// The crate `history` would bring gRPC and the clients of all stores into this build.
#[path = "../../crates/engine/history/src/content.rs"]
#[expect(dead_code, reason = "a capture needs more of it than a reader")]
mod content;

#[path = "../../crates/engine/history/src/cluster_state.rs"]
#[expect(dead_code, reason = "only its encoding is fuzzed")]
mod cluster_state;

/// The one type that `cluster_state` takes from the rest of its crate.
mod state {
    pub(crate) type RowChanges =
        std::collections::BTreeMap<(&'static [u8], Vec<u8>), Option<Vec<u8>>>;
}

// It also calls one function of the crate `backup`, which needs gRPC too.
extern crate self as backup;

fn describe_member(_: &etcd_schema::Member) -> repository::manifest::Member {
    unreachable!("only the encoding of a cluster state is fuzzed")
}

use cluster_state::ClusterState;
use codec::{Encoding, Identities};
use content::{BlockContent, BlockDraft};
use crc32c::crc32c;
use libfuzzer_sys::fuzz_target;
use repository::history::{Block, BlockIndex, SegmentName, read_blocks};
use std::sync::LazyLock;

/// The seeds are encrypted to it.
const KEY: &str = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX";

static IDENTITIES: LazyLock<Identities> = LazyLock::new(|| {
    let mut identities = Identities::none();
    identities.add(KEY, "here").expect("it is a key");
    identities
});

fuzz_target!(|input: &[u8]| {
    read_blocks(&input.to_vec().into());
    let mut segment = input.to_vec();
    mend_checksums(&mut segment);
    let (blocks, error) = read_blocks(&segment.clone().into());
    let rest =
        segment.strip_prefix(&Block::concat(&blocks)[..]).expect("blocks are read from the front");
    assert_eq!(rest.is_empty(), error.is_none());
    if let Some(name) = SegmentName::of_blocks(&blocks) {
        // Years before 0 and the highest revision have no name that is read back to them.
        SegmentName::parse(&name.to_string());
    }
    for block in &blocks {
        if let Ok(content) = block.open("input", &IDENTITIES) {
            check_content(content, &block.index);
        }
    }
    // What follows the blocks is taken as content too, so that it need not get through zstd.
    if let Some(block) = blocks.last() {
        check_content(rest.to_vec(), &block.index);
    }
});

/// Gives each block the right checksums, and a content of less than 64 KiB: the 1 GiB that it may have is all the memory here.
fn mend_checksums(mut rest: &mut [u8]) -> Option<()> {
    let mend = |part: &mut [u8]| {
        let (content, sum) = part.split_last_chunk_mut()?;
        *sum = crc32c(content).to_be_bytes();
        Some(())
    };
    while rest.starts_with(b"LBHS") {
        mend(rest.get_mut(..16)?);
        let length = u32::from_be_bytes(*rest[8..].first_chunk()?);
        let (block, later) = rest.split_at_mut_checked(length as usize)?;
        let content_length = if block.get(7) == Some(&1) { 64 } else { 72 };
        block.get_mut(content_length..content_length + 2).unwrap_or_default().fill(0);
        mend(block.get_mut(16..)?);
        rest = later;
    }
    Some(())
}

fn check_content(content: Vec<u8>, index: &BlockIndex) {
    let Some(content) = BlockContent::parse(content, index) else { return };
    let mut draft = BlockDraft::after(index);
    (draft.index, draft.content) = (index.clone(), content.clone());
    let cluster = "prod".parse().expect("the name is valid");
    let block = draft.seal(&cluster, &Encoding::default()).expect("memory does not fail");
    assert_eq!(BlockIndex { fingerprint: index.fingerprint, ..block.index.clone() }, *index);
    let opened = block.open("again", &IDENTITIES).expect("we wrote it");
    assert_eq!(BlockContent::parse(opened, index), Some(content));
}
