//! WriteShareGroupState: a partition leader persists the delivery state of a share group's records.

use broker_coordinator::share::coordinator::event::Question;
use broker_coordinator::share::coordinator::stamp::Stamp;
use broker_coordinator::share::state::{KeptState, batches_of};
use broker_security::context::RequestContext;
use protocol_codec::messages::write_share_group_state::{
    PartitionResult, Request, Response, WriteStateResult,
};

use super::share_state::Asked;
use crate::broker::Broker;
use crate::response::ToBroker;

pub async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> ToBroker<Response> {
    let Request { group_id, topics, barnabas_metadata_index, barnabas_sequence } = request;
    let stamp = Stamp::decode(barnabas_metadata_index, barnabas_sequence);
    let asked = Asked::new(broker, context, &group_id);
    let topics = asked.topics(topics, |topic| topic.partitions.is_empty());
    let mut results = Vec::with_capacity(topics.len());
    for topic in topics {
        let topic_id = topic.topic_id;
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for one in topic.partitions {
            let partition = one.partition;
            let question = Question::Write {
                state_epoch: one.state_epoch,
                leader_epoch: one.leader_epoch,
                state: KeptState {
                    start_offset: one.start_offset,
                    complete_count: one.delivery_complete_count,
                    batches: batches_of!(one.state_batches),
                },
            };
            let (error_code, error_message) =
                asked.change(topic_id, partition, question, stamp).await;
            partitions.push(PartitionResult { partition, error_code, error_message });
        }
        results.push(WriteStateResult { topic_id, partitions });
    }
    asked.answer(Response { results })
}
