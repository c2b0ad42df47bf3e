//! ShareFetch: share sessions and record acquisition.

use super::consumer_group_heartbeat::create_known_topic;
use super::share_group_heartbeat::join;
use crate::differential::{Session, compare_responses};
use protocol_codec::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic, PartitionData, Request,
    Response,
};
use protocol_codec::messages::{alter_share_group_offsets, update_features};
use protocol_codec::records::BatchBuilder;
use protocol_codec::{ErrorCode, Uuid};
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::configs::{self, GROUP};
use tests::coordinator::{eventually, retry_transient};
use tests::share_member::{Acknowledge, ShareMember, acquired, start_from_earliest};
use tests::topics::create_topic;
use tests::transactions::{Producer, produce_request};

/// Builds a ShareFetch request for partition 0 with a short wait.
pub(super) fn fetch(group: &str, member: &str, epoch: i32, topic_id: Uuid) -> Request {
    let partition = FetchPartition { partition_index: 0, acknowledgement_batches: Vec::new() };
    Request {
        group_id: Some(group.into()),
        member_id: Some(member.into()),
        share_session_epoch: epoch,
        max_wait_ms: 500,
        min_bytes: 1,
        max_records: 10,
        batch_size: 10,
        topics: vec![FetchTopic { topic_id, partitions: vec![partition] }],
        ..Default::default()
    }
}

/// Fetches until the member acquires records. Returns the next session epoch and the partition data.
pub(super) fn fetch_until_acquired(
    session: &mut Session,
    (group, member): (&str, &str),
    mut epoch: i32,
    topic_id: Uuid,
) -> (i32, PartitionData) {
    let acquired = eventually(|| {
        let response: Response = session.client.call(2, &fetch(group, member, epoch, topic_id));
        assert_eq!(response.error_code, 0);
        epoch += 1;
        let mut partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        partitions.find(|partition| !partition.acquired_records.is_empty())
    });
    (epoch, acquired.expect("acquired records"))
}

#[test]
fn session_epochs_match_kafka() {
    compare_responses(|session| {
        let topic_id = create_known_topic(session, "share-sessions", 1);
        let group = "share-sessions";
        let member = &*Uuid::ONE.to_string();
        for (version, epoch) in [(1, 1), (2, 7), (2, -1), (2, 0), (2, 2), (2, 1), (2, -1)] {
            let mut request = fetch(group, member, epoch, topic_id);
            if epoch == -1 {
                request.topics.clear();
            }
            let response = session.client.call(version, &request);
            session.note(&format!("epoch {epoch}"), &response.error_code);
        }
        let mut early = fetch(group, member, 0, topic_id);
        early.topics[0].partitions[0].acknowledgement_batches =
            vec![AcknowledgementBatch { acknowledge_types: vec![1], ..Default::default() }];
        let response = session.client.call(2, &early);
        session.note("an acknowledgement in the first request", &response.error_code);
    });
}

#[test]
fn acquired_records_go_to_one_member() {
    compare_responses(|session| {
        // Set before creating the topic, so that a broker that knows the topic also has the config.
        start_from_earliest(&mut session.client, "share-fetched");
        let topic_id = create_known_topic(session, "share-fetched", 1);
        let one = ("share-fetched", "AAAAAAAAAAAAAAAAAAAAAQ");
        let two = ("share-fetched", "AAAAAAAAAAAAAAAAAAAAAg");
        let _ = join(session, one.0, one.1, "share-fetched");
        let first = fetch(one.0, one.1, 0, topic_id);
        let _ = session.client.call(2, &first);
        session.produce("share-fetched", 0, &["a", "b", "c"]);
        let (_, acquired) = fetch_until_acquired(session, one, 1, topic_id);
        session.note("the first member", &(acquired.error_code, acquired.acquired_records));
        session.produce("share-fetched", 0, &["d"]);
        let (_, acquired) = fetch_until_acquired(session, two, 0, topic_id);
        session.note("the second member", &(acquired.error_code, acquired.acquired_records));
    });
}

#[test]
fn requests_are_validated_as_in_kafka() {
    compare_responses(|session| {
        let topic_id = create_known_topic(session, "share-validated", 1);
        let valid = || fetch("share-validated", "member", 0, topic_id);
        // The client would time out if the broker waited for records.
        let long_wait = || Request { max_wait_ms: 600_000, ..valid() };
        for (case, request) in [
            ("long member id", Request { member_id: Some("m".repeat(37).into()), ..valid() }),
            ("null group id", Request { group_id: None, ..valid() }),
            ("renew and fetch", Request { is_renew_ack: true, ..valid() }),
            ("no session", Request { share_session_epoch: 1, ..valid() }),
            ("no partitions", Request { topics: Vec::new(), ..long_wait() }),
            ("no records", Request { max_records: 0, ..long_wait() }),
            ("no bytes", Request { max_bytes: 0, ..long_wait() }),
        ] {
            let response = session.client.call(2, &request);
            session.note(case, &(response.error_code, response.error_message));
        }
    });
}

