//! A *copying leader* appends the batches of a log in another cluster, with their offsets and epochs, and nothing else.
//!
//! Its followers and readers see an ordinary leader. Invariants:
//!
//! - Every batch has an epoch, these epochs never decrease, and they are below the leader's own epoch.
//! - The log end offset advances only with a batch, so that followers and recovery need no other record of a gap.

use bytes::Bytes;
use protocol_codec::records::header::{
    MAGIC_V2, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, NO_TIMESTAMP,
};
use protocol_codec::records::{Attributes, BATCH_OVERHEAD, BatchHeader, LOG_OVERHEAD};
use protocol_codec::{LeaderEpoch, Offset};

use super::error::FollowerAppendError;
use super::fetched::FetchedBatch;
use crate::log_state::LogState;

/// The largest distance between an offset and the base offset of its segment.
const SEGMENT_SPAN: i64 = i32::MAX as i64;

/// Limits the empty batches of one append, each of which needs a segment. They cover 3.5 * 10^13 offsets.
const BRIDGING_BATCHES_MAX: usize = 1 << 14;

impl LogState {
    /// Checks the epochs of `batches`, and returns a changed copy of `records` if they cannot be stored as they are.
    ///
    /// Recovery takes a gap between two segments for lost data, so empty batches bridge a gap that no segment can span.
    pub(crate) fn adapt_copied(
        &self,
        records: &[u8],
        batches: &[FetchedBatch],
        leader_epoch: LeaderEpoch,
    ) -> Result<Option<Bytes>, FollowerAppendError> {
        let mut expected = self.epochs.latest().map_or(LeaderEpoch(0), |latest| latest.epoch);
        let mut end = self.next_offset;
        let mut bridging = 0;
        // `adapted` replaces the first `replaced` bytes of `records`.
        let mut adapted = Vec::new();
        let mut replaced = 0;
        let mut next_position = 0_usize;
        for FetchedBatch { header, info, .. } in batches {
            let position = next_position;
            let offset = info.base_offset;
            next_position += header.size();
            if info.last_offset < end {
                continue;
            }
            let epoch = LeaderEpoch::from_wire(header.partition_leader_epoch).unwrap_or(expected);
            if epoch >= leader_epoch {
                return Err(FollowerAppendError::EpochTooHigh { epoch });
            }
            if epoch < expected {
                return Err(FollowerAppendError::EpochDecreased { offset, epoch, expected });
            }
            let is_far = |end: Offset| offset > end && info.last_offset - end > SEGMENT_SPAN;
            if epoch.0 != header.partition_leader_epoch || is_far(end) {
                adapted.extend_from_slice(records.get(replaced..position).unwrap_or_default());
                while is_far(end) {
                    bridging += 1;
                    if bridging > BRIDGING_BATCHES_MAX {
                        return Err(FollowerAppendError::OffsetOverflow { offset });
                    }
                    end = offset.min(end + SEGMENT_SPAN);
                    adapted.extend_from_slice(&empty_batch(end - 1, epoch.0));
                }
                // The checksum does not cover the epoch.
                let header = BatchHeader { partition_leader_epoch: epoch.0, ..*header };
                adapted.extend_from_slice(&header.to_bytes());
                replaced = position + BATCH_OVERHEAD;
            }
            expected = epoch;
            end = info.last_offset + 1;
        }
        if adapted.is_empty() {
            return Ok(None);
        }
        adapted.extend_from_slice(records.get(replaced..).unwrap_or_default());
        Ok(Some(adapted.into()))
    }
}

/// Returns a batch without records, like those that compaction leaves. It has a single offset, so that the log of
/// another replica cannot end inside it.
pub(crate) fn empty_batch(offset: Offset, partition_leader_epoch: i32) -> [u8; BATCH_OVERHEAD] {
    let mut header = BatchHeader {
        base_offset: offset.0,
        batch_length: (BATCH_OVERHEAD - LOG_OVERHEAD) as i32,
        partition_leader_epoch,
        magic: MAGIC_V2,
        crc: 0,
        attributes: Attributes::default(),
        last_offset_delta: 0,
        base_timestamp: NO_TIMESTAMP,
        max_timestamp: NO_TIMESTAMP,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        base_sequence: NO_SEQUENCE,
        records_count: 0,
    };
    header.crc = header.checksum(&[]);
    header.to_bytes()
}
