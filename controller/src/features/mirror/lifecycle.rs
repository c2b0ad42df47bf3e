//! The changes to existing mirror topics: their states, leader epochs, partitions and configs.
//!
//! Invariant: an entry that changes [`MirrorState::is_copying`] also raises the leader epoch of every partition.

use protocol_codec::{ErrorCode, LeaderEpoch, Uuid};

use super::commands::{
    MirrorChange, MirrorReport, MirrorTopicChange as Change, TruncatePartition, TruncateTopic,
};
use super::image::MirrorState::{
    Blocked, CuttingOver, Draining, Failed, Mirroring, Repairing, Returned, Returning, Truncating,
    Writable,
};
use super::{ChangeDecision, conflict, raised};
use crate::config_rules::ConfigMap;
use crate::error::ApiError;
use crate::features::mirror::image::{
    Cutover, CutoverPoint, DeleteRetention, FenceState, FencedConfigs, MirrorPartition,
    MirrorRecord, MirrorState, MirrorTopic, PartitionId, SourceFence, is_local_config,
};
use crate::image::MetadataImage;
use crate::image::configs::ConfigResource;
use crate::image::record::MetadataRecord;
use crate::image::topics::{PartitionRegistration, TopicImage};
use crate::state::alter_configs::{ConfigChange, ConfigOperation, ConfigOperations};
use crate::state::{alter_configs, create_partitions, elections};

/// Returns the state to which `change` leads, or `None` if `state` does not allow it.
fn next_state(state: &MirrorState, change: &Change) -> Option<MirrorState> {
    Some(match (change, state) {
        (Change::Drain(..), Mirroring | Draining) => Draining,
        (Change::CancelDrain, Draining) => Mirroring,
        (Change::Promote(_), Draining) => CuttingOver,
        (Change::Failover(_), _) if state.is_copying() => CuttingOver,
        (Change::Fail(reason), _) if state.is_copying() => Failed { reason: reason.clone() },
        (Change::CancelResync, Blocked) => Writable,
        (Change::BeginRepair, Writable | Repairing | Returning) => Repairing,
        (Change::FinishRepair(_), Repairing) => Writable,
        (Change::BeginReturn, Writable) => Returning,
        (Change::FinishReturn, Returning) => Returned,
        (Change::CancelTransfer, Repairing | Returning | Returned) => Writable,
        _ => return None,
    })
}

/// Returns whether `topic` already shows the effect of `change`, which then succeeds in any state epoch.
fn is_repeated(topic: &MirrorTopic, change: &Change) -> bool {
    let is_fence_wanted =
        topic.source_fence.as_ref().is_some_and(|it| it.state == FenceState::Wanted);
    match (change, &topic.state) {
        (Change::Drain(promotion, configs), Draining) => {
            topic.promotion == Some(*promotion) && (configs.is_none() || is_fence_wanted)
        }
        (Change::LiftSourceFence, _) => !is_fence_wanted,
        (Change::ReplaceSourceFence(_, fence), _) => *fence == topic.source_fence,
        (Change::CancelDrain, Mirroring)
        | (Change::CancelResync | Change::CancelTransfer, Writable)
        | (Change::BeginReturn, Returning)
        | (Change::FinishReturn, Returned)
        | (Change::Promote(_) | Change::Failover(_), CuttingOver | Writable)
        | (Change::Fail(_), Failed { .. }) => true,
        _ => false,
    }
}

