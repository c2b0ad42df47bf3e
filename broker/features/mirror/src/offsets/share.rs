//! Copies the start offsets of a share group, by the same rule as committed offsets.

use std::collections::{BTreeMap, BTreeSet};

use broker_coordinator::group::comparison::{Comparison, CopyMode};
use broker_coordinator::group::share_states::{InitializedPartition, StatesError};
use broker_coordinator::share::key::ShareKey;
use broker_coordinator::share::state::NO_OFFSET;
use futures_util::future::join_all;
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use crate::context::Context;

/// Compares the start offsets for one topic with those of a group that this broker coordinates, and writes the changes if
/// `mode` permits it. `offsets` is keyed by partition.
///
/// # Errors
/// `GROUP_ID_NOT_FOUND` if the group has another type, or the error of a coordinator.
pub(crate) async fn copy(
    context: &Context,
    mode: CopyMode,
    group: &StrBytes,
    topic_id: Uuid,
    offsets: &BTreeMap<i32, i64>,
) -> Result<Comparison, ErrorCode> {
    let initialized: BTreeSet<i32> = match context.groups.share_states(group, false).await {
        Ok((_, mut states)) => states.initialized.remove(&topic_id).unwrap_or_default().partitions,
        Err(StatesError::NotFound) => BTreeSet::new(),
        Err(error) => return Err(error.into()),
    };
    let for_change = context.groups.share_states(group, true).await;
    let has_members = matches!(for_change, Err(StatesError::Other(ErrorCode::NonEmptyGroup)));
    let mut comparison = Comparison { has_members, ..Comparison::default() };
    let mut reads = Vec::new();
    for index in &initialized {
        reads.push(context.shares.summarize(ShareKey::new(group, topic_id, *index)));
    }
    let summaries = join_all(reads).await;
    let mut changed = offsets.clone();
    for (index, summary) in initialized.iter().zip(summaries) {
        let summary = summary.map_err(|error| error.code)?;
        let source = offsets.get(index).copied().unwrap_or(NO_OFFSET);
        comparison.add(summary.start_offset, summary.last_copy, source);
        comparison.has_local_progress |= summary.complete_count > 0;
        if summary.start_offset == source && summary.last_copy == source {
            changed.remove(index);
        }
    }
    for (index, source) in offsets {
        if !initialized.contains(index) {
            comparison.add(NO_OFFSET, NO_OFFSET, *source);
        }
    }
    if comparison.admits(mode)? && !changed.is_empty() {
        write(context, group, topic_id, &changed).await?;
    }
    Ok(comparison)
}

/// Resets the partitions like AlterShareGroupOffsets, which fails if a member has joined in the meantime.
async fn write(
    context: &Context,
    group: &StrBytes,
    topic_id: Uuid,
    offsets: &BTreeMap<i32, i64>,
) -> Result<(), ErrorCode> {
    let image = context.node.image();
    let name =
        StrBytes::from(&*image.topics.by_id(&topic_id).ok_or(ErrorCode::UnknownTopicId)?.name);
    let partitions: BTreeSet<_> = offsets.keys().map(|index| (topic_id, *index)).collect();
    let epoch = context.groups.bump_share_epoch(group, partitions).await?;
    let mut writes = Vec::new();
    let mut initialized = Vec::new();
    for (&partition, &offset) in offsets {
        writes.push(context.shares.copy(ShareKey::new(group, topic_id, partition), epoch, offset));
        initialized.push(InitializedPartition { topic_id, name: name.clone(), partition });
    }
    join_all(writes).await.into_iter().try_for_each(|it| it.map_err(|error| error.code))?;
    context.groups.initialize_shares(group, initialized).await?;
    Ok(())
}
