//! Metadata: returns brokers, topics, partitions and their leaders.

use std::collections::HashSet;
use std::sync::Arc;

use broker_replication::replica_manager::LocalTopics;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource, ResourceType};
use controller::MetadataImage;
use controller::image::topics::{PartitionRegistration, TopicImage};
use node_common::internal_topics::is_coordinator_topic;
use protocol_codec::messages::metadata::{
    MetadataRequestTopic, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    Request, Response,
};
use protocol_codec::topic_partition::is_legal_topic_name;
use protocol_codec::{BrokerId, ErrorCode, StrBytes, Uuid};
use tokio::task::yield_now;

use super::authorized_operations;
use crate::auto_topics::mutating_client;
use crate::broker::{self, Broker, NodeAddress};
use crate::isolation;
use crate::response::MaybeLast;

/// The first version in which an empty topic list means no topics. In earlier versions it means all topics.
const EMPTY_MEANS_NONE_FROM: i16 = 1;

/// The first version in which topics can be requested by id alone.
const BY_ID_FROM: i16 = 12;

/// Topics are described in chunks of this size, because a 1 MB request can list 100,000 unknown topics.
const TOPICS_PER_CHUNK: usize = 1000;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> MaybeLast<Response> {
    let mut response = respond(broker, context, request).await;
    isolation::omit_unneeded_broker(broker, context, &mut response);
    isolation::redirect(broker, context, response)
}

async fn respond(broker: &Broker, context: &RequestContext, request: Request) -> Response {
    // This comes first, so that the image is complete if no restore is pending.
    let awaits_restore = broker.pending_restore().is_some();
    let image = broker.image_for_discovery().await;
    let listener = &*context.connection.listener;
    let mut response = Response {
        brokers: brokers(&image, listener),
        cluster_id: image.cluster_id.as_deref().map(StrBytes::from),
        controller_id: BrokerId::to_wire(broker.controller_id(&image)),
        ..Default::default()
    };
    let include_operations = request.include_topic_authorized_operations;
    let view = MetadataView {
        broker,
        context,
        image: &image,
        listener,
        node_id: broker.node_id(),
        replicas: &Arc::clone(&broker.replicas().topics()),
    };
    match &request.topics {
        Some(topics) if !topics.is_empty() || context.api_version >= EMPTY_MEANS_NONE_FROM => {
            if let Err(code) = validate_topics(topics, context.api_version) {
                return error_response(topics, code);
            }
            let auto_create = request.allow_auto_topic_creation
                && !awaits_restore
                && broker.config().topics.auto_create_topics_enable;
            let missing;
            (response.topics, missing) =
                view.describe_requested(topics, include_operations, auto_create).await;
            if auto_create {
                broker.auto_topics().create(missing, Some(mutating_client(context, true)));
            }
        }
        Some(_) | None => {
            let may_describe =
                |name| broker.is_visible(context, Operation::Describe, Resource::Topic(name));
            let visible = image.topics.iter().filter(|topic| may_describe(&topic.name));
            response.topics =
                visible.map(|topic| view.describe(topic, include_operations)).collect();
        }
    }
    if awaits_restore && !broker::is_own_tool(context) {
        // The topic or its ACLs may still be restored, and clients give up after the other errors.
        for topic in response.topics.iter_mut().filter(|it| it.error_code != 0 && it.name.is_some())
        {
            topic.error_code = ErrorCode::LeaderNotAvailable.into();
        }
    }
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations =
            authorized_operations::for_cluster(broker, context);
    }
    response
}

/// Returns the number of partitions in the topics that a request names, or `None` if it requests all topics. A topic that
/// is named twice counts twice.
pub(crate) fn named_partitions(
    image: &MetadataImage,
    request: &Request,
    version: i16,
) -> Option<usize> {
    let topics = request
        .topics
        .as_ref()
        .filter(|topics| !topics.is_empty() || version >= EMPTY_MEANS_NONE_FROM)?;
    let existing = topics.iter().filter_map(|topic| find(image, topic).ok());
    Some(existing.map(|topic| topic.partitions().len()).sum())
}

