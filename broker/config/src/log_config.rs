//! Converts topic configs to a typed `LogConfig`.
//!
//! The order of precedence is: topic config, per-broker dynamic config, cluster-wide dynamic default, static config,
//! default.

use controller::state::schedule::SCHEDULE_TARGET;
use storage_types::{CleanupPolicy, CompressionType, Durability, LogConfig, TimestampType};

use super::BrokerConfig;
use super::reader::in_ms;
use super::schedule;
use super::settings::Layers;
use super::table::{self, ConfigKey, Scope};
use super::value::{self, Value};

impl BrokerConfig {
    /// Returns the log config of a topic with the given `overrides`. Invalid overrides are ignored: they were validated
    /// when they were set, possibly by another release.
    pub fn log_config<'a>(
        &self,
        overrides: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> LogConfig {
        let mut config = self.log.clone();
        let mut internal_segment_bytes = None;
        let mut is_schedule = false;
        for (name, text) in overrides {
            let Some(key) = table::find(Scope::Topic, name) else { continue };
            match value::parse(key, name, text) {
                Ok(value) if name == "internal.segment.bytes" => {
                    internal_segment_bytes = Some(value);
                }
                _ if schedule::TOPIC_KEYS.contains(&name) => is_schedule |= name == SCHEDULE_TARGET,
                Ok(value) => set(&mut config, name, &value),
                Err(_) => {}
            }
        }
        // `internal.segment.bytes` overrides `segment.bytes` regardless of their order.
        if let Some(value) = internal_segment_bytes {
            set(&mut config, "segment.bytes", &value);
        }
        if is_schedule {
            schedule::restrict(&mut config);
        }
        config
    }
}

/// Returns the log config of a topic without overrides.
pub(super) fn defaults(layers: &Layers) -> LogConfig {
    let mut config = LogConfig::default();
    for key in table::keys(Scope::Topic) {
        if let Some(value) = default_value(layers, key) {
            set(&mut config, key.name, &value);
        }
    }
    if table::broker_synonyms("log.roll.jitter.ms").iter().all(|name| layers.get(name).is_none()) {
        config.segment_jitter_ms = None;
    }
    if layers.get("min.insync.replicas").is_none() {
        config.min_insync_replicas = None;
    }
    if let Ok(Some(Value::Number(ms))) = layers.value("barnabas.tier.max.lag.ms") {
        config.tier_max_lag_ms = ms;
    }
    config
}

/// Returns the default of a topic or group config: the first of its broker keys that is set, otherwise the first broker
/// key default, otherwise the key's own default.
pub(super) fn default_value(layers: &Layers, key: &ConfigKey) -> Option<Value> {
    let own = || value::parse(key, key.name, key.default?).ok();
    let names = key.broker_defaults.first().map_or(Vec::new(), |name| table::broker_synonyms(name));
    let given = names.iter().find(|name| layers.get(name).is_some());
    let has_default = |name: &&&str| matches!(layers.value(name), Ok(Some(_)));
    let name = given.or_else(|| names.iter().find(has_default));
    let Some(name) = name else { return own() };
    match layers.value(name).ok()?? {
        Value::Number(number) => Some(Value::Number(in_ms(name, number))),
        // The group config names one assignor. The broker config is a list whose first entry is the default.
        Value::List(list) if key.kind == table::ConfigType::String => {
            list.into_iter().next().map(Value::Text)
        }
        other => Some(other),
    }
}

fn set(config: &mut LogConfig, name: &str, value: &Value) {
    match value {
        Value::Number(number) => set_number(config, name, *number),
        Value::Boolean(flag) => match name {
            "barnabas.read.only" => config.barnabas_read_only = *flag,
            "unclean.leader.election.enable" => config.unclean_leader_election_enable = *flag,
            "remote.storage.enable" => config.remote_storage_enable = *flag,
            "remote.log.copy.disable" => config.remote_log_copy_disable = *flag,
            "remote.log.delete.on.disable" => config.remote_log_delete_on_disable = *flag,
            _ => {}
        },
        Value::Double(ratio) if name == "min.cleanable.dirty.ratio" => {
            config.min_cleanable_dirty_ratio = *ratio;
        }
        Value::Text(text) => match name {
            "barnabas.durability" => config.durability = durability(text),
            "barnabas.replication.transport" => config.uses_bucket_transport = text == "bucket",
            "message.timestamp.type" => config.message_timestamp_type = timestamp_type(text),
            "compression.type" => config.compression_type = compression_type(text),
            _ => {}
        },
        Value::List(list) if name == "cleanup.policy" => {
            let has = |word| list.iter().any(|policy| policy == word);
            config.cleanup_policy =
                CleanupPolicy { delete: has("delete"), compact: has("compact") };
        }
        Value::Double(_) | Value::List(_) | Value::Secret(_) => {}
    }
}

