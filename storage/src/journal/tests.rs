//! Journal tests that use plain files as partitions.

mod fixture;
mod model;
mod overlap;

use std::path::Path;
use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Uuid};

use super::*;
use crate::fs::{Fault, FaultRule, FaultyFs, MemFs, Op, replace_file};
use fixture::{JournalFixture, TestPartition};

#[test]
fn committed_bytes_survive_power_failure() {
    let mut fixture = JournalFixture::new();
    let mut a = fixture.partition(1, 0);
    let mut b = fixture.partition(1, 1);
    fixture.append(&mut a, 100);
    fixture.append(&mut b, 5000);
    fixture.commit(&mut [&mut a, &mut b]).unwrap();
    fixture.append(&mut a, 10);

    fixture.mem.crash();
    let started = fixture.start();
    assert_eq!((started.segments, started.bytes_written), (2, 5100));
    assert_eq!((fixture.read(&a), fixture.read(&b)), (a.bytes[..100].to_vec(), b.bytes.clone()));
    assert_eq!(started.durable_ends[&a.key], Offset(100));
    assert_eq!(started.durable_ends[&b.key], Offset(5000));

    // The segments now hold the bytes, and the journal still has the durable end offsets.
    fixture.mem.crash();
    let started = fixture.start();
    assert_eq!((started.segments, started.bytes_written), (0, 0));
    assert_eq!(started.durable_ends[&a.key], Offset(100));
    assert_eq!(fixture.read(&b), b.bytes);
}

#[test]
fn a_commit_costs_one_write_and_one_sync() {
    let mut fixture = JournalFixture::new();
    let mut partitions: Vec<TestPartition> = (0..12).map(|n| fixture.partition(1, n)).collect();
    for round in 0..3 {
        for partition in &mut partitions {
            fixture.append(partition, 100);
        }
        let before = (fixture.faulty.count(Op::Write), fixture.faulty.count(Op::SyncData));
        fixture.commit(&mut partitions.iter_mut().collect::<Vec<_>>()).unwrap();
        let after = (fixture.faulty.count(Op::Write), fixture.faulty.count(Op::SyncData));
        if round > 0 {
            assert_eq!((after.0 - before.0, after.1 - before.1), (1, 1));
        }
    }
}

#[test]
fn flushing_dirty_partitions_frees_full_journal() {
    let mut fixture = JournalFixture::new();
    let mut a = fixture.partition(1, 0);
    let mut b = fixture.partition(1, 1);
    fixture.append(&mut b, 10);
    fixture.commit(&mut [&mut b]).unwrap();
    for _ in 0..500 {
        fixture.append(&mut a, 1000);
        if fixture.commit(&mut [&mut a]).is_err() {
            assert!(fixture.journal().is_nearly_full());
            // Flushing only `a` frees nothing, because the frame of `b` is older.
            fixture.flush(&mut a);
            fixture.journal().reclaim_space().unwrap();
            assert!(matches!(fixture.commit(&mut [&mut a]), Ok(()) | Err(CommitError::Full)));
            fixture.flush(&mut b);
            fixture.flush(&mut a);
            fixture.journal().reclaim_space().unwrap();
            assert!(!fixture.journal().is_nearly_full());
        }
    }
    fixture.append(&mut a, 77);
    fixture.commit(&mut [&mut a]).unwrap();
    assert!(fixture.mem.metadata(&fixture.journal().path).unwrap().len < 80 << 10);
    fixture.mem.crash();
    let started = fixture.start();
    assert_eq!((fixture.read(&a), fixture.read(&b)), (a.bytes.clone(), b.bytes.clone()));
    // The offset of `b` was repeated before its frame was overwritten.
    assert_eq!(started.durable_ends[&b.key], Offset(10));
}

#[test]
fn does_not_replay_into_recreated_topic() {
    let mut fixture = JournalFixture::new();
    let mut old = fixture.partition(1, 0);
    fixture.append(&mut old, 300);
    fixture.commit(&mut [&mut old]).unwrap();
    fixture.mem.remove_dir_all(&old.dir).unwrap();
    let mut new = fixture.partition(2, 0);
    fixture.append(&mut new, 100);
    fixture.commit(&mut [&mut new]).unwrap();
    fixture.mem.crash();
    let started = fixture.start();
    assert_eq!(fixture.read(&new), new.bytes);
    assert_eq!(started.durable_ends.len(), 1);
    assert_eq!(started.durable_ends[&new.key], Offset(100));
}

