//! The [`Protocol`] implementation of share groups (KIP-932).

use broker_config::groups::AssignmentInterval;
use protocol_codec::coordinator_records::consumer_offsets::{Key, Value};
use protocol_codec::messages::offset_commit::OffsetCommitRequestTopic;
use protocol_codec::{StrBytes, Uuid};

use super::group::{Asks, Live, Member, Said, Share, ShareGroup, Waiting};
use super::{assigning, replay, states};
use crate::group::GroupConfig;
use crate::group::context::Context;
use crate::group::modern::protocol::{Protocol, Solved};
use crate::group::modern::refusal::Refusal;
use crate::group::modern::state::State;
use crate::group::order::{Question, Solution};
use crate::group::settings;

impl Protocol for Share {
    const NAME: &'static str = "share";

    type Live = Live;
    type Asks = Asks;

    fn max_size(config: &GroupConfig) -> usize {
        config.share.max_size
    }

    fn assignment_interval(config: &GroupConfig) -> AssignmentInterval {
        config.share.assignment
    }

    fn session_timeout_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32 {
        settings::share_session_timeout_ms(ctx, group_id)
    }

    /// Share group members never have to revoke partitions.
    fn rebalance_timeout_ms(_: &Said) -> i32 {
        0
    }

    fn instance_id(_: &Said) -> Option<&StrBytes> {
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

    /// Share groups commit no offsets.
    fn reads_since(
        _: &ShareGroup,
        _: &Member,
        _: &OffsetCommitRequestTopic,
        _: i32,
    ) -> Option<i32> {
        None
    }

    fn shrink(ctx: &mut Context<'_>, group: &mut ShareGroup) {
        assigning::raise_epoch(ctx, group);
    }

    /// Initializes new partitions at the share coordinator, at most once per group epoch.
    fn question_before(ctx: &mut Context<'_>, group: &mut ShareGroup) -> Option<Question> {
        let epoch = Some(group.epochs.group);
        let has_to_begin = group.epochs.lacks_assignment() && !group.members.is_empty();
        if !has_to_begin || group.live.own.told == epoch {
            return None;
        }
        group.live.own.told = epoch;
        states::begin(ctx, group).map(Question::Errand)
    }

    fn question(ctx: &Context<'_>, group: &ShareGroup) -> Question {
        assigning::question(ctx, group)
    }

    fn solved(
        ctx: &mut Context<'_>,
        group: &mut ShareGroup,
        solution: Option<Solution>,
    ) -> Solved<Uuid> {
        match solution {
            Some(Solution::Partitions(assignment)) => Solved::Assignment(assignment),
            Some(Solution::Begun(places)) => {
                states::begun(ctx, group, &places);
                Solved::Before
            }
            _ => Solved::NotNow,
        }
    }

    fn answer(
        ctx: &mut Context<'_>,
        group: &mut ShareGroup,
        member_id: &StrBytes,
        waiting: &Waiting,
        has_changed: bool,
    ) {
        assigning::answer(ctx, group, member_id, waiting, has_changed);
    }

    fn refuse(ctx: &mut Context<'_>, _: &StrBytes, waiting: &Waiting, refusal: &Refusal) {
        assigning::refuse(ctx, waiting.token, refusal);
    }

    /// Kafka always reports a non-empty share group as `Stable`.
    fn state(_: &ShareGroup) -> State {
        State::Stable
    }
}
