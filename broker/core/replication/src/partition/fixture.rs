//! A partition on an in-memory file system, for unit tests. No fsync runs unless a test runs the log's sync queue.

use protocol_codec::Offset;
use protocol_codec::records::BatchBuilder;
use storage::fs::MemFs;
use storage::{
    CommitLimit, DataDirsConfig, LockedDirs, LogManager, LogManagerConfig, MetadataLocation,
    Placement, RemoteRange, Verification,
};

use super::*;
use crate::fetch_tags::{FollowerTags, LeaderTags};
use crate::leader::{FollowerFetch, LastFetch};
use crate::leader_reset::LeaderReset;
use crate::replica_manager::fetcher::follow::{Followup, follow};

pub(crate) const LEADER_EPOCH: LeaderEpoch = LeaderEpoch(0);

pub(crate) fn open_logs() -> Arc<LogManager> {
    let fs = MemFs::default();
    let log_dirs = vec!["/data".into()];
    let config =
        DataDirsConfig { log_dirs, metadata_dir: None, node_id: BrokerId(0), cluster_id: None };
    let locked = LockedDirs::lock(&config, MetadataLocation::Remote, &fs).unwrap();
    let dirs = locked.format(None, &fs).unwrap();
    let settings = LogManagerConfig { sync_threads_per_data_dir: 0, ..LogManagerConfig::default() };
    LogManager::open(settings, dirs, Arc::new(fs), 0, &|_| {}).unwrap().0
}

/// Returns an empty partition that broker 0 leads. Broker 1 is in the ISR, and broker 2 is not.
pub(crate) fn lead(logs: &Arc<LogManager>) -> Arc<Partition> {
    let name = TopicPartition::new("t", 0);
    let topic_id = Uuid::from_bytes([1; 16]);
    let log = logs.get_or_create(&name, topic_id, LogConfig::default(), Placement::Any).unwrap();
    let shared = ReplicaContext {
        node_id: BrokerId(0),
        epoch: BrokerEpoch::default(),
        clock: Clock::new(),
        lag_time_max_ms: 30_000,
        isr_changes: Default::default(),
        isr_checks: Default::default(),
        start_checkpoint: Default::default(),
        repairs: Default::default(),
        isr_counters: Default::default(),
        may_mark_slow: AtomicBool::new(true),
    };
    shared.epoch.set(1);
    let registration = PartitionRegistration {
        replicas: BrokerId::list_from_wire(&[0, 1, 2]),
        isr: BrokerId::list_from_wire(&[0, 1]),
        leader: Some(BrokerId(0)),
        leader_epoch: LEADER_EPOCH,
        ..PartitionRegistration::default()
    };
    let shared = Arc::new(shared);
    let mode = WriteMode::default();
    Partition::new(name, topic_id, shared, Some(log), &registration, mode, Arc::default())
}

pub(crate) fn context(partition: &Partition) -> &Arc<ReplicaContext> {
    &partition.shared
}

/// Resets the log of a new leader, without a download.
pub(crate) fn reset(partition: &Arc<Partition>, registration: &PartitionRegistration) {
    LeaderReset::new(partition.clone(), Arc::new(registration.clone()))
        .advance(&partition.shared, None);
}

pub(crate) fn append_one_record(log: &Arc<Log>) {
    let mut builder = BatchBuilder::new();
    builder.append(0, None, Some(b"value"), &[]).unwrap();
    let batch = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
    log.append_verified(&batch, Verification::Missing, LEADER_EPOCH, RequiredAcks::All, 0).unwrap();
}

/// Makes `partition` follow broker 1 in `epoch`, and applies a response with one record at `offset`.
pub(crate) fn receive(
    partition: &Arc<Partition>,
    epoch: i32,
    offset: i64,
    tags: LeaderTags,
) -> Followup {
    partition.update(
        &PartitionRegistration {
            replicas: BrokerId::list_from_wire(&[0, 1, 2]),
            isr: BrokerId::list_from_wire(&[1, 2]),
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(epoch),
            ..PartitionRegistration::default()
        },
        WriteMode::default(),
    );
    let mut builder = BatchBuilder::new();
    builder.append(Clock::new().wall_ms(), Some(b"key"), None, &[]).unwrap();
    let mut batch = builder.build().unwrap().to_vec();
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    let mut data = protocol_codec::messages::fetch::PartitionData {
        high_watermark: 20,
        log_start_offset: 0,
        records: Some(bytes::Bytes::from(batch).into()),
        ..Default::default()
    };
    tags.encode(&mut data);
    follow(partition, LeaderEpoch(epoch), &data, 0)
}

/// Appends `count` records and commits the whole log.
pub(crate) fn commit_records(log: &Arc<Log>, count: usize) {
    (0..count).for_each(|_| append_one_record(log));
    log.set_committed(CommitLimit::UpTo(log.log_end_offset()));
}

/// Returns a successor of the metadata of [`lead`]. A `leader` of -1 means that there is none.
pub(crate) fn metadata(leader: i32, leader_epoch: i32, isr: &[i32]) -> PartitionRegistration {
    PartitionRegistration {
        replicas: BrokerId::list_from_wire(&[0, 1, 2]),
        isr: BrokerId::list_from_wire(isr),
        leader: BrokerId::from_wire(leader),
        leader_epoch: LeaderEpoch(leader_epoch),
        partition_epoch: 1,
        ..PartitionRegistration::default()
    }
}

/// Returns the fetch of a healthy follower in broker epoch 7, whose log has these offsets.
pub(crate) fn fetch_of(broker_id: i32, offsets: std::ops::Range<i64>) -> FollowerFetch {
    FollowerFetch {
        broker_id: BrokerId(broker_id),
        broker_epoch: 7,
        offset: Offset(offsets.end),
        log_start: Some(Offset(offsets.start)),
        tags: FollowerTags::default(),
        is_isr_eligible: true,
        is_disk_full: false,
        has_records_in_flight: false,
    }
}

pub(crate) fn serve(partition: &Arc<Partition>, fetch: FollowerFetch) {
    partition.follower_fetched(partition.log().unwrap(), fetch, &LastFetch::default()).unwrap();
}

/// Returns the remote range after the first leader has uploaded all records before `end`.
pub(crate) fn uploaded_to(end: i64) -> RemoteRange {
    RemoteRange {
        start_offset: Offset::ZERO,
        end_offset: Offset(end),
        last_epoch: Some(LEADER_EPOCH),
        min_local_offset: Offset::ZERO,
        commit_epoch: Some(LEADER_EPOCH),
        markers_end: None,
    }
}

/// Returns whether `notify` has a notification, and consumes it.
pub(crate) fn take_notification(notify: &Notify) -> bool {
    std::pin::pin!(notify.notified()).enable()
}
