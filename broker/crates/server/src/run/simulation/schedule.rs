//! Delayed delivery in the simulation: the clients' records, the brokers' wall clocks, the log cleaner and the `Host`.
//!
//! The delivery task, the validation of records and the log cleaner are the product code. `deliveries.rs` has the checks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_common::simulation::Random;
use broker_schedule::{DeliveryError, Host, Scheduler, Target, check_batch, deliver};
use bytes::Bytes;
use protocol_codec::records::header::NO_PRODUCER_ID;
use protocol_codec::records::{
    Batch, BatchBuilder, BatchHeader, Compression, Header, ProduceRules, TimestampType,
    ValidatedBatch, validate_produce,
};
use protocol_codec::{ErrorCode, LeaderEpoch, ProducerId};
use storage::schedule::{DELAY_MS, DELIVER_AT};
use storage::{CleanerClock, LogConfig, TopicPartition};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::Defect;
use super::clients::IdempotentProducer;
use super::deliveries::{Deliveries, ID_HEADER};
use super::machine::cached_config;
use super::network::Route;
use super::process::{Process, SMALL_SEGMENT_BYTES};
use super::world::{DATA_PARTITIONS, DATA_TOPIC, NODES_MAX, PARTITIONS, World, name};
use crate::replication::Partition;
use crate::schedule::commit_progress;

pub(super) const FIXED_DELAY_MS: i64 = 1_000;

/// The delay of the records that must still be pending at the end of a run.
pub(super) const LONG_DELAY_MS: i64 = 60 * 86_400_000;

/// The ID of a record is the value of its batch times this number, plus its index in the batch.
pub(super) const BATCH_RECORDS_MAX: u64 = 3;

const DELAY_MAX_MS: usize = 3_000;
const REUSED_KEYS: usize = 8;
const CLEANER_INTERVAL_MAX_MS: usize = 2_000;
const CLOCK_JUMP_MAX_MS: usize = 3_000;
const REQUEST_TIMEOUT_MS: u64 = 1_500;

/// The longest time between a leader's look at its clock and the progress record with the due records.
const PRODUCER_ID_LATENCY_MAX_MS: usize = 200;

/// The parameters and the state of a run with a schedule topic.
pub(super) struct Schedule {
    pub(super) batch_records: i32,
    pub(super) deliveries: [RefCell<Deliveries>; DATA_PARTITIONS.len()],
    /// The number of records that the cleaner has discarded, on all replicas.
    pub(super) discarded: Cell<usize>,
    segment_bytes: i32,
    index_bytes: u64,
    records_per_second: u64,
    has_clock_jumps: bool,
    /// How far each node's wall clock is behind.
    clock_lag_ms: [Cell<i64>; NODES_MAX],
    /// The simulated time of each jump, its node, and that node's wall clock before the jump.
    clock_jumps: RefCell<Vec<(i64, usize, i64)>>,
    /// The records of each batch, by its value. A retry must have the same ones.
    batches: RefCell<BTreeMap<u64, Vec<NewRecord>>>,
}

/// A record that a client writes to the schedule topic.
struct NewRecord {
    key: Option<Vec<u8>>,
    is_tombstone: bool,
    time_header: Option<(&'static str, i64)>,
}

impl Schedule {
    pub(super) fn new(random: &mut Random) -> Self {
        Self {
            batch_records: [1, BATCH_RECORDS_MAX as i32][random.below(2)],
            deliveries: Default::default(),
            discarded: Cell::new(0),
            segment_bytes: [SMALL_SEGMENT_BYTES, 3_000][random.below(2)],
            index_bytes: [1, 1, 4_000, 1 << 20][random.below(4)],
            records_per_second: [40, 500_000, 500_000][random.below(3)],
            has_clock_jumps: random.below(2) == 0,
            clock_lag_ms: Default::default(),
            clock_jumps: RefCell::default(),
            batches: RefCell::default(),
        }
    }

    pub(super) fn new_scheduler(&self) -> Arc<Scheduler> {
        Arc::new(Scheduler::new(cached_config(vec![
            format!("barnabas.deliver.index.bytes={}", self.index_bytes),
            format!("barnabas.deliver.max.records.per.second={}", self.records_per_second),
        ])))
    }

