//! Copies the configs that are set on the source's groups. It removes none.

use std::sync::Arc;

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::configs::{self, Config, ConfigTarget, ConfigValueSource};
use controller::MetadataImage;
use controller::command::{AlterConfigs, ConfigChange, ConfigOperation, ConfigOperations};
use controller::image::configs::{ConfigResource, ConfigResourceType};

use crate::context::{Context, message};
use crate::local::LocalTopic;

/// Limits the size of a metadata log entry.
const GROUPS_PER_REQUEST: usize = 200;

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// Copies the configs of `groups`, and returns whether any differed. With `validate_only`, it changes nothing.
/// `planned` lists the topics that a dry run assumes to be part of the mirror.
///
/// # Errors
/// The first reason why the configs of a group are not copied. Those of the other groups may have been.
pub(crate) async fn sync(
    context: &Context,
    mirror: &str,
    source: &Cluster,
    groups: &[&str],
    planned: &[&str],
    validate_only: bool,
) -> Result<bool, String> {
    let mut errors = Vec::new();
    let mut has_changes = false;
    for chunk in groups.chunks(GROUPS_PER_REQUEST) {
        let described = configs::describe(source, ConfigTarget::Group, chunk, None).await;
        let described = described
            .map_err(|error| format!("cannot read the source's group configs: {error}"))?;
        let mut changes = Vec::new();
        for (group, result) in described.into_iter().filter(|it| chunk.contains(&it.0.as_str())) {
            match change(&context.node.image(), mirror, planned, &group, result) {
                Ok(change) => changes.extend(change),
                Err(cause) => errors.push((group, cause)),
            }
        }
        if changes.is_empty() {
            continue;
        }
        has_changes = true;
        let results = context.node.controller.submit(AlterConfigs { changes, validate_only }).await;
        for altered in results.map_err(|error| format!("cannot set group configs: {error}"))? {
            if let Err(error) = altered.result {
                errors.push((altered.resource.name.to_string(), message(error)));
            }
        }
    }
    let Some((group, cause)) = errors.first() else { return Ok(has_changes) };
    Err(format!("the configs of group {group} are not copied: {cause}"))
}

/// Returns the change that gives a group the source's configs, or `None` if it has them.
fn change(
    image: &MetadataImage,
    mirror: &str,
    planned: &[&str],
    group: &str,
    result: Result<Vec<Config>, ClusterError>,
) -> Result<Option<ConfigChange>, String> {
    let advice = "grant the mirror's user DescribeConfigs on the group";
    let resource = ConfigResource::new(ConfigResourceType::Group, group);
    let mut operations = Vec::new();
    for config in &result.map_err(|error| format!("{error}; {advice}"))? {
        let name: &str = &config.name;
        let Some(value) = config.value.as_deref() else { continue };
        if config.source != ConfigValueSource::Group
            || image.configs.value(&resource, name).is_some_and(|local| &**local == value)
        {
            continue;
        }
        // Otherwise the source could make this cluster write to any topic.
        let is_mirrored =
            || planned.contains(&value) || LocalTopic::find(image, mirror, value).is_some();
        if name == DEAD_LETTER_TOPIC && !value.is_empty() && !is_mirrored() {
            return Err(format!(
                "its dead-letter topic {value} is not part of the mirror; mirror that topic, or set {name} here"
            ));
        }
        operations.push((Arc::from(name), ConfigOperation::Set(Some(Arc::from(value)))));
    }
    if operations.is_empty() {
        return Ok(None);
    }
    Ok(Some(ConfigChange { resource, operations: ConfigOperations::Incremental(operations) }))
}