/// Rejects topic entries that have no identifier or use ids in a version without them.
fn validate_topics(topics: &[MetadataRequestTopic], version: i16) -> Result<(), ErrorCode> {
    for topic in topics {
        let by_id_alone = topic.name.is_none();
        if version < BY_ID_FROM && (by_id_alone || !topic.topic_id.is_zero()) {
            return Err(ErrorCode::InvalidRequest);
        }
        if by_id_alone && topic.topic_id.is_zero() {
            return Err(ErrorCode::InvalidRequest);
        }
    }
    Ok(())
}

fn error_response(topics: &[MetadataRequestTopic], code: ErrorCode) -> Response {
    let rejected = topics.iter().map(|topic| MetadataResponseTopic {
        error_code: code.into(),
        // The name is not nullable before version 12.
        name: Some(topic.name.clone().unwrap_or_default()),
        topic_id: topic.topic_id,
        ..Default::default()
    });
    Response { topics: rejected.collect(), error_code: code.into(), ..Default::default() }
}

fn find<'a>(
    image: &'a MetadataImage,
    topic: &MetadataRequestTopic,
) -> Result<&'a Arc<TopicImage>, ErrorCode> {
    match &topic.name {
        _ if !topic.topic_id.is_zero() => {
            image.topics.by_id(&topic.topic_id).ok_or(ErrorCode::UnknownTopicId)
        }
        Some(name) => match image.topics.by_name(name) {
            Some(found) => Ok(found),
            None if is_legal_topic_name(name) => Err(ErrorCode::UnknownTopicOrPartition),
            None => Err(ErrorCode::InvalidTopicException),
        },
        None => Err(ErrorCode::UnknownTopicId),
    }
}

/// Returns the authorization error for a topic, without revealing whether the topic exists.
fn denied(topic: &MetadataRequestTopic) -> MetadataResponseTopic {
    let by_id = !topic.topic_id.is_zero();
    MetadataResponseTopic {
        error_code: ErrorCode::TopicAuthorizationFailed.into(),
        name: topic.name.clone().filter(|_| !by_id),
        topic_id: topic.topic_id,
        ..Default::default()
    }
}

fn brokers(image: &MetadataImage, listener: &str) -> Vec<MetadataResponseBroker> {
    let ids = image.brokers.unfenced().map(|broker| broker.id);
    let address = |node_id| {
        let NodeAddress { host, port, rack } = broker::endpoint(image, node_id, listener)?;
        Some(MetadataResponseBroker { node_id: node_id.0, host, port, rack })
    };
    ids.filter_map(address).collect()
}

/// The state from which topics are described.
struct MetadataView<'a> {
    broker: &'a Broker,
    context: &'a RequestContext,
    image: &'a MetadataImage,
    listener: &'a str,
    node_id: BrokerId,
    replicas: &'a LocalTopics,
}

