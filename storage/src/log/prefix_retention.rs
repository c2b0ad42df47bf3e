//! Applies a log's retention to the records that another replica lacks, which confirms that replica's start offset.

use protocol_codec::Offset;

use super::Log;
use crate::segment::SegmentError;

/// The largest difference between two clocks with which their replicas still agree that a record has expired. It is
/// also limited to a tenth of `retention.ms`.
const CLOCK_TOLERANCE_MS: i64 = 60_000;

/// The result of applying a log's retention configs to records that another replica lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrefixRetention {
    /// All of these records have expired, or there are none.
    Expired,
    /// Retention keeps at least one of the records. All of them together have `bytes` bytes.
    Retained { bytes: u64 },
    /// Healthy replicas can disagree, because the result depends on file times or on the progress of compaction.
    Undecided,
}

impl Log {
    /// Applies `retention.ms` and `retention.bytes` to the local records below `offset`. It ignores segment boundaries,
    /// which differ between replicas. `now_ms` is `None` if the wall clock is not trusted.
    ///
    /// # Errors
    /// Fails on an I/O error or corruption.
    pub fn retention_before(
        &self,
        offset: Offset,
        now_ms: Option<i64>,
    ) -> Result<PrefixRetention, SegmentError> {
        let config = self.config.load_full();
        // In this order, a concurrent append cannot make the prefix look empty.
        let later_bytes = self.size_from(offset)?;
        let bytes = self.size_from(self.local_log_start_offset())?.saturating_sub(later_bytes);
        if bytes == 0 {
            return Ok(PrefixRetention::Expired);
        }
        if !config.has_retention_limit() {
            return Ok(PrefixRetention::Retained { bytes });
        }
        if u64::try_from(config.retention_bytes).is_ok_and(|limit| later_bytes >= limit) {
            return Ok(PrefixRetention::Expired);
        }
        if config.retention_ms >= 0 {
            let Some(now_ms) = now_ms else { return Ok(PrefixRetention::Undecided) };
            let age_ms = config.retention_ms - CLOCK_TOLERANCE_MS.min(config.retention_ms / 10);
            let first_kept = self.offset_for_timestamp(now_ms.saturating_sub(age_ms).max(0))?;
            if first_kept.is_none_or(|first| first.offset >= offset) {
                let is_known = self.has_timestamps_before(offset)?;
                return Ok(if is_known {
                    PrefixRetention::Expired
                } else {
                    PrefixRetention::Undecided
                });
            }
        }
        Ok(if self.may_be_compacted() {
            PrefixRetention::Undecided
        } else {
            PrefixRetention::Retained { bytes }
        })
    }

    /// Returns whether each segment that begins before `offset` is empty or has a record with a timestamp.
    fn has_timestamps_before(&self, offset: Offset) -> Result<bool, SegmentError> {
        self.with_segments(|segments| {
            for segment in segments.iter().take_while(|segment| segment.base_offset() < offset) {
                if segment.size() > 0 && segment.max_timestamp(self.fs())?.timestamp < 0 {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }
}
