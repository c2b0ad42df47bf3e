//! Detects an outdated copy of the bucket, which has the cluster's marker but lacks its last uploads.
//!
//! After its startup, a broker looks for the manifest and the last object of every partition. Each later check looks for
//! one upload of another broker, which reveals brokers that write to different copies. An idle cluster costs no request.
//! Older segments are not checked, because the loss of one of them must not stop the uploads of all partitions.

use std::sync::Arc;

use broker_bucket::{BucketError, ErrorKind};
use controller::MetadataImage;
use controller::features::tier::image::BackupPosition;
use futures_util::future::join_all;
use storage::remote::{Manifest, part_ranges};

use crate::backup::LEADER_EPOCH_GAP;
use crate::error::TierError;
use crate::{PartitionKey, Tier};

/// The maximum number of partitions that are checked at a time.
const CONCURRENT_PARTITIONS_MAX: usize = 64;

/// The progress of the check. It continues after a failed request.
#[derive(Debug, Default)]
pub(crate) struct UploadCheck {
    /// The image of the previous check.
    previous: Option<Arc<MetadataImage>>,
    /// The partitions to check, from the last to the first.
    pending: Vec<PartitionKey>,
    is_outdated: bool,
}

impl Tier {
    /// Returns the cause and the fix if the bucket lacks the last upload of a partition.
    pub(super) async fn find_missing_upload(&self) -> Result<Option<String>, TierError> {
        let mut check = self.upload_check.lock().await;
        let image = self.image();
        match check.previous.replace(image.clone()) {
            None => check.pending.extend(image.tier.pointers.keys()),
            Some(previous) if check.pending.is_empty() => {
                check.pending.extend(self.sample_upload(&previous, &image));
            }
            Some(_) => {}
        }
        while !check.pending.is_empty() {
            let image = self.image();
            let keys = check.pending.iter().rev().take(CONCURRENT_PARTITIONS_MAX);
            let lookups: Vec<_> = keys.map(|key| self.missing_object(*key, &image)).collect();
            for result in join_all(lookups).await {
                let Some((key, object)) = result? else {
                    check.pending.pop();
                    continue;
                };
                if !check.is_outdated {
                    // Lagging metadata can refer to garbage. The command waits for all earlier entries.
                    self.announce_backup(BackupPosition::default()).await?;
                }
                if self.image().tier.pointer(key) != image.tier.pointer(key) {
                    break;
                }
                check.pending = image.tier.pointers.keys().copied().chain([key]).collect();
                check.is_outdated = true;
                let topic = image.topics.by_id(&key.0).map_or("", |topic| &*topic.name);
                return Ok(Some(format!(
                    "{} lacks {object}, the last upload of {topic}-{}, so it is probably an outdated copy of \
                     the cluster's bucket: copy the missing objects to it, or set barnabas.tier.url to the \
                     bucket that has them",
                    self.bucket().url(),
                    key.1
                )));
            }
        }
        check.is_outdated = false;
        Ok(None)
    }

    /// Returns a random partition of another leader that has a new manifest.
    fn sample_upload(
        &self,
        previous: &MetadataImage,
        image: &MetadataImage,
    ) -> Option<PartitionKey> {
        if previous.tier.pointers.ptr_eq(&image.tier.pointers) {
            return None;
        }
        let changed = image.tier.pointers.iter().filter(|(key, pointer)| {
            pointer.manifest != previous.tier.pointer(**key).manifest
                && self.led_partition(image, **key).is_none()
        });
        changed.map(|(key, _)| *key).min_by_key(|_| self.random())
    }

    /// Returns the partition and the key of its manifest or its last part, if that object is absent or partly copied.
    async fn missing_object(
        &self,
        key: PartitionKey,
        image: &MetadataImage,
    ) -> Result<Option<(PartitionKey, String)>, BucketError> {
        let pointer = image.tier.pointer(key);
        let Some(id) = pointer.manifest.filter(|_| pointer.has_records()) else { return Ok(None) };
        let object = id.manifest_key(key.0, key.1);
        let bytes = match self.bucket().get(&object).await {
            Err(error) if error.is_not_found() => return Ok(Some((key, object))),
            result => result?,
        };
        // Corruption affects only this partition, whose uploads and reads report it.
        let Ok(mut manifest) = Manifest::decode(&bytes) else { return Ok(None) };
        manifest.truncate(pointer.end_offset);
        // After a compaction, the newest segment is not the last one. Of the segments from before a restore, only the
        // last one has to exist. The lost cluster may have used some epochs of the gap.
        let partition = image.topics.by_id(&key.0).and_then(|topic| topic.partition(key.1));
        let first_epoch =
            partition.map_or(0, |it| i64::from(it.leader_epoch.0)) - LEADER_EPOCH_GAP / 2;
        let segments = manifest.segments_from(pointer.start_offset);
        let own = segments.iter().filter(|it| i64::from(it.id.leader_epoch.0) >= first_epoch);
        let Some(newest) = own.max_by_key(|it| it.id.version).or(segments.last()) else {
            return Ok(None);
        };
        let size = newest.total_size();
        let Some(last) = part_ranges(size.saturating_sub(1)..size).next() else { return Ok(None) };
        let object = newest.id.part_key(key.0, key.1, last.part);
        match self.bucket().get_range(&object, last.range).await {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::TooShort) => {
                Ok(Some((key, object)))
            }
            result => result.map(|_| None),
        }
    }
}
