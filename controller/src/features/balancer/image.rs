//! The persistent state of the balancer: draining and new brokers, the queue of moves, and manually assigned topics.

use std::fmt;

use imbl::OrdMap;
use protocol_codec::{BrokerId, Uuid};
use serde::{Deserialize, Serialize};

/// Identifies a partition by topic ID and index.
pub type PartitionId = (Uuid, i32);

/// The compromises that a drain or a plan may make if no better target exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DrainOptions {
    /// Lower the replication factor of a partition that all remaining brokers already have.
    pub allow_fewer_replicas: bool,
    /// Accept a target that spans fewer racks than the partition does now.
    pub allow_fewer_racks: bool,
}

/// A broker that needs more or fewer replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BrokerMark {
    /// The broker has not yet received its share of the existing replicas.
    New,
    /// The broker gets no new replicas, and the balancer moves its replicas to other brokers.
    Draining(DrainOptions),
}

/// The marks by broker. They are part of [`crate::image::brokers::BrokersImage`], because replica placement reads them.
pub type BrokerMarks = OrdMap<BrokerId, BrokerMark>;

/// The reason for a move, in priority order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MoveReason {
    /// A replica is on a broker that has been offline for `barnabas.balance.lost.broker.ms`.
    LostBroker,
    /// A replica is on a draining broker.
    Drain,
    /// An operator submitted the move.
    Requested,
    /// A replica is in a log directory whose usage exceeds `barnabas.balance.disk.percent`.
    FullDisk,
    /// The partition can span more racks.
    RackRepair,
    /// A new broker gets its share of the replicas.
    NewBroker,
    /// Another tool, or the controller itself, started the reassignment. Such a move is never in the queue.
    External,
}

impl fmt::Display for MoveReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LostBroker => "lost broker",
            Self::Drain => "drain",
            Self::Requested => "requested",
            Self::FullDisk => "full disk",
            Self::RackRepair => "rack repair",
            Self::NewBroker => "new broker",
            Self::External => "external",
        })
    }
}

/// The target of a partition. A reassignment belongs to the balancer if and only if its partition has a target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QueuedMove {
    /// The final replicas, preferred leader first.
    pub target: Vec<BrokerId>,
    pub reason: MoveReason,
}

/// The mark of a topic whose replicas an operator chose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ManualTopic {
    /// The time of the last AlterPartitionReassignments request in ms since the Unix epoch, if there was one.
    pub reassigned_ms: Option<i64>,
}

/// A change to the [`BalancerImage`]. `None` removes the entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum BalancerRecord {
    Broker { broker_id: BrokerId, mark: Option<BrokerMark> },
    Move { partition: PartitionId, queued: Option<QueuedMove> },
    ManualTopic { topic_id: Uuid, manual: Option<ManualTopic> },
    Paused(bool),
}

/// The state that a new active controller needs to continue the work of the balancer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BalancerImage {
    /// The queue, which includes the running moves.
    pub moves: OrdMap<PartitionId, QueuedMove>,
    /// The topics whose replicas an operator chose.
    pub manual_topics: OrdMap<Uuid, ManualTopic>,
    pub is_paused: bool,
}

impl BalancerImage {
    pub(crate) fn replay(&mut self, record: &BalancerRecord, marks: &mut BrokerMarks) {
        match record {
            BalancerRecord::Broker { broker_id, mark } => set(marks, *broker_id, *mark),
            BalancerRecord::Move { partition, queued } => {
                set(&mut self.moves, *partition, queued.clone());
            }
            BalancerRecord::ManualTopic { topic_id, manual } => {
                set(&mut self.manual_topics, *topic_id, *manual);
            }
            BalancerRecord::Paused(is_paused) => self.is_paused = *is_paused,
        }
    }

    pub(crate) fn remove_topic(&mut self, topic_id: Uuid) {
        self.manual_topics.remove(&topic_id);
        let queued = self.moves.range((topic_id, 0)..=(topic_id, i32::MAX));
        for partition in queued.map(|(partition, _)| *partition).collect::<Vec<_>>() {
            self.moves.remove(&partition);
        }
    }

    /// Returns the records that rebuild this state.
    pub(crate) fn records(&self, marks: &BrokerMarks) -> impl Iterator<Item = BalancerRecord> {
        let brokers = marks
            .iter()
            .map(|(id, mark)| BalancerRecord::Broker { broker_id: *id, mark: Some(*mark) });
        let moves = self.moves.iter().map(|(partition, queued)| BalancerRecord::Move {
            partition: *partition,
            queued: Some(queued.clone()),
        });
        let manual = self.manual_topics.iter().map(|(id, manual)| BalancerRecord::ManualTopic {
            topic_id: *id,
            manual: Some(*manual),
        });
        brokers
            .chain(moves)
            .chain(manual)
            .chain(self.is_paused.then_some(BalancerRecord::Paused(true)))
    }
}

fn set<K: Ord + Clone, V: Clone>(map: &mut OrdMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}
