//! Finds out through the bucket whether its owner is running.
//!
//! A restore writes `owner/challenge-<id>`, and the owner's brokers delete it in their next ownership check. Unlike a
//! heartbeat, this compares no clocks and costs the owner no request until then.

use std::time::Duration;

use broker_bucket::{Bucket, BucketError, ObjectInfo};
use bytes::Bytes;
use protocol_codec::Uuid;
use tokio::time::{Instant, sleep};

use crate::Tier;

const PREFIX: &str = "owner/challenge-";

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The time for the owner's requests, in addition to two of its intervals.
const RESPONSE_TIME: Duration = Duration::from_secs(2);

/// Returns the time within which an owner that checks the bucket at this interval responds to a challenge.
pub(super) fn response_timeout(check_interval: Duration) -> Duration {
    check_interval * 2 + RESPONSE_TIME
}

/// Returns whether the owner responds to a challenge. `check_interval` is the time between its ownership checks.
///
/// # Errors
/// A request failed. The next owner deletes the challenge.
pub async fn is_owner_running(
    bucket: &Bucket,
    id: Uuid,
    check_interval: Duration,
) -> Result<bool, BucketError> {
    let key = format!("{PREFIX}{id}");
    let timeout = response_timeout(check_interval);
    let text = b"A restore is checking whether the owner of this prefix is running.\n";
    bucket.put(&key, Bytes::from_static(text)).await?;
    tracing::info!("Waiting {timeout:?} to confirm that the owner of the bucket has stopped");
    let started = Instant::now();
    while started.elapsed() < timeout {
        sleep(POLL_INTERVAL).await;
        match bucket.get(&key).await {
            Ok(_) => {}
            Err(error) if error.is_not_found() => return Ok(true),
            Err(error) => return Err(error),
        }
    }
    bucket.delete(&[key]).await?;
    Ok(false)
}

impl Tier {
    /// Deletes the challenges in a listing of `owner/`. A failure does not affect the ownership.
    pub(super) async fn respond_to_challenges(&self, objects: &[ObjectInfo]) {
        let keys: Vec<String> = objects
            .iter()
            .map(|object| object.key.clone())
            .filter(|key| key.starts_with(PREFIX))
            .collect();
        if keys.is_empty() {
            return;
        }
        tracing::warn!("Another cluster has tried to restore this cluster's bucket");
        if let Err(error) = self.bucket().delete(&keys).await {
            self.record_error(None, &error);
        }
    }
}
