//! Reads whole records by offset, in bounded memory, for the operations that repeat or skip them.

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::list_offsets::Isolation;
use broker_client::topic::Topic;
use protocol_codec::messages::fetch::PartitionData;
use protocol_codec::records::Header;
use protocol_codec::records::compression::DecompressError;
use protocol_codec::{ErrorCode, TopicPartition};

use super::partition::{DECOMPRESSED_BYTES_MAX, FETCH_BYTES_MAX, FetchOptions, fetch};
use super::threads;
use crate::consumer::{ConsumerRecord, Fetched, UnreadableRecords};
use crate::producer::{ProduceError, Producer, ProducerRecord};

/// A reader keeps the records of a fetch until they take this much memory.
const WINDOW_BYTES: usize = 8 << 20;

/// The most headers of a record. An empty header takes 2 bytes in the log and 48 in memory.
const HEADERS_MAX: usize = 65_536;

/// A record with all its data.
#[derive(Clone, Debug)]
pub struct ExactRecord {
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// Keeps the result of its last fetch, so reading in ascending order is cheap.
#[derive(Debug)]
pub struct ExactReader {
    cluster: Cluster,
    isolation: Isolation,
    user: Option<String>,
    window: Option<Window>,
}

/// All visible records from offset `from` up to the exclusive offset `to`.
#[derive(Debug)]
struct Window {
    partition: TopicPartition,
    from: i64,
    to: i64,
    records: Vec<ExactRecord>,
}

impl ExactReader {
    /// Creates a reader of the records that are visible with `isolation`. See [`super::PageQuery::user`] for `user`.
    pub fn new(cluster: &Cluster, isolation: Isolation, user: Option<&str>) -> Self {
        Self { cluster: cluster.clone(), isolation, user: user.map(str::to_owned), window: None }
    }

    /// Returns the record at `offset`, or `None` if it is deleted, a marker, not visible or not written yet.
    pub async fn get(
        &mut self,
        partition: &TopicPartition,
        offset: i64,
    ) -> Result<Option<ExactRecord>, ClusterError> {
        match self.first(partition, offset, offset.saturating_add(1)).await {
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => Ok(None),
            other => other,
        }
    }

    /// Returns the first visible record from offset `from` up to the exclusive offset `to`.
    pub async fn first(
        &mut self,
        partition: &TopicPartition,
        mut from: i64,
        to: i64,
    ) -> Result<Option<ExactRecord>, ClusterError> {
        while from < to {
            let cached = self.window.take().filter(|window| {
                window.partition == *partition && (window.from..window.to).contains(&from)
            });
            let window = match cached {
                Some(window) => window,
                None => self.load(partition, from).await?,
            };
            let window = self.window.insert(window);
            let index = window.records.partition_point(|record| record.offset < from);
            let record = window.records.get(index);
            if record.is_some() || window.to <= from {
                return Ok(record.filter(|record| record.offset < to).cloned());
            }
            from = window.to;
        }
        Ok(None)
    }

    async fn load(&self, partition: &TopicPartition, from: i64) -> Result<Window, ClusterError> {
        let cluster = &self.cluster;
        let isolation = self.isolation;
        let attempt = || async {
            let leader =
                Topic::find(cluster, &partition.topic).await?.leader(partition.partition)?;
            let options = FetchOptions { bytes: FETCH_BYTES_MAX, isolation };
            fetch(&cluster.broker(leader).await?, partition, from, options).await
        };
        let data = cluster.retry(attempt).await.map_err(|error| error.with_context(partition))?;
        let window = Window { partition: partition.clone(), from, to: from, records: Vec::new() };
        threads::run(self.user.clone(), move |_| window.fill(data, isolation)).await
    }
}

impl Window {
    fn fill(mut self, data: PartitionData, isolation: Isolation) -> Result<Self, ClusterError> {
        let fetched = Fetched::read(data, (self.from, None), isolation)
            .map_err(|error| self.unreadable(&error.to_string()))?;
        let mut records = fetched.records_within(DECOMPRESSED_BYTES_MAX);
        let mut bytes = 0;
        while bytes < WINDOW_BYTES {
            let record = match records.next_record() {
                Ok(Some(record)) if record.headers.len() <= HEADERS_MAX => record,
                Ok(None) => {
                    self.to = fetched.next_offset;
                    break;
                }
                // The problem matters only if a later window starts at this record.
                Ok(Some(_))
                | Err(UnreadableRecords::Decompress(DecompressError::TooLarge { .. }))
                    if self.to > self.from =>
                {
                    break;
                }
                Ok(Some(_)) => {
                    let reason = format!("the record has more than {HEADERS_MAX} headers");
                    return Err(self.unreadable(&reason));
                }
                Err(error) => return Err(self.unreadable(&error.to_string())),
            };
            let record = ExactRecord::from(record);
            self.to = record.offset + 1;
            bytes += record.memory();
            self.records.push(record);
        }
        Ok(self)
    }

    fn unreadable(&self, reason: &str) -> ClusterError {
        let message = format!("partition {}, offset {}: {reason}", self.partition, self.to);
        ClusterError::Rejected { code: ErrorCode::InvalidRecord, message: Some(message) }
    }
}

impl From<ConsumerRecord<'_>> for ExactRecord {
    fn from(record: ConsumerRecord<'_>) -> Self {
        let owned = |data: Option<&[u8]>| data.map(<[u8]>::to_vec);
        Self {
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: owned(record.key),
            value: owned(record.value),
            headers: record.headers.map(|it| (it.key.to_vec(), owned(it.value))).collect(),
        }
    }
}

impl ExactRecord {
    /// Returns the headers in the form that a producer takes.
    pub fn borrowed_headers(&self) -> Vec<Header<'_>> {
        self.headers.iter().map(|(key, value)| Header { key, value: value.as_deref() }).collect()
    }

    /// Queues a copy of this record for `partition`.
    ///
    /// # Errors
    /// See [`Producer::send`].
    pub async fn send(&self, producer: &mut Producer, partition: i32) -> Result<(), ProduceError> {
        let record = ProducerRecord {
            partition: Some(partition),
            timestamp_ms: self.timestamp_ms,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &self.borrowed_headers(),
        };
        producer.send(&record).await
    }

    /// Returns the approximate memory in bytes.
    fn memory(&self) -> usize {
        let length = |data: &Option<Vec<u8>>| data.as_ref().map_or(0, Vec::len);
        let headers = self.headers.iter().map(|it| size_of_val(it) + it.0.len() + length(&it.1));
        size_of::<Self>() + length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }
}
