//! Selects records by text, key, header or JSON field, for `barnabas consume` and the web console.
//!
//! Console users supply the conditions and producers supply the records, so matching takes time linear in the size of a
//! record, and a JSON value is scanned without building a tree.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use broker_schema::MAGIC;
use regex::bytes::{Regex, RegexBuilder};
use serde::de::{Deserializer as _, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::formats::DataFormat;
use super::records::FieldView;
use crate::consumer::ConsumerRecord;

/// The longest condition in bytes.
const CONDITION_BYTES_MAX: usize = 1024;

/// The maximum number of steps in a field path. Each step scans a part of the value again.
const PATH_STEPS_MAX: usize = 16;

/// The length of the schema ID that follows the magic byte of schema-encoded data.
const SCHEMA_ID_BYTES: usize = 4;

/// The comparison operators, with the orderings that satisfy them. Longer operators precede their prefixes.
const OPERATORS: [(&str, &[Ordering]); 7] = [
    ("!=", &[Ordering::Less, Ordering::Greater]),
    (">=", &[Ordering::Greater, Ordering::Equal]),
    ("<=", &[Ordering::Less, Ordering::Equal]),
    ("==", &[Ordering::Equal]),
    ("=", &[Ordering::Equal]),
    (">", &[Ordering::Greater]),
    ("<", &[Ordering::Less]),
];

/// The conditions that a record must all satisfy. The default filter matches every record.
#[derive(Clone, Debug, Default)]
pub struct RecordFilter {
    pub search: Option<TextSearch>,
    /// The exact key.
    pub key: Option<String>,
    pub headers: Vec<HeaderCondition>,
    pub fields: Vec<FieldCondition>,
}

/// Text that the key, the value or a header must contain, ignoring case.
#[derive(Clone, Debug)]
pub struct TextSearch(Regex);

/// `NAME` requires a header with this name, and `NAME=VALUE` also requires its exact value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeaderCondition {
    name: String,
    value: Option<String>,
}

/// A condition on a field of a JSON value, such as `customer.country=DE` or `items.0.price>=10`.
///
/// A path alone requires that the field exists. A numeric field is compared as a number, and any other field as text. A
/// record without the field matches no condition, not even `!=`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldCondition {
    path: Vec<String>,
    /// The accepted orderings of the field relative to the operand, and the operand.
    comparison: Option<(&'static [Ordering], String)>,
}

/// An invalid condition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    #[error("the filter text has {0} bytes, and the limit is {CONDITION_BYTES_MAX}")]
    TooLong(usize),
    #[error("invalid search text: {0}")]
    Search(String),
    #[error("invalid header filter {0:?}; expected NAME or NAME=VALUE")]
    Header(String),
    #[error(
        "invalid field filter {0:?}; expected a path of at most {PATH_STEPS_MAX} names, optionally followed by \
         =, !=, <, <=, > or >= and a value, such as customer.country=DE"
    )]
    Field(String),
}

impl RecordFilter {
    /// Returns whether the filter has no conditions.
    pub fn is_empty(&self) -> bool {
        self.search.is_none()
            && self.key.is_none()
            && self.headers.is_empty()
            && self.fields.is_empty()
    }

    /// Returns whether a record satisfies all conditions. `key` and `value` are the record's fields as the user sees them,
    /// which is as JSON if they were decoded with a schema.
    pub fn matches(
        &self,
        record: &ConsumerRecord<'_>,
        (key, value): (FieldView<'_>, FieldView<'_>),
        header_format: DataFormat,
    ) -> bool {
        let has_key = |expected: &String| match key {
            FieldView::Raw(key) => key.is_some_and(|key| equals(key, expected)),
            FieldView::Json(json) => {
                equals(json.as_bytes(), expected) || unquoted(json) == expected.as_str()
            }
        };
        let has_header = |condition: &HeaderCondition| {
            let mut headers = record.headers;
            headers.any(|header| condition.matches(header.key, header.value, header_format))
        };
        let has_field =
            |condition: &FieldCondition| bytes(value).is_some_and(|json| condition.matches(json));
        let has_text = |TextSearch(regex): &TextSearch| {
            let mut headers = record.headers;
            let in_header = |value: &[u8]| contains(&header_format.header_text(value), regex);
            [bytes(key), bytes(value)].into_iter().flatten().any(|part| contains(part, regex))
                || headers
                    .any(|header| regex.is_match(header.key) || header.value.is_some_and(in_header))
        };
        self.key.as_ref().is_none_or(has_key)
            && self.headers.iter().all(has_header)
            && self.search.as_ref().is_none_or(has_text)
            && self.fields.iter().all(has_field)
    }
}

