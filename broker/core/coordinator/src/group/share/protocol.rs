//! The [`Protocol`] implementation of share groups (KIP-932).

use std::sync::Arc;

use broker_config::groups::MembershipConfig;
use controller::ApiError;
use protocol_codec::coordinator_records::consumer_offsets::{Key, Value};
use protocol_codec::messages::offset_commit::OffsetCommitRequestTopic;
use protocol_codec::{StrBytes, Uuid};

use super::group::{
    Member, PendingRequest, RequestKind, Share, ShareGroup, ShareLiveState, ShareMemberMetadata,
};
use super::{assigning, failing, replay, states};
use crate::group::GroupConfig;
use crate::group::assignor::Partitions;
use crate::group::background_task::{TaskResult, TaskSpec};
use crate::group::context::Context;
use crate::group::modern::group::{Protocol, TaskOutcome};
use crate::group::modern::state::ModernGroupState;

impl Protocol for Share {
    const NAME: &'static str = "share";

    type LiveState = ShareLiveState;
    type RequestKind = RequestKind;

    fn membership(config: &GroupConfig) -> &MembershipConfig {
        &config.share
    }

    /// Share group members never have to revoke partitions.
    fn rebalance_timeout_ms(_: &ShareMemberMetadata) -> i32 {
        0
    }

    fn instance_id(_: &ShareMemberMetadata) -> Option<&StrBytes> {
        None
    }

    fn group_of(key: &Key) -> Option<&StrBytes> {
        replay::group_of(key)
    }

    fn replay(group: &mut ShareGroup, key: &Key, value: Option<&Value>) {
        group.replay(key, value);
    }

    fn is_free(_: &ShareGroup, _: &StrBytes, _: &Uuid, _: i32) -> bool {
        true
    }

    fn has_unsubscribed(
        ctx: &Context<'_>,
        _: &ShareGroup,
        metadata: &ShareMemberMetadata,
        topic_id: &Uuid,
    ) -> bool {
        ctx.image.topics.by_id(topic_id).is_some_and(|it| !metadata.topics.contains(&*it.name))
    }

    fn extend_target(group: &ShareGroup, of: &ShareMemberMetadata, target: &mut Arc<Partitions>) {
        failing::extend(group, of, target);
    }

    /// Share groups commit no offsets.
    fn assigned_epoch(
        _: &ShareGroup,
        _: &Member,
        _: &OffsetCommitRequestTopic,
        _: i32,
    ) -> Option<i32> {
        None
    }

    fn on_members_removed(ctx: &mut Context<'_>, group: &mut ShareGroup) {
        assigning::bump_epoch(ctx, group);
    }

    /// Initializes new partitions at the share coordinator, at most once per group epoch.
    fn prerequisite_task(ctx: &mut Context<'_>, group: &mut ShareGroup) -> Option<TaskSpec> {
        let epoch = Some(group.epochs.group);
        let needs_assignment = group.epochs.lacks_assignment() && !group.members.is_empty();
        if !needs_assignment || group.live.specific.initialize_epoch == epoch {
            return None;
        }
        group.live.specific.initialize_epoch = epoch;
        states::start_initializing(ctx, group).map(TaskSpec::ShareState)
    }

    fn assignment_task(ctx: &Context<'_>, group: &ShareGroup) -> TaskSpec {
        assigning::assignment_task(ctx, group)
    }

    fn on_task_result(
        ctx: &mut Context<'_>,
        group: &mut ShareGroup,
        result: Option<TaskResult>,
    ) -> TaskOutcome<Uuid> {
        match result {
            Some(TaskResult::Partitions(assignment)) => TaskOutcome::Assignment(assignment),
            Some(TaskResult::Initialized(partitions)) => {
                states::finish_initializing(ctx, group, &partitions);
                TaskOutcome::PrerequisiteDone
            }
            _ => TaskOutcome::Unavailable,
        }
    }

    fn respond(
        ctx: &mut Context<'_>,
        group: &mut ShareGroup,
        member_id: &StrBytes,
        pending: &PendingRequest,
        has_changed: bool,
    ) {
        assigning::respond(ctx, group, member_id, pending, has_changed);
    }

    fn reject(ctx: &mut Context<'_>, _: &StrBytes, pending: &PendingRequest, error: &ApiError) {
        assigning::reject(ctx, pending.token, error);
    }

    /// Kafka always reports a non-empty share group as `Stable`.
    fn state(_: &ShareGroup) -> ModernGroupState {
        ModernGroupState::Stable
    }
}
