//! `barnabas group describe`: shows a group's members, assignments and lag, and the causes of that lag.

use std::fmt::Write as _;

use broker_admin::configs;
use broker_admin::configs::ConfigTarget;
use broker_admin::groups;
use broker_admin::groups::{GroupDescription, GroupKind, GroupLag, LagCause, MemberDescription};
use broker_client::cluster::Cluster;
use clap::Args;
use serde::Serialize;

use super::lag::{at_least, number, time_lag};
use super::no_such_group;
use crate::cli::failure::Failure;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::style::{Style, escape_cell};
use crate::cli::table::{Row, heading, table};

#[derive(Debug, Args)]
pub(in crate::cli) struct DescribeArgs {
    /// The group to describe.
    group: String,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// A group's description and lag.
#[derive(Debug, Serialize)]
struct GroupDetails {
    #[serde(flatten)]
    group: GroupDescription,
    lag: Option<i64>,
    time_lag_ms: Option<i64>,
    topics: Vec<groups::TopicLag>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    causes: Vec<LagCause>,
    /// For a share group, where it starts in a newly subscribed topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    auto_offset_reset: Option<String>,
    /// For a share group, whether it delivers the records of each key in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_order: Option<bool>,
}

const OFFSET_RESET: &str = "share.auto.offset.reset";
const KEY_ORDER: &str = "barnabas.share.key.order.enable";

/// Returns `None` if this is not a share group or the user may not describe its configs.
async fn share_config(cluster: &Cluster, group: &GroupDescription, key: &str) -> Option<String> {
    if group.kind != Some(GroupKind::Share) {
        return None;
    }
    configs::value(cluster, &ConfigTarget::Group(group.group.clone()), key).await
}

impl DescribeArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let described = self.cluster.run(async |cluster| {
            let group = groups::describe(&cluster, &self.group).await?;
            let lag = groups::lag(&cluster, std::slice::from_ref(&self.group)).await?;
            let mut lag = lag.into_iter().next().unwrap_or_default();
            if !group.exists() && lag.topics.is_empty() {
                return Err(no_such_group(&self.group));
            }
            groups::add_causes(&cluster, &mut lag).await?;
            let GroupLag { lag, time_lag_ms, topics, causes, .. } = lag;
            let auto_offset_reset = share_config(&cluster, &group, OFFSET_RESET).await;
            let key_order = share_config(&cluster, &group, KEY_ORDER).await;
            let key_order = key_order.map(|value| value.eq_ignore_ascii_case("true"));
            Ok(GroupDetails {
                group,
                lag,
                time_lag_ms,
                topics,
                causes,
                auto_offset_reset,
                key_order,
            })
        })?;
        self.output.show(&described)
    }
}

impl Printable for GroupDetails {
    fn text(&self) -> String {
        let mut out = String::new();
        // Writing to a string cannot fail.
        let _ = writeln!(
            out,
            "Group {}: {}, lag {}",
            escape_cell(&self.group.group),
            self.group.state,
            at_least(self.lag, self.topics.iter().flat_map(groups::TopicLag::leaderless))
        );
        if self.auto_offset_reset.as_deref() == Some("latest") {
            let _ = writeln!(
                out,
                "The group starts at the end of each topic ({OFFSET_RESET}=latest). Use `barnabas \
                 group seek` to read older records."
            );
        }
        if self.key_order == Some(true) {
            let _ =
                writeln!(out, "The records of each key are delivered in order ({KEY_ORDER}=true).");
        }
        if !self.group.members.is_empty() {
            out.push('\n');
            let mut rows = vec![heading(&["MEMBER", "CLIENT", "HOST", "ASSIGNMENT"])];
            rows.extend(self.group.members.iter().map(member));
            table(&mut out, &rows);
        }
        if !self.topics.is_empty() {
            out.push('\n');
            table(&mut out, &self.partitions());
        }
        for cause in &self.causes {
            let _ = writeln!(
                out,
                "\n{} ({}): {}.",
                cause.scope(),
                name(cause),
                escape_cell(&cause.message)
            );
            for step in &cause.steps {
                let _ = writeln!(
                    out,
                    "  # {}\n  {}",
                    escape_cell(&step.purpose),
                    escape_cell(&step.command)
                );
            }
        }
        out
    }
}

impl GroupDetails {
    fn partitions(&self) -> Vec<Row> {
        let mut rows = vec![heading(&[
            "TOPIC",
            "PARTITION",
            "COMMITTED",
            "END",
            "LAG",
            "TIME LAG",
            "CAUSE",
            "MEMBER",
        ])];
        for topic in &self.topics {
            rows.extend(topic.partitions.iter().map(|entry| {
                vec![
                    topic.topic.clone(),
                    entry.partition.to_string(),
                    number(entry.committed_offset),
                    number(entry.end_offset),
                    number(entry.lag),
                    time_lag(entry.time_lag_ms),
                    entry.cause.clone().unwrap_or_else(|| "-".to_owned()),
                    match (&entry.member, entry.members) {
                        (Some(member), _) => member.clone(),
                        (None, 0) => "-".to_owned(),
                        (None, members) => format!("{members} members"),
                    },
                ]
            }));
        }
        rows
    }
}

fn name(cause: &LagCause) -> String {
    if cause.is_problem { Style::Bad.paint(&cause.cause) } else { cause.cause.clone() }
}

fn member(member: &MemberDescription) -> Row {
    let assignment = |(topic, numbers): (&String, &Vec<i32>)| {
        let numbers: Vec<String> = numbers.iter().map(ToString::to_string).collect();
        format!("{topic}:{}", numbers.join(","))
    };
    let assignment: Vec<String> = member.assigned.iter().map(assignment).collect();
    let assignment = if assignment.is_empty() { "-".to_owned() } else { assignment.join(" ") };
    vec![member.member.clone(), member.client_id.clone(), member.host.clone(), assignment]
}
