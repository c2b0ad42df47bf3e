//! Builds one batch of dead-letter records in bounded memory.
//!
//! A source batch of a few kilobytes can decompress to gigabytes or hold millions of headers. Each limit is therefore
//! checked before the copy is made. A record that cannot be copied still gets a dead-letter record with its topic,
//! partition and offset, and is reported in [`DeadLetterBatch::omitted`].

use std::sync::Arc;
use std::task::Poll;

use broker_coordinator::share::partition::{ArchiveReason, ArchivedRange};
use broker_tier::Tier;
use bytes::Bytes;
use protocol_codec::Offset;
use protocol_codec::records::compression::DecompressError;
use protocol_codec::records::{
    BATCH_OVERHEAD, Batch, BatchBuilder, BuildError, Header, RecordView,
};
use storage::ReadError;

use crate::consumer_read::{self, ConsumerRead, ConsumerReadError};
use crate::share::leader::ShareLeader;

/// The largest decompressed size of a source batch whose records are copied.
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// The most headers of a record that is copied. An empty header takes 2 bytes in the log and 32 in memory.
const HEADERS_MAX: usize = 65_536;

/// The smallest encoding of a record without its key, value and headers.
const RECORD_OVERHEAD_MIN: usize = 7;

/// The properties of the batch to build.
#[derive(Debug, Clone, Copy)]
pub(super) struct Format {
    /// Whether the key, value and headers of the source records are copied.
    pub(super) copies: bool,
    /// Whether each record needs a key. A compacted topic rejects the whole batch for one record without a key.
    pub(super) needs_keys: bool,
    /// The size at which the batch is full. Length prefixes are estimated, so the batch can be slightly larger.
    pub(super) bytes_max: usize,
    pub(super) timestamp_ms: i64,
}

/// The reason why a dead-letter record lacks the copy that its group is configured to get.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Omission {
    #[error("the record is larger than max.message.bytes of the dead-letter topic, or than 64 MiB")]
    RecordTooLarge,
    #[error("the record has more than {HEADERS_MAX} headers")]
    TooManyHeaders,
    #[error("the record's batch decompresses to more than {DECOMPRESSED_BYTES_MAX} bytes")]
    BatchTooLarge,
    #[error("the record's batch is corrupt or cannot be read")]
    Unreadable,
}

/// The dead-letter records for the first offsets of a range.
#[derive(Debug)]
pub(super) struct DeadLetterBatch {
    pub(super) bytes: Bytes,
    /// The source offset of the last record. The batch has at least one record.
    pub(super) last: i64,
    /// The source offsets whose records were not copied.
    pub(super) omitted: Vec<(i64, Omission)>,
}

/// Builds the dead-letter records for as many offsets of `range` as fit into one batch. Reads the log and blocks.
/// Returns `None` if the first source record must still be downloaded from tiered storage.
pub(super) fn build(
    leader: &ShareLeader,
    tier: Option<&Arc<Tier>>,
    range: ArchivedRange,
    format: Format,
) -> Result<Option<DeadLetterBatch>, BuildError> {
    let batch = BatchBuilder::new();
    let omitted = Vec::new();
    let mut builder = Builder { leader, range, format, batch, next: range.first, omitted };
    let filled = if format.copies {
        builder.copy_range(tier)
    } else {
        builder.fill(range.last, Source::Absent)
    };
    if let Err(Stop::Failed(error)) = filled {
        return Err(error);
    }
    let Builder { batch, next, omitted, .. } = builder;
    if next == range.first {
        return Ok(None);
    }
    Ok(Some(DeadLetterBatch { bytes: batch.build()?, last: next - 1, omitted }))
}

/// The source record of one dead-letter record.
#[derive(Clone, Copy)]
enum Source<'a> {
    Record(RecordView<'a>),
    /// The group wants no copies, or retention or compaction has removed the record.
    Absent,
    Omitted(Omission),
}

/// The reason why a batch ends before its range does.
enum Stop {
    Full,
    Downloading,
    Failed(BuildError),
}

struct Builder<'a> {
    leader: &'a ShareLeader,
    range: ArchivedRange,
    format: Format,
    batch: BatchBuilder,
    /// The source offset of the next dead-letter record.
    next: i64,
    omitted: Vec<(i64, Omission)>,
}

