//! The first pass of a cleaning: builds the offset map from the dirty range.

use std::ops::Range;
use std::sync::Arc;

use protocol_codec::Offset;
use protocol_codec::records::BatchView;
use protocol_codec::records::compression::DecompressError;

use super::filter::{FilterError, bounded_records, control_kind};
use super::obsolete::FilterState;
use super::offset_map::OffsetMap;
use super::offsets::OffsetCheck;
use super::run::{
    CleanError, CompactionRun, CompactionState, DECOMPRESSED_BYTES_MAX, PlainSegment,
};
use super::transactions::CleanedTransactions;
use crate::segment::Segment;

impl CompactionRun<'_> {
    /// Adds the keys of the dirty range to the offset map until it is full.
    pub(super) fn map_keys(
        &self,
        work: &mut CompactionState,
        segments: &[Arc<Segment>],
        dirty: &Range<Offset>,
    ) -> Result<(), CleanError> {
        let first = segments.partition_point(|s| s.base_offset() <= dirty.start).saturating_sub(1);
        let end = segments.partition_point(|s| s.base_offset() < dirty.end);
        for number in first..end {
            let Some(segment) = segments.get(number) else { break };
            let plain = self.map_segment(work, segments, segment, dirty.start)?;
            work.map.flush();
            if work.map.has_overflowed() {
                tracing::debug!(log = %self.log.topic_partition(), %segment, "Offset map is full");
                return Ok(());
            }
            work.plain.extend(plain.map(|plain| (segment.base_offset(), plain)));
            // Compaction may have left a gap at the end of the segment.
            let next = segments.get(number + 1).filter(|_| number + 1 < end);
            let next_offset = next.map_or(dirty.end, |next| next.base_offset());
            work.map.set_latest_offset(next_offset - 1);
            work.map.flush();
        }
        Ok(())
    }

    /// Maps one segment, stopping early if the map fills up.
    fn map_segment(
        &self,
        work: &mut CompactionState,
        segments: &[Arc<Segment>],
        segment: &Segment,
        start_offset: Offset,
    ) -> Result<Option<PlainSegment>, CleanError> {
        let mut plain =
            PlainSegment { records: 0, end_offset: segment.base_offset(), has_producers: false };
        let mut is_plain = segment.base_offset() >= start_offset;
        let mut scan = self.scan(segment, segment.position_before(self.log.fs(), start_offset)?)?;
        let mut offsets = OffsetCheck::new(segments, segment);
        while !work.map.has_overflowed()
            && let Some(at) = scan.next()?
        {
            offsets.add(&at)?;
            let header = at.header;
            let batch = scan.read(&at)?;
            let custom = work.filter.custom.as_mut();
            is_plain &=
                map_batch(&mut work.map, &mut work.transactions, custom, &batch, start_offset)
                    .map_err(|error| segment.corrupt(at.position, error))?;
            let bytes_read = scan.take_bytes_read();
            work.stats.map_bytes_read += bytes_read;
            self.throttle_or_abort(bytes_read)?;
            plain.records += u64::try_from(header.records_count).unwrap_or(0);
            plain.end_offset = Offset(header.next_offset());
            plain.has_producers |= header.has_producer_id();
        }
        Ok(is_plain.then_some(plain))
    }

    /// Returns whether the map proves that the whole segment is retained, so that it need not be read again.
    pub(super) fn is_fully_retained(&self, work: &mut CompactionState, segment: &Segment) -> bool {
        let Some(plain) = work.plain.get(&segment.base_offset()).copied() else { return false };
        let retained = work.has_newest(segment, &plain, plain.records);
        if retained {
            work.count_as_read(segment, &plain);
            work.stats.records_kept += plain.records;
        }
        retained
    }

    /// Returns whether the map proves that the whole segment is discarded, so that it need not be read again.
    pub(super) fn is_fully_discarded(&self, work: &mut CompactionState, segment: &Segment) -> bool {
        let Some(plain) = work.plain.get(&segment.base_offset()).copied() else { return false };
        // This cannot be the last segment, because the last mapped record is always the latest for its key. So it does
        // not contain the batch that ends at the high watermark, which must be retained.
        let discarded = !plain.has_producers && work.has_newest(segment, &plain, 0);
        if discarded {
            work.count_as_read(segment, &plain);
        }
        discarded
    }
}

/// Maps the committed records of a batch from `start_offset` on. Returns whether it fits a [`PlainSegment`].
pub(super) fn map_batch(
    map: &mut OffsetMap,
    transactions: &mut CleanedTransactions,
    custom: Option<&mut FilterState>,
    batch: &BatchView<'_>,
    start_offset: Offset,
) -> Result<bool, FilterError> {
    let header = batch.header();
    let last_offset = Offset(header.last_offset());
    let mut is_plain = false;
    if header.attributes.is_control() {
        transactions.on_control(header, control_kind(batch)?);
    } else if !transactions.on_batch(header) && last_offset >= start_offset {
        is_plain = map_records(map, custom, batch, start_offset)?;
    }
    if last_offset >= start_offset {
        map.set_latest_offset(last_offset);
    }
    Ok(is_plain && !header.attributes.is_transactional() && header.records_count > 0)
}

/// Puts the records of a batch into the map. Returns whether the map alone decides which of them are retained.
fn map_records(
    map: &mut OffsetMap,
    custom: Option<&mut FilterState>,
    batch: &BatchView<'_>,
    start_offset: Offset,
) -> Result<bool, FilterError> {
    let header = batch.header();
    let records = match bounded_records(batch, DECOMPRESSED_BYTES_MAX) {
        Err(DecompressError::TooLarge { .. }) => {
            map.disable_bitmap();
            return Ok(false);
        }
        records => records?,
    };
    if let Some(custom) = custom {
        // The second pass must look up every record, to learn which record has replaced it.
        map.disable_bitmap();
        for record in &records {
            let record = record?;
            let offset = Offset(header.offset_of(record.offset_delta));
            if offset >= start_offset {
                custom.map_record(map, &record, offset).map_err(FilterError::StateRecord)?;
            }
        }
        return Ok(false);
    }
    let mut are_plain = true;
    for record in &records {
        let record = record?;
        let offset = Offset(header.offset_of(record.offset_delta));
        are_plain &= record.key.is_some() && record.value.is_some();
        match record.key {
            _ if offset < start_offset => {}
            Some(key) => map.put(key, offset),
            None => map.disable_bitmap(),
        }
        if offset > Offset(header.last_offset()) {
            // Some clients number records from 1. A check by the batch's offset range would miss this record.
            map.disable_bitmap();
        }
    }
    Ok(are_plain)
}

impl CompactionState {
    fn has_newest(&self, segment: &Segment, plain: &PlainSegment, count: u64) -> bool {
        self.map.are_newest(&(segment.base_offset()..plain.end_offset), count)
    }

    /// Counts a segment that only the first pass had to read.
    fn count_as_read(&mut self, segment: &Segment, plain: &PlainSegment) {
        self.stats.bytes_read += segment.size();
        self.stats.records_read += plain.records;
    }
}
