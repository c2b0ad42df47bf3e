//! Formats consumed records as lines, as JSON, or with a kcat-style format string.

use std::io::{self, Write as _};

use broker_client::admin::records;
use broker_client::admin::records::Shown;
use broker_client::consumer::ConsumerRecord;

use super::kafka_form::KafkaForm;
use crate::cli::zone::ZoneArgs;

/// The output format for records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Json,
    Pattern(Vec<Piece>),
    /// The format of `kafka-console-consumer`.
    Kafka(KafkaForm),
}

/// A literal or placeholder in a format string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Piece {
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
    /// Milliseconds since the Unix epoch.
    Timestamp,
    Time,
}

/// How the bytes of keys, values and headers are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bytes {
    AsTheyAre,
    /// For terminals: control characters are escaped, such as `\x1b`.
    Harmless,
    Hex,
}

impl Form {
    /// Returns the default format: the value and a newline.
    pub(super) fn lines() -> Self {
        Self::Pattern(vec![Piece::Value, Piece::Text(b"\n".to_vec())])
    }

    /// Parses a format string. It supports kcat's placeholders and a few more.
    pub(super) fn pattern(text: &str) -> Result<Self, String> {
        if matches!(text, "json" | "hex" | "text") {
            return Err(format!(
                "this format would print the word itself for each record; did you mean -o {text}?"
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
                    Some('t') => Piece::Topic,
                    Some('p') => Piece::Partition,
                    Some('o') => Piece::Offset,
                    Some('k') => Piece::Key,
                    Some('K') => Piece::KeyLength,
                    Some('s' | 'v') => Piece::Value,
                    Some('S' | 'V') => Piece::ValueLength,
                    Some('h') => Piece::Headers,
                    Some('T') => Piece::Timestamp,
                    Some('D') => Piece::Time,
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
                pieces.push(Piece::Text(std::mem::take(&mut plain)));
            }
            pieces.push(piece);
        }
        if !plain.is_empty() {
            pieces.push(Piece::Text(plain));
        }
        Ok(Self::Pattern(pieces))
    }

    pub(super) fn write(
        &self,
        out: &mut Vec<u8>,
        topic: &str,
        record: &ConsumerRecord<'_>,
        (key, value): (Shown<'_>, Shown<'_>),
        (bytes, zone): (Bytes, &ZoneArgs),
    ) {
        let pieces = match self {
            Self::Json => {
                records::write(out, topic, record, (key, value));
                return out.push(b'\n');
            }
            Self::Kafka(form) => return form.write(out, record),
            Self::Pattern(pieces) => pieces,
        };
        let length = |field: Option<&[u8]>| field.map_or(-1, |field| field.len().cast_signed());
        for piece in pieces {
            // Writing to memory cannot fail.
            let _ = match piece {
                Piece::Text(text) => out.write_all(text),
                Piece::Topic => out.write_all(topic.as_bytes()),
                Piece::Partition => write!(out, "{}", record.partition),
                Piece::Offset => write!(out, "{}", record.offset),
                Piece::Key => bytes.shown(out, key),
                Piece::KeyLength => write!(out, "{}", length(record.key)),
                Piece::Value => bytes.shown(out, value),
                Piece::ValueLength => write!(out, "{}", length(record.value)),
                Piece::Headers => headers(out, record, bytes),
                Piece::Timestamp => write!(out, "{}", record.timestamp_ms),
                Piece::Time => write!(out, "{}", zone.show(record.timestamp_ms)),
            };
        }
    }
}

impl Bytes {
    fn shown(self, out: &mut Vec<u8>, field: Shown<'_>) -> io::Result<()> {
        match field {
            Shown::AsItIs(field) => self.write(out, field.unwrap_or_default()),
            Shown::Json(json) => self.write(out, json.as_bytes()),
        }
    }

    fn write(self, out: &mut Vec<u8>, bytes: &[u8]) -> io::Result<()> {
        let is_harmful = |byte: &u8| byte.is_ascii_control() && !matches!(byte, b'\n' | b'\t');
        match self {
            Self::AsTheyAre => out.write_all(bytes)?,
            Self::Harmless => {
                for byte in bytes {
                    if is_harmful(byte) {
                        write!(out, "\\x{byte:02x}")?;
                    } else {
                        out.push(*byte);
                    }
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

/// Writes headers as `name=value,name=value`.
fn headers(out: &mut Vec<u8>, record: &ConsumerRecord<'_>, bytes: Bytes) -> io::Result<()> {
    for (at, header) in record.headers.enumerate() {
        if at > 0 {
            out.push(b',');
        }
        bytes.write(out, header.key)?;
        if let Some(value) = header.value {
            out.push(b'=');
            bytes.write(out, value)?;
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
    use clap::Parser;
    use protocol_codec::records::Headers;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        zone: ZoneArgs,
    }

    fn shown(pattern: &str, bytes: Bytes) -> String {
        let record = ConsumerRecord {
            partition: 1,
            offset: 7,
            timestamp_ms: 5,
            key: Some(b"k"),
            value: Some(b"\x1b!"),
            headers: Headers::default(),
        };
        let mut out = Vec::new();
        let zone = Line::parse_from(["x"]).zone;
        let shown = (Shown::AsItIs(record.key), Shown::AsItIs(record.value));
        Form::pattern(pattern).unwrap().write(&mut out, "t", &record, shown, (bytes, &zone));
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn patterns_are_kcats() {
        let pattern = r"%t-%p@%o %k(%K)=%s(%S) %T %D %h%%\x41\n";
        let expected = "t-1@7 k(1)=\u{1b}!(2) 5 1970-01-01T00:00:00.005Z %A\n";
        assert_eq!(shown(pattern, Bytes::AsTheyAre), expected);
        for wrong in ["json", "%", "%x", "\\", "\\q", "\\xg1"] {
            assert!(Form::pattern(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn records_do_nothing_to_a_terminal() {
        assert_eq!(shown("%v", Bytes::Harmless), r"\x1b!");
        assert_eq!(shown("%k %v", Bytes::Hex), "6b 1b21");
    }
}
