//! WriteShareGroupState: a partition leader persists the delivery state of a share group's records.

use broker_coordinator::share::coordinator::event::StateRequest;
use broker_coordinator::share::coordinator::stamp::Stamp;
use broker_coordinator::share::state::{PersistedState, batches_of};
use broker_security::context::RequestContext;
use protocol_codec::messages::write_share_group_state::{
    PartitionResult, Request, Response, WriteStateResult,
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
    let results = map_partitions!(topics, WriteStateResult, |topic_id, entry| {
        let partition = entry.partition;
        let operation = StateRequest::Write {
            state_epoch: entry.state_epoch,
            leader_epoch: entry.leader_epoch,
            state: PersistedState {
                start_offset: entry.start_offset,
                complete_count: entry.delivery_complete_count,
                batches: batches_of!(entry.state_batches),
            },
        };
        let (error_code, error_message) =
            handler.change(topic_id, partition, operation, stamp).await;
        PartitionResult { partition, error_code, error_message }
    });
    handler.respond(Response { results })
}
