//! ShareAcknowledge: a share group member acknowledges records (KIP-932). The response is sent once the new state is
//! persisted.

use broker_coordinator::share::session::{FINAL_EPOCH, SessionMember};
use broker_security::context::RequestContext;
use protocol_codec::messages::share_acknowledge::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, Request, Response, ShareAcknowledgeTopicResponse,
};
use protocol_codec::{BrokerId, ErrorCode};

use super::share_partition::{ShareLookup, ack_batches, await_acks, member};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let member = member(broker, context, request.group_id.as_ref(), request.member_id.as_ref());
    let opened = member.and_then(|member| {
        let sessions = broker.shares().sessions();
        let owner = context.connection.principal();
        let now_ms = broker.clock().monotonic_ms();
        sessions.acknowledge(owner, &member, request.share_session_epoch, now_ms).map(|()| member)
    });
    match opened {
        Ok(member) => acknowledge(broker, context, &member, request).await,
        Err(error) => Response { error_code: error.into(), ..Default::default() },
    }
}

async fn acknowledge(
    broker: &Broker,
    context: &RequestContext,
    member: &SessionMember,
    request: Request,
) -> Response {
    let mut lookup = ShareLookup::new(broker, context);
    let may_renew = request.is_renew_ack;
    let mut pending = Vec::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let key = (topic.topic_id, partition.partition_index);
            let batches = ack_batches!(partition.acknowledgement_batches);
            pending.push((key, lookup.acknowledge(member, key, &batches, may_renew)));
        }
    }
    let acquisition_lock_timeout_ms = lookup.lock_timeout_ms(&member.group);
    let mut response = Response { acquisition_lock_timeout_ms, ..Default::default() };
    for (key, pending) in pending {
        let (error, error_message) = await_acks(pending).await;
        let mut data = PartitionData {
            partition_index: key.1,
            error_code: error.into(),
            error_message,
            ..Default::default()
        };
        if error == ErrorCode::NotLeaderOrFollower
            && let Some(current) = lookup.leadership(key)
        {
            let leader_id = BrokerId::to_wire(current.leader);
            data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch: current.epoch.0 };
            add_node_endpoint(&mut response, &lookup, leader_id);
        }
        let topics = &mut response.responses;
        match topics.iter_mut().find(|topic| topic.topic_id == key.0) {
            Some(topic) => topic.partitions.push(data),
            None => topics
                .push(ShareAcknowledgeTopicResponse { topic_id: key.0, partitions: vec![data] }),
        }
    }
    if request.share_session_epoch == FINAL_EPOCH {
        broker.shares().sessions().end(context.connection.principal(), member);
        broker.shares().release(member);
    }
    response
}

fn add_node_endpoint(response: &mut Response, lookup: &ShareLookup<'_>, node_id: i32) {
    if response.node_endpoints.iter().any(|node| node.node_id == node_id) {
        return;
    }
    let listener = &lookup.context.connection.listener;
    if let Some(address) = lookup.broker.endpoint(BrokerId(node_id), listener) {
        let node =
            NodeEndpoint { node_id, host: address.host, port: address.port, rack: address.rack };
        response.node_endpoints.push(node);
    }
}
