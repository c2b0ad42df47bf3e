//! A consumer that reads offset ranges of one or more topics without a consumer group.
//!
//! A [`Consumer`] sends one Fetch per leader and sends the next one before it returns records, so fetching overlaps
//! with processing. [`group`] adds group membership, and [`share`] consumes as a member of a share group.

mod fetched;
pub mod group;
pub mod offsets;
pub mod share;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::btree_map::Range;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, check};
use broker_client::list_offsets::Isolation;
use broker_client::topic::Topic;
use node_common::backoff::Backoff;
use node_common::pattern::Pattern;
use node_common::sort::CollectBTree as _;
use protocol_codec::messages::fetch::{self, FetchPartition, FetchTopic, PartitionData};
use protocol_codec::{ApiKey, ErrorCode, TopicPartition};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub use self::fetched::{ConsumerRecord, Fetched, RecordReader, UnreadableRecords};
use self::offsets::find;
pub use self::topics::Subscription;
use self::topics::{KnownTopics, PATTERN_REFRESH_INTERVAL};
use crate::offsets::Position;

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

/// The half-open range of offsets to read from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchRange {
    pub from: i64,
    /// The exclusive end, or `None` to read indefinitely. A partition that ends before it causes a [`ConsumerStall`].
    pub until: Option<i64>,
}

/// A fatal consumer error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsumeError {
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("partition {partition}, offset {offset}: {error}")]
    Partition { partition: TopicPartition, offset: i64, error: ClusterError },
    #[error("partition {partition}, offset {offset}: {error}")]
    Unreadable { partition: TopicPartition, offset: i64, error: UnreadableRecords },
}

/// Reads ranges of partitions. All topics share one Fetch per leader, because a waiting Fetch blocks its connection.
#[derive(Debug)]
pub struct Consumer {
    cluster: Cluster,
    topics: KnownTopics,
    isolation: Isolation,
    /// The remaining range of each partition.
    ranges: BTreeMap<TopicPartition, FetchRange>,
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
    /// How long to retry without progress. `None` retries indefinitely.
    retry_timeout: Option<Duration>,
    /// Whether partitions that are added later are read too.
    reads_new_partitions: bool,
    /// Selects the topics that are read from their start once they are created.
    new_topics: Option<Pattern>,
    /// Whether the deletion of a topic ends only its ranges, instead of failing the consumer.
    skips_deleted_topics: bool,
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
    /// Creates a consumer for `ranges` of one topic. It fails if a [`ConsumerStall`] lasts for `retry_timeout`.
    pub fn new(
        cluster: &Cluster,
        topic: Topic,
        ranges: impl IntoIterator<Item = (i32, FetchRange)>,
        isolation: Isolation,
        retry_timeout: Duration,
    ) -> Self {
        let name: Arc<str> = Arc::from(&*topic.name);
        let ranges = ranges.into_iter();
        let ranges = ranges.map(|(index, range)| (TopicPartition::new(name.clone(), index), range));
        Self::for_topics(cluster, vec![topic], ranges.collect_btree(), isolation, retry_timeout)
    }

    /// Like [`Self::new`], for any number of topics. Each partition in `ranges` must belong to one of `topics`.
    pub fn for_topics(
        cluster: &Cluster,
        topics: Vec<Topic>,
        ranges: BTreeMap<TopicPartition, FetchRange>,
        isolation: Isolation,
        retry_timeout: Duration,
    ) -> Self {
        Self {
            cluster: cluster.clone(),
            topics: KnownTopics::new(topics),
            isolation,
            ranges: ranges.into_iter().filter(|(_, range)| !range.is_exhausted()).collect_btree(),
            in_flight: HashSet::new(),
            rotation: 0,
            fetches: JoinSet::new(),
            backoff: RETRY_BACKOFF,
            stall: None,
            partial_stall: None,
            retry_timeout: Some(retry_timeout),
            reads_new_partitions: false,
            new_topics: None,
            skips_deleted_topics: false,
        }
    }

    /// Removes the retry timeout, so that the consumer survives broker restarts. It still fails if a topic is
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

    /// Also reads the topics that are created later and match `pattern`, from their start. All ranges must be unbounded.
    #[must_use]
    pub fn with_new_topics(self, pattern: Pattern) -> Self {
        Self { new_topics: Some(pattern), ..self.with_new_partitions() }
    }

    /// Continues with the other topics when a topic is deleted.
    #[must_use]
    pub fn skipping_deleted_topics(self) -> Self {
        Self { skips_deleted_topics: true, ..self }
    }

