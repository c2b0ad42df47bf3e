//! DescribeConfigs: returns the configs of topics, brokers, groups and other resources, with the source of each.

use std::collections::{BTreeMap, HashMap, HashSet};

use broker_config::describe::{ConfigEntry, Overrides};
use broker_config::{describe, replica_defaults};
use broker_security::Operation;
use broker_security::context::RequestContext;
use controller::image::configs::{ConfigResource, ConfigResourceType, ResourceConfigs};
use controller::{ApiError, MetadataImage};
use node_common::blocking;
use protocol_codec::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult,
    DescribeConfigsSynonym, Request, Response,
};
use protocol_codec::{BrokerId, ErrorCode, StrBytes};

use crate::handlers::alter_configs::acl_resource;
use crate::handlers::submit::denied;
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let _turn = broker.net().cpu.turn(&context.connection).await;
    blocking::allow_heavy(|| describe_all(broker, context, &request))
}

fn describe_all(broker: &Broker, context: &RequestContext, request: &Request) -> Response {
    let image = broker.image();
    let mut requested = merge_resources(&request.resources);
    let mut remaining = broker.net().response_bytes_max / CONFIG_BYTES;
    let mut results = Vec::with_capacity(requested.len());
    for resource in &request.resources {
        let Some(keys) = requested.remove(&key(resource)) else { continue };
        // The number of topics and brokers is bounded. For other resource types, any name yields configs.
        let kind = ConfigResourceType::from_code(resource.resource_type);
        let is_bounded =
            matches!(kind, Some(ConfigResourceType::Topic | ConfigResourceType::Broker));
        let guard = acl_resource(kind, &resource.resource_name);
        let entries = if !broker.allows(context, Operation::DescribeConfigs, guard) {
            Err(denied(guard))
        } else if remaining == 0 && !is_bounded {
            Err(ApiError::new(ErrorCode::PolicyViolation, RESPONSE_TOO_LARGE))
        } else {
            entries(broker, &image, resource, keys.as_ref())
        };
        let mut result = match entries {
            Ok(entries) => to_result(entries, keys.as_ref(), request),
            Err(error) => failed(error),
        };
        if !is_bounded {
            remaining = remaining.saturating_sub(result.configs.len());
        }
        result.resource_type = resource.resource_type;
        result.resource_name = resource.resource_name.clone();
        results.push(result);
    }
    Response { results, ..Default::default() }
}

/// The approximate memory that one config takes while the response is built. Every group name yields dozens.
const CONFIG_BYTES: usize = 512;

const RESPONSE_TOO_LARGE: &str =
    "The response would be too large. Request fewer resources at a time.";

/// The requested config keys. `None` means all.
type RequestedKeys<'a> = Option<HashSet<&'a str>>;

fn key(resource: &DescribeConfigsResource) -> (i8, &str) {
    (resource.resource_type, &resource.resource_name)
}

/// Deduplicates the resources and merges their requested keys.
fn merge_resources(
    resources: &[DescribeConfigsResource],
) -> HashMap<(i8, &str), RequestedKeys<'_>> {
    let mut requested: HashMap<_, RequestedKeys<'_>> = HashMap::with_capacity(resources.len());
    for resource in resources {
        let keys = requested.entry(key(resource)).or_insert_with(|| Some(HashSet::new()));
        match &resource.configuration_keys {
            Some(more) if !more.is_empty() => {
                if let Some(keys) = keys {
                    keys.extend(more.iter().map(|key| &**key));
                }
            }
            Some(_) | None => *keys = None,
        }
    }
    requested
}

fn entries(
    broker: &Broker,
    image: &MetadataImage,
    resource: &DescribeConfigsResource,
    keys: Option<&HashSet<&str>>,
) -> Result<Vec<ConfigEntry>, ApiError> {
    let config = broker.config();
    let name = &*resource.resource_name;
    let kind = ConfigResourceType::from_code(resource.resource_type);
    let set = kind.and_then(|kind| image.configs.get(&ConfigResource::new(kind, name)));
    match kind {
        Some(ConfigResourceType::Topic) => {
            let replicas = replication_factor(image, name)?;
            // Topic lists request one config of thousands of topics.
            let is_requested = |name: &str| keys.is_none_or(|keys| keys.contains(name));
            let entries = describe::topic_subset(&config, &overrides(set), &is_requested);
            Ok(replica_defaults::apply(entries, replicas))
        }
        Some(ConfigResourceType::Broker) if name.is_empty() => {
            Ok(describe::default_broker(&config))
        }
        Some(ConfigResourceType::Broker) => {
            check_local_broker(name, config.node_id, " or empty string,")?;
            let replicas = usize::from(config.default_replication_factor(image).unsigned_abs());
            Ok(replica_defaults::apply(describe::broker(&config), replicas))
        }
        Some(ConfigResourceType::Group) => {
            check_not_empty(name, "Group name")?;
            Ok(describe::group(&config, &overrides(set)))
        }
        Some(ConfigResourceType::ClientMetrics) => {
            check_not_empty(name, "Client metrics subscription name")?;
            Ok(describe::client_metrics(&overrides(set)))
        }
        None if resource.resource_type == BROKER_LOGGER => {
            check_not_empty(name, "Broker id")?;
            check_local_broker(name, config.node_id, "")?;
            Ok(describe::broker_loggers(broker.log_levels().all()))
        }
        None => Err(ApiError::new(ErrorCode::InvalidRequest, UNKNOWN_TYPE)),
    }
}