    pub(super) fn deliveries(&self, partition: usize) -> &RefCell<Deliveries> {
        &self.deliveries[PARTITIONS[partition].1 as usize]
    }
}

struct StoppedClock(i64);

impl CleanerClock for StoppedClock {
    fn wall_ms(&self) -> i64 {
        self.0
    }

    fn monotonic_ms(&self) -> i64 {
        0
    }
}

impl World {
    /// Returns the state of delayed delivery. Only a run with a schedule topic may call it.
    pub(super) fn schedule(&self) -> &Schedule {
        self.schedule.as_ref().unwrap()
    }

    pub(super) fn schedule_log_config(&self, mut config: LogConfig) -> LogConfig {
        config.segment_bytes = self.schedule().segment_bytes;
        // Every backup is then older than `delete.retention.ms`.
        config.delete_retention_ms = 0;
        config
    }

    fn node_wall_ms(&self, node: usize) -> i64 {
        self.wall_ms() - self.schedule().clock_lag_ms[node].get()
    }

    /// Returns the latest time that a node's clock can have shown when its leader chose the current batch.
    fn recent_wall_ms(&self, node: usize) -> i64 {
        let since_ms = self.now_ms() - PRODUCER_ID_LATENCY_MAX_MS as i64;
        let jumps = self.schedule().clock_jumps.borrow();
        let recent = jumps.iter().filter(|jump| jump.0 >= since_ms && jump.1 == node);
        recent.map(|jump| jump.2).fold(self.node_wall_ms(node), i64::max)
    }

    /// Sets wall clocks back, and sometimes corrects them.
    pub(super) async fn move_clocks(self: Rc<Self>) {
        let schedule = self.schedule();
        if !schedule.has_clock_jumps {
            return;
        }
        loop {
            sleep(self.up_to(2_500)).await;
            let node = self.below(self.scenario.nodes);
            let jump = (self.now_ms(), node, self.node_wall_ms(node));
            schedule.clock_jumps.borrow_mut().push(jump);
            let lag_ms = if self.one_in(4) { 0 } else { self.below(CLOCK_JUMP_MAX_MS) as i64 };
            tracing::info!("FAULT: the wall clock of node {node} is {lag_ms} ms behind");
            schedule.clock_lag_ms[node].set(lag_ms);
        }
    }

    fn new_record(&self, partition: usize) -> NewRecord {
        let reused = format!("key {}", self.below(REUSED_KEYS)).into_bytes();
        let (key, is_tombstone) = match self.below(10) {
            0..2 => (None, false),
            2..4 => (Some(format!("unique {}", self.next_id()).into_bytes()), false),
            4 => (Some(reused), true),
            5 => {
                let records = &self.schedule().deliveries(partition).borrow().records;
                let earlier = records.get(self.below(records.len() + 1));
                (Some(earlier.map_or(reused, |record| record.key.clone())), true)
            }
            _ => (Some(reused), false),
        };
        let delay_ms = self.below(DELAY_MAX_MS) as i64;
        let time_header = match self.below(7) {
            0 => None,
            1 => Some((DELAY_MS, LONG_DELAY_MS)),
            // Many records share this time, which may be in the past.
            2 | 3 => Some((DELIVER_AT, (self.wall_ms() + delay_ms) / 1_000 * 1_000)),
            4 => Some((DELAY_MS, delay_ms / 100)),
            _ => Some((DELAY_MS, delay_ms)),
        };
        NewRecord { key, is_tombstone, time_header }
    }

    fn new_records(&self, partition: usize) -> Vec<NewRecord> {
        (0..self.schedule().batch_records).map(|_| self.new_record(partition)).collect()
    }

