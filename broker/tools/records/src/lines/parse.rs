//! Parses input lines into records.

use std::borrow::Cow;

use crate::json::{JsonBytes, JsonHeader, JsonRecord};
use crate::memory;
use broker_schema::SchemaRef;
use protocol_codec::records::Header;
use serde::{Deserialize, Deserializer};
use serde_json::error::Category;
use serde_json::value::RawValue;

/// Parses lines into records.
#[derive(Debug, Default)]
pub struct LineParser {
    pub format: InputFormat,
    /// The headers that are added to every record.
    pub headers: Vec<(String, String)>,
    /// Whether an empty key or value is sent as null.
    pub empty_as_null: bool,
    /// Whether a record keeps the partition that its JSON names.
    pub same_partitions: bool,
    /// Whether keys and values are encoded with schemas.
    pub has_schemas: bool,
}

/// The format of a line.
#[derive(Debug)]
pub enum InputFormat {
    /// The whole line is the value.
    Value { key: Option<String> },
    /// The first `separator`, which must not be empty, ends the key.
    Keyed { separator: String },
    /// The format of [`crate::json`].
    Json,
}

impl Default for InputFormat {
    fn default() -> Self {
        Self::Value { key: None }
    }
}

/// A parsed record, before schema encoding.
#[derive(Debug)]
pub(super) struct ParsedRecord<'a> {
    pub(super) partition: Option<i32>,
    pub(super) timestamp_ms: Option<i64>,
    pub(super) key: Option<Field<'a>>,
    pub(super) value: Option<Field<'a>>,
    headers: Headers<'a>,
}

