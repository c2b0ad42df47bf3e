//! Latency of single writes, offset commits and fsyncs, and from a producer to a consumer at a fixed rate. All requests
//! use partition 0.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::client::Client;
use crate::coordinator::{GROUP_KEY_TYPE, retry_transient, wait_for_coordinator};
use crate::load::session::Session;
use crate::load::wire::{Connection, FrameWriter};
use crate::load::{batches, produce};

const RECORD_BYTES: usize = 100;

/// How long the consumer waits for records after the last one was due.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);

/// Writes one record at a time for `duration`, and returns the seconds until each response.
#[must_use]
pub fn of_writes(address: &str, topic: &str, acks: i16, duration: Duration) -> Vec<f64> {
    let mut connection = Connection::open(address);
    let frame = produce::frame(topic, 0, acks, &batches::plain(1, RECORD_BYTES));
    of_calls(duration, || {
        produce::base_offset(connection.call(&frame));
    })
}

/// Commits one offset at a time for `duration`, for a group without members, and returns the seconds until each
/// response. The node must be the only one, so that it is the coordinator.
#[must_use]
pub fn of_offset_commits(address: &str, topic: &str, duration: Duration) -> Vec<f64> {
    const GROUP: &str = "latency";
    wait_for_coordinator(&mut Client::connect(address), GROUP_KEY_TYPE, GROUP);
    let mut connection = Connection::open(address);
    let mut offset = 0;
    let mut commit = || {
        offset += 1;
        let mut out = FrameWriter::request(8, 5);
        out.string(GROUP);
        out.i32(-1);
        out.string("");
        out.i32(1);
        out.string(topic);
        out.i32(1);
        out.i32(0);
        out.i64(offset);
        out.string("");
        let mut response = connection.call(&out.frame());
        let _ = (response.i32(), response.i32(), response.string(), response.i32(), response.i32());
        response.i16()
    };
    assert_eq!(retry_transient(&mut commit), 0, "OffsetCommit");
    of_calls(duration, || assert_eq!(commit(), 0, "OffsetCommit"))
}

/// Returns a function that overwrites one block of 4 KiB in `directory` and calls `fdatasync`, which is the least that a
/// durable write costs.
pub fn plain_fsync(directory: &Path) -> impl Fn() + use<> {
    let file = tempfile::tempfile_in(directory).expect("the directory is writable");
    move || {
        file.write_all_at(&[1; 4096], 0).and_then(|()| file.sync_data()).expect("the disk works")
    }
}

/// Repeats a [`plain_fsync`] for `duration`, and returns the seconds of each.
#[must_use]
pub fn of_plain_fsyncs(directory: &Path, duration: Duration) -> Vec<f64> {
    of_calls(duration, plain_fsync(directory))
}

/// Repeats `call` for `duration`, but at least once, and returns the seconds of each call.
fn of_calls(duration: Duration, mut call: impl FnMut()) -> Vec<f64> {
    let deadline = Instant::now() + duration;
    let mut latencies = Vec::new();
    loop {
        let started = Instant::now();
        call();
        latencies.push(started.elapsed().as_secs_f64());
        if Instant::now() >= deadline {
            return latencies;
        }
    }
}

/// Returns the [`paced_writes`] that are due within `duration`.
#[must_use]
pub fn of_paced_writes(
    address: &str,
    topic: &str,
    per_second: u32,
    duration: Duration,
) -> Vec<f64> {
    let count = (duration.as_secs_f64() * f64::from(per_second)) as usize;
    paced_writes(address, topic, per_second).take(count).collect()
}

/// Writes `per_second` records with `acks=all`, and yields the seconds until each is acknowledged. As in a real producer, the
/// records that become due during a request share the next one. Each counts from the time at which it was due.
pub fn paced_writes(address: &str, topic: &str, per_second: u32) -> impl Iterator<Item = f64> {
    let mut connection = Connection::open(address);
    let start = Instant::now();
    let due = move |number: u32| start + Duration::from_secs(1) / per_second * number;
    let mut next = 1;
    let request = move || {
        std::thread::sleep(due(next).saturating_duration_since(Instant::now()));
        let sent = Instant::now();
        let times: Vec<_> = (next..).map(due).take_while(|due| *due <= sent).collect();
        next += times.len() as u32;
        let batch = batches::plain(times.len(), RECORD_BYTES);
        produce::base_offset(connection.call(&produce::frame(topic, 0, -1, &batch)));
        let acknowledged = Instant::now();
        times.into_iter().map(move |due| (acknowledged - due).as_secs_f64())
    };
    std::iter::repeat_with(request).flatten()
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
