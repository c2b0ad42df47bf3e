//! The clients. Every batch has one record with a unique, increasing value. `schedule.rs` builds the batches for a
//! schedule topic.
//!
//! They behave like the Java client and librdkafka where that matters for correctness: up to five batches in
//! flight, retries with the same sequence numbers, and a new epoch after an error that a retry cannot fix.

use std::collections::VecDeque;
use std::rc::Rc;

use broker_coordinator::transaction::api::ProducerOutcome;
use broker_coordinator::transaction::event::{EndTxn, InitProducer};
use broker_coordinator::transaction::state::{Decision, ProducerIdAndEpoch};
use bytes::Bytes;
use protocol_codec::records::BatchBuilder;
use protocol_codec::{ErrorCode, ProducerId};
use storage::TransactionVersion;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

use super::Defect;
use super::history::{Acknowledged, Transaction, read_committed};
use super::network::{CLIENTS, Route};
use super::process::Process;
use super::world::{DATA_PARTITIONS, PARTITIONS, TRANSACTION_STATE, World, name, registration};
use super::writes::add_request;
use crate::replication::Leadership;

pub(super) const TRANSACTIONAL_ID: &str = "transactional-id";

const TRANSACTION_TIMEOUT_MS: i32 = 4_000;
const REQUEST_TIMEOUT_MS: u64 = 2_000;
const BACKOFF_MAX_MS: usize = 400;

/// `max.in.flight.requests.per.connection`.
const IN_FLIGHT_MAX: usize = 5;

/// A transactional producer abandons a request after this many attempts.
const ATTEMPTS_MAX: usize = 12;

/// Starts the clients that run while faults happen.
pub(super) fn start(world: &Rc<World>) -> Vec<JoinHandle<()>> {
    let idempotent = |partition| spawn_local(IdempotentProducer::new(world, partition).run());
    let mut tasks = Vec::from(world.client_partitions().map(idempotent));
    tasks.push(spawn_local(TransactionalProducer::new(world).run()));
    if world.schedule.is_some() {
        let race = |partition| spawn_local(world.clone().race_deliveries(partition));
        tasks.extend(world.client_partitions().map(race));
        tasks.push(spawn_local(world.clone().move_clocks()));
    } else {
        tasks.push(spawn_local(consume(world.clone())));
    }
    if world.one_in(4) {
        // A second instance of the application takes over the transactional ID, and the first becomes a zombie.
        let (delay, rival) = (world.up_to(8_000), TransactionalProducer::new(world));
        tasks.push(spawn_local(async move {
            sleep(delay).await;
            rival.run().await;
        }));
    }
    tasks
}

/// Returns once each data partition has acknowledged a new batch and a new transaction has been committed.
pub(super) async fn write_once_more(world: &Rc<World>) {
    for partition in
        world.client_partitions().into_iter().filter(|index| !world.needs_operator(*index))
    {
        IdempotentProducer::new(world, partition).write(1).await;
    }
    let mut client = TransactionalProducer::new(world);
    while world.transactions_are_intact() {
        if client.init().await.is_ok() && client.transact(Decision::Commit).await.is_ok() {
            return;
        }
        client.producer = None;
    }
}

/// Reads whole partitions with `read_committed`, from leaders and from in-sync followers (KIP-392).
async fn consume(world: Rc<World>) {
    loop {
        sleep(world.up_to(1_500)).await;
        let partition = DATA_PARTITIONS[world.below(DATA_PARTITIONS.len())];
        let broker = world.serving(world.below(world.scenario.nodes));
        let Some(replica) = broker.and_then(|broker| broker.partition(partition)) else { continue };
        if let Ok((log, _)) = replica.consumer_log(None) {
            let values = read_committed(log, &world.ledgers[partition].borrow().uploads);
            world.history.borrow_mut().reads.push((partition, values));
        }
    }
}

/// A client's connections and cached metadata.
struct Client {
    world: Rc<World>,
    leaders: [Option<Leadership>; PARTITIONS.len()],
    may_be_late: bool,
}

impl Client {
    fn new(world: &Rc<World>, may_be_late: bool) -> Self {
        let leaders = [None; PARTITIONS.len()];
        let mut client = Self { world: world.clone(), leaders, may_be_late };
        world.partitions().for_each(|partition| client.refresh(partition));
        client
    }

    /// Gets the leader from a random broker's metadata, and ignores an older leader epoch (KIP-320).
    fn refresh(&mut self, partition: usize) {
        let broker = self.world.serving(self.world.below(self.world.scenario.nodes));
        let Some(image) = broker.map(|broker| broker.image()) else { return };
        let known = &mut self.leaders[partition];
        if let Some(state) = registration(&image, partition)
            && known.is_none_or(|known| state.leader_epoch > known.epoch)
        {
            *known = Some(Leadership { leader: state.leader, epoch: state.leader_epoch });
        }
    }

    async fn back_off(&mut self, partition: usize) {
        sleep(self.world.up_to(BACKOFF_MAX_MS)).await;
        self.refresh(partition);
    }

