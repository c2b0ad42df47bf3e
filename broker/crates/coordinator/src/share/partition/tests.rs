//! Unit tests of the share partition state machine. `histories` has the randomized tests.

mod histories;
mod throttling;

use broker_config::share_group::Settings;

use super::acknowledge::{Ack, AckError, AckType};
use super::acquire::{Acquired, Asked, LogBatch};
use super::{Reason, SharePartition};
use crate::share::runs::Runs;
use crate::share::state::{KeptState, RecordState, StateBatch};

pub(super) const SETTINGS: Settings = Settings {
    deliveries_max: 5,
    lock_ms: 1_000,
    open_max: 20,
    renews: true,
    backoff_ms: 0,
    backoff_max_ms: 0,
    has_dead_letters: false,
};

pub(super) fn asked(member: &str, records_max: i64) -> Asked {
    Asked {
        member: member.into(),
        records_max,
        batch_size: 100,
        is_strict: true,
        has_others: false,
    }
}

pub(super) fn records(first: i64, last: i64) -> LogBatch {
    LogBatch { first, last, has_records: true }
}

fn markers(first: i64, last: i64) -> LogBatch {
    LogBatch { first, last, has_records: false }
}

fn ack(first: i64, last: i64, kind: AckType) -> [Ack; 1] {
    [Ack { first, last, kind }]
}

fn rows(acquired: &[Acquired]) -> Vec<(i64, i64, i16)> {
    acquired.iter().map(|one| (one.first, one.last, one.deliveries)).collect()
}

/// Returns a partition in which member "a" has acquired records 0 to 9 at time 0.
fn with_ten(settings: Settings) -> SharePartition {
    let mut partition = SharePartition::new(settings, &KeptState::default());
    let got = partition.acquire(0, &asked("a", 10), 0, &[records(0, 9)]);
    assert_eq!(rows(&got), [(0, 9, 1)]);
    partition
}

fn write(partition: &mut SharePartition) -> KeptState {
    let write = partition.take_write().unwrap();
    partition.written(true);
    write
}

#[test]
fn what_was_accepted_is_gone_and_what_was_released_comes_again() {
    let mut partition = with_ten(SETTINGS);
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
    let kept = write(&mut partition);
    assert_eq!((kept.start_offset, kept.complete_count), (4, 0));
    assert_eq!(kept.batches.len(), 1);
    assert_eq!(partition.next_offset(5), Some(4));
    let got = partition.acquire(6, &asked("b", 3), 4, &[records(0, 9), records(10, 19)]);
    assert_eq!(rows(&got), [(4, 5, 2), (10, 10, 1)]);
    assert_eq!(partition.start(), 4);
}

