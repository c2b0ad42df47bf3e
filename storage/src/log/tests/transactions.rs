//! Tests of transactions in one log: the last stable offset, aborted transactions and their index.

mod index_files;

use proptest::prelude::*;
use protocol_codec::records::control::EndTransactionMarker;
use storage_types::AbortedTxn;

use super::*;
use crate::append_rules::EndTransaction;
use crate::files::names::{self, OFFSET_INDEX_SUFFIX, TXN_INDEX_SUFFIX};
use crate::fs::read_file;
use crate::producer_state::ProducerStateError;
use crate::producer_state::verification::Verification;
use crate::{MarkerAttempt, MarkerFence, MarkerTarget, TransactionVersion, lag, retention};

fn data(producer_id: i64, sequence: i32, records: usize) -> ValidatedBatch {
    let builder = BatchBuilder::new().producer(producer_id, 0, sequence).transactional(true);
    build(builder, records, 7)
}

fn end_of(producer_id: i64, committed: bool) -> EndTransaction {
    let marker = EndTransactionMarker { committed, coordinator_epoch: 1 };
    EndTransaction {
        producer_id: ProducerId(producer_id),
        producer_epoch: 0,
        marker,
        version: TransactionVersion(1),
        fence: None,
    }
}

fn end(log: &Arc<Log>, producer_id: i64, committed: bool, acks: RequiredAcks) -> i64 {
    let end = end_of(producer_id, committed);
    log.append_end_transaction(&end, LeaderEpoch(0), acks, 9).unwrap().base_offset.0
}

fn commit(log: &Arc<Log>, producer_id: i64) -> i64 {
    end(log, producer_id, true, RequiredAcks::Leader)
}

fn abort(log: &Arc<Log>, producer_id: i64) -> i64 {
    end(log, producer_id, false, RequiredAcks::Leader)
}

fn aborted(producer_id: i64, first: i64, last: i64, stable: i64) -> AbortedTxn {
    AbortedTxn {
        producer_id: ProducerId(producer_id),
        first_offset: Offset(first),
        last_offset: Offset(last),
        last_stable_offset: Offset(stable),
    }
}

fn all_aborted(log: &Log) -> Vec<AbortedTxn> {
    log.aborted_transactions(log.log_start_offset(), Offset::MAX).unwrap()
}

fn txn_index(disk: &TestDisk, base_offset: i64) -> Option<Vec<u8>> {
    let path = names::path(TestDisk::path(), Offset(base_offset), TXN_INDEX_SUFFIX);
    read_file(&disk.mem, &path, 10_000).ok()
}

/// Appends offsets 0..14: two overlapping transactions, of which the second aborts first, and then an open one.
fn overlapping(log: &Arc<Log>) {
    append(log, &data(1, 0, 3));
    append(log, &data(2, 0, 4));
    append(log, &data(1, 3, 2));
    assert_eq!(abort(log, 2), 9);
    assert_eq!(commit(log, 1), 10);
    append(log, &data(3, 0, 2));
    append(log, &batch(1, 5));
}

/// Writes a commit marker of producer 1 that is for leader epoch 0.
fn commit_attempt(
    log: &Arc<Log>,
    leader_epoch: i32,
    (coordinator_epoch, broker_epoch, sequence): (i32, i64, i64),
) -> Result<AppendInfo, AppendError> {
    let target =
        MarkerTarget { topic_id: Uuid::ONE, leader_epoch: LeaderEpoch(0), broker_epoch: 0 };
    let fence = Some(MarkerFence { target, attempt: MarkerAttempt { broker_epoch, sequence } });
    let marker = EndTransactionMarker { committed: true, coordinator_epoch };
    let end = EndTransaction { marker, fence, ..end_of(1, true) };
    log.append_end_transaction(&end, LeaderEpoch(leader_epoch), RequiredAcks::Leader, 9)
}

