//! A minimal share group member (KIP-932), for a broker that leads all partitions of its topic.

use protocol_codec::Uuid;
use protocol_codec::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, PartitionData, Request, Response,
};
use protocol_codec::messages::share_group_heartbeat;

use crate::client::Client;
use crate::configs::{self, GROUP};
use crate::coordinator::{GROUP_KEY_TYPE, eventually, wait_for_coordinator};

/// The acknowledgement types, with Kafka's codes.
#[derive(Debug, Clone, Copy)]
pub enum Acknowledge {
    Accept = 1,
    Release = 2,
    Reject = 3,
}

/// The default of Java's `max.poll.records`.
const RECORDS_MAX: i32 = 500;

/// A member's connection and its next fetch request.
#[derive(Debug)]
pub struct ShareMember {
    client: Client,
    request: Request,
    heartbeat: share_group_heartbeat::Request,
}

/// Makes a group that has no members yet start at the earliest offsets.
pub fn start_from_earliest(client: &mut Client, group: &str) {
    configs::set(client, (GROUP, group), &[("share.auto.offset.reset", "earliest")]);
    wait_for_coordinator(client, GROUP_KEY_TYPE, group);
}

impl ShareMember {
    /// Joins the group that is named after the topic, through `coordinator`. The member then fetches its first
    /// assignment through `client`, and sends heartbeats only on request.
    ///
    /// # Panics
    /// If it never gets partitions.
    #[must_use]
    pub fn join(coordinator: &mut Client, client: Client, topic: &str, number: u8) -> Self {
        let id = Uuid::from_bytes([number + 1; 16]).to_string();
        let mut heartbeat = share_group_heartbeat::Request {
            group_id: topic.into(),
            member_id: id.as_str().into(),
            subscribed_topic_names: Some(vec![topic.into()]),
            ..Default::default()
        };
        let assigned = eventually(|| {
            let response = coordinator.call(1, &heartbeat);
            heartbeat.member_epoch = response.member_epoch;
            response.assignment?.topic_partitions.pop()
        });
        let assigned = assigned.expect("the member gets partitions");
        let partition = |index| FetchPartition { partition_index: index, ..Default::default() };
        let partitions = assigned.partitions.into_iter().map(partition).collect();
        let request = Request {
            group_id: Some(topic.into()),
            member_id: Some(id.into()),
            max_wait_ms: 500,
            min_bytes: 1,
            // Java's `fetch.max.bytes`.
            max_bytes: 50 << 20,
            max_records: RECORDS_MAX,
            batch_size: RECORDS_MAX,
            topics: vec![FetchTopic { topic_id: assigned.topic_id, partitions }],
            ..Default::default()
        };
        Self { client, request, heartbeat }
    }

    /// Keeps the member in its group. It ignores a new assignment.
    ///
    /// # Panics
    /// If the response has an error.
    pub fn heartbeat(&mut self, coordinator: &mut Client) {
        let response = coordinator.call(1, &self.heartbeat);
        assert_eq!(response.error_code, 0, "{response:?}");
        self.heartbeat.member_epoch = response.member_epoch;
    }

    /// Sends a heartbeat, and returns the assigned partitions. The member does not fetch new ones by itself.
    ///
    /// # Panics
    /// If the response has no assignment.
    pub fn assigned(&mut self, coordinator: &mut Client) -> Vec<i32> {
        let response = coordinator.call(1, &self.heartbeat);
        self.heartbeat.member_epoch = response.member_epoch;
        let topics = response.assignment.expect("a full heartbeat gets the assignment");
        topics.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect()
    }

    /// Replaces the first assignment of a member that has not fetched yet.
    pub fn select(&mut self, partition_index: i32) {
        self.request.topics[0].partitions =
            vec![FetchPartition { partition_index, ..Default::default() }];
    }

    /// Sends the pending acknowledgements, closes the share session and leaves the group.
    ///
    /// # Panics
    /// If a response has an error.
    pub fn leave(mut self, coordinator: &mut Client) {
        self.request.share_session_epoch = -1;
        // The last request of a session must not add partitions.
        for topic in &mut self.request.topics {
            topic.partitions.retain(|partition| !partition.acknowledgement_batches.is_empty());
        }
        let _ = self.fetch(Acknowledge::Release);
        self.heartbeat.member_epoch = -1;
        self.heartbeat(coordinator);
    }

    /// Sends one fetch. The next fetch acknowledges all acquired records with `then`.
    ///
    /// # Panics
    /// If the response has an error.
    pub fn fetch(&mut self, then: Acknowledge) -> Response {
        let response = self.client.call(2, &self.request);
        assert_eq!(response.error_code, 0, "ShareFetch: {:?}", response.error_message);
        self.request.share_session_epoch += 1;
        let topics = response.responses.iter().map(|topic| FetchTopic {
            topic_id: topic.topic_id,
            partitions: topic.partitions.iter().map(|got| acknowledge(got, then)).collect(),
        });
        self.request.topics = topics.collect();
        response
    }

    /// Sends a last fetch with the pending acknowledgements, and returns the response with any errors in it.
    #[must_use]
    pub fn last_fetch(mut self) -> Response {
        self.client.call(2, &self.request)
    }

    /// Sends a fetch that waits for records for longer than any test runs.
    pub fn start_waiting(&mut self) {
        self.client.send(2, &Request { max_wait_ms: 600_000, ..self.request.clone() });
    }

    /// Returns the response to [`ShareMember::start_waiting`], or `None` if the broker closes the connection.
    #[must_use]
    pub fn finish_waiting(&mut self) -> Option<Response> {
        self.client.receive::<Request>(2)
    }

    /// Fetches until it gets records.
    ///
    /// # Panics
    /// On timeout.
    pub fn get(&mut self, then: Acknowledge) -> Response {
        let got = eventually(|| Some(self.fetch(then)).filter(|response| acquired(response) > 0));
        got.expect("the member gets records")
    }

    /// Fetches until it has received at least `count` records, and returns their offsets.
    ///
    /// # Panics
    /// On timeout.
    pub fn take(&mut self, count: usize, then: Acknowledge) -> Vec<i64> {
        let mut offsets = Vec::new();
        while offsets.len() < count {
            let response = self.get(then);
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            let ranges = partitions.flat_map(|partition| &partition.acquired_records);
            offsets.extend(ranges.flat_map(|range| range.first_offset..=range.last_offset));
        }
        offsets
    }
}

/// Returns the number of acquired records in a response.
#[must_use]
pub fn acquired(response: &Response) -> u64 {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let rows = partitions.flat_map(|partition| &partition.acquired_records);
    rows.map(|row| (row.last_offset - row.first_offset + 1).unsigned_abs()).sum()
}

fn acknowledge(got: &PartitionData, kind: Acknowledge) -> FetchPartition {
    assert_eq!((got.error_code, got.acknowledge_error_code), (0, 0), "{:?}", got.error_message);
    let batches = got.acquired_records.iter().map(|range| AcknowledgementBatch {
        first_offset: range.first_offset,
        last_offset: range.last_offset,
        acknowledge_types: vec![kind as i8],
    });
    FetchPartition {
        partition_index: got.partition_index,
        acknowledgement_batches: batches.collect(),
    }
}
