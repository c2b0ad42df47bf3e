//! The [`Protocol`] implementation of streams groups (KIP-1071).

use std::collections::BTreeMap;

use broker_config::groups::AssignmentInterval;
use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::{Key, Value};
use protocol_codec::messages::offset_commit::OffsetCommitRequestTopic;

use super::assignor::Role;
use super::group::{Asks, Live, Member, NOT_VALIDATED, Streams, StreamsGroup, Waiting};
use super::member::{Said, TaskKey};
use super::{assigning, replay};
use crate::group::GroupConfig;
use crate::group::context::Context;
use crate::group::modern::progress::Held;
use crate::group::modern::protocol::{Protocol, Solved};
use crate::group::modern::refusal::Refusal;
use crate::group::modern::state::State;
use crate::group::order::{Question, Solution};
use crate::group::settings::streams as settings;

impl Protocol for Streams {
    const NAME: &'static str = "streams";

    type Live = Live;
    type Asks = Asks;

    fn max_size(config: &GroupConfig) -> usize {
        config.streams.max_size
    }

    fn assignment_interval(config: &GroupConfig) -> AssignmentInterval {
        config.streams.assignment
    }

    fn session_timeout_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32 {
        settings::session_timeout_ms(ctx, group_id)
    }

    fn rebalance_timeout_ms(said: &Said) -> i32 {
        said.rebalance_timeout_ms
    }

    fn instance_id(said: &Said) -> Option<&StrBytes> {
        said.instance_id.as_ref()
    }

    fn group_of(key: &Key) -> Option<&StrBytes> {
        replay::group_of(key)
    }

    fn replay(group: &mut StreamsGroup, key: &Key, value: Option<&Value>) {
        group.replay(key, value);
    }

    fn set_holder(&mut self, member_id: &StrBytes, held: &Held<TaskKey>, has: bool) {
        for ((role, part), tasks) in held {
            for task in tasks.keys() {
                let place = (part.clone(), *task);
                let holders = self.holders.entry(place.clone()).or_default();
                if has {
                    holders.insert(member_id.clone(), *role);
                } else {
                    holders.remove(member_id);
                }
                if holders.is_empty() {
                    self.holders.remove(&place);
                }
            }
        }
    }

    /// A task is free if it would not be active twice and no other member of the process has it, because they share a
    /// state directory.
    fn is_free(group: &StreamsGroup, member_id: &StrBytes, key: &TaskKey, task: i32) -> bool {
        let (role, part) = key;
        let process = |id: &StrBytes| group.members.get(id).map(|member| &member.said.process_id);
        let holders = group.own.holders.get(&(part.clone(), task));
        holders.into_iter().flatten().filter(|(holder, _)| *holder != member_id).all(
            |(holder, held)| {
                (*role, *held) != (Role::Active, Role::Active)
                    && process(holder) != process(member_id)
            },
        )
    }

    fn reads_since(
        group: &StreamsGroup,
        member: &Member,
        topic: &OffsetCommitRequestTopic,
        partition: i32,
    ) -> Option<i32> {
        let parts = group.own.topology.iter().flat_map(|topology| &topology.subtopologies);
        let reading = parts.filter(|part| {
            let mut internal = part.repartition_source_topics.iter();
            part.source_topics.contains(&topic.name) || internal.any(|one| one.name == topic.name)
        });
        let since = reading.filter_map(|part| {
            member.progress.since(&(Role::Active, part.subtopology_id.clone()), partition)
        });
        since.min()
    }

    fn shrink(ctx: &mut Context<'_>, group: &mut StreamsGroup) {
        group.live.own.endpoint_epoch += 1;
        group.end_shutdown_if_done();
        assigning::raise_epoch(ctx, group, true);
    }

    fn is_assignment_delayed(ctx: &Context<'_>, group: &StreamsGroup) -> bool {
        assigning::is_in_initial_delay(ctx, group)
    }

    fn question(ctx: &Context<'_>, group: &StreamsGroup) -> Question {
        assigning::question(ctx, group)
    }

    fn solved(
        _: &mut Context<'_>,
        _: &mut StreamsGroup,
        solution: Option<Solution>,
    ) -> Solved<TaskKey> {
        match solution {
            Some(Solution::Tasks(assignment)) => Solved::Assignment(assignment),
            _ => Solved::Failed,
        }
    }

    fn answer(
        ctx: &mut Context<'_>,
        group: &mut StreamsGroup,
        member_id: &StrBytes,
        waiting: &Waiting,
        has_changed: bool,
    ) {
        assigning::answer(ctx, group, member_id, waiting, has_changed);
    }

    fn refuse(ctx: &mut Context<'_>, _: &StrBytes, waiting: &Waiting, refusal: &Refusal) {
        assigning::refuse(ctx, waiting.token, refusal);
    }

    fn state(group: &StreamsGroup) -> State {
        if group.own.basis.validated_topology_epoch == NOT_VALIDATED {
            State::NotReady
        } else {
            group.reconciliation()
        }
    }

    fn check(group: &StreamsGroup) {
        for (task, holders) in &group.own.holders {
            let running = holders.values().filter(|role| **role == Role::Active).count();
            assert!(running <= 1, "{task:?} is active on at most one member");
        }
        let held = |member: &Member| {
            let progress = &member.progress;
            let held = progress.assigned.values().chain(progress.revoking.values());
            held.map(BTreeMap::len).sum::<usize>()
        };
        let holders: usize = group.own.holders.values().map(BTreeMap::len).sum();
        assert_eq!(group.members.values().map(held).sum::<usize>(), holders);
    }
}
