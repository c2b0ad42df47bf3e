//! Server-side partition assignors (KIP-848, KIP-932).
//!
//! Assignors are pure: the same [`GroupSpec`] gives the same [`Assignment`] on every broker. They are as sticky as
//! their rules allow, and a member whose partitions are unchanged gets its original `Arc` back.
//!
//! - [`uniform`]: balances the number of partitions per member
//! - [`range`]: gives a member the same partition numbers of every topic
//! - [`simple`]: lets members share partitions
//! - [`member_assignment`], [`even`]: shared code

mod even;
mod member_assignment;
mod range;
mod simple;
#[cfg(test)]
mod tests;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_config::groups::Assignor;
use protocol_codec::{StrBytes, Uuid};

/// Partitions by topic ID. No topic has an empty set.
pub type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// Partitions by member ID, with an entry for every member.
pub type Assignment = BTreeMap<StrBytes, Arc<Partitions>>;

/// The input of an assignor.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GroupSpec {
    /// By member id.
    pub members: BTreeMap<StrBytes, MemberSpec>,
    /// The subscribed topics, and possibly others. A missing topic has no partitions.
    pub topics: BTreeMap<Uuid, TopicSpec>,
}

impl GroupSpec {
    /// Returns the subscribed topics, or `None` if the members' subscriptions differ.
    fn common_topics(&self) -> Option<BTreeMap<Uuid, &TopicSpec>> {
        let mut subscriptions = self.members.values().map(|member| &member.topics);
        let first = subscriptions.next()?;
        let topic = |id| self.topics.get(id).map(|topic| (*id, topic));
        subscriptions.all(|other| other == first).then(|| first.iter().filter_map(topic).collect())
    }
}

/// A member as an assignor sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberSpec {
    /// `group.instance.id` of a static member.
    pub instance_id: Option<StrBytes>,
    pub rack: Option<StrBytes>,
    /// The subscribed topics. Members with equal subscriptions should share the `Arc`.
    pub topics: Arc<BTreeSet<Uuid>>,
    /// The previous target assignment. Empty for a new member.
    pub assigned: Arc<Partitions>,
}

/// A topic as an assignor sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TopicSpec {
    pub partition_count: i32,
    /// The racks of each partition's replicas. Empty if no member has a rack.
    pub racks: Vec<BTreeSet<StrBytes>>,
    /// Partitions that must not be assigned yet.
    pub withheld: BTreeSet<i32>,
}

impl TopicSpec {
    fn partitions(&self) -> impl Iterator<Item = i32> {
        (0..self.partition_count).filter(|partition| !self.withheld.contains(partition))
    }

    fn is_assignable(&self, partition: i32) -> bool {
        (0..self.partition_count).contains(&partition) && !self.withheld.contains(&partition)
    }

    fn racks_of(&self, partition: i32) -> Option<&BTreeSet<StrBytes>> {
        self.racks.get(usize::try_from(partition).ok()?)
    }
}

/// Runs a server-side assignor.
pub trait Assign {
    /// Returns the target assignment of `group`.
    fn assign(self, group: &GroupSpec) -> Assignment;
}

impl Assign for Assignor {
    fn assign(self, group: &GroupSpec) -> Assignment {
        match self {
            Self::Uniform => uniform::assign(group),
            Self::Range => range::assign(group),
            Self::Simple => simple::assign(group),
        }
    }
}

/// Returns `partitions`, reusing the member's `Arc` if they are unchanged.
fn reuse_if_unchanged(member: &MemberSpec, partitions: Partitions) -> Arc<Partitions> {
    if *member.assigned == partitions { member.assigned.clone() } else { Arc::new(partitions) }
}
