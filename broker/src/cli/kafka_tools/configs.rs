//! Emulates `kafka-configs` for topics, brokers and groups. Users, clients and IPs are in [`super::quotas`].

use std::ffi::OsString;
use std::fmt::Write as _;

use broker_admin::configs::ConfigTarget;
use broker_admin::{configs, groups, topics};
use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use clap::{ArgGroup, Parser};
use node_common::sort::OrderBy as _;
use protocol_codec::messages::describe_configs::{
    self, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult,
};

use super::config_changes::{self, ConfigChanges};
use super::nodes::ConnectionArgs;
use super::{ToolOptions, print, quotas, without_subject};
use crate::cli::failure::Failure;

/// Describe and alter configs (compatible with kafka-configs.sh).
#[derive(Debug, Parser)]
#[command(group = ArgGroup::new("action").required(true).args(["alter", "describe"]))]
pub(super) struct Configs {
    #[command(flatten)]
    nodes: ConnectionArgs,
    #[arg(long)]
    alter: bool,
    #[arg(long)]
    describe: bool,
    /// Also show configs that have their default value.
    #[arg(long)]
    all: bool,
    /// topics, brokers, groups, users, clients or ips.
    #[arg(long)]
    entity_type: Vec<String>,
    /// The entity name; empty selects the default entity.
    #[arg(long)]
    entity_name: Vec<String>,
    /// `KEY=VALUE,KEY=[VALUE,VALUE]`
    #[arg(long, value_name = "CONFIGS")]
    add_config: Option<String>,
    #[arg(long, value_name = "FILE", conflicts_with = "add_config")]
    add_config_file: Option<std::path::PathBuf>,
    #[arg(long, value_name = "KEYS", value_delimiter = ',')]
    delete_config: Vec<String>,
    /// Ignored, because there is no prompt.
    #[arg(long)]
    force: bool,
}

/// A value of `--entity-type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntityType {
    Topic,
    Broker,
    Group,
    User,
    Client,
    Ip,
}

/// The shorthand options and the entity types that they select.
const SHORT: &[(&str, &str)] = &[
    ("--topic", "topics"),
    ("--client", "clients"),
    ("--user", "users"),
    ("--broker", "brokers"),
    ("--ip", "ips"),
    ("--group", "groups"),
];
const SHORT_DEFAULTS: &[(&str, &str)] = &[
    ("--client-defaults", "clients"),
    ("--user-defaults", "users"),
    ("--broker-defaults", "brokers"),
    ("--ip-defaults", "ips"),
];

impl EntityType {
    fn read(name: &str) -> Result<Self, Failure> {
        Ok(match name {
            "topics" => Self::Topic,
            "brokers" => Self::Broker,
            "groups" => Self::Group,
            "users" => Self::User,
            "clients" => Self::Client,
            "ips" => Self::Ip,
            _ => {
                return Err(Failure::new(format!(
                    "--entity-type {name} is not supported; use topics, brokers, groups, users, \
                     clients or ips, or Kafka's own tool for other types"
                )));
            }
        })
    }

    /// Returns the singular name of the type.
    pub(super) fn noun(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Broker => "broker",
            Self::Group => "group",
            Self::User => "user",
            Self::Client => "client",
            Self::Ip => "ip",
        }
    }

    fn resource(self, name: &str) -> Result<ConfigTarget, Failure> {
        Ok(match self {
            Self::Broker if name.is_empty() => ConfigTarget::AllBrokers,
            Self::Broker => ConfigTarget::Broker(name.parse().map_err(|_| {
                Failure::new(format!("invalid broker ID {name}; expected an integer"))
            })?),
            Self::Group => ConfigTarget::Group(name.to_owned()),
            _ => ConfigTarget::Topic(name.to_owned()),
        })
    }
}

