//! Finds the transactions in which the last upload of a partition ends.
//!
//! The bucket does not show whether such a transaction had more records, so it counts as aborted. That is recorded in
//! the metadata, which changes no object and keeps the other records after its first offset.

use broker_bucket::Bucket;
use broker_tier::read::{SegmentLocation, read_open_transactions};
use controller::MetadataImage;
use controller::command::RestoredTopic;
use controller::features::tier::image::{IncompleteTransaction, ManifestPointer, PartitionId};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use storage::remote::Manifest;

use crate::error::RestoreError;
use crate::node::CONCURRENT_REQUESTS_MAX;
use crate::plan::list_warning;
use crate::source::Manifests;

/// The open transactions of a partition, or `None` if an object is missing or corrupt.
type Open = Option<Vec<IncompleteTransaction>>;

/// Returns the transactions to abort, including those of earlier restores, and adds the new ones to `warnings`.
pub(crate) async fn find_incomplete(
    bucket: &Bucket,
    backup: &MetadataImage,
    topics: &[RestoredTopic],
    manifests: &Manifests,
    warnings: &mut Vec<String>,
) -> Result<Vec<(PartitionId, IncompleteTransaction)>, RestoreError> {
    let (mut incomplete, mut lookups) = (Vec::new(), Vec::new());
    for topic in topics {
        for (index, partition) in (0..).zip(&topic.partitions) {
            let Some(pointer) = partition.pointer.filter(ManifestPointer::has_records) else {
                continue;
            };
            let (id, name) = ((topic.id, index), format!("{}-{index}", topic.name));
            let earlier = backup.tier.incomplete_transactions.get(&id).into_iter().flatten();
            let retained = earlier.filter(|txn| txn.end_offset > pointer.start_offset);
            incomplete.extend(retained.map(|txn| (id, *txn)));
            lookups.push(async move {
                read_open(bucket, manifests, id, pointer).await.map(|it| (id, name, it))
            });
        }
    }
    let (mut aborted, mut unchecked) = (Vec::new(), Vec::new());
    let mut lookups = stream::iter(lookups).buffered(CONCURRENT_REQUESTS_MAX);
    while let Some((id, name, open)) = lookups.try_next().await? {
        unchecked.extend(open.is_none().then(|| name.clone()));
        for txn in open.unwrap_or_default() {
            aborted.push(format!("{name} at offset {}", txn.first_offset));
            incomplete.push((id, txn));
        }
    }
    warnings.extend(list_warning(
        "These committed transactions were not uploaded completely, so they count as aborted",
        aborted,
    ));
    warnings.extend(list_warning(
        "The last upload of these partitions cannot be read, so they may end with a part of a transaction",
        unchecked,
    ));
    Ok(incomplete)
}

async fn read_open(
    bucket: &Bucket,
    manifests: &Manifests,
    (topic_id, partition): PartitionId,
    pointer: ManifestPointer,
) -> Result<Open, RestoreError> {
    let Some(id) = pointer.manifest else { return Ok(None) };
    let key = id.manifest_key(topic_id, partition);
    let manifest = match manifests.new_manifests.get(&key) {
        Some(manifest) => Some(manifest.clone()),
        None => match bucket.get(&key).await {
            Err(error) if error.is_not_found() => None,
            result => Manifest::decode(&result?).ok(),
        },
    };
    let segments = manifest.map(|it| it.segments).unwrap_or_default();
    let last = segments.into_iter().rfind(|it| it.base_offset < pointer.end_offset);
    let Some(segment) = last else { return Ok(None) };
    match read_open_transactions(bucket, &SegmentLocation { topic_id, partition, segment }).await {
        Err(error) if error.is_transient() => Err(RestoreError::Internal(error.to_string())),
        result => Ok(result.ok().map(Vec::from_iter)),
    }
}
