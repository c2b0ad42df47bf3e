//! TxnOffsetCommit: member validation in each group state, and groups and offsets during an open transaction.

use super::consumer_group_heartbeat::{create_known_topic, reconcile};
use super::join_group::{join, request as join_request};
use super::offset_commit::request as plain_commit;
use crate::differential::{Session, compare_responses};
use protocol_codec::messages::txn_offset_commit::Request;
use protocol_codec::messages::{
    delete_groups, describe_groups, heartbeat, join_group, leave_group, list_groups, offset_commit,
    offset_delete, offset_fetch, sync_group,
};
use protocol_codec::{ErrorCode, StrBytes, Uuid};
use tests::coordinator::{eventually, retry_transient};
use tests::member::Member;
use tests::transactions::Producer;

/// The last version in which a commit does not implicitly add the group to the transaction.
const VERSION: i16 = 4;

const NEWEST: i16 = 6;

/// The first version that identifies topics by ID.
const VERSION_TOPIC_IDS: i16 = 6;

#[test]
fn rejects_unknown_producer_in_every_version() {
    compare_responses(|session| {
        for version in 0..=NEWEST {
            let producer = Producer { id: 0, epoch: 0, ..Producer::uninitialized("api") };
            let request = producer.offset("g", ("nowhere", 0));
            let _ = session.call(version, &request);
        }
    });
}

#[test]
fn an_empty_group_id_is_rejected() {
    compare_responses(|session| {
        let _ = session.topic("txn-empty-group", 1);
        let producer = Producer { id: 0, epoch: 0, ..Producer::uninitialized("txn-empty-group") };
        let response = session.call(VERSION, &producer.offset("", ("txn-empty-group", 0)));
        assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::InvalidGroupId.code());
    });
}

/// A transactional commit is allowed while the group rebalances (KIP-447).
#[test]
fn validates_committers_in_each_group_state() {
    compare_responses(|session| {
        let topic = "txn-states";
        let mut producer = init_producer(session, "txn-states");
        let topic_id = session.topic(topic, 1);
        for (state, group, member) in groups_in_all_states(session, topic) {
            add_offsets(session, &producer, &group);
            let by = |generation, member: &str, instance: Option<&str>| Request {
                generation_id_or_member_epoch: generation,
                member_id: member.into(),
                group_instance_id: instance.map(StrBytes::from),
                ..producer.offset(&group, (topic, 7))
            };
            let right = (member.generation_id, &*member.member_id);
            let committers = [
                ("no member", by(-1, "", None)),
                ("the member", by(right.0, right.1, None)),
                ("the member of an old generation", by(right.0 - 1, right.1, None)),
                ("the member of the next generation", by(right.0 + 1, right.1, None)),
                ("the member without a generation", by(-1, right.1, None)),
                ("an unknown member", by(right.0, "stranger", None)),
                ("an unknown member without a generation", by(-1, "stranger", None)),
                ("another instance", by(right.0, right.1, Some("i"))),
            ];
            for (committer, mut request) in committers {
                let has_member = request != by(-1, "", None);
                for version in if has_member { 3 } else { 0 }..=NEWEST {
                    if version >= VERSION_TOPIC_IDS {
                        request.topics[0].topic_id = topic_id;
                    }
                    let response = session.client.call(version, &request);
                    let code = response.topics[0].partitions[0].error_code;
                    let label = format!("{committer} in {state}, version {version}");
                    session.note(&label, &ErrorCode::from_code(code));
                }
            }
        }
        end(session, &mut producer, true);
    });
}

