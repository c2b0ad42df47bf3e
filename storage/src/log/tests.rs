//! Tests of the whole log on the in-memory file system.

mod basics;
mod checkpoints;
mod cold_reads;
mod compaction;
mod copying_leader;
mod damaged_reads;
mod durability;
mod faults;
mod following;
mod intact_files;
mod invariants;
mod lost_markers;
mod open_files;
mod read_ahead;
mod recovery;
mod remote_producers;
mod repair;
mod replicas;
mod retention;
mod retries;
mod salvage;
mod tiering;
mod transactions;
mod truncation;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::records::{BatchBuilder, ValidatedBatch, split_batches};
use protocol_codec::{LeaderEpoch, Offset, ProducerId};

use super::writer::Writer;
use super::*;
use crate::append_rules::error::AppendError;
use crate::append_rules::{AppendInfo, RequiredAcks};
use crate::commit::SyncQueue;
use crate::fs::{FaultyFs, Fs, MemFs, OpenMode};
use crate::log_state::commit_state::{CommitLimit, ReplicaRole};
use crate::recovery::{LogRecovery, OpenLogError, OpenLogParams};
use crate::segment::open_files::OpenFiles;
use crate::segment::read_ahead::ReadAhead;
use crate::segment_change::{ChangeError, SegmentChange};

fn apply(log: &Log, change: SegmentChange<'_>) -> Result<bool, ChangeError> {
    Maintenance::begin(log)?.apply(change)
}

/// A log directory with its disk and the checkpointed state that survives a restart.
struct TestDisk {
    mem: MemFs,
    faulty: FaultyFs,
    open_files: OpenFiles,
    config: LogConfig,
    recovery_point: Offset,
    durable_end: Offset,
    log_start_offset: Offset,
    clean: bool,
}

impl TestDisk {
    fn new() -> Self {
        let mem = MemFs::new();
        mem.create_dir_all(Path::new("/logs")).unwrap();
        mem.sync_dir(Path::new("/")).unwrap();
        let faulty = FaultyFs::new(Arc::new(mem.clone()));
        let config = LogConfig { index_interval_bytes: 300, ..LogConfig::default() };
        let open_files = OpenFiles::default();
        Self {
            mem,
            faulty,
            open_files,
            config,
            recovery_point: Offset::ZERO,
            durable_end: Offset::ZERO,
            log_start_offset: Offset::ZERO,
            clean: false,
        }
    }

    fn with(change: impl FnOnce(&mut LogConfig)) -> Self {
        let mut disk = Self::new();
        change(&mut disk.config);
        disk
    }

    fn context(&self) -> LogContext {
        LogContext {
            fs: Arc::new(self.faulty.clone()),
            dir: Arc::new(LogDir::new("/logs")),
            open_files: self.open_files.clone(),
            read_ahead: ReadAhead::default(),
            sync_queue: SyncQueue::new(),
            producer_count: Arc::default(),
        }
    }

    fn path() -> &'static Path {
        Path::new("/logs/topic-0")
    }

    fn create(&self) -> Arc<Log> {
        let partition = TopicPartition::new("topic", 0);
        Log::create(self.context(), partition, Uuid::ONE, Self::path(), self.config.clone())
            .lead_alone(0)
    }

    fn open_log(&self) -> OpenLogParams {
        OpenLogParams {
            topic_partition: TopicPartition::new("topic", 0),
            path: Self::path().to_owned(),
            config: Arc::new(self.config.clone()),
            log_start_offset: self.log_start_offset,
            recovery_point: self.recovery_point,
            durable_end: self.durable_end,
            first_dirty_offset: None,
            high_watermark: Offset::ZERO,
            clean_shutdown: self.clean,
            sync_later: false,
            now_ms: 0,
        }
    }

    fn try_open(&self) -> Result<(Arc<Log>, LogRecovery), OpenLogError> {
        crate::recovery::open(self.context(), &self.open_log())
            .map(|(log, done)| (log.lead_alone(0), done))
    }

    fn open(&self) -> Arc<Log> {
        self.try_open().unwrap().0
    }

    /// Closes the log cleanly and reopens it.
    fn restart(&mut self, log: Arc<Log>) -> Arc<Log> {
        log.close().unwrap();
        self.recovery_point = log.recovery_point();
        self.log_start_offset = log.log_start_offset();
        self.clean = true;
        let log = self.open();
        self.clean = false;
        log
    }

    fn names(&self) -> Vec<String> {
        let entries = self.mem.list(Self::path()).unwrap();
        entries.into_iter().map(|entry| entry.name).collect()
    }
}

/// Builds a batch of `records` records with timestamps from `timestamp` on.
fn batch(records: usize, timestamp: i64) -> ValidatedBatch {
    build(BatchBuilder::new(), records, timestamp)
}

fn idempotent(producer_id: i64, sequence: i32, records: usize) -> ValidatedBatch {
    build(BatchBuilder::new().producer(producer_id, 0, sequence), records, 7)
}

fn build(mut builder: BatchBuilder, records: usize, timestamp: i64) -> ValidatedBatch {
    for at in 0..records {
        let value = format!("value {at:02} of {timestamp:06}");
        builder.append(timestamp + at as i64, None, Some(value.as_bytes()), &[]).unwrap();
    }
    ValidatedBatch::internal(&builder.build().unwrap()).unwrap()
}

fn append(log: &Arc<Log>, batch: &ValidatedBatch) -> AppendInfo {
    log.lead_alone(0).append_as_leader(batch, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap()
}

fn append_all(log: &Arc<Log>, batch: &ValidatedBatch) -> AppendInfo {
    log.lead_alone(0).append_as_leader(batch, LeaderEpoch(0), RequiredAcks::All, 0).unwrap()
}

/// Returns the base offsets of all batches that a consumer sees from `offset` on.
fn batches(log: &Log, offset: i64) -> Vec<i64> {
    let bytes = read(log, offset);
    split_batches(bytes).map(|batch| batch.unwrap().header().base_offset).collect()
}

fn read(log: &Log, offset: i64) -> Bytes {
    let bytes = log.read_all(Offset(offset), log.high_watermark());
    for batch in split_batches(bytes.clone()) {
        batch.unwrap().view().verify_checksum().unwrap();
    }
    bytes
}
