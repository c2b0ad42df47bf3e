//! A consumer that reads offset ranges of one topic without a consumer group.
//!
//! A [`Consumer`] sends one Fetch per leader and sends the next one before it returns records, so fetching overlaps
//! with processing. [`group`] adds group membership.

mod fetched;
pub mod group;
pub mod offsets;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use broker_common::backoff::Backoff;
use protocol_codec::messages::fetch::{self, FetchPartition, FetchTopic, PartitionData};
use protocol_codec::{ApiKey, ErrorCode, Uuid};
use tokio::task::JoinSet;
use tokio::time::Instant;

pub use self::fetched::{ConsumerRecord, Fetched, RecordReader, UnreadableRecords};
use self::offsets::find;
use super::cluster::{Cluster, ClusterError, check};
use super::topic::Topic;
use crate::list_offsets::{Isolation, Position};

/// The Fetch size limits per leader and per partition. With prefetching, twice the first may be in memory per leader.
const FETCH_BYTES_MAX: i32 = 16 << 20;
const PARTITION_BYTES_MAX: i32 = 4 << 20;

/// The `max_wait_ms` of a Fetch request.
const FETCH_WAIT: Duration = Duration::from_millis(500);

/// The last Fetch version that identifies topics by name.
const LAST_VERSION_WITH_NAMES: i16 = 12;

/// The backoff before a metadata refresh after a failure.
const RETRY_BACKOFF: Backoff = Backoff::from_millis(10, 1_000);

/// How often the metadata is refreshed while only some partitions make progress.
const STALLED_METADATA_AGE_MAX: Duration = Duration::from_secs(1);

/// A topic that stays unknown for this long counts as deleted. A restarted broker may briefly have stale metadata.
const UNKNOWN_TOPIC_TIMEOUT: Duration = Duration::from_secs(3);

/// The half-open range of offsets to read from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchRange {
    pub from: i64,
    /// The exclusive end, or `None` to read indefinitely.
    pub until: Option<i64>,
}

/// A fatal consumer error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsumeError {
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("partition {partition}, offset {offset}: {error}")]
    Partition { partition: i32, offset: i64, error: ClusterError },
    #[error("partition {partition}, offset {offset}: {error}")]
    Unreadable { partition: i32, offset: i64, error: UnreadableRecords },
}

/// Reads one topic.
#[derive(Debug)]
pub struct Consumer {
    cluster: Cluster,
    topic: Topic,
    isolation: Isolation,
    /// The remaining range of each partition.
    ranges: BTreeMap<i32, FetchRange>,
    /// The leaders with a Fetch in flight.
    in_flight: HashSet<i32>,
    /// Rotates the partition order between fetches, because the first partition gets the most data.
    rotation: usize,
    fetches: JoinSet<(i32, Result<fetch::Response, ClusterError>)>,
    backoff: Backoff,
    /// The error that currently blocks all progress.
    stall: Option<ConsumerStall>,
    /// The error that blocks some partitions while others are being read.
    partial_stall: Option<ConsumerStall>,
    /// The time of the last metadata refresh.
    refreshed_at: Instant,
    /// The time since which brokers have reported the topic as unknown.
    unknown_since: Option<Instant>,
    /// How long to retry without progress. `None` retries indefinitely.
    retry_timeout: Option<Duration>,
    /// Whether partitions that are added later are read too.
    reads_new_partitions: bool,
}

/// A period of retriable errors during which a consumer makes no progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerStall {
    /// The last error.
    pub error: ClusterError,
    /// The time of the first error.
    pub since: Instant,
}

impl ConsumerStall {
    /// Records another error and keeps the start time of `previous`.
    fn extend(previous: Option<Self>, error: ClusterError) -> Self {
        Self { error, since: previous.map_or_else(Instant::now, |previous| previous.since) }
    }
}

impl Consumer {
    /// Creates a consumer for `ranges`. It fails if a leader stays unreachable for `retry_timeout`.
    pub fn new(
        cluster: &Cluster,
        topic: Topic,
        ranges: impl IntoIterator<Item = (i32, FetchRange)>,
        isolation: Isolation,
        retry_timeout: Duration,
    ) -> Self {
        Self {
            cluster: cluster.clone(),
            topic,
            isolation,
            ranges: ranges.into_iter().filter(|(_, range)| !range.is_exhausted()).collect(),
            in_flight: HashSet::new(),
            rotation: 0,
            fetches: JoinSet::new(),
            backoff: RETRY_BACKOFF,
            stall: None,
            partial_stall: None,
            refreshed_at: Instant::now(),
            unknown_since: None,
            retry_timeout: Some(retry_timeout),
            reads_new_partitions: false,
        }
    }

    /// Removes the retry timeout, so that the consumer survives broker restarts. It still fails if the topic is
    /// deleted.
    #[must_use]
    pub fn following(self) -> Self {
        Self { retry_timeout: None, ..self }
    }

