//! One read pass over the active partitions of a fetch.

use std::time::Duration;

use broker_config::ReplicaSelector;
use broker_replication::error_mapping::ToErrorCode;
use broker_replication::fetch_session::{
    CachedPartition, Cursor, FetchPosition, FetchSession, SentOffsets, SessionView,
};
use broker_replication::fetch_tags::LeaderTags;
use broker_replication::partition::PartitionError;
use broker_replication::partition_data::PartitionData;
use broker_replication::purgatory::OffsetKind;
use broker_replication::{Leadership, Partition};
use broker_security::context::RequestContext;
use node_common::principal::Principal;
use protocol_codec::messages::fetch::Request;
use protocol_codec::{BrokerId, ErrorCode, LeaderEpoch, Offset};
use storage::{Log, repair, retention, tiering};

use super::reader::{FetchReader, Follower};
use super::replica_selector::RackAwareSelector;
use crate::broker::Broker;
use crate::consumer_read::{ConsumerRead, ConsumerReadError, Source};

/// The `isolation_level` that hides records of open transactions.
const READ_COMMITTED: i8 = 1;

/// One fetch may use this fraction of the open file budget, because a session can have more partitions than the process
/// has file descriptors.
const REGIONS_DIVISOR: usize = 8;

/// Returns whether the client may read a topic. The argument is `None` for an unknown topic id.
pub(super) type MayRead<'a> = dyn Fn(Option<&str>) -> bool + Send + Sync + 'a;

/// The parameters that apply to the whole fetch.
pub(super) struct FetchParams<'a> {
    broker: &'a Broker,
    principal: &'a Principal,
    min_bytes: usize,
    pub(super) max_bytes: usize,
    /// The maximum number of file regions. Each keeps a file open until the response is sent.
    max_regions: usize,
    read_committed: bool,
    pub(super) reader: FetchReader,
    /// Whether consumers may fetch from followers.
    fetch_from_follower: bool,
    /// Set if the consumer may have a closer replica than this one.
    replica_selector: Option<RackAwareSelector<'a>>,
}

/// The result of reading one partition.
#[derive(Debug)]
pub(super) struct PartitionRead {
    pub(super) error: ErrorCode,
    /// The current leader, if the client should fetch from it instead.
    pub(super) leader: Option<Leadership>,
    /// The preferred read replica (KIP-392).
    pub(super) preferred: Option<BrokerId>,
    pub(super) log_start_offset: Option<Offset>,
    /// The diverging epoch and its end offset, if the reader's log has diverged from this one.
    pub(super) diverging: Option<(LeaderEpoch, Offset)>,
    /// Whether the partition exists on this broker.
    pub(super) was_found: bool,
    pub(super) read_committed: bool,
    /// How long a rate limit withholds records from the follower, or zero.
    pub(super) throttle_time: Duration,
    pub(super) source: Source,
    pub(super) tags: LeaderTags,
    /// Its offsets are valid only if there is no error.
    pub(super) data: PartitionData,
}

impl<'a> FetchParams<'a> {
    pub(super) fn new(broker: &'a Broker, context: &'a RequestContext, request: &Request) -> Self {
        let selector = broker.config().replication.replica_selector;
        let bytes = |bytes: i32| usize::try_from(bytes).unwrap_or(0);
        let reader = FetchReader::from_request(broker, context, request);
        let quota_bytes = match reader {
            FetchReader::Follower(_) => usize::MAX,
            _ => broker.client_quotas().fetch_bytes_max(
                &context.connection,
                context.client_id.as_deref().unwrap_or_default(),
            ),
        };
        let configured = broker.config().fetch.fetch_max_bytes;
        Self {
            broker,
            principal: context.connection.principal(),
            min_bytes: bytes(request.min_bytes),
            max_bytes: bytes(request.max_bytes).min(configured).min(quota_bytes),
            max_regions: (broker.log_manager().open_files().budget() / REGIONS_DIVISOR).max(1),
            read_committed: request.isolation_level == READ_COMMITTED,
            reader,
            fetch_from_follower: selector == ReplicaSelector::RackAware,
            replica_selector: RackAwareSelector::for_request(broker, context, request),
        }
    }
}