    /// Sends one request to the leader of `partition`.
    async fn call<T: 'static, F: Future<Output = T> + 'static>(
        &self,
        partition: usize,
        handle: impl FnOnce(Rc<World>, Rc<Process>) -> F + Clone + 'static,
    ) -> Option<T> {
        let leader = self.leaders[partition]?.leader?.0 as usize;
        let route = Route::new(CLIENTS, leader, REQUEST_TIMEOUT_MS);
        self.world.call(Route { may_be_late: self.may_be_late, ..route }, handle).await
    }

    /// Sends a request to the transaction coordinator, and retries it after retriable errors.
    async fn call_coordinator<T: 'static, F: Future<Output = Result<T, ErrorCode>> + 'static>(
        &mut self,
        handle: impl FnOnce(Rc<World>, Rc<Process>) -> F + Clone + 'static,
    ) -> Result<T, ErrorCode> {
        for _ in 0..ATTEMPTS_MAX {
            match self.call(TRANSACTION_STATE, handle.clone()).await {
                Some(Ok(response)) => return Ok(response),
                Some(Err(error)) if !error.is_retriable() => return Err(error),
                Some(Err(_)) | None => self.back_off(TRANSACTION_STATE).await,
            }
        }
        Err(ErrorCode::RequestTimedOut)
    }

    /// Sends the batches of `queue` once, and removes those that are acknowledged. Returns the first error.
    async fn produce(&self, queue: &mut Queue) -> Result<(), ErrorCode> {
        let (partition, batches) = (queue.partition, queue.batches(&self.world));
        let results =
            self.call(partition, move |world, leader| world.produce(leader, partition, batches));
        let results = results.await.ok_or(ErrorCode::NetworkException)?;
        let Queue { producer, sequence, values, .. } = &*queue;
        tracing::info!(
            "client: {producer:?} wrote {values:?} to {} from sequence {sequence}: {results:?}",
            name(partition)
        );
        for result in results {
            let (offset, value) = (result?, queue.values.pop_front().unwrap());
            queue.sequence += 1;
            let (producer_id, is_transactional) =
                (ProducerId(queue.producer.id), queue.is_transactional);
            let acknowledged =
                Acknowledged { partition, offset, value, producer_id, is_transactional };
            self.world.history.borrow_mut().acknowledged.push(acknowledged);
        }
        Ok(())
    }
}

/// The unacknowledged values of one producer for one partition.
struct Queue {
    partition: usize,
    producer: ProducerIdAndEpoch,
    is_transactional: bool,
    /// The number of batches before the first value, which is its sequence number if each batch has one record.
    sequence: i32,
    values: VecDeque<u64>,
}

impl Queue {
    fn new(partition: usize, producer: ProducerIdAndEpoch, is_transactional: bool) -> Self {
        Self { partition, producer, is_transactional, sequence: 0, values: VecDeque::new() }
    }

    fn batches(&self, world: &World) -> Vec<Bytes> {
        let records = world.schedule.as_ref().map_or(1, |schedule| schedule.batch_records);
        let batch = |(number, value): (i32, &u64)| {
            let sequence = number * records;
            let builder =
                BatchBuilder::new().producer(self.producer.id, self.producer.epoch, sequence);
            let mut builder = builder.transactional(self.is_transactional);
            if world.schedule.is_some() {
                return world.scheduled_batch(self.partition, *value, builder);
            }
            builder.append(world.wall_ms(), None, Some(&value.to_be_bytes()), &[]).unwrap();
            builder.build().unwrap()
        };
        (self.sequence..).zip(&self.values).map(batch).collect()
    }
}

pub(super) struct IdempotentProducer {
    client: Client,
    queue: Queue,
}

impl IdempotentProducer {
    pub(super) fn new(world: &Rc<World>, partition: usize) -> Self {
        let producer = ProducerIdAndEpoch { id: world.next_id() as i64, epoch: 0 };
        Self { client: Client::new(world, true), queue: Queue::new(partition, producer, false) }
    }

    async fn run(mut self) {
        let world = self.client.world.clone();
        loop {
            self.write(1 + world.below(IN_FLIGHT_MAX)).await;
            sleep(world.up_to(1_500)).await;
        }
    }

    /// Writes `count` new values, and retries until all are acknowledged.
    async fn write(&mut self, count: usize) {
        let world = self.client.world.clone();
        self.write_values((0..count).map(|_| world.next_id())).await;
    }

    pub(super) async fn write_values(&mut self, values: impl IntoIterator<Item = u64>) {
        self.queue.values.extend(values);
        while let Err(error) = self.client.produce(&mut self.queue).await {
            if error == ErrorCode::OutOfOrderSequenceNumber {
                // The Java producer concludes that the broker lacks the batch, and sends it in a new epoch (KIP-360).
                self.queue.producer.epoch += 1;
                self.queue.sequence = 0;
            }
            self.client.back_off(self.queue.partition).await;
        }
    }
}

struct TransactionalProducer {
    client: Client,
    version: TransactionVersion,
    /// `None` before the first InitProducerId and after a restart of the application.
    producer: Option<ProducerIdAndEpoch>,
    queues: Vec<Queue>,
}

