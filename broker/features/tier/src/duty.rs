//! Tracks the age of the backups, and decides which broker backs up the metadata and collects garbage.
//!
//! The active broker with the lowest ID always does. The others see the newest backup in their ownership checks, and
//! take over in the order of their IDs while it is overdue. A broker then continues until another one writes a newer
//! backup. Any number of brokers can safely do both at once, so this needs no election and no wall clock.

use std::time::Duration;

use broker_bucket::BucketError;
use bytes::Bytes;
use controller::MetadataImage;
use controller::features::tier::image::{BackupPosition, BucketOwner};
use protocol_codec::BrokerId;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::Tier;
use crate::backup::MetadataKey;
use crate::owner::OwnerState;

/// The age up to which a backup without an error may only be slow.
const OVERDUE_AGE_MIN: Duration = Duration::from_secs(300);

/// This broker's knowledge of the backups of one owner.
#[derive(Debug, Default)]
pub(crate) struct Backups {
    owner: Option<BucketOwner>,
    /// The newest metadata backup in the last listing.
    listed: Option<MetadataKey>,
    /// The newest metadata backup that this broker has uploaded.
    written: Option<MetadataKey>,
    /// A position that no known backup includes, and the time at which it was first seen.
    pending: Option<(BackupPosition, Instant)>,
    /// The time at which the bucket last had the current offsets of this broker.
    offsets_current_at: Option<Instant>,
    error: Option<String>,
    /// The time since which the backups of schedule partitions have been failing, and the last cause.
    schedule_failure: Option<(Instant, String)>,
    /// Whether the upload of a metadata backup has failed since the last successful pass.
    pub(crate) is_put_failing: bool,
}

/// The time since this broker last knew each backup to be current. Neither exceeds the broker's uptime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupAge {
    pub metadata: Duration,
    /// Covers the groups that this broker coordinates, and the schedule partitions that it leads.
    pub offsets: Duration,
    /// The cause if a backup is overdue.
    pub error: Option<String>,
}

/// Returns the active brokers that have a bucket, by ID. Brokers without one can join while no topic is tiered.
pub fn brokers_with_bucket(image: &MetadataImage) -> impl Iterator<Item = BrokerId> {
    let active = image.brokers.iter().filter(|broker| broker.is_active());
    active.filter(|broker| broker.settings.has_bucket).map(|broker| broker.id)
}

impl Tier {
    /// Returns whether this broker backs up the metadata and collects garbage.
    pub fn is_collector(&self) -> bool {
        let rank = brokers_with_bucket(&self.image()).position(|id| id == self.node_id());
        let (Some(rank), Some(age)) = (rank, self.backup_age()) else { return false };
        let backups = self.backups.lock();
        let wrote_newest = backups.written.is_some() && backups.written >= backups.listed;
        rank == 0 || wrote_newest || age.metadata > self.takeover_delay(rank as u32)
    }

    /// Returns the owner if this broker should back up its state, itself or through another broker.
    pub fn backup_owner(&self) -> Option<BucketOwner> {
        let is_paused = matches!(
            self.owner_state(),
            OwnerState::Starting | OwnerState::Fenced { .. } | OwnerState::RolledBack(_)
        );
        self.image().tier.writing_owner().filter(|_| !is_paused)
    }

    /// Leaves the first broker two attempts, each later one another, and this broker the time to list their result.
    fn takeover_delay(&self, rank: u32) -> Duration {
        let config = self.tier_config();
        config.backup_interval.saturating_mul(rank + 1).saturating_add(config.task_interval)
    }

