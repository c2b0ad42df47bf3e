//! The state of a KIP-848 style group with protocol `P`: its members and their target and current assignments.
//!
//! Each protocol extends the shared code through the hooks of [`Protocol`], which take the group as a parameter. The
//! implementing type holds the protocol-specific state, [`ModernGroup::specific`].
//!
//! Invariants, checked by [`ModernGroup::check`] after every event: static members are indexed by instance ID, only
//! members have pending requests, and no member epoch exceeds the assignment epoch.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use broker_config::groups::{AssignmentInterval, MembershipConfig};
use controller::ApiError;
use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::{Key, Value};
use protocol_codec::messages::offset_commit::OffsetCommitRequestTopic;

use super::epochs::Epochs;
use super::reconciliation::{CurrentAssignment, PartitionEpochs, PartitionSet};
pub(crate) use super::state::ModernGroupState;
use crate::group::GroupConfig;
use crate::group::background_task::{TaskResult, TaskSpec};
use crate::group::context::Context;
use crate::group::record::GroupRecord;
use crate::group::settings::group_config;
use crate::group::size::{AssignedSize, MemberSize};
use crate::lag::Rebalances;
use crate::runtime::Token;
use crate::runtime::owned::owned_str;

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ModernGroup<P: Protocol> {
    pub(crate) id: StrBytes,
    pub(crate) epochs: Epochs,
    /// Ordered by member ID, so that choices among members are deterministic.
    pub(crate) members: BTreeMap<StrBytes, Member<P>>,
    /// Instance id to member id.
    pub(crate) static_members: BTreeMap<StrBytes, StrBytes>,
    /// The target assignment, by member ID.
    pub(crate) targets: BTreeMap<StrBytes, Arc<PartitionSet<P::Resource>>>,
    /// The protocol-specific state.
    pub(crate) specific: P,
    /// Transient state, which is not stored in records.
    pub(crate) live: LiveState<P>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Member<P: Protocol> {
    pub(crate) metadata: P::MemberMetadata,
    pub(crate) assignment: CurrentAssignment<P::Resource>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct LiveState<P: Protocol> {
    /// The group epoch of the running background task, if any.
    pub(crate) task_epoch: Option<i32>,
    /// Maps old to new IDs of static members that were replaced during the running task.
    pub(crate) renamed: BTreeMap<StrBytes, StrBytes>,
    /// Requests that wait for the running task.
    pub(crate) pending: BTreeMap<StrBytes, PendingRequest<P>>,
    /// The newest connection of each member. Requests on older connections are stale.
    pub(crate) connections: BTreeMap<StrBytes, u64>,
    pub(crate) rebalances: Rebalances,
    pub(crate) specific: P::LiveState,
}

/// A member's request that has no response yet.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PendingRequest<P: Protocol> {
    pub(crate) token: Token,
    /// The group epoch after the request was applied.
    pub(crate) epoch: i32,
    /// The partitions that the member reported as owned, if any.
    pub(crate) owned: Option<PartitionSet<P::Resource>>,
    pub(crate) kind: P::RequestKind,
}

impl<P: Protocol> Member<P> {
    pub(crate) fn is_classic(&self) -> bool {
        P::classic_session_timeout_ms(&self.metadata).is_some()
    }
}

impl<P: Protocol> Default for Member<P> {
    fn default() -> Self {
        Self { metadata: P::MemberMetadata::default(), assignment: CurrentAssignment::default() }
    }
}

impl<P: Protocol> Default for LiveState<P> {
    fn default() -> Self {
        Self {
            task_epoch: None,
            renamed: BTreeMap::new(),
            pending: BTreeMap::new(),
            connections: BTreeMap::new(),
            rebalances: Rebalances::default(),
            specific: P::LiveState::default(),
        }
    }
}

impl<P: Protocol> ModernGroup<P> {
    pub(crate) fn new(id: &StrBytes) -> Self {
        Self {
            id: owned_str(id),
            epochs: Epochs::new(),
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            targets: BTreeMap::new(),
            specific: P::default(),
            live: LiveState::default(),
        }
    }

    pub(crate) fn state(&self) -> ModernGroupState {
        if self.members.is_empty() { ModernGroupState::Empty } else { P::state(self) }
    }

    /// Derives the state of a non-empty group from its members' reconciliation.
    pub(crate) fn reconciliation(&self) -> ModernGroupState {
        if self.epochs.lacks_assignment() {
            ModernGroupState::Assigning
        } else if self.members.values().all(|m| m.assignment.is_at(self.epochs.assignment)) {
            ModernGroupState::Stable
        } else {
            ModernGroupState::Reconciling
        }
    }

    /// Returns when the group became empty, or `None` if it has members or the time is unknown.
    pub(crate) fn empty_since_ms(&self) -> Option<i64> {
        let at_ms = self.epochs.assigned_at_ms;
        (self.members.is_empty() && at_ms > 0).then_some(at_ms)
    }

    /// Returns the longest rebalance timeout of the members, or 0 if there are none.
    pub(crate) fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|it| P::rebalance_timeout_ms(&it.metadata)).max().unwrap_or(0)
    }

    pub(crate) fn target(&self, member_id: &str) -> Arc<PartitionSet<P::Resource>> {
        self.targets.get(member_id).cloned().unwrap_or_default()
    }

    /// Returns a copy without the transient state.
    #[cfg(test)]
    pub(crate) fn recorded(&self) -> Self {
        Self { live: LiveState::default(), ..self.clone() }
    }

    /// Returns the first invariant that the persistent state violates, if any.
    pub(crate) fn inconsistency(&self) -> Option<&'static str> {
        if self.epochs.assignment > self.epochs.group {
            return Some("the assignment epoch exceeds the group epoch");
        }
        for (id, member) in &self.members {
            if member.assignment.epochs.current > self.epochs.assignment {
                return Some("a member epoch exceeds the assignment epoch");
            }
            if let Some(instance_id) = P::instance_id(&member.metadata)
                && self.static_members.get(instance_id) != Some(id)
            {
                return Some("a static member does not own its instance ID");
            }
        }
        (!P::has_consistent_owners(self)).then_some("the members' assignments conflict")
    }

    pub(crate) fn check(&self) {
        assert_eq!(self.inconsistency(), None, "group {}", self.id);
        let is_member = |id: &StrBytes| self.members.contains_key(id);
        assert!(self.static_members.values().all(is_member));
        assert!(self.live.pending.keys().all(is_member));
        assert!(self.live.pending.is_empty() || self.live.task_epoch.is_some());
    }
}

