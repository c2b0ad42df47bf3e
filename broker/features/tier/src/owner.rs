//! Ownership of the bucket. A cluster changes a bucket only while its `owner/<generation>-<id>` marker has the highest
//! generation.
//!
//! Not every store has a conditional PUT, so a claim takes three steps: a broker records the claim in the metadata,
//! writes the marker, and confirms the claim if a listing shows no other marker. Of two clusters that claim a bucket at
//! the same time, at least one sees both markers and never confirms. Markers are never deleted.
//!
//! A cluster that starts from an old copy of its disks still finds its marker. Each metadata backup is therefore
//! announced in the metadata before its upload, and the bucket is rejected if it has a backup that was never announced.

mod challenge;
mod decision;
mod startup;
mod uploads;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use broker_bucket::{Bucket, BucketError, ObjectInfo};
use bytes::Bytes;
use controller::MetadataImage;
use controller::command::{AnnounceBackup, SetBucketOwner};
use controller::features::tier::image::{BackupPosition, BucketOwner};
use protocol_codec::{BrokerId, Uuid};
use tokio::time::sleep;

pub use self::challenge::is_owner_running;
use self::decision::Decision;
pub(crate) use self::startup::StartupCheck;
pub use self::startup::stopped_brokers;
pub(crate) use self::uploads::UploadCheck;
use crate::Tier;
use crate::backup::{MetadataKey, list_metadata};
use crate::error::TierError;

const PREFIX: &str = "owner/";

/// The time that a broker needs to write its challenge after it is unfenced. A slower one waits for the next check.
const STARTUP_TIME: Duration = Duration::from_secs(1);

/// The result of the last check of the bucket's owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnerState {
    /// The check or the claim is incomplete, for this reason.
    Unverified(String),
    /// The broker waits for a response from any other copy of its cluster.
    Starting,
    /// The broker cannot write the object for that check, because of this error. The bucket may be full, so it still
    /// collects garbage.
    Unwritable(BucketOwner, String),
    Owned(BucketOwner),
    /// The bucket is not this cluster's, or is an outdated copy of it. The message names the cause and the fix.
    Rejected(String),
    /// Another cluster was restored from the bucket, and owns it with this generation.
    Fenced {
        generation: u64,
    },
    /// Another history of this cluster has used the bucket, or is using it. The message names the cause and the fix.
    RolledBack(String),
    /// This cluster was restored with `--read-only`.
    ReadOnly,
}

impl Default for OwnerState {
    fn default() -> Self {
        Self::Unverified("the owner of the bucket has not been checked yet".to_owned())
    }
}

impl fmt::Display for OwnerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unverified(reason) | Self::Rejected(reason) | Self::RolledBack(reason) => {
                f.write_str(reason)
            }
            Self::Starting => f.write_str(
                "the broker is new or was not shut down cleanly, so it first checks that no copy of this cluster is \
                 running. That takes up to about three times remote.log.manager.task.interval.ms",
            ),
            Self::Unwritable(_, cause) => write!(f, "the broker cannot write to the bucket: {cause}"),
            Self::ReadOnly => f.write_str(
                "this cluster was restored with --read-only, so it never changes the bucket",
            ),
            Self::Owned(owner) => {
                write!(f, "this cluster owns the bucket with generation {}", owner.generation)
            }
            Self::Fenced { generation } => write!(
                f,
                "this cluster is fenced, because another cluster was restored from its bucket \
                 (generation {generation}). It no longer uploads or deletes objects: move its \
                 clients to the restored cluster. If that restore was a mistake, stop the other \
                 cluster and run barnabas restore URL --reclaim here"
            ),
        }
    }
}

fn marker_key(owner: BucketOwner) -> String {
    format!("{PREFIX}{}-{}", owner.generation, owner.id)
}

fn parse_marker(key: &str) -> Option<BucketOwner> {
    let (generation, id) = key.strip_prefix(PREFIX)?.split_once('-')?;
    Some(BucketOwner { generation: generation.parse().ok()?, id: id.parse().ok()? })
}

async fn write_marker(bucket: &Bucket, owner: BucketOwner) -> Result<(), BucketError> {
    let text = b"A Barnabas cluster owns this prefix. Do not delete this object.\n";
    bucket.put(&marker_key(owner), Bytes::from_static(text)).await
}

/// Returns the markers in the bucket, ascending by generation.
///
/// # Errors
/// The bucket cannot be listed.
pub async fn read_markers(bucket: &Bucket) -> Result<Vec<BucketOwner>, BucketError> {
    Ok(markers_in(&bucket.list(PREFIX).await?))
}

