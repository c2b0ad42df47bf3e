//! Restores the producer state of remote records on a follower that has lost its producer snapshots.
//!
//! A new leader does that in its bootstrap. This task does it earlier, so that a later election needs no store.

use std::sync::Arc;

use storage::{Log, RemoteAgreement, tiering};
use tokio::time::sleep;

use crate::bootstrap::last_producer_snapshot;
use crate::{PartitionKey, Tier};

/// Checks the local replicas periodically. An intact log costs no I/O.
pub(crate) async fn run(tier: Arc<Tier>) {
    loop {
        for (key, log) in restorable_logs(&tier) {
            if let Err(cause) = restore(&tier, key, log).await {
                let error = format!("cannot restore the producer state of remote records: {cause}");
                tier.record_error(Some(key), &error);
            }
        }
        sleep(tier.tier_config().task_interval).await;
    }
}

/// Returns the logs of followers that have an incomplete producer state and may continue the bucket.
fn restorable_logs(tier: &Tier) -> Vec<(PartitionKey, Arc<Log>)> {
    let image = tier.image();
    let may_agree = |log: &Log| {
        let agreement = log.remote().and_then(|range| tiering::try_check_remote(log, &range));
        agreement.is_none_or(|it| it == RemoteAgreement::Agrees)
    };
    let keys = image.tier.pointers.keys();
    let logs = keys.filter_map(|key| Some((*key, tier.local_log(&image, *key)?)));
    logs.filter(|(key, log)| {
        !tiering::has_remote_producers(log)
            && !log.is_hung()
            && tier.led_partition(&image, *key).is_none()
            && may_agree(log)
    })
    .collect()
}

async fn restore(tier: &Arc<Tier>, key: PartitionKey, log: Arc<Log>) -> Result<(), String> {
    let Some((offset, snapshot)) = last_producer_snapshot(tier, key).await? else { return Ok(()) };
    let restored = tier.blocking(move || tiering::restore_producers(&log, offset, &snapshot)).await;
    restored.map_err(|error| error.to_string())
}
