//! The transaction guarantees that clients rely on, tested with the requests that those clients send.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use protocol_codec::messages::{describe_producers, list_transactions, offset_fetch};
use protocol_codec::wire::Records;
use protocol_codec::{ErrorCode, Uuid};
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::clock::Clock;
use tests::cluster::wait_until;
use tests::coordinator::{
    GROUP_KEY_TYPE, TRANSACTION_KEY_TYPE, eventually, retry_transient, wait_for_coordinator,
};
use tests::environment::rounds;
use tests::topics::create_topic;
use tests::transactions::{ABORT_GRACE_KEY, Producer, describe};

const TOPIC: &str = "promises";
const GROUP: &str = "promises";
const NONE: i16 = ErrorCode::None.code();

fn start(node: &Node) -> (Barnabas, Client) {
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, TOPIC, 1, &[]);
    (broker, client)
}

/// Adds the partition and appends one record.
fn write(client: &mut Client, producer: &mut Producer) {
    assert_eq!(producer.add_partition(client, 3, TOPIC), NONE);
    assert_eq!(producer.append(client, 11, TOPIC, &[(0, b"v".to_vec())]), NONE);
}

/// Appends one record in a version in which the leader adds the partition.
fn write_v2(client: &mut Client, producer: &mut Producer) {
    assert_eq!(producer.append(client, 12, TOPIC, &[(0, b"v".to_vec())]), NONE);
}

/// Fetches from `offset` with `read_committed`. Returns the last stable offset and the size of the records.
fn poll(client: &mut Client, offset: i64) -> (i64, usize) {
    let request = super::request(TOPIC, Uuid::ZERO, offset, 1, 1_000_000);
    let response = client.call(12, &request);
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, NONE, "{partition:?}");
    let Some(Records::Memory(bytes)) = &partition.records else { panic!("{partition:?}") };
    (partition.last_stable_offset, bytes.len())
}

/// Kafka makes clients retry while markers are written, and exposes the records only afterwards.
#[test]
fn consecutive_transactions_need_no_retry_and_are_visible() {
    let node = Node::new();
    let (broker, mut client) = start(&node);
    let mut producer = Producer::start(&mut client, "row");
    let mut end = 0;
    for number in 0..rounds(200, 1_000) {
        // The first half uses the older protocol, and the second half one epoch per transaction (KIP-890).
        let version = if number < rounds(100, 500) { 4 } else { 5 };
        if version == 4 {
            write(&mut client, &mut producer);
        } else {
            write_v2(&mut client, &mut producer);
        }
        assert_eq!(producer.end(&mut client, version, true), NONE);
        let (stable, bytes) = poll(&mut client, end);
        // The record and the marker.
        assert_eq!(stable, end + 2);
        assert!(bytes > 0, "the record at {end} is missing");
        end = stable;
    }
    broker.stop();
}

/// Flink finds unused transactional IDs by their epoch 0. After a crash, another process commits the checkpointed
/// producer ID and epoch, possibly twice, and with an older EndTxn version than the producer used.
#[test]
fn checkpointed_transaction_commits_after_a_crash() {
    let node = Node::new();
    let (broker, mut client) = start(&node);
    let mut producer = Producer::start(&mut client, "sink-0-1");
    assert_eq!(producer.epoch, 0);
    write_v2(&mut client, &mut producer);
    broker.kill();

    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    wait_for_coordinator(&mut client, TRANSACTION_KEY_TYPE, "sink-0-1");
    let filter = list_transactions::Request {
        producer_id_filters: vec![producer.id],
        state_filters: vec!["Ongoing".into()],
        ..Default::default()
    };
    let listed = eventually(|| {
        let response = client.call(1, &filter);
        (response.error_code == NONE).then_some(response.transaction_states)
    });
    let listed = listed.expect("the coordinator loads");
    assert_eq!(listed.len(), 1);
    assert_eq!(&*listed[0].transactional_id, "sink-0-1");
    let topic = describe_producers::TopicRequest { name: TOPIC.into(), partition_indexes: vec![0] };
    let open = client.call(0, &describe_producers::Request { topics: vec![topic] });
    let open = &open.topics[0].partitions[0].active_producers[0];
    assert_eq!((open.producer_id, open.current_txn_start_offset), (producer.id, 0));

    for _ in 0..2 {
        assert_eq!(producer.end(&mut client, 4, true), NONE);
    }
    assert_eq!(producer.end(&mut client, 4, false), ErrorCode::InvalidTxnState.code());
    let (stable, bytes) = poll(&mut client, 0);
    assert!(stable == 2 && bytes > 0, "{stable} {bytes}");
    assert_ne!(Producer::start(&mut client, "sink-0-1").epoch, 0);
    assert_eq!(Producer::start(&mut client, "sink-0-2").epoch, 0);
    broker.stop();
}

