//! The records of a share group, as Kafka 4.4 writes them.

use std::collections::BTreeMap;

use protocol_codec::coordinator_records::consumer_offsets::share_group_current_member_assignment::TopicPartitions;
use protocol_codec::coordinator_records::consumer_offsets::share_group_state_partition_metadata::{
    TopicInfo, TopicPartitionsInfo,
};
use protocol_codec::coordinator_records::consumer_offsets::share_group_target_assignment_member::TopicPartition;
use protocol_codec::coordinator_records::consumer_offsets::{
    Key, ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue,
    ShareGroupMetadataValue, ShareGroupStatePartitionMetadataValue,
    ShareGroupTargetAssignmentMemberValue, ShareGroupTargetAssignmentMetadataValue, Value,
};
use protocol_codec::{StrBytes, Uuid};

use super::group::{Share, ShareGroup, ShareMemberMetadata};
use crate::group::assignor::Partitions;
use crate::group::modern::group::Records;
use crate::group::modern::reconciliation::CurrentAssignment;
use crate::group::modern::record::{common_records, record, record_keys};
use crate::group::record::GroupRecord;
use crate::group::share_states::{NamedPartitions, StatePartitions};

record_keys! {
    fn epoch_key(group_id) -> ShareGroupMetadata(ShareGroupMetadataKey);
    fn assignment_key(group_id) -> ShareGroupTargetAssignmentMetadata(ShareGroupTargetAssignmentMetadataKey);
    fn member_key(group_id, member_id) -> ShareGroupMemberMetadata(ShareGroupMemberMetadataKey);
    fn target_key(group_id, member_id) -> ShareGroupTargetAssignmentMember(ShareGroupTargetAssignmentMemberKey);
    fn current_key(group_id, member_id) -> ShareGroupCurrentMemberAssignment(ShareGroupCurrentMemberAssignmentKey);
    fn states_key(group_id) -> ShareGroupStatePartitionMetadata(ShareGroupStatePartitionMetadataKey);
}

impl Records for Share {
    type Resource = Uuid;
    type MemberMetadata = ShareMemberMetadata;

    fn member_record(
        group: &StrBytes,
        member_id: &StrBytes,
        metadata: &ShareMemberMetadata,
    ) -> GroupRecord {
        let value = ShareGroupMemberMetadataValue {
            rack_id: metadata.rack_id.clone(),
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            subscribed_topic_names: metadata.topics.iter().cloned().collect(),
        };
        record(member_key(group, member_id), Some(Value::ShareGroupMemberMetadata(value)))
    }

    fn target_record(group: &StrBytes, member_id: &StrBytes, target: &Partitions) -> GroupRecord {
        let topic_partitions = target.iter().map(|(topic_id, partitions)| TopicPartition {
            topic_id: *topic_id,
            partitions: partitions.iter().copied().collect(),
        });
        let value =
            ShareGroupTargetAssignmentMemberValue { topic_partitions: topic_partitions.collect() };
        let value = Value::ShareGroupTargetAssignmentMember(value);
        record(target_key(group, member_id), Some(value))
    }

    fn current_record(
        group: &StrBytes,
        member_id: &StrBytes,
        current: &CurrentAssignment<Uuid>,
    ) -> GroupRecord {
        let assigned = current.assigned.iter().map(|(topic_id, partitions)| TopicPartitions {
            topic_id: *topic_id,
            partitions: partitions.keys().copied().collect(),
        });
        let value = ShareGroupCurrentMemberAssignmentValue {
            member_epoch: current.epochs.current,
            previous_member_epoch: current.epochs.previous,
            state: current.state as i8,
            assigned_partitions: assigned.collect(),
        };
        let value = Value::ShareGroupCurrentMemberAssignment(value);
        record(current_key(group, member_id), Some(value))
    }

    common_records!(ShareGroupTargetAssignmentMetadata(ShareGroupTargetAssignmentMetadataValue));
}

/// Builds the group metadata record with the group epoch and the metadata hash.
pub(super) fn epoch(group: &StrBytes, epoch: i32, metadata_hash: i64) -> GroupRecord {
    let value = ShareGroupMetadataValue { epoch, metadata_hash };
    record(epoch_key(group), Some(Value::ShareGroupMetadata(value)))
}

/// Builds the record of the partitions that have state at the share coordinator.
pub(super) fn states(group: &StrBytes, states: &StatePartitions) -> GroupRecord {
    let infos = |topics: &BTreeMap<Uuid, NamedPartitions>| {
        let infos = topics.iter().map(|(topic_id, named)| TopicPartitionsInfo {
            topic_id: *topic_id,
            topic_name: named.name.clone(),
            partitions: named.partitions.iter().copied().collect(),
        });
        infos.collect()
    };
    let deleting = states
        .deleting
        .iter()
        .map(|(topic_id, name)| TopicInfo { topic_id: *topic_id, topic_name: name.clone() });
    let value = ShareGroupStatePartitionMetadataValue {
        initializing_topics: infos(&states.initializing),
        initialized_topics: infos(&states.initialized),
        deleting_topics: deleting.collect(),
    };
    record(states_key(group), Some(Value::ShareGroupStatePartitionMetadata(value)))
}

/// Returns the tombstones that delete a group.
pub(crate) fn tombstones(group: &ShareGroup) -> Vec<GroupRecord> {
    let id = &group.id;
    let members = group.members.keys().flat_map(|member| Share::member_tombstones(id, member));
    let keys = [states_key(id), assignment_key(id), epoch_key(id)];
    members.chain(keys.map(|key| record(key, None))).collect()
}
