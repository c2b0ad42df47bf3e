//! Loads of a compacted log whose end was lost in an unclean election.

use std::sync::Arc;

use protocol_codec::Uuid;
use protocol_codec::coordinator_records::consumer_offsets::{
    ConsumerGroupMetadataKey, ConsumerGroupMetadataValue, Key, Value,
};

use super::NOW;
use crate::group::GroupConfig;
use crate::group::consumer::group::Consumer;
use crate::group::consumer::member::Subscription;
use crate::group::kind::Group;
use crate::group::machine::GroupMachine;
use crate::group::modern::epochs::MemberEpochs;
use crate::group::modern::group::Records;
use crate::group::modern::reconciliation::CurrentAssignment;
use crate::group::record::GroupRecord;
use crate::runtime::StateMachine;

fn group_epoch(epoch: i32) -> GroupRecord {
    let key = Key::ConsumerGroupMetadata(ConsumerGroupMetadataKey { group_id: "g".into() });
    let value = ConsumerGroupMetadataValue { epoch, metadata_hash: 0 };
    GroupRecord::Modern { key, value: Some(Value::ConsumerGroupMetadata(value)) }
}

fn assignment_epoch(epoch: i32) -> GroupRecord {
    Consumer::assignment_record(&"g".into(), epoch, 0)
}

/// Assigns partition 0 to a member.
fn owner(member_id: &'static str, epoch: i32) -> GroupRecord {
    let current = CurrentAssignment {
        epochs: MemberEpochs { current: epoch, previous: 0 },
        assigned: [(Uuid::ONE, [(0, epoch)].into())].into(),
        ..CurrentAssignment::default()
    };
    Consumer::current_record(&"g".into(), &member_id.into(), &current)
}

fn static_member(member_id: &'static str) -> GroupRecord {
    let metadata = Subscription { instance_id: Some("i".into()), ..Subscription::default() };
    Consumer::member_record(&"g".into(), &member_id.into(), &metadata)
}

/// Loads `log` and appends the resulting records. Returns the member count, the group epoch and the assignment epoch.
fn load(log: &mut Vec<GroupRecord>) -> (usize, i32, i32) {
    let mut machine = GroupMachine::new(Arc::new(GroupConfig::default()));
    log.iter().for_each(|record| machine.replay(record));
    log.extend(machine.on_loaded(NOW).records);
    let Some(Group::Consumer(group)) = machine.groups.values().next() else {
        panic!("the consumer group is missing");
    };
    (group.members.len(), group.epochs.group, group.epochs.assignment)
}

#[test]
fn consistent_group_keeps_its_members() {
    let mut log = vec![static_member("a"), group_epoch(5), assignment_epoch(5), owner("a", 5)];
    assert_eq!(load(&mut log), (1, 5, 5));
}

#[test]
fn inconsistent_group_restarts_at_a_new_epoch() {
    for mut log in [
        vec![group_epoch(3), assignment_epoch(3), owner("a", 5)],
        vec![group_epoch(3), assignment_epoch(5)],
        vec![group_epoch(5), assignment_epoch(5), owner("a", 3), owner("b", 5)],
        vec![group_epoch(5), assignment_epoch(5), static_member("a"), static_member("b")],
    ] {
        assert_eq!(load(&mut log), (0, 6, 6));
        let records = log.len();
        assert_eq!(load(&mut log), (0, 6, 6));
        assert_eq!(log.len(), records, "the repair is persistent");
    }
}

#[test]
fn an_assignment_tombstone_frees_the_partitions_and_creates_no_member() {
    let tombstone = |member_id| {
        let GroupRecord::Modern { key, .. } = owner(member_id, 5) else { unreachable!() };
        GroupRecord::Modern { key, value: None }
    };
    let mut log = vec![group_epoch(5), assignment_epoch(5), tombstone("compacted")];
    log.extend([owner("a", 5), tombstone("a"), owner("b", 5)]);
    assert_eq!(load(&mut log), (2, 5, 5));
}

#[test]
fn the_tombstones_of_a_compacted_group_create_no_group() {
    let mut machine = GroupMachine::new(Arc::new(GroupConfig::default()));
    for record in [owner("a", 5), static_member("a"), assignment_epoch(5), group_epoch(5)] {
        let GroupRecord::Modern { key, .. } = record else { unreachable!() };
        machine.replay(&GroupRecord::Modern { key, value: None });
        assert!(machine.groups.is_empty());
    }
}

/// The time starts the retention period of the offsets. Records of older Kafka versions have the timestamp 0.
#[test]
fn a_group_without_members_is_empty_since_its_last_assignment() {
    let mut machine = GroupMachine::new(Arc::new(GroupConfig::default()));
    for (record, expected) in [
        (Consumer::assignment_record(&"g".into(), 4, 0), None),
        (Consumer::assignment_record(&"g".into(), 5, 700), Some(700)),
        (static_member("a"), None),
    ] {
        machine.replay(&record);
        assert_eq!(machine.groups["g"].empty_since_ms(), expected);
    }
}