/// A commit with an older member epoch is valid for partitions that the member has owned since that epoch (KIP-1251).
#[test]
fn validates_member_epoch_per_partition() {
    compare_responses(|session| {
        let topic = "txn-epochs";
        let mut producer = init_producer(session, topic);
        let topic_id = create_known_topic(session, topic, 2);
        let mut one = Member::new(topic, "one", topic);
        let mut two = Member::new(topic, "two", topic);
        reconcile(&mut session.client, &mut [&mut one], &[2]);
        let alone = one.epoch;
        reconcile(&mut session.client, &mut [&mut one, &mut two], &[1, 1]);
        add_offsets(session, &producer, topic);
        let kept = i32::from(one.has(1));
        for (committer, member, epoch) in [
            ("the member", "one", one.epoch),
            ("the member in the epoch before", "one", alone),
            ("the member long ago", "one", 1),
            ("the member in the next epoch", "one", one.epoch + 1),
            ("the member without an epoch", "one", -1),
            ("the other member in an epoch before it joined", "two", alone),
            ("an unknown member", "stranger", one.epoch),
            ("no member", "", -1),
        ] {
            for (label, partition) in
                [("retained partition", kept), ("revoked partition", 1 - kept)]
            {
                let label = format!("{committer}, {label}");
                for version in 3..=NEWEST {
                    let mut request = Request {
                        generation_id_or_member_epoch: epoch,
                        member_id: member.into(),
                        ..producer.offset(topic, (topic, 7))
                    };
                    request.topics[0].partitions[0].partition_index = partition;
                    if version >= VERSION_TOPIC_IDS {
                        request.topics[0].topic_id = topic_id;
                    }
                    let response = session.client.call(version, &request);
                    let code = ErrorCode::from_code(response.topics[0].partitions[0].error_code);
                    session.note(&format!("{label}, in a transaction, version {version}"), &code);
                }
                for version in 8..=10 {
                    let request = offset_commit::Request {
                        generation_id_or_member_epoch: epoch,
                        member_id: member.into(),
                        ..plain_commit(version, topic, topic, topic_id, partition, 7)
                    };
                    let response = session.client.call(version, &request);
                    let code = ErrorCode::from_code(response.topics[0].partitions[0].error_code);
                    session.note(&format!("{label}, version {version}"), &code);
                }
            }
        }
        end(session, &mut producer, true);
    });
}

/// Creates one group in each state, and returns each with a current or former member.
fn groups_in_all_states(
    session: &mut Session,
    topic: &str,
) -> Vec<(&'static str, String, join_group::Response)> {
    let name = |state: &str| format!("{topic}-{state}");
    let join_one = |session: &mut Session, state: &str| {
        join(session, 5, &join_request(&name(state), "", &["range"]))
    };
    let sync = |session: &mut Session, state: &str, member: &join_group::Response| {
        let request = sync_group::Request {
            group_id: name(state).as_str().into(),
            generation_id: member.generation_id,
            member_id: member.member_id.clone(),
            ..Default::default()
        };
        let _ = session.call(3, &request);
    };
    let unknown_member =
        join_group::Response { generation_id: 1, member_id: "member".into(), ..Default::default() };
    let simple = plain_commit(7, &name("simple"), topic, Uuid::ZERO, 0, 1);
    let _ = session.call(7, &simple);
    let completing = join_one(session, "completing");
    let stable = join_one(session, "stable");
    sync(session, "stable", &stable);
    let preparing = join_one(session, "preparing");
    sync(session, "preparing", &preparing);
    let mut other = session.connect();
    other.send(3, &join_request(&name("preparing"), "", &["range"]));
    await_rebalance(session, &name("preparing"), &preparing);
    // Keep the connection with the pending JoinGroup open for the rest of the scenario.
    std::mem::forget(other);
    let empty = join_one(session, "empty");
    sync(session, "empty", &empty);
    let leaving =
        leave_group::MemberIdentity { member_id: empty.member_id.clone(), ..Default::default() };
    let leave = leave_group::Request {
        group_id: name("empty").as_str().into(),
        members: vec![leaving],
        ..Default::default()
    };
    let _ = session.call(3, &leave);
    vec![
        ("no group", name("missing"), unknown_member.clone()),
        ("a simple group", name("simple"), unknown_member),
        ("an empty group", name("empty"), empty),
        ("PreparingRebalance", name("preparing"), preparing),
        ("CompletingRebalance", name("completing"), completing),
        ("Stable", name("stable"), stable),
    ]
}