#[test]
fn does_not_recreate_deleted_segment() {
    let mut fixture = JournalFixture::new();
    let mut a = fixture.partition(1, 0);
    fixture.append(&mut a, 300);
    fixture.commit(&mut [&mut a]).unwrap();
    fixture.mem.remove_file(&a.path()).unwrap();
    fixture.mem.sync_dir(&a.dir).unwrap();
    fixture.mem.crash();
    fixture.start();
    assert!(!fixture.mem.exists(&a.path()).unwrap());
}

#[test]
fn does_not_replay_invalidated_bytes() {
    for is_truncated in [true, false] {
        let mut fixture = JournalFixture::new();
        let mut a = fixture.partition(1, 0);
        let mut pin = fixture.partition(1, 1);
        fixture.append(&mut pin, 10);
        fixture.append(&mut a, 300);
        fixture.commit(&mut [&mut pin, &mut a]).unwrap();
        fixture.flush(&mut a);
        if is_truncated {
            fixture.journal().invalidate_all(a.key, &a.topic, Offset(0)).unwrap();
        } else {
            fixture.journal().invalidate_segments(a.key, &a.topic, Offset(1)).unwrap();
        }
        fixture.rewrite(&mut a, 50);
        fixture.mem.crash();
        let started = fixture.start();
        assert_eq!(fixture.read(&a), a.bytes);
        assert_eq!(fixture.read(&pin), pin.bytes);
        assert_eq!(started.durable_ends[&a.key], Offset(if is_truncated { 0 } else { 300 }));
    }
}

#[test]
fn replay_without_invalidation_overwrites_rewritten_file() {
    let mut fixture = JournalFixture::new();
    let mut a = fixture.partition(1, 0);
    fixture.append(&mut a, 300);
    fixture.commit(&mut [&mut a]).unwrap();
    fixture.flush(&mut a);
    fixture.rewrite(&mut a, 50);
    fixture.start();
    assert_ne!(fixture.read(&a), a.bytes, "otherwise the previous test proves nothing");
}

#[test]
fn replays_nothing_after_clean_shutdown() {
    for has_clean_marker in [false, true] {
        let mut fixture = JournalFixture::new();
        let mut a = fixture.partition(1, 0);
        fixture.append(&mut a, 300);
        fixture.commit(&mut [&mut a]).unwrap();
        if !has_clean_marker {
            fixture.flush(&mut a);
            fixture.journal().close().unwrap();
            assert!(fixture.commit(&mut [&mut a]).is_err(), "a closed journal rejects commits");
        }
        fixture.rewrite(&mut a, 50);
        let started = fixture.start_after(has_clean_marker);
        assert_eq!(started.durable_ends.len(), 0);
        assert_eq!(fixture.read(&a), a.bytes);
        // Not even after another crash.
        fixture.mem.crash();
        fixture.start();
        assert_eq!(fixture.read(&a), a.bytes);
    }
}

#[test]
fn disabled_journal_is_replayed_and_closed() {
    let mut fixture = JournalFixture::new();
    let mut a = fixture.partition(1, 0);
    fixture.append(&mut a, 300);
    fixture.commit(&mut [&mut a]).unwrap();
    fixture.mem.crash();
    fixture.capacity = None;
    let started = fixture.start();
    assert!(started.journal.is_none());
    assert_eq!((started.durable_ends[&a.key], fixture.read(&a)), (Offset(300), a.bytes.clone()));
    fixture.rewrite(&mut a, 50);
    assert_eq!(fixture.start().segments, 0);
    assert_eq!(fixture.read(&a), a.bytes);
}

