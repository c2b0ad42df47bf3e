//! The [`Protocol`] implementation of streams groups (KIP-1071).

use std::collections::BTreeMap;

use broker_config::groups::MembershipConfig;
use controller::ApiError;
use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::{Key, Value};
use protocol_codec::messages::offset_commit::OffsetCommitRequestTopic;

use super::group::{
    Member, NOT_VALIDATED, PendingRequest, RequestKind, Streams, StreamsGroup, StreamsLiveState,
};
use super::member::{StreamsMemberMetadata, TaskKey};
use super::{assigning, replay};
use crate::group::GroupConfig;
use crate::group::background_task::{TaskResult, TaskSpec};
use crate::group::context::Context;
use crate::group::modern::group::{Protocol, TaskOutcome};
use crate::group::modern::reconciliation::PartitionEpochs;
use crate::group::modern::state::ModernGroupState;
use crate::group::task_assignor::TaskRole;

impl Protocol for Streams {
    const NAME: &'static str = "streams";

    type LiveState = StreamsLiveState;
    type RequestKind = RequestKind;

    fn membership(config: &GroupConfig) -> &MembershipConfig {
        &config.streams.members
    }

    fn rebalance_timeout_ms(metadata: &StreamsMemberMetadata) -> i32 {
        metadata.rebalance_timeout_ms
    }

    fn instance_id(metadata: &StreamsMemberMetadata) -> Option<&StrBytes> {
        metadata.instance_id.as_ref()
    }

    fn group_of(key: &Key) -> Option<&StrBytes> {
        replay::group_of(key)
    }

    fn replay(group: &mut StreamsGroup, key: &Key, value: Option<&Value>) {
        group.replay(key, value);
    }

    fn set_owner(&mut self, member_id: &StrBytes, held: &PartitionEpochs<TaskKey>, is_owner: bool) {
        for ((role, part), tasks) in held {
            for task in tasks.keys() {
                let task_id = (part.clone(), *task);
                let owners = self.owners.entry(task_id.clone()).or_default();
                if is_owner {
                    owners.insert(member_id.clone(), *role);
                } else {
                    owners.remove(member_id);
                }
                if owners.is_empty() {
                    self.owners.remove(&task_id);
                }
            }
        }
    }

    /// A task is free if it would not be active twice and no other member of the process has it, because they share a
    /// state directory.
    fn is_free(group: &StreamsGroup, member_id: &StrBytes, key: &TaskKey, task: i32) -> bool {
        let (role, part) = key;
        let process =
            |id: &StrBytes| group.members.get(id).map(|member| &member.metadata.process_id);
        let owners = group.specific.owners.get(&(part.clone(), task));
        owners.into_iter().flatten().filter(|(owner, _)| *owner != member_id).all(
            |(owner, held)| {
                (*role, *held) != (TaskRole::Active, TaskRole::Active)
                    && process(owner) != process(member_id)
            },
        )
    }

    fn assigned_epoch(
        group: &StreamsGroup,
        member: &Member,
        topic: &OffsetCommitRequestTopic,
        partition: i32,
    ) -> Option<i32> {
        let parts = group.specific.topology.iter().flat_map(|topology| &topology.subtopologies);
        let reading = parts.filter(|part| {
            let mut internal = part.repartition_source_topics.iter();
            part.source_topics.contains(&topic.name)
                || internal.any(|source| source.name == topic.name)
        });
        let since = reading.filter_map(|part| {
            member
                .assignment
                .assigned_epoch(&(TaskRole::Active, part.subtopology_id.clone()), partition)
        });
        since.min()
    }

    fn on_members_removed(ctx: &mut Context<'_>, group: &mut StreamsGroup) {
        group.live.specific.endpoint_epoch += 1;
        group.end_shutdown_if_done();
        assigning::bump_epoch(ctx, group, true);
    }

    fn is_assignment_delayed(ctx: &Context<'_>, group: &StreamsGroup) -> bool {
        assigning::is_in_initial_delay(ctx, group)
    }

    fn assignment_task(ctx: &Context<'_>, group: &StreamsGroup) -> TaskSpec {
        assigning::assignment_task(ctx, group)
    }

    fn on_task_result(
        _: &mut Context<'_>,
        _: &mut StreamsGroup,
        result: Option<TaskResult>,
    ) -> TaskOutcome<TaskKey> {
        match result {
            Some(TaskResult::Tasks(assignment)) => TaskOutcome::Assignment(assignment),
            _ => TaskOutcome::Failed,
        }
    }

    fn respond(
        ctx: &mut Context<'_>,
        group: &mut StreamsGroup,
        member_id: &StrBytes,
        pending: &PendingRequest,
        has_changed: bool,
    ) {
        assigning::respond(ctx, group, member_id, pending, has_changed);
    }

    fn reject(ctx: &mut Context<'_>, _: &StrBytes, pending: &PendingRequest, error: &ApiError) {
        assigning::reject(ctx, pending.token, error);
    }

    fn state(group: &StreamsGroup) -> ModernGroupState {
        if group.specific.basis.validated_topology_epoch == NOT_VALIDATED {
            ModernGroupState::NotReady
        } else {
            group.reconciliation()
        }
    }

    fn has_consistent_owners(group: &StreamsGroup) -> bool {
        for owners in group.specific.owners.values() {
            let running = owners.values().filter(|role| **role == TaskRole::Active).count();
            if running > 1 {
                return false;
            }
        }
        let held = |member: &Member| {
            let current = &member.assignment;
            let held = current.assigned.values().chain(current.revoking.values());
            held.map(BTreeMap::len).sum::<usize>()
        };
        let owners: usize = group.specific.owners.values().map(BTreeMap::len).sum();
        group.members.values().map(held).sum::<usize>() == owners
    }
}
