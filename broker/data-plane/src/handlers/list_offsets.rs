//! ListOffsets: looks up offsets by timestamp, including the special timestamps for earliest, latest and so on.
//!
//! A search by timestamp may decompress batches, so it waits for a turn at the CPU.
//! The lookups that may need tiered storage run concurrently after all others, until the request's timeout.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_replication::error_mapping::ToErrorCode;
use broker_replication::replica_manager::LocalTopics;
use broker_replication::{HostedPartition, Partition};
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use broker_tier::read::{LookupError, TimestampQuery};
use futures_util::future::join_all;
use protocol_codec::codes::offset_spec::{EARLIEST, LATEST};
use protocol_codec::codes::replica;
use protocol_codec::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsTopicResponse, Request, Response,
};
use protocol_codec::{ErrorCode, LeaderEpoch, Offset, Uuid};
use storage::Log;
use storage::timestamps::TimestampLookup;
use tokio::time::Instant;

use crate::broker::Broker;
use crate::handlers::absent::absent_by_name;
use crate::handlers::by_topic::ByTopic;

const MAX_TIMESTAMP: i64 = -3;
/// The first offset on local disk. Without tiered storage it equals the earliest offset.
const EARLIEST_LOCAL: i64 = -4;
/// The last offset in tiered storage.
const LATEST_TIERED: i64 = -5;
/// The first offset pending upload to tiered storage.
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

/// A topic name and a partition index.
type PartitionName<'a> = (&'a str, i32);

const NOT_FOUND: TimestampAndOffset = (-1, None, None);

/// The offsets that a lookup may reveal.
#[derive(Clone, Copy, Debug)]
struct Visible {
    end: Offset,
    /// The error of a new leader whose high watermark may be too low.
    if_not_found: Option<ErrorCode>,
}

impl Visible {
    fn filter(self, found: Option<TimestampAndOffset>) -> Result<TimestampAndOffset, ErrorCode> {
        match found.filter(|(_, offset, _)| *offset < Some(self.end)) {
            Some(found) => Ok(found),
            None => self.if_not_found.map_or(Ok(NOT_FOUND), Err),
        }
    }
}

/// A lookup by timestamp.
struct Search {
    partition: Arc<Partition>,
    log: Arc<Log>,
    /// Whether the log may have remote records.
    is_tiered: bool,
    query: TimestampQuery,
    visible: Visible,
}

enum Lookup {
    Done(TimestampAndOffset),
    Search(Search),
}

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let (mut response, lookups) = find_local(broker, context, &request);
    if lookups.is_empty() {
        return response;
    }
    let mut results = HashMap::new();
    let mut tiered = Vec::new();
    for (key, lookup) in lookups {
        if lookup.is_tiered {
            tiered.push((key, lookup));
        } else {
            results.insert(key, lookup.run(broker, context).await);
        }
    }
    let requested = u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0);
    let configured = || broker.tier().map(|tier| tier.tier_config().list_offsets_timeout);
    let timeout = requested.map(Duration::from_millis).or_else(configured).unwrap_or_default();
    let deadline = Instant::now() + timeout.min(context.session_time());
    let pending = tiered.iter().map(|(key, lookup)| async move {
        let found =
            broker.net().processing.long_poll(context, deadline, lookup.run(broker, context)).await;
        (*key, found.unwrap_or(Err(ErrorCode::RequestTimedOut)))
    });
    results.extend(join_all(pending).await);
    for topic in &mut response.topics {
        for partition in &mut topic.partitions {
            if let Some(found) = results.get(&(&*topic.name, partition.partition_index)) {
                *partition = respond(partition.partition_index, *found, context.api_version);
            }
        }
    }
    response
}

