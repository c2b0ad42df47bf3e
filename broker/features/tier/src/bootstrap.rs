//! Starts a follower's log at the committed end offset, so that it does not copy the uploaded records (KIP-1023).
//!
//! The follower downloads the manifest and the producer snapshot of the last remote segment, and resets its log to
//! their state. The download runs in its own task. The fetcher calls [`Bootstrap::advance`] between two
//! fetches, so no response to an earlier fetch offset can follow the reset.
//!
//! A bootstrap is *required* after `OFFSET_MOVED_TO_TIERED_STORAGE`. It is *optional* for an out-of-sync follower that
//! is empty or far behind, which fetches from the leader while the object store is slow or unavailable.
//!
//! Invariant: a reset only increases the log end offset, so it removes no record that the bucket lacks.

use std::sync::Arc;
use std::time::Duration;

use broker_replication::remote_log::{Bootstrap, BootstrapStep, RemoteLog};
use controller::features::tier::image::ManifestPointer;
use protocol_codec::{LeaderEpoch, Offset};
use storage::log::leader_epoch_cache::EpochEntry;
use storage::log::producer_state::snapshot;
use storage::{Log, LogJob};
use tokio::sync::Semaphore;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::Instant;

use crate::read::{SegmentLocation, read_range};
use crate::{PartitionKey, Tier};

/// A follower that has records is bootstrapped only if that saves about this many bytes. Copying fewer takes about a
/// second, and keeps its local records.
const SAVED_BYTES_MIN: u64 = 64 << 20;

/// How long an optional bootstrap delays the first fetch.
const OPTIONAL_WAIT: Duration = Duration::from_secs(2);

/// The bounds of the time between two checks of a download.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The maximum number of concurrent downloads on one broker.
const DOWNLOADS_MAX: usize = 64;

/// Limits the concurrent downloads of all bootstraps.
#[derive(Debug)]
pub(crate) struct DownloadSlots(Semaphore);

impl Default for DownloadSlots {
    fn default() -> Self {
        Self(Semaphore::new(DOWNLOADS_MAX))
    }
}

/// The bootstrap of one follower. Dropping it cancels the download.
#[derive(Debug)]
struct FollowerBootstrap {
    tier: Arc<Tier>,
    key: PartitionKey,
    is_required: bool,
    started: Instant,
    download: Option<oneshot::Receiver<Result<RemoteState, String>>>,
    failures: u32,
    retry_at: Instant,
}

/// The state of a log at the committed end offset.
#[derive(Debug)]
struct RemoteState {
    end_offset: Offset,
    epochs: Vec<EpochEntry>,
    /// `None` if compaction has removed all remote segments.
    producer_snapshot: Option<Vec<u8>>,
}

impl RemoteLog for Tier {
    fn should_skip(&self, key: PartitionKey, log: &Log) -> bool {
        is_worthwhile(&self.image().tier.pointer(key), log.log_end_offset(), log.size() == 0)
    }

    fn bootstrap(self: Arc<Self>, key: PartitionKey) -> Box<dyn Bootstrap> {
        let now = Instant::now();
        Box::new(FollowerBootstrap {
            tier: self,
            key,
            is_required: false,
            started: now,
            download: None,
            failures: 0,
            retry_at: now,
        })
    }
}

impl Bootstrap for FollowerBootstrap {
    fn require(&mut self) {
        self.is_required = true;
    }

    fn advance(&mut self, log: &Arc<Log>, leader_epoch: LeaderEpoch) -> BootstrapStep {
        let tier = &self.tier;
        let pointer = tier.image().tier.pointer(self.key);
        if !pointer.has_records() || log.log_end_offset() >= pointer.end_offset {
            return BootstrapStep::Done;
        }
        let now = Instant::now();
        let downloaded = match self.download.as_mut().map(oneshot::Receiver::try_recv) {
            None if now >= self.retry_at => {
                self.download = Some(start_download(tier, self.key));
                None
            }
            None | Some(Err(TryRecvError::Empty)) => None,
            Some(Err(TryRecvError::Closed)) => Some(Err("the download has stopped".to_owned())),
            Some(Ok(result)) => Some(result),
        };
        match downloaded.map(|state| reset(log, state?, leader_epoch)) {
            None => {}
            Some(Ok(())) => return BootstrapStep::Done,
            Some(Err(cause)) => {
                let error =
                    format!("a follower cannot start at the end of the remote log: {cause}");
                tier.record_error(Some(self.key), &error);
                self.failures = self.failures.saturating_add(1);
                (self.download, self.retry_at) = (None, now + tier.backoff(self.failures));
            }
        }
        pending_step(self.is_required, self.failures > 0, now - self.started)
    }
}

