//! `readiness` and `wait` report success only after a current observation of the source.

use protocol_codec::records::BatchBuilder;
use serde_json::{Value, json};
use tests::cluster::wait_until;
use tests::coordinator::retry_transient;
use tests::member::Member;
use tests::mirror::topic_status;
use tests::transactions::{Producer, produce_request};

use super::{Pair, assert_contains};
use crate::commands::{Doctor, run_cli_until};

/// Waits until the output of `readiness --json` meets a condition, and returns it.
fn wait_for(pair: &Pair, options: &str, is_met: impl Fn(&Value) -> bool) -> Value {
    wait_until(&format!("readiness {options} has the expected result"), || {
        let output = pair.mirror.try_run(&format!("readiness --json {options}"));
        let report: Value = serde_json::from_str(&output.stdout).unwrap();
        assert_eq!(report["is_ready"], output.success, "{output:?}");
        is_met(&report).then_some(report)
    })
}

#[test]
fn a_source_that_was_only_just_observed_is_not_known_to_be_unused() {
    let pair = Pair::mirroring(&["orders"]);
    assert_contains(pair.mirror.try_run("readiness").failed(), "observed for less than 300 s");
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn readiness_names_the_producers_on_the_source_until_they_are_idle() {
    let pair = Pair::mirroring(&["orders", "refunds", "archive"]);
    wait_for(&pair, "--idle 1ms", |it| it["is_ready"] == true);

    let client = &mut pair.source.client();
    let mut producer = Producer::start(client, "checkout");
    assert_eq!(retry_transient(|| producer.add_partition(client, 3, "orders")), 0);
    let records = [(0, b"dated 1970".to_vec())];
    assert_eq!(producer.append(client, 9, "orders", &records), 0);
    let request = produce_request(BatchBuilder::new(), ("refunds", &[0]), &records);
    assert_eq!(client.call(9, &request).responses[0].partition_responses[0].error_code, 0);
    let report = wait_for(&pair, "", |it| {
        topic_status(it, "orders")["source"]["producers"] == json!(["checkout (open transaction)"])
    });
    assert_eq!(topic_status(&report, "refunds")["source"]["producers"], json!(["unidentified"]));
    assert_contains(&report["problems"], "2 topic(s) have producers on the source");

    wait_for(&pair, "--idle 1ms --exclude orders", |it| it["is_ready"] == true);
    assert_contains(pair.mirror.try_run("readiness --idle 1ms").failed(), "checkout");
    assert_eq!(producer.end(client, 3, true), 0);
    wait_for(&pair, "--idle 1ms", |it| it["is_ready"] == true);
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn readiness_follows_a_producer_and_a_group_to_the_destination() {
    let mut pair = Pair::mirroring(&["orders", "refunds"]);
    pair.source.commit("billing", 4);
    let mut member = Member::new("billing", "member", "orders");
    member.heartbeat(&mut pair.source.client());
    let report = wait_for(&pair, "--topics orders", |it| it["groups"][0]["location"] == "source");
    assert_contains(
        &report["problems"],
        "1 group(s) run on the source; stop or move them: billing",
    );

    pair.mirror.run("promote --fence --topics refunds");
    pair.destination.write("refunds", 10..11);
    let report = wait_for(&pair, "--topics refunds", |it| {
        it["topics"][0]["destination"]["producers"].to_string().contains("producer ")
    });
    assert_eq!(report["topics"][0]["source"]["producers"], json!([]));
    member.heartbeat(&mut pair.source.client());
    run_cli_until(&pair.destination.address, "doctor", "1 group(s) ran on the source");

    pair.source.kill();
    let report = wait_for(&pair, "--idle 1ms --topics refunds", |it| it["is_ready"] == false);
    assert_eq!(topic_status(&report, "refunds")["location"], "unknown");
}

#[test]
fn the_first_commit_of_a_new_group_counts_as_activity() {
    let pair = Pair::mirroring(&["orders"]);
    pair.mirror.run("wait");
    pair.source.commit("nightly-report", 4);
    let report = wait_for(&pair, "", |it| it["groups"][0]["group"] == "nightly-report");
    assert_eq!(report["groups"][0]["location"], "source");
}

#[test]
fn wait_includes_a_new_topic_and_fails_if_the_mirror_copies_nothing() {
    let pair = Pair::mirroring(&["orders"]);
    pair.source.run("topic create refunds");
    pair.source.write("refunds", 0..3);
    pair.mirror.run("wait");
    assert_contains(pair.destination.run("consume refunds"), "2\n");
    pair.mirror.run("pause");
    assert_contains(pair.mirror.try_run("wait --for 5s").failed(), "cannot catch up");
    pair.mirror.run("failover --yes");
    pair.mirror.run("resume");
    pair.source.write("orders", 10..12);
    assert_contains(pair.mirror.try_run("wait --for 5s").failed(), "no longer copies");
}

#[test]
fn readiness_reports_a_topic_that_appears_on_the_source_after_the_last_promotion() {
    let pair = Pair::mirroring(&["orders"]);
    pair.mirror.run("alter --exclude scratch");
    pair.mirror.run("promote --fence");
    // The conflict keeps a sync that began before the promotion from adding the topic.
    pair.destination.run("topic create late");
    pair.source.run("topic create late scratch");
    let report = pair.mirror.try_run("readiness --idle 1ms").failed();
    assert_contains(&report, "1 topic(s) exist on the source but are not mirrored");
    assert_contains(&report, "exclude them: late\n");

    let doctor = Doctor::at(&pair.destination.address);
    let finding = doctor.find("of the source are not mirrored: late");
    let _ = finding.try_run_at(&pair.destination.address, "mirror readiness", "").failed();
    pair.mirror.run("alter --exclude late|scratch");
    finding.wait_until_gone();
}
