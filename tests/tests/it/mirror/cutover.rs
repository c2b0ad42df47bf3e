//! Promotion, failover and failback.

use std::time::Duration;

use protocol_codec::ErrorCode;
use protocol_codec::messages::add_partitions_to_txn::{
    self, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use protocol_codec::records::BatchBuilder;
use tests::cluster::wait_until;
use tests::coordinator::retry_transient;
use tests::mirror::{
    Mirror, committed_offset, read_log, topic_status, wait_for_commit, wait_until_identical,
};
use tests::schedule::{PartitionClient, Record, now_ms};
use tests::transactions::{Producer, produce_request};

use super::{MIRROR, Pair, Site, assert_contains, lines, write};
use crate::commands::{Doctor, run_cli};

/// Returns the error of a write to `orders`, whose message must name the mirror.
fn rejected_write(site: &Site) -> ErrorCode {
    let request = produce_request(BatchBuilder::new(), ("orders", &[0]), &[(now_ms(), vec![0])]);
    let result = site.client().call(9, &request).responses.remove(0).partition_responses.remove(0);
    assert_contains(format!("{result:?}"), MIRROR);
    ErrorCode::from_code(result.error_code).unwrap()
}

/// Begins a transaction with one record in each of these partitions.
pub(super) fn begin(site: &Site, partitions: (&str, &[i32])) -> Producer {
    let client = &mut site.client();
    let mut producer = Producer::start(client, "app");
    let records = [(now_ms(), b"open".to_vec())];
    assert_eq!(
        retry_transient(|| producer.add_partitions(client, 3, partitions.0, partitions.1)),
        0
    );
    assert_eq!(retry_transient(|| producer.append_to(client, 9, partitions, &records)), 0);
    producer
}

#[test]
fn a_promotion_keeps_all_offsets_and_new_producers_are_not_duplicates() {
    let pair = Pair::start();
    let Pair { source, destination, mirror, .. } = &pair;
    source.run("topic create orders empty");
    (0..50).for_each(|offset| source.write("orders", offset..offset + 1));
    source.write("empty", 0..1_000);
    source.run("topic trim empty --before end --yes");
    // The destination has already issued a producer ID.
    destination.run("topic create local");
    destination.write("local", 0..1);
    mirror.run("create");
    pair.wait_for_copy("orders");
    mirror.wait_for("the empty topic has no lag", |status| {
        topic_status(status, "empty")["partitions"][0]["high_watermark"] == 1_000
    });
    assert!(!rejected_write(destination).is_retriable());
    let _ = run_cli(&destination.address, "topic trim orders --before end --yes").failed();

    source.commit("billing", 42);
    mirror.run("promote --no-fence --idle 0s --yes");
    assert_eq!(committed_offset(&destination.address, "billing", ("orders", 0)), Some(42));
    (50..100).for_each(|offset| destination.write("orders", offset..offset + 1));
    assert_eq!(destination.log("orders").batches.len(), 100);
    destination.write("empty", 1_000..1_001);

    source.write("orders", 50..53);
    mirror.wait_for("the forgotten producer is reported", |status| {
        topic_status(status, "orders")["late_offsets"] == 3
    });

    source.run("topic create later");
    let repeated = mirror.try_run("promote --no-fence --idle 0s --yes");
    assert!(repeated.success, "{repeated:?}");
    assert_contains(repeated.stderr, "Made 0 topics writable. 2 topics were already writable.");
    assert!(!destination.run("topic list").contains("later"));
    mirror.run("alter --topics later");
    mirror.wait_for_state("later", "mirroring");
}

#[test]
fn a_promotion_delays_new_producers_until_the_source_is_drained() {
    let pair = Pair::mirroring(&["orders", "busy"]);
    let Pair { source, destination, mirror, .. } = &pair;
    let mut forgotten = PartitionClient::new(&source.address, "busy");
    forgotten.write(&[Record::new("late")]);
    mirror.run("promote --no-fence --idle 5s --yes --no-wait");
    assert!(rejected_write(destination).is_retriable());
    mirror.run("cancel");
    mirror.wait_for_state("orders", "mirroring");

    forgotten.write(&[Record::new("late")]);
    mirror.run("promote --no-fence --idle 5s --yes --no-wait");
    // The open transaction prevents the promotion, however slowly this test writes.
    let mut producer = begin(source, ("orders", &[0]));
    wait_until("the error names the partition that still receives records", || {
        forgotten.write(&[Record::new("late")]);
        let error = mirror.try_run("promote --no-fence --idle 5s --yes --for 2s").failed();
        error.contains("topic busy: the source has not been idle").then_some(())
    });
    let doctor = Doctor::at(&destination.address);
    let busy = std::thread::scope(|scope| {
        let search = scope.spawn(|| {
            doctor.find("topic busy: the promotion is waiting: the source has not been idle")
        });
        wait_until("doctor reports the running producer", || {
            forgotten.write(&[Record::new("late")]);
            search.is_finished().then_some(())
        });
        search.join().unwrap()
    });
    assert!(rejected_write(destination).is_retriable());
    let address = destination.address.clone();
    let moved = std::thread::spawn(move || write(&address, "orders", 21..30));
    source.write("orders", 11..20);
    mirror.wait_for("the promotion names the partition with the transaction", |status| {
        let reason = topic_status(status, "orders")["waiting_for"].to_string();
        reason.contains("orders-0") && reason.contains("transaction")
    });
    let open = doctor.find("the promotion is waiting: partition orders-0 has an open transaction");
    assert_eq!(producer.end(&mut source.client(), 3, true), 0);
    moved.join().unwrap();
    busy.wait_until_gone();
    open.wait_until_gone();
    let expected = [lines(0..10), "open\n".to_owned(), lines(11..20), lines(21..30)];
    assert_eq!(destination.run("consume orders"), expected.concat());
}

#[test]
fn a_failover_aborts_and_lists_open_transactions() {
    let mut pair = Pair::start();
    pair.source.run("topic create orders --partitions 3");
    let producer = begin(&pair.source, ("orders", &[0, 1, 2]));
    pair.mirror.run("create");
    for index in 0..3 {
        wait_until_identical(&pair.source.address, &pair.destination.address, ("orders", index), 0);
    }
    pair.source.kill();
    assert_contains(pair.mirror.run("failover --yes"), &producer.id.to_string());
    for index in 0..3 {
        let log = read_log(&pair.destination.address, ("orders", index), 0);
        assert_eq!((log.last_stable_offset, log.high_watermark), (2, 2));
    }
    pair.destination.write("orders", 2..3);
    assert_eq!(pair.destination.run("consume orders"), lines(2..3));
}

/// A leader sends this request if it has not seen the block of a resync yet.
#[test]
fn a_late_request_adds_no_read_only_topic_to_a_transaction() {
    let pair = Pair::mirroring(&["orders"]);
    let client = &mut pair.destination.client();
    let producer = Producer::start(client, "app");
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: "app".into(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        verify_only: false,
        topics: vec![AddPartitionsToTxnTopic { name: "orders".into(), partitions: vec![0] }],
    };
    let request =
        add_partitions_to_txn::Request { transactions: vec![transaction], ..Default::default() };
    let mut add = || {
        let result = client.call(5, &request).results_by_transaction.remove(0);
        result.topic_results[0].results_by_partition[0].partition_error_code
    };
    assert_eq!(add(), ErrorCode::ConcurrentTransactions.code());
    pair.mirror.run("failover --yes");
    assert_eq!(retry_transient(add), 0);
}

#[test]
fn a_failback_discards_only_the_confirmed_records_of_a_running_producer() {
    let pair = Pair::mirroring(&["orders"]);
    pair.mirror.run("failover --yes");
    pair.source.write("orders", 10..11);
    pair.sources.set("back", &pair.destination.address, &[]);
    let back = Mirror::new("back", &pair.source.address);
    back.run("create");
    let mut client = pair.source.client();
    // The pauses grow, so that the writes hit different steps of the attempts until one succeeds.
    let producer = std::thread::spawn(move || {
        let mut end = 11;
        let mut pause = Duration::from_millis(2);
        loop {
            let records = [(now_ms(), vec![0])];
            let request = produce_request(BatchBuilder::new(), ("orders", &[0]), &records);
            let result = client.call(9, &request).responses.remove(0).partition_responses.remove(0);
            match ErrorCode::from_code(result.error_code).unwrap() {
                ErrorCode::None => end = result.base_offset + 1,
                ErrorCode::PolicyViolation => return end,
                code => assert!(code.is_retriable(), "{code}"),
            }
            pause += pause / 4;
            std::thread::sleep(pause);
        }
    });
    let output = wait_until("the failback begins", || {
        Some(back.try_run("resync --yes --json")).filter(|output| output.success)
    });
    let plan: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
    let confirmed = plan[0]["truncations"][0]["end_offset"].as_i64().unwrap();
    assert!(producer.join().unwrap() <= confirmed, "{plan}");
}

#[test]
fn a_failback_replaces_the_records_and_offsets_after_the_cutover() {
    let pair = Pair::mirroring(&["orders"]);
    let Pair { source: original, destination: standby, .. } = &pair;
    pair.mirror.run("failover --yes");
    original.write("orders", 10..17);
    original.run("consume orders --group billing --from start -n 17");
    original.commit("local", 15);
    standby.write("orders", 10..30);
    standby.commit("billing", 12);

    pair.sources.set("back", &standby.address, &[]);
    let back = Mirror::new("back", &original.address);
    back.run("create");
    assert_contains(back.run("resync --dry-run --json"), "17");
    let _ = back.try_run("resync").failed();
    assert_eq!(original.log("orders").high_watermark, 17);
    let mut producer = begin(original, ("orders", &[0]));
    wait_until("the open transaction prevents the failback", || {
        back.try_run("resync --yes").failed().contains("app has an open transaction").then_some(())
    });
    assert_eq!(committed_offset(&original.address, "local", ("orders", 0)), Some(15));
    assert_eq!(producer.end(&mut original.client(), 3, false), 0);
    wait_until("the failback begins", || back.try_run("resync --yes").success.then_some(()));
    assert_eq!(committed_offset(&original.address, "local", ("orders", 0)), Some(10));
    back.wait_for_state("orders", "mirroring");
    wait_for_commit(&original.address, "billing", ("orders", 0), 12);
    assert_contains(pair.mirror.try_run("resync --yes").failed(), "still mirrors topic orders");
    back.run("promote --idle 0s --yes");
    assert_eq!(original.log("orders"), standby.log("orders"));
    original.write("orders", 30..31);
}
