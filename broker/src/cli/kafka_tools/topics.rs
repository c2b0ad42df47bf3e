//! Emulates `kafka-topics`.

use std::collections::BTreeMap;

use broker_admin::topics;
use broker_admin::topics::NewTopic;
use broker_client::cluster::{Cluster, ClusterError};
use clap::{ArgGroup, Parser};
use node_common::pattern::Pattern;
use protocol_codec::ErrorCode;

use super::nodes::ConnectionArgs;
use super::topics_describe::DescribeFilter;
use super::{ToolOptions, print, topics_describe, without_subject};
use crate::cli::failure::{Failure, FailureKind};

const COLLISION: &str = "\
WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. To avoid \
issues it is best to use either, but not both.
";

/// Manage topics (compatible with kafka-topics.sh).
#[derive(Debug, Parser)]
#[command(group = ArgGroup::new("action").required(true).args(["create", "alter", "list", "describe", "delete"]))]
pub(super) struct Topics {
    #[command(flatten)]
    nodes: ConnectionArgs,
    #[arg(long)]
    create: bool,
    /// Add partitions.
    #[arg(long)]
    alter: bool,
    #[arg(long)]
    list: bool,
    #[arg(long)]
    describe: bool,
    #[arg(long)]
    delete: bool,
    /// A topic name or, except with --create, a regular expression.
    #[arg(long)]
    topic: Option<String>,
    #[arg(long)]
    partitions: Option<i32>,
    #[arg(long)]
    replication_factor: Option<i32>,
    #[arg(long, value_name = "KEY=VALUE")]
    config: Vec<String>,
    #[arg(long)]
    if_not_exists: bool,
    #[arg(long)]
    if_exists: bool,
    #[arg(long)]
    exclude_internal: bool,
    #[command(flatten)]
    filter: DescribeFilter,
}

/// An error of the tool.
#[derive(Debug)]
enum TopicsError {
    Message(String),
    Cluster(ClusterError),
}

impl ToolOptions for Topics {
    fn run(self) -> Result<(), Failure> {
        let result = self.nodes.run(async |cluster| Ok(self.execute(&cluster).await));
        let failure = match result {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(TopicsError::Message(message))) => Failure::new(message),
            Ok(Err(TopicsError::Cluster(error))) => error.into(),
            Err(failure) => failure,
        };
        print(&format!("Error while executing topic command : {}\n", failure.message))?;
        Err(Failure { kind: FailureKind::Failed, ..failure })
    }
}

impl Topics {
    async fn execute(&self, cluster: &Cluster) -> Result<(), TopicsError> {
        if self.create {
            return self.create(cluster).await;
        }
        let names = self.names(cluster).await?;
        if self.list {
            return write_output(&(names.join("\n") + "\n"));
        }
        match &self.topic {
            Some(topic) if names.is_empty() && !self.if_exists => {
                let message = format!("Topic '{topic}' does not exist as expected");
                return Err(TopicsError::Message(message));
            }
            None if !self.describe => {
                return Err(TopicsError::Message("--topic is required".to_owned()));
            }
            _ => {}
        }
        if self.describe {
            return write_output(&topics_describe::describe(cluster, &names, &self.filter).await?);
        }
        for name in &names {
            let done = if self.delete {
                topics::delete(cluster, name).await
            } else {
                let count = self.partitions;
                let count = count.ok_or_else(|| {
                    TopicsError::Message("--alter requires --partitions".to_owned())
                })?;
                topics::set_partitions(cluster, name, count, false).await
            };
            done.map_err(|error| without_subject(error, &format!("topic {name}")))?;
        }
        Ok(())
    }

    /// Returns the names of the existing topics that the options select.
    async fn names(&self, cluster: &Cluster) -> Result<Vec<String>, TopicsError> {
        let pattern = match &self.topic {
            Some(topic) => Some(include_list(topic).map_err(TopicsError::Message)?),
            None => None,
        };
        let all = topics::list(cluster).await?;
        let is_selected = |topic: &topics::TopicListing| {
            !(self.exclude_internal && topic.is_internal)
                && pattern.as_ref().is_none_or(|pattern| pattern.matches(&topic.name))
        };
        Ok(all.into_iter().filter(is_selected).map(|topic| topic.name).collect())
    }

    async fn create(&self, cluster: &Cluster) -> Result<(), TopicsError> {
        let name = self.topic.clone();
        let name =
            name.ok_or_else(|| TopicsError::Message("--create requires --topic".to_owned()))?;
        if name.contains(['.', '_']) {
            write_output(COLLISION)?;
        }
        let topic = self.new_topic(name.clone()).map_err(TopicsError::Message)?;
        match topics::create(cluster, &topic, false).await {
            Ok(_) => write_output(&format!("Created topic {name}.\n")),
            Err(error)
                if self.if_not_exists && error.code() == Some(ErrorCode::TopicAlreadyExists) =>
            {
                Ok(())
            }
            Err(error) => Err(without_subject(error, &format!("topic {name}")).into()),
        }
    }

    fn new_topic(&self, name: String) -> Result<NewTopic, String> {
        let replicas = self.replication_factor.map(|count| {
            i16::try_from(count).ok().filter(|count| *count >= 1).ok_or_else(|| {
                format!("The replication factor must be between 1 and {} inclusive", i16::MAX)
            })
        });
        if self.partitions.is_some_and(|count| count < 1) {
            return Err("The partitions must be greater than 0".to_owned());
        }
        let config = |text: &String| match text.split_once('=') {
            Some((key, value)) => Ok((key.trim().to_owned(), value.trim().to_owned())),
            None => Err(format!("invalid --config {text}; expected KEY=VALUE")),
        };
        Ok(NewTopic {
            name,
            partitions: self.partitions,
            replication_factor: replicas.transpose()?,
            configs: self.config.iter().map(config).collect::<Result<BTreeMap<_, _>, _>>()?,
            assignment: Vec::new(),
        })
    }
}

/// Parses a comma-separated list of regular expressions, as Kafka's tools do.
pub(super) fn include_list(text: &str) -> Result<Pattern, String> {
    let expression = text.replace(',', "|").replace(' ', "");
    let expression = expression.trim_matches(['\'', '"']);
    Pattern::new(expression).map_err(|error| format!("invalid regular expression {text}: {error}"))
}

fn write_output(text: &str) -> Result<(), TopicsError> {
    print(text).map_err(|failure| TopicsError::Message(failure.message))
}

impl From<ClusterError> for TopicsError {
    fn from(error: ClusterError) -> Self {
        Self::Cluster(error)
    }
}