fn markers_in(objects: &[ObjectInfo]) -> Vec<BucketOwner> {
    let mut markers: Vec<_> =
        objects.iter().filter_map(|object| parse_marker(&object.key)).collect();
    markers.sort_unstable();
    markers
}

/// Writes the marker of the next generation, which fences the current owner.
///
/// # Errors
/// A request failed, or another cluster took over the bucket at the same time. A retry uses a higher generation.
pub async fn take_over(bucket: &Bucket, id: Uuid) -> Result<BucketOwner, TierError> {
    let previous = read_markers(bucket).await?.last().map_or(0, |marker| marker.generation);
    // A lagging copy of a bucket can have the backups of a generation without its marker.
    let previous =
        previous.max(list_metadata(bucket).await?.last().map_or(0, |key| key.generation));
    let owner = BucketOwner { generation: previous.saturating_add(1), id };
    write_marker(bucket, owner).await?;
    let markers = read_markers(bucket).await?;
    match markers.iter().find(|other| **other != owner && other.generation >= owner.generation) {
        None => Ok(owner),
        Some(other) => Err(TierError::NotOwner(format!(
            "another cluster is being restored from {} at the same time (marker {}): stop that \
             restore and try again",
            bucket.url(),
            marker_key(*other)
        ))),
    }
}

/// Returns the parts of the image on which ownership depends.
fn claim_of(image: &MetadataImage) -> (Option<BucketOwner>, Option<BrokerId>, bool, bool) {
    (image.tier.owner, image.tier.claimant, image.tier.restoring.is_some(), image.tier.is_read_only)
}

impl Tier {
    /// Returns the result of the last check. It remains `Owned` while the store is unreachable.
    pub fn owner_state(&self) -> OwnerState {
        self.owner.borrow().clone()
    }

    /// Returns the owner if the last check found that the bucket is this cluster's. It sends no request.
    ///
    /// # Errors
    /// [`TierError::NotOwner`] with the reason.
    pub fn check_owner(&self) -> Result<BucketOwner, TierError> {
        match self.owner_state() {
            OwnerState::Owned(owner)
                if claim_of(&self.image()) == (Some(owner), None, false, false) =>
            {
                Ok(owner)
            }
            OwnerState::Owned(_) => Err(TierError::NotOwner(OwnerState::default().to_string())),
            other => Err(TierError::NotOwner(other.to_string())),
        }
    }

    /// Like [`Tier::check_owner`], but also succeeds if the broker has been unable to write since its startup.
    pub(crate) fn check_owner_for_deletions(&self) -> Result<BucketOwner, TierError> {
        match self.owner_state() {
            OwnerState::Unwritable(owner, _)
                if self.image().tier.writing_owner() == Some(owner) =>
            {
                Ok(owner)
            }
            _ => self.check_owner(),
        }
    }

    /// Like [`Tier::check_owner`], but lists the markers and the backups first.
    ///
    /// # Errors
    /// The bucket cannot be listed, or it is not this cluster's.
    pub async fn verify_owner(&self) -> Result<BucketOwner, TierError> {
        self.refresh_owner().await?;
        self.check_owner()
    }

    /// Checks that the bucket has this cluster's marker. Without it, a missing object may only be in another bucket. Unlike
    /// [`Tier::verify_owner`], it also succeeds while the cluster must not write.
    pub(crate) async fn check_owner_marker(&self) -> Result<(), String> {
        let owner = self.image().tier.owner;
        let markers = read_markers(self.bucket()).await.map_err(|error| error.to_string())?;
        if markers.iter().any(|marker| owner.is_none_or(|owner| owner == *marker)) {
            return Ok(());
        }
        Err(format!(
            "{} lacks this cluster's marker: mount the bucket or correct barnabas.tier.url. If the bucket is lost, \
             set remote.storage.enable=false and remote.log.delete.on.disable=true for the topic, which then keeps only its \
             local records",
            self.bucket().url()
        ))
    }

    /// Runs the ownership check, and stores its result.
    ///
    /// # Errors
    /// The bucket or the controller is unavailable.
    pub async fn refresh_owner(&self) -> Result<(), TierError> {
        let image = self.image();
        if let Decision::Is(state) = self.assess_owner(&image).await? {
            self.set_owner_state(&image, state);
        }
        Ok(())
    }

