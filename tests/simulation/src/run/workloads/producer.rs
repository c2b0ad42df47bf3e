//! Idempotent producers, which retry each batch until it is acknowledged.

use std::collections::{BTreeSet, VecDeque};

use protocol_codec::ErrorCode;
use protocol_codec::messages::init_producer_id;
use tokio::time::{sleep, timeout};

use super::records::{Draft, ProducerEpoch, Write};
use crate::run::client::{Client, backoff, error_code};
use crate::run::ledger::RecordId;
use crate::run::plan::Feature;
use crate::run::random::{millis, one_in, pick};
use crate::run::report::fail;
use crate::run::topics::{PartitionId, Topic};
use crate::run::world::{Phase, Role, World};

/// The first version with topic IDs, so that a retry cannot reach a recreated topic.
pub(in crate::run) const VERSION: i16 = 13;

/// Runs a producer for each partition that appears.
pub(super) async fn run_all(world: &'static World) {
    let mut started = BTreeSet::new();
    while world.is_before(Phase::LastWrites) {
        for &id in world.metadata.borrow().keys() {
            if !matches!(id.topic, Topic::Schedule | Topic::Target) && started.insert(id) {
                world.spawn(
                    Role::Writer,
                    format!("the producer of {id} ({})", id.topic_id),
                    run(world, id),
                );
            }
        }
        sleep(millis(500..=1_000)).await;
    }
}

async fn run(world: &'static World, partition: PartitionId) {
    let mut producer = Producer::new(world, partition).await;
    while world.is_before(Phase::LastWrites) && !producer.is_topic_deleted() {
        if partition.topic == Topic::Idle {
            _ = timeout(millis(0..=60_000), world.wait_for(Phase::LastWrites)).await;
        } else {
            world.think(3_000).await;
        }
        // A broker accepts any sequence number from a producer that it does not know.
        let is_known = producer.sequence > 0 && !partition.topic.may_forget_producers(&world.plan);
        let misbehaves = |rarity| is_known && partition.topic == Topic::Plain && one_in(rarity);
        let fenced = if misbehaves(10) { producer.bump_epoch() } else { None };
        if is_known && one_in(4) {
            producer.repeat_earlier_batch();
        }
        for _ in 0..if is_known { pick(&[1, 1, 3]) } else { 1 } {
            producer.enqueue(&Draft::batch(partition.topic));
        }
        if misbehaves(3)
            && let Some(last) = producer.pending.back().cloned()
        {
            // The earlier batches seem to be lost.
            producer.send_once(&last).await;
        }
        if !producer.flush().await || one_in(20) {
            producer = Producer::new(world, partition).await;
        } else if let Some(fenced) = fenced {
            producer.send_once(&fenced).await;
        }
    }
}

/// An idempotent producer for one partition.
pub(in crate::run) struct Producer {
    world: &'static World,
    client: Client,
    partition: PartitionId,
    epoch: ProducerEpoch,
    sequence: i32,
    pending: VecDeque<Write>,
    /// The two newest batches. A broker remembers five, of which three can be pending.
    recent: VecDeque<Write>,
    /// The first batch of the current epoch.
    first: Option<Write>,
}

impl Producer {
    /// Waits until a broker provides a producer ID.
    pub(in crate::run) async fn new(world: &'static World, partition: PartitionId) -> Self {
        let mut client = Client::new(pick(&[2_000, 12_000]));
        let request = init_producer_id::Request { transactional_id: None, ..Default::default() };
        loop {
            if let Ok(response) = client.call(world.any_broker(), 5, &request).await
                && response.error_code == 0
            {
                let epoch =
                    ProducerEpoch { id: response.producer_id, epoch: response.producer_epoch };
                let (pending, recent, first) = Default::default();
                return Self {
                    world,
                    client,
                    partition,
                    epoch,
                    sequence: 0,
                    pending,
                    recent,
                    first,
                };
            }
            backoff().await;
        }
    }

    /// Adds a batch for the next [`Producer::flush`].
    pub(in crate::run) fn enqueue(&mut self, drafts: &[Draft]) -> Vec<RecordId> {
        let write =
            Write::new(self.world, self.partition, (self.epoch, &mut self.sequence), None, drafts);
        self.pending.push_back(write.clone());
        self.first.get_or_insert_with(|| write.clone());
        self.recent.truncate(1);
        self.recent.push_front(write.clone());
        write.records
    }

    /// Acts as if the response to an earlier batch had been lost.
    fn repeat_earlier_batch(&mut self) {
        self.pending.extend(self.recent.back().cloned());
    }

    /// Starts the next epoch, as a client does after an error (KIP-360). Returns the first batch of the previous one.
    fn bump_epoch(&mut self) -> Option<Write> {
        self.epoch.epoch += 1;
        self.sequence = 0;
        self.recent.clear();
        self.first.take()
    }

    /// Sends a batch out of order. If the leader appends it, the ledger or the audit finds a duplicate or a reordering.
    async fn send_once(&mut self, write: &Write) {
        if let Some(leader) = self.world.leader(self.partition)
            && let Ok(response) = self.client.call(leader, VERSION, &write.request).await
        {
            write.complete(self.world, leader, &response);
        }
    }

    fn is_topic_deleted(&self) -> bool {
        self.world.ledger.borrow().deleted_topics.contains(&self.partition.topic_id)
            && !self.world.metadata.borrow().contains_key(&self.partition)
    }

    /// Sends the pending batches until all are acknowledged. Returns `false` if this producer cannot continue.
    pub(in crate::run) async fn flush(&mut self) -> bool {
        let world = self.world;
        let partition = self.partition;
        while !self.is_topic_deleted() {
            match self.send_pending().await {
                ErrorCode::None => {
                    let mut ledger = world.ledger.borrow_mut();
                    ledger.partition(partition).sequences.insert(self.epoch.id, self.sequence - 1);
                    return true;
                }
                ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId
                    if partition.topic.may_forget_producers(&world.plan) =>
                {
                    break;
                }
                // A former leader may not know of a cutover.
                ErrorCode::PolicyViolation if world.plan.has(Feature::Mirroring) => backoff().await,
                // A broker with a wrong clock can reject a timestamp.
                error if error.is_retriable() || error == ErrorCode::InvalidTimestamp => {
                    backoff().await
                }
                error => fail(format!(
                    "{partition} rejects {:?} of {:?} with {error}",
                    self.pending[0].records, self.epoch
                )),
            }
        }
        false
    }

    /// Returns the error of the first batch that remains pending.
    async fn send_pending(&mut self) -> ErrorCode {
        let Some(leader) = self.world.leader(self.partition) else {
            return ErrorCode::LeaderNotAvailable;
        };
        let requests: Vec<_> = self.pending.iter().map(|write| &write.request).collect();
        for response in self.client.pipeline(leader, VERSION, &requests).await {
            match self.pending[0].complete(self.world, leader, &response) {
                0 => self.pending.pop_front(),
                code => return error_code(code),
            };
        }
        if self.pending.is_empty() { ErrorCode::None } else { ErrorCode::NetworkException }
    }
}
