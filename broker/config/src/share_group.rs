//! The record delivery configs of a share group, with the broker's defaults. Membership configs are in
//! `broker_coordinator::group::settings`.

use controller::MetadataImage;
use controller::image::configs::{ConfigResource, ConfigResourceType};
use controller::image::features::SHARE_VERSION;

use super::BrokerConfig;
use super::log_config::default_value;
use super::table::{self, Scope};
use super::value::{self, Value};

/// Where a group starts in a partition for which it has no state (`share.auto.offset.reset`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    Latest,
    Earliest,
    /// At the first record that is at most this many milliseconds old.
    ByDuration(i64),
}

/// When adaptive acquisition limits the members of a group (`barnabas.share.adaptive.acquisition.enable`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pacing {
    Never,
    /// Only after a member has let a lock expire.
    AfterExpiry,
    Always,
}

/// The effective delivery configs of one share group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupConfig {
    pub offset_reset: OffsetReset,
    /// `share.isolation.level`: whether only records of committed transactions are delivered.
    pub is_read_committed: bool,
    pub partition: SharePartitionConfig,
    /// `errors.deadletterqueue.topic.name`, if it is set.
    pub dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`
    pub copies_dead_letters: bool,
}

/// The first `share.version` level that supports DLQ topics (KIP-1191).
const DEAD_LETTERS: i16 = 2;

const LOCK_DURATION: &str = "share.record.lock.duration.ms";
const BROKER_LOCK_DURATIONS: [&str; 2] =
    ["group.share.record.lock.duration.ms", "group.share.max.record.lock.duration.ms"];

impl BrokerConfig {
    /// Returns the configs of a share group. Invalid values are ignored: they were validated when they were set,
    /// possibly by another release. Numbers are clamped to the broker's current bounds.
    pub fn share_group(&self, image: &MetadataImage, group: &str) -> ShareGroupConfig {
        let own = image.configs.get(&ConfigResource::new(ConfigResourceType::Group, group));
        let value = |name: &str| {
            let key = table::find(Scope::Group, name)?;
            let given = own.and_then(|own| own.get(name));
            match given.and_then(|text| value::parse(key, name, text).ok()) {
                Some(Value::Number(number)) => {
                    let (min, max) = self.group_range(name);
                    let number = number.min(max.unwrap_or(i64::MAX));
                    Some(Value::Number(number.max(min.unwrap_or(i64::MIN))))
                }
                given => given.or_else(|| default_value(self.layers(), key)),
            }
        };
        let number = |name| match value(name) {
            Some(Value::Number(number)) => number,
            _ => 0,
        };
        let flag = |name| matches!(value(name), Some(Value::Boolean(true)));
        let text = |name| match value(name) {
            Some(Value::Text(text)) => text,
            _ => String::new(),
        };
        let has_dead_letters = image.features.level(SHARE_VERSION) >= DEAD_LETTERS;
        let dead_letter_topic = Some(text("errors.deadletterqueue.topic.name"))
            .filter(|name| has_dead_letters && !name.is_empty());
        let is_lock_configured = own.is_some_and(|own| own.contains_key(LOCK_DURATION))
            || BROKER_LOCK_DURATIONS.iter().any(|name| self.layers().get(name).is_some());
        let is_key_ordered = flag("barnabas.share.key.order.enable");
        let pacing = match value("barnabas.share.adaptive.acquisition.enable") {
            Some(Value::Boolean(false)) => Pacing::Never,
            // In key order, even one expired lock lets a record be processed after its successor.
            None if !is_key_ordered => Pacing::AfterExpiry,
            _ => Pacing::Always,
        };
        ShareGroupConfig {
            offset_reset: offset_reset(&text("share.auto.offset.reset")),
            is_read_committed: text("share.isolation.level") == "read_committed",
            partition: SharePartitionConfig {
                deliveries_max: i16::try_from(number("share.delivery.count.limit"))
                    .unwrap_or(i16::MAX),
                lock_ms: number(LOCK_DURATION),
                may_extend_locks: !is_lock_configured,
                pacing,
                in_flight_max: number("share.partition.max.record.locks"),
                renews: flag("share.renew.acknowledge.enable"),
                backoff_ms: number("barnabas.share.retry.backoff.ms"),
                backoff_max_ms: number("barnabas.share.retry.backoff.max.ms"),
                has_dead_letters: dead_letter_topic.is_some(),
                is_key_ordered,
            },
            dead_letter_topic,
            copies_dead_letters: flag("errors.deadletterqueue.copy.record.enable"),
        }
    }
}

fn offset_reset(text: &str) -> OffsetReset {
    match text.strip_prefix("by_duration:").map(value::duration_ms) {
        Some(Some(ago_ms)) => OffsetReset::ByDuration(ago_ms),
        _ if text == "earliest" => OffsetReset::Earliest,
        _ => OffsetReset::Latest,
    }
}

/// The group configs that apply to a share partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SharePartitionConfig {
    /// `share.delivery.count.limit`
    pub deliveries_max: i16,
    /// `share.record.lock.duration.ms`
    pub lock_ms: i64,
    /// Whether adaptive acquisition may exceed `lock_ms`, because neither it nor its upper bound is configured.
    pub may_extend_locks: bool,
    pub pacing: Pacing,
    /// `share.partition.max.record.locks`: the limit on delivered but incomplete records.
    pub in_flight_max: i64,
    /// `share.renew.acknowledge.enable`
    pub renews: bool,
    /// `barnabas.share.retry.backoff.ms`: the delay before a released record is redelivered. It doubles each time.
    pub backoff_ms: i64,
    /// `barnabas.share.retry.backoff.max.ms`
    pub backoff_max_ms: i64,
    /// Whether archived records are written to the group's DLQ topic.
    pub has_dead_letters: bool,
    /// `barnabas.share.key.order.enable`: whether the records of each key are delivered in order and one at a time.
    pub is_key_ordered: bool,
}

impl SharePartitionConfig {
    /// Returns whether this is a record's last delivery, which gets a response of its own.
    pub fn isolates(&self, delivery: i16) -> bool {
        self.deliveries_max > 2 && delivery >= self.deliveries_max
    }
}

#[cfg(test)]
mod tests {
    use controller::{LogPosition, MetadataImage, MetadataRecord};

    use super::*;
    use crate::Sources;

    fn broker(overrides: &[&str]) -> BrokerConfig {
        let overrides = overrides.iter().map(ToString::to_string).collect();
        BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap().config
    }

    /// Returns a metadata image with DLQ support and the given group configs.
    fn image(group: &str, own: &[(&str, &str)]) -> MetadataImage {
        let resource = ConfigResource::new(ConfigResourceType::Group, group);
        let set = |(name, value): &(&str, &str)| MetadataRecord::Config {
            resource: resource.clone(),
            name: (*name).into(),
            value: Some((*value).into()),
        };
        let level = MetadataRecord::FeatureLevel { name: SHARE_VERSION.into(), level: 2 };
        let records: Vec<_> = std::iter::once(level).chain(own.iter().map(set)).collect();
        controller::apply(&MetadataImage::default(), LogPosition::default(), &records).unwrap()
    }

    #[test]
    fn group_configs_override_broker_defaults() {
        let config = broker(&[
            "group.share.delivery.count.limit=7",
            "group.share.partition.max.record.locks=300",
            "group.share.record.lock.duration.ms=17000",
        ]);
        let plain = config.share_group(&MetadataImage::default(), "g");
        let SharePartitionConfig {
            deliveries_max, in_flight_max: open_max, lock_ms, renews, ..
        } = plain.partition;
        assert_eq!((deliveries_max, open_max, lock_ms, renews), (7, 300, 17_000, true));
        assert_eq!((plain.offset_reset, plain.is_read_committed), (OffsetReset::Latest, false));

        let mut image = image(
            "g",
            &[
                ("share.delivery.count.limit", "3"),
                ("share.auto.offset.reset", "by_duration:PT1H"),
                ("share.isolation.level", "read_committed"),
                ("barnabas.share.retry.backoff.ms", "250"),
                ("errors.deadletterqueue.topic.name", "dlq.g"),
            ],
        );
        let own = config.share_group(&image, "g");
        assert_eq!((own.partition.deliveries_max, own.partition.backoff_ms), (3, 250));
        assert_eq!(
            (own.offset_reset, own.is_read_committed),
            (OffsetReset::ByDuration(3_600_000), true)
        );
        assert!(own.partition.has_dead_letters);
        assert_eq!(config.share_group(&image, "h"), plain);

        // At this feature level, some brokers may not support DLQs.
        let level = MetadataRecord::FeatureLevel { name: SHARE_VERSION.into(), level: 1 };
        image = controller::apply(&image, LogPosition::default(), &[level]).unwrap();
        assert!(!config.share_group(&image, "g").partition.has_dead_letters);
    }

    #[test]
    fn a_configured_lock_duration_is_never_extended() {
        let extends = |broker_configs: &[&str], own: &[(&str, &str)]| {
            broker(broker_configs).share_group(&image("g", own), "g").partition.may_extend_locks
        };
        assert!(extends(&[], &[]));
        assert!(!extends(&[], &[(LOCK_DURATION, "30000")]));
        assert!(!extends(&["group.share.record.lock.duration.ms=30000"], &[]));
        assert!(!extends(&["group.share.max.record.lock.duration.ms=60000"], &[]));
    }

    #[test]
    fn only_key_order_is_paced_from_the_start_by_default() {
        let pacing = |broker_configs: &[&str], own: &[(&str, &str)]| {
            broker(broker_configs).share_group(&image("g", own), "g").partition.pacing
        };
        let ordered = ("barnabas.share.key.order.enable", "true");
        let adaptive = ("barnabas.share.adaptive.acquisition.enable", "true");
        let off = "barnabas.group.share.adaptive.acquisition.enable=false";
        assert_eq!(pacing(&[], &[]), Pacing::AfterExpiry);
        assert_eq!(pacing(&[], &[ordered]), Pacing::Always);
        assert_eq!(pacing(&[off], &[ordered]), Pacing::Never);
        assert_eq!(pacing(&[off], &[adaptive]), Pacing::Always);
    }

    #[test]
    fn clamps_group_configs_to_broker_bounds() {
        let image = |deliveries, locks, lock_ms| {
            image(
                "g",
                &[
                    ("share.delivery.count.limit", deliveries),
                    ("share.partition.max.record.locks", locks),
                    ("share.record.lock.duration.ms", lock_ms),
                ],
            )
        };
        let limits = |config: &BrokerConfig, image: &MetadataImage| {
            let SharePartitionConfig { deliveries_max, in_flight_max: open_max, lock_ms, .. } =
                config.share_group(image, "g").partition;
            (deliveries_max, open_max, lock_ms)
        };
        let low = broker(&[
            "group.share.max.delivery.count.limit=6",
            "group.share.max.partition.max.record.locks=2100",
            "group.share.max.record.lock.duration.ms=40000",
        ]);
        assert_eq!(limits(&low, &image("9", "4000", "60000")), (6, 2_100, 40_000));
        let high = broker(&[
            "group.share.min.delivery.count.limit=4",
            "group.share.min.partition.max.record.locks=500",
            "group.share.min.record.lock.duration.ms=20000",
        ]);
        assert_eq!(limits(&high, &image("2", "100", "15000")), (4, 500, 20_000));
    }
}
