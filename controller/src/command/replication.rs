//! Replication state that brokers exchange with the controller: heartbeats, ISR changes and log reports.

use protocol_codec::{BrokerId, LeaderEpoch, Offset, Uuid};
use serde::{Deserialize, Serialize};

use crate::error::ApiError;

/// The state that a broker requests with each heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BrokerIntent {
    /// The broker wants to start or continue serving clients.
    Serve,
    /// The broker requests a controlled shutdown: its leaderships are moved first.
    ShutDown,
    /// Moves the leaders like `ShutDown`, but keeps the broker unfenced so that it can redirect its clients.
    HandOver,
}

/// The state of a broker on the controller after a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatState {
    /// Whether the broker has applied the metadata up to its own registration.
    pub caught_up: bool,
    pub fenced: bool,
    /// The response to [`BrokerIntent::ShutDown`]: no partition depends on the broker any longer.
    pub may_shut_down: bool,
}

/// The state of a broker's connections to other brokers, sent with every heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkReport {
    /// The brokers whose inter-broker listener does not respond to the sender.
    pub unreachable: Vec<BrokerId>,
    /// The sender has an explicit `replica.lag.time.max.ms`, so its followers stay in the ISR for that long.
    pub waits_for_followers: bool,
}

/// Broker `from` cannot reach the inter-broker listener of broker `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BrokenLink {
    pub from: BrokerId,
    pub to: BrokerId,
}

/// The active controller's response to broken links; see [`crate::broken_links`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BypassLinks {
    /// A follower that cannot reach its leader leaves the ISR.
    pub links: Vec<BrokenLink>,
    /// These brokers give up every leadership that another replica can take without losing committed records.
    pub demoted: Vec<BrokerId>,
    /// These leaders remove their followers from the ISR themselves ([`LinkReport::waits_for_followers`]).
    pub waiting_leaders: Vec<BrokerId>,
}

/// A new ISR proposed by the partition leader.
///
/// The epochs are those of the partition state that the leader knows. A proposal with a stale epoch is rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrChange {
    pub topic_id: Uuid,
    pub partition_id: i32,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    pub isr: Vec<InSyncReplica>,
    /// The leader has fsynced every committed record, and commits no more in this partition epoch. This completes a
    /// reassignment that leaves it alone in the ISR. With `min.insync.replicas=1` it also clears the ELR, which allows
    /// the leader to commit records alone.
    pub flushed: bool,
    /// The sender is an in-sync follower that has records which the leader lacks, and requests the leadership. `isr` is
    /// then ignored.
    pub take_over: bool,
    /// The leader's log has failed, and a member of `isr` must replace it. `isr` is a part of the current ISR without the
    /// leader.
    pub resign: bool,
}

/// An ISR member with the broker epoch of its fetches (KIP-903). A broker that has restarted since may have lost
/// records and no longer be in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InSyncReplica {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
}

/// The result of an ISR change for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrChangeResult {
    pub topic_id: Uuid,
    pub partition_id: i32,
    /// `NEW_LEADER_ELECTED` means that the change was applied and that the sender is no longer the leader.
    pub result: Result<(), ApiError>,
}

/// A broker's logs for partitions that have no leader. The broker repeats the request until they have one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportLogs {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
    pub logs: Vec<LogReport>,
}

/// The state of one replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogReport {
    pub topic_id: Uuid,
    pub partition_id: i32,
    /// The leader epoch of the partition when the broker read the log.
    pub leader_epoch: LeaderEpoch,
    pub state: LogState,
}

/// Whether a broker has the log of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogState {
    Present(LogEnd),
    /// All log directories of the broker are online, and none has a usable log.
    Absent,
    /// The log or a log directory has failed. The records may return after a repair.
    Offline,
}

/// The end position of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEnd {
    /// The leader epoch of the last record, or `None` if the log has no records.
    pub last_epoch: Option<LeaderEpoch>,
    /// The log end offset.
    pub end_offset: Offset,
    /// The replica's own high watermark, which can be lower than the partition's.
    pub high_watermark: Offset,
}