impl FetchParams<'_> {
    /// Returns the current state that the reads of this fetch depend on.
    pub(super) fn view(&self) -> SessionView {
        let follower = self.reader.follower().map(Follower::broker_id);
        SessionView {
            generation: self.broker.replicas().generation(),
            metadata_index: self.broker.replicas().general_change_index(&self.broker.image()),
            follower,
            read_committed: self.read_committed,
            awaited: match follower {
                None => OffsetKind::HighWatermark,
                Some(_) if self.fetch_from_follower => OffsetKind::All,
                Some(_) => OffsetKind::LogEnd,
            },
        }
    }

    /// Returns whether a follower needs an immediate response even without records: the log start offset advanced
    /// (DeleteRecords waits for it), or the high watermark advanced and consumers fetch from followers.
    fn has_update_for_follower(&self, cached: Option<SentOffsets>, read: &PartitionRead) -> bool {
        matches!(self.reader, FetchReader::Follower(_))
            && cached.zip(read.offsets()).is_some_and(|(cached, now)| {
                now.log_start_offset > cached.log_start_offset
                    || self.fetch_from_follower && now.high_watermark > cached.high_watermark
            })
    }
}

/// The reasons to respond after a read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Readiness {
    /// There is an error or an update for the client.
    pub(super) has_update: bool,
    /// A limit withholds further records.
    pub(super) is_full: bool,
    pub(super) has_min_bytes: bool,
}

/// Reads the active partitions of the session.
pub(super) fn read_all(
    session: &FetchSession,
    params: &FetchParams<'_>,
    may_read: &MayRead<'_>,
) -> (Vec<PartitionRead>, Readiness) {
    let mut reads = Vec::with_capacity(session.active_count());
    let mut remaining = params.max_bytes;
    let mut bytes = 0;
    let mut regions = 0;
    let mut held_bytes = 0;
    let mut is_downloading = false;
    let mut has_update = false;
    let mut is_full = false;
    let mut last_authorized = None;
    for entry in session.active() {
        let Some(wanted) = entry.read_position() else {
            reads.push(PartitionRead::error(ErrorCode::None));
            continue;
        };
        // The first batch is returned even if it exceeds all limits, so that the reader makes progress.
        let name = name_of(entry);
        let may_read = match last_authorized {
            Some((last, may_read)) if last == name => may_read,
            _ => may_read(name),
        };
        last_authorized = Some((name, may_read));
        let mut read = if !may_read {
            PartitionRead {
                was_found: false,
                ..PartitionRead::error(ErrorCode::TopicAuthorizationFailed)
            }
        } else {
            read_partition(entry, &wanted, params, (remaining, held_bytes), bytes == 0)
        };
        add_tags(entry, wanted.fetch_offset, params.reader, &mut read);
        match read.source {
            Source::Local => {}
            Source::Remote { held_bytes: held } => held_bytes += held,
            Source::Pending => is_downloading = true,
        }
        let len = read.data.slices.len();
        bytes += len;
        is_full |= read.data.slices.is_full;
        remaining = remaining.saturating_sub(len);
        regions += read.data.slices.regions.len();
        if regions >= params.max_regions {
            // The remaining partitions are served first in the next fetch.
            remaining = 0;
        }
        // A new stream has no offsets with which to detect an update. A full request would start a new one each time.
        let is_new_stream =
            entry.sent.is_none() && entry.position.tags.stream != 0 && session.id != 0;
        let must_respond = read.diverging.is_some()
            || is_new_stream
            || read.preferred.is_some()
            || params.has_update_for_follower(entry.sent, &read);
        has_update |= read.error != ErrorCode::None || must_respond;
        reads.push(read);
    }
    let is_full = bytes > 0 && is_full || regions >= params.max_regions;
    // As in Kafka, `min_bytes` neither delays remote records nor ends the wait for them.
    let has_min_bytes = bytes > 0 && bytes >= params.min_bytes
        || held_bytes > 0
        || params.min_bytes == 0 && !is_downloading;
    (reads, Readiness { has_update, is_full, has_min_bytes })
}

/// Adds the tagged fields for a follower or a mirror.
fn add_tags(
    entry: &CachedPartition,
    offset: Offset,
    reader: FetchReader,
    read: &mut PartitionRead,
) {
    let Some(partition) = entry.partition.as_ref().ok().filter(|_| !entry.position.tags.is_repair)
    else {
        return;
    };
    if let Some(follower) = reader.follower().filter(|_| read.log_start_offset.is_some()) {
        read.tags = partition.leader_tags(follower.broker_id(), offset);
        if read.tags.must_recopy {
            read.error = ErrorCode::OffsetOutOfRange;
            read.data = PartitionData::default();
        }
    } else if entry.position.tags.removal_offset.is_some() && read.error == ErrorCode::None {
        read.tags.removal_offset = partition.log().and_then(|log| {
            // Neither remote compaction nor the compaction of a copied log's origin raises the offset.
            let is_complete = !log.is_tiered() && !partition.is_read_only();
            Some(log.removal_offset()).filter(|end| is_complete || *end > offset)
        });
    }
}

