//! Detects that the bucket lacks the last upload of a partition, because it is an outdated copy or has lost an object.
//!
//! After its startup, a broker looks for the manifest and the last object of every partition. A partition that lacks one
//! stops its uploads and keeps its local records. Each later check looks for one new upload of another broker. If that is
//! missing, the brokers write to different copies, so this broker suspends all partitions. An idle cluster costs no request.

use std::sync::Arc;

use broker_bucket::{BucketError, ErrorKind};
use controller::MetadataImage;
use controller::features::tier::image::is_same_generation;
use futures_util::future::join_all;
use storage::TopicPartition;
use storage::remote::{Manifest, part_ranges};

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
    /// The partition with a new upload of another broker, until that upload is found.
    sample: Option<PartitionKey>,
}

impl Tier {
    /// Returns the cause and the fix if the bucket lacks the last upload of `partition`, or of any partition for `None`.
    pub fn missing_upload(&self, partition: Option<PartitionKey>) -> Option<String> {
        let missing = self.missing_uploads.lock();
        partition.map_or(missing.values().next(), |key| missing.get(&key)).cloned()
    }

    /// Updates the missing uploads. Returns the cause and the fix if another broker writes to a different bucket.
    pub(super) async fn check_uploads(&self) -> Result<Option<String>, TierError> {
        let mut check = self.upload_check.lock().await;
        let image = self.image();
        let was_suspended = check.sample.is_some();
        match check.previous.replace(image.clone()) {
            Some(previous) if check.pending.is_empty() && !was_suspended => {
                check.sample = self.sample_upload(&previous, &image);
                check.pending =
                    self.missing_uploads.lock().keys().copied().chain(check.sample).collect();
            }
            Some(_) if !check.pending.is_empty() => {}
            Some(_) => {
                // The sample comes first. Once it has arrived, any other upload may still be missing.
                let missing = self.missing_uploads.lock();
                let all = missing.keys().chain(image.tier.pointers.keys()).copied();
                check.pending = all.chain(check.sample).collect();
            }
            None => check.pending.extend(image.tier.pointers.keys()),
        }
        while !check.pending.is_empty() {
            let image = self.image();
            let keys = check.pending.iter().rev().take(CONCURRENT_PARTITIONS_MAX);
            let lookups: Vec<_> = keys.map(|key| self.missing_object(*key, &image)).collect();
            let mut is_current = false;
            for result in join_all(lookups).await {
                let (object, Some(&key)) = (result?, check.pending.last()) else { break };
                if object.is_some() && !is_current && self.missing_upload(Some(key)).is_none() {
                    // Lagging metadata can refer to garbage.
                    self.sync_metadata().await?;
                    is_current = true;
                }
                if object.is_some() && self.image().tier.pointer(key) != image.tier.pointer(key) {
                    break;
                }
                check.pending.pop();
                self.set_missing(&image, key, object);
                if check.sample == Some(key) && self.missing_upload(Some(key)).is_some() {
                    check.pending.clear();
                    return Ok(self.missing_upload(Some(key)));
                }
            }
        }
        check.sample = None;
        Ok(None)
    }

    fn set_missing(&self, image: &MetadataImage, key: PartitionKey, object: Option<String>) {
        let topic = image.topics.by_id(&key.0);
        let name = topic.map(|topic| TopicPartition::new(topic.name.clone(), key.1));
        if let Some(name) = &name {
            self.logs().set_upload_missing(name, object.is_some());
        }
        let Some((name, object)) = name.zip(object) else {
            self.missing_uploads.lock().remove(&key);
            return;
        };
        let message = format!(
            "{} lacks {object}, the last upload of {name}, so it has lost an object or is probably an outdated copy \
             of the cluster's bucket: copy the missing objects to it, or set barnabas.tier.url to the bucket that has them",
            self.bucket().url()
        );
        let is_new = self.missing_uploads.lock().insert(key, message.clone()).is_none();
        if is_new {
            self.record_error(None, &message);
        }
    }

    /// Returns a random partition of another leader that has a new upload.
    fn sample_upload(
        &self,
        previous: &MetadataImage,
        image: &MetadataImage,
    ) -> Option<PartitionKey> {
        if previous.tier.pointers.ptr_eq(&image.tier.pointers) {
            return None;
        }
        let changed = image.tier.pointers.iter().filter(|(key, pointer)| {
            let old = previous.tier.pointer(**key);
            pointer.manifest != old.manifest
                && pointer.end_offset > old.end_offset
                && self.led_partition(image, **key).is_none()
        });
        changed.map(|(key, _)| *key).min_by_key(|_| self.random())
    }

    /// Returns the key of the manifest or the last part of a partition, if that object is absent or partly copied.
    async fn missing_object(
        &self,
        key: PartitionKey,
        image: &MetadataImage,
    ) -> Result<Option<String>, BucketError> {
        let pointer = image.tier.pointer(key);
        let Some(id) = pointer.manifest.filter(|_| pointer.has_records()) else { return Ok(None) };
        let object = id.manifest_key(key.0, key.1);
        let bytes = match self.bucket().get(&object).await {
            Err(error) if error.is_not_found() => return Ok(Some(object)),
            result => result?,
        };
        // Corruption affects only this partition, whose uploads and reads report it.
        let Ok(mut manifest) = Manifest::decode(&bytes) else { return Ok(None) };
        manifest.truncate(pointer.end_offset);
        // After a compaction, the newest segment is not the last one. Of the segments from before a restore, only the
        // last one has to exist. The lost cluster may have used some epochs of the gap.
        let partition = image.topics.by_id(&key.0).and_then(|topic| topic.partition(key.1));
        let is_own = |epoch| partition.is_none_or(|it| is_same_generation(it.leader_epoch, epoch));
        let segments = manifest.segments_from(pointer.start_offset);
        let own = segments.iter().filter(|it| is_own(it.id.leader_epoch));
        let Some(newest) = own.max_by_key(|it| it.id.version).or(segments.last()) else {
            return Ok(None);
        };
        let size = newest.total_size();
        let Some(last) = part_ranges(size.saturating_sub(1)..size).next() else { return Ok(None) };
        let object = newest.id.part_key(key.0, key.1, last.part);
        match self.bucket().get_range(&object, last.range).await {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::TooShort) => {
                Ok(Some(object))
            }
            result => result.map(|_| None),
        }
    }
}
