//! The hooks through which each KIP-848 style protocol extends the shared code. The implementing type holds the
//! protocol-specific state, [`ModernGroup::specific`].

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use broker_config::groups::AssignmentInterval;
use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::{Key, Value};
use protocol_codec::messages::offset_commit::OffsetCommitRequestTopic;

use super::group::{Member, ModernGroup, State, Waiting};
use super::progress::{Held, Parts, Progress};
use super::refusal::Refusal;
use crate::group::GroupConfig;
use crate::group::context::Context;
use crate::group::order::{Question, Solution};
use crate::group::record::Record;
use crate::group::size::{AssignedSize, MemberSize};

/// A target assignment, by member ID.
pub(crate) type Assignment<K> = BTreeMap<StrBytes, Arc<Parts<K>>>;

/// The protocol's interpretation of a background task's result.
pub(crate) enum Solved<K> {
    Assignment(Assignment<K>),
    /// A prerequisite task finished, so the next task can be scheduled.
    Before,
    /// Another coordinator is unreachable. The members retry.
    NotNow,
    Failed,
}

/// Builds the records that all protocols have.
pub(crate) trait Records {
    /// What partition numbers refer to: a topic, or a subtopology and task role.
    type Place: Debug + Clone + Ord + AssignedSize;
    /// A member's metadata, as stored in its record.
    type Said: Debug + Clone + PartialEq + Default + MemberSize;

    fn member_record(group_id: &StrBytes, member_id: &StrBytes, said: &Self::Said) -> Record;
    /// Builds a member's target assignment record.
    fn target_record(
        group_id: &StrBytes,
        member_id: &StrBytes,
        target: &Parts<Self::Place>,
    ) -> Record;
    /// Builds a member's current assignment record.
    fn progress_record(
        group_id: &StrBytes,
        member_id: &StrBytes,
        progress: &Progress<Self::Place>,
    ) -> Record;
    /// Builds the record that sets the assignment epoch.
    fn assignment_record(group_id: &StrBytes, epoch: i32, at_ms: i64) -> Record;
    /// Builds a member's tombstones, in Kafka's order. Any record left without the others would recreate the member.
    fn member_tombstones(group_id: &StrBytes, member_id: &StrBytes) -> [Record; 3];
}

/// The behavior of one protocol.
pub(crate) trait Protocol: Records + Debug + Clone + PartialEq + Default {
    /// The group type in messages.
    const NAME: &'static str;

    /// The protocol-specific transient state.
    type Live: Debug + Clone + PartialEq + Default;
    /// The protocol-specific details of a pending request.
    type Asks: Debug + Clone + PartialEq;

    // Members.

    fn max_size(config: &GroupConfig) -> usize;
    fn assignment_interval(config: &GroupConfig) -> AssignmentInterval;
    fn session_timeout_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32;
    /// Returns the time that a member has to revoke partitions.
    fn rebalance_timeout_ms(said: &Self::Said) -> i32;
    fn instance_id(said: &Self::Said) -> Option<&StrBytes>;
    /// Returns the session timeout of a member that uses the classic protocol during an online migration.
    fn classic_session_timeout_ms(_said: &Self::Said) -> Option<i32> {
        None
    }

    // Replay.

    /// Returns a record's group ID, or `None` if it belongs to another protocol.
    fn group_of(key: &Key) -> Option<&StrBytes>;
    /// Applies a record. Each record overwrites one piece of state, so a compacted log gives the same result.
    fn replay(group: &mut ModernGroup<Self>, key: &Key, value: Option<&Value>);

    // Ownership.

    /// Records that a member has acquired or released `held`.
    fn set_holder(&mut self, _member_id: &StrBytes, _held: &Held<Self::Place>, _has: bool) {}
    /// Returns whether the member may acquire the partition now.
    fn is_free(
        group: &ModernGroup<Self>,
        member_id: &StrBytes,
        place: &Self::Place,
        part: i32,
    ) -> bool;
    /// Returns the epoch in which the member got this partition, or the task that consumes it.
    fn reads_since(
        group: &ModernGroup<Self>,
        member: &Member<Self>,
        topic: &OffsetCommitRequestTopic,
        partition: i32,
    ) -> Option<i32>;

    // Target assignment.

    /// Bumps the group epoch after members were removed.
    fn shrink(ctx: &mut Context<'_>, group: &mut ModernGroup<Self>);
    /// Returns a task that must finish before the assignor can run.
    fn question_before(_: &mut Context<'_>, _: &mut ModernGroup<Self>) -> Option<Question> {
        None
    }
    /// Returns whether the assignor must not run yet. A timer ends the delay.
    fn is_assignment_delayed(_: &Context<'_>, _: &ModernGroup<Self>) -> bool {
        false
    }
    /// Returns the task that runs the assignor.
    fn question(ctx: &Context<'_>, group: &ModernGroup<Self>) -> Question;
    /// Interprets a task's result, which is `None` if the task failed.
    fn solved(
        ctx: &mut Context<'_>,
        group: &mut ModernGroup<Self>,
        solution: Option<Solution>,
    ) -> Solved<Self::Place>;

    // Responses.

    /// Responds to a member after reconciliation. `has_changed` is whether its assigned partitions changed.
    fn answer(
        ctx: &mut Context<'_>,
        group: &mut ModernGroup<Self>,
        member_id: &StrBytes,
        waiting: &Waiting<Self>,
        has_changed: bool,
    );
    fn refuse(
        ctx: &mut Context<'_>,
        member_id: &StrBytes,
        waiting: &Waiting<Self>,
        refusal: &Refusal,
    );

    /// Returns the state of a non-empty group.
    fn state(group: &ModernGroup<Self>) -> State {
        group.reconciliation()
    }
    /// Checks the protocol-specific invariants.
    fn check(_group: &ModernGroup<Self>) {}
}
