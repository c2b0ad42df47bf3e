//! DeleteShareGroupState: deletes a share group's state for the given partitions (KIP-932).

use broker_coordinator::share::coordinator::event::StateRequest;
use broker_coordinator::share::coordinator::stamp::Stamp;
use broker_security::context::RequestContext;
use protocol_codec::messages::delete_share_group_state::{
    DeleteStateResult, PartitionResult, Request, Response,
};

use super::share_state::{ShareStateHandler, map_partitions};
use crate::broker::Broker;
use crate::response::InterBrokerResponse;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> InterBrokerResponse<Response> {
    let Request { group_id, topics, barnabas_metadata_index, barnabas_sequence } = request;
    let stamp = Stamp::decode(barnabas_metadata_index, barnabas_sequence);
    let handler = ShareStateHandler::new(broker, context, &group_id);
    let topics = handler.topics(topics, |topic| topic.partitions.is_empty());
    let results = map_partitions!(topics, DeleteStateResult, |topic_id, entry| {
        let partition = entry.partition;
        let (error_code, error_message) =
            handler.change(topic_id, partition, StateRequest::Delete, stamp).await;
        PartitionResult { partition, error_code, error_message }
    });
    handler.respond(Response { results })
}
