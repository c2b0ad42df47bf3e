//! Starts a replica's log at the end of a remote segment, with the leader epochs and the producer state of the bucket.
//!
//! The replica downloads the manifest and the producer snapshot of that segment, and resets its log to
//! their state. The download runs in its own task. The fetcher calls [`Bootstrap::advance`] between two
//! fetches, so no response to an earlier fetch offset can follow the reset.
//!
//! A bootstrap is *required* after `OFFSET_MOVED_TO_TIERED_STORAGE`, and for a new leader whose log does not continue the
//! bucket or lacks its producers. A follower uses the first segment that reaches its leader's local log, because disabling
//! tiering keeps only the local records. A leader uses the last one.
//!
//! With `follower.fetch.last.tiered.offset.enable` (KIP-1023), a follower uses the last one too. A bootstrap is then
//! *optional* for an out-of-sync follower that is empty or far behind, which fetches from the leader while the object store
//! is slow or unavailable.
//!
//! Transactions that are open in the snapshot stay open. A follower fetches their markers, and a leader writes them.
//!
//! Invariant: the reset of a follower only increases the log end offset, so it removes no record that the bucket lacks.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use broker_replication::remote_log::{Bootstrap, BootstrapRole, BootstrapStep, RemoteLog};
use bytes::Bytes;
use controller::features::tier::image::ManifestPointer;
use protocol_codec::{LeaderEpoch, Offset};
use storage::leader_epoch_cache::EpochEntry;
use storage::{Log, LogJob, UploadedTransaction, tiering, truncation};
use tokio::sync::Semaphore;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::{Instant, sleep};

use crate::error::TierError;
use crate::read::{SegmentLocation, read_producers};
use crate::{PartitionKey, Tier};

/// A follower that has records is bootstrapped only if that saves about this many bytes. Copying fewer takes about a
/// second, and keeps its local records.
const SAVED_BYTES_MIN: u64 = 64 << 20;

/// How long an optional bootstrap delays the first fetch.
const OPTIONAL_WAIT: Duration = Duration::from_secs(2);

/// The bounds of the time between two checks of a download.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The time between two checks whether a restore has aborted the open transactions.
const RESTORE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The maximum number of concurrent downloads on one broker.
const DOWNLOADS_MAX: usize = 64;

const NO_RESPONSE: &str = "the log directory does not respond";

/// Limits the concurrent downloads of all bootstraps.
#[derive(Debug)]
pub(crate) struct DownloadSlots(Semaphore);

impl Default for DownloadSlots {
    fn default() -> Self {
        Self(Semaphore::new(DOWNLOADS_MAX))
    }
}

/// The bootstrap of one replica. Dropping it cancels the download.
#[derive(Debug)]
struct ReplicaBootstrap {
    tier: Arc<Tier>,
    key: PartitionKey,
    /// `None` while the bootstrap is optional.
    required_by: Option<BootstrapRole>,
    started: Instant,
    download: Option<oneshot::Receiver<Result<RemoteState, String>>>,
    failures: u32,
    retry_at: Instant,
}

/// The state of a log at the end of a remote segment.
#[derive(Debug)]
struct RemoteState {
    end_offset: Offset,
    epochs: Vec<EpochEntry>,
    /// `None` if compaction has removed all remote segments.
    producer_snapshot: Option<Bytes>,
    open_transactions: Vec<UploadedTransaction>,
    /// The error of a missing or corrupt object. The other fields then lack its contents.
    damage: Option<String>,
}

impl RemoteLog for Tier {
    fn should_skip(&self, key: PartitionKey, log: &Log) -> bool {
        self.tier_config().followers_skip_uploads
            && is_worthwhile(&self.image().tier.pointer(key), log.log_end_offset(), log.size() == 0)
    }

    fn bootstrap(self: Arc<Self>, key: PartitionKey) -> Box<dyn Bootstrap> {
        let now = Instant::now();
        Box::new(ReplicaBootstrap {
            tier: self,
            key,
            required_by: None,
            started: now,
            download: None,
            failures: 0,
            retry_at: now,
        })
    }
}

impl Bootstrap for ReplicaBootstrap {
    fn require(&mut self, role: BootstrapRole) {
        self.required_by = Some(role);
    }

