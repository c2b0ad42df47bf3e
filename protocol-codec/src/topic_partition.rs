//! Topic partitions and the names of their directories.
//!
//! As in Kafka, partition 3 of topic `orders` is stored in `orders-3`. Names with a further suffix, such as
//! `orders-3.<uuid>-delete`, are not parsed here.

use std::fmt;
use std::sync::Arc;

/// Kafka's longest topic name, in bytes.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

/// One partition of one topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicPartition {
    /// The name of the topic.
    pub topic: Arc<str>,
    /// The index of the partition, starting at 0.
    pub partition: i32,
}

impl TopicPartition {
    /// Creates a topic partition without validating the topic name.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }

    /// Parses a partition directory name. Returns `None` if the topic name is illegal, or if the partition number is
    /// missing or not canonical (`orders-03`).
    pub fn from_dir_name(name: &str) -> Option<Self> {
        let (topic, number) = name.rsplit_once('-')?;
        let partition: i32 = number.parse().ok()?;
        let canonical = partition >= 0 && partition.to_string() == number;
        (canonical && is_legal_topic_name(topic)).then(|| Self::new(topic, partition))
    }

    /// Returns the name of this partition's directory, which equals its `Display` form.
    pub fn dir_name(&self) -> String {
        self.to_string()
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// Returns whether `name` is a legal Kafka topic name: 1 to 249 characters of `[a-zA-Z0-9._-]`, other than `.` and
/// `..`. A legal name is safe as a path component.
pub fn is_legal_topic_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= TOPIC_NAME_BYTES_MAX
        && name != "."
        && name != ".."
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_names_round_trip() {
        for (topic, partition) in [("orders", 0), ("a-b-1", 12), ("__consumer_offsets", 49)] {
            let name = TopicPartition::new(topic, partition);
            assert_eq!(TopicPartition::from_dir_name(&name.dir_name()), Some(name));
        }
    }

    #[test]
    fn rejects_invalid_directory_names() {
        let invalid =
            ["orders", "orders-", "-0", "orders-03", "orders-+1", "orders-1x", "a/b-1", "..-1x"];
        for name in invalid {
            assert_eq!(TopicPartition::from_dir_name(name), None, "{name}");
        }
        assert_eq!(TopicPartition::from_dir_name("t-0.abc-delete"), None);
        assert!(!is_legal_topic_name(&"x".repeat(250)));
        assert!(is_legal_topic_name(&"x".repeat(249)));
    }
}
