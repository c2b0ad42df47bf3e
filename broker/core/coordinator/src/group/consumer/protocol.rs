//! The [`Protocol`] implementation of consumer groups (KIP-848).

use broker_config::groups::MembershipConfig;
use controller::ApiError;
use protocol_codec::coordinator_records::consumer_offsets::{Key, Value};
use protocol_codec::messages::offset_commit::OffsetCommitRequestTopic;
use protocol_codec::{StrBytes, Uuid};

use super::group::{
    Consumer, ConsumerGroup, ConsumerLiveState, Member, PendingRequest, RequestKind,
};
use super::member::Subscription;
use super::{assigning, classic, replay};
use crate::group::GroupConfig;
use crate::group::background_task::{TaskResult, TaskSpec};
use crate::group::context::Context;
use crate::group::modern::group::{Protocol, TaskOutcome};
use crate::group::modern::reconciliation::PartitionEpochs;

impl Protocol for Consumer {
    const NAME: &'static str = "consumer";

    type LiveState = ConsumerLiveState;
    type RequestKind = RequestKind;

    fn membership(config: &GroupConfig) -> &MembershipConfig {
        &config.consumer.members
    }

    fn rebalance_timeout_ms(metadata: &Subscription) -> i32 {
        metadata.rebalance_timeout_ms
    }

    fn instance_id(metadata: &Subscription) -> Option<&StrBytes> {
        metadata.instance_id.as_ref()
    }

    fn classic_session_timeout_ms(metadata: &Subscription) -> Option<i32> {
        metadata.classic.as_ref().map(|classic| classic.session_timeout_ms)
    }

    fn group_of(key: &Key) -> Option<&StrBytes> {
        replay::group_of(key)
    }

    fn replay(group: &mut ConsumerGroup, key: &Key, value: Option<&Value>) {
        group.replay(key, value);
    }

    fn set_owner(&mut self, member_id: &StrBytes, held: &PartitionEpochs<Uuid>, is_owner: bool) {
        for (topic_id, partitions) in held {
            for partition in partitions.keys() {
                let key = (*topic_id, *partition);
                if is_owner {
                    self.owners.insert(key, member_id.clone());
                } else if self.owners.get(&key) == Some(member_id) {
                    self.owners.remove(&key);
                }
            }
        }
    }

    fn is_free(group: &ConsumerGroup, _: &StrBytes, topic_id: &Uuid, partition: i32) -> bool {
        group.has_no_owner(*topic_id, partition)
    }

    fn has_unsubscribed(
        ctx: &Context<'_>,
        group: &ConsumerGroup,
        metadata: &Subscription,
        topic_id: &Uuid,
    ) -> bool {
        let matches =
            metadata.active_pattern().and_then(|pattern| group.specific.patterns.get(pattern));
        ctx.image.topics.by_id(topic_id).is_some_and(|topic| {
            !metadata.topics.contains(&*topic.name)
                && !matches.is_some_and(|matches| matches.topics.contains(&*topic.name))
        })
    }

    fn assigned_epoch(
        _: &ConsumerGroup,
        member: &Member,
        topic: &OffsetCommitRequestTopic,
        partition: i32,
    ) -> Option<i32> {
        member.assignment.assigned_epoch(&topic.topic_id, partition)
    }

    fn on_members_removed(ctx: &mut Context<'_>, group: &mut ConsumerGroup) {
        assigning::remove_unused_patterns(ctx, group);
        assigning::bump_epoch(ctx, group);
    }

    fn prerequisite_task(ctx: &mut Context<'_>, group: &mut ConsumerGroup) -> Option<TaskSpec> {
        assigning::regex_task(ctx, group)
    }

    fn assignment_task(ctx: &Context<'_>, group: &ConsumerGroup) -> TaskSpec {
        assigning::assignment_task(ctx, group)
    }

    fn on_task_result(
        ctx: &mut Context<'_>,
        group: &mut ConsumerGroup,
        result: Option<TaskResult>,
    ) -> TaskOutcome<Uuid> {
        match result {
            Some(TaskResult::Partitions(assignment)) => TaskOutcome::Assignment(assignment),
            Some(TaskResult::Topics(matches, version)) => {
                assigning::apply_matches(ctx, group, matches, version);
                TaskOutcome::PrerequisiteDone
            }
            Some(TaskResult::Initialized(_) | TaskResult::Tasks(_)) | None => TaskOutcome::Failed,
        }
    }

    fn respond(
        ctx: &mut Context<'_>,
        group: &mut ConsumerGroup,
        member_id: &StrBytes,
        pending: &PendingRequest,
        has_changed: bool,
    ) {
        let RequestKind::Heartbeat { wants_assignment } = pending.kind else {
            return classic::respond_to_join(ctx, group, member_id, pending.token);
        };
        assigning::respond(ctx, group, member_id, pending.token, wants_assignment || has_changed);
    }

    fn reject(
        ctx: &mut Context<'_>,
        member_id: &StrBytes,
        pending: &PendingRequest,
        error: &ApiError,
    ) {
        match pending.kind {
            RequestKind::Heartbeat { .. } => assigning::reject(ctx, pending.token, error),
            RequestKind::Join => ctx.reply_join_error(pending.token, member_id, error.code),
        }
    }

    fn has_consistent_owners(group: &ConsumerGroup) -> bool {
        let mut owned = 0;
        for (id, member) in &group.members {
            let current = &member.assignment;
            for (topic_id, partitions) in current.assigned.iter().chain(&current.revoking) {
                for partition in partitions.keys() {
                    owned += 1;
                    let owner = group.specific.owners.get(&(*topic_id, *partition));
                    if owner != Some(id) {
                        return false;
                    }
                }
            }
        }
        owned == group.specific.owners.len()
    }
}
