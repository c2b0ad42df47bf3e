//! Encodes and decodes records as single-line JSON objects.
//!
//! The encoding is lossless: data that is not UTF-8 becomes `{"base64": "..."}`, and `null` is distinct from `""`.

use std::borrow::Cow;
use std::fmt;
use std::io::Write as _;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use broker_schema::SchemaRef;
use broker_schema::wire::{self, KEY_HEADER, VALUE_HEADER};
use protocol_codec::records::Header;
use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, Visitor};

use crate::consumer::ConsumerRecord;

/// A key or value to write as JSON.
#[derive(Clone, Copy, Debug)]
pub enum FieldView<'a> {
    Raw(Option<&'a [u8]>),
    /// JSON that was decoded with a schema.
    Json(&'a str),
}

/// Returns the key and the value if they identify a schema. An identifier in a header is prepended to the data.
pub fn schema_encoded<'a>(record: &ConsumerRecord<'a>) -> [Option<Cow<'a, [u8]>>; 2] {
    [(KEY_HEADER, record.key), (VALUE_HEADER, record.value)].map(|(name, data)| {
        let header = last_header(record.headers, name);
        let data = data?;
        wire::find(header, data)?;
        Some(header.map_or(Cow::Borrowed(data), |header| Cow::Owned([header, data].concat())))
    })
}

/// Removes the schema identifier from newly encoded data if the header `name` carries it. Returns `None` if that header
/// identifies another schema, with which consumers would misread the data.
pub fn without_header_id(encoded: Vec<u8>, headers: &[Header<'_>], name: &str) -> Option<Vec<u8>> {
    match last_header(headers.iter().copied(), name) {
        Some(header) => encoded.strip_prefix(header).map(<[u8]>::to_vec),
        None => Some(encoded),
    }
}

fn last_header<'a>(headers: impl Iterator<Item = Header<'a>>, name: &str) -> Option<&'a [u8]> {
    headers.filter(|header| header.key == name.as_bytes()).last()?.value
}

/// Appends a record as JSON, without a trailing newline.
pub fn write(
    out: &mut Vec<u8>,
    topic: &str,
    record: &ConsumerRecord<'_>,
    shown: (FieldView<'_>, FieldView<'_>),
) {
    write_open(out, topic, record, shown);
    out.push(b'}');
}

/// Like [`write()`], but adds the key and value schemas so that the record can be encoded again. A schema is `None` for
/// raw data.
pub fn write_with_schemas(
    out: &mut Vec<u8>,
    topic: &str,
    record: &ConsumerRecord<'_>,
    shown: (FieldView<'_>, FieldView<'_>),
    (key_schema, value_schema): (Option<SchemaRef>, Option<SchemaRef>),
) {
    write_open(out, topic, record, shown);
    // Serializing strings and numbers to memory cannot fail.
    out.extend_from_slice(b",\"key_schema\":");
    let _ = serde_json::to_writer(&mut *out, &key_schema);
    out.extend_from_slice(b",\"value_schema\":");
    let _ = serde_json::to_writer(&mut *out, &value_schema);
    out.push(b'}');
}

fn write_open(
    out: &mut Vec<u8>,
    topic: &str,
    record: &ConsumerRecord<'_>,
    (key, value): (FieldView<'_>, FieldView<'_>),
) {
    let ConsumerRecord { partition, offset, timestamp_ms, .. } = record;
    out.extend_from_slice(b"{\"topic\":");
    text(out, topic);
    // Writing to memory cannot fail.
    let _ = write!(
        out,
        ",\"partition\":{partition},\"offset\":{offset},\"timestamp\":{timestamp_ms},\"key\":"
    );
    write_field(out, key);
    out.extend_from_slice(b",\"value\":");
    write_field(out, value);
    out.extend_from_slice(b",\"headers\":[");
    for (index, header) in record.headers.enumerate() {
        out.extend_from_slice(if index == 0 { b"{\"key\":" } else { b",{\"key\":" });
        bytes(out, Some(header.key));
        out.extend_from_slice(b",\"value\":");
        bytes(out, header.value);
        out.push(b'}');
    }
    out.push(b']');
}

fn write_field(out: &mut Vec<u8>, field: FieldView<'_>) {
    match field {
        FieldView::Raw(field) => bytes(out, field),
        FieldView::Json(json) => out.extend_from_slice(json.as_bytes()),
    }
}

fn bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes.map(std::str::from_utf8) {
        None => out.extend_from_slice(b"null"),
        Some(Ok(string)) => text(out, string),
        Some(Err(_)) => {
            out.extend_from_slice(b"{\"base64\":\"");
            let encoded = BASE64_STANDARD.encode(bytes.unwrap_or_default());
            out.extend_from_slice(encoded.as_bytes());
            out.extend_from_slice(b"\"}");
        }
    }
}

fn text(out: &mut Vec<u8>, text: &str) {
    // Serializing a string to memory cannot fail.
    let _ = serde_json::to_writer(out, text);
}

