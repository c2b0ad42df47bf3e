//! Frames whose fsyncs overlap.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Sender, channel};
use std::thread;

use super::*;
use crate::fs::watch::{Latency, set_blocking_hook};

thread_local! {
    static WAITS: RefCell<Option<Sender<Latency>>> = const { RefCell::new(None) };
}

/// Returns a position inside a frame. The one that [`JournalFixture::allow_overlap`] writes has the number 0.
fn inside_frame(number: u64) -> u64 {
    4096 + number * 4096 + 100
}

fn with_unsynced_bytes(count: usize) -> (JournalFixture, TestPartition) {
    let mut fixture = JournalFixture::new();
    let mut partition = fixture.partition(1, 0);
    fixture.allow_overlap().unwrap();
    fixture.append(&mut partition, count);
    (fixture, partition)
}

#[test]
fn frames_do_not_overlap_in_version_1() {
    let fixture = JournalFixture::new();
    fixture.journal().may_overlap.store(false, Ordering::Relaxed);
    for _ in 0..3 {
        let mut frame = fixture.journal().begin_frame().write().unwrap();
        assert!(!frame.admit_next());
        frame.sync().unwrap();
    }
    let header = replay::read_header(&fixture.mem, &fixture.journal().path).unwrap();
    assert_eq!(header.unwrap().version, 1);
}

#[test]
fn one_fsync_covers_the_earlier_frames() {
    let (mut fixture, partition) = with_unsynced_bytes(300);
    fixture.overlap(&partition, 100).pop().unwrap().sync_file().unwrap();
    fixture.mem.crash();
    assert_eq!(fixture.start().durable_ends[&partition.key], Offset(300));
    assert_eq!(fixture.read(&partition), partition.bytes);
}

#[test]
fn the_frames_after_a_torn_one_are_never_replayed() {
    continue_after_torn_frame(|_| {});
}

#[test]
fn an_orphan_whose_erasure_is_only_in_the_page_cache_is_erased_again() {
    continue_after_torn_frame(|fixture| {
        let file = fixture.mem.open(&fixture.journal().path, OpenMode::ReadWrite).unwrap();
        rewrite_at(&*file, &[0; 4096], inside_frame(3) / 4096 * 4096).unwrap();
        fixture.mem.fail_writeback(&mut |path| path.ends_with(JOURNAL_FILE));
        fixture.mem.discard_write_errors();
    });
}

/// Tears the second of three frames, and checks that the third one does not return.
fn continue_after_torn_frame(before_replay: impl FnOnce(&JournalFixture)) {
    let (mut fixture, mut partition) = with_unsynced_bytes(300);
    drop(fixture.overlap(&partition, 100));
    fixture.flip(inside_frame(2));
    fixture.mem.crash();
    before_replay(&fixture);
    assert_eq!(fixture.start().durable_ends[&partition.key], Offset(100));

    // This frame takes the number of the torn one, so the old third frame would continue it.
    fixture.truncate(&mut partition, 100);
    fixture.append(&mut partition, 50);
    fixture.commit(&mut [&mut partition]).unwrap();
    fixture.mem.crash();
    assert_eq!(fixture.start().durable_ends[&partition.key], Offset(150));
    assert_eq!(fixture.read(&partition), partition.bytes);
}

#[test]
fn damage_to_a_frame_that_was_durable_is_corruption() {
    let (mut fixture, partition) = with_unsynced_bytes(300);
    fixture.overlap(&partition, 100).into_iter().for_each(|frame| frame.sync().unwrap());
    fixture.journal().begin_frame().commit().unwrap();
    fixture.flip(inside_frame(2));
    let error = fixture.try_start(false).unwrap_err();
    assert!(matches!(error, JournalError::Corrupt { position: 12288, .. }), "{error}");
}

#[test]
fn a_write_error_fails_every_overlapping_fsync() {
    let (fixture, partition) = with_unsynced_bytes(300);
    let frames = fixture.overlap(&partition, 100);
    fixture.mem.fail_writeback(&mut |path| path.ends_with(JOURNAL_FILE));
    assert!(frames.iter().rev().all(|frame| frame.sync_file().is_err()));
    assert!(frames.into_iter().rev().all(|frame| frame.sync().is_err()));
}

