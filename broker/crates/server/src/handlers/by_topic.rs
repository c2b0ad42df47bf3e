//! Answers by topic, for requests that may name a topic more than once: Kafka answers it once, with
//! all its partitions.

use std::collections::HashMap;

use protocol_codec::{StrBytes, Uuid};

/// Topics of an answer, in the order in which they were first named.
#[derive(Debug, Default)]
pub struct ByTopic<T> {
    topics: Vec<T>,
    places: HashMap<(StrBytes, Uuid), usize>,
}

impl<T> ByTopic<T> {
    /// The topic of this name and id. The first time it is made by `new`.
    pub fn of(&mut self, name: &StrBytes, id: Uuid, new: impl FnOnce() -> T) -> &mut T {
        let Self { topics, places } = self;
        let place = *places.entry((name.clone(), id)).or_insert_with(|| {
            topics.push(new());
            topics.len() - 1
        });
        &mut topics[place]
    }

    pub fn into_vec(self) -> Vec<T> {
        self.topics
    }
}
