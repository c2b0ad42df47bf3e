//! A consumer that reads many partitions through one fetch session, with the default limits of the Java client.

use std::collections::BTreeSet;

use protocol_codec::Uuid;
use protocol_codec::messages::fetch::{FetchPartition, FetchTopic, Request};
use protocol_codec::wire::Records;

use crate::client::Client;
use crate::load::session::next_offset;

/// The position of a consumer in the partitions `0..offsets.len()` of one topic.
#[derive(Debug)]
pub struct CatchUp {
    client: Client,
    topic: String,
    /// The session, as of the next request.
    session: (i32, i32),
    /// The partitions whose offset the session does not have yet.
    moved: BTreeSet<usize>,
    /// The next offset of each partition.
    pub offsets: Vec<i64>,
    /// The total size of the records in all responses.
    pub bytes: usize,
}

impl CatchUp {
    /// Creates a consumer that starts at these offsets, each of which must be the first of a batch.
    #[must_use]
    pub fn new(client: Client, topic: &str, offsets: Vec<i64>) -> Self {
        let moved = (0..offsets.len()).collect();
        Self { client, topic: topic.to_owned(), session: (0, 0), moved, offsets, bytes: 0 }
    }

    /// Sends one fetch, and returns the size of its records.
    ///
    /// # Panics
    /// If the response has an error, or skips an offset.
    pub fn poll(&mut self) -> usize {
        let partition = |index: usize| FetchPartition {
            partition: i32::try_from(index).expect("few partitions"),
            fetch_offset: self.offsets[index],
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let partitions = std::mem::take(&mut self.moved).into_iter().map(partition).collect();
        let topic =
            FetchTopic { topic: self.topic.as_str().into(), topic_id: Uuid::ZERO, partitions };
        let request = Request {
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 50 << 20,
            session_id: self.session.0,
            session_epoch: self.session.1,
            topics: vec![topic],
            ..Default::default()
        };
        let response = self.client.call(12, &request);
        let before = self.bytes;
        assert!(response.error_code == 0 && response.session_id != 0, "the fetch has no session");
        self.session = (response.session_id, self.session.1 + 1);
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let index = usize::try_from(data.partition_index).expect("a partition index");
            assert_eq!(data.error_code, 0, "the fetch of partition {index} failed");
            if let Some(Records::Memory(records)) = &data.records
                && !records.is_empty()
            {
                self.offsets[index] = next_offset(records, self.offsets[index]);
                self.moved.insert(index);
                self.bytes += records.len();
            }
        }
        self.bytes - before
    }

    /// Fetches until all partitions have reached `end`.
    ///
    /// # Panics
    /// On timeout.
    pub fn read_to(&mut self, end: i64) {
        let started = std::time::Instant::now();
        while self.offsets.iter().any(|offset| *offset < end) {
            assert!(
                started.elapsed() < crate::process::TEST_TIMEOUT,
                "stuck at {:?}",
                self.offsets
            );
            self.poll();
        }
    }
}