#[test]
fn rejects_corrupt_frame_but_ignores_torn_tail() {
    let mut fixture = JournalFixture::new();
    let mut a = fixture.partition(1, 0);
    for _ in 0..3 {
        fixture.append(&mut a, 300);
        fixture.commit(&mut [&mut a]).unwrap();
    }
    let frame = |number: u64| 4096 + number * 4096 + 100;
    fixture.flip(frame(2));
    assert_eq!(fixture.start().durable_ends[&a.key], Offset(600), "the newest may be torn");
    drop(fixture);

    let mut fixture = JournalFixture::new();
    let mut a = fixture.partition(1, 0);
    for _ in 0..3 {
        fixture.append(&mut a, 300);
        fixture.commit(&mut [&mut a]).unwrap();
    }
    fixture.flip(frame(1));
    let text = fixture.try_start(false).unwrap_err().to_string();
    assert!(text.contains("barnabas-journal is corrupt at position 8192"), "{text}");
    fixture.flip(frame(1));
    fixture.flip(24);
    assert!(matches!(fixture.try_start(false), Err(JournalError::Corrupt { position: 0, .. })));
}

#[test]
fn a_newer_format_is_rejected() {
    let mut fixture = JournalFixture::new();
    let mut a = fixture.partition(1, 0);
    fixture.append(&mut a, 1);
    fixture.commit(&mut [&mut a]).unwrap();
    fixture.flip_to(19, 3);
    assert!(matches!(fixture.try_start(false), Err(JournalError::Corrupt { position: 0, .. })));
    fixture.update_header_checksum();
    let text = fixture.try_start(false).unwrap_err().to_string();
    assert!(text.contains("has format 3, written by a newer release"), "{text}");
}

#[test]
fn full_disk_is_transient_and_io_error_is_permanent() {
    let mut fixture = JournalFixture::new();
    let mut a = fixture.partition(1, 0);
    fixture.append(&mut a, 300);
    let only_journal =
        |rule: FaultRule| FaultRule { path_contains: JOURNAL_FILE.to_owned(), ..rule };
    for skip in 0..3 {
        let rule = FaultRule { skip, ..FaultRule::next(Op::Write, 1, Fault::NoSpace) };
        fixture.faulty.add(only_journal(rule));
        assert!(matches!(fixture.commit(&mut [&mut a]), Err(CommitError::Full)), "{skip}");
    }
    fixture.commit(&mut [&mut a]).unwrap();
    fixture.append(&mut a, 300);
    fixture.faulty.add(only_journal(FaultRule::next(Op::SyncData, 1, Fault::Io)));
    let error = fixture.commit(&mut [&mut a]).unwrap_err().to_string();
    assert!(error.contains("cannot sync /logs/barnabas-journal"), "{error}");
    // The fsync is never retried, although it would succeed now.
    let syncs = fixture.faulty.count(Op::SyncData);
    assert!(fixture.commit(&mut [&mut a]).is_err());
    fixture.journal().close().unwrap();
    assert_eq!(fixture.faulty.count(Op::SyncData), syncs);
    fixture.mem.crash();
    fixture.start();
    assert_eq!(fixture.read(&a), a.bytes[..300]);
}

#[test]
fn reuses_the_start_if_a_full_disk_prevents_growth() {
    let mut fixture = JournalFixture::new();
    fixture.journal().close().unwrap();
    fixture.capacity = Some(64 << 20);
    fixture.start_after(true);
    let mut a = fixture.partition(1, 0);
    // These frames fill the first 1 MiB exactly.
    for _ in 0..256 {
        fixture.append(&mut a, 300);
        fixture.commit(&mut [&mut a]).unwrap();
        fixture.flush(&mut a);
    }
    fixture.append(&mut a, 300);
    let rule = FaultRule::next(Op::Write, 1, Fault::NoSpace);
    fixture.faulty.add(FaultRule { path_contains: JOURNAL_FILE.to_owned(), ..rule });
    fixture.commit(&mut [&mut a]).unwrap();
    fixture.mem.crash();
    assert_eq!(fixture.start().bytes_written, 300);
    assert!(fixture.read(&a) == a.bytes);
}

