//! Logs leader and ISR changes. The cause is inferred from the other changes in the same metadata update.
//!
//! The leader logs each change, or every replica does if the partition has no leader. Simultaneous changes with the
//! same cause share one line.

mod grouping;

use std::fmt;
use std::sync::Arc;

use controller::MetadataImage;
use controller::image::topics::{LEADER_RECOVERING, PartitionRegistration};
use protocol_codec::{BrokerId, Offset};
use tracing::Level;

use self::grouping::{ChangeEntry, LoggedState};
use crate::Partition;
use crate::isr_reason::IsrReason;
use crate::leader::IsrChanged;

/// A change to a broker between two metadata images.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BrokerEvent {
    Unregistered,
    Restarted,
    Fenced,
    ShuttingDown,
    ReplicaRemoved,
    LostDirectory,
}

/// The cause of a new leader or leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LeaderChangeCause {
    /// An event on the previous leader.
    PreviousLeader(BrokerId, BrokerEvent),
    /// The partition had no leader before.
    ReplicaAvailable,
    /// A preferred leader election. Holds the previous leader.
    Preferred(BrokerId),
    Elected(BrokerId),
    /// The leader is unchanged, but the replica set has changed.
    Reassigned,
    NewEpoch,
}

/// The previous metadata image and the one that the broker has just applied.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ImageTransition<'a> {
    pub(crate) before: &'a MetadataImage,
    pub(crate) now: &'a MetadataImage,
}