impl ChangeDecision<'_> {
    pub(super) fn change_topic(
        &mut self,
        topic_id: Uuid,
        state_epoch: u64,
        change: &Change,
    ) -> Result<(), ApiError> {
        let (topic, current) = find(self.image, topic_id)?;
        if is_repeated(current, change) {
            return Ok(());
        }
        if state_epoch != current.state_epoch {
            return Err(conflict(format_args!("The state of mirror topic {}", topic.name)));
        }
        let mut next = current.clone();
        match (change, &current.state) {
            (Change::AddPartitions(epochs), Mirroring | Draining) => {
                self.add_partitions(topic, epochs)?
            }
            (Change::SetConfigs(configs), state) if state.is_copying() => {
                self.set_configs(topic, configs)?
            }
            (Change::Checkpoint(at_ms), Mirroring | Draining) => {
                next.complete_at_ms = *at_ms;
                next.is_initial_copy = false;
            }
            (Change::SetDeleteRetention(ms), _) => {
                next.delete_retention = Some(delete_retention(current, *ms, self.context.now_ms));
            }
            (Change::LiftSourceFence, state) if *state != Draining => {
                next.source_fence = lifting(current)
            }
            (Change::ReplaceSourceFence(version, fence), _) => {
                if current.source_fence.as_ref().map(|it| it.version) != Some(*version) {
                    return Err(conflict(format_args!("The source fence of topic {}", topic.name)));
                }
                next.source_fence.clone_from(fence);
            }
            _ => return self.change_state(topic, next, change),
        }
        if next != *current {
            self.write(MirrorRecord::Topic(topic_id, next));
        }
        Ok(())
    }

    fn change_state(
        &mut self,
        topic: &TopicImage,
        mut next: MirrorTopic,
        change: &Change,
    ) -> Result<(), ApiError> {
        let state = next_state(&next.state, change).ok_or_else(|| wrong_state(topic, &next))?;
        match change {
            Change::Drain(promotion, configs) => {
                next.promotion = Some(*promotion);
                if let Some(configs) = configs {
                    next.source_fence = Some(fencing(&next, configs));
                }
            }
            Change::CancelDrain => next.source_fence = lifting(&next),
            Change::Promote(earliest_ms) | Change::Failover(earliest_ms) => {
                next.is_forced |= matches!(change, Change::Failover(_));
                // A failback compares this time with the clock of another cluster, so it must not be ahead.
                next.cutover_ms = (*earliest_ms).max(next.complete_at_ms.saturating_add(1));
                for (index, partition) in topic.numbered_partitions() {
                    let mut entry = self.entry((topic.id, index));
                    if entry.truncate_to.is_some() {
                        // An interrupted truncation leaves records from the time of the previous cutover.
                        next.cutover_ms = next.complete_at_ms;
                    }
                    entry.first_local_epoch = Some(partition.leader_epoch.next());
                    self.write(MirrorRecord::Partition((topic.id, index), entry));
                }
            }
            Change::FinishRepair(offsets) => {
                for (index, offset) in (0..topic.partition_count()).zip(offsets) {
                    let id = (topic.id, index);
                    let entry = MirrorPartition { repaired_to: Some(*offset), ..self.entry(id) };
                    self.write(MirrorRecord::Partition(id, entry));
                }
            }
            _ => {}
        }
        if !state.is_copying() {
            self.advance_epochs(topic);
        }
        self.enter(topic.id, &next, state);
        Ok(())
    }

    fn enter(&mut self, topic_id: Uuid, current: &MirrorTopic, state: MirrorState) {
        let state_epoch = current.state_epoch + 1;
        let state_since_ms = self.context.now_ms;
        let promotion = current.promotion.filter(|_| state == Draining);
        let next = MirrorTopic { state, state_epoch, state_since_ms, promotion, ..current.clone() };
        self.write(MirrorRecord::Topic(topic_id, next));
    }

    fn entry(&self, id: PartitionId) -> MirrorPartition {
        self.image.mirrors.partition(id).cloned().unwrap_or_default()
    }

    /// Makes the logs reject the appends that are in progress, and restarts the tasks of their leaders.
    fn advance_epochs(&mut self, topic: &TopicImage) {
        for (index, partition) in topic.numbered_partitions() {
            self.set_epoch((topic.id, index), partition, partition.leader_epoch.next());
        }
    }

    fn set_epoch(
        &mut self,
        (topic_id, partition_id): PartitionId,
        current: &PartitionRegistration,
        leader_epoch: LeaderEpoch,
    ) {
        let partition_epoch = current.partition_epoch + 1;
        let registration =
            PartitionRegistration { leader_epoch, partition_epoch, ..current.clone() };
        self.out.push(MetadataRecord::Partition { topic_id, partition_id, registration });
    }

    fn add_partitions(
        &mut self,
        topic: &TopicImage,
        source_epochs: &[LeaderEpoch],
    ) -> Result<(), ApiError> {
        let epochs = source_epochs.get(topic.partitions().len()..).unwrap_or_default();
        let Some(first) = topic.partition(0).filter(|_| !epochs.is_empty()) else { return Ok(()) };
        let replicas = first.replicas.len().saturating_sub(first.removing_replicas.len());
        let added = create_partitions::auto_assigned_partitions(
            self.image,
            &topic.name,
            epochs.len(),
            replicas,
            self.random,
        )?;
        let topic_id = topic.id;
        let indexes = topic.partition_count()..;
        for ((partition_id, mut registration), epoch) in indexes.zip(added).zip(epochs) {
            registration.leader_epoch = super::initial_epoch(self.image, *epoch)?;
            self.out.push(MetadataRecord::Partition { topic_id, partition_id, registration });
        }
        self.check_limits()
    }

    fn set_configs(&mut self, topic: &TopicImage, configs: &ConfigMap) -> Result<(), ApiError> {
        let image = self.image;
        let resource = ConfigResource::topic(topic.name.clone());
        let existing = image.configs.get(&resource).into_iter().flatten();
        let removed = existing
            .filter(|(name, _)| !is_local_config(name) && !configs.contains_key(*name))
            .map(|(name, _)| (name.clone(), ConfigOperation::Delete));
        let set = configs
            .iter()
            .map(|(name, value)| (name.clone(), ConfigOperation::Set(Some(value.clone()))));
        let operations = ConfigOperations::Incremental(removed.chain(set).collect());
        let change = ConfigChange { resource, operations };
        alter_configs::alter(image, &change, self.context, &mut self.out)?;
        elections::apply_min_isr_change(image, self.context, &mut self.out);
        self.check_limits()
    }

    pub(super) fn block(&mut self, request: &TruncateTopic) -> Result<(), ApiError> {
        let image = self.image;
        let topic = image.topics.by_id(&request.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let initial = self.initial_state(&request.mirror, &topic.name, request.source_topic_id)?;
        if let Some(current) = image.mirrors.read_only(&topic.id)
            && current.state != Returned
        {
            let is_repeated = current.state == Blocked;
            return if is_repeated { Ok(()) } else { Err(wrong_state(topic, current)) };
        }
        check_truncation(image, topic, request)?;
        self.advance_epochs(topic);
        // Existing cutover points belong to the topic's previous mirror.
        let current = image.mirrors.topic(&topic.id).unwrap_or(&initial);
        self.enter(topic.id, current, Blocked);
        Ok(())
    }

    pub(super) fn truncate(&mut self, request: &TruncateTopic) -> Result<(), ApiError> {
        let (topic, current) = find(self.image, request.topic_id)?;
        let initial = self.initial_state(&request.mirror, &topic.name, request.source_topic_id)?;
        if current.state != Blocked {
            let is_repeated =
                current.mirror == request.mirror && matches!(current.state, Truncating | Mirroring);
            return if is_repeated { Ok(()) } else { Err(wrong_state(topic, current)) };
        }
        check_truncation(self.image, topic, request)?;
        for ((index, partition), requested) in topic.numbered_partitions().zip(&request.partitions)
        {
            let TruncatePartition { point, source_first_epoch } = *requested;
            let id = (topic.id, index);
            let source = source_first_epoch.max(point.last_epoch).unwrap_or(LeaderEpoch(0));
            self.set_epoch(id, partition, raised(source)?.max(partition.leader_epoch.next()));
            let entry = MirrorPartition { truncate_to: Some(point), ..Default::default() };
            self.write(MirrorRecord::Partition(id, entry));
        }
        let has_same_source = current.mirror == request.mirror;
        let previous = MirrorTopic {
            state_epoch: current.state_epoch,
            complete_at_ms: request.complete_at_ms,
            is_initial_copy: has_same_source && current.is_forced && current.is_initial_copy,
            delete_retention: current.delete_retention.filter(|_| has_same_source),
            // The source receives the writes again. The source of a previous mirror stays fenced.
            source_fence: lifting(current).filter(|_| has_same_source),
            ..initial
        };
        self.enter(topic.id, &previous, Truncating);
        Ok(())
    }

    pub(super) fn raise_epoch(
        &mut self,
        id: PartitionId,
        source_epoch: LeaderEpoch,
    ) -> Result<(), ApiError> {
        let (topic, current) = find(self.image, id.0)?;
        let partition = topic.partition(id.1).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if !current.state.is_copying() {
            return Err(wrong_state(topic, current));
        }
        if MirrorChange::needs_raise(partition.leader_epoch, source_epoch) {
            self.set_epoch(id, partition, raised(source_epoch)?);
        }
        Ok(())
    }

    pub(super) fn report(
        &mut self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        report: &MirrorReport,
    ) -> Result<(), ApiError> {
        let (topic, current) = find(self.image, id.0)?;
        let partition = topic.partition(id.1).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let expected = partition.leader_epoch;
        if leader_epoch != expected {
            let message = format!("Expected leader epoch {expected}, but got {leader_epoch}.");
            return Err(ApiError::new(ErrorCode::FencedLeaderEpoch, message));
        }
        let entry = self.entry(id);
        let (entry, next) = match (report, &current.state) {
            (MirrorReport::Failed(reason), _) => {
                return self.change_topic(id.0, current.state_epoch, &Change::Fail(reason.clone()));
            }
            (MirrorReport::Transactional, _) => {
                if !current.has_transactions {
                    let next = MirrorTopic { has_transactions: true, ..current.clone() };
                    self.write(MirrorRecord::Topic(id.0, next));
                }
                return Ok(());
            }
            (MirrorReport::CutOver(_), _) if entry.cutover.is_some() => return Ok(()),
            (MirrorReport::Truncated, _) if entry.truncate_to.is_none() => return Ok(()),
            (MirrorReport::CutOver(Cutover { point, aborted }), CuttingOver) => {
                let aborted = aborted.iter().take(Cutover::ABORTED_MAX).copied().collect();
                // A failover keeps the records that were not truncated yet, but the source does not have them.
                let common = entry.truncate_to.unwrap_or(*point);
                let point = CutoverPoint {
                    end_offset: point.end_offset.min(common.end_offset),
                    last_epoch: point.last_epoch.min(common.last_epoch),
                };
                let cutover = Some(Cutover { point, aborted });
                (MirrorPartition { cutover, truncate_to: None, ..entry }, Writable)
            }
            (MirrorReport::Truncated, Truncating) => (MirrorPartition::default(), Mirroring),
            _ => return Err(wrong_state(topic, current)),
        };
        self.write(MirrorRecord::Partition(id, entry));
        if is_last_report(self.image, topic, id.1) {
            self.enter(id.0, current, next);
        }
        Ok(())
    }
}

