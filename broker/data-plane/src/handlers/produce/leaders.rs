//! Leader hints in Produce responses, for partitions that this broker does not lead (KIP-951).

use broker_replication::Leadership;
use broker_security::context::RequestContext;
use controller::MetadataImage;
use controller::image::topics::TopicImage;
use protocol_codec::messages::produce::{LeaderIdAndEpoch, NodeEndpoint, Response};
use protocol_codec::{BrokerId, ErrorCode, Uuid};

use super::IDS_FROM;
use crate::broker::{Broker, NodeAddress};

/// The first version whose response includes the current leader (KIP-951).
const LEADER_HINTS_FROM: i16 = 10;

/// Adds the current leader to each `NOT_LEADER_OR_FOLLOWER` result. It is looked up at response time, because it may
/// have changed while the request waited.
pub(super) fn add_leader_hints(broker: &Broker, context: &RequestContext, response: &mut Response) {
    if context.api_version < LEADER_HINTS_FROM {
        return;
    }
    for topic in &mut response.responses {
        for partition in &mut topic.partition_responses {
            if partition.error_code != ErrorCode::NotLeaderOrFollower.code() {
                continue;
            }
            let by_id = (context.api_version >= IDS_FROM).then_some(&topic.topic_id);
            let current = leadership(broker, by_id, &topic.name, partition.index);
            if let Some(Leadership { leader, epoch }) = current
                && leader != Some(broker.node_id())
            {
                partition.current_leader = LeaderIdAndEpoch {
                    leader_id: BrokerId::to_wire(leader),
                    leader_epoch: epoch.0,
                };
                if let Some(leader) = leader {
                    let listener = &context.connection.listener;
                    add_endpoint(broker, listener, leader, &mut response.node_endpoints);
                }
            }
        }
    }
}

/// Returns a partition's leader. The local replica takes precedence: it learns of a change shortly before the image is
/// published, and that change triggers the response.
fn leadership(broker: &Broker, id: Option<&Uuid>, name: &str, index: i32) -> Option<Leadership> {
    let topics = broker.replicas().topics();
    let local = id.map_or_else(|| topics.by_name(name), |id| topics.by_id(id));
    if let Some(partition) = local.and_then(|topic| topic.partition(index)) {
        return Some(partition.leadership());
    }
    let image = broker.image();
    let topic = id.map_or_else(|| image.topics.by_name(name), |id| image.topics.by_id(id));
    let current = topic?.partition(index)?;
    Some(Leadership { leader: current.leader, epoch: current.leader_epoch })
}

/// Looks up a topic in the metadata by name or id, depending on the request version.
pub(super) fn find_topic<'a>(
    image: &'a MetadataImage,
    version: i16,
    name: &str,
    id: &Uuid,
) -> Option<&'a TopicImage> {
    let found =
        if version >= IDS_FROM { image.topics.by_id(id) } else { image.topics.by_name(name) };
    found.map(|topic| &**topic)
}

fn add_endpoint(
    broker: &Broker,
    listener: &str,
    leader: BrokerId,
    endpoints: &mut Vec<NodeEndpoint>,
) {
    if endpoints.iter().any(|node| node.node_id == leader.0) {
        return;
    }
    let Some(NodeAddress { host, port, rack }) = broker.endpoint(leader, listener) else { return };
    endpoints.push(NodeEndpoint { node_id: leader.0, host, port, rack });
}