#[test]
fn one_more_frame_confirms_the_last_burst() {
    let (mut fixture, partition) = with_unsynced_bytes(300);
    fixture.overlap(&partition, 100).into_iter().for_each(|frame| frame.sync().unwrap());
    let last = fixture.journal().last_sequence();
    for _ in 0..2 {
        fixture.journal().write_durable_ends().unwrap();
        assert_eq!(fixture.journal().last_sequence(), last + 1);
    }
    fixture.flip(inside_frame(2));
    let error = fixture.try_start(false).unwrap_err();
    assert!(matches!(error, JournalError::Corrupt { position: 12288, .. }), "{error}");
}

#[test]
fn a_running_burst_is_not_interrupted_for_a_confirmation() {
    let (fixture, partition) = with_unsynced_bytes(300);
    let _frames = fixture.overlap(&partition, 100);
    assert!(!fixture.journal().dirty_table.lock().has_unconfirmed_frames());
}

fn report_wait(latency: Latency, call: &mut dyn FnMut()) {
    WAITS.with_borrow(|waits| waits.as_ref().unwrap().send(latency).unwrap());
    call();
}

/// Returns the result of a frame whose fsync succeeds before `end_first` ends the previous frame.
fn commit_second(
    end_first: impl FnOnce(&JournalFixture, UnsyncedFrame<'_>),
) -> Result<(), CommitError> {
    let (fixture, partition) = with_unsynced_bytes(100);
    let first = fixture.overlap(&partition, 100).pop().unwrap();
    let journal = fixture.journal();
    let (sender, waits) = channel();
    thread::scope(|scope| {
        let second = scope.spawn(move || {
            WAITS.set(Some(sender));
            set_blocking_hook(Some(report_wait));
            journal.begin_frame().commit()
        });
        assert_eq!(waits.recv(), Ok(Latency::Long), "it waits through the blocking hook");
        end_first(&fixture, first);
        second.join().unwrap()
    })
}

#[test]
fn a_frame_waits_for_the_fsync_of_an_earlier_one() {
    commit_second(|_, first| first.sync().unwrap()).unwrap();
}

#[test]
fn a_frame_fails_if_an_earlier_one_fails_or_is_dropped_or_panics() {
    let failed = commit_second(|fixture, first| {
        fixture.faulty.add(FaultRule::next(Op::SyncData, 1, Fault::Io));
        first.sync().unwrap_err();
    });
    let dropped = commit_second(|_, first| drop(first));
    let panicked = commit_second(|fixture, first| {
        fixture.faulty.on_each_sync(|| panic!("in the fsync"));
        assert!(catch_unwind(AssertUnwindSafe(move || first.sync())).is_err());
    });
    for result in [failed, dropped, panicked] {
        assert!(matches!(result, Err(CommitError::Io { .. })), "{result:?}");
    }
}

/// Returns a flushed partition whose bytes are still in a live frame.
fn with_journaled_bytes() -> (JournalFixture, TestPartition) {
    let (mut fixture, mut partition) = with_unsynced_bytes(100);
    fixture.commit(&mut [&mut partition]).unwrap();
    fixture.flush(&mut partition);
    (fixture, partition)
}

#[test]
fn an_invalidation_counts_only_after_its_fsync() {
    for failures in [0, 1] {
        let (fixture, TestPartition { key, topic, .. }) = with_journaled_bytes();
        let journal = fixture.journal();
        fixture.faulty.add(FaultRule::next(Op::SyncData, failures, Fault::Io));
        assert_eq!(journal.invalidate_many(&[(key, Arc::clone(&topic))]).is_ok(), failures == 0);
        let last = journal.last_sequence();
        assert_eq!(journal.invalidate_all(key, &topic, Offset::ZERO).is_ok(), failures == 0);
        assert_eq!(journal.last_sequence(), last);
    }
}

#[test]
fn a_removed_partition_is_remembered_until_its_invalidation_is_durable() {
    for failures in [0, 1] {
        let (fixture, TestPartition { key, topic, .. }) = with_journaled_bytes();
        let journal = fixture.journal();
        journal.remove(key);
        fixture.faulty.add(FaultRule::next(Op::SyncData, failures, Fault::Io));
        assert_eq!(journal.invalidate_incoming(key, &topic, &|| true).is_ok(), failures == 0);
        assert_eq!(journal.may_contain(key), failures > 0);
    }
}
