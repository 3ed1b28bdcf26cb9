//! Shows whether a log contains the writes of a database that is on another machine.
//!
//! A member whose disk was reverted reuses revisions. Once it has compacted them, only its log
//! shows that it never made the writes that a backup has for them.

use std::collections::{HashMap, HashSet};

use bolt::Db;
use crc32c::crc32c;
use etcd_raftfiles::wal::Entries;
use etcd_schema::ReadError;
use serde::{Deserialize, Serialize};

use crate::change::Change;
use crate::error::ApplyError;
use crate::lost::MATCHES_MIN;
use crate::request::{Op, Request};

/// How many records are sampled at even intervals.
const SPREAD_RECORDS: usize = 4096;

/// The latest records are all sampled, because a revert loses those first.
const LATEST_RECORDS: usize = 256;

/// The checksums of the key and the value of some puts, in the order of their revisions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteSample(Vec<(u32, u32)>);

impl WriteSample {
    /// Samples the records of a database.
    ///
    /// # Errors
    /// When the database is damaged.
    pub fn of(db: &Db<'_>) -> Result<Self, ReadError> {
        let count = Change::all_in(db)?.count();
        let step = count / SPREAD_RECORDS + 1;
        let mut puts = Vec::new();
        for (number, change) in Change::all_in(db)?.enumerate() {
            let Change { id, kv } = change?;
            let is_sampled = number % step == 0 || number + LATEST_RECORDS >= count;
            // The record of a revision bump has no key.
            if is_sampled && !id.tombstone && !kv.key.is_empty() {
                puts.push((crc32c(kv.key), crc32c(kv.value)));
            }
        }
        Ok(Self(puts))
    }

    /// Whether the log of a member at `revision` lacks a sampled put, although it reaches back to
    /// before that put.
    ///
    /// # Errors
    /// When the log has an unknown entry.
    pub fn has_put_missing_from(
        &self,
        log: &Entries<'_>,
        revision: i64,
    ) -> Result<bool, ApplyError> {
        let mut requests: HashMap<_, u32> = self.0.iter().map(|put| (*put, 0)).collect();
        let mut keys_with_kept_value = HashSet::new();
        let mut writes = 0;
        for entry in log.iter() {
            let request = Request::of(&entry)?;
            writes += i64::from(matches!(request, Request::Write(_) | Request::LeaseRevoke(_)));
            request.visit_operations(&mut |operation| {
                let Op::Put(put) = operation else { return };
                if put.ignore_value {
                    keys_with_kept_value.insert(crc32c(put.key));
                } else if let Some(count) = requests.get_mut(&(crc32c(put.key), crc32c(put.value)))
                {
                    *count += 1;
                }
            });
        }
        // The log of a restored cluster also starts at 1, but has fewer writes than revisions.
        let is_complete = log.first_index() == Some(1) && writes >= revision - 1;
        let mut matches = 0;
        for put @ (key, _) in &self.0 {
            let reaches_back = is_complete || matches >= MATCHES_MIN;
            match requests[put] {
                0 if reaches_back && !keys_with_kept_value.contains(key) => return Ok(true),
                1 => matches += 1,
                _ => {}
            }
        }
        Ok(false)
    }
}
