//! Tests of the changes between a writable partition and a copying one.

use controller::MetadataImage;
use controller::features::mirror::image::{
    CutoverPoint, MirrorPartition, MirrorState, MirrorTopic,
};
use controller::image::topics::PartitionRegistration;
use protocol_codec::records::BatchBuilder;
use protocol_codec::{ProducerId, Uuid};
use storage::leader_epoch_cache::EpochEntry;
use storage::producer_state::{ProducerStateManager, snapshot};
use storage::{CommitLimit, LogConfig, LogManager, RemoteRange, truncation};

use super::*;
use crate::leader::FollowerFetch;
use crate::partition::fixture::*;
use crate::write_mode::{ClientAccess, WriteMode};

/// Starts a read-only `epoch`, with the same leader and ISR.
fn elect(
    partition: &Arc<Partition>,
    epoch: i32,
    first_local_epoch: i32,
    common_end: Option<CutoverPoint>,
) -> PartitionRegistration {
    let first_local_epoch = LeaderEpoch(first_local_epoch);
    let mode = WriteMode { access: ClientAccess::ReadOnly, first_local_epoch, common_end };
    let registration = PartitionRegistration {
        replicas: BrokerId::list_from_wire(&[0, 1, 2]),
        isr: BrokerId::list_from_wire(&[0, 1]),
        leader: Some(BrokerId(0)),
        leader_epoch: LeaderEpoch(epoch),
        ..PartitionRegistration::default()
    };
    partition.update(&registration, mode);
    registration
}

