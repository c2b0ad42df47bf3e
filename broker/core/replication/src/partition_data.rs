//! Reads the records of a partition for a consumer or a follower.

use protocol_codec::{BrokerId, Offset};
use storage::{AbortedTxn, CommittedRead, Log, LogSlices, ReadError, repair};

use crate::Partition;

/// The records and offsets that a fetch reads from a partition.
#[derive(Debug, Default)]
pub struct PartitionData {
    pub slices: LogSlices,
    /// The aborted transactions that a `read_committed` consumer must skip.
    pub aborted: Vec<AbortedTxn>,
    pub high_watermark: Offset,
    /// Never beyond the high watermark.
    pub last_stable_offset: Offset,
}

impl PartitionData {
    /// Returns the log's offsets without any records.
    #[inline]
    pub fn without_records(log: &Log) -> Self {
        let high_watermark = log.high_watermark();
        let last_stable_offset = log.last_stable_offset().min(high_watermark);
        Self { high_watermark, last_stable_offset, ..Self::default() }
    }

    /// Reads records for a consumer from `offset`. Transactions are considered only with `read_committed`.
    ///
    /// # Errors
    /// The offset is out of range, or the read failed.
    #[inline]
    pub fn read(
        log: &Log,
        offset: Offset,
        max_bytes: usize,
        read_committed: bool,
        min_one_batch: bool,
    ) -> Result<Self, ReadError> {
        if read_committed {
            let CommittedRead { slices, aborted, last_stable_offset } =
                log.read_committed(offset, max_bytes, min_one_batch)?;
            let high_watermark = log.high_watermark();
            return Ok(Self { slices, aborted, high_watermark, last_stable_offset });
        }
        let high_watermark = log.high_watermark();
        let slices = log.read(offset, max_bytes, high_watermark, min_one_batch)?;
        let last_stable_offset = log.last_stable_offset().min(high_watermark);
        Ok(Self { slices, aborted: Vec::new(), high_watermark, last_stable_offset })
    }

    /// Reads records for a follower, up to the log end offset. A follower outside the ISR gets only verified batches,
    /// because it cannot detect a damaged base offset or leader epoch, and reads older data than the others.
    ///
    /// # Errors
    /// The offset is out of range, or the read failed.
    #[inline]
    pub fn read_as_follower(
        partition: &Partition,
        log: &Log,
        follower: BrokerId,
        offset: Offset,
        max_bytes: usize,
        min_one_batch: bool,
    ) -> Result<Self, ReadError> {
        let slices = if !log.view().are_replicas_in_sync && !partition.is_in_sync(follower) {
            repair::read_checked(log, offset, max_bytes, Offset::MAX, min_one_batch)?
        } else if partition.replication().is_adding {
            // The rate limit of a reassignment would be charged twice for a partial batch, which could stall the move.
            log.read_whole_batches(offset, max_bytes, min_one_batch)?
        } else {
            log.read(offset, max_bytes, Offset::MAX, min_one_batch)?
        };
        let high_watermark = log.high_watermark();
        let last_stable_offset = log.last_stable_offset().min(high_watermark);
        Ok(Self { slices, aborted: Vec::new(), high_watermark, last_stable_offset })
    }
}
