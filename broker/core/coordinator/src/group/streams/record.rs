//! The records of a streams group, as Kafka 4.4 writes them.

use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::streams_group_metadata::LastAssignmentConfig;
use protocol_codec::coordinator_records::consumer_offsets::{
    Key, StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMemberMetadataValue,
    StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMemberValue,
    StreamsGroupTargetAssignmentMetadataValue, Value,
    streams_group_current_member_assignment as current, streams_group_member_metadata as metadata,
    streams_group_target_assignment_member as target,
};

use super::group::{AssignmentBasis, Streams, StreamsGroup};
use super::member::{StreamsMemberMetadata, TaskKey};
use super::topology::Topology;
use crate::group::modern::group::Records;
use crate::group::modern::reconciliation::{CurrentAssignment, PartitionEpochs};
use crate::group::modern::record::{common_records, record, record_keys};
use crate::group::record::GroupRecord;
use crate::group::task_assignor::{TaskRole, Tasks};

/// Kafka numbers the states of these members from 1 (`streams.MemberState`), those of other groups from 0.
pub(super) const FIRST_STATE: i8 = 1;

record_keys! {
    fn epoch_key(group_id) -> StreamsGroupMetadata(StreamsGroupMetadataKey);
    fn assignment_key(group_id) -> StreamsGroupTargetAssignmentMetadata(StreamsGroupTargetAssignmentMetadataKey);
    fn member_key(group_id, member_id) -> StreamsGroupMemberMetadata(StreamsGroupMemberMetadataKey);
    fn target_key(group_id, member_id) -> StreamsGroupTargetAssignmentMember(StreamsGroupTargetAssignmentMemberKey);
    fn current_key(group_id, member_id) -> StreamsGroupCurrentMemberAssignment(StreamsGroupCurrentMemberAssignmentKey);
    fn topology_key(group_id) -> StreamsGroupTopology(StreamsGroupTopologyKey);
}

impl Records for Streams {
    type Resource = TaskKey;
    type MemberMetadata = StreamsMemberMetadata;

    fn member_record(
        group: &StrBytes,
        member_id: &StrBytes,
        member: &StreamsMemberMetadata,
    ) -> GroupRecord {
        let endpoint = member.endpoint.as_ref();
        let tags = member.tags.iter();
        let value = StreamsGroupMemberMetadataValue {
            instance_id: member.instance_id.clone(),
            rack_id: member.rack_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            topology_epoch: member.topology_epoch,
            process_id: member.process_id.clone(),
            user_endpoint: endpoint
                .map(|(host, port)| metadata::Endpoint { host: host.clone(), port: *port }),
            client_tags: tags
                .map(|(key, value)| metadata::KeyValue { key: key.clone(), value: value.clone() })
                .collect(),
        };
        record(member_key(group, member_id), Some(Value::StreamsGroupMemberMetadata(value)))
    }

    fn target_record(group: &StrBytes, member_id: &StrBytes, tasks: &Tasks) -> GroupRecord {
        let of = |role| {
            let tasks = tasks.iter().filter(|((task_role, _), _)| *task_role == role);
            let tasks = tasks.map(|((_, part), numbers)| target::TaskIds {
                subtopology_id: part.clone(),
                partitions: numbers.iter().copied().collect(),
            });
            tasks.collect()
        };
        let value = StreamsGroupTargetAssignmentMemberValue {
            active_tasks: of(TaskRole::Active),
            standby_tasks: of(TaskRole::Standby),
            warmup_tasks: of(TaskRole::Warmup),
        };
        record(target_key(group, member_id), Some(Value::StreamsGroupTargetAssignmentMember(value)))
    }

    fn current_record(
        group: &StrBytes,
        member_id: &StrBytes,
        assignment: &CurrentAssignment<TaskKey>,
    ) -> GroupRecord {
        let assigned = &assignment.assigned;
        let revoking = &assignment.revoking;
        let value = StreamsGroupCurrentMemberAssignmentValue {
            member_epoch: assignment.epochs.current,
            previous_member_epoch: assignment.epochs.previous,
            state: assignment.state as i8 + FIRST_STATE,
            active_tasks: held(assigned, TaskRole::Active),
            standby_tasks: held(assigned, TaskRole::Standby),
            warmup_tasks: held(assigned, TaskRole::Warmup),
            active_tasks_pending_revocation: held(revoking, TaskRole::Active),
            standby_tasks_pending_revocation: held(revoking, TaskRole::Standby),
            warmup_tasks_pending_revocation: held(revoking, TaskRole::Warmup),
        };
        let value = Value::StreamsGroupCurrentMemberAssignment(value);
        record(current_key(group, member_id), Some(value))
    }

    common_records!(StreamsGroupTargetAssignmentMetadata(
        StreamsGroupTargetAssignmentMetadataValue
    ));
}

/// Builds the group metadata record with the group epoch and the assignment inputs.
pub(super) fn epoch(group: &StrBytes, epoch: i32, basis: &AssignmentBasis) -> GroupRecord {
    let configs = basis.configs.iter();
    let configs =
        configs.map(|(key, value)| LastAssignmentConfig { key: key.clone(), value: value.clone() });
    let value = StreamsGroupMetadataValue {
        epoch,
        metadata_hash: basis.metadata_hash,
        validated_topology_epoch: basis.validated_topology_epoch,
        last_assignment_configs: Some(configs.collect()),
        ..StreamsGroupMetadataValue::default()
    };
    record(epoch_key(group), Some(Value::StreamsGroupMetadata(value)))
}

pub(super) fn topology(group: &StrBytes, topology: Topology) -> GroupRecord {
    record(topology_key(group), Some(Value::StreamsGroupTopology(topology)))
}

fn held(held: &PartitionEpochs<TaskKey>, role: TaskRole) -> Vec<current::TaskIds> {
    let tasks = held.iter().filter(|((task_role, _), _)| *task_role == role);
    let tasks = tasks.map(|((_, part), numbers)| current::TaskIds {
        subtopology_id: part.clone(),
        partitions: numbers.keys().copied().collect(),
        // Only active tasks commit offsets.
        assignment_epochs: (role == TaskRole::Active).then(|| numbers.values().copied().collect()),
    });
    tasks.collect()
}

/// Returns the tombstones that delete a group.
pub(crate) fn tombstones(group: &StreamsGroup) -> Vec<GroupRecord> {
    let id = &group.id;
    let members = group.members.keys().flat_map(|member| Streams::member_tombstones(id, member));
    let keys = [assignment_key(id), topology_key(id), epoch_key(id)];
    members.chain(keys.map(|key| record(key, None))).collect()
}
