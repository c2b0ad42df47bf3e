//! Parsing, validation and formatting of config values.
//!
//! The rules and error messages match Kafka's `ConfigDef`, because clients receive them in CreateTopics and
//! AlterConfigs responses.

use std::collections::HashSet;
use std::fmt;

use node_common::java_text;
use node_common::logging::audit;

use super::table::{ConfigKey, ConfigType, Validator};

/// A parsed config value.
#[derive(Clone, PartialEq)]
pub enum Value {
    Boolean(bool),
    /// SHORT, INT and LONG.
    Number(i64),
    Double(f64),
    /// STRING and CLASS.
    Text(String),
    Secret(String),
    List(Vec<String>),
}

/// An invalid config value, with Kafka's error message and the allowed values.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct InvalidValue {
    /// The value for display, redacted if it is sensitive.
    pub shown: String,
    pub message: String,
    /// The allowed values as a noun phrase, such as "an integer of at least 1".
    pub allowed: String,
}

/// The placeholder for a redacted value.
pub const HIDDEN: &str = "[hidden]";

/// Parses `text` as a value of `key` and validates it. `name` is the configured name, which may have a listener prefix.
///
/// # Errors
/// The value has the wrong type or violates the key's constraint.
pub fn parse(key: &ConfigKey, name: &str, text: &str) -> Result<Value, InvalidValue> {
    let reject = |violation: Violation, shown: &str| InvalidValue {
        shown: shown.to_owned(),
        message: violation.message(name, shown),
        allowed: allowed(key),
    };
    let given = if key.is_sensitive() { HIDDEN } else { text };
    let mut value = parse_type(key.kind, text).map_err(|violation| reject(violation, given))?;
    check(key, &value).map_err(|violation| reject(violation, &value.to_string()))?;
    if let Value::List(elements) = &mut value {
        let mut seen = HashSet::new();
        elements.retain(|element| seen.insert(element.clone()));
    }
    Ok(value)
}

/// The reason why a value is invalid, before it is formatted as Kafka's message.
enum Violation {
    /// The text after "Invalid value ... for configuration ...: ".
    Whole(String),
    /// Like `Whole`, but for one part of the value. Holds the formatted part and the reason.
    Part(String, String),
    /// The text after "Configuration '...' ".
    List(String),
}

impl Violation {
    fn message(self, name: &str, shown: &str) -> String {
        let invalid = |value: &str, reason: &str| {
            format!(
                "Invalid value {value} for configuration {name}: {}",
                reason.replace("{name}", name)
            )
        };
        match self {
            Self::Whole(reason) => invalid(shown, &reason),
            Self::Part(part, reason) => invalid(&part, &reason),
            Self::List(reason) => format!("Configuration '{name}' {reason}"),
        }
    }
}

fn parse_type(kind: ConfigType, text: &str) -> Result<Value, Violation> {
    let trimmed = java_text::trim(text);
    let integer = |min: i64, max: i64| {
        let number = trimmed.parse::<i64>().ok().filter(|n| (min..=max).contains(n));
        let reason = || Violation::Whole(format!("Not a number of type {}", kind.name()));
        number.map(Value::Number).ok_or_else(reason)
    };
    match kind {
        ConfigType::Boolean => match trimmed.to_ascii_lowercase().as_str() {
            "true" => Ok(Value::Boolean(true)),
            "false" => Ok(Value::Boolean(false)),
            _ => Err(Violation::Whole("Expected value to be either true or false".to_owned())),
        },
        ConfigType::Short => integer(i64::from(i16::MIN), i64::from(i16::MAX)),
        ConfigType::Int => integer(i64::from(i32::MIN), i64::from(i32::MAX)),
        ConfigType::Long => integer(i64::MIN, i64::MAX),
        ConfigType::Double => match trimmed.parse::<f64>() {
            Ok(number) if !number.is_nan() => Ok(Value::Double(number)),
            _ => Err(Violation::Whole("Not a number of type DOUBLE".to_owned())),
        },
        ConfigType::String | ConfigType::Class => Ok(Value::Text(trimmed.to_owned())),
        ConfigType::Password => Ok(Value::Secret(trimmed.to_owned())),
        ConfigType::List => {
            let elements = split_list(trimmed);
            if elements.iter().any(String::is_empty) {
                return Err(Violation::List("values must not be empty.".to_owned()));
            }
            Ok(Value::List(elements))
        }
    }
}

/// Splits a comma-separated value. An empty value has no elements.
pub fn split_list(text: &str) -> Vec<String> {
    if java_text::trim(text).is_empty() {
        return Vec::new();
    }
    text.split(',').map(|element| java_text::trim(element).to_owned()).collect()
}