#[test]
fn header_torn_by_full_disk_is_not_corruption() {
    for written in [1, 43, 44, 4095] {
        for was_closed in [false, true] {
            let mut fixture = JournalFixture::new();
            let mut a = fixture.partition(1, 0);
            if was_closed {
                fixture.append(&mut a, 300);
                fixture.commit(&mut [&mut a]).unwrap();
                fixture.flush(&mut a);
                fixture.journal().close().unwrap();
                fixture.start_after(true);
            }
            fixture.append(&mut a, 300);
            fixture.faulty.add(FaultRule {
                path_contains: JOURNAL_FILE.to_owned(),
                ..FaultRule::next(Op::Write, 1, Fault::ShortWriteThenNoSpace(written))
            });
            assert!(matches!(fixture.commit(&mut [&mut a]), Err(CommitError::Full)), "{written}");
            fixture.faulty.heal();
            let started = fixture.try_start(false).unwrap();
            assert_eq!(started.segments, 0, "after {written} bytes");
            fixture.commit(&mut [&mut a]).unwrap();
            fixture.mem.crash();
            fixture.start();
            assert!(fixture.read(&a) == a.bytes, "after {written} bytes");
        }
    }
}

#[test]
fn tolerates_full_disk_on_overwrite() {
    for fault in [Fault::NoSpace, Fault::ShortWriteThenNoSpace(30)] {
        let mut fixture = JournalFixture::new();
        let mut a = fixture.partition(1, 0);
        for _ in 0..2 {
            fixture.append(&mut a, 300);
            fixture.commit(&mut [&mut a]).unwrap();
        }
        fixture.flush(&mut a);
        let on_journal =
            |rule: FaultRule| FaultRule { path_contains: JOURNAL_FILE.to_owned(), ..rule };
        // Fail the frame that would free space, then the header of the reset journal.
        fixture.faulty.add(on_journal(FaultRule::next(Op::Write, 1, Fault::NoSpace)));
        fixture.faulty.add(on_journal(FaultRule::next(Op::Write, 1, fault)));
        fixture.journal().reclaim_space().unwrap();
        fixture.faulty.heal();
        fixture.mem.crash();
        assert_eq!(fixture.start().segments, 0, "{fault:?}");
        fixture.rewrite(&mut a, 200);
        fixture.append(&mut a, 100);
        fixture.commit(&mut [&mut a]).unwrap();
        fixture.mem.crash();
        fixture.start();
        assert!(fixture.read(&a) == a.bytes, "{fault:?}");
    }
}

#[test]
fn tolerates_lack_of_file_descriptors() {
    let mut fixture = JournalFixture::new();
    let mut a = fixture.partition(1, 0);
    fixture.append(&mut a, 300);
    for op in [Op::Open, Op::SyncDir] {
        fixture.faulty.add(FaultRule::next(op, 1, Fault::NoDescriptor));
        assert!(matches!(fixture.commit(&mut [&mut a]), Err(CommitError::Full)), "{op:?}");
    }
    fixture.commit(&mut [&mut a]).unwrap();
    fixture.mem.crash();
    fixture.start();
    assert!(fixture.read(&a) == a.bytes);
}

#[test]
fn interrupted_replay_can_be_repeated() {
    let mut steps = 0;
    for (op, skip) in
        [Op::Write, Op::SyncData].into_iter().flat_map(|op| (0..8).map(move |n| (op, n)))
    {
        let mut fixture = JournalFixture::new();
        let mut a = fixture.partition(1, 0);
        let mut b = fixture.partition(1, 1);
        for _ in 0..2 {
            fixture.append(&mut a, 100);
            fixture.append(&mut b, 100);
            fixture.commit(&mut [&mut a, &mut b]).unwrap();
        }
        fixture.mem.crash();
        fixture.faulty.add(FaultRule { skip, ..FaultRule::next(op, usize::MAX, Fault::Io) });
        steps += usize::from(fixture.try_start(false).is_err());
        fixture.faulty.heal();
        fixture.mem.crash();
        let started = fixture.start();
        assert_eq!((fixture.read(&a), fixture.read(&b)), (a.bytes.clone(), b.bytes.clone()));
        assert!(started.durable_ends.values().all(|end| *end == Offset(200)), "{op:?} {skip}");
    }
    assert!(steps >= 8, "only {steps} replays were interrupted");
}

