//! Finds the transactions in which the last upload of a partition ends.
//!
//! The bucket does not show whether such a transaction had more records, so it counts as aborted. That is recorded in
//! the metadata, which changes no object and keeps the other records after its first offset. A cluster that reclaims
//! its bucket may have the rest of the transaction on its disks, which then stays committed.

use broker_bucket::Bucket;
use broker_client::json_api::tier::TierRequest;
use broker_tier::Tier;
use broker_tier::read::{SegmentLocation, read_open_transactions};
use controller::MetadataImage;
use controller::command::RestoredTopic;
use controller::features::tier::image::{IncompleteTransaction, ManifestPointer, PartitionId};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use protocol_codec::{Offset, ProducerId};
use storage::remote::Manifest;

use crate::error::RestoreError;
use crate::node::{CONCURRENT_REQUESTS_MAX, Node};
use crate::plan::list_warning;
use crate::source::Manifests;

/// The open transactions of a partition, or `None` if an object is missing or corrupt.
type Open = Option<Vec<IncompleteTransaction>>;

/// Returns the transactions to abort, including those of earlier restores, and adds the new ones to `warnings`.
pub(crate) async fn find_incomplete(
    node: &Node<'_>,
    backup: &MetadataImage,
    topics: &[RestoredTopic],
    manifests: &Manifests,
    warnings: &mut Vec<String>,
) -> Result<Vec<(PartitionId, IncompleteTransaction)>, RestoreError> {
    let bucket = node.tier.bucket();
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
            let unknown = |reason| RestoreError::UnknownOutcome { partition: name.clone(), reason };
            if is_on_disks(node, id, txn).await.map_err(unknown)? {
                continue;
            }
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

/// Returns whether this cluster has the rest of a transaction.
async fn is_on_disks(
    node: &Node<'_>,
    id: PartitionId,
    txn: IncompleteTransaction,
) -> Result<bool, String> {
    let image = node.tier.image();
    let topic = image.topics.by_id(&id.0).filter(|it| !image.tier.restored_topics.contains(&it.id));
    let Some(state) = topic.and_then(|topic| topic.partition(id.1)) else { return Ok(false) };
    let leader = state.leader.ok_or("it has no leader")?;
    let (producer_id, offset) = (txn.producer_id.0, txn.end_offset.0);
    if leader == node.tier.node_id() {
        return has_commit_marker(node.tier, id, producer_id, offset).await;
    }
    let request =
        TierRequest::HasCommitMarker { topic_id: id.0, partition: id.1, producer_id, offset };
    node.query(leader, &request).await
}

/// Returns whether the log of this leader commits the transaction that a producer has open at `offset`.
///
/// # Errors
/// This broker does not lead the partition, or cannot read its log.
pub(crate) async fn has_commit_marker(
    tier: &Tier,
    id: PartitionId,
    producer_id: i64,
    offset: i64,
) -> Result<bool, String> {
    let led = tier.led_partition(&tier.image(), id).filter(|led| !led.log.is_hung());
    let log = led.ok_or("its leader has changed, or its disk does not respond")?.log;
    let read = move || log.may_commit_from(Offset(offset), ProducerId(producer_id));
    tier.blocking(read).await.map_err(|error| error.to_string())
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
