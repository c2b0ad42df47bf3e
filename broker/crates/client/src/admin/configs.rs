//! Describes and alters the configs of topics, brokers and groups.

use std::collections::HashMap;
use std::fmt;

use controller::image::configs::ConfigResourceType;
use protocol_codec::StrBytes;
use protocol_codec::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult,
};
use protocol_codec::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use protocol_codec::messages::{describe_configs, incremental_alter_configs};
use serde::Serialize;

use crate::cluster::{Cluster, ClusterError, To, check};

/// The maximum number of topics in one DescribeConfigs request.
const TOPICS_AT_ONCE: usize = 1_000;

/// A resource that has configs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resource {
    Topic(String),
    Broker(i32),
    /// The cluster-wide default for brokers.
    AllBrokers,
    Group(String),
}

/// One config of a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Config {
    pub name: String,
    /// `None` if the config is unset or sensitive.
    pub value: Option<String>,
    pub source: Source,
    #[serde(rename = "sensitive")]
    pub is_sensitive: bool,
    #[serde(rename = "read_only")]
    pub is_read_only: bool,
}

/// The origin of a config value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    Topic,
    /// A dynamic per-broker config.
    Broker,
    /// A dynamic cluster-wide default.
    AllBrokers,
    /// A static config from the broker's file, environment or command line.
    File,
    Default,
    Group,
    Other,
}

/// An operation of IncrementalAlterConfigs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Set(String, String),
    /// Reverts the key to its inherited or default value.
    Unset(String),
}

impl Resource {
    /// Returns the resource type and name for the protocol.
    fn code(&self) -> (i8, StrBytes) {
        let (kind, name) = match self {
            Self::Topic(name) => (ConfigResourceType::Topic, name.as_str().into()),
            Self::Broker(id) => (ConfigResourceType::Broker, id.to_string().into()),
            Self::AllBrokers => (ConfigResourceType::Broker, StrBytes::new()),
            Self::Group(id) => (ConfigResourceType::Group, id.as_str().into()),
        };
        (kind.code(), name)
    }

    /// Returns where to send config requests. Only a broker itself knows its static configs.
    fn knower(&self) -> To<'static> {
        match self {
            Self::Broker(id) => To::Broker(*id),
            Self::Topic(_) | Self::AllBrokers | Self::Group(_) => To::Any,
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::AllBrokers => write!(f, "all brokers"),
            Self::Group(id) => write!(f, "group {id}"),
        }
    }
}

impl Source {
    /// Converts the `config_source` code of the protocol.
    fn from_code(code: i8) -> Self {
        match code {
            1 => Self::Topic,
            2 => Self::Broker,
            3 => Self::AllBrokers,
            4 => Self::File,
            5 => Self::Default,
            8 => Self::Group,
            _ => Self::Other,
        }
    }

    /// Returns whether the value is set on `resource` itself and not inherited.
    pub fn is_own(self, resource: &Resource) -> bool {
        match resource {
            Resource::Topic(_) => self == Self::Topic,
            Resource::Broker(_) => self == Self::Broker,
            Resource::AllBrokers => self == Self::AllBrokers,
            Resource::Group(_) => self == Self::Group,
        }
    }
}

/// Returns all configs of a resource, sorted by name.
///
/// # Errors
/// The DescribeConfigs request failed.
pub async fn describe(cluster: &Cluster, resource: &Resource) -> Result<Vec<Config>, ClusterError> {
    let (resource_type, resource_name) = resource.code();
    let asked = DescribeConfigsResource { resource_type, resource_name, configuration_keys: None };
    let request = describe_configs::Request { resources: vec![asked], ..Default::default() };
    let ask = || async {
        let answer = cluster.ask(resource.knower(), &request).await?;
        let mut configs = Vec::new();
        for result in answer.results {
            check(result.error_code, result.error_message.as_deref())
                .map_err(|error| error.about(resource))?;
            configs.extend(result.configs.into_iter().map(config));
        }
        Ok(configs)
    };
    let mut configs = cluster.persist(ask).await?;
    configs.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(configs)
}

