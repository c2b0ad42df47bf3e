//! Remote reads: Fetch, ListOffsets, share groups, the cache, the quota, outages and corrupt objects.

use std::fs;
use std::time::Duration;

use protocol_codec::records::Batch;
use tests::configs::{self, GROUP, TOPIC, set_for_all_brokers};
use tests::coordinator::{GROUP_KEY_TYPE, retry_transient, wait_for_coordinator};
use tests::load::catch_up::CatchUp;
use tests::ports::free_port;
use tests::schedule::{self, Record};
use tests::secured::Secured;
use tests::share_member::{Acknowledge, ShareMember, start_from_earliest};
use tests::slow_s3::SlowS3;
use tests::tool::kcat;
use tests::transactions::Producer;

use super::*;
use crate::web_console::http_request;

const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_PENDING_UPLOAD: i64 = -6;
const TWINS: [&str; 2] = ["tiered", "untiered"];

fn now_ms() -> i64 {
    i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap()
}

fn with_properties(node: Node, store: &SlowS3) -> Node {
    let properties = [&store.properties()[..], SHORT_INTERVALS].concat();
    properties.into_iter().fold(node, |node, (key, value)| node.with(key, value))
}

/// Appends the same batch to each of these partitions.
fn append(client: &mut Client, partitions: (&str, &[i32]), records: &[(i64, Vec<u8>)]) {
    let response = client.call(9, &produce_request(BatchBuilder::new(), partitions, records));
    assert!(response.responses[0].partition_responses.iter().all(|it| it.error_code == 0));
}

/// Returns a request for the first batch at `offset` of partition 0.
fn first_batch_request(topic: &str, offset: i64) -> fetch::Request {
    let partition = fetch::FetchPartition {
        fetch_offset: offset,
        partition_max_bytes: 1,
        ..Default::default()
    };
    let topics = vec![fetch::FetchTopic {
        topic: topic.into(),
        topic_id: Uuid::ZERO,
        partitions: vec![partition],
    }];
    fetch::Request { min_bytes: 1, topics, ..Default::default() }
}

/// Returns the response with the first batch at `offset`, without the parts in which equal logs may differ.
fn first_batch(
    client: &mut Client,
    topic: &str,
    offset: i64,
    isolation_level: i8,
) -> fetch::PartitionData {
    let request = fetch::Request { isolation_level, ..first_batch_request(topic, offset) };
    let (mut data, header) = wait_until("the fetch returns a batch", || {
        let data = client.call(12, &request).responses.remove(0).partitions.remove(0);
        assert_eq!(data.error_code, 0, "{topic} at {offset}");
        let Some(Records::Memory(bytes)) = &data.records else { return None };
        let header = *Batch::read(bytes).ok()?.header();
        Some((data, header))
    });
    // A local read may list later transactions too, and a marker has the time of its append.
    if let Some(aborted) = &mut data.aborted_transactions {
        aborted.retain(|txn| txn.first_offset <= header.last_offset());
    }
    if header.attributes.is_control() {
        data.records = Some(Records::Memory(header.base_offset.to_string().into()));
    }
    data
}

/// Looks up `timestamp` in partition 0 with the broker's timeout, and returns the error, timestamp, offset and epoch.
fn look_up(client: &mut Client, topic: &str, timestamp: i64) -> (i16, i64, i64, i32) {
    let partition = list_offsets::ListOffsetsPartition { timestamp, ..Default::default() };
    let topics =
        vec![list_offsets::ListOffsetsTopic { name: topic.into(), partitions: vec![partition] }];
    let request = list_offsets::Request { replica_id: -1, topics, ..Default::default() };
    let found = client.call(11, &request).topics.remove(0).partitions.remove(0);
    (found.error_code, found.timestamp, found.offset, found.leader_epoch)
}

/// Returns batch `number` of the twins. Three fill a segment. Their timestamps are out of order and after all markers.
fn large_batch(base_ms: i64, number: i64) -> Vec<(i64, Vec<u8>)> {
    [2 * number, 2 * number + 1].map(|it| (base_ms + it * 7 % 23, vec![it as u8; 150_000])).into()
}