#[test]
fn a_delayed_marker_does_not_end_the_next_transaction() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &data(1, 0, 1));
    commit_attempt(&log, 0, (1, 5, 2)).unwrap();
    // An operator's marker has no fence, and does not reset it.
    abort(&log, 1);
    let next = append(&log, &data(1, 1, 1)).base_offset;
    // An earlier attempt, a duplicate, and an attempt of the coordinator's previous process.
    for stale in [(1, 5, 1), (1, 5, 2), (1, 4, 9)] {
        let error = commit_attempt(&log, 0, stale).unwrap_err();
        assert!(matches!(error, AppendError::Producer(ProducerStateError::StaleMarker { .. })));
    }
    commit_attempt(&log, 0, (0, 9, 9)).expect_err("an earlier coordinator epoch");
    assert_eq!(log.last_stable_offset(), next);

    // A retry, a restarted coordinator, and a new coordinator with lower numbers.
    for current in [(1, 5, 3), (1, 6, 0), (2, 1, 0)] {
        commit_attempt(&log, 0, current).unwrap();
    }
    assert_eq!(log.last_stable_offset(), log.log_end_offset());

    log.lead_alone(1);
    let error = commit_attempt(&log, 1, (2, 1, 1)).unwrap_err();
    assert!(matches!(error, AppendError::NotLeader { epoch: LeaderEpoch(0), .. }), "{error}");
}

/// Verification of a transaction's first batch (KIP-890).
#[test]
fn transaction_starts_only_with_valid_verification() {
    let disk = TestDisk::new();
    let log = disk.create();
    let attempt = |batch: &ValidatedBatch, verification| {
        log.append_verified(batch, verification, LeaderEpoch(0), RequiredAcks::Leader, 0)
    };
    let guard = |batch: &ValidatedBatch| match attempt(batch, Verification::Missing) {
        Err(AppendError::Unverified(guard)) => Verification::Done(guard),
        other => panic!("{other:?}"),
    };
    let first = data(1, 0, 2);
    let verified = guard(&first);
    assert_eq!(attempt(&first, verified).unwrap().base_offset, Offset(0));
    assert_eq!(attempt(&data(1, 2, 1), Verification::Missing).unwrap().base_offset, Offset(2));
    assert!(attempt(&first, Verification::Missing).unwrap().duplicate);

    commit(&log, 1);
    let reused = attempt(&first, Verification::Missing).unwrap_err();
    assert!(matches!(reused, AppendError::Producer(ProducerStateError::SequenceReused { .. })));
    let late = data(1, 3, 1);
    let verified = guard(&late);
    // The transaction ends between the verification and the append.
    abort(&log, 1);
    assert!(matches!(attempt(&late, verified), Err(AppendError::Unverified(_))));
    assert_eq!((log.last_stable_offset(), log.high_watermark()), (Offset(5), Offset(5)));

    // A stale epoch is reported before verification, but a sequence error is not.
    let newer = EndTransaction { producer_epoch: 1, ..end_of(1, false) };
    log.append_end_transaction(&newer, LeaderEpoch(0), RequiredAcks::Leader, 9).unwrap();
    let fenced = attempt(&data(1, 9, 1), Verification::Missing);
    let is_fenced = |error| matches!(error, ProducerStateError::InvalidProducerEpoch { .. });
    assert!(matches!(fenced, Err(AppendError::Producer(error)) if is_fenced(error)));
    append(&log, &data(2, 0, 1));
    commit(&log, 2);
    guard(&data(2, 5, 1));
}

#[test]
fn next_record_skips_markers_and_aborted_batches() {
    use crate::lag::NextRecord::{NotBefore, Timestamp};
    let disk = TestDisk::new();
    let log = disk.create();
    let next = |from, to| lag::next_record(&log, Offset(from), Offset(to)).unwrap();
    append(&log, &data(1, 0, 2));
    append(&log, &data(2, 0, 1));
    assert!(matches!(next(2, 3), Timestamp(_)), "an open transaction may still commit");
    assert_eq!((commit(&log, 1), abort(&log, 2)), (3, 4));
    append(&log, &batch(1, 0));
    assert!(matches!((next(1, 5), next(2, 6)), (Timestamp(_), Timestamp(_))));
    assert_eq!(next(2, 5), NotBefore(Offset(5)));
}

