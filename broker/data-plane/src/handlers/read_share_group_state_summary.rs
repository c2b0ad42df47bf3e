//! ReadShareGroupStateSummary: the group coordinator reads a share group's progress for partitions.

use broker_coordinator::share::coordinator::event::StateRequest;
use broker_security::context::RequestContext;
use protocol_codec::messages::read_share_group_state_summary::{
    PartitionResult, ReadStateSummaryResult, Request, Response,
};

use super::share_state::{ShareStateHandler, error_fields, map_partitions};
use crate::broker::Broker;
use crate::response::InterBrokerResponse;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> InterBrokerResponse<Response> {
    let Request { group_id, topics, barnabas_with_written_epoch: with_epoch } = request;
    let handler = ShareStateHandler::new(broker, context, &group_id);
    let topics = handler.topics(topics, |topic| topic.partitions.is_empty());
    let results = map_partitions!(topics, ReadStateSummaryResult, |topic_id, entry| {
        let partition = entry.partition;
        let summary = match handler.validate(topic_id, partition, &StateRequest::Summarize) {
            Ok(key) => handler.coordinator().summarize(&key).await,
            Err(error) => Err(error),
        };
        match summary {
            Ok(summary) => PartitionResult {
                partition,
                state_epoch: summary.state_epoch,
                leader_epoch: summary.leader_epoch,
                start_offset: summary.start_offset,
                delivery_complete_count: summary.complete_count,
                barnabas_written_epoch: if with_epoch { summary.written_epoch } else { -1 },
                barnabas_last_copy: if with_epoch { summary.last_copy } else { -1 },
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
