//! Converts keys, values and headers to text in a format that the user chooses, for display and for filters.

mod coordinator;
mod message_pack;

use std::borrow::Cow;
use std::str::FromStr;

use broker_schema::FetchError;
use broker_schema::source::Source;
use broker_schema::{Decoded, MAGIC, SchemaRef};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde::de::value::{Error as NameError, StrDeserializer};

pub use self::coordinator::CoordinatorTopic;
use crate::consumer::ConsumerRecord;
use crate::json::{FieldView, schema_encoded};

/// The largest data that is converted. The text can be several times as large.
const INPUT_BYTES_MAX: usize = 4 << 20;

/// How the bytes of a key, value or header are interpreted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DataFormat {
    /// Decodes data with a schema and the records of internal topics, and leaves other data unchanged.
    #[default]
    Auto,
    /// UTF-8, with invalid sequences replaced.
    Text,
    /// JSON, optionally after a schema ID.
    Json,
    Hex,
    /// A signed big-endian integer of 1, 2, 4 or 8 bytes, as Kafka's serializers write it.
    Int,
    /// Like `Int`, but unsigned.
    Uint,
    /// A UUID of 16 bytes.
    Uuid,
    Msgpack,
    /// Data that must have a schema in the schema registry.
    Schema,
}

/// Data that does not have the chosen format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected {expected}, but found other data of {size} bytes; choose another format")]
pub struct FormatError {
    expected: &'static str,
    size: usize,
}

/// The text of a key, value or header. It is `None` if the data is null or its format does not convert it.
pub type Formatted = Option<Result<String, FormatError>>;

/// The formats of the parts of a record.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecordFormats {
    pub key: DataFormat,
    pub value: DataFormat,
    pub header: DataFormat,
    /// Decodes keys and values whose format is [`DataFormat::Auto`].
    pub coordinator: Option<CoordinatorTopic>,
    /// Whether a value whose format is [`DataFormat::Auto`] must be JSON if it has no schema.
    pub expects_json: bool,
}

/// A key or value as the user sees it. All fields are `None` for data that is shown unchanged.
#[derive(Clone, Debug, Default)]
pub struct DecodedPart {
    /// The text in the chosen format, or the JSON form of data with a schema.
    pub text: Option<String>,
    /// The schema that the data was decoded with.
    pub schema: Option<SchemaRef>,
    /// The reason why decoding failed.
    pub error: Option<String>,
}

impl DecodedPart {
    /// Returns the text, or else `raw`, which is the stored data.
    pub fn view<'a>(&'a self, raw: Option<&'a [u8]>) -> FieldView<'a> {
        self.text.as_deref().map_or(FieldView::Raw(raw), FieldView::Json)
    }
}

impl FromStr for DataFormat {
    type Err = NameError;

    fn from_str(name: &str) -> Result<Self, NameError> {
        Self::deserialize(StrDeserializer::<NameError>::new(name))
    }
}

impl DataFormat {
    /// Converts data to text. Returns `None` for `Auto` and `Schema`, which the caller decodes with a schema registry.
    pub fn apply(self, bytes: &[u8]) -> Formatted {
        let (text, expected) = match self {
            Self::Auto | Self::Schema => return None,
            _ if bytes.len() > INPUT_BYTES_MAX => (None, "at most 4 MiB"),
            Self::Text => return Some(Ok(String::from_utf8_lossy(bytes).into_owned())),
            Self::Hex => return Some(Ok(hex(bytes))),
            Self::Json => (json(bytes), "JSON"),
            Self::Int | Self::Uint => (self.integer(bytes), "an integer of 1, 2, 4 or 8 bytes"),
            Self::Uuid => (uuid(bytes), "a UUID of 16 bytes"),
            Self::Msgpack => (message_pack::to_json(bytes), "one MessagePack value"),
        };
        Some(text.ok_or(FormatError { expected, size: bytes.len() }))
    }

