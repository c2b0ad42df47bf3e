//! Browses a topic: reads one page of records forward or backward from given offsets, without a consumer group.
//!
//! The cost of a page is bounded in records and bytes read, and large keys and values are truncated. A search continues
//! page by page for as long as the caller wants.

mod exact;
mod merge;
mod partition;
mod threads;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::list_offsets::Isolation;
use broker_client::topic::Topic;
use broker_schema::wire::{self, KEY_HEADER, VALUE_HEADER};
use broker_schema::{Decoded, SchemaRef};
use bytes::Bytes;
use node_common::sort::{CollectBTree as _, OrderBy as _};
use node_common::task::TaskSet;
use protocol_codec::{ErrorCode, TopicPartition};
use serde::Serialize;
use tokio::sync::Semaphore;

pub use self::exact::{ExactReader, ExactRecord};
use self::merge::Order;
use self::partition::{OffsetRange, PartitionScan, ScanLimits, scan_backward, scan_forward};
pub use self::partition::{read_record, read_record_as};
use super::consumer::ConsumerRecord;
use super::filter::RecordFilter;
use super::formats::{FormatError, RecordFormats};
use super::offsets::{self, OffsetSpec, Offsets, no_leader_error};
use broker_client::grouping::by_leader;

/// The number of partitions that a search scans for one page. The others take their turn on later pages. A page without a
/// filter reads all partitions, within the budget of this many.
const SEARCH_PARTITIONS: usize = 100;

/// The records that all partitions together contribute to the merge of a page without a filter, and the minimum of each.
const CANDIDATES: usize = 16_000;
const PARTITION_CANDIDATES_MIN: usize = 4;

/// The number of partitions of a wide topic that are read again with a larger share. Each can then fill a page.
const LEADING_PARTITIONS: usize = 32;

/// The read budget of a page, shared by all partitions.
const PAGE_READ_BYTES: usize = 16 << 20;

/// The minimum read budget of each of up to [`SEARCH_PARTITIONS`] partitions.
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
    /// Decodes the key or value `bytes` of `record`. The result is [`Decoded::Plain`] if the schema is not cached.
    fn decode(&self, record: &ConsumerRecord<'_>, bytes: &[u8]) -> Decoded;

    /// See [`broker_schema::Codec::implicit_value`].
    fn implicit_value(&self, schema: &SchemaRef, path: &[String]) -> Option<String>;
}

/// A key, value or header value, possibly truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordField {
    pub prefix: Bytes,
    /// The size in bytes before truncation.
    pub size: usize,
    /// The text in the chosen format, or `None` if the format does not convert the data.
    pub formatted: Option<Box<Result<RecordField, FormatError>>>,
}

impl RecordField {
    /// Copies at most `bytes_max` bytes of `data`.
    pub fn new(data: &[u8], bytes_max: usize) -> Self {
        let prefix = Bytes::copy_from_slice(data.get(..bytes_max).unwrap_or(data));
        Self { prefix, size: data.len(), formatted: None }
    }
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
    /// Returns whether a schema-encoded key or value of at most `bytes_max` bytes is truncated.
    fn has_truncated_schema_data(&self, bytes_max: usize) -> bool {
        [(KEY_HEADER, &self.key), (VALUE_HEADER, &self.value)].into_iter().any(|(name, field)| {
            let Some(RecordField { prefix, size, formatted: None }) = field else { return false };
            (prefix.len() + 1..=bytes_max).contains(size)
                && (wire::find(None, prefix).is_some()
                    || self.headers.iter().any(|(key, _)| key == name))
        })
    }

