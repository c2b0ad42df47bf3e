//! Builds a Fetch response from partition reads.
//!
//! An incremental response omits unchanged partitions: those without records and with the same high watermark and log
//! start offset. A partition with an error is always included, and once more after the error clears. Idle partitions
//! are not read, so they are omitted too.

use broker_replication::Leadership;
use broker_replication::fetch_session::{CachedPartition, Cursor, FetchSession};
use bytes::Bytes;
use protocol_codec::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint,
    PartitionData, Response,
};
use protocol_codec::wire::{ExternalRecords, Records};
use protocol_codec::{BrokerId, ErrorCode, LeaderEpoch, Offset, StrBytes, Uuid};

use broker_security::context::RequestContext;
use storage::LogSlices;

use super::FetchReply;
use super::read::PartitionRead;
use crate::broker::{Broker, NodeAddress};

/// The first versions whose responses include the current leader and its endpoint (KIP-951).
const CURRENT_LEADER_FROM: i16 = 12;
const ENDPOINTS_FROM: i16 = 16;

/// The context needed to look up the endpoint of another leader.
pub(super) struct LeaderHints<'a> {
    pub(super) broker: &'a Broker,
    pub(super) context: &'a RequestContext,
}

/// Builds the response from one read per active partition, in session order. Partitions that the client has
/// read completely become idle.
pub(super) fn build(
    session: &mut FetchSession,
    reads: Vec<PartitionRead>,
    incremental: bool,
    hints: &LeaderHints<'_>,
) -> FetchReply {
    let mut reply = FetchReply::default();
    let mut reads = reads.into_iter();
    let mut last_served = None;
    let is_follower = session.view().follower.is_some();
    session.retain_active(|entry| {
        let Some(read) = reads.next() else { return true };
        if entry.cursor.has_ended() {
            return false;
        }
        if is_follower && entry.position.tags.stream != 0 {
            entry.cursor = read.next_cursor(entry);
        }
        let current = read.offsets();
        let has_update = !read.data.slices.is_empty()
            || read.error != ErrorCode::None
            || read.diverging.is_some()
            || read.preferred.is_some();
        let must_read_again = if entry.has_records_in_flight() {
            // The acknowledgement makes the partition active again.
            !entry.cursor.has_ended() && read.data.slices.next_offset.is_none()
        } else {
            has_update || !is_up_to_date(entry, &read, is_follower)
        };
        if !read.data.slices.is_empty() {
            last_served = Some(entry.slot());
        }
        if !incremental || has_update || current != entry.sent {
            reply.add(entry, read, hints);
        }
        entry.sent = current;
        must_read_again
    });
    if let Some(served) = last_served {
        session.start_after(served);
    }
    reply
}

/// Returns whether the client has all records and offsets. An empty read does not show this, because size limits and
/// throttles can withhold records.
fn is_up_to_date(entry: &CachedPartition, read: &PartitionRead, is_follower: bool) -> bool {
    let offset = entry.position.fetch_offset;
    let high_watermark = read.data.high_watermark;
    if is_follower {
        // An advance of the high watermark does not activate a follower's partition.
        entry.idle_fetch.is_some() && high_watermark >= offset
    } else {
        offset >= high_watermark && read.blocked_at(offset).is_none()
    }
}

impl FetchReply {
    fn add(&mut self, entry: &CachedPartition, read: PartitionRead, hints: &LeaderHints<'_>) {
        let key = &entry.key;
        let if_read =
            |offset: Offset| Offset::to_wire((read.error == ErrorCode::None).then_some(offset));
        let mut data = PartitionData {
            partition_index: key.partition,
            error_code: read.error.into(),
            high_watermark: if_read(read.data.high_watermark),
            last_stable_offset: if_read(read.data.last_stable_offset),
            log_start_offset: Offset::to_wire(read.log_start_offset),
            preferred_read_replica: BrokerId::to_wire(read.preferred),
            barnabas_stream: entry.position.tags.stream,
            ..Default::default()
        };
        read.tags.encode(&mut data);
        if let Cursor::After { offset, .. } = entry.cursor {
            data.barnabas_next_offset = offset.0;
        }
        // As in Kafka, the list is empty instead of null if the partition was not found.
        if read.was_found {
            let aborted = read.data.aborted.iter().map(|txn| AbortedTransaction {
                producer_id: txn.producer_id.0,
                first_offset: txn.first_offset.0,
            });
            data.aborted_transactions = read.read_committed.then(|| aborted.collect());
        }
        if let Some((LeaderEpoch(epoch), Offset(end_offset))) = read.diverging {
            data.diverging_epoch = EpochEndOffset { epoch, end_offset };
        }
        if let Some(Leadership { leader, epoch }) = read.leader {
            if hints.context.api_version >= CURRENT_LEADER_FROM {
                data.current_leader = LeaderIdAndEpoch {
                    leader_id: BrokerId::to_wire(leader),
                    leader_epoch: epoch.0,
                };
            }
            if hints.context.api_version >= ENDPOINTS_FROM
                && let Some(leader) = leader
            {
                self.add_endpoint(leader, hints);
            }
        }
        data.records = Some(self.records(read.data.slices));
        topic_of(&mut self.response, &key.topic, key.topic_id).partitions.push(data);
    }

    fn records(&mut self, slices: LogSlices) -> Records {
        let len = slices.len();
        if len == 0 {
            return Records::Memory(Bytes::new());
        }
        let slot = u32::try_from(self.regions.len()).unwrap_or(u32::MAX);
        self.regions.push(slices.regions.into_vec());
        Records::External(ExternalRecords { len, slot })
    }

    fn add_endpoint(&mut self, leader: BrokerId, hints: &LeaderHints<'_>) {
        if self.response.node_endpoints.iter().any(|node| node.node_id == leader.0) {
            return;
        }
        let LeaderHints { broker, context } = hints;
        let address = broker.endpoint(leader, &context.connection.listener);
        let Some(NodeAddress { host, port, rack }) = address else { return };
        self.response.node_endpoints.push(NodeEndpoint { node_id: leader.0, host, port, rack });
    }
}

/// Returns the last topic of the response if it matches, and otherwise appends a new one.
fn topic_of<'a>(
    response: &'a mut Response,
    topic: &StrBytes,
    topic_id: Uuid,
) -> &'a mut FetchableTopicResponse {
    let responses = &mut response.responses;
    let is_same =
        responses.last().is_some_and(|last| last.topic == *topic && last.topic_id == topic_id);
    if !is_same {
        let topic = topic.clone();
        responses.push(FetchableTopicResponse { topic, topic_id, partitions: Vec::new() });
    }
    let last = responses.len() - 1;
    &mut responses[last]
}