/// Returns whether `regex` matches the data, either as it is stored or with its JSON escapes resolved.
pub fn contains(data: &[u8], regex: &Regex) -> bool {
    regex.is_match(data) || unescaped(data).is_some_and(|text| regex.is_match(&text))
}

fn equals(data: &[u8], expected: &str) -> bool {
    data == expected.as_bytes() || unescaped(data).is_some_and(|text| text == expected.as_bytes())
}

/// Resolves JSON escapes, or returns `None` if there can be none. For example, Python escapes all
/// non-ASCII characters, Go escapes `<` and `&`, and PHP escapes `/`.
fn unescaped(data: &[u8]) -> Option<Vec<u8>> {
    if !data.contains(&b'\\') || !data.contains(&b'"') {
        return None;
    }
    let (mut text, mut rest) = (Vec::with_capacity(data.len()), data);
    while let Some((byte, tail)) = rest.split_first() {
        if let Some((character, length)) = leading_escape(rest) {
            text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            rest = rest.get(length..)?;
        } else {
            text.push(*byte);
            rest = tail;
        }
    }
    Some(text)
}

/// Returns the character and the length of the escape at the start of `data` (RFC 8259, section 7).
fn leading_escape(data: &[u8]) -> Option<(char, usize)> {
    const UNIT_BYTES: usize = 6;
    let character = match *data.strip_prefix(b"\\")?.first()? {
        byte @ (b'"' | b'\\' | b'/') => char::from(byte),
        b'b' => '\x08',
        b'f' => '\x0c',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let units = data.as_chunks::<UNIT_BYTES>().0.iter().map_while(|unit| {
                u16::from_str_radix(std::str::from_utf8(unit).ok()?.strip_prefix("\\u")?, 16).ok()
            });
            let character = char::decode_utf16(units).next()?.ok()?;
            return Some((character, character.len_utf16() * UNIT_BYTES));
        }
    };
    Some((character, 2))
}

fn bytes(field: FieldView<'_>) -> Option<&[u8]> {
    match field {
        FieldView::Raw(bytes) => bytes,
        FieldView::Json(json) => Some(json.as_bytes()),
    }
}

fn check_length(text: &str) -> Result<(), FilterError> {
    if text.len() > CONDITION_BYTES_MAX { Err(FilterError::TooLong(text.len())) } else { Ok(()) }
}

impl FromStr for TextSearch {
    type Err = FilterError;

    fn from_str(text: &str) -> Result<Self, FilterError> {
        check_length(text)?;
        let regex = RegexBuilder::new(&regex::escape(text)).case_insensitive(true).build();
        regex.map(Self).map_err(|error| FilterError::Search(error.to_string()))
    }
}

impl FromStr for HeaderCondition {
    type Err = FilterError;

    fn from_str(text: &str) -> Result<Self, FilterError> {
        check_length(text)?;
        let (name, value) = match text.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (text, None),
        };
        if name.is_empty() {
            return Err(FilterError::Header(text.to_owned()));
        }
        Ok(Self { name: name.to_owned(), value })
    }
}

impl HeaderCondition {
    fn matches(&self, name: &[u8], value: Option<&[u8]>, format: DataFormat) -> bool {
        name == self.name.as_bytes()
            && self.value.as_ref().is_none_or(|expected| {
                value.is_some_and(|value| equals(&format.header_text(value), expected))
            })
    }
}

impl FromStr for FieldCondition {
    type Err = FilterError;

    /// Also accepts the notations of jq and JSONPath, such as `.items[0].price` and `$.status == "paid"`.
    fn from_str(text: &str) -> Result<Self, FilterError> {
        check_length(text)?;
        let invalid = || FilterError::Field(text.to_owned());
        let (path, rest) = text.split_at(text.find(['!', '=', '<', '>']).unwrap_or(text.len()));
        let operator = OPERATORS.iter().find_map(|(operator, orderings)| {
            Some((*orderings, unquoted(rest.strip_prefix(operator)?.trim()).into_owned()))
        });
        let comparison = if rest.is_empty() { None } else { Some(operator.ok_or_else(invalid)?) };
        let path = path.trim();
        let steps = path.strip_prefix("$.").unwrap_or(path).split(['.', '[', ']']);
        let path: Vec<String> = steps.filter(|step| !step.is_empty()).map(str::to_owned).collect();
        if path.is_empty() || path.len() > PATH_STEPS_MAX {
            return Err(invalid());
        }
        Ok(Self { path, comparison })
    }
}

impl FieldCondition {
    fn matches(&self, value: &[u8]) -> bool {
        // Data that is encoded with JSON Schema is plain JSON after the schema ID, so it needs no schema registry.
        let json = match value.split_first() {
            Some((&MAGIC, rest)) => rest.get(SCHEMA_ID_BYTES..).unwrap_or_default(),
            _ => value,
        };
        let Ok(json) = std::str::from_utf8(json) else { return false };
        let Some(field) = self.path.iter().try_fold(json, |json, step| child(json, step)) else {
            return false;
        };
        self.comparison
            .as_ref()
            .is_none_or(|(orderings, operand)| orderings.contains(&compare(field, operand)))
    }
}

