//! Uploads copies of the schedule partitions that this broker leads.
//!
//! Each pass adds the new records to the current copy. A new copy begins after a leader change, a failure or a compaction,
//! which may have removed tombstones that the copy lacks. The previous complete copy stays until the one after that begins.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_schedule::{BackupCursor, Scheduler};
use broker_tier::backup::schedule::{CopyId, ScheduleKey};
use broker_tier::{LedPartition, PartitionKey, Tier, TierError};
use futures_util::{StreamExt as _, stream};
use protocol_codec::Offset;

use crate::error::RestoreError;
use crate::format;

/// The size at which a part ends.
const PART_BYTES: usize = 8 << 20;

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

/// Starts the task that backs up schedule partitions at each `barnabas.tier.backup.interval.ms`. It is a separate task, so
/// that a large partition does not delay the other backups.
pub(crate) fn start_schedule_backups(tier: &Arc<Tier>, scheduler: Arc<Scheduler>) {
    tier.supervise("schedule backup", move |tier| run(tier, scheduler.clone()));
}

async fn run(tier: Arc<Tier>, scheduler: Arc<Scheduler>) {
    let mut copies: BTreeMap<PartitionKey, LogCopy> = BTreeMap::new();
    let mut last_owner = None;
    loop {
        tokio::time::sleep(tier.tier_config().backup_interval).await;
        let Some(owner) = tier.image().tier.writing_owner() else { continue };
        if last_owner.replace(owner) != Some(owner) {
            // The cluster has claimed an empty bucket, which lacks the earlier parts.
            copies.clear();
        }
        let (tier, scheduler, mut uploads) = (&*tier, &*scheduler, Vec::new());
        for led in led_partitions(tier, scheduler) {
            let copy = copies.remove(&led.key);
            uploads.push(async move { (back_up(tier, scheduler, &led, copy).await, led) });
        }
        copies.clear();
        let mut failure = None;
        let mut uploads = stream::iter(uploads).buffer_unordered(CONCURRENT_PARTITIONS_MAX);
        while let Some((result, led)) = uploads.next().await {
            match result {
                Ok(copy) => _ = copies.insert(led.key, copy),
                Err(error) if led.is_active() => {
                    let name = led.log.topic_partition();
                    tier.record_error(
                        None,
                        &*failure.insert(format!("the backup of {name} failed: {error}")),
                    );
                }
                Err(_) => {}
            }
        }
        tier.note_schedule_backups(failure);
    }
}

/// Returns the schedule partitions that this broker leads and that have committed records.
fn led_partitions(tier: &Tier, scheduler: &Scheduler) -> Vec<LedPartition> {
    let image = tier.image();
    let led = scheduler.partitions().into_iter().filter_map(|partition| {
        let name = partition.topic_partition();
        let topic = image.topics.by_name(&name.topic).filter(|it| image.is_schedule(&it.name))?;
        tier.led_partition(&image, (topic.id, name.partition))
    });
    led.filter(|led| led.is_active() && led.log.last_stable_offset() > Offset::ZERO).collect()
}

async fn back_up(
    tier: &Tier,
    scheduler: &Scheduler,
    led: &LedPartition,
    copy: Option<LogCopy>,
) -> Result<LogCopy, RestoreError> {
    let is_current = |copy: &LogCopy| {
        copy.next.copy.leader_epoch == led.leader_epoch.0
            && copy.first_dirty_offset == led.log.first_dirty_offset()
            && copy.passes < PASSES_MAX
    };
    let mut copy = match copy.filter(is_current) {
        Some(copy) if copy.cursor.end >= led.log.last_stable_offset() => return Ok(copy),
        Some(copy) => copy,
        None => begin(tier, led).await?,
    };
    copy.passes += 1;
    loop {
        let (batches, is_complete) = copy.cursor.read(scheduler, &led.log, PART_BYTES).await?;
        let progress = copy.cursor.progress.clone();
        let bytes = tier.blocking(move || format::encode_schedule(&progress, &batches)).await?;
        tier.check_owner()?;
        if !led.is_active() {
            return Err(TierError::NotLeader.into());
        }
        let end_offset = if is_complete { copy.cursor.end.0 } else { 0 };
        tier.bucket().put(&ScheduleKey { end_offset, ..copy.next }.to_string(), bytes).await?;
        copy.next.part += 1;
        if is_complete {
            return Ok(copy);
        }
    }
}

/// Deletes all copies except the newest complete one, and returns a new one without parts.
async fn begin(tier: &Tier, led: &LedPartition) -> Result<LogCopy, RestoreError> {
    // As for the other backups, the listing precedes the check of the owner.
    let keys = ScheduleKey::list(tier.bucket(), led.key).await?;
    tier.verify_owner().await?;
    let (leader_epoch, newest) = (led.leader_epoch.0, keys.last().map(|key| key.copy));
    if newest.is_some_and(|newest| newest.leader_epoch > leader_epoch) {
        return Err(TierError::NotLeader.into());
    }
    let kept = ScheduleKey::newest_complete(&keys).first().map(|key| key.copy);
    let obsolete: Vec<String> =
        keys.iter().filter(|key| Some(key.copy) != kept).map(ToString::to_string).collect();
    if !obsolete.is_empty() {
        tier.bucket().delete(&obsolete).await?;
    }
    let sequence = newest.map_or(0, |newest| newest.sequence.saturating_add(1));
    let copy = CopyId { leader_epoch, sequence, random: tier.random() };
    Ok(LogCopy {
        next: ScheduleKey { partition: led.key, copy, part: 0, end_offset: 0 },
        cursor: BackupCursor::new(&led.log),
        first_dirty_offset: led.log.first_dirty_offset(),
        passes: 0,
    })
}
