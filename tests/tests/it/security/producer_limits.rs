//! Producer state under `barnabas.state.max.bytes`: idle producers make room for new ones, recent ones are never evicted,
//! and one principal can neither fill the memory nor lock out another.

use protocol_codec::ErrorCode;
use protocol_codec::messages::{delete_topics, produce};
use protocol_codec::records::BatchBuilder;
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::configs::set_for_all_brokers;
use tests::coordinator::retry_transient;
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::schedule::now_ms;
use tests::topics::{create_topic, create_topic_on};
use tests::transactions::{Producer, produce_request};

use super::state_limits::{LIMIT_KEY, Setup, fill};

const MIN_IDLE_KEY: &str = "barnabas.producer.id.min.idle.ms";
const EVICTIONS: &str = "barnabas_producer_evictions_total";
const NOT_ENOUGH_REPLICAS: i16 = ErrorCode::NotEnoughReplicas.code();

/// The estimated memory of one producer in one partition.
const PRODUCER_BYTES: usize = 320;

/// Returns a limit that holds this number of producers.
fn room_for(producers: usize) -> String {
    (producers * PRODUCER_BYTES).to_string()
}

/// Returns a node whose limit holds this number of producers.
fn setup_for(producers: usize) -> Setup {
    let mut setup = Setup::new();
    setup.node.set(LIMIT_KEY, &room_for(producers));
    setup
}

/// Produces one record to partition 0 as an idempotent producer. The record has the oldest possible timestamp, which must
/// not make its producer look idle while the broker is within its limit.
fn send(
    client: &mut Client,
    topic: &str,
    id: usize,
    sequence: i32,
) -> produce::PartitionProduceResponse {
    send_at(client, topic, (id, sequence), 0)
}

fn send_at(
    client: &mut Client,
    topic: &str,
    (id, sequence): (usize, i32),
    timestamp: i64,
) -> produce::PartitionProduceResponse {
    let batch = BatchBuilder::new().producer(id as i64, 0, sequence);
    let request = produce_request(batch, (topic, &[0]), &[(timestamp, vec![0])]);
    let mut response = client.call(9, &produce::Request { acks: 1, ..request });
    response.responses.remove(0).partition_responses.remove(0)
}

/// Like [`send`], but returns the error code.
fn produce(client: &mut Client, topic: &str, id: usize, sequence: i32) -> i16 {
    let partition = send(client, topic, id, sequence);
    let names_key = partition.error_message.as_ref().is_some_and(|text| text.contains(LIMIT_KEY));
    assert_eq!(names_key, partition.error_code == NOT_ENOUGH_REPLICAS);
    partition.error_code
}

fn delete_topic(client: &mut Client, topic: &str) {
    let topic_names = vec![topic.into()];
    let delete = delete_topics::Request { topic_names, timeout_ms: 30_000, ..Default::default() };
    assert_eq!(client.call(5, &delete).responses[0].error_code, 0);
}

#[test]
fn recent_producers_are_limited_per_principal() {
    let setup = setup_for(40);
    let (mut broker, mut alice, mut bob) = setup.start(1);
    create_topic(&mut alice, "flood", 1, &[]);
    assert_eq!(retry_transient(|| produce(&mut alice, "t", 1_000, 0)), 0);
    let count = fill(NOT_ENOUGH_REPLICAS, |n| produce(&mut alice, "flood", n, 0));
    assert_eq!((count, setup.used("producer")), (29, 30 * PRODUCER_BYTES));
    let _ = broker.process().wait_for_line("The limit for producer state is reached");
    assert_eq!(setup.metric("barnabas_state_rejections_total"), 1);
    assert_eq!(produce(&mut alice, "t", 1_000, 1), 0, "an existing producer continues");
    assert_eq!(produce(&mut bob, "t", 2_000, 0), 0, "another principal has its own share");

    // Producer 1,002 continues at sequence 7, as it would after its state has expired.
    let rejected = [(1_001, 0), (1_002, 7)];
    for (id, sequence) in rejected {
        assert_eq!(produce(&mut alice, "t", id, sequence), NOT_ENOUGH_REPLICAS);
    }
    // This connection has more rejected batches than it can remember.
    let mut overflowed = setup.connect("alice");
    for id in 3_000..=3_300 {
        assert_eq!(produce(&mut overflowed, "t", id, 0), NOT_ENOUGH_REPLICAS);
    }
    delete_topic(&mut alice, "flood");
    wait_until("the state is freed", || {
        (setup.used("producer") == 2 * PRODUCER_BYTES).then_some(())
    });

    // Memory is free again, but no batch may overtake a rejected one.
    let retry_in_order = |client: &mut Client, (id, first): (usize, i32)| {
        let codes = [first + 1, first, first + 1].map(|next| produce(client, "t", id, next));
        assert_eq!(codes, [NOT_ENOUGH_REPLICAS, 0, 0]);
    };
    for batch in rejected {
        retry_in_order(&mut alice, batch);
    }
    let batch = BatchBuilder::new().producer(3_300, 0, 1);
    overflowed.send(
        9,
        &produce::Request { acks: 1, ..produce_request(batch, ("t", &[0]), &[(0, vec![0])]) },
    );
    assert!(overflowed.receive::<produce::Request>(9).is_none(), "the connection is closed");
    assert_eq!(produce(&mut setup.connect("alice"), "t", 3_300, 7), 0);

    broker.kill();
    let broker = setup.node.start();
    assert_eq!(setup.used("producer"), 5 * PRODUCER_BYTES, "recovered state counts");
    broker.stop();
}

