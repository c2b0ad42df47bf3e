//! The configs of scheduled delivery (`barnabas.schedule.*`). The controller checks the rules that involve other topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use controller::state::schedule::{REQUIRED_CONFIGS, SCHEDULE_DELAY_MS, SCHEDULE_TARGET};
use node_common::memory::defaults;
use protocol_codec::records::RecordView;
use storage_types::{CleanupPolicy, Compaction, LogConfig, TimestampType};

use crate::reader::Reader;
use crate::table::{self, Scope};
use crate::value::{self, Value};

const SCHEDULE_MAX_DELAY_MS: &str = "barnabas.schedule.max.delay.ms";

/// The topic configs that only a schedule topic has.
pub const TOPIC_KEYS: [&str; 3] = [SCHEDULE_TARGET, SCHEDULE_DELAY_MS, SCHEDULE_MAX_DELAY_MS];

/// The topic configs that are fixed at creation. The delivery state is a cursor over delivery times, so the time of a
/// stored record must never change.
pub const IMMUTABLE_TOPIC_KEYS: [&str; 2] = [SCHEDULE_TARGET, SCHEDULE_DELAY_MS];

/// The header with the key of the delivered record, if it differs from the key that identifies the schedule.
pub const SCHEDULE_KEY: &str = "barnabas-schedule-key";

/// Returns the key that `record` of a schedule topic has in the target topic. The checks of both topics need it.
pub fn delivered_key<'a>(record: &RecordView<'a>) -> Option<&'a [u8]> {
    let header = record.headers.filter(|header| header.key == SCHEDULE_KEY.as_bytes()).last();
    header.map_or(record.key, |header| header.value)
}

/// The topic configs by name.
type TopicConfigs<'a> = BTreeMap<&'a str, &'a str>;

/// The configs of a schedule topic, whose records are delivered to another topic at a later time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleConfig {
    /// `barnabas.schedule.target`: the name of the target topic.
    pub target: Arc<str>,
    /// `barnabas.schedule.delay.ms`: the delay of a record without a header. With `None`, a header is required.
    pub delay_ms: Option<i64>,
    /// `barnabas.schedule.max.delay.ms`: the longest delay that Produce accepts.
    pub max_delay_ms: i64,
}

impl ScheduleConfig {
    /// Reads the configs that are set on a topic. Returns `None` if it is not a schedule topic.
    pub fn of<'a>(configs: impl IntoIterator<Item = (&'a Arc<str>, &'a Arc<str>)>) -> Option<Self> {
        let configs = configs.into_iter().map(|(name, value)| (&**name, &**value));
        schedule_config(&configs.filter(|(name, _)| TOPIC_KEYS.contains(name)).collect())
    }
}

/// The limits of scheduled delivery on one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduleLimits {
    /// `barnabas.schedule.index.bytes`: the memory for the soonest pending records of all partitions.
    pub index_bytes: u64,
    /// `barnabas.schedule.max.records.per.second`, for all partitions together.
    pub max_records_per_second: u64,
}

impl ScheduleLimits {
    pub(crate) fn read(reader: &Reader<'_>) -> Self {
        let unsigned = |name| u64::try_from(reader.number(name)).unwrap_or(1);
        Self {
            index_bytes: reader
                .budget("barnabas.schedule.index.bytes", defaults::SCHEDULE_INDEX.bytes())
                as u64,
            max_records_per_second: unsigned("barnabas.schedule.max.records.per.second"),
        }
    }
}

/// Returns the value of a topic config or its default, or `None` if there is no valid one.
fn parsed(configs: &TopicConfigs<'_>, name: &str) -> Option<Value> {
    let key = table::find(Scope::Topic, name)?;
    let parse = |text: &str| value::parse(key, name, text).ok();
    configs.get(name).and_then(|text| parse(text)).or_else(|| parse(key.default?))
}

fn schedule_config(configs: &TopicConfigs<'_>) -> Option<ScheduleConfig> {
    let number = |name| match parsed(configs, name) {
        Some(Value::Number(number)) => Some(number),
        _ => None,
    };
    Some(ScheduleConfig {
        target: (*configs.get(SCHEDULE_TARGET)?).into(),
        delay_ms: number(SCHEDULE_DELAY_MS),
        max_delay_ms: number(SCHEDULE_MAX_DELAY_MS)?,
    })
}

/// Completes the log config of a schedule topic. Retention, producer timestamps and tiering would lose or misplace
/// pending records, so no broker default can enable them.
pub(crate) fn restrict(log: &mut LogConfig) {
    // Compaction by key alone would discard the pending records that have no key.
    log.compaction = Compaction::NeedsFilter;
    log.cleanup_policy = CleanupPolicy { delete: false, compact: true };
    log.message_timestamp_type = TimestampType::LogAppendTime;
    log.remote_storage_enable = false;
}

/// Validates the complete configs of a topic against each other.
///
/// # Errors
/// A value of [`TOPIC_KEYS`] is invalid or contradicts another config.
pub fn validate(configs: &TopicConfigs<'_>) -> Result<(), String> {
    for name in TOPIC_KEYS {
        if let Some((key, text)) = table::find(Scope::Topic, name).zip(configs.get(name)) {
            value::parse(key, name, text).map_err(|invalid| invalid.message)?;
        }
    }
    let Some(schedule) = schedule_config(configs) else {
        return match TOPIC_KEYS.into_iter().find(|name| configs.contains_key(name)) {
            Some(name) => Err(format!(
                "{name} applies only to a schedule topic, which is a topic that was created with {SCHEDULE_TARGET}."
            )),
            None => Ok(()),
        };
    };
    for (name, required) in REQUIRED_CONFIGS {
        let given = configs.get(name).and(parsed(configs, name)).map(|value| value.to_string());
        if given.as_deref() != Some(required) {
            let actual = given.map_or("remove it".to_owned(), |it| format!("set it to '{it}'"));
            return Err(format!(
                "A schedule topic must have {name}={required}, but the request would {actual}."
            ));
        }
    }
    if parsed(configs, "remote.storage.enable") == Some(Value::Boolean(true)) {
        return Err("A schedule topic cannot be tiered. Remove remote.storage.enable.".to_owned());
    }
    match schedule.delay_ms {
        Some(delay_ms) if delay_ms > schedule.max_delay_ms => Err(format!(
            "{SCHEDULE_DELAY_MS} ({delay_ms}) must not exceed {SCHEDULE_MAX_DELAY_MS} ({}).",
            schedule.max_delay_ms
        )),
        Some(_) | None => Ok(()),
    }
}

/// Rejects `proposed` configs that add, change or remove an immutable config of the `current` schedule topic.
pub(crate) fn check_immutable(
    current: &ScheduleConfig,
    proposed: &TopicConfigs<'_>,
) -> Result<(), String> {
    let (name, is_set) = match schedule_config(proposed) {
        Some(new) if new.target == current.target && new.delay_ms == current.delay_ms => {
            return Ok(());
        }
        Some(new) if new.target == current.target => {
            (SCHEDULE_DELAY_MS, current.delay_ms.is_some())
        }
        Some(_) | None => (SCHEDULE_TARGET, true),
    };
    let fix = if is_set {
        "Create a new topic for another value."
    } else {
        "Create a new topic with this config."
    };
    Err(format!(
        "{name} is fixed when a topic is created, and cannot be set, changed or removed. {fix}"
    ))
}

#[cfg(test)]
mod tests;