/// A consumer commits the offset after its last record, which may be that of a marker.
#[test]
fn lag_is_zero_after_reading_all_records() {
    let disk = TestDisk::new();
    let log = disk.create();
    let lag = |committed| lag::consumer_lag(&log, Offset(committed));
    append(&log, &batch(2, 0));
    assert_eq!((lag(0), lag(2), lag(9)), (2, 0, 0));
    append(&log, &data(1, 0, 3));
    assert_eq!(lag(2), 0, "an open transaction is not readable yet");
    append(&log, &data(2, 0, 1));
    assert_eq!((commit(&log, 1), abort(&log, 2)), (6, 7));
    assert_eq!((lag(6), lag(7), lag(8)), (0, 0, 0));
    assert_eq!((lag(5), lag(2)), (3, 6));
    append(&log, &data(3, 0, 1));
    assert_eq!((lag(6), lag(5)), (0, 3));
    commit(&log, 3);
    assert_eq!((lag(6), lag(9)), (4, 0));
}

#[test]
fn the_last_stable_offset_stops_at_the_first_open_transaction() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &batch(2, 0));
    assert_eq!(log.last_stable_offset(), Offset(2));
    append(&log, &data(1, 0, 3));
    append(&log, &data(2, 0, 1));
    append(&log, &batch(1, 0));
    assert_eq!((log.last_stable_offset(), log.high_watermark()), (Offset(2), Offset(7)));
    commit(&log, 2);
    assert_eq!(log.last_stable_offset(), Offset(2));
    abort(&log, 1);
    assert_eq!(log.last_stable_offset(), Offset(9));
    // A marker without a transaction changes nothing.
    commit(&log, 1);
    assert_eq!((log.last_stable_offset(), all_aborted(&log).len()), (Offset(10), 1));
}

#[test]
fn a_transaction_is_unstable_until_readers_see_its_marker() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &data(1, 0, 3));
    log.flush().unwrap();
    end(&log, 1, false, RequiredAcks::All);
    assert_eq!((log.high_watermark(), log.last_stable_offset()), (Offset(3), Offset(0)));
    log.flush().unwrap();
    assert_eq!((log.high_watermark(), log.last_stable_offset()), (Offset(4), Offset(4)));
}

#[test]
fn read_committed_stops_at_lso_and_lists_aborted_transactions() {
    let disk = TestDisk::new();
    let log = disk.create();
    overlapping(&log);
    assert_eq!((log.last_stable_offset(), log.log_end_offset()), (Offset(11), Offset(14)));
    let read = |offset| log.read_committed(offset, usize::MAX, true).unwrap();
    let bases = |read: &CommittedRead| -> Vec<i64> {
        let bytes = read.slices.to_bytes().unwrap();
        split_batches(bytes).map(|batch| batch.unwrap().header().base_offset).collect()
    };
    let whole = read(Offset(0));
    assert_eq!(bases(&whole), [0, 3, 7, 9, 10]);
    assert_eq!(whole.aborted, [aborted(2, 3, 9, 0)]);
    assert_eq!(read(Offset(9)).aborted, [aborted(2, 3, 9, 0)], "its marker is in the range");
    assert_eq!(read(Offset(10)).aborted, []);
    let nothing = read(Offset(11));
    assert!(nothing.slices.is_empty() && nothing.aborted.is_empty());
    assert!(log.read_committed(Offset(15), 100, true).is_err());
}

