//! The sync of committed offsets.

use protocol_codec::messages::describe_producers::{self, TopicRequest};
use protocol_codec::messages::streams_group_heartbeat::{self, Subtopology, Topology};
use serde_json::{Value, json};
use tests::barnabas::Node;
use tests::cluster::wait_until;
use tests::coordinator::{GROUP_KEY_TYPE, retry_transient, wait_for_coordinator};
use tests::member::Member;
use tests::mirror::{Mirror, committed_offset, topic_status, wait_for_commit};
use tests::schedule::{PartitionClient, Record};
use tests::transactions::Producer;

use super::{Pair, Site, assert_contains, lines};
use crate::commands::{Doctor, run_cli, run_cli_until};

const ORDERS: (&str, i32) = ("orders", 0);

/// Returns a group's part of a mirror's status, or null.
fn group_status(status: &Value, group: &str) -> Value {
    let mut groups = status["sync"]["offsets"]["listed"].as_array().into_iter().flatten();
    groups.find(|entry| entry["group"] == group).cloned().unwrap_or_default()
}

/// Starts a transaction that commits an offset of the group `billing`.
fn begin_commit(site: &Site, offset: (&str, i64)) -> Producer {
    let client = &mut site.client();
    wait_for_coordinator(client, GROUP_KEY_TYPE, "billing");
    let producer = Producer::start(client, "app");
    assert_eq!(retry_transient(|| producer.add_offsets(client, 3, "billing")), 0);
    assert_eq!(retry_transient(|| producer.commit_offset(client, 3, "billing", offset)), 0);
    producer
}

#[test]
fn a_group_that_was_ahead_of_the_mirror_skips_nothing_after_a_failover() {
    let mut pair = Pair::mirroring(&["orders"]);
    pair.source.commit("billing", 20);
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
#[ignore = "needs ten seconds; run ./test full"]
fn a_promotion_waits_for_the_first_commit_of_a_group_in_another_topic() {
    let pair = Pair::mirroring(&["orders", "refunds"]);
    pair.source.commit("billing", 4);
    let mut abandoned = begin_commit(&pair.source, ("refunds", 6));
    assert_contains(
        pair.mirror.try_run("promote --idle 0s --yes").failed(),
        "billing for refunds-0",
    );
    assert_eq!(abandoned.end(&mut pair.source.client(), 3, false), 0);

    // The write delays the promotion until the next transaction has begun.
    pair.source.write("orders", 10..11);
    pair.mirror.run("promote --idle 5s --yes --no-wait");
    let mut producer = begin_commit(&pair.source, ("refunds", 7));
    pair.mirror.wait_for("the promotion names the pending commit", |status| {
        assert_ne!(topic_status(status, "refunds")["state"], "writable");
        let reason = topic_status(status, "refunds")["waiting_for"].to_string();
        reason.contains("billing for refunds-0")
    });
    assert_eq!(producer.end(&mut pair.source.client(), 3, true), 0);
    pair.mirror.wait_for_state("refunds", "writable");
    assert_eq!(committed_offset(&pair.destination.address, "billing", ("refunds", 0)), Some(7));
}

#[test]
fn an_offset_beyond_the_end_of_the_source_delays_nothing() {
    let pair = Pair::mirroring(&["orders"]);
    pair.source.commit("billing", 500);
    pair.mirror.run("wait");
    assert_eq!(committed_offset(&pair.destination.address, "billing", ORDERS), Some(10));
    pair.mirror.run("promote --idle 0s --yes");
    assert_eq!(pair.mirror.wait_for("the status", |_| true)["problems"], json!([]));
}

#[test]
#[ignore = "needs several seconds; run ./test full"]
fn a_promotion_is_refused_if_this_cluster_rejects_the_offsets() {
    let destination = Node::new().with("offset.metadata.max.bytes", "1");
    let pair = Pair::of(Node::new(), destination).with_mirrored(&["orders"]);
    pair.source.commit_with("billing", 4, "a position in another system");
    assert_contains(pair.mirror.try_run("promote --yes").failed(), "OFFSET_METADATA_TOO_LARGE");
    pair.mirror.wait_for_state("orders", "mirroring");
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
        let states =
            ["billing", "both", "manual"].map(|it| group_status(status, it)["state"].clone());
        states == ["diverged", "moved", "diverged"] && offsets["active_in_both"] == 1
    });
    for group in ["billing", "manual"] {
        assert_eq!(committed_offset(&destination.address, group, ORDERS), Some(7), "{group}");
    }
    let twice = Doctor::at(&destination.address).find("stop their members on the source");
    pair.source.kill();
    pair.mirror.wait_for("the source's members are no longer reported", |status| {
        status["sync"]["offsets"]["active_in_both"] == 0
    });
    twice.wait_until_gone();
}

