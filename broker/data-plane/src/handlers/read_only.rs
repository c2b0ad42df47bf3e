//! The reason for which a read-only topic rejects a write.

use broker_replication::Partition;
use controller::MetadataImage;
use controller::features::mirror::image::MirrorState;
use protocol_codec::records::BatchHeader;
use protocol_codec::{LeaderEpoch, ProducerId, Uuid};

/// Describes why a topic is read-only.
pub(super) struct ReadOnly {
    /// Whether the topic is about to become writable, so that clients should retry.
    pub(super) is_temporary: bool,
    pub message: String,
}

/// Returns the reason, or `None` if the topic is writable in `image`.
pub(super) fn read_only(image: &MetadataImage, topic_id: Uuid) -> Option<ReadOnly> {
    let topic = image.mirrors.read_only(&topic_id)?;
    let is_temporary = topic.state.is_transfer()
        || matches!(
            topic.state,
            MirrorState::Blocked | MirrorState::Draining | MirrorState::CuttingOver
        );
    let mirror = &topic.mirror;
    let message = if is_temporary {
        format!("The topic is read-only while mirror {mirror} is {} it", topic.state.name())
    } else if topic.state == MirrorState::Returned {
        format!("The topic has returned to the source of mirror {mirror}: write to that cluster")
    } else if matches!(topic.state, MirrorState::Failed { .. }) {
        format!(
            "The topic is read-only, and mirror {mirror} has failed to copy it: write to the source \
             cluster, or run `barnabas mirror describe {mirror}` for the reason"
        )
    } else {
        format!(
            "The topic is read-only because it belongs to mirror {mirror}: write to the source \
             cluster, or make the topic writable with `barnabas mirror promote`"
        )
    };
    Some(ReadOnly { is_temporary, message })
}

/// Returns whether `records` are from the repair for which the partition is read-only in `leader_epoch`.
#[cold]
pub(super) fn is_repair(
    image: &MetadataImage,
    partition: &Partition,
    leader_epoch: LeaderEpoch,
    records: &[u8],
) -> bool {
    let topic_id = partition.topic_id();
    let index = partition.topic_partition().partition;
    let registration = image.topics.by_id(&topic_id).and_then(|topic| topic.partition(index));
    let producer =
        BatchHeader::read(records).map(|it| (ProducerId(it.producer_id), it.producer_epoch));
    // An image with another leader epoch may name the producer of an earlier repair.
    registration.is_some_and(|it| it.leader_epoch == leader_epoch)
        && image.mirrors.topic(&topic_id).is_some_and(|topic| {
            topic.state == MirrorState::Repairing && producer.ok() == Some(topic.repair_producer())
        })
}
