//! The configs of the balancer (`barnabas.balance*`). The values on the active controller apply.

use crate::reader::Reader;

/// The distance in percentage points between the disk threshold and the usage to which a full disk is reduced.
const DISK_HYSTERESIS_PERCENT: u8 = 10;

/// The distance in percentage points between the disk threshold and the usage that no move may exceed.
const DISK_MARGIN_PERCENT: u8 = 5;

/// The configs of the balancer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalancerConfig {
    /// Whether the balancer moves replicas on its own. Drains and submitted plans run regardless.
    pub heals: bool,
    /// How long a broker must be offline before its replicas are replaced.
    pub lost_broker_ms: i64,
    /// How long all brokers must be online before a new broker gets its share of the replicas.
    pub fill_delay_ms: i64,
    /// The disk usage above which replicas move off a log directory.
    pub disk_percent: u8,
    /// The maximum number of concurrent copies from one broker, and to one broker.
    pub moves_per_broker: usize,
    /// Topic names, or prefixes that end with `*`.
    pub excluded_topics: Vec<String>,
}

impl BalancerConfig {
    pub(crate) fn read(reader: &Reader<'_>) -> Self {
        let moves = reader.number("barnabas.balance.moves.per.broker");
        Self {
            heals: reader.text("barnabas.balance").as_deref() == Some("heal"),
            lost_broker_ms: reader.number("barnabas.balance.lost.broker.ms"),
            fill_delay_ms: reader.number("barnabas.balance.fill.delay.ms"),
            disk_percent: u8::try_from(reader.number("barnabas.balance.disk.percent"))
                .unwrap_or(100),
            moves_per_broker: usize::try_from(moves).unwrap_or(1),
            excluded_topics: reader.list("barnabas.balance.excluded.topics").unwrap_or_default(),
        }
    }

    /// Returns the usage to which a full log directory is reduced, and up to which other directories take its replicas.
    pub fn disk_target_percent(&self) -> u8 {
        self.disk_percent.saturating_sub(DISK_HYSTERESIS_PERCENT)
    }

    /// Returns the usage that no move may cause a log directory to exceed.
    pub fn disk_limit_percent(&self) -> u8 {
        self.disk_percent.saturating_add(DISK_MARGIN_PERCENT).min(100)
    }

    /// Returns whether the balancer never moves this topic on its own.
    pub fn is_excluded(&self, topic: &str) -> bool {
        self.excluded_topics.iter().any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => topic.starts_with(prefix),
            None => topic == pattern,
        })
    }
}