/// Compares a JSON field with an operand. Integers are compared exactly, because IDs often exceed 53 bits.
fn compare(field: &str, operand: &str) -> Ordering {
    let integers = || Some(field.parse::<i128>().ok()?.cmp(&operand.parse().ok()?));
    let floats = || field.parse::<f64>().ok()?.partial_cmp(&operand.parse().ok()?);
    integers().or_else(floats).unwrap_or_else(|| str::cmp(&unquoted(field), operand))
}

/// Returns the content of a JSON string, or any other text unchanged.
fn unquoted(text: &str) -> Cow<'_, str> {
    let content = text.starts_with('"').then(|| serde_json::from_str::<String>(text).ok());
    content.flatten().map_or(Cow::Borrowed(text), Cow::Owned)
}

/// Returns the JSON text of an object's member or an array's element.
fn child<'a>(json: &'a str, step: &str) -> Option<&'a str> {
    let mut parser = serde_json::Deserializer::from_str(json);
    (&mut parser).deserialize_any(ChildFinder(step)).ok().flatten().map(RawValue::get)
}

struct ChildFinder<'a>(&'a str);

impl<'de> Visitor<'de> for ChildFinder<'_> {
    type Value = Option<&'de RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut found = None;
        while let Some((name, value)) = map.next_entry::<String, &'de RawValue>()? {
            if name == self.0 {
                found = Some(value);
            }
        }
        Ok(found)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Self::Value, A::Error> {
        let wanted = self.0.parse::<usize>().ok();
        let (mut found, mut index) = (None, 0);
        while let Some(element) = elements.next_element::<&'de RawValue>()? {
            if wanted == Some(index) {
                found = Some(element);
            }
            index += 1;
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDER: &str = r#"{"id": 1234567890123450014, "paid": true, "note": null, "code": "007",
        "customer": {"name": "K\u00f6nig"}, "items": [{"price": 9.5}, {"price": 100}]}"#;

    fn matches(condition: &str, value: &[u8]) -> bool {
        condition.parse::<FieldCondition>().unwrap().matches(value)
    }

    #[test]
    fn search_resolves_json_escapes() {
        for (text, data, expected) in [
            ("müller", r#"{"name":"M\u00fcller"}"#, true),
            (r"\u00fc", r#""M\u00fcller""#, true),
            ("a/b \"\u{1f600}", r#""a\/b \"\ud83d\ude00""#, true),
            ("ü", r#""\\u00fc""#, false),
            ("ü", r#""\ud83d\u00FC\u00\"#, true),
        ] {
            let TextSearch(regex) = text.parse::<TextSearch>().unwrap();
            assert_eq!(contains(data.as_bytes(), &regex), expected, "{data}");
        }
    }

    #[test]
    fn compares_json_fields() {
        for (condition, expected) in [
            ("id=1234567890123450014", true),
            ("id=1234567890123450015", false),
            ("paid=true", true),
            ("note", true),
            ("note=null", true),
            ("missing", false),
            ("missing!=1", false),
            ("code=007", true),
            ("code=7", false),
            ("customer.name=König", true),
            ("$.customer.name == \"König\"", true),
            ("customer.name!=König", false),
            ("customer.name.first", false),
            ("items.0.price<10", true),
            (".items[1].price >= 20", true),
            ("items.1.price>100", false),
            ("items.2", false),
        ] {
            assert_eq!(matches(condition, ORDER.as_bytes()), expected, "{condition}");
        }
    }

    #[test]
    fn skips_schema_id_and_rejects_other_data() {
        assert!(matches("a=1", b"\0\0\0\0\x07{\"a\":1}"));
        for value in [&b""[..], b"\0", b"\xff", b"a=1", b"{\"a\":1"] {
            assert!(!matches("a=1", value), "{value:?}");
        }
        assert!(!matches("0.0", &vec![b'['; 100_000]));
    }

    #[test]
    fn rejects_invalid_conditions() {
        for text in ["", "=1", "a!b", &"a.".repeat(PATH_STEPS_MAX + 1)] {
            assert_eq!(text.parse::<FieldCondition>(), Err(FilterError::Field(text.to_owned())));
        }
        assert!("=1".parse::<HeaderCondition>().is_err());
        assert!("k".repeat(CONDITION_BYTES_MAX).parse::<TextSearch>().is_ok());
        assert!("k".repeat(CONDITION_BYTES_MAX + 1).parse::<TextSearch>().is_err());
    }
}
