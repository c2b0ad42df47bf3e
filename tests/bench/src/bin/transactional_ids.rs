//! Measures the cost of idle transactional IDs: their memory, and the time to load them after `kill -9`. Flink uses a
//! new ID for each checkpoint.
//!
//!     cargo run --release -p bench --bin transactional_ids [COUNT]
//!
//! The records are written directly to `__transaction_state` in large batches, which Kafka's admin client ID permits.
//! Initializing millions of producers would take an hour.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints its results")]

use std::time::{Duration, Instant};

use bench::transactions::{Producer, TxnProtocol};
use protocol_codec::ErrorCode;
use protocol_codec::coordinator_records::transaction_state::{
    Key, TransactionLogKey, TransactionLogValue, Value,
};
use protocol_codec::messages::describe_transactions;
use protocol_codec::records::BatchBuilder;
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::load::measure::{cpu_seconds, peak_resident_mb, resident_mb};
use tests::load::wire::{Connection, FrameWriter};

/// The default partition count of `__transaction_state`.
const PARTITIONS: usize = 50;
const BATCH_RECORDS: i32 = 5_000;

/// Number of IDs to query, which is enough to cover all partitions.
const SAMPLE_IDS: usize = 1000;

fn main() {
    let count = std::env::args().nth(1).map_or(5_000_000, |arg| arg.parse().expect("a number"));
    let node = Node::new();
    let mut broker = node.start();
    // The first FindCoordinator request creates the internal topic.
    let _first = Producer::new(&node.bootstrap(), "first", TxnProtocol::Explicit);
    report("no ids", &mut broker);
    write(&node.bootstrap(), count);
    broker.kill();

    let started = Instant::now();
    let mut broker = node.start();
    println!("ready after kill -9: {:.2} s", started.elapsed().as_secs_f64());
    wait_until_loaded(&node.bootstrap(), count.min(SAMPLE_IDS));
    println!("loaded all {count} ids: {:.2} s", started.elapsed().as_secs_f64());
    report("loaded", &mut broker);
    broker.stop();
}

fn id(number: usize) -> String {
    format!("sink-0-checkpoint-{number}")
}

/// Returns Kafka's partition for an ID, from the absolute value of its Java hash code.
fn partition_of(id: &str) -> usize {
    let hash =
        id.bytes().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    hash.unsigned_abs() as usize % PARTITIONS
}

/// Writes the state of an initialized producer for each ID.
fn write(bootstrap: &str, count: usize) {
    let value = TransactionLogValue {
        producer_id: 1_000_000,
        transaction_timeout_ms: 60_000,
        transaction_last_update_timestamp_ms: 1_700_000_000_000,
        transaction_start_timestamp_ms: -1,
        ..Default::default()
    };
    let value = Value::TransactionLog(value).encode(1).expect("a small record");
    let mut connection = Connection::open(bootstrap);
    let mut batches: Vec<_> = (0..PARTITIONS).map(|_| BatchBuilder::new()).collect();
    for id in (0..count).map(id) {
        let partition = partition_of(&id);
        let key = Key::TransactionLog(TransactionLogKey { transactional_id: id.as_str().into() });
        let key = key.encode().expect("a short id");
        let batch = &mut batches[partition];
        batch.append(0, Some(&key), Some(&value), &[]).expect("a small batch");
        if batch.records_count() == BATCH_RECORDS {
            produce(&mut connection, partition, std::mem::take(batch));
        }
    }
    for (partition, batch) in batches.into_iter().enumerate() {
        if batch.records_count() > 0 {
            produce(&mut connection, partition, batch);
        }
    }
}

fn produce(connection: &mut Connection, partition: usize, batch: BatchBuilder) {
    let mut out = FrameWriter::request_by("__admin_client", 0, 3);
    out.i16(-1);
    out.i16(1);
    out.i32(30_000);
    out.i32(1);
    out.string("__transaction_state");
    out.i32(1);
    out.count(partition);
    out.bytes(&batch.build().expect("a batch"));
    let mut response = connection.call(&out.frame());
    let _ = (response.i32(), response.string(), response.i32(), response.i32());
    assert_eq!(response.i16(), 0, "Produce to partition {partition}");
}

fn wait_until_loaded(bootstrap: &str, count: usize) {
    let mut client = Client::connect(bootstrap);
    let transactional_ids = (0..count).map(|number| id(number).as_str().into()).collect();
    let request = describe_transactions::Request { transactional_ids };
    let is_loaded = |state: &describe_transactions::TransactionState| {
        assert_ne!(state.error_code, ErrorCode::TransactionalIdNotFound.code(), "an id is lost");
        state.error_code == ErrorCode::None.code()
    };
    while !client.call(0, &request).transaction_states.iter().all(is_loaded) {
        // Clients cannot be notified when loading ends, so poll with a pause to keep the load low.
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn report(state: &str, broker: &mut Barnabas) {
    let pid = broker.process().pid();
    println!(
        "{state}: RSS {:.0} MB, at most {:.0} MB, {:.1} s of CPU",
        resident_mb(pid),
        peak_resident_mb(pid),
        cpu_seconds(pid)
    );
}
