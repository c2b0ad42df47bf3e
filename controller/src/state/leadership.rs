//! Updates leaders and ISRs when a broker is fenced, unfenced or restarted, or a log directory fails.

use std::sync::Arc;

use protocol_codec::{BrokerId, Uuid};

use super::DecisionContext;
use super::partition_update::{PartitionUpdate, await_recovery};
use crate::image::MetadataImage;
use crate::image::record::{MetadataRecord, PartitionChange};
use crate::image::topics::{
    LOST_DIRECTORY, PartitionRegistration, TopicImage, UNASSIGNED_DIRECTORY,
};

/// A change in a broker's state that affects its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BrokerEvent {
    /// The broker is fenced or shutting down. It loses all leaderships and leaves all ISRs.
    Deactivated(BrokerId),
    /// A log directory has failed. Its replicas lose their leaderships and leave the ISR.
    DirFailed(BrokerId, Uuid),
    /// A log directory is full but still readable. Its replicas leave the partitions that another ISR member can lead,
    /// and that keep `min.insync.replicas` without them.
    DirFull(BrokerId, Uuid),
    /// A log directory does not respond. Its replicas leave the partitions that a healthier replica can lead.
    DirHung(BrokerId, Uuid),
    /// The broker registers again with all its data, whether or not its shutdown was noticed.
    CleanRestart(BrokerId),
    /// The broker registers again and may have lost data, so it leaves all ISRs and ELRs (KIP-966).
    UncleanRestart(BrokerId),
    /// The broker is unfenced and may lead again.
    Unfenced(BrokerId),
}

/// Appends the changes for all partitions that the event affects.
pub(super) fn apply_event(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    event: BrokerEvent,
    out: &mut Vec<MetadataRecord>,
) {
    for (topic, partition_id, partition) in partitions(image) {
        if !event.affects(partition) {
            continue;
        }
        if let BrokerEvent::CleanRestart(id) | BrokerEvent::UncleanRestart(id) = event
            && partition.replicas == [id]
        {
            // The only replica stays the leader. If it may have lost records, it gets a new leader epoch. So does a tiered
            // one, because only the epoch distinguishes an upload that a shutdown has interrupted from one that a start
            // from old disks has abandoned.
            let is_possible_loss = event == BrokerEvent::UncleanRestart(id);
            if is_possible_loss || image.is_tiered(&topic.name) {
                out.push(MetadataRecord::PartitionChange(PartitionChange {
                    topic_id: topic.id,
                    partition_id,
                    leader: partition.leader.map(Some),
                    is_possible_loss,
                    ..PartitionChange::default()
                }));
            }
            continue;
        }
        let is_healthier = |id| match event {
            BrokerEvent::DirHung(hung, _) => {
                context.log_reports.disks.is_healthier(partition, id, hung)
            }
            _ => true,
        };
        // A slow leader is not replaced because one of its followers hangs.
        let is_suitable = |id| is_healthier(id) || partition.leader == Some(id);
        let may_lead = |id| {
            event.allows(id) && is_suitable(id) && may_lead(image, partition, id, event.returning())
        };
        let can_lead = |ids: &[BrokerId]| ids.iter().any(|id| may_lead(*id) && is_healthier(*id));
        let has_successor = match event {
            // A full leader still serves reads, and two full replicas must not take turns.
            BrokerEvent::DirFull(..) => can_lead(&partition.isr),
            BrokerEvent::DirHung(id, _) => {
                can_lead(&partition.isr)
                    || partition.isr == [id] && can_lead(&partition.eligible_leader_replicas)
            }
            _ => true,
        };
        if !has_successor {
            continue;
        }
        let config = context.rules.election(&image.configs, &topic.name);
        // Producers would gain nothing, and coordinators could no longer commit offsets or transaction markers.
        if matches!(event, BrokerEvent::DirFull(..))
            && partition.isr.len() <= partition.effective_min_isr(config.min_insync_replicas)
        {
            continue;
        }
        let mut update = PartitionUpdate::new(partition, config, &image.brokers, &may_lead);
        update.isr.retain(|id| event.allows(*id));
        if let BrokerEvent::UncleanRestart(broker_id) = event {
            update.lost = Some(broker_id);
        }
        let change = update.build(topic.id, partition_id).unwrap_or_else(|_| {
            // A restarted broker must not continue in its old role, because it may have lost records.
            matches!(event, BrokerEvent::CleanRestart(_) | BrokerEvent::UncleanRestart(_))
                .then(|| await_recovery(partition, topic.id, partition_id))
        });
        out.extend(change.map(MetadataRecord::PartitionChange));
    }
}

