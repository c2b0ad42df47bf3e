//! The downloads of a compaction run. They bypass the read cache, which they would only evict.

use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::Offset;
use storage::remote::RemoteSegment;
use storage::{AbortedTxn, Compaction};
use tokio::time::sleep;

use super::state::CompactionError;
use crate::Tier;
use crate::leadership::LedPartition;
use crate::read::{RemoteReadError, SegmentLocation, SegmentStream, read_producers, read_range};

/// How often a download is tried before the run fails.
const ATTEMPTS_MAX: u32 = 3;

/// The partition that a run compacts.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) tier: Arc<Tier>,
    pub(super) partition: LedPartition,
}

impl Target {
    /// Returns whether this broker still leads the partition in the same epoch, and the configs allow compaction.
    pub(super) fn is_wanted(&self) -> bool {
        let config = self.partition.log.config();
        let is_led = || {
            let current = self.tier.led_partition(&self.tier.image(), self.partition.key);
            current.is_some_and(|current| current.leader_epoch == self.partition.leader_epoch)
        };
        config.cleanup_policy.compact
            && config.compaction == Compaction::ByKey
            && config.remote_storage_enable
            && !config.remote_log_copy_disable
            && self.tier.config().storage.cleaner.enable
            && is_led()
    }

    pub(super) fn check_wanted(&self) -> Result<(), CompactionError> {
        if self.is_wanted() { Ok(()) } else { Err(CompactionError::Cancelled) }
    }

    /// Charges `bytes` to `log.cleaner.io.max.bytes.per.second`.
    pub(super) async fn throttle(&self, bytes: u64) {
        let rate = || self.tier.config().storage.cleaner.io_rate();
        self.tier.compaction.throttle.acquire(bytes, rate).await;
    }

    /// Waits before the next attempt of a download, or returns its error.
    async fn back_off(
        &self,
        error: RemoteReadError,
        failures: &mut u32,
    ) -> Result<(), CompactionError> {
        *failures += 1;
        self.check_wanted()?;
        if !error.is_transient() || *failures == ATTEMPTS_MAX {
            return Err(error.into());
        }
        sleep(self.tier.backoff(*failures)).await;
        Ok(())
    }

    /// Downloads the footer of a segment.
    pub(super) async fn open(&self, segment: &RemoteSegment) -> Result<Input<'_>, CompactionError> {
        let location = self.locate(segment);
        let mut failures = 0;
        loop {
            match SegmentStream::open(self.tier.bucket(), location).await {
                Ok(stream) => return Ok(Input { target: self, segment: *segment, stream }),
                Err(error) => self.back_off(error, &mut failures).await?,
            }
        }
    }

    /// Downloads and verifies the producer snapshot of a segment.
    pub(super) async fn read_snapshot(
        &self,
        segment: &RemoteSegment,
    ) -> Result<Bytes, CompactionError> {
        let location = self.locate(segment);
        let mut failures = 0;
        let bytes = loop {
            match read_range(self.tier.bucket(), &location, segment.snapshot_range()).await {
                Ok(bytes) => break bytes,
                Err(error) => self.back_off(error, &mut failures).await?,
            }
        };
        let snapshot = segment.decode_snapshot(&bytes).map_err(|e| self.corrupt(segment, e))?;
        Ok(bytes.slice_ref(snapshot))
    }

    /// Returns the first offset of the transactions that are open at the end of `last`.
    pub(super) async fn first_open_offset(
        &self,
        last: &RemoteSegment,
    ) -> Result<Option<Offset>, CompactionError> {
        let location = self.locate(last);
        let mut failures = 0;
        loop {
            match read_producers(self.tier.bucket(), &location).await {
                Ok((_, open)) => return Ok(open.iter().map(|txn| txn.first_offset).min()),
                Err(error) => self.back_off(error, &mut failures).await?,
            }
        }
    }

    fn locate(&self, segment: &RemoteSegment) -> SegmentLocation {
        let (topic_id, partition) = self.partition.key;
        SegmentLocation { topic_id, partition, segment: *segment }
    }

    /// Returns the error for a segment with invalid contents. It names the segment's objects.
    pub(super) fn corrupt(&self, segment: &RemoteSegment, cause: impl Display) -> CompactionError {
        let (topic_id, partition) = self.partition.key;
        let prefix = storage::remote::partition_prefix(topic_id, partition);
        let object = format!("{prefix}{}.*", segment.id);
        RemoteReadError::Corrupt { object, cause: cause.to_string() }.into()
    }
}

/// One remote segment that is being downloaded.
#[derive(Debug)]
pub(super) struct Input<'a> {
    target: &'a Target,
    segment: RemoteSegment,
    stream: SegmentStream,
}

impl Input<'_> {
    /// Returns the aborted transactions that overlap the segment.
    pub(super) fn aborted(&self) -> Vec<AbortedTxn> {
        let mut aborted = self.aborted_in_footer();
        let Target { tier, partition } = self.target;
        let offsets = self.segment.base_offset..self.segment.end_offset;
        tier.image().tier.add_aborted(partition.key, offsets, &mut aborted);
        aborted
    }

    /// Like [`Input::aborted`], but without the transactions that a restore has aborted.
    pub(super) fn aborted_in_footer(&self) -> Vec<AbortedTxn> {
        self.stream.footer().aborted_between(self.segment.base_offset, self.segment.end_offset)
    }

    /// Returns the next whole batches, or `None` at the end of the segment.
    pub(super) async fn next_chunk(&mut self) -> Result<Option<Bytes>, CompactionError> {
        let target = self.target;
        let mut failures = 0;
        target.check_wanted()?;
        let chunk = loop {
            match self.stream.next_chunk().await {
                Ok(Some(chunk)) => break chunk,
                Ok(None) => return Ok(None),
                Err(error) => target.back_off(error, &mut failures).await?,
            }
        };
        let bytes = chunk.len() as u64;
        target.tier.compaction.stats.lock().bytes_read += bytes;
        target.tier.reader().throttle(bytes).await;
        target.throttle(bytes).await;
        Ok(Some(chunk))
    }
}