impl ImageTransition<'_> {
    fn broker_event(
        self,
        broker_id: BrokerId,
        partition: &PartitionRegistration,
    ) -> Option<BrokerEvent> {
        let Some(now) = self.now.brokers.get(broker_id) else {
            return Some(BrokerEvent::Unregistered);
        };
        let before = self.before.brokers.get(broker_id);
        let directory = partition.directory(broker_id);
        if before.is_some_and(|before| before.epoch != now.epoch) {
            Some(BrokerEvent::Restarted)
        } else if now.in_controlled_shutdown {
            Some(BrokerEvent::ShuttingDown)
        } else if now.fenced {
            Some(BrokerEvent::Fenced)
        } else if directory.is_none() {
            Some(BrokerEvent::ReplicaRemoved)
        } else if before.is_some_and(|before| before.log_dirs.len() > now.log_dirs.len())
            && directory.is_some_and(|directory| !now.log_dirs.contains(&directory))
        {
            Some(BrokerEvent::LostDirectory)
        } else {
            None
        }
    }

    fn cause(
        self,
        before: &PartitionRegistration,
        now: &PartitionRegistration,
    ) -> LeaderChangeCause {
        if before.leader == now.leader {
            let is_moved = before.replicas != now.replicas;
            return if is_moved {
                LeaderChangeCause::Reassigned
            } else {
                LeaderChangeCause::NewEpoch
            };
        }
        let Some(previous_leader) = before.leader else {
            return LeaderChangeCause::ReplicaAvailable;
        };
        match self.broker_event(previous_leader, now) {
            Some(event) => LeaderChangeCause::PreviousLeader(previous_leader, event),
            None if now.leader.is_some_and(|id| now.replicas.first() == Some(&id)) => {
                LeaderChangeCause::Preferred(previous_leader)
            }
            None => LeaderChangeCause::Elected(previous_leader),
        }
    }

    /// Logs the leader changes of local partitions and the ISR changes of those that this broker leads. Returns the
    /// number of unclean elections that this broker won.
    pub(crate) fn log_changes(
        self,
        node_id: BrokerId,
        local: &[Arc<Partition>],
        isr: &[(Arc<Partition>, IsrChanged)],
    ) -> u64 {
        let leaders: Vec<_> =
            local.iter().filter_map(|replica| self.leadership(node_id, replica)).collect();
        let unclean = leaders.iter().filter(|change| change.level == Level::ERROR).count();
        let isr = isr.iter().map(|(partition, isr)| self.isr(partition, isr));
        grouping::log_all(leaders.into_iter().chain(isr));
        unclean as u64
    }

    /// Returns the log entry for a new leader or epoch. New partitions, and single-replica partitions after a clean
    /// election, are not logged.
    fn leadership(self, node_id: BrokerId, partition: &Partition) -> Option<ChangeEntry> {
        let registration = |image: &MetadataImage| {
            let topic = image.topics.by_id(&partition.topic_id())?;
            topic.partition(partition.topic_partition().partition).cloned()
        };
        let before = registration(self.before)?;
        let now = registration(self.now)?;
        let is_unclean = is_unclean_election(&before, &now);
        if before.leader_epoch == now.leader_epoch || now.replicas.len() <= 1 && !is_unclean {
            return None;
        }
        let cause = self.cause(&before, &now);
        let epoch = now.leader_epoch;
        let isr = now.isr.clone();
        let end = partition.log().map(|log| log.log_end_offset());
        let partition = partition.topic_partition();
        let (level, summary) = if now.leader.is_none() {
            (Level::WARN, format!("Partition has no leader: {cause}"))
        } else if let Some(leader) = now.leader.filter(|leader| *leader != node_id) {
            let epoch = epoch.0;
            let end = Offset::to_wire(end);
            tracing::debug!(%partition, epoch, end, ?isr, "Broker {leader} is now the leader: {cause}");
            return None;
        } else if is_unclean {
            let summary = "Unclean leader election: this broker is now the leader, but no available replica was \
                        known to have all acknowledged records, so some may be lost";
            (Level::ERROR, summary.to_owned())
        } else {
            (Level::INFO, format!("This broker is now the leader: {cause}"))
        };
        let detail = summary.clone();
        let partition = partition.clone();
        Some(ChangeEntry {
            level,
            summary,
            detail,
            partition,
            state: Some(LoggedState { epoch, end, isr }),
        })
    }

    /// Returns the log entry for an ISR change of a partition that this broker leads.
    fn isr(self, partition: &Partition, changed: &IsrChanged) -> ChangeEntry {
        let IsrChanged { before, now, reasons } = changed;
        let (causes, details) = if reasons.is_empty() {
            let causes = self.causes_of_isr(partition, changed);
            (causes.clone(), causes)
        } else {
            let details = reasons.iter().map(ToString::to_string).collect();
            (reasons.iter().map(IsrReason::cause).collect(), details)
        };
        ChangeEntry {
            level: Level::INFO,
            summary: format!("ISR changed: {}", causes.join(", ")),
            detail: format!("ISR {now:?}, was {before:?}: {}", details.join(", ")),
            partition: partition.topic_partition().clone(),
            state: None,
        }
    }

    /// Returns the causes of an ISR change that this broker did not request.
    fn causes_of_isr(self, partition: &Partition, changed: &IsrChanged) -> Vec<String> {
        let topic = self.now.topics.by_id(&partition.topic_id());
        let index = partition.topic_partition().partition;
        let registration = topic.and_then(|topic| topic.partition(index));
        let left = changed.before.iter().filter(|id| !changed.now.contains(id));
        let causes = left.filter_map(|id| {
            let event = self.broker_event(*id, registration?)?;
            Some(format!("broker {id} {event}"))
        });
        let causes: Vec<String> = causes.collect();
        if causes.is_empty() { vec!["changed by the controller".to_owned()] } else { causes }
    }
}

/// Returns whether the controller has just elected a leader that may lack committed records.
fn is_unclean_election(before: &PartitionRegistration, now: &PartitionRegistration) -> bool {
    let is_elected = now.leader.is_some() && now.leader != before.leader;
    is_elected && now.leader_recovery_state == LEADER_RECOVERING
}

impl fmt::Display for BrokerEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unregistered => "was unregistered",
            Self::Restarted => "has restarted",
            Self::Fenced => "was fenced",
            Self::ShuttingDown => "is shutting down",
            Self::ReplicaRemoved => "is no longer a replica",
            Self::LostDirectory => "has lost a log directory",
        })
    }
}

impl fmt::Display for LeaderChangeCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PreviousLeader(id, event) => write!(f, "broker {id} {event}"),
            Self::ReplicaAvailable => f.write_str("an eligible replica became available"),
            Self::Preferred(id) => {
                write!(f, "preferred leader election, the previous leader was broker {id}")
            }
            Self::Elected(id) => write!(f, "leader election, the previous leader was broker {id}"),
            Self::Reassigned => f.write_str("same leader, new replica set"),
            Self::NewEpoch => f.write_str("same leader, new epoch"),
        }
    }
}

#[cfg(test)]
mod tests;