#[test]
fn nothing_is_synced_for_failed_over_topics_and_excluded_groups() {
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

#[test]
fn a_rehearsed_group_blocks_the_promotion_until_it_is_deleted() {
    let pair = Pair::mirroring(&["orders"]);
    let Pair { source, destination, mirror, .. } = &pair;
    assert_eq!(source.run("consume orders --group billing --from start -n 2"), lines(0..2));
    mirror.run("wait --group billing");
    assert_eq!(destination.run("consume orders --group billing -n 1"), lines(2..3));
    assert_contains(
        mirror.try_run("wait --group billing").failed(),
        "already moved to this cluster",
    );

    assert_eq!(source.run("consume orders --group billing -n 5"), lines(2..7));
    for command in ["promote --no-fence --idle 0s --yes", "wait --group billing"] {
        assert_contains(mirror.try_run(command).failed(), "barnabas group delete billing");
    }
    destination.run("group delete billing --yes");
    mirror.run("wait --group billing");
    assert_eq!(destination.run("consume orders --group billing -n 1"), lines(7..8));
    // A group that has really moved does not block the promotion.
    mirror.run("promote --no-fence --idle 5s --yes --no-wait --moved billing");
}

#[test]
fn a_promotion_needs_evidence_that_a_group_has_moved() {
    let pair = Pair::mirroring(&["orders", "logs"]);
    let Pair { source, destination, mirror, .. } = &pair;
    let groups = ["batch", "rehearsed", "running", "waiting"];
    groups.iter().for_each(|group| source.commit(group, 2));
    for group in groups {
        wait_for_commit(&destination.address, group, ORDERS, 2);
        destination.commit(group, 5);
    }
    for (group, site) in [("running", destination), ("waiting", source)] {
        Member::new(group, "member", "orders").heartbeat(&mut site.client());
    }
    // None of the groups has read this topic.
    mirror.run("promote --idle 0s --yes --topics logs --no-wait");

    let refusal = mirror.try_run("promote --idle 0s --yes --moved waiting").failed();
    assert_contains(&refusal, "members on the source: waiting;");
    assert_contains(&refusal, "that have moved: --moved batch --moved rehearsed");
    assert!(!refusal.contains("running"), "{refusal}");

    destination.run("group delete rehearsed waiting --yes");
    let output = mirror.try_run("promote --idle 0s --yes --moved batch");
    assert!(output.success, "{output:?}");
    assert_contains(output.stderr, "in this cluster: batch, running.");
    let offsets = groups.map(|group| committed_offset(&destination.address, group, ORDERS));
    assert_eq!(offsets, [5, 2, 5, 2].map(Some));
}

#[test]
fn a_rehearsed_group_continues_from_the_offset_of_the_source_after_a_failover() {
    let mut pair = Pair::mirroring(&["orders", "refunds"]);
    for group in ["billing", "shipping", "untouched"] {
        pair.source.commit(group, 2);
        wait_for_commit(&pair.destination.address, group, ORDERS, 2);
    }
    assert_eq!(pair.destination.run("consume orders --group billing -n 8"), lines(2..10));
    pair.destination.run("group seek billing --topic refunds --to 9 --yes");
    pair.destination.commit("shipping", 9);
    pair.source.commit("shipping", 4);
    pair.mirror.wait_for("the rehearsals", |it| {
        ["billing", "shipping"].map(|group| group_status(it, group)["state"].clone())
            == ["moved", "diverged"]
    });
    assert_contains(run_cli(&pair.destination.address, "doctor").stdout, "not synced: billing;");

    pair.source.kill();
    pair.mirror.wait_for("the outage", |it| group_status(it, "billing")["state"] == "unknown");
    let Pair { destination, mirror, .. } = &pair;
    let plan = mirror.run("failover --dry-run");
    assert_eq!(committed_offset(&destination.address, "billing", ORDERS), Some(10));
    mirror.run("failover --yes");
    assert_eq!(destination.run("consume orders --group billing -n 1"), lines(2..3));
    assert_eq!(destination.run("consume orders --group shipping -n 1"), lines(4..5));
    assert_eq!(committed_offset(&destination.address, "billing", ("refunds", 0)), Some(-1));
    assert_contains(plan, "offsets on the source: billing, shipping.");

    mirror.run("failover --yes");
    assert_eq!(committed_offset(&destination.address, "billing", ORDERS), Some(3));
}

#[test]
fn a_failover_rewinds_no_group_below_the_log_start_offset() {
    let mut pair = Pair::mirroring(&["orders"]);
    pair.source.commit("billing", 2);
    wait_for_commit(&pair.destination.address, "billing", ORDERS, 2);
    pair.destination.commit("billing", 7);
    pair.source.run("topic trim orders --before 5 --yes");
    wait_until("the mirror has deleted the records", || {
        (pair.destination.run("consume orders") == lines(5..10)).then_some(())
    });
    pair.source.kill();
    pair.mirror.run("failover --yes");
    assert_eq!(committed_offset(&pair.destination.address, "billing", ORDERS), Some(5));
}

#[test]
fn a_failover_rewinds_only_rehearsals_even_after_a_restart() {
    let mut pair = Pair::mirroring(&["orders"]);
    let groups = ["batch", "rehearsed", "running", "only-here"];
    for group in &groups[..3] {
        pair.source.commit(group, 2);
        wait_for_commit(&pair.destination.address, group, ORDERS, 2);
    }
    pair.source.kill();
    groups.iter().for_each(|group| pair.destination.commit(group, 7));
    pair.destination.restart();
    let Pair { destination, mirror, .. } = &pair;
    wait_for_commit(&destination.address, "running", ORDERS, 7);
    Member::new("running", "member", "orders").heartbeat(&mut destination.client());

    let output = mirror.try_run("failover --yes --moved batch");
    assert!(output.success, "{output:?}");
    assert_contains(output.stderr, "keep their offsets: running.");
    let offsets = groups.map(|group| committed_offset(&destination.address, group, ORDERS));
    assert_eq!(offsets, [7, 2, 7, 7].map(Some));
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn a_failover_rewinds_a_rehearsed_share_group() {
    let mut pair = Pair::mirroring(&["orders"]);
    pair.source.run("group seek workers --share --topic orders --to 4 --yes");
    pair.mirror.run("wait --group workers");
    let consume = |site: &Site| site.run("consume orders --share-group workers -n 6");
    assert_eq!(consume(&pair.destination), lines(4..10));
    pair.source.kill();
    pair.mirror.run("failover --yes");
    pair.destination.write("orders", 10..20);
    assert_eq!(consume(&pair.destination), lines(4..10));
}

#[test]
fn a_rehearsal_without_progress_is_synced_again() {
    let pair = Pair::mirroring(&["orders"]);
    pair.source.commit("billing", 4);
    wait_for_commit(&pair.destination.address, "billing", ORDERS, 4);
    pair.destination.commit("billing", 4);
    pair.source.commit("billing", 9);
    wait_for_commit(&pair.destination.address, "billing", ORDERS, 9);
}

#[test]
fn waiting_for_a_group_covers_its_members_and_its_pending_first_commits() {
    let pair = Pair::mirroring(&["orders", "refunds"]);
    let Pair { source, destination, mirror, .. } = &pair;
    source.run("consume orders --group billing --from start -n 4");
    source.commit("running", 4);
    Member::new("running", "member", "orders").heartbeat(&mut source.client());
    for group in ["billing", "running"] {
        wait_for_commit(&destination.address, group, ORDERS, 4);
    }
    assert_contains(mirror.try_run("wait --group running --for 1ms").failed(), "still has members");

    let mut producer = begin_commit(source, ("refunds", 7));
    let refusal = mirror.try_run("wait --group billing --for 1ms").failed();
    assert_contains(
        refusal,
        "billing for refunds-0 is not synced, because its transaction is open",
    );
    assert_eq!(producer.end(&mut source.client(), 3, true), 0);
    mirror.run("wait --group billing");
    assert_eq!(committed_offset(&destination.address, "billing", ("refunds", 0)), Some(7));
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn the_output_of_a_transaction_is_not_promoted_before_its_input_offsets() {
    let source = Node::new().with("producer.id.expiration.check.interval.ms", "10");
    let pair = Pair::of(source, Node::new()).with_mirrored(&["orders", "invoices", "logs"]);
    let Pair { source, destination, mirror, .. } = &pair;
    let mut producer = begin_commit(source, ("orders", 10));
    let client = &mut source.client();
    assert_eq!(retry_transient(|| producer.add_partition(client, 3, "invoices")), 0);
    assert_eq!(producer.append(client, 9, "invoices", &[(0, b"invoice".to_vec())]), 0);
    assert_eq!(producer.end(client, 3, true), 0);
    pair.wait_for_copy("invoices");
    // After the first large batch, the rate limit delays the others for longer than the timeout of a test.
    mirror.run("alter --rate-limit 1KB");
    let mut orders = PartitionClient::new(&source.address, "orders");
    for _ in 10..30 {
        orders.write(&[Record::new("x".repeat(500_000))]);
    }
    source.commit("billing", 30);

    let refusal = mirror.try_run("promote --no-fence --idle 0s --yes --topics invoices").failed();
    assert_contains(refusal, "billing has read orders-0 up to offset 30");

    source.run("config set --all-brokers producer.id.expiration.ms=1");
    let topics = vec![TopicRequest { name: "invoices".into(), partition_indexes: vec![0] }];
    let request = describe_producers::Request { topics };
    wait_until("the source has forgotten the producer", || {
        client.call(0, &request).topics[0].partitions[0].active_producers.is_empty().then_some(())
    });
    let refusal = mirror.try_run("promote --no-fence --idle 0s --yes --topics invoices").failed();
    assert_contains(refusal, "billing has read orders-0 up to offset 30");
    // No transaction has written to this topic.
    mirror.run("promote --no-fence --idle 0s --yes --topics logs");
    mirror.run("alter --rate-limit 0");
    mirror.run("wait");
    mirror.run("promote --no-fence --idle 0s --yes --topics invoices");
    assert_eq!(committed_offset(&destination.address, "billing", ORDERS), Some(30));
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn a_group_that_is_left_behind_is_reported_and_can_still_move() {
    let pair = Pair::mirroring(&["orders"]);
    let Pair { source, destination, mirror, .. } = &pair;
    for group in ["forgotten", "stopped"] {
        source.run(&format!("consume orders --group {group} --from start -n 2"));
    }
    mirror.run("promote --no-fence --idle 0s --yes");
    destination.write("orders", 10..12);
    Member::new("stopped", "member", "orders").heartbeat(&mut destination.client());
    mirror.wait_for("a round has followed the promotion", |status| {
        group_status(status, "stopped")["state"] == "moved"
    });

    source.commit("forgotten", 8);
    let status = mirror.wait_for("the group is left behind", |status| {
        group_status(status, "forgotten")["is_left_behind"] == true
    });
    assert_eq!(status["sync"]["offsets"]["left_behind"], 1);
    assert!(group_status(&status, "forgotten")["source"]["commit_age_ms"].is_u64());
    assert_contains(mirror.try_run("describe").stdout, "promoted topics: forgotten;");
    let left_behind = Doctor::at(&destination.address).find("move them, or delete them");

    mirror.run("wait --group forgotten");
    assert_eq!(destination.run("consume orders --group forgotten -n 4"), lines(8..12));
    mirror.wait_for("the group has moved", |status| status["sync"]["offsets"]["left_behind"] == 0);
    left_behind.wait_until_gone();

    // Offset 11 identifies different records in the two clusters.
    source.write("orders", 10..11);
    source.commit("late", 11);
    assert_contains(mirror.try_run("wait --group late").failed(), "the cutover was at 10");
    wait_for_commit(&destination.address, "late", ORDERS, 10);
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn a_share_group_keeps_its_backlog_and_its_configs() {
    let mut pair = Pair::mirroring(&["orders"]);
    pair.source.run("config set --group workers share.delivery.count.limit=3");
    for offset in [2, 4] {
        pair.source.run(&format!("group seek workers --topic orders --to {offset} --yes"));
        pair.mirror.run("wait --group workers");
    }
    let configs = pair.destination.run("config get --group workers");
    assert_contains(configs, "share.delivery.count.limit");
    assert_eq!(pair.destination.run("consume orders --share-group workers -n 6"), lines(4..10));

    // Neither a restart nor a reset by the operator hands the group back to the source.
    pair.destination.run("group seek workers --to 1 --yes");
    pair.destination.restart();
    pair.mirror
        .wait_for("the group has moved", |it| group_status(it, "workers")["state"] == "moved");
    pair.source.run("group seek workers --to 6 --yes");
    assert_contains(pair.mirror.try_run("wait --group workers").failed(), "in both clusters");
    assert_eq!(pair.destination.run("consume orders --share-group workers -n 9"), lines(1..10));
}

#[test]
fn a_seek_gives_a_group_that_is_not_synced_yet_its_type_on_the_source() {
    let mut pair = Pair::mirroring(&["orders"]);
    pair.pause();
    pair.source.run("group seek workers --share --topic orders --to 2 --yes");
    pair.source.commit("billing", 2);
    for group in ["workers", "billing"] {
        pair.destination.run(&format!("group seek {group} --topic orders --to 7 --yes"));
    }
    assert_eq!(pair.destination.run("consume orders --share-group workers -n 3"), lines(7..10));
    assert_eq!(committed_offset(&pair.destination.address, "billing", ORDERS), Some(7));
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn a_consumer_that_commits_the_same_offset_on_the_source_is_left_behind() {
    let pair = Pair::mirroring(&["orders"]);
    assert_unchanged_commits_are_reported(&pair.source.address, &pair.destination, &pair.mirror);
}

/// Promotes the mirror, whose topic `orders` must have at least four records.
pub(super) fn assert_unchanged_commits_are_reported(source: &str, site: &Site, mirror: &Mirror) {
    let commit = |group: &str| {
        let _ = run_cli(source, &format!("group seek {group} --topic orders:0 --to 4 --yes")).ok();
    };
    ["forgotten", "stopped", "stray"].into_iter().for_each(commit);
    mirror.run("promote --idle 0s --yes");
    site.commit("stray", 2);
    for (count, group) in [(1, "forgotten"), (2, "stray")] {
        let status = mirror.wait_for("the group is left behind", |status| {
            commit(group);
            group_status(status, group)["is_left_behind"] == true
        });
        assert_eq!(status["sync"]["offsets"]["left_behind"], count);
    }
    site.commit("forgotten", 3);
    mirror.wait_for("the group has moved", |status| status["sync"]["offsets"]["left_behind"] == 1);
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn a_share_group_follows_a_failover_and_a_failback() {
    let pair = Pair::mirroring(&["orders"]);
    let Pair { source: original, destination: standby, mirror, .. } = &pair;
    let consume =
        |site: &Site, n| site.run(&format!("consume orders --share-group workers -n {n}"));
    original.run("group seek workers --share --topic orders --to 4 --yes");
    mirror.run("wait --group workers");
    mirror.run("failover --yes");
    original.write("orders", 10..13);
    assert_eq!(consume(original, 9), lines(4..13));
    standby.write("orders", 10..15);
    assert_eq!(consume(standby, 11), lines(4..15));
    standby.write("orders", 15..20);

    pair.sources.set("back", &standby.address, &[]);
    let back = Mirror::new("back", &original.address);
    back.run("create");
    assert_contains(back.try_run("resync --yes").failed(), "--topic orders:0 --to 10");
    original.run("group seek workers --topic orders:0 --to 10 --yes");
    back.run("resync --yes");
    back.wait_for_state("orders", "mirroring");
    back.run("wait --group workers");
    back.run("promote --idle 0s --yes");
    assert_eq!(consume(original, 5), lines(15..20));
}

/// Joins the streams group `counting`, which reads `orders`.
fn join_streams_group(site: &Site) {
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["orders".into()],
        ..Default::default()
    };
    let request = streams_group_heartbeat::Request {
        group_id: "counting".into(),
        member_id: "member".into(),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { subtopologies: vec![subtopology], ..Default::default() }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some("process".into()),
        client_tags: Some(Vec::new()),
        ..Default::default()
    };
    let response = site.client().call(1, &request);
    assert_eq!(response.error_code, 0, "{response:?}");
}

#[test]
fn consumer_and_streams_groups_keep_their_offsets_and_configs() {
    let pair = Pair::mirroring(&["orders"]);
    let groups = [("billing", "consumer"), ("counting", "streams")];
    let join = |site: &Site| {
        Member::new("billing", "member", "orders").heartbeat(&mut site.client());
        join_streams_group(site);
    };
    for (group, kind) in groups {
        pair.source.commit(group, 4);
        pair.source.run(&format!("config set --group {group} {kind}.session.timeout.ms=51234"));
    }
    join(&pair.source);
    for (group, _) in groups {
        run_cli_until(&pair.destination.address, &format!("config get --group {group}"), "51234");
        wait_for_commit(&pair.destination.address, group, ORDERS, 4);
    }
    // The copied offsets belong to classic groups, which the first members replace.
    join(&pair.destination);
    pair.mirror.wait_for("both groups run", |it| it["sync"]["offsets"]["active_in_both"] == 2);
    for (group, _) in groups {
        assert_eq!(committed_offset(&pair.destination.address, group, ORDERS), Some(4));
    }
}
