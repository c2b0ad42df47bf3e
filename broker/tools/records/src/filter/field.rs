//! Conditions on a field of a JSON value. A condition remembers whether it could be evaluated, so that an empty or
//! incomplete result has an explanation.

use std::cell::LazyCell;
use std::cmp::Ordering;
use std::str::FromStr;
use std::sync::Arc;

use broker_schema::MAGIC;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use parking_lot::Mutex;
use serde::Serialize;

use super::compare::Literal;
use super::path::{self, FieldPath, Found, PATH_STEPS_MAX};
use super::{FilterError, check_length, unquoted};
use crate::consumer::ConsumerRecord;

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

/// The path of the record's timestamp.
const TIMESTAMP_PATH: &str = "$timestamp";

/// A condition such as `customer.country=DE`, `items.0.price>=10` or `$timestamp>2026-12-17`.
///
/// A path alone requires that the field exists. Numbers are compared exactly, and times chronologically. A record without
/// the field matches no condition, not even `!=`. Clones share their [`ConditionReport`].
#[derive(Clone, Debug)]
pub struct FieldCondition {
    text: String,
    /// Empty for [`TIMESTAMP_PATH`].
    path: FieldPath,
    /// The accepted orderings of the field relative to the literal, and the literal.
    comparison: Option<(&'static [Ordering], Literal)>,
    report: Arc<Mutex<ConditionReport>>,
}

/// The result of applying a condition to one record. A later variant overrides the earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Evidence {
    #[default]
    None,
    NotJson,
    Missing,
    Null,
    /// The field has another type than the literal of `=` or `!=`. That is normal if other records have the same type.
    Mismatch,
    Compared,
    /// The field has no order relative to the literal, so the record may have been omitted wrongly.
    Unordered,
}

/// The strongest evidence of all records that a condition was applied to.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ConditionReport {
    pub evidence: Evidence,
    /// Why the condition does not work, with an example and the fix, or `None` if it works.
    pub problem: Option<String>,
}

impl FromStr for FieldCondition {
    type Err = FilterError;

    /// Also accepts the notations of jq and JSONPath, such as `.items[0].price` and `$.status == "paid"`.
    fn from_str(text: &str) -> Result<Self, FilterError> {
        check_length(text)?;
        let invalid = || FilterError::Field(text.to_owned());
        let (path, rest) = text.split_at(text.find(['!', '=', '<', '>']).unwrap_or(text.len()));
        let operator = OPERATORS.iter().find_map(|(operator, orderings)| {
            Some((*orderings, literal(operator, rest.strip_prefix(operator)?.trim())))
        });
        let comparison = if rest.is_empty() { None } else { Some(operator.ok_or_else(invalid)?) };
        if comparison.as_ref().is_some_and(|(_, literal)| joins_conditions(literal)) {
            return Err(FilterError::Joined(text.to_owned()));
        }
        let whole = path.trim();
        let steps = whole.strip_prefix("$.").unwrap_or(whole).split(['.', '[', ']']);
        let mut path: Vec<String> =
            steps.filter(|step| !step.is_empty()).map(str::to_owned).collect();
        if path.is_empty() || path.len() > PATH_STEPS_MAX {
            return Err(invalid());
        }
        if whole == TIMESTAMP_PATH {
            path.clear();
        }
        let path = FieldPath::new(path);
        Ok(Self { text: text.to_owned(), path, comparison, report: Arc::default() })
    }
}

fn literal(operator: &str, text: &str) -> Literal {
    let single_quoted = text.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
    let content = single_quoted.map_or_else(|| unquoted(text).into_owned(), str::to_owned);
    let is_equality = !operator.starts_with(['<', '>']);
    Literal { is_quoted: content != text, text: content, is_equality }
}

/// Returns whether a literal looks like `paid AND total>5`, which would match nothing as text.
fn joins_conditions(literal: &Literal) -> bool {
    let text = literal.text.to_lowercase();
    let continues = |word: &&str| {
        text.split_once(*word).is_some_and(|(_, rest)| rest.contains(['=', '<', '>']))
    };
    !literal.is_quoted && ["&&", "||", " and ", " or "].iter().any(continues)
}

impl FieldCondition {
    pub(super) fn report(&self) -> ConditionReport {
        self.report.lock().clone()
    }

