//! Tests of the group state machine: scripts with golden output, and properties of random histories.
//!
//! `UPDATE_SCRIPTS=1 ./test coordinator scripts` regenerates the expected output. Review the diff before committing
//! it.

mod api;
mod consumer;
mod consumers;
mod copying;
mod lost_records;
mod memory;
mod metadata;
mod migrations;
mod new_partitions;
mod overdue;
mod property;
mod replica;
mod revocations;
mod script;
mod settings;
mod streams;

use std::sync::Arc;

use protocol_codec::messages::offset_commit;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::{LeaderEpoch, ProducerId};
use storage::{
    EndTransaction, MarkerAttempt, MarkerFence, MarkerTarget, TransactionVersion, Verification,
};

use super::GroupMachine;
use crate::group::GroupConfig;
use crate::group::classic::group::ClassicGroup;
use crate::group::event::{Event, GroupResponse, Now, Token, TxnCommit};
use crate::runtime::StateMachine;

/// One test for each script in `scripts/`.
macro_rules! scripts {
    ($($name:ident)*) => {
        mod scripts {
            $(#[test]
            fn $name() {
                super::script::check(stringify!($name));
            })*

            #[test]
            fn every_script_is_run() {
                super::script::assert_all_listed(&[$(stringify!($name)),*]);
            }
        }
    };
}

scripts! {
    joining
    rebalancing
    syncing
    sessions
    leaving
    static_members
    limits
    committing
    committing_in_transactions
    fetching
    deleting
    expiring
    describing
    restarting
    consumers
    migrating
    new_partitions
}

const NOW: Now = Now::exact(0, 0);

