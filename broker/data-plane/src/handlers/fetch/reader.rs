//! Identifies the sender of a fetch: a consumer or a follower.
//!
//! Follower fetches advance the high watermark. A sender therefore counts as a follower only if it is a registered
//! broker, uses the inter-broker listener and has ClusterAction permission (CVE-2018-1288).

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use broker_replication::fetch_session::{CachedPartition, Cursor, FetchPosition, FetchSession};
use broker_replication::leader::{FollowerFetch, IdleFetch, LastFetch};
use broker_replication::partition::PartitionError;
use broker_replication::throttle::Transfer;
use broker_replication::{Leadership, Partition};
use broker_security::context::RequestContext;
use controller::MetadataImage;
use protocol_codec::codes::replica::DEBUGGING_CONSUMER;
use protocol_codec::messages::fetch::Request;
use protocol_codec::{BrokerId, LeaderEpoch, Offset};
use storage::Log;

use super::read::{PartitionRead, diverging_epoch};
use crate::broker::Broker;

/// The first version in which consumers can fetch from followers.
const FOLLOWERS_READ_FROM: i16 = 11;

/// The kind of client that sent a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FetchReader {
    Consumer,
    /// A consumer whose Fetch version only supports reading from the leader.
    LeaderOnlyConsumer,
    /// A consumer that reads this specific replica, even if it is a follower.
    DebuggingConsumer,
    Follower(Follower),
    /// A client that claims to be a broker but cannot be verified as one.
    UnverifiedFollower,
}

/// A broker that replicates partitions from this broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Follower {
    pub(super) broker_id: BrokerId,
    broker_epoch: i64,
    is_isr_eligible: bool,
}

impl FetchReader {
    pub(super) fn from_request(
        broker: &Broker,
        context: &RequestContext,
        request: &Request,
    ) -> Self {
        // Newer versions use `replica_state` and leave `replica_id` at its default.
        let replica_ids = [request.replica_id, request.replica_state.replica_id];
        let Some(broker_id) = BrokerId::from_wire(replica_ids[0].max(replica_ids[1])) else {
            let is_old = context.api_version < FOLLOWERS_READ_FROM;
            return match replica_ids.contains(&DEBUGGING_CONSUMER) {
                _ if is_old => Self::LeaderOnlyConsumer,
                true => Self::DebuggingConsumer,
                false => Self::Consumer,
            };
        };
        let broker_epoch = request.replica_state.replica_epoch;
        let is_inter_broker =
            broker.config().listeners.accepts_brokers(&context.connection.listener)
                && !context.connection.is_assumed();
        let follower = Follower::registered(&broker.image(), broker_id, broker_epoch);
        follower.filter(|_| is_inter_broker).map_or(Self::UnverifiedFollower, Self::Follower)
    }
}

impl FetchReader {
    /// Returns the follower, if the client is one.
    pub(super) fn follower(self) -> Option<Follower> {
        if let Self::Follower(follower) = self { Some(follower) } else { None }
    }

    /// Returns whether the client claims to be a broker, which requires different permissions than a consumer.
    pub(super) fn claims_to_be_broker(self) -> bool {
        matches!(self, Self::Follower(_) | Self::UnverifiedFollower)
    }

    /// Returns the counter for the records of this reader, if it is known to be in another rack.
    pub(super) fn cross_zone_counter<'a>(
        self,
        broker: &'a Broker,
        request: &Request,
    ) -> Option<&'a AtomicU64> {
        if self.follower().is_none() && request.rack_id.is_empty() {
            return None;
        }
        let config = broker.config();
        let own = config.rack.as_deref()?;
        let counters = &broker.metrics().cross_zone;
        let Some(follower) = self.follower() else {
            return (*request.rack_id != *own).then_some(&counters.consumers);
        };
        let image = broker.image();
        let rack = image.brokers.get(follower.broker_id)?.rack.as_deref()?;
        (rack != own).then_some(&counters.replication)
    }

    /// Returns the log if this reader may read from the local replica.
    pub(super) fn log_of(
        self,
        partition: &Partition,
        leader_epoch: Option<LeaderEpoch>,
    ) -> Result<(&Arc<Log>, Leadership), PartitionError> {
        match self {
            Self::Consumer => partition.consumer_log(leader_epoch),
            Self::DebuggingConsumer => partition.any_log(leader_epoch),
            Self::Follower(_) => partition.log_for_follower(leader_epoch),
            Self::LeaderOnlyConsumer | Self::UnverifiedFollower => {
                partition.leader_log(leader_epoch)
            }
        }
    }
}

