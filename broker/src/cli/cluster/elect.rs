//! `barnabas cluster elect`: runs preferred and unclean leader elections.

use std::collections::BTreeSet;

use broker_client::admin::placement;
use broker_client::admin::placement::{Election, Placement};
use clap::Args;
use serde::Serialize;
use storage::TopicPartition;

use crate::cli::chosen::{self, Chosen};
use crate::cli::consent::ConsentArgs;
use crate::cli::failure::{Failure, settle};
use crate::cli::session::{ClusterArgs, OutputArgs, Shown};
use crate::cli::table::{heading, table};

#[derive(Debug, Args)]
pub(in crate::cli) struct ElectArgs {
    /// Topics or partitions to run the election for [default: all].
    #[arg(value_name = "TOPIC[:N,N]")]
    topics: Vec<Chosen>,
    /// Elect the first replica of each partition if it is in sync. This is the default and loses no data.
    #[arg(long)]
    preferred: bool,
    /// Elect the most complete running replica of partitions without a leader. Records that it lacks are lost.
    #[arg(long, conflicts_with = "preferred")]
    unclean: bool,
    #[command(flatten)]
    consent: ConsentArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// A planned leader change.
#[derive(Debug, Serialize)]
struct Elected {
    topic: String,
    partition: i32,
    /// `None` if the partition has no leader.
    leader: Option<i32>,
    /// `None` in an unclean election, where the controller chooses.
    new_leader: Option<i32>,
}

impl ElectArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        self.cluster.run(async |cluster| {
            let now = placement::look(&cluster).await?;
            let partitions: BTreeSet<TopicPartition> = if self.topics.is_empty() {
                now.replicas.keys().cloned().collect()
            } else {
                chosen::partitions(&cluster, &self.topics).await?.into_iter().collect()
            };
            let elected: Vec<Elected> =
                partitions.iter().filter_map(|one| self.change(&now, one)).collect();
            let is_wanted = if self.unclean && !elected.is_empty() {
                let question = "Elect out-of-sync replicas and lose the records that they lack?";
                self.consent.ask(&elected, &self.output, question)?
            } else {
                self.consent.tell(&elected, &self.output)?
            };
            if !is_wanted || elected.is_empty() {
                return Ok(());
            }
            let election = if self.unclean { Election::Unclean } else { Election::Preferred };
            let partition = |one: &Elected| TopicPartition::new(&*one.topic, one.partition);
            let partitions = elected.iter().map(partition).collect();
            let results = placement::elect(&cluster, election, &partitions).await?;
            settle(results.into_values().map(|one| one.map_err(Failure::from)).collect()).1
        })
    }

    /// Returns the leader change for a partition, if it needs one.
    fn change(&self, now: &Placement, partition: &TopicPartition) -> Option<Elected> {
        let leader = now.leaders.get(partition).copied();
        let new_leader = now.replicas.get(partition).and_then(|replicas| replicas.first()).copied();
        let new_leader = new_leader.filter(|_| !self.unclean);
        let is_due = if self.unclean { leader.is_none() } else { leader != new_leader };
        is_due.then(|| Elected {
            topic: partition.topic.to_string(),
            partition: partition.partition,
            leader,
            new_leader,
        })
    }
}

impl Shown for Vec<Elected> {
    fn text(&self) -> String {
        let id = |id: Option<i32>, none: &str| id.map_or(none.to_owned(), |id| id.to_string());
        let mut rows = vec![heading(&["TOPIC", "PARTITION", "LEADER", "NEW"])];
        rows.extend(self.iter().map(|one| {
            let (old, new) = (id(one.leader, "none"), id(one.new_leader, "any"));
            vec![one.topic.clone(), one.partition.to_string(), old, new]
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}
