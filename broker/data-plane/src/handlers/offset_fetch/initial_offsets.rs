//! Resolves the initial offsets of new partitions, which the coordinator returns as 0, to the log start offsets.
//!
//! Retention or DeleteRecords may have removed offset 0. The consumer would then apply `auto.offset.reset`, and skip the
//! remaining records too. Offset 0 is correct in all other cases, so it is returned if a lookup fails.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::list_offsets::{self, Isolation, OffsetQueries};
use broker_coordinator::group::event::InitialOffsets;
use broker_replication::inter_broker::send_to_leader;
use controller::command::Barrier;
use futures_util::future::join_all;
use protocol_codec::codes::offset_spec::EARLIEST;
use protocol_codec::messages::offset_fetch::OffsetFetchResponseGroup;
use protocol_codec::{BrokerId, StrBytes, TopicPartition};
use tokio::time::timeout;

use crate::broker::Broker;

/// How long the controller, and then the leaders, may delay the offsets of all other partitions in the response.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// A ListOffsets version that all brokers support.
const VERSION: i16 = 9;

/// Replaces the initial offsets in the responses. A partition that is known not to exist gets -1, as in Kafka.
pub(super) async fn resolve(
    broker: &Broker,
    fetched: &mut [(OffsetFetchResponseGroup, InitialOffsets)],
) {
    let all: InitialOffsets = fetched.iter().flat_map(|(_, initial)| initial).cloned().collect();
    let offsets = look_up(broker, all).await;
    for (group, initial) in fetched.iter_mut().filter(|(_, initial)| !initial.is_empty()) {
        for topic in &mut group.topics {
            for entry in &mut topic.partitions {
                let key = (topic.name.clone(), entry.partition_index);
                if let Some(offset) = offsets.get(&key).filter(|_| initial.contains(&key)) {
                    entry.committed_offset = *offset;
                }
            }
        }
    }
}

async fn look_up(broker: &Broker, partitions: InitialOffsets) -> BTreeMap<(StrBytes, i32), i64> {
    let find = |(topic, index): &(StrBytes, i32)| {
        broker.image().topics.by_name(topic)?.partition(*index).map(|partition| partition.leader)
    };
    // The client may have newer metadata than this broker.
    let is_current = partitions.iter().all(|key| find(key).is_some())
        || matches!(timeout(LOOKUP_TIMEOUT, broker.controller().submit(Barrier)).await, Ok(Ok(())));
    let mut offsets = BTreeMap::new();
    let mut queries = OffsetQueries::new();
    for key in partitions {
        match find(&key) {
            Some(Some(leader)) if leader == broker.node_id() => {
                let replica =
                    broker.replicas().partition(&key.0, key.1).filter(|it| it.is_leader());
                let start = replica.and_then(|it| it.log().map(|log| log.log_start_offset().0));
                offsets.extend(start.map(|start| (key, start)));
            }
            Some(Some(leader)) => {
                let query = (TopicPartition::new(&*key.0, key.1), EARLIEST);
                queries.entry(leader.0).or_default().push(query);
            }
            None if is_current => _ = offsets.insert(key, -1),
            Some(None) | None => {}
        }
    }
    let mut lookups = Vec::new();
    for (leader, led) in queries {
        let request = list_offsets::request(&led, Isolation::ReadUncommitted);
        lookups.push(async move {
            let sent = send_to_leader(broker.node(), BrokerId(leader), &[], VERSION, &request);
            timeout(LOOKUP_TIMEOUT, sent).await.ok()?.ok()
        });
    }
    for topic in join_all(lookups).await.into_iter().flatten().flat_map(|it| it.topics) {
        for found in topic.partitions.iter().filter(|it| it.error_code == 0 && it.offset >= 0) {
            offsets.insert((topic.name.clone(), found.partition_index), found.offset);
        }
    }
    offsets
}
