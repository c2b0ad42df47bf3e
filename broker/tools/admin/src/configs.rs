//! Describes and alters the configs of topics, brokers and groups.

pub mod risks;
pub mod units;

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use broker_client::cluster::{Cluster, ClusterError, ClusterFuture, SendTo, check};
use controller::image::configs::ConfigResourceType;
use node_common::sort::OrderBy as _;
use protocol_codec::StrBytes;
use protocol_codec::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult,
};
use protocol_codec::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use protocol_codec::messages::{describe_configs, incremental_alter_configs};
use serde::Serialize;

/// The maximum number of topics in one DescribeConfigs request.
const TOPICS_PER_REQUEST: usize = 1_000;

/// A resource that has configs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigTarget {
    Topic(String),
    Broker(i32),
    /// The cluster-wide default for brokers.
    AllBrokers,
    Group(String),
    /// A client metrics subscription (KIP-714).
    ClientMetrics(String),
}

/// One config of a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Config {
    pub name: String,
    /// `None` if the config is unset or sensitive.
    pub value: Option<String>,
    pub source: ConfigValueSource,
    #[serde(rename = "sensitive")]
    pub is_sensitive: bool,
    #[serde(rename = "read_only")]
    pub is_read_only: bool,
}

/// The origin of a config value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ConfigValueSource {
    Topic,
    /// A dynamic per-broker config.
    Broker,
    /// A dynamic cluster-wide default.
    AllBrokers,
    /// A static config from the broker's file, environment or command line.
    File,
    Default,
    Group,
    ClientMetrics,
    Other,
}

/// An operation of IncrementalAlterConfigs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterConfigOp {
    Set(String, String),
    /// Reverts the key to its inherited or default value.
    Unset(String),
}

impl ConfigTarget {
    /// Returns the resource type and name for the protocol.
    fn code(&self) -> (i8, StrBytes) {
        let (kind, name) = match self {
            Self::Topic(name) => (ConfigResourceType::Topic, name.as_str().into()),
            Self::Broker(id) => (ConfigResourceType::Broker, id.to_string().into()),
            Self::AllBrokers => (ConfigResourceType::Broker, StrBytes::new()),
            Self::ClientMetrics(name) => (ConfigResourceType::ClientMetrics, name.as_str().into()),
            Self::Group(id) => (ConfigResourceType::Group, id.as_str().into()),
        };
        (kind.code(), name)
    }

    /// Returns where to send config requests. Only a broker itself knows its static configs.
    fn destination(&self) -> SendTo<'static> {
        match self {
            Self::Broker(id) => SendTo::Broker(*id),
            Self::Topic(_) | Self::AllBrokers | Self::Group(_) | Self::ClientMetrics(_) => {
                SendTo::Any
            }
        }
    }
}

impl fmt::Display for ConfigTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::AllBrokers => write!(f, "all brokers"),
            Self::Group(id) => write!(f, "group {id}"),
            Self::ClientMetrics(name) => write!(f, "client metrics subscription {name}"),
        }
    }
}

impl ConfigValueSource {
    /// Converts the `config_source` code of the protocol.
    fn from_code(code: i8) -> Self {
        match code {
            1 => Self::Topic,
            2 => Self::Broker,
            3 => Self::AllBrokers,
            4 => Self::File,
            5 => Self::Default,
            7 => Self::ClientMetrics,
            8 => Self::Group,
            _ => Self::Other,
        }
    }

    /// Returns whether the value is set on `resource` itself and not inherited.
    pub fn is_own(self, resource: &ConfigTarget) -> bool {
        match resource {
            ConfigTarget::Topic(_) => self == Self::Topic,
            ConfigTarget::Broker(_) => self == Self::Broker,
            ConfigTarget::AllBrokers => self == Self::AllBrokers,
            ConfigTarget::Group(_) => self == Self::Group,
            ConfigTarget::ClientMetrics(_) => self == Self::ClientMetrics,
        }
    }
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
        let (resource_type, resource_name) = resource.code();
        let wanted =
            DescribeConfigsResource { resource_type, resource_name, configuration_keys: None };
        let request = describe_configs::Request { resources: vec![wanted], ..Default::default() };
        let attempt = || async {
            let response = cluster.send(resource.destination(), &request).await?;
            let mut configs = Vec::new();
            for result in response.results {
                check(result.error_code, result.error_message.as_deref())
                    .map_err(|error| error.with_context(resource))?;
                configs.extend(result.configs.into_iter().map(config));
            }
            Ok(configs)
        };
        let mut configs = cluster.retry(attempt).await?;
        configs.order_by(|a, b| a.name.cmp(&b.name));
        Ok(configs)
    })
}

fn config(entry: DescribeConfigsResourceResult) -> Config {
    Config {
        name: entry.name.to_string(),
        value: entry.value.map(|value| value.to_string()),
        source: ConfigValueSource::from_code(entry.config_source),
        is_sensitive: entry.is_sensitive,
        is_read_only: entry.read_only,
    }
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
    let mut found = HashMap::new();
    for chunk in topics.chunks(TOPICS_PER_REQUEST) {
        let request = topics_request(chunk, Some(key));
        let response = cluster.retry(|| cluster.send(SendTo::Any, &request)).await?;
        found.extend(response.results.into_iter().filter_map(|mut result| {
            Some((result.resource_name.to_string(), config(result.configs.pop()?)))
        }));
    }
    Ok(found)
}

/// Returns the config overrides of many topics, by topic name. Sensitive values are omitted.
///
/// # Errors
/// A DescribeConfigs request failed, a topic does not exist, or the user is not authorized for one.
pub async fn topic_overrides(
    cluster: &Cluster,
    topics: &[&str],
) -> Result<HashMap<String, BTreeMap<String, String>>, ClusterError> {
    let mut found: HashMap<String, BTreeMap<String, String>> = HashMap::new();
    for chunk in topics.chunks(TOPICS_PER_REQUEST) {
        let request = topics_request(chunk, None);
        for result in cluster.retry(|| cluster.send(SendTo::Any, &request)).await?.results {
            let name = result.resource_name.to_string();
            check(result.error_code, result.error_message.as_deref())
                .map_err(|error| error.with_context(&format!("topic {name}")))?;
            let all = result.configs.into_iter().map(config);
            let own = all.filter(|config| config.source == ConfigValueSource::Topic);
            found
                .entry(name)
                .or_default()
                .extend(own.filter_map(|config| Some((config.name, config.value?))));
        }
    }
    Ok(found)
}

/// Builds the request for one config of each topic, or for all configs if `key` is `None`.
fn topics_request(topics: &[&str], key: Option<&str>) -> describe_configs::Request {
    let resource = |name: &&str| DescribeConfigsResource {
        resource_type: ConfigResourceType::Topic.code(),
        resource_name: (*name).into(),
        configuration_keys: key.map(|key| vec![key.into()]),
    };
    let resources = topics.iter().map(resource).collect();
    describe_configs::Request { resources, ..Default::default() }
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
