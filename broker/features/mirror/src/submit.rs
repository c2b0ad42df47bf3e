//! Submits the commands of cluster mirroring.

use controller::command::{ChangeMirrors, MirrorChange, MirrorTopicChange};
use controller::{ApiError, ControllerError, ControllerHandle, MetadataImage};

/// A command ends with the change that reaches this number of partitions and configs. It bounds the size of a metadata
/// log entry.
const WEIGHT_PER_COMMAND: usize = 5000;

/// Submits changes like [`ControllerHandle::submit`], and returns one result for each. A long list becomes several
/// commands, and an empty one none.
///
/// # Errors
/// [`ControllerError`] if a command has no outcome. Some changes may have been applied, and all can be retried.
pub(crate) async fn submit_in_batches(
    controller: &ControllerHandle,
    changes: Vec<MirrorChange>,
) -> Result<Vec<Result<(), ApiError>>, ControllerError> {
    let mut results = Vec::with_capacity(changes.len());
    let batches = split(changes, WEIGHT_PER_COMMAND, |change| weight(&controller.image(), change));
    for batch in batches {
        results.extend(controller.submit(ChangeMirrors(batch)).await?);
    }
    Ok(results)
}

fn weight(image: &MetadataImage, change: &MirrorChange) -> usize {
    match change {
        MirrorChange::CreateTopic(topic) => topic.source_epochs.len() + topic.configs.len(),
        MirrorChange::Block(topic) | MirrorChange::Truncate(topic) => topic.partitions.len(),
        // The topics of a promotion must begin to drain together, or the first ones could complete alone.
        MirrorChange::Topic { change: MirrorTopicChange::Drain(..), .. } => 1,
        MirrorChange::Topic { topic_id, .. } => {
            image.topics.by_id(topic_id).map_or(1, |topic| topic.partitions().len())
        }
        _ => 1,
    }
}

/// Splits `items` into batches, each of which ends with the item that brings its weight to `limit`.
pub(crate) fn split<T>(items: Vec<T>, limit: usize, weight: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut batches = Vec::new();
    let mut batch = Vec::new();
    let mut total = 0;
    for item in items {
        total += weight(&item);
        batch.push(item);
        if total >= limit {
            batches.push(std::mem::take(&mut batch));
            total = 0;
        }
    }
    batches.extend((!batch.is_empty()).then_some(batch));
    batches
}