#[test]
fn a_write_that_fails_leaves_records_with_their_member_until_the_lock_ends() {
    let mut partition = with_ten(SETTINGS);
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
fn a_lock_that_is_renewed_lasts_longer_and_writes_nothing() {
    let mut partition = with_ten(SETTINGS);
    assert_eq!(partition.acknowledge(900, "a", &ack(0, 4, AckType::Renew)), Ok(None));
    partition.on_time(1_000);
    assert_eq!(partition.next_offset(1_000), Some(5));
    assert_eq!(partition.next_deadline(), Some(1_900));
    let stiff = Settings { renews: false, ..SETTINGS };
    let mut partition = with_ten(stiff);
    assert_eq!(
        partition.acknowledge(900, "a", &ack(0, 4, AckType::Renew)),
        Err(AckError::NoRenewal)
    );
}

#[test]
fn what_fails_too_often_is_given_up_and_gets_its_last_chance_alone() {
    let mut partition = with_ten(Settings { deliveries_max: 3, ..SETTINGS });
    partition.on_time(1_000);
    let read = [records(0, 9)];
    assert_eq!(partition.acquire(1_000, &asked("a", 10), 0, &read).len(), 1);
    partition.on_time(2_000);
    let busy = Asked { has_others: true, ..asked("a", 10) };
    assert_eq!(partition.acquire(2_000, &busy, 0, &read), []);
    let alone = partition.acquire(2_000, &asked("a", 10), 0, &read);
    assert_eq!(rows(&alone), [(0, 0, 3)]);
    let next = partition.acquire(2_000, &asked("b", 10), 1, &read);
    assert_eq!(rows(&next), [(1, 1, 3)]);
    partition.acknowledge(2_001, "b", &ack(1, 1, AckType::Accept)).unwrap();
    partition.on_time(3_000);
    let lost = partition.take_given_up();
    assert_eq!(lost.len(), 1);
    assert_eq!((lost[0].first, lost[0].last, lost[0].reason), (0, 0, Reason::Exhausted));
    write(&mut partition);
    assert_eq!(partition.start(), 2);
}

#[test]
fn closing_a_session_uses_up_a_delivery() {
    let settings = Settings { deliveries_max: 2, ..SETTINGS };
    let mut partition = with_ten(settings);
    assert!(partition.release("a"));
    assert_eq!(partition.next_offset(1_000), Some(0));
    partition.acquire(1_000, &asked("a", 10), 0, &[records(0, 9)]);
    assert!(partition.release("a"));
    assert_eq!((partition.start(), partition.take_given_up().len()), (10, 1));
}

#[test]
fn a_released_record_comes_after_a_pause_that_doubles() {
    let settings = Settings { backoff_ms: 100, backoff_max_ms: 250, ..SETTINGS };
    let mut partition = with_ten(settings);
    let mut now_ms = 0;
    for pause_ms in [100, 200, 250, 250] {
        partition.acknowledge(now_ms, "a", &ack(0, 0, AckType::Release)).unwrap();
        write(&mut partition);
        partition.on_time(now_ms);
        assert_ne!(partition.next_offset(now_ms + pause_ms - 1), Some(0));
        assert!(partition.next_deadline().is_some_and(|at_ms| at_ms <= now_ms + pause_ms));
        now_ms += pause_ms;
        assert!(partition.on_time(now_ms));
        assert_eq!(partition.next_offset(now_ms), Some(0));
        partition.acquire(now_ms, &asked("a", 1), 0, &[records(0, 9)]);
    }
}

#[test]
fn offsets_without_records_are_given_to_nobody() {
    let mut partition = SharePartition::new(SETTINGS, &KeptState::default());
    let read = [records(0, 1), markers(2, 2), records(5, 6), markers(7, 7)];
    let got = partition.acquire(0, &asked("a", 10), 0, &read);
    assert_eq!(rows(&got), [(0, 1, 1), (5, 6, 1)]);
    assert_eq!(partition.next_offset(0), Some(8));
    partition
        .acknowledge(0, "a", &[ack(0, 1, AckType::Accept)[0], ack(5, 6, AckType::Accept)[0]])
        .unwrap();
    assert_eq!(write(&mut partition).start_offset, 8);
    // A marker alone also advances and persists the start offset, so the group has no lag.
    assert!(partition.acquire(0, &asked("a", 10), 8, &[markers(8, 8)]).is_empty());
    assert_eq!(write(&mut partition).start_offset, 9);
    assert_eq!(partition.take_write(), None);
}

#[test]
fn transactions_behind_a_slow_record_are_one_row() {
    let (mut partition, mut kept) = (with_ten(SETTINGS), KeptState::default());
    for at in (10..100).step_by(2) {
        partition.acquire(0, &asked("b", 10), at, &[records(at, at), markers(at + 1, at + 1)]);
        partition.acknowledge(0, "b", &ack(at, at, AckType::Accept)).unwrap();
        kept = merged(&kept, &write(&mut partition));
    }
    assert_eq!((partition.records.count(), kept.batches.len()), (2, 1));
}

#[test]
fn no_more_records_are_open_than_the_group_allows() {
    let mut partition = SharePartition::new(SETTINGS, &KeptState::default());
    let read = [records(0, 99)];
    assert_eq!(rows(&partition.acquire(0, &asked("a", 1_000), 0, &read)), [(0, 19, 1)]);
    assert_eq!(partition.next_offset(0), None);
    // One slow record does not block the others.
    partition.acknowledge(0, "a", &ack(1, 19, AckType::Accept)).unwrap();
    write(&mut partition);
    assert_eq!(rows(&partition.acquire(0, &asked("a", 1_000), 20, &read)), [(20, 38, 1)]);
}

#[test]
fn batches_of_the_log_stay_whole_where_the_member_likes_that() {
    let mut partition = SharePartition::new(SETTINGS, &KeptState::default());
    let loose = Asked { is_strict: false, batch_size: 4, ..asked("a", 5) };
    let read = [records(0, 3), records(4, 7), records(8, 11)];
    assert_eq!(rows(&partition.acquire(0, &loose, 0, &read)), [(0, 3, 1), (4, 7, 1)]);
}

#[test]
fn a_log_that_begins_later_takes_records_from_their_members() {
    let mut partition = with_ten(SETTINGS);
    partition.log_starts_at(5);
    assert_eq!(partition.acknowledge(1, "a", &ack(0, 9, AckType::Accept)), Ok(Some(0)));
    write(&mut partition);
    assert_eq!(partition.start(), 10);
    partition.log_starts_at(50);
    assert_eq!((partition.start(), partition.next_offset(1)), (50, Some(50)));
}

#[test]
fn dead_letters_are_kept_until_they_are_buried() {
    let settings = Settings { has_dead_letters: true, ..SETTINGS };
    let mut partition = with_ten(settings);
    partition.acknowledge(0, "a", &ack(0, 9, AckType::Reject)).unwrap();
    let kept = write(&mut partition);
    assert_eq!(kept.batches[0].state, RecordState::Archiving);
    assert_eq!(partition.take_given_up()[0].reason, Reason::Rejected);
    // The next leader resumes the DLQ write.
    let mut next = SharePartition::new(settings, &kept);
    assert_eq!(next.take_given_up()[0].reason, Reason::Earlier);
    assert_eq!((next.start(), next.next_offset(0)), (0, Some(10)));
    next.buried(0, 9);
    assert_eq!(write(&mut next).start_offset, 10);
}

/// Applies a write to the stored state, as the share coordinator does.
pub(super) fn merged(old: &KeptState, new: &KeptState) -> KeptState {
    let mut runs = Runs::default();
    for batch in old.batches.iter().chain(&new.batches) {
        runs.set(batch.first, batch.last, (batch.state, batch.deliveries));
    }
    runs.forget_before(new.start_offset);
    crate::share::state::kept(new.start_offset, new.complete_count, &runs)
}
