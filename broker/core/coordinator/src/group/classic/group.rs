//! The state of one classic group.
//!
//! Invariants, checked by [`ClassicGroup::check`] after every event:
//! - All members share the protocol type and at least one protocol.
//! - An `Empty` group has no members. A `Stable` or `CompletingRebalance` group has members, a leader and a protocol.
//! - `pending_join` contains no members, and `pending_sync` contains only members.
//! - `static_members` maps exactly the instance IDs of the members.
//! - A JoinGroup waits only in `PreparingRebalance`, and a SyncGroup only in `CompletingRebalance`.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::GroupMetadataValue;
use protocol_codec::messages::join_group;

use super::member::ClassicMember;
use super::pending::PendingMembers;
use super::state::GroupState;
use crate::group::event::Now;
use crate::group::record::GroupRecord;
use crate::group::subscription;
use crate::lag::Rebalances;
use crate::runtime::owned::owned_str;

/// The protocol type of consumers.
pub(crate) const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// The stage of the join phase, which decides the join timer's action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JoinPhase {
    /// A new group waits `group.initial.rebalance.delay.ms`, repeatedly while members arrive, up to the rebalance
    /// timeout.
    Initial { delay_ms: i32, remaining_ms: i32 },
    /// The existing members must rejoin within the rebalance timeout.
    Rejoin,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ClassicGroup {
    pub(crate) id: StrBytes,
    pub(crate) state: GroupState,
    pub(crate) previous_state: GroupState,
    /// When the group entered `state`, in milliseconds since the epoch. Old records lack it.
    pub(crate) state_timestamp_ms: Option<i64>,
    pub(crate) protocol_type: Option<StrBytes>,
    pub(crate) protocol: Option<StrBytes>,
    pub(crate) generation: i32,
    pub(crate) leader: Option<StrBytes>,
    /// Ordered by member ID, so that choices among members are deterministic.
    pub(crate) members: BTreeMap<StrBytes, ClassicMember>,
    /// Instance id to member id.
    pub(crate) static_members: BTreeMap<StrBytes, StrBytes>,
    /// Member IDs returned with `MEMBER_ID_REQUIRED` that have not been used to join yet.
    pub(crate) pending_join: PendingMembers,
    /// Members of this generation that have not sent their SyncGroup yet.
    pub(crate) pending_sync: BTreeSet<StrBytes>,
    /// The subscribed topics, if this is a consumer group with readable subscriptions.
    pub(crate) subscribed_topics: Option<BTreeSet<StrBytes>>,
    pub(crate) join_phase: JoinPhase,
    /// Whether a member joined during the initial delay, which extends the delay.
    pub(crate) new_member_added: bool,
    pub(crate) rebalances: Rebalances,
}

impl ClassicGroup {
    pub(crate) fn new(id: &StrBytes) -> Self {
        Self {
            id: owned_str(id),
            state: GroupState::Empty,
            previous_state: GroupState::Dead,
            state_timestamp_ms: None,
            protocol_type: None,
            protocol: None,
            generation: 0,
            leader: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending_join: PendingMembers::default(),
            pending_sync: BTreeSet::new(),
            subscribed_topics: None,
            join_phase: JoinPhase::Rejoin,
            new_member_added: false,
            rebalances: Rebalances::default(),
        }
    }

    pub(crate) fn is_in(&self, state: GroupState) -> bool {
        self.state == state
    }

