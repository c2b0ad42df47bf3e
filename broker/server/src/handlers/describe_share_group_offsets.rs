//! DescribeShareGroupOffsets: returns the start offset and lag of share groups for each partition.

use broker_coordinator::group::share_states::StatesError;
use broker_coordinator::share::key::ShareKey;
use broker_coordinator::share::state::NO_OFFSET;
use broker_replication::error_mapping::default_message;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequestGroup as RequestGroup, DescribeShareGroupOffsetsRequestTopic,
    DescribeShareGroupOffsetsResponseGroup as Group,
    DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes};

use broker_data_plane::broker::Broker;
use broker_data_plane::handlers::share_partition::check_group_access;
use broker_data_plane::share::end_offsets::high_watermark;
use broker_data_plane::share::persister;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let mut groups = Vec::with_capacity(request.groups.len());
    for requested in request.groups {
        let group_id = requested.group_id.clone();
        let described = describe(broker, context, requested).await;
        groups.push(match described {
            Ok(topics) => Group { group_id, topics, ..Default::default() },
            Err(error) => Group {
                group_id,
                error_code: error.into(),
                error_message: default_message(error),
                ..Default::default()
            },
        });
    }
    Response { groups, ..Default::default() }
}

async fn describe(
    broker: &Broker,
    context: &RequestContext,
    requested: RequestGroup,
) -> Result<Vec<Topic>, ErrorCode> {
    let group = &requested.group_id;
    check_group_access(broker, context, Operation::Describe, group)?;
    let is_all = requested.topics.is_none();
    let topics = match requested.topics {
        // As in Kafka, any broker describes named topics: that does not involve the group coordinator.
        Some(topics) => topics,
        None => initialized_topics(broker, group).await?,
    };
    let mut described = Vec::with_capacity(topics.len());
    for DescribeShareGroupOffsetsRequestTopic { topic_name, partitions } in topics {
        let topic = Resource::Topic(&topic_name);
        let image = broker.image();
        let metadata = image.topics.by_name(&topic_name);
        if is_all && (metadata.is_none() || !broker.is_visible(context, Operation::Describe, topic))
        {
            continue;
        }
        let error = (!broker.allows(context, Operation::Describe, topic)).then(|| topic.denied());
        let topic_id =
            metadata.filter(|_| error.is_none()).map(|topic| topic.id).unwrap_or_default();
        let mut results = Vec::with_capacity(partitions.len());
        for partition in partitions {
            results.push(match error {
                Some(error) => error_partition(partition, error),
                None => {
                    let key = ShareKey::new(group, topic_id, partition);
                    describe_partition(broker, &topic_name, &key).await
                }
            });
        }
        described.push(Topic { topic_name, topic_id, partitions: results });
    }
    Ok(described)
}

/// Returns the partitions for which the group has state. A group that is not a share group has none.
async fn initialized_topics(
    broker: &Broker,
    group: &StrBytes,
) -> Result<Vec<DescribeShareGroupOffsetsRequestTopic>, ErrorCode> {
    let states = match broker.groups().share_states(group, false).await {
        Ok((_, states)) => states,
        Err(StatesError::NotFound | StatesError::NotShareGroup) => return Ok(Vec::new()),
        Err(StatesError::Other(code)) => return Err(code),
    };
    let topics =
        states.initialized.into_values().map(|named| DescribeShareGroupOffsetsRequestTopic {
            topic_name: named.name,
            partitions: named.partitions.into_iter().collect(),
        });
    Ok(topics.collect())
}

async fn describe_partition(broker: &Broker, topic: &StrBytes, key: &ShareKey) -> Partition {
    let summary = match persister::summarize(broker.share_context(), key).await {
        Ok(summary) => summary,
        // A partition that does not exist is reported like one that the group has not initialized.
        Err(error) if error.code == ErrorCode::UnknownTopicOrPartition => {
            return Partition {
                partition_index: key.partition,
                start_offset: NO_OFFSET,
                lag: -1,
                ..Default::default()
            };
        }
        Err(error) => return error_partition(key.partition, error.code),
    };
    // The lag is unknown until the group has a start offset.
    let end = match summary.start_offset {
        NO_OFFSET => None,
        _ => high_watermark(broker.share_context(), topic, key.partition).await,
    };
    let done = i64::from(summary.complete_count.max(0));
    let lag = end.map_or(-1, |end| (end - summary.start_offset - done).max(0));
    Partition {
        partition_index: key.partition,
        start_offset: summary.start_offset,
        leader_epoch: summary.leader_epoch,
        lag,
        ..Default::default()
    }
}

fn error_partition(partition_index: i32, error: ErrorCode) -> Partition {
    Partition {
        partition_index,
        start_offset: NO_OFFSET,
        error_code: error.into(),
        error_message: default_message(error),
        ..Default::default()
    }
}
