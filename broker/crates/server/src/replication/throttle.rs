//! Replication quotas (KIP-73): rate limits for out-of-sync replicas, on the leader and on the follower.
//!
//! Transferred bytes fill a leaky bucket that drains at the configured rate, and throttled replicas wait until it is
//! empty. In-sync replicas are never throttled, because producers wait for them. During a reassignment, tools set the
//! rate on brokers and list the replicas on topics.

use std::time::Duration;

use broker_config::ReplicationConfig;
use controller::MetadataImage;
use controller::image::configs::ConfigResource;
use parking_lot::Mutex;
use protocol_codec::BrokerId;

use super::Partition;
use crate::node::NodeContext;

/// The longest single delay. The rate is then checked again, because it may have changed.
const DELAY_MAX: Duration = Duration::from_secs(1);

/// The leader and follower replication quotas of one broker.
#[derive(Debug)]
pub struct Throttles {
    /// Limits the bytes sent to followers.
    pub leader: ReplicationQuota,
    /// Limits the bytes fetched from leaders.
    pub follower: ReplicationQuota,
}

/// One replication quota.
#[derive(Debug)]
pub struct ReplicationQuota {
    /// The topic config that lists the throttled replicas.
    replicas: &'static str,
    /// Returns the rate in bytes per second.
    rate: fn(&ReplicationConfig) -> Option<u64>,
    bucket: Mutex<LeakyBucket>,
}

#[derive(Debug, Default)]
struct LeakyBucket {
    bytes: f64,
    at_ms: i64,
}

impl Default for Throttles {
    fn default() -> Self {
        let throttle =
            |replicas, rate| ReplicationQuota { replicas, rate, bucket: Mutex::default() };
        Self {
            leader: throttle("leader.replication.throttled.replicas", |c| c.leader_throttled_rate),
            follower: throttle("follower.replication.throttled.replicas", |c| {
                c.follower_throttled_rate
            }),
        }
    }
}

impl ReplicationQuota {
    /// Returns how long an out-of-sync replica of the partition must wait, or zero.
    pub fn delay(&self, node: &NodeContext, partition: &Partition) -> Duration {
        let rate = self.rate_of(node, partition);
        rate.map_or(Duration::ZERO, |rate| {
            self.bucket.lock().delay(rate, node.clock.monotonic_ms())
        })
    }

    /// Records bytes transferred for an out-of-sync replica.
    pub fn record(&self, node: &NodeContext, partition: &Partition, bytes: usize) {
        if let Some(rate) = self.rate_of(node, partition) {
            self.bucket.lock().add(bytes, rate, node.clock.monotonic_ms());
        }
    }

    fn rate_of(&self, node: &NodeContext, partition: &Partition) -> Option<u64> {
        let rate = (self.rate)(&node.config().replication)?;
        self.is_throttled(&node.image(), partition, node.node_id).then_some(rate)
    }

    fn is_throttled(
        &self,
        image: &MetadataImage,
        partition: &Partition,
        broker_id: BrokerId,
    ) -> bool {
        let name = partition.topic_partition();
        let configs = image.configs.get(&ConfigResource::topic(name.topic.clone()));
        let replicas = configs.and_then(|configs| configs.get(self.replicas));
        replicas.is_some_and(|replicas| lists_replica(replicas, name.partition, broker_id))
    }
}

/// Returns whether `replicas`, which is `*` or `partition:broker,partition:broker`, includes this replica.
fn lists_replica(replicas: &str, partition: i32, broker_id: BrokerId) -> bool {
    let own = format!("{partition}:{broker_id}");
    replicas.split(',').map(str::trim).any(|replica| replica == "*" || replica == own)
}

impl LeakyBucket {
    fn add(&mut self, bytes: usize, rate: u64, now_ms: i64) {
        self.drain(rate, now_ms);
        self.bytes += bytes as f64;
    }

    fn delay(&mut self, rate: u64, now_ms: i64) -> Duration {
        self.drain(rate, now_ms);
        if self.bytes <= 0.0 {
            return Duration::ZERO;
        }
        let seconds = self.bytes / rate as f64;
        Duration::try_from_secs_f64(seconds).unwrap_or(DELAY_MAX).min(DELAY_MAX)
    }

    fn drain(&mut self, rate: u64, now_ms: i64) {
        let seconds = (now_ms - self.at_ms) as f64 / 1000.0;
        self.bytes = (self.bytes - seconds * rate as f64).max(0.0);
        self.at_ms = now_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_drains_at_the_current_rate() {
        let mut bucket = LeakyBucket::default();
        assert_eq!(bucket.delay(0, 5), Duration::ZERO);
        bucket.add(1000, 2000, 5);
        assert_eq!(bucket.delay(2000, 5), Duration::from_millis(500));
        assert_eq!(bucket.delay(2000, 255), Duration::from_millis(250));
        assert_eq!(bucket.delay(0, 1_000_000), DELAY_MAX, "a rate of 0 lets nothing pass");
        assert_eq!(bucket.delay(5000, 1_000_000), Duration::from_millis(100));
        assert_eq!(bucket.delay(5000, 1_000_100), Duration::ZERO);
    }

    #[test]
    fn throttled_transfer_matches_the_rate() {
        const RATE: u64 = 1_000_000;
        const RESPONSE_BYTES: usize = 300_000;
        let (mut bucket, mut sent, mut now_ms) = (LeakyBucket::default(), 0, 0);
        while now_ms < 10_000 {
            let delay = bucket.delay(RATE, now_ms);
            if delay.is_zero() {
                bucket.add(RESPONSE_BYTES, RATE, now_ms);
                sent += RESPONSE_BYTES;
            }
            now_ms += i64::try_from(delay.as_millis()).unwrap().max(1);
        }
        let allowed = 10 * usize::try_from(RATE).unwrap();
        assert!((allowed..=allowed + RESPONSE_BYTES).contains(&sent), "{sent}");
    }

    #[test]
    fn replicas_are_listed_by_partition_and_broker() {
        assert!(lists_replica("*", 3, BrokerId(1)) && lists_replica("0:1,3:1", 3, BrokerId(1)));
        assert!(
            !lists_replica("", 3, BrokerId(1)) && !lists_replica("3:2,1:3,33:1", 3, BrokerId(1))
        );
    }
}
