//! Tests of sequences, epochs, duplicates, expiry, transactions and the snapshot format.

use super::*;

const PID: ProducerId = ProducerId(7);

fn batch(epoch: i16, base_sequence: i32, records: i32) -> ProducerBatch {
    ProducerBatch {
        producer_id: PID,
        producer_epoch: epoch,
        base_sequence,
        last_offset_delta: records - 1,
        max_timestamp: 1_000,
        is_transactional: false,
    }
}

fn check(
    state: &ProducerStateManager,
    batch: ProducerBatch,
) -> Result<AppendDecision, ProducerStateError> {
    state.check(&batch, AppendOrigin::Client)
}

/// Appends batches of one record each with the sequences `first..=last` at those offsets.
fn with_sequences(epoch: i16, first: i32, last: i32) -> ProducerStateManager {
    let mut state = ProducerStateManager::new();
    for sequence in first..=last {
        state.update(&batch(epoch, sequence, 1), Offset(i64::from(sequence)));
    }
    state
}

fn out_of_order(sequence: i32, last_sequence: i32) -> Result<AppendDecision, ProducerStateError> {
    Err(ProducerStateError::OutOfOrderSequence { producer_id: PID, sequence, last_sequence })
}

#[test]
fn sequences_wrap_to_zero() {
    assert_eq!(increment_sequence(i32::MAX, 1), 0);
    assert_eq!(increment_sequence(i32::MAX - 1, 3), 1);
    assert_eq!(increment_sequence(5, 0), 5);
    assert_eq!(increment_sequence(NO_SEQUENCE, 1), 0);
    assert_eq!(decrement_sequence(0, 1), i32::MAX);
    assert_eq!(decrement_sequence(1, 3), i32::MAX - 1);
    assert_eq!(decrement_sequence(i32::MAX, i32::MAX), 0);
}

#[test]
fn ignores_batch_without_producer_id() {
    let mut state = ProducerStateManager::new();
    let plain =
        ProducerBatch { producer_id: ProducerId(NO_PRODUCER_ID), ..batch(-1, NO_SEQUENCE, 3) };
    assert_eq!(check(&state, plain), Ok(AppendDecision::Append));
    state.update(&plain, Offset(0));
    assert!(state.is_empty());
}

/// Log replay ignores such a batch, as Kafka does, so the state would otherwise change after a restart.
#[test]
fn any_negative_producer_id_means_no_producer() {
    let mut state = ProducerStateManager::new();
    state.update(&ProducerBatch { producer_id: ProducerId(-2), ..batch(0, 0, 1) }, Offset(0));
    assert!(state.is_empty());
}

#[test]
fn unknown_producer_may_start_at_any_sequence() {
    let state = ProducerStateManager::new();
    assert_eq!(check(&state, batch(3, 1_234, 5)), Ok(AppendDecision::Append));
}

#[test]
fn the_next_sequence_is_appended_and_a_gap_rejected() {
    let state = with_sequences(0, 0, 9);
    assert_eq!(check(&state, batch(0, 10, 4)), Ok(AppendDecision::Append));
    assert_eq!(check(&state, batch(0, 11, 1)), out_of_order(11, 9));
}

#[test]
fn the_last_five_batches_are_duplicates_with_their_old_offsets() {
    let state = with_sequences(0, 0, 9);
    for sequence in 5..=9 {
        let Ok(AppendDecision::Duplicate(original)) = check(&state, batch(0, sequence, 1)) else {
            panic!("sequence {sequence} is not a duplicate");
        };
        assert_eq!(
            (original.base_offset(), original.last_offset),
            (Offset(sequence.into()), Offset(sequence.into()))
        );
        assert_eq!(original.timestamp, 1_000);
    }
    assert_eq!(check(&state, batch(0, 4, 1)), out_of_order(4, 9));
    // No client retries part of a retained batch, or two batches as one.
    assert_eq!(check(&state, batch(0, 8, 2)), out_of_order(8, 9));
}

