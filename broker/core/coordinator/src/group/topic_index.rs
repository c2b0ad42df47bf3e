//! Finds the groups that use a topic, so that a metadata change does not visit the other groups.

use std::collections::BTreeSet;

use protocol_codec::StrBytes;

/// Pairs of a topic name and a group ID. The topic need not exist.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct TopicIndex(BTreeSet<(StrBytes, StrBytes)>);

impl TopicIndex {
    /// Adds a pair, and returns whether it is new. It shares the memory of both strings, so neither may be a slice of a
    /// request.
    pub(super) fn insert(&mut self, topic: &StrBytes, group_id: &StrBytes) -> bool {
        self.0.insert((topic.clone(), group_id.clone()))
    }

    /// Removes a pair, and returns whether it existed.
    pub(super) fn remove(&mut self, topic: &StrBytes, group_id: &StrBytes) -> bool {
        self.0.remove(&(topic.clone(), group_id.clone()))
    }

    /// Returns the IDs of a topic's groups, in order.
    pub(super) fn groups<'i>(&'i self, topic: &'i StrBytes) -> impl Iterator<Item = &'i StrBytes> {
        let pairs = self.0.range((topic.clone(), StrBytes::default())..);
        pairs.take_while(move |(name, _)| name == topic).map(|(_, group_id)| group_id)
    }

    /// Returns all pairs, in order.
    #[cfg(test)]
    pub(super) fn pairs(&self) -> BTreeSet<(&StrBytes, &StrBytes)> {
        self.0.iter().map(|(topic, group_id)| (topic, group_id)).collect()
    }
}
