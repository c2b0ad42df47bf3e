//! DescribeConfigs: returns the configs of topics, brokers, groups and other resources, with the source of each.

use std::collections::{BTreeMap, HashMap, HashSet};

use broker_common::blocking;
use broker_config::describe;
use broker_config::describe::{ConfigEntry, Overrides};
use broker_security::Operation;
use broker_security::context::RequestContext;
use controller::image::configs::{ConfigResource, ConfigResourceType, ResourceConfigs};
use controller::{ApiError, MetadataImage};
use protocol_codec::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult,
    DescribeConfigsSynonym, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes};

use crate::broker::Broker;
use crate::handlers::alter_configs::guarding;
use crate::handlers::submit::denied;

pub async fn handle(broker: &Broker, context: &RequestContext, request: Request) -> Response {
    blocking::allow_heavy(|| describe_all(broker, context, &request))
}

fn describe_all(broker: &Broker, context: &RequestContext, request: &Request) -> Response {
    let image = broker.image();
    let mut named = named(&request.resources);
    let mut left = broker.net().answers.room_bytes() / CONFIG_BYTES;
    let mut results = Vec::with_capacity(named.len());
    for resource in &request.resources {
        let Some(keys) = named.remove(&key(resource)) else { continue };
        // The number of topics and brokers is bounded. For other resource types, any name yields configs.
        let kind = ConfigResourceType::from_code(resource.resource_type);
        let is_bounded =
            matches!(kind, Some(ConfigResourceType::Topic | ConfigResourceType::Broker));
        let guard = guarding(kind, &resource.resource_name);
        let entries = if !broker.allows(context, Operation::DescribeConfigs, guard) {
            Err(denied(guard))
        } else if left == 0 && !is_bounded {
            Err(ApiError::new(ErrorCode::PolicyViolation, TOO_MUCH))
        } else {
            entries(broker, &image, resource)
        };
        let mut result = match entries {
            Ok(entries) => found(entries, keys.as_ref(), request),
            Err(error) => failed(error),
        };
        if !is_bounded {
            left = left.saturating_sub(result.configs.len());
        }
        result.resource_type = resource.resource_type;
        result.resource_name = resource.resource_name.clone();
        results.push(result);
    }
    Response { results, ..Default::default() }
}

/// The approximate memory that one config takes while the response is built. Every group name yields dozens.
const CONFIG_BYTES: usize = 512;

const TOO_MUCH: &str = "The response would be too large. Request fewer resources at a time.";

/// The requested config keys. `None` means all.
type Keys<'a> = Option<HashSet<&'a str>>;

fn key(resource: &DescribeConfigsResource) -> (i8, &str) {
    (resource.resource_type, &resource.resource_name)
}

/// Deduplicates the resources and merges their requested keys.
fn named(resources: &[DescribeConfigsResource]) -> HashMap<(i8, &str), Keys<'_>> {
    let mut named: HashMap<_, Keys<'_>> = HashMap::with_capacity(resources.len());
    for resource in resources {
        let keys = named.entry(key(resource)).or_insert_with(|| Some(HashSet::new()));
        match &resource.configuration_keys {
            Some(more) if !more.is_empty() => {
                if let Some(keys) = keys {
                    keys.extend(more.iter().map(|key| &**key));
                }
            }
            Some(_) | None => *keys = None,
        }
    }
    named
}

fn entries(
    broker: &Broker,
    image: &MetadataImage,
    resource: &DescribeConfigsResource,
) -> Result<Vec<ConfigEntry>, ApiError> {
    let config = broker.config();
    let name = &*resource.resource_name;
    let kind = ConfigResourceType::from_code(resource.resource_type);
    let set = kind.and_then(|kind| image.configs.of(&ConfigResource::new(kind, name)));
    match kind {
        Some(ConfigResourceType::Topic) => {
            known_topic(image, name)?;
            Ok(describe::topic(&config, &overrides(set)))
        }
        Some(ConfigResourceType::Broker) if name.is_empty() => {
            Ok(describe::default_broker(&config))
        }
        Some(ConfigResourceType::Broker) => {
            must_be_this_broker(name, config.node_id, " or empty string,")?;
            Ok(describe::broker(&config))
        }
        Some(ConfigResourceType::Group) => {
            must_be_named(name, "Group name")?;
            Ok(describe::group(&config, &overrides(set)))
        }
        Some(ConfigResourceType::ClientMetrics) => {
            must_be_named(name, "Client metrics subscription name")?;
            Ok(describe::client_metrics(&overrides(set)))
        }
        None if resource.resource_type == BROKER_LOGGER => {
            must_be_named(name, "Broker id")?;
            must_be_this_broker(name, config.node_id, "")?;
            Ok(describe::broker_loggers(broker.log_levels().all()))
        }
        None => Err(ApiError::new(ErrorCode::InvalidRequest, UNKNOWN_TYPE)),
    }
}

/// The resource type for log levels, which are not stored in the cluster metadata.
pub const BROKER_LOGGER: i8 = 8;

/// Kafka's default message for `INVALID_REQUEST`.
const UNKNOWN_TYPE: &str = "This most likely occurs because of a request being malformed by the \
     client library or the message was sent to an incompatible broker. See the broker logs for more \
     details.";

fn known_topic(image: &MetadataImage, name: &str) -> Result<(), ApiError> {
    if image.topics.by_name(name).is_some() {
        return Ok(());
    }
    match controller::state::topic_name::invalid_reason(name) {
        Some(reason) => Err(ApiError::new(ErrorCode::InvalidTopicException, reason)),
        None => Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, "")),
    }
}

fn must_be_named(name: &str, what: &str) -> Result<(), ApiError> {
    if name.is_empty() {
        let text = format!("{what} must not be empty");
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    }
    Ok(())
}

/// Checks that `name` is this broker's id. `alternative` completes Kafka's error message.
fn must_be_this_broker(name: &str, node_id: i32, or: &str) -> Result<(), ApiError> {
    let text = match name.parse::<i32>() {
        Ok(id) if id == node_id => return Ok(()),
        Ok(_) => format!("Unexpected broker id, expected {node_id}{or} but received {name}"),
        Err(_) => format!("Broker id must be an integer, but it is: {name}"),
    };
    Err(ApiError::new(ErrorCode::InvalidRequest, text))
}

fn overrides(configs: Option<&ResourceConfigs>) -> Overrides<'_> {
    let pairs = configs.into_iter().flatten();
    pairs.map(|(name, value)| (&**name, &**value)).collect::<BTreeMap<_, _>>()
}

fn found(
    entries: Vec<ConfigEntry>,
    keys: Option<&HashSet<&str>>,
    request: &Request,
) -> DescribeConfigsResult {
    let asked = |entry: &ConfigEntry| keys.is_none_or(|keys| keys.contains(&*entry.name));
    let configs = entries.into_iter().filter(asked).map(|entry| config(entry, request)).collect();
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
