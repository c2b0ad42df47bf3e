//! The error of a partition that has no replica on this broker.

use controller::MetadataImage;
use controller::image::topics::TopicImage;
use protocol_codec::ErrorCode;

/// As in Kafka: who asks the wrong broker, since a replica was moved, is to look for the leader; only
/// where nobody has the partition is it unknown.
pub fn absent(topic: Option<&TopicImage>, partition: i32) -> ErrorCode {
    match topic.and_then(|topic| topic.partition(partition)) {
        Some(_) => ErrorCode::NotLeaderOrFollower,
        None => ErrorCode::UnknownTopicOrPartition,
    }
}

/// The error of a partition whose topic is known by name.
pub fn absent_by_name(image: &MetadataImage, topic: &str, partition: i32) -> ErrorCode {
    absent(image.topics.by_name(topic).map(|topic| &**topic), partition)
}
