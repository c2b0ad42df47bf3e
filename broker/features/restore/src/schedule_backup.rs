//! Uploads copies of the schedule partitions that this broker leads.
//!
//! Each pass adds the new records to the current copy. A new copy begins after a leader change, a failure or a compaction,
//! which may have removed tombstones that the copy lacks. The previous complete copy stays until the one after that begins.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_client::json_api::tier::TierRequest;
use broker_schedule::{BackupCursor, Scheduler};
use broker_tier::backup::schedule::{CopyId, ScheduleKey};
use broker_tier::{LedPartition, PartitionKey, Tier, TierError};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use node_common::memory::defaults;
use protocol_codec::Offset;

use crate::backup::relay::{self, Peers};
use crate::error::RestoreError;
use crate::format;

/// The number of passes after which a new copy begins. It bounds the number of small objects.
const PASSES_MAX: u32 = 1000;

/// The number of partitions that one broker copies or restores at a time.
pub(crate) const CONCURRENT_PARTITIONS_MAX: usize = 4;

/// A copy whose uploads have all succeeded.
struct LogCopy {
    next: ScheduleKey,
    cursor: BackupCursor,
    /// The first dirty offset of the log when the copy began.
    first_dirty_offset: Option<Offset>,
    passes: u32,
}

/// The uploads of one partition.
#[derive(Default)]
struct Uploads {
    copy: Option<LogCopy>,
    /// The lowest sequence of the next copy. A failed upload may still arrive, and must not outrank that copy.
    next_sequence: u64,
}

/// Starts the task that backs up schedule partitions at each `barnabas.tier.backup.interval.ms`. It is a separate task, so
/// that a large partition does not delay the other backups.
pub(crate) fn start_schedule_backups(tier: &Arc<Tier>, scheduler: Arc<Scheduler>, peers: Peers) {
    tier.supervise("schedule backup", move |tier| run(tier, scheduler.clone(), peers.clone()));
}

async fn run(tier: Arc<Tier>, scheduler: Arc<Scheduler>, peers: Peers) {
    let mut copies: BTreeMap<PartitionKey, Uploads> = BTreeMap::new();
    let mut last_owner = None;
    loop {
        tokio::time::sleep(tier.tier_config().backup_interval).await;
        let Some(owner) = tier.backup_owner() else { continue };
        if last_owner.replace(owner) != Some(owner) {
            // The cluster has claimed an empty bucket, which lacks the earlier parts.
            copies.clear();
        }
        let tier = &*tier;
        let scheduler = &*scheduler;
        let peers = &peers;
        let mut uploads = Vec::new();
        for led in led_partitions(tier, scheduler) {
            let mut state = copies.remove(&led.key).unwrap_or_default();
            uploads.push(async move {
                (back_up(tier, scheduler, peers, &led, &mut state).await, led, state)
            });
        }
        copies.clear();
        let mut failure = None;
        let mut uploads = stream::iter(uploads).buffer_unordered(CONCURRENT_PARTITIONS_MAX);
        while let Some((result, led, mut state)) = uploads.next().await {
            match result {
                Ok(copy) => state.copy = Some(copy),
                Err(error) if led.is_active() => {
                    let name = led.log.topic_partition();
                    tier.record_error(
                        None,
                        &*failure.insert(format!("the backup of {name} failed: {error}")),
                    );
                }
                Err(_) => {}
            }
            copies.insert(led.key, state);
        }
        tier.note_schedule_backups(failure);
    }
}

/// Returns the schedule partitions that this broker leads and that have committed records or no records at all.
fn led_partitions(tier: &Tier, scheduler: &Scheduler) -> Vec<LedPartition> {
    let image = tier.image();
    let led = scheduler.partitions().into_iter().filter_map(|partition| {
        let name = partition.topic_partition();
        let topic = image.topics.by_name(&name.topic).filter(|it| image.is_schedule(&it.name))?;
        tier.led_partition(&image, (topic.id, name.partition))
    });
    // A new leader may not know yet that its records are committed.
    let is_known = |led: &LedPartition| {
        led.log.last_stable_offset() > Offset::ZERO || led.log.log_end_offset() == Offset::ZERO
    };
    led.filter(|led| led.is_active() && is_known(led)).collect()
}