/// The Java client repeats the request as soon as it has the error.
#[test]
fn the_session_limit_error_waits_for_the_maximum_wait() {
    let node =
        Node::new().with("group.share.max.size", "1").with("group.share.max.share.sessions", "1");
    let broker = node.start();
    let [mut first, mut waiting] = [(); 2].map(|()| Client::connect(&broker.bootstrap()));
    let open = |member, max_wait_ms| Request {
        max_wait_ms,
        topics: Vec::new(),
        ..fetch("g", member, 0, Uuid::ONE)
    };
    assert_eq!(first.call(2, &open("a", 0)).error_code, 0);
    waiting.send(2, &open("b", 600_000));
    assert_eq!(
        first.call(2, &open("c", 300)).error_code,
        ErrorCode::ShareSessionLimitReached.code()
    );
    // Another round trip lets an immediate response to the waiting client arrive.
    assert_eq!(first.call(2, &open("a", 0)).error_code, 0);
    assert!(!waiting.has_response());
    drop(waiting);
    broker.stop();
}

#[test]
fn share_apis_are_unsupported_while_the_feature_is_disabled() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let feature_updates = vec![update_features::FeatureUpdateKey {
        feature: "share.version".into(),
        max_version_level: 0,
        // A safe downgrade.
        upgrade_type: 2,
        ..Default::default()
    }];
    let disable = update_features::Request { feature_updates, ..Default::default() };
    assert_eq!(client.call(2, &disable).error_code, 0);
    let unsupported = ErrorCode::UnsupportedVersion.code();
    assert_eq!(client.call(2, &fetch("g", "a", 0, Uuid::ONE)).error_code, unsupported);
    let alter = alter_share_group_offsets::Request { group_id: "g".into(), topics: Vec::new() };
    assert_eq!(client.call(0, &alter).error_code, unsupported);
    broker.stop();
}

/// Starts a broker with the empty topic `jobs`, and joins the group `jobs` with this isolation level.
fn start_member(isolation_level: &str) -> (Node, Barnabas, Client, ShareMember) {
    let node = Node::new()
        .with("log.retention.ms", "-1")
        .with("offsets.topic.num.partitions", "1")
        .with("transaction.state.log.num.partitions", "1")
        .with("share.coordinator.state.topic.num.partitions", "1");
    let broker = node.start();
    let [mut client, share_client] = [(); 2].map(|()| Client::connect(&node.bootstrap()));
    let _ = create_topic(&mut client, "jobs", 1, &[]);
    configs::set(&mut client, (GROUP, "jobs"), &[("share.isolation.level", isolation_level)]);
    start_from_earliest(&mut client, "jobs");
    let member = ShareMember::join(&mut client, share_client, "jobs", 0);
    (node, broker, client, member)
}

#[test]
fn only_the_first_response_lists_an_empty_partition() {
    let (_node, broker, _, mut member) = start_member("read_uncommitted");
    for topics in [1, 0] {
        assert_eq!(member.fetch(Acknowledge::Accept).responses.len(), topics);
    }
    broker.stop();
}

/// The Java client sends these requests if its partition is revoked while a response waits in its buffer.
#[test]
fn acknowledging_a_forgotten_partition_acquires_no_more_of_its_records() {
    let topic = "share-revoked";
    let broker = Node::new().start();
    let mut client = Client::connect(&broker.bootstrap());
    let topic_id = create_topic(&mut client, topic, 1, &[]).topic_id;
    start_from_earliest(&mut client, topic);
    let _ = ShareMember::join(&mut client, Client::connect(&broker.bootstrap()), topic, 0);
    let record = [(1_700_000_000_000, vec![0])];
    let produce = produce_request(BatchBuilder::new(), (topic, &[0]), &record);
    (0..2).for_each(|_| drop(client.call(9, &produce)));
    let request = |epoch| Request {
        max_records: 1,
        max_wait_ms: 600_000,
        ..fetch(topic, "m", epoch, topic_id)
    };
    assert_eq!(acquired(&client.call(2, &request(0))), 1);
    let forgotten_topics_data = vec![ForgottenTopic { topic_id, partitions: vec![0] }];
    let forget = Request { topics: Vec::new(), forgotten_topics_data, ..request(1) };
    assert_eq!(client.call(2, &forget).error_code, 0);

    let mut accept = request(2);
    accept.topics[0].partitions[0].acknowledgement_batches =
        vec![AcknowledgementBatch { acknowledge_types: vec![1], ..Default::default() }];
    let response = client.call(2, &accept);
    assert_eq!(response.responses[0].partitions[0].acknowledge_error_code, 0);
    assert_eq!(acquired(&response), 0);
    assert_eq!(client.call(2, &request(3)).error_code, ErrorCode::ShareSessionNotFound.code());
    let response = client.call(2, &request(0));
    assert_eq!(response.responses[0].partitions[0].acquired_records[0].first_offset, 1);
    broker.stop();
}

