//! Replays the records of a consumer group.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol_codec::coordinator_records::consumer_offsets::consumer_group_current_member_assignment::TopicPartitions;
use protocol_codec::coordinator_records::consumer_offsets::{
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataValue, Key, Value,
};
use protocol_codec::{StrBytes, Uuid};

use super::group::{ConsumerGroup, ResolvedRegex};
use super::member::{ClassicMetadata, Subscription};
use crate::group::modern::reconciliation::CurrentAssignment;
use crate::group::modern::replay::{self, with_epochs};
use crate::runtime::owned::{owned_bytes, owned_str};

/// Returns the group ID of a consumer group record, or `None` for other records.
pub(super) fn group_of(key: &Key) -> Option<&StrBytes> {
    match key {
        Key::ConsumerGroupMetadata(key) => Some(&key.group_id),
        Key::ConsumerGroupPartitionMetadata(key) => Some(&key.group_id),
        Key::ConsumerGroupMemberMetadata(key) => Some(&key.group_id),
        Key::ConsumerGroupTargetAssignmentMetadata(key) => Some(&key.group_id),
        Key::ConsumerGroupTargetAssignmentMember(key) => Some(&key.group_id),
        Key::ConsumerGroupCurrentMemberAssignment(key) => Some(&key.group_id),
        Key::ConsumerGroupRegularExpression(key) => Some(&key.group_id),
        _ => None,
    }
}

impl ConsumerGroup {
    pub(super) fn replay(&mut self, key: &Key, value: Option<&Value>) {
        match (key, value) {
            (Key::ConsumerGroupMetadata(_), Some(Value::ConsumerGroupMetadata(value))) => {
                self.epochs.group = value.epoch;
                self.specific.metadata_hash = value.metadata_hash;
            }
            (Key::ConsumerGroupPartitionMetadata(_), value) => {
                self.specific.has_partition_metadata = value.is_some();
            }
            (Key::ConsumerGroupMemberMetadata(key), value) => {
                let metadata = match value {
                    Some(Value::ConsumerGroupMemberMetadata(value)) => {
                        Some(self.sharing_topics(subscription_of(value)))
                    }
                    _ => None,
                };
                self.set_metadata(&key.member_id, metadata);
            }
            (
                Key::ConsumerGroupTargetAssignmentMetadata(_),
                Some(Value::ConsumerGroupTargetAssignmentMetadata(value)),
            ) => self.set_assigned(value.assignment_epoch, value.assignment_timestamp),
            (Key::ConsumerGroupTargetAssignmentMember(key), value) => {
                let target = match value {
                    Some(Value::ConsumerGroupTargetAssignmentMember(value)) => {
                        let topics = value.topic_partitions.iter();
                        Some(topics.map(|item| (item.topic_id, set(&item.partitions))).collect())
                    }
                    _ => None,
                };
                self.set_target(&key.member_id, target);
            }
            (Key::ConsumerGroupCurrentMemberAssignment(key), value) => {
                let current = match value {
                    Some(Value::ConsumerGroupCurrentMemberAssignment(value)) => {
                        Some(current_assignment_of(value))
                    }
                    _ => None,
                };
                self.set_current(&key.member_id, current);
            }
            (Key::ConsumerGroupRegularExpression(key), value) => match value {
                Some(Value::ConsumerGroupRegularExpression(value)) => {
                    let matches = ResolvedRegex {
                        topics: Arc::new(value.topics.iter().map(owned_str).collect()),
                        version: value.version,
                        timestamp_ms: value.timestamp,
                    };
                    self.specific.patterns.insert(owned_str(&key.regular_expression), matches);
                }
                _ => drop(self.specific.patterns.remove(&key.regular_expression)),
            },
            // The state machine handles the group's own tombstones by removing it.
            _ => {}
        }
    }

    /// Shares the topic set with another member if it is equal, as it is in most groups.
    fn sharing_topics(&self, metadata: Subscription) -> Subscription {
        let existing = self.members.values().next().map(|member| &member.metadata.topics);
        match existing.filter(|existing| **existing == metadata.topics) {
            Some(existing) => Subscription { topics: Arc::clone(existing), ..metadata },
            None => metadata,
        }
    }
}

fn subscription_of(value: &ConsumerGroupMemberMetadataValue) -> Subscription {
    let classic = value.classic_member_metadata.as_ref().map(|classic| {
        let protocols = classic.supported_protocols.iter();
        ClassicMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            protocols: protocols
                .map(|item| (owned_str(&item.name), owned_bytes(&item.metadata)))
                .collect(),
        }
    });
    Subscription {
        instance_id: value.instance_id.as_ref().map(owned_str),
        rack_id: value.rack_id.as_ref().map(owned_str),
        client_id: owned_str(&value.client_id),
        client_host: owned_str(&value.client_host),
        topics: Arc::new(value.subscribed_topic_names.iter().map(owned_str).collect()),
        pattern: value.subscribed_topic_regex.as_ref().map(owned_str),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        assignor: value.server_assignor.as_ref().map(owned_str),
        classic,
    }
}

fn current_assignment_of(
    value: &ConsumerGroupCurrentMemberAssignmentValue,
) -> CurrentAssignment<Uuid> {
    let epoch = value.member_epoch;
    let held = |topics: &[TopicPartitions]| {
        let topics = topics.iter().map(|item| {
            let epochs = item.assignment_epochs.as_deref();
            (item.topic_id, with_epochs(&item.partitions, epochs, epoch))
        });
        topics.collect()
    };
    let assigned = held(&value.assigned_partitions);
    let revoking = held(&value.partitions_pending_revocation);
    replay::current_assignment(
        (epoch, value.previous_member_epoch),
        value.state,
        assigned,
        revoking,
    )
}

fn set(partitions: &[i32]) -> BTreeSet<i32> {
    partitions.iter().copied().collect()
}
