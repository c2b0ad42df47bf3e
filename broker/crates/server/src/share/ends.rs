//! Looks up the high watermarks of local and remote partitions, for the lag of share groups.

use protocol_codec::StrBytes;
use protocol_codec::codes::place::LATEST;
use protocol_codec::codes::replica::CONSUMER;
use protocol_codec::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic, Request};

use crate::links::ask_leader;
use crate::share::context::ShareContext;

/// A ListOffsets version that all brokers support.
const VERSION: i16 = 9;

/// Returns a partition's high watermark from the local log or its leader, or `None` if the leader is unavailable.
pub async fn log_end(context: &ShareContext, topic: &StrBytes, partition: i32) -> Option<i64> {
    if let Some(here) = context.replicas.partition(topic, partition).filter(|one| one.is_leader()) {
        return here.log().map(|log| log.high_watermark());
    }
    let image = context.node.image();
    let leader = image.topics.by_name(topic)?.partition(partition)?.leader;
    let asked = ListOffsetsPartition {
        partition_index: partition,
        timestamp: LATEST,
        ..Default::default()
    };
    let topics = vec![ListOffsetsTopic { name: topic.clone(), partitions: vec![asked] }];
    let request = Request { replica_id: CONSUMER, topics, ..Default::default() };
    let places = [(topic.clone(), partition)];
    let answer = ask_leader(&context.node, leader, &places, VERSION, &request).await.ok()?;
    let told = answer.topics.first()?.partitions.first()?;
    (told.error_code == 0).then_some(told.offset)
}