#[test]
fn aborted_transactions_are_found_over_segments_and_sorted() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &data(1, 0, 3));
    log.roll().unwrap();
    append(&log, &data(2, 0, 3));
    assert_eq!(abort(&log, 2), 6);
    log.roll().unwrap();
    append(&log, &data(3, 0, 3));
    assert_eq!(abort(&log, 1), 10);
    assert_eq!(abort(&log, 3), 11);
    log.flush().unwrap();
    let one = aborted(1, 0, 10, 7);
    let two = aborted(2, 3, 6, 0);
    let three = aborted(3, 7, 11, 12);
    assert_eq!(log.aborted_transactions(Offset(0), Offset(12)).unwrap(), [one, two, three]);
    assert_eq!(log.aborted_transactions(Offset(0), Offset(3)).unwrap(), [one]);
    assert_eq!(log.aborted_transactions(Offset(3), Offset(7)).unwrap(), [one, two]);
    assert_eq!(log.aborted_transactions(Offset(7), Offset(8)).unwrap(), [one, three]);
    assert_eq!(log.aborted_transactions(Offset(11), Offset(12)).unwrap(), [three]);
    // A sealed segment has an index file, unless it has no aborted transactions.
    assert_eq!(txn_index(&disk, 0), None);
    assert_eq!(txn_index(&disk, 3).unwrap().len(), 34);
    assert_eq!(txn_index(&disk, 7), None);
    log.close().unwrap();
    assert_eq!(txn_index(&disk, 7).unwrap().len(), 68);
    log.read(Offset(0), usize::MAX, Offset(12), true).unwrap();
}

#[test]
fn rebuilds_corrupt_or_missing_transaction_index() {
    let mut disk = TestDisk::new();
    let log = disk.create();
    overlapping(&log);
    log.roll().unwrap();
    abort(&log, 3);
    let expected = all_aborted(&log);
    assert_eq!(expected, [aborted(2, 3, 9, 0), aborted(3, 11, 14, 15)]);
    let mut log = disk.restart(log);
    assert_eq!(all_aborted(&log), expected);
    for base in [0, 14] {
        let path = names::path(TestDisk::path(), Offset(base), TXN_INDEX_SUFFIX);
        let good = txn_index(&disk, base).unwrap();
        let mut flipped = good.clone();
        flipped[2] ^= 0x80;
        for corrupt in [&good[..33], &[good.as_slice(), &good].concat(), &flipped] {
            log.close().unwrap();
            crate::fs::replace_file(&disk.mem, &path, corrupt).unwrap();
            log = disk.restart(log);
            assert_eq!(all_aborted(&log), expected);
        }
        log.close().unwrap();
        disk.mem.remove_file(&path).unwrap();
        disk.mem
            .remove_file(&names::path(TestDisk::path(), Offset(base), OFFSET_INDEX_SUFFIX))
            .unwrap();
        log = disk.restart(log);
        assert_eq!(all_aborted(&log), expected);
    }
}

#[test]
fn recovery_rebuilds_indexes_and_open_transactions() {
    let disk = TestDisk::new();
    let log = disk.create();
    overlapping(&log);
    log.roll().unwrap();
    append(&log, &data(2, 4, 1));
    abort(&log, 2);
    log.flush().unwrap();
    let expected = all_aborted(&log);
    let good = txn_index(&disk, 0).unwrap();
    // Write indexes with a transaction that never existed, also for a segment that had no index.
    for base in [0, 14] {
        let path = names::path(TestDisk::path(), Offset(base), TXN_INDEX_SUFFIX);
        let wrong = [good.as_slice(), &good].concat();
        crate::fs::replace_file(&disk.mem, &path, &wrong).unwrap();
    }
    drop(log);
    let log = disk.open();
    assert_eq!(all_aborted(&log), expected);
    assert_eq!((log.last_stable_offset(), log.log_end_offset()), (Offset(11), Offset(16)));
    assert_eq!(txn_index(&disk, 0).unwrap(), good);
    abort(&log, 3);
    assert_eq!(log.last_stable_offset(), Offset(17));
}

