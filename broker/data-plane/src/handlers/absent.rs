//! The error for a partition that has no replica on this broker.

use controller::MetadataImage;
use controller::image::topics::TopicImage;
use protocol_codec::ErrorCode;

/// As in Kafka, returns `NOT_LEADER_OR_FOLLOWER` if the partition exists elsewhere, for example after a reassignment,
/// and `UNKNOWN_TOPIC_OR_PARTITION` otherwise.
pub fn absent(topic: Option<&TopicImage>, partition: i32) -> ErrorCode {
    match topic.and_then(|topic| topic.partition(partition)) {
        Some(_) => ErrorCode::NotLeaderOrFollower,
        None => ErrorCode::UnknownTopicOrPartition,
    }
}

/// Like [`absent()`], but looks up the topic by name.
pub fn absent_by_name(image: &MetadataImage, topic: &str, partition: i32) -> ErrorCode {
    absent(image.topics.by_name(topic).map(|topic| &**topic), partition)
}