    /// Like [`Self::apply`], but only `Hex` converts printable text, because most records mix text and binary headers.
    pub fn apply_to_header(self, bytes: &[u8]) -> Formatted {
        let is_text =
            || std::str::from_utf8(bytes).is_ok_and(|text| !text.contains(char::is_control));
        if self == Self::Auto || (self != Self::Hex && is_text()) {
            None
        } else {
            self.apply(bytes)
        }
    }

    /// Returns a header value in this format, or unchanged if it does not have the format.
    pub fn header_text(self, bytes: &[u8]) -> Cow<'_, [u8]> {
        match self.apply_to_header(bytes) {
            Some(Ok(text)) => Cow::Owned(text.into_bytes()),
            _ => Cow::Borrowed(bytes),
        }
    }

    fn integer(self, bytes: &[u8]) -> Option<String> {
        let sign = -i128::from(self == Self::Int && *bytes.first()? >= 0x80);
        let number = || bytes.iter().fold(sign, |number, byte| (number << 8) | i128::from(*byte));
        matches!(bytes.len(), 1 | 2 | 4 | 8).then(|| number().to_string())
    }
}

impl RecordFormats {
    /// Returns the formats that a consumer of the topic presumably expects. Data needs a schema if the topic has a subject
    /// for it, and any other value needs a schema or must be JSON. Formats that the user has chosen are kept.
    ///
    /// `subjects` is the result of [`has_subjects`], or `None` without a registry.
    #[must_use]
    pub fn strict(self, subjects: Option<[bool; 2]>) -> Self {
        let choose = |chosen, default| if chosen == DataFormat::Auto { default } else { chosen };
        let schema_if = |exists| if exists { DataFormat::Schema } else { DataFormat::Auto };
        match subjects {
            _ if self.coordinator.is_some() => self,
            None => Self { value: choose(self.value, DataFormat::Json), ..self },
            Some([key, value]) => Self {
                key: choose(self.key, schema_if(key)),
                value: choose(self.value, schema_if(value)),
                expects_json: true,
                ..self
            },
        }
    }

    /// Decodes the key and the value. `with_schema` receives 0 for the key or 1 for the value, and data with a schema ID.
    pub fn decode(
        &self,
        record: &ConsumerRecord<'_>,
        with_schema: &mut dyn FnMut(usize, &[u8]) -> Decoded,
    ) -> [DecodedPart; 2] {
        let [key, value] = self.apply(record);
        let [key_data, value_data] = schema_encoded(record);
        [(0, key, key_data), (1, value, value_data)].map(|(part, formatted, data)| {
            let (text, schema, error) = match (formatted, data) {
                (Some(Ok(text)), _) => (Some(text), None, None),
                (Some(Err(error)), _) => (None, None, Some(error.to_string())),
                (None, data) => {
                    match data.map_or(Decoded::Plain, |data| with_schema(part, &data)) {
                        Decoded::Json(json, schema) => (Some(json), Some(schema), None),
                        Decoded::Unreadable { reason, .. } => (None, None, Some(reason)),
                        Decoded::Plain => (None, None, None),
                    }
                }
            };
            DecodedPart { text, schema, error }
        })
    }

