//! Emulates `kafka-consumer-groups`. Like Kafka's tool, it prints failures to stdout and still exits with 0.

use broker_admin::groups;
use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use clap::{ArgGroup, Parser};
use protocol_codec::ErrorCode;
use protocol_codec::messages::find_coordinator;

use super::group_reset::{self, ResetTarget};
use super::nodes::ConnectionArgs;
use super::{ToolOptions, group_tables as tables, print, without_subject};
use crate::cli::failure::Failure;

/// Manage consumer groups (compatible with kafka-consumer-groups.sh).
#[derive(Debug, Parser)]
#[command(group = ArgGroup::new("action").required(true).args(["list", "describe", "reset_offsets", "delete"]))]
pub(super) struct Groups {
    #[command(flatten)]
    nodes: ConnectionArgs,
    #[arg(long)]
    list: bool,
    #[arg(long)]
    describe: bool,
    #[arg(long, requires = "ResetTarget")]
    reset_offsets: bool,
    #[arg(long)]
    delete: bool,
    #[arg(long)]
    group: Vec<String>,
    #[arg(long, conflicts_with = "group")]
    all_groups: bool,
    /// With --list, only list groups in these states.
    #[arg(long, num_args = 0..=1, default_missing_value = "", value_delimiter = ',')]
    state: Option<Vec<String>>,
    #[arg(long)]
    members: bool,
    #[arg(long)]
    offsets: bool,
    /// The topic to reset: TOPIC or TOPIC:0,1.
    #[arg(long)]
    topic: Vec<String>,
    #[arg(long, conflicts_with = "topic")]
    all_topics: bool,
    #[command(flatten)]
    target: ResetTarget,
    #[arg(long)]
    execute: bool,
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Accepted for compatibility and ignored.
    #[arg(long, value_name = "MS")]
    timeout: Option<u64>,
}

impl ToolOptions for Groups {
    fn run(self) -> Result<(), Failure> {
        if !self.list && self.group.is_empty() && !self.all_groups {
            return Err(Failure::new("--group or --all-groups is required"));
        }
        if self.reset_offsets && self.topic.is_empty() && !self.all_topics {
            return Err(Failure::new("--reset-offsets requires --topic or --all-topics"));
        }
        let output = self.nodes.run(async |cluster| {
            let groups = if self.all_groups || self.list {
                let all = groups::list(&cluster).await?;
                all.into_iter().filter(groups::GroupListing::reads_partitions).collect()
            } else {
                Vec::new()
            };
            if self.list {
                return Ok(tables::list(&groups, self.state.as_deref()));
            }
            let names = if self.all_groups {
                groups.into_iter().map(|listing| listing.group).collect()
            } else {
                self.group.clone()
            };
            let done = if self.delete {
                Ok(delete(&cluster, &names).await)
            } else if self.reset_offsets {
                group_reset::reset(&cluster, &names, &self.topic, &self.target, self.execute).await
            } else {
                self.describe(&cluster, &names).await
            };
            Ok(done.unwrap_or_else(|error| {
                format!("\nError: Executing consumer group command failed due to {error}\n")
            }))
        });
        print(&output?)
    }
}

impl Groups {
    async fn describe(&self, cluster: &Cluster, names: &[String]) -> Result<String, ClusterError> {
        let mut text = String::new();
        for name in names {
            let group = groups::describe_consumers(cluster, name).await?;
            if !group.exists() {
                return Ok(format!(
                    "\nError: Executing consumer group command failed due to \
                     {NOT_FOUND}: Group {name} not found.\n"
                ));
            }
            tables::warn_about_state(&group);
            text += &if self.members {
                tables::members(&group)
            } else if self.state.is_some() {
                tables::state(&group, &coordinator(cluster, name).await?)
            } else {
                let lag = groups::lag(cluster, std::slice::from_ref(name)).await?;
                tables::offsets(&group, &lag)
            };
        }
        Ok(text)
    }
}

const NOT_FOUND: &str = "org.apache.kafka.common.errors.GroupIdNotFoundException";

/// Formats the address and ID of a group's coordinator.
async fn coordinator(cluster: &Cluster, group: &str) -> Result<String, ClusterError> {
    /// The last version that takes a single key.
    const SINGLE_KEY_VERSION: i16 = 3;
    let request = find_coordinator::Request { key: group.into(), ..Default::default() };
    let attempt = || async {
        let response = cluster.send_up_to(SINGLE_KEY_VERSION, SendTo::Any, &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        Ok(format!("{}:{}  ({})", response.host, response.port, response.node_id))
    };
    cluster.retry(attempt).await
}

async fn delete(cluster: &Cluster, names: &[String]) -> String {
    let mut deleted = Vec::new();
    let mut failed = Vec::new();
    for name in names {
        match groups::delete(cluster, name).await {
            Ok(()) => deleted.push(format!("'{name}'")),
            Err(error) => {
                let reason = exception(&without_subject(error, &format!("group {name}")));
                failed.push(format!("\n* Group '{name}' could not be deleted due to: {reason}"));
            }
        }
    }
    let deleted = deleted.join(", ");
    if failed.is_empty() {
        return format!("Deletion of requested consumer groups ({deleted}) was successful.\n");
    }
    let mut text =
        format!("\nError: Deletion of some consumer groups failed:{}\n", failed.concat());
    if !deleted.is_empty() {
        text += &format!("\nThese consumer groups were deleted successfully: {deleted}\n");
    }
    text
}

/// Formats an error as the Java exception that Kafka's tool prints.
fn exception(error: &ClusterError) -> String {
    match error.code() {
        Some(ErrorCode::GroupIdNotFound) => format!("{NOT_FOUND}: The group id does not exist."),
        Some(ErrorCode::NonEmptyGroup) => {
            "org.apache.kafka.common.errors.GroupNotEmptyException: The group is not empty."
                .to_owned()
        }
        _ => error.to_string(),
    }
}
