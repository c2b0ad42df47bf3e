//! The clients that are left on the source: who is named, what `wait` reports, and whose writes a promotion may fail.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use protocol_codec::records::BatchBuilder;
use tests::cluster::wait_until;
use tests::coordinator::retry_transient;
use tests::member::Member;
use tests::mirror::topic_status;
use tests::schedule::{PartitionClient, Record};
use tests::transactions::{Producer, produce_request};

use super::{Pair, assert_contains};
use crate::commands::{Doctor, run_cli_until};

/// Returns the reasons why the source is not known to be unused now.
fn obstacles(pair: &Pair, options: &str) -> String {
    pair.mirror.try_run(&format!("wait --for 0s {options}")).failed()
}

#[test]
fn a_source_that_was_only_just_observed_is_not_known_to_be_unused() {
    let pair = Pair::start();
    pair.source.run("topic create orders");
    pair.mirror.run("create");
    assert_contains(
        obstacles(&pair, "--idle 5m"),
        "orders: the source has been observed for less than 5 min",
    );
}

#[test]
fn the_producers_on_the_source_are_named_until_they_are_idle() {
    let pair = Pair::mirroring(&["orders", "refunds", "archive"]);
    pair.mirror.run("wait --idle 1ms");

    let client = &mut pair.source.client();
    let mut producer = Producer::start(client, "checkout");
    assert_eq!(retry_transient(|| producer.add_partition(client, 3, "orders")), 0);
    let records = [(0, b"dated 1970".to_vec())];
    assert_eq!(producer.append(client, 9, "orders", &records), 0);
    let request = produce_request(BatchBuilder::new(), ("refunds", &[0]), &records);
    assert_eq!(client.call(9, &request).responses[0].partition_responses[0].error_code, 0);
    let reasons = obstacles(&pair, "--idle 5m");
    assert_contains(&reasons, "orders: producers use the source; stop checkout (");
    assert_contains(&reasons, "refunds: producers use the source; stop unidentified (");

    pair.mirror.run("wait --idle 1ms --exclude orders");
    assert_contains(obstacles(&pair, "--idle 1ms"), "open transaction");
    assert_eq!(producer.end(client, 3, true), 0);
    pair.mirror.run("wait --idle 1ms");
}

#[test]
fn a_promotion_names_a_running_producer_and_the_fenced_topic_is_never_idle() {
    let pair = Pair::mirroring(&["orders"]);
    let mut producer = PartitionClient::new(&pair.source.address, "orders");
    producer.write(&[Record::new("running")]);
    let refusal = pair.mirror.try_run("promote --idle 0s").failed();
    assert_contains(&refusal, "PRODUCER ON THE SOURCE");
    assert_contains(&refusal, "confirmation required");
    producer.write(&[Record::new("still running")]);

    pair.mirror.run("promote --idle 0s --yes");
    assert_contains(
        pair.mirror.try_run("wait --idle 1ms").failed(),
        "rejected writes cannot be seen",
    );
    assert_eq!(pair.mirror.wait_for_state("orders", "writable")["source"], "fenced");
}

#[test]
#[ignore = "needs a minute; run ./test full"]
fn a_promotion_fails_no_write_of_a_slow_producer() {
    let pair = Pair::mirroring(&["orders"]);
    let has_moved = AtomicBool::new(false);
    thread::scope(|scope| {
        // Each write asserts that it succeeds.
        let slow = scope.spawn(|| {
            let mut producer = PartitionClient::new(&pair.source.address, "orders");
            while !has_moved.load(Ordering::SeqCst) {
                producer.write(&[Record::new("slow")]);
                thread::sleep(Duration::from_secs(8));
            }
        });
        pair.mirror
            .wait_for("the pause is known", |status| status.to_string().contains("pauses for"));
        pair.mirror.run("promote --yes --no-wait");
        let end = pair.source.log("orders").high_watermark;
        wait_until("the producer has written twice more", || {
            (pair.source.log("orders").high_watermark > end + 1 || slow.is_finished()).then_some(())
        });
        has_moved.store(true, Ordering::SeqCst);
        assert_contains(
            &pair.mirror.wait_for_state("orders", "promoting")["waiting_for"],
            "stop or move producer",
        );
    });
    pair.mirror.run("promote --yes");
    assert_eq!(pair.destination.log("orders"), pair.source.log("orders"));
}

