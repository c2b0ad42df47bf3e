//! The protocol-independent interface of a group, for offsets, listing, describing and deletion.

use std::collections::BTreeSet;

use protocol_codec::{ErrorCode, StrBytes};

use super::classic::group::{CONSUMER_PROTOCOL_TYPE, ClassicGroup};
use super::classic::state::GroupState;
use super::consumer::group::{Consumer, ConsumerGroup};
use super::consumer::record;
use super::modern::group::{ModernGroup, Protocol};
use super::record::GroupRecord;
use super::share;
use super::share::group::{Share, ShareGroup};
use super::streams;
use super::streams::group::{Streams, StreamsGroup};

/// A group of any type. A group ID has one type at a time.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Group {
    Classic(ClassicGroup),
    Consumer(ConsumerGroup),
    Streams(StreamsGroup),
    Share(ShareGroup),
}

/// Converts between [`Group`] and the groups of one KIP-848 style protocol.
pub(super) trait Kind: Protocol {
    fn of(group: &Group) -> Option<&ModernGroup<Self>>;
    fn of_mut(group: &mut Group) -> Option<&mut ModernGroup<Self>>;
    fn into_group(group: ModernGroup<Self>) -> Group;
}

macro_rules! kinds {
    ($($protocol:ident),*) => {
        $(impl Kind for $protocol {
            fn of(group: &Group) -> Option<&ModernGroup<Self>> {
                if let Group::$protocol(group) = group { Some(group) } else { None }
            }

            fn of_mut(group: &mut Group) -> Option<&mut ModernGroup<Self>> {
                if let Group::$protocol(group) = group { Some(group) } else { None }
            }

            fn into_group(group: ModernGroup<Self>) -> Group {
                Group::$protocol(group)
            }
        })*
    };
}

kinds!(Consumer, Streams, Share);

impl Group {
    /// Creates a simple group, which exists only to hold offsets.
    pub(crate) fn simple(id: &StrBytes) -> Self {
        Group::Classic(ClassicGroup::new(id))
    }

    pub(crate) fn classic(&self) -> Option<&ClassicGroup> {
        match self {
            Group::Classic(group) => Some(group),
            Group::Consumer(_) | Group::Share(_) | Group::Streams(_) => None,
        }
    }

    /// Returns the classic group, replacing a group of any other type with an empty one.
    pub(crate) fn become_classic(&mut self) -> &mut ClassicGroup {
        if !matches!(self, Group::Classic(_)) {
            *self = Group::simple(self.id());
        }
        match self {
            Group::Classic(group) => group,
            _ => unreachable!("the group was just converted to classic"),
        }
    }

    pub(crate) fn classic_mut(&mut self) -> Option<&mut ClassicGroup> {
        match self {
            Group::Classic(group) => Some(group),
            Group::Consumer(_) | Group::Share(_) | Group::Streams(_) => None,
        }
    }

    pub(crate) fn id(&self) -> &StrBytes {
        match self {
            Group::Classic(group) => &group.id,
            Group::Consumer(group) => &group.id,
            Group::Streams(group) => &group.id,
            Group::Share(group) => &group.id,
        }
    }

