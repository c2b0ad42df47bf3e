//! CreateTopics: authorizes the request and rejects duplicate names. The controller does all other validation.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use broker_config::BrokerConfig;
use broker_config::{describe, replica_defaults};
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::ApiError;
use controller::command::{CreateTopicResult, CreateTopics, CreatedTopic, NewTopic};
use controller::state::schedule::SCHEDULE_TARGET;
use controller::state::topic_name::CLUSTER_METADATA_TOPIC;
use protocol_codec::messages::create_topics::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, Request, Response,
};
use protocol_codec::{BrokerId, ErrorCode, StrBytes};

use crate::handlers::submit::submit_charged;
use broker_data_plane::broker::Broker;

/// The first version whose clients understand `THROTTLING_QUOTA_EXCEEDED` (KIP-599).
const VERSION_STRICT_QUOTA: i16 = 6;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    if let Some(reason) = broker.pending_restore() {
        let error = ApiError::new(ErrorCode::PolicyViolation, reason.to_string());
        let topics = request.topics.into_iter().map(|topic| failure(topic.name, error.clone()));
        return Response { topics: topics.collect(), throttle_time_ms: 0 };
    }
    create(broker, context, VERSION_STRICT_QUOTA, request).await
}

/// Creates topics for the client. From request version `strict_quota_version` on, an exhausted mutation quota rejects
/// them. With earlier versions they are created, and the caller must throttle the client.
pub(super) async fn create(
    broker: &Broker,
    context: &RequestContext,
    strict_quota_version: i16,
    request: Request,
) -> Response {
    let config = Arc::clone(&broker.config());
    let (unique, duplicates) = split_duplicates(request.topics);
    let may_create_all = broker.is_visible(context, Operation::Create, Resource::Cluster);
    let image = broker.image();
    let may_create = |topic: &CreatableTopic| {
        let resource = Resource::Topic(&topic.name);
        // The controller always rejects this name, with the reason, so it needs no authorization.
        *topic.name == *CLUSTER_METADATA_TOPIC
            || (may_create_all && image.internal_topic(&topic.name).is_none())
            || broker.allows(context, Operation::Create, resource)
    };
    let (mut unique, denied): (Vec<_>, Vec<_>) = unique.into_iter().partition(may_create);
    let mut denied_schedules = Vec::new();
    unique.retain(|topic| {
        let Err(error) = authorize_schedule(broker, context, topic) else { return true };
        denied_schedules.push(failure(topic.name.clone(), error));
        false
    });
    let command = CreateTopics {
        topics: unique.iter().map(new_topic).collect(),
        validate_only: request.validate_only,
        default_num_partitions: config.topics.num_partitions,
        default_replication_factor: config.default_replication_factor(&image),
        is_factor_automatic: config.is_factor_automatic(),
    };
    let (outcome, throttle_time_ms) =
        submit_charged(broker, context, strict_quota_version, command).await;
    let results = outcome.unwrap_or_else(|error| fail_all(&unique, &error));
    let mut topics: Vec<_> =
        results.into_iter().map(|result| to_topic_result(&config, result)).collect();
    for topic in topics.iter_mut().filter(|topic| topic.error_code == 0) {
        if !broker.is_visible(context, Operation::DescribeConfigs, Resource::Topic(&topic.name)) {
            hide_configs(topic);
        }
    }
    topics.extend(denied.into_iter().map(|topic| {
        let code = Resource::Topic(&topic.name).denied();
        failure(topic.name, ApiError::new(code, "Authorization failed."))
    }));
    topics.extend(denied_schedules);
    let repeated = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
    topics.extend(duplicates.into_iter().map(|name| failure(name, repeated.clone())));
    Response { topics, throttle_time_ms }
}

