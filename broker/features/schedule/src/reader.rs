//! Reads a schedule log. Every function blocks on the disk, and verifies the checksums of the batches that it uses.

use std::collections::BTreeMap;
use std::ops::Range;

use broker_config::ScheduleConfig;
use protocol_codec::Offset;
use protocol_codec::records::{
    Batch, BatchHeader, Compression, RecordView, SplitError, split_batches,
};
use storage::{Log, LogSlices, repair};

use crate::error::DeliveryError;
use crate::format::{Finished, PROGRESS_KEY, Position, Progress, due_ms};
use crate::index::Index;
use crate::target::delivered_size;

/// The largest uncompressed batch that a schedule topic accepts. The log cleaner can inspect any batch of this size.
pub(crate) const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;

/// The number of bytes that one step of a scan reads. A step also ends after [`DECOMPRESSED_BYTES_MAX`] of records.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

/// Returns the whole batches of a read that started at `from`, and the offset after them. An empty read ends at `bound`.
fn batches(
    slices: &LogSlices,
    from: Offset,
    bound: Offset,
) -> Result<(Vec<Batch>, Offset), DeliveryError> {
    let mut batches = Vec::new();
    for batch in split_batches(slices.to_bytes()?) {
        match batch {
            Ok(batch) => batches.push(batch),
            Err(SplitError::Torn { .. }) if !batches.is_empty() => {}
            Err(error) => return Err(DeliveryError::corrupt(from, error)),
        }
    }
    let end = batches.last().map_or(bound.max(from), |last| Offset(last.header().next_offset()));
    Ok((batches, end))
}

/// Reads about `max_bytes`, and at least one batch, regardless of whether the batches are committed.
fn read(
    log: &Log,
    range: Range<Offset>,
    max_bytes: usize,
) -> Result<(Vec<Batch>, Offset), DeliveryError> {
    batches(
        &repair::read_checked(log, range.start, max_bytes, range.end, true)?,
        range.start,
        range.end,
    )
}

