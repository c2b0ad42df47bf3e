//! Formats consumed records as lines, as JSON, or with a kcat-style format string.

use std::io::{self, Write as _};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use node_common::terminal;

use crate::consumer::ConsumerRecord;
use crate::formats::DataFormat;
use crate::json;
use crate::json::FieldView;

use super::kafka_format::KafkaFormat;

/// The output format for records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordFormat {
    Json,
    Pattern(Vec<FormatItem>),
    /// The format of `kafka-console-consumer`.
    Kafka(KafkaFormat),
}

/// A literal or placeholder in a format string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FormatItem {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Key,
    /// The length in bytes, or -1 for null.
    KeyLength,
    Value,
    ValueLength,
    Headers,
    /// The description of the schema that the value was decoded with.
    Schema,
    /// Milliseconds since the Unix epoch.
    Timestamp,
    Time,
}

/// How the bytes of keys, values and headers are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ByteEncoding {
    Raw,
    /// For terminals: control characters are escaped, such as `\x1b`.
    Escaped,
    Hex,
}

impl RecordFormat {
    /// Returns the default format: the value and a newline.
    pub fn lines() -> Self {
        Self::Pattern(vec![FormatItem::Value, FormatItem::Text(b"\n".to_vec())])
    }

    /// Returns the format with the key, a tab, the value and a newline.
    pub fn keyed_lines() -> Self {
        let text = |text: &[u8]| FormatItem::Text(text.to_vec());
        Self::Pattern(vec![FormatItem::Key, text(b"\t"), FormatItem::Value, text(b"\n")])
    }

    /// Parses a format string. It supports kcat's placeholders and a few more.
    pub fn pattern(text: &str) -> Result<Self, String> {
        if matches!(text, "json" | "hex") {
            return Err(format!(
                "this format would print the word itself for each record; did you mean --{text}?"
            ));
        }
        let mut pieces = Vec::new();
        let mut plain = Vec::new();
        let mut rest = text.chars();
        while let Some(character) = rest.next() {
            let piece = match character {
                '\\' => {
                    plain.push(escaped(&mut rest)?);
                    continue;
                }
                '%' => match rest.next() {
                    Some('%') => {
                        plain.push(b'%');
                        continue;
                    }
                    Some('t') => FormatItem::Topic,
                    Some('p') => FormatItem::Partition,
                    Some('o') => FormatItem::Offset,
                    Some('k') => FormatItem::Key,
                    Some('K') => FormatItem::KeyLength,
                    Some('s' | 'v') => FormatItem::Value,
                    Some('S' | 'V') => FormatItem::ValueLength,
                    Some('h') => FormatItem::Headers,
                    Some('i') => FormatItem::Schema,
                    Some('T') => FormatItem::Timestamp,
                    Some('D') => FormatItem::Time,
                    other => {
                        let other = other.map(String::from).unwrap_or_default();
                        return Err(format!("unknown placeholder %{other}; see --help"));
                    }
                },
                other => {
                    plain.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes());
                    continue;
                }
            };
            if !plain.is_empty() {
                pieces.push(FormatItem::Text(std::mem::take(&mut plain)));
            }
            pieces.push(piece);
        }
        if !plain.is_empty() {
            pieces.push(FormatItem::Text(plain));
        }
        Ok(Self::Pattern(pieces))
    }

    /// Returns whether the format needs the description of the value's schema.
    pub(super) fn has_schema(&self) -> bool {
        matches!(self, Self::Pattern(items) if items.contains(&FormatItem::Schema))
    }

    pub(super) fn write(
        &self,
        out: &mut Vec<u8>,
        (topic, schema): (&str, Option<&str>),
        record: &ConsumerRecord<'_>,
        (key, value): (FieldView<'_>, FieldView<'_>),
        (bytes, header_format, zone): (ByteEncoding, DataFormat, &TimeZone),
    ) {
        let pieces = match self {
            Self::Json => {
                json::write(out, topic, record, (key, value));
                return out.push(b'\n');
            }
            Self::Kafka(format) => return format.write(out, record),
            Self::Pattern(pieces) => pieces,
        };
        let length = |field: Option<&[u8]>| field.map_or(-1, |field| field.len().cast_signed());
        for piece in pieces {
            // Writing to memory cannot fail.
            let _ = match piece {
                FormatItem::Text(text) => out.write_all(text),
                FormatItem::Topic => out.write_all(topic.as_bytes()),
                FormatItem::Partition => write!(out, "{}", record.partition),
                FormatItem::Offset => write!(out, "{}", record.offset),
                FormatItem::Key => bytes.write_field(out, key),
                FormatItem::KeyLength => write!(out, "{}", length(record.key)),
                FormatItem::Value => bytes.write_field(out, value),
                FormatItem::ValueLength => write!(out, "{}", length(record.value)),
                FormatItem::Headers => headers(out, record, bytes, header_format),
                FormatItem::Schema => bytes.write(out, schema.unwrap_or_default().as_bytes()),
                FormatItem::Timestamp => write!(out, "{}", record.timestamp_ms),
                FormatItem::Time => write!(out, "{}", format_time(zone, record.timestamp_ms)),
            };
        }
    }
}