/// Writes a transaction with these batches to both twins.
fn transact(
    client: &mut Client,
    producer: &mut Producer,
    base_ms: i64,
    batches: Range<i64>,
    commits: bool,
) {
    for topic in TWINS {
        assert_eq!(retry_transient(|| producer.add_partition(client, 3, topic)), 0);
    }
    for records in batches.map(|number| large_batch(base_ms, number)) {
        let mut twin = producer.clone();
        assert_eq!(retry_transient(|| twin.append(client, 9, TWINS[0], &records)), 0);
        assert_eq!(retry_transient(|| producer.append(client, 9, TWINS[1], &records)), 0);
    }
    assert_eq!(retry_transient(|| producer.end(client, 3, commits)), 0);
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn a_tiered_topic_responds_like_an_untiered_one() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket).with("transaction.state.log.num.partitions", "1");
    let broker = node.start();
    let base_ms = now_ms() + 600_000;
    let mut client = Client::connect(&broker.bootstrap());
    let segments = ("segment.bytes", "1048576");
    let _ =
        create_tiered_topic(&mut client, TWINS[0], 1, &[segments, ("local.retention.ms", "-2")]);
    let _ = create_topic(&mut client, TWINS[1], 1, &[segments]);
    assert_eq!(look_up(&mut client, TWINS[0], LATEST_TIERED), (0, -1, -1, -1));
    for topic in TWINS {
        append(&mut client, (topic, &[0]), &large_batch(base_ms, 0));
    }
    // After a crash, both twins continue in a second leader epoch.
    broker.kill();
    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    let mut producer = Producer::start(client, "twins");
    for (batches, commits) in [(1..2, false), (2..5, true), (5..13, false)] {
        transact(client, &mut producer, base_ms, batches, commits);
    }
    // The last transaction spans three uploaded segments, and its marker is in the local one.
    let end = 29;
    let local_start = 26;
    configs::set(client, (TOPIC, TWINS[0]), &[("local.retention.bytes", "200000")]);
    wait_until_only_remote(client, (TWINS[0], 0), local_start);
    for topic in TWINS {
        wait_until("the last marker is written", || {
            (list_offset(client, (topic, 0), LATEST) == Ok(end)).then_some(())
        });
    }

    for (offset, isolation) in (0..end).flat_map(|offset| [(offset, 0), (offset, 1)]) {
        let [tiered, untiered] = TWINS.map(|topic| first_batch(client, topic, offset, isolation));
        assert!(
            tiered == untiered,
            "offset {offset}, {:?}",
            (tiered.aborted_transactions, untiered.aborted_transactions)
        );
    }
    for timestamp in (base_ms..base_ms + 25).chain([0, LATEST, EARLIEST, MAX_TIMESTAMP]) {
        let [tiered, untiered] = TWINS.map(|topic| look_up(client, topic, timestamp));
        assert_eq!(tiered, untiered, "timestamp {timestamp} with the base {base_ms}");
    }
    let epoch = look_up(client, TWINS[0], LATEST).3;
    let special = [EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD];
    let expected = [local_start, local_start - 1, local_start].map(|offset| (0, -1, offset, epoch));
    assert_eq!(special.map(|timestamp| look_up(client, TWINS[0], timestamp)), expected);
    assert_eq!(special.map(|timestamp| look_up(client, TWINS[1], timestamp).2), [0, -1, -1]);
    let committed = kcat(&broker.bootstrap(), "-C -t tiered -o beginning -e -q -f %o,", "");
    assert_eq!(committed, "0,1,5,6,7,8,9,10,");
}

#[test]
fn an_outage_delays_remote_reads_only() {
    const HOT: usize = 50;
    let store = SlowS3::start(Duration::ZERO, f64::INFINITY);
    // Garbage collection would add its own GETs.
    let node = with_properties(Node::new(), &store).with("barnabas.tier.gc.interval.ms", "3600000");
    let broker = node.start();
    let connect = || Client::connect(&broker.bootstrap());
    let client = &mut connect();
    let _ = create_tiered_topic(client, "events", 51, &[]);
    let cold: Vec<i32> = (0..50).collect();
    append(client, ("events", &cold), &[(now_ms(), value_at(0))]);
    cold.iter().for_each(|index| wait_until_only_remote(client, ("events", *index), 1));
    configs::set(client, (TOPIC, "events"), &[("local.retention.ms", "-2")]);
    set_for_all_brokers(client, "remote.list.offsets.request.timeout.ms", "50");

    store.set_suspended(true);
    let gets = store.requests().gets;
    let mut consumer = CatchUp::new(connect(), "events", vec![0; HOT + 1]);
    assert_eq!(consumer.poll(), 0);
    for offset in 0..3 {
        produce(client, ("events", 50), offset..offset + 1);
        consumer.poll();
        assert_eq!(
            (consumer.offsets[HOT], consumer.offsets.iter().sum()),
            (offset + 1, offset + 1)
        );
    }
    assert_eq!(look_up(client, "events", 0).0, ErrorCode::RequestTimedOut.code());
    assert_eq!(look_up(client, "events", now_ms() + 1_000), (0, -1, -1, -1));
    assert_eq!(list_offset(client, ("events", 0), EARLIEST), Ok(0));

    // This fetch has no wait time of its own, and the test times out unless the download wakes it.
    set_for_all_brokers(client, "remote.fetch.max.wait.ms", "600000");
    let mut waiting = connect();
    waiting.send(12, &first_batch_request("events", 0));
    produce(client, ("events", 50), 3..4);
    assert!(!waiting.has_response());
    store.set_suspended(false);
    let response = waiting.receive::<fetch::Request>(12).unwrap();
    assert_eq!(records_of(&response.responses[0].partitions[0]), [(0, value_at(0))]);
    consumer.read_to(1);
    assert_eq!(list_offset(client, ("events", 7), 0), Ok(0));
    let gets = store.requests().gets - gets;
    assert!(gets <= 3 * 50, "{gets} GETs: expired fetches have restarted their downloads");
}