/// The resource type for log levels, which are not stored in the cluster metadata.
pub(crate) const BROKER_LOGGER: i8 = 8;

/// Kafka's default message for `INVALID_REQUEST`.
const UNKNOWN_TYPE: &str = "This most likely occurs because of a request being malformed by the \
     client library or the message was sent to an incompatible broker. See the broker logs for more \
     details.";

/// Returns the replication factor of a topic's first partition, or the error for an unknown topic.
fn replication_factor(image: &MetadataImage, name: &str) -> Result<usize, ApiError> {
    if let Some(topic) = image.topics.by_name(name) {
        let first = topic.partition(0);
        return Ok(first.map_or(1, |it| it.replicas.len().saturating_sub(it.adding_replicas.len())));
    }
    match controller::state::topic_name::invalid_reason(name) {
        Some(reason) => Err(ApiError::new(ErrorCode::InvalidTopicException, reason)),
        None => Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, "")),
    }
}

fn check_not_empty(name: &str, label: &str) -> Result<(), ApiError> {
    if name.is_empty() {
        let text = format!("{label} must not be empty");
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    }
    Ok(())
}

/// Checks that `name` is this broker's id. `alternative` completes Kafka's error message.
fn check_local_broker(name: &str, node_id: BrokerId, alternative: &str) -> Result<(), ApiError> {
    let text = match name.parse::<BrokerId>() {
        Ok(id) if id == node_id => return Ok(()),
        Ok(_) => {
            format!("Unexpected broker id, expected {node_id}{alternative} but received {name}")
        }
        Err(_) => format!("Broker id must be an integer, but it is: {name}"),
    };
    Err(ApiError::new(ErrorCode::InvalidRequest, text))
}

fn overrides(configs: Option<&ResourceConfigs>) -> Overrides<'_> {
    let pairs = configs.into_iter().flatten();
    pairs.map(|(name, value)| (&**name, &**value)).collect::<BTreeMap<_, _>>()
}

fn to_result(
    entries: Vec<ConfigEntry>,
    keys: Option<&HashSet<&str>>,
    request: &Request,
) -> DescribeConfigsResult {
    let is_requested = |entry: &ConfigEntry| keys.is_none_or(|keys| keys.contains(&*entry.name));
    let configs =
        entries.into_iter().filter(is_requested).map(|entry| config(entry, request)).collect();
    DescribeConfigsResult {
        error_message: Some(StrBytes::default()),
        configs,
        ..Default::default()
    }
}

fn failed(error: ApiError) -> DescribeConfigsResult {
    DescribeConfigsResult {
        error_code: error.code.into(),
        error_message: Some(error.message.map(StrBytes::from).unwrap_or_default()),
        ..Default::default()
    }
}

fn config(entry: ConfigEntry, request: &Request) -> DescribeConfigsResourceResult {
    let config_type = entry.wire_type();
    let synonym = |synonym: describe::Synonym| DescribeConfigsSynonym {
        name: StrBytes::from(synonym.name),
        value: synonym.value.map(StrBytes::from),
        source: synonym.source.wire_id(),
    };
    let synonyms = if request.include_synonyms { entry.synonyms } else { Vec::new() };
    let documentation = entry.documentation.filter(|_| request.include_documentation);
    DescribeConfigsResourceResult {
        name: StrBytes::from(entry.name),
        value: entry.value.map(StrBytes::from),
        read_only: entry.is_read_only,
        config_source: entry.source.wire_id(),
        is_sensitive: entry.is_sensitive,
        synonyms: synonyms.into_iter().map(synonym).collect(),
        config_type,
        documentation: documentation.map(StrBytes::from_static),
    }
}
