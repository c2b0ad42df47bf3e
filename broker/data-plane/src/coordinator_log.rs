//! Appends to and replays the partitions of an internal topic on behalf of its coordinator.

use std::sync::Arc;
use std::time::Duration;

use broker_config::{BrokerConfig, LiveConfig};
use broker_coordinator::runtime::log::{
    AppendDone, AppendError, CoordinatorLog, DECOMPRESSED_BATCH_BYTES_MAX, ReplayError, Write,
};
use broker_replication::error_mapping::ToErrorCode;
use broker_replication::{Partition, ReplicaManager};
use bytes::Bytes;
use node_common::clock::Clock;
use node_common::{blocking, watchdog};
use protocol_codec::records::{ValidatedBatch, split_batches};
use protocol_codec::{LeaderEpoch, Offset};
use storage::{LogConfig, NotDurable, RequiredAcks, Unwritable, repair};
use tokio::runtime::Handle;

/// How often an append that waits for a hung directory checks whether it can proceed.
const HUNG_RETRY: Duration = Duration::from_millis(50);

/// The local partitions of an internal topic.
#[derive(Clone, Debug)]
pub struct ReplicaLog {
    topic: &'static str,
    replicas: Arc<ReplicaManager>,
    config: Arc<LiveConfig>,
    clock: Clock,
    /// Runs the appends. `None` on a single-threaded runtime, where they run on the caller's thread.
    runtime: Option<Handle>,
}

enum TryAppendError {
    /// The log directory is hung, and nothing was written.
    Hung,
    Failed(AppendError),
}

impl From<AppendError> for TryAppendError {
    fn from(error: AppendError) -> Self {
        Self::Failed(error)
    }
}

impl ReplicaLog {
    /// Creates the log for `topic`. Must be called within the Tokio runtime.
    pub fn new(
        topic: &'static str,
        replicas: Arc<ReplicaManager>,
        config: Arc<LiveConfig>,
        clock: Clock,
    ) -> Self {
        Self { topic, replicas, config, clock, runtime: blocking::threaded_runtime() }
    }

    /// Appends on the current thread, or on the blocking pool if the directory is hung.
    fn append_on_worker(&self, partition: i32, epoch: LeaderEpoch, write: Write, done: AppendDone) {
        match self.try_append(partition, epoch, &write) {
            Err(TryAppendError::Hung) => {
                self.append_on_blocking_pool(partition, epoch, write, done)
            }
            Err(TryAppendError::Failed(error)) => done(Err(error)),
            Ok(None) => done(Ok(())),
            Ok(Some((log, end))) => when_committed(&log, end, epoch, done),
        }
    }

    fn append_on_blocking_pool(
        &self,
        partition: i32,
        epoch: LeaderEpoch,
        write: Write,
        done: AppendDone,
    ) {
        let Some(runtime) = &self.runtime else {
            return self.append_blocking(partition, epoch, &write, done);
        };
        let log = self.clone();
        runtime.spawn_blocking(move || {
            blocking::allow(|| log.append_blocking(partition, epoch, &write, done));
        });
    }

    /// Appends on the current thread. If the directory is hung, waits until it resumes or leadership moves.
    fn append_blocking(&self, partition: i32, epoch: LeaderEpoch, write: &Write, done: AppendDone) {
        loop {
            match self.try_append(partition, epoch, write) {
                Err(TryAppendError::Hung) => std::thread::sleep(HUNG_RETRY),
                Err(TryAppendError::Failed(error)) => return done(Err(error)),
                Ok(None) => return done(Ok(())),
                Ok(Some((log, end))) => return when_committed(&log, end, epoch, done),
            }
        }
    }

    fn try_append(
        &self,
        partition: i32,
        epoch: LeaderEpoch,
        write: &Write,
    ) -> Result<Option<(Arc<storage::Log>, Offset)>, TryAppendError> {
        let partition = self.leader_partition(partition, epoch).ok_or(AppendError::NotLeader)?;
        // A suspension has closed the shard, so its append must not wait for the disk.
        if partition.is_hung() && !partition.is_suspended() {
            return Err(TryAppendError::Hung);
        }
        let (log, leadership) = partition.leader_log(None).map_err(|_| AppendError::NotLeader)?;
        if !partition.has_enough_in_sync(log.config().min_insync_replicas) {
            return Err(AppendError::NotReplicated.into());
        }
        let acks = partition.coordinator_acks(log);
        let epoch = leadership.epoch;
        let now_ms = self.clock.wall_ms();
        let appended = match write {
            Write::Batch(batch) => {
                let batch = ValidatedBatch::internal(batch)
                    .map_err(|error| AppendError::Storage(error.to_string()))?;
                let own = || (self.config.load().coordinator_log(self.topic).compression, None);
                let (codec, level) = log.config().compression().unwrap_or_else(own);
                let is_loadable = batch.size() <= DECOMPRESSED_BATCH_BYTES_MAX;
                let batch = if is_loadable { batch.compressed(codec, level) } else { batch };
                let clock = || self.clock.wall_ms();
                let time = storage::AppendTime { now_ms, clock: Some(&clock) };
                partition.append_as_coordinator(log, &batch, epoch, acks, time)
            }
            Write::End(end) => partition.end_transaction(log, end, epoch, acks, now_ms),
        };
        let appended = appended.map_err(|error| match error {
            storage::AppendError::NotLeader { .. } => AppendError::NotLeader.into(),
            storage::AppendError::Unwritable(Unwritable::DirHung { .. }) => TryAppendError::Hung,
            error => AppendError::Storage(error.to_string()).into(),
        })?;
        Ok((acks == RequiredAcks::All).then(|| (log.clone(), appended.last_offset + 1)))
    }