#[test]
fn truncating_marker_reopens_transaction() {
    let disk = TestDisk::new();
    let log = disk.create();
    overlapping(&log);
    log.force_truncate_to(10).unwrap();
    assert_eq!(
        (log.last_stable_offset(), all_aborted(&log)),
        (Offset(0), vec![aborted(2, 3, 9, 0)])
    );
    log.force_truncate_to(9).unwrap();
    assert_eq!((log.last_stable_offset(), all_aborted(&log)), (Offset(0), vec![]));
    abort(&log, 1);
    assert_eq!(
        (log.last_stable_offset(), all_aborted(&log)),
        (Offset(3), vec![aborted(1, 0, 9, 3)])
    );
    log.force_truncate_fully(20).unwrap();
    assert_eq!((log.last_stable_offset(), all_aborted(&log)), (Offset(20), vec![]));
}

#[test]
fn unreplicated_marker_stays_unstable_after_truncation() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &batch(2, 0));
    append(&log, &data(1, 0, 2));
    log.flush().unwrap();
    end(&log, 1, false, RequiredAcks::All);
    // The roll's snapshot has the producer, but not the unreplicated marker.
    log.roll().unwrap();
    append(&log, &batch(5, 0));
    append(&log, &batch(5, 0));
    log.force_truncate_to(10).unwrap();
    assert_eq!((log.high_watermark(), log.last_stable_offset()), (Offset(4), Offset(2)));
    log.flush().unwrap();
    assert_eq!((log.high_watermark(), log.last_stable_offset()), (Offset(10), Offset(10)));
}

#[test]
fn index_is_deleted_with_its_segment() {
    let disk = TestDisk::with(|config| config.file_delete_delay_ms = 0);
    let log = disk.create();
    overlapping(&log);
    log.roll().unwrap();
    append(&log, &batch(1, 0));
    log.flush().unwrap();
    assert!(txn_index(&disk, 0).is_some());
    log.delete_records_before(Offset(12)).unwrap();
    // The log now starts inside the open transaction, whose remainder is still unstable.
    assert_eq!(log.last_stable_offset(), Offset(12));
    log.delete_records_before(Offset(14)).unwrap();
    assert_eq!((retention::delete_old_segments(&log, 0).unwrap(), all_aborted(&log)), (1, vec![]));
    log.tick(1);
    assert_eq!(txn_index(&disk, 0), None);
    assert_eq!((log.last_stable_offset(), log.log_end_offset()), (Offset(14), Offset(15)));
}

