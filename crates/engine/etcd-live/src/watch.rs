//! A watch of all keys, as whole revisions in the form in which etcd stores them.
//!
//! The events of an unfiltered watch, in their order, are the records of bucket `key` byte for byte.

use crate::{Connection, error::LiveError};
use etcd_rpc::{Status, Streaming, WatchResponse};
use etcd_schema::{EtcdRelease, KeyValue};
use tonic::Code;
use units::Revision;

/// A put or a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedChange {
    /// The value of its record: an encoded `KeyValue`, which for a deletion has only the key.
    pub record: Vec<u8>,
    /// Whether the key was deleted.
    pub is_delete: bool,
    /// The lease that the key is attached to, or 0.
    pub lease: i64,
}

/// What a watch has delivered.
#[derive(Debug, PartialEq, Eq)]
pub enum WatchBatch {
    /// Whole revisions as they came, each with its changes. The caller checks that none is missing.
    Revisions(Vec<(Revision, Vec<WatchedChange>)>),
    /// The watch has ended, because the member has compacted up to this revision.
    Compacted(Revision),
    /// The watch has ended, because the next response exceeds its limit, or etcd's of 2 GiB. A
    /// response has one revision, or up to 1,000 while the watch catches up.
    TooLarge,
}

/// The largest response that is accepted at first. Memory of that size stays allocated.
const USUAL_BYTES_MAX: usize = 32 << 20;

/// The time that etcd needs to build a fragment is quadratic in its number of events.
const FRAGMENT_EVENTS_MAX: usize = 4096;

/// How a watch receives its responses. If one does not fit, the watch is opened again in the next way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delivery {
    /// Complete responses of the usual size, which cost etcd the least.
    Usual,
    /// Fragments, so that catching up with large values takes little memory.
    Fragments,
    /// Complete responses up to the caller's limit, for a revision with very many keys.
    Large { has_arrived: bool },
}

/// An open watch. It is silent for as long as nothing is written.
#[derive(Debug)]
pub struct WatchStream {
    connection: Connection,
    from: Revision,
    response_bytes_max: usize,
    delivery: Delivery,
    /// None until the watch is opened again.
    messages: Option<Streaming<WatchResponse>>,
    /// The last revision that was returned.
    returned: Revision,
    /// The last revision of a fragment, of which the next one may have more.
    incomplete: Option<(Revision, Vec<WatchedChange>)>,
}

impl WatchStream {
    /// Waits until the server has confirmed the watch.
    pub(crate) async fn open(
        connection: Connection,
        from: Revision,
        response_bytes_max: usize,
    ) -> Result<Self, LiveError> {
        let mut stream = Self {
            connection,
            from,
            response_bytes_max,
            delivery: Delivery::Usual,
            messages: None,
            returned: Revision::UNSET,
            incomplete: None,
        };
        stream.next().await.map(|_| stream)
    }

    /// Waits for the next message. Nothing is lost if the future is dropped.
    pub async fn next(&mut self) -> Result<WatchBatch, LiveError> {
        let mut revisions = match self.receive().await? {
            WatchBatch::Revisions(revisions) => revisions,
            WatchBatch::TooLarge if self.delivery == Delivery::Usual => {
                self.reopen(Delivery::Fragments);
                Vec::new()
            }
            WatchBatch::TooLarge if self.delivery == Delivery::Fragments => {
                self.reopen(Delivery::Large { has_arrived: false });
                Vec::new()
            }
            end => return Ok(end),
        };
        revisions.retain(|(revision, _)| *revision > self.returned);
        if let Some((last, _)) = revisions.last() {
            self.returned = *last;
            match self.delivery {
                // A new watch repeats the last revision, so that must not be the large one.
                Delivery::Large { has_arrived: false } => {
                    self.delivery = Delivery::Large { has_arrived: true };
                }
                Delivery::Large { has_arrived: true } => self.reopen(Delivery::Usual),
                Delivery::Usual | Delivery::Fragments => {}
            }
        }
        Ok(WatchBatch::Revisions(revisions))
    }

    fn reopen(&mut self, delivery: Delivery) {
        (self.delivery, self.messages, self.incomplete) = (delivery, None, None);
    }

    async fn receive(&mut self) -> Result<WatchBatch, LiveError> {
        let bytes_max = match self.delivery {
            Delivery::Large { .. } => self.response_bytes_max,
            Delivery::Usual | Delivery::Fragments => self.response_bytes_max.min(USUAL_BYTES_MAX),
        };
        let messages = match &mut self.messages {
            Some(messages) => messages,
            closed => {
                // A compaction can leave the first revision of a watch incomplete, so it is one
                // that was returned before.
                let from = self.from.max(self.returned);
                let fragment = self.delivery == Delivery::Fragments;
                closed.insert(self.connection.start_watch(from, fragment, bytes_max).await?)
            }
        };
        let batch = match messages.message().await {
            Ok(Some(message)) => self.assemble(message, bytes_max),
            Ok(None) => Err(Status::unavailable("the server closed the watch")),
            Err(status) if is_too_large(&status) => Ok(WatchBatch::TooLarge),
            Err(status) => Err(status),
        };
        batch.map_err(|status| self.connection.fail_watch(status))
    }

