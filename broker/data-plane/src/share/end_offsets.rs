//! Looks up the high watermarks of local and remote partitions, for the lag of share groups.

use broker_client::list_offsets::{self, Isolation};
use broker_replication::inter_broker::send_to_leader;
use protocol_codec::StrBytes;
use protocol_codec::codes::offset_spec::LATEST;
use storage::TopicPartition;

use crate::share::context::ShareContext;

/// A ListOffsets version that all brokers support.
const VERSION: i16 = 9;

/// Returns a partition's high watermark from the local log or its leader, or `None` if the leader is unavailable.
pub async fn high_watermark(
    context: &ShareContext,
    topic: &StrBytes,
    partition: i32,
) -> Option<i64> {
    if let Some(local) =
        context.replicas.partition(topic, partition).filter(|replica| replica.is_leader())
    {
        return local.log().map(|log| log.high_watermark().0);
    }
    let image = context.node.image();
    let leader = image.topics.by_name(topic)?.partition(partition)?.leader?;
    let query = (TopicPartition::new(&**topic, partition), LATEST);
    let request = list_offsets::request(&[query], Isolation::ReadUncommitted);
    let partitions = [(topic.clone(), partition)];
    let response =
        send_to_leader(&context.node, leader, &partitions, VERSION, &request).await.ok()?;
    let result = response.topics.first()?.partitions.first()?;
    (result.error_code == 0).then_some(result.offset)
}