#[test]
fn idle_producers_make_room_for_new_ones() {
    let mut setup = setup_for(200);
    setup.node.set(MIN_IDLE_KEY, "1000");
    let (broker, mut alice, mut bob) = setup.start(1);
    let mut open = Producer::start(&mut bob, "open");
    assert_eq!(open.add_partition(&mut bob, 3, "t"), 0);
    let transactional = |client: &mut Client, producer: &Producer| {
        let batch =
            BatchBuilder::new().producer(producer.id, producer.epoch, 0).transactional(true);
        let request = produce_request(batch, ("t", &[0]), &[(0, vec![0])]);
        let request = produce::Request { transactional_id: Some("open".into()), ..request };
        let partition = client.call(9, &request).responses.remove(0).partition_responses.remove(0);
        (partition.error_code, partition.base_offset)
    };
    assert_eq!(transactional(&mut bob, &open), (0, 0));

    let count = fill(NOT_ENOUGH_REPLICAS, |n| produce(&mut alice, "t", n, 0));
    for id in count..count + 100 {
        wait_until("a new producer fits", || (produce(&mut alice, "t", id, 0) == 0).then_some(()));
    }
    assert!(setup.metric(EVICTIONS) > 0);
    assert_eq!(produce(&mut alice, "t", 0, 1), 0, "an evicted producer continues");
    assert_eq!(transactional(&mut bob, &open), (0, 0), "the retry of the open transaction");
    assert_eq!(open.end(&mut bob, 3, true), 0);
    broker.stop();
}

/// A marker creates producer state even if its transaction is empty.
#[test]
fn a_flood_of_markers_evicts_no_recent_producer() {
    let setup = setup_for(200);
    let (broker, mut alice, mut bob) = setup.start(50);
    assert_eq!(retry_transient(|| produce(&mut bob, "t", 1_000, 0)), 0);
    let partitions: Vec<i32> = (0..50).collect();
    for n in 0..10 {
        let mut producer = Producer::start(&mut alice, &format!("id-{n}"));
        wait_until("the transaction starts", || {
            (producer.add_partitions(&mut alice, 3, "t", &partitions) == 0).then_some(())
        });
        assert_eq!(producer.end(&mut alice, 3, false), 0);
    }
    wait_until("the markers' state is evicted", || {
        (setup.metric(EVICTIONS) > 0 && setup.used("producer") <= 150 * PRODUCER_BYTES)
            .then_some(())
    });
    let retry = send(&mut bob, "t", 1_000, 0);
    assert_eq!((retry.error_code, retry.base_offset), (0, 0));
    broker.stop();
}

#[test]
fn transactional_offset_commits_are_charged_to_their_principal() {
    let setup = setup_for(200);
    let (broker, mut alice, mut bob) = setup.start(1);
    let commit = |client: &mut Client, id: &str| {
        let mut producer = Producer::start(client, id);
        assert_eq!(retry_transient(|| producer.add_offsets(client, 3, "g")), 0);
        let code = producer.commit_offset(client, 3, "g", ("t", 1));
        assert_eq!(producer.end(client, 3, code == 0), 0);
        code
    };
    assert_eq!(commit(&mut alice, "first"), 0);
    fill(NOT_ENOUGH_REPLICAS, |n| produce(&mut alice, "t", n, 0));
    assert_eq!(commit(&mut alice, "first"), 0, "an existing producer continues");
    assert_eq!(commit(&mut alice, "second"), ErrorCode::CoordinatorLoadInProgress.code());
    assert_eq!(commit(&mut bob, "other"), 0);
    broker.stop();
}