/// Builds the response, with placeholders for the returned lookups.
fn find_local<'a>(
    broker: &Broker,
    context: &RequestContext,
    request: &'a Request,
) -> (Response, Vec<(PartitionName<'a>, Search)>) {
    let topics = broker.replicas().topics();
    let mut lookups = Vec::new();
    let requester = Requester::from_request(request);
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
            let found = found.map(|lookup| match lookup {
                Lookup::Done(found) => found,
                Lookup::Search(lookup) => {
                    lookups.push(((&*topic.name, partition.partition_index), lookup));
                    NOT_FOUND
                }
            });
            response.partitions.push(respond(
                partition.partition_index,
                found,
                context.api_version,
            ));
        }
    }
    (Response { topics: responses.into_vec(), ..Default::default() }, lookups)
}

fn find(
    broker: &Broker,
    topics: &LocalTopics,
    topic: &str,
    requested: &ListOffsetsPartition,
    requester: Requester,
    version: i16,
) -> Result<Lookup, ErrorCode> {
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
    let visible = Visible { end, if_not_found: is_behind.then_some(not_available) };
    let at = |offset| (-1, Some(offset), log.epoch_for_offset(offset));
    let query = match requested.timestamp {
        LATEST if is_behind => return Err(not_available),
        LATEST => return Ok(Lookup::Done((-1, Some(end), Some(leadership.epoch)))),
        EARLIEST => return Ok(Lookup::Done(at(log.log_start_offset()))),
        EARLIEST_LOCAL => return Ok(Lookup::Done(at(log.local_log_start_offset()))),
        special @ (LATEST_TIERED | EARLIEST_PENDING_UPLOAD) => {
            return visible.filter(tiered_offset(log, special).map(at)).map(Lookup::Done);
        }
        MAX_TIMESTAMP => TimestampQuery::Largest,
        timestamp => TimestampQuery::AtLeast(timestamp),
    };
    let (partition, log, is_tiered) = (Arc::clone(partition), Arc::clone(log), log.is_tiered());
    Ok(Lookup::Search(Search { partition, log, is_tiered, query, visible }))
}

/// Returns the offset for [`LATEST_TIERED`] or [`EARLIEST_PENDING_UPLOAD`], if there is one.
fn tiered_offset(log: &Log, special: i64) -> Option<Offset> {
    let start = log.log_start_offset();
    let uploaded_end = log.remote().map(|remote| remote.end_offset).filter(|end| *end > start);
    if special == LATEST_TIERED {
        uploaded_end.map(|end| end - 1)
    } else {
        log.is_tiered().then(|| uploaded_end.unwrap_or(start))
    }
}

impl Search {
    async fn run(
        &self,
        broker: &Broker,
        context: &RequestContext,
    ) -> Result<TimestampAndOffset, ErrorCode> {
        let key = (self.partition.topic_id(), self.partition.topic_partition().partition);
        let tier = broker.tier().map(Arc::as_ref);
        let search = Box::pin(async move {
            if self.is_tiered {
                self.query.run(tier, key, &self.log).await
            } else {
                self.query.run_local(&self.log).map_err(LookupError::from)
            }
        });
        let found = broker.net().cpu.read(&context.connection, self.log.dir().path(), search).await;
        let found = found.map_err(|error| storage_error(&self.partition, &error))?;
        self.visible.filter(found.map(from_record))
    }
}

fn from_record(found: TimestampLookup) -> TimestampAndOffset {
    (found.timestamp, Some(found.offset), found.leader_epoch)
}

fn storage_error(partition: &Partition, error: &LookupError) -> ErrorCode {
    if !matches!(error, LookupError::Remote(_)) {
        tracing::error!(partition = %partition.topic_partition(), "ListOffsets failed: {error}");
    }
    ErrorCode::KafkaStorageError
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
    partition_index: i32,
    found: Result<TimestampAndOffset, ErrorCode>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let error = found.err().unwrap_or(ErrorCode::None);
    let (timestamp, offset, leader_epoch) = found.unwrap_or(NOT_FOUND);
    ListOffsetsPartitionResponse {
        partition_index,
        error_code: error.into(),
        timestamp,
        offset: Offset::to_wire(offset),
        leader_epoch: LeaderEpoch::to_wire(leader_epoch.filter(|_| version >= LEADER_EPOCH_FROM)),
    }
}
