//! Identifiers that the lost cluster has used after its last backup, and that the restored one needs again.

use storage::remote::{ObjectId, ObjectKey, ObjectKind};
use tests::cluster::NODES;
use tests::files::copy;
use tests::runbook::assign;
use tests::schedule::{self, SCHEDULE, TARGET};

use super::super::replicas::create_on;
use super::contents::{has_object, wait_for_backups};
use super::*;

const ADDED: Partition<'static> = ("orders", 1);

/// Runs `change` on a node, kills it, and removes the metadata backups that were written meanwhile.
fn lose_after(node: &Node, bucket: &TestBucket, change: impl FnOnce(&mut Client)) {
    let broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    wait_for_backups(client, bucket);
    let read = |key: String| Some((fs::read(bucket.path().join(&key)).ok()?, key));
    let early: Vec<_> = bucket.keys("metadata/").into_iter().filter_map(read).collect();
    change(client);
    broker.kill();
    for key in bucket.keys("metadata/") {
        fs::remove_file(bucket.path().join(key)).unwrap();
    }
    for (bytes, key) in early {
        fs::write(bucket.path().join(key), bytes).unwrap();
    }
}

fn add_partition(node: &Node, client: &mut Client) {
    let _ = Cli::anonymous(node.bootstrap()).run("topic alter orders --partitions 2").ok();
    wait_until("the partition is served", || list_offset(client, ADDED, LATEST).ok());
}

#[test]
fn a_partition_that_is_added_again_keeps_only_its_new_records() {
    let bucket = TestBucket::directory();
    let node = || tiered_node(&bucket).with("barnabas.tier.gc.grace.ms", "3600000");
    let first = node();
    let broker = first.start();
    create_tiered_topic(&mut Client::connect(&first.bootstrap()), "orders", 1, &[]);
    broker.stop();
    lose_after(&first, &bucket, |client| {
        add_partition(&first, client);
        for offset in 0..3 {
            produce(client, ADDED, offset..offset + 1);
            wait_until_uploaded(client, ADDED, offset + 1);
        }
    });

    let second = node();
    let broker = second.start();
    let client = &mut Client::connect(&second.bootstrap());
    let _ = Cli::anonymous(second.bootstrap()).restore(&bucket, "--yes --force").ok();
    add_partition(&second, client);
    let records = [(schedule::now_ms(), b"new".to_vec())];
    let _ = client.call(9, &produce_request(BatchBuilder::new(), ("orders", &[1]), &records));
    wait_until_uploaded(client, ADDED, 1);
    wait_for_backups(client, &bucket);
    broker.kill();

    let third = tiered_node(&bucket);
    let _broker = third.start();
    let cli = Cli::anonymous(third.bootstrap());
    let _ = cli.restore(&bucket, "--yes --force").ok();
    assert_eq!(cli.run("consume orders").ok(), "new\n");
    wait_until("the old objects are deleted", || (bucket.keys("topics/").len() == 2).then_some(()));
    assert_contains(&cli.run("storage verify --remote orders").ok(), &["No corruption found."]);
}

#[test]
fn a_schedule_partition_that_is_added_again_and_stays_empty_revives_no_record() {
    const PENDING: Partition<'static> = (SCHEDULE, 1);
    let bucket = TestBucket::directory();
    let add_partitions = |node: &Node, client: &mut Client| {
        for topic in [TARGET, SCHEDULE] {
            let command = format!("topic alter {topic} --partitions 2");
            let _ = Cli::anonymous(node.bootstrap()).run(&command).ok();
        }
        wait_until("the partition is served", || list_offset(client, PENDING, LATEST).ok());
    };
    let first = tiered_node(&bucket);
    let broker = first.start();
    let delay = [("barnabas.schedule.delay.ms", "3600000")];
    schedule::create_topics(&mut Client::connect(&first.bootstrap()), &delay);
    broker.stop();
    lose_after(&first, &bucket, |client| {
        add_partitions(&first, client);
        produce(client, PENDING, 0..1);
        let value = String::from_utf8(value_at(0)).unwrap();
        wait_until("the record has a backup", || {
            has_object(&bucket, "topics/", &value).then_some(())
        });
    });

    let second = tiered_node(&bucket);
    let broker = second.start();
    let _ = Cli::anonymous(second.bootstrap()).restore(&bucket, "--yes --force").ok();
    let client = &mut Client::connect(&second.bootstrap());
    add_partitions(&second, client);
    wait_until("the empty partition has a backup", || {
        bucket.keys("topics/").into_iter().find(|key| key.contains("/schedule-1/1000000-"))
    });
    wait_for_backups(client, &bucket);
    broker.kill();

    let third = tiered_node(&bucket);
    let _broker = third.start();
    let _ = Cli::anonymous(third.bootstrap()).restore(&bucket, "--yes --force").ok();
    let fetched = fetch_at(&mut Client::connect(&third.bootstrap()), PENDING, 0);
    assert_eq!(fetched.error_code, 0);
    assert!(records_of(&fetched).iter().all(|(_, value)| *value != value_at(0)));
}

