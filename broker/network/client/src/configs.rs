//! Reads the configs of topics, brokers and groups with DescribeConfigs. No function retries its requests.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use controller::image::configs::ConfigResourceType;
use protocol_codec::StrBytes;
use protocol_codec::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult, Request,
    Response,
};
use serde::Serialize;

use crate::cluster::{Cluster, ClusterError, ClusterFuture, SendTo, check};

/// The resources per request for all configs, and for named ones. They limit a response to about 500 KB.
const RESOURCES_PER_REQUEST: usize = 200;
const RESOURCES_PER_REQUEST_WITH_KEYS: usize = 1_000;

/// The configs of each resource by its name, or the reason why they cannot be read.
pub type Described = BTreeMap<String, Result<Vec<Config>, ClusterError>>;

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

impl ConfigTarget {
    /// Returns the resource type and name for the protocol.
    pub fn code(&self) -> (i8, StrBytes) {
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
    pub fn destination(&self) -> SendTo<'static> {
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

/// Returns the configs of the topics or groups with these `names`. Without `keys`, it returns all configs.
///
/// # Errors
/// A request fails as a whole.
pub fn describe<'a>(
    cluster: &'a Cluster,
    target: fn(String) -> ConfigTarget,
    names: &'a [&'a str],
    keys: Option<&'a [&'a str]>,
) -> ClusterFuture<'a, Described> {
    Box::pin(async move {
        let targets: Vec<_> = names.iter().map(|name| target((*name).to_owned())).collect();
        let size = keys.map_or(RESOURCES_PER_REQUEST, |_| RESOURCES_PER_REQUEST_WITH_KEYS);
        let mut described = Described::new();
        for chunk in targets.chunks(size) {
            described.extend(read(cluster.send(SendTo::Any, &request(chunk, keys)).await?));
        }
        Ok(described)
    })
}

/// Returns the configs of each online broker with its ID. A broker has `timeout` to respond.
pub async fn describe_brokers(
    cluster: &Cluster,
    keys: Option<&[&str]>,
    timeout: Duration,
) -> Vec<(i32, Result<Vec<Config>, ClusterError>)> {
    let of_broker = |id| (id, request(&[ConfigTarget::Broker(id)], keys));
    let requests = cluster.brokers().into_iter().map(of_broker).collect();
    let responses = cluster.send_to_each_within(requests, timeout).await;
    responses.into_iter().map(|(id, response)| (id, response.and_then(read_one))).collect()
}

/// Builds the request for `keys`, or for all configs if that is `None`.
pub fn request(targets: &[ConfigTarget], keys: Option<&[&str]>) -> Request {
    let resource = |target: &ConfigTarget| {
        let (resource_type, resource_name) = target.code();
        let configuration_keys = keys.map(|keys| keys.iter().map(|key| (*key).into()).collect());
        DescribeConfigsResource { resource_type, resource_name, configuration_keys }
    };
    Request { resources: targets.iter().map(resource).collect(), ..Default::default() }
}

/// Converts a response whose resources have one type.
pub fn read(response: Response) -> Described {
    let entry = |result: DescribeConfigsResult| {
        let checked = check(result.error_code, result.error_message.as_deref());
        let configs = checked.map(|()| result.configs.into_iter().map(config).collect());
        (result.resource_name.to_string(), configs)
    };
    response.results.into_iter().map(entry).collect()
}

/// Converts the response for one resource.
///
/// # Errors
/// The resource has an error code.
pub fn read_one(response: Response) -> Result<Vec<Config>, ClusterError> {
    read(response).into_values().next().unwrap_or(Ok(Vec::new()))
}

/// Returns the value of the config `name`, or `None` if it is missing, unset or sensitive.
pub fn value<'a>(configs: &'a [Config], name: &str) -> Option<&'a str> {
    configs.iter().find(|config| config.name == name)?.value.as_deref()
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
