//! Restores the pending records of schedule topics.
//!
//! The leader of each partition replays its backup, so that leader epochs keep two attempts from interleaving. It delivers
//! nothing until the restore has ended, and the restore waits for all leaders.

use std::sync::Arc;
use std::time::Duration;

use broker_bucket::Bucket;
use broker_client::json_api::tier::{RestoreReport, TierRequest};
use broker_schedule::format::Progress;
use broker_schedule::{BeforeDelivery, Host, Replay, SchedulePartition, Scheduler};
use broker_tier::backup::schedule::ScheduleKey;
use broker_tier::{PartitionKey, Tier};
use bytes::Bytes;
use controller::MetadataImage;
use protocol_codec::{LeaderEpoch, Offset};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use crate::error::RestoreError;
use crate::format;
use crate::node::Node;
use crate::schedule_backup::CONCURRENT_PARTITIONS_MAX;

/// The restore fails if a partition has only errors for this long.
const ERROR_TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Bounds the memory of the replays on this broker.
static REPLAYS: Semaphore = Semaphore::const_new(CONCURRENT_PARTITIONS_MAX);

/// Returns the step that restores a schedule partition, and holds back its delivery while a restore is in progress.
pub fn restore_schedules(tier: Arc<Tier>) -> BeforeDelivery {
    Box::new(move |leader, partition| {
        let tier = tier.clone();
        Box::pin(async move {
            restore_schedule(&tier, &leader, &partition, leader.key(), leader.epoch()).await;
        })
    })
}

/// Returns once no restore is in progress. Until then, it restores a partition that this broker leads in `epoch`, and
/// retries after every error.
async fn restore_schedule(
    tier: &Tier,
    host: &impl Host,
    partition: &SchedulePartition,
    key: PartitionKey,
    epoch: LeaderEpoch,
) {
    let mut is_restored = false;
    let mut failures = 0_u32;
    loop {
        // In this order, `end` includes no record of a client if the image still shows the restore.
        let end = partition.log().log_end_offset();
        let image = tier.image();
        let state = image.topics.by_id(&key.0).and_then(|topic| topic.partition(key.1));
        // Replicas apply a change before its image is published.
        let is_current = state.is_some_and(|state| state.leader_epoch >= epoch);
        if is_current && image.tier.restoring.is_none() {
            return partition.set_restored(Ok(false));
        }
        if is_current && !is_restored {
            let result = replay(tier.bucket(), host, partition, key, end).await;
            is_restored = result.is_ok();
            partition.set_restored(result.map(|()| true).map_err(|error| error.to_string()));
            if !is_restored {
                failures = failures.saturating_add(1);
                sleep(tier.backoff(failures)).await;
            }
        } else if tier.controller().wait_for_applied(image.last_applied.index + 1).await.is_err() {
            // The node is shutting down.
            std::future::pending::<()>().await;
        }
    }
}

async fn replay(
    bucket: &Bucket,
    host: &impl Host,
    partition: &SchedulePartition,
    key: PartitionKey,
    end: Offset,
) -> Result<(), RestoreError> {
    if Replay::confirm(host, partition.log(), end).await? {
        return Ok(());
    }
    let _permit = REPLAYS.acquire().await;
    let keys = ScheduleKey::list(bucket, key).await?;
    let parts = ScheduleKey::newest_complete(&keys);
    let Some(last) = parts.last() else { return Ok(()) };
    if end > Offset::ZERO {
        // An object that stays unreadable must not make each attempt append the earlier parts again.
        for part in parts {
            download(bucket, part).await?;
        }
    }
    let progress = download(bucket, last).await?.0;
    let replay = Replay { progress, epoch: LeaderEpoch(last.copy.leader_epoch) };
    for part in parts {
        let batches = download(bucket, part).await?.1;
        replay.append(host, partition, batches).await?;
        partition.set_restored(Ok(false));
    }
    Ok(replay.finish(host).await?)
}

async fn download(bucket: &Bucket, key: &ScheduleKey) -> Result<(Progress, Bytes), RestoreError> {
    let key = key.to_string();
    format::decode_schedule(&key, &bucket.get(&key).await?)
}

/// Returns whether this broker, as the leader, has committed the backup of a schedule partition.
///
/// # Errors
/// The reason that the last attempt has failed, or that this broker does not lead the partition.
pub(crate) fn is_schedule_restored(
    scheduler: &Scheduler,
    topic: &str,
    index: i32,
) -> Result<bool, String> {
    let found = scheduler.partitions().into_iter().find(|partition| {
        let name = partition.topic_partition();
        *name.topic == *topic && name.partition == index
    });
    let status = found.ok_or("its leader has changed")?.status();
    status.error.map_or(Ok(status.is_loaded), Err)
}

/// Waits until the leaders have restored all schedule topics of the report.
pub(crate) async fn wait(node: &Node<'_>, report: &RestoreReport) -> Result<(), RestoreError> {
    for topic in &report.topics {
        let count = if topic.is_schedule { topic.partitions } else { 0 };
        for index in (0..).take(count) {
            let mut deadline = Instant::now() + ERROR_TIMEOUT;
            loop {
                match query_leader(node, &topic.name, index).await {
                    Ok(true) => break,
                    Ok(false) => deadline = Instant::now() + ERROR_TIMEOUT,
                    Err(reason) if Instant::now() >= deadline => {
                        let partition = format!("{}-{index}", topic.name);
                        return Err(RestoreError::Schedule { partition, reason });
                    }
                    Err(_) => {}
                }
                sleep(POLL_INTERVAL).await;
            }
        }
    }
    Ok(())
}

async fn query_leader(node: &Node<'_>, topic: &str, partition: i32) -> Result<bool, String> {
    let leader =
        node.tier.image().topics.by_name(topic).and_then(|it| it.partition(partition)?.leader);
    let id = leader.ok_or("it has no leader")?;
    if id == node.tier.node_id() {
        return is_schedule_restored(node.scheduler, topic, partition);
    }
    node.query(id, &TierRequest::IsScheduleRestored { topic: topic.to_owned(), partition }).await
}

/// Removes the offsets that the backups of schedule partitions cover from the losses in `report`.
pub(crate) async fn correct_losses(
    bucket: &Bucket,
    backup: &MetadataImage,
    report: &mut RestoreReport,
) -> Result<(), RestoreError> {
    for lost in &mut report.lost {
        if let Some(topic) = backup.topics.by_name(&lost.topic)
            && backup.is_schedule(&topic.name)
        {
            let keys = ScheduleKey::list(bucket, (topic.id, lost.partition)).await?;
            lost.start_offset = ScheduleKey::newest_complete(&keys)
                .last()
                .and_then(|key| key.end_offset)
                .unwrap_or(0);
        }
    }
    report.lost.retain(|lost| lost.start_offset < lost.end_offset);
    Ok(())
}