    /// Returns whether a record satisfies all `conditions`, for which its value is parsed at most once.
    ///
    /// `value` is the record's value as the user sees it. `implicit` returns the value of a field that it omits.
    pub(super) fn all_match(
        conditions: &[Self],
        record: &ConsumerRecord<'_>,
        value: Option<&[u8]>,
        zone: &TimeZone,
        implicit: &dyn Fn(&[String]) -> Option<String>,
    ) -> bool {
        let fields = LazyCell::new(|| {
            // Data that is encoded with JSON Schema is plain JSON after the schema ID, so it needs no schema registry.
            let json = match value {
                Some([MAGIC, rest @ ..]) => rest.get(SCHEMA_ID_BYTES..).unwrap_or_default(),
                other => other.unwrap_or_default(),
            };
            let paths: Vec<_> = conditions.iter().map(|condition| &condition.path).collect();
            path::find(std::str::from_utf8(json).unwrap_or_default(), &paths)
        });
        conditions.iter().enumerate().all(|(index, condition)| {
            let steps = &condition.path.names;
            if steps.is_empty() {
                let time =
                    Timestamp::from_millisecond(record.timestamp_ms).unwrap_or(Timestamp::MAX);
                return condition.compare(&format!("\"{time}\""), record, zone);
            }
            let Found { depth, json } = fields[index];
            if depth == steps.len() {
                return condition.compare(json, record, zone);
            }
            if depth + 1 == steps.len()
                && let Some(default) = implicit(steps)
            {
                return condition.compare(&default, record, zone);
            }
            condition.note_missing(record, json, depth);
            false
        })
    }

    fn compare(&self, field: &str, record: &ConsumerRecord<'_>, zone: &TimeZone) -> bool {
        let Some((orderings, literal)) = &self.comparison else {
            self.note(Evidence::Compared, &|| None);
            return true;
        };
        let compared = literal.compare(field, zone);
        match &compared {
            Ok(Some(_)) => self.note(Evidence::Compared, &|| None),
            Ok(None) => self.note(Evidence::Null, &|| None),
            Err(fix) => {
                let evidence =
                    if literal.is_equality { Evidence::Mismatch } else { Evidence::Unordered };
                self.note(evidence, &|| {
                    let field = excerpt(field);
                    let location = record.location();
                    Some(format!(
                        "the field is {field} in {location}, which cannot be compared with {}; {fix}",
                        literal.text
                    ))
                });
            }
        }
        match compared {
            Ok(Some(ordering)) => orderings.contains(&ordering),
            // Only `!=` accepts values that differ and have no order.
            _ => literal.is_equality && !orderings.contains(&Ordering::Equal),
        }
    }

    /// `parent` is the JSON at the first `depth` steps of the path, which lacks the next one.
    fn note_missing(&self, record: &ConsumerRecord<'_>, parent: &str, depth: usize) {
        if depth == 0 && !parent.trim_start().starts_with(['{', '[']) {
            return self.note(Evidence::NotJson, &|| {
                Some(format!(
                    "no scanned value is a JSON object or array, for example in {}; check the value \
                     format and the schema registry",
                    record.location()
                ))
            });
        }
        self.note(Evidence::Missing, &|| {
            let name = match self.path.names.get(..depth) {
                None | Some([]) => "the value".to_owned(),
                Some(steps) => steps.join("."),
            };
            Some(format!(
                "no scanned record has this field; check the path: in {}, {name} is {}",
                record.location(),
                excerpt(parent)
            ))
        });
    }

    fn note(&self, evidence: Evidence, problem: &dyn Fn() -> Option<String>) {
        let mut report = self.report.lock();
        if evidence > report.evidence {
            let problem = problem().map(|problem| format!("filter {}: {problem}", self.text));
            *report = ConditionReport { evidence, problem };
        }
    }
}

/// Returns the start of JSON text on one line.
fn excerpt(json: &str) -> String {
    const CHARACTERS_MAX: usize = 200;
    let mut rest = json.chars().filter(|character| !character.is_control());
    let start: String = rest.by_ref().take(CHARACTERS_MAX).collect();
    if rest.next().is_some() { start + "..." } else { start }
}