/// Calls `visit` with the offset, the fields and the encoding of each record, and returns their total size. A transaction
/// marker has no records.
pub(crate) fn for_each_record(
    batch: &Batch,
    mut visit: impl FnMut(Offset, &RecordView<'_>, &[u8]) -> Result<(), DeliveryError>,
) -> Result<usize, DeliveryError> {
    let view = batch.view();
    let header = batch.header();
    let base = Offset(header.base_offset);
    view.verify_checksum().map_err(|error| DeliveryError::corrupt(base, error))?;
    if header.attributes.is_control() {
        return Ok(0);
    }
    let records = view.plain_records(DECOMPRESSED_BYTES_MAX);
    let records = records.map_err(|error| DeliveryError::corrupt(base, error))?;
    let mut rest = records.bytes();
    while !rest.is_empty() {
        let start = rest;
        let record =
            RecordView::read(&mut rest).map_err(|error| DeliveryError::corrupt(base, error))?;
        visit(
            Offset(header.offset_of(record.offset_delta)),
            &record,
            start.get(..start.len() - rest.len()).unwrap_or_default(),
        )?;
    }
    Ok(records.bytes().len())
}

/// Reads one chunk at the start of `range`, and stores its last progress record in `found`. Returns the end of the chunk.
pub(crate) fn find_progress(
    log: &Log,
    range: Range<Offset>,
    found: &mut Option<Progress>,
) -> Result<Offset, DeliveryError> {
    let (batches, end) = read(log, range, CHUNK_BYTES)?;
    for batch in batches.iter().filter(|batch| may_be_progress(batch.header())) {
        for_each_record(batch, |offset, record, _| {
            if record.key == Some(PROGRESS_KEY) {
                let progress = Progress::decode(record.value.unwrap_or_default());
                *found = Some(progress.map_err(|error| DeliveryError::corrupt(offset, error))?);
            }
            Ok(())
        })?;
    }
    Ok(end)
}

/// Returns whether a batch has the form in which the broker writes a progress record.
pub(crate) fn may_be_progress(header: &BatchHeader) -> bool {
    header.records_count == 1
        && !header.has_producer_id()
        && header.attributes.compression() == Ok(Compression::None)
}

/// Reads one chunk below the last stable offset. Returns the batches that are not aborted, and the end of the chunk.
pub(crate) fn read_committed(
    log: &Log,
    from: Offset,
) -> Result<(Vec<Batch>, Offset), DeliveryError> {
    let read = log.read_committed(from, CHUNK_BYTES, true)?;
    let (mut batches, end) = batches(&read.slices, from, read.last_stable_offset)?;
    let aborted =
        read.aborted.iter().map(|txn| ((txn.producer_id.0, txn.first_offset.0), txn.last_offset.0));
    let aborted: BTreeMap<_, _> = aborted.collect();
    let is_aborted = |header: &BatchHeader| {
        let producer = header.producer_id;
        let base = header.base_offset;
        let latest = aborted.range((producer, i64::MIN)..=(producer, base)).next_back();
        header.attributes.is_transactional() && latest.is_some_and(|(_, marker)| *marker >= base)
    };
    batches.retain(|batch| !is_aborted(batch.header()));
    Ok((batches, end))
}

/// Applies the next chunk of committed records to `index`.
pub(crate) fn extend_index(
    log: &Log,
    config: &ScheduleConfig,
    finished: &Finished,
    index: &mut Index,
) -> Result<(), DeliveryError> {
    let (batches, end) = read_committed(log, index.end)?;
    let mut bytes = 0;
    for batch in &batches {
        if bytes >= DECOMPRESSED_BYTES_MAX {
            index.end = index.end.max(Offset(batch.header().base_offset));
            return Ok(());
        }
        bytes += for_each_record(batch, |offset, record, _| {
            if offset < index.end || record.key == Some(PROGRESS_KEY) {
                return Ok(());
            }
            let due = record.value.map(|_| due_ms(record, batch.header().max_timestamp, config));
            let due = due.transpose().map_err(|error| DeliveryError::corrupt(offset, error))?;
            let due = due.filter(|due_ms| !finished.contains(Position { due_ms: *due_ms, offset }));
            index.apply(
                offset,
                record.key,
                due.map(|due_ms| (due_ms, delivered_size(record, log.topic_partition()))),
            );
            index.end = offset + 1;
            Ok(())
        })?;
    }
    index.end = index.end.max(end);
    Ok(())
}

/// Adds the next chunk of uncommitted records below `bound` to the preview of `index`.
pub(crate) fn extend_preview(
    log: &Log,
    index: &mut Index,
    bound: Offset,
) -> Result<(), DeliveryError> {
    let mut preview = index.preview();
    let (batches, end) = read(log, preview.end..bound, CHUNK_BYTES)?;
    let mut bytes = 0;
    preview.end = end;
    for batch in &batches {
        if bytes >= DECOMPRESSED_BYTES_MAX {
            preview.end = Offset(batch.header().base_offset);
            break;
        }
        bytes += for_each_record(batch, |_, record, _| {
            let replaced = record.key.and_then(|key| index.position_of(key));
            preview.first_contested = preview.first_contested.into_iter().chain(replaced).min();
            Ok(())
        })?;
    }
    index.set_preview(preview);
    Ok(())
}

/// Copies of records that were read by their offsets.
#[derive(Debug, Default)]
pub(crate) struct FetchedRecords {
    bytes: Vec<u8>,
    /// Sorted by offset. The range is empty if compaction has removed the record, which proves that it is not pending.
    records: Vec<(Offset, Range<usize>, Compression)>,
}

impl FetchedRecords {
    /// Reads the records at `offsets`, and each of their batches only once.
    pub(crate) fn read(
        log: &Log,
        offsets: impl Iterator<Item = Offset>,
    ) -> Result<Self, DeliveryError> {
        let mut records: Vec<_> = offsets.map(|offset| (offset, 0..0, Compression::None)).collect();
        records.sort_unstable_by_key(|(offset, ..)| *offset);
        let mut bytes = Vec::new();
        let mut next = 0;
        while let Some((from, ..)) = records.get(next) {
            // A bound within the batch would exclude the whole batch.
            let (batches, end) = read(log, *from..log.log_end_offset().max(*from + 1), 1)?;
            for batch in &batches {
                let compression = batch.header().attributes.compression().unwrap_or_default();
                for_each_record(batch, |offset, _, encoded| {
                    while let Some(wanted) =
                        records.get_mut(next).filter(|wanted| wanted.0 <= offset)
                    {
                        if wanted.0 == offset {
                            *wanted =
                                (offset, bytes.len()..bytes.len() + encoded.len(), compression);
                            bytes.extend_from_slice(encoded);
                        }
                        next += 1;
                    }
                    Ok(())
                })?;
            }
            next = records.partition_point(|(offset, ..)| *offset < end);
        }
        // A missing record is skipped, so make sure that compaction can be the reason.
        let active = log.segment_offsets().pop().unwrap_or(Offset::ZERO);
        match records.iter().find(|(offset, range, _)| range.is_empty() && *offset >= active) {
            Some((offset, ..)) => Err(DeliveryError::corrupt(*offset, "the record is missing")),
            None => Ok(Self { bytes, records }),
        }
    }

    fn find(&self, offset: Offset) -> Option<&(Offset, Range<usize>, Compression)> {
        self.records.get(self.records.binary_search_by_key(&offset, |record| record.0).ok()?)
    }

    /// Returns whether `offset` was among the requested offsets.
    pub(crate) fn covers(&self, offset: Offset) -> bool {
        self.find(offset).is_some()
    }

    /// Returns a requested record and the compression of its batch, or `None` if it is no longer in the log.
    pub(crate) fn get(&self, offset: Offset) -> Option<(RecordView<'_>, Compression)> {
        let (_, range, compression) = self.find(offset)?;
        Some((RecordView::read(&mut self.bytes.get(range.clone())?).ok()?, *compression))
    }
}
