//! Parses input lines like `kafka-console-producer`: optional headers, an optional key, and a value.

use broker_records::lines::split_once;
use protocol_codec::records::Header;

use super::nodes::ClientProperties;

/// The line format that the reader properties define.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LineFormat {
    has_key: bool,
    key_separator: String,
    has_headers: bool,
    /// Separates the headers from the rest of the line.
    headers_delimiter: String,
    headers_separator: String,
    headers_key_separator: String,
    /// A line without a separator is treated as a value instead of an error.
    ignores_errors: bool,
    /// The text that stands for null.
    null: Option<String>,
}

/// A record parsed from a line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ParsedLine<'a> {
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) headers: Vec<Header<'a>>,
}

/// The bytes before and after a separator.
type Halves<'a> = (&'a [u8], &'a [u8]);

impl LineFormat {
    pub(super) fn new(properties: &ClientProperties) -> Self {
        let text = |key, missing: &str| properties.exact(key).unwrap_or(missing).to_owned();
        Self {
            has_key: properties.is_true("parse.key"),
            key_separator: text("key.separator", "\t"),
            has_headers: properties.is_true("parse.headers"),
            headers_delimiter: text("headers.delimiter", "\t"),
            headers_separator: text("headers.separator", ","),
            headers_key_separator: text("headers.key.separator", ":"),
            ignores_errors: properties.is_true("ignore.error"),
            null: properties.exact("null.marker").map(str::to_owned),
        }
    }

    /// Parses a line. The error names the missing separator.
    pub(super) fn read<'a>(&self, line: &'a [u8]) -> Result<ParsedLine<'a>, String> {
        let mut rest = line;
        let mut headers = Vec::new();
        if self.has_headers
            && let Some((field, after)) =
                self.split(rest, &self.headers_delimiter, "headers delimiter")?
        {
            rest = after;
            if !self.is_null(field) {
                headers = self.headers(field)?;
            }
        }
        let mut key = None;
        if self.has_key
            && let Some((field, after)) = self.split(rest, &self.key_separator, "key separator")?
        {
            rest = after;
            key = self.non_null(field);
        }
        Ok(ParsedLine { key, value: self.non_null(rest), headers })
    }

    fn headers<'a>(&self, field: &'a [u8]) -> Result<Vec<Header<'a>>, String> {
        let mut headers = Vec::new();
        let mut rest = Some(field);
        while let Some(text) = rest {
            let (pair, after) = match split_once(text, &self.headers_separator) {
                Some((pair, after)) => (pair, Some(after)),
                None => (text, None),
            };
            rest = after;
            let split = self.split(pair, &self.headers_key_separator, "header key separator")?;
            headers.push(match split {
                Some((key, value)) => Header { key, value: self.non_null(value) },
                None => Header { key: pair, value: None },
            });
        }
        Ok(headers)
    }

    fn split<'a>(
        &self,
        text: &'a [u8],
        separator: &str,
        name: &str,
    ) -> Result<Option<Halves<'a>>, String> {
        match split_once(text, separator) {
            None if !self.ignores_errors => {
                Err(format!("No {name} found: '{}'", String::from_utf8_lossy(text)))
            }
            found => Ok(found),
        }
    }

    fn is_null(&self, text: &[u8]) -> bool {
        self.null.as_ref().is_some_and(|null| null.as_bytes() == text)
    }

    fn non_null<'a>(&self, text: &'a [u8]) -> Option<&'a [u8]> {
        Some(text).filter(|text| !self.is_null(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(properties: &[&str]) -> LineFormat {
        let properties: Vec<String> =
            properties.iter().map(|property| (*property).to_owned()).collect();
        LineFormat::new(&ClientProperties::read(None, &properties).unwrap())
    }

    #[test]
    fn parses_headers_key_and_value() {
        let plain = form(&[]);
        let value = |value: &'static [u8]| ParsedLine { value: Some(value), ..Default::default() };
        assert_eq!(plain.read(b"a\tb"), Ok(value(b"a\tb")));
        let all =
            form(&["parse.key=true", "key.separator=::", "parse.headers=true", "null.marker=-"]);
        let headers =
            vec![Header { key: b"h", value: Some(b"1:2") }, Header { key: b"g", value: None }];
        let line = ParsedLine { key: Some(b"k"), value: None, headers };
        assert_eq!(all.read(b"h:1:2,g:-\tk::-"), Ok(line));
        assert_eq!(all.read(b"-\t-::v"), Ok(value(b"v")));
        assert!(all.read(b"h:1\tv").unwrap_err().contains("No key separator found"));
        assert!(all.read(b"k::v").unwrap_err().contains("No headers delimiter found"));
        let lenient = form(&["parse.key=true", "ignore.error=true"]);
        assert_eq!(lenient.read(b"v"), Ok(value(b"v")));
    }
}
