//! The sync of committed offsets.

use serde_json::json;
use tests::coordinator::retry_transient;
use tests::member::Member;
use tests::mirror::{committed_offset, topic_status, wait_for_commit};
use tests::transactions::Producer;

use super::{Pair, lines};

const ORDERS: (&str, i32) = ("orders", 0);

#[test]
fn a_group_that_was_ahead_of_the_mirror_skips_nothing_after_a_failover() {
    let mut pair = Pair::mirroring(&["orders"]);
    pair.source.commit("billing", 20);
    pair.mirror.wait_for("the group is behind", |it| {
        it["sync"]["offsets"]["behind"] == json!(["billing"])
    });
    wait_for_commit(&pair.destination.address, "billing", ORDERS, 10);
    pair.source.write("orders", 10..30);
    wait_for_commit(&pair.destination.address, "billing", ORDERS, 20);

    pair.source.commit("billing", 80);
    wait_for_commit(&pair.destination.address, "billing", ORDERS, 30);
    pair.pause();
    pair.source.write("orders", 30..80);
    pair.mirror.run("failover --yes");
    pair.destination.write("orders", 30..130);
    assert_eq!(pair.destination.run("consume orders --group billing -n 100"), lines(30..130));
}

#[test]
fn a_promotion_waits_for_the_first_commit_of_a_group_in_another_topic() {
    let pair = Pair::mirroring(&["orders", "refunds"]);
    pair.source.commit("billing", 4);
    let client = &mut pair.source.client();
    let mut producer = Producer::start(client, "app");
    assert_eq!(retry_transient(|| producer.add_offsets(client, 3, "billing")), 0);
    assert_eq!(retry_transient(|| producer.commit_offset(client, 3, "billing", ("refunds", 7))), 0);

    pair.mirror.run("promote --fence --no-wait");
    pair.mirror.wait_for("the promotion names the pending commit", |status| {
        assert_ne!(topic_status(status, "refunds")["state"], "stopped");
        let reason = status["sync"]["waiting_for"]["refunds"].as_str().unwrap_or_default();
        reason.contains("billing for refunds-0")
    });
    assert_eq!(producer.end(client, 3, true), 0);
    pair.mirror.wait_for_state("refunds", "stopped");
    assert_eq!(committed_offset(&pair.destination.address, "billing", ("refunds", 0)), Some(7));
}

#[test]
fn a_group_that_has_moved_is_never_overwritten() {
    let mut pair = Pair::mirroring(&["orders"]);
    assert_eq!(pair.source.run("consume orders --group billing --from start -n 4"), lines(0..4));
    wait_for_commit(&pair.destination.address, "billing", ORDERS, 4);
    assert_eq!(pair.destination.run("consume orders --group billing -n 3"), lines(4..7));
    pair.destination.commit("manual", 7);
    pair.destination.restart();

    let Pair { source, destination, mirror, .. } = &pair;
    for group in ["billing", "manual", "both"] {
        source.commit(group, 9);
    }
    wait_for_commit(&destination.address, "both", ORDERS, 9);
    for site in [source, destination] {
        Member::new("both", "member", "orders").heartbeat(&mut site.client());
    }
    mirror.wait_for("the groups are reported", |status| {
        let offsets = &status["sync"]["offsets"];
        offsets["moved"] == json!(["billing", "both", "manual"])
            && offsets["active_in_both"] == json!(["both"])
    });
    for group in ["billing", "manual"] {
        assert_eq!(committed_offset(&destination.address, group, ORDERS), Some(7), "{group}");
    }
    pair.source.kill();
    pair.mirror.wait_for("the source's members are no longer reported", |status| {
        status["sync"]["offsets"]["active_in_both"] == json!([])
    });
}

#[test]
fn nothing_is_synced_for_stopped_topics_and_excluded_groups() {
    let pair = Pair::mirroring(&["orders", "stopped"]);
    pair.mirror.run("alter --exclude-groups private");
    pair.mirror.run("failover --topics stopped --yes");
    // The second offset shows that the round with the first one has ended, and that a rewind is synced.
    for offset in [8, 3] {
        for group in ["private", "billing"] {
            pair.source.run(&format!(
                "group seek {group} --topic orders --topic stopped --to {offset} --yes"
            ));
        }
        wait_for_commit(&pair.destination.address, "billing", ORDERS, offset);
    }
    wait_for_commit(&pair.destination.address, "billing", ("stopped", 0), -1);
    wait_for_commit(&pair.destination.address, "private", ORDERS, -1);
}
