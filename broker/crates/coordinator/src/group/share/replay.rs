//! Replays the records of a share group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol_codec::coordinator_records::consumer_offsets::share_group_state_partition_metadata::TopicPartitionsInfo;
use protocol_codec::coordinator_records::consumer_offsets::{
    Key, ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue,
    ShareGroupStatePartitionMetadataValue, Value,
};
use protocol_codec::{StrBytes, Uuid};

use super::group::{Named, Said, ShareGroup, States};
use crate::group::modern::progress::{Held, Progress};
use crate::group::modern::replay::{self, with_epochs};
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
                self.own.metadata_hash = value.metadata_hash;
            }
            (Key::ShareGroupStatePartitionMetadata(_), value) => {
                self.own.states = match value {
                    Some(Value::ShareGroupStatePartitionMetadata(value)) => states_of(value),
                    _ => States::default(),
                };
            }
            (Key::ShareGroupMemberMetadata(key), value) => {
                let said = match value {
                    Some(Value::ShareGroupMemberMetadata(value)) => Some(self.said_of(value)),
                    _ => None,
                };
                self.set_said(&key.member_id, said);
            }
            (
                Key::ShareGroupTargetAssignmentMetadata(_),
                Some(Value::ShareGroupTargetAssignmentMetadata(value)),
            ) => self.set_assigned(value.assignment_epoch, value.assignment_timestamp),
            (Key::ShareGroupTargetAssignmentMember(key), value) => {
                let target = match value {
                    Some(Value::ShareGroupTargetAssignmentMember(value)) => {
                        let topics = value.topic_partitions.iter();
                        Some(topics.map(|one| (one.topic_id, set(&one.partitions))).collect())
                    }
                    _ => None,
                };
                self.set_target(&key.member_id, target);
            }
            (Key::ShareGroupCurrentMemberAssignment(key), value) => {
                let progress = match value {
                    Some(Value::ShareGroupCurrentMemberAssignment(value)) => {
                        Some(progress_of(value))
                    }
                    _ => None,
                };
                self.set_progress(&key.member_id, progress);
            }
            // The state machine handles the group's own tombstones by removing it.
            _ => {}
        }
    }

    fn said_of(&self, value: &ShareGroupMemberMetadataValue) -> Said {
        let topics: BTreeSet<_> = value.subscribed_topic_names.iter().map(owned_str).collect();
        // Share the topic set with another member if it is equal, as it is in most groups.
        let known = self.members.values().next().map(|member| &member.said.topics);
        let known = known.filter(|known| ***known == topics).cloned();
        Said {
            rack_id: value.rack_id.as_ref().map(owned_str),
            client_id: owned_str(&value.client_id),
            client_host: owned_str(&value.client_host),
            topics: known.unwrap_or_else(|| Arc::new(topics)),
        }
    }
}

fn progress_of(value: &ShareGroupCurrentMemberAssignmentValue) -> Progress<Uuid> {
    let epoch = value.member_epoch;
    let assigned = value.assigned_partitions.iter();
    let assigned = assigned.map(|one| (one.topic_id, with_epochs(&one.partitions, None, epoch)));
    let epochs = (epoch, value.previous_member_epoch);
    replay::progress(epochs, value.state, assigned.collect(), Held::new())
}

fn states_of(value: &ShareGroupStatePartitionMetadataValue) -> States {
    let named = |infos: &[TopicPartitionsInfo]| -> BTreeMap<Uuid, Named> {
        let named = infos.iter().map(|info| {
            let name = owned_str(&info.topic_name);
            (info.topic_id, Named { name, partitions: set(&info.partitions) })
        });
        named.collect()
    };
    let ending = value.deleting_topics.iter();
    States {
        beginning: named(&value.initializing_topics),
        begun: named(&value.initialized_topics),
        ending: ending.map(|info| (info.topic_id, owned_str(&info.topic_name))).collect(),
    }
}

fn set(partitions: &[i32]) -> BTreeSet<i32> {
    partitions.iter().copied().collect()
}
