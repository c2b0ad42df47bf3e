//! `barnabas topic create`: creates topics.

use broker_admin::topics;
use broker_admin::topics::{CreatedTopic, NewTopic};
use broker_client::cluster::ClusterError;
use clap::Args;
use protocol_codec::ErrorCode;

use super::assignment::{ReplicaAssignment, parse_assignment};
use super::counted;
use crate::cli::config_risks;
use crate::cli::failure::{Failure, collect_results};
use crate::cli::schema::warn_of_unchecked;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable, parse_config};
use crate::cli::style::{print_done, print_dry_run};

#[derive(Debug, Args)]
pub(in crate::cli) struct CreateArgs {
    /// The topics to create.
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,
    /// Number of partitions [default: the cluster's num.partitions, or for a schedule topic those of its target].
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replication factor [default: the cluster's default.replication.factor].
    #[arg(short, long, alias = "replication-factor", value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// The brokers of each partition, preferred leader first. 1:2,2:3 places partition 0 on brokers 1 and 2, and
    /// partition 1 on brokers 2 and 3.
    #[arg(long, value_name = "LIST", value_parser = parse_assignment, conflicts_with_all = ["partitions", "replicas"])]
    replica_assignment: Option<ReplicaAssignment>,
    /// Set a topic config. May be repeated.
    #[arg(long, visible_alias = "config", value_name = "KEY=VALUE", value_parser = parse_config)]
    set: Vec<(String, String)>,
    /// Skip topics that already exist instead of failing.
    #[arg(long)]
    if_not_exists: bool,
    /// Validate the request without creating anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl CreateArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        self.cluster.run(async |cluster| {
            let mut attempts = Vec::new();
            for name in &self.topics {
                let created = topics::create(&cluster, &self.topic(name), self.dry_run).await;
                if !(self.if_not_exists && created.as_ref().is_err_and(already_exists)) {
                    attempts.push(created.map_err(Failure::from));
                }
            }
            let (created, failed) = collect_results(attempts);
            self.output.show(&created)?;
            if self.dry_run {
                print_dry_run();
            } else {
                created
                    .iter()
                    .for_each(|topic| print_done(&format!("Created topic {}.", topic.name)));
            }
            if !created.is_empty() {
                config_risks::print_notices(&cluster, &self.set).await;
            }
            for topic in &created {
                warn_of_unchecked(&cluster, &topic.name, &self.set).await;
            }
            failed
        })
    }

    fn topic(&self, name: &str) -> NewTopic {
        NewTopic {
            name: name.to_owned(),
            partitions: self.partitions,
            replication_factor: self.replicas,
            configs: self.set.iter().cloned().collect(),
            assignment: self.replica_assignment.clone().unwrap_or_default().0,
        }
    }
}

fn already_exists(error: &ClusterError) -> bool {
    error.code() == Some(ErrorCode::TopicAlreadyExists)
}

impl Printable for Vec<CreatedTopic> {
    fn text(&self) -> String {
        self.iter().map(|topic| format!("{}\n", line(topic))).collect()
    }
}

/// Formats a topic as `orders: 3 partitions, 2 replicas`.
fn line(topic: &CreatedTopic) -> String {
    let partitions = topic.partitions.map(|count| format!(": {}", counted(count, "partition")));
    let replicas = topic.replication_factor.map(|count| format!(", {}", counted(count, "replica")));
    format!("{}{}{}", topic.name, partitions.unwrap_or_default(), replicas.unwrap_or_default())
}