    fn advance(&mut self, log: &Arc<Log>, leader_epoch: LeaderEpoch) -> BootstrapStep {
        let tier = &self.tier;
        let pointer = tier.image().tier.pointer(self.key);
        let is_leader = self.required_by == Some(BootstrapRole::Leader);
        if !is_leader && (!pointer.has_records() || log.log_end_offset() >= pointer.end_offset) {
            return BootstrapStep::Done;
        }
        // The log can be ahead of the image.
        let is_current =
            !is_leader || log.remote().is_some_and(|it| it.end_offset == pointer.end_offset);
        let now = Instant::now();
        let downloaded = match self.download.as_mut().map(oneshot::Receiver::try_recv) {
            None if now >= self.retry_at && is_current => {
                self.download = Some(start_download(tier, self.key, self.earliest_start()));
                None
            }
            None | Some(Err(TryRecvError::Empty)) => None,
            Some(Err(TryRecvError::Closed)) => Some(Err("the download has stopped".to_owned())),
            Some(Ok(result)) => Some(result),
        };
        let apply = |state: RemoteState| {
            if is_leader {
                self.start_leader(log, state, leader_epoch)
            } else {
                start_follower(log, state, leader_epoch)
            }
        };
        match downloaded.map(|state| state.and_then(apply)) {
            None => {}
            Some(Ok(())) => return BootstrapStep::Done,
            Some(Err(cause)) => {
                let replica = if is_leader { "the new leader" } else { "a follower" };
                let error = format!("{replica} cannot start at the end of the remote log: {cause}");
                tier.record_error(Some(self.key), &error);
                self.failures = self.failures.saturating_add(1);
                self.download = None;
                self.retry_at = now + tier.backoff(self.failures);
            }
        }
        pending_step(self.required_by.is_some(), self.failures > 0, now - self.started)
    }
}

impl ReplicaBootstrap {
    /// Returns the lowest offset at which the log may start, or `Offset::MAX` for the committed end offset.
    fn earliest_start(&self) -> Offset {
        let skips_uploads = self.tier.tier_config().followers_skip_uploads;
        match self.required_by {
            Some(BootstrapRole::Follower(leader_start)) if !skips_uploads => leader_start,
            _ => Offset::MAX,
        }
    }

    /// Resets the log if it does not continue the bucket, and ends the uploaded transactions.
    fn start_leader(
        &self,
        log: &Arc<Log>,
        state: RemoteState,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), String> {
        if let Some(damage) = &state.damage {
            // Waiting would be permanent, because only a leader can delete the affected records or upload later ones.
            let error =
                format!("the new leader starts without the producer state in the bucket: {damage}");
            self.tier.record_error(Some(self.key), &error);
        } else {
            self.tier.activity.lock().clear_error(self.key);
        }
        let now_ms = self.tier.wall_ms();
        let job = move |log: LogJob<'_>| -> Result<(), String> {
            // A hung disk can delay this job until tiering is disabled, or until a later leader has uploaded records.
            let range = log.remote().filter(|range| {
                range.end_offset == state.end_offset && range.commit_epoch <= Some(leader_epoch)
            });
            let range = range.ok_or("the remote log has changed")?;
            if tiering::check_remote(&log, &range).map_err(|error| error.to_string())?.needs_reset()
            {
                reset(log, &state, leader_epoch)?;
            }
            end_transactions(log, &state, leader_epoch, now_ms).map_err(|error| error.to_string())
        };
        log.run_job(job).ok_or(NO_RESPONSE)?
    }
}

/// Completes the producer state of a new leader, and ends the uploaded transactions with their outcomes in the bucket.
fn end_transactions(
    log: LogJob<'_>,
    state: &RemoteState,
    leader_epoch: LeaderEpoch,
    now_ms: i64,
) -> Result<(), Box<dyn Error>> {
    let end_offset = state.end_offset;
    let open = &state.open_transactions;
    // This comes first, because it can remove the only local snapshot.
    tiering::truncate_contradicting_markers(log, end_offset, open, leader_epoch)?;
    if let Some(snapshot) = &state.producer_snapshot {
        tiering::restore_producers(&log, end_offset, snapshot)?;
    }
    Ok(tiering::restore_markers(log, end_offset, open, leader_epoch, now_ms)?)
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
    from: Offset,
) -> oneshot::Receiver<Result<RemoteState, String>> {
    let (mut sender, receiver) = oneshot::channel();
    let own = Arc::clone(tier);
    tier.spawn(async move {
        let result = tokio::select! {
            biased;
            () = sender.closed() => return,
            result = download(&own, key, from) => result,
        };
        let _cancelled = sender.send(result);
    });
    receiver
}

