//! Catch-up fetch: each connection reads one partition from its start to its end.

use std::time::{Duration, Instant};

use crate::load::session::next_offset;
use crate::load::topic::end_offsets;
use crate::load::wire::{Connection, FrameWriter};

/// Reads partitions `0..partitions` with one connection each, and returns the total size of the batches.
#[must_use]
pub fn run(bootstrap: &str, topic: &str, partitions: usize, partition_max_bytes: i32) -> usize {
    read_all(partitions, |partition| read(bootstrap, topic, partition, partition_max_bytes, None))
}

/// Like [`run`], but reads for `duration`. A connection that reaches the end of its partition starts again.
#[must_use]
pub fn run_for(
    bootstrap: &str,
    topic: &str,
    partitions: usize,
    partition_max_bytes: i32,
    duration: Duration,
) -> usize {
    let deadline = Some(Instant::now() + duration);
    read_all(partitions, |index| read(bootstrap, topic, index, partition_max_bytes, deadline))
}

/// A consumer that stays a fixed number of records behind the end of some partitions of one leader.
#[derive(Debug)]
pub struct LaggingConsumer {
    connection: Connection,
    topic: &'static str,
    partitions: Vec<i32>,
    offsets: Vec<i64>,
    lag: i64,
}

impl LaggingConsumer {
    /// Connects to the leader of `partitions`, and starts `lag` records before the end of each.
    #[must_use]
    pub fn new(leader: &str, topic: &'static str, partitions: Vec<i32>, lag: i64) -> Self {
        let mut connection = Connection::open(leader);
        let ends =
            end_offsets(&mut connection, topic, &partitions).expect("the node is the leader");
        let offsets = ends.iter().map(|end| (end - lag).max(0)).collect();
        Self { connection, topic, partitions, offsets, lag }
    }

    /// Fetches up to 1 MiB from each partition whose lag is too high, and returns the number of bytes. If retention has
    /// overtaken the consumer, it skips ahead.
    pub fn poll(&mut self) -> usize {
        const OFFSET_OUT_OF_RANGE: i16 = 1;
        let ends = end_offsets(&mut self.connection, self.topic, &self.partitions);
        let ends = ends.expect("the leader has not changed");
        let mut total = 0;
        for ((partition, offset), end) in self.partitions.iter().zip(&mut self.offsets).zip(ends) {
            if end - *offset <= self.lag {
                continue;
            }
            // With records of 1 KiB, one fetch must not use up more than an eighth of the lag.
            let max_bytes = (self.lag * 128).min(1 << 20) as i32;
            let request = frame(self.topic, partition.unsigned_abs() as usize, *offset, max_bytes);
            let mut response = self.connection.call(&request);
            let _ =
                (response.i32(), response.i32(), response.string(), response.i32(), response.i32());
            let error = response.i16();
            if error == OFFSET_OUT_OF_RANGE {
                *offset = end - self.lag;
                continue;
            }
            assert_eq!(error, 0, "Fetch of partition {partition} at {offset}");
            let _ = (response.i64(), response.i64(), response.i32());
            let records = response.bytes();
            total += records.len();
            // The first batch may begin before the requested offset.
            let first = records.first_chunk().map_or(*offset, |base| i64::from_be_bytes(*base));
            *offset = next_offset(records, first);
        }
        total
    }
}

fn read_all(partitions: usize, read: impl Fn(usize) -> usize + Copy + Send) -> usize {
    std::thread::scope(|scope| {
        let readers: Vec<_> =
            (0..partitions).map(|partition| scope.spawn(move || read(partition))).collect();
        readers.into_iter().map(|reader| reader.join().expect("a reader panicked")).sum()
    })
}

fn frame(topic: &str, partition: usize, offset: i64, max_bytes: i32) -> Vec<u8> {
    let mut out = FrameWriter::request(1, 4);
    out.i32(-1);
    out.i32(0);
    out.i32(1);
    out.i32(i32::MAX);
    out.i8(0);
    out.i32(1);
    out.string(topic);
    out.i32(1);
    out.i32(i32::try_from(partition).expect("small"));
    out.i64(offset);
    out.i32(max_bytes);
    out.frame()
}

fn read(
    bootstrap: &str,
    topic: &str,
    partition: usize,
    max_bytes: i32,
    deadline: Option<Instant>,
) -> usize {
    let mut connection = Connection::open(bootstrap);
    let mut offset = 0;
    let mut total = 0;
    loop {
        let mut response = connection.call(&frame(topic, partition, offset, max_bytes));
        let _ = (response.i32(), response.i32(), response.string(), response.i32(), response.i32());
        assert_eq!(response.i16(), 0, "Fetch of partition {partition} at {offset}");
        let high_watermark = response.i64();
        let _last_stable = response.i64();
        assert!(response.i32() <= 0, "no transactions were aborted");
        let records = response.bytes();
        assert!(
            !records.is_empty() || offset >= high_watermark,
            "empty response at {offset}, below the high watermark {high_watermark}"
        );
        total += records.len();
        offset = next_offset(records, offset);
        if deadline.map_or(offset >= high_watermark, |deadline| Instant::now() >= deadline) {
            return total;
        }
        if offset >= high_watermark {
            offset = 0;
        }
    }
}
