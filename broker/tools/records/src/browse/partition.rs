//! Scans one partition for the topic browser. Large records are truncated.

use std::time::{Duration, Instant};

use broker_client::cluster::{Broker, Cluster, ClusterError};
use broker_client::fetch;
use broker_client::grouping::by_leader;
use broker_client::list_offsets::Isolation;
use broker_schema::{Decoded, SchemaRef};
use protocol_codec::messages::fetch::PartitionData;
use protocol_codec::records::BatchHeader;
use protocol_codec::records::compression::DecompressError;
use protocol_codec::wire::Records;
use protocol_codec::{ErrorCode, TopicPartition};

use super::{PageQuery, Record, RecordField, threads};
use crate::consumer::{ConsumerRecord, Fetched, UnreadableRecords};
use crate::formats::{Formatted, RecordFormats};
use crate::json::schema_encoded;
use crate::offsets::no_leader_error;

/// The size of one fetch. A larger batch is returned alone and in full.
const FETCH_BYTES_MIN: i32 = 16 << 10;
pub(super) const FETCH_BYTES_MAX: i32 = 256 << 10;

/// A small read budget is split into this many fetches, because the first one often has enough records.
const FETCHES_PER_BUDGET: usize = 4;

/// The limit on the decompressed size of one fetch. The data is untrusted, and any console user can request it.
pub(super) const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// The time for filtering the records of one fetch. Their size does not bound it, because a few bytes can decode to 64 KiB.
const FILTER_TIME_MAX: Duration = Duration::from_secs(1);

/// A record's headers are kept until there are this many or they take this many bytes.
const HEADERS_MAX: usize = 100;
const HEADER_BYTES_MAX: usize = 8 << 10;

/// The bytes that are kept of one header key or value.
const HEADER_PART_BYTES: usize = 1024;

/// The limits for reading one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScanLimits {
    /// Fetched and decompressed bytes.
    pub(super) read_bytes: usize,
    /// The memory of the returned records.
    pub(super) kept_bytes: usize,
}

/// A half-open range of offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OffsetRange {
    pub(super) from: i64,
    pub(super) to: i64,
}

/// The result of scanning one partition.
#[derive(Debug)]
pub(super) struct PartitionScan {
    pub(super) partition: i32,
    /// The range that was fully scanned.
    pub(super) span: OffsetRange,
    pub(super) records: Vec<Record>,
    pub(super) scanned: usize,
    /// Fetched and decompressed bytes.
    pub(super) bytes: usize,
    /// The memory of `records`.
    pub(super) kept_bytes: usize,
    /// There are currently no more records in this direction.
    pub(super) is_last: bool,
}