#[test]
fn uploads_that_a_start_from_old_disks_has_abandoned_are_not_restored() {
    let bucket = TestBucket::directory();
    let disks = tempfile::tempdir().unwrap();
    let mut cluster = tiered_cluster(&bucket, &[("barnabas.tier.gc.grace.ms", "3600000")]);
    let upload = |cluster: &Cluster, offsets: Range<i64>| {
        let client = &mut connect_to_leader(cluster, ORDERS);
        produce(client, ORDERS, offsets.clone());
        wait_until_uploaded(client, ORDERS, offsets.end);
    };
    let _ = create_on(&cluster, "orders", &NODES, &[]);
    upload(&cluster, 0..10);
    wait_for_backups(&mut Client::connect(&cluster.bootstrap_of(1)), &bucket);
    cluster.stop_together(&NODES);
    for id in NODES {
        copy(&cluster.data_of(id), &disks.path().join(id.to_string()));
    }
    let backups = bucket.path().join("metadata");
    copy(&backups, &disks.path().join("backups"));

    // These elections exceed those of the next startup.
    cluster.start_all();
    cluster.wait_until_healthy();
    for replicas in [[2, 3, 1], [3, 1, 2], [1, 2, 3]].repeat(2) {
        assign(&cluster.bootstrap(), "orders", &[replicas.to_vec()]);
    }
    upload(&cluster, 10..20);
    cluster.stop_together(&NODES);
    for id in NODES {
        cluster.wipe(id);
        copy(&disks.path().join(id.to_string()), &cluster.data_of(id));
        // As after a snapshot of its volume, the node does not notice the copy.
        fs::remove_file(cluster.data_of(id).join("__cluster_metadata-1/origin")).unwrap();
    }
    fs::remove_dir_all(&backups).unwrap();
    copy(&disks.path().join("backups"), &backups);

    cluster.start_all();
    cluster.wait_until_healthy();
    wait_until("the epochs are skipped", || (topic_id(&cluster, "orders").1 > 1_000).then_some(()));
    wait_for_backups(&mut Client::connect(&cluster.bootstrap_of(1)), &bucket);
    drop(cluster);
    let node = tiered_node(&bucket);
    let _broker = node.start();
    let cli = Cli::anonymous(node.bootstrap());
    let _ = cli.restore(&bucket, "--yes --force").ok();
    assert_eq!(cli.run("consume orders").ok(), lines(0..10));
}

#[test]
fn a_single_node_distinguishes_an_interrupted_upload_from_an_abandoned_one() {
    const SKIPPED: &str = "restored or copied";
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket).with("barnabas.tier.gc.grace.ms", "3600000");
    // The first upload of a process follows its check for abandoned ones.
    let upload = |client: &mut Client, offset: i64| {
        produce(client, ORDERS, offset..offset + 1);
        wait_until_uploaded(client, ORDERS, offset + 1);
    };
    let broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    create_tiered_topic(client, "orders", 1, &[]);
    upload(client, 0);
    broker.stop();
    let disk = node.scratch().join("disk");
    copy(&node.data(), &disk);
    let backups = bucket.path().join("metadata");
    let old_backups = node.scratch().join("backups");
    copy(&backups, &old_backups);

    // A shutdown between the upload of a manifest and its commit leaves this object.
    let keys = bucket.keys("topics/");
    let objects = keys.iter().filter_map(|key| ObjectKey::parse(key));
    let last = objects.filter(|it| it.kind == ObjectKind::Manifest).max_by_key(|it| it.id).unwrap();
    let interrupted =
        ObjectKey { id: ObjectId { version: last.id.version + 1, ..last.id }, ..last };
    let path = |key: ObjectKey| bucket.path().join(key.to_string());
    fs::copy(path(last), path(interrupted)).unwrap();
    let mut broker = node.start();
    upload(&mut Client::connect(&node.bootstrap()), 1);
    let output = broker.process().output();
    assert!(!output.contains(SKIPPED), "{output}");
    broker.stop();

    fs::remove_dir_all(node.data()).unwrap();
    copy(&disk, &node.data());
    // As after a snapshot of its volume, the node does not notice the copy.
    fs::remove_file(node.data().join("__cluster_metadata-1/origin")).unwrap();
    fs::remove_dir_all(&backups).unwrap();
    copy(&old_backups, &backups);
    let mut broker = node.start();
    let _ = broker.process().wait_for_line("Skipped the leader epochs of uploads");
}
