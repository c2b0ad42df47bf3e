//! Mirror topics with tiered storage on the destination.

use tests::barnabas::Node;
use tests::bucket::TestBucket;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::coordinator::retry_transient;
use tests::disk::LoopDisk;
use tests::mirror::{
    CONFIG_DIR_KEY, Mirror, Sources, read_log, topic_status, wait_until_identical,
};
use tests::reassignment::produce_bytes;
use tests::schedule::now_ms;
use tests::transactions::Producer;

use super::{
    EARLIEST, LATEST, Partition, assert_records, connect_to_leader, list_offset, produce,
    tiered_cluster, tiered_node, wait_until_only_remote, wait_until_uploaded,
};
use crate::commands::run_cli;
use crate::mirror::{MIRROR, Pair, Site};

const ORDERS: Partition<'static> = ("orders", 0);
const CREATE: &str = "create --config remote.storage.enable=true";

/// Starts a source with the topic `orders`, and three nodes that mirror it with these options.
fn start(bucket: &TestBucket, sources: &Sources, options: &str) -> (Site, Cluster) {
    let source = Site::start(Node::new(), sources);
    source.run("topic create orders");
    sources.set(MIRROR, &source.address, &[]);
    let cluster = tiered_cluster(bucket, &[(CONFIG_DIR_KEY, sources.dir())]);
    cluster.wait_until_healthy();
    Mirror::new(MIRROR, &cluster.bootstrap())
        .run(&format!("{CREATE} --replication-factor 3 {options}"));
    (source, cluster)
}

#[test]
fn local_copies_of_transactions_are_readable_after_an_election_without_the_bucket() {
    let bucket = TestBucket::directory();
    let sources = Sources::default();
    let (source, mut cluster) = start(&bucket, &sources, "--config segment.ms=1");
    let client = &mut source.client();
    let mut producer = Producer::start(client, "app");
    for (index, value) in (0..).zip(["kept", "aborted", "kept"]) {
        // A later timestamp rolls the segment.
        let records = [(now_ms() + index * 1_000, value.as_bytes().to_vec())];
        assert_eq!(retry_transient(|| producer.append(client, 12, "orders", &records)), 0);
        assert_eq!(retry_transient(|| producer.end(client, 5, value == "kept")), 0);
        wait_until("the marker is written", || {
            list_offset(client, ORDERS, LATEST).ok().filter(|end| end % 2 == 0)
        });
        wait_until_identical(&source.address, &cluster.bootstrap(), ORDERS, 0);
    }
    wait_until_uploaded(&mut connect_to_leader(&cluster, ORDERS), ORDERS, 4);
    bucket.suspend();
    cluster.stop(cluster.leader("orders", 0, -1));
    connect_to_leader(&cluster, ORDERS);
    assert_eq!(run_cli(&cluster.bootstrap(), "consume orders").ok(), "kept\nkept\n");
}

#[test]
fn the_dry_run_of_a_resync_fails_if_records_to_discard_are_uploaded() {
    let bucket = TestBucket::directory();
    let sources = Sources::default();
    let (_source, cluster) = start(&bucket, &sources, "--config local.retention.ms=100");
    let mirror = Mirror::new(MIRROR, &cluster.bootstrap());
    mirror.run("failover --yes");
    let mut leader = connect_to_leader(&cluster, ORDERS);
    produce(&mut leader, ORDERS, 0..100);
    wait_until_only_remote(&mut leader, ORDERS, 100);
    let error = mirror.try_run("resync --dry-run").failed();
    assert!(error.contains("it is in tiered storage up to offset"), "{error}");
}

mod ecosystem {
    use super::*;

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn a_topic_that_is_mirrored_again_survives_the_collection_of_its_predecessor() {
        let bucket = TestBucket::directory();
        let sources = Sources::default();
        let (source, mut cluster) = start(&bucket, &sources, "--config local.retention.ms=100");
        let topic_id = |cluster: &Cluster| {
            let topic = cluster.metadata(1, Some("orders"))?.topics.pop()?;
            (topic.error_code == 0).then_some(topic.topic_id)
        };
        produce(&mut source.client(), ORDERS, 0..100);
        wait_until_only_remote(&mut connect_to_leader(&cluster, ORDERS), ORDERS, 100);
        let old_id = wait_until("the topic has an ID", || topic_id(&cluster));
        let has_old_objects =
            || bucket.keys("").iter().any(|key| key.contains(&old_id.to_string()));
        assert!(has_old_objects());

        cluster.stop(3);
        let _ = run_cli(&cluster.bootstrap(), "topic delete orders --yes").ok();
        produce(&mut source.client(), ORDERS, 100..200);
        wait_until("the topic has a new ID", || topic_id(&cluster).filter(|id| *id != old_id));
        cluster.start_all();
        wait_until("the old objects are deleted", || (!has_old_objects()).then_some(()));
        for id in NODES {
            cluster.wait_until_healthy();
            cluster.stop(id);
            let leader = &mut connect_to_leader(&cluster, ORDERS);
            wait_until_only_remote(leader, ORDERS, 200);
            assert_records(leader, ORDERS, 0..200);
            cluster.start_all();
        }
    }

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn a_history_of_five_times_the_disk_is_mirrored_through_a_bucket_outage() {
        const DISK_MIB: usize = 128;
        let bucket = TestBucket::directory();
        let disk = LoopDisk::new(DISK_MIB as u64);
        let pair = Pair::of(Node::new(), tiered_node(&bucket).on(&disk.path()));
        let Pair { source, destination, mirror, .. } = &pair;
        source.run("topic create orders");
        destination.run("topic create local");
        let write_half = || {
            produce_bytes(&source.address, "orders", (DISK_MIB * 5 / 2) << 20);
            list_offset(&mut source.client(), ORDERS, LATEST).unwrap()
        };
        let wait_for_offset = |end: i64| {
            mirror.wait_for("no lag", |it| {
                topic_status(it, "orders")["partitions"][0]["high_watermark"] == end
            });
        };
        let half = write_half();
        mirror.run(&format!(
            "{CREATE} --config segment.bytes=4194304 --config local.retention.bytes=4194304"
        ));
        wait_for_offset(half);

        bucket.suspend();
        let end = write_half();
        mirror.wait_for("fetching waits for disk space", |status| {
            topic_status(status, "orders")["partitions"][0]["error"].to_string().contains("disk")
        });
        produce(&mut destination.client(), ("local", 0), 0..1_000);
        bucket.resume();
        wait_for_offset(end);
        assert_eq!(list_offset(&mut destination.client(), ORDERS, EARLIEST), Ok(0));
        let [original, copy] =
            [source, destination].map(|site| read_log(&site.address, ORDERS, end - half / 8));
        assert!(original == copy, "the batches differ");
    }
}