    /// Also reads partitions that are added later, from their start. All ranges must be unbounded.
    #[must_use]
    pub fn with_new_partitions(self) -> Self {
        Self { reads_new_partitions: true, ..self }
    }

    /// Returns the next records, or `None` once all ranges have been read. The list may be empty after `FETCH_WAIT`.
    ///
    /// Not cancel safe: dropping the future may lose records, so the consumer must not be used afterwards.
    ///
    /// # Errors
    /// A non-retriable error occurred, or the retry timeout expired.
    pub async fn next(&mut self) -> Result<Option<Vec<Fetched>>, ConsumeError> {
        if self.ranges.is_empty() {
            return Ok(None);
        }
        let metadata_age = self.refreshed_at.elapsed();
        if self.partial_stall.is_some() && metadata_age > STALLED_METADATA_AGE_MAX
            || self.reads_new_partitions && metadata_age > self.cluster.metadata_age_max()
        {
            self.refresh_metadata().await?;
        }
        if let Err(error) = self.send_fetches().await {
            self.handle_error(error).await?;
        }
        let Some(joined) = self.fetches.join_next().await else { return Ok(Some(Vec::new())) };
        let (leader, response) = match joined {
            Ok(joined) => joined,
            // Fetch tasks are never aborted.
            Err(panicked) => std::panic::resume_unwind(panicked.into_panic()),
        };
        self.in_flight.remove(&leader);
        let response = response.and_then(|response| {
            check(response.error_code, None)?;
            Ok(response)
        });
        let response = match response {
            Ok(response) => response,
            Err(error) => {
                self.handle_error(error).await?;
                return Ok(Some(Vec::new()));
            }
        };
        let mut fetched = Vec::new();
        let mut retriable_error = None;
        for partition in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            match self.handle_partition(partition).await? {
                PartitionOutcome::Records(records) => fetched.push(records),
                PartitionOutcome::Nothing => {}
                PartitionOutcome::Retry(error) => retriable_error = Some(error),
            }
        }
        match retriable_error {
            Some(error) => self.handle_error(error).await?,
            None => (self.stall, self.backoff) = (None, RETRY_BACKOFF),
        }
        if !self.ranges.is_empty() {
            // Any error recurs in the next call.
            let _ = self.send_fetches().await;
        }
        Ok(Some(fetched))
    }

    /// Returns the error that currently blocks some or all partitions.
    pub fn stall(&self) -> Option<&ConsumerStall> {
        self.stall.as_ref().or(self.partial_stall.as_ref())
    }

    /// Ends all remaining ranges at `position`.
    ///
    /// # Errors
    /// The offset lookup failed.
    pub async fn end_at(&mut self, position: Position) -> Result<(), ClusterError> {
        self.reads_new_partitions = false;
        let positions: Vec<_> =
            self.ranges.keys().map(|partition| (*partition, position)).collect();
        let find = || find(&self.cluster, &self.topic, &positions, self.isolation);
        let ends = self.cluster.retry(find).await?;
        for (partition, range) in &mut self.ranges {
            range.until = ends.get(partition).copied();
        }
        self.ranges.retain(|_, range| !range.is_exhausted());
        Ok(())
    }

    /// Sends a Fetch to every leader that has none in flight.
    async fn send_fetches(&mut self) -> Result<(), ClusterError> {
        let mut wanted: HashMap<i32, Vec<FetchPartition>> = HashMap::new();
        let mut missing = None;
        for (partition, range) in &self.ranges {
            match self.topic.leader(*partition) {
                Ok(leader) if self.in_flight.contains(&leader) => {}
                Ok(leader) => wanted.entry(leader).or_default().push(FetchPartition {
                    partition: *partition,
                    fetch_offset: range.from,
                    partition_max_bytes: PARTITION_BYTES_MAX,
                    ..Default::default()
                }),
                // The other partitions are still fetched.
                Err(error) => missing = Some(error),
            }
        }
        for (leader, mut partitions) in wanted {
            let first = self.rotation % partitions.len();
            partitions.rotate_left(first);
            let broker = self.cluster.broker(leader).await?;
            let newest =
                if self.topic.id == Uuid::ZERO { LAST_VERSION_WITH_NAMES } else { i16::MAX };
            let version = broker.version(ApiKey::Fetch, newest).await?;
            let request = self.request(partitions);
            self.in_flight.insert(leader);
            self.rotation = self.rotation.wrapping_add(1);
            self.fetches.spawn(async move {
                let response = broker.client().call(version, &request).await;
                (leader, response.map_err(ClusterError::from))
            });
        }
        match missing {
            Some(error) if self.in_flight.is_empty() => Err(error),
            missing => {
                let previous = self.partial_stall.take();
                self.partial_stall = missing.map(|error| ConsumerStall::extend(previous, error));
                Ok(())
            }
        }
    }

    fn request(&self, partitions: Vec<FetchPartition>) -> fetch::Request {
        let topic =
            FetchTopic { topic: self.topic.name.clone(), topic_id: self.topic.id, partitions };
        fetch::Request {
            max_wait_ms: i32::try_from(FETCH_WAIT.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX,
            isolation_level: self.isolation.level(),
            topics: vec![topic],
            ..Default::default()
        }
    }

    async fn handle_partition(
        &mut self,
        data: PartitionData,
    ) -> Result<PartitionOutcome, ConsumeError> {
        let partition = data.partition_index;
        let Some(FetchRange { from, until }) = self.ranges.get(&partition).copied() else {
            return Ok(PartitionOutcome::Nothing);
        };
        match check(data.error_code, None) {
            Ok(()) => {}
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                return self.skip_deleted(partition, from, error).await;
            }
            Err(error) if error.is_transient_or_unknown_topic() => {
                return Ok(PartitionOutcome::Retry(error));
            }
            Err(error) => return Err(ConsumeError::Partition { partition, offset: from, error }),
        }
        let unreadable = |error| ConsumeError::Unreadable { partition, offset: from, error };
        let fetched = Fetched::read(data, (from, until), self.isolation);
        let fetched = fetched.map_err(unreadable)?;
        self.advance(partition, fetched.next_offset);
        Ok(if fetched.is_empty() {
            PartitionOutcome::Nothing
        } else {
            PartitionOutcome::Records(fetched)
        })
    }

    /// Handles `OffsetOutOfRange` by skipping to the log start offset if the next records were deleted.
    async fn skip_deleted(
        &mut self,
        partition: i32,
        from: i64,
        error: ClusterError,
    ) -> Result<PartitionOutcome, ConsumeError> {
        let positions = [(partition, Position::Start)];
        let find = || find(&self.cluster, &self.topic, &positions, self.isolation);
        match self.cluster.retry(find).await?.get(&partition) {
            Some(start) if *start > from => {
                self.advance(partition, *start);
                Ok(PartitionOutcome::Records(Fetched::deleted(partition, from, *start)))
            }
            _ => Err(ConsumeError::Partition { partition, offset: from, error }),
        }
    }

    fn advance(&mut self, partition: i32, offset: i64) {
        if let Some(range) = self.ranges.get_mut(&partition) {
            range.from = offset;
            if range.is_exhausted() {
                self.ranges.remove(&partition);
            }
        }
    }

    /// Backs off and refreshes the metadata. Fails if the error is fatal or the retry timeout has expired.
    async fn handle_error(&mut self, error: ClusterError) -> Result<(), ConsumeError> {
        let stall = ConsumerStall::extend(self.stall.take(), error);
        let is_too_long = self.retry_timeout.is_some_and(|limit| stall.since.elapsed() > limit);
        if is_too_long || !stall.error.is_transient_or_unknown_topic() {
            return Err(stall.error.into());
        }
        self.stall = Some(stall);
        self.backoff.wait().await;
        Ok(self.refresh_metadata().await?)
    }

    /// Refreshes the topic's partition leaders.
    async fn refresh_metadata(&mut self) -> Result<(), ClusterError> {
        self.refreshed_at = Instant::now();
        let found = Topic::find(&self.cluster, &self.topic.name).await;
        match found {
            // Offsets in the old topic are meaningless in the new one.
            Ok(other) if self.topic.is_replaced_by(&other) => {
                let name = &self.topic.name;
                let message = format!(
                    "topic {name} was deleted and recreated: restart the consumer to read the new topic"
                );
                let code = ErrorCode::UnknownTopicId;
                return Err(ClusterError::Refused { code, message: Some(message) });
            }
            Ok(topic) => {
                (self.topic, self.unknown_since) = (topic, None);
                if self.reads_new_partitions {
                    // Ranges are unbounded in this mode, so a partition without one is new.
                    for partition in self.topic.leaders.keys() {
                        let whole = FetchRange { from: 0, until: None };
                        self.ranges.entry(*partition).or_insert(whole);
                    }
                }
            }
            Err(error) if error.is_unknown_topic() => {
                let since = *self.unknown_since.get_or_insert_with(Instant::now);
                if since.elapsed() > UNKNOWN_TOPIC_TIMEOUT {
                    return Err(error);
                }
            }
            // The next attempt refreshes again.
            Err(_) => {}
        }
        Ok(())
    }
}

/// The outcome of a Fetch for one partition.
enum PartitionOutcome {
    Records(Fetched),
    Nothing,
    /// The partition must be fetched again, possibly from another leader.
    Retry(ClusterError),
}

impl FetchRange {
    fn is_exhausted(&self) -> bool {
        self.until.is_some_and(|until| self.from >= until)
    }
}