    /// Waits until [`Tier::check_owner`] succeeds.
    pub async fn wait_for_owner(&self) -> BucketOwner {
        let mut changes = self.owner.subscribe();
        loop {
            if let Ok(owner) = self.check_owner() {
                return owner;
            }
            // The sender is part of `self`, so it is never closed.
            let _open = changes.changed().await;
        }
    }

    /// The image must be older than the listing, because a marker is written before its claim is confirmed.
    async fn assess_owner(&self, image: &MetadataImage) -> Result<Decision, TierError> {
        let objects = self.bucket().list(PREFIX).await?;
        let markers = markers_in(&objects);
        match decision::assess(image, self.node_id(), self.bucket().url(), &markers) {
            Decision::Is(OwnerState::Owned(owner)) => {
                let state = self.check_backups(owner).await?;
                if state != OwnerState::Owned(owner) {
                    return Ok(Decision::Is(state));
                }
                let suspended = self.check_startup(owner, &objects).await?;
                if !matches!(suspended, Some(OwnerState::RolledBack(_))) {
                    self.respond_to_challenges(&objects).await;
                }
                if let Some(state) = suspended {
                    return Ok(Decision::Is(state));
                }
                self.respond_to_startups(owner, &objects).await;
                let missing = self.check_uploads().await?;
                Ok(Decision::Is(missing.map_or(state, OwnerState::Rejected)))
            }
            other => Ok(other),
        }
    }

    /// Returns `Owned`, unless the bucket has a backup that the cluster has not announced.
    ///
    /// Only a verified owner announces backups, so a cluster that was rolled back never catches up with the bucket.
    async fn check_backups(&self, owner: BucketOwner) -> Result<OwnerState, TierError> {
        let written = self.written_backup();
        let newest = list_metadata(self.bucket()).await?.pop();
        if let Some(MetadataKey { generation, .. }) = newest
            && generation > owner.generation
        {
            // A lagging copy of a bucket can have the backups of a generation without its marker.
            return Ok(OwnerState::Fenced { generation });
        }
        let newest = newest.filter(|key| key.generation == owner.generation);
        self.note_listed_backup(newest, written);
        let unannounced =
            || newest.filter(|key| key.position() > self.image().tier.announced_backup);
        if unannounced().is_some() && !matches!(self.owner_state(), OwnerState::RolledBack(_)) {
            // This broker may only be lagging.
            self.sync_metadata().await?;
        }
        let url = self.bucket().url();
        Ok(unannounced().map_or(OwnerState::Owned(owner), |key| {
            OwnerState::RolledBack(format!(
                "the backup {key} in the bucket is newer than this cluster's metadata, so the nodes \
                 were probably started from an old copy of their disks, or barnabas storage only-voter \
                 was run on a node with outdated metadata. This cluster does not upload \
                 or delete objects. Unless it is a copy of a cluster that is still in use, run barnabas restore {url} --reclaim"
            ))
        }))
    }

    /// Records in the metadata that a backup at `position` is about to be uploaded. Verify the owner first.
    ///
    /// # Errors
    /// The controller is unavailable.
    pub async fn announce_backup(&self, position: BackupPosition) -> Result<(), TierError> {
        Ok(self.controller().submit(AnnounceBackup(position)).await?)
    }

    /// Waits until [`Tier::image`] has every metadata change that was committed before the call.
    ///
    /// # Errors
    /// The controller is unavailable.
    pub async fn sync_metadata(&self) -> Result<(), TierError> {
        // The lowest position announces nothing, but the controller still writes a record.
        self.announce_backup(BackupPosition::default()).await
    }

    /// Stores a state that was derived from `image`, unless the claim has changed since.
    fn set_owner_state(&self, image: &MetadataImage, state: OwnerState) {
        if claim_of(image) != claim_of(&self.image())
            || self.owner.send_replace(state.clone()) == state
        {
            return;
        }
        let url = self.bucket().url();
        if state == OwnerState::ReadOnly
            || matches!(state, OwnerState::Owned(owner) if owner.generation > 1)
        {
            // The earlier advice to restore would look as if the restore had failed.
            self.activity.lock().clear_last_error();
        }
        match state {
            OwnerState::Owned(_)
            | OwnerState::Unverified(_)
            | OwnerState::Starting
            | OwnerState::ReadOnly => {
                tracing::info!(url, "Tiered storage: {state}");
            }
            OwnerState::Unwritable(..)
            | OwnerState::Rejected(_)
            | OwnerState::Fenced { .. }
            | OwnerState::RolledBack(_) => {
                self.record_error(None, &state);
            }
        }
    }

