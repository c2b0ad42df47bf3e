//! The tagged fields of Fetch with which a leader and its followers compare their logs.
//!
//! A default value is not encoded.

use protocol_codec::Offset;
use protocol_codec::messages::fetch::{FetchPartition, PartitionData};
use storage::Log;

use crate::repair::Health;

/// The state of a follower's log, in its request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerTags {
    /// See [`Log::confirmed_start_offset`].
    pub confirmed_start: Offset,
    /// See [`Log::removal_offset`]. It is `None` if the log has never been compacted.
    pub removal_offset: Option<Offset>,
    /// The log start offset is not confirmed, but [`Log::is_start_expired`] is true.
    pub is_start_expired: bool,
    /// The follower's disk is full, so the leader decides whether to send records.
    pub is_disk_full: bool,
    pub health: Health,
    /// The sender needs batches for a damaged segment, which any replica may supply. It does not fetch as a follower.
    pub is_repair: bool,
    /// The ID of the stream in which the follower expects its records, or 0 if each read starts at the fetch offset.
    pub stream: i32,
}

/// The state of a leader's log, in its response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderTags {
    /// The confirmed start offset, if it is below the log start offset.
    pub confirmed_start: Option<Offset>,
    /// The size of the leader's log if `confirmed_start` is set, and otherwise zero.
    pub log_bytes: u64,
    /// The removal offset, if it is above the fetch offset.
    pub removal_offset: Option<Offset>,
    pub is_tiered: bool,
    /// The local log start offset, if it is above the fetch offset.
    pub local_start: Option<Offset>,
    /// The follower must discard its log and copy it again. The response has the error `OFFSET_OUT_OF_RANGE`.
    pub must_recopy: bool,
}

impl FollowerTags {
    /// Returns the tags for `log`, except that the fetcher sets `is_disk_full` and `stream`.
    pub(crate) fn of(log: &Log, health: Health) -> Self {
        let confirmed_start = log.confirmed_start_offset();
        Self {
            confirmed_start,
            removal_offset: log.may_be_compacted().then(|| log.removal_offset()),
            is_start_expired: confirmed_start < log.log_start_offset() && log.is_start_expired(),
            is_disk_full: false,
            health,
            is_repair: false,
            stream: 0,
        }
    }

    #[inline]
    pub fn decode(partition: &FetchPartition) -> Self {
        Self {
            confirmed_start: Offset(partition.barnabas_confirmed_start),
            removal_offset: Offset::from_wire(partition.barnabas_removal_offset),
            is_start_expired: partition.barnabas_start_expired,
            is_disk_full: partition.barnabas_disk_full,
            health: Health::from_wire(partition.barnabas_health),
            is_repair: partition.barnabas_repair,
            stream: partition.barnabas_stream,
        }
    }

    /// Returns a request with only these fields.
    #[inline]
    pub fn encode(self) -> FetchPartition {
        FetchPartition {
            barnabas_confirmed_start: self.confirmed_start.0,
            barnabas_removal_offset: Offset::to_wire(self.removal_offset),
            barnabas_start_expired: self.is_start_expired,
            barnabas_disk_full: self.is_disk_full,
            barnabas_health: self.health as i8,
            barnabas_repair: self.is_repair,
            barnabas_stream: self.stream,
            ..FetchPartition::default()
        }
    }
}

impl LeaderTags {
    #[inline]
    pub fn decode(data: &PartitionData) -> Self {
        Self {
            confirmed_start: Offset::from_wire(data.barnabas_confirmed_start),
            removal_offset: Offset::from_wire(data.barnabas_removal_offset),
            log_bytes: u64::try_from(data.barnabas_log_bytes).unwrap_or(0),
            is_tiered: data.barnabas_tiered,
            local_start: Offset::from_wire(data.barnabas_local_start),
            must_recopy: data.barnabas_recopy,
        }
    }

    #[inline]
    pub fn encode(self, data: &mut PartitionData) {
        data.barnabas_confirmed_start = Offset::to_wire(self.confirmed_start);
        data.barnabas_removal_offset = Offset::to_wire(self.removal_offset);
        data.barnabas_log_bytes =
            i64::try_from(self.log_bytes).ok().filter(|bytes| *bytes > 0).unwrap_or(-1);
        data.barnabas_tiered = self.is_tiered;
        data.barnabas_local_start = Offset::to_wire(self.local_start);
        data.barnabas_recopy = self.must_recopy;
    }
}
