//! `barnabas cluster reassign`: starts, lists and cancels partition reassignments.
//!
//! The balancer on the active controller computes the plan and executes it, so the command need not keep running.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use broker_admin::balancer::{
    self, Assignment, DrainOptions, MoveReason, MoveStatus, PartitionName, PlanGoal, PlanRequest,
};
use broker_admin::placement;
use broker_client::cluster::Cluster;
use clap::{ArgGroup, Args};
use node_common::bounded_file;
use node_common::logging::truncated;
use serde::Deserialize;

use super::moves::{self, Pending};
use super::plan::{self, PlanArgs};
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::partition_selector::{self, PartitionSelector};
use crate::cli::session::{ClusterArgs, OutputArgs};
use crate::cli::style::{counted, print_done};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("goal").multiple(true))]
pub(in crate::cli) struct ReassignArgs {
    /// Topics or partitions to reassign [default: all].
    #[arg(value_name = "TOPIC[:N,N]")]
    topics: Vec<PartitionSelector>,
    /// Balance the replicas across exactly these brokers; "all" selects every online broker that is not draining.
    #[arg(long, value_name = "ID,ID", group = "goal")]
    brokers: Option<BrokerSelection>,
    /// New replication factor.
    #[arg(long, value_name = "N", group = "goal", value_parser = at_least_one)]
    replicas: Option<usize>,
    /// Give each selected partition exactly these replicas, with the preferred leader first.
    #[arg(long, value_name = "ID,ID", value_delimiter = ',', group = "goal", requires = "topics")]
    #[arg(conflicts_with_all = ["brokers", "replicas"])]
    to: Vec<i32>,
    /// Read the replicas of each partition from a JSON file in the format of kafka-reassign-partitions.sh.
    #[arg(long, value_name = "FILE", group = "goal")]
    #[arg(conflicts_with_all = ["topics", "brokers", "replicas", "to"])]
    file: Option<PathBuf>,
    /// Cancel running and queued reassignments. Replicas that are not in sync yet are deleted.
    #[arg(long, conflicts_with_all = ["goal", "no_wait"])]
    cancel: bool,
    /// Return at once. Otherwise the command waits for the reassignments, and fails if all remaining ones are blocked for
    /// longer than --timeout.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    plan: PlanArgs,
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

/// The selected partitions. `None` selects all.
type Selection = Option<BTreeSet<PartitionName>>;

fn is_selected(selection: &Selection, entry: &MoveStatus) -> bool {
    let name = PartitionName { topic: entry.topic.clone(), partition: entry.partition };
    selection.as_ref().is_none_or(|names| names.contains(&name))
}

impl ReassignArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        self.cluster.run(async |cluster| {
            let mut selection: Selection = None;
            if !self.topics.is_empty() {
                let partitions = partition_selector::partitions(&cluster, &self.topics).await?;
                selection = Some(partitions.iter().map(PartitionName::from).collect());
            }
            if let Some(goal) = self.goal(&cluster, &selection).await? {
                return self.start(&cluster, goal, selection).await;
            }
            let status = moves::status(&cluster).await?;
            let is_complete = moves::unlisted(&status) == 0;
            let mut listed = status.moves;
            listed.retain(|entry| is_selected(&selection, entry));
            if self.cancel {
                return self.cancel(&cluster, listed, is_complete, selection).await;
            }
            self.output.show(&listed)?;
            if self.waits() && selection.is_some() {
                self.wait_for(&cluster, &selection).await?;
            }
            Ok(())
        })
    }

    fn waits(&self) -> bool {
        !self.no_wait && !self.consent.is_dry_run()
    }

    /// Returns the goal that the options describe, if any.
    async fn goal(
        &self,
        cluster: &Cluster,
        selection: &Selection,
    ) -> Result<Option<PlanGoal>, Failure> {
        let assign = |name: &PartitionName| Assignment {
            topic: name.topic.clone(),
            partition: name.partition,
            replicas: self.to.clone(),
        };
        Ok(Some(match (&self.file, &self.brokers) {
            (Some(path), _) => PlanGoal::Assign(read_assignments(path)?),
            (_, Some(BrokerSelection::These(ids))) => PlanGoal::Spread(ids.clone()),
            (_, Some(BrokerSelection::All)) => {
                let drains = moves::status(cluster).await?.drains;
                let brokers = placement::available_brokers(cluster, &drains, selection.as_ref());
                PlanGoal::Spread(brokers.await?)
            }
            _ if !self.to.is_empty() => {
                PlanGoal::Assign(selection.iter().flatten().map(assign).collect())
            }
            _ if self.replicas.is_none() => return Ok(None),
            // A drain of no broker changes only the replication factor.
            _ => PlanGoal::Drain(BTreeSet::new()),
        }))
    }

    /// Shows the plan and submits it. Blocked partitions do not hold up the others, but they fail the command.
    async fn start(
        &self,
        cluster: &Cluster,
        goal: PlanGoal,
        selection: Selection,
    ) -> Result<(), Failure> {
        let request = PlanRequest {
            goal,
            partitions: selection.clone().map(Vec::from_iter),
            replication_factor: self.replicas,
            options: DrainOptions {
                allow_fewer_replicas: false,
                allow_fewer_racks: self.plan.allow_fewer_racks,
            },
        };
        let fewer_replicas = "choose a lower replication factor with --replicas";
        let plan = plan::preview(cluster, request, fewer_replicas).await?;
        if plan.moves.is_empty() {
            self.output.show(&plan)?;
            if self.waits() && plan.blocked.is_empty() {
                // An earlier run of this command may have queued the same moves.
                self.wait_for(cluster, &selection).await?;
            }
        } else if self.consent.confirm(&plan, &self.output, "Start these reassignments?")? {
            balancer::submit(cluster, &plan).await.map_err(moves::failure)?;
            let partitions = counted(plan.moves.len(), "partition");
            if self.waits() {
                let names = plan.moves.iter().map(|entry| PartitionName {
                    topic: entry.topic.clone(),
                    partition: entry.partition,
                });
                self.wait_for(cluster, &Some(names.collect())).await?;
                print_done(&format!("Reassigned {partitions}."));
            } else {
                print_done(&format!(
                    "Queued {partitions} for reassignment. barnabas cluster balance shows the progress."
                ));
            }
        }
        match plan.blocked.len() {
            0 => Ok(()),
            blocked => Err(Failure::new(format!(
                "the plan leaves out {}; fix the cause and run the command again",
                counted(blocked, "blocked partition")
            ))),
        }
    }

    /// `is_complete` is whether `listed` has all moves of the selection.
    async fn cancel(
        &self,
        cluster: &Cluster,
        mut listed: Vec<MoveStatus>,
        is_complete: bool,
        selection: Selection,
    ) -> Result<(), Failure> {
        let drained = listed.extract_if(.., |entry| entry.reason == MoveReason::Drain).count();
        listed.retain(|entry| !entry.new_replicas.is_empty());
        if listed.is_empty() && is_complete {
            if drained > 0 {
                return Err(Failure::new(
                    "these reassignments belong to a drain; cancel it with barnabas cluster drain ID --cancel",
                ));
            }
            return self.output.show(&listed);
        }
        if self.consent.confirm(&listed, &self.output, "Cancel these reassignments?")? {
            let cancelled = balancer::cancel(cluster, selection.map(Vec::from_iter)).await;
            let cancelled = counted(cancelled.map_err(moves::failure)?, "reassignment");
            print_done(&format!("Cancelled {cancelled}."));
        }
        Ok(())
    }

    async fn wait_for(&self, cluster: &Cluster, selection: &Selection) -> Result<(), Failure> {
        moves::wait(cluster, self.cluster.timeout(), |status| {
            // Any move that the status omits may be one of the selected.
            let unlisted = moves::unlisted(&status);
            let mut moves = status.moves;
            let count_blocked =
                |moves: &[MoveStatus]| moves.iter().filter(|entry| entry.blocked.is_some()).count();
            let unlisted_blocked = status.blocked.saturating_sub(count_blocked(&moves));
            moves.retain(|entry| is_selected(selection, entry));
            let blocked = count_blocked(&moves) + unlisted_blocked;
            Ok(Pending { partitions: moves.len() + unlisted, blocked, moves })
        })
        .await
    }
}

