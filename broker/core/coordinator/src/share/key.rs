//! The key of a share partition.

use std::fmt;

use protocol_codec::{StrBytes, Uuid};

use crate::runtime::owned::owned_str;

/// A topic ID and a partition index.
pub type TopicIdPartition = (Uuid, i32);

/// Identifies a share partition: one topic partition as consumed by one share group.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ShareKey {
    pub group: StrBytes,
    pub topic_id: Uuid,
    pub partition: i32,
}

impl ShareKey {
    /// Creates a key. Copies the group ID, because the key outlives the request frame.
    pub fn new(group: &StrBytes, topic_id: Uuid, partition: i32) -> Self {
        Self { group: owned_str(group), topic_id, partition }
    }

    /// Returns whether `text` has the format of [`ShareKey::coordinator_id`]. The group ID may contain colons.
    pub fn is_coordinator_id(text: &str) -> bool {
        let mut parts = text.rsplitn(3, ':');
        let partition = parts.next().and_then(|partition| partition.parse::<i32>().ok());
        let topic_id = parts.next().and_then(|topic_id| topic_id.parse::<Uuid>().ok());
        partition.is_some() && topic_id.is_some() && parts.next().is_some()
    }

    /// Returns the FindCoordinator key, `group:topic_id:partition`.
    pub fn coordinator_id(&self) -> String {
        self.to_string()
    }
}

impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic_id, self.partition)
    }
}
