//! Applies `retention.ms` and `retention.bytes` to the whole log of a tiered partition.
//!
//! The leader only advances the start offset in the metadata. The replicas then delete their local segments, the
//! uploader commits a shorter manifest, and garbage collection deletes the objects.
//!
//! Each pass first treats the remote data as one segment, which needs no manifest. Expired data is therefore deleted
//! from the local disk also if the bucket becomes unreachable, even if it was never uploaded. Only the manifest
//! tells when the remote records arrived, so without it they count as no older than the next local segment.
//!
//! The configs of a cluster that has started from old disks may be outdated, and a reclaim keeps its start offsets. Retention
//! therefore waits for that reclaim. It also waits for the first check of the bucket's owner, unless the leader's disk is full.

mod policy;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::command::{AdvanceStartOffsets, StartAdvance, TIER_PARTITIONS_MAX};
use controller::features::tier::image::ManifestPointer;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use protocol_codec::{ErrorCode, Offset};
use storage::remote::Manifest;
use storage::retention::{RetentionInputs, age_start_ms};
use storage::{Log, tiering};
use tokio::time::{Instant, sleep, timeout_at};

use self::policy::{Expiry, Limits, Span};
use crate::error::TierError;
use crate::invariants::check_start_offset;
use crate::leadership::LedPartition;
use crate::owner::OwnerState;
use crate::{PartitionKey, Tier};

/// The maximum number of manifests that a pass downloads at a time.
const DOWNLOADS_MAX: usize = 16;

/// How long a pass waits for manifests. The next pass continues with the remaining partitions.
const DOWNLOAD_TIME_MAX: Duration = Duration::from_secs(5);

/// Everything except the time that the result of a check depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Inputs {
    pointer: ManifestPointer,
    limits: Limits,
    /// `None` if appends cannot change the result.
    high_watermark: Option<Offset>,
}

/// The partitions in which nothing had expired, with the time after which that changes.
type Checked = BTreeMap<PartitionKey, (Inputs, i64)>;

/// A partition that a pass checks.
#[derive(Clone, Debug)]
struct Candidate {
    partition: LedPartition,
    inputs: Inputs,
}

/// Runs a pass every `remote.log.manager.task.interval.ms`.
pub(crate) async fn run(tier: Arc<Tier>) {
    let mut checked = Checked::new();
    loop {
        sleep(tier.tier_config().task_interval).await;
        let mut pass = Pass { tier: &tier, checked: &mut checked, advances: Vec::new() };
        let remote = pass.check_without_manifests().await;
        pass.submit().await;
        pass.check_with_manifests(remote).await;
        pass.submit().await;
    }
}

struct Pass<'a> {
    tier: &'a Arc<Tier>,
    checked: &'a mut Checked,
    advances: Vec<StartAdvance>,
}

impl Pass<'_> {
    /// Returns the partitions that have changed since their last check, or whose oldest segment has expired since.
    fn candidates(&mut self) -> Vec<Candidate> {
        let led = self.tier.led_partitions();
        let image = self.tier.image();
        self.checked.retain(|key, _| led.binary_search_by_key(key, |p| p.key).is_ok());
        let now_ms = self.tier.wall_ms();
        let owner = self.tier.owner_state();
        let is_paused = |log: &Log| match owner {
            // A reclaim fences its own cluster until its last step.
            OwnerState::RolledBack(_) | OwnerState::Fenced { .. } => true,
            OwnerState::Unverified(_) => {
                image.tier.writing_owner().is_some() && !log.dir().is_full()
            }
            _ => false,
        };
        let candidate = |partition: LedPartition| {
            (!is_paused(&partition.log)).then_some(())?;
            let limits = Limits::from_config(&partition.log.config())?;
            let pointer = image.tier.pointer(partition.key);
            let depends_on_appends = limits.bytes.is_some() || !pointer.has_records();
            let high_watermark = depends_on_appends.then(|| partition.log.high_watermark());
            let inputs = Inputs { pointer, limits, high_watermark };
            let last = self.checked.get(&partition.key);
            let is_current =
                last.is_some_and(|(last, due_ms)| *last == inputs && now_ms <= *due_ms);
            (!is_current).then_some(Candidate { partition, inputs })
        };
        led.into_iter().filter_map(candidate).collect()
    }

    /// Checks all candidates, and returns those that need their manifest for an exact result.
    async fn check_without_manifests(&mut self) -> Vec<Candidate> {
        let mut remote = Vec::new();
        for candidate in self.candidates() {
            match check(self.tier, candidate.clone(), None).await {
                Ok(Some(Expiry::NotBefore(_))) if candidate.inputs.pointer.has_records() => {
                    remote.push(candidate);
                }
                result => self.apply(&candidate, result),
            }
        }
        remote
    }

    async fn check_with_manifests(&mut self, mut candidates: Vec<Candidate>) {
        // Partitions whose manifest never arrives must not delay the same other partitions in every pass.
        let first = self.tier.random() % candidates.len().max(1) as u64;
        candidates.rotate_left(first as usize);
        let deadline = Instant::now() + DOWNLOAD_TIME_MAX;
        let mut running = FuturesUnordered::new();
        while Instant::now() < deadline {
            while running.len() < DOWNLOADS_MAX
                && let Some(candidate) = candidates.pop()
            {
                running.push(download_and_check(self.tier.clone(), candidate));
            }
            let Ok(Some((candidate, result))) = timeout_at(deadline, running.next()).await else {
                return;
            };
            self.apply(&candidate, result);
        }
    }

    fn apply(&mut self, candidate: &Candidate, result: Result<Option<Expiry>, TierError>) {
        let LedPartition { key, leader_epoch, .. } = candidate.partition;
        match result {
            Ok(Some(Expiry::Before(start_offset))) => {
                self.advances.push(StartAdvance { partition: key, leader_epoch, start_offset });
            }
            Ok(Some(Expiry::NotBefore(due_ms))) => {
                self.checked.insert(key, (candidate.inputs, due_ms));
            }
            Ok(None) => {}
            // Only a commit would clear an error of the partition, and an idle partition has none.
            Err(error) => {
                let name = candidate.partition.log.topic_partition();
                self.tier.record_error(None, &format!("retention of {name} failed: {error}"));
            }
        }
    }

    /// Sends the new start offsets to the controller. The next pass repeats those that fail.
    async fn submit(&mut self) {
        for advances in std::mem::take(&mut self.advances).chunks(TIER_PARTITIONS_MAX) {
            let results =
                match self.tier.controller().submit(AdvanceStartOffsets(advances.to_vec())).await {
                    Ok(results) => results,
                    Err(error) => return self.tier.record_error(None, &TierError::from(error)),
                };
            for (advance, result) in advances.iter().zip(results) {
                let key = advance.partition;
                let start_offset = advance.start_offset;
                match result {
                    Ok(()) => tracing::info!(
                        topic_id = %key.0, partition = key.1, %start_offset,
                        "Advanced the log start offset of a tiered partition because of retention"
                    ),
                    Err(error) if error.code == ErrorCode::FencedLeaderEpoch => {}
                    Err(error) => self.tier.record_error(None, &TierError::Rejected(error)),
                }
            }
        }
    }
}

