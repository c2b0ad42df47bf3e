//! ListPartitionReassignments: lists the reassignments in progress, from the metadata image.

use std::collections::{HashMap, HashSet};

use broker_security::context::RequestContext;
use controller::image::topics::TopicImage;
use protocol_codec::messages::list_partition_reassignments::{
    OngoingPartitionReassignment, OngoingTopicReassignment, Request, Response,
};
use protocol_codec::{BrokerId, StrBytes};

use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    _context: &RequestContext,
    request: Request,
) -> Response {
    let image = broker.image();
    let mut requested: HashMap<&str, HashSet<i32>> = HashMap::new();
    for topic in request.topics.iter().flatten() {
        requested.entry(&topic.name).or_default().extend(&topic.partition_indexes);
    }
    let topics = match &request.topics {
        None => image.topics.iter().filter_map(|topic| ongoing(topic, |_| true)).collect(),
        Some(_) => requested
            .iter()
            .filter_map(|(name, partitions)| {
                ongoing(image.topics.by_name(name)?, |index| partitions.contains(&index))
            })
            .collect(),
    };
    Response { topics, error_message: None, ..Default::default() }
}

fn ongoing(
    topic: &TopicImage,
    is_requested: impl Fn(i32) -> bool,
) -> Option<OngoingTopicReassignment> {
    let partitions: Vec<_> = topic
        .numbered_partitions()
        .filter(|(index, partition)| is_requested(*index) && partition.is_reassigning())
        .map(|(index, partition)| OngoingPartitionReassignment {
            partition_index: index,
            replicas: BrokerId::list_to_wire(&partition.replicas),
            adding_replicas: BrokerId::list_to_wire(&partition.adding_replicas),
            removing_replicas: BrokerId::list_to_wire(&partition.removing_replicas),
        })
        .collect();
    let name = StrBytes::from(&*topic.name);
    (!partitions.is_empty()).then_some(OngoingTopicReassignment { name, partitions })
}
