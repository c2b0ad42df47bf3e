//! Unit tests of the share partition state machine. `histories` has the randomized tests.

mod histories;
mod key_order;
mod throttling;

use broker_config::share_group::{Pacing, SharePartitionConfig};

use super::acknowledge::{Ack, AckError, AckType};
use super::acquire::{AcquireRequest, Acquired, Allowance, LogBatch};
use super::{ArchiveReason, SharePartition};
use crate::share::offset_ranges::OffsetRanges;
use crate::share::state::{PersistedState, RecordState, StateBatch};

pub(in crate::share) const CONFIG: SharePartitionConfig = SharePartitionConfig {
    deliveries_max: 5,
    lock_ms: 1_000,
    may_extend_locks: true,
    pacing: Pacing::Always,
    in_flight_max: 20,
    renews: true,
    backoff_ms: 0,
    backoff_max_ms: 0,
    has_dead_letters: false,
    is_key_ordered: false,
};

pub(in crate::share) fn request_of(member: &str, records_max: i64) -> AcquireRequest {
    AcquireRequest {
        member: member.into(),
        records_max,
        batch_size: 100,
        is_strict: true,
        has_others: false,
        allowance: Allowance::UNLIMITED,
        deliveries_max: i16::MAX,
    }
}

pub(in crate::share) fn records(first: i64, last: i64) -> LogBatch {
    LogBatch { first, last, has_records: true, has_gaps: false }
}

fn markers(first: i64, last: i64) -> LogBatch {
    LogBatch { first, last, has_records: false, has_gaps: false }
}

fn ack(first: i64, last: i64, kind: AckType) -> [Ack; 1] {
    [Ack { first, last, kind }]
}

fn ranges(acquired: &[Acquired]) -> Vec<(i64, i64, i16)> {
    acquired.iter().map(|range| (range.first, range.last, range.deliveries)).collect()
}

/// Returns a partition in which member "a" has acquired records 0 to 9 at time 0.
fn with_ten(config: SharePartitionConfig) -> SharePartition {
    let mut partition = SharePartition::new(config, &PersistedState::default());
    let got = partition.acquire(0, &request_of("a", 10), 0, &[records(0, 9)]);
    assert_eq!(ranges(&got), [(0, 9, 1)]);
    partition
}

fn write(partition: &mut SharePartition) -> PersistedState {
    let write = partition.take_write().unwrap();
    partition.written(true);
    write
}

#[test]
fn an_allowance_splits_a_batch_and_its_extended_lock_survives_a_renewal() {
    let mut partition = SharePartition::new(CONFIG, &PersistedState::default());
    let allowance = Allowance { records: 3, extra_lock_ms: 2_000 };
    let request = AcquireRequest { is_strict: false, allowance, ..request_of("a", 500) };
    assert_eq!(ranges(&partition.acquire(0, &request, 0, &[records(0, 9)])), [(0, 2, 1)]);
    assert_eq!(partition.acknowledge(5, "a", &ack(0, 2, AckType::Renew)), Ok(None));
    assert_eq!(partition.earliest_deadline(5), 3_000);
    let compacted = [LogBatch { has_gaps: true, ..records(0, 9) }, records(10, 19)];
    assert_eq!(ranges(&partition.acquire(5, &request, 3, &compacted)), [(3, 9, 1)]);
}

#[test]
fn a_shortened_lock_leaves_the_member_time_to_finish() {
    let mut partition = SharePartition::new(CONFIG, &PersistedState::default());
    let allowance = Allowance { records: 3, extra_lock_ms: 4_000 };
    let request = AcquireRequest { allowance, ..request_of("a", 500) };
    partition.acquire(0, &request, 0, &[records(0, 9)]);
    for (member, drain_ms, until_ms) in
        [("b", 0, 5_000), ("a", 9_000, 5_000), ("a", 2_000, 2_500), ("a", 0, 1_500)]
    {
        partition.shorten_locks(500, member, drain_ms);
        assert_eq!(partition.earliest_deadline(500), until_ms);
    }
    assert!(partition.on_time(1_500));
}

#[test]
fn slow_members_divide_the_end_of_a_backlog() {
    let mut partition = SharePartition::new(CONFIG, &PersistedState::default());
    let mut share = |now_ms, member, records, log_end| {
        let allowance = Allowance { records, extra_lock_ms: 0 };
        let request = AcquireRequest { allowance, ..request_of(member, 500) };
        partition.divide(now_ms, &request, log_end).allowance.records
    };
    assert_eq!(share(0, "idle", 20, 0), 20);
    assert_eq!(share(0, "a", 20, 100), 20);
    assert_eq!(share(0, "a", 20, 9), 5);
    assert_eq!(share(0, "fast", 500, 9), 500);
    assert_eq!(share(CONFIG.lock_ms + 1, "a", 20, 9), 9);
}

