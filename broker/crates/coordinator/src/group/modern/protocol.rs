//! What each of the newer protocols says for itself; all else is the same for all of them, and is beside. The type
//! that implements this is what the groups of a protocol have of their own: [`ModernGroup::own`].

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

/// Who is to get what, by member id.
pub(crate) type Assignment<K> = BTreeMap<StrBytes, Arc<Parts<K>>>;

/// What has come of a question.
pub(crate) enum Solved<K> {
    Assignment(Assignment<K>),
    /// It was one of those before, and the next one can be asked.
    Before,
    /// Others whom it takes cannot be reached; members ask again.
    NotNow,
    Failed,
}

/// What the records have of every protocol.
pub(crate) trait Records {
    /// What is handed out are numbers of one of these: partitions of a topic, tasks of a part of an application.
    type Place: Debug + Clone + Ord + AssignedSize;
    /// What a member says of itself; all of it is in its record.
    type Said: Debug + Clone + PartialEq + Default + MemberSize;

    fn member_record(group_id: &StrBytes, member_id: &StrBytes, said: &Self::Said) -> Record;
    /// What a member is to get.
    fn target_record(
        group_id: &StrBytes,
        member_id: &StrBytes,
        target: &Parts<Self::Place>,
    ) -> Record;
    /// How far a member has come.
    fn progress_record(
        group_id: &StrBytes,
        member_id: &StrBytes,
        progress: &Progress<Self::Place>,
    ) -> Record;
    /// All members' targets are of this epoch.
    fn assignment_record(group_id: &StrBytes, epoch: i32, at_ms: i64) -> Record;
    /// What removes a member. The order is Kafka's: what is there without the rest would make the member again.
    fn member_tombstones(group_id: &StrBytes, member_id: &StrBytes) -> [Record; 3];
}

/// One protocol, beside its records.
pub(crate) trait Protocol: Records + Debug + Clone + PartialEq + Default {
    /// As messages call its groups.
    const NAME: &'static str;

    /// What a group has of its own that no record holds.
    type Live: Debug + Clone + PartialEq + Default;
    /// What a member asks that waits for an assignment.
    type Asks: Debug + Clone + PartialEq;

    // Members.

    fn max_size(config: &GroupConfig) -> usize;
    fn assignment_interval(config: &GroupConfig) -> AssignmentInterval;
    fn session_timeout_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32;
    /// Within which time a member has to give up what it is told to.
    fn rebalance_timeout_ms(said: &Self::Said) -> i32;
    fn instance_id(said: &Self::Said) -> Option<&StrBytes>;
    /// Of a member that speaks the classic protocol, since its group is on the way from one to the other.
    fn classic_session_timeout_ms(_said: &Self::Said) -> Option<i32> {
        None
    }

    // What records say.

    /// The group to which a record belongs; `None` if it is of another protocol.
    fn group_of(key: &Key) -> Option<&StrBytes>;
    /// What a record says. Each sets one thing, so that a log from which compaction has taken the older ones gives
    /// the same.
    fn replay(group: &mut ModernGroup<Self>, key: &Key, value: Option<&Value>);

    // Who has what.

    /// Notes that a member has this, or has it no more.
    fn set_holder(&mut self, _member_id: &StrBytes, _held: &Held<Self::Place>, _has: bool) {}
    /// Whether a member may have this now.
    fn is_free(
        group: &ModernGroup<Self>,
        member_id: &StrBytes,
        place: &Self::Place,
        part: i32,
    ) -> bool;
    /// Since which epoch the member has what reads this partition.
    fn reads_since(
        group: &ModernGroup<Self>,
        member: &Member<Self>,
        topic: &OffsetCommitRequestTopic,
        partition: i32,
    ) -> Option<i32>;

    // Who is to get what.

    /// Members have gone: the others get what they had, so the group's epoch rises.
    fn shrink(ctx: &mut Context<'_>, group: &mut ModernGroup<Self>);
    /// What is to be found out or done before the assignor can be asked.
    fn question_before(_: &mut Context<'_>, _: &mut ModernGroup<Self>) -> Option<Question> {
        None
    }
    /// Returns whether the assignor must not run yet. A timer ends the delay.
    fn is_assignment_delayed(_: &Context<'_>, _: &ModernGroup<Self>) -> bool {
        false
    }
    /// What the assignor is asked.
    fn question(ctx: &Context<'_>, group: &ModernGroup<Self>) -> Question;
    /// `None`: it could not be worked on.
    fn solved(
        ctx: &mut Context<'_>,
        group: &mut ModernGroup<Self>,
        solution: Option<Solution>,
    ) -> Solved<Self::Place>;

    // Answers.

    /// The member is as far as it can come now; `has_changed`: it is to have other things than before.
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

    /// Where a group is that has members.
    fn state(group: &ModernGroup<Self>) -> State {
        group.reconciliation()
    }
    /// Checks the invariants of what is its own.
    fn check(_group: &ModernGroup<Self>) {}
}