#[tokio::test(start_paused = true)]
async fn a_leader_removes_its_own_records_before_it_serves_requests() {
    for (is_compacted, end) in [(false, Offset(2)), (true, Offset::ZERO)] {
        let logs = open_logs();
        let partition = lead(&logs);
        let log = partition.log().unwrap();
        let mut config = LogConfig::default();
        config.cleanup_policy.compact = is_compacted;
        log.update_config(config);
        (0..3).for_each(|_| append_one_record(log));
        log.set_committed(CommitLimit::UpTo(Offset(3)));
        log.roll().unwrap();

        let point = CutoverPoint { end_offset: Offset(2), last_epoch: Some(LEADER_EPOCH) };
        let registration = elect(&partition, 9, i32::MAX, Some(point));
        assert!(partition.log_for_follower(None).is_err());
        reset(&partition, &registration);
        assert_eq!((log.log_end_offset(), log.high_watermark(), log.failure()), (end, end, None));
        assert_eq!(
            CopyingLeader::new(&partition, LeaderEpoch(9)).untruncated_replicas().unwrap(),
            [1, 2].map(BrokerId)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_fenced_leader_rejects_clients_and_reports_where_its_log_diverges() {
    let logs = open_logs();
    let partition = lead(&logs);
    (0..3).for_each(|_| append_one_record(partition.log().unwrap()));
    // Offset 3 has a later epoch than on the source.
    elect(&partition, 9, i32::MAX, None);
    CopyingLeader::new(&partition, LeaderEpoch(9))
        .skip_to(Offset(4), Some(LEADER_EPOCH.next()), 0)
        .unwrap();
    let registration = elect(&partition, 10, 0, None);
    assert!(partition.leader_log(None).is_ok());
    let mode = WriteMode { access: ClientAccess::Blocked, ..WriteMode::default() };
    partition.update(&registration, mode);
    assert!(partition.leader_log(None).is_err());
    let point = CutoverPoint { end_offset: Offset(4), last_epoch: Some(LEADER_EPOCH) };
    let plans = [10, 11]
        .map(|epoch| CopyingLeader::new(&partition, LeaderEpoch(epoch)).plan_truncation(point));
    assert_eq!(plans, [Some((Offset(3), Offset(4))), None]);
}

#[tokio::test(start_paused = true)]
async fn finishing_a_copy_writes_each_marker_once() {
    let logs = open_logs();
    let partition = lead(&logs);
    let log = partition.log().unwrap();
    elect(&partition, 9, i32::MAX, None);
    // Producer 0 has an open transaction, and the ID of producer 1 collides.
    for id in 0..3 {
        let mut builder = BatchBuilder::new().producer(id, 0, 0).transactional(id == 0);
        builder.append(0, None, None, &[]).unwrap();
        let mut batch = builder.build().unwrap().to_vec();
        batch[..8].copy_from_slice(&id.to_be_bytes());
        CopyingLeader::new(&partition, LeaderEpoch(9)).append_copied(&batch.into(), 0).unwrap();
    }
    let finish = |epoch| {
        CopyingLeader::new(&partition, LeaderEpoch(epoch)).finish_copy(
            LeaderEpoch(10),
            &|id| id.0 == 1,
            0,
        )
    };
    for epoch in [10, 11] {
        elect(&partition, epoch, 10, None);
        let end = finish(epoch).unwrap();
        let aborted: Vec<_> = end.aborted.iter().map(|it| it.producer_id.0).collect();
        assert_eq!((end.offset, aborted, log.log_end_offset()), (Offset(3), vec![0], Offset(5)));
    }
    let epochs = [0, 1, 2].map(|id| log.producer(ProducerId(id)).unwrap().producer_epoch());
    assert_eq!(epochs, [0, 1, 0]);
    let registration = elect(&partition, 11, 10, None);
    partition.update(&registration, WriteMode::default());
    assert!(finish(11).is_err());
}

#[tokio::test(start_paused = true)]
async fn a_leader_does_not_truncate_uploaded_records() {
    for (uploaded, end) in [(1, 1), (2, 3)] {
        let logs = open_logs();
        let partition = lead(&logs);
        let log = partition.log().unwrap();
        commit_records(log, 3);
        log.set_remote(Some(uploaded_to(uploaded)));
        let point = CutoverPoint { end_offset: Offset(1), last_epoch: Some(LEADER_EPOCH) };
        let registration = elect(&partition, 9, i32::MAX, Some(point));
        reset(&partition, &registration);
        assert_eq!(log.log_end_offset(), Offset(end));
        let result = CopyingLeader::new(&partition, LeaderEpoch(9)).untruncated_replicas();
        assert_eq!(matches!(result, Err(CopyError::Uploaded { .. })), end == 3, "{result:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_discards_its_log_only_if_a_failback_truncates_compacted_records() {
    let point = CutoverPoint { end_offset: Offset(1), last_epoch: Some(LEADER_EPOCH) };
    for (common_end, is_compacted, discards) in
        [(Some(point), true, true), (Some(point), false, false), (None, true, false)]
    {
        let logs = open_logs();
        let partition = lead(&logs);
        let log = partition.log().unwrap();
        let mut config = LogConfig::default();
        config.cleanup_policy.compact = is_compacted;
        log.update_config(config);
        commit_records(log, 3);
        log.roll().unwrap();
        partition
            .update(&metadata(1, 1, &[0, 1]), WriteMode { common_end, ..WriteMode::default() });
        assert_eq!(must_recopy_instead(&partition, log, Offset(1)), discards);
    }
}

/// Returns the mode of a partition of a mirror topic in `state`.
fn mode_in(state: MirrorState, partition: MirrorPartition) -> WriteMode {
    let topic = MirrorTopic {
        mirror: "source".into(),
        source_topic_id: Uuid::ZERO,
        since_ms: 0,
        state,
        state_epoch: 0,
        state_since_ms: 0,
        is_forced: false,
        complete_at_ms: 0,
        is_initial_copy: false,
        delete_retention: None,
        cutover_ms: 0,
        promotion: None,
        source_fence: None,
        has_transactions: false,
    };
    let mut image = MetadataImage::default();
    let id = (Uuid::from_bytes([1; 16]), 0);
    image.mirrors.topics.insert(id.0, topic);
    image.mirrors.partitions.insert(id, partition);
    WriteMode::of(&image, id)
}

#[test]
fn the_state_of_a_mirror_topic_determines_who_may_write_and_truncate() {
    let truncate_to = Some(CutoverPoint { end_offset: Offset(1), last_epoch: None });
    let local = LeaderEpoch(5);
    let partition =
        MirrorPartition { first_local_epoch: Some(local), truncate_to, ..Default::default() };
    for (state, access, first_local_epoch, common_end) in [
        (MirrorState::Blocked, ClientAccess::Blocked, local, None),
        (MirrorState::Truncating, ClientAccess::ReadOnly, LeaderEpoch(i32::MAX), truncate_to),
        (MirrorState::CuttingOver, ClientAccess::ReadOnly, local, None),
        (MirrorState::Writable, ClientAccess::ReadWrite, local, None),
    ] {
        let expected = WriteMode { access, first_local_epoch, common_end };
        assert_eq!(mode_in(state, partition.clone()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_without_space_defers_a_copy_but_not_a_failover_or_a_truncation() {
    let point = CutoverPoint { end_offset: Offset::ZERO, last_epoch: None };
    for (state, truncate_to, is_full, defers) in [
        (MirrorState::Mirroring, None, true, true),
        (MirrorState::Mirroring, None, false, false),
        (MirrorState::Truncating, Some(point), true, false),
        (MirrorState::CuttingOver, None, true, false),
        (MirrorState::Writable, None, true, false),
    ] {
        let logs = open_logs();
        let partition = lead(&logs);
        let log = partition.log().unwrap();
        let mode = mode_in(state, MirrorPartition { truncate_to, ..Default::default() });
        partition.update(&metadata(1, 1, &[0, 1]), mode);
        log.dir().set_full(is_full);
        assert_eq!(must_defer_copy(&partition, log), defers, "{mode:?}, full: {is_full}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_copies_only_while_it_and_the_required_followers_have_space() {
    let logs = open_logs();
    let partition = lead(&logs);
    let log = partition.log().unwrap();
    log.update_config(LogConfig { min_insync_replicas: Some(2), ..LogConfig::default() });
    elect(&partition, 9, i32::MAX, None);
    for (is_leader_full, is_disk_full, has_room) in
        [(true, false, false), (false, true, false), (false, false, true)]
    {
        log.dir().set_full(is_leader_full);
        serve(&partition, FollowerFetch { is_disk_full, ..fetch_of(1, 0..0) });
        assert_eq!(has_room_to_copy(&partition), has_room);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_follows_the_start_offset_of_its_source_up_to_the_high_watermark() {
    // The controller owns the start offset of a tiered log.
    for (remote_storage_enable, source_start, start, requested) in
        [(false, 1, 1, None), (false, 3, 2, None), (true, 0, 0, None), (true, 3, 0, Some(2))]
    {
        let logs = open_logs();
        let partition = lead(&logs);
        let log = partition.log().unwrap();
        log.update_config(LogConfig { remote_storage_enable, ..LogConfig::default() });
        commit_records(log, 2);
        append_one_record(log);
        elect(&partition, 9, i32::MAX, None);
        assert!(
            CopyingLeader::new(&partition, LEADER_EPOCH)
                .advance_start(Offset(source_start))
                .is_err()
        );
        let advance = CopyingLeader::new(&partition, LeaderEpoch(9))
            .advance_start(Offset(source_start))
            .unwrap();
        assert_eq!(advance.map(|it| it.start_offset.0), requested);
        assert_eq!(log.log_start_offset(), Offset(start));
    }
}

/// Returns a partition without local records or epochs. Its three remote records end in `last_epoch`.
fn with_lost_epochs(logs: &Arc<LogManager>, last_epoch: i32) -> Arc<Partition> {
    let partition = lead(logs);
    let log = partition.log().unwrap();
    partition.update(&metadata(1, 8, &[0, 1]), WriteMode::default());
    let producers = snapshot::encode(&ProducerStateManager::new());
    log.run_job(move |log| {
        truncation::reset(log, Offset(3), &[], Some(&producers), LeaderEpoch(8))
    })
    .unwrap()
    .unwrap();
    let last_epoch = Some(LeaderEpoch(last_epoch));
    log.set_remote(Some(RemoteRange { last_epoch, ..uploaded_to(3) }));
    partition
}

/// Restores the epochs on the leader of epoch 9. Epoch 5 starts at offset 2.
fn restore_epochs(partition: &Partition) {
    let epochs = [(0, 0), (5, 2)].map(|(epoch, start)| EpochEntry {
        epoch: LeaderEpoch(epoch),
        start_offset: Offset(start),
    });
    partition.log().unwrap().restore_remote_epochs(&epochs, LeaderEpoch(9));
}

#[tokio::test(start_paused = true)]
async fn a_failback_waits_for_lost_epochs() {
    let logs = open_logs();
    let epoch = LeaderEpoch(9);
    let partition = with_lost_epochs(&logs, 5);
    let point = CutoverPoint { end_offset: Offset(3), last_epoch: Some(LEADER_EPOCH) };
    reset(&partition, &elect(&partition, 9, i32::MAX, Some(point)));
    let check = || {
        (
            CopyingLeader::new(&partition, epoch).plan_truncation(point),
            CopyingLeader::new(&partition, epoch).untruncated_replicas(),
        )
    };
    assert!(matches!(check(), (None, Err(CopyError::Partition(_)))), "{:?}", check());
    restore_epochs(&partition);
    assert!(matches!(check(), (Some((Offset(2), _)), Err(CopyError::Uploaded { .. }))));
}

#[tokio::test(start_paused = true)]
async fn a_failover_takes_a_lost_last_epoch_from_the_remote_range() {
    let logs = open_logs();
    let partition = with_lost_epochs(&logs, 5);
    reset(&partition, &elect(&partition, 9, 9, None));
    let end = CopyingLeader::new(&partition, LeaderEpoch(9))
        .finish_copy(LeaderEpoch(9), &|_| false, 0)
        .unwrap();
    assert_eq!((end.offset, end.last_epoch), (Offset(3), Some(LeaderEpoch(5))));
}

#[tokio::test(start_paused = true)]
async fn a_failover_waits_for_lost_epochs_if_its_markers_are_uploaded() {
    let logs = open_logs();
    let partition = with_lost_epochs(&logs, 5);
    reset(&partition, &elect(&partition, 9, 5, None));
    let finish = || {
        CopyingLeader::new(&partition, LeaderEpoch(9)).finish_copy(LeaderEpoch(5), &|_| false, 0)
    };
    finish().unwrap_err();
    restore_epochs(&partition);
    let end = finish().unwrap();
    assert_eq!((end.offset, end.last_epoch), (Offset(2), Some(LEADER_EPOCH)));
}
