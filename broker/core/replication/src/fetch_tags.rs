//! The tagged fields of Fetch with which a leader and its followers compare their logs.
//!
//! A default value is not encoded.

use std::num::NonZeroU32;

use broker_config::Durability;
use protocol_codec::Offset;
use protocol_codec::messages::fetch::{FetchPartition, PartitionData};
use storage::{Log, may_be_compacted};

use crate::repair::Health;

/// The state of a follower's log, in its request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerTags {
    /// See [`Log::removal_offset`]. It is `None` if the log has never been compacted.
    pub removal_offset: Option<Offset>,
    /// The follower's disk is full, so the leader decides whether to send records.
    pub is_disk_full: bool,
    pub health: Health,
    /// The sender needs batches for a damaged segment, which any replica may supply. It does not fetch as a follower.
    pub is_repair: bool,
    /// The ID of the stream in which the follower expects its records, or 0 if each read starts at the fetch offset.
    pub stream: i32,
    /// The usual time of the follower's fsyncs. It is set only if the records before the fetch offset are fsynced, and the
    /// follower's config allows a slow replica.
    pub fsync_micros: Option<NonZeroU32>,
    /// The log end offset of a slow replica, whose fetch offset is what it has fsynced. It is zero on other replicas.
    pub received: Offset,
}

/// The state of a leader's log, in its response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderTags {
    /// The removal offset, if it is above the fetch offset.
    pub removal_offset: Option<Offset>,
    pub is_tiered: bool,
    /// The local log start offset, if it is above the fetch offset.
    pub local_start: Option<Offset>,
    /// The follower must discard its log and copy it again. The response has the error `OFFSET_OUT_OF_RANGE`.
    pub must_recopy: bool,
}

/// Returns the usual time of the fsyncs of `log`, if its config allows a slow replica. With a weaker durability it cannot
/// stand in for one, and `flush.messages` demands the fsync of every replica. After a power failure, an automatic unclean
/// election would choose the slow replica if it returned first.
#[inline]
pub(crate) fn fsync_micros(log: &Log) -> Option<NonZeroU32> {
    let config = log.config();
    let is_allowed = config.durability == Durability::Fsync
        && config.flush_messages == i64::MAX
        && !config.unclean_leader_election_enable;
    log.dir().fsync_micros().filter(|_| is_allowed)
}

impl FollowerTags {
    /// Returns the tags for a fetch of `log` from `offset`, except that the fetcher sets `is_disk_full`, `stream` and
    /// `received`.
    pub(crate) fn of(log: &Log, offset: Offset, health: Health) -> Self {
        let removal_offset = may_be_compacted(log).then(|| log.removal_offset());
        let fsync_micros = fsync_micros(log).filter(|_| offset <= log.durable_end());
        Self { removal_offset, health, fsync_micros, ..Self::default() }
    }

    #[inline]
    pub fn decode(partition: &FetchPartition) -> Self {
        Self {
            removal_offset: Offset::from_wire(partition.barnabas_removal_offset),
            is_disk_full: partition.barnabas_disk_full,
            health: Health::from_wire(partition.barnabas_health),
            is_repair: partition.barnabas_repair,
            stream: partition.barnabas_stream,
            fsync_micros: NonZeroU32::new(partition.barnabas_fsync_micros.cast_unsigned()),
            received: Offset(partition.barnabas_received_offset),
        }
    }

    /// Returns a request with only these fields.
    #[inline]
    pub fn encode(self) -> FetchPartition {
        FetchPartition {
            barnabas_removal_offset: Offset::to_wire(self.removal_offset),
            barnabas_disk_full: self.is_disk_full,
            barnabas_health: self.health as i8,
            barnabas_repair: self.is_repair,
            barnabas_stream: self.stream,
            barnabas_fsync_micros: self.fsync_micros.map_or(0, |it| it.get().cast_signed()),
            barnabas_received_offset: self.received.0,
            ..FetchPartition::default()
        }
    }
}

impl LeaderTags {
    #[inline]
    pub fn decode(data: &PartitionData) -> Self {
        Self {
            removal_offset: Offset::from_wire(data.barnabas_removal_offset),
            is_tiered: data.barnabas_tiered,
            local_start: Offset::from_wire(data.barnabas_local_start),
            must_recopy: data.barnabas_recopy,
        }
    }

    #[inline]
    pub fn encode(self, data: &mut PartitionData) {
        data.barnabas_removal_offset = Offset::to_wire(self.removal_offset);
        data.barnabas_tiered = self.is_tiered;
        data.barnabas_local_start = Offset::to_wire(self.local_start);
        data.barnabas_recopy = self.must_recopy;
    }
}
