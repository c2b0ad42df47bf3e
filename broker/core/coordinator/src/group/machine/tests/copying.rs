//! Offsets that are copied from another cluster.

use std::sync::Arc;

use controller::features::mirror::image::{MirrorRecord, MirrorState, MirrorTopic};
use controller::{LogPosition, MetadataRecord};
use protocol_codec::coordinator_records::consumer_offsets::GroupMetadataValue;
use protocol_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic, Request,
};
use protocol_codec::{ErrorCode, Uuid};

use super::script::topics;
use crate::group::GroupConfig;
use crate::group::comparison::{Comparison, CopyMode};
use crate::group::event::{Event, GroupResponse, Now, Token};
use crate::group::machine::GroupMachine;
use crate::group::record::GroupRecord;
use crate::runtime::StateMachine;

const MOVED: Result<usize, &str> = Err("moved");
const DIVERGED: Result<usize, &str> = Err("diverged");

fn machine() -> GroupMachine {
    GroupMachine::new(Arc::new(GroupConfig::default()))
}

fn request(committed_offset: i64) -> Request {
    let partitions = vec![OffsetCommitRequestPartition {
        committed_offset,
        committed_metadata: Some("".into()),
        ..Default::default()
    }];
    let topic = OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() };
    Request { group_id: "g".into(), topics: vec![topic], ..Default::default() }
}

/// Returns the number of records that were written.
fn copy(machine: &mut GroupMachine, ms: i64, offset: i64) -> Result<usize, &'static str> {
    let mode = CopyMode::Sync;
    let event = Event::CopyOffsets { token: Token(1), mode, request: request(offset) };
    let out = machine.handle(Now::exact(ms, ms), event);
    let GroupResponse::Copied(Ok(comparison)) = &out.replies[0].1 else { panic!("not a copy") };
    if !comparison.is_in_use() {
        return Ok(out.records.len());
    }
    assert!(out.records.is_empty());
    if comparison.has_source_progress { DIVERGED } else { MOVED }
}

fn commit(machine: &mut GroupMachine, ms: i64, offset: i64) {
    machine.handle(Now::exact(ms, ms), Event::OffsetCommit(Token(1), 9, request(offset)));
}

fn last_member_leaves(machine: &mut GroupMachine, ms: i64) {
    let value = GroupMetadataValue {
        protocol_type: "consumer".into(),
        generation: 2,
        protocol: None,
        leader: None,
        current_state_timestamp: ms,
        members: Vec::new(),
    };
    machine.replay(&GroupRecord::group(&"g".into(), Some(value)));
    machine.on_loaded(Now::exact(ms, ms));
}

#[test]
fn changes_are_copied_until_a_client_makes_progress() {
    let mut machine = machine();
    assert_eq!(copy(&mut machine, 200, 5), Ok(1));
    assert_eq!(copy(&mut machine, 201, 5), Ok(0));
    assert_eq!(copy(&mut machine, 202, 3), Ok(1));
    // A rewind is progress too.
    for offset in [4, 0, 20] {
        commit(&mut machine, 203, offset);
        assert_eq!(copy(&mut machine, 204, 3), MOVED);
        assert_eq!(copy(&mut machine, 205, 9), DIVERGED);
    }
    assert_eq!(copy(&mut machine, 206, 20), Ok(1));
    assert_eq!(copy(&mut machine, 207, 21), Ok(1));
}

#[test]
fn a_member_that_made_no_progress_does_not_end_the_copying() {
    let mut machine = machine();
    assert_eq!(copy(&mut machine, 200, 5), Ok(1));
    commit(&mut machine, 250, 5);
    last_member_leaves(&mut machine, 300);
    assert_eq!(copy(&mut machine, 350, 5), Ok(0));
    assert_eq!(copy(&mut machine, 400, 9), Ok(1));
}