impl ByteEncoding {
    fn write_field(self, out: &mut Vec<u8>, field: FieldView<'_>) -> io::Result<()> {
        match field {
            FieldView::Raw(field) => self.write(out, field.unwrap_or_default()),
            FieldView::Json(json) => self.write(out, json.as_bytes()),
        }
    }

    fn write(self, out: &mut Vec<u8>, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Raw => out.write_all(bytes)?,
            Self::Escaped => {
                for chunk in bytes.utf8_chunks() {
                    out.write_all(
                        terminal::escape_except(chunk.valid(), &['\n', '\t'], false).as_bytes(),
                    )?;
                    // A terminal that is not set to UTF-8 takes the bytes 0x80 to 0x9f as controls.
                    write!(out, "{}", chunk.invalid().escape_ascii())?;
                }
            }
            Self::Hex => {
                for byte in bytes {
                    write!(out, "{byte:02x}")?;
                }
            }
        }
        Ok(())
    }
}

/// Formats milliseconds since the Unix epoch as a time with its UTC offset.
pub fn format_time(zone: &TimeZone, ms: i64) -> String {
    let Ok(time) = Timestamp::from_millisecond(ms) else { return ms.to_string() };
    if *zone == TimeZone::UTC {
        return format!("{time:.3}");
    }
    time.to_zoned_datetime(zone.clone()).strftime("%Y-%m-%dT%H:%M:%S%.3f%:z").to_string()
}

/// Writes headers as `name=value,name=value`.
fn headers(
    out: &mut Vec<u8>,
    record: &ConsumerRecord<'_>,
    bytes: ByteEncoding,
    format: DataFormat,
) -> io::Result<()> {
    for (index, header) in record.headers.enumerate() {
        if index > 0 {
            out.push(b',');
        }
        bytes.write(out, header.key)?;
        if let Some(value) = header.value {
            out.push(b'=');
            bytes.write(out, &format.header_text(value))?;
        }
    }
    Ok(())
}

/// Parses the escape sequence after a backslash.
fn escaped(rest: &mut std::str::Chars<'_>) -> Result<u8, String> {
    Ok(match rest.next() {
        Some('n') => b'\n',
        Some('r') => b'\r',
        Some('t') => b'\t',
        Some('0') => 0,
        Some('\\') => b'\\',
        Some('x') => {
            let digits: String = rest.by_ref().take(2).collect();
            u8::from_str_radix(&digits, 16)
                .map_err(|_| format!("\\x{digits} is not a valid hex byte"))?
        }
        other => {
            let other = other.map(String::from).unwrap_or_default();
            return Err(format!("unknown escape sequence \\{other}; use \\\\ for a backslash"));
        }
    })
}

#[cfg(test)]
mod tests {
    use protocol_codec::records::Headers;

    use super::*;

    fn render(pattern: &str, bytes: ByteEncoding) -> String {
        let record = ConsumerRecord {
            partition: 1,
            offset: 7,
            timestamp_ms: 5,
            key: Some(b"k"),
            value: Some(b"\x1b!"),
            headers: Headers::default(),
        };
        let mut out = Vec::new();
        let zone = TimeZone::UTC;
        let shown = (FieldView::Raw(record.key), FieldView::Raw(record.value));
        RecordFormat::pattern(pattern).unwrap().write(
            &mut out,
            ("t", None),
            &record,
            shown,
            (bytes, DataFormat::Auto, &zone),
        );
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn supports_kcat_placeholders() {
        let pattern = r"%t-%p@%o %k(%K)=%s(%S) %T %D %h%%\x41\n";
        let expected = "t-1@7 k(1)=\u{1b}!(2) 5 1970-01-01T00:00:00.005Z %A\n";
        assert_eq!(render(pattern, ByteEncoding::Raw), expected);
        for wrong in ["json", "%", "%x", "\\", "\\q", "\\xg1"] {
            assert!(RecordFormat::pattern(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn escapes_control_characters_and_prints_hex() {
        assert_eq!(render("%v", ByteEncoding::Escaped), r"\x1b!");
        let mut out = Vec::new();
        ByteEncoding::Escaped.write(&mut out, b"\xc2\x9b\x9b\xe2\x80\xae\xc3\xbc\n").unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "\\u009b\\x9b\\u202e\u{fc}\n");
        assert_eq!(render("%k %v", ByteEncoding::Hex), "6b 1b21");
    }
}
