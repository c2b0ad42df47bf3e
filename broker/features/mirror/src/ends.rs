//! Reads the log end offsets of the source's topics.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::Cluster;
use broker_client::json_api::mirror::snapshot::End;
use broker_client::list_offsets::{self, Isolation, OffsetQueries};
use protocol_codec::TopicPartition;
use protocol_codec::codes::offset_spec::LATEST;
use protocol_codec::codes::replica::DEBUGGING_CONSUMER;
use protocol_codec::messages::metadata::MetadataResponsePartition;

use crate::local::SourceId;
use crate::topics::SourceTopics;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the ends of each topic in index order, or the reason why one is unknown. The result has the order of `topics`.
pub(crate) async fn read(
    source: &Cluster,
    listed: &SourceTopics,
    topics: &[SourceId<'_>],
) -> Vec<Result<Vec<End>, String>> {
    let mut queries = OffsetQueries::new();
    let mut epochs = BTreeMap::new();
    for &(name, id) in topics {
        let partitions = listed.get(name, id).into_iter().flat_map(|topic| &topic.partitions);
        for partition in partitions.filter(|partition| partition.leader_id >= 0) {
            let key = TopicPartition::new(name, partition.partition_index);
            queries.entry(partition.leader_id).or_default().push((key, LATEST));
            epochs.insert((name, partition.partition_index), partition.leader_epoch);
        }
    }
    let mut requests = Vec::new();
    for (leader, led) in &queries {
        let mut request = list_offsets::request(led, Isolation::ReadUncommitted);
        request.replica_id = DEBUGGING_CONSUMER;
        // With the epoch, a broker that has missed an election rejects the request instead of returning an old offset.
        for topic in &mut request.topics {
            for entry in &mut topic.partitions {
                let epoch = epochs.get(&(&*topic.name, entry.partition_index));
                entry.current_leader_epoch = epoch.copied().unwrap_or(-1);
            }
        }
        requests.push((*leader, request));
    }
    let mut offsets = BTreeMap::new();
    for (_, response) in source.send_to_each_within(requests, TIMEOUT).await {
        for topic in response.map(|response| response.topics).unwrap_or_default() {
            for entry in topic.partitions.iter().filter(|it| it.error_code == 0) {
                let key = TopicPartition::new(&*topic.name, entry.partition_index);
                offsets.insert(key, entry.offset);
            }
        }
    }
    let of_topic = |&(name, id): &SourceId<'_>| {
        let end = |partition: &MetadataResponsePartition| {
            let key = TopicPartition::new(name, partition.partition_index);
            let offset = *offsets.get(&key).ok_or_else(|| {
                format!("the source's leader of {key} does not report its end offset; check that it is online")
            })?;
            Ok(End { offset, leader_epoch: partition.leader_epoch })
        };
        listed.get(name, id)?.partitions.iter().map(end).collect()
    };
    topics.iter().map(of_topic).collect()
}