impl ToolOptions for Configs {
    /// Expands shorthands and defaults to `--entity-type` and `--entity-name`, which are paired by their order.
    fn prepare(arguments: Vec<OsString>) -> Vec<OsString> {
        let mut prepared: Vec<OsString> = Vec::new();
        let mut rest = arguments.into_iter();
        while let Some(word) = rest.next() {
            let text = word.to_str().unwrap_or_default();
            let short = |list: &[(&str, &'static str)]| {
                list.iter().find(|(option, _)| *option == text).map(|(_, kind)| *kind)
            };
            if text == "--entity-default" {
                prepared.push("--entity-name=".into());
            } else if let Some(kind) = short(SHORT_DEFAULTS) {
                prepared.extend(["--entity-type", kind, "--entity-name="].map(OsString::from));
            } else if let Some(kind) = short(SHORT) {
                prepared.extend(["--entity-type", kind, "--entity-name"].map(OsString::from));
                prepared.extend(rest.next());
            } else {
                prepared.push(word);
            }
        }
        prepared
    }

    fn run(self) -> Result<(), Failure> {
        let types = self.entity_type.iter().map(|name| EntityType::read(name));
        let types = types.collect::<Result<Vec<_>, _>>()?;
        let Some(first) = types.first().copied() else {
            return Err(Failure::new("--entity-type is required"));
        };
        let changes = ConfigChanges::read(
            self.add_config.as_deref(),
            self.add_config_file.as_deref(),
            &self.delete_config,
        )?;
        if self.alter && self.entity_name.len() != types.len() {
            return Err(Failure::new(
                "--alter requires --entity-name or --entity-default for each entity type",
            ));
        }
        if self.alter && changes.is_empty() {
            return Err(Failure::new("--alter requires --add-config or --delete-config"));
        }
        let name = self.entity_name.first().map(String::as_str);
        self.nodes.run(async |cluster| {
            let done = match first {
                EntityType::User | EntityType::Client | EntityType::Ip => {
                    let entity = quotas::entity(&types, &self.entity_name)?;
                    if self.alter {
                        quotas::alter(&cluster, &entity, &changes).await?;
                        config_changes::completed(first, name.unwrap_or_default())
                    } else {
                        quotas::describe(&cluster, &entity).await?
                    }
                }
                _ if self.alter => {
                    let name = name.unwrap_or_default();
                    let resource = first.resource(name)?;
                    configs::alter(&cluster, &resource, &changes.as_configs(), false)
                        .await
                        .map_err(|error| without_subject(error, &resource.to_string()))?;
                    config_changes::completed(first, name)
                }
                _ => self.describe(&cluster, first, name).await?,
            };
            print(&done)
        })
    }
}

impl Configs {
    async fn describe(
        &self,
        cluster: &Cluster,
        kind: EntityType,
        name: Option<&str>,
    ) -> Result<String, Failure> {
        let names = match name {
            Some(name) if !self.all && is_missing(cluster, kind, name).await? => {
                let noun = kind.noun();
                return Ok(format!(
                    "The {noun} '{name}' doesn't exist and doesn't have dynamic config.\n"
                ));
            }
            Some(name) => vec![name.to_owned()],
            None => list_entities(cluster, kind).await?,
        };
        let mut text = String::new();
        for name in names {
            // Writing to a string cannot fail.
            let _ = match (&*name, self.all) {
                ("", _) => writeln!(text, "Default configs for brokers in the cluster are:"),
                (_, true) => writeln!(text, "All configs for {} {name} are:", kind.noun()),
                (_, false) => writeln!(text, "Dynamic configs for {} {name} are:", kind.noun()),
            };
            let (to, code, own) = match kind.resource(&name)? {
                ConfigTarget::Broker(id) => (SendTo::Broker(id), 4, 2),
                ConfigTarget::AllBrokers => (SendTo::Any, 4, 3),
                ConfigTarget::Group(_) => (SendTo::Any, 32, 8),
                ConfigTarget::ClientMetrics(_) => (SendTo::Any, 16, 7),
                ConfigTarget::Topic(_) => (SendTo::Any, 2, 1),
            };
            let results = described(cluster, to, code, &[name]).await?;
            let mut all: Vec<_> = results.into_iter().flat_map(|entry| entry.configs).collect();
            all.order_by(|a, b| a.name.cmp(&b.name));
            for entry in all.iter().filter(|entry| self.all || entry.config_source == own) {
                write_config(&mut text, entry);
            }
        }
        Ok(text)
    }
}

/// Returns whether a topic or broker does not exist, which Kafka's tool does not treat as an error. A group can have
/// configs before it exists.
async fn is_missing(cluster: &Cluster, kind: EntityType, name: &str) -> Result<bool, ClusterError> {
    Ok(match kind {
        EntityType::Topic | EntityType::Broker => {
            !list_entities(cluster, kind).await?.iter().any(|known| known == name)
        }
        _ => false,
    })
}

/// Lists all entities of a type. The empty name stands for the cluster-wide broker defaults.
async fn list_entities(cluster: &Cluster, kind: EntityType) -> Result<Vec<String>, ClusterError> {
    Ok(match kind {
        EntityType::Broker => {
            let ids = cluster.brokers().into_iter().map(|id| id.to_string());
            ids.chain([String::new()]).collect()
        }
        EntityType::Group => {
            groups::list(cluster).await?.into_iter().map(|entry| entry.group).collect()
        }
        _ => topics::list(cluster).await?.into_iter().map(|entry| entry.name).collect(),
    })
}

/// Describes the configs of resources of one type, including synonyms.
pub(super) async fn described(
    cluster: &Cluster,
    to: SendTo<'_>,
    resource_type: i8,
    names: &[String],
) -> Result<Vec<DescribeConfigsResult>, ClusterError> {
    let resource = |name: &String| DescribeConfigsResource {
        resource_type,
        resource_name: name.as_str().into(),
        configuration_keys: None,
    };
    let request = describe_configs::Request {
        resources: names.iter().map(resource).collect(),
        include_synonyms: true,
        include_documentation: false,
    };
    let attempt = || async {
        let response = cluster.send(to, &request).await?;
        let mut all = response.results.iter();
        all.try_for_each(|entry| check(entry.error_code, entry.error_message.as_deref()))?;
        Ok(response.results)
    };
    cluster.retry(attempt).await
}

fn write_config(text: &mut String, config: &DescribeConfigsResourceResult) {
    let value = |value: Option<&str>| value.unwrap_or("null").to_owned();
    let synonym = |entry: &describe_configs::DescribeConfigsSynonym| {
        format!("{}:{}={}", source(entry.source), entry.name, value(entry.value.as_deref()))
    };
    let synonyms: Vec<String> = config.synonyms.iter().map(synonym).collect();
    let _ = writeln!(
        text,
        "  {}={} sensitive={} synonyms={{{}}}",
        config.name,
        value(config.value.as_deref()),
        config.is_sensitive,
        synonyms.join(", ")
    );
}

/// Returns Kafka's name for a config source.
fn source(code: i8) -> &'static str {
    match code {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
        8 => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expands_shorthands_in_order() {
        let prepared = |line: &str| {
            let words = Configs::prepare(line.split(' ').map(OsString::from).collect());
            words.iter().map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            prepared("--entity-type users --entity-default --entity-type clients --entity-name c"),
            "--entity-type users --entity-name= --entity-type clients --entity-name c"
        );
        assert_eq!(
            prepared("--topic t --describe --broker-defaults"),
            "--entity-type topics --entity-name t --describe --entity-type brokers --entity-name="
        );
    }
}