fn set_number(config: &mut LogConfig, name: &str, number: i64) {
    let int = i32::try_from(number).unwrap_or(i32::MAX);
    match name {
        "segment.bytes" => config.segment_bytes = int,
        "segment.ms" => config.segment_ms = number,
        "segment.jitter.ms" => config.segment_jitter_ms = Some(number),
        "segment.index.bytes" => config.segment_index_bytes = int,
        "index.interval.bytes" => config.index_interval_bytes = int,
        "retention.ms" => config.retention_ms = number,
        "retention.bytes" => config.retention_bytes = number,
        "local.retention.ms" => config.local_retention_ms = number,
        "local.retention.bytes" => config.local_retention_bytes = number,
        "remote.copy.lag.ms" => config.remote_copy_lag_ms = number,
        "remote.copy.lag.bytes" => config.remote_copy_lag_bytes = number,
        "file.delete.delay.ms" => config.file_delete_delay_ms = number,
        "max.message.bytes" => config.max_message_bytes = int,
        "flush.messages" => config.flush_messages = number,
        "flush.ms" => config.flush_ms = number,
        "min.compaction.lag.ms" => config.min_compaction_lag_ms = number,
        "max.compaction.lag.ms" => config.max_compaction_lag_ms = number,
        "delete.retention.ms" => config.delete_retention_ms = number,
        "message.timestamp.before.max.ms" => config.message_timestamp_before_max_ms = number,
        "message.timestamp.after.max.ms" => config.message_timestamp_after_max_ms = number,
        "max.decompressed.message.bytes" => config.max_decompressed_message_bytes = int,
        "compression.gzip.level" => config.compression_gzip_level = int,
        "compression.zstd.level" => config.compression_zstd_level = int,
        "min.insync.replicas" => config.min_insync_replicas = usize::try_from(number).ok(),
        _ => {}
    }
}

fn durability(text: &str) -> Durability {
    match text {
        "kafka" => Durability::Kafka,
        "fsync" => Durability::Fsync,
        _ => Durability::FsyncIfAlone,
    }
}

fn timestamp_type(text: &str) -> TimestampType {
    match text {
        "LogAppendTime" => TimestampType::LogAppendTime,
        _ => TimestampType::CreateTime,
    }
}