#[test]
fn a_restart_does_not_renew_a_share_or_forget_a_recent_producer() {
    let setup = setup_for(256);
    let (mut broker, mut alice, _) = setup.start(1);
    assert_eq!(retry_transient(|| send_at(&mut alice, "t", (5_000, 0), now_ms()).error_code), 0);
    let add = |client: &mut Client, id| send_at(client, "t", (id, 0), now_ms()).error_code;
    let mut added = vec![fill(NOT_ENOUGH_REPLICAS, |n| add(&mut alice, n))];
    for round in 1..3 {
        broker.kill();
        broker = setup.node.start();
        let mut alice = setup.connect("alice");
        assert_eq!(retry_transient(|| send(&mut alice, "t", 5_000, 0).error_code), 0);
        added.push(fill(NOT_ENOUGH_REPLICAS, |n| add(&mut alice, 1_000 * round + n)));
    }
    assert_eq!(added, [191, 64, 1]);
    let mut bob = setup.connect("bob");
    assert_eq!(produce(&mut bob, "t", 6_000, 0), 0);
    assert_eq!(send(&mut bob, "t", 5_000, 0).base_offset, 0);
    let mut alice = setup.connect("alice");
    assert_eq!(produce(&mut alice, "t", 0, 1), 0, "a known producer continues");
    broker.stop();
}

/// A replay restores evicted producers, and does not know how long they have been idle.
#[test]
fn a_crash_does_not_make_old_producers_recent() {
    let mut setup = setup_for(1_000);
    let (broker, mut alice, _) = setup.start(1);
    assert_eq!(retry_transient(|| produce(&mut alice, "t", 0, 0)), 0);
    (1..300).for_each(|id| assert_eq!(produce(&mut alice, "t", id, 0), 0));
    broker.kill();

    setup.node.set(LIMIT_KEY, &room_for(200));
    let broker = setup.node.start();
    wait_until("the old producers are evicted", || {
        (setup.used("producer") == 64 * PRODUCER_BYTES).then_some(())
    });
    let mut alice = setup.connect("alice");
    assert_eq!(retry_transient(|| produce(&mut alice, "t", 1_000, 0)), 0);
    assert_eq!(send(&mut alice, "t", 299, 0).base_offset, 299, "the retry of a backfill");
    broker.stop();
}

#[test]
fn a_restart_evicts_nothing_within_a_dynamic_limit() {
    let setup = setup_for(200);
    let (broker, mut alice, _) = setup.start(1);
    set_for_all_brokers(&mut setup.connect("admin"), LIMIT_KEY, &room_for(1_000));
    // These timestamps are old enough for an eviction, but not for `producer.id.expiration.ms`.
    let an_hour_ago = now_ms() - 3_600_000;
    let send = |client: &mut Client, id| send_at(client, "t", (id, 0), an_hour_ago);
    (0..300).for_each(|id| assert_eq!(retry_transient(|| send(&mut alice, id).error_code), 0));
    broker.stop();

    let broker = setup.node.start();
    let mut alice = setup.connect("alice");
    assert_eq!(retry_transient(|| send(&mut alice, 299).error_code), 0);
    assert_eq!(send(&mut alice, 100).base_offset, 100, "the retry is a duplicate");
    broker.stop();
}

#[test]
fn a_follower_that_copies_old_producers_does_not_stop_its_leader() {
    let mut cluster = Cluster::new(&[(LIMIT_KEY, &room_for(5_000))]);
    let http = format!("127.0.0.1:{}", free_port());
    cluster.configure(3, LIMIT_KEY, &room_for(200));
    cluster.configure(3, "barnabas.http.listeners", &format!("http://{http}"));
    cluster.start_all();
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut client, "t", &[1, 3]);
    assert_eq!(retry_transient(|| send(&mut client, "t", 0, 0).error_code), 0);
    (1..300).for_each(|id| assert_eq!(produce(&mut client, "t", id, 0), 0));
    wait_until("the follower evicts", || value(&scrape(&http), EVICTIONS).filter(|n| *n > 0.0));
    (300..400).for_each(|id| assert_eq!(produce(&mut client, "t", id, 0), 0));
}

/// Each leader stays within its own limit, so only the follower can detect that they exceed its limit together.
#[test]
fn leaders_stop_filling_a_follower_at_its_limit() {
    let mut cluster = Cluster::new(&[(LIMIT_KEY, &room_for(5_000))]);
    cluster.configure(3, LIMIT_KEY, &room_for(50));
    cluster.start_all();
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut client, "shared", &[1, 3]);
    create_topic_on(&mut client, "other", &[1, 2]);
    for topic in ["shared", "other"] {
        assert_eq!(retry_transient(|| send(&mut client, topic, 0, 0).error_code), 0);
    }
    // The follower reports its state after a periodic check, so the test adds producers until then.
    let mut ids = 1..;
    let (id, message) = wait_until("the leader rejects a new producer", || {
        let id = ids.next()?;
        Some((id, send_at(&mut client, "shared", (id, 0), now_ms()).error_message?))
    });
    assert!(message.contains("on broker 3"), "{message}");
    assert_eq!(produce(&mut client, "shared", 0, 1), 0, "an existing producer continues");
    assert_eq!(produce(&mut client, "other", id, 0), 0);

    set_for_all_brokers(&mut client, LIMIT_KEY, &room_for(5_000));
    wait_until("the follower has room", || {
        (produce(&mut client, "shared", id, 0) == 0).then_some(())
    });
}
