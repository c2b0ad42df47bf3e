//! Decodes the records that the coordinators write to the internal topics.

use bytes::Bytes;
use protocol_codec::coordinator_records::{consumer_offsets, share_group_state, transaction_state};
use protocol_codec::json::JsonWriter;

/// An internal topic with binary records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoordinatorTopic {
    Offsets,
    Transactions,
    ShareState,
}

/// Decodes a coordinator record's key and value, with type and version, in the format of Kafka's tool.
macro_rules! coordinator {
    ($topic:ident, $key:expr, $value:expr) => {{
        let key = $topic::Key::decode(Bytes::copy_from_slice($key?)).ok()?;
        let number = key.record_type();
        let value = match $value {
            Some(value) => {
                let version = i16::from_be_bytes(*value.first_chunk()?);
                let value = $topic::Value::decode(number, Bytes::copy_from_slice(value)).ok()?;
                Some(typed("version", version, |w| value.write_json(w, version)))
            }
            None => None,
        };
        Some((typed("type", number, |w| key.write_json(w)), value))
    }};
}

impl CoordinatorTopic {
    /// Returns `None` if no coordinator writes to the topic.
    pub fn from_name(topic: &str) -> Option<Self> {
        match topic {
            "__consumer_offsets" => Some(Self::Offsets),
            "__transaction_state" => Some(Self::Transactions),
            "__share_group_state" => Some(Self::ShareState),
            _ => None,
        }
    }

    /// Returns the key and the value as JSON, or `None` if they cannot be decoded. A tombstone has no value.
    pub fn decode(
        self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Option<(String, Option<String>)> {
        match self {
            Self::Offsets => coordinator!(consumer_offsets, key, value),
            Self::Transactions => coordinator!(transaction_state, key, value),
            Self::ShareState => coordinator!(share_group_state, key, value),
        }
    }
}

/// Writes `{"type":"1","data":...}`. Kafka writes the number as a string.
fn typed(name: &str, number: i16, data: impl FnOnce(&mut JsonWriter)) -> String {
    let mut w = JsonWriter::new();
    w.begin_object();
    w.key(name);
    w.string(&number.to_string());
    w.key("data");
    data(&mut w);
    w.end_object();
    w.finish()
}
