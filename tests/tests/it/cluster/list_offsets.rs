//! During leader failover, ListOffsets returns either a correct end offset or an error.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;

use protocol_codec::ErrorCode;
use protocol_codec::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsTopic, Request, Response,
};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext, Message};
use tests::client::call_once;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::process::TEST_TIMEOUT;
use tests::topics::create_topic;

const TOPIC: &str = "latest";

const VERSION: i16 = 5;

/// Tracks the end offset of the acknowledged records.
#[derive(Clone, Default)]
struct Acknowledged(Arc<AtomicI64>);

impl ClientContext for Acknowledged {}

impl ProducerContext for Acknowledged {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &rdkafka::producer::DeliveryResult<'_>, (): ()) {
        if let Ok(message) = result {
            self.0.fetch_max(message.offset() + 1, Ordering::SeqCst);
        }
    }
}

/// Kafka Streams restores state up to the end offset, so an offset that is too low would lose state.
#[test]
fn end_offset_is_never_stale_during_failover() {
    let mut cluster = Cluster::start(&[]);
    let mut client = tests::client::Client::connect(&cluster.bootstrap_of(1));
    let _ = create_topic(&mut client, TOPIC, 1, &[]);
    let open_txn = begin_transaction(&cluster.bootstrap());
    let acknowledged = Acknowledged::default();
    let stop = Arc::new(AtomicBool::new(false));
    let writer = write(&cluster.bootstrap(), acknowledged.clone(), stop.clone());
    let mut leader = -1;
    for _ in 0..2 {
        cluster.wait_until_healthy();
        leader = cluster.leader(TOPIC, 0, leader);
        let written = acknowledged.0.load(Ordering::SeqCst);
        cluster.kill(leader);
        wait_until("end offsets and new records from the new leader", || {
            let ends = cluster
                .running()
                .map(|id| check_end_offsets(&cluster.bootstrap_of(id), &acknowledged));
            // Collect first, so that every broker is queried.
            let succeeded: Vec<bool> = ends.collect();
            (succeeded.contains(&true) && acknowledged.0.load(Ordering::SeqCst) > written)
                .then_some(())
        });
        cluster.launch(leader);
        while !cluster.is_ready(leader) {
            let _ = check_end_offsets(&cluster.bootstrap_of(leader), &acknowledged);
        }
    }
    stop.store(true, Ordering::SeqCst);
    writer.join().expect("the writer ends");
    drop(open_txn);
    cluster.stop_together(&NODES);
}

/// Writes one record at offset 0 in a transaction that stays open.
fn begin_transaction(bootstrap: &str) -> BaseProducer {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("transactional.id", TOPIC)
        .set("transaction.timeout.ms", "600000")
        .create()
        .expect("the producer's configuration is valid");
    producer.init_transactions(TEST_TIMEOUT).expect("a producer id");
    producer.begin_transaction().expect("a transaction");
    let record = BaseRecord::<str, str>::to(TOPIC).partition(0).payload("undecided");
    producer.send(record).expect("space in the queue");
    producer.flush(TEST_TIMEOUT).expect("the record is written");
    producer
}

/// Produces records one at a time until `stop` is set.
fn write(
    bootstrap: &str,
    acknowledged: Acknowledged,
    stop: Arc<AtomicBool>,
) -> thread::JoinHandle<()> {
    let producer: BaseProducer<Acknowledged> = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("enable.idempotence", "true")
        .set("reconnect.backoff.max.ms", "200")
        .create_with_context(acknowledged)
        .expect("the producer's configuration is valid");
    thread::spawn(move || {
        while !stop.load(Ordering::SeqCst) {
            let record = BaseRecord::<str, str>::to(TOPIC).partition(0).payload("plain");
            producer.send(record).expect("space in the queue");
            producer.flush(TEST_TIMEOUT).expect("the record is written");
        }
    })
}

/// Checks the end offsets for both isolation levels, and returns whether the broker reported both.
fn check_end_offsets(bootstrap: &str, acknowledged: &Acknowledged) -> bool {
    let known = acknowledged.0.load(Ordering::SeqCst);
    let uncommitted = end_offset(bootstrap, 0);
    let committed = end_offset(bootstrap, 1);
    assert!(uncommitted.is_none_or(|end| end >= known), "{uncommitted:?} after {known}");
    assert!(committed.is_none_or(|end| end == 0), "{committed:?} is within a transaction");
    uncommitted.is_some() && committed.is_some()
}

fn end_offset(bootstrap: &str, isolation_level: i8) -> Option<i64> {
    let latest = ListOffsetsPartition { timestamp: -1, ..Default::default() };
    let topics = vec![ListOffsetsTopic { name: TOPIC.into(), partitions: vec![latest] }];
    let request = Request { replica_id: -1, isolation_level, topics, ..Default::default() };
    let response: Response = call_once(bootstrap, VERSION, &request)?;
    let partition = &response.topics[0].partitions[0];
    let is_ok = partition.error_code == ErrorCode::None.code();
    assert!(is_ok || partition.offset == -1, "{partition:?}");
    is_ok.then_some(partition.offset)
}
