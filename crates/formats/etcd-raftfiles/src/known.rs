//! Messages that are read only if every field of them is known.
//!
//! A protobuf decoder skips fields that it does not know. In a log that would be a guess: a request
//! of a newer etcd may mean something else by them. Nor can a message be compared with its own
//! encoding, as releases spell the same one in different ways: etcd 3.7 leaves out what is not set,
//! where older ones write a zero, and puts the members of a `oneof` last. So the fields are listed,
//! and their numbers compared.

use etcd_schema::wire::{Fields, Value};
use prost::Message;

/// The number of a field that holds a message, and [`Known::knows`] of that message.
pub type MessageField = (u64, fn(&[u8]) -> bool);

/// A message with a list of its fields.
pub trait Known: Message + Default {
    /// Numbers of the fields that hold numbers, text or bytes.
    const PLAIN: &'static [u64];

    /// The fields that hold messages.
    const MESSAGES: &'static [MessageField] = &[];

    /// Reads the message; `None` if it is none of this kind, or has a field that is not known.
    fn decode_known(bytes: &[u8]) -> Option<Self> {
        // In this order: the decoder has a limit to how deep messages may lie in one another.
        let message = Self::decode(bytes).ok()?;
        Self::knows(bytes).then_some(message)
    }

    /// Whether all fields of the encoded message are known, and all of those in it.
    fn knows(bytes: &[u8]) -> bool {
        let mut fields = Fields(bytes);
        while !fields.0.is_empty() {
            let Some((number, value)) = fields.next_field() else { return false };
            let inner = Self::MESSAGES.iter().find(|(message, _)| *message == number);
            let known = match (inner, value) {
                (Some((_, knows)), Value::Bytes(bytes)) => knows(bytes),
                (Some(_), _) => false,
                (None, _) => Self::PLAIN.contains(&number),
            };
            if !known {
                return false;
            }
        }
        true
    }
}

/// For tests: finds a field that is in the message and not in its list, or the other way round.
///
/// A decoder skips what it does not know, so a number in a field that is not there changes nothing.
#[cfg(any(test, feature = "testing"))]
pub fn field_that_differs<M: Known + PartialEq>() -> Option<u64> {
    let in_message = |number: u64| {
        let mut bytes = Vec::new();
        let tag = u32::try_from(number).expect("a field's number");
        prost::encoding::uint64::encode(tag, &1, &mut bytes);
        M::decode(bytes.as_slice()).map_or(true, |message| message != M::default())
    };
    let listed = |number: u64| {
        M::PLAIN.contains(&number) || M::MESSAGES.iter().any(|(message, _)| *message == number)
    };
    (1..=10_000).find(|number| in_message(*number) != listed(*number))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raftpb::{ConfChange, ConfState, HardState, Metadata, WalSnapshot};

    #[test]
    fn the_lists_have_the_fields_of_the_messages() {
        assert_eq!(field_that_differs::<ConfChange>(), None);
        assert_eq!(field_that_differs::<ConfState>(), None);
        assert_eq!(field_that_differs::<HardState>(), None);
        assert_eq!(field_that_differs::<Metadata>(), None);
        assert_eq!(field_that_differs::<WalSnapshot>(), None);
    }

    #[test]
    fn what_is_not_set_may_be_absent_and_what_is_not_known_may_not_be_there() {
        let written = WalSnapshot {
            index: 1,
            term: 1,
            conf_state: Some(ConfState { voters: vec![7], ..ConfState::default() }),
        };
        // As etcdutl 3.5 writes it, and as 3.7 does: without `auto_leave`.
        for bytes in
            [&b"\x08\x01\x10\x01\x1a\x04\x08\x07\x28\x00"[..], b"\x08\x01\x10\x01\x1a\x02\x08\x07"]
        {
            assert_eq!(WalSnapshot::decode_known(bytes), Some(written.clone()));
        }
        for bytes in
            [&b"\x08\x01\x10\x01\x20\x01"[..], b"\x08\x01\x10\x01\x1a\x02\x30\x07", b"\x08"]
        {
            assert_eq!(WalSnapshot::decode_known(bytes), None, "{bytes:?}");
        }
    }
}