async fn download(
    tier: &Arc<Tier>,
    key: PartitionKey,
    from: Offset,
) -> Result<RemoteState, String> {
    let slot = tier.bootstrap_slots.0.acquire().await;
    let mut state = read_state(tier, key, from).await?;
    if state.damage.is_some() {
        tier.check_owner_marker().await?;
    }
    drop(slot);
    // A restore aborts the open transactions in a step that follows the creation of their topic.
    loop {
        let image = tier.image();
        let mut aborted = Vec::new();
        image.tier.add_aborted(key, state.end_offset - 1..state.end_offset, &mut aborted);
        for open in &mut state.open_transactions {
            open.is_committed &= aborted.iter().all(|txn| txn.producer_id != open.producer_id);
        }
        if image.tier.restoring.is_none()
            || state.open_transactions.iter().all(|it| !it.is_committed)
        {
            return Ok(state);
        }
        sleep(RESTORE_POLL_INTERVAL).await;
    }
}

/// Returns the end offset and the producer snapshot of the last remote segment, if there is one.
pub(crate) async fn last_producer_snapshot(
    tier: &Arc<Tier>,
    key: PartitionKey,
) -> Result<Option<(Offset, Bytes)>, String> {
    let state = read_state(tier, key, Offset::MAX).await?;
    state.damage.map_or(Ok(Some(state.end_offset).zip(state.producer_snapshot)), Err)
}

/// Reads the state after the first intact segment that ends at or after `from`, or after the last segment.
async fn read_state(
    tier: &Arc<Tier>,
    key: PartitionKey,
    from: Offset,
) -> Result<RemoteState, String> {
    let pointer = tier.image().tier.pointer(key);
    let id = pointer.manifest.ok_or("the partition no longer has remote segments")?;
    let end_offset = pointer.end_offset;
    // This entry makes a follower that has another epoch there truncate below the committed end offset.
    let last = pointer.last_epoch.map(|epoch| EpochEntry { epoch, start_offset: end_offset - 1 });
    let mut state = RemoteState {
        end_offset,
        epochs: Vec::from_iter(last),
        producer_snapshot: None,
        open_transactions: Vec::new(),
        damage: None,
    };
    let manifest = match tier.manifest(key, id, end_offset).await {
        Ok(manifest) => manifest,
        Err(error) if error.is_not_found() || matches!(error, TierError::Corrupt { .. }) => {
            return Ok(RemoteState { damage: Some(error.to_string()), ..state });
        }
        Err(error) => return Err(error.to_string()),
    };
    state.epochs.clone_from(&manifest.epochs);
    for &segment in manifest.segments_from(from.min(end_offset) - 1) {
        let location = SegmentLocation { topic_id: key.0, partition: key.1, segment };
        match read_producers(tier.bucket(), &location).await {
            Ok((snapshot, open_transactions)) => {
                return Ok(RemoteState {
                    end_offset: segment.end_offset,
                    epochs: state.epochs,
                    producer_snapshot: Some(snapshot),
                    open_transactions,
                    damage: None,
                });
            }
            Err(error) if error.is_transient() => return Err(error.to_string()),
            Err(error) => state.damage = Some(error.to_string()),
        }
    }
    Ok(state)
}

/// Resets the log, unless it has reached the end offset in the meantime.
fn start_follower(
    log: &Arc<Log>,
    state: RemoteState,
    leader_epoch: LeaderEpoch,
) -> Result<(), String> {
    if let Some(damage) = state.damage {
        return Err(damage);
    }
    let job = move |log: LogJob<'_>| {
        if log.log_end_offset() < state.end_offset {
            reset(log, &state, leader_epoch)
        } else {
            Ok(())
        }
    };
    log.run_job(job).ok_or(NO_RESPONSE)?
}

fn reset(log: LogJob<'_>, state: &RemoteState, leader_epoch: LeaderEpoch) -> Result<(), String> {
    let RemoteState { end_offset, epochs, producer_snapshot, .. } = state;
    let previous_end = log.log_end_offset();
    let reset =
        truncation::reset(log, *end_offset, epochs, producer_snapshot.as_deref(), leader_epoch);
    reset.map_err(|error| error.to_string())?;
    tracing::info!(
        partition = %log.topic_partition(), epoch = leader_epoch.0, end = previous_end.0,
        "Starting the local log at offset {end_offset}: the earlier records are in tiered storage"
    );
    Ok(())
}

#[cfg(test)]
mod tests;
