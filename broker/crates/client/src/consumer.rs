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

use protocol_codec::messages::fetch::{self, FetchPartition, FetchTopic, PartitionData};
use protocol_codec::{ApiKey, ErrorCode, Uuid};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub use self::fetched::{ConsumerRecord, Fetched, RecordReader, UnreadableRecords};
use self::offsets::{Place, find};
use super::cluster::{Cluster, ClusterError, check};
use super::topic::Topic;
use crate::list_offsets::Isolation;

/// The Fetch size limits per leader and per partition. With prefetching, twice the first may be in memory per leader.
const FETCH_BYTES_MAX: i32 = 16 << 20;
const PARTITION_BYTES_MAX: i32 = 4 << 20;

/// The `max_wait_ms` of a Fetch request.
const FETCH_WAIT: Duration = Duration::from_millis(500);

/// The last Fetch version that identifies topics by name.
const VERSION_OF_NAMES: i16 = 12;

/// The initial backoff before a metadata refresh. It doubles after each failure.
const PAUSE_MIN: Duration = Duration::from_millis(10);

const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A topic that stays unknown for this long counts as deleted. A restarted broker may briefly have stale metadata.
const GONE_AFTER: Duration = Duration::from_secs(3);

/// The half-open range of offsets to read from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Section {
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
    sections: BTreeMap<i32, Section>,
    /// The leaders with a Fetch in flight.
    asked: HashSet<i32>,
    /// Rotates the partition order between fetches, because the first partition gets the most data.
    turn: usize,
    fetches: JoinSet<(i32, Result<fetch::Response, ClusterError>)>,
    pause: Duration,
    /// The error that currently blocks all progress.
    trouble: Option<Trouble>,
    /// The error that blocks some partitions while others are being read.
    missing: Option<Trouble>,
    /// The time of the last metadata refresh.
    looked_at: Instant,
    /// The time since which brokers have reported the topic as unknown.
    unknown_since: Option<Instant>,
    /// How long to retry without progress. `None` retries indefinitely.
    patience: Option<Duration>,
    /// Whether partitions that are added later are read too.
    is_of_all_partitions: bool,
}

/// A period of retriable errors during which a consumer makes no progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    /// The last error.
    pub error: ClusterError,
    /// The time of the first error.
    pub since: Instant,
}

impl Trouble {
    /// Records another error and keeps the start time of `previous`.
    fn go_on(before: Option<Self>, error: ClusterError) -> Self {
        Self { error, since: before.map_or_else(Instant::now, |before| before.since) }
    }
}

impl Consumer {
    /// Creates a consumer for `ranges`. It fails if a leader stays unreachable for `retry_timeout`.
    pub fn new(
        cluster: &Cluster,
        topic: Topic,
        sections: impl IntoIterator<Item = (i32, Section)>,
        isolation: Isolation,
        patience: Duration,
    ) -> Self {
        Self {
            cluster: cluster.clone(),
            topic,
            isolation,
            sections: sections.into_iter().filter(|(_, section)| !section.is_read()).collect(),
            asked: HashSet::new(),
            turn: 0,
            fetches: JoinSet::new(),
            pause: PAUSE_MIN,
            trouble: None,
            missing: None,
            looked_at: Instant::now(),
            unknown_since: None,
            patience: Some(patience),
            is_of_all_partitions: false,
        }
    }

    /// Removes the retry timeout, so that the consumer survives broker restarts. It still fails if the topic is
    /// deleted.
    #[must_use]
    pub fn following(self) -> Self {
        Self { patience: None, ..self }
    }

    /// Also reads partitions that are added later, from their start. All ranges must be unbounded.
    #[must_use]
    pub fn of_all_partitions(self) -> Self {
        Self { is_of_all_partitions: true, ..self }
    }

    /// Returns the next records, or `None` once all ranges have been read. The list may be empty after `FETCH_WAIT`.
    ///
    /// Not cancel safe: dropping the future may lose records, so the consumer must not be used afterwards.
    ///
    /// # Errors
    /// A non-retriable error occurred, or the retry timeout expired.
    pub async fn next(&mut self) -> Result<Option<Vec<Fetched>>, ConsumeError> {
        if self.sections.is_empty() {
            return Ok(None);
        }
        let seen = self.looked_at.elapsed();
        if self.missing.is_some() && seen > PAUSE_MAX
            || self.is_of_all_partitions && seen > self.cluster.metadata_age_max()
        {
            self.look().await?;
        }
        if let Err(error) = self.ask().await {
            self.take_trouble(error).await?;
        }
        let Some(answered) = self.fetches.join_next().await else { return Ok(Some(Vec::new())) };
        let (leader, answer) = match answered {
            Ok(answered) => answered,
            // Fetch tasks are never aborted.
            Err(panicked) => std::panic::resume_unwind(panicked.into_panic()),
        };
        self.asked.remove(&leader);
        let answer = answer.and_then(|answer| {
            check(answer.error_code, None)?;
            Ok(answer)
        });
        let answer = match answer {
            Ok(answer) => answer,
            Err(error) => {
                self.take_trouble(error).await?;
                return Ok(Some(Vec::new()));
            }
        };
        let mut fetched = Vec::new();
        let mut trouble = None;
        for partition in answer.responses.into_iter().flat_map(|topic| topic.partitions) {
            match self.take(partition).await? {
                Taken::Records(records) => fetched.push(records),
                Taken::Nothing => {}
                Taken::Trouble(error) => trouble = Some(error),
            }
        }
        match trouble {
            Some(error) => self.take_trouble(error).await?,
            None => (self.trouble, self.pause) = (None, PAUSE_MIN),
        }
        if !self.sections.is_empty() {
            // Any error recurs in the next call.
            let _ = self.ask().await;
        }
        Ok(Some(fetched))
    }

