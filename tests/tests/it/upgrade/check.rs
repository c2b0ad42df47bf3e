//! Checks that a node serves everything that `write.rs` stored in a fixture.
//!
//! These checks also run on the fixtures of earlier releases. A check of data that they lack must depend on the release.

use protocol_codec::messages::describe_configs::{self, DescribeConfigsResource};
use protocol_codec::messages::{consumer_group_describe, offset_fetch};
use protocol_codec::records::BatchBuilder;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::configs::{BROKER, TOPIC};
use tests::coordinator::{is_transient, retry_transient};
use tests::share_member::{Acknowledge, ShareMember};
use tests::transactions::{Producer, describe, produce_request};

use super::{CHECKED_AT, FixtureNode, KILLED, SCRAM_PASSWORD, SCRAM_USER, script};

/// Starts the node, checks its contents, writes to it and stops it.
pub(super) fn check(fixture: &FixtureNode, state: &str) {
    let mut broker = fixture.node.start();
    let client = &mut fixture.admin();
    for section in ["check", "check local", "check fixture"] {
        script::run(section, 0, &fixture.cli(), None);
    }
    assert_eq!(config(client, (TOPIC, "compacted"), "cleanup.policy"), "compact");
    assert_eq!(config(client, (BROKER, "1"), "message.max.bytes"), "2000000");
    check_access_rules(fixture);
    check_groups(client);
    check_share_group(fixture, client);
    check_transactions(fixture, client);
    // A file that the node cannot read causes only a warning if the node can do without it.
    let log = broker.process().output();
    let expected = script::expected_warnings();
    let mut problems = log.lines().filter(|line| line.contains("WARN") || line.contains("ERROR"));
    assert!(problems.all(|line| expected.iter().any(|text| line.contains(text))), "{log}");
    assert_eq!(log.contains("Replayed the journal"), state == KILLED, "{log}");

    let records = [(CHECKED_AT * 1000, b"four".to_vec())];
    let response =
        client.call(9, &produce_request(BatchBuilder::new(), ("events", &[0]), &records));
    let result = &response.responses[0].partition_responses[0];
    assert_eq!((result.error_code, result.base_offset), (0, 3));
    broker.stop();
}

/// Starts a formatted node, restores its bucket and checks the contents.
pub(super) fn restore(fixture: &FixtureNode) {
    let _broker = fixture.node.start();
    let _ = scram_user(fixture).run("topic list", "").ok();
    let restore = format!("restore file://{} --yes", fixture.bucket().display());
    let report = fixture.cli().run(&restore, "").ok();
    // The backup of the high watermarks shows which records were not in the bucket.
    assert!(report.contains("large"), "{report}");
    for section in ["check", "check restored"] {
        script::run(section, 0, &fixture.cli(), None);
    }
}

fn scram_user(fixture: &FixtureNode) -> script::Cli {
    let mechanism = "--sasl-mechanism SCRAM-SHA-256";
    fixture.cli_with(&format!("--user {SCRAM_USER} --password {SCRAM_PASSWORD} {mechanism}"))
}

fn config(client: &mut Client, (resource_type, name): (i8, &str), key: &str) -> String {
    let resources = vec![DescribeConfigsResource {
        resource_type,
        resource_name: name.into(),
        configuration_keys: Some(vec![key.into()]),
    }];
    let response = client.call(4, &describe_configs::Request { resources, ..Default::default() });
    response.results[0].configs[0].value.as_ref().unwrap().to_string()
}

fn check_access_rules(fixture: &FixtureNode) {
    let user = scram_user(fixture);
    assert_eq!(user.run("consume events", "").ok(), "one\ntwo\nthree\n");
    let denied = user.run("consume compacted", "").failed();
    assert!(denied.to_lowercase().contains("authoriz"), "{denied}");
}

fn check_groups(client: &mut Client) {
    let request =
        offset_fetch::Request { group_id: "classic".into(), topics: None, ..Default::default() };
    let offsets = wait_until("the group coordinator has loaded", || {
        Some(client.call(7, &request)).filter(|response| !is_transient(response.error_code))
    });
    assert_eq!(&*offsets.topics[0].name, "events");
    assert_eq!(offsets.topics[0].partitions[0].committed_offset, 2);
    let group_ids = vec!["consumer".into()];
    let request = consumer_group_describe::Request { group_ids, ..Default::default() };
    let member = client.call(0, &request).groups.remove(0).members.remove(0);
    assert_eq!(&*member.member_id, "fixture-member");
    assert_eq!(member.assignment.topic_partitions[0].partitions, [0]);
}

/// The group has accepted the first three of five records.
fn check_share_group(fixture: &FixtureNode, client: &mut Client) {
    let mut member = ShareMember::join(client, fixture.admin(), "jobs", 1);
    assert_eq!(member.take(2, Acknowledge::Accept), [3, 4]);
}

fn check_transactions(fixture: &FixtureNode, client: &mut Client) {
    assert_eq!(&*describe(client, "committed").transaction_state, "CompleteCommit");
    assert_eq!(&*describe(client, "aborted").transaction_state, "CompleteAbort");
    assert_eq!(fixture.cli().run("consume payments", "").ok(), "committed\n");
    // The producer of the open transaction continues with its next sequence number.
    let open = describe(client, "open");
    let id = open.producer_id;
    let epoch = open.producer_epoch;
    let mut producer = Producer { transactional_id: "open".to_owned(), id, epoch, sequence: 1 };
    let records = [(CHECKED_AT * 1000, b"continued".to_vec())];
    assert_eq!(retry_transient(|| producer.append(client, 9, "payments", &records)), 0);
    assert_eq!(retry_transient(|| producer.end(client, 3, true)), 0);
    assert_eq!(&*describe(client, "open").transaction_state, "CompleteCommit");
    wait_until("the transaction is visible", || {
        let values = fixture.cli().run("consume payments", "").ok();
        (values == "committed\nopen\ncontinued\n").then_some(())
    });
    // A repeated request gets the epoch that the first one has created.
    let id = describe(client, "bumped").producer_id;
    let repeated = Producer { id, epoch: 0, ..Producer::uninitialized("bumped") };
    assert_eq!(repeated.init(client, 4).map(|producer| producer.epoch), Ok(1));
}