/// Returns whether a follower whose log ends at `log_end` should skip the uploaded records.
fn is_worthwhile(pointer: &ManifestPointer, log_end: Offset, is_empty: bool) -> bool {
    if !pointer.has_records() || log_end >= pointer.end_offset {
        return false;
    }
    // The records of a log that ends before the log start offset are deleted anyway.
    if is_empty || log_end <= pointer.start_offset {
        return true;
    }
    let offsets_from = |from: Offset| u128::from((pointer.end_offset - from).unsigned_abs());
    let saved_bytes =
        u128::from(pointer.size_bytes) * offsets_from(log_end) / offsets_from(pointer.start_offset);
    saved_bytes >= u128::from(SAVED_BYTES_MIN)
}

/// Returns the step of a bootstrap that has not completed after `elapsed`.
fn pending_step(is_required: bool, has_failed: bool, elapsed: Duration) -> BootstrapStep {
    if is_required || !has_failed && elapsed < OPTIONAL_WAIT {
        BootstrapStep::Wait((elapsed / 4).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX))
    } else {
        BootstrapStep::Fetch
    }
}

fn start_download(
    tier: &Arc<Tier>,
    key: PartitionKey,
) -> oneshot::Receiver<Result<RemoteState, String>> {
    let ((mut sender, receiver), own) = (oneshot::channel(), Arc::clone(tier));
    tier.spawn(async move {
        let result = tokio::select! {
            biased;
            () = sender.closed() => return,
            result = download(&own, key) => result,
        };
        let _cancelled = sender.send(result);
    });
    receiver
}

async fn download(tier: &Arc<Tier>, key: PartitionKey) -> Result<RemoteState, String> {
    let _slot = tier.bootstrap_slots.0.acquire().await;
    let pointer = tier.image().tier.pointer(key);
    let id = pointer.manifest.ok_or("the partition no longer has remote segments")?;
    let manifest =
        tier.manifest(key, id, pointer.end_offset).await.map_err(|error| error.to_string())?;
    let (end_offset, epochs) = (pointer.end_offset, manifest.epochs.clone());
    let Some(&segment) = manifest.segments.last() else {
        return Ok(RemoteState { end_offset, epochs, producer_snapshot: None });
    };
    let location = SegmentLocation { topic_id: key.0, partition: key.1, segment };
    let bytes = read_range(tier.bucket(), &location, segment.snapshot_range()).await;
    let bytes = bytes.map_err(|error| error.to_string())?;
    let corrupt = |cause: &dyn std::fmt::Display| {
        let object = segment.id.part_key(key.0, key.1, segment.part_count().saturating_sub(1));
        format!("the producer snapshot in {object} is corrupt: {cause}")
    };
    let file = segment.decode_snapshot(&bytes).map_err(|error| corrupt(&error))?;
    // Only decided transactions are uploaded, and the footers list the aborted ones. After a restore or an unclean
    // election their markers may be lost, so an open transaction would hold back the last stable offset forever.
    let file = snapshot::without_open_transactions(file).map_err(|error| corrupt(&error))?;
    Ok(RemoteState { end_offset, epochs, producer_snapshot: Some(file) })
}

fn reset(log: &Arc<Log>, state: RemoteState, leader_epoch: LeaderEpoch) -> Result<(), String> {
    let job = move |log: LogJob<'_>| {
        let RemoteState { end_offset, epochs, producer_snapshot } = state;
        let previous_end = log.log_end_offset();
        if previous_end >= end_offset {
            return Ok(());
        }
        let reset = log.reset(end_offset, &epochs, producer_snapshot.as_deref(), leader_epoch);
        reset.map_err(|error| error.to_string())?;
        tracing::info!(
            partition = %log.topic_partition(), epoch = leader_epoch.0, end = previous_end.0,
            "Starting the local log at offset {end_offset}: the earlier records are in tiered storage"
        );
        Ok(())
    };
    log.run_job(job).ok_or("the log directory does not respond")?
}

#[cfg(test)]
mod tests;
