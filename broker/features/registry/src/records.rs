//! The records of `_schemas`, in Confluent's format.
//!
//! Compaction compares the bytes of keys, so their fields have a fixed order. Barnabas adds the field `barnabasOwner` to
//! values, and stores the highest reserved ID under a NOOP key.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The subject of the NOOP record that reserves IDs.
pub(crate) const RESERVED_IDS: &str = "__barnabas_reserved_ids";

/// The field that names the principal whose memory limit a record counts against.
pub(crate) const OWNER: &str = "barnabasOwner";

/// A record to append. A record without a value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum KeyType {
    Schema,
    Config,
    Mode,
    DeleteSubject,
    ClearSubject,
    Noop,
    #[serde(other)]
    Other,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Key {
    pub keytype: KeyType,
    pub subject: Option<String>,
    pub version: Option<i32>,
}

/// A version that another schema imports under `name`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(crate) struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// The value of a SCHEMA record.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SchemaValue {
    pub subject: String,
    pub version: i32,
    pub id: i32,
    pub guid: Option<String>,
    pub schema_type: Option<String>,
    pub references: Option<Vec<Reference>>,
    pub metadata: Option<Value>,
    pub rule_set: Option<Value>,
    pub schema: String,
    pub deleted: Option<bool>,
    pub barnabas_owner: Option<String>,
    #[serde(flatten)]
    pub unknown: Map<String, Value>,
}

impl Record {
    pub(crate) fn schema(subject: &str, version: i32, value: Option<&Value>) -> Self {
        let subject = json!(subject);
        let key =
            format!(r#"{{"keytype":"SCHEMA","subject":{subject},"version":{version},"magic":1}}"#);
        Self { key: key.into_bytes(), value: value.map(|value| value.to_string().into_bytes()) }
    }

    /// Returns a record whose key has no version. An empty subject denotes the whole registry.
    pub(crate) fn unversioned(keytype: KeyType, subject: &str, value: Option<&Value>) -> Self {
        let keytype = json!(keytype);
        let subject = json!((!subject.is_empty()).then_some(subject));
        let key = format!(r#"{{"keytype":{keytype},"subject":{subject},"magic":0}}"#);
        Self { key: key.into_bytes(), value: value.map(|value| value.to_string().into_bytes()) }
    }
}

/// Returns a record after which no context issues an ID up to and including `through`.
///
/// Compaction keeps only the last of these records, so `through` must be at least the highest ID of the store.
pub fn reserve_ids(through: i32) -> Record {
    Record::unversioned(KeyType::Noop, RESERVED_IDS, Some(&json!({ "id": through })))
}

/// Parses a GUID in the text form of a UUID.
pub(crate) fn parse_guid(text: &str) -> Option<[u8; 16]> {
    let digits = text.replace('-', "");
    u128::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 32).map(u128::to_be_bytes)
}
