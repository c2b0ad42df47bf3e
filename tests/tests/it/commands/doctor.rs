//! `barnabas doctor`.

use tests::barnabas::Node;
use tests::client::Client;
use tests::share_member::{ShareMember, begin_at_start};

use super::ask;

#[test]
fn a_healthy_node_is_healthy() {
    let node = Node::new();
    let broker = node.start();
    let answer = ask(&node.bootstrap(), "doctor");
    assert_eq!((&*answer.stdout, answer.success), ("No problems found.\n", true), "{answer:?}");
    broker.stop();
}

#[test]
fn an_advertised_name_that_does_not_resolve_is_found() {
    // No name below `invalid` ever exists (RFC 6761).
    let node = Node::new().with("advertised.listeners", "PLAINTEXT://broker.invalid:9092");
    let broker = node.start();
    let answer = ask(&node.bootstrap(), "doctor --json");
    for part in [r#""check": "addresses""#, "broker.invalid:9092", "advertised.listeners"] {
        assert!(answer.stdout.contains(part), "{part}: {answer:?}");
    }
    assert!(!answer.success);
    broker.stop();
}

#[test]
fn a_share_group_that_loses_its_dead_letters_is_found() {
    let node = Node::new();
    let broker = node.start();
    let bootstrap = node.bootstrap();
    let _ = ask(&bootstrap, "topic create jobs").ok();
    let _ =
        ask(&bootstrap, "config set --group jobs errors.deadletterqueue.topic.name=dlq.none").ok();
    let mut client = Client::connect(&bootstrap);
    begin_at_start(&mut client, "jobs");
    let _member = ShareMember::join(&mut client, Client::connect(&bootstrap), "jobs", 0);
    let said = ask(&bootstrap, "doctor").failed();
    assert!(said.contains("topic dlq.none cannot receive the DLQ records of group jobs"), "{said}");
    broker.stop();
}
