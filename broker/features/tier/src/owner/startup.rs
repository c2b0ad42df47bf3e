//! Keeps a copy of a running cluster from changing the bucket.
//!
//! A copy of the disks has the marker, and every announcement until the original next changes its metadata. It looks like
//! a restart after a crash, except that the original is still running. A starting broker therefore writes
//! `owner/startup-<id>` and waits. A broker that has passed this check announces a backup and then deletes the object. If
//! the starting broker sees that announcement, both belong to one cluster. If no broker responds, no other copy is running.
//!
//! A broker that shuts down cleanly leaves `owner/stopped-<generation>-<broker>`, which lets one process skip the wait.

use std::time::Duration;

use broker_bucket::{Bucket, BucketError, ObjectInfo};
use bytes::Bytes;
use controller::features::tier::image::{BackupPosition, BucketOwner};
use protocol_codec::BrokerId;
use tokio::time::{Instant, timeout};

use super::OwnerState;
use super::challenge::response_timeout;
use crate::Tier;
use crate::error::TierError;

const CHALLENGE_PREFIX: &str = "owner/startup-";
const STOPPED_PREFIX: &str = "owner/stopped-";

/// How long a shutdown waits for the store. A failure only delays the uploads after the next startup.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The progress of the check in this process.
#[derive(Clone, Debug, Default)]
pub(crate) enum StartupCheck {
    #[default]
    NotStarted,
    Waiting {
        key: String,
        announced: BackupPosition,
        deadline: Instant,
    },
    Passed,
    IsCopy,
}

/// Returns the key of the object that a broker leaves at a clean shutdown.
fn stopped_key(generation: u64, broker: BrokerId) -> String {
    format!("{STOPPED_PREFIX}{generation}-{broker}")
}

/// Returns the IDs of the brokers of a generation that were shut down cleanly and have not started since.
///
/// # Errors
/// The bucket cannot be listed.
pub async fn stopped_brokers(bucket: &Bucket, generation: u64) -> Result<Vec<String>, BucketError> {
    let prefix = format!("{STOPPED_PREFIX}{generation}-");
    let objects = bucket.list(super::PREFIX).await?;
    Ok(objects.iter().filter_map(|it| it.key.strip_prefix(&prefix)).map(str::to_owned).collect())
}

impl Tier {
    /// Advances the check, and returns `None` once it has passed. `objects` is a listing of `owner/`.
    pub(super) async fn check_startup(
        &self,
        owner: BucketOwner,
        objects: &[ObjectInfo],
    ) -> Result<Option<OwnerState>, TierError> {
        match self.initial_owner.get() {
            None => return Ok(Some(OwnerState::default())),
            // The cluster has claimed the bucket since this process started, so no copy has that claim.
            Some(initial) if *initial != Some(owner) => return Ok(None),
            Some(_) => {}
        }
        let mut check = self.startup_check.lock().await;
        let stopped = stopped_key(owner.generation, self.node_id());
        match check.clone() {
            StartupCheck::NotStarted if objects.iter().any(|object| object.key == stopped) => {
                self.bucket().delete(&[stopped]).await?;
                *check = StartupCheck::Passed;
            }
            StartupCheck::NotStarted => {
                let key = format!("{CHALLENGE_PREFIX}{}", self.random_uuid());
                let announced = self.image().tier.announced_backup;
                let text =
                    b"A starting broker is checking whether a copy of its cluster is running.\n";
                if let Err(error) = self.bucket().put(&key, Bytes::from_static(text)).await {
                    return Ok(Some(OwnerState::Unwritable(owner, error.to_string())));
                }
                let deadline = Instant::now() + response_timeout(self.tier_config().task_interval);
                *check = StartupCheck::Waiting { key, announced, deadline };
            }
            StartupCheck::Waiting { key, announced, deadline } => {
                let is_late = Instant::now() >= deadline;
                let is_answered = match self.bucket().get(&key).await {
                    Err(error) if error.is_not_found() => true,
                    result => result.map(|_| false)?,
                };
                if is_answered {
                    // This broker may only be lagging.
                    self.sync_metadata().await?;
                }
                if self.image().tier.announced_backup > announced || (is_late && !is_answered) {
                    *check = StartupCheck::Passed;
                } else if is_answered {
                    *check = StartupCheck::IsCopy;
                }
            }
            StartupCheck::Passed | StartupCheck::IsCopy => {}
        }
        Ok(match *check {
            StartupCheck::NotStarted | StartupCheck::Waiting { .. } => Some(OwnerState::Starting),
            StartupCheck::Passed => None,
            StartupCheck::IsCopy => Some(OwnerState::RolledBack(format!(
                "another cluster with the same identity is using {}, so these nodes were started from a copy of \
                 its disks. This cluster does not upload or delete objects: stop it. To test with the records in the \
                 bucket, start a cluster with empty disks and run barnabas restore URL --read-only",
                self.bucket().url()
            ))),
        })
    }

    /// Responds to the starting brokers in a listing of `owner/`, and deletes the outdated records of shutdowns. A failure
    /// does not affect the ownership.
    pub(super) async fn respond_to_startups(&self, owner: BucketOwner, objects: &[ObjectInfo]) {
        let keys = || objects.iter().map(|object| &object.key);
        // The store may apply the request of this broker's previous process late.
        let own = stopped_key(owner.generation, self.node_id());
        let current = format!("{STOPPED_PREFIX}{}-", owner.generation);
        let is_outdated = |key: &&String| {
            **key == own || (key.starts_with(STOPPED_PREFIX) && !key.starts_with(&current))
        };
        let outdated: Vec<String> = keys().filter(is_outdated).cloned().collect();
        let challenges: Vec<String> =
            keys().filter(|key| key.starts_with(CHALLENGE_PREFIX)).cloned().collect();
        let respond = async {
            if !challenges.is_empty() {
                // The new position must exceed every earlier one. Its announcement also causes a backup, which
                // keeps a copy suspended after its next restart.
                self.sync_metadata().await?;
                let position = self.image().last_applied;
                self.announce_backup(BackupPosition { term: position.term, index: position.index })
                    .await?;
            }
            Ok::<(), TierError>(self.bucket().delete(&[challenges, outdated].concat()).await?)
        };
        if let Err(error) = respond.await {
            self.record_error(None, &error);
        }
    }

    /// Records a clean shutdown in the bucket, unless this broker is suspended. Call it after [`Tier::stop`].
    pub async fn record_shutdown(&self) {
        let Ok(owner) = self.check_owner() else { return };
        let key = stopped_key(owner.generation, self.node_id());
        let put = self.bucket().put(&key, Bytes::from_static(b"This broker was shut down.\n"));
        if !matches!(timeout(SHUTDOWN_TIMEOUT, put).await, Ok(Ok(()))) {
            tracing::info!(
                "Failed to write {key}, so uploads will resume later after the next startup"
            );
        }
    }
}
