//! The config of the group coordinator.

use std::sync::Arc;
use std::time::Duration;

use broker_config::BrokerConfig;
use broker_config::groups::{ConsumerGroupConfig, MembershipConfig, StreamsConfig};
use protocol_codec::records::Compression;

use super::metrics::GroupMetrics;
use crate::runtime::budget::StateBudget;

/// The config of the group coordinator. `Default` gives Kafka's defaults.
#[derive(Debug, Clone)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`
    pub session_timeout_ms_min: i32,
    /// `group.max.session.timeout.ms`
    pub session_timeout_ms_max: i32,
    /// `group.initial.rebalance.delay.ms`
    pub initial_rebalance_delay_ms: i32,
    /// `group.max.size`
    pub max_size: usize,
    /// `offset.metadata.max.bytes`; UTF-16 units, as Kafka counts them.
    pub offset_metadata_bytes_max: usize,
    /// `offsets.commit.timeout.ms`
    pub offsets_commit_timeout: Duration,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    /// Whether an offset outlives its retention while it has unread records, because no retention is configured.
    pub keeps_unread_offsets: bool,
    /// `offsets.retention.check.interval.ms`
    pub retention_check_interval_ms: i64,
    /// `barnabas.offsets.commit.new.partitions`
    pub commits_new_partitions: bool,
    /// `offsets.topic.num.partitions`; used only to create the topic.
    pub offsets_topic_partitions: i32,
    /// The `max.message.bytes` of the internal topic.
    pub record_bytes_max: usize,
    /// `offsets.topic.compression.codec`
    pub compression: Compression,
    pub consumer: ConsumerGroupConfig,
    pub streams: StreamsConfig,
    pub share: MembershipConfig,
    /// The counters shared by all state machines of this coordinator.
    pub metrics: Arc<GroupMetrics>,
    /// The memory limit that all coordinators share. The constructors set no limit.
    pub budget: Arc<StateBudget>,
}

impl GroupConfig {
    /// Builds the config from the broker config.
    pub fn new(broker: &BrokerConfig) -> Self {
        let groups = &broker.groups;
        let offsets = &broker.offsets;
        let as_i32 = |ms: i64| i32::try_from(ms).unwrap_or(i32::MAX);
        Self {
            session_timeout_ms_min: as_i32(groups.group_min_session_timeout_ms),
            session_timeout_ms_max: as_i32(groups.group_max_session_timeout_ms),
            initial_rebalance_delay_ms: as_i32(groups.group_initial_rebalance_delay_ms),
            max_size: groups.group_max_size,
            offset_metadata_bytes_max: offsets.offset_metadata_max_bytes,
            offsets_commit_timeout: Duration::from_millis(offsets.offsets_commit_timeout_ms),
            offsets_retention_ms: offsets.offsets_retention_ms,
            keeps_unread_offsets: !broker.is_explicit("offsets.retention.minutes"),
            retention_check_interval_ms: offsets.offsets_retention_check_interval_ms,
            commits_new_partitions: offsets.commits_new_partitions,
            offsets_topic_partitions: offsets.offsets_topic_num_partitions,
            record_bytes_max: usize::try_from(broker.log.max_message_bytes).unwrap_or(0),
            compression: broker.coordinators.offsets_log.compression,
            consumer: groups.consumer.clone(),
            streams: groups.streams.clone(),
            share: broker.share.members.clone(),
            metrics: Arc::default(),
            budget: Arc::default(),
        }
    }
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            session_timeout_ms_min: 6_000,
            session_timeout_ms_max: 1_800_000,
            initial_rebalance_delay_ms: 3_000,
            max_size: i32::MAX as usize,
            offset_metadata_bytes_max: 4_096,
            offsets_commit_timeout: Duration::from_secs(5),
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1000,
            keeps_unread_offsets: false,
            retention_check_interval_ms: 600_000,
            commits_new_partitions: false,
            offsets_topic_partitions: 50,
            record_bytes_max: 1_048_588,
            compression: Compression::None,
            consumer: ConsumerGroupConfig::default(),
            streams: StreamsConfig::default(),
            share: MembershipConfig { max_size: 200, ..MembershipConfig::default() },
            metrics: Arc::default(),
            budget: Arc::default(),
        }
    }
}