fn config(said: DescribeConfigsResourceResult) -> Config {
    Config {
        name: said.name.to_string(),
        value: said.value.map(|value| value.to_string()),
        source: Source::from_code(said.config_source),
        is_sensitive: said.is_sensitive,
        is_read_only: said.read_only,
    }
}

/// Returns the value of one config, or `None` if it is unset or cannot be read.
pub async fn value(cluster: &Cluster, resource: &Resource, key: &str) -> Option<String> {
    describe(cluster, resource).await.ok()?.into_iter().find(|config| config.name == key)?.value
}

/// Returns one config of many topics, by topic name. Unknown and unauthorized topics are omitted.
///
/// # Errors
/// A DescribeConfigs request failed.
pub async fn of_topics(
    cluster: &Cluster,
    topics: &[&str],
    key: &str,
) -> Result<HashMap<String, Config>, ClusterError> {
    let mut found = HashMap::new();
    for some in topics.chunks(TOPICS_AT_ONCE) {
        let resource = |name: &&str| DescribeConfigsResource {
            resource_type: ConfigResourceType::Topic.code(),
            resource_name: (*name).into(),
            configuration_keys: Some(vec![key.into()]),
        };
        let resources = some.iter().map(resource).collect();
        let request = describe_configs::Request { resources, ..Default::default() };
        let answer = cluster.persist(|| cluster.ask(To::Any, &request)).await?;
        found.extend(answer.results.into_iter().filter_map(|mut one| {
            Some((one.resource_name.to_string(), config(one.configs.pop()?)))
        }));
    }
    Ok(found)
}

/// Changes configs of one resource atomically.
///
/// # Errors
/// The request failed or the change was rejected.
pub async fn alter(
    cluster: &Cluster,
    resource: &Resource,
    changes: &[Change],
    is_dry_run: bool,
) -> Result<(), ClusterError> {
    let resources = vec![altered(resource, changes)];
    let request = incremental_alter_configs::Request { resources, validate_only: is_dry_run };
    let ask = || async {
        let answer = cluster.ask(resource.knower(), &request).await?;
        answer.responses.iter().try_for_each(|one| {
            check(one.error_code, one.error_message.as_deref())
                .map_err(|error| error.about(resource))
        })
    };
    cluster.persist(ask).await
}

/// Changes configs of several resources, none of which may be a single broker.
///
/// # Errors
/// The first rejection. Other resources may have been changed.
pub async fn alter_each(
    cluster: &Cluster,
    changes: &[(Resource, Vec<Change>)],
) -> Result<(), ClusterError> {
    let resources = changes.iter().map(|(resource, changes)| altered(resource, changes)).collect();
    let request = incremental_alter_configs::Request { resources, validate_only: false };
    let ask = || async {
        let answer = cluster.ask(To::Any, &request).await?;
        answer.responses.iter().try_for_each(|one| {
            check(one.error_code, one.error_message.as_deref())
                .map_err(|error| error.about(&one.resource_name))
        })
    };
    if changes.is_empty() { Ok(()) } else { cluster.persist(ask).await }
}

fn altered(resource: &Resource, changes: &[Change]) -> AlterConfigsResource {
    let (resource_type, resource_name) = resource.code();
    let configs = changes.iter().map(alterable).collect();
    AlterConfigsResource { resource_type, resource_name, configs }
}

fn alterable(change: &Change) -> AlterableConfig {
    const SET: i8 = 0;
    const DELETE: i8 = 1;
    let (name, config_operation, value) = match change {
        Change::Set(name, value) => (name, SET, Some(value.as_str().into())),
        Change::Unset(name) => (name, DELETE, None),
    };
    AlterableConfig { name: name.as_str().into(), config_operation, value }
}