    /// Builds the batch with the given value for a schedule partition.
    pub(super) fn scheduled_batch(
        &self,
        partition: usize,
        value: u64,
        mut builder: BatchBuilder,
    ) -> Bytes {
        if value.is_multiple_of(5) {
            builder = builder.compression(Compression::Snappy, None);
        }
        let mut batches = self.schedule().batches.borrow_mut();
        let records = batches.entry(value).or_insert_with(|| self.new_records(partition));
        for (id, record) in (value * BATCH_RECORDS_MAX..).zip(records) {
            let time = record.time_header.map(|(key, ms)| (key, ms.to_string()));
            let texts = Vec::from_iter([(ID_HEADER, id.to_string())].into_iter().chain(time));
            let headers = texts
                .iter()
                .map(|(key, text)| Header { key: key.as_bytes(), value: Some(text.as_bytes()) });
            let bytes = id.to_be_bytes();
            let value = (!record.is_tombstone).then_some(&bytes[..]);
            builder.append(0, record.key.as_deref(), value, &Vec::from_iter(headers)).unwrap();
        }
        builder.build().unwrap()
    }

    /// Cancels or reschedules records a few milliseconds before their delivery times.
    pub(super) async fn race_deliveries(self: Rc<Self>, partition: usize) {
        let mut producer = IdempotentProducer::new(&self, partition);
        loop {
            sleep(self.up_to(1_000)).await;
            let next = self.schedule().deliveries(partition).borrow().next_due(self.wall_ms());
            let Some((due_ms, key)) = next else { continue };
            let until_due = Duration::from_millis(due_ms.abs_diff(self.wall_ms()));
            sleep(until_due.saturating_sub(self.up_to(50))).await;
            let (value, mut records) = (self.next_id(), self.new_records(partition));
            records[0].is_tombstone = key.starts_with(b"__") || self.one_in(2);
            records[0].key = Some(key);
            self.schedule().batches.borrow_mut().insert(value, records);
            producer.write_values([value]).await;
        }
    }

    /// Validates a batch for a schedule partition like the Produce handler, which also sets its append time.
    pub(super) fn validate_scheduled(
        &self,
        process: &Process,
        partition: usize,
        batch: &Bytes,
    ) -> ValidatedBatch {
        self.schedule().deliveries(partition).borrow_mut().note_received(batch);
        let timestamp_type = TimestampType::LogAppendTime;
        let rules = ProduceRules { timestamp_type, ..ProduceRules::default() };
        let batch = validate_produce(batch, &rules, self.node_wall_ms(process.node)).unwrap();
        if let Some(log) = process.log(partition) {
            let config = log.config().schedule.clone().unwrap();
            check_batch(&batch, log.topic_partition(), &config, None).unwrap();
        }
        batch
    }

    /// Compacts one replica of a schedule partition at random times.
    pub(super) async fn clean_log(self: Rc<Self>, process: Rc<Process>, partition: usize) {
        let (topic, number) = PARTITIONS[partition];
        loop {
            sleep(self.up_to(CLEANER_INTERVAL_MAX_MS)).await;
            let Some(log) = process.log(partition) else { continue };
            // The checks must see each committed record before the cleaner does.
            self.after_step(&process);
            let (config, now_ms) = (LogConfig::clone(&log.config()), self.wall_ms());
            if self.has(Defect::CompactsLikeAnyTopic) {
                let ordinary = LogConfig { schedule: None, ..config.clone() };
                process.replicas.update_config(topic, &ordinary);
            }
            let stats =
                process.logs.clean_now(&TopicPartition::new(topic, number), &StoppedClock(now_ms));
            if self.has(Defect::CompactsLikeAnyTopic) {
                process.replicas.update_config(topic, &config);
            }
            if let Some(stats) = stats {
                tracing::info!("{} is cleaned: {stats:?}", name(partition));
                let discarded = &self.schedule().discarded;
                discarded.set(discarded.get() + (stats.records_read - stats.records_kept) as usize);
            } else if process.logs.cleaner_status(now_ms).uncleanable.iter().any(|dir| dir.1 > 0) {
                self.fail(format!("{} is uncleanable on node {}", name(partition), process.node));
            }
            self.after_step(&process);
        }
    }

