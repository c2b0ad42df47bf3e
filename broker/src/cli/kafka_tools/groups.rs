//! Emulates `kafka-consumer-groups`. Like Kafka's tool, it prints failures to stdout and still exits with 0.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_admin::groups::{self, GroupDescription, GroupKind};
use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use broker_client::group_offsets;
use clap::{ArgGroup, Parser};
use node_common::pattern::Pattern;
use protocol_codec::messages::find_coordinator;

use super::group_plan::{self, Plan};
use super::group_reset::{self, ResetTarget};
use super::group_tables::{self as tables, Details};
use super::nodes::{ConnectionArgs, DEFAULT_TIMEOUT};
use super::{ToolOptions, group_delete, print};
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::style::escape_cell;

/// Manage consumer groups (compatible with kafka-consumer-groups.sh).
#[derive(Debug, Parser)]
#[command(
    group = ArgGroup::new("action").required(true).args(ACTIONS),
    mut_arg("bootstrap_server", |arg| arg.required(false).required_unless_present("validate_regex"))
)]
pub(super) struct Groups {
    #[command(flatten)]
    nodes: ConnectionArgs,
    #[arg(long)]
    list: bool,
    #[arg(long)]
    describe: bool,
    #[arg(long, requires = "ResetTarget")]
    reset_offsets: bool,
    /// Delete groups with all their offsets.
    #[arg(long, conflicts_with = "topic")]
    delete: bool,
    /// Delete the offsets of one group for some topics or partitions.
    #[arg(long)]
    delete_offsets: bool,
    /// Check the syntax of a regular expression for a subscription.
    #[arg(long, value_name = "REGEX", allow_hyphen_values = true)]
    validate_regex: Option<String>,
    #[arg(long)]
    group: Vec<String>,
    #[arg(long, conflicts_with = "group")]
    all_groups: bool,
    /// With --list, only list groups in these states.
    #[arg(long, num_args = 0..=1, default_missing_value = "", value_delimiter = ',')]
    state: Option<Vec<String>>,
    /// With --list, only list groups of these types.
    #[arg(long, num_args = 0..=1, default_missing_value = "", value_delimiter = ',')]
    r#type: Option<Vec<String>>,
    #[arg(long)]
    members: bool,
    #[arg(long)]
    offsets: bool,
    /// With --describe, also show epochs and assignments.
    #[arg(long)]
    verbose: bool,
    /// The offsets to reset or delete: TOPIC or TOPIC:0,1.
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
    /// Print the new offsets as CSV, for --from-file.
    #[arg(long)]
    export: bool,
    /// How long to wait for a broker and for each response.
    #[arg(long, value_name = "MS")]
    timeout: Option<u32>,
}

const ACTIONS: [&str; 6] =
    ["list", "describe", "reset_offsets", "delete", "delete_offsets", "validate_regex"];

const STATES: [&str; 7] = [
    "Assigning",
    "CompletingRebalance",
    "Dead",
    "Empty",
    "PreparingRebalance",
    "Reconciling",
    "Stable",
];

