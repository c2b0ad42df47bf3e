//! FindCoordinator: returns the broker that coordinates a group, a transactional id or a share partition.
//!
//! The coordinator is the leader of the key's partition in `__consumer_offsets`, `__transaction_state` or
//! `__share_group_state`. The first request triggers creation of the topic. Until it exists, clients get
//! `COORDINATOR_NOT_AVAILABLE` and retry.

use broker_coordinator::runtime::partition_for;
use broker_coordinator::share::key::ShareKey;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::MetadataImage;
use node_common::internal_topics::OFFSETS_TOPIC;
use node_common::internal_topics::SHARE_STATE_TOPIC;
use node_common::internal_topics::TRANSACTION_STATE_TOPIC;
use protocol_codec::codes::coordinator_type;
use protocol_codec::messages::find_coordinator::{Coordinator, Request, Response};
use protocol_codec::{BrokerId, ErrorCode, StrBytes};

use crate::broker::{Broker, NodeAddress, endpoint};
use crate::isolation;
use crate::response::MaybeLast;

/// The first version with multiple keys per request.
const VERSION_KEYS: i16 = 4;

/// The first version that supports share coordinators.
const VERSION_SHARE: i16 = 6;

/// The key types that Kafka knows. From version 4, errors for these have no message.
const KNOWN_KEY_TYPES: [i8; 3] =
    [coordinator_type::GROUP, coordinator_type::TRANSACTION, coordinator_type::SHARE];

/// A broker's id and its advertised address.
type Node = (BrokerId, NodeAddress);

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> MaybeLast<Response> {
    isolation::redirect(broker, context, respond(broker, context, request).await)
}

async fn respond(broker: &Broker, context: &RequestContext, request: Request) -> Response {
    let image = broker.image_for_discovery().await;
    let find = |key: &StrBytes| find(broker, &image, context, request.key_type, key);
    if context.api_version >= VERSION_KEYS {
        let coordinators = request.coordinator_keys.iter();
        let mut coordinators: Vec<_> =
            coordinators.map(|key| coordinator(key, find(key))).collect();
        if !KNOWN_KEY_TYPES.contains(&request.key_type) {
            let error_message = Some(StrBytes::from_static(message(ErrorCode::InvalidRequest)));
            coordinators
                .iter_mut()
                .for_each(|found| found.error_message.clone_from(&error_message));
        }
        return Response { coordinators, ..Default::default() };
    }
    let found = coordinator(&request.key, find(&request.key));
    let error = ErrorCode::from_code(found.error_code).unwrap_or(ErrorCode::UnknownServerError);
    Response {
        error_code: found.error_code,
        error_message: Some(StrBytes::from_static(message(error))),
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..Default::default()
    }
}

fn coordinator(key: &StrBytes, found: Result<Node, ErrorCode>) -> Coordinator {
    let key = key.clone();
    match found {
        Ok((node_id, address)) => Coordinator {
            key,
            node_id: node_id.0,
            host: address.host,
            port: address.port,
            ..Default::default()
        },
        Err(error) => Coordinator {
            key,
            node_id: -1,
            port: -1,
            error_code: error.into(),
            ..Default::default()
        },
    }
}

fn find(
    broker: &Broker,
    image: &MetadataImage,
    context: &RequestContext,
    key_type: i8,
    id: &str,
) -> Result<Node, ErrorCode> {
    let (topic_name, resource) = match key_type {
        coordinator_type::GROUP => (OFFSETS_TOPIC, Resource::Group(id)),
        coordinator_type::TRANSACTION => (TRANSACTION_STATE_TOPIC, Resource::TransactionalId(id)),
        coordinator_type::SHARE
            if context.api_version >= VERSION_SHARE && ShareKey::is_coordinator_id(id) =>
        {
            (SHARE_STATE_TOPIC, Resource::Cluster)
        }
        _ => return Err(ErrorCode::InvalidRequest),
    };
    let operation = match key_type {
        coordinator_type::SHARE => Operation::ClusterAction,
        _ => Operation::Describe,
    };
    if !broker.allows(context, operation, resource) {
        return Err(resource.denied());
    }
    let Some(topic) = image.topics.by_name(topic_name) else {
        broker.auto_topics().create([topic_name], None);
        return Err(ErrorCode::CoordinatorNotAvailable);
    };
    let partition = partition_for(id, topic.partition_count().max(1));
    let leader = topic
        .partition(partition)
        .filter(|state| !isolation::is_leader_stale(broker, &topic.id, partition, state))
        .and_then(|state| state.leader);
    let node = leader
        .and_then(|leader| Some((leader, endpoint(image, leader, &context.connection.listener)?)));
    node.ok_or(ErrorCode::CoordinatorNotAvailable)
}

/// Returns Kafka's message for `error`. Old versions include one even on success.
fn message(error: ErrorCode) -> &'static str {
    match error {
        ErrorCode::None => "NONE",
        ErrorCode::CoordinatorNotAvailable => "The coordinator is not available.",
        ErrorCode::GroupAuthorizationFailed => Resource::Group("").denied_message(),
        ErrorCode::TransactionalIdAuthorizationFailed => {
            Resource::TransactionalId("").denied_message()
        }
        _ => {
            "This most likely occurs because of a request being malformed by the client library \
             or the message was sent to an incompatible broker. See the broker logs for more \
             details."
        }
    }
}
