//! Describes and alters the configs of topics, brokers and groups.

pub mod risks;
pub mod units;

use std::collections::{BTreeMap, HashMap};

use broker_client::cluster::{Cluster, ClusterError, ClusterFuture, SendTo, check};
use broker_client::configs;
pub use broker_client::configs::{Config, ConfigTarget, ConfigValueSource};
use controller::image::configs::ConfigResourceType;
use node_common::sort::OrderBy as _;
use protocol_codec::StrBytes;
use protocol_codec::messages::incremental_alter_configs::{
    self, AlterConfigsResource, AlterableConfig,
};
use protocol_codec::messages::list_config_resources;

/// The resource type of a node's log levels, which are not stored in the metadata.
pub const BROKER_LOGGER: i8 = 8;

/// An operation of IncrementalAlterConfigs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterConfigOp {
    Set(String, String),
    /// Reverts the key to its inherited or default value.
    Unset(String),
}

/// Returns all configs of a resource, sorted by name.
///
/// # Errors
/// The DescribeConfigs request failed.
pub fn describe<'a>(
    cluster: &'a Cluster,
    resource: &'a ConfigTarget,
) -> ClusterFuture<'a, Vec<Config>> {
    Box::pin(async move {
        let request = configs::request(std::slice::from_ref(resource), None);
        let attempt = || async {
            let response = cluster.send(resource.destination(), &request).await?;
            configs::read_one(response).map_err(|error| error.with_context(resource))
        };
        let mut configs = cluster.retry(attempt).await?;
        configs.order_by(|a, b| a.name.cmp(&b.name));
        Ok(configs)
    })
}

/// Returns the names of the resources of one type, such as the groups that have configs.
///
/// # Errors
/// The ListConfigResources request failed.
pub async fn resource_names(
    cluster: &Cluster,
    kind: ConfigResourceType,
) -> Result<Vec<String>, ClusterError> {
    let request = list_config_resources::Request { resource_types: vec![kind.code()] };
    let response = cluster.retry(|| cluster.send(SendTo::Any, &request)).await?;
    check(response.error_code, None)?;
    Ok(response.config_resources.iter().map(|entry| entry.resource_name.to_string()).collect())
}

/// Returns the value of one config, or `None` if it is unset or cannot be read.
pub async fn value(cluster: &Cluster, resource: &ConfigTarget, key: &str) -> Option<String> {
    describe(cluster, resource).await.ok()?.into_iter().find(|config| config.name == key)?.value
}

/// Returns one config of many topics, by topic name. Unknown and unauthorized topics are omitted.
///
/// # Errors
/// A DescribeConfigs request failed.
pub async fn describe_for_topics(
    cluster: &Cluster,
    topics: &[&str],
    key: &str,
) -> Result<HashMap<String, Config>, ClusterError> {
    let keys = [key];
    let attempt = || configs::describe(cluster, ConfigTarget::Topic, topics, Some(&keys));
    let described = cluster.retry(attempt).await?.into_iter();
    Ok(described.filter_map(|(name, result)| Some((name, result.ok()?.pop()?))).collect())
}

/// Returns the config overrides of many topics, by topic name. Sensitive values are omitted.
///
/// # Errors
/// A DescribeConfigs request failed, a topic does not exist, or the user is not authorized for one.
pub async fn topic_overrides(
    cluster: &Cluster,
    topics: &[&str],
) -> Result<HashMap<String, BTreeMap<String, String>>, ClusterError> {
    let mut found = HashMap::new();
    let attempt = || configs::describe(cluster, ConfigTarget::Topic, topics, None);
    for (name, result) in cluster.retry(attempt).await? {
        let all = result.map_err(|error| error.with_context(&format!("topic {name}")))?;
        let own = all.into_iter().filter(|config| config.source == ConfigValueSource::Topic);
        found.insert(name, own.filter_map(|config| Some((config.name, config.value?))).collect());
    }
    Ok(found)
}

/// Changes configs of one resource atomically.
///
/// # Errors
/// The request failed or the change was rejected.
pub async fn alter(
    cluster: &Cluster,
    resource: &ConfigTarget,
    changes: &[AlterConfigOp],
    is_dry_run: bool,
) -> Result<(), ClusterError> {
    let address = (resource.destination(), resource.code());
    send_changes(cluster, address, changes, is_dry_run, &resource.to_string()).await
}

/// Changes log levels of a node until it restarts. The keys are the names of loggers.
///
/// # Errors
/// The request failed, or a logger or a level is unknown.
pub async fn alter_loggers(
    cluster: &Cluster,
    node: i32,
    changes: &[AlterConfigOp],
) -> Result<(), ClusterError> {
    let address = (SendTo::Broker(node), (BROKER_LOGGER, node.to_string().into()));
    send_changes(cluster, address, changes, false, &format!("the loggers of node {node}")).await
}

async fn send_changes(
    cluster: &Cluster,
    (to, (resource_type, resource_name)): (SendTo<'_>, (i8, StrBytes)),
    changes: &[AlterConfigOp],
    validate_only: bool,
    subject: &str,
) -> Result<(), ClusterError> {
    let configs = changes.iter().map(alterable).collect();
    let resources = vec![AlterConfigsResource { resource_type, resource_name, configs }];
    let request = incremental_alter_configs::Request { resources, validate_only };
    let attempt = || async {
        let response = cluster.send(to, &request).await?;
        response.responses.iter().try_for_each(|result| {
            check(result.error_code, result.error_message.as_deref())
                .map_err(|error| error.with_context(&subject))
        })
    };
    cluster.retry(attempt).await
}

fn alterable(change: &AlterConfigOp) -> AlterableConfig {
    const SET: i8 = 0;
    const DELETE: i8 = 1;
    let (name, config_operation, value) = match change {
        AlterConfigOp::Set(name, value) => (name, SET, Some(value.as_str().into())),
        AlterConfigOp::Unset(name) => (name, DELETE, None),
    };
    AlterableConfig { name: name.as_str().into(), config_operation, value }
}