    /// Returns the key and the value in the form of [`crate::json::schema_encoded`]. Null, truncated and formatted
    /// data is empty.
    pub fn decodable(&self) -> [Bytes; 2] {
        [(KEY_HEADER, &self.key), (VALUE_HEADER, &self.value)].map(|(name, field)| {
            let Some(field) = field
                .as_ref()
                .filter(|field| field.prefix.len() == field.size && field.formatted.is_none())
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
    pub formats: RecordFormats,
    pub isolation: Isolation,
    /// Without a decoder, the filter sees the raw bytes of keys and values.
    pub decoder: Option<Arc<dyn FieldDecoder>>,
    /// The number of bytes kept of each key and value.
    pub field_bytes: usize,
    /// Schema-encoded data up to this size is kept whole, because a prefix cannot be decoded.
    pub schema_bytes: usize,
    /// The console user whose share of the threads decompresses and filters the records. It is `None` in a command, and
    /// if the console requires no login.
    pub user: Option<String>,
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
    /// The number of offsets that are left in this direction.
    pub remaining: i64,
    /// Empty if uncommitted records are read.
    pub open_transactions: Vec<OpenTransaction>,
}

/// The oldest open transaction of a partition. It hides all later records from `read_committed` consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct OpenTransaction {
    pub partition: i32,
    /// The last stable offset.
    pub offset: i64,
    /// The number of offsets from there to the high watermark.
    pub hidden: i64,
}

/// A partition with a leader, and the cursor's position in it.
#[derive(Clone)]
struct Source {
    leader: i32,
    partition: TopicPartition,
    available: OffsetRange,
    position: i64,
}

impl Source {
    /// Returns the number of offsets from `position` on in the cursor's direction.
    fn remaining(&self, cursor: &Cursor, position: i64) -> i64 {
        match cursor {
            Cursor::Backward(_) => position - self.available.from,
            Cursor::Forward(_) | Cursor::Newest(_) => self.available.to - position,
        }
    }

    /// Returns the key by which partitions take turns. The least searched one is first, and finished ones are last.
    fn turn(&self, cursor: &Cursor) -> i64 {
        match (cursor, self.remaining(cursor, self.position)) {
            (_, ..=0) => i64::MAX,
            (Cursor::Newest(_), remaining) => -remaining,
            (_, remaining) => self.available.to - self.available.from - remaining,
        }
    }
}

/// Returns the offset after the last readable record of each partition of one topic, and the transactions that hide later
/// records. Leaderless partitions are omitted.
///
/// # Errors
/// A Metadata or ListOffsets request fails.
pub async fn readable_ends(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    isolation: Isolation,
) -> Result<(Offsets, Vec<OpenTransaction>), ClusterError> {
    // In the opposite order, a record that arrives between the requests would look like an open transaction.
    let ends = offsets::find(cluster, partitions, OffsetSpec::End).await?;
    if isolation == Isolation::ReadUncommitted {
        return Ok((ends, Vec::new()));
    }
    let stable = offsets::find(cluster, partitions, OffsetSpec::CommittedEnd).await?;
    let open = stable.iter().filter_map(|(entry, &offset)| {
        let hidden = *ends.get(entry)? - offset;
        (hidden > 0).then_some(OpenTransaction { partition: entry.partition, offset, hidden })
    });
    let open = open.collect();
    Ok((stable, open))
}

/// Reads a page from the partitions in the cursor.
///
/// # Errors
/// The cursor has an unknown partition, or a fetch fails.
pub async fn page(
    cluster: &Cluster,
    topic: &str,
    cursor: &Cursor,
    query: &PageQuery,
) -> Result<Page, ClusterError> {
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
    let (starts, (ends, open_transactions), leaders) = tokio::try_join!(
        offsets::find(cluster, &partitions, OffsetSpec::Start),
        // Records of an open transaction become visible on commit, so the next page must start before them.
        readable_ends(cluster, &partitions, query.isolation),
        by_leader(cluster, &partitions),
    )?;
    let leaderless = leaderless_partitions(cluster, topic, &partitions, &leaders).await?;
    let mut sources = Vec::new();
    let mut skipped = 0;
    for (leader, led) in leaders {
        for partition in led {
            let (Some(&from), Some(&to)) = (starts.get(&partition), ends.get(&partition)) else {
                // The partition had no leader during ListOffsets and has gained one since.
                return Err(no_leader_error(&partition));
            };
            let requested = positions.get(&partition.partition).copied().unwrap_or_default();
            let position = requested.max(from).min(to);
            sources.push(Source {
                leader,
                partition,
                available: OffsetRange { from, to },
                position,
            });
        }
    }
    sources.order_by_key(|source| source.turn(cursor));
    let mut scans = scan_sources(cluster, &sources, cursor, query).await?;
    if let Cursor::Newest(_) = cursor {
        for scan in &scans {
            // This includes records that retention deleted before they were read.
            let requested = positions.get(&scan.partition).copied().unwrap_or_default();
            skipped += (scan.span.from - requested.max(0)).max(0);
        }
    } else if query.filter.is_empty() && sources.len() > SEARCH_PARTITIONS {
        let leading = leading_sources(&sources, &scans, cursor, query.records);
        let longer = scan_sources(cluster, &leading, cursor, query).await?;
        scans.retain(|scan| longer.iter().all(|other| other.partition != scan.partition));
        scans.extend(longer);
    }
    let order = if query.filter.is_empty() { Order::AcrossPages } else { Order::WithinPage };
    let mut page = match cursor {
        Cursor::Backward(_) => merge::newest(scans, query.records, order),
        Cursor::Forward(_) | Cursor::Newest(_) => merge::oldest(scans, query.records, order),
    };
    complete_schema_data(cluster, &sources, &mut page.records, query).await?;
    for partition in &leaderless {
        let position = positions.get(partition).copied().unwrap_or_default();
        page.before.insert(*partition, position);
        page.after.insert(*partition, position);
    }
    let next = if let Cursor::Backward(_) = cursor { &page.before } else { &page.after };
    let remaining = sources
        .iter()
        .filter_map(|source| {
            Some(source.remaining(cursor, *next.get(&source.partition.partition)?).max(0))
        })
        .sum();
    Ok(Page { skipped, leaderless, remaining, open_transactions, ..page })
}

/// Returns the partitions whose short scans would end the page first. Producers write runs of records to one partition,
/// so a page of a wide topic would otherwise have only a few records.
fn leading_sources(
    sources: &[Source],
    scans: &[PartitionScan],
    cursor: &Cursor,
    records_max: usize,
) -> Vec<Source> {
    let mut short: Vec<&PartitionScan> =
        scans.iter().filter(|scan| !scan.is_last && scan.records.len() < records_max).collect();
    short.order_by_key(|scan| match cursor {
        Cursor::Backward(_) => scan.records.first().map(|last| last.timestamp.saturating_neg()),
        Cursor::Forward(_) | Cursor::Newest(_) => scan.records.last().map(|last| last.timestamp),
    });
    short.truncate(LEADING_PARTITIONS);
    let is_leading =
        |source: &&Source| short.iter().any(|scan| scan.partition == source.partition.partition);
    sources.iter().filter(is_leading).cloned().collect()
}

/// Reads the records again whose schema-encoded data exceeded their partition's share of the memory, within a page's budget.
async fn complete_schema_data(
    cluster: &Cluster,
    sources: &[Source],
    records: &mut [Record],
    query: &PageQuery,
) -> Result<(), ClusterError> {
    let mut read_bytes = 0;
    let mut kept_bytes = 0;
    for record in records {
        if read_bytes < SEARCH_PARTITIONS * PARTITION_BYTES_MIN
            && kept_bytes < KEPT_BYTES
            && record.has_truncated_schema_data(query.schema_bytes)
            && let Some(source) =
                sources.iter().find(|it| it.partition.partition == record.partition)
        {
            let broker = cluster.broker(source.leader).await?;
            let span = OffsetRange { from: record.offset, to: record.offset + 1 };
            let limits = ScanLimits { read_bytes: 1, kept_bytes: 1 };
            let mut scan = scan_forward(&broker, &source.partition, span, query, limits).await?;
            read_bytes += scan.bytes;
            kept_bytes += scan.kept_bytes;
            if let Some(whole) = scan.records.pop() {
                *record = whole;
            }
        }
    }
    Ok(())
}

/// Scans the partitions whose turn it is, and returns empty scans for the others. `sources` is ordered by turn.
async fn scan_sources(
    cluster: &Cluster,
    sources: &[Source],
    cursor: &Cursor,
    query: &PageQuery,
) -> Result<Vec<PartitionScan>, ClusterError> {
    let unfinished =
        sources.partition_point(|source| source.remaining(cursor, source.position) > 0);
    let count =
        if query.filter.is_empty() { unfinished } else { unfinished.min(SEARCH_PARTITIONS) };
    let share = |total: usize| total / count.max(1);
    let read_bytes = share(PAGE_READ_BYTES.max(count.min(SEARCH_PARTITIONS) * PARTITION_BYTES_MIN));
    let limits = ScanLimits { read_bytes, kept_bytes: share(KEPT_BYTES) };
    let mut query =
        PageQuery { schema_bytes: query.schema_bytes.min(limits.kept_bytes), ..query.clone() };
    if query.filter.is_empty() && !matches!(cursor, Cursor::Newest(_)) {
        query.records = query.records.min(share(CANDIDATES).max(PARTITION_CANDIDATES_MIN));
    }
    let is_back = matches!(cursor, Cursor::Backward(_));
    let fetches = Arc::new(Semaphore::new(CONCURRENT_PARTITIONS));
    let mut scans = Vec::new();
    let mut tasks = TaskSet::default();
    for (index, source) in sources.iter().enumerate() {
        let Source { leader, available, position, .. } = *source;
        let partition = source.partition.clone();
        if index >= count {
            let scan = PartitionScan::empty(partition.partition, position);
            scans.push(PartitionScan { is_last: index >= unfinished, ..scan });
            continue;
        }
        let span = span(cursor, position, available, &query, count);
        let cluster = cluster.clone();
        let query = query.clone();
        let fetches = fetches.clone();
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
    for scan in tasks.join_all().await {
        scans.push(scan?);
    }
    Ok(scans)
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
    let led: BTreeSet<i32> = leaders.values().flatten().map(|led| led.partition).collect_btree();
    let missing: Vec<_> =
        partitions.iter().filter(|entry| !led.contains(&entry.partition)).collect();
    if missing.is_empty() {
        return Ok(Vec::new());
    }
    let existing = Topic::find(cluster, topic).await?.leaders;
    if let Some(unknown) = missing.iter().find(|entry| !existing.contains_key(&entry.partition)) {
        return Err(ClusterError::Rejected {
            code: ErrorCode::UnknownTopicOrPartition,
            message: Some(format!("partition {unknown} does not exist")),
        });
    }
    Ok(missing.iter().map(|entry| entry.partition).collect())
}

/// Returns the offset range to scan in a partition. The newest records are split evenly across the partitions that have any.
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
