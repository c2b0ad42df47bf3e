//! Produce load: each connection keeps a number of requests in flight, to all partitions in turn.

use std::time::{Duration, Instant};

use crate::load::batches;
use crate::load::wire::{Connection, FrameReader, FrameWriter};

/// The parameters of a produce load.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub connections: usize,
    pub in_flight: usize,
    pub partitions: usize,
    /// Size of a record's value in bytes.
    pub record_size: usize,
    /// Records per batch. Each request has one batch.
    pub records: usize,
    pub acks: i16,
    /// Requests per connection.
    pub requests: usize,
}

/// The totals of a load run.
#[derive(Clone, Copy, Debug)]
pub struct LoadTotals {
    pub requests: usize,
    /// Total size of the batches in bytes, as stored in the log.
    pub bytes: usize,
}

/// Runs the load. Every response must succeed and have an increasing offset.
#[must_use]
pub fn run(bootstrap: &str, topic: &str, load: Load) -> LoadTotals {
    let batch = batches::plain(load.records, load.record_size);
    run_for(&[bootstrap.to_owned()], topic, load, &batch, Duration::MAX)
}

/// Like [`run`], but sends `batch` and stops early after `duration`. The partitions are led round-robin by `leaders`,
/// starting with partition 0. Each connection goes to one leader.
#[must_use]
pub fn run_for(
    leaders: &[String],
    topic: &str,
    load: Load,
    batch: &[u8],
    duration: Duration,
) -> LoadTotals {
    let frames: Vec<_> =
        (0..load.partitions).map(|partition| frame(topic, partition, load.acks, batch)).collect();
    let deadline = Instant::now().checked_add(duration);
    let requests = std::thread::scope(|scope| {
        let start = |number: usize| {
            let leader = number % leaders.len();
            let led: Vec<&[u8]> =
                frames.iter().skip(leader).step_by(leaders.len()).map(Vec::as_slice).collect();
            scope.spawn(move || drive(&leaders[leader], &led, number, load, deadline))
        };
        let producers: Vec<_> = (0..load.connections).map(start).collect();
        producers.into_iter().map(|thread| thread.join().expect("a producer panicked")).sum()
    });
    LoadTotals { requests, bytes: requests * batch.len() }
}

/// Returns a Produce request in the first version that allows zstd.
pub(super) fn frame(topic: &str, partition: usize, acks: i16, batch: &[u8]) -> Vec<u8> {
    let mut out = FrameWriter::request(0, 7);
    out.i16(-1);
    out.i16(acks);
    out.i32(30_000);
    out.i32(1);
    out.string(topic);
    out.i32(1);
    out.i32(i32::try_from(partition).expect("small"));
    out.bytes(batch);
    out.frame()
}

/// Returns the base offset in the response to a [`frame`], which must have succeeded.
pub(super) fn base_offset(mut response: FrameReader<'_>) -> i64 {
    let _ = (response.i32(), response.string(), response.i32(), response.i32());
    assert_eq!(response.i16(), 0, "Produce");
    response.i64()
}

/// Runs one connection and returns the number of its requests.
fn drive(
    bootstrap: &str,
    frames: &[&[u8]],
    first_frame: usize,
    load: Load,
    deadline: Option<Instant>,
) -> usize {
    let mut connection = Connection::open(bootstrap);
    let frame = |number: usize| frames[(first_frame + number) % frames.len()];
    let mut sent = load.in_flight.min(load.requests);
    for number in 0..sent {
        connection.send(frame(number));
    }
    let mut newest = vec![-1; frames.len()];
    let mut completed = 0;
    while completed < sent {
        let offset = base_offset(connection.receive());
        let newest = &mut newest[(first_frame + completed) % frames.len()];
        assert!(offset > *newest, "offset {offset} after {newest}");
        *newest = offset;
        completed += 1;
        if sent < load.requests && deadline.is_none_or(|deadline| Instant::now() < deadline) {
            connection.send(frame(sent));
            sent += 1;
        }
    }
    completed
}
