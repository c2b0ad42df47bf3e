//! One read pass over all partitions of a fetch.

use protocol_codec::ErrorCode;
use protocol_codec::messages::fetch::Request;

use broker_config::ReplicaSelector;
use broker_security::context::RequestContext;
use storage::Log;

use super::nearest::Nearest;
use super::reader::Reader;
use crate::broker::Broker;
use crate::error_mapping::ToErrorCode;
use crate::replication::fetch_session::{Entry, FetchSession, Known, Wanted};
use crate::replication::partition::{NotUsable, PartitionData};
use crate::replication::{Leadership, Partition};

/// The `isolation_level` that hides records of open transactions.
const READ_COMMITTED: i8 = 1;

/// One fetch may use this fraction of the open file budget, because a session can have more partitions than the process
/// has file descriptors.
const REGIONS_DIVISOR: usize = 8;

/// Returns whether the client may read a topic. The argument is `None` for an unknown topic id.
pub(super) type MayRead<'a> = dyn Fn(Option<&str>) -> bool + Send + Sync + 'a;

/// The parameters that apply to the whole fetch.
pub(super) struct Limits<'a> {
    broker: &'a Broker,
    min_bytes: usize,
    max_bytes: usize,
    /// The maximum number of file regions. Each keeps a file open until the response is sent.
    max_regions: usize,
    read_committed: bool,
    pub(super) reader: Reader,
    /// Whether consumers may fetch from followers.
    followers_serve: bool,
    /// Set if the consumer may have a closer replica than this one.
    nearest: Option<Nearest<'a>>,
}

/// The result of reading one partition.
#[derive(Debug)]
pub(super) struct PartitionRead {
    pub(super) error: ErrorCode,
    /// The current leader, if the client should fetch from it instead.
    pub(super) leader: Option<Leadership>,
    /// The preferred read replica (KIP-392).
    pub(super) preferred: Option<i32>,
    pub(super) log_start_offset: i64,
    /// The diverging epoch and its end offset, if the reader's log has diverged from this one.
    pub(super) diverging: Option<(i32, i64)>,
    /// Whether the partition exists on this broker.
    pub(super) was_found: bool,
    pub(super) read_committed: bool,
    pub(super) data: PartitionData,
}

impl<'a> Limits<'a> {
    pub(super) fn of(broker: &'a Broker, context: &'a RequestContext, request: &Request) -> Self {
        let selector = broker.config().replication.replica_selector;
        let bytes = |bytes: i32| usize::try_from(bytes).unwrap_or(0);
        let reader = Reader::of(broker, context, request);
        let quota_bytes = match reader {
            Reader::Follower(_) => usize::MAX,
            _ => broker.client_quotas().fetch_bytes_max(
                &context.connection,
                context.client_id.as_deref().unwrap_or_default(),
            ),
        };
        let configured = broker.config().fetch.fetch_max_bytes;
        Self {
            broker,
            min_bytes: bytes(request.min_bytes),
            max_bytes: bytes(request.max_bytes).min(configured).min(quota_bytes),
            max_regions: (broker.log_manager().open_files().budget() / REGIONS_DIVISOR).max(1),
            read_committed: request.isolation_level == READ_COMMITTED,
            reader,
            followers_serve: selector == ReplicaSelector::RackAware,
            nearest: Nearest::of(broker, context, request),
        }
    }
}

impl Limits<'_> {
    /// Returns whether a follower needs an immediate response even without records: the log start offset advanced
    /// (DeleteRecords waits for it), or the high watermark advanced and consumers fetch from followers.
    fn is_news_for_follower(&self, known: &Known, read: &PartitionRead) -> bool {
        matches!(self.reader, Reader::Follower(_))
            && *known != Known::NOTHING
            && (read.log_start_offset > known.log_start_offset
                || self.followers_serve && read.data.high_watermark > known.high_watermark)
    }
}

/// Reads every partition of the session. Also returns whether to respond now, because there are enough bytes or there
/// is an error or update for the client.
pub(super) fn read_all(
    session: &FetchSession,
    limits: &Limits<'_>,
    may_read: &MayRead<'_>,
) -> (Vec<PartitionRead>, bool) {
    let mut reads = Vec::with_capacity(session.len());
    let mut left = limits.max_bytes;
    let (mut bytes, mut regions) = (0, 0);
    let mut enough = limits.min_bytes == 0;
    let mut last_asked = None;
    for entry in session.entries() {
        // The first batch is returned even if it exceeds all limits, so that the reader makes progress.
        let name = name_of(entry);
        let may_read = match last_asked {
            Some((last, may_read)) if last == name => may_read,
            _ => may_read(name),
        };
        last_asked = Some((name, may_read));
        let read = if !may_read {
            PartitionRead {
                was_found: false,
                ..PartitionRead::error(ErrorCode::TopicAuthorizationFailed)
            }
        } else {
            read_one(entry, limits, left, bytes == 0)
        };
        let len = read.data.slices.len();
        bytes += len;
        left = left.saturating_sub(len);
        regions += read.data.slices.regions.len();
        if regions >= limits.max_regions {
            // The remaining partitions are served first in the next fetch.
            left = 0;
        }
        let must_be_told = read.diverging.is_some()
            || read.preferred.is_some()
            || limits.is_news_for_follower(&entry.known, &read);
        enough |= read.error != ErrorCode::None || must_be_told;
        reads.push(read);
    }
    enough |= bytes > 0 && bytes >= limits.min_bytes || regions >= limits.max_regions;
    (reads, enough)
}