#[test]
fn a_duplicate_across_the_wrap_is_recognised() {
    let mut state = ProducerStateManager::new();
    let wrapping = batch(0, i32::MAX - 1, 4);
    state.update(&wrapping, Offset(100));
    let entry = state.entry(PID).unwrap();
    assert_eq!((entry.last_sequence(), entry.last_offset_delta()), (1, 3));
    assert_eq!(entry.batches()[0].first_sequence(), i32::MAX - 1);
    assert!(
        matches!(check(&state, wrapping), Ok(AppendDecision::Duplicate(b)) if b.base_offset() == Offset(100))
    );
    assert_eq!(check(&state, batch(0, 2, 1)), Ok(AppendDecision::Append));

    let at_the_end = with_sequences(0, i32::MAX, i32::MAX);
    assert_eq!(check(&at_the_end, batch(0, 0, 1)), Ok(AppendDecision::Append));
}

#[test]
fn an_older_epoch_is_rejected_and_a_newer_one_starts_at_zero() {
    let mut state = with_sequences(4, 0, 3);
    assert_eq!(
        check(&state, batch(3, 4, 1)),
        Err(ProducerStateError::InvalidProducerEpoch {
            producer_id: PID,
            epoch: 3,
            current_epoch: 4
        })
    );
    assert_eq!(
        check(&state, batch(5, 4, 1)),
        Err(ProducerStateError::NewEpochNotAtZero {
            producer_id: PID,
            epoch: 5,
            sequence: 4,
            current_epoch: 4
        })
    );
    // Sequence 0 of the new epoch is not a duplicate of sequence 0 of the old one.
    assert_eq!(check(&state, batch(5, 0, 1)), Ok(AppendDecision::Append));
    state.update(&batch(5, 0, 1), Offset(4));
    assert_eq!(state.entry(PID).unwrap().batches().len(), 1);
    assert_eq!(state.entry(PID).unwrap().producer_epoch(), 5);
}

#[test]
fn coordinator_appends_check_only_the_epoch() {
    let mut state = ProducerStateManager::new();
    let commit = ProducerBatch { is_transactional: true, ..batch(2, NO_SEQUENCE, 1) };
    let origin = AppendOrigin::Coordinator;
    for offset in 0..3 {
        assert_eq!(state.check(&commit, origin), Ok(AppendDecision::Append));
        state.update(&commit, Offset(offset));
    }
    assert_eq!(state.entry(PID).unwrap().last_sequence(), NO_SEQUENCE);
    let zombie = ProducerBatch { producer_epoch: 1, ..commit };
    assert!(state.check(&zombie, origin).is_err());
}

#[test]
fn a_transaction_is_open_from_its_first_batch_to_its_marker() {
    let mut state = ProducerStateManager::new();
    let first = ProducerBatch { is_transactional: true, ..batch(0, 0, 2) };
    state.update(&first, Offset(10));
    state.update(&ProducerBatch { base_sequence: 2, ..first }, Offset(12));
    assert_eq!(state.first_undecided_offset(), Some(Offset(10)));
    assert_eq!(
        check(&state, batch(0, 4, 1)),
        Err(ProducerStateError::InvalidTxnState { producer_id: PID })
    );
    let marker = EndTxnMarker {
        producer_id: PID,
        producer_epoch: 0,
        coordinator_epoch: 9,
        timestamp: 2_000,
    };
    let ended = CompletedTxn {
        producer_id: PID,
        first_offset: Offset(10),
        last_offset: Offset(14),
        last_stable_offset: Offset(15),
    };
    assert_eq!(state.end_transaction(&marker, Offset(14)), Some(ended));
    assert_eq!(state.end_transaction(&marker, Offset(15)), None);
    assert_eq!(state.first_undecided_offset(), None);
    let entry = state.entry(PID).unwrap();
    assert_eq!((entry.coordinator_epoch(), entry.last_timestamp()), (9, 2_000));
    assert_eq!(check(&state, batch(0, 4, 1)), Ok(AppendDecision::Append));
    // A marker that bumps the epoch (KIP-890) makes the next sequence 0.
    state.end_transaction(&EndTxnMarker { producer_epoch: 1, ..marker }, Offset(16));
    assert_eq!(check(&state, batch(1, 0, 1)), Ok(AppendDecision::Append));
    assert_eq!(check(&state, batch(1, 4, 1)), out_of_order(4, NO_SEQUENCE));
}

