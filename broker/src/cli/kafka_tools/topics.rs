//! Emulates `kafka-topics`.

use std::collections::BTreeMap;

use broker_admin::topics;
use broker_admin::topics::{NewTopic, TopicListing};
use broker_client::cluster::{Cluster, ClusterError};
use clap::{ArgGroup, Parser};
use node_common::pattern::Pattern;
use protocol_codec::{ErrorCode, Uuid};

use super::nodes::ConnectionArgs;
use super::topics_describe::DescribeFilter;
use super::{ToolOptions, print, topics_describe, without_subject};
use crate::cli::failure::{Failure, FailureKind};
use crate::cli::output::print_stderr;
use crate::cli::pattern_list::split_lists;
use crate::cli::style::escape_cell;
use crate::cli::topic::assignment::{ReplicaAssignment, parse_assignment};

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
    /// With --describe, selects the topic instead of --topic.
    #[arg(long, value_name = "ID")]
    topic_id: Option<String>,
    #[arg(long)]
    partitions: Option<i32>,
    #[arg(long, conflicts_with = "alter")]
    replication_factor: Option<i32>,
    /// The replicas of all partitions, including existing ones: 1:2,2:3 has two partitions with two replicas each.
    #[arg(long, value_name = "ID:ID,ID:ID", value_parser = parse_assignment)]
    replica_assignment: Option<ReplicaAssignment>,
    /// A config of the new topic.
    #[arg(long, value_name = "KEY=VALUE")]
    config: Vec<String>,
    /// Has no effect, as in Kafka 4. Use kafka-configs.
    #[arg(long, value_name = "KEY")]
    delete_config: Vec<String>,
    /// Has no effect, as in the Kafka releases that have this option.
    #[arg(long = "force", hide = true)]
    _force: bool,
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
        self.check_options()?;
        let result = self.nodes.run(async |cluster| Ok(self.execute(&cluster).await));
        let failure = match result {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(TopicsError::Message(message))) => Failure::new(message),
            Ok(Err(TopicsError::Cluster(error))) => error.into(),
            Err(failure) => failure,
        };
        let escape = if failure.keeps_lines { str::to_owned } else { escape_cell };
        print(&format!("Error while executing topic command : {}\n", escape(&failure.message)))?;
        Err(Failure { kind: FailureKind::Failed, ..failure })
    }
}

impl Topics {
    /// Reports the options that the action would ignore.
    fn check_options(&self) -> Result<(), Failure> {
        const CONFIGS: &str = "use kafka-configs --alter --topic TOPIC";
        if !self.delete_config.is_empty() {
            print_stderr(&format!("--delete-config has no effect; {CONFIGS} --delete-config KEY"));
        }
        if !self.create && !self.config.is_empty() {
            return Err(Failure::new(format!(
                "--config requires --create; {CONFIGS} --add-config KEY=VALUE"
            )));
        }
        let has_counts = self.partitions.is_some() || self.replication_factor.is_some();
        if self.create && self.replica_assignment.is_some() && has_counts {
            return Err(Failure::new(
                "--replica-assignment determines the partitions and replicas of a new topic; remove \
                 --partitions and --replication-factor",
            ));
        }
        Ok(())
    }

    /// Returns the ID of the topic to describe. As in Kafka, the zero ID selects nothing.
    fn topic_id(&self) -> Result<Option<Uuid>, TopicsError> {
        let Some(text) = self.topic_id.as_ref().filter(|_| self.describe) else { return Ok(None) };
        let id = text.parse::<Uuid>().map_err(|_| {
            TopicsError::Message(format!(
                "invalid --topic-id {text}; expected the 22 characters that --describe prints"
            ))
        })?;
        Ok(Some(id).filter(|id| !id.is_zero()))
    }

    fn assignment(&self) -> &[Vec<i32>] {
        self.replica_assignment.as_ref().map_or(&[], |assignment| &assignment.0)
    }

    async fn execute(&self, cluster: &Cluster) -> Result<(), TopicsError> {
        if self.create {
            return self.create(cluster).await;
        }
        let selected = self.selected(cluster).await?;
        let names: Vec<String> = selected.iter().map(|topic| topic.name.clone()).collect();
        if self.list {
            return write_output(&(names.join("\n") + "\n"));
        }
        let by_id = self.topic_id()?.map(|id| format!("TopicId '{id}'"));
        match by_id.or_else(|| self.topic.as_ref().map(|topic| format!("Topic '{topic}'"))) {
            Some(subject) if names.is_empty() && !self.if_exists => {
                let message = format!("{subject} does not exist as expected");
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
        for TopicListing { name, partitions, .. } in &selected {
            let done = if self.delete {
                topics::delete(cluster, name).await
            } else {
                let count = self.partitions;
                let count = count.ok_or_else(|| {
                    TopicsError::Message("--alter requires --partitions".to_owned())
                })?;
                let added = self.assignment().get(*partitions..).unwrap_or_default();
                if added.is_empty() && self.replica_assignment.is_some() {
                    return Err(TopicsError::Message(format!(
                        "--replica-assignment has no new partition for topic {name}; list its \
                         {partitions} existing partitions first"
                    )));
                }
                topics::add_partitions(cluster, name, count, added, false).await
            };
            done.map_err(|error| without_subject(error, &format!("topic {name}")))?;
        }
        Ok(())
    }

    /// Returns the existing topics that the options select.
    async fn selected(&self, cluster: &Cluster) -> Result<Vec<TopicListing>, TopicsError> {
        let id = self.topic_id()?;
        let pattern = self.topic.as_deref().filter(|_| id.is_none()).map(include_list);
        let pattern = pattern.transpose().map_err(TopicsError::Message)?;
        let mut all = topics::list(cluster).await?;
        all.retain(|topic| {
            !(self.exclude_internal && topic.is_internal)
                && id.is_none_or(|id| id == topic.id)
                && pattern.as_ref().is_none_or(|pattern| pattern.matches(&topic.name))
        });
        Ok(all)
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
            assignment: self.assignment().to_vec(),
        })
    }
}

/// Parses a comma-separated list of regular expressions, as Kafka's tools do. The comma in `a{1,2}` is no separator.
pub(super) fn include_list(text: &str) -> Result<Pattern, String> {
    let expression = split_lists(&[text.replace(' ', "")]).join("|");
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
