//! Replays the records of a share group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol_codec::coordinator_records::consumer_offsets::share_group_state_partition_metadata::TopicPartitionsInfo;
use protocol_codec::coordinator_records::consumer_offsets::{
    Key, ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue,
    ShareGroupStatePartitionMetadataValue, Value,
};
use protocol_codec::{StrBytes, Uuid};

use super::group::{ShareGroup, ShareMemberMetadata};
use crate::group::modern::reconciliation::{CurrentAssignment, PartitionEpochs};
use crate::group::modern::replay::{self, with_epochs};
use crate::group::share_states::{NamedPartitions, StatePartitions};
use crate::runtime::owned::owned_str;

/// Returns the group ID of a share group record, or `None` for other records.
pub(super) fn group_of(key: &Key) -> Option<&StrBytes> {
    match key {
        Key::ShareGroupMetadata(key) => Some(&key.group_id),
        Key::ShareGroupMemberMetadata(key) => Some(&key.group_id),
        Key::ShareGroupTargetAssignmentMetadata(key) => Some(&key.group_id),
        Key::ShareGroupTargetAssignmentMember(key) => Some(&key.group_id),
        Key::ShareGroupCurrentMemberAssignment(key) => Some(&key.group_id),
        Key::ShareGroupStatePartitionMetadata(key) => Some(&key.group_id),
        _ => None,
    }
}

impl ShareGroup {
    pub(super) fn replay(&mut self, key: &Key, value: Option<&Value>) {
        match (key, value) {
            (Key::ShareGroupMetadata(_), Some(Value::ShareGroupMetadata(value))) => {
                self.epochs.group = value.epoch;
                self.specific.metadata_hash = value.metadata_hash;
            }
            (Key::ShareGroupStatePartitionMetadata(_), value) => {
                self.specific.states = match value {
                    Some(Value::ShareGroupStatePartitionMetadata(value)) => states_of(value),
                    _ => StatePartitions::default(),
                };
            }
            (Key::ShareGroupMemberMetadata(key), value) => {
                let metadata = match value {
                    Some(Value::ShareGroupMemberMetadata(value)) => Some(self.metadata_of(value)),
                    _ => None,
                };
                self.set_metadata(&key.member_id, metadata);
            }
            (
                Key::ShareGroupTargetAssignmentMetadata(_),
                Some(Value::ShareGroupTargetAssignmentMetadata(value)),
            ) => self.set_assigned(value.assignment_epoch, value.assignment_timestamp),
            (Key::ShareGroupTargetAssignmentMember(key), value) => {
                let target = match value {
                    Some(Value::ShareGroupTargetAssignmentMember(value)) => {
                        let topics = value.topic_partitions.iter();
                        Some(topics.map(|topic| (topic.topic_id, set(&topic.partitions))).collect())
                    }
                    _ => None,
                };
                self.set_target(&key.member_id, target);
            }
            (Key::ShareGroupCurrentMemberAssignment(key), value) => {
                let current = match value {
                    Some(Value::ShareGroupCurrentMemberAssignment(value)) => {
                        Some(current_assignment_of(value))
                    }
                    _ => None,
                };
                self.set_current(&key.member_id, current);
            }
            // The state machine handles the group's own tombstones by removing it.
            _ => {}
        }
    }

    fn metadata_of(&self, value: &ShareGroupMemberMetadataValue) -> ShareMemberMetadata {
        let topics: BTreeSet<_> = value.subscribed_topic_names.iter().map(owned_str).collect();
        // Share the topic set with another member if it is equal, as it is in most groups.
        let shared = self.members.values().next().map(|member| &member.metadata.topics);
        let shared = shared.filter(|shared| ***shared == topics).cloned();
        ShareMemberMetadata {
            rack_id: value.rack_id.as_ref().map(owned_str),
            client_id: owned_str(&value.client_id),
            client_host: owned_str(&value.client_host),
            topics: shared.unwrap_or_else(|| Arc::new(topics)),
        }
    }
}

fn current_assignment_of(
    value: &ShareGroupCurrentMemberAssignmentValue,
) -> CurrentAssignment<Uuid> {
    let epoch = value.member_epoch;
    let assigned = value.assigned_partitions.iter();
    let assigned =
        assigned.map(|topic| (topic.topic_id, with_epochs(&topic.partitions, None, epoch)));
    let epochs = (epoch, value.previous_member_epoch);
    replay::current_assignment(epochs, value.state, assigned.collect(), PartitionEpochs::new())
}

fn states_of(value: &ShareGroupStatePartitionMetadataValue) -> StatePartitions {
    let named = |infos: &[TopicPartitionsInfo]| -> BTreeMap<Uuid, NamedPartitions> {
        let named = infos.iter().map(|info| {
            let name = owned_str(&info.topic_name);
            (info.topic_id, NamedPartitions { name, partitions: set(&info.partitions) })
        });
        named.collect()
    };
    let deleting = value.deleting_topics.iter();
    StatePartitions {
        initializing: named(&value.initializing_topics),
        initialized: named(&value.initialized_topics),
        deleting: deleting.map(|info| (info.topic_id, owned_str(&info.topic_name))).collect(),
    }
}

fn set(partitions: &[i32]) -> BTreeSet<i32> {
    partitions.iter().copied().collect()
}