    /// Returns `"value"` or `"key"` and the reason why it cannot be decoded. A key counts only if it has a format, because
    /// a binary integer looks like a schema ID.
    pub fn decoding_error<'a>(
        &self,
        [key, value]: &'a [DecodedPart; 2],
    ) -> Option<(&'static str, &'a str)> {
        let key = key.error.as_deref().filter(|_| self.key != DataFormat::Auto);
        value.error.as_deref().map(|error| ("value", error)).or(key.map(|error| ("key", error)))
    }

    /// Converts the key and the value. The caller may decode a part with its schema if the result is `None`.
    pub fn apply(&self, record: &ConsumerRecord<'_>) -> [Formatted; 2] {
        let decoded = self.coordinator.and_then(|topic| topic.decode(record.key, record.value));
        let (key, value) = decoded.unzip();
        let parts =
            [(0, self.key, record.key, key), (1, self.value, record.value, value.flatten())];
        let lacks_schema = |part: usize| schema_encoded(record)[part].is_none();
        parts.map(|(part, format, bytes, decoded): (usize, _, Option<&[u8]>, _)| match format {
            DataFormat::Auto if part == 1 && self.expects_json && lacks_schema(part) => {
                let error = FormatError { expected: "JSON or a schema ID", size: bytes?.len() };
                json(bytes?).is_none().then_some(Err(error))
            }
            DataFormat::Auto => decoded.map(Ok),
            DataFormat::Schema if lacks_schema(part) => {
                Some(Err(FormatError { expected: "a schema ID", size: bytes?.len() }))
            }
            _ => format.apply(bytes?),
        })
    }
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0x0f]);
    digits.filter_map(|digit| char::from_digit(u32::from(digit), 16)).collect()
}

fn uuid(bytes: &[u8]) -> Option<String> {
    let bytes: &[u8; 16] = bytes.try_into().ok()?;
    Some([0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex(&bytes[group])).join("-"))
}

fn json(bytes: &[u8]) -> Option<String> {
    let payload = match bytes {
        [MAGIC, _, _, _, _, payload @ ..] => payload,
        _ => bytes,
    };
    let text = std::str::from_utf8(payload).ok()?;
    serde_json::from_str::<IgnoredAny>(text).is_ok().then(|| text.to_owned())
}

/// Returns whether the subjects `TOPIC-key` and `TOPIC-value` exist, or `None` if there is no registry. It blocks.
///
/// # Errors
/// A request fails.
pub fn has_subjects(source: &dyn Source, topic: &str) -> Result<Option<[bool; 2]>, FetchError> {
    let exists = |part: &str| {
        SchemaRef::latest(source, &format!("{topic}-{part}")).map(|latest| latest.is_some())
    };
    match exists("key") {
        Err(_) if source.is_disabled() => Ok(None),
        key => Ok(Some([key?, exists("value")?])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(format: &str, bytes: &[u8]) -> Option<String> {
        format.parse::<DataFormat>().unwrap().apply(bytes).unwrap().ok()
    }

    #[test]
    fn converts_each_format() {
        for (format, bytes, expected) in [
            ("int", &b"\0\0\x01\x01"[..], "257"),
            ("int", b"\xff\xfe", "-2"),
            ("uint", &[0xff; 8], "18446744073709551615"),
            ("hex", b"\x0a\xf0", "0af0"),
            ("text", b"a\xff", "a\u{fffd}"),
            ("json", b"\0\0\0\0\x07[1]", "[1]"),
            ("uuid", b"0123456789abcdef", "30313233-3435-3637-3839-616263646566"),
            ("msgpack", b"\x82\xa1\"\xdc\0\x02\xff\xc0\x07\xc3", r#"{"\"":[-1,null],"7":true}"#),
            ("msgpack", b"\x81\xcb\0\0\0\0\0\0\0\x01\xca\x3d\xcc\xcc\xcd", r#"{"5e-324":0.1}"#),
        ] {
            assert_eq!(convert(format, bytes).as_deref(), Some(expected));
        }
    }

    #[test]
    fn rejects_data_of_another_format() {
        for format in ["int", "uint", "json", "uuid", "msgpack"] {
            for bytes in [
                &b""[..],
                b"abc",
                b"\x92\xc1\xc1",
                b"\xdb\xff\xff\xff\xff",
                b"\xdd\xff\xff\xff\xff",
                &[0x91; 100_000],
            ] {
                assert_eq!(convert(format, bytes), None, "{format}");
            }
        }
    }

    #[test]
    fn text_headers_are_not_read_as_integers() {
        assert_eq!(&*DataFormat::Int.header_text(b"json"), b"json");
        assert_eq!(&*DataFormat::Int.header_text(b"\0\0\0\x03"), b"3");
    }
}
