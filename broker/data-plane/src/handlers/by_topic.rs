//! Groups the partitions of a response by topic. As in Kafka, a topic that a request lists more than once appears once
//! in the response.

use std::collections::HashMap;

use protocol_codec::{StrBytes, Uuid};

/// The topics of a response, in the order of their first appearance in the request.
#[derive(Debug, Default)]
pub struct ByTopic<T> {
    topics: Vec<T>,
    indexes: HashMap<(StrBytes, Uuid), usize>,
}

impl<T> ByTopic<T> {
    /// Returns the entry for this topic name and id, creating it with `new` on first use.
    pub fn get_or_insert_with(
        &mut self,
        name: &StrBytes,
        id: Uuid,
        new: impl FnOnce() -> T,
    ) -> &mut T {
        let Self { topics, indexes } = self;
        let index = *indexes.entry((name.clone(), id)).or_insert_with(|| {
            topics.push(new());
            topics.len() - 1
        });
        &mut topics[index]
    }

    /// Returns the topics in insertion order.
    pub fn into_vec(self) -> Vec<T> {
        self.topics
    }
}
