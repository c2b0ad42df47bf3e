//! `barnabas cluster drain`: moves all replicas off a broker.

use std::collections::BTreeSet;

use broker_client::admin::placement;
use broker_client::admin::placement::{Placement, PlanGoal};
use broker_client::cluster::Cluster;
use clap::Args;
use storage::TopicPartition;
use tokio::time::{Instant, sleep};

use super::offline::OfflineTracker;
use super::reassignment::RackArgs;
use super::stop_check::StopCheck;
use super::text::ids;
use super::throttling::ThrottleArgs;
use super::{WAIT_INTERVAL, query, reassignment};
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::session::{ClusterArgs, OutputArgs, block_on};

#[derive(Debug, Args)]
pub(in crate::cli) struct DrainArgs {
    /// The broker to drain. If it is offline, its data is copied from the other replicas.
    #[arg(value_name = "ID")]
    broker: i32,
    /// Lower the replication factor of partitions if too few other brokers are running to keep it.
    #[arg(long)]
    allow_fewer_replicas: bool,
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

/// The partitions of the drained broker, grouped by how they are handled.
#[derive(Debug, Default)]
struct DrainPlan {
    /// There are enough other brokers to keep the replication factor.
    moving: BTreeSet<TopicPartition>,
    /// All other brokers already have a replica, so the replication factor drops.
    shrinking: BTreeSet<TopicPartition>,
    /// Like `shrinking`, but of internal topics. The controller would add these replicas back while the broker runs.
    staying: BTreeSet<TopicPartition>,
}

/// The outcome of a drain.
enum DrainOutcome {
    /// Only the plan was shown.
    Planned,
    /// The broker is empty except for these partitions, which stay while it runs.
    Except(BTreeSet<TopicPartition>),
}

impl DrainPlan {
    fn of(broker: i32, current: &Placement) -> Self {
        let is_running = current.brokers.iter().any(|entry| entry.id == broker);
        let others = current.brokers.len() - usize::from(is_running);
        let mut drain_plan = Self::default();
        for (partition, replicas) in &current.replicas {
            let list = if !replicas.contains(&broker) {
                continue;
            } else if replicas.len() <= others {
                &mut drain_plan.moving
            } else if is_running && current.internal.contains(&*partition.topic) {
                &mut drain_plan.staying
            } else {
                &mut drain_plan.shrinking
            };
            list.insert(partition.clone());
        }
        drain_plan
    }
}

impl DrainArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        match self.cluster.run(async |cluster| self.drain(&cluster).await)? {
            DrainOutcome::Planned => Ok(()),
            DrainOutcome::Except(staying) => {
                block_on(async || self.wait_until_stoppable(&staying).await)
            }
        }
    }

    async fn drain(&self, cluster: &Cluster) -> Result<DrainOutcome, Failure> {
        let goal = PlanGoal::Drain([self.broker].into());
        let mut is_confirmed = false;
        let mut moved = BTreeSet::new();
        // Repeat, because new topics can be assigned to the broker in the meantime.
        loop {
            let current = placement::describe(cluster).await?;
            let others = current.brokers.iter().filter(|entry| entry.id != self.broker).count();
            let drain_plan = DrainPlan::of(self.broker, &current);
            if others == 0 {
                return Err(Failure::new("no other broker is running to take over the replicas"));
            }
            if let Some(offline) = self.other_offline_broker(&drain_plan, &current) {
                return Err(Failure::new(format!(
                    "broker {offline} is also offline, and too few replicas would remain without \
                     both; start it first, or drain it first if it is permanently gone"
                )));
            }
            self.check_replication_factor(&drain_plan, &current, others)?;
            let (mut planned, mut shown) =
                reassignment::plan(cluster, &current, &drain_plan.moving, &goal, None, &self.racks)
                    .await?;
            let fewer = reassignment::plan(
                cluster,
                &current,
                &drain_plan.shrinking,
                &goal,
                Some(others),
                &self.racks,
            )
            .await?;
            planned.extend(fewer.0);
            shown.extend(fewer.1);
            let is_going = |entry: &placement::Reassignment| entry.removing.contains(&self.broker);
            let leaving_moves = current.reassignments.iter().filter(|(_, entry)| is_going(entry));
            let mut moving: BTreeSet<_> =
                leaving_moves.map(|(partition, _)| partition.clone()).collect();
            if planned.is_empty() && moving.is_empty() {
                self.throttle.lift(cluster, &moved).await?;
                return Ok(DrainOutcome::Except(drain_plan.staying));
            }
            let prompt = format!("Move these replicas off broker {}?", self.broker);
            if !is_confirmed && !self.consent.confirm(&shown, &self.output, &prompt)? {
                return Ok(DrainOutcome::Planned);
            }
            is_confirmed = true;
            // Also throttle ongoing reassignments, in case the command is being rerun.
            let mut limited = planned.clone();
            let underway = moving.iter().filter_map(|entry| current.replicas.get_key_value(entry));
            limited.extend(underway.map(|(entry, ids)| (entry.clone(), ids.clone())));
            self.throttle.apply(cluster, &current, &limited).await?;
            reassignment::start(cluster, &planned).await?;
            moving.extend(planned.into_keys());
            let waited = reassignment::wait(cluster, &moving, self.cluster.timeout()).await;
            waited.inspect_err(|_| self.throttle.remind())?;
            moved.extend(moving);
        }
    }

    /// Fails if `others` brokers are too few for a partition and the operator has not allowed fewer replicas.
    fn check_replication_factor(
        &self,
        drain_plan: &DrainPlan,
        current: &Placement,
        others: usize,
    ) -> Result<(), Failure> {
        match drain_plan.shrinking.first().and_then(|entry| current.replicas.get_key_value(entry)) {
            Some((partition, replicas)) if !self.allow_fewer_replicas => {
                Err(Failure::new(format!(
                    "draining broker {} would lower the replication factor of {} partition(s), for example of \
                     {partition} from {} to {others}; start or add another broker, or pass --allow-fewer-replicas",
                    self.broker,
                    drain_plan.shrinking.len(),
                    replicas.len()
                )))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns another offline broker that has a replica of a shrinking partition. The operator should handle it first.
    fn other_offline_broker(&self, drain_plan: &DrainPlan, current: &Placement) -> Option<i32> {
        let runs = |id: &i32| current.brokers.iter().any(|entry| entry.id == *id);
        let mut replicas = drain_plan
            .shrinking
            .iter()
            .filter_map(|entry| current.replicas.get(entry))
            .flatten()
            .copied();
        replicas.find(|id| *id != self.broker && !runs(id))
    }

    /// Waits until the broker can be stopped. The metadata quorum may still need it for a while.
    async fn wait_until_stoppable(
        &self,
        staying: &BTreeSet<TopicPartition>,
    ) -> Result<(), Failure> {
        let broker = self.broker;
        let topics: BTreeSet<&str> = staying.iter().map(|entry| &*entry.topic).collect();
        let topics = Vec::from_iter(topics).join(" and ");
        print_stderr(&if topics.is_empty() {
            format!("broker {broker} has no partitions left")
        } else {
            format!(
                "broker {broker} still has replicas of {topics}; stop it, then run barnabas cluster drain \
                 {broker} --allow-fewer-replicas again to remove them"
            )
        });
        let mut last_text = String::new();
        let mut offline = OfflineTracker::default();
        loop {
            let timeout = self.cluster.timeout();
            let view = query::fetch_view(self.cluster.reach(), timeout).await?;
            let check = StopCheck::evaluate(&view, broker).map_err(Failure::new)?;
            let text = check.text();
            if text != last_text {
                print_stderr(text.trim_end());
                last_text = text;
            }
            if check.is_safe() {
                return Ok(());
            }
            let mut fenced = view.offline_nodes();
            fenced.remove(&broker);
            let timed_out = offline.update(&fenced, timeout, Instant::now());
            if !timed_out.is_empty() {
                return Err(Failure::new(format!(
                    "broker {broker} is still needed because node {} is offline; start that node, \
                     then run barnabas cluster status --can-stop {broker} to check when broker \
                     {broker} can be stopped",
                    ids(&timed_out)
                )));
            }
            sleep(WAIT_INTERVAL).await;
        }
    }
}
