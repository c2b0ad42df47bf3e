//! What only consumer groups have: patterns, and partitions that have one owner.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_config::groups::Assignor;
use controller::MetadataImage;
use protocol_codec::{StrBytes, Uuid};

use super::member::Subscription;
use crate::group::modern::group::{self, ModernGroup};
use crate::group::modern::topics;
use crate::group::order::Viewer;

pub(crate) type ConsumerGroup = ModernGroup<Consumer>;
pub(crate) type Member = group::Member<Consumer>;
pub(crate) type Waiting = group::Waiting<Consumer>;

#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Consumer {
    /// Of what is subscribed to, when the group's epoch rose last; see [`topics::hash`].
    pub(crate) metadata_hash: i64,
    /// What the members' patterns match.
    pub(crate) patterns: BTreeMap<StrBytes, Matches>,
    /// Who has what, or has yet to give it up.
    pub(super) owners: BTreeMap<(Uuid, i32), StrBytes>,
    /// Kafka before 4.1 has left a record that goes with the group.
    pub(super) has_partition_metadata: bool,
}

/// The topics that a pattern matches.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Matches {
    pub(crate) topics: Arc<BTreeSet<StrBytes>>,
    /// Up to which change of the metadata they are known.
    pub(crate) version: i64,
    pub(crate) timestamp_ms: i64,
}

/// What no record holds.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Live {
    /// Patterns that are to be matched again, since there are other topics, or which are new.
    pub(super) unmatched: BTreeSet<StrBytes>,
    /// Patterns whose matches exceeded the memory limit. The next heartbeat has them matched again.
    pub(super) over_limit: BTreeSet<StrBytes>,
    /// For each pattern a member that has it: what it may not see is not matched.
    pub(super) viewers: BTreeMap<StrBytes, Viewer>,
}

/// What a member has asked, and waits to be answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Asks {
    /// By ConsumerGroupHeartbeat.
    Progress {
        /// It may not know what it has.
        wants_assignment: bool,
    },
    /// By JoinGroup.
    ToJoin,
}

impl ConsumerGroup {
    /// What a member reads: the topics that it names, and those that its pattern matches.
    pub(crate) fn topics_of<'g>(&'g self, said: &'g Subscription) -> BTreeSet<&'g StrBytes> {
        let matches = said.matches_by().and_then(|one| self.own.patterns.get(one));
        let matches = matches.into_iter().flat_map(|matches| &*matches.topics);
        said.topics.iter().chain(matches).collect()
    }

    /// What all members together read.
    pub(crate) fn topics(&self) -> BTreeSet<&StrBytes> {
        let mut named: Option<&Arc<BTreeSet<StrBytes>>> = None;
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            let own = &member.said.topics;
            // Most groups have one subscription, shared by all.
            if !named.is_some_and(|last| Arc::ptr_eq(last, own)) {
                topics.extend(own.iter());
                named = Some(own);
            }
        }
        topics.extend(self.own.patterns.values().flat_map(|matches| &*matches.topics));
        topics
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.own.patterns.values().any(|matches| matches.topics.contains(topic))
            || self.members.values().any(|member| member.said.topics.contains(topic))
    }

    /// Whether the assignor is told where things are.
    pub(super) fn has_racks(&self) -> bool {
        self.members.values().any(|member| member.said.rack_id.is_some())
    }

    /// What of the metadata the group depends on, as one number.
    pub(crate) fn hash_of(&self, image: &MetadataImage) -> i64 {
        topics::hash(image, self.topics(), self.has_racks())
    }

    /// The assignor that most members ask for; among equals the one with the smallest name.
    pub(crate) fn preferred_assignor(&self) -> Option<Assignor> {
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for name in self.members.values().filter_map(|member| member.said.assignor.as_deref()) {
            *votes.entry(name).or_default() += 1;
        }
        let most = votes.values().copied().max()?;
        let name = votes.into_iter().find(|(_, count)| *count == most)?.0;
        Assignor::ALL.into_iter().find(|assignor| assignor.name() == name)
    }

    /// Whether no member has this partition.
    pub(super) fn has_no_owner(&self, topic_id: Uuid, partition: i32) -> bool {
        !self.own.owners.contains_key(&(topic_id, partition))
    }
}
