//! Tests that the checker finds each kind of anomaly, and none in a valid history.

use super::{Anomaly, Logs, Observation, RecordId, find_anomalies, find_copy_anomalies};

const P: i32 = 0;

fn value(number: u64) -> RecordId {
    RecordId { producer: 7, number }
}

/// Returns a partition with these numbers, starting at offset 0.
fn log(numbers: &[u64]) -> Logs {
    Logs::from([(P, (0..).zip(numbers.iter().copied().map(value)).collect())])
}

fn acknowledged(offset: i64, number: u64) -> Observation {
    Observation::Acknowledged { partition: P, offset, value: value(number) }
}

fn read(offset: i64, number: u64) -> Observation {
    Observation::Read { partition: P, offset, value: value(number) }
}

fn committed(offset: i64) -> Observation {
    Observation::Committed { partition: P, offset }
}

fn check(history: &[Observation], log: &Logs) -> Vec<Anomaly> {
    find_anomalies(&[history.to_vec()], log)
}

#[test]
fn valid_history_has_no_anomalies() {
    let history = [
        vec![acknowledged(0, 1), acknowledged(2, 3)],
        vec![read(0, 1), read(1, 2), read(2, 3)],
        vec![committed(1), committed(1), committed(3)],
    ];
    assert_eq!(find_anomalies(&history, &log(&[1, 2, 3])), []);
}

#[test]
fn lost_and_moved_records_are_found() {
    let lost = Anomaly::Lost { partition: P, offset: 1, value: value(2) };
    assert_eq!(check(&[acknowledged(0, 1), acknowledged(1, 2)], &log(&[1])), [lost]);
    let moved = Anomaly::Moved { partition: P, offset: 0, value: value(2), found: 1 };
    assert_eq!(check(&[acknowledged(0, 2)], &log(&[1, 2])), [moved]);
}

#[test]
fn finds_duplicated_and_reordered_records() {
    let duplicated = Anomaly::Duplicated { partition: P, value: value(1), offsets: [0, 2] };
    assert_eq!(check(&[], &log(&[1, 2, 1])), [duplicated]);
    let (before, value) = (value(2), value(1));
    let reordered = Anomaly::Reordered { partition: P, offset: 1, before, value };
    assert_eq!(check(&[], &log(&[2, 1])), [reordered]);
}

#[test]
fn finds_phantom_skipped_and_repeated_reads() {
    let phantom = Anomaly::PhantomRead { partition: P, offset: 1, value: value(9) };
    assert_eq!(check(&[read(0, 1), read(1, 9)], &log(&[1, 2])), [phantom]);
    let skipped = Anomaly::Skipped { partition: P, offset: 1, value: value(2) };
    assert_eq!(check(&[read(0, 1), read(2, 3)], &log(&[1, 2, 3])), [skipped]);
    let again = Anomaly::ReadAgain { partition: P, offset: 0, after: 1 };
    assert_eq!(check(&[read(0, 1), read(1, 2), read(0, 1)], &log(&[1, 2])), [again]);
}

#[test]
fn commits_that_go_back_are_found() {
    let back = Anomaly::CommitWentBack { partition: P, offset: 4, after: 5 };
    assert_eq!(check(&[committed(5), committed(4)], &log(&[])), [back]);
}

#[test]
fn finds_visible_aborted_records_and_torn_transactions() {
    let sent = |number| (P, value(number));
    let history =
        [Observation::Aborted(vec![sent(3)]), Observation::Undecided(vec![sent(1), sent(2)])];
    assert_eq!(check(&history, &log(&[1, 2])), []);
    assert_eq!(check(&history, &log(&[])), []);
    let not_aborted = Anomaly::NotAborted { partition: P, value: value(3) };
    assert_eq!(check(&history, &log(&[3])), [not_aborted]);
    for (present, missing) in [(1, 2), (2, 1)] {
        let torn = Anomaly::Torn { present: sent(present), missing: sent(missing) };
        assert_eq!(check(&history, &log(&[present])), [torn]);
    }
}

#[test]
fn finds_copies_that_differ_from_source() {
    let faults = |copy: &[u64]| find_copy_anomalies(&log(&[1, 2, 3]), &log(copy));
    assert_eq!(faults(&[1, 2, 3]), []);
    let (partition, two) = (P, value(2));
    assert_eq!(faults(&[1, 3]), [Anomaly::NotCopied { partition, value: two }]);
    let duplicated = Anomaly::Duplicated { partition, value: two, offsets: [1, 2] };
    assert_eq!(faults(&[1, 2, 2, 3]), [duplicated]);
    let extra = Anomaly::NotInSource { partition, value: value(4) };
    assert_eq!(faults(&[1, 2, 3, 4]), [extra]);
}