impl TransactionalProducer {
    fn new(world: &Rc<World>) -> Self {
        let is_version_2 = world.scenario.has_epoch_per_transaction;
        let version =
            if is_version_2 { TransactionVersion(2) } else { TransactionVersion::default() };
        // Version 1 cannot distinguish a client's late request from one of its next transaction (KAFKA-17754). Requests
        // between brokers are late in both versions.
        Self {
            client: Client::new(world, is_version_2),
            version,
            producer: None,
            queues: Vec::new(),
        }
    }

    async fn run(mut self) {
        let world = self.client.world.clone();
        loop {
            if self.init().await.is_err() {
                self.producer = None;
                sleep(world.up_to(3_000)).await;
                continue;
            }
            while self.transact(Decision::of(!world.one_in(3))).await.is_ok() {
                sleep(world.up_to(400)).await;
            }
        }
    }

    fn continue_as(&mut self, producer: ProducerIdAndEpoch) {
        self.producer = Some(producer);
        let partitions = self.client.world.client_partitions();
        self.queues = partitions.map(|partition| Queue::new(partition, producer, true)).into();
    }

    async fn init(&mut self) -> Result<(), ErrorCode> {
        let previous = self.producer;
        let handle = move |world: Rc<World>, coordinator: Rc<Process>| async move {
            let init = InitProducer {
                transactional_id: TRANSACTIONAL_ID.into(),
                timeout_ms: TRANSACTION_TIMEOUT_MS,
                producer: previous,
                new_producer_id: Some(world.next_id() as i64),
            };
            coordinator.transactions.init(init).await.map(producer_of)
        };
        let result = self.client.call_coordinator(handle).await;
        tracing::info!("client: InitProducerId of {previous:?}: {result:?}");
        self.continue_as(result?);
        Ok(())
    }

    /// Runs one transaction. After an error, the producer must call [`Self::init`].
    async fn transact(&mut self, decision: Decision) -> Result<(), ErrorCode> {
        let (world, producer) = (self.client.world.clone(), self.producer.unwrap());
        let partitions = [&[0][..], &[1], &[0, 1], &[1, 0]][world.below(4)];
        let mut transaction = Transaction::default();
        for &partition in partitions {
            let values: VecDeque<u64> = (0..=world.below(2)).map(|_| world.next_id()).collect();
            transaction.values.extend(values.iter().map(|value| (partition, *value)));
            self.queues[partition].values = values;
        }
        let number = world.history.borrow_mut().begin(transaction);
        for &partition in partitions {
            self.write(producer, partition).await?;
        }
        sleep(world.up_to(600)).await;
        if world.network.is_faulty.get() && world.one_in(15) {
            tracing::info!("client: {producer:?} crashes in a transaction");
            self.producer = None;
            sleep(world.up_to(5_000)).await;
            return Err(ErrorCode::UnknownServerError);
        }
        world.history.borrow_mut().transactions[number].requested = Some(decision);
        let next = self.end(producer, decision).await?;
        world.history.borrow_mut().transactions[number].is_confirmed = true;
        if self.version.has_epoch_per_transaction() {
            self.continue_as(next);
        }
        Ok(())
    }

    async fn write(
        &mut self,
        producer: ProducerIdAndEpoch,
        number: usize,
    ) -> Result<(), ErrorCode> {
        let partition = self.queues[number].partition;
        if !self.version.has_epoch_per_transaction() {
            let handle = move |_, coordinator: Rc<Process>| async move {
                match coordinator.transactions.add(add_request(producer, &[partition])).await {
                    ErrorCode::None => Ok(()),
                    error => Err(error),
                }
            };
            self.client.call_coordinator(handle).await?;
        }
        for _ in 0..ATTEMPTS_MAX {
            match self.client.produce(&mut self.queues[number]).await {
                Err(error) if error.is_retriable() => self.client.back_off(partition).await,
                result => return result,
            }
        }
        Err(ErrorCode::RequestTimedOut)
    }

    async fn end(
        &mut self,
        producer: ProducerIdAndEpoch,
        decision: Decision,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        let version = self.version;
        let handle = move |world: Rc<World>, coordinator: Rc<Process>| async move {
            let (transactional_id, new_producer_id) =
                (TRANSACTIONAL_ID.into(), Some(world.next_id() as i64));
            let mut producer = producer;
            if world.has(Defect::EndsAnyTransaction) {
                let ids = vec![TRANSACTIONAL_ID.into()];
                let known = coordinator.transactions.describe(ids).await.remove(0);
                if known.error_code == 0 {
                    producer =
                        ProducerIdAndEpoch { id: known.producer_id, epoch: known.producer_epoch };
                }
            }
            let end = EndTxn { transactional_id, producer, decision, version, new_producer_id };
            coordinator.transactions.end(end).await.map(producer_of)
        };
        let result = self.client.call_coordinator(handle).await;
        tracing::info!("client: {decision:?} of {producer:?}: {result:?}");
        result
    }
}

fn producer_of(outcome: ProducerOutcome) -> ProducerIdAndEpoch {
    let ProducerOutcome::Assigned(producer) = outcome else {
        panic!("the request had a new producer ID")
    };
    producer
}
