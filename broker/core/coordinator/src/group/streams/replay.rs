//! Replays the records of a streams group.

use std::sync::Arc;

use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::{
    Key, StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMemberMetadataValue,
    StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMemberValue, Value,
    streams_group_current_member_assignment as current,
};

use super::group::{AssignmentBasis, StreamsGroup};
use super::member::{StreamsMemberMetadata, TaskKey};
use super::record::FIRST_STATE;
use super::topology::Topology;
use crate::group::modern::reconciliation::{CurrentAssignment, PartitionEpochs};
use crate::group::modern::replay::{self, with_epochs};
use crate::group::task_assignor::{TaskRole, Tasks};
use crate::runtime::owned::owned_str;

/// Returns the group ID of a streams group record, or `None` for other records.
pub(super) fn group_of(key: &Key) -> Option<&StrBytes> {
    match key {
        Key::StreamsGroupMetadata(key) => Some(&key.group_id),
        Key::StreamsGroupTopology(key) => Some(&key.group_id),
        Key::StreamsGroupMemberMetadata(key) => Some(&key.group_id),
        Key::StreamsGroupTargetAssignmentMetadata(key) => Some(&key.group_id),
        Key::StreamsGroupTargetAssignmentMember(key) => Some(&key.group_id),
        Key::StreamsGroupCurrentMemberAssignment(key) => Some(&key.group_id),
        _ => None,
    }
}

impl StreamsGroup {
    pub(super) fn replay(&mut self, key: &Key, value: Option<&Value>) {
        match (key, value) {
            (Key::StreamsGroupMetadata(_), Some(Value::StreamsGroupMetadata(value))) => {
                self.epochs.group = value.epoch;
                self.specific.basis = basis_of(value);
            }
            (Key::StreamsGroupTopology(_), value) => {
                self.specific.topology = match value {
                    Some(Value::StreamsGroupTopology(value)) => Some(Arc::new(owned(value))),
                    _ => None,
                };
                self.live.specific.configured = None;
            }
            (Key::StreamsGroupMemberMetadata(key), value) => {
                let metadata = match value {
                    Some(Value::StreamsGroupMemberMetadata(value)) => Some(metadata_of(value)),
                    _ => None,
                };
                self.set_metadata(&key.member_id, metadata);
            }
            (
                Key::StreamsGroupTargetAssignmentMetadata(_),
                Some(Value::StreamsGroupTargetAssignmentMetadata(value)),
            ) => self.set_assigned(value.assignment_epoch, value.assignment_timestamp),
            (Key::StreamsGroupTargetAssignmentMember(key), value) => {
                let target = match value {
                    Some(Value::StreamsGroupTargetAssignmentMember(value)) => {
                        Some(target_of(value))
                    }
                    _ => None,
                };
                self.set_target(&key.member_id, target);
            }
            (Key::StreamsGroupCurrentMemberAssignment(key), value) => {
                let assignment = match value {
                    Some(Value::StreamsGroupCurrentMemberAssignment(value)) => {
                        Some(current_assignment_of(value))
                    }
                    _ => None,
                };
                self.set_current(&key.member_id, assignment);
            }
            // The state machine handles the group's own tombstones by removing it.
            _ => {}
        }
    }
}

fn basis_of(value: &StreamsGroupMetadataValue) -> AssignmentBasis {
    let configs = value.last_assignment_configs.iter().flatten();
    AssignmentBasis {
        metadata_hash: value.metadata_hash,
        validated_topology_epoch: value.validated_topology_epoch,
        configs: configs.map(|item| (owned_str(&item.key), owned_str(&item.value))).collect(),
    }
}

/// Copies the topology's strings, so that it does not keep the request or log buffer in memory.
fn owned(topology: &Topology) -> Topology {
    let mut topology = topology.clone();
    let own = |text: &mut StrBytes| *text = owned_str(text);
    for part in &mut topology.subtopologies {
        own(&mut part.subtopology_id);
        let names = part.source_topics.iter_mut().chain(&mut part.source_topic_regex);
        names.chain(&mut part.repartition_sink_topics).for_each(own);
        for topic in
            part.state_changelog_topics.iter_mut().chain(&mut part.repartition_source_topics)
        {
            own(&mut topic.name);
            for config in &mut topic.topic_configs {
                own(&mut config.key);
                own(&mut config.value);
            }
        }
    }
    topology
}

fn metadata_of(value: &StreamsGroupMemberMetadataValue) -> StreamsMemberMetadata {
    let tags = value.client_tags.iter();
    let endpoint = value.user_endpoint.as_ref();
    StreamsMemberMetadata {
        instance_id: value.instance_id.as_ref().map(owned_str),
        rack_id: value.rack_id.as_ref().map(owned_str),
        client_id: owned_str(&value.client_id),
        client_host: owned_str(&value.client_host),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        topology_epoch: value.topology_epoch,
        process_id: owned_str(&value.process_id),
        endpoint: endpoint.map(|endpoint| (owned_str(&endpoint.host), endpoint.port)),
        tags: tags.map(|tag| (owned_str(&tag.key), owned_str(&tag.value))).collect(),
    }
}

fn target_of(value: &StreamsGroupTargetAssignmentMemberValue) -> Tasks {
    let roles = [
        (TaskRole::Active, &value.active_tasks),
        (TaskRole::Standby, &value.standby_tasks),
        (TaskRole::Warmup, &value.warmup_tasks),
    ];
    let tasks = roles.into_iter().flat_map(|(role, tasks)| {
        tasks.iter().map(move |item| {
            ((role, owned_str(&item.subtopology_id)), item.partitions.iter().copied().collect())
        })
    });
    tasks.collect()
}

fn current_assignment_of(
    value: &StreamsGroupCurrentMemberAssignmentValue,
) -> CurrentAssignment<TaskKey> {
    let epoch = value.member_epoch;
    let held = |roles: [(TaskRole, &Vec<current::TaskIds>); 3]| -> PartitionEpochs<TaskKey> {
        let tasks = roles.into_iter().flat_map(|(role, tasks)| {
            tasks.iter().map(move |item| {
                let epochs = item.assignment_epochs.as_deref();
                let numbers = with_epochs(&item.partitions, epochs, epoch);
                ((role, owned_str(&item.subtopology_id)), numbers)
            })
        });
        tasks.collect()
    };
    let assigned = held([
        (TaskRole::Active, &value.active_tasks),
        (TaskRole::Standby, &value.standby_tasks),
        (TaskRole::Warmup, &value.warmup_tasks),
    ]);
    let revoking = held([
        (TaskRole::Active, &value.active_tasks_pending_revocation),
        (TaskRole::Standby, &value.standby_tasks_pending_revocation),
        (TaskRole::Warmup, &value.warmup_tasks_pending_revocation),
    ]);
    let member_state = value.state.saturating_sub(FIRST_STATE);
    replay::current_assignment(
        (epoch, value.previous_member_epoch),
        member_state,
        assigned,
        revoking,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::modern::reconciliation::MemberState;

    /// `machine/tests/streams.rs` checks that writing and reading agree.
    #[test]
    fn member_states_use_kafka_values() {
        for (state, member_state) in [
            (1, MemberState::Stable),
            (2, MemberState::UnrevokedPartitions),
            (3, MemberState::UnreleasedPartitions),
        ] {
            let value = StreamsGroupCurrentMemberAssignmentValue { state, ..Default::default() };
            assert_eq!(current_assignment_of(&value).state, member_state);
        }
    }
}
