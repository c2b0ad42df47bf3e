//! `barnabas doctor`.

use tests::barnabas::Node;

use super::ask;

#[test]
fn a_healthy_node_is_healthy() {
    let node = Node::new();
    let broker = node.start();
    let answer = ask(&node.bootstrap(), "doctor");
    assert_eq!((&*answer.stdout, answer.success), ("Nothing is wrong.\n", true), "{answer:?}");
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