#[test]
fn remote_reads_stay_within_the_cache_and_the_quota() {
    const QUOTA: &str = "remote.log.manager.fetch.max.bytes.per.second";
    let store = SlowS3::start(Duration::ZERO, f64::INFINITY);
    let secured = Secured::new("SSL");
    let broker = with_properties(secured.node(), &store)
        .with("barnabas.tier.cache.bytes", "4194304")
        .start();
    let connect = || Client::connect_as(&secured.admin(), &broker.bootstrap());
    let client = &mut connect();
    let _ = create_tiered_topic(client, "large", 1, &[]);
    let _ = create_topic(client, "local", 1, &[]);
    for _ in 0..10 {
        append(client, ("large", &[0]), &[(now_ms(), vec![7; 600_000])]);
    }
    wait_until_only_remote(client, ("large", 0), 10);
    CatchUp::new(connect(), "large", vec![0]).read_to(10);

    // The first blocks were evicted, so a second consumer needs downloads, of which the quota allows one.
    set_for_all_brokers(client, QUOTA, "1");
    let mut consumer = CatchUp::new(connect(), "large", vec![0]);
    consumer.read_to(1);
    assert_eq!((consumer.poll(), consumer.offsets[0]), (0, 1));
    produce(client, ("local", 0), 0..10);
    assert_records(client, ("local", 0), 0..10);
    set_for_all_brokers(client, QUOTA, &i64::MAX.to_string());
    consumer.read_to(10);
    let fetched = first_batch(client, "large", 9, 0);
    assert!(records_of(&fetched) == [(9, vec![7; 600_000])]);
}

