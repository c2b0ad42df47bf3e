//! Emulates `kafka-configs` for the resources that have configs. Users, clients and IPs are in [`super::quotas`].

use std::ffi::OsString;
use std::fmt::Write as _;

use broker_admin::configs::ConfigTarget;
use broker_admin::{configs, groups, topics};
use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use clap::{ArgGroup, Args, Parser};
use controller::image::configs::ConfigResourceType;
use node_common::sort::OrderBy as _;
use protocol_codec::ErrorCode;
use protocol_codec::messages::describe_configs::{
    self, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult,
};

use super::config_changes::{self, ConfigChanges};
use super::nodes::AnyNodeArgs;
use super::{ToolOptions, print, quotas, without_subject};
use crate::cli::failure::Failure;
use crate::cli::style::escape_cell;

/// Describe and alter configs (compatible with kafka-configs.sh).
#[derive(Debug, Parser)]
#[command(group = ArgGroup::new("action").required(true).args(["alter", "describe"]))]
pub(super) struct Configs {
    #[command(flatten)]
    nodes: AnyNodeArgs,
    #[arg(long)]
    alter: bool,
    #[arg(long)]
    describe: bool,
    /// Also show configs that have their default value.
    #[arg(long)]
    all: bool,
    /// topics, brokers, broker-loggers, groups, client-metrics, users, clients or ips.
    #[arg(long)]
    entity_type: Vec<String>,
    /// The entity name; empty selects the default entity.
    #[arg(long)]
    entity_name: Vec<String>,
    /// Select the default entity instead of a name.
    #[arg(long = "entity-default")]
    _entity_default: bool,
    #[command(flatten)]
    shorthands: Shorthands,
    /// `KEY=VALUE,KEY=[VALUE,VALUE]`
    #[arg(long, value_name = "CONFIGS", conflicts_with = "describe")]
    add_config: Option<String>,
    #[arg(long, value_name = "FILE", conflicts_with_all = ["add_config", "describe"])]
    add_config_file: Option<std::path::PathBuf>,
    #[arg(long, value_name = "KEYS", value_delimiter = ',', conflicts_with = "describe")]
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
    BrokerLogger,
    Group,
    ClientMetrics,
    User,
    Client,
    Ip,
}

/// The options that give an entity's type and name at once.
#[derive(Debug, Args)]
struct Shorthands {
    #[arg(long)]
    topic: Option<String>,
    #[arg(long)]
    client: Option<String>,
    #[arg(long)]
    user: Option<String>,
    #[arg(long)]
    broker: Option<String>,
    #[arg(long, value_name = "BROKER")]
    broker_logger: Option<String>,
    #[arg(long)]
    ip: Option<String>,
    #[arg(long, value_name = "SUBSCRIPTION")]
    client_metrics: Option<String>,
    #[arg(long)]
    group: Option<String>,
    #[arg(long)]
    client_defaults: bool,
    #[arg(long)]
    user_defaults: bool,
    #[arg(long)]
    broker_defaults: bool,
    #[arg(long)]
    ip_defaults: bool,
}

impl Shorthands {
    /// Returns the entities in Kafka's order, whose first one the confirmation names.
    fn entities(&self) -> impl Iterator<Item = (EntityType, String)> {
        let all = [
            (EntityType::Topic, self.topic.clone()),
            (EntityType::Client, self.client.clone()),
            (EntityType::User, self.user.clone()),
            (EntityType::Broker, self.broker.clone()),
            (EntityType::BrokerLogger, self.broker_logger.clone()),
            (EntityType::Ip, self.ip.clone()),
            (EntityType::ClientMetrics, self.client_metrics.clone()),
            (EntityType::Group, self.group.clone()),
            (EntityType::Client, self.client_defaults.then(String::new)),
            (EntityType::User, self.user_defaults.then(String::new)),
            (EntityType::Broker, self.broker_defaults.then(String::new)),
            (EntityType::Ip, self.ip_defaults.then(String::new)),
        ];
        all.into_iter().filter_map(|(kind, name)| Some((kind, name?)))
    }
}

fn broker_id(name: &str) -> Result<i32, Failure> {
    name.parse().map_err(|_| Failure::new(format!("invalid broker ID {name}; expected an integer")))
}

impl EntityType {
    fn read(name: &str) -> Result<Self, Failure> {
        Ok(match name {
            "topics" => Self::Topic,
            "brokers" => Self::Broker,
            "broker-loggers" => Self::BrokerLogger,
            "groups" => Self::Group,
            "client-metrics" => Self::ClientMetrics,
            "users" => Self::User,
            "clients" => Self::Client,
            "ips" => Self::Ip,
            _ => {
                return Err(Failure::new(format!(
                    "--entity-type {name} is invalid; use topics, brokers, broker-loggers, groups, \
                     client-metrics, users, clients or ips"
                )));
            }
        })
    }

    /// Returns the singular name of the type.
    pub(super) fn noun(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Broker => "broker",
            Self::BrokerLogger => "broker-logger",
            Self::Group => "group",
            Self::ClientMetrics => "client-metric",
            Self::User => "user",
            Self::Client => "client",
            Self::Ip => "ip",
        }
    }

    fn resource(self, name: &str) -> Result<ConfigTarget, Failure> {
        Ok(match self {
            Self::Broker if name.is_empty() => ConfigTarget::AllBrokers,
            Self::Broker => ConfigTarget::Broker(broker_id(name)?),
            Self::ClientMetrics => ConfigTarget::ClientMetrics(name.to_owned()),
            Self::Group => ConfigTarget::Group(name.to_owned()),
            _ => ConfigTarget::Topic(name.to_owned()),
        })
    }
}

