//! What a share group knows a partition by.

use std::fmt;

use protocol_codec::{StrBytes, Uuid};

use crate::runtime::owned::owned_str;

/// A partition as one group uses it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ShareKey {
    pub group: StrBytes,
    pub topic_id: Uuid,
    pub partition: i32,
}

impl ShareKey {
    /// The names are copies: a key outlives the frame of its request.
    pub fn new(group: &StrBytes, topic_id: Uuid, partition: i32) -> Self {
        Self { group: owned_str(group), topic_id, partition }
    }

    /// Whether a text is what [`ShareKey::coordinator_id`] gives. A group's name may have colons.
    pub fn is_coordinator_id(text: &str) -> bool {
        let mut parts = text.rsplitn(3, ':');
        let partition = parts.next().and_then(|partition| partition.parse::<i32>().ok());
        let topic_id = parts.next().and_then(|topic_id| topic_id.parse::<Uuid>().ok());
        partition.is_some() && topic_id.is_some() && parts.next().is_some()
    }

    /// By which its coordinator is found.
    pub fn coordinator_id(&self) -> String {
        self.to_string()
    }
}

impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic_id, self.partition)
    }
}
