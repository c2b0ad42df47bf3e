//! The clients of the writable cluster. Each step starts new ones, as an operator restarts them after a cutover.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::{AtomicU32, Ordering};

use protocol_codec::ErrorCode;
use protocol_codec::messages::{delete_groups, offset_commit, offset_fetch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::run::client::{Client, GROUP, backoff, error_code, succeeded};
use crate::run::operator::Operator;
use crate::run::plan::Feature;
use crate::run::random::{one_in, pick, sample};
use crate::run::report::fail;
use crate::run::topics::{PartitionId, Topic};
use crate::run::workloads::producer::{self, Producer};
use crate::run::workloads::records::{Draft, ProducerEpoch, Write};
use crate::run::workloads::transactions::TransactionalProducer;
use crate::run::world::{LIVENESS_TIMEOUT, World, eventually};

/// Dropping it kills the clients, which leaves their transactions open.
pub(in crate::run) struct Writers {
    world: &'static World,
    tasks: JoinSet<()>,
    is_running: Rc<Cell<bool>>,
}

impl Writers {
    pub(in crate::run) async fn start(world: &'static World, group: &Rc<Group>) -> Self {
        let mut tasks = JoinSet::new();
        let is_running = Rc::new(Cell::new(true));
        let mut all = Vec::new();
        for topic in Topic::of(&world.plan) {
            all.extend(partitions(world, topic).await);
        }
        for &id in &all {
            tasks.spawn_local(produce(world, id, is_running.clone()));
        }
        tasks.spawn_local(commit_offsets(world, all[0], group.clone(), is_running.clone()));
        if world.plan.has(Feature::Transactions) {
            // A mirror topic must fail if the source deletes the marker of a transaction before it is copied.
            all.retain(|id| id.topic != Topic::Transient);
            tasks.spawn_local(run_transactions(world, all, is_running.clone()));
        }
        Self { world, tasks, is_running }
    }

    /// Waits until each client has succeeded at least once, and has no unfinished write.
    pub(in crate::run) async fn finish(&mut self) {
        self.is_running.set(false);
        self.world.start_burst();
        while self.tasks.join_next().await.is_some() {}
        tracing::info!("The writers have finished");
    }
}

/// Waits until the metadata has a topic, and returns its partitions.
pub(super) async fn partitions(world: &World, topic: Topic) -> Vec<PartitionId> {
    let known = || Some(world.partitions(topic)).filter(|all| !all.is_empty());
    eventually(async || known().ok_or_else(|| format!("the metadata lacks {topic:?}"))).await
}

/// Writes one batch, with a new producer if there is none.
pub(super) async fn write(world: &'static World, id: PartitionId, slot: &mut Option<Producer>) {
    let attempt = async {
        let mut producer = match slot.take() {
            Some(producer) => producer,
            None => Producer::new(world, id).await,
        };
        producer.enqueue(&Draft::batch(id.topic));
        *slot = producer.flush().await.then_some(producer);
    };
    // The timeout of a failover, during which the source can be down, expires first.
    if timeout(2 * LIVENESS_TIMEOUT, attempt).await.is_err() {
        fail(format!("{id} acknowledges no batch on broker {:?}", world.leader(id)));
    }
}

async fn produce(world: &'static World, id: PartitionId, is_running: Rc<Cell<bool>>) {
    let mut producer = None;
    loop {
        write(world, id, &mut producer).await;
        if id.topic == Topic::Transient && one_in(4) {
            _ = Operator::new(world).act(Feature::DeleteRecords).await;
        }
        if !is_running.get() {
            return;
        }
        world.think(3_000).await;
    }
}

async fn run_transactions(
    world: &'static World,
    partitions: Vec<PartitionId>,
    is_running: Rc<Cell<bool>>,
) {
    // The ID is always the same, so its coordinator must complete a transaction that a failback has interrupted.
    let mut producer = TransactionalProducer::new(world, "transactional".to_owned());
    let mut transact = async |commits: bool| -> Result<(), String> {
        producer.begin().await?;
        for id in sample(partitions.iter().copied(), pick(&[1, 2, 3])) {
            producer.produce(id, &Draft::batch(id.topic)).await?;
        }
        if is_running.get() {
            world.think(3_000).await;
        }
        producer.end(commits).await
    };
    while is_running.get() {
        if transact(!one_in(3)).await.is_err() {
            backoff().await;
        }
    }
    eventually(async || transact(true).await).await;
    // A new epoch fences the requests that are still in the network.
    eventually(async || producer.init().await).await;
}

async fn commit_offsets(
    world: &'static World,
    id: PartitionId,
    group: Rc<Group>,
    is_running: Rc<Cell<bool>>,
) {
    let end = || world.ledger.borrow().end_offset(id);
    while is_running.get() {
        _ = group.commit(world, end() + group.lead.get()).await;
        if is_running.get() {
            world.think(3_000).await;
        }
    }
    eventually(async || group.commit(world, end()).await).await;
}

/// The number of group IDs that have been used.
static GROUP_IDS: AtomicU32 = AtomicU32::new(0);

/// A group without members that commits offsets for `plain-0`.
#[derive(Default)]
pub(in crate::run) struct Group {
    /// The distance by which its commits exceed the log end. To the mirror, this is the same as a large lag.
    pub(super) lead: Cell<i64>,
    /// It is `None` while the outcome of a commit is unknown. That commit could replace a later one, so a new group
    /// takes over.
    current: Cell<Option<u32>>,
    last_commit: Cell<Option<Commit>>,
}

/// An acknowledged commit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Commit {
    group: u32,
    pub(super) offset: i64,
}

