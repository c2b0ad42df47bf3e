//! Finds the transactions in which the last upload of a partition ends.
//!
//! The bucket does not show whether such a transaction had more records, so it counts as aborted. That is recorded in
//! the metadata, which changes no object and keeps the other records after its first offset. A cluster that reclaims
//! its bucket may have the rest of the transaction on its disks, which then stays committed.
//!
//! A restored cluster can be lost after its first uploads and before its first backup. The next restore then finds the
//! aborted transactions in the footers of those uploads.

use std::collections::BTreeSet;

use broker_bucket::Bucket;
use broker_client::json_api::tier::TierRequest;
use broker_tier::Tier;
use broker_tier::read::{RemoteReadError, SegmentLocation, read_footer, read_open_transactions};
use controller::MetadataImage;
use controller::command::RestoredTopic;
use controller::features::tier::image::{
    IncompleteTransaction, ManifestPointer, PartitionId, is_same_generation,
};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use protocol_codec::{Offset, ProducerId};
use storage::remote::Manifest;
use storage::tiering;

use crate::error::RestoreError;
use crate::node::{CONCURRENT_REQUESTS_MAX, Node};
use crate::plan::list_warning;
use crate::source::Manifests;

/// The transactions that a restore may have to abort, although the segments with their records list no abort.
#[derive(Default)]
struct Found {
    /// Those in which the last upload ends.
    open: BTreeSet<IncompleteTransaction>,
    /// Those that an earlier restore has aborted.
    aborted: BTreeSet<IncompleteTransaction>,
    /// Whether a missing or corrupt object may hide others.
    is_partial: bool,
}

/// Returns the transactions to abort, including those of earlier restores, and adds the new ones to `warnings`.
pub(crate) async fn find_incomplete(
    node: &Node<'_>,
    backup: &MetadataImage,
    topics: &[RestoredTopic],
    manifests: &Manifests,
    warnings: &mut Vec<String>,
) -> Result<Vec<(PartitionId, IncompleteTransaction)>, RestoreError> {
    let bucket = node.tier.bucket();
    let mut incomplete = Vec::new();
    let mut lookups = Vec::new();
    for topic in topics {
        for (index, partition) in (0..).zip(&topic.partitions) {
            let Some(pointer) = partition.pointer.filter(ManifestPointer::has_records) else {
                continue;
            };
            let id = (topic.id, index);
            let name = format!("{}-{index}", topic.name);
            let earlier = backup.tier.incomplete_transactions.get(&id).into_iter().flatten();
            let retained = earlier.filter(|txn| txn.end_offset > pointer.start_offset);
            incomplete.extend(retained.map(|txn| (id, *txn)));
            lookups.push(async move {
                let segments = read_segments(bucket, manifests, id, pointer).await?;
                read_transactions(bucket, &segments).await.map(|it| (id, name, it))
            });
        }
    }
    let mut aborted = Vec::new();
    let mut unchecked = Vec::new();
    let mut lookups = stream::iter(lookups).buffered(CONCURRENT_REQUESTS_MAX);
    while let Some((id, name, found)) = lookups.try_next().await? {
        unchecked.extend(found.is_partial.then(|| name.clone()));
        incomplete.extend(found.aborted.into_iter().map(|txn| (id, txn)));
        for txn in found.open {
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
        "An upload of these partitions cannot be read, so they may contain only a part of a transaction",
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
    let producer_id = txn.producer_id.0;
    let offset = txn.end_offset.0;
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
    let read = move || tiering::may_commit_from(&log, Offset(offset), ProducerId(producer_id));
    tier.blocking(read).await.map_err(|error| error.to_string())
}

/// Returns the segments within the range of `pointer`, or none if its manifest is missing or corrupt.
async fn read_segments(
    bucket: &Bucket,
    manifests: &Manifests,
    (topic_id, partition): PartitionId,
    pointer: ManifestPointer,
) -> Result<Vec<SegmentLocation>, RestoreError> {
    let Some(id) = pointer.manifest else { return Ok(Vec::new()) };
    let key = id.manifest_key(topic_id, partition);
    let manifest = match manifests.new_manifests.get(&key) {
        Some(manifest) => Some(manifest.clone()),
        None => match bucket.get(&key).await {
            Err(error) if error.is_not_found() => None,
            result => Manifest::decode(&result?).ok(),
        },
    };
    let mut segments = manifest.map(|it| it.segments).unwrap_or_default();
    segments
        .retain(|it| pointer.start_offset < it.end_offset && it.base_offset < pointer.end_offset);
    Ok(segments
        .into_iter()
        .map(|segment| SegmentLocation { topic_id, partition, segment })
        .collect())
}

async fn read_transactions(
    bucket: &Bucket,
    segments: &[SegmentLocation],
) -> Result<Found, RestoreError> {
    let mut found = Found { is_partial: segments.is_empty(), ..Found::default() };
    let epoch = |it: &SegmentLocation| it.segment.id.leader_epoch;
    for (index, segment) in segments.iter().enumerate() {
        let (result, all) = match segments.get(index + 1) {
            Some(next) if is_same_generation(epoch(segment), epoch(next)) => continue,
            Some(next) => (read_aborted(bucket, segment, next).await, &mut found.aborted),
            None => (read_open_transactions(bucket, segment).await, &mut found.open),
        };
        match result {
            Ok(transactions) => all.extend(transactions),
            Err(error) if error.is_transient() => {
                return Err(RestoreError::Internal(error.to_string()));
            }
            Err(_) => found.is_partial = true,
        }
    }
    Ok(found)
}

/// Returns the transactions that the restore between the uploads `last` and `next` has aborted.
async fn read_aborted(
    bucket: &Bucket,
    last: &SegmentLocation,
    next: &SegmentLocation,
) -> Result<BTreeSet<IncompleteTransaction>, RemoteReadError> {
    let mut open = read_open_transactions(bucket, last).await?;
    if !open.is_empty() {
        let end_offset = last.segment.end_offset;
        let aborted = read_footer(bucket, next).await?.aborted_between(end_offset, end_offset);
        open.retain(|txn| aborted.iter().any(|it| it.producer_id == txn.producer_id));
    }
    Ok(open)
}
