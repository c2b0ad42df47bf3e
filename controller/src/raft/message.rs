//! Converts raft messages to and from their wire format. It uses Kafka's framing and the size limits of ordinary
//! requests, so that network input never reaches the raft crate's protobuf parser.

use bytes::Bytes;
use protocol_codec::messages::quorum_messages::{RaftEntry, RaftMessage};
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::{snapshot, store};

/// An invalid raft message from a peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// This kind of message is local to a node.
    #[error("a peer must not send raft messages of kind {0}")]
    Kind(i8),
    #[error("unknown raft entry kind {0}")]
    EntryKind(i8),
    /// Raft assumes that a read index request has one entry and no term.
    #[error(
        "a read index request must have 1 entry and term 0, but has {entries} entries and term {term}"
    )]
    ReadIndex { entries: usize, term: u64 },
    /// Raft treats term 0 as a local message, and a candidate would adopt that term.
    #[error("a raft message from a leader must have a term")]
    NoTerm,
    #[error("the entries of a raft message must follow index {0} without a gap")]
    Gap(u64),
    #[error("invalid snapshot in a raft message: {0}")]
    Snapshot(String),
}

/// Converts a raft message to its wire format.
pub(crate) fn encode(message: Message) -> RaftMessage {
    let mut message = message;
    RaftMessage {
        kind: message.msg_type as i8,
        to: message.to.cast_signed(),
        from: message.from.cast_signed(),
        term: message.term.cast_signed(),
        log_term: message.log_term.cast_signed(),
        index: message.index.cast_signed(),
        commit: message.commit.cast_signed(),
        commit_term: message.commit_term.cast_signed(),
        entries: message.take_entries().into_iter().map(encode_entry).collect(),
        snapshot: message.has_snapshot().then(|| message.take_snapshot().data),
        request_snapshot: message.request_snapshot.cast_signed(),
        reject: message.reject,
        reject_hint: message.reject_hint.cast_signed(),
        context: message.context,
        priority: message.priority,
        is_restored: false,
    }
}

fn encode_entry(entry: Entry) -> RaftEntry {
    RaftEntry {
        kind: entry.entry_type as i8,
        term: entry.term.cast_signed(),
        index: entry.index.cast_signed(),
        data: entry.data,
        context: entry.context,
    }
}

/// Validates a message from a peer and converts it to a raft message.
pub(crate) fn decode(message: RaftMessage) -> Result<Message, MessageError> {
    let kind = kind(message.kind)?;
    let mut decoded = Message {
        msg_type: kind,
        to: message.to.cast_unsigned(),
        from: message.from.cast_unsigned(),
        term: message.term.cast_unsigned(),
        log_term: message.log_term.cast_unsigned(),
        index: message.index.cast_unsigned(),
        commit: message.commit.cast_unsigned(),
        commit_term: message.commit_term.cast_unsigned(),
        request_snapshot: message.request_snapshot.cast_unsigned(),
        reject: message.reject,
        reject_hint: message.reject_hint.cast_unsigned(),
        context: message.context,
        priority: message.priority,
        ..Message::default()
    };
    let entries: Result<Vec<_>, _> = message.entries.into_iter().map(decode_entry).collect();
    decoded.set_entries(entries?.into());
    let entries = decoded.entries.len();
    let term = decoded.term;
    if kind == MessageType::MsgReadIndex && (entries, term) != (1, 0) {
        return Err(MessageError::ReadIndex { entries, term });
    }
    if let Some(bytes) = message.snapshot {
        let image = snapshot::decode(&bytes);
        let image = image.map_err(|error| MessageError::Snapshot(error.to_string()))?;
        decoded.set_snapshot(store::raft_snapshot(image.last_applied, bytes, &image.voters));
    }
    let is_from_leader = matches!(
        kind,
        MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
    );
    if is_from_leader && term == 0 {
        return Err(MessageError::NoTerm);
    }
    let previous = decoded.index;
    let follows =
        |(entry, distance): (&Entry, u64)| previous.checked_add(distance) == Some(entry.index);
    if kind == MessageType::MsgAppend && !decoded.entries.iter().zip(1..).all(follows) {
        return Err(MessageError::Gap(previous));
    }
    Ok(decoded)
}

fn decode_entry(entry: RaftEntry) -> Result<Entry, MessageError> {
    let (entry_type, data, context) = match entry.kind {
        0 => (EntryType::EntryNormal, entry.data, Bytes::new()),
        // The data field uses raft's own encoding, which only the proposing leader needs.
        2 => (EntryType::EntryConfChangeV2, Bytes::new(), entry.context),
        other => return Err(MessageError::EntryKind(other)),
    };
    let term = entry.term.cast_unsigned();
    let index = entry.index.cast_unsigned();
    Ok(Entry { entry_type, term, index, data, context, ..Entry::default() })
}

/// Parses a message kind that peers may send. Proposals are excluded, because only the leader creates entries.
fn kind(code: i8) -> Result<MessageType, MessageError> {
    const KINDS: [MessageType; 12] = [
        MessageType::MsgAppend,
        MessageType::MsgAppendResponse,
        MessageType::MsgRequestVote,
        MessageType::MsgRequestVoteResponse,
        MessageType::MsgSnapshot,
        MessageType::MsgHeartbeat,
        MessageType::MsgHeartbeatResponse,
        MessageType::MsgTimeoutNow,
        MessageType::MsgReadIndex,
        MessageType::MsgReadIndexResp,
        MessageType::MsgRequestPreVote,
        MessageType::MsgRequestPreVoteResponse,
    ];
    KINDS.into_iter().find(|kind| *kind as i8 == code).ok_or(MessageError::Kind(code))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The three-node tests cover valid messages.
    #[test]
    fn rejects_local_and_malformed_messages() {
        let of_kind = |kind| decode(RaftMessage { kind, ..RaftMessage::default() });
        for kind in [0, 1, 2, 10, 11, 12, 13, 19, -1, i8::MAX] {
            assert_eq!(of_kind(kind), Err(MessageError::Kind(kind)));
        }
        let entries = vec![RaftEntry { kind: 1, ..RaftEntry::default() }];
        let append = RaftMessage { kind: 3, entries, ..RaftMessage::default() };
        assert_eq!(decode(append), Err(MessageError::EntryKind(1)));
        let rejected = MessageError::ReadIndex { entries: 0, term: 0 };
        assert_eq!(of_kind(15), Err(rejected));
        let snapshot = Some(b"no snapshot".to_vec().into());
        let corrupt = RaftMessage { kind: 7, snapshot, ..RaftMessage::default() };
        assert!(matches!(decode(corrupt), Err(MessageError::Snapshot(_))));
        for kind in [3, 7, 8] {
            assert_eq!(of_kind(kind), Err(MessageError::NoTerm));
        }
    }

    #[test]
    fn appended_entries_must_be_consecutive() {
        for (indexes, is_valid) in
            [(&[][..], true), (&[5, 6], true), (&[4], false), (&[6], false), (&[5, 7], false)]
        {
            let entry = |index: &i64| RaftEntry { index: *index, term: 1, ..RaftEntry::default() };
            let entries = indexes.iter().map(entry).collect();
            let append =
                RaftMessage { kind: 3, term: 1, index: 4, entries, ..RaftMessage::default() };
            let expected = (!is_valid).then_some(MessageError::Gap(4));
            assert_eq!(decode(append).err(), expected, "{indexes:?}");
        }
    }
}