fn compression_type(text: &str) -> CompressionType {
    match text {
        "uncompressed" => CompressionType::Uncompressed,
        "gzip" => CompressionType::Gzip,
        "snappy" => CompressionType::Snappy,
        "lz4" => CompressionType::Lz4,
        "zstd" => CompressionType::Zstd,
        _ => CompressionType::Producer,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::UpdateMode;
    use crate::{LiveConfig, Sources};

    fn config(overrides: &[&str]) -> BrokerConfig {
        let overrides = overrides.iter().map(|o| (*o).to_owned()).collect();
        BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap().config
    }

    #[test]
    fn defaults_match_kafka_except_for_the_durability() {
        let expected = LogConfig { durability: Durability::Fsync, ..LogConfig::default() };
        assert_eq!(config(&[]).log_config([]), expected);
    }

    /// Returns the first field of `config` that differs from the default, and the number of other such fields.
    fn changed(config: &LogConfig) -> (String, usize) {
        let text = |config: &LogConfig| format!("{config:?}").replace("LogConfig { ", "");
        let config = text(config);
        let default = text(&self::config(&[]).log);
        let fields = config.split(", ").zip(default.split(", "));
        let mut changed = fields.filter(|(field, default)| field != default);
        let first = changed.next().and_then(|(field, _)| field.split_once(':'));
        (first.map_or("", |(name, _)| name).to_owned(), changed.count())
    }

    /// Each key changes only its own field, whether it is set on the topic, statically or dynamically. The storage
    /// tests cover the effects of the fields.
    #[test]
    fn each_implemented_log_key_changes_its_own_field() {
        for key in table::keys(Scope::Topic) {
            // Replication reads the throttled replica lists, so they are not part of the log config.
            // The keys of schedule topics and of schema validation have no fields, and have their own tests.
            let is_log_key = key.validator != table::Validator::ThrottledReplicas
                && !schedule::TOPIC_KEYS.contains(&key.name)
                && !crate::registry::VALIDATION_KEYS.contains(&key.name)
                && key.name != controller::image::configs::DELETION_PROTECTION
                && key.name != controller::image::leader_racks::LEADER_RACKS
                && !key.name.starts_with("errors.deadletterqueue.");
            if key.support != table::Support::Implemented || !is_log_key {
                continue;
            }
            let other = match key.name {
                "barnabas.durability" => "kafka",
                "barnabas.replication.transport" => "bucket",
                "cleanup.policy" => "",
                "compression.type" => "gzip",
                "message.timestamp.type" => "LogAppendTime",
                "compression.gzip.level" => "7",
                "compression.zstd.level" => "11",
                "min.cleanable.dirty.ratio" => "0.25",
                _ if key.kind == table::ConfigType::Boolean => "true",
                _ => "2000000",
            };
            let field = key.name.trim_start_matches("internal.").replace('.', "_");
            let field = field.replace("barnabas_replication", "uses_bucket");
            let expected = (field.replace("barnabas_durability", "durability"), 0);
            assert_eq!(changed(&config(&[]).log_config([(key.name, other)])), expected);
            for name in key.broker_defaults {
                let given = config(&[&format!("{name}={other}")]).log;
                assert_eq!(changed(&given), expected, "{name}");
                if table::find(Scope::Broker, name).unwrap().update == UpdateMode::ClusterWide {
                    let live = LiveConfig::new(config(&[]));
                    live.apply([(*name, other)], []).unwrap();
                    assert_eq!(live.load().log, given, "{name}");
                }
            }
        }
    }

    #[test]
    fn broker_synonyms_provide_topic_defaults_in_order() {
        let log = config(&["log.retention.hours=2", "log.roll.hours=3", "message.max.bytes=5"]).log;
        assert_eq!(
            (log.retention_ms, log.segment_ms, log.max_message_bytes),
            (7_200_000, 10_800_000, 5)
        );
        let log = config(&["log.retention.hours=2", "log.retention.minutes=1"]).log;
        assert_eq!(log.retention_ms, 60_000);
        let log = config(&["log.retention.hours=-1"]).log;
        assert_eq!(log.retention_ms, -1);
        let log = config(&["log.flush.scheduler.interval.ms=9"]).log;
        assert_eq!(log.flush_ms, 9);
        let log = config(&["log.flush.scheduler.interval.ms=9", "log.flush.interval.ms=8"]).log;
        assert_eq!(log.flush_ms, 8);
    }

    #[test]
    fn an_explicit_jitter_of_zero_differs_from_none() {
        assert_eq!(config(&[]).log_config([]).segment_jitter_ms, None);
        assert_eq!(config(&[]).log_config([("segment.jitter.ms", "0")]).segment_jitter_ms, Some(0));
        for setting in ["log.roll.jitter.ms=0", "log.roll.jitter.hours=0"] {
            assert_eq!(config(&[setting]).log_config([]).segment_jitter_ms, Some(0), "{setting}");
        }
    }

    #[test]
    fn topic_override_wins_unless_invalid() {
        let config = config(&["log.retention.ms=5"]);
        assert_eq!(config.log_config([("retention.ms", "6")]).retention_ms, 6);
        assert_eq!(config.log_config([("retention.ms", "x")]).retention_ms, 5);
        assert_eq!(config.log_config([("segment.bytes", "2000000")]).segment_bytes, 2_000_000);
        let mut both = [("internal.segment.bytes", "100"), ("segment.bytes", "2000000")];
        assert_eq!(config.log_config(both).segment_bytes, 100);
        both.reverse();
        assert_eq!(config.log_config(both).segment_bytes, 100);
        let none = config.log_config([("cleanup.policy", "")]).cleanup_policy;
        assert_eq!(none, CleanupPolicy { delete: false, compact: false });
    }
}