impl MetadataView<'_> {
    /// Describes the requested topics. Also returns the names of those that do not exist.
    async fn describe_requested<'a>(
        &self,
        topics: &'a [MetadataRequestTopic],
        include_operations: bool,
        auto_create: bool,
    ) -> (Vec<MetadataResponseTopic>, Vec<&'a str>) {
        let mut responses = Vec::new();
        let mut missing = Vec::new();
        let mut described = HashSet::with_capacity(topics.len());
        let is_long = topics.len() > TOPICS_PER_CHUNK;
        for chunk in topics.chunks(TOPICS_PER_CHUNK) {
            if is_long {
                // Yield, so that the connection can notice if the client has disconnected.
                yield_now().await;
            }
            let cpu = &self.broker.net().cpu;
            let connection = &self.context.connection;
            let _turn = if is_long { Some(cpu.turn(connection).await) } else { None };
            for topic in chunk {
                let found = find(self.image, topic);
                // A topic is described once, even if it was requested both by name and by id.
                let key = match found {
                    Ok(found) => (None, found.id),
                    Err(_) => (topic.name.as_deref(), topic.topic_id),
                };
                if described.insert(key) {
                    responses.push(self.topic_response(
                        topic,
                        found,
                        include_operations,
                        auto_create,
                        &mut missing,
                    ));
                }
            }
        }
        (responses, missing)
    }

    fn topic_response<'a>(
        &self,
        topic: &'a MetadataRequestTopic,
        found: Result<&Arc<TopicImage>, ErrorCode>,
        include_operations: bool,
        auto_create: bool,
        missing: &mut Vec<&'a str>,
    ) -> MetadataResponseTopic {
        let Self { broker, context, .. } = *self;
        let may_describe =
            |name: &str| broker.allows(context, Operation::Describe, Resource::Topic(name));
        let may_create = || {
            let name = topic.name.as_deref().unwrap_or_default();
            broker.is_visible(context, Operation::Create, Resource::Cluster)
                // The broker chooses the configs of an internal topic, so its creation needs no further trust.
                || (self.image.internal_topic(name).is_some()
                    && broker.allows_any(context, Operation::Create, ResourceType::Topic))
                || broker.allows(context, Operation::Create, Resource::Topic(name))
        };
        match found {
            Ok(found) if may_describe(&found.name) => self.describe(found, include_operations),
            Ok(_) => denied(topic),
            Err(_) if topic.name.as_ref().is_some_and(|name| !may_describe(name)) => denied(topic),
            Err(ErrorCode::UnknownTopicOrPartition) if auto_create && !may_create() => {
                let is_internal = topic.name.as_deref().is_some_and(is_coordinator_topic);
                MetadataResponseTopic { is_internal, ..denied(topic) }
            }
            Err(code) => self.unknown(topic, code, include_operations, missing),
        }
    }

    fn unknown<'a>(
        &self,
        topic: &'a MetadataRequestTopic,
        code: ErrorCode,
        include_operations: bool,
        missing: &mut Vec<&'a str>,
    ) -> MetadataResponseTopic {
        if code == ErrorCode::UnknownTopicOrPartition {
            missing.extend(topic.name.as_deref());
        }
        let by_id = code == ErrorCode::UnknownTopicId;
        let mut response = MetadataResponseTopic {
            error_code: code.into(),
            name: topic.name.clone().filter(|_| !by_id),
            topic_id: if by_id { topic.topic_id } else { Uuid::ZERO },
            is_internal: topic.name.as_deref().is_some_and(is_coordinator_topic),
            ..Default::default()
        };
        if include_operations && !by_id {
            let name = topic.name.as_deref().unwrap_or_default();
            response.topic_authorized_operations = self.operations(name);
        }
        response
    }

    fn describe(&self, topic: &TopicImage, include_operations: bool) -> MetadataResponseTopic {
        let mut response = MetadataResponseTopic {
            name: Some(StrBytes::from(&*topic.name)),
            topic_id: topic.id,
            is_internal: is_coordinator_topic(&topic.name),
            ..Default::default()
        };
        response.partitions.reserve_exact(topic.partitions().len());
        for (index, partition) in topic.numbered_partitions() {
            response.partitions.push(self.describe_partition(&topic.id, index, partition));
        }
        if include_operations {
            response.topic_authorized_operations = self.operations(&topic.name);
        }
        response
    }

    fn operations(&self, topic: &str) -> i32 {
        authorized_operations::for_resource(self.broker, self.context, Resource::Topic(topic))
    }

    /// A partition whose log directory is offline is reported without a leader. In Kafka, the controller removes the
    /// leader in that case.
    fn describe_partition(
        &self,
        topic: &Uuid,
        index: i32,
        partition: &PartitionRegistration,
    ) -> MetadataResponsePartition {
        let brokers = &self.image.brokers;
        let is_offline_here = self.replicas.is_offline(topic, index);
        let is_offline = |id: BrokerId| id == self.node_id && is_offline_here;
        let is_reachable = |id: BrokerId| {
            brokers.get(id).is_some_and(|b| !b.fenced && b.endpoint(self.listener).is_some())
                && !is_offline(id)
        };
        let is_stale = isolation::is_leader_stale(self.broker, topic, index, partition);
        let is_available = |id: &BrokerId| brokers.is_active(*id) && !is_offline(*id) && !is_stale;
        let (error, leader) = match partition.leader.filter(is_available) {
            None => (ErrorCode::LeaderNotAvailable, None),
            Some(leader) if is_reachable(leader) => (ErrorCode::None, Some(leader)),
            Some(_) => (ErrorCode::ListenerNotFound, None),
        };
        let offline = partition.replicas.iter().copied().filter(|id| !is_reachable(*id));
        MetadataResponsePartition {
            error_code: error.into(),
            partition_index: index,
            leader_id: BrokerId::to_wire(leader),
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: BrokerId::list_to_wire(&partition.replicas),
            isr_nodes: BrokerId::list_to_wire(&partition.isr),
            offline_replicas: offline.map(|id| id.0).collect(),
        }
    }
}
