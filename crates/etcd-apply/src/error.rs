//! Why entries were not applied.

use advice::{Advice, advise};
use etcd_schema::{MemberId, ReadError, SchemaError};

/// Why entries were not applied. Nothing of the result is lost silently: there is none.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the fields are named for what they hold")]
pub enum ApplyError {
    /// The database could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// Releases of etcd differ in what they check.
    #[error(
        "with authentication on, releases of etcd differ in whether the user of raft entry {index} was permitted to do it"
    )]
    DoubtfulPermission { index: u64 },
    /// What etcd has stored for a user or a role does not follow from the log.
    #[error(
        "raft entry {index} changes authentication by a password of etcd 3.4, whose hash is not in the log, or by an empty range"
    )]
    AuthEntry { index: u64 },
    /// An entry is of a kind, or has a field, that this version does not know.
    #[error("raft entry {index} holds a request that is not known here")]
    UnknownEntry { index: u64 },
    /// The log does not reach back to the database.
    #[error(
        "the database holds raft entries up to {consistent_index}, but the WAL begins with {first}"
    )]
    MissingEntries { consistent_index: u64, first: u64 },
    /// The log is of a member that the database does not know.
    #[error("the WAL is that of member {member}, which the database does not know")]
    ForeignLog { member: MemberId },
    /// The log has another entry where the database ends: it is another cluster's.
    #[error(
        "the database holds raft entries up to {index}, the last of term {database}, but in the WAL \
         that entry is of term {log}"
    )]
    OtherTerm {
        index: u64,
        /// Its term, as the database says.
        database: u64,
        /// Its term, as the log says.
        log: u64,
    },
    /// The log ends before the database does: it is not this database's log.
    #[error(
        "the database holds raft entries up to {consistent_index}, but the WAL ends with {last}"
    )]
    LogBehindDatabase { consistent_index: u64, last: u64 },
    /// Versions of etcd disagree on what is refused while two kinds of alarm are raised.
    #[error(
        "at raft entry {index} a NOSPACE and a CORRUPT alarm meet: etcds differ in the outcome"
    )]
    TwoAlarms { index: u64 },
    /// Releases of etcd differ in whether they carry out nested puts while there is no space.
    #[error(
        "raft entry {index} is a transaction with a nested put while the alarm NOSPACE is raised: \
         releases of etcd differ in whether it took effect"
    )]
    NestedPutWithoutSpace { index: u64 },
    /// A known fault of etcd: the member the client spoke to refused it, others applied it.
    #[error(
        "raft entry {index} is a transaction that reads a revision that is not to be had, and \
         writes: members may differ in whether it took effect (etcd issue 18667)"
    )]
    TxnReadsUnavailable { index: u64 },
    /// etcd itself would stop at this entry: log and database do not belong together.
    #[error("raft entry {index} cannot be applied to this database: {why}")]
    Impossible { index: u64, why: Impossible },
}

/// What etcd takes for granted and is not so.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Impossible {
    /// A key would be attached to a lease that does not exist.
    #[error("a key keeps lease {0}, which does not exist")]
    LeaseGone(i64),
    /// A put refers to the key's former value, which an operation before it has deleted.
    #[error("a put keeps what the same transaction has deleted before")]
    KeyGone,
    /// The revision would pass the greatest number there is.
    #[error("the revision would overflow")]
    Revision,
}

impl ApplyError {
    /// What to do about it.
    pub fn advice(&self) -> Advice {
        match self {
            Self::Read(_) => {
                advise!(
                    "use another member's data directory",
                    "take the database as it is" => DatabaseOnly,
                )
            }
            Self::DoubtfulPermission { .. } | Self::AuthEntry { .. } => {
                advise!(
                    "start this member and save a snapshot from it",
                    "take the database without the newest writes" => DatabaseOnly,
                )
            }
            Self::UnknownEntry { .. } => {
                advise!(
                    "use a newer version of Lifeboat",
                    "take the database without the newest writes" => DatabaseOnly,
                )
            }
            Self::MissingEntries { .. } => {
                advise!(
                    "bring the missing WAL segments",
                "name a backup that the log continues" => BaseBackup,
                    "take the database without the newest writes" => DatabaseOnly,
                )
            }
            Self::ForeignLog { .. }
            | Self::OtherTerm { .. }
            | Self::LogBehindDatabase { .. }
            | Self::Impossible { .. } => {
                advise!(
                    "check that database and WAL are of one member",
                    "take the database alone" => DatabaseOnly,
                )
            }
            Self::TwoAlarms { .. }
            | Self::NestedPutWithoutSpace { .. }
            | Self::TxnReadsUnavailable { .. } => {
                advise!(
                    "start this member and save a snapshot from it",
                    "take the database without the newest writes" => DatabaseOnly,
                )
            }
        }
    }
}

impl From<bolt::BoltError> for ApplyError {
    fn from(error: bolt::BoltError) -> Self {
        Self::Read(error.into())
    }
}

impl From<SchemaError> for ApplyError {
    fn from(error: SchemaError) -> Self {
        Self::Read(error.into())
    }
}
