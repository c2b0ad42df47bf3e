//! The mirror topics of this cluster and their cutover points, as the metadata has them.

use broker_client::json_api::mirror::PartitionCutover;
use controller::MetadataImage;
use controller::command::{MirrorChange, MirrorTopicChange};
use controller::features::mirror::image::{Cutover, MirrorTopic};
use controller::image::topics::TopicImage;
use node_common::sort::OrderBy as _;
use protocol_codec::{Offset, Uuid};

/// The name of a topic, and its ID on the source. [`Uuid::ZERO`] matches any ID.
pub(crate) type SourceId<'a> = (&'a str, Uuid);

/// A topic of this cluster with its mirror state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalTopic<'a> {
    pub(crate) topic: &'a TopicImage,
    pub(crate) mirrored: &'a MirrorTopic,
}

impl<'a> LocalTopic<'a> {
    /// Returns the topics of a mirror, ordered by name.
    pub(crate) fn all(image: &'a MetadataImage, mirror: &'a str) -> Vec<Self> {
        let mut topics: Vec<Self> = Vec::new();
        for (id, mirrored) in image.mirrors.topics_of(mirror) {
            topics.extend(image.topics.by_id(&id).map(|topic| Self { topic, mirrored }));
        }
        topics.order_by_key(|local| local.topic.name.clone());
        topics
    }

    /// Like [`Self::all`], but returns only the topics that are being fetched.
    pub(crate) fn fetching(image: &'a MetadataImage, mirror: &'a str) -> Vec<Self> {
        Self::all(image, mirror).into_iter().filter(|it| it.mirrored.state.is_fetching()).collect()
    }

    /// Returns the topic `name` if it belongs to `mirror`.
    pub(crate) fn find(image: &'a MetadataImage, mirror: &str, name: &str) -> Option<Self> {
        let topic = image.topics.by_name(name)?;
        let mirrored = image.mirrors.topic(&topic.id).filter(|it| &*it.mirror == mirror)?;
        Some(Self { topic, mirrored })
    }

    pub(crate) fn name(self) -> &'a str {
        &self.topic.name
    }

    pub(crate) fn source_id(self) -> SourceId<'a> {
        (self.name(), self.mirrored.source_topic_id)
    }

    /// Returns a command that applies `change` only if the state has not changed in the meantime.
    pub(crate) fn change(self, change: MirrorTopicChange) -> MirrorChange {
        let topic_id = self.topic.id;
        let state_epoch = self.mirrored.state_epoch;
        MirrorChange::Topic { topic_id, state_epoch, change }
    }
}

/// Returns whether the cutover of all topics has begun. The source may then be gone, which is no error.
pub(crate) fn may_retire_source(image: &MetadataImage, mirror: &str) -> bool {
    let topics = || image.mirrors.topics_of(mirror);
    topics().all(|(_, topic)| !topic.state.is_copying())
        && topics().any(|(id, _)| has_cutover(image, id))
}

/// Returns false for a writable topic that joined its mirror only through a cancelled resync.
pub(crate) fn has_cutover(image: &MetadataImage, topic_id: Uuid) -> bool {
    image.mirrors.partition((topic_id, 0)).is_some()
}

/// Returns the recorded cutover points of a topic, in index order.
pub(crate) fn cutover_points(image: &MetadataImage, topic_id: Uuid) -> Vec<PartitionCutover> {
    let entries = image.mirrors.partitions_of(topic_id).filter_map(|(partition, entry)| {
        let cutover = entry.cutover.as_ref()?;
        Some(PartitionCutover {
            partition,
            offset: cutover.point.end_offset.0,
            epoch: cutover.point.last_epoch.map_or(-1, |epoch| epoch.0),
            first_local_epoch: entry.first_local_epoch?.0,
            aborted_producer_ids: cutover.aborted.iter().map(|it| it.producer_id.0).collect(),
            last_stable_offset: last_stable_offset(cutover).0,
            repaired_to: entry.repaired_to.map(|offset| offset.0),
        })
    });
    entries.collect()
}

/// Returns the first offset of the oldest transaction that was open at a cutover, or zero if the list is incomplete.
fn last_stable_offset(cutover: &Cutover) -> Offset {
    if cutover.aborted.len() >= Cutover::ABORTED_MAX {
        return Offset::ZERO;
    }
    cutover.aborted.iter().map(|it| it.first_offset).fold(cutover.point.end_offset, Offset::min)
}
