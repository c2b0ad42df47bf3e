//! IncrementalAlterConfigs and AlterConfigs. The changes to each resource are atomic.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

use protocol_codec::{BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};

use super::limits::MetadataUsage;
use super::{
    Decide, Decision, DecisionContext, Flags, Proposal, RECORDS_PER_USER_OP_MAX, elections,
    internal_topics, schedule, topic_name,
};
use crate::config_rules::{ConfigMap, ConfigRules, TopicChange};
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::configs::{ConfigResource, ConfigResourceType};
use crate::image::record::MetadataRecord;

/// The maximum length of a config value, as in Kafka.
const VALUE_LENGTH_MAX: usize = 32767;
const VALUE_TOO_LONG: &str = "The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes.";

/// The prefixes of the keys that Apache Kafka does not have.
const OWN_PREFIXES: [&str; 2] = ["barnabas.", "confluent."];

/// The config changes for one resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConfigChange {
    pub resource: ConfigResource,
    pub operations: ConfigOperations,
}

impl ConfigChange {
    /// Returns whether the change may help to delete, move or consume the records on a full disk.
    fn may_relieve_disks(&self, rules: &dyn ConfigRules) -> bool {
        match &self.operations {
            ConfigOperations::Incremental(entries) => {
                entries.iter().any(|(name, _)| rules.relieves_disks(self.resource.kind, name))
            }
            // Omitted configs revert to their defaults, which may retain less.
            ConfigOperations::Replace(_) => true,
        }
    }
}

/// The config operations for one resource.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub enum ConfigOperations {
    /// IncrementalAlterConfigs: changes the listed configs and keeps the others.
    Incremental(Vec<(Arc<str>, ConfigOperation)>),
    /// AlterConfigs: sets the listed configs, and removes the other Apache Kafka configs.
    Replace(Vec<(Arc<str>, Option<Arc<str>>)>),
}

/// Prints only the keys, because a value may be a password and failed commands are logged.
impl fmt::Debug for ConfigOperations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Incremental(entries) => f.debug_tuple("Incremental").field(entries).finish(),
            Self::Replace(entries) => {
                let names: Vec<&str> = entries.iter().map(|(name, _)| &**name).collect();
                f.debug_tuple("Replace").field(&names).finish()
            }
        }
    }
}

/// An IncrementalAlterConfigs operation on one config key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigOperation {
    Set(Option<Arc<str>>),
    Delete,
    /// Appends the elements of a comma-separated list that are not already present.
    Append(Option<Arc<str>>),
    Subtract(Option<Arc<str>>),
}

/// Omits the value, like [`ConfigOperations`].
impl fmt::Debug for ConfigOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Set(_) => "Set",
            Self::Delete => "Delete",
            Self::Append(_) => "Append",
            Self::Subtract(_) => "Subtract",
        })
    }
}

impl ConfigOperation {
    fn lacks_value(&self) -> bool {
        match self {
            ConfigOperation::Set(value)
            | ConfigOperation::Append(value)
            | ConfigOperation::Subtract(value) => value.is_none(),
            ConfigOperation::Delete => false,
        }
    }
}

/// The result of altering the configs of one resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AlterConfigsResult {
    pub resource: ConfigResource,
    pub result: Result<(), ApiError>,
}

/// The new value of each changed config. `None` removes the config.
type ConfigValueChanges = BTreeMap<Arc<str>, Option<Arc<str>>>;

/// An AlterConfigs or IncrementalAlterConfigs request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AlterConfigs {
    pub changes: Vec<ConfigChange>,
    pub validate_only: bool,
}

impl Decide for AlterConfigs {
    type Outcome = Vec<AlterConfigsResult>;

    fn flags(&self) -> Flags {
        Flags::CLIENT
    }

    fn may_use_reserve(&self, rules: &dyn ConfigRules) -> bool {
        self.changes.iter().all(|change| change.may_relieve_disks(rules))
    }

