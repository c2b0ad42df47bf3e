//! The [`Protocol`] implementation of consumer groups (KIP-848).

use broker_config::groups::AssignmentInterval;
use protocol_codec::coordinator_records::consumer_offsets::{Key, Value};
use protocol_codec::messages::offset_commit::OffsetCommitRequestTopic;
use protocol_codec::{StrBytes, Uuid};

use super::group::{Asks, Consumer, ConsumerGroup, Live, Member, Waiting};
use super::member::Subscription;
use super::{assigning, replay};
use crate::group::GroupConfig;
use crate::group::context::Context;
use crate::group::modern::progress::Held;
use crate::group::modern::protocol::{Protocol, Solved};
use crate::group::modern::refusal::Refusal;
use crate::group::order::{Question, Solution};
use crate::group::settings;

impl Protocol for Consumer {
    const NAME: &'static str = "consumer";

    type Live = Live;
    type Asks = Asks;

    fn max_size(config: &GroupConfig) -> usize {
        config.consumer.max_size
    }

    fn assignment_interval(config: &GroupConfig) -> AssignmentInterval {
        config.consumer.assignment
    }

    fn session_timeout_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32 {
        settings::session_timeout_ms(ctx, group_id)
    }

    fn rebalance_timeout_ms(said: &Subscription) -> i32 {
        said.rebalance_timeout_ms
    }

    fn instance_id(said: &Subscription) -> Option<&StrBytes> {
        said.instance_id.as_ref()
    }

    fn classic_session_timeout_ms(said: &Subscription) -> Option<i32> {
        said.classic.as_ref().map(|classic| classic.session_timeout_ms)
    }

    fn group_of(key: &Key) -> Option<&StrBytes> {
        replay::group_of(key)
    }

    fn replay(group: &mut ConsumerGroup, key: &Key, value: Option<&Value>) {
        group.replay(key, value);
    }

    fn set_holder(&mut self, member_id: &StrBytes, held: &Held<Uuid>, has: bool) {
        for (topic_id, partitions) in held {
            for partition in partitions.keys() {
                let place = (*topic_id, *partition);
                if has {
                    self.owners.insert(place, member_id.clone());
                } else if self.owners.get(&place) == Some(member_id) {
                    self.owners.remove(&place);
                }
            }
        }
    }

    fn is_free(group: &ConsumerGroup, _: &StrBytes, topic_id: &Uuid, partition: i32) -> bool {
        group.has_no_owner(*topic_id, partition)
    }

    fn reads_since(
        _: &ConsumerGroup,
        member: &Member,
        topic: &OffsetCommitRequestTopic,
        partition: i32,
    ) -> Option<i32> {
        member.progress.since(&topic.topic_id, partition)
    }

    fn shrink(ctx: &mut Context<'_>, group: &mut ConsumerGroup) {
        assigning::forget_patterns(ctx, group);
        assigning::raise_epoch(ctx, group);
    }

    fn question_before(ctx: &mut Context<'_>, group: &mut ConsumerGroup) -> Option<Question> {
        assigning::question_of_topics(ctx, group)
    }

    fn question(ctx: &Context<'_>, group: &ConsumerGroup) -> Question {
        assigning::question(ctx, group)
    }

    fn solved(
        ctx: &mut Context<'_>,
        group: &mut ConsumerGroup,
        solution: Option<Solution>,
    ) -> Solved<Uuid> {
        match solution {
            Some(Solution::Partitions(assignment)) => Solved::Assignment(assignment),
            Some(Solution::Topics(matches, version)) => {
                assigning::matched(ctx, group, matches, version);
                Solved::Before
            }
            Some(Solution::Begun(_) | Solution::Tasks(_)) | None => Solved::Failed,
        }
    }

    fn answer(
        ctx: &mut Context<'_>,
        group: &mut ConsumerGroup,
        member_id: &StrBytes,
        waiting: &Waiting,
        has_changed: bool,
    ) {
        assigning::answer(ctx, group, member_id, waiting, has_changed);
    }

    fn refuse(ctx: &mut Context<'_>, member_id: &StrBytes, waiting: &Waiting, refusal: &Refusal) {
        assigning::refuse_waiting(ctx, member_id, waiting, refusal);
    }

    fn check(group: &ConsumerGroup) {
        let mut owned = 0;
        for (id, member) in &group.members {
            let progress = &member.progress;
            for (topic_id, partitions) in progress.assigned.iter().chain(&progress.revoking) {
                for partition in partitions.keys() {
                    owned += 1;
                    let owner = group.own.owners.get(&(*topic_id, *partition));
                    assert_eq!(owner, Some(id), "{topic_id}-{partition} has one owner");
                }
            }
        }
        assert_eq!(owned, group.own.owners.len(), "only members own partitions");
    }
}
