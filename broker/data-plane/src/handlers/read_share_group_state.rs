//! ReadShareGroupState: a new partition leader loads a share group's state for the partition.

use broker_coordinator::share::coordinator::event::StateRequest;
use broker_coordinator::share::coordinator::stamp::Stamp;
use broker_coordinator::share::state::batches_of;
use broker_security::context::RequestContext;
use protocol_codec::messages::read_share_group_state::{
    PartitionResult, ReadStateResult, Request, Response, StateBatch,
};

use super::share_state::{ShareStateHandler, error_fields, map_partitions};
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
    let results = map_partitions!(topics, ReadStateResult, |topic_id, entry| {
        let partition = entry.partition;
        let operation = StateRequest::Read { leader_epoch: entry.leader_epoch };
        let read = match handler.validate(topic_id, partition, &operation) {
            Ok(key) => handler.coordinator().read(&key, entry.leader_epoch, stamp).await,
            Err(error) => Err(error),
        };
        match read {
            Ok((state_epoch, state)) => PartitionResult {
                partition,
                state_epoch,
                start_offset: state.start_offset,
                state_batches: batches_of!(StateBatch, state.batches),
                ..Default::default()
            },
            Err(error) => {
                let (error_code, error_message) = error_fields(error);
                PartitionResult { partition, error_code, error_message, ..Default::default() }
            }
        }
    });
    handler.respond(Response { results })
}
