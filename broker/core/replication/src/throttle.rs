//! Rate limits for out-of-sync replicas, on the leader and on the follower.
//!
//! A throttled replica waits until the earlier transfers are within the configured rate. In-sync replicas are never
//! throttled, because producers wait for them. An out-of-sync replica has at most one of two limits:
//!
//! - Kafka's replication quota (KIP-73), if the broker has a rate and the topic lists the replica.
//! - Otherwise, the limit in [`reassignment`], if a reassignment is adding the replica. It derives from the partition's
//!   metadata alone, so nothing has to be set or removed for a move.

mod reassignment;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_config::ReplicationConfig;
use controller::MetadataImage;
use controller::image::configs::ConfigResource;
use node_common::prometheus::exposition::Exposition;
use protocol_codec::{BrokerId, Offset};
use storage::RateLimiter;

pub use self::reassignment::Transfer;
use self::reassignment::{ReassignmentLimit, ReplicaKey};
use crate::Partition;
use crate::lock::Mutex;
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

/// The limits of one direction.
#[derive(Debug)]
pub struct ReplicationQuota {
    /// The topic config that lists the throttled replicas.
    replicas: &'static str,
    /// Returns the rate in bytes per second.
    rate: fn(&ReplicationConfig) -> Option<u64>,
    /// The limiter of Kafka's quota, which allows no burst.
    limiter: Mutex<RateLimiter>,
    reassignments: Mutex<ReassignmentLimit>,
    /// The bytes transferred for replicas that reassignments were adding.
    reassignment_bytes: AtomicU64,
}

impl Default for Throttles {
    fn default() -> Self {
        let throttle = |replicas, rate| ReplicationQuota {
            replicas,
            rate,
            limiter: Mutex::default(),
            reassignments: Mutex::default(),
            reassignment_bytes: AtomicU64::new(0),
        };
        Self {
            leader: throttle("leader.replication.throttled.replicas", |c| c.leader_throttled_rate),
            follower: throttle("follower.replication.throttled.replicas", |c| {
                c.follower_throttled_rate
            }),
        }
    }
}

impl Throttles {
    /// Writes the traffic of reassignments and its limit as metrics.
    pub fn collect(&self, config: &ReplicationConfig, out: &mut Exposition) {
        let help = "Record bytes transferred for replicas that reassignments are adding.";
        for (direction, quota) in [("sent", &self.leader), ("received", &self.follower)] {
            let bytes = quota.reassignment_bytes.load(Ordering::Relaxed);
            let labels = [("direction", direction)];
            out.counter("barnabas_reassignment_bytes_total", help, &labels, bytes);
        }
        let help = "The value of barnabas.reassignment.max.bytes.per.second on this broker.";
        let rate = config.reassignment_rate as f64;
        out.gauge("barnabas_reassignment_max_bytes_per_second", help, &[], rate);
    }
}

impl ReplicationQuota {
    /// Returns whether a limit can apply to any replica of the partition. This is cheap enough for every fetch.
    #[inline]
    pub fn may_apply(&self, node: &NodeContext, partition: &Partition) -> bool {
        partition.replication().is_adding || (self.rate)(&node.config().replication).is_some()
    }

    /// Returns how long an out-of-sync replica, whose log ends at `log_end`, must wait, or zero.
    pub fn delay(
        &self,
        node: &NodeContext,
        partition: &Partition,
        replica: BrokerId,
        log_end: Offset,
    ) -> Duration {
        let now_ms = node.clock.monotonic_ms();
        if let Some(rate) = self.rate_of(node, partition) {
            let mut limiter = self.limiter.lock();
            limiter.set_rate(rate);
            return limiter.delay(now_ms).min(DELAY_MAX);
        }
        let added = added_replica(node, partition, replica);
        let Some(key) = added.filter(|_| !is_below_min_isr(partition)) else {
            return Duration::ZERO;
        };
        let produced = (replica != node.node_id).then(|| log_size(partition));
        let rate = node.config().replication.reassignment_rate;
        self.reassignments.lock().delay(key, log_end, produced, rate, now_ms).min(DELAY_MAX)
    }

    /// Records a transfer to an out-of-sync replica.
    pub fn record(
        &self,
        node: &NodeContext,
        partition: &Partition,
        replica: BrokerId,
        transfer: Transfer,
    ) {
        let added = added_replica(node, partition, replica);
        let now_ms = node.clock.monotonic_ms();
        if added.is_some() {
            self.reassignment_bytes.fetch_add(transfer.bytes as u64, Ordering::Relaxed);
        }
        if let Some(rate) = self.rate_of(node, partition) {
            let mut limiter = self.limiter.lock();
            limiter.set_rate(rate);
            limiter.record(transfer.bytes as u64, now_ms);
        } else if let Some(key) = added.filter(|_| !is_below_min_isr(partition)) {
            let rate = node.config().replication.reassignment_rate;
            self.reassignments.lock().record(key, transfer, rate, now_ms);
        }
    }

    /// Returns the rate of Kafka's quota if it applies to the partition on this broker.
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

impl Transfer {
    /// Describes the records that a leader sends.
    pub fn sent(partition: &Partition, bytes: usize, high_watermark: Offset) -> Self {
        let amount = i64::try_from(bytes).unwrap_or(i64::MAX);
        Self { bytes, amount, produced: log_size(partition), high_watermark }
    }

    /// Describes the records that a follower has appended, which advanced its log by `offsets`.
    pub fn received(bytes: usize, offsets: i64, high_watermark: Offset) -> Self {
        Self { bytes, amount: offsets, produced: high_watermark.0, high_watermark }
    }
}

fn log_size(partition: &Partition) -> i64 {
    partition.log().map_or(0, |log| i64::try_from(log.size()).unwrap_or(i64::MAX))
}

/// Returns the key of the replica if a reassignment is adding it.
fn added_replica(
    node: &NodeContext,
    partition: &Partition,
    replica: BrokerId,
) -> Option<ReplicaKey> {
    if !partition.replication().is_adding {
        return None;
    }
    let topic_id = partition.topic_id();
    let index = partition.topic_partition().partition;
    let image = node.image();
    let registration = image.topics.by_id(&topic_id)?.partition(index)?;
    registration.adding_replicas.contains(&replica).then_some((topic_id, index, replica))
}

/// A partition below its minimum ISR rejects writes until the new replica is in sync, so that replica is not limited.
fn is_below_min_isr(partition: &Partition) -> bool {
    partition
        .log()
        .is_some_and(|log| !partition.has_enough_in_sync(log.config().min_insync_replicas))
}

/// Returns whether `replicas`, which is `*` or `partition:broker,partition:broker`, includes this replica.
fn lists_replica(replicas: &str, partition: i32, broker_id: BrokerId) -> bool {
    let own = format!("{partition}:{broker_id}");
    replicas.split(',').map(str::trim).any(|replica| replica == "*" || replica == own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_are_listed_by_partition_and_broker() {
        assert!(lists_replica("*", 3, BrokerId(1)) && lists_replica("0:1,3:1", 3, BrokerId(1)));
        assert!(
            !lists_replica("", 3, BrokerId(1)) && !lists_replica("3:2,1:3,33:1", 3, BrokerId(1))
        );
    }
}