/// A record to produce, parsed from JSON. `topic` and `offset` are accepted and ignored, so that consumed records can
/// be produced elsewhere. Other unknown fields are rejected, so that a typo cannot drop the key.
#[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JsonRecord<'a> {
    #[serde(borrow, rename = "topic")]
    _topic: Option<Cow<'a, str>>,
    #[serde(rename = "offset")]
    _offset: Option<i64>,
    pub partition: Option<i32>,
    /// Milliseconds since the Unix epoch.
    pub timestamp: Option<i64>,
    #[serde(borrow, default)]
    pub key: Option<JsonBytes<'a>>,
    /// Required even if null, so that an omission cannot produce a tombstone.
    #[serde(borrow, deserialize_with = "Option::deserialize")]
    pub value: Option<JsonBytes<'a>>,
    #[serde(borrow, default)]
    pub headers: Vec<JsonHeader<'a>>,
    /// If a schema is set, the key or value is a JSON document to encode with it, not raw bytes.
    pub key_schema: Option<SchemaRef>,
    pub value_schema: Option<SchemaRef>,
}

/// A record header parsed from JSON.
#[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JsonHeader<'a> {
    #[serde(borrow)]
    pub key: JsonBytes<'a>,
    #[serde(borrow, deserialize_with = "Option::deserialize")]
    pub value: Option<JsonBytes<'a>>,
}

/// Bytes parsed from a JSON string or a `{"base64": "..."}` object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonBytes<'a>(pub Cow<'a, [u8]>);

impl JsonRecord<'_> {
    /// Returns the headers in the form that the batch builder takes.
    pub fn headers(&self) -> Vec<Header<'_>> {
        self.headers.iter().map(JsonHeader::as_header).collect()
    }
}

impl JsonHeader<'_> {
    /// Borrows this header as a record header.
    pub fn as_header(&self) -> Header<'_> {
        Header { key: &self.key.0, value: self.value.as_ref().map(|value| &*value.0) }
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for JsonBytes<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(BytesVisitor)
    }
}

struct BytesVisitor;

impl<'de> Visitor<'de> for BytesVisitor {
    type Value = JsonBytes<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, null or {\"base64\": \"...\"}")
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Self::Value, E> {
        Ok(JsonBytes(Cow::Borrowed(text.as_bytes())))
    }

    fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
        Ok(JsonBytes(Cow::Owned(text.as_bytes().to_vec())))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        if map.next_key::<Cow<'de, str>>()?.is_none_or(|key| key != "base64") {
            let message = "expected a string, found an object; use --schema to encode it with a schema, \
                 or jq '.value |= tojson' to convert it to a string";
            return Err(A::Error::custom(message));
        }
        let encoded: Cow<'de, str> = map.next_value()?;
        let decoded = BASE64_STANDARD.decode(encoded.as_bytes()).map_err(A::Error::custom)?;
        match map.next_key::<Cow<'de, str>>()? {
            None => Ok(JsonBytes(Cow::Owned(decoded))),
            Some(other) => {
                Err(A::Error::custom(format!("unexpected field {other} next to base64")))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use protocol_codec::records::{BatchBuilder, BatchView};

    use super::*;

    type Field = Option<Vec<u8>>;

    fn field() -> impl Strategy<Value = Field> {
        let text = ".{0,9}".prop_map(String::into_bytes);
        proptest::option::of(prop_oneof![text, proptest::collection::vec(any::<u8>(), 0..9)])
    }

    proptest! {
        #[test]
        fn record_round_trips_through_json(
            key in field(),
            value in field(),
            headers in proptest::collection::vec((any::<Vec<u8>>(), field()), 0..4),
            timestamp in 0..i64::MAX,
        ) {
            let headers: Vec<Header<'_>> =
                headers.iter().map(|(key, value)| Header { key, value: value.as_deref() }).collect();
            let mut builder = BatchBuilder::new();
            builder.append(timestamp, key.as_deref(), value.as_deref(), &headers).unwrap();
            let batch = builder.build().unwrap();
            let view = BatchView::read(&batch).unwrap();
            let record = view.records().unwrap().next().unwrap().unwrap();
            let record = ConsumerRecord {
                partition: 3,
                offset: 7,
                timestamp_ms: timestamp,
                key: record.key,
                value: record.value,
                headers: record.headers,
            };
            let mut line = Vec::new();
            let shown = (FieldView::Raw(record.key), FieldView::Raw(record.value));
            write(&mut line, "t", &record, shown);
            prop_assert!(!line.contains(&b'\n'));
            let read: JsonRecord<'_> = serde_json::from_slice(&line).unwrap();
            prop_assert_eq!((read.partition, read.timestamp), (Some(3), Some(timestamp)));
            prop_assert_eq!(read.key.as_ref().map(|one| &*one.0), key.as_deref());
            prop_assert_eq!(read.value.as_ref().map(|one| &*one.0), value.as_deref());
            prop_assert_eq!(read.headers(), headers);
        }
    }

    #[test]
    fn only_value_is_required() {
        let read = |text| serde_json::from_str::<JsonRecord<'_>>(text).map_err(|e| e.to_string());
        let elsewhere = r#"{"value":"v","topic":"t","partition":1,"offset":2}"#;
        assert_eq!(read(elsewhere).unwrap().value.unwrap().0, &b"v"[..]);
        assert_eq!(read(r#"{"key":"k","value":null}"#).unwrap().value, None);
        let error = |text| read(text).unwrap_err();
        assert!(
            error(r#"{"key":"k","valeu":"v"}"#).contains("unknown field `valeu`, expected one of")
        );
        assert!(error(r#"{"key":"k"}"#).contains("missing field `value`"));
        assert!(error(r#"{"value":"v","headers":[{"name":"h","value":"v"}]}"#).contains("`key`"));
        assert!(error(r#"{"value":{"id":1}}"#).contains("tojson"));
        assert!(error(r#"{"value":1}"#).contains("expected a string, null or"));
    }
}
