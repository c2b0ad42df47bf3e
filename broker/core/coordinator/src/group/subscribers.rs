//! Indexes the KIP-848 style groups by the topics that their assignments depend on.
//!
//! The [sizes](super::size) of subscriptions and topologies include the entries.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::StrBytes;

use super::kind::Group;
use super::topic_index::TopicIndex;
use crate::runtime::owned::owned_str;

/// Invariant: `by_topic` and `by_group` hold the same pairs, and `by_group` has no empty entries.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Subscribers {
    by_topic: TopicIndex,
    /// The topics are in order.
    by_group: BTreeMap<StrBytes, Box<[StrBytes]>>,
    /// The groups that subscribe to a regular expression.
    with_patterns: BTreeSet<StrBytes>,
}

impl Subscribers {
    /// Returns the groups that subscribe to a topic, or whose regular expressions have matched it.
    pub(super) fn of<'s>(&'s self, topic: &'s StrBytes) -> impl Iterator<Item = &'s StrBytes> {
        self.by_topic.groups(topic)
    }

    /// Returns the groups that subscribe to a regular expression.
    pub(super) fn with_patterns(&self) -> impl Iterator<Item = &StrBytes> {
        self.with_patterns.iter()
    }

    /// Replaces the entries of a group with its current topics.
    pub(super) fn update(&mut self, group: &Group) {
        let group_id = group.id();
        let topics = group.assignable_topics();
        let indexed = self.by_group.get(group_id).into_iter().flatten();
        if !indexed.eq(topics.iter().copied()) {
            self.remove(group_id);
            let topics: Box<[StrBytes]> = topics.into_iter().map(owned_str).collect();
            for topic in &topics {
                self.by_topic.insert(topic, group_id);
            }
            if !topics.is_empty() {
                self.by_group.insert(group_id.clone(), topics);
            }
        }
        if matches!(group, Group::Consumer(group) if group.has_patterns()) {
            self.with_patterns.insert(group_id.clone());
        } else {
            self.with_patterns.remove(group_id);
        }
    }

    /// Removes the entries of a group.
    pub(super) fn remove(&mut self, group_id: &StrBytes) {
        self.with_patterns.remove(group_id);
        for topic in self.by_group.remove(group_id).unwrap_or_default() {
            self.by_topic.remove(&topic, group_id);
        }
    }
}