    /// Returns the results in request order. Every occurrence of a duplicate resource is rejected.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let mut occurrences: BTreeMap<&ConfigResource, usize> = BTreeMap::new();
        for change in &self.changes {
            *occurrences.entry(&change.resource).or_default() += 1;
        }
        let mut results = Vec::with_capacity(self.changes.len());
        let mut usage = MetadataUsage::new(image, context);
        for change in &self.changes {
            let result = if occurrences.get(&change.resource) == Some(&1) {
                let before = out.len();
                alter(image, change, context, out)
                    .and_then(|proposed| {
                        check_client_rules(image, &change.resource, &proposed, context)
                    })
                    .and_then(|()| context.check(image, Proposal::AlteredConfigs(&out[before..])))
                    .and_then(|()| usage.try_add(&out[before..]))
                    .inspect_err(|_| out.truncate(before))
            } else {
                Err(invalid_request("Each resource must appear at most once."))
            };
            results.push(AlterConfigsResult { resource: change.resource.clone(), result });
        }
        if self.validate_only {
            out.clear();
        }
        elections::apply_min_isr_change(image, context, out);
        elections::apply_leader_racks(image, context, out);
        results
    }
}

/// Checks the rules that do not apply to the configs that a mirror copies.
fn check_client_rules(
    image: &MetadataImage,
    resource: &ConfigResource,
    proposed: &ConfigMap,
    context: &DecisionContext<'_>,
) -> Result<(), ApiError> {
    if resource.kind != ConfigResourceType::Topic {
        return Ok(());
    }
    internal_topics::check_alteration(image, resource, proposed)?;
    context.rules.check_policies(&image.configs, &resource.name, TopicChange::Configs(proposed))
}

/// The configs of a resource before and after a change.
pub struct ResolvedChange {
    pub existing: ConfigMap,
    pub proposed: ConfigMap,
    changes: ConfigValueChanges,
}

/// Omits the values, which may be passwords.
impl fmt::Debug for ResolvedChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResolvedChange").finish_non_exhaustive()
    }
}

/// Applies the operations of `change` to the current configs of its resource, without validating the result.
///
/// # Errors
/// The resource name or an operation is malformed, or a value is too long.
pub fn resolve_change(
    image: &MetadataImage,
    change: &ConfigChange,
    rules: &dyn ConfigRules,
) -> Result<ResolvedChange, ApiError> {
    let resource = &change.resource;
    check_well_formed(&change.operations)?;
    check_resource(resource)?;
    let existing: ConfigMap = image
        .configs
        .get(resource)
        .into_iter()
        .flatten()
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    let changes = match &change.operations {
        ConfigOperations::Incremental(operations) => {
            incremental_changes(resource, operations, &existing, rules)?
        }
        ConfigOperations::Replace(configs) => replacing_changes(configs, &existing),
    };

    let mut proposed = existing.clone();
    for (name, value) in &changes {
        value.as_deref().map_or(Ok(()), check_value_length)?;
        match value {
            Some(value) => proposed.insert(name.clone(), value.clone()),
            None => proposed.remove(name),
        };
    }
    Ok(ResolvedChange { existing, proposed, changes })
}

