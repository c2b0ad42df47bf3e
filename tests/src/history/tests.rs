//! Tests that the checker finds each kind of anomaly, and none in a valid history.

use super::{Contradiction, Logs, Told, Value, contradictions, contradictions_of_copy};

const P: i32 = 0;

fn value(number: u64) -> Value {
    Value { producer: 7, number }
}

/// Returns a partition with these numbers, starting at offset 0.
fn log(numbers: &[u64]) -> Logs {
    Logs::from([(P, (0..).zip(numbers.iter().copied().map(value)).collect())])
}

fn acknowledged(offset: i64, number: u64) -> Told {
    Told::Acknowledged { partition: P, offset, value: value(number) }
}

fn read(offset: i64, number: u64) -> Told {
    Told::Read { partition: P, offset, value: value(number) }
}

fn committed(offset: i64) -> Told {
    Told::Committed { partition: P, offset }
}

fn found(notes: &[Told], log: &Logs) -> Vec<Contradiction> {
    contradictions(&[notes.to_vec()], log)
}

#[test]
fn a_good_history_is_good() {
    let notes = [
        vec![acknowledged(0, 1), acknowledged(2, 3)],
        vec![read(0, 1), read(1, 2), read(2, 3)],
        vec![committed(1), committed(1), committed(3)],
    ];
    assert_eq!(contradictions(&notes, &log(&[1, 2, 3])), []);
}

#[test]
fn lost_and_moved_records_are_found() {
    let lost = Contradiction::Lost { partition: P, offset: 1, value: value(2) };
    assert_eq!(found(&[acknowledged(0, 1), acknowledged(1, 2)], &log(&[1])), [lost]);
    let moved = Contradiction::Moved { partition: P, offset: 0, value: value(2), found: 1 };
    assert_eq!(found(&[acknowledged(0, 2)], &log(&[1, 2])), [moved]);
}

#[test]
fn doubled_and_disordered_records_are_found() {
    let doubled = Contradiction::Doubled { partition: P, value: value(1), offsets: [0, 2] };
    assert_eq!(found(&[], &log(&[1, 2, 1])), [doubled]);
    let (before, value) = (value(2), value(1));
    let disordered = Contradiction::Disordered { partition: P, offset: 1, before, value };
    assert_eq!(found(&[], &log(&[2, 1])), [disordered]);
}

#[test]
fn what_consumers_should_not_have_seen_or_missed_is_found() {
    let taken_back = Contradiction::TakenBack { partition: P, offset: 1, value: value(9) };
    assert_eq!(found(&[read(0, 1), read(1, 9)], &log(&[1, 2])), [taken_back]);
    let unseen = Contradiction::Unseen { partition: P, offset: 1, value: value(2) };
    assert_eq!(found(&[read(0, 1), read(2, 3)], &log(&[1, 2, 3])), [unseen]);
    let again = Contradiction::ReadAgain { partition: P, offset: 0, after: 1 };
    assert_eq!(found(&[read(0, 1), read(1, 2), read(0, 1)], &log(&[1, 2])), [again]);
}

#[test]
fn commits_that_go_back_are_found() {
    let back = Contradiction::CommitWentBack { partition: P, offset: 4, after: 5 };
    assert_eq!(found(&[committed(5), committed(4)], &log(&[])), [back]);
}

#[test]
fn aborted_records_that_are_read_and_torn_transactions_are_found() {
    let sent = |number| (P, value(number));
    let notes = [Told::Aborted(vec![sent(3)]), Told::Undecided(vec![sent(1), sent(2)])];
    assert_eq!(found(&notes, &log(&[1, 2])), []);
    assert_eq!(found(&notes, &log(&[])), []);
    let not_aborted = Contradiction::NotAborted { partition: P, value: value(3) };
    assert_eq!(found(&notes, &log(&[3])), [not_aborted]);
    for (there, missing) in [(1, 2), (2, 1)] {
        let torn = Contradiction::Torn { there: sent(there), missing: sent(missing) };
        assert_eq!(found(&notes, &log(&[there])), [torn]);
    }
}

#[test]
fn copies_that_do_not_fit_their_offsets_are_found() {
    let faults = |copy: &[u64]| contradictions_of_copy(&log(&[1, 2, 3]), &log(copy));
    assert_eq!(faults(&[1, 2, 3]), []);
    let (partition, two) = (P, value(2));
    assert_eq!(faults(&[1, 3]), [Contradiction::NotCopied { partition, value: two }]);
    let doubled = Contradiction::Doubled { partition, value: two, offsets: [1, 2] };
    assert_eq!(faults(&[1, 2, 2, 3]), [doubled]);
    let from_nowhere = Contradiction::CopiedFromNowhere { partition, value: value(4) };
    assert_eq!(faults(&[1, 2, 3, 4]), [from_nowhere]);
}
