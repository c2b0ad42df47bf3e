//! Compares a JSON value with the literal of a condition.
//!
//! JSON carries decimals, 64-bit integers, times and durations as strings, so the type of a string follows from its form.

use std::cmp::Ordering;

use jiff::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;

use super::unquoted;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const MILLISECOND_NS: i128 = 1_000_000;

/// The right side of a comparison.
#[derive(Clone, Debug)]
pub(super) struct Literal {
    pub(super) text: String,
    pub(super) is_quoted: bool,
    /// True for `=` and `!=`.
    pub(super) is_equality: bool,
}

enum Typed {
    Number(Decimal),
    /// Seconds, as Protobuf's JSON mapping writes a `Duration`.
    Duration(Decimal),
    /// Nanoseconds since the Unix epoch.
    Instant(i128),
    TimeOfDay(Time),
    Text,
}

/// The exact number `sign` × 0.`digits` × 10^`exponent`. Parsing and comparing it take linear time.
struct Decimal {
    sign: i8,
    exponent: i64,
    /// The first and the last digit are not 0.
    digits: String,
}

impl Literal {
    /// Returns the order of the JSON text `field` relative to this literal, or `None` if they differ and have no order,
    /// as with null. Times without a UTC offset are in `zone`.
    ///
    /// # Errors
    /// The types cannot be compared. The error is the fix.
    pub(super) fn compare(&self, field: &str, zone: &TimeZone) -> Result<Option<Ordering>, String> {
        let equals = |literals: &[&str]| self.is_equality && literals.contains(&&*self.text);
        match field.bytes().next() {
            _ if equals(&["null"]) && !self.is_quoted => Ok(Some(field.cmp("null"))),
            Some(b'n') => Ok(None),
            Some(b't' | b'f') if equals(&["true", "false"]) => Ok(Some(field.cmp(&self.text))),
            Some(b't' | b'f') => Err("use =true or =false".to_owned()),
            Some(b'[' | b'{') if equals(&["[]", "{}"]) => {
                let compact = field.bytes().filter(|byte| !byte.is_ascii_whitespace());
                Ok(Some(compact.cmp(self.text.bytes())))
            }
            Some(b'[' | b'{') => Err("add a field name or an index to the path".to_owned()),
            first => self.compare_scalar(&unquoted(field), first == Some(b'"'), zone).map(Some),
        }
    }

    fn compare_scalar(
        &self,
        field: &str,
        is_string: bool,
        zone: &TimeZone,
    ) -> Result<Ordering, String> {
        let as_text = field.cmp(&self.text);
        let is_identifier = self.is_equality && is_string;
        if is_identifier && (self.is_quoted || as_text.is_eq()) {
            return Ok(as_text);
        }
        let fix = match (Typed::parse(field, zone), Typed::parse(&self.text, zone)) {
            // The codes 007 and 7 differ, and so do the hashes 0e1 and 0e2.
            (Typed::Number(_), Typed::Number(_))
                if is_identifier && !(is_plain_number(field) && is_plain_number(&self.text)) =>
            {
                return Ok(as_text);
            }
            (Typed::Number(left), Typed::Number(right))
            | (Typed::Duration(left), Typed::Duration(right)) => return Ok(left.compare(&right)),
            (Typed::Instant(left), Typed::Instant(right)) => {
                let is_within_day =
                    self.end_of_day(zone).is_some_and(|end| (right..end).contains(&left));
                return Ok(if is_within_day { Ordering::Equal } else { left.cmp(&right) });
            }
            (Typed::TimeOfDay(left), Typed::TimeOfDay(right)) => return Ok(left.cmp(&right)),
            // The order of text is wrong for a mistyped number or time, and for values such as 9ms.
            (Typed::Text, Typed::Text)
                if self.is_equality || !self.text.starts_with(|c: char| c.is_ascii_digit()) =>
            {
                return Ok(as_text);
            }
            (Typed::Text, _) | (Typed::Number(_), Typed::Text) if is_string && self.is_quoted => {
                return Ok(as_text);
            }
            (Typed::Number(_), Typed::Instant(ns)) => {
                let ms = ns / MILLISECOND_NS;
                return Err(format!("use a number; this time is {ms} ms after the Unix epoch"));
            }
            (Typed::Number(_), _) if is_string => {
                "use a number such as 19.95, or double quotes to compare text"
            }
            (Typed::Number(_), _) => "use a number such as 19.95",
            (Typed::Duration(_), _) => "use a duration in seconds such as 1.5s",
            (Typed::Instant(_), _) => {
                "use a time such as 2026-12-17, 2026-12-17T10:00+01:00 or @MILLISECONDS"
            }
            (Typed::TimeOfDay(_), _) => "use a time of day such as 10:00:00",
            (Typed::Text, _) => "to compare text, put the value in double quotes",
        };
        Err(fix.to_owned())
    }