#[test]
fn first_unstable_offset_waits_for_replicated_markers() {
    let mut state = ProducerStateManager::new();
    let of = |producer_id, sequence| ProducerBatch {
        producer_id: ProducerId(producer_id),
        is_transactional: true,
        ..batch(0, sequence, 5)
    };
    let marker = |producer_id| EndTxnMarker {
        producer_id: ProducerId(producer_id),
        producer_epoch: 0,
        coordinator_epoch: 0,
        timestamp: 0,
    };
    assert_eq!(state.first_unstable_offset(), None);
    state.update(&of(1, 0), Offset(10));
    state.update(&of(2, 0), Offset(15));
    state.update(&of(1, 5), Offset(20));
    assert_eq!(state.first_unstable_offset(), Some(Offset(10)));
    // The second transaction ends while the earlier one is still open.
    let second = state.end_transaction(&marker(2), Offset(25)).unwrap();
    assert_eq!((second.first_offset, second.last_stable_offset), (Offset(15), Offset(10)));
    let first = state.end_transaction(&marker(1), Offset(26)).unwrap();
    assert_eq!((first.first_offset, first.last_stable_offset), (Offset(10), Offset(27)));
    assert_eq!(
        (state.first_undecided_offset(), state.first_unstable_offset()),
        (None, Some(Offset(10)))
    );
    state.on_high_watermark(Offset(26));
    assert_eq!(
        state.first_unstable_offset(),
        Some(Offset(10)),
        "its marker at 26 is not below the high watermark yet"
    );
    state.on_high_watermark(Offset(27));
    assert_eq!(state.first_unstable_offset(), None);
    // A snapshot preserves open transactions, but not completed ones.
    state.update(&of(2, 5), Offset(30));
    let bytes = snapshot::encode(&state);
    let entries = snapshot::decode(&bytes).unwrap();
    let back = load_and_expire(entries, i64::MAX, 1);
    assert_eq!((back.first_unstable_offset(), back.len()), (Some(Offset(30)), 1));
}

#[test]
fn a_marker_is_fenced_by_newer_epochs() {
    let mut state = ProducerStateManager::new();
    let marker = |producer_epoch, coordinator_epoch| EndTxnMarker {
        producer_id: PID,
        producer_epoch,
        coordinator_epoch,
        timestamp: 0,
    };
    assert_eq!(
        state.check_marker(&marker(0, 0), TransactionVersion(2)),
        Ok(()),
        "an unknown producer"
    );
    let open = ProducerBatch { is_transactional: true, ..batch(4, 0, 1) };
    state.update(&open, Offset(0));
    let too_old = |epoch| {
        Err(ProducerStateError::InvalidProducerEpoch { producer_id: PID, epoch, current_epoch: 4 })
    };
    assert_eq!(state.check_marker(&marker(3, 0), TransactionVersion(1)), too_old(3));
    assert_eq!(state.check_marker(&marker(4, 0), TransactionVersion(1)), Ok(()));
    // With KIP-890, each transaction has its own epoch and its marker has the next one.
    assert_eq!(state.check_marker(&marker(4, 0), TransactionVersion(2)), too_old(4));
    assert_eq!(state.check_marker(&marker(5, 0), TransactionVersion(2)), Ok(()));
    state.end_transaction(&marker(5, 9), Offset(1));
    assert_eq!(
        state.check_marker(&marker(5, 9), TransactionVersion(2)),
        Ok(()),
        "the same marker again"
    );
    assert_eq!(
        state.check_marker(&marker(5, 8), TransactionVersion(2)),
        Err(ProducerStateError::TransactionCoordinatorFenced {
            producer_id: PID,
            epoch: 8,
            current_epoch: 9
        })
    );
    state.update(&ProducerBatch { producer_epoch: i16::MAX, ..open }, Offset(2));
    assert_eq!(
        state.check_marker(&marker(i16::MAX, 9), TransactionVersion(2)),
        Ok(()),
        "there is no newer epoch"
    );
}

