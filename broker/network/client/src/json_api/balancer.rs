//! The requests and responses of the Balancer API, which carries them as JSON.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
pub use controller::features::balancer::image::{DrainOptions, MoveReason};
use protocol_codec::TopicPartition;
use protocol_codec::messages::balancer;
use serde::{Deserialize, Serialize};

use super::JsonRequest;

/// A request to the balancer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BalancerRequest {
    Status,
    Preview(PlanRequest),
    /// `is_manual` marks the topics as manually assigned or not. `None` leaves their marks unchanged.
    Submit {
        moves: Vec<Assignment>,
        is_manual: Option<bool>,
    },
    StartDrain {
        broker: i32,
        options: DrainOptions,
    },
    CancelDrain {
        broker: i32,
    },
    Cancel {
        partitions: Option<Vec<PartitionName>>,
    },
    SetPaused(bool),
    SetMaintenance {
        broker: i32,
        is_enabled: bool,
    },
}

/// Identifies a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartitionName {
    pub topic: String,
    pub partition: i32,
}

/// The target replicas of one partition, preferred leader first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    pub topic: String,
    pub partition: i32,
    pub replicas: Vec<i32>,
}

/// The goal of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PlanGoal {
    /// Balances replicas and preferred leaders across exactly these brokers.
    Spread(BTreeSet<i32>),
    /// Moves all replicas off these brokers and leaves the other replicas unchanged. The set may be empty.
    Drain(BTreeSet<i32>),
    /// Uses exactly these replicas. The other fields of the request are ignored.
    Assign(Vec<Assignment>),
}

/// The input of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanRequest {
    pub goal: PlanGoal,
    /// The partitions that may change. `None` selects all.
    pub partitions: Option<Vec<PartitionName>>,
    /// The new replication factor. `None` keeps that of each partition.
    pub replication_factor: Option<usize>,
    pub options: DrainOptions,
}

/// The reassignments that reach a goal, and their effect. A plan changes nothing until it is submitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// One entry per changed partition, sorted by topic and partition.
    pub moves: Vec<PlannedMove>,
    /// The partitions for which the goal cannot be reached now.
    pub blocked: Vec<BlockedPartition>,
    /// The bytes that all moves copy.
    pub copied_bytes: u64,
    /// The effect on each broker, sorted by ID.
    pub brokers: Vec<BrokerEffect>,
    /// The plan restricts its topics to chosen brokers, so the balancer will not rebalance them afterwards.
    pub is_manual: bool,
    /// The plan uses all brokers, so the topics that it changes no longer count as manually assigned.
    pub is_rebalance: bool,
}

impl Plan {
    /// Returns the number of partitions whose replication factor the plan lowers.
    pub fn shrinking(&self) -> usize {
        self.moves.iter().filter(|entry| entry.new_replicas.len() < entry.replicas.len()).count()
    }
}

/// The planned reassignment of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedMove {
    pub topic: String,
    pub partition: i32,
    pub replicas: Vec<i32>,
    pub new_replicas: Vec<i32>,
    /// The size of the partition times the number of new replicas.
    pub copied_bytes: u64,
}

/// A partition that has to move but has no valid target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedPartition {
    pub topic: String,
    pub partition: i32,
    pub replicas: Vec<i32>,
    pub reason: MoveReason,
    pub blocked: Blocked,
}

/// The state of one broker before and after a plan. The state after the plan includes the moves that are already queued.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerEffect {
    pub broker: i32,
    pub replicas_before: usize,
    pub replicas_after: usize,
    pub incoming_bytes: u64,
    pub outgoing_bytes: u64,
    /// The size of all its log directories. `None` if the broker has not reported it.
    pub total_bytes: Option<u64>,
    pub used_bytes_before: Option<u64>,
    pub used_bytes_after: Option<u64>,
}

/// The reason why a move cannot start or proceed. [`fmt::Display`] gives the condition and the fix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "code", rename_all = "snake_case")]
pub enum Blocked {
    /// Every broker that may receive replicas already has one of this partition.
    TooFewBrokers,
    NoEligibleRack,
    NoDiskSpace {
        broker: i32,
        limit_percent: u8,
    },
    /// All log directories of the broker are cordoned or offline.
    Cordoned {
        broker: i32,
    },
    NoStatistics {
        broker: i32,
    },
    BrokerOffline {
        broker: i32,
    },
    NoLeader,
    ExternalReassignment,
    /// The new replica has not come closer to the leader for a while.
    NotCatchingUp {
        broker: i32,
    },
    IsrShrinking,
    Paused,
}

