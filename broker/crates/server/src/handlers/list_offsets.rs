//! ListOffsets: looks up offsets by timestamp, including the special timestamps for earliest, latest and so on.

use std::collections::HashMap;

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::codes::offset_spec::{EARLIEST, LATEST};
use protocol_codec::codes::replica;
use protocol_codec::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsTopicResponse, Request, Response,
};
use protocol_codec::{ErrorCode, LeaderEpoch, Offset, Uuid};

use crate::broker::Broker;
use crate::error_mapping::ToErrorCode;
use crate::handlers::absent::absent_by_name;
use crate::handlers::by_topic::ByTopic;
use crate::replication::HostedPartition;
use crate::replication::replica_manager::LocalTopics;

const MAX_TIMESTAMP: i64 = -3;
/// The first offset on local disk. Without tiered storage it equals the earliest offset.
const EARLIEST_LOCAL: i64 = -4;
/// The last offset in tiered storage, which is always empty.
const LATEST_TIERED: i64 = -5;
/// The first offset pending upload to tiered storage. No offset is ever pending.
const EARLIEST_PENDING_UPLOAD: i64 = -6;

const READ_COMMITTED: i8 = 1;

/// The first version whose response includes the leader epoch.
const LEADER_EPOCH_FROM: i16 = 4;

/// The first version whose clients understand `OFFSET_NOT_AVAILABLE` from a new leader (KIP-207).
const OFFSET_NOT_AVAILABLE_FROM: i16 = 5;

/// The kind of client, which determines how much of the log is visible.
#[derive(Clone, Copy, Debug)]
enum Requester {
    Consumer {
        read_committed: bool,
    },
    /// A replica or a tool that compares replicas. It also sees uncommitted offsets.
    Replica {
        leader_only: bool,
    },
}

impl Requester {
    fn from_request(request: &Request) -> Self {
        match request.replica_id {
            replica::CONSUMER => {
                Self::Consumer { read_committed: request.isolation_level == READ_COMMITTED }
            }
            other => Self::Replica { leader_only: other != replica::DEBUGGING_CONSUMER },
        }
    }
}

/// The result for one partition: timestamp, offset and leader epoch.
type TimestampAndOffset = (i64, Option<Offset>, Option<LeaderEpoch>);

const NOT_FOUND: TimestampAndOffset = (-1, None, None);

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let topics = broker.replicas().topics();
    let requester = Requester::from_request(&request);
    // A partition that is listed twice gets a single error.
    let mut times: HashMap<(&str, i32), usize> = HashMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            *times.entry((&topic.name, partition.partition_index)).or_default() += 1;
        }
    }
    let mut responses = ByTopic::default();
    for topic in &request.topics {
        let is_allowed = broker.allows(context, Operation::Describe, Resource::Topic(&topic.name));
        let response =
            responses.get_or_insert_with(&topic.name, Uuid::ZERO, || ListOffsetsTopicResponse {
                name: topic.name.clone(),
                partitions: Vec::with_capacity(topic.partitions.len()),
            });
        for partition in &topic.partitions {
            let Some(times) = times.remove(&(&*topic.name, partition.partition_index)) else {
                continue;
            };
            let found = if !is_allowed {
                Err(ErrorCode::TopicAuthorizationFailed)
            } else if times > 1 {
                Err(ErrorCode::InvalidRequest)
            } else {
                find(broker, &topics, &topic.name, partition, requester, context.api_version)
            };
            let found = found.map(|(timestamp, offset, epoch)| {
                let has_epoch = context.api_version >= LEADER_EPOCH_FROM;
                (timestamp, offset, epoch.filter(|_| has_epoch))
            });
            response.partitions.push(respond(partition, found));
        }
    }
    Response { topics: responses.into_vec(), ..Default::default() }
}

fn find(
    broker: &Broker,
    topics: &LocalTopics,
    topic: &str,
    requested: &ListOffsetsPartition,
    requester: Requester,
    version: i16,
) -> Result<TimestampAndOffset, ErrorCode> {
    if requested.timestamp < lowest_special_timestamp(version) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let partition = match topics.partition(topic, requested.partition_index) {
        HostedPartition::Local(partition) => partition,
        HostedPartition::NotLocal | HostedPartition::UnknownTopic => {
            return Err(absent_by_name(&broker.image(), topic, requested.partition_index));
        }
    };
    let current_epoch = LeaderEpoch::from_wire(requested.current_leader_epoch);
    let usable = match requester {
        Requester::Replica { leader_only: false } => partition.any_log(current_epoch),
        Requester::Consumer { .. } | Requester::Replica { leader_only: true } => {
            partition.leader_log(current_epoch)
        }
    };
    let (log, leadership) = usable.map_err(|error| error.error_code())?;
    let storage_error = |error: storage::SegmentError| {
        tracing::error!(partition = %partition.topic_partition(), "ListOffsets failed: {error}");
        error.error_code()
    };
    let is_behind =
        matches!(requester, Requester::Consumer { .. }) && partition.is_behind_epoch(log);
    let not_available = if version < OFFSET_NOT_AVAILABLE_FROM {
        ErrorCode::LeaderNotAvailable
    } else {
        ErrorCode::OffsetNotAvailable
    };
    let end = match requester {
        Requester::Consumer { read_committed: true } => log.last_stable_offset(),
        Requester::Consumer { read_committed: false } => log.high_watermark(),
        Requester::Replica { .. } => log.log_end_offset(),
    };
    let found = match requested.timestamp {
        LATEST if is_behind => return Err(not_available),
        LATEST => return Ok((-1, Some(end), Some(leadership.epoch))),
        EARLIEST | EARLIEST_LOCAL => {
            let start = log.log_start_offset();
            return Ok((-1, Some(start), log.epoch_for_offset(start)));
        }
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => None,
        MAX_TIMESTAMP => log
            .max_timestamp_offset()
            .map_err(storage_error)?
            .map(|found| (found.timestamp, Some(found.offset), found.leader_epoch)),
        timestamp => log
            .offset_for_timestamp(timestamp)
            .map_err(storage_error)?
            .map(|found| (found.timestamp, Some(found.offset), found.leader_epoch)),
    };
    // A timestamp lookup must not reveal offsets that the client cannot read yet.
    match found.filter(|(_, offset, _)| *offset < Some(end)) {
        None if is_behind => Err(not_available),
        found => Ok(found.unwrap_or(NOT_FOUND)),
    }
}

/// Returns the lowest special timestamp that a version supports (KIP-734, KIP-405, KIP-1005, KIP-1023).
fn lowest_special_timestamp(version: i16) -> i64 {
    match version {
        ..7 => EARLIEST,
        7 => MAX_TIMESTAMP,
        8 => EARLIEST_LOCAL,
        9 | 10 => LATEST_TIERED,
        11.. => EARLIEST_PENDING_UPLOAD,
    }
}

fn respond(
    requested: &ListOffsetsPartition,
    found: Result<TimestampAndOffset, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let error = found.err().unwrap_or(ErrorCode::None);
    let (timestamp, offset, leader_epoch) = found.unwrap_or(NOT_FOUND);
    ListOffsetsPartitionResponse {
        partition_index: requested.partition_index,
        error_code: error.into(),
        timestamp,
        offset: Offset::to_wire(offset),
        leader_epoch: LeaderEpoch::to_wire(leader_epoch),
    }
}
