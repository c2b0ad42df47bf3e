//! Parses input lines into records.

use std::borrow::Cow;

use broker_admin::records::{JsonBytes, JsonHeader, JsonRecord};
use broker_schema::SchemaRef;
use protocol_codec::records::Header;
use serde::{Deserialize, Deserializer};
use serde_json::error::Category;
use serde_json::value::RawValue;

use super::ProduceArgs;

/// Parses lines according to the command's options.
#[derive(Debug)]
pub(super) struct LineParser {
    format: InputFormat,
    /// Added to every record.
    headers: Vec<(String, String)>,
    empty_as_null: bool,
    same_partitions: bool,
    /// Keys and values are encoded with schemas.
    has_schemas: bool,
}

#[derive(Debug)]
enum InputFormat {
    /// The whole line is the value.
    Value {
        key: Option<String>,
    },
    Keyed {
        separator: String,
    },
    Json,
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
    pub(super) fn new(args: &ProduceArgs) -> Result<Self, String> {
        let format = match &args.key_separator {
            Some(separator) if separator.is_empty() => {
                return Err("--key-separator must not be empty".to_owned());
            }
            Some(separator) => InputFormat::Keyed { separator: separator.clone() },
            None if args.from_json => InputFormat::Json,
            None => InputFormat::Value { key: args.key.clone() },
        };
        Ok(Self {
            format,
            headers: args.header.clone(),
            empty_as_null: args.empty_as_null,
            same_partitions: args.same_partitions,
            has_schemas: args.schema || args.registry.is_some(),
        })
    }

    /// Parses one record per line of the block, or the whole block as one record.
    pub(super) fn records<'a>(
        &'a self,
        block: &'a [u8],
        whole: bool,
    ) -> impl Iterator<Item = Result<ParsedRecord<'a>, String>> {
        let lines = if whole { block } else { block.strip_suffix(b"\n").unwrap_or(block) };
        lines.split(move |byte| !whole && *byte == b'\n').map(move |line| self.record(line))
    }

    fn record<'a>(&'a self, line: &'a [u8]) -> Result<ParsedRecord<'a>, String> {
        let (key, value) = match &self.format {
            InputFormat::Json if self.has_schemas => return self.json_with_schemas(line),
            InputFormat::Json => return self.json(line),
            InputFormat::Value { key } => (key.as_ref().map(String::as_bytes), line),
            InputFormat::Keyed { separator } => {
                let mut windows = line.windows(separator.len());
                let index = windows.position(|window| window == separator.as_bytes());
                let index = index.ok_or_else(|| format!("missing key separator {separator}"))?;
                let (key, rest) = line.split_at(index);
                (Some(key), rest.get(separator.len()..).unwrap_or_default())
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

/// Parses `NAME=VALUE` or the curl-style `NAME: VALUE`. The first `=` or `:` is the separator.
pub(super) fn header(text: &str) -> Result<(String, String), String> {
    let curl_style =
        |(name, value): (&str, &str)| (name.trim_end().to_owned(), value.trim().to_owned());
    let plain = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    let header = match text.find(['=', ':']) {
        Some(index) if text.get(index..).is_some_and(|rest| rest.starts_with(':')) => {
            text.split_once(':').map(curl_style)
        }
        _ => text.split_once('=').map(plain),
    };
    header.filter(|(name, _)| !name.is_empty()).ok_or_else(|| {
        format!("invalid header {text}; expected NAME=VALUE (use --from-json for a header without a value)")
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        args: ProduceArgs,
    }

    fn parsed(arguments: &[&str], block: &str) -> Vec<String> {
        let arguments = [&["produce", "topic"], arguments].concat();
        let args = Line::try_parse_from(arguments).unwrap().args;
        let parser = LineParser::new(&args).unwrap();
        let text = |field: &Option<Field<'_>>| match field {
            None => "-".to_owned(),
            Some(Field::Bytes(bytes)) => String::from_utf8_lossy(bytes).into(),
            Some(other) => format!("{other:?}"),
        };
        let records = parser.records(block.as_bytes(), args.whole);
        records
            .map(|record| match record {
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
        assert_eq!(parsed(&[], "a\n\nb\n"), ["-=a 0", "-= 0", "-=b 0"]);
        assert_eq!(parsed(&["-k", "k", "-H", "h=v", "-H", "i: w"], "a"), ["k=a 2"]);
        assert_eq!(parsed(&["--whole"], "a\nb\n"), ["-=a\nb\n 0"]);
        let separated = parsed(&["-K", "::"], "k::v::w\n::v\nk:v");
        assert_eq!(separated, ["k=v::w 0", "=v 0", "missing key separator ::"]);
        assert_eq!(parsed(&["-K", ":", "-Z"], "k:\n:v"), ["k=- 0", "-=v 0"]);
    }

    #[test]
    fn parses_both_header_styles() {
        let read = |text| header(text).map(|(name, value)| format!("{name}|{value}"));
        for (text, expected) in [
            ("from=me", "from|me"),
            ("from: me: you", "from|me: you"),
            ("at=10:00", "at|10:00"),
            ("a= b ", "a| b "),
            ("empty=", "empty|"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected));
        }
        assert!(read("from").unwrap_err().contains("NAME=VALUE") && read("=x").is_err());
    }

    #[test]
    fn invalid_json_error_shows_expected_format() {
        for (line, expected) in [
            (r#"{"value":"v","Key":"typo"}"#, "unknown field `Key`, expected one of"),
            ("not json", r#"a record is {"key":"k","value":"v""#),
            (r#"{"value":"v","headers":{"a":"b"}}"#, r#""headers":[{"key":"h""#),
            ("{", "jq -c"),
        ] {
            let output = parsed(&["--from-json"], line).concat();
            assert!(output.contains(expected), "{line}: {output}");
            let output = parsed(&["--from-json", "--registry", "http://h"], line).concat();
            assert!(output.contains(expected), "{line}: {output}");
        }
    }

    #[test]
    fn parses_key_value_and_headers_from_json() {
        let line = r#"{"key":"k","value":null,"headers":[{"key":"h","value":null}]}"#;
        assert_eq!(parsed(&["--from-json"], line), ["k=- 1"]);
    }
}
