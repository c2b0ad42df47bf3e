//! InitializeShareGroupState: initializes a share group's state for partitions. Sent by the group coordinator.

use broker_coordinator::share::coordinator::event::Question;
use broker_coordinator::share::coordinator::stamp::Stamp;
use broker_security::context::RequestContext;
use protocol_codec::messages::initialize_share_group_state::{
    InitializeStateResult, PartitionResult, Request, Response,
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
    let topics = asked.topics(topics, |_| false);
    let mut results = Vec::with_capacity(topics.len());
    for topic in topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
        let topic_id = topic.topic_id;
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for one in topic.partitions {
            let partition = one.partition;
            let (state_epoch, start_offset) = (one.state_epoch, one.start_offset);
            let question = Question::Initialize { state_epoch, start_offset };
            let (error_code, error_message) =
                asked.change(topic_id, partition, question, stamp).await;
            partitions.push(PartitionResult { partition, error_code, error_message });
        }
        results.push(InitializeStateResult { topic_id, partitions });
    }
    asked.answer(Response { results })
}
