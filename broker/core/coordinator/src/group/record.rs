//! The records of `__consumer_offsets`, byte for byte as Kafka 4.4 writes them.
//!
//! A key starts with an `int16` record type: 0 and 1 are offsets, 2 is a classic group, and 3 and above belong to
//! KIP-848 style groups, except for our own types from 10000 on. A value starts with its `int16` schema version.
//! A record without a value is a tombstone. Unknown types from later releases are skipped.

use bytes::Bytes;
use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::{
    GroupHabitKey, GroupHabitValue, GroupMetadataKey, GroupMetadataValue, Key,
    LegacyOffsetCommitKey, LegacyOffsetCommitValue, OffsetCommitKey, OffsetCommitValue,
    PartitionCountKey, PartitionCountValue, Value,
};
use protocol_codec::wire::{DecodeError, EncodeError, Reader};

use crate::runtime::machine::MachineRecord;

/// The longest string that the records can hold: lengths are `int16`.
pub(super) const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// "No offset" in responses.
pub(super) const INVALID_OFFSET: i64 = -1;
/// "Unknown leader epoch" in records and responses.
pub(super) const NO_LEADER_EPOCH: i32 = -1;
/// "No explicit expiry", in records; also "default retention" in OffsetCommit requests.
pub(super) const NO_EXPIRY: i64 = -1;

/// Version of the group value that Kafka 4.4 writes.
const GROUP_VALUE_VERSION: i16 = 3;
/// Version of the offset value that Kafka 4.4 writes, with the topic's id.
const OFFSET_VALUE_VERSION: i16 = 4;
/// Version of all values of KIP-848 style groups.
const MODERN_VALUE_VERSION: i16 = 0;
/// Version of the values of our own record types.
const OWN_VALUE_VERSION: i16 = 0;
/// The only version of the offset value that holds an expiry of its own.
const OFFSET_VALUE_VERSION_WITH_EXPIRY: i16 = 1;

/// A record of `__consumer_offsets`.
#[derive(Debug, Clone, PartialEq)]
pub enum GroupRecord {
    /// A committed offset, or its tombstone.
    Offset { key: OffsetCommitKey, value: Option<OffsetCommitValue> },
    /// A generation of a classic group, or the group's tombstone.
    Group { key: GroupMetadataKey, value: Option<GroupMetadataValue> },
    /// A record or tombstone of a KIP-848 style group. The key and value have the same record type.
    Modern { key: Key, value: Option<Value> },
    /// The partition count of a topic that a group consumes, or its tombstone.
    PartitionCount { key: PartitionCountKey, value: Option<PartitionCountValue> },
    /// How a group usually runs, or its tombstone. See [`crate::lag`].
    Habit { key: GroupHabitKey, value: Option<GroupHabitValue> },
}

impl GroupRecord {
    pub(super) fn group(group_id: &StrBytes, value: Option<GroupMetadataValue>) -> Self {
        let key = GroupMetadataKey { group: group_id.clone() };
        GroupRecord::Group { key, value }
    }

    pub(super) fn habit(group_id: &StrBytes, value: Option<GroupHabitValue>) -> Self {
        GroupRecord::Habit { key: GroupHabitKey { group: group_id.clone() }, value }
    }

    pub(super) fn offset(
        group_id: &StrBytes,
        topic: &StrBytes,
        partition: i32,
        value: Option<OffsetCommitValue>,
    ) -> Self {
        let key = OffsetCommitKey { group: group_id.clone(), topic: topic.clone(), partition };
        GroupRecord::Offset { key, value }
    }
}

impl MachineRecord for GroupRecord {
    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        match self {
            GroupRecord::Offset { key, value } => {
                let encode = |value: &OffsetCommitValue| {
                    Value::OffsetCommit(value.clone()).encode(offset_value_version(value))
                };
                let value = value.as_ref().map(encode).transpose()?;
                Ok((Key::OffsetCommit(key.clone()).encode()?, value))
            }
            GroupRecord::Group { key, value } => {
                let encode = |value: &GroupMetadataValue| {
                    Value::GroupMetadata(value.clone()).encode(GROUP_VALUE_VERSION)
                };
                let value = value.as_ref().map(encode).transpose()?;
                Ok((Key::GroupMetadata(key.clone()).encode()?, value))
            }
            GroupRecord::Modern { key, value } => {
                let value = value.as_ref().map(|value| value.encode(MODERN_VALUE_VERSION));
                Ok((key.encode()?, value.transpose()?))
            }
            GroupRecord::PartitionCount { key, value } => {
                let encode = |value| Value::PartitionCount(value).encode(OWN_VALUE_VERSION);
                let value = value.clone().map(encode).transpose()?;
                Ok((Key::PartitionCount(key.clone()).encode()?, value))
            }
            GroupRecord::Habit { key, value } => {
                let encode = |value| Value::GroupHabit(value).encode(OWN_VALUE_VERSION);
                let value = value.clone().map(encode).transpose()?;
                Ok((Key::GroupHabit(key.clone()).encode()?, value))
            }
        }
    }

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self>, DecodeError> {
        let record_type = Reader::new(key.clone()).i16()?;
        let key = match Key::decode(key) {
            Err(DecodeError::UnknownRecordType(_)) => return Ok(None),
            decoded => decoded?,
        };
        let value = value.map(|value| Value::decode(record_type, value)).transpose()?;
        Ok(Some(match (key, value) {
            (Key::OffsetCommit(key), Some(Value::OffsetCommit(value))) => {
                GroupRecord::Offset { key, value: Some(value) }
            }
            (Key::OffsetCommit(key), _) => GroupRecord::Offset { key, value: None },
            (Key::LegacyOffsetCommit(key), Some(Value::LegacyOffsetCommit(value))) => {
                GroupRecord::Offset { key: legacy_key(key), value: Some(legacy_value(value)) }
            }
            (Key::LegacyOffsetCommit(key), _) => {
                GroupRecord::Offset { key: legacy_key(key), value: None }
            }
            (Key::GroupMetadata(key), Some(Value::GroupMetadata(value))) => {
                GroupRecord::Group { key, value: Some(value) }
            }
            (Key::GroupMetadata(key), _) => GroupRecord::Group { key, value: None },
            (Key::PartitionCount(key), Some(Value::PartitionCount(value))) => {
                GroupRecord::PartitionCount { key, value: Some(value) }
            }
            (Key::PartitionCount(key), _) => GroupRecord::PartitionCount { key, value: None },
            (Key::GroupHabit(key), Some(Value::GroupHabit(value))) => {
                GroupRecord::Habit { key, value: Some(value) }
            }
            (Key::GroupHabit(key), _) => GroupRecord::Habit { key, value: None },
            (key, value) => GroupRecord::Modern { key, value },
        }))
    }
}