    /// Returns the next records with their topics, or `None` once all ranges have been read. The list may be empty
    /// after `FETCH_WAIT`.
    ///
    /// Not cancel safe: dropping the future may lose records, so the consumer must not be used afterwards.
    ///
    /// # Errors
    /// A non-retriable error occurred, or the retry timeout expired.
    pub async fn next(&mut self) -> Result<Option<Vec<(Arc<str>, Fetched)>>, ConsumeError> {
        if self.ranges.is_empty() && self.new_topics.is_none() {
            return Ok(None);
        }
        let metadata_age = self.topics.age();
        if self.partial_stall.is_some() && metadata_age > STALLED_METADATA_AGE_MAX
            || self.reads_new_partitions && metadata_age > self.cluster.metadata_age_max()
            || self.new_topics.is_some() && metadata_age > PATTERN_REFRESH_INTERVAL
        {
            self.refresh_metadata().await?;
        }
        if self.ranges.is_empty() {
            self.stall = None;
            sleep(FETCH_WAIT).await;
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
        let mut early_end = None;
        let mut is_readable = false;
        for entry in response.responses {
            // The topic may have been deleted since the request was sent.
            let topic = self.topics.identify(&entry.topic, entry.topic_id);
            let Some(topic) = topic.map(|(name, _)| name.clone()) else { continue };
            for data in entry.partitions {
                match self.handle_partition(&topic, data).await? {
                    PartitionOutcome::Records(records) => fetched.push((topic.clone(), records)),
                    PartitionOutcome::Nothing => is_readable = true,
                    PartitionOutcome::EndsEarly(error) => early_end = Some(error),
                    PartitionOutcome::Retry(error) => retriable_error = Some(error),
                }
            }
        }
        // A partition that ends early must not delay the others.
        match retriable_error.or(early_end.filter(|_| !is_readable && fetched.is_empty())) {
            Some(error) => self.handle_error(error).await?,
            None => {
                self.stall = None;
                self.backoff = RETRY_BACKOFF;
            }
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
        self.new_topics = None;
        let mut ends = HashMap::new();
        for (name, topic) in self.topics.iter() {
            let positions: Vec<_> =
                self.ranges_of(name).map(|(key, _)| (key.partition, position)).collect();
            let find = || find(&self.cluster, topic, &positions, self.isolation);
            for (index, end) in self.cluster.retry(find).await? {
                ends.insert(TopicPartition::new(name.clone(), index), end);
            }
        }
        for (partition, range) in &mut self.ranges {
            range.until = ends.get(partition).copied();
        }
        self.ranges.retain(|_, range| !range.is_exhausted());
        Ok(())
    }

    fn ranges_of(&self, topic: &Arc<str>) -> Range<'_, TopicPartition, FetchRange> {
        let key = |index| TopicPartition::new(topic.clone(), index);
        self.ranges.range(key(i32::MIN)..=key(i32::MAX))
    }

    /// Returns the partitions to fetch from each leader that has no Fetch in flight, and the error of a partition
    /// without a leader.
    fn fetchable(&self) -> (HashMap<i32, Vec<FetchTopic>>, Option<ClusterError>) {
        let mut wanted: HashMap<i32, Vec<FetchTopic>> = HashMap::new();
        let mut missing = None;
        for (name, topic) in self.topics.iter() {
            let mut by_leader: HashMap<i32, Vec<FetchPartition>> = HashMap::new();
            for (key, range) in self.ranges_of(name) {
                match topic.leader(key.partition) {
                    Ok(leader) if self.in_flight.contains(&leader) => {}
                    Ok(leader) => by_leader.entry(leader).or_default().push(FetchPartition {
                        partition: key.partition,
                        fetch_offset: range.from,
                        partition_max_bytes: PARTITION_BYTES_MAX,
                        ..Default::default()
                    }),
                    // The other partitions are still fetched.
                    Err(error) => missing = Some(error),
                }
            }
            for (leader, partitions) in by_leader {
                let entry =
                    FetchTopic { topic: topic.name.clone(), topic_id: topic.id, partitions };
                wanted.entry(leader).or_default().push(entry);
            }
        }
        (wanted, missing)
    }

    /// Sends a Fetch to every leader that has none in flight.
    async fn send_fetches(&mut self) -> Result<(), ClusterError> {
        let (wanted, missing) = self.fetchable();
        for (leader, mut topics) in wanted {
            let round = self.rotation / topics.len();
            let first = self.rotation % topics.len();
            topics.rotate_left(first);
            for topic in &mut topics {
                let first = round % topic.partitions.len();
                topic.partitions.rotate_left(first);
            }
            let broker = self.cluster.broker(leader).await?;
            let lacks_id = topics.iter().any(|topic| topic.topic_id.is_zero());
            let newest = if lacks_id { LAST_VERSION_WITH_NAMES } else { i16::MAX };
            let version = broker.version(ApiKey::Fetch, newest).await?;
            let request = self.request(topics);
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

    fn request(&self, topics: Vec<FetchTopic>) -> fetch::Request {
        fetch::Request {
            max_wait_ms: i32::try_from(FETCH_WAIT.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX,
            isolation_level: self.isolation.level(),
            topics,
            ..Default::default()
        }
    }

    async fn handle_partition(
        &mut self,
        topic: &Arc<str>,
        data: PartitionData,
    ) -> Result<PartitionOutcome, ConsumeError> {
        let partition = TopicPartition::new(topic.clone(), data.partition_index);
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
        let end = match self.isolation {
            Isolation::ReadCommitted => data.last_stable_offset,
            Isolation::ReadUncommitted => data.high_watermark,
        };
        if let Some(until) = until.filter(|_| (0..=from).contains(&end)) {
            // A new leader can be behind for a moment, but a truncated log may never reach the end of the range.
            return Ok(PartitionOutcome::EndsEarly(early_end_error(&partition, end, until)));
        }
        let fetched = match Fetched::read_valid_prefix(data, (from, until), self.isolation) {
            Ok(fetched) => fetched,
            Err(error) => return Err(ConsumeError::Unreadable { partition, offset: from, error }),
        };
        self.advance(&partition, fetched.next_offset);
        Ok(if fetched.is_empty() {
            PartitionOutcome::Nothing
        } else {
            PartitionOutcome::Records(fetched)
        })
    }

    /// Handles `OffsetOutOfRange` by skipping to the log start offset if the next records were deleted.
    async fn skip_deleted(
        &mut self,
        partition: TopicPartition,
        from: i64,
        error: ClusterError,
    ) -> Result<PartitionOutcome, ConsumeError> {
        let Some(topic) = self.topics.get(&partition.topic) else {
            return Ok(PartitionOutcome::Nothing);
        };
        let index = partition.partition;
        let positions = [(index, Position::Start)];
        let find = || find(&self.cluster, topic, &positions, self.isolation);
        let starts = self.cluster.retry(find).await?;
        match starts.get(&index) {
            Some(start) if *start > from => {
                self.advance(&partition, *start);
                Ok(PartitionOutcome::Records(Fetched::deleted(index, from, *start)))
            }
            _ => Err(ConsumeError::Partition { partition, offset: from, error }),
        }
    }

    fn advance(&mut self, partition: &TopicPartition, offset: i64) {
        if let Some(range) = self.ranges.get_mut(partition) {
            range.from = offset;
            if range.is_exhausted() {
                self.ranges.remove(partition);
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

    /// Refreshes the partition leaders, and applies the creation and deletion of topics and partitions.
    async fn refresh_metadata(&mut self) -> Result<(), ClusterError> {
        let removed = self.topics.refresh(&self.cluster, self.new_topics.as_ref()).await;
        for (topic, reason) in removed {
            if !self.skips_deleted_topics {
                return Err(reason);
            }
            self.ranges.retain(|partition, _| partition.topic != topic);
        }
        if self.reads_new_partitions {
            // Ranges are unbounded in this mode, so a partition without one is new.
            for partition in self.topics.partitions() {
                self.ranges.entry(partition).or_insert(FetchRange { from: 0, until: None });
            }
        }
        Ok(())
    }
}

/// Returns the retriable error for a partition whose readable records end at `end`, before the end of its range.
fn early_end_error(partition: &TopicPartition, end: i64, until: i64) -> ClusterError {
    let message = format!(
        "partition {partition} has the end offset {end} instead of {until}, because its last records are not \
         replicated yet or were truncated; after a truncation, repeat the command"
    );
    ClusterError::Rejected { code: ErrorCode::OffsetNotAvailable, message: Some(message) }
}

/// The outcome of a Fetch for one partition.
enum PartitionOutcome {
    Records(Fetched),
    Nothing,
    /// The readable records end before the range does.
    EndsEarly(ClusterError),
    /// The partition must be fetched again, possibly from another leader.
    Retry(ClusterError),
}

impl FetchRange {
    fn is_exhausted(&self) -> bool {
        self.until.is_some_and(|until| self.from >= until)
    }
}