    /// Runs the delivery task of a schedule partition in each epoch in which `process` leads it.
    pub(super) async fn deliver_as_leader(self: Rc<Self>, process: Rc<Process>, partition: usize) {
        let scheduler = process.scheduler.clone().unwrap();
        loop {
            let Some(replica) = process.partition(partition).filter(|it| it.is_leader()) else {
                process.metadata_changed.notified().await;
                continue;
            };
            let (leadership, log_changed) = (replica.leadership(), Arc::default());
            replica.register(&log_changed);
            let state = scheduler.add(replica.log().unwrap()).unwrap();
            let (world, epoch) = (&self, leadership.epoch);
            let leader = Leader {
                world,
                process: &process,
                replica: &replica,
                partition,
                epoch,
                log_changed,
            };
            let leader_changed = async {
                while replica.leadership() == leadership {
                    process.metadata_changed.notified().await;
                }
                // The broker stops the task from another one, so it can outlive its epoch.
                sleep(self.up_to(50)).await;
            };
            tokio::select! {
                biased;
                () = leader_changed => {}
                () = deliver(leader, scheduler.clone(), state) => {}
            }
            scheduler.remove(replica.topic_partition());
        }
    }
}

/// The leader of a schedule partition in one epoch.
struct Leader<'a> {
    world: &'a Rc<World>,
    process: &'a Process,
    replica: &'a Arc<Partition>,
    partition: usize,
    epoch: LeaderEpoch,
    log_changed: Arc<Notify>,
}

impl Host for Leader<'_> {
    fn now_ms(&self) -> i64 {
        let now_ms = self.world.node_wall_ms(self.process.node);
        let mut deliveries = self.world.schedule().deliveries(self.partition).borrow_mut();
        deliveries.clock_readings.push(now_ms);
        now_ms + i64::from(self.world.has(Defect::DeliversEarly))
    }

    async fn log_changed(&self) {
        self.log_changed.notified().await;
    }

    async fn commit(&self, batch: ValidatedBatch) -> Result<(), String> {
        let Self { world, process, partition, .. } = *self;
        let (deliveries, node) = (world.schedule().deliveries(partition), process.node);
        let checked = deliveries.borrow_mut().check_progress(&batch, world.recent_wall_ms(node));
        if let Err(violation) = checked {
            world.fail(format!("leader {node} of {} {violation}", name(partition)));
        }
        let commit = commit_progress(self.replica, self.epoch, &batch, world.node_wall_ms(node));
        let commit = async {
            if world.has(Defect::DeliversBeforeCommit) {
                return timeout(Duration::ZERO, commit).await.unwrap_or(Ok(()));
            }
            commit.await
        };
        // The second future runs after the append, and schedules its fsync.
        let (result, ()) = tokio::join!(commit, async { world.after_step(process) });
        tracing::info!("{} commits its progress: {result:?}", name(partition));
        world.after_step(process);
        result
    }

    fn target(&self) -> Result<Target, DeliveryError> {
        let (image, config) = (self.process.image(), self.process.config.load());
        let number = PARTITIONS[self.partition].1;
        let mut target = Target::find(&image, &config, &DATA_TOPIC.into(), number)?;
        if self.world.scenario.has_small_segments {
            target.batch_bytes_max = SMALL_SEGMENT_BYTES as usize;
        }
        Ok(target)
    }

    async fn produce(&self, target: &Target, mut batch: Bytes) -> Result<(), ErrorCode> {
        if self.world.has(Defect::DeliversWithoutProducerId) {
            let read = Batch::read(&batch).unwrap();
            let mut header = BatchHeader { producer_id: NO_PRODUCER_ID, ..*read.header() };
            header.crc = header.checksum(&read.payload());
            batch = [&header.to_bytes()[..], &read.payload()].concat().into();
        }
        let leader = target.leader.ok_or(ErrorCode::LeaderNotAvailable)?;
        let route = Route::new(self.process.node, leader.0 as usize, REQUEST_TIMEOUT_MS);
        let partition = DATA_PARTITIONS[target.partition as usize];
        let handle = move |world: Rc<World>, leader| world.produce(leader, partition, vec![batch]);
        let results = self.world.call(route, handle).await;
        tracing::info!("delivery to {}: {results:?}", name(partition));
        results.ok_or(ErrorCode::NetworkException)?[0].map(drop)
    }

    async fn new_producer_id(&self) -> Result<ProducerId, ErrorCode> {
        sleep(self.world.up_to(PRODUCER_ID_LATENCY_MAX_MS)).await;
        if self.world.network.is_faulty.get() && self.world.one_in(4) {
            return Err(ErrorCode::RequestTimedOut);
        }
        Ok(ProducerId(self.world.next_id() as i64))
    }
}