#[test]
fn producers_expire_unless_their_transaction_is_open() {
    let mut state = with_sequences(0, 0, 0);
    let open =
        ProducerBatch { producer_id: ProducerId(8), is_transactional: true, ..batch(0, 0, 1) };
    state.update(&open, Offset(1));
    state.remove_expired(ClockReading::from(1_999), 1_000, Offset(3));
    assert_eq!(state.len(), 2);
    state.remove_expired(ClockReading::from(2_000), 1_000, Offset(3));
    assert_eq!(state.len(), 1);
    assert!(state.entry(ProducerId(8)).is_some());
    // A timestamp at either end of the range does not overflow.
    state.update(&ProducerBatch { max_timestamp: i64::MIN, ..batch(0, 0, 1) }, Offset(2));
    state.remove_expired(ClockReading::from(i64::MAX), 1_000, Offset(3));
    assert!(state.entry(PID).is_none());
}

#[test]
fn evicts_longest_idle_producers_at_limit() {
    let mut state = ProducerStateManager::new();
    for id in 0..=PRODUCERS_MAX as i64 {
        state.update(&ProducerBatch { producer_id: ProducerId(id), ..batch(0, 0, 1) }, Offset(id));
    }
    assert_eq!(state.len(), PRODUCERS_MAX - PRODUCERS_MAX / 16 + 1);
    assert!(state.entry(ProducerId(0)).is_none());
    assert!(state.entry(ProducerId(PRODUCERS_MAX as i64)).is_some());
}

#[test]
fn a_flood_does_not_shorten_deduplication_on_a_follower() {
    let mut state = with_sequences(0, 0, 0);
    let end = PRODUCERS_MAX as i64;
    for id in 100..end {
        state.update(&ProducerBatch { producer_id: ProducerId(id), ..batch(0, 0, 1) }, Offset(id));
    }
    for hour in 0..24 {
        state.remove_expired(ClockReading::from(hour * 3_600_000), 24 * 3_600_000, Offset(end));
    }
    assert!(matches!(check(&state, batch(0, 0, 1)), Ok(AppendDecision::Duplicate(_))));
}

#[test]
fn markers_evict_the_producers_with_the_oldest_markers() {
    let mut state = ProducerStateManager::new();
    let last = PRODUCERS_MAX as i64;
    for timestamp in 0..=last {
        let producer_id = ProducerId(last - timestamp);
        let marker =
            EndTxnMarker { producer_id, producer_epoch: 0, coordinator_epoch: 0, timestamp };
        state.end_transaction(&marker, Offset(timestamp));
    }
    assert!(state.entry(ProducerId(1)).is_some() && state.entry(ProducerId(last)).is_none());
}

#[test]
fn a_flood_of_markers_evicts_no_recent_producer() {
    let mut state = with_sequences(0, 0, 0);
    for id in 100..2 * PRODUCERS_MAX as i64 {
        let producer_id = ProducerId(id);
        let timestamp = i64::MAX;
        let marker =
            EndTxnMarker { producer_id, producer_epoch: 1, coordinator_epoch: 0, timestamp };
        state.end_transaction(&marker, Offset(id));
    }
    assert!(state.len() <= PRODUCERS_MAX);
    assert!(matches!(check(&state, batch(0, 0, 1)), Ok(AppendDecision::Duplicate(_))));
}

#[test]
fn a_producer_is_idle_only_after_its_batch_is_committed_and_its_transaction_has_ended() {
    let mut state = ProducerStateManager::new();
    state.update(&ProducerBatch { is_transactional: true, ..batch(0, 0, 1) }, Offset(0));
    state.update(&ProducerBatch { producer_id: ProducerId(1), ..batch(0, 0, 1) }, Offset(1));
    let evict_after = |state: &mut ProducerStateManager, checks: usize, high_watermark| {
        (0..checks).for_each(|_| state.check_idle(Offset(high_watermark), true));
        state.evict_idle(0)
    };
    assert_eq!(evict_after(&mut state, 10, 1), 0);
    assert_eq!(evict_after(&mut state, 3, 2), 0);
    assert_eq!(evict_after(&mut state, 1, 2), 1);
    let marker =
        EndTxnMarker { producer_id: PID, producer_epoch: 0, coordinator_epoch: 0, timestamp: 0 };
    assert!(state.end_transaction(&marker, Offset(2)).is_some());
    assert_eq!(evict_after(&mut state, 3, 3), 0);
    assert_eq!(evict_after(&mut state, 1, 3), 1);
}

