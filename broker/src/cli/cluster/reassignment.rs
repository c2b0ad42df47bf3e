//! Plans, shows, starts and waits for partition reassignments.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use broker_client::admin::placement;
use broker_client::admin::placement::{BrokerInfo, Placement, PlanError, PlanGoal, Replicas};
use broker_client::admin::topics;
use broker_client::cluster::{Cluster, ClusterError};
use clap::Args;
use serde::Serialize;
use storage::TopicPartition;
use tokio::time::{Instant, sleep};

use super::WAIT_INTERVAL;
use super::offline::OfflineTracker;
use super::text::ids;
use crate::cli::failure::Failure;
use crate::cli::output::size;
use crate::cli::session::Printable;
use crate::cli::table::{heading, table};

/// A planned reassignment of one partition.
#[derive(Debug, Serialize)]
pub(super) struct PlannedReassignment {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    new_replicas: Vec<i32>,
    /// The bytes to copy over the network. `None` if the user may not see partition sizes.
    copied_bytes: Option<u64>,
}

/// The option that permits a plan with a worse rack placement.
#[derive(Debug, Args)]
pub(super) struct RackArgs {
    /// Proceed even if a partition ends up in fewer racks than before.
    #[arg(long)]
    allow_fewer_racks: bool,
}

impl RackArgs {
    /// Fails if the plan puts a partition in fewer racks and the operator has not allowed that.
    fn check(
        &self,
        brokers: &[BrokerInfo],
        current: &Replicas,
        planned: &Replicas,
    ) -> Result<(), Failure> {
        let mut affected = planned.iter().filter_map(|(partition, new)| {
            Some((partition, placement::lost_racks(brokers, current.get(partition)?, new)?))
        });
        match affected.next() {
            Some((partition, (before, after))) if !self.allow_fewer_racks => {
                Err(Failure::new(format!(
                    "{} partition(s) would end up in fewer racks, for example {partition} in {after} instead of \
                     {before}; start or add a broker in the missing rack, or pass --allow-fewer-racks",
                    affected.count() + 1
                )))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// Computes a plan, and table rows with the amount of data to copy.
pub(super) async fn plan(
    cluster: &Cluster,
    current: &Placement,
    chosen: &BTreeSet<TopicPartition>,
    goal: &PlanGoal,
    replicas: Option<usize>,
    racks: &RackArgs,
) -> Result<(Replicas, Vec<PlannedReassignment>), Failure> {
    let mut brokers = current.brokers.clone();
    let is_live = |id: &i32| current.brokers.iter().any(|entry| entry.id == *id);
    if !current.replicas.values().flatten().all(is_live) {
        let fenced = placement::fenced_brokers(cluster).await?;
        brokers.extend(fenced.into_iter().filter(|entry| !is_live(&entry.id)));
    }
    let planned = placement::plan(&brokers, &current.replicas, chosen, goal, replicas)?;
    racks.check(&brokers, &current.replicas, &planned)?;
    let partitions: Vec<TopicPartition> = planned.keys().cloned().collect();
    let sizes = topics::sizes(cluster, &partitions).await?;
    let shown = planned.iter().map(|(partition, new)| {
        let old = current.replicas.get(partition).cloned().unwrap_or_default();
        let copies = new.iter().filter(|id| !old.contains(id)).count() as u64;
        let bytes = sizes.get(partition).and_then(|bytes| u64::try_from(*bytes).ok());
        PlannedReassignment {
            topic: partition.topic.to_string(),
            partition: partition.partition,
            replicas: old,
            new_replicas: new.clone(),
            copied_bytes: if copies == 0 { Some(0) } else { bytes.map(|bytes| bytes * copies) },
        }
    });
    let shown = shown.collect();
    Ok((planned, shown))
}

/// Starts the planned reassignments.
pub(super) async fn start(cluster: &Cluster, planned: &Replicas) -> Result<(), ClusterError> {
    let targets = planned.iter().map(|(partition, new)| (partition.clone(), Some(new.clone())));
    placement::reassign(cluster, &targets.collect()).await
}

/// Waits for the reassignments of these partitions to complete, showing progress on a terminal.
///
/// # Errors
/// A required broker is offline for longer than `timeout`.
pub(super) async fn wait(
    cluster: &Cluster,
    partitions: &BTreeSet<TopicPartition>,
    timeout: Duration,
) -> Result<(), Failure> {
    let is_shown = io::stderr().is_terminal();
    let mut tracker = OfflineTracker::default();
    loop {
        let mut ongoing = placement::list_reassignments(cluster).await?;
        ongoing.retain(|partition, _| partitions.contains(partition));
        let (left, all) = (ongoing.len(), partitions.len());
        let offline = placement::blocking_brokers(cluster, &ongoing).await?;
        let draw = |line: &str| {
            if is_shown {
                // Failing to print progress is not a reason to stop.
                let _ = write!(io::stderr(), "\r\x1b[K{line}");
            }
        };
        draw("");
        if left == 0 {
            return Ok(());
        }
        let timed_out = tracker.update(&offline, timeout, Instant::now());
        if !timed_out.is_empty() {
            return Err(Failure::new(format!(
                "{left} of {all} partitions are still being reassigned because broker {} is \
                 offline; start it to let them finish, or undo them with barnabas cluster \
                 reassign --cancel",
                ids(&timed_out)
            )));
        }
        draw(&format!("{} of {all} partitions reassigned", all - left));
        sleep(WAIT_INTERVAL).await;
    }
}

impl From<PlanError> for Failure {
    fn from(error: PlanError) -> Self {
        let advice = match &error {
            PlanError::NoSuchBroker(_) => {
                "run barnabas cluster status to list the brokers".to_owned()
            }
            PlanError::TooFewBrokers { partition, .. } => format!(
                "start another broker, or lower the replication factor with barnabas cluster \
                 reassign {} --replicas N",
                partition.topic
            ),
        };
        Self::new(format!("{error}; {advice}"))
    }
}

impl Printable for Vec<PlannedReassignment> {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["TOPIC", "PARTITION", "REPLICAS", "NEW", "COPIED"])];
        rows.extend(self.iter().map(|entry| {
            vec![
                entry.topic.clone(),
                entry.partition.to_string(),
                ids(&entry.replicas),
                ids(&entry.new_replicas),
                entry.copied_bytes.map_or("-".to_owned(), size),
            ]
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}

impl Printable for Vec<placement::Reassignment> {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["TOPIC", "PARTITION", "REPLICAS", "ADDING", "REMOVING"])];
        let or_none = |some: &[i32]| if some.is_empty() { "-".to_owned() } else { ids(some) };
        rows.extend(self.iter().map(|entry| {
            vec![
                entry.topic.clone(),
                entry.partition.to_string(),
                ids(&entry.replicas),
                or_none(&entry.adding),
                or_none(&entry.removing),
            ]
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}