/// The file format of `kafka-reassign-partitions.sh`.
#[derive(Debug, Deserialize)]
struct ReassignmentFile {
    partitions: Vec<ReassignmentEntry>,
}

#[derive(Debug, Deserialize)]
struct ReassignmentEntry {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    #[serde(default)]
    log_dirs: Vec<String>,
}

fn read_assignments(path: &Path) -> Result<Vec<Assignment>, Failure> {
    let invalid =
        |reason: String| Failure::usage(format!("{}: {}", path.display(), truncated(reason)));
    let text = bounded_file::read_utf8_argument(path, bounded_file::PLAN_BYTES_MAX)
        .map_err(|error| invalid(error.to_string()))?;
    let file: ReassignmentFile = serde_json::from_str(&text).map_err(|error| {
        let example = r#"{"partitions":[{"topic":"orders","partition":0,"replicas":[1,2,3]}]}"#;
        invalid(format!("{error}; expected JSON such as {example}"))
    })?;
    let assignment = |ReassignmentEntry { topic, partition, replicas, log_dirs }| {
        if log_dirs.iter().any(|dir| dir != "any") {
            return Err(invalid(format!(
                "{topic}-{partition} names a log directory, but this command only chooses brokers; \
                 remove log_dirs, and choose the directory afterwards with barnabas cluster log-dirs"
            )));
        }
        Ok(Assignment { topic, partition, replicas })
    };
    file.partitions.into_iter().map(assignment).collect()
}
