//! Frames whose fsyncs overlap.

use super::*;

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
    fixture.overlap(&partition, 100).pop().unwrap().sync().unwrap();
    fixture.mem.crash();
    assert_eq!(fixture.start().durable_ends[&partition.key], Offset(300));
    assert_eq!(fixture.read(&partition), partition.bytes);
}

#[test]
fn the_frames_after_a_torn_one_are_never_replayed() {
    let (mut fixture, mut partition) = with_unsynced_bytes(300);
    drop(fixture.overlap(&partition, 100));
    fixture.flip(inside_frame(2));
    fixture.mem.crash();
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
    assert!(frames.into_iter().rev().all(|frame| frame.sync().is_err()));
}