fn await_rebalance(session: &mut Session, group: &str, member: &join_group::Response) {
    let beat = heartbeat::Request {
        group_id: group.into(),
        generation_id: member.generation_id,
        member_id: member.member_id.clone(),
        group_instance_id: None,
    };
    let rebalances = eventually(|| {
        let code = session.client.call(3, &beat).error_code;
        (code == ErrorCode::RebalanceInProgress.code()).then_some(())
    });
    assert!(rebalances.is_some(), "{group} does not rebalance");
}

/// A group exists even if it has only pending transactional offsets. Ending the transaction does not restore a group or
/// an offset that was deleted meanwhile.
#[test]
fn groups_and_offsets_during_open_transaction() {
    compare_responses(|session| {
        let topic = "txn-open";
        let mut producer = init_producer(session, topic);
        let id = session.topic(topic, 1);
        let cases = ["committed", "deleted", "emptied", "overtaken", "overtaking"];
        let group = |case: &str| format!("txn-open-{case}");
        let plain = |case, offset| plain_commit(7, &group(case), topic, id, 0, offset);
        for committed in [true, false] {
            let _ = session.call(7, &plain("overtaking", 1));
            for case in cases {
                add_offsets(session, &producer, &group(case));
                let _ = session.call(VERSION, &producer.offset(&group(case), (topic, 5)));
                note_group(session, &group(case), topic);
            }
            let groups_names = vec![group("deleted").as_str().into()];
            let _ = session.call(2, &delete_groups::Request { groups_names });
            let _ = session.call(0, &delete_offset(&group("emptied"), topic));
            let _ = session.call(7, &plain("overtaken", 9));
            for case in cases {
                note_group(session, &group(case), topic);
            }
            end(session, &mut producer, committed);
            for case in cases {
                wait_for_stable_offsets(session, &group(case), topic);
                note_group(session, &group(case), topic);
            }
        }
    });
}

fn init_producer(session: &mut Session, transactional_id: &str) -> Producer {
    session.wait_for_coordinator(transactional_id);
    Producer::start(&mut session.client, transactional_id)
}

fn add_offsets(session: &mut Session, producer: &Producer, group: &str) {
    assert_eq!(retry_transient(|| producer.add_offsets(&mut session.client, 3, group)), 0);
}

fn end(session: &mut Session, producer: &mut Producer, committed: bool) {
    assert_eq!(producer.end(&mut session.client, 3, committed), 0);
}

fn delete_offset(group: &str, topic: &str) -> offset_delete::Request {
    let partitions = vec![offset_delete::OffsetDeleteRequestPartition { partition_index: 0 }];
    let topic = offset_delete::OffsetDeleteRequestTopic { name: topic.into(), partitions };
    offset_delete::Request { group_id: group.into(), topics: vec![topic] }
}

/// Records the group's description, offsets and listing.
fn note_group(session: &mut Session, group: &str, topic: &str) {
    let described = describe_groups::Request { groups: vec![group.into()], ..Default::default() };
    let _ = session.call(5, &described);
    for stable in [false, true] {
        let _ = session.call(7, &fetch(group, Some(topic), stable));
        let _ = session.call(7, &fetch(group, None, stable));
    }
    let listed = session.client.call(4, &list_groups::Request::default());
    let is_listed = listed.groups.iter().any(|listed| &*listed.group_id == group);
    session.note(&format!("{group} is listed"), &is_listed);
}

fn fetch(group: &str, topic: Option<&str>, require_stable: bool) -> offset_fetch::Request {
    let topics = topic.map(|name| {
        let name = name.into();
        let partition_indexes = vec![0];
        vec![offset_fetch::OffsetFetchRequestTopic { name, partition_indexes }]
    });
    offset_fetch::Request { group_id: group.into(), topics, require_stable, ..Default::default() }
}

/// Kafka responds to EndTxn before the group coordinator has seen the marker.
fn wait_for_stable_offsets(session: &mut Session, group: &str, topic: &str) {
    let unstable = ErrorCode::UnstableOffsetCommit.code();
    let stable = eventually(|| {
        let response = session.client.call(7, &fetch(group, Some(topic), true));
        (response.topics[0].partitions[0].error_code != unstable).then_some(())
    });
    assert!(stable.is_some(), "the transaction on {group} never ends");
}