impl ToolOptions for Configs {
    /// Converts `--entity-default` to an empty name, because names are paired with types by their order.
    fn prepare(arguments: Vec<OsString>) -> Vec<OsString> {
        let named = |word: OsString| {
            if word == "--entity-default" { "--entity-name=".into() } else { word }
        };
        arguments.into_iter().map(named).collect()
    }

    fn run(self) -> Result<(), Failure> {
        let (mut types, mut names): (Vec<_>, Vec<_>) = self.shorthands.entities().unzip();
        for name in &self.entity_type {
            types.push(EntityType::read(name)?);
        }
        names.extend_from_slice(&self.entity_name);
        let first = match types[..] {
            [] => return Err(Failure::new("--entity-type is required")),
            [first]
            | [first @ EntityType::User, EntityType::Client]
            | [first @ EntityType::Client, EntityType::User] => first,
            _ => return Err(Failure::new("only users and clients can be selected together")),
        };
        let changes = ConfigChanges::read(
            self.add_config.as_deref(),
            self.add_config_file.as_deref(),
            &self.delete_config,
        )?;
        if self.alter && names.len() != types.len() {
            return Err(Failure::new(
                "--alter requires --entity-name or --entity-default for each entity type",
            ));
        }
        if self.alter && changes.is_empty() {
            return Err(Failure::new("--alter requires --add-config or --delete-config"));
        }
        let name = names.first().map(String::as_str);
        self.nodes.run(async |cluster| {
            let done = match first {
                EntityType::User | EntityType::Client | EntityType::Ip => {
                    let entity = quotas::entity(&types, &names)?;
                    if self.alter {
                        quotas::alter(&cluster, &entity, &changes).await?;
                        config_changes::completed(first, name.unwrap_or_default())
                    } else {
                        quotas::describe(&cluster, &entity).await?
                    }
                }
                EntityType::BrokerLogger if self.alter => {
                    let name = name.unwrap_or_default();
                    configs::alter_loggers(&cluster, broker_id(name)?, &changes.as_configs())
                        .await?;
                    config_changes::completed(first, name)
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
                let name = escape_cell(name);
                return Ok(format!(
                    "The {noun} '{name}' doesn't exist and doesn't have dynamic config.\n"
                ));
            }
            Some(name) => vec![name.to_owned()],
            None if kind == EntityType::BrokerLogger => {
                return Err(Failure::new("--describe of broker-loggers requires --entity-name"));
            }
            None => list_entities(cluster, kind).await?,
        };
        let mut text = String::new();
        for name in names {
            let shown = escape_cell(&name);
            // Writing to a string cannot fail.
            let _ = match (&*name, self.all) {
                ("", _) => writeln!(text, "Default configs for brokers in the cluster are:"),
                (_, true) => writeln!(text, "All configs for {} {shown} are:", kind.noun()),
                (_, false) => writeln!(text, "Dynamic configs for {} {shown} are:", kind.noun()),
            };
            let (to, code, own) = match kind.resource(&name)? {
                _ if kind == EntityType::BrokerLogger => {
                    (SendTo::Broker(broker_id(&name)?), configs::BROKER_LOGGER, 6)
                }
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

/// Returns whether an entity does not exist, which Kafka's tool does not treat as an error.
async fn is_missing(cluster: &Cluster, kind: EntityType, name: &str) -> Result<bool, ClusterError> {
    if kind == EntityType::Group {
        // A group can have configs before it exists.
        let Some(configured) = configured_groups(cluster).await? else { return Ok(false) };
        if configured.iter().any(|known| known == name) {
            return Ok(false);
        }
    }
    Ok(!list_entities(cluster, kind).await?.iter().any(|known| known == name))
}

/// Lists all entities of a type. The empty name stands for the cluster-wide broker defaults.
async fn list_entities(cluster: &Cluster, kind: EntityType) -> Result<Vec<String>, ClusterError> {
    let mut names = match kind {
        EntityType::Broker | EntityType::BrokerLogger => {
            let ids = cluster.brokers().into_iter().map(|id| id.to_string());
            return Ok(ids.chain([String::new()]).collect());
        }
        EntityType::Group => {
            let existing = groups::list(cluster).await?.into_iter().map(|entry| entry.group);
            existing.chain(configured_groups(cluster).await?.unwrap_or_default()).collect()
        }
        EntityType::ClientMetrics => {
            configs::resource_names(cluster, ConfigResourceType::ClientMetrics).await?
        }
        _ => topics::list(cluster).await?.into_iter().map(|entry| entry.name).collect(),
    };
    names.order_by(Ord::cmp);
    names.dedup();
    Ok(names)
}

/// Returns the groups that have configs, or `None` if the user may not list them.
async fn configured_groups(cluster: &Cluster) -> Result<Option<Vec<String>>, ClusterError> {
    match configs::resource_names(cluster, ConfigResourceType::Group).await {
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(None),
        result => result.map(Some),
    }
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
    let line = format!(
        "  {}={} sensitive={} synonyms={{{}}}",
        config.name,
        value(config.value.as_deref()),
        config.is_sensitive,
        synonyms.join(", ")
    );
    let _ = writeln!(text, "{}", escape_cell(&line));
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
        let line = "x --bootstrap-server b --topic=t --describe --broker-defaults";
        let entities: Vec<_> = Configs::parse_from(line.split(' ')).shorthands.entities().collect();
        let topic = (EntityType::Topic, "t".to_owned());
        assert_eq!(entities, [topic, (EntityType::Broker, String::new())]);
    }
}