async fn back_up(
    tier: &Tier,
    scheduler: &Scheduler,
    peers: &Peers,
    led: &LedPartition,
    uploads: &mut Uploads,
) -> Result<LogCopy, RestoreError> {
    let is_current = |copy: &LogCopy| {
        copy.next.copy.leader_epoch == led.leader_epoch.0
            && copy.first_dirty_offset == led.log.first_dirty_offset()
            && copy.passes < PASSES_MAX
    };
    let mut copy = match uploads.copy.take().filter(is_current) {
        Some(copy) if copy.cursor.end >= led.log.last_stable_offset() => return Ok(copy),
        Some(copy) => copy,
        None => begin(tier, peers, led, uploads.next_sequence).await?,
    };
    // An empty log is uploaded only to replace the copy of a partition that a restore has lost, and that was added again.
    if copy.next.copy.sequence == 0 && led.log.log_end_offset() == Offset::ZERO {
        return Ok(copy);
    }
    copy.passes += 1;
    uploads.next_sequence = copy.next.copy.sequence.saturating_add(1);
    let part_bytes = defaults::SCHEDULE_BACKUP.bytes() / CONCURRENT_PARTITIONS_MAX;
    loop {
        let (batches, is_complete) = copy.cursor.read(scheduler, &led.log, part_bytes).await?;
        let progress = copy.cursor.progress.clone();
        let bytes = tier.blocking(move || format::encode_schedule(&progress, &batches)).await?;
        if !led.is_active() {
            return Err(TierError::NotLeader.into());
        }
        let end_offset = is_complete.then_some(copy.cursor.end.0);
        let key = ScheduleKey { end_offset, ..copy.next }.to_string();
        if let Err(error) = put(tier, &key, bytes.clone()).await {
            let request = relay::store_request(key, &bytes, false);
            relay::call_any::<()>(tier, peers, &request).await.ok_or(error)?;
        }
        copy.next.part += 1;
        if is_complete {
            return Ok(copy);
        }
    }
}

async fn put(tier: &Tier, key: &str, bytes: Bytes) -> Result<(), RestoreError> {
    tier.check_owner()?;
    Ok(tier.bucket().put(key, bytes).await?)
}

/// Deletes all copies except the newest one and the newest complete one, and returns the sequence of the next copy.
///
/// # Errors
/// A request failed, or a later leader has begun a copy.
pub(crate) async fn prune_copies(
    tier: &Tier,
    partition: PartitionKey,
    leader_epoch: i32,
) -> Result<u64, RestoreError> {
    // As for the other backups, the listing precedes the check of the owner.
    let keys = ScheduleKey::list(tier.bucket(), partition).await?;
    tier.verify_owner().await?;
    let (own, later) =
        keys.split_at(keys.partition_point(|key| key.copy.leader_epoch <= leader_epoch));
    if !later.is_empty() {
        // If the leader is still current, these copies are from metadata that was rolled back, and would outrank every
        // new one.
        tier.sync_metadata().await?;
        let image = tier.image();
        let state = image.topics.by_id(&partition.0).and_then(|topic| topic.partition(partition.1));
        if state.is_none_or(|state| state.leader_epoch.0 != leader_epoch) {
            return Err(TierError::NotLeader.into());
        }
    }
    // If this request was delayed, the leader may be uploading the newest copy.
    let kept = [own.last(), ScheduleKey::newest_complete(own).first()].map(|key| Some(key?.copy));
    let obsolete: Vec<String> = keys
        .iter()
        .filter(|key| !kept.contains(&Some(key.copy)))
        .map(ToString::to_string)
        .collect();
    tier.bucket().delete(&obsolete).await?;
    Ok(own.last().map_or(0, |newest| newest.copy.sequence.saturating_add(1)))
}

/// Returns a new copy without parts.
async fn begin(
    tier: &Tier,
    peers: &Peers,
    led: &LedPartition,
    min_sequence: u64,
) -> Result<LogCopy, RestoreError> {
    let (topic_id, partition) = led.key;
    let leader_epoch = led.leader_epoch.0;
    let sequence = match prune_copies(tier, led.key, leader_epoch).await {
        Ok(sequence) => sequence,
        Err(error) => {
            let request = TierRequest::BeginScheduleBackup { topic_id, partition, leader_epoch };
            relay::call_any(tier, peers, &request).await.ok_or(error)?
        }
    };
    let copy = CopyId { leader_epoch, sequence: sequence.max(min_sequence), random: tier.random() };
    Ok(LogCopy {
        next: ScheduleKey { partition: led.key, copy, part: 0, end_offset: None },
        cursor: BackupCursor::new(&led.log),
        first_dirty_offset: led.log.first_dirty_offset(),
        passes: 0,
    })
}
