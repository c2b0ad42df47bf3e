//! Browses a topic: reads one page of records forward or backward from given offsets, without a consumer group.
//!
//! The cost of a page is bounded in records and bytes read, and large keys and values are truncated. A search continues
//! page by page for as long as the caller wants.

mod merge;
mod partition;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use broker_client::cluster::{Cluster, ClusterError};
use broker_common::task::TaskSet;
use broker_schema::wire::{KEY_HEADER, VALUE_HEADER};
use bytes::Bytes;
use protocol_codec::{ErrorCode, TopicPartition};
use tokio::sync::Semaphore;

pub use self::partition::read_record;
use self::partition::{OffsetRange, ScanLimits, scan_backward, scan_forward};
use super::filter::RecordFilter;
use super::grouping::by_leader;
use super::offsets::{self, OffsetSpec, no_leader_error};
use super::topics;

/// The maximum number of partitions per page.
const PARTITIONS_MAX: usize = 100;

/// The read budget of a page, shared by all partitions.
const PAGE_READ_BYTES: usize = 16 << 20;

/// The minimum read budget of each partition.
const PARTITION_BYTES_MIN: usize = 1 << 20;

/// The memory for the records of a page, all partitions together. Each partition may exceed its share by one record.
const KEPT_BYTES: usize = 8 << 20;

/// The number of partitions that are fetched at the same time for one page.
const CONCURRENT_PARTITIONS: usize = 8;

/// The number of offsets per partition that a backward search scans for one page.
const BACKWARD_SEARCH_OFFSETS: i64 = 2_000;

/// A live search that is further behind the end of a partition than this many offsets skips ahead.
const LIVE_SEARCH_OFFSETS: i64 = 100_000;

/// Decodes schema-encoded keys and values for a filter. It runs on threads that all searches share, so it must not wait
/// for a schema registry.
pub trait FieldDecoder: fmt::Debug + Send + Sync {
    /// Returns the JSON form of a key or value, or `None` if it has no known schema.
    fn to_json(&self, bytes: &[u8]) -> Option<String>;
}

/// A key, value or header value, possibly truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordField {
    pub prefix: Bytes,
    /// The size in bytes before truncation.
    pub size: usize,
}

/// A record prepared for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
    pub key: Option<RecordField>,
    pub value: Option<RecordField>,
    pub headers: Vec<(String, Option<RecordField>)>,
    /// Describes the data that a limit omitted: headers of this record, or the rest of its batch.
    pub note: Option<String>,
}

impl Record {
    /// Returns the key and the value in the form of [`crate::records::schema_encoded`]. Null and truncated data is empty.
    pub fn decodable(&self) -> [Bytes; 2] {
        [(KEY_HEADER, &self.key), (VALUE_HEADER, &self.value)].map(|(name, field)| {
            let Some(field) = field.as_ref().filter(|field| field.prefix.len() == field.size)
            else {
                return Bytes::new();
            };
            match self.headers.iter().rfind(|(key, _)| key == name) {
                Some((_, Some(header))) => [&header.prefix[..], &field.prefix[..]].concat().into(),
                _ => field.prefix.clone(),
            }
        })
    }
}

/// The filter and size limits for a page.
#[derive(Clone, Debug, Default)]
pub struct PageQuery {
    /// The maximum number of records.
    pub records: usize,
    pub filter: Arc<RecordFilter>,
    /// Without a decoder, the filter sees the raw bytes of keys and values.
    pub decoder: Option<Arc<dyn FieldDecoder>>,
    /// The number of bytes kept of each key and value.
    pub field_bytes: usize,
    /// Schema-encoded data up to this size is kept whole, because a prefix cannot be decoded.
    pub schema_bytes: usize,
}

/// The direction of a page and the offset in each partition where it starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cursor {
    /// The oldest records at or after these offsets.
    Forward(BTreeMap<i32, i64>),
    /// The newest records before these offsets.
    Backward(BTreeMap<i32, i64>),
    /// The newest records at or after these offsets. Without a filter, older records that exceed the page are skipped.
    /// With a filter, every record is scanned unless the cursor has fallen far behind.
    Newest(BTreeMap<i32, i64>),
}

/// A page of records, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    pub records: Vec<Record>,
    /// `before` holds the offsets for the previous page, and `after` those for the next page.
    pub before: BTreeMap<i32, i64>,
    pub after: BTreeMap<i32, i64>,
    /// The number of records scanned. `skipped` counts the offsets that [`Cursor::Newest`] jumped over.
    pub scanned: usize,
    pub skipped: i64,
    /// Partitions without a leader. Their offsets in `before` and `after` are unchanged.
    pub leaderless: Vec<i32>,
    /// There are currently no more records in this direction.
    pub is_last: bool,
}

/// Reads a page from the partitions in the cursor.
///
/// # Errors
/// The cursor has too many partitions or an unknown one, or a fetch fails.
pub async fn page(
    cluster: &Cluster,
    topic: &str,
    cursor: &Cursor,
    query: &PageQuery,
) -> Result<Page, ClusterError> {
    let (Cursor::Forward(positions) | Cursor::Backward(positions) | Cursor::Newest(positions)) =
        cursor;
    if positions.len() > PARTITIONS_MAX {
        let message = format!("{topic} has {} partitions; choose one of them", positions.len());
        return Err(ClusterError::Rejected {
            code: ErrorCode::InvalidRequest,
            message: Some(message),
        });
    }
    cluster.retry(|| page_once(cluster, topic, cursor, query)).await
}