#[test]
fn a_charge_ends_when_its_producer_is_idle_or_the_replica_no_longer_leads() {
    for (is_leader, checks) in [(true, 4), (false, 1)] {
        let mut state = with_sequences(0, 0, 0);
        let token = std::sync::Arc::new(());
        let released = std::sync::Arc::downgrade(&token);
        state.set_charge(PID, ProducerCharge(token));
        for _ in 0..checks {
            assert_eq!(released.strong_count(), 1);
            state.check_idle(Offset(1), is_leader);
        }
        assert_eq!((released.strong_count(), state.len()), (0, 1));
    }
}

#[test]
fn a_truncation_does_not_make_evicted_producers_recent() {
    let mut replayed = with_sequences(0, 0, 0);
    replayed.update(&ProducerBatch { producer_id: ProducerId(1), ..batch(0, 0, 1) }, Offset(1));
    replayed.inherit_idle_times(&with_sequences(0, 0, 0));
    assert_eq!(replayed.evict_idle(0), 1);
    assert!(replayed.entry(PID).is_some());
}

#[test]
fn replaying_expired_producers_evicts_no_live_one() {
    let mut state = with_sequences(0, 0, 0);
    let expired = ProducerBatch { max_timestamp: 0, ..batch(0, 0, 1) };
    for id in 100..PRODUCERS_MAX as i64 * 5 / 4 {
        state.update(&ProducerBatch { producer_id: ProducerId(id), ..expired }, Offset(id));
    }
    assert!(state.len() <= PRODUCERS_MAX);
    assert!(matches!(check(&state, batch(0, 0, 1)), Ok(AppendDecision::Duplicate(_))));
}

/// Written by Kafka 4.4.0's `ProducerStateManager.writeSnapshot` for the state of the next test.
const KAFKA_SNAPSHOT: [&str; 4] = [
    "00016afbe56c00000003",
    "000000000000000200000000000300000000000000170000000300000000000003e8ffffffff0000000000000014",
    "00000000000000030001ffffffffffffffffffffffff00000000000000000000000500000002ffffffffffffffff",
    "000000000000000700030000000900000000000000090000000000000000000003e8ffffffffffffffffffffffff",
];

#[test]
fn snapshot_keeps_all_retained_batches_in_kafka_format() {
    let mut state = with_sequences(3, 0, 9);
    state.update(
        &ProducerBatch { producer_id: ProducerId(2), is_transactional: true, ..batch(0, 0, 4) },
        Offset(20),
    );
    let marker = EndTxnMarker {
        producer_id: ProducerId(3),
        producer_epoch: 1,
        coordinator_epoch: 2,
        timestamp: 5,
    };
    state.end_transaction(&marker, Offset(24));
    let bytes = snapshot::encode(&state);
    let entries = snapshot::decode(&bytes).unwrap();
    assert_eq!(bytes.len(), 10 + 46 * entries.len());

    // Kafka keeps the last entry of each producer.
    let last: BTreeMap<_, _> = entries.iter().map(|e| (e.producer_id(), e.clone())).collect();
    let in_kafka = ProducerStateManager::from_entries(last.into_values().collect());
    let hex: String = snapshot::encode(&in_kafka).iter().map(|b| format!("{b:02x}")).collect();
    assert_eq!(hex, KAFKA_SNAPSHOT.concat());

    let back = ProducerStateManager::from_entries(entries);
    assert_eq!(back.len(), 3);
    for producer_id in [ProducerId(2), ProducerId(3), PID] {
        let mut expected = state.entry(producer_id).unwrap().clone();
        // A snapshot has no idle times.
        expected.idle_checks = 0;
        assert_eq!(back.entry(producer_id), Some(&expected));
    }
    assert_eq!(snapshot::encode(&back), bytes);
    let expired = load_and_expire(snapshot::decode(&bytes).unwrap(), 1_001, 1);
    assert_eq!(
        expired.active_producers().map(|e| e.producer_id()).collect::<Vec<_>>(),
        [ProducerId(2)]
    );
}

