//! Offset lookups by timestamp in a log that may have remote segments.

use node_common::blocking;
use storage::timestamps::TimestampLookup;
use storage::{Log, SegmentError, timestamps};

use super::error::RemoteReadError;
use crate::{PartitionKey, Tier};

/// The record that a lookup searches for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampQuery {
    /// The first record whose timestamp is at least this many milliseconds since the Unix epoch.
    AtLeast(i64),
    /// The first record with the largest timestamp.
    Largest,
}

/// The reason that a lookup failed.
#[derive(Debug, thiserror::Error)]
pub enum LookupError {
    #[error(transparent)]
    Local(#[from] SegmentError),
    /// The error has already been logged.
    #[error(transparent)]
    Remote(#[from] RemoteReadError),
    #[error(
        "the partition has records in tiered storage, but barnabas.tier.url is not set on this broker"
    )]
    NoBucket,
}

impl TimestampQuery {
    /// Searches only the local segments of `log`, and blocks.
    ///
    /// # Errors
    /// A segment cannot be read.
    pub fn run_local(self, log: &Log) -> Result<Option<TimestampLookup>, SegmentError> {
        match self {
            Self::AtLeast(timestamp_ms) => timestamps::offset_for_timestamp(log, timestamp_ms),
            Self::Largest => timestamps::max_timestamp_offset(log),
        }
    }

    /// Searches both tiers of the log of the partition `key`, up to the log end offset. It uses the bucket only if the
    /// result may be there, and then waits for as long as the store is unavailable, so the caller needs a timeout.
    ///
    /// # Errors
    /// A local segment cannot be read, an object is missing or corrupt, or the bucket is needed and `tier` is `None`.
    pub async fn run(
        self,
        tier: Option<&Tier>,
        key: PartitionKey,
        log: &Log,
    ) -> Result<Option<TimestampLookup>, LookupError> {
        loop {
            let local = blocking::allow(|| self.run_local(log))?;
            // Read after the search, so that the remote search covers the segments that were deleted during it.
            let start = log.log_start_offset();
            let local_start = log.local_log_start_offset();
            if start >= local_start {
                return Ok(local);
            }
            let tier = tier.ok_or(LookupError::NoBucket)?;
            let pointer = tier.image().tier.pointer(key);
            if pointer.end_offset < local_start {
                // The log is ahead of the image or has yet to apply it. Either state ends at once.
                tokio::time::sleep(super::pool::TICK / 100).await;
                continue;
            }
            let reader = tier.reader();
            let start = start.max(pointer.start_offset);
            let remote = match self {
                Self::AtLeast(timestamp_ms) => {
                    reader
                        .offset_for_timestamp((key, &pointer), timestamp_ms, start..local_start)
                        .await?
                }
                Self::Largest
                    if local.is_some_and(|local| local.timestamp > pointer.max_timestamp_ms) =>
                {
                    None
                }
                Self::Largest => reader
                    .max_timestamp_offset((key, &pointer), start)
                    .await?
                    .filter(|remote| local.is_none_or(|local| remote.timestamp >= local.timestamp)),
            };
            return Ok(remote.or(local));
        }
    }
}