/// Returns the topic name, or `None` for an unknown topic id. It works without a local replica too, so that an
/// unauthorized client cannot learn whether the topic exists.
fn name_of(entry: &Entry) -> Option<&str> {
    match &entry.partition {
        Ok(partition) => Some(&partition.topic_partition().topic),
        Err(_) if entry.key.topic_id.is_zero() => Some(&entry.key.topic),
        Err(_) => entry.name.as_deref(),
    }
}

fn read_one(entry: &Entry, limits: &Limits<'_>, left: usize, min_one_batch: bool) -> PartitionRead {
    let wanted = &entry.wanted;
    let partition = match &entry.partition {
        Ok(partition) => partition,
        Err(code) => {
            let was_found = *code == ErrorCode::InconsistentTopicId;
            return PartitionRead { was_found, ..PartitionRead::error(*code) };
        }
    };
    let (log, leadership) = match limits.reader.log_of(partition, wanted.current_leader_epoch) {
        Ok(found) => found,
        Err(error) => return PartitionRead::not_usable(error),
    };
    if limits.reader == Reader::Impostor {
        return PartitionRead::error(ErrorCode::NotLeaderOrFollower);
    }
    let mut read = PartitionRead {
        error: ErrorCode::None,
        leader: None,
        preferred: None,
        log_start_offset: log.log_start_offset(),
        diverging: None,
        was_found: true,
        read_committed: limits.read_committed,
        data: PartitionData::without_records(log),
    };
    match parted(log, wanted) {
        Ok(diverging) => read.diverging = diverging,
        Err(code) => return PartitionRead::error(code),
    }
    let nearest = limits.nearest.as_ref();
    read.preferred = nearest.and_then(|nearest| nearest.replica(partition, wanted.fetch_offset));
    // A follower's high watermark trails the leader's briefly, so the consumer waits instead of getting an error.
    let is_ahead = !partition.is_leader() && wanted.fetch_offset > log.high_watermark();
    let must_wait = matches!(limits.reader, Reader::Follower(follower)
        if follower.must_wait(limits.broker, partition));
    if read.diverging.is_some() || read.preferred.is_some() || is_ahead || must_wait {
        return read;
    }
    let max_bytes = left.min(usize::try_from(wanted.max_bytes).unwrap_or(0));
    let (offset, is_follower) = (wanted.fetch_offset, matches!(limits.reader, Reader::Follower(_)));
    let found = if is_follower {
        Partition::read_as_follower(log, offset, max_bytes, min_one_batch)
    } else {
        Partition::read(log, offset, max_bytes, limits.read_committed, min_one_batch)
    };
    match found {
        Ok(data) => read.data = data,
        Err(error) => {
            let code = error.error_code();
            if code == ErrorCode::KafkaStorageError {
                tracing::error!(
                    partition = %partition.topic_partition(), epoch = leadership.epoch,
                    "Fetch from offset {} failed: {error}", wanted.fetch_offset
                );
            }
            // A follower restarts its log at this log start offset.
            let log_start_offset = if is_follower { log.log_start_offset() } else { -1 };
            return PartitionRead { log_start_offset, ..PartitionRead::error(code) };
        }
    }
    read
}

/// Returns the diverging epoch and its end offset if the reader's log has diverged from this one.
///
/// # Errors
/// `OffsetOutOfRange` if this log has no end offset for the reader's last fetched epoch.
pub(crate) fn parted(log: &Log, wanted: &Wanted) -> Result<Option<(i32, i64)>, ErrorCode> {
    if wanted.last_fetched_epoch < 0 {
        return Ok(None);
    }
    let end = log.end_offset_for_epoch(wanted.last_fetched_epoch);
    if end.epoch < 0 || end.end_offset < 0 {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let has_parted = end.epoch < wanted.last_fetched_epoch || end.end_offset < wanted.fetch_offset;
    Ok(has_parted.then_some((end.epoch, end.end_offset)))
}

impl PartitionRead {
    /// Returns the last stable offset if the reader has reached it and an open transaction hides further records.
    pub(super) fn held_back_at(&self, fetch_offset: i64) -> Option<i64> {
        let PartitionData { high_watermark, last_stable_offset, .. } = self.data;
        let is_held = last_stable_offset < high_watermark && fetch_offset >= last_stable_offset;
        (self.read_committed && is_held).then_some(last_stable_offset)
    }

    fn error(error: ErrorCode) -> Self {
        Self {
            error,
            leader: None,
            preferred: None,
            log_start_offset: -1,
            diverging: None,
            was_found: true,
            read_committed: false,
            data: PartitionData {
                high_watermark: -1,
                last_stable_offset: -1,
                ..PartitionData::default()
            },
        }
    }

    fn not_usable(error: NotUsable) -> Self {
        let leader = match error {
            NotUsable::NotLeader(leadership) | NotUsable::Fenced(leadership) => Some(leadership),
            NotUsable::UnknownEpoch(_) | NotUsable::Offline => None,
        };
        Self { leader, ..Self::error(error.error_code()) }
    }
}