impl Group {
    pub(super) fn last_commit(&self) -> Option<Commit> {
        self.last_commit.get()
    }

    /// Makes the next commit use a new group ID.
    pub(super) fn replace(&self) {
        self.current.take();
    }

    pub(super) async fn commit(&self, world: &World, offset: i64) -> Result<Commit, String> {
        let create = || GROUP_IDS.fetch_add(1, Ordering::Relaxed);
        let commit = Commit { group: self.current.take().unwrap_or_else(create), offset };
        commit.send(world).await?;
        self.current.set(Some(commit.group));
        self.last_commit.set(Some(commit));
        Ok(commit)
    }
}

impl Commit {
    /// Returns an ID that is not a prefix of another one, so it can be found in a message.
    pub(super) fn group_id(self) -> String {
        format!("group-{:04}", self.group)
    }

    /// Returns a commit of the first group that `message` names.
    pub(super) fn named_in(message: &str) -> Option<Self> {
        let groups = 0..GROUP_IDS.load(Ordering::Relaxed);
        groups.map(|group| Self { group, offset: 0 }).find(|it| message.contains(&it.group_id()))
    }

    /// Returns another commit of the same group.
    pub(super) fn at(self, offset: i64) -> Self {
        Self { offset, ..self }
    }

    pub(super) async fn send(self, world: &World) -> Result<(), String> {
        let partition = offset_commit::OffsetCommitRequestPartition {
            committed_offset: self.offset,
            ..Default::default()
        };
        let request = offset_commit::Request {
            group_id: self.group_id().into(),
            generation_id_or_member_epoch: -1,
            topics: vec![offset_commit::OffsetCommitRequestTopic {
                name: Topic::Plain.name().into(),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        let mut client = Client::new(3_000);
        let broker = client.find_coordinator(world, GROUP, &self.group_id()).await?;
        let response = client.call(broker, 8, &request).await?;
        succeeded("OffsetCommit", response.topics[0].partitions[0].error_code)?;
        tracing::debug!(broker, "Committed the offset {} of {}", self.offset, self.group_id());
        Ok(())
    }

    pub(super) async fn delete_group(self, world: &World) -> Result<(), String> {
        let request = delete_groups::Request { groups_names: vec![self.group_id().into()] };
        let mut client = Client::new(3_000);
        let broker = client.find_coordinator(world, GROUP, &self.group_id()).await?;
        tracing::info!("Operator deletes {} on broker {broker}", self.group_id());
        succeeded("DeleteGroups", client.call(broker, 2, &request).await?.results[0].error_code)
    }

    /// Returns the offset that the same group has in a cluster, or -1.
    pub(super) async fn fetch(self, world: &World) -> Result<i64, String> {
        let topic = offset_fetch::OffsetFetchRequestTopic {
            name: Topic::Plain.name().into(),
            partition_indexes: vec![0],
        };
        let request = offset_fetch::Request {
            group_id: self.group_id().into(),
            topics: Some(vec![topic]),
            groups: Vec::new(),
            require_stable: true,
        };
        let mut client = Client::new(2_000);
        let broker = client.find_coordinator(world, GROUP, &self.group_id()).await?;
        let response = client.call(broker, 7, &request).await?;
        succeeded("OffsetFetch", response.error_code)?;
        let found = &response.topics[0].partitions[0];
        succeeded("OffsetFetch", found.error_code).map(|()| found.committed_offset)
    }
}

/// Checks that a mirror topic rejects a batch with an error that is not retriable.
pub(super) async fn check_read_only(world: &World) -> Result<(), String> {
    let id = pick(&partitions(world, Topic::Plain).await);
    let leader = world.leader(id).ok_or_else(|| format!("{id} has no leader"))?;
    let anonymous = ProducerEpoch { id: -1, epoch: -1 };
    let batch = Write::new(world, id, (anonymous, &mut -1), None, &[Draft::default()]);
    let response = Client::new(5_000).call(leader, producer::VERSION, &batch.request).await?;
    match error_code(response.responses[0].partition_responses[0].error_code) {
        ErrorCode::PolicyViolation => Ok(()),
        ErrorCode::None => fail(format!("the mirror of {id} accepts a batch on broker {leader}")),
        error => Err(format!("the mirror of {id} rejects a batch with {error}")),
    }
}
