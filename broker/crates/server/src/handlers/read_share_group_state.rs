//! ReadShareGroupState: a new partition leader loads a share group's state for the partition.

use broker_coordinator::share::coordinator::event::Question;
use broker_coordinator::share::coordinator::stamp::Stamp;
use broker_coordinator::share::state::batches_of;
use broker_security::context::RequestContext;
use protocol_codec::messages::read_share_group_state::{
    PartitionResult, ReadStateResult, Request, Response, StateBatch,
};

use super::share_state::{Asked, told};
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
            let question = Question::Read { leader_epoch: one.leader_epoch };
            let read = match asked.about(topic_id, partition, &question) {
                Ok(key) => asked.coordinator().read(&key, one.leader_epoch, stamp).await,
                Err(refusal) => Err(refusal),
            };
            partitions.push(match read {
                Ok((state_epoch, state)) => PartitionResult {
                    partition,
                    state_epoch,
                    start_offset: state.start_offset,
                    state_batches: batches_of!(StateBatch, state.batches),
                    ..Default::default()
                },
                Err(refusal) => {
                    let (error_code, error_message) = told(refusal);
                    PartitionResult { partition, error_code, error_message, ..Default::default() }
                }
            });
        }
        results.push(ReadStateResult { topic_id, partitions });
    }
    asked.answer(Response { results })
}
