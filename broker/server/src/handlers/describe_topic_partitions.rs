//! DescribeTopicPartitions: returns partition metadata in pages, with a cursor for the next page (KIP-966).

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::MetadataImage;
use controller::image::topics::{PartitionRegistration, TopicImage};
use node_common::internal_topics::is_coordinator_topic;
use protocol_codec::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
    Request, Response, TopicRequest,
};
use protocol_codec::{BrokerId, ErrorCode, StrBytes};

use broker_data_plane::broker::Broker;
use broker_data_plane::handlers::authorized_operations;
use broker_data_plane::isolation;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    if !has_valid_cursor(&request) {
        let invalid = |topic: TopicRequest| failed(topic.name, ErrorCode::InvalidRequest);
        let topics = request.topics.into_iter().map(invalid).collect();
        return Response { topics, ..Default::default() };
    }
    let image = broker.image();
    let limit = broker.config().network.max_request_partition_size_limit;
    let replicas = broker.replicas().topics();
    let requested_limit = usize::try_from(request.response_partition_limit).unwrap_or(1).max(1);
    let mut page =
        ResponsePage { remaining: requested_limit.min(limit), topics: Vec::new(), next: None };
    let first = request.cursor.as_ref();
    let wants_all = request.topics.is_empty();
    let may_describe = |name: &StrBytes| {
        wants_all || broker.allows(context, Operation::Describe, Resource::Topic(name))
    };
    let (allowed, denied): (Vec<_>, Vec<_>) =
        names(&image, &request).into_iter().partition(may_describe);
    for name in allowed {
        // When all topics are listed, authorize lazily: only those that fit on this page.
        if wants_all && !broker.is_visible(context, Operation::Describe, Resource::Topic(&name)) {
            continue;
        }
        let from = first
            .filter(|cursor| cursor.topic_name == name)
            .map_or(0, |cursor| cursor.partition_index);
        page.add(&image, name, from, &|topic, index, partition| LocalState {
            node_id: broker.node_id(),
            is_offline: replicas.is_offline(&topic.id, index),
            is_leader_stale: isolation::is_leader_stale(broker, &topic.id, index, partition),
        });
        if page.next.is_some() {
            break;
        }
    }
    for topic in &mut page.topics {
        let resource = Resource::Topic(topic.name.as_deref().unwrap_or_default());
        topic.topic_authorized_operations =
            authorized_operations::for_resource(broker, context, resource);
    }
    page.topics.extend(denied.into_iter().map(unauthorized));
    Response { topics: page.topics, next_cursor: page.next, ..Default::default() }
}

/// Returns false if the cursor has a negative partition, or a topic that the request's topic list omits.
fn has_valid_cursor(request: &Request) -> bool {
    request.cursor.as_ref().is_none_or(|cursor| {
        let is_listed = request.topics.iter().any(|topic| topic.name == cursor.topic_name);
        cursor.partition_index >= 0 && (is_listed || request.topics.is_empty())
    })
}

/// Returns the topics to describe, sorted by name and starting at the cursor. An empty topic list means all topics.
fn names(image: &MetadataImage, request: &Request) -> Vec<StrBytes> {
    let mut names: Vec<StrBytes> = if request.topics.is_empty() {
        image.topics.iter().map(|topic| StrBytes::from(&*topic.name)).collect()
    } else {
        request.topics.iter().map(|topic| topic.name.clone()).collect()
    };
    if let Some(cursor) = &request.cursor {
        names.retain(|name| *name >= cursor.topic_name);
    }
    names.sort_unstable();
    names.dedup();
    names
}

/// Returns the authorization error for a topic, without revealing whether the topic exists.
fn unauthorized(name: StrBytes) -> DescribeTopicPartitionsResponseTopic {
    let code = Resource::Topic(&name).denied();
    failed(name, code)
}

fn failed(name: StrBytes, code: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        error_code: code.into(),
        name: Some(name),
        ..Default::default()
    }
}

/// This broker's local state for a partition, in addition to the metadata image.
#[derive(Clone, Copy)]
struct LocalState {
    node_id: BrokerId,
    /// Whether this broker's replica is offline.
    is_offline: bool,
    /// See [`isolation::is_leader_stale`].
    is_leader_stale: bool,
}

/// A response page under construction.
struct ResponsePage {
    /// The number of partitions that still fit.
    remaining: usize,
    topics: Vec<DescribeTopicPartitionsResponseTopic>,
    next: Option<Cursor>,
}

impl ResponsePage {
    fn add(
        &mut self,
        image: &MetadataImage,
        name: StrBytes,
        from: i32,
        local: &dyn Fn(&TopicImage, i32, &PartitionRegistration) -> LocalState,
    ) {
        if self.remaining == 0 {
            self.next = Some(Cursor { topic_name: name, partition_index: from });
            return;
        }
        let Some(topic) = image.topics.by_name(&name) else {
            self.topics.push(unknown(name));
            return;
        };
        let rest = topic.numbered_partitions().filter(|(index, _)| *index >= from);
        let partitions: Vec<_> = rest
            .take(self.remaining)
            .map(|(index, partition)| {
                describe(image, index, partition, local(topic, index, partition))
            })
            .collect();
        self.remaining -= partitions.len();
        let end = partitions.last().map_or(from, |last| last.partition_index + 1);
        self.topics.push(described(name.clone(), topic, partitions));
        if end < topic.partition_count() {
            self.next = Some(Cursor { topic_name: name, partition_index: end });
        }
    }
}

fn unknown(name: StrBytes) -> DescribeTopicPartitionsResponseTopic {
    let code = match controller::state::topic_name::invalid_reason(&name) {
        None => ErrorCode::UnknownTopicOrPartition,
        Some(_) => ErrorCode::InvalidTopicException,
    };
    failed(name, code)
}

fn described(
    name: StrBytes,
    topic: &TopicImage,
    partitions: Vec<DescribeTopicPartitionsResponsePartition>,
) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        name: Some(name),
        topic_id: topic.id,
        is_internal: is_coordinator_topic(&topic.name),
        partitions,
        ..Default::default()
    }
}

fn describe(
    image: &MetadataImage,
    index: i32,
    partition: &PartitionRegistration,
    local: LocalState,
) -> DescribeTopicPartitionsResponsePartition {
    let is_offline = |replica: BrokerId| replica == local.node_id && local.is_offline;
    let offline =
        |replica: &&BrokerId| !image.brokers.is_active(**replica) || is_offline(**replica);
    let leader = partition.leader.filter(|leader| !is_offline(*leader) && !local.is_leader_stale);
    let error = if leader.is_none() { ErrorCode::LeaderNotAvailable } else { ErrorCode::None };
    // Operators choose an unclean election by this list, and a slow replica may have lost committed records.
    let last_known = partition.last_known_elr.iter().filter(|id| !partition.is_slow(**id));
    DescribeTopicPartitionsResponsePartition {
        error_code: error.into(),
        partition_index: index,
        leader_id: BrokerId::to_wire(leader),
        leader_epoch: partition.leader_epoch.0,
        replica_nodes: BrokerId::list_to_wire(&partition.replicas),
        isr_nodes: BrokerId::list_to_wire(&partition.isr),
        eligible_leader_replicas: Some(BrokerId::list_to_wire(&partition.eligible_leader_replicas)),
        last_known_elr: Some(last_known.map(|id| id.0).collect()),
        offline_replicas: partition.replicas.iter().filter(offline).map(|id| id.0).collect(),
    }
}