#[cfg(test)]
mod tests {
    use protocol_codec::records::Headers;

    use super::*;

    const ORDER: &str = r#"{"id": 1234567890123450014, "paid": true, "note": null, "code": "007",
        "customer": {"name": "K\u00f6nig"}, "items": [{"price": 9.5}, {"price": 100}], "tags": [ ],
        "amount": "195.50", "debt": "-0.05", "zero": -0.0, "hash": "0e1", "state": "paid",
        "created": "2026-12-02T00:30:00.500+01:00", "at": "10:00:00", "timeout": "9.5s"}"#;

    fn apply(condition: &FieldCondition, value: &[u8]) -> bool {
        let value = Some(value);
        let headers = Headers::default();
        let record =
            ConsumerRecord { partition: 1, offset: 7, timestamp_ms: 5, key: None, value, headers };
        FieldCondition::all_match(
            std::slice::from_ref(condition),
            &record,
            value,
            &TimeZone::UTC,
            &|_| None,
        )
    }

    fn matches(condition: &str, value: &[u8]) -> bool {
        apply(&condition.parse().unwrap(), value)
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
            ("id>1234567890123450013.5", true),
            ("amount<20", false),
            ("amount<\"20\"", false),
            ("amount=195.5", true),
            ("amount=\"195.5\"", false),
            ("amount<195.50000000000000000001", true),
            ("amount>-1e3", true),
            ("debt<-0.04", true),
            ("debt<-0.5", false),
            ("zero=0", true),
            ("hash=0e2", false),
            ("note>5", false),
            ("note!=5", true),
            ("tags=[]", true),
            ("state='paid'", true),
            ("state>open", true),
            ("created>2026-12-01", true),
            ("created=2026-12-01", true),
            ("created=2026-12-02", false),
            ("created=2026-12-01T23:30:00.5Z", true),
            ("created<9999-12-31T23:59:59Z", true),
            ("at>09:30", true),
            ("timeout<10s", true),
            ("$timestamp=@5", true),
            ("$timestamp>1970-01-01T00:00:00.005Z", false),
        ] {
            assert_eq!(matches(condition, ORDER.as_bytes()), expected, "{condition}");
        }
    }

    #[test]
    fn reports_comparisons_that_cannot_work() {
        for (condition, evidence, expected) in [
            ("amount<2o", Evidence::Unordered, r#"is "195.50" in partition 1 at offset 7"#),
            ("amount=12,5", Evidence::Mismatch, "use a number"),
            ("created>2026-13-01", Evidence::Unordered, "use a time"),
            ("created>1700000000000", Evidence::Unordered, "@MILLISECONDS"),
            ("id>1970-01-02", Evidence::Unordered, "86400000 ms"),
            ("state>5", Evidence::Unordered, "double quotes"),
            ("paid=1", Evidence::Mismatch, "=true"),
            ("customer=K", Evidence::Mismatch, "add a field name"),
            ("customer.nmae=K", Evidence::Missing, "customer is {"),
        ] {
            let parsed: FieldCondition = condition.parse().unwrap();
            assert!(!apply(&parsed, ORDER.as_bytes()), "{condition}");
            let report = parsed.report();
            assert_eq!(report.evidence, evidence, "{condition}");
            assert!(report.problem.as_ref().unwrap().contains(expected), "{report:?}");
        }
    }

    #[test]
    fn optional_fields_and_mixed_identifiers_are_not_reported() {
        let condition: FieldCondition = "id=abc".parse().unwrap();
        let values = ["plain", "{}", r#"{"id":null}"#, r#"{"id":"abc"}"#, r#"{"id":"12"}"#];
        let matched = values.map(|value| apply(&condition, value.as_bytes()));
        assert_eq!(matched, [false, false, false, true, false]);
        assert_eq!(condition.report().problem, None);
    }

    #[test]
    fn skips_schema_id_and_rejects_other_data() {
        assert!(matches("a=1", b"\0\0\0\0\x07{\"a\":1}"));
        for value in [&b""[..], b"\0", b"\xff", b"a=1", b"{\"a\":1"] {
            assert!(!matches("a=1", value), "{value:?}");
        }
        assert!(!matches("0.0", &vec![b'['; 100_000]));
    }
}
