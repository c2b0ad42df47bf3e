//! Produce load: each connection keeps a number of requests in flight, to all partitions in turn.

use crate::load::wire::{Connection, FrameWriter};
use protocol_codec::records::BatchBuilder;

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
    run_on(&[bootstrap.to_owned()], topic, load)
}

/// Like [`run`], for partitions that are led round-robin by `leaders`, starting with partition 0. Each connection goes
/// to one leader.
#[must_use]
pub fn run_on(leaders: &[String], topic: &str, load: Load) -> LoadTotals {
    let batch = batch(load);
    let frames: Vec<_> =
        (0..load.partitions).map(|partition| frame(topic, partition, load.acks, &batch)).collect();
    std::thread::scope(|scope| {
        for number in 0..load.connections {
            let leader = number % leaders.len();
            let led: Vec<&[u8]> =
                frames.iter().skip(leader).step_by(leaders.len()).map(Vec::as_slice).collect();
            scope.spawn(move || drive(&leaders[leader], &led, number, load));
        }
    });
    let requests = load.requests * load.connections;
    LoadTotals { requests, bytes: requests * batch.len() }
}

fn batch(load: Load) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    let now =
        std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
    let now = i64::try_from(now.as_millis()).expect("before the year 292278994");
    for number in 0..load.records {
        let value: Vec<u8> = (0..load.record_size)
            .map(|at| b'a' + u8::try_from((at * 7 + number) % 26).expect("small"))
            .collect();
        builder.append(now, None, Some(&value), &[]).expect("a small batch");
    }
    builder.build().expect("a small batch").to_vec()
}

fn frame(topic: &str, partition: usize, acks: i16, batch: &[u8]) -> Vec<u8> {
    let mut out = FrameWriter::request(0, 3);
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

fn drive(bootstrap: &str, frames: &[&[u8]], first_frame: usize, load: Load) {
    let mut connection = Connection::open(bootstrap);
    let frame = |number: usize| frames[(first_frame + number) % frames.len()];
    let ahead = load.in_flight.min(load.requests);
    for number in 0..ahead {
        connection.send(frame(number));
    }
    let mut newest = vec![-1; frames.len()];
    for completed in 0..load.requests {
        let mut response = connection.receive();
        let _ = (response.i32(), response.string(), response.i32(), response.i32());
        let error = response.i16();
        let offset = response.i64();
        assert_eq!(error, 0, "Produce");
        let newest = &mut newest[(first_frame + completed) % frames.len()];
        assert!(offset > *newest, "offset {offset} after {newest}");
        *newest = offset;
        if completed + ahead < load.requests {
            connection.send(frame(completed + ahead));
        }
    }
}
