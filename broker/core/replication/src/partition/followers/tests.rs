//! A race between threads in `update_hwm_and_isr`, which the cluster simulation cannot produce, and
//! the tagged fields of a fetch.

use protocol_codec::records::{BatchBuilder, ValidatedBatch};
use storage::{LogConfig, RequiredAcks};

use super::*;
use crate::fetch_tags::{FollowerTags, LeaderTags};
use crate::partition::fixture::*;
use crate::produce_wait::{DelayedProduce, NotCommitted};
use crate::replica_manager::fetcher::follow::{Followup, follow};
use crate::write_mode::WriteMode;

/// An append or an fsync on another thread can advance the high watermark while `update_hwm_and_isr` runs. The follower
/// then lacks a committed record, and the controller could elect it if it joined the ISR.
#[tokio::test(start_paused = true)]
async fn a_follower_that_the_high_watermark_has_just_passed_is_not_proposed() {
    for (high_watermark, is_proposed) in [(Offset(1), true), (Offset(2), false)] {
        let logs = open_logs();
        let partition = lead(&logs);
        let log = partition.log().unwrap();
        append_one_record(log);
        for broker_id in [1, 2].map(BrokerId) {
            let fetch = FollowerFetch {
                has_records_in_flight: false,
                broker_id,
                broker_epoch: 1,
                offset: Offset(1),
                is_disk_full: false,
                log_start: Some(Offset::ZERO),
                tags: Default::default(),
                is_isr_eligible: true,
            };
            let now_ms = partition.shared.clock.monotonic_ms();
            partition.followers.lock().as_mut().unwrap().fetched(fetch, Offset(1), now_ms).unwrap();
        }
        append_one_record(log);

        // This callback stands in for the other thread. It runs inside `update_hwm_and_isr`, after the first read of
        // the high watermark and before the proposal.
        let same_log = log.clone();
        let committed = CommitLimit::UpTo(high_watermark);
        log.when_committed(
            Offset(1),
            LEADER_EPOCH,
            Box::new(move |_| same_log.set_committed(committed)),
        );
        assert_eq!(log.high_watermark(), Offset::ZERO);
        partition.update_hwm_and_isr();

        assert_eq!(log.high_watermark(), high_watermark);
        assert_eq!(partition.shared.isr_changes.has_pending(), is_proposed);
    }
}

/// A session skips an idle partition, so the follower would otherwise never be proposed again.
#[tokio::test]
async fn a_rejected_proposal_makes_the_sessions_read_the_partition_again() {
    let logs = open_logs();
    let partition = lead(&logs);
    let changes = Arc::default();
    partition.purgatory().watch(&changes, 7, crate::purgatory::OffsetKind::LogEnd);
    partition.on_proposal_result(0, ProposalResult::Rejected);
    assert_eq!(changes.take(), [7]);
}