#[test]
fn a_failback_replaces_old_offsets_and_keeps_them_from_expiring() {
    // The second time is from a coordinator whose clock was ahead.
    for empty_ms in [60, 900] {
        let mut machine = machine();
        commit(&mut machine, 50, 9);
        last_member_leaves(&mut machine, empty_ms);
        assert_eq!(copy(&mut machine, 90, 5), DIVERGED);
        let rewind =
            Event::CopyOffsets { token: Token(1), mode: CopyMode::Force, request: request(9) };
        machine.handle(Now::exact(100, 100), rewind);
        assert_eq!(copy(&mut machine, 200, 5), Ok(1));
        let later_ms = 2 * machine.config.offsets_retention_ms;
        assert_eq!(copy(&mut machine, later_ms, 5), Ok(1));
        assert!(machine.on_time(Now::exact(later_ms, later_ms)).records.is_empty());
    }
}

/// Applies an image in which `t` is a mirror topic, and returns the number of offsets that are written.
fn mirror(machine: &mut GroupMachine, partitions: i32, state: MirrorState) -> usize {
    let topic_id = Uuid::from_bytes([b't'; 16]);
    let topic = MirrorTopic {
        mirror: "m".into(),
        source_topic_id: topic_id,
        since_ms: 0,
        state,
        state_epoch: 0,
        state_since_ms: 0,
        is_forced: false,
        complete_at_ms: 0,
        is_initial_copy: false,
        delete_retention: None,
        cutover_ms: 0,
        promotion: None,
        source_fence: None,
        has_transactions: false,
    };
    let record = MetadataRecord::Mirror(MirrorRecord::Topic(topic_id, topic));
    let image = topics(&[format!("t:{partitions}")]);
    let image = controller::apply(&image, LogPosition::default(), &[record]).unwrap();
    machine.on_metadata(Now::exact(0, 0), &Arc::new(image));
    let records = machine.on_time(Now::exact(0, 0)).records;
    records.iter().filter(|record| matches!(record, GroupRecord::Offset { .. })).count()
}

#[test]
fn initial_offsets_wait_for_the_promotion_and_are_no_progress() {
    let config = GroupConfig { commits_new_partitions: true, ..GroupConfig::default() };
    let mut machine = GroupMachine::new(Arc::new(config));
    mirror(&mut machine, 1, MirrorState::Mirroring);
    assert_eq!(copy(&mut machine, 0, 5), Ok(2), "the offset and the partition count");
    assert_eq!(mirror(&mut machine, 2, MirrorState::Mirroring), 0);
    assert_eq!(mirror(&mut machine, 2, MirrorState::Writable), 1);
    assert_eq!(mirror(&mut machine, 3, MirrorState::Writable), 1);
    assert_eq!(copy(&mut machine, 1, 6), Ok(1));

    let mut request = request(6);
    request.topics[0].partitions.push(OffsetCommitRequestPartition {
        partition_index: 1,
        committed_offset: 4,
        ..Default::default()
    });
    let event = Event::CopyOffsets { token: Token(1), mode: CopyMode::Sync, request };
    assert_eq!(machine.handle(Now::exact(2, 2), event).records.len(), 1);
    assert_eq!(machine.offsets.group("g").unwrap()["t"][&1].offset, 4);
}

fn compare(machine: &mut GroupMachine, mode: CopyMode) -> Result<Comparison, ErrorCode> {
    let event = Event::CopyOffsets { token: Token(1), mode, request: request(9) };
    let out = machine.handle(Now::exact(900, 900), event);
    assert!(out.records.is_empty());
    let GroupResponse::Copied(result) = out.replies[0].1 else { panic!("not a copy") };
    result
}

#[test]
fn only_a_commit_of_a_client_has_a_commit_time() {
    let mut machine = machine();
    assert_eq!(copy(&mut machine, 200, 5), Ok(1));
    assert_eq!(compare(&mut machine, CopyMode::Compare).unwrap().committed_ms, None);
    commit(&mut machine, 300, 6);
    assert_eq!(compare(&mut machine, CopyMode::Compare).unwrap().committed_ms, Some(300));
}

#[test]
fn an_open_transaction_blocks_even_a_forced_copy() {
    let mut machine = machine();
    assert_eq!(super::commit(&mut machine, 0, storage::Verification::Off), Ok(1));
    assert!(compare(&mut machine, CopyMode::Sync).unwrap().has_members);
    assert_eq!(compare(&mut machine, CopyMode::Force), Err(ErrorCode::NonEmptyGroup));
}