async fn page_once(
    cluster: &Cluster,
    topic: &str,
    cursor: &Cursor,
    query: &PageQuery,
) -> Result<Page, ClusterError> {
    let (Cursor::Forward(positions) | Cursor::Backward(positions) | Cursor::Newest(positions)) =
        cursor;
    let partitions: Vec<_> =
        positions.keys().map(|entry| TopicPartition::new(topic, *entry)).collect();
    let (starts, ends, leaders) = tokio::try_join!(
        offsets::find(cluster, &partitions, OffsetSpec::Start),
        // Records of an open transaction become visible on commit, so the next page must start before them.
        offsets::find(cluster, &partitions, OffsetSpec::CommittedEnd),
        by_leader(cluster, &partitions),
    )?;
    let leaderless = leaderless_partitions(cluster, topic, &partitions, &leaders).await?;
    let read_bytes = (PAGE_READ_BYTES / positions.len().max(1)).max(PARTITION_BYTES_MIN);
    let kept_bytes = KEPT_BYTES / positions.len().max(1);
    let limits = ScanLimits { read_bytes, kept_bytes };
    let query = &PageQuery { schema_bytes: query.schema_bytes.min(kept_bytes), ..query.clone() };
    let fetches = Arc::new(Semaphore::new(CONCURRENT_PARTITIONS));
    let mut skipped = 0;
    let mut tasks = TaskSet::default();
    for (leader, partition) in leaders
        .into_iter()
        .flat_map(|(leader, led)| led.into_iter().map(move |entry| (leader, entry)))
    {
        let (Some(start), Some(end)) = (starts.get(&partition), ends.get(&partition)) else {
            // The partition had no leader during ListOffsets and has gained one since.
            return Err(no_leader_error(&partition));
        };
        let available = OffsetRange { from: *start, to: *end };
        let requested = positions.get(&partition.partition).copied().unwrap_or_default();
        let position = requested.max(available.from).min(available.to);
        let span = span(cursor, position, available, query, positions.len());
        if let Cursor::Newest(_) = cursor {
            // This includes records that retention deleted before they were read.
            skipped += span.from - requested.max(0).min(position);
        }
        let is_back = matches!(cursor, Cursor::Backward(_));
        let (cluster, query, fetches) = (cluster.clone(), query.clone(), fetches.clone());
        tasks.spawn(async move {
            let _permit = fetches.acquire().await;
            let broker = cluster.broker(leader).await?;
            let mut scan = if is_back {
                scan_backward(&broker, &partition, span, &query, limits).await?
            } else {
                scan_forward(&broker, &partition, span, &query, limits).await?
            };
            scan.is_last |= if is_back {
                scan.span.from <= available.from
            } else {
                scan.span.to >= available.to
            };
            Ok::<_, ClusterError>(scan)
        });
    }
    let scans = tasks.join_all().await.into_iter().collect::<Result<Vec<_>, ClusterError>>()?;
    let mut page = match cursor {
        Cursor::Backward(_) => merge::newest(scans, query.records),
        Cursor::Forward(_) | Cursor::Newest(_) => merge::oldest(scans, query.records),
    };
    for (partition, position) in
        positions.iter().filter(|(partition, _)| leaderless.contains(partition))
    {
        page.before.insert(*partition, *position);
        page.after.insert(*partition, *position);
    }
    Ok(Page { skipped, leaderless, ..page })
}

/// Returns the partitions that have no leader.
///
/// # Errors
/// `UnknownTopicOrPartition` if a partition does not exist.
async fn leaderless_partitions(
    cluster: &Cluster,
    topic: &str,
    partitions: &[TopicPartition],
    leaders: &BTreeMap<i32, Vec<TopicPartition>>,
) -> Result<Vec<i32>, ClusterError> {
    let is_led = |entry: &&TopicPartition| leaders.values().flatten().any(|led| led == *entry);
    let missing: Vec<_> = partitions.iter().filter(|entry| !is_led(entry)).collect();
    if missing.is_empty() {
        return Ok(Vec::new());
    }
    let existing = topics::partitions(cluster, &[topic]).await?;
    if let Some(unknown) = missing.iter().find(|entry| !existing.contains(entry)) {
        return Err(ClusterError::Rejected {
            code: ErrorCode::UnknownTopicOrPartition,
            message: Some(format!("partition {unknown} does not exist")),
        });
    }
    Ok(missing.iter().map(|entry| entry.partition).collect())
}

/// Returns the offset range to scan in a partition. The newest records are split evenly across all partitions.
fn span(
    cursor: &Cursor,
    position: i64,
    available: OffsetRange,
    query: &PageQuery,
    partition_count: usize,
) -> OffsetRange {
    let records = i64::try_from(query.records).unwrap_or(i64::MAX);
    match cursor {
        Cursor::Forward(_) => OffsetRange { from: position, to: available.to },
        Cursor::Backward(_) => {
            let back = if query.filter.is_empty() {
                records
            } else {
                records.max(BACKWARD_SEARCH_OFFSETS)
            };
            OffsetRange { from: position.saturating_sub(back).max(available.from), to: position }
        }
        Cursor::Newest(_) => {
            let share = (records / i64::try_from(partition_count).unwrap_or(i64::MAX)).max(1);
            let back = if query.filter.is_empty() { share } else { LIVE_SEARCH_OFFSETS };
            OffsetRange { from: position.max(available.to.saturating_sub(back)), to: available.to }
        }
    }
}