/// Checks the additional permission for a schedule topic, and accepts any other topic. It precedes the controller's
/// validation, so that the response does not reveal whether the target exists.
fn authorize_schedule(
    broker: &Broker,
    context: &RequestContext,
    topic: &CreatableTopic,
) -> Result<(), ApiError> {
    let configs = topic.configs.iter().filter(|config| *config.name == *SCHEDULE_TARGET);
    let targets: Vec<&str> = configs.filter_map(|config| config.value.as_deref()).collect();
    if !targets
        .iter()
        .all(|target| broker.allows(context, Operation::Write, Resource::Topic(target)))
    {
        let message =
            format!("Creating a schedule topic requires Write on the topic in {SCHEDULE_TARGET}.");
        return Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, message));
    }
    Ok(())
}

/// Splits the topics into those listed once and the names listed more than once.
fn split_duplicates(topics: Vec<CreatableTopic>) -> (Vec<CreatableTopic>, Vec<StrBytes>) {
    let mut counts: HashMap<StrBytes, usize> = HashMap::new();
    for topic in &topics {
        *counts.entry(topic.name.clone()).or_default() += 1;
    }
    let unique = topics.into_iter().filter(|topic| counts.get(&topic.name) == Some(&1)).collect();
    counts.retain(|_, count| *count > 1);
    (unique, counts.into_keys().collect())
}

fn new_topic(topic: &CreatableTopic) -> NewTopic {
    let text = |text: &StrBytes| Arc::<str>::from(&**text);
    NewTopic {
        name: text(&topic.name),
        num_partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic
            .assignments
            .iter()
            .map(|row| (row.partition_index, BrokerId::list_from_wire(&row.broker_ids)))
            .collect(),
        configs: topic
            .configs
            .iter()
            .map(|config| (text(&config.name), config.value.as_ref().map(text)))
            .collect(),
    }
}

fn fail_all(topics: &[CreatableTopic], error: &ApiError) -> Vec<CreateTopicResult> {
    let failed = |topic: &CreatableTopic| CreateTopicResult {
        name: Arc::from(&*topic.name),
        result: Err(error.clone()),
    };
    topics.iter().map(failed).collect()
}

fn to_topic_result(config: &BrokerConfig, result: CreateTopicResult) -> CreatableTopicResult {
    let name = StrBytes::from(&*result.name);
    match result.result {
        Ok(created) => CreatableTopicResult {
            name,
            topic_id: created.topic_id,
            num_partitions: created.num_partitions,
            replication_factor: created.replication_factor,
            configs: Some(configs(config, &created)),
            error_message: None,
            ..Default::default()
        },
        Err(error) => failure(name, error),
    }
}

/// Removes the configs from the result, for a client that has Create but not DescribeConfigs permission.
fn hide_configs(topic: &mut CreatableTopicResult) {
    topic.topic_config_error_code = Resource::Topic(&topic.name).denied().into();
    topic.num_partitions = -1;
    topic.replication_factor = -1;
    topic.configs = Some(Vec::new());
}

fn failure(name: StrBytes, error: ApiError) -> CreatableTopicResult {
    CreatableTopicResult {
        name,
        error_code: error.code.into(),
        error_message: error.message.map(StrBytes::from),
        configs: Some(Vec::new()),
        ..Default::default()
    }
}

/// Returns all configs of the new topic (KIP-525). Overrides keep the client's spelling, such as `TRUE`.
fn configs(config: &BrokerConfig, created: &CreatedTopic) -> Vec<CreatableTopicConfigs> {
    let overrides: BTreeMap<&str, &str> =
        created.configs.iter().map(|(name, value)| (&**name, &**value)).collect();
    let entry = |entry: describe::ConfigEntry| CreatableTopicConfigs {
        value: match overrides.get(&*entry.name) {
            Some(written) => Some(StrBytes::from(*written)),
            None => entry.value.map(StrBytes::from),
        },
        name: StrBytes::from(entry.name),
        read_only: entry.is_read_only,
        config_source: entry.source.wire_id(),
        is_sensitive: entry.is_sensitive,
    };
    let replicas = usize::from(created.replication_factor.unsigned_abs());
    replica_defaults::apply(describe::topic(config, &overrides), replicas)
        .into_iter()
        .map(entry)
        .collect()
}
