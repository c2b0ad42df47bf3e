//! Runs delayed delivery (`broker_schedule`) for the schedule partitions that this broker leads.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_common::blocking;
use broker_common::task::spawn;
use broker_replication::inter_broker::{LocalProducer, produce_batch};
use broker_replication::node::NodeContext;
use broker_replication::produce_wait::DelayedProduce;
use broker_replication::{Partition, ReplicaManager};
use broker_schedule::{DeliveryError, Host, SchedulePartition, Scheduler, Target, deliver};
use bytes::Bytes;
use controller::BoxFuture;
use protocol_codec::records::ValidatedBatch;
use protocol_codec::{ErrorCode, LeaderEpoch, ProducerId};
use storage::{RequiredAcks, TopicPartition};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// How long a write waits for followers before it is reported as failed and repeated.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Allocates a producer ID.
pub(crate) type ProducerIds = Arc<dyn Fn() -> BoxFuture<Result<i64, ErrorCode>> + Send + Sync>;

/// The components that the delivery tasks use.
pub(crate) struct ScheduleContext {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) tier: Option<Arc<broker_tier::Tier>>,
    pub(crate) local: LocalProducer,
    pub(crate) producer_ids: ProducerIds,
}

/// One schedule partition in one leader epoch.
struct Leader {
    context: Arc<ScheduleContext>,
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    target: Arc<str>,
    log_changed: Arc<Notify>,
}

/// Keeps one delivery task for each schedule partition that this broker leads, until the scheduler stops.
pub(crate) async fn run(context: Arc<ScheduleContext>) {
    let scheduler = &context.scheduler;
    let mut tasks: HashMap<TopicPartition, (Arc<Partition>, LeaderEpoch, JoinHandle<()>)> =
        HashMap::new();
    while scheduler.leaders_changed().await {
        tasks.retain(|name, (partition, epoch, task)| {
            let is_current =
                context.replicas.contains(partition) && partition.leadership().epoch == *epoch;
            if !is_current {
                task.abort();
                scheduler.remove(name);
            }
            is_current
        });
        for partition in context.replicas.topics().partitions() {
            let (name, leadership) = (partition.topic_partition(), partition.leadership());
            let is_new =
                leadership.leader == Some(context.node.node_id) && !tasks.contains_key(name);
            let Some(state) = partition.log().filter(|_| is_new).and_then(|log| scheduler.add(log))
            else {
                continue;
            };
            let leader = Leader {
                context: context.clone(),
                partition: partition.clone(),
                epoch: leadership.epoch,
                target: state.target().clone(),
                log_changed: Arc::default(),
            };
            partition.register(&leader.log_changed);
            let task = spawn(lead(leader, state));
            tasks.insert(name.clone(), (partition.clone(), leadership.epoch, task));
        }
    }
    tasks.values().for_each(|(_, _, task)| task.abort());
}

/// Delivers the records of a partition, after restoring them if the cluster is being restored.
async fn lead(leader: Leader, state: Arc<SchedulePartition>) {
    if let Some(tier) = &leader.context.tier {
        let key = (leader.partition.topic_id(), state.topic_partition().partition);
        broker_restore::restore_schedule(tier, &leader, &state, key, leader.epoch).await;
    }
    let scheduler = leader.context.scheduler.clone();
    deliver(leader, scheduler, state).await;
}

/// Appends a progress record as the leader of `epoch`, and waits until it is committed.
pub(crate) async fn commit_progress(
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    batch: &ValidatedBatch,
    now_ms: i64,
) -> Result<(), String> {
    let (log, _) = partition.leader_log(Some(epoch)).map_err(|error| error.to_string())?;
    if !partition.has_enough_in_sync(log.config().min_insync_replicas) {
        return Err("it has fewer in-sync replicas than min.insync.replicas".to_owned());
    }
    let append = || partition.append_as_coordinator(log, batch, epoch, RequiredAcks::All, now_ms);
    let appended = blocking::allow_if(log.config().flush_messages < i64::MAX, append);
    let end = appended.map_err(|error| error.to_string())?.last_offset + 1;
    let mut wait = DelayedProduce::default();
    wait.add_replicated((partition, log), end, epoch, 0);
    wait.wait(REPLICATION_TIMEOUT).await.pop().map_or(Ok(()), |(_, error)| Err(error.to_string()))
}

impl Host for Leader {
    fn now_ms(&self) -> i64 {
        self.context.node.clock.estimate_ms()
    }

    fn timestamp_ms(&self) -> i64 {
        self.context.node.clock.wall_ms()
    }

    async fn log_changed(&self) {
        self.log_changed.notified().await;
    }

    async fn commit(&self, batch: ValidatedBatch) -> Result<(), String> {
        commit_progress(&self.partition, self.epoch, &batch, self.now_ms()).await
    }

    fn target(&self) -> Result<Target, DeliveryError> {
        let (node, number) = (&self.context.node, self.partition.topic_partition().partition);
        Target::find(&node.image(), &node.config(), &self.target, number)
    }

    async fn produce(&self, target: &Target, batch: Bytes) -> Result<(), ErrorCode> {
        let (ScheduleContext { node, local, .. }, to) =
            (&*self.context, ((&*target.topic).into(), target.partition));
        produce_batch(node, local, target.leader, to, batch, REPLICATION_TIMEOUT).await
    }

    async fn new_producer_id(&self) -> Result<ProducerId, ErrorCode> {
        (self.context.producer_ids)().await.map(ProducerId)
    }
}
