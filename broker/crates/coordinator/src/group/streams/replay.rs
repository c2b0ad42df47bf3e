//! Replays the records of a streams group.

use std::sync::Arc;

use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::{
    Key, StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMemberMetadataValue,
    StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMemberValue, Value,
    streams_group_current_member_assignment as current,
};

use super::assignor::{Role, Tasks};
use super::group::{Basis, StreamsGroup};
use super::member::{Said, TaskKey};
use super::record::FIRST_STATE;
use super::topology::Topology;
use crate::group::modern::progress::{Held, Progress};
use crate::group::modern::replay::{self, with_epochs};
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
                self.own.basis = basis_of(value);
            }
            (Key::StreamsGroupTopology(_), value) => {
                self.own.topology = match value {
                    Some(Value::StreamsGroupTopology(value)) => Some(Arc::new(owned(value))),
                    _ => None,
                };
                self.live.own.configured = None;
            }
            (Key::StreamsGroupMemberMetadata(key), value) => {
                let said = match value {
                    Some(Value::StreamsGroupMemberMetadata(value)) => Some(said_of(value)),
                    _ => None,
                };
                self.set_said(&key.member_id, said);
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
                let progress = match value {
                    Some(Value::StreamsGroupCurrentMemberAssignment(value)) => {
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
}

fn basis_of(value: &StreamsGroupMetadataValue) -> Basis {
    let configs = value.last_assignment_configs.iter().flatten();
    Basis {
        metadata_hash: value.metadata_hash,
        validated_topology_epoch: value.validated_topology_epoch,
        configs: configs.map(|one| (owned_str(&one.key), owned_str(&one.value))).collect(),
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

fn said_of(value: &StreamsGroupMemberMetadataValue) -> Said {
    let tags = value.client_tags.iter();
    let endpoint = value.user_endpoint.as_ref();
    Said {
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
        (Role::Active, &value.active_tasks),
        (Role::Standby, &value.standby_tasks),
        (Role::Warmup, &value.warmup_tasks),
    ];
    let tasks = roles.into_iter().flat_map(|(role, tasks)| {
        tasks.iter().map(move |one| {
            ((role, owned_str(&one.subtopology_id)), one.partitions.iter().copied().collect())
        })
    });
    tasks.collect()
}

fn progress_of(value: &StreamsGroupCurrentMemberAssignmentValue) -> Progress<TaskKey> {
    let epoch = value.member_epoch;
    let held = |roles: [(Role, &Vec<current::TaskIds>); 3]| -> Held<TaskKey> {
        let tasks = roles.into_iter().flat_map(|(role, tasks)| {
            tasks.iter().map(move |one| {
                let epochs = one.assignment_epochs.as_deref();
                let numbers = with_epochs(&one.partitions, epochs, epoch);
                ((role, owned_str(&one.subtopology_id)), numbers)
            })
        });
        tasks.collect()
    };
    let assigned = held([
        (Role::Active, &value.active_tasks),
        (Role::Standby, &value.standby_tasks),
        (Role::Warmup, &value.warmup_tasks),
    ]);
    let revoking = held([
        (Role::Active, &value.active_tasks_pending_revocation),
        (Role::Standby, &value.standby_tasks_pending_revocation),
        (Role::Warmup, &value.warmup_tasks_pending_revocation),
    ]);
    let step = value.state.saturating_sub(FIRST_STATE);
    replay::progress((epoch, value.previous_member_epoch), step, assigned, revoking)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::modern::progress::Step;

    /// `machine/tests/streams.rs` checks that writing and reading agree.
    #[test]
    fn states_of_members_have_kafkas_numbers() {
        for (state, step) in [(1, Step::Stable), (2, Step::Revoking), (3, Step::Waiting)] {
            let value = StreamsGroupCurrentMemberAssignmentValue { state, ..Default::default() };
            assert_eq!(progress_of(&value).step, step);
        }
    }
}
