//! The counters and the error of remote compaction.

use parking_lot::Mutex;

use crate::error::TierError;
use crate::quota::Quota;
use crate::read::RemoteReadError;

/// The activity of remote compaction on one broker. The counters are totals since startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompactionStats {
    /// The completed runs. A run compacts the dirty range of one partition.
    pub runs: u64,
    /// The failed runs. A run that ends because of a leader change or a config change is not counted.
    pub errors: u64,
    /// The bytes of record batches that were downloaded.
    pub bytes_read: u64,
    /// The bytes of record batches in the committed replacement segments.
    pub bytes_written: u64,
    /// The bytes by which the committed replacements are smaller than the segments that they replaced.
    pub bytes_removed: u64,
    pub records_removed: u64,
    /// The dirty ratio of the dirtiest led partition at the last check.
    pub max_dirty_percent: u64,
    pub last_error: Option<String>,
}

/// The state that all runs share.
#[derive(Debug, Default)]
pub(crate) struct CompactionState {
    pub(super) stats: Mutex<CompactionStats>,
    /// Enforces `log.cleaner.io.max.bytes.per.second`.
    pub(super) throttle: Quota,
}

/// The reason that a run did not finish. The groups that it has committed stay compacted.
#[derive(Debug, thiserror::Error)]
pub(super) enum CompactionError {
    #[error("the partition's leader, configs or segments have changed")]
    Cancelled,
    #[error(transparent)]
    Tier(#[from] TierError),
    #[error(transparent)]
    Read(#[from] RemoteReadError),
    #[error("cannot build the compacted segment: {0}")]
    Format(#[from] storage::remote::FormatError),
}

impl CompactionError {
    /// Returns whether an operator should see the error. The ownership check reports its own.
    pub(super) fn is_failure(&self) -> bool {
        !matches!(self, Self::Cancelled | Self::Tier(TierError::NotLeader | TierError::NotOwner(_)))
    }
}
