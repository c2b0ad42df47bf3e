//! The requirements of the registry for `_schemas`.

use std::sync::Arc;

use broker_config::BrokerConfig;
use broker_config::describe::{Overrides, topic_subset};
use broker_security::{Operation, Resource};
use controller::command::{ConfigChange, ConfigOperation, ConfigOperations};
use controller::image::configs::{ConfigResource, ConfigResourceType};
use controller::{ApiError, MetadataImage};
use node_common::internal_topics::SCHEMAS_TOPIC;
use node_common::java_text;
use protocol_codec::ErrorCode;

const POLICY: &str = "cleanup.policy";

/// Returns whether a registered broker sets `barnabas.registry.listeners`.
pub fn is_in_use(image: &MetadataImage) -> bool {
    image.brokers.iter().any(|broker| broker.settings.has_registry)
}

/// Returns whether `operation` on `resource` also requires `Read`, as a write to `_schemas` does while the registry is in
/// use. Another schema registry has that permission, but a client that may only write to all topics does not. `image` is
/// called only for a write to `_schemas`.
#[inline]
pub fn requires_read(
    operation: Operation,
    resource: Resource<'_>,
    image: impl FnOnce() -> Arc<MetadataImage>,
) -> bool {
    operation == Operation::Write
        && resource == Resource::Topic(SCHEMAS_TOPIC)
        && is_in_use(&image())
}

/// Checks an action that would lose schemas, such as "deleted", on the topic `name`.
///
/// # Errors
/// `POLICY_VIOLATION` if the registry uses the topic.
pub fn protect(image: &MetadataImage, name: &str, action: &str) -> Result<(), ApiError> {
    if name != SCHEMAS_TOPIC || !is_in_use(image) {
        return Ok(());
    }
    let message = format!(
        "The topic {name} cannot be {action} while the schema registry uses it. Remove \
         barnabas.registry.listeners from all brokers first."
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

/// Checks a change of the configs of any resource.
///
/// # Errors
/// `POLICY_VIOLATION` if the change would let records of the registry leave the local log.
pub fn check_configs(image: &MetadataImage, change: &ConfigChange) -> Result<(), ApiError> {
    if change.resource.kind != ConfigResourceType::Topic || keeps_records(&change.operations) {
        return Ok(());
    }
    protect(image, &change.resource.name, "tiered or given a cleanup.policy other than compact")
}

fn keeps_records(operations: &ConfigOperations) -> bool {
    let is_safe = |name: &str, value: Option<&str>| match (name, value.map(java_text::trim)) {
        (POLICY, value) => value == Some("compact"),
        ("remote.storage.enable", Some(value)) => !value.eq_ignore_ascii_case("true"),
        _ => true,
    };
    match operations {
        ConfigOperations::Replace(all) => {
            all.iter().any(|(name, _)| &**name == POLICY)
                && all.iter().all(|(name, value)| is_safe(name, value.as_deref()))
        }
        ConfigOperations::Incremental(some) => some.iter().all(|(name, change)| match change {
            ConfigOperation::Set(value) => is_safe(name, value.as_deref()),
            _ => is_safe(name, None),
        }),
    }
}

/// Returns the reason that the existing topic cannot store schemas safely, with the fix.
pub(super) fn problem(image: &MetadataImage, config: &BrokerConfig) -> Option<String> {
    let partitions = image.topics.by_name(SCHEMAS_TOPIC)?.partition_count();
    let own = image.configs.value(&ConfigResource::topic(SCHEMAS_TOPIC), POLICY);
    let policy = own.map(ToString::to_string).or_else(|| {
        topic_subset(config, &Overrides::new(), &|name: &str| name == POLICY).pop()?.value
    });
    let policy = policy.unwrap_or_default();
    if partitions != 1 {
        Some(format!(
            "The topic {SCHEMAS_TOPIC} has {partitions} partitions, but the schema registry needs \
             one. Disable the registry, and delete the topic or recreate it with one partition"
        ))
    } else if java_text::trim(&policy) != "compact" {
        Some(format!(
            "The topic {SCHEMAS_TOPIC} has {POLICY}={policy}, so the schema registry would lose \
             schemas. Run `barnabas config set --topic {SCHEMAS_TOPIC} {POLICY}=compact`"
        ))
    } else if image.is_tiered(SCHEMAS_TOPIC) {
        Some(format!(
            "The topic {SCHEMAS_TOPIC} is tiered, but the schema registry reads only local \
             records. Disable the registry, and recreate the topic from a copy of its records with \
             remote.storage.enable=false"
        ))
    } else {
        None
    }
}