/// Returns the topic name, or `None` for an unknown topic id. It works without a local replica too, so that an
/// unauthorized client cannot learn whether the topic exists.
fn name_of(entry: &CachedPartition) -> Option<&str> {
    match &entry.partition {
        Ok(partition) => Some(&partition.topic_partition().topic),
        Err(_) if entry.key.topic_id.is_zero() => Some(&entry.key.topic),
        Err(_) => entry.name.as_deref(),
    }
}

fn read_partition(
    entry: &CachedPartition,
    wanted: &FetchPosition,
    params: &FetchParams<'_>,
    (remaining, held_bytes): (usize, u64),
    min_one_batch: bool,
) -> PartitionRead {
    let partition = match &entry.partition {
        Ok(partition) => partition,
        Err(code) => {
            let was_found = *code == ErrorCode::InconsistentTopicId;
            return PartitionRead { was_found, ..PartitionRead::error(*code) };
        }
    };
    let capped = |limit: i32| remaining.min(usize::try_from(limit).unwrap_or(0));
    if wanted.tags.is_repair && params.reader.follower().is_some() {
        return read_for_repair(partition, wanted.fetch_offset, capped(wanted.max_bytes));
    }
    let (log, leadership) = match params.reader.log_of(partition, wanted.current_leader_epoch) {
        Ok(found) => found,
        Err(error) => return PartitionRead::not_usable(error),
    };
    if params.reader == FetchReader::UnverifiedFollower {
        return PartitionRead::error(ErrorCode::NotLeaderOrFollower);
    }
    let mut read = PartitionRead {
        log_start_offset: Some(log.log_start_offset()),
        read_committed: params.read_committed,
        data: PartitionData::without_records(log),
        ..PartitionRead::error(ErrorCode::None)
    };
    match diverging_epoch(log, wanted, params.reader) {
        Ok(diverging) => read.diverging = diverging,
        Err(code) => return PartitionRead::error(code),
    }
    let rack_selector = params.replica_selector.as_ref();
    read.preferred = rack_selector
        .and_then(|rack_selector| rack_selector.select(partition, wanted.fetch_offset));
    // A follower's high watermark trails the leader's briefly, so the consumer waits instead of getting an error.
    let is_ahead = !partition.is_leader() && wanted.fetch_offset > log.high_watermark();
    if let FetchReader::Follower(follower) = params.reader {
        read.throttle_time = follower.throttle_time(params.broker, partition, wanted.fetch_offset);
    }
    let must_wait = !read.throttle_time.is_zero();
    if read.diverging.is_some() || read.preferred.is_some() || is_ahead || must_wait {
        return read;
    }
    let offset = wanted.fetch_offset;
    let follower = params.reader.follower();
    let found = if let Some(follower) = follower {
        let limit = follower.max_bytes(params.broker, partition, log, wanted);
        let (max_bytes, min_one_batch) = limit.map_or((0, false), |n| (capped(n), min_one_batch));
        let id = follower.broker_id();
        let data =
            PartitionData::read_as_follower(partition, log, id, offset, max_bytes, min_one_batch);
        data.map(|data| (data, Source::Local)).map_err(ConsumerReadError::Local)
    } else {
        let max_bytes = capped(wanted.max_bytes);
        let read_committed = params.read_committed;
        let limits = ConsumerRead { offset, max_bytes, read_committed, min_one_batch, held_bytes };
        limits.run(partition, log, params.broker.tier(), params.principal)
    };
    match found {
        Ok(found) => (read.data, read.source) = found,
        Err(error) => {
            let code = report_failure(&error, partition, leadership.epoch, offset);
            // A follower restarts its log at this log start offset.
            let log_start_offset = follower.map(|_| log.log_start_offset());
            return PartitionRead { log_start_offset, ..PartitionRead::error(code) };
        }
    }
    read
}

/// Logs a storage error, and returns the error code of any failed read.
fn report_failure(
    error: &ConsumerReadError,
    partition: &Partition,
    epoch: LeaderEpoch,
    offset: Offset,
) -> ErrorCode {
    let code = error.error_code();
    if code == ErrorCode::KafkaStorageError && !matches!(error, ConsumerReadError::Remote(_)) {
        tracing::error!(
            partition = %partition.topic_partition(), epoch = epoch.0,
            "Fetch from offset {offset} failed: {error}"
        );
    }
    code
}

