//! Tests that the config table matches Kafka 4.4 and that every row is consistent.

mod dynamic_effects;
mod effects;

use std::collections::HashSet;

use super::*;
use crate::value;

#[test]
fn every_default_is_valid() {
    for scope in SCOPES {
        for key in keys(scope) {
            if let Some(default) = key.default {
                let parsed = value::parse(key, key.name, default);
                assert!(parsed.is_ok(), "{}: {parsed:?}", key.name);
                let shown = parsed.unwrap().to_string();
                assert_eq!(
                    shown, default,
                    "the default of {} must be in normalized form",
                    key.name
                );
            }
        }
    }
}

#[test]
fn names_are_unique_and_sorted_within_their_file() {
    for scope in SCOPES {
        let mut seen = HashSet::new();
        for group in scope.groups() {
            let names: Vec<&str> = group.iter().map(|key| key.name).collect();
            assert!(names.is_sorted(), "{names:?}");
            assert!(names.iter().all(|name| seen.insert(*name)));
        }
    }
}

/// Formats a row as Kafka's config reference does.
fn row_text(scope: Scope, key: &ConfigKey) -> String {
    let words = |list: &[&str]| format!("[{}]", list.join(", "));
    let valid = match key.validator {
        Validator::Any | Validator::NonEmptyList => String::new(),
        Validator::AtLeast(min) => format!("[{min},...]"),
        Validator::Between(min, max) => format!("[{min},...,{max}]"),
        Validator::BetweenDoubles(min, max) => format!("[{min},...,{max}]"),
        Validator::OneOf(list) => words(list),
        Validator::OneOfIgnoreCase(list) => format!("(case insensitive) {}", words(list)),
        Validator::GzipLevel => "[1,...,9] or -1".to_owned(),
        Validator::NonEmpty => "non-empty string".to_owned(),
        Validator::ThrottledReplicas => {
            "[partitionId]:[brokerId],[partitionId]:[brokerId],...".to_owned()
        }
        Validator::LogLevels => "levels".to_owned(),
        Validator::OffsetReset => "[latest, earliest, by_duration:PnDTnHnMn.nS]".to_owned(),
    };
    let default = if key.required { "(required)" } else { key.default.unwrap_or("null") };
    let update = if scope == Scope::Broker { key.update.name() } else { "" };
    let synonyms = match scope {
        Scope::Topic => key.broker_defaults.join(","),
        _ => String::new(),
    };
    let internal = if key.internal { "internal" } else { "" };
    let scope = scope.noun();
    let kind = key.kind.name();
    format!("{scope}\t{}\t{kind}\t{default}\t{valid}\t{update}\t{synonyms}\t{internal}", key.name)
}

/// FNV-1a, which is stable across platforms and releases.
fn hash(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// The rows were compared with the config definitions of Kafka 4.4.0, and the hash detects later changes. After an
/// intentional change, compare the row with Kafka again and update the hash.
#[test]
fn table_matches_kafka() {
    let is_authorizer_key =
        |key: &ConfigKey| AUTHORIZER_KEYS.iter().any(|own| own.name == key.name);
    let is_kafka_key = |key: &&ConfigKey| {
        !key.name.starts_with(OWN_PREFIX)
            && !is_authorizer_key(key)
            && !key.name.starts_with("confluent.")
    };
    let kafka_keys = |scope| keys(scope).filter(is_kafka_key);
    let counts = SCOPES.map(|scope| kafka_keys(scope).count());
    assert_eq!(counts, [382, 38, 27, 3], "broker, topic, group, client metrics");
    let mut rows: Vec<String> = [Scope::Broker, Scope::Topic, Scope::Group]
        .into_iter()
        .flat_map(|scope| kafka_keys(scope).map(move |key| row_text(scope, key)))
        .collect();
    rows.sort();
    assert_eq!(hash(&rows.join("\n")), 6_639_399_496_601_693_956);
}

#[test]
fn every_key_has_description_and_valid_fallbacks() {
    for scope in SCOPES {
        for key in keys(scope) {
            assert!(key.doc.ends_with('.') && key.doc.len() > 10, "{}: {}", key.name, key.doc);
            for name in key.broker_defaults {
                assert!(find(Scope::Broker, name).is_some(), "{} falls back to {name}", key.name);
            }
        }
    }
}

#[test]
fn exactly_the_ignored_keys_have_a_reason() {
    for key in SCOPES.into_iter().flat_map(keys) {
        let is_ignored = key.support.ignored_label().is_some();
        assert_eq!(key.reason.ends_with('.'), is_ignored, "{}", key.name);
    }
}

#[test]
fn synonyms_are_in_precedence_order() {
    let retention = ["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
    for name in retention {
        assert_eq!(broker_synonyms(name), retention);
    }
    let flush = ["log.flush.interval.ms", "log.flush.scheduler.interval.ms"];
    assert_eq!(broker_synonyms(flush[0]), flush);
    assert_eq!(broker_synonyms(flush[1]), [flush[1]]);
    assert_eq!(broker_synonyms("node.id"), ["node.id"]);
}

#[test]
fn listener_prefixes() {
    let strip = strip_listener_prefix;
    assert_eq!(strip("listener.name.a-b.ssl.client.auth"), Some("ssl.client.auth"));
    assert_eq!(strip("listener.name.a.plain.sasl.jaas.config"), Some("sasl.jaas.config"));
    assert_eq!(strip("ssl.client.auth"), None);
    assert_eq!(strip("listener.name.a"), None);
}
