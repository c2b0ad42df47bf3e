//! The records of a consumer group, as Kafka 4.4 writes them.

use protocol_codec::coordinator_records::consumer_offsets::consumer_group_current_member_assignment::TopicPartitions;
use protocol_codec::coordinator_records::consumer_offsets::consumer_group_member_metadata::{
    ClassicMemberMetadata, ClassicProtocol,
};
use protocol_codec::coordinator_records::consumer_offsets::consumer_group_target_assignment_member::TopicPartition;
use protocol_codec::coordinator_records::consumer_offsets::{
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataValue,
    ConsumerGroupRegularExpressionValue, ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataValue, Key, Value,
};
use protocol_codec::{StrBytes, Uuid};

use super::group::{Consumer, ConsumerGroup, ResolvedRegex};
use super::member::{ClassicMetadata, Subscription};
use crate::group::assignor::Partitions;
use crate::group::modern::group::Records;
use crate::group::modern::reconciliation::{CurrentAssignment, PartitionEpochs};
use crate::group::modern::record::{common_records, record, record_keys};
use crate::group::record::GroupRecord;

record_keys! {
    fn epoch_key(group_id) -> ConsumerGroupMetadata(ConsumerGroupMetadataKey);
    fn assignment_key(group_id) -> ConsumerGroupTargetAssignmentMetadata(ConsumerGroupTargetAssignmentMetadataKey);
    fn member_key(group_id, member_id) -> ConsumerGroupMemberMetadata(ConsumerGroupMemberMetadataKey);
    fn target_key(group_id, member_id) -> ConsumerGroupTargetAssignmentMember(ConsumerGroupTargetAssignmentMemberKey);
    fn current_key(group_id, member_id) -> ConsumerGroupCurrentMemberAssignment(ConsumerGroupCurrentMemberAssignmentKey);
    fn pattern_key(group_id, regular_expression) -> ConsumerGroupRegularExpression(ConsumerGroupRegularExpressionKey);
    fn partition_metadata_key(group_id) -> ConsumerGroupPartitionMetadata(ConsumerGroupPartitionMetadataKey);
}

impl Records for Consumer {
    type Resource = Uuid;
    type MemberMetadata = Subscription;

    fn member_record(
        group: &StrBytes,
        member_id: &StrBytes,
        metadata: &Subscription,
    ) -> GroupRecord {
        let value = ConsumerGroupMemberMetadataValue {
            instance_id: metadata.instance_id.clone(),
            rack_id: metadata.rack_id.clone(),
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            subscribed_topic_names: metadata.topics.iter().cloned().collect(),
            subscribed_topic_regex: metadata.pattern.clone(),
            rebalance_timeout_ms: metadata.rebalance_timeout_ms,
            server_assignor: metadata.assignor.clone(),
            classic_member_metadata: metadata.classic.as_ref().map(classic),
        };
        record(member_key(group, member_id), Some(Value::ConsumerGroupMemberMetadata(value)))
    }

    fn target_record(group: &StrBytes, member_id: &StrBytes, target: &Partitions) -> GroupRecord {
        let topic_partitions = target.iter().map(|(topic_id, partitions)| TopicPartition {
            topic_id: *topic_id,
            partitions: partitions.iter().copied().collect(),
        });
        let topic_partitions = topic_partitions.collect();
        let value = ConsumerGroupTargetAssignmentMemberValue { topic_partitions };
        let value = Value::ConsumerGroupTargetAssignmentMember(value);
        record(target_key(group, member_id), Some(value))
    }

    fn current_record(
        group: &StrBytes,
        member_id: &StrBytes,
        current: &CurrentAssignment<Uuid>,
    ) -> GroupRecord {
        let value = ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: current.epochs.current,
            previous_member_epoch: current.epochs.previous,
            state: current.state as i8,
            assigned_partitions: topic_partitions(&current.assigned),
            partitions_pending_revocation: topic_partitions(&current.revoking),
        };
        let value = Value::ConsumerGroupCurrentMemberAssignment(value);
        record(current_key(group, member_id), Some(value))
    }

    common_records!(ConsumerGroupTargetAssignmentMetadata(
        ConsumerGroupTargetAssignmentMetadataValue
    ));
}

/// Builds the group metadata record with the group epoch and the metadata hash.
pub(super) fn epoch(group: &StrBytes, epoch: i32, metadata_hash: i64) -> GroupRecord {
    let value = ConsumerGroupMetadataValue { epoch, metadata_hash };
    record(epoch_key(group), Some(Value::ConsumerGroupMetadata(value)))
}

fn classic(classic: &ClassicMetadata) -> ClassicMemberMetadata {
    let protocols = classic.protocols.iter();
    let protocols = protocols
        .map(|(name, metadata)| ClassicProtocol { name: name.clone(), metadata: metadata.clone() });
    ClassicMemberMetadata {
        session_timeout_ms: classic.session_timeout_ms,
        supported_protocols: protocols.collect(),
    }
}

fn topic_partitions(held: &PartitionEpochs<Uuid>) -> Vec<TopicPartitions> {
    let topics = held.iter().map(|(topic_id, partitions)| TopicPartitions {
        topic_id: *topic_id,
        partitions: partitions.keys().copied().collect(),
        assignment_epochs: Some(partitions.values().copied().collect()),
    });
    topics.collect()
}

/// Builds the record of a resolved pattern, or its tombstone if `matches` is `None`.
pub(super) fn pattern(
    group: &StrBytes,
    pattern: &StrBytes,
    matches: Option<&ResolvedRegex>,
) -> GroupRecord {
    let value = matches.map(|matches| ConsumerGroupRegularExpressionValue {
        topics: matches.topics.iter().cloned().collect(),
        version: matches.version,
        timestamp: matches.timestamp_ms,
    });
    record(pattern_key(group, pattern), value.map(Value::ConsumerGroupRegularExpression))
}

/// Returns the tombstones that delete a group.
pub(crate) fn tombstones(group: &ConsumerGroup) -> Vec<GroupRecord> {
    let id = &group.id;
    let patterns = group.specific.patterns.keys().map(|key| pattern(id, key, None));
    let mut records: Vec<GroupRecord> = patterns.collect();
    records.extend(group.members.keys().flat_map(|member| Consumer::member_tombstones(id, member)));
    if group.specific.has_partition_metadata {
        records.push(record(partition_metadata_key(id), None));
    }
    records.extend([assignment_key(id), epoch_key(id)].map(|key| record(key, None)));
    records
}