    /// Returns the partition if this broker leads it in this epoch.
    fn leader_partition(&self, partition: i32, epoch: LeaderEpoch) -> Option<Arc<Partition>> {
        let partition = self.replicas.partition(self.topic, partition)?;
        let is_led = partition.is_leader() && partition.leadership().epoch == epoch;
        is_led.then_some(partition)
    }
}

fn when_committed(log: &Arc<storage::Log>, end: Offset, epoch: LeaderEpoch, done: AppendDone) {
    let done = move |result| {
        done(match result {
            Ok(_durable) => Ok(()),
            Err(NotDurable::NotLeader) => Err(AppendError::NotLeader),
            Err(error) => Err(AppendError::Storage(error.to_string())),
        });
    };
    log.when_committed(end, epoch, Box::new(done));
}

impl CoordinatorLog for ReplicaLog {
    fn append(&self, partition: i32, epoch: i32, write: Write, done: AppendDone) {
        // The callers include the metadata publisher, the timer task of all shards, and threads that hold a
        // partition's lock. None of them may block on a hung disk. Each shard has at most one append in flight.
        let epoch = LeaderEpoch(epoch);
        match &self.runtime {
            // The commit thread starts most appends of a busy shard, and a task is cheaper than waking a thread. A
            // worker must not spawn one, because it would be stuck in the LIFO slot if the worker blocked on a disk.
            Some(runtime) if Handle::try_current().is_err() => {
                let log = self.clone();
                runtime.spawn(async move { log.append_on_worker(partition, epoch, write, done) });
            }
            _ => self.append_on_blocking_pool(partition, epoch, write, done),
        }
    }

    fn append_for_request(&self, partition: i32, epoch: i32, write: Write, done: AppendDone) {
        // Switching threads is slower than the append. If the disk hangs, the watchdog abandons a watched task.
        if watchdog::Task::current().is_none() {
            return self.append(partition, epoch, write, done);
        }
        self.append_on_worker(partition, LeaderEpoch(epoch), write, done);
    }

    fn configs(&self, partition: i32) -> Option<(Arc<BrokerConfig>, Arc<LogConfig>)> {
        let partition = self.replicas.partition(self.topic, partition)?;
        let topic = Arc::clone(&partition.log()?.config());
        Some((Arc::clone(&self.config.load()), topic))
    }

    fn has_enough_in_sync(&self, partition: i32) -> bool {
        let partition = self.replicas.partition(self.topic, partition);
        // A missing log is a different error, which the append reports.
        partition.is_none_or(|partition| {
            let min = partition.log().map(|log| log.config().min_insync_replicas);
            !partition.is_hung() && min.is_none_or(|min| partition.has_enough_in_sync(min))
        })
    }

    fn when_committed(&self, partition: i32, epoch: i32, done: AppendDone) {
        let epoch = LeaderEpoch(epoch);
        let Some(partition) = self.leader_partition(partition, epoch) else {
            return done(Err(AppendError::NotLeader));
        };
        match partition.log() {
            Some(log) if partition.coordinator_acks(log) == RequiredAcks::All => {
                when_committed(log, log.log_end_offset(), epoch, done);
            }
            Some(_) | None => done(Ok(())),
        }
    }

    fn is_empty(&self, partition: i32) -> bool {
        let partition = self.replicas.partition(self.topic, partition);
        let log = partition.as_ref().and_then(|partition| partition.log());
        log.is_some_and(|log| log.log_start_offset() == log.log_end_offset())
    }

    fn replay(
        &self,
        partition: i32,
        epoch: i32,
        sink: &mut dyn FnMut(Bytes) -> Result<(), ReplayError>,
    ) -> Result<(), ReplayError> {
        let storage = |error: &dyn std::fmt::Display| ReplayError::Storage(error.to_string());
        let led =
            self.leader_partition(partition, LeaderEpoch(epoch)).ok_or(ReplayError::NotLeader)?;
        let log = led.log().ok_or_else(|| ReplayError::Storage("the log is offline".into()))?;
        if led.is_hung() {
            return Err(ReplayError::Storage("the log directory is hung".into()));
        }
        let read_bytes = self.config.load().coordinator_log(self.topic).load_buffer_bytes;
        let end = log.log_end_offset();
        let mut offset = log.log_start_offset();
        while offset < end {
            let slices = repair::read_checked(log, offset, read_bytes, end, true).map_err(|error| {
                tracing::error!(partition, code = %error.error_code().name(), "Replay failed: {error}");
                storage(&error)
            })?;
            let bytes = slices.to_bytes().map_err(|error| storage(&error))?;
            if bytes.is_empty() {
                // Compaction has removed all records between here and the end.
                break;
            }
            let (whole, next) = whole_batches(&bytes);
            if whole == 0 {
                let reason = format!("no batch begins at offset {offset}");
                return Err(ReplayError::Corrupt(reason));
            }
            sink(bytes.slice(..whole))?;
            offset = next;
        }
        Ok(())
    }
}

/// Returns the length of the complete batches and the offset after them. A read may end within a batch.
fn whole_batches(bytes: &Bytes) -> (usize, Offset) {
    let mut whole = (0, Offset::ZERO);
    for batch in split_batches(bytes.clone()) {
        let Ok(batch) = batch else { break };
        let header = batch.header();
        whole.0 += header.size();
        whole.1 = Offset(header.base_offset) + i64::from(header.last_offset_delta) + 1;
    }
    whole
}
