//! "Starting from a backup of the disks" and "Undo a restore".

use serde_json::json;
use tests::coordinator::retry_transient;
use tests::registry::{Registry, avro_record};
use tests::runbook::read_all;
use tests::transactions::Producer;

use super::*;
use crate::tiered::restore::contents::has_object;

const LATER: Partition<'_> = ("later", 0);

#[test]
fn a_cluster_on_old_disks_takes_its_tiered_topics_from_the_bucket() {
    let bucket = TestBucket::directory();
    let disks = tempfile::tempdir().unwrap();
    let mut cluster = tiered_cluster(&bucket, &[]);
    let bootstrap = cluster.bootstrap();
    create_orders(&cluster);
    create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), "local", 1, &[]);
    produce(&mut connect_to_leader(&cluster, ("local", 0)), ("local", 0), 0..10);
    upload(&cluster, 0..10);
    assert!(restore(&bootstrap, &bucket, "--reclaim --yes --force").failed().contains("but here"));
    cluster.stop_together(&NODES);
    for id in NODES {
        copy(&cluster.data_of(id), &disks.path().join(id.to_string()));
    }
    cluster.start_all();
    cluster.wait_until_healthy();
    upload(&cluster, 10..30);
    create_tiered_topic(&mut Client::connect(&cluster.bootstrap_of(1)), "later", 1, &[]);
    let client = &mut connect_to_leader(&cluster, LATER);
    produce(client, LATER, 0..10);
    wait_until_uploaded(client, LATER, 10);
    wait_for_backups(client, &bucket);
    cluster.stop_together(&NODES);
    for id in NODES {
        cluster.wipe(id);
        copy(&disks.path().join(id.to_string()), &cluster.data_of(id));
    }

    cluster.start_all();
    cluster.wait_until_healthy();
    let rolled_back = Doctor::at(&bootstrap).find("--reclaim");
    let records = [(tests::schedule::now_ms(), b"conflicting".to_vec())];
    let request = produce_request(BatchBuilder::new(), ("orders", &[0]), &records);
    let _ = connect_to_leader(&cluster, ORDERS).call(9, &request);
    let report = rolled_back.run("restore", "--yes --force");
    assert!(report.contains("so copy them first: orders-0 from offset 10"), "{report}");
    rolled_back.wait_until_gone();
    wait_until("the same leader has reset its log", || {
        list_offset(&mut connect_to_leader(&cluster, ORDERS), ORDERS, LATEST)
            .ok()
            .filter(|end| *end == 30)
    });
    check_orders(&bootstrap, 0..30);
    upload(&cluster, 30..40);
    check_orders(&bootstrap, 0..40);
    assert_records(&mut connect_to_leader(&cluster, LATER), LATER, 0..10);
    assert_eq!(read_all(&bootstrap, "local").len(), 10);
    wait_until("the cluster has a backup", || bucket.keys("metadata/2-").pop());
}

#[test]
fn a_node_with_old_metadata_and_current_logs_resumes_its_uploads_and_loses_no_record() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket);
    let metadata = node.data().join("__cluster_metadata-1");
    let old = node.scratch().join("old");
    for (first, is_last) in [(0, false), (10, true)] {
        let broker = node.start();
        let client = &mut Client::connect(&node.bootstrap());
        if !is_last {
            create_tiered_topic(client, "orders", 1, &[]);
        }
        produce(client, ORDERS, first..first + 10);
        wait_until_only_remote(client, ORDERS, first + 10);
        wait_for_backups(client, &bucket);
        broker.stop();
        if !is_last {
            copy(&metadata, &old);
        }
    }
    fs::remove_dir_all(&metadata).unwrap();
    copy(&old, &metadata);

    let _broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    produce(client, ORDERS, 20..30);
    let _ = restore(&node.bootstrap(), &bucket, "--reclaim --yes").ok();
    wait_until_only_remote(client, ORDERS, 30);
    assert_records(client, ORDERS, 0..30);
}

#[test]
fn a_transaction_that_was_uploaded_in_part_stays_committed_only_if_the_disks_have_the_rest() {
    // Without the rest, the log ends with the first record and an abort marker.
    for (rolled_back, end_offset, visible) in [(".", 2, 0), ("__cluster_metadata-1", 3, 2)] {
        let bucket = TestBucket::directory();
        let node = tiered_node(&bucket).with("transaction.state.log.num.partitions", "1");
        let path: std::path::PathBuf = node.data().join(rolled_back).components().collect();
        let old = node.scratch().join("old");
        let broker = node.start();
        let client = &mut Client::connect(&node.bootstrap());
        let configs = [("remote.storage.enable", "true"), ("segment.bytes", "1048576")];
        create_topic(client, "orders", 1, &configs);
        let _ = Producer::start(client, "cashier");
        wait_for_backups(client, &bucket);
        broker.stop();
        copy(&path, &old);

        let broker = node.start();
        let client = &mut Client::connect(&node.bootstrap());
        let mut producer = Producer::start(client, "cashier");
        assert_eq!(retry_transient(|| producer.add_partition(client, 3, "orders")), 0);
        // The second record starts a segment, which is never uploaded.
        for _ in 0..2 {
            let records = [(tests::schedule::now_ms(), vec![0; 600_000])];
            assert_eq!(retry_transient(|| producer.append(client, 9, "orders", &records)), 0);
        }
        assert_eq!(retry_transient(|| producer.end(client, 3, true)), 0);
        wait_until_uploaded(client, ORDERS, 1);
        wait_for_backups(client, &bucket);
        broker.stop();
        fs::remove_dir_all(&path).unwrap();
        copy(&old, &path);

        let _broker = node.start();
        let client = &mut Client::connect(&node.bootstrap());
        let report = restore(&node.bootstrap(), &bucket, "--reclaim --yes --force").ok();
        // The coordinator repeats a marker if it was stopped before it had recorded the completion.
        wait_until("the transaction has a marker", || {
            list_offset(client, ORDERS, LATEST).ok().filter(|end| *end >= end_offset)
        });
        assert_eq!(read_all(&node.bootstrap(), "orders").len(), visible);
        assert_eq!(report.contains("aborted: orders-0 at offset 0"), visible == 0, "{report}");
    }
}