/// A target assignment, by member ID.
pub(crate) type Assignment<K> = BTreeMap<StrBytes, Arc<PartitionSet<K>>>;

/// The protocol's interpretation of a background task's result.
pub(crate) enum TaskOutcome<K> {
    Assignment(Assignment<K>),
    /// A prerequisite task finished, so the next task can be scheduled.
    PrerequisiteDone,
    /// Another coordinator is unreachable. The members retry.
    Unavailable,
    Failed,
}

/// Builds the records that all protocols have.
pub(crate) trait Records {
    /// The scope of a partition number: a topic, or a subtopology and task role.
    type Resource: Debug + Clone + Ord + AssignedSize;
    /// A member's metadata, as stored in its record.
    type MemberMetadata: Debug + Clone + PartialEq + Default + MemberSize;

    fn member_record(
        group_id: &StrBytes,
        member_id: &StrBytes,
        metadata: &Self::MemberMetadata,
    ) -> GroupRecord;
    /// Builds a member's target assignment record.
    fn target_record(
        group_id: &StrBytes,
        member_id: &StrBytes,
        target: &PartitionSet<Self::Resource>,
    ) -> GroupRecord;
    /// Builds a member's current assignment record.
    fn current_record(
        group_id: &StrBytes,
        member_id: &StrBytes,
        current: &CurrentAssignment<Self::Resource>,
    ) -> GroupRecord;
    /// Builds the record that sets the assignment epoch.
    fn assignment_record(group_id: &StrBytes, epoch: i32, at_ms: i64) -> GroupRecord;
    /// Builds a member's tombstones, in Kafka's order. Any record left without the others would recreate the member.
    fn member_tombstones(group_id: &StrBytes, member_id: &StrBytes) -> [GroupRecord; 3];
}

/// The behavior of one protocol.
pub(crate) trait Protocol: Records + Debug + Clone + PartialEq + Default {
    /// The group type in messages and config keys.
    const NAME: &'static str;

    /// The protocol-specific transient state.
    type LiveState: Debug + Clone + PartialEq + Default;
    /// The protocol-specific details of a pending request.
    type RequestKind: Debug + Clone + PartialEq;

    // Members.