/// Returns verified batches for the damaged segment of another replica, regardless of the role of this one.
#[cold]
fn read_for_repair(partition: &Partition, offset: Offset, max_bytes: usize) -> PartitionRead {
    let Some((log, _)) = partition.any_log(None).ok().filter(|(log, _)| !log.is_blocked()) else {
        return PartitionRead::error(ErrorCode::KafkaStorageError);
    };
    // An empty response states that this replica lacks the records.
    let slices = repair::read_for_patch(log, offset, max_bytes);
    PartitionRead {
        data: PartitionData { slices, ..PartitionData::default() },
        log_start_offset: Some(offset),
        ..PartitionRead::error(ErrorCode::None)
    }
}

/// Returns the diverging epoch and its end offset if the reader's log has diverged from this one.
///
/// # Errors
/// `OffsetOutOfRange` if this log has no end offset for the reader's last fetched epoch, and `OffsetNotAvailable` until
/// it has restored that offset from tiered storage.
pub(super) fn diverging_epoch(
    log: &Log,
    wanted: &FetchPosition,
    reader: FetchReader,
) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
    let Some(last_epoch) = wanted.last_fetched_epoch else { return Ok(None) };
    if tiering::is_epoch_end_unknown(log, last_epoch) {
        return Err(ErrorCode::OffsetNotAvailable);
    }
    let end = log.end_offset_for_epoch(last_epoch).ok_or(ErrorCode::OffsetOutOfRange)?;
    let has_diverged = end.epoch < last_epoch || end.end_offset < wanted.fetch_offset;
    // A deletion must not make a diverged position valid, because the follower may have truncated it already.
    if reader.follower().is_some()
        && (end.epoch, end.end_offset) == (last_epoch, wanted.fetch_offset)
        && retention::epoch_before_start(log, wanted.fetch_offset)
            .is_some_and(|epoch| epoch != last_epoch)
    {
        // An offset below the log start offset makes the follower restart its log.
        return Ok(Some((last_epoch, wanted.fetch_offset - 1)));
    }
    Ok(has_diverged.then_some((end.epoch, end.end_offset)))
}

impl PartitionRead {
    /// Returns the offsets of the log, or `None` if the read failed or has diverged. A reader then ignores the offsets,
    /// so its session must send them again.
    pub(super) fn offsets(&self) -> Option<SentOffsets> {
        let log_start_offset = self
            .log_start_offset
            .filter(|_| self.error == ErrorCode::None && self.diverging.is_none())?;
        Some(SentOffsets { high_watermark: self.data.high_watermark, log_start_offset })
    }

    /// Returns where the stream of `entry` continues after this read has been sent.
    pub(super) fn next_cursor(&self, entry: &CachedPartition) -> Cursor {
        if self.error == ErrorCode::OffsetOutOfRange || self.diverging.is_some() {
            return Cursor::Rejected;
        }
        if self.error != ErrorCode::None {
            return Cursor::Ended;
        }
        if self.data.slices.is_empty() {
            return entry.cursor;
        }
        let log = entry.partition.as_ref().ok().and_then(|partition| partition.log());
        self.data.slices.next_offset.zip(log).map_or(Cursor::Ended, |(offset, log)| Cursor::After {
            offset,
            last_epoch: log.epoch_for_offset(offset - 1),
        })
    }

    /// Returns the last stable offset if the reader has reached it and an open transaction hides further records.
    pub(super) fn blocked_at(&self, fetch_offset: Offset) -> Option<Offset> {
        let PartitionData { high_watermark, last_stable_offset, .. } = self.data;
        let is_held = last_stable_offset < high_watermark && fetch_offset >= last_stable_offset;
        (self.read_committed && is_held).then_some(last_stable_offset)
    }

    fn error(error: ErrorCode) -> Self {
        Self {
            error,
            leader: None,
            preferred: None,
            log_start_offset: None,
            diverging: None,
            was_found: true,
            read_committed: false,
            throttle_time: Duration::ZERO,
            source: Source::Local,
            tags: LeaderTags::default(),
            data: PartitionData::default(),
        }
    }

    fn not_usable(error: PartitionError) -> Self {
        let leader = match error {
            PartitionError::NotLeader(leadership) => leadership,
            PartitionError::Fenced(leadership) => Some(leadership),
            PartitionError::UnknownEpoch(_) | PartitionError::Offline => None,
        };
        Self { leader, ..Self::error(error.error_code()) }
    }
}