/// Returns whether a comma-separated value has duplicate elements.
pub fn has_duplicates(text: &str) -> bool {
    let mut seen = HashSet::new();
    !split_list(text).into_iter().all(|element| seen.insert(element))
}

fn check(key: &ConfigKey, value: &Value) -> Result<(), Violation> {
    let whole = |reason: String| Err(Violation::Whole(reason));
    match (key.validator, value) {
        (Validator::AtLeast(min), Value::Number(n)) => bounds(*n, min, i64::MAX),
        (Validator::Between(min, max), Value::Number(n)) => bounds(*n, min, max),
        (Validator::BetweenDoubles(min, _), Value::Double(n)) if *n < min => {
            Err(Violation::Part(java_number(*n), format!("Value must be at least {min}")))
        }
        (Validator::BetweenDoubles(_, max), Value::Double(n)) if *n > max => {
            Err(Violation::Part(java_number(*n), format!("Value must be no more than {max}")))
        }
        (Validator::GzipLevel, Value::Number(n)) if *n != -1 && !(1..=9).contains(n) => {
            whole("Value must be between 1 and 9 or equal to -1".to_owned())
        }
        (Validator::OneOf(words), Value::Text(text)) => one_of(words, text),
        (Validator::OneOf(words), Value::List(list)) => {
            list.iter().try_for_each(|text| one_of(words, text))
        }
        (Validator::OneOfIgnoreCase(words), Value::Text(text)) => {
            if words.iter().any(|word| word.eq_ignore_ascii_case(text)) {
                return Ok(());
            }
            whole(format!("String must be one of (case insensitive): {}", words.join(", ")))
        }
        (Validator::NonEmpty, Value::Text(text)) if text.is_empty() => {
            whole("String must be non-empty".to_owned())
        }
        (Validator::NonEmptyList, Value::List(list)) if list.is_empty() => Err(Violation::List(
            "must not be empty. Valid values include: any non-empty value".to_owned(),
        )),
        (Validator::ThrottledReplicas, Value::List(list)) => throttled_replicas(list),
        (Validator::OffsetReset, Value::Text(text)) => offset_reset(text),
        (Validator::LogLevels, Value::Text(text)) => log_levels(text),
        _ => Ok(()),
    }
}

fn bounds(n: i64, min: i64, max: i64) -> Result<(), Violation> {
    if n < min {
        Err(Violation::Whole(format!("Value must be at least {min}")))
    } else if n > max {
        Err(Violation::Whole(format!("Value must be no more than {max}")))
    } else {
        Ok(())
    }
}

fn one_of(words: &[&str], text: &str) -> Result<(), Violation> {
    if words.contains(&text) {
        return Ok(());
    }
    let reason = format!("String must be one of: {}", words.join(", "));
    Err(Violation::Part(text.to_owned(), reason))
}

fn throttled_replicas(list: &[String]) -> Result<(), Violation> {
    let pair = |text: &String| {
        let is_number = |s: &str| !s.is_empty() && s.bytes().all(|b| b.is_ascii_digit());
        text.split_once(':').is_some_and(|(p, b)| is_number(p) && is_number(b))
    };
    if matches!(list, [all] if all == "*") || list.iter().all(pair) {
        return Ok(());
    }
    let reason = "{name} must be the literal '*' or a list of replicas in the following format: \
                  [partitionId]:[brokerId],[partitionId]:[brokerId],...";
    Err(Violation::Part(format!("[{}]", list.join(", ")), reason.to_owned()))
}

/// Accepts `latest`, `earliest`, or `by_duration:` with a non-negative duration such as PT1H.
fn offset_reset(text: &str) -> Result<(), Violation> {
    let duration = match text {
        "latest" | "earliest" => return Ok(()),
        other => other.strip_prefix("by_duration:"),
    };
    if duration.and_then(duration_ms).is_some() {
        return Ok(());
    }
    let reason = "The value must be either 'earliest', 'latest' or of the format \
                  'by_duration:<PnDTnHnMn.nS>'.";
    Err(Violation::Whole(format!("Invalid value `{text}` for configuration {{name}}. {reason}")))
}

/// Parses an ISO-8601 duration such as `PT1H` into milliseconds.
pub(super) fn duration_ms(text: &str) -> Option<i64> {
    let rest = text.strip_prefix('P')?;
    let (days, time) = match rest.split_once('T') {
        Some((_, "")) => return None,
        Some((days, time)) => (days, time),
        None => (rest, ""),
    };
    if days.is_empty() && time.is_empty() {
        return None;
    }
    let days_ms = duration_fields(days, &[('D', 86_400_000.0)])?;
    let time_ms = duration_fields(time, &[('H', 3_600_000.0), ('M', 60_000.0), ('S', 1_000.0)])?;
    Some((days_ms + time_ms) as i64)
}