/// The Java client discards the acknowledgements for a partition that it has removed from its session.
#[test]
#[ignore = "needs half a minute; run ./test full"]
fn the_extended_locks_of_a_forgotten_partition_expire_first() {
    let topic = "share-forgotten";
    let broker = Node::new().start();
    let mut client = Client::connect(&broker.bootstrap());
    let topic_id = create_topic(&mut client, topic, 3, &[]).topic_id;
    let paced = ("barnabas.share.adaptive.acquisition.enable", "true");
    configs::set(&mut client, (GROUP, topic), &[paced]);
    start_from_earliest(&mut client, topic);
    let _ = ShareMember::join(&mut client, Client::connect(&broker.bootstrap()), topic, 0);
    let record = [(1_700_000_000_000, vec![0])];
    let _ = client.call(9, &produce_request(BatchBuilder::new(), (topic, &[0, 1, 2]), &record));
    let request = |member, epoch, partitions: &[i32]| {
        let named = |index: &i32| FetchPartition { partition_index: *index, ..Default::default() };
        let topics =
            vec![FetchTopic { topic_id, partitions: partitions.iter().map(named).collect() }];
        Request { topics, max_wait_ms: 600_000, ..fetch(topic, member, epoch, topic_id) }
    };
    for index in 0..3 {
        assert_eq!(acquired(&client.call(2, &request("m", index, &[index]))), 1);
    }
    // The member keeps partition 1, and shows its speed only after it has removed partition 2.
    let forgotten_topics_data = vec![ForgottenTopic { topic_id, partitions: vec![2] }];
    let mut forget = Request { forgotten_topics_data, max_records: 0, ..request("m", 3, &[0]) };
    forget.topics[0].partitions[0].acknowledgement_batches =
        vec![AcknowledgementBatch { acknowledge_types: vec![1], ..Default::default() }];
    for request in [forget, Request { max_records: 0, ..request("m", 4, &[]) }] {
        assert_eq!(client.call(2, &request).error_code, 0);
    }

    let mut epoch = -1;
    let first = std::iter::repeat_with(|| {
        epoch += 1;
        client.call(2, &Request { max_wait_ms: 1_000, ..request("n", epoch, &[1, 2]) }).responses
    });
    let mut partitions = first.flatten().flat_map(|topic| topic.partitions);
    let redelivered = partitions.find(|it| !it.acquired_records.is_empty() || it.error_code != 0);
    assert_eq!(redelivered.map(|it| (it.partition_index, it.error_code)), Some((2, 0)));
    broker.stop();
}

#[test]
fn a_new_isolation_level_applies_to_later_aborted_records() {
    let (_node, broker, mut client, mut member) = start_member("read_committed");
    let mut producer = Producer::start(&mut client, "jobs");
    let mut transact = |client: &mut Client, commits: bool| {
        assert_eq!(retry_transient(|| producer.add_partition(client, 3, "jobs")), 0);
        assert_eq!(producer.append(client, 9, "jobs", &[(0, b"job".to_vec())]), 0);
        assert_eq!(producer.end(client, 3, commits), 0);
    };
    let mut next_offset = || {
        member.get(Acknowledge::Accept).responses[0].partitions[0].acquired_records[0].first_offset
    };
    transact(&mut client, false);
    transact(&mut client, true);
    assert_eq!(next_offset(), 2);
    configs::set(&mut client, (GROUP, "jobs"), &[("share.isolation.level", "read_uncommitted")]);
    transact(&mut client, false);
    assert_eq!(next_offset(), 4);
    broker.stop();
}

#[test]
fn min_bytes_delays_a_fetch_only_until_max_records_are_available() {
    let topic = "share-backlog";
    let broker = Node::new().start();
    let mut client = Client::connect(&broker.bootstrap());
    let topic_id = create_topic(&mut client, topic, 1, &[]).topic_id;
    start_from_earliest(&mut client, topic);
    let _ = ShareMember::join(&mut client, Client::connect(&broker.bootstrap()), topic, 0);
    let member = Uuid::from_bytes([1; 16]).to_string();
    let request = fetch(topic, &member, 0, topic_id);
    let mut waiter = Client::connect(&broker.bootstrap());
    waiter.send(2, &Request { min_bytes: 5 << 20, max_wait_ms: i32::MAX, ..request });
    let record = [(1_700_000_000_000, vec![0])];
    let produce = produce_request(BatchBuilder::new(), (topic, &[0]), &record);
    (0..10).for_each(|_| drop(client.call(9, &produce)));
    assert_eq!(acquired(&waiter.receive::<Request>(2).expect("a response")), 10);
    broker.stop();
}
