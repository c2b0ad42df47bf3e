//! A minimal JSON writer for the tools that dump files.

use std::fmt::Write as _;

use base64::prelude::{BASE64_STANDARD, Engine as _};

/// Builds a JSON document and inserts commas automatically. The caller must balance `begin_*` and `end_*`, and write a
/// key before each value in an object.
#[derive(Clone, Debug, Default)]
pub struct JsonWriter {
    text: String,
    needs_comma: bool,
}

impl JsonWriter {
    /// Creates an empty writer.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the JSON text.
    #[must_use]
    pub fn finish(self) -> String {
        self.text
    }

    /// Writes `{`.
    #[inline(never)]
    pub fn begin_object(&mut self) {
        self.begin('{');
    }

    /// Writes `}`.
    #[inline(never)]
    pub fn end_object(&mut self) {
        self.end('}');
    }

    /// Writes `[`.
    #[inline(never)]
    pub fn begin_array(&mut self) {
        self.begin('[');
    }

    /// Writes `]`.
    #[inline(never)]
    pub fn end_array(&mut self) {
        self.end(']');
    }

    /// Writes the key of the next value.
    #[inline(never)]
    pub fn key(&mut self, key: &str) {
        self.comma();
        self.quoted(key);
        self.text.push(':');
        self.needs_comma = false;
    }

    /// Writes an escaped string.
    #[inline(never)]
    pub fn string(&mut self, value: &str) {
        self.comma();
        self.quoted(value);
    }

    /// Writes bytes as a standard base64 string, as Kafka's JSON converters do.
    #[inline(never)]
    pub fn base64(&mut self, bytes: &[u8]) {
        self.string(&BASE64_STANDARD.encode(bytes));
    }

    /// Writes an integer.
    #[inline(never)]
    pub fn int(&mut self, value: i64) {
        self.raw(format_args!("{value}"));
    }

    /// Writes a number, or `null` for NaN and infinities.
    #[inline(never)]
    pub fn float(&mut self, value: f64) {
        if value.is_finite() { self.raw(format_args!("{value:?}")) } else { self.null() }
    }

    /// Writes `true` or `false`.
    #[inline(never)]
    pub fn bool(&mut self, value: bool) {
        self.raw(format_args!("{value}"));
    }

    /// Writes a value that is already encoded as JSON.
    #[inline(never)]
    pub fn json(&mut self, value: &str) {
        self.raw(format_args!("{value}"));
    }

    /// Writes `null`.
    #[inline(never)]
    pub fn null(&mut self) {
        self.raw(format_args!("null"));
    }

    fn begin(&mut self, bracket: char) {
        self.comma();
        self.text.push(bracket);
        self.needs_comma = false;
    }

    fn end(&mut self, bracket: char) {
        self.text.push(bracket);
        self.needs_comma = true;
    }

    fn comma(&mut self) {
        if self.needs_comma {
            self.text.push(',');
        }
        self.needs_comma = true;
    }

    fn raw(&mut self, value: std::fmt::Arguments<'_>) {
        self.comma();
        // Writing to a string cannot fail.
        let _ = self.text.write_fmt(value);
    }

    fn quoted(&mut self, value: &str) {
        self.text.push('"');
        for character in value.chars() {
            match character {
                '"' => self.text.push_str("\\\""),
                '\\' => self.text.push_str("\\\\"),
                '\n' => self.text.push_str("\\n"),
                '\r' => self.text.push_str("\\r"),
                '\t' => self.text.push_str("\\t"),
                control if control.is_control() => {
                    let _ = write!(self.text, "\\u{:04x}", u32::from(control));
                }
                other => self.text.push(other),
            }
        }
        self.text.push('"');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_separated_and_escaped() {
        let mut w = JsonWriter::new();
        w.begin_object();
        w.key("a");
        w.begin_array();
        w.int(-1);
        w.float(0.5);
        w.float(f64::NAN);
        w.bool(true);
        w.begin_object();
        w.end_object();
        w.end_array();
        w.key("b\"");
        w.string("q\" b\\ n\n u\u{1} ü");
        w.key("c");
        w.null();
        w.end_object();
        let expected = r#"{"a":[-1,0.5,null,true,{}],"b\"":"q\" b\\ n\n u\u0001 ü","c":null}"#;
        assert_eq!(w.finish(), expected);
    }

    #[test]
    fn base64_is_padded() {
        for (bytes, expected) in
            [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foob", "Zm9vYg==")]
        {
            let mut w = JsonWriter::new();
            w.base64(bytes.as_bytes());
            assert_eq!(w.finish(), format!("\"{expected}\""));
        }
        let mut w = JsonWriter::new();
        w.base64(&[0xfb, 0xff]);
        assert_eq!(w.finish(), "\"+/8=\"");
    }
}