/// A key or a value.
#[derive(Debug)]
pub(super) enum Field<'a> {
    /// Bytes to send unchanged.
    Bytes(Cow<'a, [u8]>),
    /// Text to encode with the topic's latest schema.
    Text(&'a [u8]),
    /// JSON to encode with this schema, or else with the topic's latest one.
    Json(&'a str, Option<SchemaRef>),
}

/// A JSON record whose key and value are encoded with schemas.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SchemaRecord<'a> {
    #[serde(borrow, rename = "topic")]
    _topic: Option<Cow<'a, str>>,
    #[serde(rename = "offset")]
    _offset: Option<i64>,
    partition: Option<i32>,
    timestamp: Option<i64>,
    #[serde(borrow, default)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: &'a RawValue,
    #[serde(borrow, default)]
    headers: Vec<JsonHeader<'a>>,
    #[serde(default, deserialize_with = "present")]
    key_schema: Schema,
    #[serde(default, deserialize_with = "present")]
    value_schema: Schema,
}

/// A record's schema field: `None` if absent, `Some(None)` if null (no schema), or a schema.
type Schema = Option<Option<SchemaRef>>;

fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Schema, D::Error> {
    Deserialize::deserialize(deserializer).map(Some)
}

#[derive(Debug)]
enum Headers<'a> {
    Shared(&'a [(String, String)]),
    Json(Vec<JsonHeader<'a>>),
}

impl LineParser {
    /// Returns how many bytes of input may stand for one byte of a record.
    #[must_use]
    pub fn expansion_max(&self) -> usize {
        match self.format {
            // Avro omits the names of fields and encodes a null as one byte, so this allows for long, indented names.
            _ if self.has_schemas => 128,
            // An escape has 6 bytes, and an empty header has 24 for the 2 in the record.
            InputFormat::Json => 16,
            InputFormat::Value { .. } | InputFormat::Keyed { .. } => 1,
        }
    }

    /// Returns whether a line is blank, in a format in which that cannot be a record.
    pub(super) fn skips(&self, line: &[u8]) -> bool {
        let may_be_blank = matches!(self.format, InputFormat::Value { .. })
            && (!self.has_schemas || self.empty_as_null);
        !may_be_blank && line.trim_ascii().is_empty() && !self.separates(line)
    }

    /// Returns whether a line has the key separator, which may be a tab.
    fn separates(&self, line: &[u8]) -> bool {
        matches!(&self.format, InputFormat::Keyed { separator } if split_once(line, separator).is_some())
    }

    /// Parses a line, or a whole file.
    pub(super) fn record<'a>(&'a self, line: &'a [u8]) -> Result<ParsedRecord<'a>, String> {
        if self.expansion_max() > 1 {
            // The JSON parser unescapes a string in a buffer that doubles, and then copies it.
            memory::check_available(3 * line.len()).map_err(|error| error.to_string())?;
        }
        let (key, value) = match &self.format {
            InputFormat::Json => {
                let parse = if self.has_schemas { Self::json_with_schemas } else { Self::json };
                return parse(self, line).map_err(|reason| encoding_error(line).unwrap_or(reason));
            }
            InputFormat::Value { key } => (key.as_ref().map(String::as_bytes), line),
            InputFormat::Keyed { separator } => {
                let (key, value) = split_once(line, separator)
                    .ok_or_else(|| format!("missing key separator {separator}"))?;
                (Some(key), value)
            }
        };
        let is_present = |bytes: &&[u8]| !(self.empty_as_null && bytes.is_empty());
        let field = |bytes| match self.has_schemas {
            true => Field::Text(bytes),
            false => Field::Bytes(Cow::Borrowed(bytes)),
        };
        Ok(ParsedRecord {
            partition: None,
            timestamp_ms: None,
            key: key.filter(is_present).map(field),
            value: Some(value).filter(is_present).map(field),
            headers: Headers::Shared(&self.headers),
        })
    }

    fn json<'a>(&self, line: &'a [u8]) -> Result<ParsedRecord<'a>, String> {
        const HAS_SCHEMA: &str =
            "the record has a schema; pass --schema or --registry URL to encode it";
        let record: JsonRecord<'a> = serde_json::from_slice(line).map_err(|error| {
            // A schema field explains why the key or value is not a string.
            let is_marked = line.windows(9).any(|word| word == b"_schema\":");
            if is_marked { HAS_SCHEMA.to_owned() } else { describe_error(error) }
        })?;
        if record.key_schema.is_some() || record.value_schema.is_some() {
            return Err(HAS_SCHEMA.to_owned());
        }
        let bytes = |field: JsonBytes<'a>| Field::Bytes(field.0);
        Ok(ParsedRecord {
            partition: record.partition.filter(|_| self.same_partitions),
            timestamp_ms: record.timestamp,
            key: record.key.map(bytes),
            value: record.value.map(bytes),
            headers: Headers::Json(record.headers),
        })
    }

    fn json_with_schemas<'a>(&self, line: &'a [u8]) -> Result<ParsedRecord<'a>, String> {
        let record: SchemaRecord<'a> = serde_json::from_slice(line).map_err(describe_error)?;
        let field = |raw: &'a RawValue, schema: Schema| match schema {
            Some(None) => Ok(plain(raw.get())?.map(Field::Bytes)),
            Some(schema) => Ok(Some(Field::Json(raw.get(), schema))),
            // Null is a tombstone, regardless of how the schema would encode it.
            None if raw.get() == "null" => Ok::<_, String>(None),
            None => Ok(Some(Field::Json(raw.get(), None))),
        };
        let key = record.key.map(|key| field(key, record.key_schema)).transpose()?.flatten();
        Ok(ParsedRecord {
            partition: record.partition.filter(|_| self.same_partitions),
            timestamp_ms: record.timestamp,
            key,
            value: field(record.value, record.value_schema)?,
            headers: Headers::Json(record.headers),
        })
    }
}

/// Parses a key or value that has no schema.
pub(super) fn plain(json: &str) -> Result<Option<Cow<'_, [u8]>>, String> {
    let bytes: Option<JsonBytes<'_>> = serde_json::from_str(json).map_err(describe_error)?;
    Ok(bytes.map(|bytes| bytes.0))
}

/// Describes JSON that cannot be parsed because of its encoding. UTF-16 without a byte order mark has NUL bytes.
pub(super) fn encoding_error(json: &[u8]) -> Option<String> {
    let is_utf8 = str::from_utf8(json).is_ok_and(|text| !text.contains('\0'));
    (!is_utf8).then(|| "the input is not UTF-8 text; save the file as UTF-8".to_owned())
}