#[test]
fn accepted_records_complete_and_released_ones_return() {
    let mut partition = with_ten(CONFIG);
    assert_eq!(partition.acknowledge(5, "b", &ack(0, 0, AckType::Accept)), Err(AckError::NotOwner));
    assert_eq!(
        partition.acknowledge(5, "a", &ack(9, 10, AckType::Accept)),
        Err(AckError::LastOffsetUnknown)
    );
    assert_eq!(partition.acknowledge(5, "a", &ack(0, 3, AckType::Accept)), Ok(Some(0)));
    assert_eq!(partition.acknowledge(5, "a", &ack(4, 5, AckType::Release)), Ok(Some(0)));
    assert_eq!(
        partition.next_offset(5),
        Some(10),
        "acknowledgements take effect only after the write"
    );
    let persisted = write(&mut partition);
    assert_eq!((persisted.start_offset, persisted.complete_count), (4, 0));
    assert_eq!(persisted.batches.len(), 1);
    assert_eq!(partition.next_offset(5), Some(4));
    let got = partition.acquire(6, &request_of("b", 3), 4, &[records(0, 9), records(10, 19)]);
    assert_eq!(ranges(&got), [(4, 5, 2), (10, 10, 1)]);
    assert_eq!(partition.start(), 4);
}

#[test]
fn failed_write_keeps_records_acquired() {
    let mut partition = with_ten(CONFIG);
    partition.acknowledge(5, "a", &ack(0, 9, AckType::Accept)).unwrap();
    assert!(partition.take_write().is_some());
    partition.written(false);
    assert_eq!(partition.next_deadline(), Some(1_000));
    assert!(partition.on_time(1_000));
    assert_eq!(partition.next_offset(1_000), Some(0));
    assert_eq!(
        partition.acknowledge(1_001, "a", &ack(0, 9, AckType::Accept)),
        Err(AckError::NotAcquired)
    );
}

#[test]
fn renewal_extends_lock_without_a_write() {
    let mut partition = with_ten(CONFIG);
    assert_eq!(partition.acknowledge(900, "a", &ack(0, 4, AckType::Renew)), Ok(None));
    partition.on_time(1_000);
    assert_eq!(partition.next_offset(1_000), Some(5));
    assert_eq!(partition.next_deadline(), Some(1_900));
    let no_renewal = SharePartitionConfig { renews: false, ..CONFIG };
    let mut partition = with_ten(no_renewal);
    assert_eq!(
        partition.acknowledge(900, "a", &ack(0, 4, AckType::Renew)),
        Err(AckError::NoRenewal)
    );
}

#[test]
fn last_delivery_is_isolated_then_archived() {
    let mut partition = with_ten(SharePartitionConfig { deliveries_max: 3, ..CONFIG });
    partition.on_time(1_000);
    let read = [records(0, 9)];
    assert_eq!(partition.acquire(1_000, &request_of("a", 10), 0, &read).len(), 1);
    partition.on_time(2_000);
    let busy = AcquireRequest { has_others: true, ..request_of("a", 10) };
    assert_eq!(partition.acquire(2_000, &busy, 0, &read), []);
    let alone = partition.acquire(2_000, &request_of("a", 10), 0, &read);
    assert_eq!(ranges(&alone), [(0, 0, 3)]);
    let next = partition.acquire(2_000, &request_of("b", 10), 1, &read);
    assert_eq!(ranges(&next), [(1, 1, 3)]);
    partition.acknowledge(2_001, "b", &ack(1, 1, AckType::Accept)).unwrap();
    partition.on_time(3_000);
    let archived = partition.take_archived();
    assert_eq!(archived.len(), 1);
    assert_eq!(
        (archived[0].first, archived[0].last, archived[0].reason),
        (0, 0, ArchiveReason::Exhausted)
    );
    write(&mut partition);
    assert_eq!(partition.start(), 2);
}

