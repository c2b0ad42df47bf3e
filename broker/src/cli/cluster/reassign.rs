//! `barnabas cluster reassign`: starts, lists, throttles and cancels partition reassignments.

use std::collections::BTreeSet;
use std::str::FromStr;

use broker_client::admin::placement;
use broker_client::admin::placement::{Placement, PlanGoal, Reassignment};
use broker_client::admin::throttle;
use broker_client::cluster::Cluster;
use clap::{ArgGroup, Args};
use storage::TopicPartition;

use super::reassignment::{self, RackArgs};
use super::throttling::{ThrottleArgs, topics};
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::partition_selector::{self, PartitionSelector};
use crate::cli::session::{ClusterArgs, OutputArgs};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("goal").multiple(true))]
pub(in crate::cli) struct ReassignArgs {
    /// Topics or partitions to reassign [default: all].
    #[arg(value_name = "TOPIC[:N,N]")]
    topics: Vec<PartitionSelector>,
    /// Balance the replicas across exactly these brokers; "all" selects every online broker.
    #[arg(long, value_name = "ID,ID", group = "goal")]
    brokers: Option<BrokerSelection>,
    /// Move the replicas off this broker and leave the other replicas unchanged. May be repeated.
    #[arg(long, value_name = "ID", group = "goal", conflicts_with = "brokers")]
    drain: Vec<i32>,
    /// New replication factor.
    #[arg(long, value_name = "N", group = "goal", value_parser = at_least_one)]
    replicas: Option<usize>,
    /// Cancel ongoing reassignments. Their partitions keep the original replicas.
    #[arg(long, conflicts_with_all = ["goal", "throttle"])]
    cancel: bool,
    /// Wait for the reassignments to complete. Fails if a required broker is offline for longer than --timeout.
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
    #[command(flatten)]
    racks: RackArgs,
    #[command(flatten)]
    throttle: ThrottleArgs,
    #[command(flatten)]
    consent: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum BrokerSelection {
    All,
    These(BTreeSet<i32>),
}

impl FromStr for BrokerSelection {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "all" {
            return Ok(Self::All);
        }
        let ids = text.split(',').map(|id| id.trim().parse());
        let ids: Result<BTreeSet<i32>, _> = ids.collect();
        ids.map(Self::These).map_err(|_| {
            format!("invalid value {text}; expected \"all\" or broker IDs such as 1,2,3")
        })
    }
}

fn at_least_one(text: &str) -> Result<usize, String> {
    let count = text.parse().ok().filter(|count| *count > 0);
    count.ok_or_else(|| format!("invalid replication factor {text}; expected a positive integer"))
}

impl ReassignArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        self.cluster.run(async |cluster| {
            let current = placement::describe(&cluster).await?;
            let partitions = if self.topics.is_empty() {
                current.replicas.keys().cloned().collect()
            } else {
                partition_selector::partitions(&cluster, &self.topics).await?.into_iter().collect()
            };
            let has_goal = self.brokers.is_some() || !self.drain.is_empty();
            let is_applied = if has_goal || self.replicas.is_some() {
                self.start(&cluster, &current, &partitions).await?
            } else {
                self.manage_ongoing(&cluster, current, &partitions).await?
            };
            if self.wait {
                let waited =
                    reassignment::wait(&cluster, &partitions, self.cluster.timeout()).await;
                waited.inspect_err(|_| self.throttle.remind())?;
                self.throttle.lift(&cluster, &partitions).await?;
            } else if is_applied {
                self.throttle.remind();
            }
            Ok(())
        })
    }

    /// Plans and starts the reassignments. Returns whether any were started.
    async fn start(
        &self,
        cluster: &Cluster,
        current: &Placement,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<bool, Failure> {
        let goal = match &self.brokers {
            Some(BrokerSelection::All) => PlanGoal::Spread(self.all_brokers(current, partitions)?),
            Some(BrokerSelection::These(ids)) => PlanGoal::Spread(ids.clone()),
            None => PlanGoal::Drain(self.drain.iter().copied().collect()),
        };
        let (planned, shown) =
            reassignment::plan(cluster, current, partitions, &goal, self.replicas, &self.racks)
                .await?;
        if planned.is_empty() {
            print_stderr("no partitions need to be reassigned");
            self.output.show(&shown)?;
            return Ok(false);
        }
        let is_applied =
            self.consent.confirm(&shown, &self.output, "Start these reassignments?")?;
        if is_applied {
            self.throttle.apply(cluster, current, &planned).await?;
            reassignment::start(cluster, &planned).await?;
        }
        Ok(is_applied)
    }

    /// Returns all online brokers. Fails if an offline broker has replicas, because it would be drained by accident.
    fn all_brokers(
        &self,
        current: &Placement,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<BTreeSet<i32>, Failure> {
        let ids: BTreeSet<i32> = current.brokers.iter().map(|item| item.id).collect();
        let mut replicas =
            partitions.iter().filter_map(|item| current.replicas.get(item)).flatten();
        match replicas.find(|id| !ids.contains(id)) {
            Some(offline) => Err(Failure::new(format!(
                "broker {offline} is offline; start it first, or list the target brokers \
                 explicitly to copy its replicas to them"
            ))),
            None => Ok(ids),
        }
    }

    /// Lists the ongoing reassignments, then throttles or cancels them. Returns false for a dry run.
    async fn manage_ongoing(
        &self,
        cluster: &Cluster,
        mut current: Placement,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<bool, Failure> {
        current.reassignments.retain(|partition, _| partitions.contains(partition));
        current.replicas.retain(|partition, _| partitions.contains(partition));
        let shown: Vec<Reassignment> = current.reassignments.values().cloned().collect();
        let is_applied = self.consent.announce(&shown, &self.output)?;
        if !is_applied {
            return Ok(false);
        }
        if self.cancel && !current.reassignments.is_empty() {
            let cancellations =
                current.reassignments.keys().map(|partition| (partition.clone(), None)).collect();
            placement::reassign(cluster, &cancellations).await?;
            let topics = topics(current.reassignments.keys());
            if !throttle::throttled_topics(cluster, &topics).await?.is_empty() {
                throttle::remove(cluster, &topics).await?;
            }
            return Ok(true);
        }
        self.throttle.apply(cluster, &current, &current.replicas).await?;
        Ok(true)
    }
}