impl Follower {
    /// Returns the follower if `image` has a registration of the broker with this epoch.
    pub(crate) fn registered(
        image: &MetadataImage,
        broker_id: BrokerId,
        broker_epoch: i64,
    ) -> Option<Self> {
        // If the metadata is behind, the follower retries. An unverified epoch must not be recorded,
        // because the follower's real epoch would then be rejected as older.
        let registration = image
            .brokers
            .get(broker_id)
            .filter(|registration| registration.epoch == broker_epoch)?;
        Some(Self { broker_id, broker_epoch, is_isr_eligible: registration.is_active() })
    }

    pub(super) fn broker_id(self) -> BrokerId {
        self.broker_id
    }

    /// Returns how long the leader's rate limits withhold records from this follower, or zero.
    pub(super) fn throttle_time(
        self,
        broker: &Broker,
        partition: &Partition,
        fetch_offset: Offset,
    ) -> Duration {
        if !self.may_be_throttled(broker, partition) {
            return Duration::ZERO;
        }
        let throttle = &broker.replicas().throttles().leader;
        throttle.delay(broker.node(), partition, self.broker_id, fetch_offset)
    }

    /// Returns the limit in bytes for this follower's read, or `None` if it gets no records because its disk is full.
    pub(super) fn max_bytes(
        self,
        broker: &Broker,
        partition: &Partition,
        log: &Log,
        wanted: &FetchPosition,
    ) -> Option<i32> {
        if !wanted.tags.is_disk_full {
            return Some(wanted.max_bytes);
        }
        let is_needed = partition.needs_full_follower(log, self.broker_id);
        is_needed.then(|| broker.config().replication.replica_fetch_max_bytes)
    }

    fn may_be_throttled(self, broker: &Broker, partition: &Partition) -> bool {
        broker.replicas().throttles().leader.may_apply(broker.node(), partition)
            && !partition.is_in_sync(self.broker_id)
    }

    /// Charges the bytes sent to this follower to the leader's rate limits.
    pub(super) fn record_throttled_bytes(
        self,
        broker: &Broker,
        session: &FetchSession,
        reads: &[PartitionRead],
    ) {
        for (entry, read) in session.active().zip(reads) {
            let (Ok(partition), bytes) = (&entry.partition, read.data.slices.len()) else {
                continue;
            };
            if bytes > 0 && self.may_be_throttled(broker, partition) {
                let transfer = Transfer::sent(partition, bytes, read.data.high_watermark);
                let throttle = &broker.replicas().throttles().leader;
                throttle.record(broker.node(), partition, self.broker_id, transfer);
            }
        }
    }

    /// Records the follower's fetch offset for each active partition, and the time for the idle ones.
    pub(super) fn record_fetch(self, session: &mut FetchSession, now_ms: i64) {
        let last_fetch = session.last_fetch();
        session.update_active(|entry| {
            entry.idle_fetch =
                entry.partition.as_ref().ok().and_then(|partition| {
                    self.record_partition_fetch(partition, entry, &last_fetch)
                });
        });
        last_fetch.set(now_ms);
    }

    /// Records the follower's fetch offset, if this broker leads and the follower's log has not diverged. The result is
    /// that of [`Partition::follower_fetched`].
    fn record_partition_fetch(
        self,
        partition: &Arc<Partition>,
        entry: &CachedPartition,
        session: &LastFetch,
    ) -> Option<IdleFetch> {
        let wanted = &entry.position;
        let Self { broker_id, broker_epoch, is_isr_eligible } = self;
        let (log, _) = partition.log_for_follower(wanted.current_leader_epoch).ok()?;
        let offset = wanted.fetch_offset;
        let is_prefix = entry.cursor != Cursor::Rejected
            && diverging_epoch(log, wanted, FetchReader::Follower(self)) == Ok(None)
            && (log.log_start_offset()..=log.log_end_offset()).contains(&offset);
        if !is_prefix || wanted.tags.is_repair {
            return None;
        }
        let log_start = wanted.log_start_offset;
        let is_disk_full = wanted.tags.is_disk_full;
        let fetch = FollowerFetch {
            broker_id,
            broker_epoch,
            offset,
            log_start,
            tags: wanted.tags,
            is_isr_eligible,
            is_disk_full,
            has_records_in_flight: entry.has_records_in_flight(),
        };
        partition.follower_fetched(log, fetch, session).unwrap_or_else(|error| {
            tracing::debug!(
                partition = %partition.topic_partition(), broker_id = broker_id.0,
                "Ignored a follower's fetch offset: {error}"
            );
            None
        })
    }
}
