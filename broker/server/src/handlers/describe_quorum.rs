//! DescribeQuorum: returns the leader of the metadata quorum and the replication progress of each member.

use broker_replication::error_mapping::NOT_HOSTED;
use broker_security::context::RequestContext;
use controller::QuorumStatus;
use node_common::address::Address;
use node_common::clock::system_ms;
use protocol_codec::messages::describe_quorum::{
    Listener, Node, ReplicaState, Request, RequestTopicData, Response, ResponsePartitionData,
    ResponseTopicData,
};
use protocol_codec::{BrokerId, ErrorCode, StrBytes, Uuid};

use broker_data_plane::broker::Broker;

/// The only topic and partition that the quorum replicates.
const TOPIC: &str = "__cluster_metadata";
const PARTITION: i32 = 0;

/// The first version whose response includes directory ids and node endpoints.
const DIRECTORIES_SINCE: i16 = 2;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let mut status = broker.controller().describe_quorum().await;
    if context.api_version < DIRECTORIES_SINCE {
        let members = status.voters.iter_mut().chain(&mut status.observers);
        members.for_each(|member| member.directory_id = Uuid::ZERO);
    }
    let describe = |topic: &RequestTopicData| describe_topic(topic, &status, system_ms());
    let topics: Vec<_> = request.topics.iter().map(describe).collect();
    let served = request.topics.iter().any(is_metadata);
    let nodes = if served && context.api_version >= DIRECTORIES_SINCE {
        nodes(broker, &status, &context.connection.listener)
    } else {
        Vec::new()
    };
    Response { topics, nodes, ..Default::default() }
}

fn is_metadata(topic: &RequestTopicData) -> bool {
    *topic.topic_name == *TOPIC
        && topic.partitions.iter().all(|entry| entry.partition_index == PARTITION)
}

fn describe_topic(
    topic: &RequestTopicData,
    status: &QuorumStatus,
    now_ms: i64,
) -> ResponseTopicData {
    let is_metadata_topic = *topic.topic_name == *TOPIC;
    let partition = |index: i32| {
        if is_metadata_topic && index == PARTITION { state(status, now_ms) } else { unknown(index) }
    };
    ResponseTopicData {
        topic_name: topic.topic_name.clone(),
        partitions: topic.partitions.iter().map(|entry| partition(entry.partition_index)).collect(),
    }
}

fn unknown(partition_index: i32) -> ResponsePartitionData {
    ResponsePartitionData {
        partition_index,
        error_code: ErrorCode::UnknownTopicOrPartition.into(),
        error_message: Some(StrBytes::from_static(NOT_HOSTED)),
        ..Default::default()
    }
}

fn state(status: &QuorumStatus, now_ms: i64) -> ResponsePartitionData {
    let replica = |member: &controller::VoterStatus| {
        let last_fetch_ms = member.ms_since_contact.map_or(-1, |elapsed_ms| now_ms - elapsed_ms);
        let log_end_offset = member.log_end_offset.unwrap_or(-1);
        ReplicaState {
            replica_id: member.node_id.0,
            replica_directory_id: member.directory_id,
            log_end_offset,
            last_fetch_timestamp: last_fetch_ms,
            // The time at which a lagging member was last caught up is not tracked.
            last_caught_up_timestamp: if log_end_offset >= status.high_watermark {
                last_fetch_ms
            } else {
                -1
            },
        }
    };
    ResponsePartitionData {
        partition_index: PARTITION,
        leader_id: BrokerId::to_wire(status.leader),
        leader_epoch: status.leader_epoch,
        high_watermark: status.high_watermark,
        current_voters: status.voters.iter().map(replica).collect(),
        observers: status.observers.iter().map(replica).collect(),
        ..Default::default()
    }
}

/// Returns the controller listener endpoints of the voters. A voter without one is a single node, and is reported with
/// the listener on which the request arrived.
fn nodes(broker: &Broker, status: &QuorumStatus, listener: &str) -> Vec<Node> {
    let image = broker.image();
    let config = broker.config();
    let quorum_listener = config.listeners.to_controllers.as_deref();
    let node = |voter: &controller::VoterStatus| {
        let reported =
            status.leader_endpoint.as_ref().filter(|_| status.leader == Some(voter.node_id));
        let reported = reported.map(|at| Address { host: at.host.clone(), port: at.port });
        let (name, host, port) = match broker.controller_address(&image, voter.node_id).or(reported)
        {
            Some(Address { host, port }) => (quorum_listener.unwrap_or("CONTROLLER"), host, port),
            None => {
                let endpoint = image.brokers.get(voter.node_id)?.endpoint(listener)?;
                (listener, endpoint.host.clone(), endpoint.port)
            }
        };
        let listeners =
            vec![Listener { name: StrBytes::from(name), host: StrBytes::from(&*host), port }];
        Some(Node { node_id: voter.node_id.0, listeners })
    };
    status.voters.iter().filter_map(node).collect()
}