#[test]
fn a_corrupt_or_missing_object_fails_only_its_own_range() {
    let bucket = TestBucket::directory();
    let http = format!("127.0.0.1:{}", free_port());
    let node = tiered_node(&bucket).with("barnabas.http.listeners", &format!("http://{http}"));
    let mut broker = node.with("remote.fetch.max.wait.ms", "1").start();
    let client = &mut Client::connect(&broker.bootstrap());
    let partition = ("orders", 0);
    let _ = create_tiered_topic(client, "orders", 1, &[]);
    let mut objects: Vec<String> = Vec::new();
    for first in [0, 10, 20] {
        produce(client, partition, first..first + 10);
        wait_until_only_remote(client, partition, first + 10);
        let is_new_part = |key: &String| key.ends_with(".0") && !objects.contains(key);
        let part = bucket.keys("topics/").into_iter().find(is_new_part).unwrap();
        objects.push(part);
    }
    let intact: Vec<_> =
        objects.iter().map(|key| fs::read(bucket.path().join(key)).unwrap()).collect();
    let mut flipped = intact[0].clone();
    flipped[100] ^= 1;
    fs::write(bucket.path().join(&objects[0]), flipped).unwrap();
    fs::remove_file(bucket.path().join(&objects[1])).unwrap();

    let storage_error = ErrorCode::KafkaStorageError.code();
    for (offset, message) in
        [(0, format!("{} is corrupt", objects[0])), (10, format!("{} is missing", objects[1]))]
    {
        for _ in 0..3 {
            wait_until("the fetch fails", || {
                let fetched = fetch_at(client, partition, offset);
                assert_eq!(records_of(&fetched), []);
                (fetched.error_code != 0).then(|| assert_eq!(fetched.error_code, storage_error))
            });
        }
        let _ = broker.process().wait_for_line(&message);
        assert_eq!(broker.process().output().matches(&message).count(), 1);
    }
    assert_eq!(list_offset(client, partition, 0), Err(storage_error));
    // The first fetch of the web console ends before the download, and does not mean that the record is gone.
    let page = http_request(&http, "GET /api/topics/orders/records/0/25/value", "Host: localhost");
    assert!(page.contains(&String::from_utf8(value_at(25)).unwrap()), "{page}");
    assert_records(client, partition, 20..30);

    for (key, bytes) in objects.iter().zip(intact) {
        fs::write(bucket.path().join(key), bytes).unwrap();
    }
    for offset in [0, 10] {
        wait_until("the restored object is read", || {
            (fetch_at(client, partition, offset).error_code == 0).then_some(())
        });
    }
    assert_records(client, partition, 0..30);
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn share_groups_and_followers_read_remote_records() {
    let bucket = TestBucket::directory();
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let extra = [
        ("replica.selector.class", selector),
        ("offsets.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
    ];
    let cluster = tiered_cluster(&bucket, &extra);
    let partition = ("jobs", 0);
    let mut admin = Client::connect(&cluster.bootstrap_of(1));
    let _ = create_tiered_topic(&mut admin, "jobs", 1, &[]);
    let _ =
        create_topic(&mut admin, "dlq.jobs", 1, &[("errors.deadletterqueue.group.enable", "true")]);
    let group = [
        ("share.auto.offset.reset", "by_duration:PT1H"),
        ("errors.deadletterqueue.topic.name", "dlq.jobs"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    configs::set(&mut admin, (GROUP, "jobs"), &group);
    wait_for_coordinator(&mut admin, GROUP_KEY_TYPE, "jobs");
    let mut client = connect_to_leader(&cluster, partition);
    append(&mut client, ("jobs", &[0]), &[(now_ms() - 7_200_000, value_at(0))]);
    produce(&mut client, partition, 1..4);
    wait_until_only_remote(&mut client, partition, 4);

    let follower = cluster.leader("jobs", 0, -1) % 3 + 1;
    let first_segment = cluster.data_of(follower).join(format!("jobs-0/{:020}.log", 0));
    wait_until("the follower has deleted its copy", || {
        (cluster.has_log(follower, "jobs", 0) && !first_segment.exists()).then_some(())
    });
    assert_records(&mut Client::connect(&cluster.bootstrap_of(follower)), partition, 0..4);

    let mut coordinator = Client::connect(&cluster.bootstrap_of(cluster.coordinator("jobs", -1)));
    let mut member = ShareMember::join(&mut coordinator, client, "jobs", 0);
    assert_eq!(member.take(3, Acknowledge::Reject), [1, 2, 3]);
    let _ = member.fetch(Acknowledge::Accept);
    let expected: Vec<u8> = (1..4).flat_map(value_at).collect();
    let copies = kcat(&cluster.bootstrap(), "-C -t dlq.jobs -o beginning -c 3 -q -f %s", "");
    assert_eq!(copies.as_bytes(), expected);
}

#[test]
fn key_order_holds_across_remote_and_local_records() {
    const KEYS: i64 = 3;
    const RECORDS: i64 = 30;
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket);
    let broker = node.start();
    let [mut admin, client] = [(); 2].map(|()| Client::connect(&broker.bootstrap()));
    let _ = create_tiered_topic(&mut admin, "jobs", 1, &[]);
    let write = |admin: &mut Client, offsets: Range<i64>| {
        let records: Vec<Record> = offsets.map(|it| Record::new(it).key(it % KEYS)).collect();
        let request = schedule::produce_request("jobs", BatchBuilder::new(), &records);
        assert_eq!(admin.call(9, &request).responses[0].partition_responses[0].error_code, 0);
    };
    write(&mut admin, 0..10);
    write(&mut admin, 10..20);
    wait_until_only_remote(&mut admin, ("jobs", 0), 20);
    write(&mut admin, 20..RECORDS);
    configs::set(&mut admin, (GROUP, "jobs"), &[("barnabas.share.key.order.enable", "true")]);
    start_from_earliest(&mut admin, "jobs");

    let mut member = ShareMember::join(&mut admin, client, "jobs", 0);
    let mut next: Vec<i64> = (0..KEYS).collect();
    while next.iter().any(|offset| *offset < RECORDS) {
        let mut response = member.get(Acknowledge::Accept);
        let acquired = response.responses.remove(0).partitions.remove(0).acquired_records;
        let deliverable = next.clone();
        for offset in acquired.iter().flat_map(|it| it.first_offset..=it.last_offset) {
            let key = deliverable.iter().position(|it| *it == offset);
            next[key.unwrap_or_else(|| panic!("{offset} is not in {deliverable:?}"))] += KEYS;
        }
    }
    broker.stop();
}
