//! AddOffsetsToTxn: adds a group's `__consumer_offsets` partition to a producer's transaction.

use std::collections::BTreeSet;

use broker_coordinator::transaction::event::AddPartitions;
use broker_coordinator::transaction::state::{Partitions, ProducerIdAndEpoch};
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use node_common::internal_topics::OFFSETS_TOPIC;
use protocol_codec::ErrorCode;
use protocol_codec::messages::add_offsets_to_txn::{Request, Response};

use super::add_partitions_to_txn::add_for_client;
use crate::broker::Broker;

/// Handles AddOffsetsToTxn.
pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let Request { transactional_id, producer_id, producer_epoch, group_id } = request;
    let id = Resource::TransactionalId(&transactional_id);
    let group = Resource::Group(&group_id);
    let partition = broker.groups().partition_for(&group_id);
    let error = if !broker.allows(context, Operation::Write, id) {
        id.denied()
    } else if !broker.allows(context, Operation::Read, group) {
        group.denied()
    } else if transactional_id.is_empty() {
        ErrorCode::InvalidRequest
    } else {
        let producer = ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch };
        let partitions = Partitions::from([(OFFSETS_TOPIC.into(), BTreeSet::from([partition]))]);
        let add = AddPartitions { transactional_id, producer, partitions };
        add_for_client(broker, context, add).await
    };
    Response { error_code: error.into(), ..Default::default() }
}