    /// Returns the age of the backups, or `None` if the cluster has no bucket to write to. It sends no request.
    pub fn backup_age(&self) -> Option<BackupAge> {
        let mut backups = self.backups.lock();
        let image = self.image();
        let now = Instant::now();
        let owner = image.tier.writing_owner()?;
        if backups.owner.replace(owner).is_some_and(|previous| previous != owner) {
            *backups = Backups { owner: Some(owner), ..Backups::default() };
        }
        let newest = backups.listed.max(backups.written).map(MetadataKey::position);
        let mut candidates = backups.pending.into_iter().chain([(image.backup_position(), now)]);
        backups.pending = candidates.find(|(position, _)| Some(*position) > newest);
        let metadata = backups.pending.map_or(Duration::ZERO, |(_, since)| now - since);
        let offsets = now - *backups.offsets_current_at.get_or_insert(now);
        let (since, cause) = backups.schedule_failure.clone().unzip();
        let offsets = offsets.max(now - since.unwrap_or(now));
        let age = metadata.max(offsets);
        let error = backups.error.clone().or(cause).filter(|_| age > self.takeover_delay(1));
        let is_overdue = age > self.overdue_age();
        let error =
            error.or_else(|| is_overdue.then(|| "no attempt has completed since then".to_owned()));
        Some(BackupAge { metadata, offsets, error })
    }

    /// Returns whether the bucket has a metadata backup that includes `position`, as far as this broker knows.
    pub fn is_backed_up(&self, position: BackupPosition) -> bool {
        let backups = self.backups.lock();
        backups.listed.max(backups.written).is_some_and(|key| key.position() >= position)
    }

    /// Returns a receiver that changes whenever an upload waits for a metadata backup, which this broker must then write.
    pub fn backup_requests(&self) -> watch::Receiver<()> {
        self.backup_requests.subscribe()
    }

    /// Requests a metadata backup unless one includes `position`, and returns whether the caller should wait for it. The
    /// wait ends once the backup is overdue, so that failing backups do not also fill the disks.
    pub(crate) fn request_backup(&self, position: BackupPosition) -> bool {
        !self.is_backed_up(position)
            && self.backup_age().is_some_and(|age| age.metadata <= self.overdue_age())
            && self.backup_requests.send(()).is_ok()
    }

    /// Returns the age after which every broker has had an attempt.
    fn overdue_age(&self) -> Duration {
        let brokers = brokers_with_bucket(&self.image()).count() as u32;
        self.takeover_delay(brokers).max(OVERDUE_AGE_MIN)
    }

    pub(crate) fn written_backup(&self) -> Option<MetadataKey> {
        self.backups.lock().written
    }

    /// Records a listing. `written` is the result of [`Tier::written_backup`] before it.
    pub(crate) fn note_listed_backup(
        &self,
        newest: Option<MetadataKey>,
        written: Option<MetadataKey>,
    ) {
        let mut backups = self.backups.lock();
        backups.listed = newest;
        if newest < written && backups.written == written {
            // The object was deleted, for example by a lifecycle rule.
            backups.written = None;
        }
    }

    /// Uploads a metadata backup. Announce it first.
    ///
    /// # Errors
    /// The request failed.
    pub async fn put_backup(&self, key: MetadataKey, bytes: Bytes) -> Result<(), BucketError> {
        let result = self.bucket().put(&key.to_string(), bytes).await;
        let mut backups = self.backups.lock();
        backups.is_put_failing = result.is_err();
        result.map(|()| backups.written = Some(key))
    }

    /// Records the cause of a failure in one pass over the schedule partitions, or `None` if all have a current backup.
    pub fn note_schedule_backups(&self, error: Option<String>) {
        let failure = &mut self.backups.lock().schedule_failure;
        let since = failure.take().map_or_else(Instant::now, |(since, _)| since);
        *failure = error.map(|error| (since, error));
    }

    /// Records the results of one pass of the backup task. Each is the cause of a failure, or `None`.
    pub fn note_backup_pass(&self, metadata: Option<String>, offsets: Option<String>) {
        let mut backups = self.backups.lock();
        if offsets.is_none() {
            backups.offsets_current_at = Some(Instant::now());
        }
        backups.is_put_failing &= metadata.is_some();
        backups.error = metadata.or(offsets);
    }
}
