//! `barnabas cluster drain`: moves all replicas off a broker.

use std::collections::BTreeSet;

use broker_client::admin::placement;
use broker_client::admin::placement::{Goal, Placement};
use broker_client::cluster::Cluster;
use clap::Args;
use storage::TopicPartition;
use tokio::time::{Instant, sleep};

use super::away::Away;
use super::moving::RackArgs;
use super::stopping::Stopping;
use super::text::ids;
use super::throttling::ThrottleArgs;
use super::{WAIT_INTERVAL, asking, moving};
use crate::cli::consent::ConsentArgs;
use crate::cli::failure::Failure;
use crate::cli::output::complain;
use crate::cli::session::{ClusterArgs, OutputArgs, run_apart};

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
    consent: ConsentArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// The partitions of the drained broker, grouped by how they are handled.
#[derive(Debug, Default)]
struct Leaving {
    /// There are enough other brokers to keep the replication factor.
    moving: BTreeSet<TopicPartition>,
    /// All other brokers already have a replica, so the replication factor drops.
    shrinking: BTreeSet<TopicPartition>,
    /// Like `shrinking`, but of internal topics. The controller would add these replicas back while the broker runs.
    staying: BTreeSet<TopicPartition>,
}

/// The outcome of a drain.
enum Drained {
    /// Only the plan was shown.
    Planned,
    /// The broker is empty except for these partitions, which stay while it runs.
    Except(BTreeSet<TopicPartition>),
}

impl Leaving {
    fn of(broker: i32, now: &Placement) -> Self {
        let is_running = now.brokers.iter().any(|one| one.id == broker);
        let others = now.brokers.len() - usize::from(is_running);
        let mut leaving = Self::default();
        for (partition, replicas) in &now.replicas {
            let list = if !replicas.contains(&broker) {
                continue;
            } else if replicas.len() <= others {
                &mut leaving.moving
            } else if is_running && now.internal.contains(&*partition.topic) {
                &mut leaving.staying
            } else {
                &mut leaving.shrinking
            };
            list.insert(partition.clone());
        }
        leaving
    }
}

impl DrainArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        match self.cluster.run(async |cluster| self.empty(&cluster).await)? {
            Drained::Planned => Ok(()),
            Drained::Except(staying) => run_apart(async || self.wait_until_spare(&staying).await),
        }
    }

    async fn empty(&self, cluster: &Cluster) -> Result<Drained, Failure> {
        let goal = Goal::Leave([self.broker].into());
        let mut is_agreed = false;
        let mut moved = BTreeSet::new();
        // Repeat, because new topics can be assigned to the broker in the meantime.
        loop {
            let now = placement::look(cluster).await?;
            let others = now.brokers.iter().filter(|one| one.id != self.broker).count();
            let leaving = Leaving::of(self.broker, &now);
            if others == 0 {
                return Err(Failure::new("no other broker is running to take over the replicas"));
            }
            if let Some(away) = self.also_away(&leaving, &now) {
                return Err(Failure::new(format!(
                    "broker {away} is also offline, and too few replicas would remain without \
                     both; start it first, or drain it first if it is permanently gone"
                )));
            }
            self.check_replication_factor(&leaving, &now, others)?;
            let (mut planned, mut shown) =
                moving::plan(cluster, &now, &leaving.moving, &goal, None, &self.racks).await?;
            let fewer =
                moving::plan(cluster, &now, &leaving.shrinking, &goal, Some(others), &self.racks)
                    .await?;
            planned.extend(fewer.0);
            shown.extend(fewer.1);
            let is_going = |one: &placement::Move| one.removing.contains(&self.broker);
            let going = now.moves.iter().filter(|(_, one)| is_going(one));
            let mut moving: BTreeSet<_> = going.map(|(partition, _)| partition.clone()).collect();
            if planned.is_empty() && moving.is_empty() {
                self.throttle.lift(cluster, &moved).await?;
                return Ok(Drained::Except(leaving.staying));
            }
            let question = format!("Move these replicas off broker {}?", self.broker);
            if !is_agreed && !self.consent.ask(&shown, &self.output, &question)? {
                return Ok(Drained::Planned);
            }
            is_agreed = true;
            // Also throttle ongoing reassignments, in case the command is being rerun.
            let mut limited = planned.clone();
            let underway = moving.iter().filter_map(|one| now.replicas.get_key_value(one));
            limited.extend(underway.map(|(one, ids)| (one.clone(), ids.clone())));
            self.throttle.apply(cluster, &now, &limited).await?;
            moving::begin(cluster, &planned).await?;
            moving.extend(planned.into_keys());
            let waited = moving::wait(cluster, &moving, self.cluster.patience()).await;
            waited.inspect_err(|_| self.throttle.remind())?;
            moved.extend(moving);
        }
    }

    /// Fails if `others` brokers are too few for a partition and the operator has not allowed fewer replicas.
    fn check_replication_factor(
        &self,
        leaving: &Leaving,
        now: &Placement,
        others: usize,
    ) -> Result<(), Failure> {
        match leaving.shrinking.first().and_then(|one| now.replicas.get_key_value(one)) {
            Some((partition, replicas)) if !self.allow_fewer_replicas => {
                Err(Failure::new(format!(
                    "draining broker {} would lower the replication factor of {} partition(s), for example of \
                     {partition} from {} to {others}; start or add another broker, or pass --allow-fewer-replicas",
                    self.broker,
                    leaving.shrinking.len(),
                    replicas.len()
                )))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns another offline broker that has a replica of a shrinking partition. The operator should handle it first.
    fn also_away(&self, leaving: &Leaving, now: &Placement) -> Option<i32> {
        let runs = |id: &i32| now.brokers.iter().any(|one| one.id == *id);
        let mut holders =
            leaving.shrinking.iter().filter_map(|one| now.replicas.get(one)).flatten().copied();
        holders.find(|id| *id != self.broker && !runs(id))
    }

    /// Waits until the broker can be stopped. The metadata quorum may still need it for a while.
    async fn wait_until_spare(&self, staying: &BTreeSet<TopicPartition>) -> Result<(), Failure> {
        let broker = self.broker;
        let topics: BTreeSet<&str> = staying.iter().map(|one| &*one.topic).collect();
        let topics = Vec::from_iter(topics).join(" and ");
        complain(&if topics.is_empty() {
            format!("broker {broker} has no partitions left")
        } else {
            format!(
                "broker {broker} still has replicas of {topics}; stop it, then run barnabas cluster drain \
                 {broker} --allow-fewer-replicas again to remove them"
            )
        });
        let mut said = String::new();
        let mut away = Away::default();
        loop {
            let patience = self.cluster.patience();
            let view = asking::ask(self.cluster.reach(), patience).await?;
            let judged = Stopping::judge(&view, broker).map_err(Failure::new)?;
            let text = judged.text();
            if text != said {
                complain(text.trim_end());
                said = text;
            }
            if judged.is_fine() {
                return Ok(());
            }
            let mut missed = view.missed();
            missed.remove(&broker);
            let gone = away.look(&missed, patience, Instant::now());
            if !gone.is_empty() {
                return Err(Failure::new(format!(
                    "broker {broker} is still needed because node {} is offline; start that node, \
                     then run barnabas cluster status --can-stop {broker} to check when broker \
                     {broker} can be stopped",
                    ids(&gone)
                )));
            }
            sleep(WAIT_INTERVAL).await;
        }
    }
}
