//! Violates each invariant that a log checks in release builds.

use super::*;
use crate::delay::Delay;
use crate::retention;
use crate::segment::cleaned::CleanedSegment;
use crate::segment_change::Replacement;

/// Returns a log with two expired, sealed segments of one record each.
fn expired_log() -> (TestDisk, Arc<Log>) {
    let disk = TestDisk::with(|config| config.retention_ms = 1);
    let log = disk.create();
    for _ in 0..2 {
        append(&log, &batch(1, 0));
        log.roll().unwrap();
    }
    log.flush().unwrap();
    (disk, log)
}

fn assert_stopped(log: &Arc<Log>, expected: &str) {
    let failure = log.failure().unwrap().to_string();
    assert!(failure.contains("Invariant violated") && failure.contains(expected), "{failure}");
    assert!(log.append_as_leader(&batch(1, 0), LeaderEpoch(0), RequiredAcks::Leader, 0).is_err());
    assert!(retention::delete_old_segments(log, 1_000).is_err());
    assert_eq!((log.high_watermark(), log.durable_end()), (Offset(2), Offset(2)));
    assert_eq!(batches(log, 0), [0, 1]);
    assert!(!log.dir().is_offline());
}

#[test]
fn a_wrong_high_watermark_is_not_published() {
    for wrong in [1, 3] {
        let (_disk, log) = expired_log();
        Writer::lock(&log).commit.restart_at(Offset(wrong));
        log.set_committed(CommitLimit::UpTo(Offset::ZERO));
        assert_stopped(&log, "high watermark");
    }
}

#[test]
fn a_wrong_durable_end_is_not_published() {
    let (_disk, log) = expired_log();
    let mut end = Writer::lock(&log).begin_flush().end;
    // Overlapping commits can publish in any order.
    end.offset = Offset(1);
    log.end_sync(end).call(log.topic_partition());
    assert!(log.durable_end() == Offset(2) && log.failure().is_none());
    end.offset = Offset(3);
    log.end_sync(end).call(log.topic_partition());
    assert_stopped(&log, "durable end offset");
}

#[test]
fn a_truncation_must_reach_its_offset() {
    let (_disk, log) = expired_log();
    let check = |end| Maintenance::begin(&log).unwrap().check_truncation(Offset(1), Offset(end));
    check(1).unwrap();
    log.stop(&check(2).unwrap_err());
    assert_stopped(&log, "truncated log");
}

#[test]
fn retention_deletes_no_record_that_is_uncommitted_or_not_uploaded() {
    for (high_watermark, remote_end) in [(Offset(1), None), (Offset(2), Some(Offset(1)))] {
        let (disk, log) = expired_log();
        let files = disk.names();
        let mut selected = retention::deletable(&log, 1_000.into()).unwrap();
        log.become_follower(LeaderEpoch(1));
        let mut writer = Writer::lock(&log);
        writer.commit.restart_at(high_watermark);
        writer.publish_high_watermark();
        drop(writer);
        selected.remote_end = remote_end;
        assert!(matches!(
            apply(&log, SegmentChange::Delete(&selected)),
            Err(ChangeError::Invariant(_))
        ));
        assert_eq!(
            (disk.names(), log.log_start_offset(), log.failure()),
            (files, Offset::ZERO, None)
        );
    }
}

#[test]
fn a_compacted_segment_with_other_offsets_replaces_nothing() {
    let (_disk, log) = expired_log();
    let moved = CleanedSegment::new(Arc::from(log.path()), Offset(1), 0, None);
    let mut longer = CleanedSegment::new(Arc::from(log.path()), Offset::ZERO, 0, None);
    assert!(longer.index_batch(batch(2, 0).header()));
    for cleaned in [moved, longer] {
        let old = &log.segment_list()[..1];
        let replacement =
            Replacement { old, cleaned: &cleaned, truncations: 0, delay: Delay::new(0, 0) };
        let replaced = apply(&log, SegmentChange::Replace(replacement));
        assert!(matches!(replaced, Err(ChangeError::Invariant(_))), "{replaced:?}");
        assert_eq!((batches(&log, 0), log.failure()), (vec![0, 1], None));
    }
}