impl ToolOptions for Groups {
    fn run(self) -> Result<(), Failure> {
        if let Some(text) = &self.validate_regex {
            return print(&validate_regex(text));
        }
        self.check_options()?;
        // Unlike in Kafka, an invalid file sets the exit code, so that a script does not go on without its offsets.
        let file = self.target.from_file.as_deref();
        let file = file.map(|file| group_plan::read(file, self.only_group()));
        let file = file.transpose().map_err(Failure::new)?;
        let timeout = self.timeout.map_or(DEFAULT_TIMEOUT, |ms| Duration::from_millis(ms.into()));
        let output = self.nodes.run_within(timeout, async |cluster| {
            let mut groups = Vec::new();
            if self.all_groups || self.list {
                groups = groups::list(&cluster).await?;
                // Share and streams groups have their own tools.
                groups.retain(|listing| matches!(&*listing.protocol, "consumer" | ""));
            }
            if self.list {
                return Ok(tables::list(&groups, self.r#type.as_deref(), self.state.as_deref()));
            }
            let names = if self.all_groups {
                groups.into_iter().map(|listing| listing.group).collect()
            } else {
                self.group.clone()
            };
            let done = match self.only_group() {
                Some(group) if self.delete_offsets => {
                    group_delete::delete_offsets(&cluster, group, &self.topic).await
                }
                _ if self.delete => Ok(group_delete::delete(&cluster, &names).await),
                _ if self.reset_offsets => self.reset(&cluster, &names, file.as_ref()).await,
                _ => self.describe(&cluster, &names).await,
            };
            Ok(done.unwrap_or_else(|error| {
                let error = escape_cell(&error.to_string());
                format!("\nError: Executing consumer group command failed due to {error}\n")
            }))
        });
        print(&output?)
    }
}

fn validate_regex(text: &str) -> String {
    let verdict = match Pattern::new(text) {
        Ok(_) => "valid".to_owned(),
        Err(error) => format!("invalid: {error}"),
    };
    format!("The regular expression `{text}` is {verdict}.\n")
}

impl Groups {
    fn only_group(&self) -> Option<&str> {
        self.group.first().filter(|_| self.group.len() == 1).map(String::as_str)
    }

    fn check_options(&self) -> Result<(), Failure> {
        if !self.list && self.group.is_empty() && !self.all_groups {
            return Err(Failure::new("--group or --all-groups is required"));
        }
        let has_scope = !self.topic.is_empty() || self.all_topics;
        if self.reset_offsets && !has_scope && self.target.from_file.is_none() {
            return Err(Failure::new("--reset-offsets requires --topic or --all-topics"));
        }
        if self.delete_offsets && (self.only_group().is_none() || self.topic.is_empty()) {
            return Err(Failure::new("--delete-offsets requires --topic and exactly one --group"));
        }
        if self.dry_run && (self.delete || self.delete_offsets) {
            return Err(Failure::new("a deletion has no dry run; remove --dry-run to delete"));
        }
        let filters = [
            ("--state", &self.state, &STATES[..]),
            ("--type", &self.r#type, &["Classic", "Consumer"]),
        ];
        for (option, values, valid) in filters {
            let is_valid = |value: &&String| {
                value.is_empty() || valid.iter().any(|it| it.eq_ignore_ascii_case(value.trim()))
            };
            if let Some(value) = values.iter().flatten().find(|value| !is_valid(value)) {
                let valid = valid.join(", ");
                return Err(Failure::new(format!("invalid {option} {value}; expected {valid}")));
            }
        }
        Ok(())
    }

    async fn reset(
        &self,
        cluster: &Cluster,
        names: &[String],
        file: Option<&Plan>,
    ) -> Result<String, ClusterError> {
        if !self.execute && !self.dry_run {
            print_stderr("this is a dry run; add --execute to reset the offsets");
        }
        let groups = (names, file);
        let (plan, errors) =
            group_reset::reset(cluster, groups, &self.topic, &self.target, self.execute).await?;
        Ok(errors
            + &match self.export {
                true => group_plan::export(&plan, self.only_group().is_none()),
                false => tables::new_offsets(&plan),
            })
    }

    async fn describe(&self, cluster: &Cluster, names: &[String]) -> Result<String, ClusterError> {
        let mut text = String::new();
        for name in names {
            let group = groups::describe_consumers(cluster, name).await?;
            if !group.exists() {
                let name = escape_cell(name);
                return Ok(format!(
                    "\nError: Executing consumer group command failed due to \
                     {NOT_FOUND}: Group {name} not found.\n"
                ));
            }
            tables::warn_about_state(&group);
            let details = if self.verbose { Some(details(cluster, &group).await?) } else { None };
            text += &if self.members {
                tables::members(&group, details.as_ref())
            } else if self.state.is_some() {
                tables::state(&group, &coordinator(cluster, name).await?, details.as_ref())
            } else {
                let lag = groups::lag(cluster, std::slice::from_ref(name)).await?;
                tables::offsets(&group, &lag, details.as_ref())
            };
        }
        Ok(text)
    }
}

const NOT_FOUND: &str = "org.apache.kafka.common.errors.GroupIdNotFoundException";

async fn details(cluster: &Cluster, group: &GroupDescription) -> Result<Details, ClusterError> {
    let name = &*group.group;
    let at = group_offsets::at_coordinator(name);
    let committed = || group_offsets::committed(cluster, at, BTreeMap::new(), false);
    let mut details = Details { committed: cluster.retry(committed).await?, consumer_group: None };
    if group.kind == Some(GroupKind::Consumer) {
        details.consumer_group =
            Some(cluster.retry(|| groups::consumer_group(cluster, name)).await?);
    }
    Ok(details)
}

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