    /// Returns the group type as ListGroups reports it.
    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Group::Classic(_) => "classic",
            Group::Consumer(_) => "consumer",
            Group::Streams(_) => "streams",
            Group::Share(_) => "share",
        }
    }

    /// Returns the state name for clients and metrics.
    pub(crate) fn state_name(&self) -> &'static str {
        match self {
            Group::Classic(group) => group.state.name(),
            Group::Consumer(group) => group.state().name(),
            Group::Streams(group) => group.state().name(),
            Group::Share(group) => group.state().name(),
        }
    }

    /// Returns the protocol type, which is empty for a simple group.
    pub(crate) fn protocol_type(&self) -> StrBytes {
        match self {
            Group::Classic(group) => group.protocol_type.clone().unwrap_or_default(),
            Group::Consumer(_) => StrBytes::from_static(CONSUMER_PROTOCOL_TYPE),
            Group::Streams(_) => StrBytes::from_static(streams::describe::PROTOCOL_TYPE),
            Group::Share(_) => StrBytes::from_static("share"),
        }
    }

    pub(crate) fn member_count(&self) -> usize {
        match self {
            Group::Classic(group) => group.members.len(),
            Group::Consumer(group) => group.members.len(),
            Group::Streams(group) => group.members.len(),
            Group::Share(group) => group.members.len(),
        }
    }

    /// Returns whether the group has members that wait for a new assignment.
    pub(crate) fn is_rebalancing(&self) -> bool {
        let lacks_assignment = match self {
            Group::Classic(group) => !group.is_in(GroupState::Stable),
            Group::Consumer(group) => group.epochs.lacks_assignment(),
            Group::Streams(group) => group.epochs.lacks_assignment(),
            Group::Share(group) => group.epochs.lacks_assignment(),
        };
        lacks_assignment && self.member_count() > 0
    }

    /// Returns whether the group has neither members nor pending members, so that it may expire.
    pub(crate) fn is_idle(&self) -> bool {
        match self {
            Group::Classic(group) => group.is_idle(),
            Group::Consumer(group) => group.members.is_empty(),
            Group::Streams(group) => group.members.is_empty(),
            // Share groups never expire, because their share partition state must survive long idle periods.
            Group::Share(_) => false,
        }
    }

    /// Returns whether a KIP-848 style group may replace this one. Pending members then join the new group.
    pub(crate) fn is_replaceable(&self) -> bool {
        matches!(self, Group::Classic(group) if group.is_in(GroupState::Empty))
    }

    /// Returns whether the group is known or assumed to subscribe to `topic`.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Group::Classic(group) => group.is_subscribed_to(topic),
            Group::Consumer(group) => group.is_subscribed_to(topic),
            Group::Streams(group) => group.is_subscribed_to(topic),
            Group::Share(group) => group.is_subscribed_to(topic),
        }
    }

    /// Returns the topics that the members are known to consume with committed offsets.
    pub(crate) fn subscribed_topics(&self) -> BTreeSet<&StrBytes> {
        match self {
            Group::Classic(group) => group.subscribed_topics.iter().flatten().collect(),
            Group::Consumer(group) if !group.members.is_empty() => group.topics(),
            Group::Streams(group) => group.source_topics().collect(),
            Group::Consumer(_) | Group::Share(_) => BTreeSet::new(),
        }
    }

    /// Returns the topics whose metadata decides the coordinator's assignment. A classic group assigns by itself.
    pub(crate) fn assignable_topics(&self) -> BTreeSet<&StrBytes> {
        match self {
            Group::Classic(_) => BTreeSet::new(),
            Group::Consumer(group) => group.topics(),
            Group::Streams(group) => {
                let topology = group.specific.topology.as_deref();
                topology.map(streams::group::topics_of).unwrap_or_default()
            }
            Group::Share(group) => group.topics(),
        }
    }

    /// Returns whether this is a classic group in a rebalance.
    pub(crate) fn is_joining(&self) -> bool {
        self.classic().is_some() && self.is_rebalancing()
    }

    /// Returns `NON_EMPTY_GROUP` if the group cannot be deleted yet.
    pub(crate) fn may_delete(&self) -> ErrorCode {
        match self {
            Group::Classic(group) if !group.is_in(GroupState::Empty) => ErrorCode::NonEmptyGroup,
            Group::Classic(_) => ErrorCode::None,
            Group::Consumer(group) if !group.members.is_empty() => ErrorCode::NonEmptyGroup,
            Group::Consumer(_) => ErrorCode::None,
            Group::Streams(group) if !group.members.is_empty() => ErrorCode::NonEmptyGroup,
            Group::Streams(_) => ErrorCode::None,
            Group::Share(group) if !group.members.is_empty() => ErrorCode::NonEmptyGroup,
            Group::Share(_) => ErrorCode::None,
        }
    }

    /// Returns whether OffsetDelete may remove offsets of unsubscribed topics in the group's current state.
    pub(crate) fn may_delete_offsets(&self) -> bool {
        match self {
            Group::Classic(group) => {
                group.is_in(GroupState::Empty) || group.uses_consumer_protocol()
            }
            Group::Consumer(_) | Group::Share(_) | Group::Streams(_) => true,
        }
    }

    /// Returns whether the offsets in use are known. They are not during a classic rebalance or with unknown
    /// subscriptions.
    pub(crate) fn may_expire_offsets(&self) -> bool {
        match self {
            Group::Classic(group) => {
                let is_simple = group.protocol_type.is_none();
                let knows_subscriptions =
                    group.uses_consumer_protocol() && group.subscribed_topics.is_some();
                is_simple
                    || group.is_in(GroupState::Empty)
                    || (group.is_in(GroupState::Stable) && knows_subscriptions)
            }
            Group::Consumer(_) | Group::Share(_) | Group::Streams(_) => true,
        }
    }

    /// Returns when the group became empty, in milliseconds since the epoch. Returns `None` if it has members, never
    /// had any, or the time is unknown.
    pub(crate) fn empty_since_ms(&self) -> Option<i64> {
        match self {
            Group::Classic(group) => {
                let had_members = group.protocol_type.is_some();
                group.state_timestamp_ms.filter(|_| had_members && group.is_in(GroupState::Empty))
            }
            Group::Consumer(group) => group.empty_since_ms(),
            Group::Streams(group) => group.empty_since_ms(),
            Group::Share(group) => group.empty_since_ms(),
        }
    }

    /// Returns the tombstones that delete the group.
    pub(crate) fn tombstones(&self) -> Vec<GroupRecord> {
        match self {
            Group::Classic(group) => vec![GroupRecord::group(&group.id, None)],
            Group::Consumer(group) => record::tombstones(group),
            Group::Streams(group) => streams::record::tombstones(group),
            Group::Share(group) => share::record::tombstones(group),
        }
    }

    pub(crate) fn check(&self) {
        match self {
            Group::Classic(group) => group.check(),
            Group::Consumer(group) => group.check(),
            Group::Streams(group) => group.check(),
            Group::Share(group) => group.check(),
        }
    }
}