async fn download_and_check(
    tier: Arc<Tier>,
    candidate: Candidate,
) -> (Candidate, Result<Option<Expiry>, TierError>) {
    let Some(id) = candidate.inputs.pointer.manifest else { return (candidate, Ok(None)) };
    let end_offset = candidate.inputs.pointer.end_offset;
    let result = match tier.manifest(candidate.partition.key, id, end_offset).await {
        Ok(manifest) => check(&tier, candidate.clone(), Some(manifest)).await,
        Err(error) => Err(error),
    };
    (candidate, result)
}

/// Applies the limits to the remote and local segments. Returns `None` if the check has to wait for the next pass.
async fn check(
    tier: &Tier,
    candidate: Candidate,
    manifest: Option<Arc<Manifest>>,
) -> Result<Option<Expiry>, TierError> {
    let RetentionInputs { now, arrival_limits, .. } =
        tier.logs().retention_inputs(&candidate.partition.log, tier.now());
    tier.blocking(move || {
        let Candidate { partition, inputs: Inputs { pointer, limits, .. } } = candidate;
        let log = &partition.log;
        if !partition.is_active() {
            return Ok(None);
        }
        let high_watermark = log.high_watermark();
        let start_ms = |end_offset, timestamp_ms, arrival_ms| {
            let limit_ms = arrival_limits.before(end_offset).or(limits.ms).unwrap_or(-1);
            age_start_ms(timestamp_ms, arrival_ms, limit_ms, now)
        };
        let local = tiering::local_segments(log).map_err(TierError::log)?;
        let next = local.iter().find(|segment| segment.end_offset >= pointer.end_offset);
        let arrival_max_ms = next.map_or(i64::MAX, |segment| segment.modified_ms);
        let mut spans = remote_spans(&pointer, manifest.as_deref(), arrival_max_ms, start_ms);
        for segment in local {
            let end_offset = segment.end_offset;
            let timestamp_ms =
                start_ms(end_offset, segment.largest_timestamp_ms, segment.modified_ms);
            let mut size = segment.size;
            if end_offset <= pointer.end_offset {
                continue;
            }
            if segment.base_offset < pointer.end_offset && pointer.has_records() {
                // The replica that uploaded the beginning of this segment rolled at another offset.
                let size_from = |offset| tiering::size_from(log, offset).map_err(TierError::log);
                let later = size_from(end_offset)?;
                size = size.min(size_from(pointer.end_offset)?.saturating_sub(later));
            }
            spans.push(Span { end_offset, size, timestamp_ms });
        }
        // After a newer commit, local retention may have deleted segments that `pointer` does not cover.
        let is_current = log.remote().is_none_or(|remote| remote.end_offset == pointer.end_offset);
        let expiry = is_current.then(|| limits.apply(&spans, high_watermark, now));
        if let Some(Expiry::Before(start_offset)) = expiry {
            check_start_offset(log.topic_partition(), start_offset, high_watermark)?;
        }
        Ok(expiry)
    })
    .await
}

/// Returns the remote segments that have records in the log. Without a manifest, they form one span, which
/// arrived by `arrival_max_ms`. `start_ms` maps a segment's end offset, timestamp and arrival to the time from which it ages.
fn remote_spans(
    pointer: &ManifestPointer,
    manifest: Option<&Manifest>,
    arrival_max_ms: i64,
    start_ms: impl Fn(Offset, i64, i64) -> i64,
) -> Vec<Span> {
    let Some(manifest) = manifest else {
        let all = Span {
            end_offset: pointer.end_offset,
            size: pointer.size_bytes,
            timestamp_ms: pointer.max_timestamp_ms.max(arrival_max_ms),
        };
        return pointer.has_records().then_some(all).into_iter().collect();
    };
    let segments = manifest.segments_from(pointer.start_offset).iter();
    segments
        .map(|segment| Span {
            end_offset: segment.end_offset,
            size: segment.size,
            timestamp_ms: start_ms(
                segment.end_offset,
                segment.retention_timestamp_ms(),
                segment.modified_ms,
            ),
        })
        .collect()
}