impl Builder<'_> {
    fn copy_range(&mut self, tier: Option<&Arc<Tier>>) -> Result<(), Stop> {
        let leader = self.leader;
        let last = self.range.last;
        let mut decompressed = 0;
        while self.next <= last {
            // Other partitions wait while this batch is built, so its CPU time is limited too.
            if decompressed >= DECOMPRESSED_BYTES_MAX {
                return Err(Stop::Full);
            }
            match read_batch(leader, tier, self.next) {
                Ok(Poll::Pending) => return Err(Stop::Downloading),
                Ok(Poll::Ready(Some(batch))) => decompressed += self.copy_batch(&batch)?,
                Ok(Poll::Ready(None)) => self.fill(last, Source::Absent)?,
                Err(omission) => self.push(Source::Omitted(omission))?,
            }
        }
        Ok(())
    }

    /// Adds the offsets up to the end of `batch`, and returns the number of bytes that were decompressed.
    fn copy_batch(&mut self, batch: &Batch) -> Result<usize, Stop> {
        let header = batch.header();
        let last = header.last_offset().clamp(self.next, self.range.last);
        let records = match batch.view().plain_records(DECOMPRESSED_BYTES_MAX) {
            Ok(records) => records,
            Err(error) => {
                let omission = match error {
                    DecompressError::TooLarge { .. } => Omission::BatchTooLarge,
                    DecompressError::Corrupt { .. } => Omission::Unreadable,
                };
                self.fill(last, Source::Omitted(omission))?;
                return Ok(DECOMPRESSED_BYTES_MAX);
            }
        };
        let mut rest = Source::Absent;
        for record in &records {
            let Ok(record) = record else {
                rest = Source::Omitted(Omission::Unreadable);
                break;
            };
            let offset = header.offset_of(record.offset_delta);
            if offset > self.range.last {
                break;
            }
            if offset >= self.next {
                self.fill(offset - 1, Source::Absent)?;
                self.push(Source::Record(record))?;
            }
        }
        self.fill(last, rest)?;
        Ok(records.bytes().len())
    }

    /// Adds a record for each offset up to and including `last`.
    fn fill(&mut self, last: i64, source: Source<'_>) -> Result<(), Stop> {
        (self.next..=last).try_for_each(|_| self.push(source))
    }

    /// Adds the record for the next offset.
    fn push(&mut self, source: Source<'_>) -> Result<(), Stop> {
        let leader = self.leader;
        let from = leader.partition.topic_partition();
        let partition = from.partition.to_string();
        let offset = self.next.to_string();
        let deliveries = self.range.deliveries.to_string();
        let own = [
            ("__dlq.errors.topic", &*from.topic),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &offset),
            ("__dlq.errors.group", &leader.key.group),
            ("__dlq.errors.delivery.count", &deliveries),
            ("__dlq.errors.message", self.message()),
        ];
        let own =
            own.map(|(key, value)| Header { key: key.as_bytes(), value: Some(value.as_bytes()) });
        let own_bytes = RECORD_OVERHEAD_MIN + header_bytes(own.into_iter());
        let Format { bytes_max, needs_keys, timestamp_ms, .. } = self.format;
        let (record, omission) = match source {
            Source::Record(record) if record.headers.len() > HEADERS_MAX => {
                (None, Some(Omission::TooManyHeaders))
            }
            Source::Record(record)
                if BATCH_OVERHEAD + own_bytes + record_bytes(record) > bytes_max =>
            {
                (None, Some(Omission::RecordTooLarge))
            }
            Source::Record(record) => (Some(record), None),
            Source::Absent => (None, None),
            Source::Omitted(omission) => (None, Some(omission)),
        };
        let bytes = self.batch.uncompressed_size() + own_bytes + record.map_or(0, record_bytes);
        if bytes > bytes_max && self.batch.records_count() > 0 {
            return Err(Stop::Full);
        }
        let copied = record.into_iter().flat_map(|record| record.headers);
        let headers: Vec<_> = copied.chain(own).collect();
        let (key, value) = record.map_or((None, None), |record| (record.key, record.value));
        let default_key = needs_keys.then(|| format!("{from}@{offset}"));
        let key = key.or(default_key.as_deref().map(str::as_bytes));
        self.batch.append(timestamp_ms, key, value, &headers).map_err(Stop::Failed)?;
        self.omitted.extend(omission.map(|omission| (self.next, omission)));
        self.next += 1;
        Ok(())
    }

    /// Returns Kafka's text for the cause. It is the only way for an application to distinguish the two causes.
    fn message(&self) -> &'static str {
        let is_exhausted = match self.range.reason {
            ArchiveReason::Rejected => false,
            ArchiveReason::Exhausted => true,
            // The reason is not persisted. Kafka infers it in the same way.
            ArchiveReason::Inherited => {
                self.range.deliveries >= self.leader.group.load().partition.deliveries_max
            }
        };
        if is_exhausted {
            "Offset delivery count exceeded the threshold."
        } else {
            "Offset rejected by client."
        }
    }
}

/// Returns the first batch that ends at or after `offset`, or `None` if the log has no such batch.
fn read_batch(
    leader: &ShareLeader,
    tier: Option<&Arc<Tier>>,
    offset: i64,
) -> Result<Poll<Option<Batch>>, Omission> {
    let log = leader.partition.log().ok_or(Omission::Unreadable)?;
    let offset = Offset(offset).max(log.log_start_offset());
    let limits = ConsumerRead {
        offset,
        max_bytes: 1,
        read_committed: false,
        min_one_batch: true,
        held_bytes: 0,
    };
    let slices = match limits.run(&leader.partition, log, tier, &leader.principal) {
        Ok((_, consumer_read::Source::Pending)) => return Ok(Poll::Pending),
        Ok((data, _)) if !data.slices.is_empty() => data.slices,
        Ok(_) | Err(ConsumerReadError::Local(ReadError::OffsetOutOfRange { .. })) => {
            return Ok(Poll::Ready(None));
        }
        Err(_) => return Err(Omission::Unreadable),
    };
    let bytes = slices.to_bytes().map_err(|_| Omission::Unreadable)?;
    Batch::read(&bytes).map(|batch| Poll::Ready(Some(batch))).map_err(|_| Omission::Unreadable)
}

/// Returns a lower bound for the encoded size of a record's key, value and headers.
fn record_bytes(record: RecordView<'_>) -> usize {
    let len = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
    len(record.key) + len(record.value) + header_bytes(record.headers)
}

fn header_bytes<'a>(headers: impl Iterator<Item = Header<'a>>) -> usize {
    headers.map(|header| 2 + header.key.len() + header.value.map_or(0, <[u8]>::len)).sum()
}