/// The client would write the committed batch again after an error.
#[tokio::test(start_paused = true)]
async fn a_committed_batch_succeeds_although_the_isr_shrinks_while_its_request_waits() {
    let logs = open_logs();
    let partition = lead(&logs);
    partition.update_config(Arc::new(LogConfig {
        min_insync_replicas: Some(2),
        ..LogConfig::default()
    }));
    let log = partition.log().unwrap();
    let mut wait = DelayedProduce::default();
    for number in 0..2 {
        append_one_record(log);
        wait.add_replicated(log, log.log_end_offset(), LEADER_EPOCH, number);
    }
    log.set_committed(CommitLimit::UpTo(Offset(1)));
    let shrunk = PartitionRegistration {
        replicas: BrokerId::list_from_wire(&[0, 1, 2]),
        isr: BrokerId::list_from_wire(&[0]),
        leader: Some(BrokerId(0)),
        leader_epoch: LEADER_EPOCH,
        partition_epoch: 1,
        ..PartitionRegistration::default()
    };
    partition.update(&shrunk, WriteMode::default());
    assert!(!partition.has_enough_in_sync(Some(2)));
    let failed = wait.wait(std::time::Duration::from_secs(1)).await;
    assert_eq!(failed, [(1, NotCommitted::TimedOut)]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_appends_no_tombstone_before_it_knows_that_the_topic_is_tiered() {
    let logs = open_logs();
    let partition = lead(&logs);
    let tiered = Arc::new(LogConfig { remote_storage_enable: true, ..LogConfig::default() });
    partition.update_config(tiered.clone());
    let tags = partition.leader_tags(BrokerId(1), Offset::ZERO);
    for (config, end) in [(Arc::default(), 0), (tiered, 1)] {
        partition.update_config(config);
        receive(&partition, 1, 0, tags);
        assert_eq!(partition.log().unwrap().log_end_offset(), Offset(end));
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_below_the_removal_offset_has_one_source() {
    let logs = open_logs();
    let partition = lead(&logs);
    let log = partition.log().unwrap();
    for (epoch, removal, end) in
        [(1, 9, 1), (1, 9, 2), (2, 9, 0), (2, 9, 1), (2, 10, 0), (2, 10, 1)]
    {
        let tags = LeaderTags { removal_offset: Some(Offset(removal)), ..LeaderTags::default() };
        receive(&partition, epoch, log.log_end_offset().0, tags);
        assert_eq!(log.log_end_offset(), Offset(end), "epoch {epoch}, removal offset {removal}");
    }
    assert_eq!(log.removal_offset(), Offset(10));
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_may_lack_the_tombstone_of_an_uploaded_record_does_not_join() {
    let logs = open_logs();
    let partition = lead(&logs);
    let log = partition.log().unwrap();
    (0..2).for_each(|_| append_one_record(log));
    for (uploaded, joins) in [(1, false), (2, true)] {
        log.set_remote(Some(storage::RemoteRange {
            start_offset: Offset::ZERO,
            end_offset: Offset(uploaded),
            last_epoch: Some(LEADER_EPOCH),
            min_local_offset: Offset::ZERO,
            commit_epoch: Some(LEADER_EPOCH),
            markers_end: None,
        }));
        let fetch = FollowerFetch {
            has_records_in_flight: false,
            broker_id: BrokerId(2),
            broker_epoch: 1,
            offset: Offset(2),
            log_start: Some(Offset::ZERO),
            tags: FollowerTags { removal_offset: Some(Offset(2)), ..FollowerTags::default() },
            is_disk_full: false,
            is_isr_eligible: true,
        };
        partition.follower_fetched(log, fetch, &LastFetch::default()).unwrap();
        assert_eq!(partition.shared.isr_changes.has_pending(), joins);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_has_missed_a_deletion_does_not_join() {
    let logs = open_logs();
    let partition = lead(&logs);
    let log = partition.log().unwrap();
    append_one_record(log);
    log.set_committed(CommitLimit::UpTo(Offset(1)));
    log.delete_records_before(Offset(1)).unwrap();
    for (start, joins) in [(0, false), (1, true)] {
        let fetch = FollowerFetch {
            has_records_in_flight: false,
            broker_id: BrokerId(2),
            broker_epoch: 1,
            offset: Offset(1),
            log_start: Some(Offset(start)),
            tags: FollowerTags::default(),
            is_disk_full: false,
            is_isr_eligible: true,
        };
        partition.follower_fetched(log, fetch, &LastFetch::default()).unwrap();
        assert_eq!(partition.shared.isr_changes.has_pending(), joins);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_ends_before_the_leaders_start_keeps_no_files() {
    let logs = open_logs();
    let partition = lead(&logs);
    receive(&partition, 1, 0, LeaderTags::default());
    let data = protocol_codec::messages::fetch::PartitionData {
        error_code: protocol_codec::ErrorCode::OffsetOutOfRange.into(),
        log_start_offset: 10,
        ..Default::default()
    };
    assert_eq!(follow(&partition, LeaderEpoch(1), &data, 0), Followup::Advanced);
    assert_eq!(partition.log().unwrap().log_start_offset(), Offset(10));
    assert_eq!(logs.truncations_below_high_watermark(), 0);
}

#[tokio::test(start_paused = true)]
async fn only_a_follower_outside_the_isr_discards_its_log() {
    let logs = open_logs();
    let partition = lead(&logs);
    receive(&partition, 1, 0, LeaderTags::default());
    let data = protocol_codec::messages::fetch::PartitionData {
        error_code: protocol_codec::ErrorCode::OffsetOutOfRange.into(),
        log_start_offset: 0,
        barnabas_recopy: true,
        ..Default::default()
    };
    for (isr, end) in [(&[0, 1, 2][..], 1), (&[1, 2], 0)] {
        partition.update(
            &PartitionRegistration {
                replicas: BrokerId::list_from_wire(&[0, 1, 2]),
                isr: BrokerId::list_from_wire(isr),
                leader: Some(BrokerId(1)),
                leader_epoch: LeaderEpoch(1),
                ..PartitionRegistration::default()
            },
            WriteMode::default(),
        );
        follow(&partition, LeaderEpoch(1), &data, 0);
        assert_eq!(partition.log().unwrap().log_end_offset(), Offset(end), "ISR {isr:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn metadata_that_violates_an_invariant_fails_the_log() {
    for (leader, epoch, isr, is_valid) in [
        (1, 1, [0, 1], true),
        (0, 0, [0, 2], true),
        (0, -1, [0, 1], false),
        (1, 0, [0, 1], false),
        (2, 1, [0, 1], false),
        (0, 0, [0, 3], false),
    ] {
        let logs = open_logs();
        let partition = lead(&logs);
        let registration = PartitionRegistration {
            replicas: BrokerId::list_from_wire(&[0, 1, 2]),
            isr: BrokerId::list_from_wire(&isr),
            leader: Some(BrokerId(leader)),
            leader_epoch: LeaderEpoch(epoch),
            ..PartitionRegistration::default()
        };
        assert_eq!(partition.verify_update(&registration), is_valid, "{registration:?}");
        assert_eq!(partition.log().unwrap().failure().is_none(), is_valid);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_append_makes_the_idle_leader_of_a_failed_log_resign() {
    let logs = open_logs();
    let partition = lead(&logs);
    partition.update_config(Arc::new(LogConfig {
        min_insync_replicas: Some(1),
        ..LogConfig::default()
    }));
    let log = partition.log().unwrap();
    let session = LastFetch::default();
    let run_checks = || {
        let is_scheduled = !partition.shared.isr_checks.take().is_empty();
        partition.check_isr();
        is_scheduled
    };
    let fetch = FollowerFetch {
        has_records_in_flight: false,
        broker_id: BrokerId(1),
        broker_epoch: 1,
        offset: Offset::ZERO,
        is_disk_full: false,
        log_start: Some(Offset::ZERO),
        tags: FollowerTags::default(),
        is_isr_eligible: true,
    };
    let _idle = partition.follower_fetched(log, fetch, &session).unwrap();
    run_checks();
    assert!(!run_checks());

    log.stop(&storage::Violation::report(&"t-0", format_args!("expected 1, but found 2")));
    let mut builder = BatchBuilder::new();
    builder.append(0, None, Some(b"value"), &[]).unwrap();
    let batch = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
    assert!(
        partition.append_as_coordinator(log, &batch, LEADER_EPOCH, RequiredAcks::All, 0).is_err()
    );
    assert!(run_checks());
    assert!(!partition.shared.isr_changes.has_pending());
    session.set(partition.shared.clock.monotonic_ms() + 1);
    assert!(run_checks());
    assert!(partition.shared.isr_changes.has_pending());
}

#[tokio::test(start_paused = true)]
async fn a_leader_is_not_reset_to_the_uploads_of_a_later_leader() {
    let epoch = LeaderEpoch(1);
    for (commit_epoch, expected_end) in [(0, 5), (2, 1)] {
        let logs = open_logs();
        let partition = lead(&logs);
        let log = partition.log().unwrap();
        append_one_record(log);
        log.become_follower(epoch);
        log.set_remote(Some(storage::RemoteRange {
            start_offset: Offset(5),
            end_offset: Offset(5),
            last_epoch: Some(LEADER_EPOCH),
            min_local_offset: Offset::ZERO,
            commit_epoch: Some(LeaderEpoch(commit_epoch)),
            markers_end: None,
        }));
        let registration = PartitionRegistration {
            replicas: BrokerId::list_from_wire(&[0, 1, 2]),
            isr: BrokerId::list_from_wire(&[0, 1]),
            leader: Some(BrokerId(0)),
            leader_epoch: epoch,
            ..PartitionRegistration::default()
        };
        reset(&partition, &registration);
        assert_eq!(log.log_end_offset(), Offset(expected_end));
    }
}
