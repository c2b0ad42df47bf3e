//! Uploads that end before the markers of their transactions.

use tests::cluster::NODES;
use tests::configs;
use tests::coordinator::retry_transient;
use tests::runbook::{assign, check_on_every_replica, read_all};
use tests::topics::create_topic_on;
use tests::transactions::{Producer, describe};

use super::producer_state::{delete_snapshots, wait_for_local_deletion};
use super::replicas::{create_on, elect_uncleanly, wait_for_isr};
use super::switching::{DISABLE, ENABLE, set};
use super::*;

const TOPIC: &str = "orders";
const ORDERS: Partition<'static> = (TOPIC, 0);

/// A transactional producer with a connection to its coordinator.
pub(super) struct Writer {
    producer: Producer,
    coordinator: Client,
}

impl Writer {
    pub(super) fn start(cluster: &Cluster, id: &str) -> Self {
        let mut client = Client::connect(&cluster.bootstrap_of(1));
        tests::coordinator::wait_for_coordinator(&mut client, 1, id);
        wait_until("a coordinator initializes the producer", || {
            cluster.running().find_map(|node| {
                let mut coordinator = Client::connect(&cluster.bootstrap_of(node));
                let producer = Producer::uninitialized(id).init(&mut coordinator, 4).ok()?;
                Some(Self { producer, coordinator })
            })
        })
    }

    /// Appends a value that begins with `name`. Two large ones do not fit into one segment.
    pub(super) fn append(&mut self, leader: &mut Client, name: &str, is_large: bool) {
        let Self { producer, coordinator } = self;
        assert_eq!(retry_transient(|| producer.add_partition(coordinator, 3, TOPIC)), 0);
        let value = format!("{name}{}", " ".repeat(if is_large { 600_000 } else { 0 }));
        let records = [(tests::schedule::now_ms(), value.into_bytes())];
        assert_eq!(retry_transient(|| producer.append(leader, 9, TOPIC, &records)), 0);
    }

    fn end(&mut self, committed: bool) {
        let Self { producer, coordinator } = self;
        assert_eq!(retry_transient(|| producer.end(coordinator, 3, committed)), 0);
        let _ = describe(coordinator, &producer.transactional_id);
    }
}

pub(super) fn start_cluster(bucket: &TestBucket) -> Cluster {
    let configs = [
        ("min.insync.replicas", "1"),
        ("log.segment.bytes", "1048576"),
        ("transaction.state.log.num.partitions", "1"),
    ];
    let cluster = tiered_cluster(bucket, &configs);
    cluster.wait_until_healthy();
    cluster
}

fn names(cluster: &Cluster) -> Vec<String> {
    let values = read_all(&cluster.bootstrap_of(2), TOPIC).into_iter().map(|it| it.value.unwrap());
    values.map(|value| String::from_utf8(value).unwrap().trim_end().to_owned()).collect()
}

#[test]
fn leader_changes_keep_the_local_copies_and_need_no_store() {
    let bucket = TestBucket::directory();
    let cluster = start_cluster(&bucket);
    let bootstrap = cluster.bootstrap();
    let mut leader = Client::connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut leader, TOPIC, &NODES);
    let mut writer = Writer::start(&cluster, "writer");
    for _ in 0..2 {
        writer.append(&mut leader, "first", true);
        writer.append(&mut leader, "second", true);
        writer.end(true);
    }
    assign(&bootstrap, TOPIC, &[vec![2, 3, 1]]);
    set(&cluster, TOPIC, ENABLE);
    wait_until_uploaded(&mut connect_to_leader(&cluster, ORDERS), ORDERS, 4);

    bucket.suspend();
    assign(&bootstrap, TOPIC, &[vec![3, 1, 2]]);
    produce(&mut connect_to_leader(&cluster, ORDERS), ORDERS, 6..7);
    set(&cluster, TOPIC, DISABLE);
    let records = read_all(&bootstrap, TOPIC);
    assert_eq!(records.iter().map(|record| record.offset).collect::<Vec<_>>(), [0, 1, 3, 4, 6]);
    check_on_every_replica(&bootstrap, TOPIC, &records);
}

/// Uploads a committed and an aborted transaction whose markers are only on node 1, and stops both replicas.
fn lose_markers(cluster: &mut Cluster) {
    let mut leader = create_on(cluster, TOPIC, &[1, 2], &[("local.retention.ms", "-2")]);
    let mut writers = ["commits", "aborts"].map(|id| Writer::start(cluster, id));
    writers[0].append(&mut leader, "committed", true);
    writers[1].append(&mut leader, "aborted", false);
    writers[1].append(&mut leader, "aborted too", true);
    // Node 2 misses the markers. The coordinator aborts the transaction of a producer that starts again.
    cluster.stop(2);
    writers[0].coordinator = wait_until("the coordinator is found", || {
        [1, 3].into_iter().find_map(|node| {
            let mut client = Client::connect(&cluster.bootstrap_of(node));
            (writers[0].producer.end(&mut client, 3, true) == 0).then_some(client)
        })
    });
    let _ = Writer::start(cluster, "aborts");
    // A new epoch makes the completion of the commit durable. Otherwise the next coordinator sends its marker again.
    let _ = Writer::start(cluster, "commits");
    wait_until_uploaded(&mut leader, ORDERS, 2);
    cluster.kill(1);
}

/// Starts and elects node 2, asserts that it appends both markers, and returns the committed values.
fn assert_markers_are_restored(cluster: &mut Cluster) -> [String; 2] {
    cluster.launch(2);
    cluster.wait_until_serving(2);
    elect_uncleanly(cluster, TOPIC);
    produce(&mut connect_to_leader(cluster, ORDERS), ORDERS, 5..6);
    let expected = ["committed".to_owned(), String::from_utf8(value_at(5)).unwrap()];
    assert_eq!(names(cluster), expected);
    expected
}

#[test]
fn an_unclean_leader_writes_the_lost_markers_of_uploaded_transactions() {
    let bucket = TestBucket::directory();
    let mut cluster = start_cluster(&bucket);
    lose_markers(&mut cluster);
    let expected = assert_markers_are_restored(&mut cluster);

    cluster.start_all();
    wait_for_isr(&cluster, TOPIC, &[1, 2]);
    set(&cluster, TOPIC, DISABLE);
    for replicas in [vec![1, 2], vec![2, 1]] {
        assign(&cluster.bootstrap(), TOPIC, &[replicas]);
        assert_eq!(names(&cluster), expected);
    }
}

#[test]
fn an_unclean_leader_without_producer_snapshots_writes_the_lost_markers() {
    let bucket = TestBucket::directory();
    let mut cluster = start_cluster(&bucket);
    lose_markers(&mut cluster);
    // Node 2 deletes its copy of the uploaded records while the partition has no leader.
    cluster.launch(2);
    cluster.wait_until_serving(2);
    let mut client = Client::connect(&cluster.bootstrap_of(2));
    configs::set(&mut client, (configs::TOPIC, TOPIC), &[("local.retention.ms", "100")]);
    wait_for_local_deletion(&cluster, 2);
    cluster.kill(2);
    delete_snapshots(&cluster.data_of(2));
    assert_markers_are_restored(&mut cluster);
}
