//! `barnabas cluster elect`: runs preferred and unclean leader elections.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_admin::placement::{ElectionType, Placement};
use broker_admin::{brokers, placement};
use broker_client::cluster::Cluster;
use broker_client::list_offsets::{self, Isolation, OffsetQueries};
use clap::Args;
use protocol_codec::ErrorCode;
use protocol_codec::codes::offset_spec;
use serde::Serialize;
use storage::TopicPartition;
use tokio::time::{Instant, sleep};

use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::{Failure, collect_results};
use crate::cli::partition_selector::{self, PartitionSelector};
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::style::{counted, print_done};
use crate::cli::table::{heading, table};

/// The time in which an elected replica must have opened its log.
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Args)]
pub(in crate::cli) struct ElectArgs {
    /// Topics or partitions to run the election for [default: all].
    #[arg(value_name = "TOPIC[:N,N]")]
    topics: Vec<PartitionSelector>,
    /// Elect the first replica of each partition if it is in sync. This is the default and loses no data.
    #[arg(long)]
    preferred: bool,
    /// Elect the most complete running replica of partitions without a leader. Records that it lacks are lost.
    #[arg(long, conflicts_with = "preferred")]
    unclean: bool,
    #[command(flatten)]
    consent: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// A planned leader change.
#[derive(Debug, Serialize)]
struct LeaderChange {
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
            let current = placement::describe(&cluster).await?;
            let partitions: BTreeSet<TopicPartition> = if self.topics.is_empty() {
                current.replicas.keys().cloned().collect()
            } else {
                partition_selector::partitions(&cluster, &self.topics).await?.into_iter().collect()
            };
            let mut elected: Vec<LeaderChange> =
                partitions.iter().filter_map(|item| self.change(&current, item)).collect();
            for broker in brokers::describe(&cluster).await?.brokers {
                elected.retain(|it| !(broker.barnabas_maintenance && it.new_leader == Some(broker.broker_id)));
            }
            let is_confirmed = if self.unclean && !elected.is_empty() {
                let prompt = "Elect out-of-sync replicas and lose the records that they lack?";
                self.consent.confirm(&elected, &self.output, prompt)?
            } else {
                self.consent.announce(&elected, &self.output)?
            };
            if !is_confirmed || elected.is_empty() {
                return Ok(());
            }
            let election =
                if self.unclean { ElectionType::Unclean } else { ElectionType::Preferred };
            let partition = |item: &LeaderChange| TopicPartition::new(&*item.topic, item.partition);
            let partitions = elected.iter().map(partition).collect();
            let results = placement::elect(&cluster, election, &partitions).await?;
            let accepted = results.iter().filter(|it| it.1.is_ok()).map(|it| it.0.clone());
            let leaderless = leaderless(&cluster, election, accepted.collect()).await?;
            let verify = |(name, result): (TopicPartition, Result<(), _>)| match result {
                Ok(()) if leaderless.contains(&name) => Err(Failure::new(format!(
                    "{name} still has no leader {LEADER_TIMEOUT:?} after the election; its replica may be unable to \
                     open its files, for example on a full disk. Check the broker's log, run barnabas doctor, and \
                     repeat the election once the cause is fixed"
                ))),
                result => result.map_err(Failure::from),
            };
            let attempts = results.into_iter().map(verify).collect();
            let (succeeded, failed) = collect_results(attempts);
            if !succeeded.is_empty() {
                print_done(&format!("Elected {}.", counted(succeeded.len(), "leader")));
            }
            failed
        })
    }

    /// Returns the leader change for a partition, if it needs one.
    fn change(&self, current: &Placement, partition: &TopicPartition) -> Option<LeaderChange> {
        let leader = current.leaders.get(partition).copied();
        let new_leader =
            current.replicas.get(partition).and_then(|replicas| replicas.first()).copied();
        let new_leader = new_leader.filter(|_| !self.unclean);
        let is_due = if self.unclean { leader.is_none() } else { leader != new_leader };
        is_due.then(|| LeaderChange {
            topic: partition.topic.to_string(),
            partition: partition.partition,
            leader,
            new_leader,
        })
    }
}

/// Returns the `partitions` that have no working leader after [`LEADER_TIMEOUT`].
async fn leaderless(
    cluster: &Cluster,
    election: ElectionType,
    mut partitions: Vec<TopicPartition>,
) -> Result<Vec<TopicPartition>, Failure> {
    let deadline = Instant::now() + LEADER_TIMEOUT;
    loop {
        let leaders = placement::describe(cluster).await?.leaders;
        let serving = serving(cluster, &partitions, &leaders).await;
        partitions.retain(|partition| !serving.contains(partition));
        if partitions.is_empty() || Instant::now() >= deadline {
            return Ok(partitions);
        }
        sleep(super::WAIT_INTERVAL).await;
        // A replica that has just restarted is the leader until it reports its damage, so an unclean election may have
        // done nothing. A second preferred election would undo the resignation of a leader that cannot serve.
        if election == ElectionType::Unclean {
            placement::elect(cluster, election, &partitions.iter().cloned().collect()).await?;
        }
    }
}

/// Returns the `partitions` whose leader responds to ListOffsets. The metadata also names a leader that cannot open its log.
async fn serving(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    leaders: &BTreeMap<TopicPartition, i32>,
) -> BTreeSet<TopicPartition> {
    let mut queries = OffsetQueries::new();
    for (partition, leader) in partitions.iter().filter_map(|it| leaders.get_key_value(it)) {
        queries.entry(*leader).or_default().push((partition.clone(), offset_spec::EARLIEST));
    }
    let request = |(leader, led): (_, Vec<_>)| {
        (leader, list_offsets::request(&led, Isolation::ReadUncommitted))
    };
    let responses = cluster.send_to_each(queries.into_iter().map(request).collect()).await;
    let mut serving = BTreeSet::new();
    for topic in responses.into_iter().filter_map(|(_, it)| it.ok()).flat_map(|it| it.topics) {
        let listed = topic.partitions.iter().filter(|it| it.error_code == ErrorCode::None.code());
        serving.extend(listed.map(|it| TopicPartition::new(&*topic.name, it.partition_index)));
    }
    serving
}

impl Printable for Vec<LeaderChange> {
    fn text(&self) -> String {
        if self.is_empty() {
            return "No partition needs an election.\n".to_owned();
        }
        let id = |id: Option<i32>, none: &str| id.map_or(none.to_owned(), |id| id.to_string());
        let mut rows = vec![heading(&["TOPIC", "PARTITION", "LEADER", "NEW"])];
        rows.extend(self.iter().map(|item| {
            let old = id(item.leader, "none");
            let new = id(item.new_leader, "any");
            vec![item.topic.clone(), item.partition.to_string(), old, new]
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}
