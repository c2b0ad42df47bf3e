//! Sources that are unreachable, conflict with the destination or change their history.

use tests::barnabas::Node;
use tests::ports::free_port;

use super::{MIRROR, Pair, Site, assert_contains, lines};
use crate::commands::Doctor;

#[test]
fn an_unusable_source_is_rejected_and_a_dry_run_changes_nothing() {
    let pair = Pair::start();
    let Pair { source, destination, mirror, sources } = &pair;
    source.run("topic create orders");
    assert_contains(mirror.run("create --dry-run --json"), "orders");
    assert_contains(mirror.try_run("create --topics (orders").failed(), "(orders");

    sources.set(MIRROR, &destination.address, &[]);
    assert_contains(mirror.try_run("create").failed(), "own ID");
    let closed = format!("127.0.0.1:{}", free_port());
    sources.set(MIRROR, &closed, &[]);
    assert_contains(mirror.try_run("create").failed(), &closed);
    let file = format!("{}/{MIRROR}.properties", sources.dir());
    std::fs::remove_file(&file).unwrap();
    assert_contains(mirror.try_run("create").failed(), &file);

    assert!(!destination.run("mirror list").contains(MIRROR));
    assert!(!destination.run("topic list").contains("orders"));
}

#[test]
fn a_conflicting_deleted_or_recreated_topic_keeps_its_records_while_others_continue() {
    let mut pair = Pair::mirroring(&["deleted", "healthy", "recreated"]);
    pair.pause();
    let Pair { source, destination, mirror, .. } = &pair;
    destination.run("topic create taken");
    destination.write("taken", 0..10);
    source.run("topic delete deleted recreated --yes");
    source.run("topic create recreated taken");
    for topic in ["recreated", "taken"] {
        source.write(topic, 0..10);
        source.write(topic, 10..20);
    }
    mirror.run("alter --paused=false");
    mirror.wait_for_state("recreated", "failed");
    mirror
        .wait_for("the conflict is reported", |it| it["sync"]["topic_errors"]["taken"].is_string());
    source.write("healthy", 10..20);
    pair.wait_for_copy("healthy");
    for topic in ["deleted", "recreated", "taken"] {
        assert_eq!(destination.run(&format!("consume {topic}")), lines(0..10), "{topic}");
    }
    assert!(!source.run("topic list").contains("deleted"), "the mirror has created a topic");

    let doctor = Doctor::at(&destination.address);
    let texts = ["deleted: the source does not list the topic", "recreated: mirroring has failed"];
    let findings = texts.map(|text| doctor.find(text));
    mirror.run("failover --topics deleted --yes");
    destination.write("deleted", 10..11);
    destination.run("topic delete recreated --yes");
    pair.wait_for_copy("recreated");
    for finding in findings {
        finding.wait_until_gone();
    }
}

#[test]
fn another_cluster_at_the_address_of_the_source_is_not_copied() {
    let mut pair = Pair::mirroring(&["orders"]);
    pair.source.kill();
    let other = Site::start(Node::new().at(&pair.source.address), &pair.sources);
    other.run("topic create orders other");
    other.write("orders", 0..10);
    other.write("orders", 10..20);
    let status = pair.mirror.wait_for("the error names the expected cluster ID", |status| {
        let expected = status["source_cluster_id"].as_str().unwrap();
        status["sync"]["error"].as_str().is_some_and(|error| error.contains(expected))
    });
    assert_eq!(status["topics"].as_array().unwrap().len(), 1, "{status}");
    assert_eq!(pair.destination.log("orders").high_watermark, 10);
}