    /// Returns whether the group has neither members nor pending members.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_in(GroupState::Empty) && self.pending_join.is_empty()
    }

    pub(crate) fn transition_to(&mut self, next: GroupState, now: Now) {
        assert!(
            self.state.can_transition_to(next),
            "invalid transition from {} to {next}",
            self.state
        );
        self.previous_state = self.state;
        self.state = next;
        self.state_timestamp_ms = Some(now.wall_ms);
    }

    pub(crate) fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    pub(crate) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    /// Returns the largest rebalance timeout among the members, which applies to all of them.
    pub(crate) fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|m| m.rebalance_timeout_ms).max().unwrap_or(0).max(0)
    }

    pub(crate) fn awaiting_join_count(&self) -> usize {
        self.members.values().filter(|m| m.awaiting_join.is_some()).count()
    }

    pub(crate) fn has_all_members_joined(&self) -> bool {
        self.pending_join.is_empty() && self.members.values().all(|m| m.awaiting_join.is_some())
    }

    /// Returns whether the request's protocols are compatible with the group.
    pub(crate) fn supports(&self, request: &join_group::Request) -> bool {
        if self.is_in(GroupState::Empty) {
            return !request.protocol_type.is_empty() && !request.protocols.is_empty();
        }
        self.protocol_type.as_ref() == Some(&request.protocol_type)
            && self.has_common_protocol(request)
    }

    /// Returns whether all members support one of the request's protocols. Runs in linear time: both may list
    /// thousands.
    fn has_common_protocol(&self, request: &join_group::Request) -> bool {
        // Counts the members that support each protocol, up to the first member that does not.
        let names = request.protocols.iter().map(|protocol| (&protocol.name, 0));
        let mut offered: HashMap<&StrBytes, usize> = names.collect();
        for (before, member) in self.members.values().enumerate() {
            for protocol in &member.protocols {
                if let Some(times) = offered.get_mut(&protocol.name)
                    && *times == before
                {
                    *times += 1;
                }
            }
        }
        offered.into_values().any(|times| times == self.members.len())
    }

    /// Whether all members offer the protocol.
    fn is_candidate(&self, protocol: &str) -> bool {
        self.members.values().all(|m| m.offers(protocol))
    }

    /// Adds a member. The first member sets the protocol type and becomes the leader.
    pub(crate) fn add(&mut self, member: ClassicMember, protocol_type: &StrBytes) {
        if self.members.is_empty() {
            self.protocol_type = Some(owned_str(protocol_type));
        }
        if let Some(instance_id) = &member.instance_id {
            let before = self.static_members.insert(instance_id.clone(), member.id.clone());
            assert_eq!(before, None, "a static member is replaced, not added twice");
        }
        self.leader.get_or_insert_with(|| member.id.clone());
        self.pending_join.remove(&member.id);
        let before = self.members.insert(member.id.clone(), member);
        assert!(before.is_none(), "a member is added once");
    }

    /// Removes a member or pending member. The caller must complete its pending requests.
    pub(crate) fn remove(&mut self, member_id: &str) -> Option<ClassicMember> {
        self.pending_join.remove(member_id);
        self.pending_sync.remove(member_id);
        let removed = self.members.remove(member_id);
        if let Some(instance_id) = removed.as_ref().and_then(|m| m.instance_id.as_ref()) {
            self.static_members.remove(instance_id);
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        removed
    }

    /// Ensures that the leader is a member that has rejoined. Returns `false` if there is none.
    pub(crate) fn elect_joined_leader(&mut self) -> bool {
        let has_joined = |m: &ClassicMember| m.awaiting_join.is_some();
        let leader = self.leader.as_ref().and_then(|id| self.members.get(id));
        if leader.is_some_and(has_joined) {
            return true;
        }
        match self.members.values().find(|m| has_joined(m)) {
            Some(member) => {
                self.leader = Some(member.id.clone());
                true
            }
            None => false,
        }
    }

    /// Selects the protocol that all members support and most prefer. The smallest name breaks ties deterministically.
    pub(crate) fn select_protocol(&self) -> Option<StrBytes> {
        let mut offers: HashMap<&StrBytes, usize> = HashMap::new();
        for name in self.members.values().flat_map(ClassicMember::protocol_names) {
            *offers.entry(name).or_default() += 1;
        }
        let mut votes: BTreeMap<&StrBytes, usize> = BTreeMap::new();
        for member in self.members.values() {
            let mut names = member.protocol_names().into_iter();
            let vote = names.find(|name| offers.get(name) == Some(&self.members.len()))?;
            *votes.entry(vote).or_default() += 1;
        }
        let most = votes.values().copied().max()?;
        votes.into_iter().find(|(_, count)| *count == most).map(|(name, _)| name.clone())
    }

    /// Ends the join phase and starts the next generation with the current members.
    pub(crate) fn start_next_generation(&mut self, now: Now) {
        // The generation wraps around, as in Kafka.
        self.generation = self.generation.wrapping_add(1);
        self.protocol = self.select_protocol();
        let next = if self.members.is_empty() {
            GroupState::Empty
        } else {
            GroupState::CompletingRebalance
        };
        self.transition_to(next, now);
        self.subscribed_topics = self.read_subscriptions();
        self.pending_sync.clear();
    }

    /// Returns the subscribed topics, or `None` if this is not a consumer group, no protocol is selected yet, or a
    /// subscription cannot be parsed.
    fn read_subscriptions(&self) -> Option<BTreeSet<StrBytes>> {
        if !self.uses_consumer_protocol() {
            return None;
        }
        if self.members.is_empty() {
            return Some(BTreeSet::new());
        }
        let protocol = self.protocol.as_ref()?;
        subscription::topics_of(self.members.values().map(|member| member.metadata(protocol)))
    }

    /// Returns whether the group subscribes to `topic`. An unparsable consumer subscription matches every topic.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_protocol(),
        }
    }

    /// Returns the member list for the leader's JoinGroup response.
    pub(crate) fn members_for_leader(&self) -> Vec<join_group::JoinGroupResponseMember> {
        let protocol = self.protocol.clone().unwrap_or_default();
        let members = self.members.values();
        members
            .map(|m| join_group::JoinGroupResponseMember {
                member_id: m.id.clone(),
                group_instance_id: m.instance_id.clone(),
                metadata: m.metadata(&protocol),
            })
            .collect()
    }

    /// Builds the group metadata record, with each member's assignment from `assignment`.
    pub(crate) fn to_record(
        &self,
        assignment: impl Fn(&ClassicMember) -> Bytes,
    ) -> GroupMetadataValue {
        let protocol = self.protocol.clone().unwrap_or_default();
        let members = self.members.values();
        GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            current_state_timestamp: self.state_timestamp_ms.unwrap_or(-1),
            members: members.map(|m| m.to_record(&protocol, assignment(m))).collect(),
        }
    }

    /// Returns the group's record with its current assignments.
    pub(super) fn current_record(&self) -> GroupRecord {
        GroupRecord::group(&self.id, Some(self.to_record(|member| member.assignment.clone())))
    }

    /// Applies a group metadata record, both after a write and during a load. Transient state (pending requests and the
    /// other protocols of existing members) is preserved.
    pub(crate) fn replay(&mut self, record: &GroupMetadataValue) {
        let state = if record.members.is_empty() { GroupState::Empty } else { GroupState::Stable };
        if self.state != state {
            self.previous_state = self.state;
            self.state = state;
        }
        self.state_timestamp_ms =
            (record.current_state_timestamp != -1).then_some(record.current_state_timestamp);
        self.protocol_type =
            (!record.protocol_type.is_empty()).then(|| owned_str(&record.protocol_type));
        self.protocol = record.protocol.as_ref().map(owned_str);
        self.generation = record.generation;

        let mut before = std::mem::take(&mut self.members);
        self.static_members.clear();
        for member_record in &record.members {
            let member = match before.remove(&member_record.member_id) {
                Some(mut existing) => {
                    existing.replay(record.protocol.as_ref(), member_record);
                    existing
                }
                None => ClassicMember::from_record(record.protocol.as_ref(), member_record),
            };
            if let Some(instance_id) = &member.instance_id {
                self.static_members.insert(instance_id.clone(), member.id.clone());
            }
            self.members.insert(member.id.clone(), member);
        }
        // Kafka never writes members without a leader and a protocol. Fill them in anyway, so that the invariants hold
        // for any log contents.
        let leader = record.leader.as_ref().filter(|id| self.members.contains_key(*id));
        self.leader = leader.map(owned_str).or_else(|| self.members.keys().next().cloned());
        if !self.members.is_empty() {
            self.protocol.get_or_insert_default();
        }
        self.pending_sync.retain(|id| self.members.contains_key(id));
        self.members.keys().for_each(|id| self.pending_join.remove(id));
        self.subscribed_topics = self.read_subscriptions();
    }

    /// Panics if an invariant does not hold; called after every event in debug builds.
    pub(crate) fn check(&self) {
        use GroupState::{CompletingRebalance, Dead, Empty, PreparingRebalance, Stable};
        assert!(self.state != Dead);
        assert!(!self.is_in(Empty) || self.members.is_empty());
        if matches!(self.state, CompletingRebalance | Stable) {
            assert!(!self.members.is_empty());
            assert!(self.leader.as_ref().is_some_and(|id| self.members.contains_key(id)));
            assert!(self.protocol.as_ref().is_some_and(|name| self.is_candidate(name)));
        }
        let static_count = self.members.values().filter(|m| m.instance_id.is_some()).count();
        assert_eq!(self.static_members.len(), static_count);
        for (id, member) in &self.members {
            assert_eq!(id, &member.id);
            assert!(!self.pending_join.contains(id));
            assert!(member.awaiting_join.is_none() || self.is_in(PreparingRebalance));
            assert!(member.awaiting_sync.is_none() || self.is_in(CompletingRebalance));
            if let Some(instance_id) = &member.instance_id {
                assert_eq!(self.static_members.get(instance_id), Some(id));
            }
        }
        assert!(self.pending_sync.iter().all(|id| self.members.contains_key(id)));
    }
}