#[test]
fn replay_counts_only_missing_or_different_bytes_as_restored() {
    for (rewritten, restored) in [(None, 0), (Some(0), 300), (Some(300), 300)] {
        let mut fixture = JournalFixture::new();
        let mut a = fixture.partition(1, 0);
        fixture.append(&mut a, 300);
        fixture.commit(&mut [&mut a]).unwrap();
        if let Some(bytes) = rewritten {
            fixture.rewrite(&mut a.clone(), bytes);
        }
        assert_eq!(fixture.start().bytes_written, restored, "{rewritten:?}");
        assert_eq!(fixture.read(&a), a.bytes);
    }
}

#[test]
fn replay_fails_on_unreadable_partition_metadata_but_skips_an_invalid_file() {
    // The first file is malformed, and the second one is too large to be read.
    for len in [10, 10_000] {
        let mut fixture = JournalFixture::new();
        let mut a = fixture.partition(1, 0);
        let mut b = fixture.partition(1, 1);
        fixture.append(&mut a, 100);
        fixture.append(&mut b, 100);
        fixture.commit(&mut [&mut a, &mut b]).unwrap();
        fixture.mem.crash();
        let rule = FaultRule::next(Op::Open, 1, Fault::Io);
        fixture.faulty.add(FaultRule { path_contains: "partition.metadata".to_owned(), ..rule });
        assert!(matches!(fixture.try_start(false), Err(JournalError::Io { .. })));

        replace_file(&fixture.mem, &a.dir.join("partition.metadata"), &vec![b'?'; len]).unwrap();
        fixture.start();
        assert_eq!((fixture.read(&a), fixture.read(&b)), (Vec::new(), b.bytes));
    }
}

#[test]
fn neither_the_header_nor_a_partial_block_is_space_for_frames() {
    let fs = MemFs::new();
    let path = Path::new("/journal");
    for (len, filled) in [(1, 0), (4096, 0), (8191, 0), (8192, 4096), (8193, 4096)] {
        replace_file(&fs, path, &vec![0; len]).unwrap();
        assert_eq!(replay::filled_bytes(&fs, path), filled, "{len}");
    }
}

/// The topic and the partition become a path, so a valid checksum is not enough.
#[test]
fn replay_rejects_an_illegal_topic_name_or_a_negative_partition() {
    for (topic, partition) in [("../t", 0), ("t", -1)] {
        let mut fixture = JournalFixture::new();
        let mut a = TestPartition { topic: Arc::from(topic), ..fixture.partition(1, partition) };
        fixture.append(&mut a, 100);
        fixture.commit(&mut [&mut a]).unwrap();
        assert!(matches!(fixture.try_start(false), Err(JournalError::Corrupt { .. })), "{topic}");
    }
}

#[test]
fn an_erasure_waits_for_the_flush_and_spares_later_frames() {
    let mut fixture = JournalFixture::new();
    let mut old = fixture.partition(1, 0);
    let mut new = fixture.partition(1, 1);
    let is_stored = |fixture: &JournalFixture, partition: &TestPartition| {
        let journal = fixture.journal();
        journal.erase(&|| true).unwrap();
        let file = crate::fs::read_file(&*journal.fs, &journal.path, u64::MAX / 2).unwrap();
        file.windows(partition.bytes.len()).any(|bytes| bytes == partition.bytes)
    };
    fixture.append(&mut old, 100);
    fixture.commit(&mut [&mut old]).unwrap();
    fixture.journal().request_erasure();
    fixture.append(&mut new, 5000);
    fixture.commit(&mut [&mut new]).unwrap();
    assert!(is_stored(&fixture, &old));
    fixture.flush(&mut old);
    assert!(!is_stored(&fixture, &old));

    fixture.mem.crash();
    assert_eq!(fixture.start().durable_ends[&old.key], Offset(100));
    assert_eq!((fixture.read(&old), fixture.read(&new)), (old.bytes.clone(), new.bytes.clone()));
    assert!(!is_stored(&fixture, &new), "a restart has lost the requests");
}
