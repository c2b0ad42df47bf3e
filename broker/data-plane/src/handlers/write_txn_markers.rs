//! WriteTxnMarkers: writes commit or abort markers to partitions. Sent by a transaction coordinator, or by an
//! administrator to abort a hanging transaction.

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::messages::write_txn_markers::{
    Request, Response, WritableTxnMarker, WritableTxnMarkerPartitionResult,
    WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::{ErrorCode, ProducerId};
use storage::{EndTransaction, TransactionVersion};

use crate::broker::Broker;
use crate::response::InterBrokerResponse;
use crate::transaction::markers;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> InterBrokerResponse<Response> {
    let is_allowed = broker.is_visible(context, Operation::Alter, Resource::Cluster)
        || broker.allows(context, Operation::ClusterAction, Resource::Cluster);
    let mut results = Vec::with_capacity(request.markers.len());
    for marker in request.markers {
        results.push(write(broker, marker, is_allowed).await);
    }
    InterBrokerResponse { response: Response { markers: results }, is_allowed }
}

async fn write(
    broker: &Broker,
    marker: WritableTxnMarker,
    is_allowed: bool,
) -> WritableTxnMarkerResult {
    let end = EndTransaction {
        producer_id: ProducerId(marker.producer_id),
        producer_epoch: marker.producer_epoch,
        marker: EndTransactionMarker {
            committed: marker.transaction_result,
            coordinator_epoch: marker.coordinator_epoch,
        },
        version: TransactionVersion(marker.transaction_version.into()),
        fence: None,
    };
    let partition_count = marker.topics.iter().map(|topic| topic.partition_indexes.len()).sum();
    let is_valid = [0, partition_count].contains(&marker.barnabas_fences.len());
    let mut fences = marker.barnabas_fences.iter().map(markers::decode_fence);
    let mut topics = Vec::with_capacity(marker.topics.len());
    for topic in marker.topics {
        let destination = |index: &i32| ((topic.name.clone(), *index), fences.next());
        let destinations: Vec<_> = topic.partition_indexes.iter().map(destination).collect();
        let errors = if !is_allowed {
            vec![Resource::Cluster.denied(); destinations.len()]
        } else if !is_valid {
            vec![ErrorCode::InvalidRequest; destinations.len()]
        } else {
            markers::write(broker.transaction_context(), &end, &destinations).await
        };
        let results = topic.partition_indexes.into_iter().zip(errors);
        let partitions = results.map(|(partition_index, error)| WritableTxnMarkerPartitionResult {
            partition_index,
            error_code: error.into(),
        });
        let partitions = partitions.collect();
        topics.push(WritableTxnMarkerTopicResult { name: topic.name, partitions });
    }
    WritableTxnMarkerResult { producer_id: marker.producer_id, topics }
}
