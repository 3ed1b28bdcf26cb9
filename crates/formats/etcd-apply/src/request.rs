//! What a raft entry asks for.
//!
//! An entry's data is an `InternalRaftRequest` with one of its fields set, or, for the server's own
//! bookkeeping in 3.4, a bare `Request` of the v2 API. The two are told apart as etcd does it, by what
//! parses, and by the method that only the latter has. A field that this version does not
//! know is never skipped.

mod auth;
pub(crate) mod message;
mod operation;

use etcd_raftfiles::known::Known;
use etcd_raftfiles::raftpb::{ConfChange, EntryType};
use etcd_raftfiles::wal::EntryRef;
use etcd_schema::wire::{Fields, Value};

use crate::error::ApplyError;
pub(crate) use auth::{AuthChange, Caller, Password};
pub(crate) use message::{
    AlarmRequest, ClusterMemberAttrSetRequest, ClusterVersionSetRequest, CompactionRequest,
    DowngradeInfoSetRequest, LeaseCheckpointRequest, LeaseGrantRequest, LeaseRevokeRequest,
    MemberAttributes, V2Request,
};
pub(crate) use operation::{Compare, Op, Put, Target, Txn};

/// The field of `InternalRaftRequest` with the request's id and user.
const HEADER: u64 = 100;

/// What an entry asks for.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Request<'a> {
    /// A put, a deletion or a transaction.
    Write(Op<'a>),
    Compaction(CompactionRequest),
    LeaseGrant(LeaseGrantRequest),
    LeaseRevoke(LeaseRevokeRequest),
    LeaseCheckpoint(LeaseCheckpointRequest),
    Alarm(AlarmRequest),
    ClusterVersionSet(ClusterVersionSetRequest),
    ClusterMemberAttrSet(ClusterMemberAttrSetRequest),
    DowngradeInfoSet(DowngradeInfoSetRequest),
    /// Of the v2 API. It does not touch what the v3 API serves.
    V2(Box<V2Request>),
    ConfChange(ConfChange),
    Auth(AuthChange<'a>),
    /// A read, a question or a new leader's first entry, which change nothing.
    NoEffect,
}

impl<'a> Request<'a> {
    pub(crate) fn of(entry: &EntryRef<'a>) -> Result<Self, ApplyError> {
        let data = entry.data.unwrap_or_default();
        let request = match entry.entry_type {
            EntryType::Normal if data.is_empty() => Some(Self::NoEffect),
            EntryType::Normal => Self::decode(data),
            EntryType::ConfChange => ConfChange::decode_known(data).map(Self::ConfChange),
            EntryType::ConfChangeV2 => None, // no etcd of these formats proposes one
        };
        request.ok_or(ApplyError::UnknownEntry { index: entry.index })
    }

    /// Reads the data of a normal entry; `None` if it is no request that is known here.
    pub(crate) fn decode(data: &'a [u8]) -> Option<Self> {
        Self::decode_internal(data).or_else(|| {
            V2Request::decode_known(data).filter(V2Request::is_complete).map(Box::new).map(Self::V2)
        })
    }

    /// The one request in it; etcd would stop at none, and never writes two.
    fn decode_internal(data: &'a [u8]) -> Option<Self> {
        let mut request = None;
        Fields(data).read_all(|number, value| match (number, value) {
            (1, Value::Varint(_)) => Some(()),
            (HEADER, Value::Bytes(header)) => {
                Fields(header).read_all(|number, _| (1..=3).contains(&number).then_some(()))
            }
            (_, Value::Bytes(bytes)) => {
                request.replace(Self::decode_field(number, bytes)?).is_none().then_some(())
            }
            _ => None,
        })?;
        request
    }

    fn decode_field(number: u64, bytes: &'a [u8]) -> Option<Self> {
        Some(match number {
            2 => Self::V2(Box::new(Known::decode_known(bytes)?)),
            3 => Op::decode_range(bytes).map(|_| Self::NoEffect)?,
            4 => Self::Write(Op::decode_put(bytes)?),
            5 => Self::Write(Op::decode_delete(bytes)?),
            6 => Self::Write(Op::decode_txn(bytes, 0)?),
            7 => Self::Compaction(Known::decode_known(bytes)?),
            8 => Self::LeaseGrant(Known::decode_known(bytes)?),
            9 => Self::LeaseRevoke(Known::decode_known(bytes)?),
            10 => Self::Alarm(Known::decode_known(bytes)?),
            11 => Self::LeaseCheckpoint(Known::decode_known(bytes)?),
            1300 => Self::ClusterVersionSet(Known::decode_known(bytes)?),
            1301 => Self::ClusterMemberAttrSet(Known::decode_known(bytes)?),
            1302 => Self::DowngradeInfoSet(Known::decode_known(bytes)?),
            // Logins, questions about users and roles, and the test of a downgrade.
            1012 | 1013 | 1102 | 1106 | 1107 | 1202 | 9900 => Self::NoEffect,
            _ => Self::Auth(AuthChange::decode(number, bytes)?),
        })
    }

    /// Visits every operation that the request may carry out, in both branches at any depth.
    pub(crate) fn visit_operations(&self, visit: &mut impl FnMut(&Op<'a>)) {
        if let Self::Write(op) = self {
            op.visit(visit);
        }
    }
}

/// Whether the entry is a put, a deletion or a transaction. Only clients request those.
pub fn is_key_write(entry: &EntryRef<'_>) -> bool {
    matches!(Request::of(entry), Ok(Request::Write(_)))
}

/// The keys that the entry may put, in either branch of a transaction.
pub fn list_put_keys<'a>(entry: &EntryRef<'a>) -> Vec<&'a [u8]> {
    let mut keys = Vec::new();
    if let Ok(request) = Request::of(entry) {
        request.visit_operations(&mut |operation| {
            if let Op::Put(put) = operation {
                keys.push(put.key);
            }
        });
    }
    keys
}

/// The id that the member gave to the request of this entry, if it has one.
pub fn request_id(entry: &EntryRef<'_>) -> Option<u64> {
    Fields(entry.data?).find_message(HEADER)?.find_number(1)
}
