//! Configs of topics, brokers, groups and whatever else has some.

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

/// More topics are asked for in several requests.
const TOPICS_AT_ONCE: usize = 1_000;

/// What has configs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resource {
    Topic(String),
    Broker(i32),
    /// What holds for every broker that does not say otherwise itself.
    AllBrokers,
    Group(String),
}

/// One config of a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Config {
    pub name: String,
    /// None: it has no value, or one that is never shown.
    pub value: Option<String>,
    pub source: Source,
    #[serde(rename = "sensitive")]
    pub is_sensitive: bool,
    #[serde(rename = "read_only")]
    pub is_read_only: bool,
}

/// Where a value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    Topic,
    /// Set on this broker while it runs.
    Broker,
    /// Set on all brokers while they run.
    AllBrokers,
    /// From the broker's file, its variables or its command line.
    File,
    Default,
    Group,
    Other,
}

/// What is done to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Set(String, String),
    /// Back to what holds where nothing is set.
    Unset(String),
}

impl Resource {
    /// Its type and name in Kafka's protocol.
    fn code(&self) -> (i8, StrBytes) {
        let (kind, name) = match self {
            Self::Topic(name) => (ConfigResourceType::Topic, name.as_str().into()),
            Self::Broker(id) => (ConfigResourceType::Broker, id.to_string().into()),
            Self::AllBrokers => (ConfigResourceType::Broker, StrBytes::new()),
            Self::Group(id) => (ConfigResourceType::Group, id.as_str().into()),
        };
        (kind.code(), name)
    }

    /// Only a broker itself knows what its file says.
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
    /// By its number in Kafka's protocol.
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

    /// Whether somebody has set it on a resource like this one, and not on what it inherits from.
    pub fn is_own(self, resource: &Resource) -> bool {
        match resource {
            Resource::Topic(_) => self == Self::Topic,
            Resource::Broker(_) => self == Self::Broker,
            Resource::AllBrokers => self == Self::AllBrokers,
            Resource::Group(_) => self == Self::Group,
        }
    }
}

/// All configs of a resource, by name.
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

/// The value of one config. `None`: it has none, or it is not for who asks.
pub async fn value(cluster: &Cluster, resource: &Resource, key: &str) -> Option<String> {
    describe(cluster, resource).await.ok()?.into_iter().find(|config| config.name == key)?.value
}

/// One config of many topics, by topic. Missing are those that are not there, or do not show it.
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

/// Changes some configs of a resource, all of them or none.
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

/// Changes configs of several resources, none of which is a broker.
///
/// # Errors
/// The first that was refused. The others may be changed.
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
