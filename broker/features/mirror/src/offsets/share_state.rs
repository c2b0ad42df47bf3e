//! Corrects the start offsets that Kafka reports for a share group.
//!
//! Kafka stores an acknowledgement together with the start offset from before it. DescribeShareGroupOffsets returns that
//! offset, so a group that resumed there would repeat its last records. Only ReadShareGroupState reveals them.

use std::collections::BTreeMap;

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use broker_client::group_offsets::{self, GroupOffset, Topics, at_coordinator};
use broker_coordinator::share::key::ShareKey;
use broker_coordinator::share::state::RecordState;
use protocol_codec::codes::coordinator_type;
use protocol_codec::messages::describe_share_group_offsets::DescribeShareGroupOffsetsResponseTopic;
use protocol_codec::messages::find_coordinator;
use protocol_codec::messages::read_share_group_state::{
    self, PartitionData, ReadStateData, StateBatch,
};
use protocol_codec::{ErrorCode, StrBytes};

/// Maps each partition of `topic` and the start offset that the source reports for it to the corrected offset.
pub(crate) async fn corrected_starts(
    source: &Cluster,
    group: &str,
    topic: &str,
) -> Result<BTreeMap<(i32, i64), i64>, ClusterError> {
    let mut corrected = BTreeMap::new();
    let topics = group_offsets::share_starts(source, at_coordinator(group)).await?;
    for mut described in topics.into_iter().filter(|it| *it.topic_name == *topic) {
        let reported = described.partitions.iter().map(|it| (it.partition_index, it.start_offset));
        let reported: Vec<_> = reported.collect();
        skip_completed(source, &group.into(), &mut described).await?;
        let starts = described.partitions.iter().map(|it| it.start_offset);
        corrected.extend(reported.into_iter().zip(starts));
    }
    Ok(corrected)
}

/// Returns the corrected start offsets of a share group for all its topics.
pub(super) async fn start_offsets(
    source: &Cluster,
    group: (SendTo<'_>, &str),
) -> Result<Topics, ClusterError> {
    let mut topics = Topics::new();
    for mut topic in group_offsets::share_starts(source, group).await? {
        skip_completed(source, &group.1.into(), &mut topic).await?;
        let offsets = topic.partitions.iter().map(|entry| GroupOffset {
            partition: entry.partition_index,
            offset: entry.start_offset.max(-1),
            leader_epoch: -1,
            metadata: StrBytes::new(),
            lag: (entry.lag >= 0 && entry.start_offset >= 0).then_some(entry.lag),
            error_code: entry.error_code,
        });
        topics.insert(topic.topic_name.to_string(), offsets.collect());
    }
    Ok(topics)
}

/// Advances each start offset of `topic` past the completed records that follow it. An offset stays as it is if the mirror's
/// user lacks ClusterAction, or if the partition has a new leader. `wait --group` detects the remaining records by the lag.
async fn skip_completed(
    source: &Cluster,
    group: &StrBytes,
    topic: &mut DescribeShareGroupOffsetsResponseTopic,
) -> Result<(), ClusterError> {
    let mut starts = BTreeMap::new();
    for (coordinator, partitions) in by_coordinator(source, group, topic).await? {
        let request = read_share_group_state::Request {
            group_id: group.clone(),
            topics: vec![ReadStateData { topic_id: topic.topic_id, partitions }],
            ..Default::default()
        };
        let response = source.send(SendTo::Broker(coordinator), &request).await?;
        for state in response.results.into_iter().flat_map(|result| result.partitions) {
            if is_readable(state.error_code, state.error_message.as_deref())? {
                let start = first_incomplete(state.start_offset, &state.state_batches);
                starts.insert(state.partition, start);
            }
        }
    }
    for entry in &mut topic.partitions {
        entry.start_offset = starts.remove(&entry.partition_index).unwrap_or(entry.start_offset);
    }
    Ok(())
}

/// Returns the partitions that have a start offset, by the ID of their share coordinator.
async fn by_coordinator(
    source: &Cluster,
    group: &StrBytes,
    topic: &DescribeShareGroupOffsetsResponseTopic,
) -> Result<BTreeMap<i32, Vec<PartitionData>>, ClusterError> {
    let mut by_key = BTreeMap::new();
    let mut coordinator_keys = Vec::new();
    for entry in topic.partitions.iter().filter(|it| it.error_code == 0 && it.start_offset >= 0) {
        let partition = entry.partition_index;
        let key = ShareKey::new(group, topic.topic_id, partition).coordinator_id();
        coordinator_keys.push(StrBytes::from(key.as_str()));
        // A read with the stored epoch changes nothing. A higher one would fence the partition's leader.
        by_key.insert(key, PartitionData { partition, leader_epoch: entry.leader_epoch });
    }
    let mut partitions: BTreeMap<_, Vec<_>> = BTreeMap::new();
    if by_key.is_empty() {
        return Ok(partitions);
    }
    let key_type = coordinator_type::SHARE;
    let request = find_coordinator::Request { key_type, coordinator_keys, ..Default::default() };
    for found in source.send(SendTo::Any, &request).await?.coordinators {
        if is_readable(found.error_code, found.error_message.as_deref())? {
            partitions.entry(found.node_id).or_default().extend(by_key.remove(&*found.key));
        }
    }
    Ok(partitions)
}

fn is_readable(code: i16, message: Option<&str>) -> Result<bool, ClusterError> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::ClusterAuthorizationFailed | ErrorCode::FencedLeaderEpoch) => Ok(false),
        _ => check(code, message).map(|()| true),
    }
}

/// Returns the first offset from `start` on that is not completed. Kafka orders the batches by offset.
fn first_incomplete(mut start: i64, batches: &[StateBatch]) -> i64 {
    for batch in batches {
        if RecordState::from_id(batch.delivery_state).is_final()
            && (batch.first_offset..=batch.last_offset).contains(&start)
        {
            start = batch.last_offset.saturating_add(1);
        }
    }
    start
}

#[cfg(test)]
mod tests {
    use super::RecordState::{Acknowledged, Archived, Available};
    use super::*;

    #[test]
    fn only_completed_records_without_a_gap_are_skipped() {
        let batch = |first_offset, last_offset, state: RecordState| StateBatch {
            first_offset,
            last_offset,
            delivery_state: state.id(),
            delivery_count: 1,
        };
        let batches = [
            batch(3, 5, Acknowledged),
            batch(6, 6, Archived),
            batch(7, 7, Available),
            batch(8, 9, Acknowledged),
            batch(11, 12, Acknowledged),
        ];
        assert_eq!([2, 3, 4, 8].map(|start| first_incomplete(start, &batches)), [2, 7, 7, 10]);
    }
}