#[test]
fn epoch_bump_can_be_retried_until_fenced() {
    let node = Node::new();
    let (broker, mut client) = start(&node);
    for version in [3, 5] {
        let mut producer = Producer::start(&mut client, "again");
        write(&mut client, &mut producer);
        // Two connections simulate a lost response and a retry.
        let mut first = Client::connect(&broker.bootstrap());
        let lost =
            producer.init(&mut first, version).expect("the current producer can bump its epoch");
        let mut next = producer.init(&mut client, version).expect("the bump can be retried");
        assert_eq!(next, lost);
        write(&mut client, &mut next);
        let _rival = Producer::start(&mut client, "again");
        assert_eq!(next.end(&mut client, 4, true), ErrorCode::ProducerFenced.code());
        assert!(next.init(&mut client, version).is_err());
    }
    broker.stop();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn an_idle_transactional_id_expires() {
    let clock = Clock::new();
    let runner = clock.runner();
    let runner: Vec<&str> = runner.iter().map(String::as_str).collect();
    let node = Node::new()
        .run_by(&runner)
        .with("barnabas.clock.confirm.ms", "0")
        .with("transactional.id.expiration.ms", "3600000")
        .with("transaction.remove.expired.transaction.cleanup.interval.ms", "10");
    let (broker, mut client) = start(&node);
    let mut open = Producer::start(&mut client, "open");
    write(&mut client, &mut open);
    let mut idle = Producer::start(&mut client, "idle");
    write(&mut client, &mut idle);
    assert_eq!(idle.end(&mut client, 4, true), NONE);
    assert_eq!(&*describe(&mut client, "idle").transaction_state, "CompleteCommit");

    clock.set(2 * 3_600);
    let not_found = ErrorCode::TransactionalIdNotFound.code();
    wait_until("the ID expires", || {
        (describe(&mut client, "idle").error_code == not_found).then_some(())
    });
    let unknown = ErrorCode::InvalidProducerIdMapping.code();
    assert_eq!(idle.add_partition(&mut client, 3, TOPIC), unknown);
    assert_eq!(idle.append(&mut client, 12, TOPIC, &[(0, b"v".to_vec())]), unknown);
    assert_eq!(idle.end(&mut client, 4, false), unknown);
    // librdkafka recovers by sending InitProducerId with its old producer ID (KIP-360).
    let mut next = idle.init(&mut client, 4).expect("a new producer ID");
    assert_ne!(next.id, idle.id);
    write(&mut client, &mut next);
    assert_eq!(open.end(&mut client, 4, true), NONE);
    broker.stop();
}

/// Offsets in an open transaction block the next reader until the transaction times out.
#[test]
fn transaction_timeout_releases_pending_offsets() {
    let node = Node::new().with(ABORT_GRACE_KEY, "100");
    let (broker, mut client) = start(&node);
    wait_for_coordinator(&mut client, TRANSACTION_KEY_TYPE, "dead");
    let uninitialized = Producer::uninitialized("dead");
    let dead = eventually(|| uninitialized.init_with_timeout(&mut client, 4, 1_000).ok());
    let mut dead = dead.expect("the coordinator loads");
    assert_eq!(dead.add_offsets(&mut client, 3, GROUP), NONE);
    wait_for_coordinator(&mut client, GROUP_KEY_TYPE, GROUP);
    let commit = || dead.commit_offset(&mut client, 3, GROUP, (TOPIC, 7));
    assert_eq!(retry_transient(commit), NONE);
    let topic =
        offset_fetch::OffsetFetchRequestTopic { name: TOPIC.into(), partition_indexes: vec![0] };
    let request = offset_fetch::Request {
        group_id: GROUP.into(),
        topics: Some(vec![topic]),
        require_stable: true,
        ..Default::default()
    };
    let offset = eventually(|| {
        let response = client.call(7, &request);
        let partition = &response.topics[0].partitions[0];
        (partition.error_code == NONE).then_some(partition.committed_offset)
    });
    assert_eq!(offset, Some(-1));
    assert_eq!(&*describe(&mut client, "dead").transaction_state, "CompleteAbort");
    assert_eq!(dead.end(&mut client, 4, true), ErrorCode::ProducerFenced.code());
    broker.stop();
}

/// Kafka Connect commits every 60 s and uses a timeout of 60 s, so each of its commits is slightly late.
#[test]
fn a_commit_within_the_grace_period_succeeds() {
    let node = Node::new().with(ABORT_GRACE_KEY, "600000");
    let (broker, mut client) = start(&node);
    wait_for_coordinator(&mut client, TRANSACTION_KEY_TYPE, "late");
    let producer =
        eventually(|| Producer::uninitialized("late").init_with_timeout(&mut client, 4, 1).ok());
    let mut producer = producer.expect("the coordinator loads");
    write(&mut client, &mut producer);
    let started_ms = describe(&mut client, "late").transaction_start_time_ms;
    let late = UNIX_EPOCH + Duration::from_millis(started_ms.unsigned_abs() + 200);
    wait_until("the transaction is past its timeout", || (SystemTime::now() > late).then_some(()));
    assert_eq!(producer.end(&mut client, 4, true), NONE);
    assert_eq!(&*describe(&mut client, "late").transaction_state, "CompleteCommit");
    broker.stop();
}