    /// Holds back the last revision of a fragment.
    fn assemble(&mut self, message: WatchResponse, bytes_max: usize) -> Result<WatchBatch, Status> {
        if message.fragment && message.events.len() > FRAGMENT_EVENTS_MAX {
            return Ok(WatchBatch::TooLarge);
        }
        let is_cut = message.fragment || message.events.is_empty();
        let mut batch = parse_response(message, self.incomplete.take())?;
        if let WatchBatch::Revisions(revisions) = &mut batch {
            self.incomplete = revisions.pop_if(|_| is_cut);
        }
        let held = self.incomplete.iter().flat_map(|(_, changes)| changes);
        let held_bytes: usize = held.map(|change| change.record.len()).sum();
        Ok(if held_bytes > bytes_max { WatchBatch::TooLarge } else { batch })
    }
}

/// Both codes also have other causes, so the texts of tonic and of etcd's gRPC library decide.
fn is_too_large(status: &Status) -> bool {
    match status.code() {
        Code::OutOfRange => status.message().contains("message length too large"),
        Code::ResourceExhausted => status.message().contains("send message larger than max"),
        _ => false,
    }
}

/// Groups the events by revision, after the part of one that an earlier fragment had.
fn parse_response(
    message: WatchResponse,
    incomplete: Option<(Revision, Vec<WatchedChange>)>,
) -> Result<WatchBatch, Status> {
    if message.compact_revision > 0 {
        return Ok(WatchBatch::Compacted(Revision(message.compact_revision)));
    }
    if message.canceled {
        // The reason is a status as Go prints it: `rpc error: code = Unauthenticated desc = etcdserver: invalid auth token`.
        let reason = &message.cancel_reason;
        return Err(Status::cancelled(
            reason.split_once("desc = ").map_or(&**reason, |(_, text)| text),
        ));
    }
    let mut revisions = Vec::from_iter(incomplete);
    for event in message.events {
        let kv =
            KeyValue::parse(&event.kv).map_err(|error| Status::data_loss(error.to_string()))?;
        let (revision, lease, is_delete) = (Revision(kv.mod_revision), kv.lease, event.is_delete);
        let record = if is_delete {
            KeyValue { key: kv.key, ..KeyValue::default() }.encode()
        } else {
            event.kv
        };
        let change = WatchedChange { record, is_delete, lease };
        match revisions.last_mut() {
            Some((last, changes)) if *last == revision => changes.push(change),
            _ => revisions.push((revision, vec![change])),
        }
    }
    Ok(WatchBatch::Revisions(revisions))
}

/// The first release of this one's series whose watch is not known to lose events, if this one is older.
pub fn find_release_with_sound_watch(version: &str) -> Option<&'static str> {
    match EtcdRelease::parse(version)? {
        EtcdRelease(3, ..4, _) | EtcdRelease(3, 4, ..38) => Some("3.4.38"),
        EtcdRelease(3, 5, ..24) => Some("3.5.24"),
        EtcdRelease(3, 6, ..9) => Some("3.6.9"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Refusal, Request, error::Peer};

    #[test]
    fn response_above_the_limit_of_etcd_is_too_large() {
        let text = "trying to send message larger than max (2306881234 vs. 2147483647)";
        assert!(is_too_large(&Status::resource_exhausted(text)));
        assert!(!is_too_large(&Status::resource_exhausted("etcdserver: too many requests")));
    }

    #[test]
    fn the_reason_of_a_cancellation_is_understood() {
        let cancel_reason =
            "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token".to_owned();
        let message = WatchResponse { canceled: true, cancel_reason, ..Default::default() };
        let status = parse_response(message, None).unwrap_err();
        let error = Peer::new("127.0.0.1:1".parse().unwrap()).failed(Request::Watch, status);
        assert_eq!(error.refusal(), Some(&Refusal::TokenExpired));
    }

    #[test]
    fn releases_that_lose_events_are_known() {
        let advised = ["3.4.37", "3.4.38", "3.5.23", "3.5.24", "3.6.0-rc.1", "3.6.9", "3.7.0"]
            .map(find_release_with_sound_watch);
        assert_eq!(
            advised,
            [Some("3.4.38"), None, Some("3.5.24"), None, Some("3.6.9"), None, None]
        );
    }
}
