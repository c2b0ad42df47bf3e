//! The start offsets of share groups. All records before a start offset are finished, so a group that resumes there
//! receives every unfinished record, and again those that it had acknowledged out of order.

use std::collections::BTreeSet;

use broker_client::json_api::tier::{GroupOffsets, TopicOffsets};
use broker_coordinator::group::share_states::InitializedPartition;
use broker_coordinator::share::coordinator::ShareCoordinator;
use broker_coordinator::share::coordinator::event::StateRequest;
use broker_coordinator::share::key::ShareKey;
use broker_tier::backup::Series;
use controller::MetadataImage;
use futures_util::future::try_join_all;
use protocol_codec::{ErrorCode, StrBytes};

use crate::node::Node;

/// Returns the series, the leader epoch and the offsets of each loaded shard. Each element has one partition, because the
/// partitions of a group belong to different shards.
pub(crate) fn copy_offsets(
    shares: &ShareCoordinator,
    image: &MetadataImage,
) -> Vec<(Series, u64, Vec<GroupOffsets>)> {
    let mut shards = Vec::new();
    shares.visit_shards(|shard, epoch, machine| {
        let mut starts: Vec<_> =
            machine.summaries().map(|(key, it)| (key, it.start_offset)).collect();
        starts.sort_unstable();
        let groups = starts.into_iter().filter_map(|(key, start_offset)| {
            let topic = image.topics.by_id(&key.topic_id)?.name.to_string();
            let partitions = vec![(key.partition, start_offset, String::new())];
            let topics = vec![TopicOffsets {
                topic,
                topic_id: key.topic_id,
                partitions,
                first_new_partition: None,
            }];
            Some(GroupOffsets { group: key.group.to_string(), is_share: true, topics })
        });
        shards.push((Series::Shares(shard), u64::try_from(epoch).unwrap_or(0), groups.collect()));
    });
    shards
}

/// Returns the key that selects the shard for an element of [`copy_offsets`].
pub(crate) fn coordinator_id(offsets: &GroupOffsets) -> Option<String> {
    let group = StrBytes::from(offsets.group.as_str());
    let topic = offsets.topics.first()?;
    Some(ShareKey::new(&group, topic.topic_id, topic.partitions.first()?.0).coordinator_id())
}

/// Sets start offsets in the way of AlterShareGroupOffsets. This broker must be the coordinator of the group.
pub(crate) async fn commit(node: &Node<'_>, offsets: &GroupOffsets) -> Result<(), ErrorCode> {
    let group = StrBytes::from(offsets.group.as_str());
    for &TopicOffsets { ref topic, topic_id, ref partitions, .. } in &offsets.topics {
        let changed: BTreeSet<_> = partitions.iter().map(|it| (topic_id, it.0)).collect();
        let state_epoch = node.groups.bump_share_epoch(&group, changed).await?;
        let mut writes = Vec::new();
        let mut initialized = Vec::new();
        for &(partition, start_offset, _) in partitions {
            let request = StateRequest::Initialize { state_epoch, start_offset };
            writes.push((node.change_share)(ShareKey::new(&group, topic_id, partition), request));
            initialized.push(InitializedPartition {
                topic_id,
                name: topic.as_str().into(),
                partition,
            });
        }
        try_join_all(writes).await?;
        node.groups.initialize_shares(&group, initialized).await?;
    }
    Ok(())
}