#[test]
fn closing_a_session_uses_up_a_delivery() {
    let config = SharePartitionConfig { deliveries_max: 2, ..CONFIG };
    let mut partition = with_ten(config);
    assert!(partition.release("a"));
    assert_eq!(partition.next_offset(1_000), Some(0));
    partition.acquire(1_000, &request_of("a", 10), 0, &[records(0, 9)]);
    assert!(partition.release("a"));
    assert_eq!((partition.start(), partition.take_archived().len()), (10, 1));
}

#[test]
fn retry_backoff_doubles() {
    let config = SharePartitionConfig { backoff_ms: 100, backoff_max_ms: 250, ..CONFIG };
    let mut partition = with_ten(config);
    let mut now_ms = 0;
    for backoff_ms in [100, 200, 250, 250] {
        partition.acknowledge(now_ms, "a", &ack(0, 0, AckType::Release)).unwrap();
        write(&mut partition);
        partition.on_time(now_ms);
        assert_ne!(partition.next_offset(now_ms + backoff_ms - 1), Some(0));
        assert!(partition.next_deadline().is_some_and(|at_ms| at_ms <= now_ms + backoff_ms));
        now_ms += backoff_ms;
        assert!(partition.on_time(now_ms));
        assert_eq!(partition.next_offset(now_ms), Some(0));
        partition.acquire(now_ms, &request_of("a", 1), 0, &[records(0, 9)]);
    }
}

#[test]
fn offsets_without_records_are_skipped() {
    let mut partition = SharePartition::new(CONFIG, &PersistedState::default());
    let read = [records(0, 1), markers(2, 2), records(5, 6), markers(7, 7)];
    let got = partition.acquire(0, &request_of("a", 10), 0, &read);
    assert_eq!(ranges(&got), [(0, 1, 1), (5, 6, 1)]);
    assert_eq!(partition.next_offset(0), Some(8));
    partition
        .acknowledge(0, "a", &[ack(0, 1, AckType::Accept)[0], ack(5, 6, AckType::Accept)[0]])
        .unwrap();
    assert_eq!(write(&mut partition).start_offset, 8);
    // A marker alone also advances and persists the start offset, so the group has no lag.
    assert!(partition.acquire(0, &request_of("a", 10), 8, &[markers(8, 8)]).is_empty());
    assert_eq!(write(&mut partition).start_offset, 9);
    assert_eq!(partition.take_write(), None);
}

#[test]
fn transactions_after_slow_record_form_one_range() {
    let mut partition = with_ten(CONFIG);
    let mut persisted = PersistedState::default();
    for at in (10..100).step_by(2) {
        partition.acquire(0, &request_of("b", 10), at, &[records(at, at), markers(at + 1, at + 1)]);
        partition.acknowledge(0, "b", &ack(at, at, AckType::Accept)).unwrap();
        persisted = merged(&persisted, &write(&mut partition));
    }
    assert_eq!((partition.records.count(), persisted.batches.len()), (2, 1));
}

#[test]
fn in_flight_records_are_limited() {
    let mut partition = SharePartition::new(CONFIG, &PersistedState::default());
    let read = [records(0, 99)];
    assert_eq!(ranges(&partition.acquire(0, &request_of("a", 1_000), 0, &read)), [(0, 19, 1)]);
    assert_eq!(partition.next_offset(0), None);
    // One slow record does not block the others.
    partition.acknowledge(0, "a", &ack(1, 19, AckType::Accept)).unwrap();
    write(&mut partition);
    assert_eq!(ranges(&partition.acquire(0, &request_of("a", 1_000), 20, &read)), [(20, 38, 1)]);
}

#[test]
fn batch_optimized_mode_acquires_whole_batches() {
    let mut partition = SharePartition::new(CONFIG, &PersistedState::default());
    let loose = AcquireRequest { is_strict: false, batch_size: 4, ..request_of("a", 5) };
    let read = [records(0, 3), records(4, 7), records(8, 11)];
    assert_eq!(ranges(&partition.acquire(0, &loose, 0, &read)), [(0, 3, 1), (4, 7, 1)]);
}

#[test]
fn log_start_offset_drops_acquired_records() {
    let mut partition = with_ten(CONFIG);
    partition.log_starts_at(5);
    assert_eq!(partition.acknowledge(1, "a", &ack(0, 9, AckType::Accept)), Ok(Some(0)));
    write(&mut partition);
    assert_eq!(partition.start(), 10);
    partition.log_starts_at(50);
    assert_eq!((partition.start(), partition.next_offset(1)), (50, Some(50)));
}