#[test]
fn rejects_zombie_markers_and_client_control_batches() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &data(1, 0, 1));
    let zombie = EndTransaction { producer_epoch: -1, ..end_of(1, true) };
    let rejected =
        log.append_end_transaction(&zombie, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap_err();
    let AppendError::Producer(ProducerStateError::InvalidProducerEpoch { .. }) = rejected else {
        panic!("{rejected}");
    };
    commit(&log, 1);
    let marker = EndTransactionMarker { committed: true, coordinator_epoch: 0 };
    let old = EndTransaction { marker, ..end_of(1, true) };
    let rejected =
        log.append_end_transaction(&old, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap_err();
    let AppendError::Producer(ProducerStateError::TransactionCoordinatorFenced { .. }) = rejected
    else {
        panic!("{rejected}");
    };
    let control = ValidatedBatch::internal(&marker.to_batch(0, 1, 0).unwrap()).unwrap();
    log.append_as_leader(&control, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap_err();
    assert_eq!(log.log_end_offset(), Offset(2));
    // A coordinator's batch on behalf of a producer is part of that producer's transaction.
    let offsets = build(BatchBuilder::new().producer(1, 0, -1).transactional(true), 1, 0);
    log.append_as_coordinator(&offsets, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
    assert_eq!(log.last_stable_offset(), Offset(2));
    abort(&log, 1);
    assert_eq!(all_aborted(&log), [aborted(1, 2, 3, 4)]);
}

#[derive(Clone, Debug)]
enum TransactionStep {
    Data(i64),
    End(i64, bool),
    Roll,
    Truncate(i64),
    CleanRestart,
    Kill,
}

fn step() -> impl Strategy<Value = TransactionStep> {
    prop_oneof![
        6 => (1..4_i64).prop_map(TransactionStep::Data),
        4 => (1..4_i64, any::<bool>()).prop_map(|(id, committed)| TransactionStep::End(id, committed)),
        2 => Just(TransactionStep::Roll),
        1 => (0..120_i64).prop_map(TransactionStep::Truncate),
        1 => Just(TransactionStep::CleanRestart),
        1 => Just(TransactionStep::Kill),
    ]
}

/// The log as one entry per record: the producer ID and, for a marker, whether it commits.
#[derive(Default)]
struct TransactionModel(Vec<(i64, Option<bool>)>);

impl TransactionModel {
    fn first_open(&self, producer_id: i64) -> Option<i64> {
        let mut first = None;
        for (offset, (id, end)) in self.0.iter().enumerate() {
            if *id == producer_id {
                first = if end.is_some() { None } else { first.or(Some(offset as i64)) };
            }
        }
        first
    }

    fn stable(&self) -> i64 {
        let open = (1..4).filter_map(|id| self.first_open(id)).min();
        open.unwrap_or(self.0.len() as i64)
    }

    fn aborted(&self) -> Vec<AbortedTxn> {
        let mut found = Vec::new();
        for (offset, (id, end)) in self.0.iter().enumerate() {
            let before = Self(self.0[..offset].to_vec());
            if let (Some(false), Some(first)) = (end, before.first_open(*id)) {
                let stable = Self(self.0[..=offset].to_vec()).stable();
                found.push(aborted(*id, first, offset as i64, stable));
            }
        }
        found.sort_unstable_by_key(|txn| txn.first_offset);
        found
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn random_histories_match_model(steps in prop::collection::vec(step(), 1..60)) {
        let mut disk = TestDisk::new();
        let mut log = disk.create();
        let mut model = TransactionModel::default();
        for step in steps {
            match step {
                TransactionStep::Data(id) => {
                    // Append as coordinator to avoid sequence numbers.
                    let builder = BatchBuilder::new().producer(id, 0, -1).transactional(true);
                    let batch = build(builder, 1, 7);
                    log.append_as_coordinator(&batch, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
                    model.0.push((id, None));
                }
                TransactionStep::End(id, committed) => {
                    end(&log, id, committed, RequiredAcks::Leader);
                    model.0.push((id, Some(committed)));
                }
                TransactionStep::Roll => drop(log.roll().unwrap()),
                TransactionStep::Truncate(percent) => {
                    let to = model.0.len() as i64 * percent / 100;
                    log.force_truncate_to(to).unwrap();
                    model.0.truncate(to as usize);
                }
                TransactionStep::CleanRestart if !model.0.is_empty() => log = disk.restart(log),
                TransactionStep::Kill if !model.0.is_empty() => {
                    disk.recovery_point = log.recovery_point();
                    log = disk.open();
                }
                TransactionStep::CleanRestart | TransactionStep::Kill => {}
            }
            let len = model.0.len() as i64;
            prop_assert_eq!(log.log_end_offset(), Offset(len));
            prop_assert_eq!(log.last_stable_offset(), Offset(model.stable()));
            let expected = model.aborted();
            prop_assert_eq!(&all_aborted(&log), &expected);
            let from = Offset(len / 3);
            let to = Offset(len * 2 / 3);
            let found = log.aborted_transactions(from, to).unwrap();
            for txn in expected.iter().filter(|txn| txn.last_offset >= from && txn.first_offset < to) {
                prop_assert!(found.contains(txn), "{txn:?} of {found:?}");
            }
        }
    }
}