/// Returns the history of `delete.retention.ms` after the source has reported `current_ms`.
fn delete_retention(topic: &MirrorTopic, current_ms: i64, now_ms: i64) -> DeleteRetention {
    let known = topic.delete_retention.unwrap_or(DeleteRetention::new(current_ms));
    if known.current_ms == current_ms {
        return known;
    }
    let earlier_ms = known.lowest_since(topic.complete_at_ms);
    DeleteRetention { current_ms, earlier_ms, changed_at_ms: now_ms }
}

fn lifting(topic: &MirrorTopic) -> Option<SourceFence> {
    topic.source_fence.as_ref().map(|fence| match fence.state {
        FenceState::Wanted => fence.with_state(FenceState::Lifting),
        FenceState::Lifting | FenceState::Lifted => fence.clone(),
    })
}

fn fencing(topic: &MirrorTopic, original_configs: &FencedConfigs) -> SourceFence {
    match &topic.source_fence {
        Some(fence) => fence.with_state(FenceState::Wanted),
        None => SourceFence { original_configs: original_configs.clone(), ..Default::default() },
    }
}

fn check_truncation(
    image: &MetadataImage,
    topic: &TopicImage,
    request: &TruncateTopic,
) -> Result<(), ApiError> {
    if image.mirrors.topic(&topic.id).map(|it| it.state_epoch) != request.state_epoch
        || topic.partitions().len() != request.partitions.len()
    {
        return Err(conflict(format_args!("Topic {}", topic.name)));
    }
    for (index, requested) in (0..).zip(&request.partitions) {
        let uploaded = image.tier.pointer((topic.id, index)).end_offset;
        if uploaded > requested.point.end_offset {
            return Err(ApiError::invalid(format!(
                "Partition {}-{index} cannot be truncated to offset {}, because it is in tiered storage up to offset \
                 {uploaded}. Delete the topic on this cluster to mirror it from the start.",
                topic.name, requested.point.end_offset
            )));
        }
    }
    Ok(())
}

/// Returns whether all other partitions have reported. Reports mostly arrive in index order, so the search starts
/// after `index`.
fn is_last_report(image: &MetadataImage, topic: &TopicImage, index: i32) -> bool {
    let mut others = (index + 1..topic.partition_count()).chain(0..index);
    others.all(|other| {
        image.mirrors.partition((topic.id, other)).is_none_or(|entry| entry.cutover.is_some())
    })
}

fn find(image: &MetadataImage, topic_id: Uuid) -> Result<(&TopicImage, &MirrorTopic), ApiError> {
    let topic = image.topics.by_id(&topic_id).map(|topic| &**topic);
    topic.zip(image.mirrors.topic(&topic_id)).ok_or_else(|| {
        ApiError::new(ErrorCode::UnknownTopicId, format!("No mirror topic has the ID {topic_id}."))
    })
}

fn wrong_state(topic: &TopicImage, current: &MirrorTopic) -> ApiError {
    ApiError::invalid(format!(
        "Topic {} is in the state `{}`, which does not allow this change. See `barnabas mirror describe {}`.",
        topic.name,
        current.state.name(),
        current.mirror
    ))
}
