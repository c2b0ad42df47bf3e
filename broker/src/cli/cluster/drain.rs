//! `barnabas cluster drain`: starts, watches and cancels the drain of a broker.
//!
//! The drain is recorded in the metadata and executed by the balancer, so it continues if the command ends.

use broker_admin::balancer::{
    self, DrainOptions, DrainStatus, MoveReason, MoveStatus, PlanGoal, PlanRequest, Status,
};
use broker_client::cluster::Cluster;
use clap::Args;
use tokio::time::{Instant, sleep};

use super::moves::{self, Pending};
use super::offline::OfflineTracker;
use super::plan::{self, PlanArgs};
use super::stop_check::StopCheck;
use super::text::ids;
use super::{WAIT_INTERVAL, query};
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::session::{ClusterArgs, OutputArgs, block_on};
use crate::cli::style::{counted, print_done};

#[derive(Debug, Args)]
pub(in crate::cli) struct DrainArgs {
    /// The brokers to drain. The data of an offline broker is copied from the other replicas.
    #[arg(value_name = "ID", required = true, value_delimiter = ',')]
    brokers: Vec<i32>,
    /// Lower the replication factor of partitions if too few other brokers are running to keep it.
    #[arg(long)]
    allow_fewer_replicas: bool,
    /// Start the drain and exit without watching it.
    #[arg(long)]
    no_wait: bool,
    /// End the drain, so that the broker accepts replicas again.
    #[arg(long, conflicts_with_all = ["allow_fewer_replicas", "allow_fewer_racks", "no_wait"])]
    cancel: bool,
    #[command(flatten)]
    plan: PlanArgs,
    #[command(flatten)]
    consent: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl DrainArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let is_drained = self.cluster.run(async |cluster| {
            let status = moves::status(&cluster).await?;
            if self.cancel {
                return self.cancel(&cluster, status).await.map(|()| false);
            }
            let watches = self.start(&cluster, status).await? && !self.no_wait;
            if watches {
                moves::wait(&cluster, self.cluster.timeout(), |status| self.pending(status))
                    .await?;
                print_done(&format!("Drained {}: no replicas are left.", self.subject()));
            }
            Ok(watches)
        })?;
        for broker in self.brokers.iter().filter(|_| is_drained) {
            block_on(async || self.wait_until_stoppable(*broker).await)?;
        }
        Ok(())
    }

    /// Returns `broker 3` or `brokers 3,4`.
    fn subject(&self) -> String {
        let noun = if self.brokers.len() == 1 { "broker" } else { "brokers" };
        format!("{noun} {}", ids(&self.brokers))
    }

    /// Returns the drain of each broker, or the first broker that is not draining.
    fn drains<'a>(&self, status: &'a Status) -> Result<Vec<&'a DrainStatus>, i32> {
        let find = |id: &i32| status.drains.iter().find(|drain| drain.broker == *id).ok_or(*id);
        self.brokers.iter().map(find).collect()
    }

    /// Returns the moves of the partitions that have a replica on one of the brokers.
    fn own_moves(&self, status: Status) -> Vec<MoveStatus> {
        let is_own = |entry: &MoveStatus| entry.replicas.iter().any(|id| self.brokers.contains(id));
        status.moves.into_iter().filter(is_own).collect()
    }

    /// Starts the drains, unless they are already running with these options. Returns false for a dry run.
    async fn start(&self, cluster: &Cluster, status: Status) -> Result<bool, Failure> {
        let subject = self.subject();
        let drains = self.drains(&status).unwrap_or_default();
        let mut options = DrainOptions {
            allow_fewer_replicas: self.allow_fewer_replicas,
            allow_fewer_racks: self.plan.allow_fewer_racks,
        };
        if let Some(DrainStatus { options: allowed, .. }) = drains.first() {
            options.allow_fewer_replicas |= allowed.allow_fewer_replicas;
            options.allow_fewer_racks |= allowed.allow_fewer_racks;
            if drains.iter().all(|drain| drain.options == options) {
                print_stderr(&format!("the drain of {subject} has already started"));
                return self.consent.announce(&self.own_moves(status), &self.output);
            }
        }
        let goal = PlanGoal::Drain(self.brokers.iter().copied().collect());
        let request = PlanRequest { goal, partitions: None, replication_factor: None, options };
        let fewer_replicas = "pass --allow-fewer-replicas to lower the replication factor";
        let plan = plan::preview(cluster, request, fewer_replicas).await?;
        let prompt = match plan.shrinking() {
            0 => format!("Drain {subject}?"),
            count => format!(
                "Drain {subject} and lower the replication factor of {}?",
                counted(count, "partition")
            ),
        };
        if !self.consent.confirm(&plan, &self.output, &prompt)? {
            return Ok(false);
        }
        for broker in &self.brokers {
            balancer::start_drain(cluster, *broker, options).await.map_err(moves::failure)?;
            print_done(&format!(
                "Started draining broker {broker}. The drain continues without this command."
            ));
        }
        Ok(true)
    }

    async fn cancel(&self, cluster: &Cluster, status: Status) -> Result<(), Failure> {
        if let Err(broker) = self.drains(&status) {
            return Err(Failure::new(format!(
                "broker {broker} is not draining; barnabas cluster balance lists the drains"
            )));
        }
        let mut cancelled = self.own_moves(status);
        cancelled.retain(|entry| entry.reason == MoveReason::Drain);
        let prompt = format!("Cancel the drain of {}?", self.subject());
        if self.consent.confirm(&cancelled, &self.output, &prompt)? {
            for broker in &self.brokers {
                balancer::cancel_drain(cluster, *broker).await.map_err(moves::failure)?;
                print_done(&format!("Cancelled the drain of broker {broker}."));
            }
        }
        Ok(())
    }

    fn pending(&self, status: Status) -> Result<Pending, Failure> {
        let drains = self.drains(&status).map_err(|broker| {
            Failure::new(format!(
                "the drain of broker {broker} was cancelled, or the broker was unregistered"
            ))
        })?;
        let partitions = drains.iter().map(|drain| drain.replicas).sum();
        let blocked = drains.iter().map(|drain| drain.blocked).sum();
        Ok(Pending { partitions, blocked, moves: self.own_moves(status) })
    }

    /// Waits until the broker can be stopped. The metadata quorum may still need it for a while.
    async fn wait_until_stoppable(&self, broker: i32) -> Result<(), Failure> {
        let mut last_text = String::new();
        let mut offline = OfflineTracker::default();
        loop {
            let timeout = self.cluster.timeout();
            let view = query::fetch_view(self.cluster.reach(), timeout).await?;
            let check = StopCheck::evaluate(&view, broker).map_err(Failure::new)?;
            let text = check.text();
            if text != last_text {
                let print = if check.is_safe() { print_done } else { print_stderr };
                text.lines().for_each(print);
                last_text = text;
            }
            if check.is_safe() {
                let is_voter = view.quorum.voters.iter().any(|voter| voter.id == broker);
                removal_steps(broker, is_voter).lines().for_each(print_done);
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

/// Returns the commands that remove a drained node. A stopped voter still counts towards the majority of the quorum.
fn removal_steps(node: i32, is_voter: bool) -> String {
    let unregister = format!("barnabas cluster unregister {node}");
    let steps = format!("to remove node {node} permanently, stop it and run:\n  {unregister}");
    if !is_voter {
        return steps;
    }
    format!("{steps}\n  barnabas cluster remove-controller {node}\n  {unregister} --controller")
}
