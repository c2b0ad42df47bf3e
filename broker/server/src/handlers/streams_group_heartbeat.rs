//! StreamsGroupHeartbeat: a Kafka Streams member joins, stays in or leaves a group with server-side task assignment
//! (KIP-1071). Missing internal topics are created here, with the client's permissions.

use std::collections::BTreeSet;

use broker_coordinator::group::event::StreamsResponse;
use broker_coordinator::group::streams::assigning::{MISSING_CLIENT_TAGS, MISSING_INTERNAL_TOPICS};
use broker_security::context::RequestContext;
use controller::image::features::STREAMS_VERSION;
use controller::state::topic_name;
use node_common::internal_topics::is_coordinator_topic;
use protocol_codec::coordinator_records::consumer_offsets::streams_group_topology::TopicInfo;
use protocol_codec::messages::create_topics::{self, CreatableTopic, CreatableTopicConfig};
use protocol_codec::messages::streams_group_heartbeat::{Request, Response, Topology};
use protocol_codec::{ErrorCode, StrBytes};

use crate::handlers::create_topics as creation;
use broker_data_plane::broker::Broker;
use broker_data_plane::handlers::group_heartbeat::{authorize_group, authorize_topics, client};

/// The first version with the 64-bit field for the acceptable recovery lag.
const VERSION_LONG_LAG: i16 = 1;

/// The first version with the status MISSING_CLIENT_TAGS. Older clients fail on a status that they do not know.
const VERSION_CLIENT_TAGS: i16 = 1;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    if let Err(error) = authorize_group(broker, context, STREAMS_VERSION, &request.group_id) {
        return error_response(error, None);
    }
    let topics = request.topology.as_ref().map(topics_of).unwrap_or_default();
    if let Some(message) = illegal_topics(&topics) {
        return error_response(ErrorCode::StreamsInvalidTopology, Some(message));
    }
    if let Err(error) = authorize_topics(broker, context, topics.iter().copied()) {
        return error_response(error, None);
    }
    let client = client(context);
    let connection = context.connection.id;
    let groups = broker.groups().on_behalf_of(context.connection.principal());
    let result = groups.streams_group_heartbeat(client, connection, request).await;
    let StreamsResponse { mut response, missing } = result;
    if !missing.is_empty() {
        create(broker, context, &missing, &mut response).await;
    }
    if context.api_version < VERSION_CLIENT_TAGS
        && let Some(status) = &mut response.status
    {
        status.retain(|status| status.status_code != MISSING_CLIENT_TAGS);
    }
    if context.api_version >= VERSION_LONG_LAG {
        response.acceptable_recovery_lag_legacy = 0;
    }
    response
}

fn error_response(error: ErrorCode, message: Option<String>) -> Response {
    let error_message = message.map(StrBytes::from);
    Response { error_code: error.into(), error_message, ..Response::default() }
}

/// Returns all source and internal topics of the topology.
fn topics_of(topology: &Topology) -> BTreeSet<&str> {
    let parts = topology.subtopologies.iter();
    let topics = parts.flat_map(|part| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        let named = part.source_topics.iter().chain(&part.repartition_sink_topics);
        named.chain(internal.map(|topic| &topic.name)).map(|name| &**name)
    });
    topics.collect()
}

fn illegal_topics(topics: &BTreeSet<&str>) -> Option<String> {
    let list_matching = |is_wrong: fn(&str) -> bool| {
        let wrong: Vec<&str> = topics.iter().copied().filter(|topic| is_wrong(topic)).collect();
        (!wrong.is_empty()).then(|| wrong.join(","))
    };
    if let Some(names) = list_matching(is_coordinator_topic) {
        return Some(format!(
            "Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited."
        ));
    }
    let names = list_matching(|topic| topic_name::invalid_reason(topic).is_some())?;
    Some(format!("Topic names {names} are not valid topic names."))
}

/// Creates the missing topics, or adds the reasons for failure to the response status. The next heartbeat sees the new
/// topics.
async fn create(
    broker: &Broker,
    context: &RequestContext,
    missing: &[TopicInfo],
    response: &mut Response,
) {
    let request = create_topics::Request {
        topics: missing.iter().map(creatable).collect(),
        ..create_topics::Request::default()
    };
    // The mutation quota rejects the topics in every version, because a throttled heartbeat could expire the member.
    let created = creation::create(broker, context, 0, request).await;
    // Another member may have created the topic first.
    let exists =
        |code: i16| [ErrorCode::None, ErrorCode::TopicAlreadyExists].map(i16::from).contains(&code);
    let failed: Vec<_> =
        created.topics.into_iter().filter(|topic| !exists(topic.error_code)).collect();
    let denied = i16::from(ErrorCode::TopicAuthorizationFailed);
    let (denied, failed): (Vec<_>, Vec<_>) =
        failed.into_iter().partition(|topic| topic.error_code == denied);
    let mut reasons = Vec::new();
    if !denied.is_empty() {
        let names: Vec<&str> = denied.iter().map(|topic| &*topic.name).collect();
        reasons.push(format!("Unauthorized to CREATE on topics {}.", names.join(", ")));
    }
    if !failed.is_empty() {
        let causes = failed.iter().map(|topic| {
            let cause = topic.error_message.as_deref().unwrap_or("the topic cannot be created");
            format!("{} ({cause})", topic.name)
        });
        let causes: Vec<_> = causes.collect();
        reasons.push(format!("Creation failed: {}.", causes.join(", ")));
    }
    let mut status = response.status.iter_mut().flatten();
    if let Some(status) = status.find(|entry| entry.status_code == MISSING_INTERNAL_TOPICS) {
        for reason in reasons {
            status.status_detail = StrBytes::from(format!("{}; {reason}", status.status_detail));
        }
    }
}

fn creatable(topic: &TopicInfo) -> CreatableTopic {
    let configs = topic.topic_configs.iter();
    let configs = configs.map(|config| CreatableTopicConfig {
        name: config.key.clone(),
        value: Some(config.value.clone()),
    });
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions: topic.partitions,
        // 0 means the broker's default.
        replication_factor: if topic.replication_factor > 0 {
            topic.replication_factor
        } else {
            -1
        },
        configs: configs.collect(),
        ..CreatableTopic::default()
    }
}