/// Describes a JSON error with a hint about the expected format.
#[allow(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
fn describe_error(error: serde_json::Error) -> String {
    const EXAMPLE: &str =
        r#"{"key":"k","value":"v","headers":[{"key":"h","value":"v"}],"timestamp":1766448000000}"#;
    let message = error.to_string();
    // Drop serde's line number, which is always 1.
    let summary = message.split(" at line ").next().unwrap_or_default();
    let summary = format!("{summary} (column {})", error.column());
    match error.classify() {
        Category::Eof => {
            format!("{summary}; each line must be a complete JSON object, as jq -c prints them")
        }
        // The message already lists the valid fields.
        Category::Data if summary.starts_with("unknown field") => summary,
        _ => {
            format!("{summary}; the format of a record is {EXAMPLE}, where only value is required")
        }
    }
}

impl ParsedRecord<'_> {
    pub(super) fn headers(&self) -> Vec<Header<'_>> {
        match &self.headers {
            Headers::Shared(headers) => {
                let headers = headers.iter();
                headers
                    .map(|(name, value)| Header {
                        key: name.as_bytes(),
                        value: Some(value.as_bytes()),
                    })
                    .collect()
            }
            Headers::Json(headers) => headers.iter().map(JsonHeader::as_header).collect(),
        }
    }
}

/// Returns the bytes before and after the first `separator`, or `None` if `text` has none.
#[must_use]
pub fn split_once<'a>(text: &'a [u8], separator: &str) -> Option<(&'a [u8], &'a [u8])> {
    let separator = separator.as_bytes();
    let index = match separator {
        [] => 0,
        _ => text.windows(separator.len()).position(|part| part == separator)?,
    };
    Some((text.get(..index)?, text.get(index + separator.len()..)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(format: InputFormat) -> LineParser {
        LineParser { format, ..LineParser::default() }
    }

    fn keyed(separator: &str) -> LineParser {
        with(InputFormat::Keyed { separator: separator.to_owned() })
    }

    fn parsed(parser: &LineParser, block: &str) -> Vec<String> {
        let text = |field: &Option<Field<'_>>| match field {
            None => "-".to_owned(),
            Some(Field::Bytes(bytes)) => String::from_utf8_lossy(bytes).into(),
            Some(other) => format!("{other:?}"),
        };
        let lines = block.lines().map(str::as_bytes).filter(|line| !parser.skips(line));
        lines
            .map(|line| match parser.record(line) {
                Ok(record) => {
                    format!(
                        "{}={} {}",
                        text(&record.key),
                        text(&record.value),
                        record.headers().len()
                    )
                }
                Err(message) => message,
            })
            .collect()
    }

    #[test]
    fn parses_one_record_per_line() {
        assert_eq!(parsed(&LineParser::default(), "a\n\nb\n"), ["-=a 0", "-= 0", "-=b 0"]);
        let headers = [("h", "v"), ("i", "w")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
        let constant =
            LineParser { headers, ..with(InputFormat::Value { key: Some("k".to_owned()) }) };
        assert_eq!(parsed(&constant, "a"), ["k=a 2"]);
        assert_eq!(parsed(&keyed("\t"), "\n\t\n"), ["= 0"]);
        let separated = parsed(&keyed("::"), "k::v::w\n::v\nk:v");
        assert_eq!(separated, ["k=v::w 0", "=v 0", "missing key separator ::"]);
        let nullable = LineParser { empty_as_null: true, ..keyed(":") };
        assert_eq!(parsed(&nullable, "k:\n:v"), ["k=- 0", "-=v 0"]);
    }

    #[test]
    fn invalid_json_error_shows_expected_format() {
        for (line, expected) in [
            (r#"{"value":"v","Key":"typo"}"#, "unknown field `Key`, expected one of"),
            ("not json", r#"a record is {"key":"k","value":"v""#),
            (r#"{"value":"v","headers":{"a":"b"}}"#, r#""headers":[{"key":"h""#),
            ("{", "jq -c"),
        ] {
            let output = parsed(&with(InputFormat::Json), line).concat();
            assert!(output.contains(expected), "{line}: {output}");
            let with_schemas = LineParser { has_schemas: true, ..with(InputFormat::Json) };
            let output = parsed(&with_schemas, line).concat();
            assert!(output.contains(expected), "{line}: {output}");
        }
    }

    #[test]
    fn parses_key_value_and_headers_from_json() {
        let line = r#"{"key":"k","value":null,"headers":[{"key":"h","value":null}]}"#;
        assert_eq!(parsed(&with(InputFormat::Json), line), ["k=- 1"]);
    }
}
