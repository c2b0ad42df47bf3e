//! InitializeShareGroupState: initializes a share group's state for partitions. Sent by the group coordinator.

use broker_coordinator::share::coordinator::event::StateRequest;
use broker_coordinator::share::coordinator::stamp::Stamp;
use broker_security::context::RequestContext;
use protocol_codec::messages::initialize_share_group_state::{
    InitializeStateResult, PartitionResult, Request, Response,
};

use super::share_state::{ShareStateHandler, map_partitions};
use crate::broker::Broker;
use crate::response::InterBrokerResponse;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> InterBrokerResponse<Response> {
    let Request { group_id, topics, barnabas_metadata_index, barnabas_sequence, barnabas_copied } =
        request;
    let stamp = Stamp::decode(barnabas_metadata_index, barnabas_sequence);
    let handler = ShareStateHandler::new(broker, context, &group_id);
    let topics = handler.topics(topics, |_| false);
    let topics = topics.into_iter().filter(|topic| !topic.partitions.is_empty());
    let results = map_partitions!(topics, InitializeStateResult, |topic_id, entry| {
        let partition = entry.partition;
        let state_epoch = entry.state_epoch;
        let start_offset = entry.start_offset;
        let operation = if barnabas_copied {
            StateRequest::Copy { state_epoch, start_offset }
        } else {
            StateRequest::Initialize { state_epoch, start_offset }
        };
        let (error_code, error_message) =
            handler.change(topic_id, partition, operation, stamp).await;
        PartitionResult { partition, error_code, error_message }
    });
    handler.respond(Response { results })
}
