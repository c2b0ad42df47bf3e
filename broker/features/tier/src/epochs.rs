//! Restores the leader epochs of remote records on a leader that has lost its `leader-epoch-checkpoint`.
//!
//! This is not a job of the uploader, because followers also need the epochs while the cluster must not write to the bucket.

use std::sync::Arc;

use storage::tiering;
use tokio::time::sleep;

use crate::Tier;
use crate::error::TierError;
use crate::leadership::LedPartition;

/// Checks the led partitions periodically. An intact log costs no I/O.
pub(crate) async fn run(tier: Arc<Tier>) {
    loop {
        for partition in tier.led_partitions() {
            if tiering::lacks_remote_epochs(&partition.log) && partition.is_active() {
                restore(&tier, &partition).await;
            }
        }
        sleep(tier.tier_config().task_interval).await;
    }
}

async fn restore(tier: &Arc<Tier>, partition: &LedPartition) {
    let key = partition.key;
    let log = &partition.log;
    let pointer = tier.image().tier.pointer(key);
    let Some(id) = pointer.manifest else { return };
    match tier.manifest(key, id, pointer.end_offset).await {
        Ok(manifest) => {
            log.restore_remote_epochs(&manifest.epochs, partition.leader_epoch);
            tier.activity.lock().clear_error(key);
        }
        Err(error) => {
            let message = format!("cannot restore the leader epochs of remote records: {error}");
            tier.record_error(Some(key), &message);
            let is_damaged = error.is_not_found() || matches!(error, TierError::Corrupt { .. });
            let is_current = tier.image().tier.pointer(key) == pointer;
            if is_damaged && is_current && tier.check_owner().is_ok() {
                // Followers would otherwise wait forever.
                tracing::warn!(
                    log = %log.topic_partition(),
                    "Continuing without the leader epochs of remote records, because the manifest is missing or corrupt: \
                     a returning follower can keep diverging records"
                );
                log.restore_remote_epochs(&[], partition.leader_epoch);
            }
        }
    }
}
