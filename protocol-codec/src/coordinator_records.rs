//! The records of the internal topics in Kafka's format, with one module per topic. `build.rs` generates them from the
//! directories in `schema/` that are named after the topics.
//!
//! A key is a 2-byte record type followed by a structure. A value is a 2-byte version followed by a structure, or null
//! for a tombstone.

use bytes::{Bytes, BytesMut};

use crate::data::encode_with_version;
use crate::messages::Message;
use crate::wire::{EncodeError, Writer};

include!(concat!(env!("OUT_DIR"), "/coordinator_records.rs"));

fn encode_key<M: Message>(record_type: i16, key: &M) -> Result<Bytes, EncodeError> {
    let mut w = Writer::new(BytesMut::new());
    w.i16(record_type);
    key.encode(&mut w, 0)?;
    Ok(w.finish().buf.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::JsonWriter;
    use crate::wire::DecodeError;
    use consumer_offsets::{Key, OffsetCommitKey, OffsetCommitValue, Value};

    #[test]
    fn key_starts_with_type_and_value_with_version() {
        let key = Key::OffsetCommit(OffsetCommitKey {
            group: "g".into(),
            topic: "t".into(),
            partition: 7,
        });
        let bytes = key.encode().unwrap();
        assert_eq!(&bytes[..], b"\0\x01\0\x01g\0\x01t\0\0\0\x07");
        assert_eq!(Key::decode(bytes), Ok(key.clone()));
        assert_eq!(key.record_type(), 1);

        let value = Value::OffsetCommit(OffsetCommitValue { offset: 42, ..Default::default() });
        let bytes = value.encode(3).unwrap();
        assert_eq!(bytes[..2], [0, 3]);
        assert_eq!(Value::decode(key.record_type(), bytes), Ok(value));
    }

    #[test]
    fn json_has_only_fields_of_the_version() {
        let key = Key::OffsetCommit(OffsetCommitKey {
            group: "g".into(),
            topic: "t".into(),
            partition: 7,
        });
        let value = Value::OffsetCommit(OffsetCommitValue { offset: 42, ..Default::default() });
        let json = |write: &dyn Fn(&mut JsonWriter)| {
            let mut w = JsonWriter::new();
            write(&mut w);
            w.finish()
        };
        assert_eq!(json(&|w| key.write_json(w)), r#"{"group":"g","topic":"t","partition":7}"#);
        assert_eq!(
            json(&|w| value.write_json(w, 1)),
            r#"{"offset":42,"metadata":"","commitTimestamp":0,"expireTimestamp":-1}"#
        );
        assert_eq!(
            json(&|w| value.write_json(w, 3)),
            r#"{"offset":42,"leaderEpoch":-1,"metadata":"","commitTimestamp":0}"#
        );
    }

    #[test]
    fn distinguishes_newer_records_from_corruption() {
        let newer_type = Bytes::from_static(&[0, 99, 0, 0]);
        assert_eq!(Key::decode(newer_type), Err(DecodeError::UnknownRecordType(99)));
        let newer_version = Bytes::from_static(&[0, 99, 0, 0]);
        let error = Value::decode(1, newer_version).unwrap_err();
        assert!(matches!(error, DecodeError::UnsupportedVersion { version: 99, .. }));
        let corrupt = Bytes::from_static(&[0, 1, 0, 9]);
        assert!(matches!(Key::decode(corrupt), Err(DecodeError::Truncated { .. })));
    }
}
