//! Who of a group gets which partitions, for the protocols in which the broker decides that.
//!
//! Pure functions: the same [`Group`] gets the same [`Assignment`], whatever broker computes it. An
//! assignor keeps with a member what it has, as far as its rules allow; a member whose partitions do
//! not change gets the very `Arc` back that it brought.
//!
//! - [`uniform`]: everybody as many partitions as the others
//! - [`range`]: everybody the same numbers of every topic
//! - [`simple`]: members may share a partition
//! - [`holder`], [`even`]: what they have in common

mod even;
mod holder;
mod range;
mod simple;
#[cfg(test)]
mod tests;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_config::groups::Assignor;
use protocol_codec::{StrBytes, Uuid};

/// Partitions by the id of their topic; no topic without partitions.
pub type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// Member id -> partitions. Each member of the group is in it.
pub type Assignment = BTreeMap<StrBytes, Arc<Partitions>>;

/// What an assignor knows of a group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Group {
    /// By member id.
    pub members: BTreeMap<StrBytes, Member>,
    /// At least those that members are subscribed to. One that is missing here has no partitions.
    pub topics: BTreeMap<Uuid, Topic>,
}

impl Group {
    /// What all members are subscribed to; `None` if that differs from one to another.
    fn common_topics(&self) -> Option<BTreeMap<Uuid, &Topic>> {
        let mut subscriptions = self.members.values().map(|member| &member.topics);
        let first = subscriptions.next()?;
        let topic = |id| self.topics.get(id).map(|topic| (*id, topic));
        subscriptions.all(|other| other == first).then(|| first.iter().filter_map(topic).collect())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Member {
    /// `group.instance.id` of a static member.
    pub instance_id: Option<StrBytes>,
    pub rack: Option<StrBytes>,
    /// The topics that it is subscribed to. Members with equal subscriptions had better share one.
    pub topics: Arc<BTreeSet<Uuid>>,
    /// What it was assigned last; nothing for a new one.
    pub assigned: Arc<Partitions>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Topic {
    /// It has the partitions from 0 up to this, exclusive.
    pub partition_count: i32,
    /// The racks in which each partition has replicas; empty if no member has a rack.
    pub racks: Vec<BTreeSet<StrBytes>>,
    /// Partitions that nobody may get yet.
    pub withheld: BTreeSet<i32>,
}

impl Topic {
    fn partitions(&self) -> impl Iterator<Item = i32> {
        (0..self.partition_count).filter(|partition| !self.withheld.contains(partition))
    }

    fn has(&self, partition: i32) -> bool {
        (0..self.partition_count).contains(&partition) && !self.withheld.contains(&partition)
    }

    fn racks_of(&self, partition: i32) -> Option<&BTreeSet<StrBytes>> {
        self.racks.get(usize::try_from(partition).ok()?)
    }
}

/// Runs a server-side assignor.
pub trait Assign {
    /// Returns the target assignment of `group`.
    fn assign(self, group: &Group) -> Assignment;
}

impl Assign for Assignor {
    fn assign(self, group: &Group) -> Assignment {
        match self {
            Self::Uniform => uniform::assign(group),
            Self::Range => range::assign(group),
            Self::Simple => simple::assign(group),
        }
    }
}

/// The member's partitions as they were if they are the same, so that nothing is held twice.
fn keep(member: &Member, partitions: Partitions) -> Arc<Partitions> {
    if *member.assigned == partitions { member.assigned.clone() } else { Arc::new(partitions) }
}
