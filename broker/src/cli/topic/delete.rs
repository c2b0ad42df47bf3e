//! `barnabas topic delete`: deletes topics.

use broker_admin::schedule::{self, BrokerTopic};
use broker_admin::topics;
use broker_admin::topics::TopicDescription;
use broker_client::cluster::Cluster;
use clap::Args;
use controller::image::configs::DELETION_PROTECTION;
use node_common::internal_topics::is_reserved;
use node_common::pattern::Pattern;
use protocol_codec::ErrorCode;
use serde::Serialize;

use super::{format_sizes, sum_of_sizes};
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::{Failure, collect_results};
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::style::{escape_cell, print_done};
use crate::cli::table::{heading, table};

#[derive(Debug, Args)]
pub(in crate::cli) struct DeleteArgs {
    /// The topics to delete.
    #[arg(value_name = "TOPIC", required_unless_present = "regex")]
    topics: Vec<String>,
    /// Delete the topics whose whole name matches this regular expression, except _schemas and names that start with two underscores.
    #[arg(long, value_name = "REGEX", value_parser = Pattern::new, conflicts_with_all = ["topics", "allow_internal"])]
    regex: Option<Pattern>,
    /// Skip topics that do not exist instead of failing.
    #[arg(long)]
    if_exists: bool,
    /// Allow deleting an internal topic or _schemas, which can lose offsets, transactions or schemas.
    #[arg(long)]
    allow_internal: bool,
    #[command(flatten)]
    consent: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// A row of the deletion plan.
#[derive(Debug, Serialize)]
struct TopicToDelete {
    name: String,
    partitions: usize,
    size_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    remote_size_bytes: Option<u64>,
    /// The effects on scheduled delivery.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

impl DeleteArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        self.cluster.run(async |cluster| {
            let to_delete = self.find(&cluster).await?;
            if !self.allow_internal {
                to_delete.iter().try_for_each(|topic| topics::protect_internal(&topic.name))?;
            }
            check_unprotected(&cluster, &to_delete).await?;
            if to_delete.is_empty()
                || !self.consent.confirm(
                    &to_delete,
                    &self.output,
                    "Delete these topics and all their records?",
                )?
            {
                return Ok(());
            }
            let mut attempts = Vec::new();
            for topic in &to_delete {
                let deleted = topics::delete(&cluster, &topic.name).await.map_err(Failure::from);
                attempts
                    .push(deleted.map(|()| print_done(&format!("Deleted topic {}.", topic.name))));
            }
            collect_results(attempts).1
        })
    }

    async fn names(&self, cluster: &Cluster) -> Result<Vec<String>, Failure> {
        let Some(pattern) = &self.regex else { return Ok(self.topics.clone()) };
        // A script's "$PREFIX.*" must not delete everything if the variable is unset.
        if pattern.matches("") {
            return Err(Failure::new(
                "--regex matches the empty name, so a part of it may be missing; to delete all \
                 topics, use '.+'",
            ));
        }
        let all = topics::summaries(cluster, None).await?.into_iter().map(|it| it.topic.name);
        let names: Vec<String> =
            all.filter(|name| !is_reserved(name)).filter(|name| pattern.matches(name)).collect();
        if names.is_empty() && !self.if_exists {
            return Err(Failure::new(
                "no topic matches --regex; it must match the whole name, as in 'test-.*'",
            ));
        }
        Ok(names)
    }

    /// Looks up all topics first, so that nothing is deleted if one does not exist.
    async fn find(&self, cluster: &Cluster) -> Result<Vec<TopicToDelete>, Failure> {
        // The list is needed only for warnings, so its failure must not prevent a deletion.
        let mut found = Vec::new();
        let schedules = schedule::list(cluster).await.unwrap_or_default();
        let names = self.names(cluster).await?;
        for name in &names {
            match topics::describe(cluster, &[name]).await {
                Ok(described) => {
                    found.extend(described.iter().map(|it| summarize(it, &schedules, &names)))
                }
                Err(error)
                    if self.if_exists
                        && error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(found)
    }
}

/// Fails before any topic is deleted if one is protected. The controller also checks those whose configs the user may
/// not read.
async fn check_unprotected(cluster: &Cluster, topics: &[TopicToDelete]) -> Result<(), Failure> {
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let found =
        broker_admin::configs::describe_for_topics(cluster, &names, DELETION_PROTECTION).await?;
    for name in names {
        if found.get(name).is_some_and(|config| config.value.as_deref() == Some("true")) {
            return Err(Failure::new(format!(
                "topic {name} is protected from deletion; to delete it, first run barnabas config set \
                 --topic={name} {DELETION_PROTECTION}=false"
            )));
        }
    }
    Ok(())
}

fn summarize(
    topic: &TopicDescription,
    schedules: &[BrokerTopic],
    deleted: &[String],
) -> TopicToDelete {
    let warning = |BrokerTopic { topic: schedule, target, .. }: &BrokerTopic| {
        if *schedule == topic.name {
            Some(format!("The pending records of {schedule} will never be delivered to {target}."))
        } else {
            (*target == topic.name && !deleted.contains(schedule)).then(|| {
                format!(
                    "The schedule topic {schedule} cannot deliver while {target} does not exist."
                )
            })
        }
    };
    TopicToDelete {
        name: topic.name.clone(),
        partitions: topic.partitions.len(),
        size_bytes: sum_of_sizes(topic),
        remote_size_bytes: topic.remote_size_bytes,
        warnings: schedules.iter().filter_map(warning).collect(),
    }
}

impl Printable for Vec<TopicToDelete> {
    fn text(&self) -> String {
        let mut out = String::new();
        let mut rows = vec![heading(&["TOPIC", "PARTITIONS", "SIZE"])];
        rows.extend(self.iter().map(|topic| {
            let bytes = format_sizes(topic.size_bytes, topic.remote_size_bytes);
            vec![
                topic.name.clone(),
                topic.partitions.to_string(),
                bytes.unwrap_or_else(|| "-".to_owned()),
            ]
        }));
        table(&mut out, &rows);
        out.extend(
            self.iter().flat_map(|topic| &topic.warnings).map(|line| escape_cell(line) + "\n"),
        );
        out
    }
}