    /// Returns the next midnight if the literal is a date in an equality, which selects the whole day.
    fn end_of_day(&self, zone: &TimeZone) -> Option<i128> {
        if !self.is_equality || self.text.len() != "2026-12-17".len() {
            return None;
        }
        Some(in_zone(self.text.parse::<DateTime>().ok()?.tomorrow().ok()?, zone))
    }
}

impl Typed {
    fn parse(text: &str, zone: &TimeZone) -> Self {
        let typed = match text.as_bytes() {
            [b'@', ..] => (text.strip_prefix('@').and_then(|ms| ms.parse::<i64>().ok()))
                .map(|ms| Self::Instant(i128::from(ms) * MILLISECOND_NS)),
            [_, _, _, _, b'-', _, _, b'-', ..] => instant(text, zone).map(Self::Instant),
            [_, _, b':', ..] => text.parse().ok().map(Self::TimeOfDay),
            _ => match text.strip_suffix('s') {
                Some(seconds) => Decimal::parse(seconds).map(Self::Duration),
                None => Decimal::parse(text).map(Self::Number),
            },
        };
        typed.unwrap_or(Self::Text)
    }
}

fn instant(text: &str, zone: &TimeZone) -> Option<i128> {
    if let Ok(instant) = text.parse::<Timestamp>() {
        return Some(instant.as_nanosecond());
    }
    Some(match text.strip_suffix('Z') {
        Some(utc) => in_zone(utc.parse().ok()?, &TimeZone::UTC),
        None => in_zone(text.parse().ok()?, zone),
    })
}

fn in_zone(civil: DateTime, zone: &TimeZone) -> i128 {
    match zone.to_timestamp(civil) {
        Ok(instant) => instant.as_nanosecond(),
        // `Timestamp` cannot represent 9999-12-31, which applications use for "never".
        Err(_) => civil.duration_since(EPOCH).as_nanos(),
    }
}

/// Returns whether a number has neither an exponent, a plus sign nor a leading zero.
fn is_plain_number(text: &str) -> bool {
    !text.contains(['e', 'E', '+']) && !matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..])
}

impl Decimal {
    fn parse(text: &str) -> Option<Self> {
        let sign = if text.starts_with('-') { -1 } else { 1 };
        let text = text.strip_prefix(['-', '+']).unwrap_or(text);
        if text == "Infinity" {
            return Some(Self { sign, exponent: i64::MAX, digits: String::new() });
        }
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        if all.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let digits = all.trim_start_matches('0');
        let exponent = i64::from(exponent.parse::<i32>().ok()?);
        Some(Self {
            sign: if digits.is_empty() { 0 } else { sign },
            exponent: exponent + digits.len() as i64 - fraction.len() as i64,
            digits: digits.trim_end_matches('0').to_owned(),
        })
    }

    fn compare(&self, other: &Self) -> Ordering {
        let magnitude = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(match self.sign {
            0 => Ordering::Equal,
            1 => magnitude,
            _ => magnitude.reverse(),
        })
    }
}
