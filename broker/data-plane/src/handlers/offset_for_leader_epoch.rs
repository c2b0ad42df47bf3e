//! OffsetForLeaderEpoch: returns the end offset of a leader epoch, so that clients can detect truncation (KIP-320).

use broker_replication::HostedPartition;
use broker_replication::error_mapping::ToErrorCode;
use broker_replication::replica_manager::LocalTopics;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderPartition, OffsetForLeaderTopic, OffsetForLeaderTopicResult,
    Request, Response,
};
use protocol_codec::{ErrorCode, LeaderEpoch};
use storage::tiering;

use crate::broker::Broker;
use crate::handlers::absent::absent_by_name;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let replicas = broker.replicas().topics();
    // Brokers send this request too. They have ClusterAction instead of per-topic permissions.
    let is_broker = broker.is_visible(context, Operation::ClusterAction, Resource::Cluster);
    let topic = |topic: &OffsetForLeaderTopic| {
        let resource = Resource::Topic(&topic.topic);
        let is_allowed = is_broker || broker.allows(context, Operation::Describe, resource);
        let end = |requested: &OffsetForLeaderPartition| {
            if is_allowed {
                epoch_end_offset(broker, &replicas, &topic.topic, requested)
            } else {
                failed(requested.partition, resource.denied())
            }
        };
        OffsetForLeaderTopicResult {
            topic: topic.topic.clone(),
            partitions: topic.partitions.iter().map(end).collect(),
        }
    };
    let topics = request.topics.iter().map(topic).collect();
    Response { topics, ..Default::default() }
}

fn failed(partition: i32, error: ErrorCode) -> EpochEndOffset {
    EpochEndOffset { partition, error_code: error.into(), ..Default::default() }
}

fn epoch_end_offset(
    broker: &Broker,
    replicas: &LocalTopics,
    topic: &str,
    requested: &OffsetForLeaderPartition,
) -> EpochEndOffset {
    let partition = requested.partition;
    let found = match replicas.partition(topic, partition) {
        HostedPartition::Local(found) => found,
        HostedPartition::NotLocal | HostedPartition::UnknownTopic => {
            return failed(partition, absent_by_name(&broker.image(), topic, partition));
        }
    };
    match found.leader_log(LeaderEpoch::from_wire(requested.current_leader_epoch)) {
        Ok((log, _)) => {
            // As in Kafka, only -1 means no epoch. Any other negative epoch ends at the start of the first known epoch.
            let epoch =
                (requested.leader_epoch != -1).then_some(LeaderEpoch(requested.leader_epoch));
            if epoch.is_some_and(|epoch| tiering::is_epoch_end_unknown(log, epoch)) {
                return failed(partition, ErrorCode::OffsetNotAvailable);
            }
            let end = epoch.and_then(|epoch| log.end_offset_for_epoch(epoch));
            let (leader_epoch, end_offset) =
                end.map_or((-1, -1), |end| (end.epoch.0, end.end_offset.0));
            EpochEndOffset { partition, leader_epoch, end_offset, ..Default::default() }
        }
        Err(error) => failed(partition, error.error_code()),
    }
}