fn offset_value_version(value: &OffsetCommitValue) -> i16 {
    match value.expire_timestamp {
        NO_EXPIRY => OFFSET_VALUE_VERSION,
        _ => OFFSET_VALUE_VERSION_WITH_EXPIRY,
    }
}

fn legacy_key(key: LegacyOffsetCommitKey) -> OffsetCommitKey {
    OffsetCommitKey { group: key.group, topic: key.topic, partition: key.partition }
}

fn legacy_value(value: LegacyOffsetCommitValue) -> OffsetCommitValue {
    OffsetCommitValue {
        offset: value.offset,
        metadata: value.metadata,
        commit_timestamp: value.commit_timestamp,
        ..OffsetCommitValue::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> StrBytes {
        StrBytes::from(text)
    }

    /// Bytes that Kafka 4.4.0's own serializer writes for the same values.
    #[test]
    fn offset_record_has_kafkas_bytes() {
        let value = OffsetCommitValue {
            offset: 42,
            leader_epoch: 7,
            metadata: text("m"),
            commit_timestamp: 1000,
            ..OffsetCommitValue::default()
        };
        let record = GroupRecord::offset(&text("g"), &text("t"), 3, Some(value));
        let (key, value) = record.encode().unwrap();
        assert_eq!(&key[..], b"\0\x01\0\x01g\0\x01t\0\0\0\x03");
        assert_eq!(
            &value.clone().unwrap()[..],
            b"\0\x04\0\0\0\0\0\0\0\x2a\0\0\0\x07\x02m\0\0\0\0\0\0\x03\xe8\0"
        );
        assert_eq!(GroupRecord::decode(key, value).unwrap(), Some(record));
    }

    #[test]
    fn offset_with_expiry_is_version_1() {
        let value = OffsetCommitValue {
            offset: 42,
            commit_timestamp: 1000,
            expire_timestamp: 2000,
            ..OffsetCommitValue::default()
        };
        let record = GroupRecord::offset(&text("g"), &text("t"), 3, Some(value));
        let (_, value) = record.encode().unwrap();
        assert_eq!(
            &value.unwrap()[..],
            b"\0\x01\0\0\0\0\0\0\0\x2a\0\0\0\0\0\0\0\0\x03\xe8\0\0\0\0\0\0\x07\xd0"
        );
    }

    #[test]
    fn empty_group_record_has_kafkas_bytes() {
        let value = GroupMetadataValue {
            protocol_type: text("consumer"),
            generation: 5,
            protocol: None,
            leader: None,
            current_state_timestamp: 1000,
            members: Vec::new(),
        };
        let record = GroupRecord::group(&text("g"), Some(value));
        let (key, value) = record.encode().unwrap();
        assert_eq!(&key[..], b"\0\x02\0\x01g");
        assert_eq!(
            &value.clone().unwrap()[..],
            b"\0\x03\0\x08consumer\0\0\0\x05\xff\xff\xff\xff\0\0\0\0\0\0\x03\xe8\0\0\0\0"
        );
        assert_eq!(GroupRecord::decode(key, value).unwrap(), Some(record));
    }

    #[test]
    fn tombstones_and_records_of_later_releases() {
        let record = GroupRecord::group(&text("g"), None);
        let (key, value) = record.encode().unwrap();
        assert_eq!(value, None);
        assert_eq!(GroupRecord::decode(key, None).unwrap(), Some(record));
        let newer =
            GroupRecord::decode(Bytes::from_static(b"\0\x03\0\x01g"), None).unwrap().unwrap();
        assert_eq!(newer.encode().unwrap(), (Bytes::from_static(b"\0\x03\0\x01g"), None));
        // An unknown record type.
        assert_eq!(GroupRecord::decode(Bytes::from_static(b"\0\x63"), None).unwrap(), None);
        assert!(GroupRecord::decode(Bytes::from_static(b"\0\x02\0\x09g"), None).is_err());
    }

    #[test]
    fn decodes_legacy_offset_record() {
        let key = Bytes::from_static(b"\0\0\0\x01g\0\x01t\0\0\0\x03");
        let value = Bytes::from_static(b"\0\0\0\0\0\0\0\0\0\x2a\0\x01m\0\0\0\0\0\0\x03\xe8");
        let Some(GroupRecord::Offset { key, value: Some(value) }) =
            GroupRecord::decode(key, Some(value)).unwrap()
        else {
            panic!("an offset");
        };
        assert_eq!((&*key.topic, key.partition), ("t", 3));
        assert_eq!((value.offset, value.leader_epoch, &*value.metadata), (42, -1, "m"));
    }
}
