//! The task that resolves differences between the log start offsets of replicas.
//!
//! A change of a start offset schedules a check, which repeats until the replicas agree. The task sleeps while all do.
//! The decisions are in [`crate::completeness`].

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use controller::ControllerHandle;
use controller::command::{AlterPartition, IsrChange};
use controller::features::tier::image::PartitionId;
use tokio::time::{Instant, sleep};

use crate::leader::FollowerStart;
use crate::partition::StartComparison;
use crate::partition::start_checks::{StartChecks, id_of};
use crate::{Partition, ReplicaManager};

/// The bounds of the time between two checks of a partition. It grows with the age of the difference.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(10);

/// How long a replica must be incomplete before a repair. A config change reaches the brokers at different times.
const REPAIR_DELAY: Duration = Duration::from_secs(2);

/// The maximum number of this leader's partitions whose ISR is smaller because of a repair.
const RECOPIES_MAX: usize = 8;

/// The maximum number of partitions per command, which keeps a metadata log entry below 1 MB.
const TAKEOVERS_PER_COMMAND_MAX: usize = 2_000;

/// A partition whose replicas do not agree yet.
#[derive(Debug)]
struct Check {
    partition: Weak<Partition>,
    result: StartComparison,
    /// The time since which `result` has had the same variant.
    since: Instant,
    due: Instant,
    is_logged: bool,
}

impl StartChecks {
    /// Runs the scheduled checks until the process ends.
    pub async fn run(&self, replicas: &ReplicaManager, controller: &ControllerHandle) {
        let mut checks = BTreeMap::new();
        loop {
            if checks.is_empty() {
                self.pushed.notified().await;
            }
            sleep(INTERVAL_MIN).await;
            self.take_scheduled(replicas, &mut checks);
            let takeovers = self.run_due(replicas, &mut checks);
            checks.retain(|_, check| check.result != StartComparison::Complete);
            let incomplete =
                checks.values().filter(|check| check.result != StartComparison::Undecided);
            self.incomplete.store(incomplete.count(), Ordering::Relaxed);
            let context = replicas.context();
            for partitions in takeovers.chunks(TAKEOVERS_PER_COMMAND_MAX).map(<[_]>::to_vec) {
                let (broker_id, broker_epoch) = (context.node_id, context.epoch.get());
                let command = AlterPartition { broker_id, broker_epoch, partitions };
                // The next check repeats a request that had no effect.
                if let Err(error) = controller.submit(command).await {
                    tracing::warn!(
                        "Failed to take over the partitions of an incomplete leader: {error}"
                    );
                }
            }
        }
    }

    fn take_scheduled(&self, replicas: &ReplicaManager, checks: &mut BTreeMap<PartitionId, Check>) {
        let (scheduled, now) = (std::mem::take(&mut *self.scheduled.lock()), Instant::now());
        for partition in scheduled.iter().filter_map(Weak::upgrade) {
            partition.begin_start_check();
            let is_follower = !partition.is_leader() && partition.replication().is_in_sync_here;
            let check = checks.entry(id_of(&partition)).or_insert_with(|| Check {
                partition: Weak::new(),
                result: StartComparison::Undecided,
                since: now,
                due: now,
                is_logged: false,
            });
            check.partition = Arc::downgrade(&partition);
            if let Some(leader) = partition.leadership().leader.filter(|_| is_follower) {
                // An incremental fetch would not report the new offsets of an idle partition.
                replicas.fetchers().follow(leader, &partition);
                check.due = now;
            }
        }
    }

    /// Runs the checks that are due, and returns the requests for the leadership that result from them.
    fn run_due(
        &self,
        replicas: &ReplicaManager,
        checks: &mut BTreeMap<PartitionId, Check>,
    ) -> Vec<IsrChange> {
        let (now, mut takeovers) = (Instant::now(), Vec::new());
        let mut recopies =
            checks.values().filter(|check| check.result == StartComparison::Recopying).count();
        for (&(topic_id, partition_id), check) in
            checks.iter_mut().filter(|(_, check)| check.due <= now)
        {
            let Some(partition) = check.partition.upgrade().filter(|it| replicas.contains(it))
            else {
                check.result = StartComparison::Complete;
                continue;
            };
            check.set_result(partition.compare_starts(), now);
            if now - check.since < REPAIR_DELAY {
                continue;
            }
            check.log_once(&partition);
            match &check.result {
                &StartComparison::LeaderIncomplete(leader_epoch, _) => takeovers.push(IsrChange {
                    topic_id,
                    partition_id,
                    leader_epoch,
                    take_over: true,
                    ..IsrChange::default()
                }),
                StartComparison::FollowersIncomplete(followers)
                    if recopies < RECOPIES_MAX
                        && followers.iter().any(|it| self.start_recopy(&partition, it)) =>
                {
                    recopies += 1;
                    check.set_result(StartComparison::Recopying, now);
                }
                _ => {}
            }
        }
        takeovers
    }

    fn start_recopy(&self, partition: &Arc<Partition>, follower: &FollowerStart) -> bool {
        let last = self.recopies.lock().get(&(id_of(partition), follower.broker_id)).copied();
        (follower.needs_copy || !follower.is_expired && last != Some(follower.broker_epoch))
            && partition.start_recopy(follower.broker_id)
    }
}

impl Check {
    fn set_result(&mut self, result: StartComparison, now: Instant) {
        if std::mem::discriminant(&result) != std::mem::discriminant(&self.result) {
            (self.since, self.is_logged) = (now, false);
        }
        self.result = result;
        self.due = now + ((now - self.since) / 8).min(INTERVAL_MAX);
    }

    fn log_once(&mut self, partition: &Partition) {
        if std::mem::replace(&mut self.is_logged, true) {
            return;
        }
        let partition = partition.topic_partition();
        match &self.result {
            StartComparison::LeaderIncomplete(_, offset) => tracing::warn!(
                %partition, "Requesting the leadership: the leader lacks the records below offset {offset}"
            ),
            StartComparison::FollowersIncomplete(followers) => {
                for FollowerStart { broker_id, offset, .. } in
                    followers.iter().filter(|it| !it.needs_copy)
                {
                    tracing::warn!(%partition, "The replica on broker {broker_id} lacks the records below offset {offset}");
                }
            }
            StartComparison::Tolerated => tracing::warn!(
                %partition, "Another replica lacks the records at the start of the log, which have not expired yet"
            ),
            StartComparison::Complete | StartComparison::Undecided | StartComparison::Recopying => {
            }
        }
    }
}