/// Loads a snapshot, and runs the two checks after which an idle producer can expire.
fn load_and_expire(
    entries: Vec<ProducerStateEntry>,
    now_ms: i64,
    expiration_ms: i64,
) -> ProducerStateManager {
    let mut state = ProducerStateManager::from_entries(entries);
    for _ in 0..2 {
        state.remove_expired(now_ms.into(), expiration_ms, Offset::MAX);
    }
    state
}

#[test]
fn a_producer_in_a_snapshot_expires_by_its_last_batch() {
    let mut state = ProducerStateManager::new();
    for (sequence, max_timestamp) in (0..).zip([10, 9_000, 1_000]) {
        state.update(
            &ProducerBatch { max_timestamp, ..batch(0, sequence, 1) },
            Offset(sequence.into()),
        );
    }
    let entries = snapshot::decode(&snapshot::encode(&state)).unwrap();
    assert!(
        entries.iter().all(|entry| entry.is_expired(ClockReading::from(1_500), 500)),
        "Kafka would keep one"
    );
    let back = load_and_expire(entries, 1_499, 500);
    assert_eq!(back.entry(PID).unwrap().batches().len(), 3);
}

#[test]
fn rejects_corrupt_snapshot() {
    let bytes = snapshot::encode(&with_sequences(0, 0, 0));
    for len in 0..bytes.len() {
        assert!(snapshot::decode(&bytes[..len]).is_err(), "{len} bytes");
    }
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(snapshot::decode(&flipped).is_err(), "bit {bit}");
    }
    // A count with a valid CRC that exceeds the file size.
    let mut announced = vec![0, 1];
    let body = i32::MAX.to_be_bytes();
    announced.extend(protocol_codec::records::header::crc32c(&body).to_be_bytes());
    announced.extend(body);
    assert_eq!(
        snapshot::decode(&announced),
        Err(snapshot::SnapshotError::Count { count: i32::MAX, len: 10 })
    );
}

#[test]
fn a_partition_becomes_crowded_and_then_full_before_it_evicts_recent_producers() {
    let crowded_from = PRODUCERS_TARGET.midpoint(PRODUCERS_MAX);
    let full_from = PRODUCERS_MAX - 2 * EVICTED_AT_ONCE;
    for (producers, is_crowded, is_full) in [
        (crowded_from - 1, false, false),
        (crowded_from, true, false),
        (full_from - 1, true, false),
        (full_from, true, true),
    ] {
        let [unknown, known] =
            [false, true].map(|is_known| admission::Occupancy { producers, is_known });
        assert_eq!((unknown.is_crowded(), unknown.is_full()), (is_crowded, is_full), "{producers}");
        assert!(!known.is_full(), "a known producer displaces no other");
    }
}

#[test]
fn a_producer_needs_a_charge_unless_it_has_one_or_an_open_transaction() {
    let uncharged = |state: &ProducerStateManager| {
        let occupancy = admission::Occupancy::if_uncharged(state, state.entry(PID));
        occupancy.map(|occupancy| (occupancy.producers, occupancy.is_known))
    };
    let mut state = ProducerStateManager::new();
    assert_eq!(uncharged(&state), Some((0, false)));
    state.update(&ProducerBatch { is_transactional: true, ..batch(0, 0, 1) }, Offset(0));
    assert_eq!(uncharged(&state), None);

    let mut state = with_sequences(0, 0, 0);
    assert_eq!(uncharged(&state), Some((1, true)));
    state.set_charge(PID, ProducerCharge(std::sync::Arc::new(())));
    assert_eq!(uncharged(&state), None);
}

#[test]
fn a_verification_tracks_the_lowest_sequence_of_the_newest_epoch() {
    let mut verifications = verification::Verifications::default();
    for (epoch, sequence) in [(1, 3), (2, 5), (2, 6), (1, 0)] {
        verifications.begin(&batch(epoch, sequence, 1));
    }
    assert!(verifications.check_sequence(&batch(2, 5, 1)).is_ok());
    assert_eq!(verifications.check_sequence(&batch(2, 6, 1)).err(), out_of_order(6, 4).err());
}
