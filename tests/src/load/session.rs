//! A consumer that follows the end of a topic with an incremental fetch session (KIP-227).

use protocol_codec::records::BatchHeader;

use crate::load::topic;
use crate::load::wire::{Connection, FrameWriter};

/// The default `fetch.max.wait.ms` of clients.
const MAX_WAIT_MS: i32 = 500;

/// The default `max.partition.fetch.bytes` of clients.
const PARTITION_MAX_BYTES: i32 = 1 << 20;

/// The epoch that closes a session.
const FINAL_EPOCH: i32 = -1;

/// A fetch session with one active topic and any number of empty ones.
#[derive(Debug)]
pub struct Session {
    connection: Connection,
    topic: String,
    /// The next offset of each partition of the active topic.
    offsets: Vec<i64>,
    /// The partitions whose offset the broker has not received yet.
    advanced: Vec<usize>,
    id: i32,
    epoch: i32,
}

impl Session {
    /// Opens a session at the end of partitions `0..partitions` of `topic`. It also contains all partitions of the
    /// `idle` topics, which are given as name and partition count. The broker must lead all of them.
    #[must_use]
    pub fn open(address: &str, topic: &str, partitions: usize, idle: &[(String, usize)]) -> Self {
        let mut connection = Connection::open(address);
        let indexes: Vec<i32> = (0..).take(partitions).collect();
        let offsets = topic::end_offsets(&mut connection, topic, &indexes);
        let offsets = offsets.expect("the broker leads the partitions");
        let advanced = (0..partitions).collect();
        let mut session =
            Self { connection, topic: topic.to_owned(), offsets, advanced, id: 0, epoch: 0 };
        let request = session.request(0, idle);
        session.call(&request);
        assert_ne!(session.id, 0, "the broker did not create a fetch session");
        session
    }

    /// Waits up to 500 ms for new records and returns their number.
    pub fn poll(&mut self) -> usize {
        let request = self.request(MAX_WAIT_MS, &[]);
        self.call(&request)
    }

    /// Removes the session from the broker's cache.
    pub fn close(mut self) {
        self.epoch = FINAL_EPOCH;
        self.advanced.clear();
        let request = self.request(0, &[]);
        let _ = self.connection.call(&request);
    }

    fn request(&mut self, max_wait_ms: i32, added: &[(String, usize)]) -> Vec<u8> {
        let mut out = FrameWriter::request(1, 7);
        out.i32(-1);
        out.i32(max_wait_ms);
        out.i32(1);
        out.i32(50 << 20);
        out.i8(0);
        out.i32(self.id);
        out.i32(self.epoch);
        out.count(added.len() + usize::from(!self.advanced.is_empty()));
        if !self.advanced.is_empty() {
            out.string(&self.topic);
            out.count(self.advanced.len());
            for partition in self.advanced.drain(..) {
                write_partition(&mut out, partition, self.offsets[partition]);
            }
        }
        for (topic, partitions) in added {
            out.string(topic);
            out.count(*partitions);
            (0..*partitions).for_each(|partition| write_partition(&mut out, partition, 0));
        }
        // No partition leaves the session.
        out.count(0);
        out.frame()
    }

    /// Sends a request, advances the offsets and returns the number of records in the response.
    fn call(&mut self, request: &[u8]) -> usize {
        let mut response = self.connection.call(request);
        let _throttle = response.i32();
        assert_eq!(response.i16(), 0, "Fetch in session {}", self.id);
        self.id = response.i32();
        self.epoch += 1;
        let mut count = 0;
        for _ in 0..response.i32() {
            let _topic = response.string();
            for _ in 0..response.i32() {
                let partition = usize::try_from(response.i32()).expect("a partition index");
                assert_eq!(response.i16(), 0, "Fetch of partition {partition}");
                let _offsets = (response.i64(), response.i64(), response.i64());
                assert!(response.i32() <= 0, "no transactions were aborted");
                let records = response.bytes();
                if !records.is_empty() {
                    let next = next_offset(records, self.offsets[partition]);
                    count += usize::try_from(next - self.offsets[partition]).expect("a count");
                    self.offsets[partition] = next;
                    self.advanced.push(partition);
                }
            }
        }
        count
    }
}

fn write_partition(out: &mut FrameWriter, partition: usize, offset: i64) {
    out.count(partition);
    out.i64(offset);
    out.i64(-1);
    out.i32(PARTITION_MAX_BYTES);
}

/// Returns the offset after the last complete batch. The batches must be contiguous from `offset`.
pub(super) fn next_offset(mut records: &[u8], mut offset: i64) -> i64 {
    while let Ok(header) = BatchHeader::read(records) {
        if header.size() > records.len() {
            break;
        }
        assert_eq!(header.base_offset, offset, "offsets must be contiguous");
        offset = header.next_offset();
        records = &records[header.size()..];
    }
    offset
}
