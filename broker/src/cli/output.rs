//! Output helpers: lines of named values as text or JSON, messages on stderr, and sizes.

use std::fmt::Write as _;
use std::io::{self, BufWriter, StdoutLock, Write};

use node_common::terminal;
use protocol_codec::json::JsonWriter;
use protocol_codec::{BrokerId, LeaderEpoch, Offset, ProducerId, Uuid};

use super::style::escape_lines;

pub(super) use broker_records::print::escape::escaped;
pub(super) use node_common::units::size;

/// The output format of the file inspection commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Text,
    /// One object per line.
    Json,
}

impl Format {
    pub(super) fn new(json: bool) -> Self {
        if json { Self::Json } else { Self::Text }
    }
}

/// A field value in an output line.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    Int(i64),
    Bool(bool),
    Text(String),
    /// Printed as text if it is valid UTF-8.
    Bytes(Vec<u8>),
    /// Preformatted JSON, printed unchanged in both formats.
    Json(String),
    /// Headers of a record.
    Pairs(Vec<(Vec<u8>, Option<Vec<u8>>)>),
    Null,
}

macro_rules! from_int {
    ($($int:ty)*) => {
        $(impl From<$int> for Value {
            fn from(value: $int) -> Self {
                Self::Int(i64::from(value))
            }
        })*
    };
}
from_int!(i8 i16 i32 i64 u32);

macro_rules! from_newtype {
    ($($newtype:ty)*) => {
        $(impl From<$newtype> for Value {
            fn from(value: $newtype) -> Self {
                Self::from(value.0)
            }
        })*
    };
}
from_newtype!(BrokerId LeaderEpoch Offset ProducerId);

impl From<u64> for Value {
    fn from(value: u64) -> Self {
        Self::Int(i64::try_from(value).unwrap_or(i64::MAX))
    }
}

impl From<usize> for Value {
    fn from(value: usize) -> Self {
        Self::from(value as u64)
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<&str> for Value {
    fn from(value: &str) -> Self {
        Self::Text(value.to_owned())
    }
}

impl From<String> for Value {
    fn from(value: String) -> Self {
        Self::Text(value)
    }
}

impl From<Uuid> for Value {
    fn from(value: Uuid) -> Self {
        Self::Text(value.to_string())
    }
}

impl<V: Into<Self>> From<Option<V>> for Value {
    fn from(value: Option<V>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

/// Names and values of one line, in order.
pub(super) type Fields<'a> = [(&'a str, Value)];

impl Value {
    fn text(&self, out: &mut String) {
        // Writing to a string cannot fail.
        let _ = match self {
            Self::Int(value) => write!(out, "{value}"),
            Self::Bool(value) => write!(out, "{value}"),
            Self::Text(text) | Self::Json(text) => write!(out, "{}", terminal::escape(text)),
            Self::Bytes(bytes) => write!(out, "{}", escaped(bytes)),
            Self::Pairs(pairs) => {
                let shown: Vec<String> = pairs
                    .iter()
                    .map(|(key, value)| match value {
                        Some(value) => format!("{}={}", escaped(key), escaped(value)),
                        None => escaped(key),
                    })
                    .collect();
                write!(out, "[{}]", shown.join(", "))
            }
            Self::Null => write!(out, "none"),
        };
    }

    fn json(&self, w: &mut JsonWriter) {
        match self {
            Self::Int(value) => w.int(*value),
            Self::Bool(value) => w.bool(*value),
            Self::Text(text) => w.string(text),
            Self::Json(text) => w.json(text),
            Self::Bytes(bytes) => json_bytes(bytes, w),
            Self::Pairs(pairs) => {
                w.begin_array();
                for (key, value) in pairs {
                    w.begin_object();
                    w.key("key");
                    json_bytes(key, w);
                    w.key("value");
                    match value {
                        Some(value) => json_bytes(value, w),
                        None => w.null(),
                    }
                    w.end_object();
                }
                w.end_array();
            }
            Self::Null => w.null(),
        }
    }
}

/// Writes a string for UTF-8, and otherwise an object with base64.
fn json_bytes(bytes: &[u8], w: &mut JsonWriter) {
    match std::str::from_utf8(bytes) {
        Ok(text) => w.string(text),
        Err(_) => {
            w.begin_object();
            w.key("base64");
            w.base64(bytes);
            w.end_object();
        }
    }
}

/// Formats fields as `name: value name: value`, like `kafka-dump-log`.
pub(super) fn text_line(fields: &Fields<'_>) -> String {
    let mut out = String::new();
    for (index, (name, value)) in fields.iter().enumerate() {
        let separator = if index == 0 { "" } else { " " };
        let _ = write!(out, "{separator}{name}: ");
        value.text(&mut out);
    }
    out
}

pub(super) fn json_line(fields: &Fields<'_>) -> String {
    let mut w = JsonWriter::new();
    w.begin_object();
    for (name, value) in fields {
        w.key(name);
        value.json(&mut w);
    }
    w.end_object();
    w.finish()
}

/// Formats a rate as `0/s`, `0.05/s`, `2.5/s` or `120/s`.
pub(super) fn rate(per_second: f64) -> String {
    let decimals =
        [0.1, 10.0].iter().filter(|limit| per_second > 0.0 && per_second < **limit).count();
    format!("{per_second:.decimals$}/s")
}

/// Formats a rate as `1.5 KiB/s`.
pub(super) fn byte_rate(bytes_per_second: f64) -> String {
    format!("{}/s", size(bytes_per_second.ceil() as u64))
}

/// Standard output, buffered.
pub(super) fn stdout() -> BufWriter<StdoutLock<'static>> {
    BufWriter::with_capacity(64 << 10, io::stdout().lock())
}

/// Prints a message to stderr, prefixed with the program name. It stays on one line, whatever names it contains.
pub(super) fn print_stderr(message: &str) {
    print_stderr_lines(&message.replace('\n', "\\n"));
}

/// Like [`print_stderr`], but keeps the line breaks. The caller must escape the names that clients choose.
pub(super) fn print_stderr_lines(message: &str) {
    // There is nowhere to report a failure to write to stderr.
    let _ = writeln!(io::stderr(), "barnabas: {}", escape_lines(message));
}

/// Converts a command's result to an exit code. A closed stdout counts as success.
pub(super) fn exit(result: io::Result<bool>) -> std::process::ExitCode {
    match result {
        Ok(true) => std::process::ExitCode::SUCCESS,
        Ok(false) => std::process::ExitCode::FAILURE,
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => std::process::ExitCode::SUCCESS,
        Err(error) => {
            print_stderr(&error.to_string());
            std::process::ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_line_as_text_and_json() {
        let fields = [
            ("offset", Value::from(7_i64)),
            ("key", Value::Bytes(vec![0xff, 1])),
            ("headers", Value::Pairs(vec![(b"h".to_vec(), Some(b"v".to_vec()))])),
            ("none", Value::Null),
        ];
        assert_eq!(text_line(&fields), r"offset: 7 key: \xff\x01 headers: [h=v] none: none");
        assert_eq!(
            json_line(&fields),
            r#"{"offset":7,"key":{"base64":"/wE="},"headers":[{"key":"h","value":"v"}],"none":null}"#
        );
    }
}