impl fmt::Display for Blocked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooFewBrokers => {
                f.write_str("too few brokers can take a replica; start or add a broker")
            }
            Self::NoEligibleRack => f.write_str(
                "the partition would end up in fewer racks; start or add a broker in the missing rack",
            ),
            Self::NoDiskSpace { broker, limit_percent } => write!(
                f,
                "the disk of broker {broker} would be more than {limit_percent} % full; free disk space, add a broker or \
                 raise barnabas.balance.disk.percent"
            ),
            Self::Cordoned { broker } => write!(
                f,
                "all log directories of broker {broker} are cordoned or offline; check cordoned.log.dirs and its disks"
            ),
            Self::NoStatistics { broker } => write!(
                f,
                "broker {broker} has not reported its disk usage recently; check that it runs the current release"
            ),
            Self::BrokerOffline { broker } => write!(f, "broker {broker} is offline; start it"),
            Self::NoLeader => f.write_str(
                "the partition has no leader to copy from; start a broker that has a replica",
            ),
            Self::ExternalReassignment => f.write_str(
                "another tool is reassigning the partition; wait for that reassignment or cancel it",
            ),
            Self::NotCatchingUp { broker } => write!(
                f,
                "the new replica on broker {broker} is not catching up; check the rate limit, its network and its disk"
            ),
            Self::IsrShrinking => f.write_str(
                "replicas recently dropped out of the ISR; the reassignment starts when replication is stable",
            ),
            Self::Paused => {
                f.write_str("the balancer is paused; run barnabas cluster balance resume")
            }
        }
    }
}

/// The state of the balancer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The value of `barnabas.balance` on the active controller: `off` or `heal`.
    pub mode: String,
    pub paused: bool,
    /// The number of partitions that are being copied and are not blocked.
    pub running: usize,
    /// The number of partitions that wait only for other moves to finish.
    pub queued: usize,
    /// The number of blocked partitions, with or without a target.
    pub blocked: usize,
    pub remaining_bytes: u64,
    /// The estimated time for all moves at the measured rate. `None` until a rate is known.
    pub remaining_ms: Option<u64>,
    /// Running moves first, then blocked and queued ones. At most [`Status::MOVES_MAX`] are listed.
    pub moves: Vec<MoveStatus>,
    pub drains: Vec<DrainStatus>,
    /// Conditions that need an operator.
    pub alerts: Vec<Alert>,
    /// Planned automatic actions, as sentences: "broker 4 is offline; its replicas are replaced in 12 min".
    pub notes: Vec<String>,
}

impl Status {
    /// The maximum length of [`Status::moves`].
    pub const MOVES_MAX: usize = 1_000;

    /// Returns whether no partition is moving or has to move.
    pub fn is_idle(&self) -> bool {
        self.running + self.queued + self.blocked == 0
    }
}

/// The state of one partition that is moving or has to move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveStatus {
    pub topic: String,
    pub partition: i32,
    /// The replicas without those that are still being added.
    pub replicas: Vec<i32>,
    /// Empty if no valid target exists.
    pub new_replicas: Vec<i32>,
    pub reason: MoveReason,
    /// A reassignment is in progress. It can be blocked nevertheless.
    pub started: bool,
    pub blocked: Option<Blocked>,
    pub remaining_bytes: u64,
    /// The estimated time at the measured rate. `None` until a rate is known.
    pub remaining_ms: Option<u64>,
}

/// The progress of a drain. The broker stays draining until the drain is cancelled or the broker is unregistered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainStatus {
    pub broker: i32,
    /// The replicas that the broker still has. The drain is complete at 0.
    pub replicas: usize,
    /// The number of these replicas whose move is blocked.
    pub blocked: usize,
    pub options: DrainOptions,
}

/// A condition that the balancer does not resolve by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    pub code: AlertCode,
    /// The condition and the fix.
    pub message: String,
}

/// The type of an [`Alert`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AlertCode {
    /// A whole rack or a third of the brokers is offline, so their replicas are not replaced.
    Outage,
    /// A disk is above the threshold, and no other broker has enough space to relieve it.
    DiskFull,
}

impl JsonRequest for BalancerRequest {
    type Message = balancer::Request;

    fn message(body: Bytes) -> Self::Message {
        balancer::Request { body }
    }
}

impl From<&TopicPartition> for PartitionName {
    fn from(partition: &TopicPartition) -> Self {
        Self { topic: partition.topic.to_string(), partition: partition.partition }
    }
}