    /// Returns the error that currently blocks some or all partitions.
    pub fn trouble(&self) -> Option<&Trouble> {
        self.trouble.as_ref().or(self.missing.as_ref())
    }

    /// Ends all remaining ranges at `position`.
    ///
    /// # Errors
    /// The offset lookup failed.
    pub async fn end_at(&mut self, place: Place) -> Result<(), ClusterError> {
        self.is_of_all_partitions = false;
        let places: Vec<_> = self.sections.keys().map(|partition| (*partition, place)).collect();
        let find = || find(&self.cluster, &self.topic, &places, self.isolation);
        let ends = self.cluster.persist(find).await?;
        for (partition, section) in &mut self.sections {
            section.until = ends.get(partition).copied();
        }
        self.sections.retain(|_, section| !section.is_read());
        Ok(())
    }

    /// Sends a Fetch to every leader that has none in flight.
    async fn ask(&mut self) -> Result<(), ClusterError> {
        let mut wanted: HashMap<i32, Vec<FetchPartition>> = HashMap::new();
        let mut missing = None;
        for (partition, section) in &self.sections {
            match self.topic.leader(*partition) {
                Ok(leader) if self.asked.contains(&leader) => {}
                Ok(leader) => wanted.entry(leader).or_default().push(FetchPartition {
                    partition: *partition,
                    fetch_offset: section.from,
                    partition_max_bytes: PARTITION_BYTES_MAX,
                    ..Default::default()
                }),
                // The other partitions are still fetched.
                Err(error) => missing = Some(error),
            }
        }
        for (leader, mut partitions) in wanted {
            let first = self.turn % partitions.len();
            partitions.rotate_left(first);
            let broker = self.cluster.broker(leader).await?;
            let newest = if self.topic.id == Uuid::ZERO { VERSION_OF_NAMES } else { i16::MAX };
            let version = broker.version(ApiKey::Fetch, newest).await?;
            let request = self.request(partitions);
            self.asked.insert(leader);
            self.turn = self.turn.wrapping_add(1);
            self.fetches.spawn(async move {
                let answer = broker.client().call(version, &request).await;
                (leader, answer.map_err(ClusterError::from))
            });
        }
        match missing {
            Some(error) if self.asked.is_empty() => Err(error),
            missing => {
                let before = self.missing.take();
                self.missing = missing.map(|error| Trouble::go_on(before, error));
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

    async fn take(&mut self, said: PartitionData) -> Result<Taken, ConsumeError> {
        let partition = said.partition_index;
        let Some(Section { from, until }) = self.sections.get(&partition).copied() else {
            return Ok(Taken::Nothing);
        };
        match check(said.error_code, None) {
            Ok(()) => {}
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                return self.go_on_at_start(partition, from, error).await;
            }
            Err(error) if error.may_pass_later() => return Ok(Taken::Trouble(error)),
            Err(error) => return Err(ConsumeError::Partition { partition, offset: from, error }),
        }
        let unreadable = |error| ConsumeError::Unreadable { partition, offset: from, error };
        let fetched = Fetched::read(said, (from, until), self.isolation);
        let fetched = fetched.map_err(unreadable)?;
        self.go_on(partition, fetched.next_offset);
        Ok(if fetched.is_empty() { Taken::Nothing } else { Taken::Records(fetched) })
    }

    /// Handles `OffsetOutOfRange` by skipping to the log start offset if the next records were deleted.
    async fn go_on_at_start(
        &mut self,
        partition: i32,
        from: i64,
        error: ClusterError,
    ) -> Result<Taken, ConsumeError> {
        let places = [(partition, Place::Start)];
        let find = || find(&self.cluster, &self.topic, &places, self.isolation);
        match self.cluster.persist(find).await?.get(&partition) {
            Some(start) if *start > from => {
                self.go_on(partition, *start);
                Ok(Taken::Records(Fetched::deleted(partition, from, *start)))
            }
            _ => Err(ConsumeError::Partition { partition, offset: from, error }),
        }
    }

    fn go_on(&mut self, partition: i32, at: i64) {
        if let Some(section) = self.sections.get_mut(&partition) {
            section.from = at;
            if section.is_read() {
                self.sections.remove(&partition);
            }
        }
    }

    /// Backs off and refreshes the metadata. Fails if the error is fatal or the retry timeout has expired.
    async fn take_trouble(&mut self, error: ClusterError) -> Result<(), ConsumeError> {
        let trouble = Trouble::go_on(self.trouble.take(), error);
        let is_too_long = self.patience.is_some_and(|limit| trouble.since.elapsed() > limit);
        if is_too_long || !trouble.error.may_pass_later() {
            return Err(trouble.error.into());
        }
        self.trouble = Some(trouble);
        sleep(self.pause).await;
        self.pause = (2 * self.pause).min(PAUSE_MAX);
        Ok(self.look().await?)
    }

    /// Refreshes the topic's partition leaders.
    async fn look(&mut self) -> Result<(), ClusterError> {
        self.looked_at = Instant::now();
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
                if self.is_of_all_partitions {
                    // Ranges are unbounded in this mode, so a partition without one is new.
                    for partition in self.topic.leaders.keys() {
                        let whole = Section { from: 0, until: None };
                        self.sections.entry(*partition).or_insert(whole);
                    }
                }
            }
            Err(error) if error.is_of_unknown_topic() => {
                let since = *self.unknown_since.get_or_insert_with(Instant::now);
                if since.elapsed() > GONE_AFTER {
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
enum Taken {
    Records(Fetched),
    Nothing,
    /// The partition must be fetched again, possibly from another leader.
    Trouble(ClusterError),
}

impl Section {
    fn is_read(&self) -> bool {
        self.until.is_some_and(|until| self.from >= until)
    }
}
