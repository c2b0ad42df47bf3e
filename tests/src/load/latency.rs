//! Latency of single writes, and from a producer to a consumer at a fixed rate. Both use partition 0.

use std::time::{Duration, Instant};

use crate::load::session::Session;
use crate::load::wire::Connection;
use crate::load::{batches, produce};

const RECORD_BYTES: usize = 100;

/// How long the consumer waits for records after the last one was due.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);

/// Writes one record at a time for `duration`, and returns the seconds until each response.
#[must_use]
pub fn of_writes(address: &str, topic: &str, acks: i16, duration: Duration) -> Vec<f64> {
    let mut connection = Connection::open(address);
    let frame = produce::frame(topic, 0, acks, &batches::plain(1, RECORD_BYTES));
    let deadline = Instant::now() + duration;
    let mut latencies = Vec::new();
    loop {
        let sent = Instant::now();
        produce::base_offset(connection.call(&frame));
        latencies.push(sent.elapsed().as_secs_f64());
        if Instant::now() >= deadline {
            return latencies;
        }
    }
}

/// Writes `per_second` single records with `acks=all` for `duration`, and returns the seconds until each response. A
/// write that had to wait for the previous one counts from the time at which it was due, so a stall affects all of them.
#[must_use]
pub fn of_paced_writes(
    address: &str,
    topic: &str,
    per_second: u32,
    duration: Duration,
) -> Vec<f64> {
    let mut connection = Connection::open(address);
    let frame = produce::frame(topic, 0, -1, &batches::plain(1, RECORD_BYTES));
    let start = Instant::now();
    let count = (duration.as_secs_f64() * f64::from(per_second)) as u32;
    let write = |number: u32| {
        let due = start + Duration::from_secs(1) / per_second * number;
        let sent = due.checked_duration_since(Instant::now()).map_or(due, |wait| {
            std::thread::sleep(wait);
            Instant::now()
        });
        produce::base_offset(connection.call(&frame));
        sent.elapsed().as_secs_f64()
    };
    (1..=count).map(write).collect()
}

/// A producer that sends records at a fixed rate. It has one request in flight, and batches the records that become due
/// in the meantime.
#[derive(Clone, Copy, Debug)]
pub struct FixedRate {
    pub records_per_second: u32,
    pub acks: i16,
    pub duration: Duration,
}

impl FixedRate {
    /// Returns the seconds from the send time of each record until `consumer` has received it.
    #[must_use]
    pub fn end_to_end(self, address: &str, topic: &str, consumer: &mut Session) -> Vec<f64> {
        let count = (self.duration.as_secs_f64() * f64::from(self.records_per_second)) as usize;
        let deadline = Instant::now() + self.duration + DRAIN_TIMEOUT;
        std::thread::scope(|scope| {
            let producer = scope.spawn(|| self.send(address, topic, count));
            let mut received = Vec::with_capacity(count);
            while received.len() < count {
                let records = consumer.poll();
                let now = Instant::now();
                received.resize(received.len() + records, now);
                assert!(now < deadline, "received {} of {count} records", received.len());
            }
            let sent = producer.join().expect("the producer panicked");
            sent.iter().zip(received).map(|(sent, at)| (at - *sent).as_secs_f64()).collect()
        })
    }

    /// Returns the send time of each record. If a record had to wait for the broker, this is the time at which it was
    /// due, which corrects for coordinated omission. A late wakeup of this thread does not count against the broker.
    fn send(self, address: &str, topic: &str, count: usize) -> Vec<Instant> {
        let mut connection = Connection::open(address);
        let start = Instant::now();
        let interval = Duration::from_secs(1) / self.records_per_second;
        let due = |record: usize| start + interval * (record as u32 + 1);
        let mut sent = Vec::with_capacity(count);
        while sent.len() < count {
            let first = sent.len();
            let wait = due(first).checked_duration_since(Instant::now());
            std::thread::sleep(wait.unwrap_or_default());
            let now = Instant::now();
            let times = (first..count).map(due).take_while(|due| *due <= now);
            sent.extend(times.map(|due| if wait.is_some() { now } else { due }));
            let batch = batches::plain(sent.len() - first, RECORD_BYTES);
            produce::base_offset(connection.call(&produce::frame(topic, 0, self.acks, &batch)));
        }
        sent
    }
}
