//! Describes and alters the configs of topics, brokers and groups.

pub mod risks;
pub mod units;

use std::collections::{BTreeMap, HashMap};

use broker_client::cluster::{Cluster, ClusterError, ClusterFuture, check};
use broker_client::configs;
pub use broker_client::configs::{Config, ConfigTarget, ConfigValueSource};
use node_common::sort::OrderBy as _;
use protocol_codec::messages::incremental_alter_configs::{
    self, AlterConfigsResource, AlterableConfig,
};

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
    let resources = vec![altered(resource, changes)];
    let request = incremental_alter_configs::Request { resources, validate_only: is_dry_run };
    let attempt = || async {
        let response = cluster.send(resource.destination(), &request).await?;
        response.responses.iter().try_for_each(|result| {
            check(result.error_code, result.error_message.as_deref())
                .map_err(|error| error.with_context(resource))
        })
    };
    cluster.retry(attempt).await
}

fn altered(resource: &ConfigTarget, changes: &[AlterConfigOp]) -> AlterConfigsResource {
    let (resource_type, resource_name) = resource.code();
    let configs = changes.iter().map(alterable).collect();
    AlterConfigsResource { resource_type, resource_name, configs }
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
