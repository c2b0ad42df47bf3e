//! Checks that no acknowledged record is lost, duplicated or reordered.
//!
//! A ledger is a partition to which one writer appends the numbers 0, 1, 2 and so on, and every reader must receive
//! exactly that sequence. One reader waits at the end of the log. Another reads rarely, so it sees the records after
//! failovers, uploads, reassignments and compaction.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use protocol_codec::codes::offset_spec::EARLIEST;
use protocol_codec::messages::{fetch, list_offsets};
use protocol_codec::records::split_batches;
use protocol_codec::wire::Records;
use tests::process::TEST_TIMEOUT;

use crate::deployment::Endpoints;
use crate::producer::{Producer, VALUE, number_and_age};
use crate::samples::Recorder;
use crate::session::{Route, Session};
use crate::workload::{Outcome, Steps, Workload};

/// The number of records after which a writer takes a new producer ID or transactional ID.
const RECORDS_PER_PRODUCER: u64 = 10;

/// The number of keys of a ledger, and so of the records that compaction keeps.
const KEYS: u64 = 200;

/// The interval of the late readers. It lies between the local retention and the total retention.
const LATE_READ_MS: u64 = 75_000;

/// The topic of each ledger, and the interval of its writer in milliseconds.
const LEDGERS: [(&str, u64); 10] = [
    ("plain-1", 500),
    ("plain-2", 500),
    ("plain-3", 500),
    ("tiered", 500),
    ("compacted", 500),
    ("moving", 1000),
    ("validated", 1000),
    ("delivered", 1000),
    ("mirrored", 1000),
    ("transactions", 1000),
];

pub(crate) fn workloads<'a>(endpoints: &'a Endpoints, recorder: &'a Recorder) -> Vec<Workload<'a>> {
    let mut workloads = Vec::new();
    for (topic, interval_ms) in LEDGERS {
        let mut writer = Writer::new(endpoints, topic);
        match topic {
            "mirrored" => writer.session = Session::new(&endpoints.source, None, topic),
            "delivered" => writer.topic = "delayed",
            "validated" => writer.value = &endpoints.valid_value,
            "transactions" => writer.is_transactional = true,
            _ => {}
        }
        let reader = |recorder| Reader {
            session: endpoints.session(topic),
            topic,
            acknowledged: Arc::clone(&writer.acknowledged),
            recorder,
            offset: 0,
            next: 0,
        };
        let recorder = topic.starts_with("plain").then_some(recorder);
        let tail = Tail(reader(recorder), Instant::now());
        let late = Late(reader(None));
        writer.recorder = recorder;
        workloads.push(Workload::new(&format!("{topic} writer"), interval_ms, writer));
        workloads.push(Workload::new(&format!("{topic} reader"), 0, tail));
        workloads.push(Workload::new(&format!("{topic} late reader"), LATE_READ_MS, late));
    }
    workloads
}

pub(crate) struct Writer<'a> {
    session: Session,
    topic: &'static str,
    value: &'a [u8],
    is_transactional: bool,
    producer: Option<Producer>,
    recorder: Option<&'a Recorder>,
    pub(crate) keys: u64,
    /// The number of acknowledged records, which is also the next number.
    pub(crate) acknowledged: Arc<AtomicU64>,
}

impl Writer<'_> {
    pub(crate) fn new(endpoints: &Endpoints, topic: &'static str) -> Self {
        Self {
            session: endpoints.session(topic),
            topic,
            value: VALUE,
            is_transactional: false,
            producer: None,
            recorder: None,
            keys: KEYS,
            acknowledged: Arc::default(),
        }
    }

    fn write(&mut self, number: u64) -> Outcome {
        let session = &mut self.session;
        if number.is_multiple_of(RECORDS_PER_PRODUCER) {
            let id = self.is_transactional.then(|| format!("transactional-{number}"));
            self.producer = Some(Producer::start(session, self.topic, id.as_deref())?);
        }
        let producer = self.producer.as_mut().expect("the first step starts a producer");
        if self.is_transactional && number.is_multiple_of(3) {
            // A reader that received this record would report a duplicate.
            producer.send(session, number, self.keys, self.value)?;
            producer.end(session, false)?;
        }
        let started = Instant::now();
        producer.send(session, number, self.keys, self.value)?;
        if let Some(recorder) = self.recorder {
            recorder.add_produce_latency(session.last_node(), started.elapsed());
        }
        if self.is_transactional { producer.end(session, true) } else { Ok(()) }
    }
}

impl Steps for Writer<'_> {
    fn step(&mut self, number: u64) -> Outcome {
        self.write(number).expect("a fault causes only retriable errors");
        self.acknowledged.store(number + 1, Ordering::SeqCst);
        Ok(())
    }
}