#[test]
fn a_group_on_the_source_is_reported_until_the_source_is_lost() {
    let mut pair = Pair::mirroring(&["orders", "refunds"]);
    pair.source.commit("billing", 4);
    let mut member = Member::new("billing", "member", "orders");
    member.heartbeat(&mut pair.source.client());
    assert_contains(
        obstacles(&pair, "--idle 1ms --topics orders"),
        "group billing: consumers use the source",
    );

    pair.mirror.run("promote --no-fence --idle 0s --yes --topics refunds");
    pair.mirror.run("wait --idle 1ms --topics refunds");
    member.heartbeat(&mut pair.source.client());
    run_cli_until(&pair.destination.address, "doctor", "have run on the source recently: billing");

    pair.source.kill();
    let _ = obstacles(&pair, "--idle 1ms --topics refunds");
    assert_eq!(pair.mirror.wait_for_state("refunds", "writable")["source"], "unknown");
}

#[test]
fn the_first_commit_of_a_new_group_counts_as_activity() {
    let pair = Pair::mirroring(&["orders"]);
    pair.mirror.run("wait");
    pair.source.commit("nightly-report", 4);
    assert_contains(
        obstacles(&pair, "--idle 5m"),
        "group nightly-report: consumers use the source",
    );
}

#[test]
fn wait_includes_a_new_topic_and_fails_if_the_mirror_copies_nothing() {
    let pair = Pair::mirroring(&["orders"]);
    pair.source.run("topic create refunds");
    pair.source.write("refunds", 0..3);
    pair.mirror.run("wait");
    assert_contains(pair.destination.run("consume refunds"), "2\n");
    pair.mirror.run("alter --paused");
    assert_contains(pair.mirror.try_run("wait --for 5s").failed(), "cannot catch up");
    pair.mirror.run("failover --yes");
    pair.mirror.run("alter --paused=false");
    pair.source.write("orders", 10..12);
    assert_contains(pair.mirror.try_run("wait --for 5s").failed(), "no longer copies");
}

#[test]
fn a_topic_that_is_created_during_a_promotion_is_named() {
    let pair = Pair::mirroring(&["orders"]);
    pair.mirror.run("promote --idle 1h --yes --no-wait");
    thread::scope(|scope| {
        let promotion = scope.spawn(|| pair.mirror.try_run("promote --yes"));
        pair.mirror.wait_for("the command has begun", |status| status["version"] == 2);
        pair.source.run("topic create refunds");
        pair.mirror
            .wait_for("the topic is mirrored", |status| !topic_status(status, "refunds").is_null());
        pair.mirror.run("promote --idle 0s --yes --topics orders");
        assert_contains(promotion.join().unwrap().failed(), "are still read-only: refunds;");
    });
}

#[test]
fn a_promotion_fails_if_its_topic_is_deleted() {
    let pair = Pair::mirroring(&["orders"]);
    thread::scope(|scope| {
        let promotion = scope.spawn(|| pair.mirror.try_run("promote --no-fence --idle 1h --yes"));
        pair.mirror.wait_for_state("orders", "promoting");
        pair.mirror.run("alter --exclude orders");
        pair.destination.run("topic delete orders --yes");
        assert_contains(promotion.join().unwrap().failed(), "has failed or was cancelled: orders;");
    });
}

#[test]
fn a_topic_that_appears_on_the_source_after_the_last_promotion_is_reported() {
    let pair = Pair::mirroring(&["orders"]);
    pair.mirror.run("alter --exclude scratch");
    pair.mirror.run("promote --idle 0s --yes");
    // This command waits for a sync that has begun after the promotion.
    let _ = obstacles(&pair, "--idle 1ms");
    pair.source.run("topic create late scratch");
    assert_contains(
        obstacles(&pair, "--idle 1ms"),
        "topic late: the source has the topic, but the mirror has ended",
    );
    Doctor::at(&pair.destination.address).fix("the mirror has ended", "mirror alter", "");
    pair.mirror.wait_for_state("late", "mirroring");
}