#[test]
fn archiving_waits_for_dlq_write() {
    let config = SharePartitionConfig { has_dead_letters: true, ..CONFIG };
    let mut partition = with_ten(config);
    partition.acknowledge(0, "a", &ack(0, 9, AckType::Reject)).unwrap();
    let persisted = write(&mut partition);
    assert_eq!(persisted.batches[0].state, RecordState::Archiving);
    assert_eq!(partition.take_archived()[0].reason, ArchiveReason::Rejected);
    // The next leader resumes the DLQ write.
    let mut next = SharePartition::new(config, &persisted);
    assert_eq!(next.take_archived()[0].reason, ArchiveReason::Inherited);
    assert_eq!((next.start(), next.next_offset(0)), (0, Some(10)));
    next.finish_archiving(0, 9);
    assert_eq!(write(&mut next).start_offset, 10);
}

/// Applies a write to the stored state, as the share coordinator does.
pub(super) fn merged(old: &PersistedState, new: &PersistedState) -> PersistedState {
    let mut ranges = OffsetRanges::default();
    for batch in old.batches.iter().chain(&new.batches) {
        ranges.set(batch.first, batch.last, (batch.state, batch.deliveries));
    }
    ranges.remove_before(new.start_offset);
    crate::share::state::persisted_state(new.start_offset, new.complete_count, &ranges)
}

#[test]
fn an_acknowledgement_during_a_write_waits_for_the_next_write() {
    let mut partition = with_ten(CONFIG);
    assert_eq!(partition.acknowledge(0, "a", &ack(0, 4, AckType::Accept)), Ok(Some(0)));
    assert!(partition.take_write().is_some());
    assert_eq!(partition.acknowledge(0, "a", &ack(5, 9, AckType::Accept)), Ok(Some(1)));
    assert_eq!(partition.take_write(), None);
    assert_eq!((partition.written(true), partition.start()), (0, 5));
    assert!(partition.take_write().is_some());
    assert_eq!((partition.written(true), partition.start()), (1, 10));
}

#[test]
fn a_write_merges_adjacent_records_with_the_same_state() {
    let mut partition = with_ten(CONFIG);
    partition.acquire(0, &request_of("b", 10), 10, &[records(10, 19)]);
    for (member, first, last, kind) in [
        ("a", 8, 9, AckType::Accept),
        ("b", 10, 11, AckType::Accept),
        ("b", 13, 13, AckType::Accept),
        ("b", 14, 14, AckType::Release),
    ] {
        partition.acknowledge(0, member, &ack(first, last, kind)).unwrap();
    }
    let batches = write(&mut partition).batches;
    let bounds: Vec<_> = batches.iter().map(|batch| (batch.first, batch.last)).collect();
    assert_eq!(bounds, [(8, 11), (13, 13), (14, 14)]);
}

#[test]
fn an_acknowledgement_adds_a_range_for_each_end_inside_a_range() {
    for (first, last, added) in [(0, 9, 0), (0, 8, 1), (1, 9, 1), (4, 4, 2)] {
        let mut partition = with_ten(CONFIG);
        let acks = ack(first, last, AckType::Accept);
        assert_eq!(partition.ranges_added_by(&acks), added);
        partition.acknowledge(0, "a", &acks).unwrap();
        assert_eq!(partition.range_count(), 1 + added);
    }
}

#[test]
fn a_reloaded_partition_keeps_its_retry_backoffs() {
    let config = SharePartitionConfig { backoff_ms: 100, ..CONFIG };
    let mut partition = with_ten(config);
    partition.acknowledge(0, "a", &ack(0, 9, AckType::Release)).unwrap();
    let mut reloaded = SharePartition::new(config, &write(&mut partition));
    assert!(partition.backoffs(100).is_empty());
    reloaded.restore_backoffs(&partition.backoffs(99));
    assert_eq!(reloaded.next_deadline(), Some(100));
    assert_eq!([99, 100].map(|now_ms| reloaded.next_offset(now_ms)), [Some(10), Some(0)]);
}

#[test]
fn a_partition_is_in_use_until_all_outcomes_and_dead_letters_are_written() {
    let mut partition = with_ten(SharePartitionConfig { has_dead_letters: true, ..CONFIG });
    assert!(partition.is_in_use());
    partition.acknowledge(0, "a", &ack(0, 4, AckType::Release)).unwrap();
    partition.acknowledge(0, "a", &ack(5, 9, AckType::Reject)).unwrap();
    assert!(partition.is_in_use());
    write(&mut partition);
    assert!(partition.is_in_use());
    partition.finish_archiving(5, 9);
    assert!(!partition.is_in_use());
}
