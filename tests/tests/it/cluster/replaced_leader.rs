//! A leader that has been replaced without knowing it must not make a consumer reset its position.

use protocol_codec::ErrorCode;
use protocol_codec::messages::fetch;
use protocol_codec::records::BatchBuilder;
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::topics::create_topic_on;
use tests::transactions::produce_request;

use super::others;

const TOPIC: &str = "orders";
const VERSION: i16 = 11;

/// Returns the request of a consumer whose committed offset has no leader epoch.
fn fetch_from(fetch_offset: i64) -> fetch::Request {
    let partitions = vec![fetch::FetchPartition { fetch_offset, ..Default::default() }];
    let topic = fetch::FetchTopic { topic: TOPIC.into(), partitions, ..Default::default() };
    fetch::Request { topics: vec![topic], ..Default::default() }
}

fn error_of(response: &fetch::Response) -> i16 {
    response.responses[0].partitions[0].error_code
}

#[test]
fn only_the_current_leader_reports_an_offset_beyond_its_log_as_out_of_range() {
    fetch_from_a_frozen_leader(false);
}

#[test]
fn a_replaced_active_controller_does_not_confirm_its_own_leadership() {
    fetch_from_a_frozen_leader(true);
}

/// Unlike a thawed node, this one cannot learn of an election before it responds.
#[test]
fn an_active_controller_without_a_majority_reports_no_offset_as_out_of_range() {
    let mut cluster = Cluster::start(&[]);
    let controller = cluster.active_controller(-1);
    let followers = others(controller);
    let mut client = Client::connect(&cluster.bootstrap_of(controller));
    create_topic_on(&mut client, TOPIC, &[controller, followers[0], followers[1]]);
    let mut error = || error_of(&client.call(VERSION, &fetch_from(1)));
    wait_until("the leader rejects the offset", || {
        (error() == ErrorCode::OffsetOutOfRange.code()).then_some(())
    });
    for id in followers {
        cluster.freeze(id);
    }
    assert_eq!(error(), ErrorCode::NotLeaderOrFollower.code());
}

fn fetch_from_a_frozen_leader(is_controller: bool) {
    let properties =
        [("broker.heartbeat.interval.ms", "100"), ("broker.session.timeout.ms", "2000")];
    let mut cluster = Cluster::start(&properties);
    let controller = cluster.active_controller(-1);
    let mut replicas = others(controller);
    replicas.insert(if is_controller { 0 } else { 2 }, controller);
    let [leader, successor, _] = replicas[..] else { unreachable!() };
    let [mut old, mut new] =
        [leader, successor].map(|id| Client::connect(&cluster.bootstrap_of(id)));
    create_topic_on(&mut old, TOPIC, &replicas);
    let wait_for_out_of_range = |client: &mut Client, offset| {
        wait_until("the leader rejects the offset", || {
            let error = error_of(&client.call(VERSION, &fetch_from(offset)));
            (error == ErrorCode::OffsetOutOfRange.code()).then_some(())
        });
    };
    wait_for_out_of_range(&mut old, 1);

    cluster.freeze(leader);
    let record = produce_request(BatchBuilder::new(), (TOPIC, &[0]), &[(0, vec![0])]);
    wait_until("the successor commits a record", || {
        (new.call(9, &record).responses[0].partition_responses[0].error_code == 0).then_some(())
    });
    // The old leader finds this request before it learns of the election.
    old.send(VERSION, &fetch_from(1));
    cluster.thaw(leader);
    let error = error_of(&old.receive::<fetch::Request>(VERSION).unwrap());
    assert_ne!(error, ErrorCode::OffsetOutOfRange.code());
    wait_for_out_of_range(&mut new, 1_000);
}