/// A `read_committed` consumer.
struct Reader<'a> {
    session: Session,
    topic: &'static str,
    acknowledged: Arc<AtomicU64>,
    recorder: Option<&'a Recorder>,
    offset: i64,
    /// The number of the next record.
    next: u64,
}

impl Reader<'_> {
    fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::SeqCst)
    }

    /// Sends one fetch, and checks its records.
    fn read(&mut self) {
        let request = fetch_request(self.topic, self.offset, 1000);
        // Only the leader serves version 10.
        let response = self.session.call(Route::Leader(self.topic), 10, &request);
        let response = response.expect("a fault causes only retriable errors");
        let data = &response.responses[0].partitions[0];
        let bytes = data.records.as_ref().and_then(Records::in_memory).cloned();
        let mut upcoming_aborts = data.aborted_transactions.clone().unwrap_or_default();
        let mut aborting = HashSet::new();
        // The last batch may be incomplete.
        for batch in split_batches(bytes.unwrap_or_default()).map_while(Result::ok) {
            let header = batch.header();
            let begun = upcoming_aborts.extract_if(.., |it| it.first_offset <= header.base_offset);
            aborting.extend(begun.map(|transaction| transaction.producer_id));
            if header.attributes.is_control() {
                aborting.remove(&header.producer_id);
            } else if !aborting.contains(&header.producer_id) {
                batch.view().verify_checksum().expect("the batch is intact");
                for record in &batch.view().plain_records(1 << 20).expect("a valid batch") {
                    let (number, age) = number_and_age(record.expect("a valid record"));
                    self.check(number, header.base_offset);
                    if let Some(recorder) = self.recorder {
                        recorder.add_end_to_end_latency(self.session.last_node(), age);
                    }
                }
            }
            self.offset = header.next_offset();
        }
    }

    fn check(&mut self, number: u64, offset: i64) {
        let topic = self.topic;
        let next = self.next;
        // Compaction may remove a record once the next one with its key has been sent.
        let may_skip = topic == "compacted" && number + KEYS <= self.acknowledged() + 1;
        assert!(number >= next, "{topic} repeats record {number} at offset {offset}");
        assert!(number == next || may_skip, "{topic} lacks record {next} before offset {offset}");
        self.next = number + 1;
    }

    /// Reads all records that have been acknowledged so far.
    fn catch_up(&mut self) {
        let end = self.acknowledged();
        let deadline = Instant::now() + TEST_TIMEOUT;
        while self.next < end {
            assert!(Instant::now() < deadline, "{} lacks record {}", self.topic, self.next);
            self.read();
        }
    }
}

/// A reader that waits at the end of the log, and the last time at which it was not stuck.
struct Tail<'a>(Reader<'a>, Instant);

impl Steps for Tail<'_> {
    fn step(&mut self, _: u64) -> Outcome {
        let Self(reader, last_progress) = self;
        let before = reader.next;
        reader.read();
        if reader.next > before || reader.next >= reader.acknowledged() {
            *last_progress = Instant::now();
        }
        assert!(last_progress.elapsed() < TEST_TIMEOUT, "{} lacks record {before}", reader.topic);
        Ok(())
    }

    fn finish(&mut self) {
        self.0.catch_up();
    }
}

/// A reader of older records. It reads the compacted ledger from its start each time.
struct Late<'a>(Reader<'a>);

impl Steps for Late<'_> {
    fn step(&mut self, _: u64) -> Outcome {
        let Self(reader) = self;
        if reader.topic == "compacted" {
            let partitions = vec![list_offsets::ListOffsetsPartition {
                timestamp: EARLIEST,
                ..Default::default()
            }];
            let topics =
                vec![list_offsets::ListOffsetsTopic { name: reader.topic.into(), partitions }];
            let request = list_offsets::Request { replica_id: -1, topics, ..Default::default() };
            let response = reader.session.call(Route::Leader(reader.topic), 7, &request)?;
            reader.offset = response.topics[0].partitions[0].offset;
            reader.next = 0;
        }
        reader.catch_up();
        Ok(())
    }

    fn finish(&mut self) {
        self.step(0).expect("the ledger is readable");
    }
}

/// Returns a `read_committed` fetch of partition 0 without a session.
pub(crate) fn fetch_request(topic: &str, fetch_offset: i64, max_wait_ms: i32) -> fetch::Request {
    let partition =
        fetch::FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = topic.into();
    let partitions = vec![partition];
    let topics = vec![fetch::FetchTopic { topic, partitions, ..Default::default() }];
    fetch::Request { max_wait_ms, min_bytes: 1, isolation_level: 1, topics, ..Default::default() }
}
