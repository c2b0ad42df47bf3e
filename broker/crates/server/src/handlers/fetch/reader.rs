//! Who fetches: a consumer, or a broker that follows.
//!
//! A follower's fetch decides what is committed. So only a registered broker that comes by the
//! brokers' own listener, and may do what brokers do, is taken for one (CVE-2018-1288).

use std::sync::Arc;

use broker_security::context::RequestContext;
use controller::MetadataImage;
use protocol_codec::codes::replica::DEBUGGING_CONSUMER;
use protocol_codec::messages::fetch::Request;
use storage::Log;

use super::read::{PartitionRead, parted};
use crate::broker::Broker;
use crate::replication::fetch_session::{FetchSession, Wanted};
use crate::replication::leader::FollowerFetch;
use crate::replication::partition::NotUsable;
use crate::replication::{Leadership, Partition};

/// From this version on, consumers know that they may read from followers too.
const FOLLOWERS_READ_FROM: i16 = 11;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reader {
    Consumer,
    /// A consumer of the time when only leaders were read from.
    LeadersConsumer,
    /// A consumer that wants to know what this very replica has.
    DebuggingConsumer,
    Follower(Follower),
    /// It says that it is a broker, and is none for all that is known here.
    Impostor,
}

/// A broker with replicas of partitions that are led here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Follower {
    broker_id: i32,
    broker_epoch: i64,
    may_join: bool,
}

impl Reader {
    pub(super) fn of(broker: &Broker, context: &RequestContext, request: &Request) -> Self {
        // Newer versions say it in the second place, and leave the first one at its default.
        let said = [request.replica_id, request.replica_state.replica_id];
        let broker_id = said[0].max(said[1]);
        if broker_id < 0 {
            let is_old = context.api_version < FOLLOWERS_READ_FROM;
            return match said.contains(&DEBUGGING_CONSUMER) {
                _ if is_old => Self::LeadersConsumer,
                true => Self::DebuggingConsumer,
                false => Self::Consumer,
            };
        }
        let broker_epoch = request.replica_state.replica_epoch;
        let is_inside = *context.connection.listener == *broker.config().listeners.inter_broker;
        let follower = Follower::registered(&broker.image(), broker_id, broker_epoch);
        follower.filter(|_| is_inside).map_or(Self::Impostor, Self::Follower)
    }
}

impl Reader {
    /// Whether it says that it is a broker, which needs other rights than a consumer.
    pub(super) fn says_broker(self) -> bool {
        matches!(self, Self::Follower(_) | Self::Impostor)
    }

    /// The log, if this replica is one that the reader may read from.
    pub(super) fn log_of(
        self,
        partition: &Partition,
        leader_epoch: i32,
    ) -> Result<(&Arc<Log>, Leadership), NotUsable> {
        match self {
            Self::Consumer => partition.consumer_log(leader_epoch),
            Self::DebuggingConsumer => partition.any_log(leader_epoch),
            Self::Follower(_) => partition.log_for_follower(leader_epoch),
            Self::LeadersConsumer | Self::Impostor => partition.leader_log(leader_epoch),
        }
    }
}

impl Follower {
    /// Returns the follower if `image` has a registration of the broker with this epoch.
    pub(crate) fn registered(
        image: &MetadataImage,
        broker_id: i32,
        broker_epoch: i64,
    ) -> Option<Self> {
        // If the metadata is behind, the follower retries. An unverified epoch must not be recorded,
        // because the follower's real epoch would then be rejected as older.
        let known = image.brokers.get(broker_id).filter(|known| known.epoch == broker_epoch)?;
        Some(Self { broker_id, broker_epoch, may_join: known.is_active() })
    }

    /// Whether it is to be given no records for a while.
    pub(super) fn must_wait(self, broker: &Broker, partition: &Partition) -> bool {
        let throttle = &broker.replicas().throttles().serving;
        !throttle.pause(broker.node(), partition).is_zero() && !partition.is_in_sync(self.broker_id)
    }

    /// Notes what the follower is given.
    pub(super) fn note_served(
        self,
        broker: &Broker,
        session: &FetchSession,
        reads: &[PartitionRead],
    ) {
        if broker.config().replication.leader_throttled_rate.is_none() {
            return;
        }
        for (entry, read) in session.entries().zip(reads) {
            let (Ok(partition), bytes) = (&entry.partition, read.data.slices.len()) else {
                continue;
            };
            if bytes > 0 && !partition.is_in_sync(self.broker_id) {
                broker.replicas().throttles().serving.record(broker.node(), partition, bytes);
            }
        }
    }

    /// Notes how far the follower is in each partition of its session.
    pub(super) fn note(self, session: &FetchSession) {
        for entry in session.entries() {
            if let Ok(partition) = &entry.partition {
                self.note_partition(partition, &entry.wanted);
            }
        }
    }

    /// Records the follower's fetch offset, if this broker leads and the follower's log has not diverged.
    pub(crate) fn note_partition(self, partition: &Arc<Partition>, wanted: &Wanted) {
        let Self { broker_id, broker_epoch, may_join } = self;
        let Ok((log, _)) = partition.log_for_follower(wanted.current_leader_epoch) else { return };
        let offset = wanted.fetch_offset;
        let is_part = parted(log, wanted) == Ok(None)
            && (log.log_start_offset()..=log.log_end_offset()).contains(&offset);
        if !is_part {
            return;
        }
        let log_start = wanted.log_start_offset;
        let fetch = FollowerFetch { broker_id, broker_epoch, offset, log_start, may_join };
        if let Err(error) = partition.follower_fetched(log, fetch) {
            tracing::debug!(
                partition = %partition.topic_partition(), broker_id,
                "Ignored a follower's fetch offset: {error}"
            );
        }
    }
}
