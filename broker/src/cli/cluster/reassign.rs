//! `barnabas cluster reassign`: starts, lists, throttles and cancels partition reassignments.

use std::collections::BTreeSet;
use std::str::FromStr;

use broker_client::admin::placement;
use broker_client::admin::placement::{Goal, Move, Placement};
use broker_client::admin::throttle;
use broker_client::cluster::Cluster;
use clap::{ArgGroup, Args};
use storage::TopicPartition;

use super::moving::{self, RackArgs};
use super::throttling::{ThrottleArgs, topics};
use crate::cli::chosen::{self, Chosen};
use crate::cli::consent::ConsentArgs;
use crate::cli::failure::Failure;
use crate::cli::output::complain;
use crate::cli::session::{ClusterArgs, OutputArgs};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("goal").multiple(true))]
pub(in crate::cli) struct ReassignArgs {
    /// Topics or partitions to reassign [default: all].
    #[arg(value_name = "TOPIC[:N,N]")]
    topics: Vec<Chosen>,
    /// Balance the replicas across exactly these brokers; "all" selects every online broker.
    #[arg(long, value_name = "ID,ID", group = "goal")]
    brokers: Option<Brokers>,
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
    consent: ConsentArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Brokers {
    All,
    These(BTreeSet<i32>),
}

impl FromStr for Brokers {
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
            let now = placement::look(&cluster).await?;
            let partitions = if self.topics.is_empty() {
                now.replicas.keys().cloned().collect()
            } else {
                chosen::partitions(&cluster, &self.topics).await?.into_iter().collect()
            };
            let has_goal = self.brokers.is_some() || !self.drain.is_empty();
            let goes_on = if has_goal || self.replicas.is_some() {
                self.begin(&cluster, &now, &partitions).await?
            } else {
                self.go_on(&cluster, now, &partitions).await?
            };
            if self.wait {
                let waited = moving::wait(&cluster, &partitions, self.cluster.patience()).await;
                waited.inspect_err(|_| self.throttle.remind())?;
                self.throttle.lift(&cluster, &partitions).await?;
            } else if goes_on {
                self.throttle.remind();
            }
            Ok(())
        })
    }

    /// Plans and starts the reassignments. Returns whether any were started.
    async fn begin(
        &self,
        cluster: &Cluster,
        now: &Placement,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<bool, Failure> {
        let goal = match &self.brokers {
            Some(Brokers::All) => Goal::Spread(self.all(now, partitions)?),
            Some(Brokers::These(ids)) => Goal::Spread(ids.clone()),
            None => Goal::Leave(self.drain.iter().copied().collect()),
        };
        let (planned, shown) =
            moving::plan(cluster, now, partitions, &goal, self.replicas, &self.racks).await?;
        if planned.is_empty() {
            complain("no partitions need to be reassigned");
            self.output.show(&shown)?;
            return Ok(false);
        }
        let goes_on = self.consent.ask(&shown, &self.output, "Start these reassignments?")?;
        if goes_on {
            self.throttle.apply(cluster, now, &planned).await?;
            moving::begin(cluster, &planned).await?;
        }
        Ok(goes_on)
    }

    /// Returns all online brokers. Fails if an offline broker has replicas, because it would be drained by accident.
    fn all(
        &self,
        now: &Placement,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<BTreeSet<i32>, Failure> {
        let ids: BTreeSet<i32> = now.brokers.iter().map(|one| one.id).collect();
        let mut holders = partitions.iter().filter_map(|one| now.replicas.get(one)).flatten();
        match holders.find(|id| !ids.contains(id)) {
            Some(away) => Err(Failure::new(format!(
                "broker {away} is offline; start it first, or list the target brokers explicitly \
                 to copy its replicas to them"
            ))),
            None => Ok(ids),
        }
    }

    /// Lists the ongoing reassignments, then throttles or cancels them. Returns false for a dry run.
    async fn go_on(
        &self,
        cluster: &Cluster,
        mut now: Placement,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<bool, Failure> {
        now.moves.retain(|partition, _| partitions.contains(partition));
        now.replicas.retain(|partition, _| partitions.contains(partition));
        let shown: Vec<Move> = now.moves.values().cloned().collect();
        let goes_on = self.consent.tell(&shown, &self.output)?;
        if !goes_on {
            return Ok(false);
        }
        if self.cancel && !now.moves.is_empty() {
            let back = now.moves.keys().map(|partition| (partition.clone(), None)).collect();
            placement::reassign(cluster, &back).await?;
            let topics = topics(now.moves.keys());
            if !throttle::limited(cluster, &topics).await?.is_empty() {
                throttle::lift(cluster, &topics).await?;
            }
            return Ok(true);
        }
        self.throttle.apply(cluster, &now, &now.replicas).await?;
        Ok(true)
    }
}