/// Commits an offset as producer 7. Returns the number of records, or the verification to retry with.
fn commit(
    machine: &mut GroupMachine,
    producer_epoch: i16,
    verification: Verification,
) -> Result<usize, Verification> {
    let partitions = vec![offset_commit::OffsetCommitRequestPartition::default()];
    let topic = offset_commit::OffsetCommitRequestTopic {
        name: "t".into(),
        partitions,
        ..Default::default()
    };
    let request = offset_commit::Request {
        group_id: "g".into(),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    let producer_id = 7;
    let version = 3;
    let commit = TxnCommit { producer_id, producer_epoch, version, verification, request };
    let mut outcome = machine.handle(NOW, Event::TxnOffsetCommit(Token(1), commit));
    match outcome.replies.remove(0).1 {
        GroupResponse::Unverified(guard) => Err(Verification::Done(guard)),
        _ => Ok(outcome.records.len()),
    }
}

/// Its offsets would stay pending forever, because the transaction coordinator would never end that transaction.
#[test]
fn a_late_commit_opens_no_transaction() {
    let mut machine = GroupMachine::new(Arc::new(GroupConfig::default()));
    let commit = |machine: &mut GroupMachine, verification| commit(machine, 0, verification);
    let marker = EndTransactionMarker { committed: true, coordinator_epoch: 0 };
    let end = EndTransaction {
        producer_id: ProducerId(7),
        producer_epoch: 0,
        marker,
        version: TransactionVersion(0),
        fence: None,
    };
    let verified = commit(&mut machine, Verification::Missing).unwrap_err();
    assert_eq!(commit(&mut machine, verified), Ok(1));
    assert_eq!(commit(&mut machine, Verification::Missing), Ok(1), "the transaction is ongoing");
    machine.handle(NOW, Event::EndTransaction(Token(2), end));
    let verified = commit(&mut machine, Verification::Missing).unwrap_err();
    // The transaction ends between the verification and the commit.
    machine.handle(NOW, Event::EndTransaction(Token(3), end));
    assert!(commit(&mut machine, verified).is_err());
}

/// Otherwise the real transaction's marker would be rejected for its older epoch.
#[test]
fn another_epoch_cannot_join_open_transaction() {
    let mut machine = GroupMachine::new(Arc::new(GroupConfig::default()));
    assert_eq!(commit(&mut machine, 5, Verification::Off), Ok(1));
    assert!(commit(&mut machine, i16::MAX, Verification::Missing).is_err());
    assert_eq!(commit(&mut machine, 5, Verification::Missing), Ok(1), "the transaction is ongoing");
}

/// The log cannot reject the marker while the attempt that supersedes it is still in the write queue.
#[test]
fn a_delayed_marker_does_not_commit_the_offsets_of_the_next_transaction() {
    let mut machine = GroupMachine::new(Arc::new(GroupConfig::default()));
    let is_written = |machine: &mut GroupMachine, sequence| {
        let topic_id = protocol_codec::Uuid::ONE;
        let target = MarkerTarget { topic_id, leader_epoch: LeaderEpoch(0), broker_epoch: 0 };
        let end = EndTransaction {
            producer_id: ProducerId(7),
            producer_epoch: 0,
            marker: EndTransactionMarker { committed: true, coordinator_epoch: 0 },
            version: TransactionVersion(0),
            fence: Some(MarkerFence {
                target,
                attempt: MarkerAttempt { broker_epoch: 0, sequence },
            }),
        };
        let outcome = machine.handle(NOW, Event::EndTransaction(Token(2), end));
        outcome.entry == crate::runtime::machine::EntryKind::End(end)
    };
    assert_eq!(commit(&mut machine, 0, Verification::Off), Ok(1));
    assert!(is_written(&mut machine, 2));
    assert_eq!(commit(&mut machine, 0, Verification::Off), Ok(1));
    assert!(!is_written(&mut machine, 1) && !is_written(&mut machine, 2));
    assert!(machine.offsets.has_transaction(7, 0));
    assert!(is_written(&mut machine, 3));
}

/// Any other value would count as a time in 1970, and the offsets of the group would expire at once.
#[test]
fn an_unknown_state_timestamp_is_written_as_minus_one() {
    let mut group = ClassicGroup::new(&"g".into());
    let record = group.to_record(|member| member.assignment.clone());
    group.replay(&record);
    assert_eq!((record.current_state_timestamp, group.state_timestamp_ms), (-1, None));
}

#[test]
fn a_replayed_group_has_a_leader_and_a_protocol_exactly_if_it_has_members() {
    for has_members in [false, true] {
        let mut group = ClassicGroup::new(&"g".into());
        let mut record = group.to_record(|member| member.assignment.clone());
        record.members.resize_with(has_members.into(), Default::default);
        group.replay(&record);
        group.check();
        assert_eq!((group.leader.is_some(), group.protocol.is_some()), (has_members, has_members));
    }
}

#[test]
fn a_partition_has_a_pending_producer_until_the_transaction_ends() {
    let mut machine = GroupMachine::new(Arc::new(GroupConfig::default()));
    let producers = |machine: &GroupMachine| {
        [0, 1]
            .map(|partition| machine.offsets.pending_producer(&("g".into(), "t".into(), partition)))
    };
    assert_eq!(commit(&mut machine, 0, Verification::Off), Ok(1));
    assert_eq!(producers(&machine), [Some(7), None]);
    machine.replay_end(7, true);
    assert_eq!(producers(&machine), [None, None]);
}

#[test]
fn a_habit_ends_with_its_group() {
    let set = || Event::SetHabit(Token(1), "g".into(), Default::default());
    for is_deleted in [true, false] {
        let mut machine = GroupMachine::new(Arc::new(GroupConfig::default()));
        assert_eq!(machine.handle(NOW, set()).records, []);
        assert_eq!(commit(&mut machine, 0, Verification::Off), Ok(1));
        machine.replay_end(7, true);
        machine.handle(NOW, set());
        assert!(machine.habit("g").is_some());
        if is_deleted {
            machine.handle(NOW, Event::DeleteGroups(Token(2), vec!["g".into()]));
        } else {
            machine.on_time(Now::exact(i64::from(i32::MAX), i64::from(i32::MAX)));
        }
        assert!(machine.groups.is_empty() && machine.habit("g").is_none());
    }
}