#[test]
fn a_stopped_cluster_that_a_rehearsal_has_fenced_takes_its_bucket_back() {
    let bucket = TestBucket::directory();
    let production = tiered_node(&bucket);
    let rehearsal = tiered_node(&bucket);
    let broker = production.start();
    let client = &mut Client::connect(&production.bootstrap());
    create_tiered_topic(client, "orders", 1, &[]);
    produce(client, ORDERS, 0..10);
    wait_until_only_remote(client, ORDERS, 10);
    wait_for_backups(client, &bucket);
    broker.stop();

    let mistake = rehearsal.start();
    let report = restore(&rehearsal.bootstrap(), &bucket, "--yes --force").ok();
    assert!(report.contains("were shut down cleanly: 1."), "{report}");
    let client = &mut Client::connect(&rehearsal.bootstrap());
    let records = [(tests::schedule::now_ms(), b"test".to_vec())];
    wait_until("the topic is served", || list_offset(client, ORDERS, LATEST).ok());
    let _ = client.call(9, &produce_request(BatchBuilder::new(), ("orders", &[0]), &records));
    wait_until_uploaded(client, ORDERS, 11);
    // This deletes the manifest that production refers to.
    wait_until_collected(&bucket);

    let _broker = production.start();
    let bootstrap = production.bootstrap();
    let client = &mut Client::connect(&production.bootstrap());
    produce(client, ORDERS, 10..20);
    assert!(
        restore(&bootstrap, &bucket, "--reclaim --yes").failed().contains("--discard-segments")
    );
    let options = "--reclaim --yes --discard-segments";
    assert!(restore(&bootstrap, &bucket, options).failed().contains("is still running"));
    mistake.stop();
    let _ = restore(&bootstrap, &bucket, options).ok();
    wait_until_only_remote(client, ORDERS, 20);
    wait_until_collected(&bucket);
    assert_records(client, ORDERS, 0..20);
}

#[test]
fn the_retention_on_old_disks_deletes_no_record() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket);
    let old = node.scratch().join("old");
    let broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    create_tiered_topic(client, "orders", 1, &[("retention.bytes", "100000")]);
    produce(client, ORDERS, 0..10);
    wait_until_uploaded(client, ORDERS, 10);
    wait_for_backups(client, &bucket);
    broker.stop();
    copy(&node.data(), &old);
    let broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    let _ = run_cli(&node.bootstrap(), "config set --topic orders retention.bytes=-1").ok();
    produce(client, ORDERS, 10..20);
    wait_until_uploaded(client, ORDERS, 20);
    wait_for_backups(client, &bucket);
    broker.stop();
    fs::remove_dir_all(node.data()).unwrap();
    copy(&old, &node.data());

    let _broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    let records = [(tests::schedule::now_ms(), vec![0; 200_000])];
    let request = produce_request(BatchBuilder::new(), ("orders", &[0]), &records);
    assert_eq!(client.call(9, &request).responses[0].partition_responses[0].error_code, 0);
    // The command waits two intervals of the retention for a running owner.
    let _ = restore(&node.bootstrap(), &bucket, "--reclaim --yes").ok();
    wait_until("the log is reset", || {
        list_offset(client, ORDERS, LATEST).ok().filter(|it| *it == 20)
    });
    assert_records(client, ORDERS, 0..20);
}

#[test]
fn the_schemas_of_the_adopted_records_are_restored() {
    let bucket = TestBucket::directory();
    let mut node = tiered_node(&bucket);
    let registry = Registry::on(&mut node);
    let old = node.scratch().join("old");
    let broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    create_tiered_topic(client, "orders", 1, &[]);
    let kept = registry.register("kept", &avro_record("kept"));
    wait_for_backups(client, &bucket);
    broker.stop();
    copy(&node.data(), &old);
    let broker = node.start();
    let taken = registry.register("taken", &avro_record("taken"));
    let mut referrer = avro_record("referrer");
    referrer["references"] = json!([{ "name": "taken", "subject": "taken", "version": 1 }]);
    let referrer = registry.register("referrer", &referrer);
    let again = registry.register("again", &avro_record("again"));
    let _ = registry.delete("/subjects/again").ok();
    assert_eq!(registry.register("again", &avro_record("again")), again);
    let lost = registry.register("lost", &avro_record("lost"));
    wait_until("the schemas are backed up", || {
        has_object(&bucket, "offsets/", "lost").then_some(())
    });
    wait_for_backups(&mut Client::connect(&node.bootstrap()), &bucket);
    broker.stop();
    fs::remove_dir_all(node.data()).unwrap();
    copy(&old, &node.data());

    let _broker = node.start();
    let new = registry.register("taken", &avro_record("other"));
    let _ = restore(&node.bootstrap(), &bucket, "--reclaim --yes --force").ok();

    for (subject, id) in [("kept", kept), ("lost", lost), ("again", again), ("taken", new)] {
        assert_eq!(registry.get(&format!("/subjects/{subject}/versions/latest")).id(), id);
    }
    assert!(registry.get(&format!("/schemas/ids/{taken}")).ok().to_string().contains("taken"));
    assert_eq!(
        registry.get(&format!("/schemas/ids/{referrer}")).ok()["references"][0]["version"],
        2
    );
}