/// Returns whether a broker leads any partition.
pub(super) fn leads_any(image: &MetadataImage, broker_id: BrokerId) -> bool {
    partitions(image).any(|(_, _, partition)| partition.leader == Some(broker_id))
}

/// Returns whether a replica's broker is active and has the replica's log directory. The `returning` broker counts as
/// active.
pub(super) fn may_lead(
    image: &MetadataImage,
    partition: &PartitionRegistration,
    broker_id: BrokerId,
    returning: Option<BrokerId>,
) -> bool {
    let is_active = image.brokers.is_active(broker_id) || returning == Some(broker_id);
    is_active && has_directory(image, partition, broker_id)
}

/// Returns whether the broker is registered with the log directory that holds its replica.
pub(super) fn has_directory(
    image: &MetadataImage,
    partition: &PartitionRegistration,
    broker_id: BrokerId,
) -> bool {
    image.brokers.get(broker_id).is_some_and(|broker| match partition.directory(broker_id) {
        None | Some(LOST_DIRECTORY) => false,
        Some(UNASSIGNED_DIRECTORY) => true,
        Some(directory) => broker.log_dirs.is_empty() || broker.log_dirs.contains(&directory),
    })
}

impl BrokerEvent {
    fn affects(self, partition: &PartitionRegistration) -> bool {
        let is_leader_or_isr =
            |id: BrokerId| partition.leader == Some(id) || partition.isr.contains(&id);
        match self {
            BrokerEvent::Deactivated(id) | BrokerEvent::CleanRestart(id) => is_leader_or_isr(id),
            BrokerEvent::UncleanRestart(id) => {
                is_leader_or_isr(id) || partition.eligible_leader_replicas.contains(&id)
            }
            BrokerEvent::DirFailed(id, directory)
            | BrokerEvent::DirHung(id, directory)
            | BrokerEvent::DirFull(id, directory) => {
                is_leader_or_isr(id) && partition.directory(id) == Some(directory)
            }
            BrokerEvent::Unfenced(_) => partition.leader.is_none(),
        }
    }

    /// Returns whether the broker may lead and be in the ISR after the event.
    fn allows(self, broker_id: BrokerId) -> bool {
        match self {
            BrokerEvent::Deactivated(id)
            | BrokerEvent::DirFailed(id, _)
            | BrokerEvent::DirHung(id, _)
            | BrokerEvent::DirFull(id, _)
            | BrokerEvent::CleanRestart(id)
            | BrokerEvent::UncleanRestart(id) => id != broker_id,
            BrokerEvent::Unfenced(_) => true,
        }
    }

    fn returning(self) -> Option<BrokerId> {
        match self {
            BrokerEvent::Unfenced(id) => Some(id),
            _ => None,
        }
    }
}

/// Returns all partitions with their topics and indexes.
pub(super) fn partitions(
    image: &MetadataImage,
) -> impl Iterator<Item = (&Arc<TopicImage>, i32, &Arc<PartitionRegistration>)> {
    image.topics.iter().flat_map(|topic| {
        topic.numbered_partitions().map(move |(id, partition)| (topic, id, partition))
    })
}
