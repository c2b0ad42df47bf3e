//! Tests of the configs of schedule topics.

use controller::config_rules::{ConfigMap, ConfigRules};
use controller::image::configs::ConfigResource;
use protocol_codec::ErrorCode;

use super::*;
use crate::{BrokerConfig, LiveConfig, Sources, describe};

const SCHEDULE: [(&str, &str); 4] = [
    (SCHEDULE_TARGET, "orders"),
    (SCHEDULE_DELAY_MS, "5000"),
    REQUIRED_CONFIGS[0],
    REQUIRED_CONFIGS[1],
];

fn config(overrides: &[&str]) -> BrokerConfig {
    let overrides = overrides.iter().map(|it| (*it).to_owned()).collect();
    BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap().config
}

fn map(configs: &[(&str, &str)]) -> ConfigMap {
    configs.iter().map(|&(k, v)| (k.into(), v.into())).collect()
}

/// Sets or removes one config of a topic. Returns the error message, which is empty if the change is valid.
fn alter(existing: &[(&str, &str)], name: &str, value: Option<&str>) -> String {
    let existing = map(existing);
    let mut proposed = existing.clone();
    proposed.remove(name);
    proposed.extend(value.map(|value| (name.into(), value.into())));
    let topic = ConfigResource::topic("later");
    let Err(error) = LiveConfig::new(config(&[])).validate(&topic, &proposed, &existing) else {
        return String::new();
    };
    assert_eq!(error.code, ErrorCode::InvalidConfig);
    error.message.unwrap()
}

#[test]
fn schedule_configs_override_broker_defaults() {
    let config = config(&["log.cleanup.policy=delete", "log.message.timestamp.type=CreateTime"]);
    let log = config.log_config([(SCHEDULE_TARGET, "orders"), ("remote.storage.enable", "true")]);
    let expected =
        ScheduleConfig { target: "orders".into(), delay_ms: None, max_delay_ms: 366 * 86_400_000 };
    assert_eq!(ScheduleConfig::of(&map(&[(SCHEDULE_TARGET, "orders")])), Some(expected));
    assert_eq!(log.compaction, Compaction::NeedsFilter);
    assert_eq!(log.cleanup_policy, CleanupPolicy { delete: false, compact: true });
    assert_eq!(log.message_timestamp_type, TimestampType::LogAppendTime);
    assert!(!log.remote_storage_enable);

    let configs = map(&[SCHEDULE[0], SCHEDULE[1], (SCHEDULE_MAX_DELAY_MS, "9000")]);
    let expected =
        ScheduleConfig { target: "orders".into(), delay_ms: Some(5000), max_delay_ms: 9000 };
    assert_eq!(ScheduleConfig::of(&configs), Some(expected));
    assert_eq!(ScheduleConfig::of(&map(&[(SCHEDULE_DELAY_MS, "5000")])), None);
    assert_eq!(config.log_config([(SCHEDULE_DELAY_MS, "5000")]), config.log);
}

#[test]
fn delivery_limits_are_dynamic() {
    let live = LiveConfig::new(config(&[]));
    let index_bytes = defaults::SCHEDULE_INDEX.bytes() as u64;
    assert_eq!(
        live.load().schedule,
        ScheduleLimits { index_bytes, max_records_per_second: 500_000 }
    );
    let rate = ("barnabas.schedule.max.records.per.second", "7");
    live.apply([("barnabas.schedule.index.bytes", "4096")], [rate]).unwrap();
    assert_eq!(
        live.load().schedule,
        ScheduleLimits { index_bytes: 4096, max_records_per_second: 7 }
    );
}

#[test]
fn rejects_changes_that_would_lose_or_move_pending_records() {
    for (name, value, expected) in [
        (SCHEDULE_TARGET, Some("other"), "barnabas.schedule.target is fixed"),
        (SCHEDULE_TARGET, None, "barnabas.schedule.target is fixed"),
        (SCHEDULE_DELAY_MS, Some("5001"), "barnabas.schedule.delay.ms is fixed"),
        (SCHEDULE_DELAY_MS, None, "barnabas.schedule.delay.ms is fixed"),
        (SCHEDULE_MAX_DELAY_MS, Some("4999"), "(5000) must not exceed"),
        ("cleanup.policy", Some("compact,delete"), "would set it to 'compact,delete'"),
        ("cleanup.policy", Some(""), "must have cleanup.policy=compact"),
        ("cleanup.policy", None, "would remove it"),
        ("message.timestamp.type", Some("CreateTime"), "message.timestamp.type=LogAppendTime"),
        ("message.timestamp.type", None, "would remove it"),
        ("remote.storage.enable", Some("TRUE"), "cannot be tiered"),
    ] {
        let message = alter(&SCHEDULE, name, value);
        assert!(message.contains(expected), "{name}={value:?}: {message}");
    }
    let without_delay = [SCHEDULE[0], SCHEDULE[2], SCHEDULE[3]];
    assert!(alter(&without_delay, SCHEDULE_DELAY_MS, Some("1")).contains("is fixed"));
    for name in [SCHEDULE_DELAY_MS, SCHEDULE_MAX_DELAY_MS] {
        assert!(alter(&[], name, Some("1")).contains("applies only to a schedule topic"), "{name}");
    }
}

#[test]
fn accepts_other_changes_and_equivalent_values() {
    for (name, value) in [
        (SCHEDULE_MAX_DELAY_MS, "5000"),
        (SCHEDULE_DELAY_MS, " 05000"),
        ("cleanup.policy", " compact"),
        ("segment.ms", "1000"),
    ] {
        assert_eq!(alter(&SCHEDULE, name, Some(value)), "", "{name}");
    }
}

#[test]
fn only_schedule_topics_describe_the_schedule_keys() {
    let described = |configs: &[(&str, &str)]| -> Vec<(String, bool)> {
        let entries = describe::topic(&config(&[]), &configs.iter().copied().collect());
        let own = entries.into_iter().filter(|entry| entry.name.starts_with("barnabas."));
        own.map(|entry| (entry.name, entry.is_read_only)).collect()
    };
    assert!(described(&[]).is_empty());
    let expected =
        [(SCHEDULE_DELAY_MS, true), (SCHEDULE_MAX_DELAY_MS, false), (SCHEDULE_TARGET, true)];
    assert_eq!(described(&SCHEDULE), expected.map(|(name, flag)| (name.to_owned(), flag)));
}
