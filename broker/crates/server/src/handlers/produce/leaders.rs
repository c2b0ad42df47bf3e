//! Who leads the partitions that this broker does not lead (KIP-951).

use broker_security::context::RequestContext;
use controller::MetadataImage;
use controller::image::topics::TopicImage;
use protocol_codec::messages::produce::{LeaderIdAndEpoch, NodeEndpoint, Response};
use protocol_codec::{ErrorCode, Uuid};

use super::IDS_FROM;
use crate::broker::{Broker, NodeAddress};
use crate::replication::Leadership;

/// From this version on, answers say who leads instead (KIP-951).
const LEADER_HINTS_FROM: i16 = 10;

/// Says who leads what this broker does not lead or has no replica of, as it is when the client is
/// answered: that may have changed while the request waited.
pub(super) fn name_leaders(broker: &Broker, context: &RequestContext, response: &mut Response) {
    if context.api_version < LEADER_HINTS_FROM {
        return;
    }
    for topic in &mut response.responses {
        for partition in &mut topic.partition_responses {
            if partition.error_code != ErrorCode::NotLeaderOrFollower.code() {
                continue;
            }
            let by_id = (context.api_version >= IDS_FROM).then_some(&topic.topic_id);
            let now = leadership(broker, by_id, &topic.name, partition.index);
            if let Some(now) = now.filter(|now| now.leader != broker.node_id()) {
                partition.current_leader =
                    LeaderIdAndEpoch { leader_id: now.leader, leader_epoch: now.epoch };
                let listener = &context.connection.listener;
                add_endpoint(broker, listener, now.leader, &mut response.node_endpoints);
            }
        }
    }
}

/// Who leads a partition, by its replica here if there is one: that hears of a change a moment before the
/// metadata are shown, and the client is answered because of it.
fn leadership(broker: &Broker, id: Option<&Uuid>, name: &str, index: i32) -> Option<Leadership> {
    let topics = broker.replicas().topics();
    let here = id.map_or_else(|| topics.by_name(name), |id| topics.by_id(id));
    if let Some(partition) = here.and_then(|topic| topic.partition(index)) {
        return Some(partition.leadership());
    }
    let image = broker.image();
    let topic = id.map_or_else(|| image.topics.by_name(name), |id| image.topics.by_id(id));
    let now = topic?.partition(index)?;
    Some(Leadership { leader: now.leader, epoch: now.leader_epoch })
}

/// The topic that a request of this version names, wherever its replicas are.
pub(super) fn known<'a>(
    image: &'a MetadataImage,
    version: i16,
    name: &str,
    id: &Uuid,
) -> Option<&'a TopicImage> {
    let found =
        if version >= IDS_FROM { image.topics.by_id(id) } else { image.topics.by_name(name) };
    found.map(|topic| &**topic)
}

fn add_endpoint(broker: &Broker, listener: &str, leader: i32, known: &mut Vec<NodeEndpoint>) {
    if known.iter().any(|node| node.node_id == leader) {
        return;
    }
    let Some(NodeAddress { host, port, rack }) = broker.endpoint(leader, listener) else { return };
    known.push(NodeEndpoint { node_id: leader, host, port, rack });
}