/// Sums numbers with unit suffixes, which must be in the order of `units`. Only seconds may have a fraction.
fn duration_fields(mut text: &str, units: &[(char, f64)]) -> Option<f64> {
    let mut sum = 0.0;
    let mut next_unit = 0;
    while !text.is_empty() {
        let digits = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, tail) = text.split_at(digits);
        let unit = tail.chars().next()?;
        let at = units.iter().position(|(known, _)| *known == unit)?;
        if at < next_unit || unit != 'S' && number.contains('.') {
            return None;
        }
        sum += number.parse::<f64>().ok()? * units.get(at)?.1;
        next_unit = at + 1;
        text = tail.get(1..).unwrap_or("");
    }
    Some(sum)
}

const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// The crates that log. A directive for any other name would silently disable all logging.
const LOGGING_CRATES: [&str; 5] = ["barnabas", "broker", "controller", "protocol_codec", "storage"];

fn log_levels(text: &str) -> Result<(), Violation> {
    let is_level = |level: &str| LEVELS.iter().any(|known| known.eq_ignore_ascii_case(level));
    let is_module = |module: &str| {
        let root = module.split("::").next().unwrap_or_default();
        let is_path = module.chars().all(|c| c.is_ascii_lowercase() || "_:".contains(c));
        ((LOGGING_CRATES.contains(&root) || root.starts_with("broker_")) && is_path)
            || module == audit::TARGET
    };
    let is_directive = |directive: &str| match directive.split_once('=') {
        Some((module, level)) => is_module(module) && is_level(level),
        None => is_level(directive),
    };
    if text.split(',').all(is_directive) {
        return Ok(());
    }
    Err(Violation::Whole("Not a log level or a list of per-module levels".to_owned()))
}

/// Describes the values that `key` accepts, as a noun phrase that follows "expected".
pub fn allowed(key: &ConfigKey) -> String {
    let plain = match key.kind {
        ConfigType::Boolean => "true or false",
        ConfigType::Short => "an integer from -32768 to 32767",
        ConfigType::Int => "an integer from -2147483648 to 2147483647",
        ConfigType::Long => "an integer",
        ConfigType::Double => "a number",
        ConfigType::String | ConfigType::Password => "any string",
        ConfigType::List => "a comma-separated list",
        ConfigType::Class => "a class name",
    };
    let list_of = if key.kind == ConfigType::List { "a comma-separated list of " } else { "" };
    match key.validator {
        Validator::AtLeast(min) => match key.kind {
            ConfigType::Int => format!("an integer from {min} to {}", i32::MAX),
            ConfigType::Short => format!("an integer from {min} to {}", i16::MAX),
            _ => format!("an integer of at least {min}"),
        },
        Validator::Between(min, max) => format!("an integer from {min} to {max}"),
        Validator::BetweenDoubles(min, max) => format!("a number from {min} to {max}"),
        Validator::OneOf(words) => format!("{list_of}{}", words.join(" | ")),
        Validator::OneOfIgnoreCase(words) => words.join(" | ").to_lowercase(),
        Validator::GzipLevel => "an integer from 1 to 9, or -1".to_owned(),
        Validator::NonEmpty => "a non-empty string".to_owned(),
        Validator::ThrottledReplicas => "* or pairs such as 0:1,1:2 (partition:broker)".to_owned(),
        Validator::OffsetReset => "latest | earliest | by_duration:PT1H".to_owned(),
        Validator::LogLevels => {
            format!("{}, or per-module levels such as info,broker::group=debug", LEVELS.join(" | "))
        }
        Validator::NonEmptyList => "a non-empty comma-separated list".to_owned(),
        Validator::Any => plain.to_owned(),
    }
}

/// Redacts secrets, like `Display`.
impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Value {
    /// Formats the value as DescribeConfigs does. A secret is written as [`HIDDEN`].
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boolean(value) => write!(f, "{value}"),
            Self::Number(value) => write!(f, "{value}"),
            Self::Double(value) => f.write_str(&java_number(*value)),
            Self::Text(value) => f.write_str(value),
            Self::Secret(_) => f.write_str(HIDDEN),
            Self::List(value) => f.write_str(&value.join(",")),
        }
    }
}

/// Formats a double as Java does: `0.5`, `100.0`, `1.7976931348623157E308`.
fn java_number(value: f64) -> String {
    let size = value.abs();
    if value == 0.0 || (1e-3..1e7).contains(&size) {
        return format!("{value:?}");
    }
    let scientific = format!("{value:E}");
    match scientific.split_once('E') {
        Some((mantissa, exponent)) if !mantissa.contains('.') => format!("{mantissa}.0E{exponent}"),
        _ => scientific,
    }
}

#[cfg(test)]
mod tests;