    /// Returns the broker's membership configs for this group type.
    fn membership(config: &GroupConfig) -> &MembershipConfig;
    /// Returns the effective session timeout of a group.
    fn session_timeout_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32 {
        let config = Self::membership(ctx.config);
        let value = group_config(ctx, group_id, &format!("{}.session.timeout.ms", Self::NAME));
        // The broker's bounds may have changed since the group config was set.
        value.map_or(config.session_timeout_ms, |ms| {
            ms.min(config.session_timeout_ms_max).max(config.session_timeout_ms_min)
        })
    }
    /// Returns the effective heartbeat interval of a group.
    ///
    /// A shorter interval would speed up rebalances, but librdkafka also uses it as the timeout of its heartbeats.
    fn heartbeat_interval_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32 {
        let config = Self::membership(ctx.config);
        let value = group_config(ctx, group_id, &format!("{}.heartbeat.interval.ms", Self::NAME));
        value.map_or(config.heartbeat_ms, |ms| {
            ms.min(config.heartbeat_ms_max).max(config.heartbeat_ms_min)
        })
    }
    /// Returns the minimum time between two assignments of a group.
    fn assignment_interval_ms(ctx: &Context<'_>, group_id: &StrBytes) -> i32 {
        let AssignmentInterval { ms, ms_min, ms_max } = Self::membership(ctx.config).assignment;
        let name = format!("{}.assignment.interval.ms", Self::NAME);
        group_config(ctx, group_id, &name).map_or(ms, |value| value.min(ms_max).max(ms_min))
    }
    /// Returns the time that a member has to revoke partitions.
    fn rebalance_timeout_ms(metadata: &Self::MemberMetadata) -> i32;
    fn instance_id(metadata: &Self::MemberMetadata) -> Option<&StrBytes>;
    /// Returns the session timeout of a member that uses the classic protocol during an online migration.
    fn classic_session_timeout_ms(_metadata: &Self::MemberMetadata) -> Option<i32> {
        None
    }

    // Replay.

    /// Returns a record's group ID, or `None` if it belongs to another protocol.
    fn group_of(key: &Key) -> Option<&StrBytes>;
    /// Applies a record. Each record overwrites one piece of state, so a compacted log gives the same result.
    fn replay(group: &mut ModernGroup<Self>, key: &Key, value: Option<&Value>);

    // Ownership.

    /// Records that a member has acquired or released `held`.
    fn set_owner(
        &mut self,
        _member_id: &StrBytes,
        _held: &PartitionEpochs<Self::Resource>,
        _is_owner: bool,
    ) {
    }
    /// Returns whether the member may acquire the partition now.
    fn is_free(
        group: &ModernGroup<Self>,
        member_id: &StrBytes,
        resource: &Self::Resource,
        part: i32,
    ) -> bool;
    /// Returns whether a member no longer subscribes to a topic of its target assignment.
    fn has_unsubscribed(
        _: &Context<'_>,
        _: &ModernGroup<Self>,
        _: &Self::MemberMetadata,
        _: &Self::Resource,
    ) -> bool {
        false
    }
    /// Adds the partitions that a member gets in addition to its target assignment.
    fn extend_target(
        _: &ModernGroup<Self>,
        _: &Self::MemberMetadata,
        _: &mut Arc<PartitionSet<Self::Resource>>,
    ) {
    }
    /// Returns the epoch in which the member got this partition, or the task that consumes it.
    fn assigned_epoch(
        group: &ModernGroup<Self>,
        member: &Member<Self>,
        topic: &OffsetCommitRequestTopic,
        partition: i32,
    ) -> Option<i32>;

    // Target assignment.

    /// Bumps the group epoch after members were removed.
    fn on_members_removed(ctx: &mut Context<'_>, group: &mut ModernGroup<Self>);
    /// Returns a task that must finish before the assignor can run.
    fn prerequisite_task(_: &mut Context<'_>, _: &mut ModernGroup<Self>) -> Option<TaskSpec> {
        None
    }
    /// Returns whether the assignor must not run yet. A timer ends the delay.
    fn is_assignment_delayed(_: &Context<'_>, _: &ModernGroup<Self>) -> bool {
        false
    }
    /// Returns the task that runs the assignor.
    fn assignment_task(ctx: &Context<'_>, group: &ModernGroup<Self>) -> TaskSpec;
    /// Interprets a task's result, which is `None` if the task failed.
    fn on_task_result(
        ctx: &mut Context<'_>,
        group: &mut ModernGroup<Self>,
        result: Option<TaskResult>,
    ) -> TaskOutcome<Self::Resource>;

    // Responses.

    /// Responds to a member after reconciliation. `has_changed` is whether its assigned partitions changed.
    fn respond(
        ctx: &mut Context<'_>,
        group: &mut ModernGroup<Self>,
        member_id: &StrBytes,
        pending: &PendingRequest<Self>,
        has_changed: bool,
    );
    fn reject(
        ctx: &mut Context<'_>,
        member_id: &StrBytes,
        pending: &PendingRequest<Self>,
        error: &ApiError,
    );

    /// Returns the state of a non-empty group.
    fn state(group: &ModernGroup<Self>) -> ModernGroupState {
        group.reconciliation()
    }
    /// Returns whether the index of owners matches the members' assignments, and no exclusive partition has two owners.
    fn has_consistent_owners(_group: &ModernGroup<Self>) -> bool {
        true
    }
}