impl PartitionScan {
    /// Returns a scan that has not advanced from `offset`.
    pub(super) fn empty(partition: i32, offset: i64) -> Self {
        let span = OffsetRange { from: offset, to: offset };
        let records = Vec::new();
        Self { partition, span, records, scanned: 0, bytes: 0, kept_bytes: 0, is_last: false }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct FetchOptions {
    pub(super) bytes: i32,
    pub(super) isolation: Isolation,
}

/// When a scan stops. The next scan resumes there.
#[derive(Clone, Copy, Debug)]
enum StopCondition {
    /// At the requested number of records, or at a limit.
    Enough,
    /// As soon as it is clear that the whole span exceeds a limit.
    TooLarge,
}

/// Scans from the start of the range until there are enough records.
pub(super) async fn scan_forward(
    broker: &Broker,
    partition: &TopicPartition,
    span: OffsetRange,
    query: &PageQuery,
    limits: ScanLimits,
) -> Result<PartitionScan, ClusterError> {
    scan_range(broker, partition, span, query, limits, StopCondition::Enough).await
}

/// Scans as much of the end of the range as the limits allow.
pub(super) async fn scan_backward(
    broker: &Broker,
    partition: &TopicPartition,
    span: OffsetRange,
    query: &PageQuery,
    limits: ScanLimits,
) -> Result<PartitionScan, ClusterError> {
    let mut span = span;
    loop {
        let scan =
            scan_range(broker, partition, span, query, limits, StopCondition::TooLarge).await?;
        let length = span.to - span.from;
        // Records after the start of an open transaction are not visible yet.
        if scan.span.to >= span.to || scan.is_last || length <= 1 {
            return Ok(PartitionScan { span, is_last: false, ..scan });
        }
        span.from = span.to - estimate_offsets(&scan, limits.read_bytes).clamp(1, length / 2);
    }
}

/// Estimates how many offsets fit into `bytes`, based on the records scanned so far.
fn estimate_offsets(scan: &PartitionScan, bytes: usize) -> i64 {
    let offsets = usize::try_from(scan.span.to - scan.span.from).unwrap_or_default();
    i64::try_from(offsets.saturating_mul(bytes) / scan.bytes.max(1)).unwrap_or(i64::MAX)
}

async fn scan_range(
    broker: &Broker,
    partition: &TopicPartition,
    span: OffsetRange,
    query: &PageQuery,
    limits: ScanLimits,
    end: StopCondition,
) -> Result<PartitionScan, ClusterError> {
    let mut scan = PartitionScan::empty(partition.partition, span.from);
    let bytes = i32::try_from(limits.read_bytes / FETCHES_PER_BUDGET).unwrap_or(i32::MAX);
    let options = FetchOptions {
        bytes: bytes.clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX),
        isolation: query.isolation,
    };
    let records_max = query.records;
    let is_full = move |scan: &PartitionScan| {
        scan.kept_bytes >= limits.kept_bytes
            || matches!(end, StopCondition::Enough) && scan.records.len() >= records_max
    };
    let has_budget = |scan: &PartitionScan| match end {
        StopCondition::Enough => scan.bytes < limits.read_bytes,
        StopCondition::TooLarge => {
            scan.bytes == 0 || estimate_offsets(scan, limits.read_bytes) >= span.to - span.from
        }
    };
    while scan.span.to < span.to && !is_full(&scan) && has_budget(&scan) {
        let data = fetch(broker, partition, scan.span.to, options).await?;
        scan.bytes += data.records.as_ref().map_or(0, Records::len);
        let before = scan.span.to;
        let owned = query.clone();
        let work = move |is_abandoned: &dyn Fn() -> bool| {
            let is_done = |scan: &PartitionScan| is_full(scan) || is_abandoned();
            read(data, span.to, &owned, is_done, &mut scan).map(|()| scan)
        };
        scan = threads::run(query.user.clone(), work).await?;
        if scan.span.to == before {
            scan.is_last = true;
            break;
        }
    }
    Ok(scan)
}

/// Reads one record without truncating its key or value. Returns `None` if it was compacted or is not committed.
///
/// # Errors
/// The partition has no leader, or the fetch fails.
pub async fn read_record(
    cluster: &Cluster,
    partition: &TopicPartition,
    offset: i64,
) -> Result<Option<Record>, ClusterError> {
    read_record_as(
        cluster,
        partition,
        offset,
        RecordFormats::default(),
        Isolation::ReadCommitted,
        None,
    )
    .await
}

/// Like [`read_record`], with the given formats and isolation level. See [`PageQuery::user`] for `user`.
///
/// # Errors
/// The partition has no leader, or the fetch fails.
pub async fn read_record_as(
    cluster: &Cluster,
    partition: &TopicPartition,
    offset: i64,
    formats: RecordFormats,
    isolation: Isolation,
    user: Option<&str>,
) -> Result<Option<Record>, ClusterError> {
    let query = PageQuery {
        records: 1,
        field_bytes: usize::MAX,
        formats,
        isolation,
        user: user.map(str::to_owned),
        ..PageQuery::default()
    };
    let span = OffsetRange { from: offset, to: offset.saturating_add(1) };
    let attempt = || async {
        let leaders = by_leader(cluster, std::slice::from_ref(partition)).await?;
        let leader = leaders.into_keys().next().ok_or_else(|| no_leader_error(partition))?;
        let broker = cluster.broker(leader).await?;
        let limits = ScanLimits { read_bytes: 1, kept_bytes: 1 };
        Ok(scan_range(&broker, partition, span, &query, limits, StopCondition::Enough)
            .await?
            .records
            .pop())
    };
    cluster.retry(attempt).await
}

/// Fetches from `offset`. The result has no records only at the readable end: an empty response below it means
/// that the broker is downloading them from tiered storage.
pub(super) async fn fetch(
    broker: &Broker,
    partition: &TopicPartition,
    offset: i64,
    options: FetchOptions,
) -> Result<PartitionData, ClusterError> {
    const RETRIES_MAX: usize = 20;
    const RETRY_WAIT_MS: i32 = 500;
    for attempt in 0..=RETRIES_MAX {
        let max_wait_ms = if attempt == 0 { 0 } else { RETRY_WAIT_MS };
        let data = fetch_once(broker, partition, offset, max_wait_ms, options).await?;
        let end = match options.isolation {
            Isolation::ReadCommitted => data.last_stable_offset,
            Isolation::ReadUncommitted => data.high_watermark,
        };
        if offset >= end || data.records.as_ref().map_or(0, Records::len) > 0 {
            return Ok(data);
        }
    }
    Err(ClusterError::Rejected {
        code: ErrorCode::KafkaStorageError,
        message: Some(format!(
            "the broker has not returned the records of {partition} at offset {offset}. If they are in tiered \
             storage, run `barnabas doctor` to check the object store"
        )),
    })
}

async fn fetch_once(
    broker: &Broker,
    partition: &TopicPartition,
    offset: i64,
    max_wait_ms: i32,
    options: FetchOptions,
) -> Result<PartitionData, ClusterError> {
    let mut request =
        fetch::request(&partition.topic, &[(partition.partition, offset)], options.bytes);
    request.max_wait_ms = max_wait_ms;
    request.isolation_level = options.isolation.level();
    let response = broker.call_up_to(fetch::VERSION_MAX, &request).await?;
    Ok(fetch::partitions(response)?.pop().unwrap_or_default())
}

/// Collects the matching records of a fetch response and advances the scan past them.
fn read(
    data: PartitionData,
    end: i64,
    query: &PageQuery,
    is_done: impl Fn(&PartitionScan) -> bool,
    scan: &mut PartitionScan,
) -> Result<(), ClusterError> {
    let partition = scan.partition;
    let from = scan.span.to;
    let unreadable = |error: UnreadableRecords| ClusterError::Rejected {
        code: ErrorCode::InvalidRecord,
        message: Some(format!("partition {partition}, starting at offset {from}: {error}")),
    };
    let fetched = Fetched::read(data, (from, Some(end)), query.isolation).map_err(unreadable)?;
    let mut records = fetched.records_within(DECOMPRESSED_BYTES_MAX);
    let deadline = Instant::now() + FILTER_TIME_MAX;
    while !is_done(scan) {
        match records.next_record() {
            Ok(Some(record)) => {
                scan.scanned += 1;
                scan.span.to = record.offset + 1;
                if passes_filter(&record, query) {
                    let record = to_display_record(&record, query);
                    scan.kept_bytes += memory(&record);
                    scan.records.push(record);
                }
                if query.filter.is_empty() || Instant::now() < deadline {
                    continue;
                }
                // This uses up the read budget, so the next page continues from here.
                scan.bytes += DECOMPRESSED_BYTES_MAX;
            }
            Ok(None) => scan.span.to = fetched.next_offset.min(end),
            // The next fetch starts at this batch and has the whole limit for it.
            Err(UnreadableRecords::Decompress(DecompressError::TooLarge { .. }))
                if scan.span.to > from => {}
            Err(error @ UnreadableRecords::Decompress(DecompressError::TooLarge { .. })) => {
                let batch = records.batch().ok_or_else(|| unreadable(error))?;
                scan.span.to = batch.next_offset().min(end);
                scan.records.push(placeholder(partition, from, batch));
            }
            Err(error) => return Err(unreadable(error)),
        }
        break;
    }
    scan.bytes += records.decompressed_bytes();
    Ok(())
}

/// Returns a record that stands for the part of a batch, from `offset` on, that is too large to decompress.
fn placeholder(partition: i32, offset: i64, batch: &BatchHeader) -> Record {
    let last = batch.last_offset();
    let limit = DECOMPRESSED_BYTES_MAX >> 20;
    let note = format!(
        "Offsets {offset} to {last} are not shown because their batch decompresses to more than {limit} MiB. Use barnabas consume to read them."
    );
    let timestamp = batch.max_timestamp;
    Record {
        partition,
        offset,
        timestamp,
        key: None,
        value: None,
        headers: Vec::new(),
        note: Some(note),
    }
}

/// Returns the approximate memory of a record in bytes.
fn memory(record: &Record) -> usize {
    let headers = record
        .headers
        .iter()
        .map(|header| size_of_val(header) + header.0.len() + length(header.1.as_ref()));
    size_of::<Record>()
        + length(record.key.as_ref())
        + length(record.value.as_ref())
        + headers.sum::<usize>()
}

fn length(part: Option<&RecordField>) -> usize {
    part.map_or(0, |part| {
        part.prefix.len() + length(part.formatted.as_deref().and_then(|text| text.as_ref().ok()))
    })
}

fn passes_filter(record: &ConsumerRecord<'_>, query: &PageQuery) -> bool {
    if query.filter.is_empty() {
        return true;
    }
    let decoder = query.decoder.as_deref();
    let parts = query.formats.decode(record, &mut |_, bytes| {
        decoder.map_or(Decoded::Plain, |decoder| decoder.decode(record, bytes))
    });
    let implicit = |schema: &SchemaRef, path: &[String]| decoder?.implicit_value(schema, path);
    query.filter.matches(record, &parts, &query.formats, &implicit)
}

fn to_display_record(record: &ConsumerRecord<'_>, query: &PageQuery) -> Record {
    let field = |part: &[u8], formatted: Formatted, bytes: usize| RecordField {
        formatted: formatted
            .map(|text| Box::new(text.map(|text| RecordField::new(text.as_bytes(), bytes)))),
        ..RecordField::new(part, bytes)
    };
    let [key_has_schema, value_has_schema] = schema_encoded(record).map(|data| data.is_some());
    let [key_text, value_text] = query.formats.apply(record);
    let part = |part: &[u8], formatted: Formatted, has_schema: bool| {
        let is_whole = has_schema && formatted.is_none() && part.len() <= query.schema_bytes;
        field(part, formatted, if is_whole { part.len() } else { query.field_bytes })
    };
    let mut headers = Vec::new();
    let mut header_bytes = 0;
    for header in record.headers.take(HEADERS_MAX) {
        if header_bytes >= HEADER_BYTES_MAX || header.key.len() > HEADER_PART_BYTES {
            break;
        }
        let value = header.value.map(|value| {
            field(value, query.formats.header.apply_to_header(value), HEADER_PART_BYTES)
        });
        header_bytes += header.key.len() + length(value.as_ref());
        headers.push((String::from_utf8_lossy(header.key).into_owned(), value));
    }
    let shown = headers.len();
    let all = record.headers.len();
    Record {
        partition: record.partition,
        offset: record.offset,
        timestamp: record.timestamp_ms,
        key: record.key.map(|key| part(key, key_text, key_has_schema)),
        value: record.value.map(|value| part(value, value_text, value_has_schema)),
        headers,
        note: (shown < all).then(|| {
            format!(
                "Only {shown} of {all} headers are shown. Use barnabas consume to read all of them."
            )
        }),
    }
}