    /// Checks the owner, and carries out the next step of a claim. Returns `None` after such a step.
    async fn advance_claim(&self, image: &MetadataImage) -> Result<Option<OwnerState>, TierError> {
        let (owner, claimant) = match self.assess_owner(image).await? {
            Decision::Is(state) => return Ok(Some(state)),
            Decision::WriteMarker(owner) => {
                write_marker(self.bucket(), owner).await?;
                let Decision::Confirm(owner) = self.assess_owner(image).await? else {
                    let reason = "the claim of the bucket is not confirmed yet".to_owned();
                    return Ok(Some(OwnerState::Unverified(reason)));
                };
                (owner, None)
            }
            Decision::Confirm(owner) => (owner, None),
            Decision::Claim(_) if !list_metadata(self.bucket()).await?.is_empty() => {
                return Ok(Some(decision::foreign(self.bucket().url())));
            }
            Decision::Claim(owner) => {
                let id = self.random_uuid();
                (owner.unwrap_or(BucketOwner { generation: 1, id }), Some(self.node_id()))
            }
        };
        let command = SetBucketOwner { expected: image.tier.owner, owner, claimant };
        let result = self.controller().submit(command).await?;
        // A rejection means that another broker was faster, or that not all brokers have the URL yet.
        Ok(result.err().map(|error| {
            let reason = error.message.unwrap_or_default();
            OwnerState::Unverified(format!("the bucket cannot be claimed yet. {reason}"))
        }))
    }
}

/// Claims the bucket if it is empty, and checks its owner periodically and whenever the claim changes.
pub(crate) async fn run(tier: Arc<Tier>) {
    let mut attempts = 0_u32;
    loop {
        let image = tier.image();
        let (state, has_failed) = match tier.advance_claim(&image).await {
            Ok(None) => continue,
            Ok(Some(state)) => (state, false),
            Err(error) => {
                tier.record_error(None, &error);
                let reason = format!("the owner of the bucket cannot be checked: {error}");
                match tier.owner_state() {
                    OwnerState::Unverified(_) | OwnerState::Starting => {
                        (OwnerState::Unverified(reason), true)
                    }
                    known => (known, true),
                }
            }
        };
        let is_pending = matches!(state, OwnerState::Unverified(_) | OwnerState::Starting);
        let is_complete = !has_failed && !is_pending;
        attempts = if is_complete { 0 } else { attempts.saturating_add(1) };
        let delay =
            if is_complete { tier.tier_config().task_interval } else { tier.backoff(attempts) };
        tier.set_owner_state(&image, state);
        tokio::select! {
            biased;
            () = changed(&tier, image.clone(), claim_of) => {}
            () = sleep(delay) => {}
            () = broker_started(&tier, image) => {}
        }
    }
}

/// Lets the logs delete their copies of uploaded records only while [`Tier::check_owner`] succeeds. Otherwise this broker
/// may be unable to read them from its bucket. It is a separate task, because [`run`] can wait for the store.
pub(crate) async fn control_local_retention(tier: Arc<Tier>) {
    let mut states = tier.owner.subscribe();
    loop {
        let image = tier.image();
        tier.logs().set_bucket_verified(tier.check_owner().is_ok());
        tokio::select! {
            biased;
            () = changed(&tier, image, claim_of) => {}
            _open = states.changed() => {}
        }
    }
}

/// Waits until a broker that was not active in `image` has had the time to write its challenge.
async fn broker_started(tier: &Tier, image: Arc<MetadataImage>) {
    let before = image.clone();
    let has_new_broker = move |image: &MetadataImage| {
        let mut active = image.brokers.iter().filter(|broker| broker.is_active());
        active.any(|it| {
            before.brokers.get(it.id).is_none_or(|old| !old.is_active() || old.epoch != it.epoch)
        })
    };
    changed(tier, image, has_new_broker).await;
    sleep(STARTUP_TIME).await;
}

/// Waits until `value` differs from its result for `image`.
async fn changed<T: PartialEq>(
    tier: &Tier,
    mut image: Arc<MetadataImage>,
    value: impl Fn(&MetadataImage) -> T,
) {
    let before = value(&image);
    while value(&image) == before {
        if tier.controller().wait_for_applied(image.last_applied.index + 1).await.is_err() {
            // The node is shutting down.
            std::future::pending::<()>().await;
        }
        image = tier.image();
    }
}

#[cfg(test)]
mod tests;