/// Appends the records of a valid change, and returns the resulting configs. It does not check topic policies.
pub(crate) fn alter(
    image: &MetadataImage,
    change: &ConfigChange,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Result<ConfigMap, ApiError> {
    let resource = &change.resource;
    let ResolvedChange { existing, proposed, changes } =
        resolve_change(image, change, context.rules)?;
    if resource.kind == ConfigResourceType::Topic {
        schedule::check_alteration(&proposed, &existing)?;
    }
    context.rules.validate(resource, &proposed, &existing)?;
    if resource.kind == ConfigResourceType::Topic {
        context
            .check(image, Proposal::TopicConfigs { proposed: &proposed, existing: &existing })?;
    }
    check_exists(image, resource)?;
    if out.len() + changes.len() > RECORDS_PER_USER_OP_MAX {
        return Err(ApiError::new(
            ErrorCode::PolicyViolation,
            "Unable to perform excessively large batch operation.",
        ));
    }
    for (name, value) in changes {
        // A broker config is written even if it is unchanged, because that makes brokers reload the file that it refers
        // to (KAFKA-14136).
        if resource.kind == ConfigResourceType::Broker || existing.get(&name) != value.as_ref() {
            out.push(MetadataRecord::Config { resource: resource.clone(), name, value });
        }
    }
    Ok(proposed)
}

/// Rejects a config value that is longer than Kafka allows.
pub(super) fn check_value_length(value: &str) -> Result<(), ApiError> {
    if value.encode_utf16().count() > VALUE_LENGTH_MAX {
        return Err(ApiError::new(ErrorCode::InvalidConfig, VALUE_TOO_LONG));
    }
    Ok(())
}

fn incremental_changes(
    resource: &ConfigResource,
    operations: &[(Arc<str>, ConfigOperation)],
    existing: &ConfigMap,
    rules: &dyn ConfigRules,
) -> Result<ConfigValueChanges, ApiError> {
    let mut changes = ConfigValueChanges::new();
    for (name, operation) in operations {
        let value = match operation {
            ConfigOperation::Set(value) => value.clone(),
            ConfigOperation::Delete => None,
            ConfigOperation::Append(value) => {
                let mut list = current_list(resource, name, "APPEND", existing, rules)?;
                let mut present: HashSet<String> = list.iter().cloned().collect();
                for element in elements(value.as_ref()) {
                    if present.insert(element.to_owned()) {
                        list.push(element.to_owned());
                    }
                }
                Some(list.join(",").into())
            }
            ConfigOperation::Subtract(value) => {
                let mut list = current_list(resource, name, "SUBTRACT", existing, rules)?;
                let mut to_remove: HashMap<&str, usize> = HashMap::new();
                for element in elements(value.as_ref()) {
                    *to_remove.entry(element).or_default() += 1;
                }
                // A duplicate element is removed as many times as the request lists it.
                list.retain(|element| match to_remove.get_mut(&**element) {
                    Some(occurrences) if *occurrences > 0 => {
                        *occurrences -= 1;
                        false
                    }
                    Some(_) | None => true,
                });
                Some(list.join(",").into())
            }
        };
        changes.insert(name.clone(), value);
    }
    Ok(changes)
}

/// Rejects duplicate keys and missing values.
fn check_well_formed(operations: &ConfigOperations) -> Result<(), ApiError> {
    let entries: Vec<(&Arc<str>, bool)> = match operations {
        ConfigOperations::Incremental(operations) => {
            operations.iter().map(|(name, operation)| (name, operation.lacks_value())).collect()
        }
        ConfigOperations::Replace(configs) => {
            configs.iter().map(|(name, value)| (name, value.is_none())).collect()
        }
    };
    let names: BTreeSet<&Arc<str>> = entries.iter().map(|(name, _)| *name).collect();
    if names.len() < entries.len() {
        return Err(invalid_request("Error due to duplicate config keys"));
    }
    let without_value: Vec<&str> =
        entries.iter().filter(|(_, lacks_value)| *lacks_value).map(|(name, _)| &***name).collect();
    if !without_value.is_empty() {
        let names = without_value.join(", ");
        return Err(invalid_request(&format!("Null value not supported for : {names}")));
    }
    Ok(())
}

/// Returns the current elements of a list config.
fn current_list(
    resource: &ConfigResource,
    name: &Arc<str>,
    operation: &str,
    existing: &ConfigMap,
    rules: &dyn ConfigRules,
) -> Result<Vec<String>, ApiError> {
    if !rules.is_list(resource.kind, name) {
        return Err(ApiError::new(
            ErrorCode::InvalidConfig,
            format!("Can't {operation} to key {name} because its type is not LIST."),
        ));
    }
    let current = match existing.get(name) {
        Some(value) => Some(value.to_string()),
        None => rules.default_value(resource.kind, name),
    };
    let current = current.unwrap_or_default();
    Ok(current.split(',').filter(|element| !element.is_empty()).map(str::to_owned).collect())
}

fn elements(value: Option<&Arc<str>>) -> impl Iterator<Item = &str> {
    value.into_iter().flat_map(|value| value.split(','))
}

fn replacing_changes(
    configs: &[(Arc<str>, Option<Arc<str>>)],
    existing: &ConfigMap,
) -> ConfigValueChanges {
    // A client that is written for Kafka would otherwise remove policies and protections that it does not know.
    let is_kafka = |name: &&Arc<str>| !OWN_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    let mut changes: ConfigValueChanges =
        existing.keys().filter(is_kafka).map(|name| (name.clone(), None)).collect();
    changes.extend(configs.iter().cloned());
    changes
}

/// Validates the resource name as Kafka does for every kind of change.
pub(super) fn check_resource(resource: &ConfigResource) -> Result<(), ApiError> {
    match resource.kind {
        ConfigResourceType::Topic if resource.name.is_empty() => {
            Err(invalid_request("Default topic resources are not allowed."))
        }
        ConfigResourceType::Topic => match topic_name::invalid_reason(&resource.name) {
            Some(reason) => Err(ApiError::new(ErrorCode::InvalidTopicException, reason)),
            None => Ok(()),
        },
        ConfigResourceType::Broker if resource.name.is_empty() => Ok(()),
        ConfigResourceType::Broker => match resource.name.parse::<i32>() {
            Ok(id) if id >= 0 => Ok(()),
            Ok(_) => Err(invalid_request("Invalid negative broker ID.")),
            Err(_) => {
                let text = format!("Node id must be an integer, but it is: {}", resource.name);
                Err(invalid_request(&text))
            }
        },
        ConfigResourceType::Group if resource.name.is_empty() => {
            Err(invalid_request("Default group resources are not allowed."))
        }
        ConfigResourceType::ClientMetrics if resource.name.is_empty() => {
            Err(invalid_request("Subscription name can't be empty"))
        }
        ConfigResourceType::Group | ConfigResourceType::ClientMetrics => Ok(()),
    }
}

/// Checks that a topic or node exists. Groups and metrics subscriptions are created by configuring them.
fn check_exists(image: &MetadataImage, resource: &ConfigResource) -> Result<(), ApiError> {
    match resource.kind {
        ConfigResourceType::Topic if image.topics.by_name(&resource.name).is_none() => {
            Err(ApiError::new(
                ErrorCode::UnknownTopicOrPartition,
                format!("The topic '{}' does not exist.", resource.name),
            ))
        }
        ConfigResourceType::Broker if !resource.name.is_empty() => {
            let id = resource.name.parse().unwrap_or(BrokerId(-1));
            let is_controller = image.voters.members().any(|member| member.node_id == id);
            if is_controller || image.brokers.get(id).is_some() {
                return Ok(());
            }
            let message = format!("No node with id {id} found.");
            Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message))
        }
        ConfigResourceType::Topic
        | ConfigResourceType::Broker
        | ConfigResourceType::Group
        | ConfigResourceType::ClientMetrics => Ok(()),
    }
}

fn invalid_request(message: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_omits_config_values() {
        let secret = || Some(Arc::from("secret"));
        let incremental = [
            ConfigOperation::Set(secret()),
            ConfigOperation::Append(secret()),
            ConfigOperation::Subtract(secret()),
        ];
        let incremental = incremental.map(|operation| (Arc::from("name"), operation)).to_vec();
        for operations in [
            ConfigOperations::Incremental(incremental),
            ConfigOperations::Replace(vec![(Arc::from("name"), secret())]),
        ] {
            let shown = format!("{operations:?}");
            assert!(shown.contains("name") && !shown.contains("secret"), "{shown}");
        }
    }
}
