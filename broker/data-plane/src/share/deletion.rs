//! Deletes a share group's state for a topic at both the group coordinator and the share coordinators.
//!
//! Invariant: the group never treats a partition as initialized if its state may be gone, because the leader could not
//! serve it. The group therefore records the deletion first. After an interruption, either new members initialize the
//! topic again or the deletion is repeated.

use broker_coordinator::group::share_states::Deletion;
use broker_coordinator::share::coordinator::event::StateRequest;
use broker_coordinator::share::key::ShareKey;
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use super::persister;
use crate::share::context::ShareContext;

/// Deletes a group's state for a topic.
///
/// # Errors
/// A coordinator is unavailable. A retry deletes the rest.
pub async fn delete(
    context: &ShareContext,
    group: &StrBytes,
    topic_id: Uuid,
) -> Result<(), ErrorCode> {
    let groups = &context.groups;
    groups.delete_shares(group, vec![topic_id], Deletion::Pending).await?;
    let deleted = delete_states(context, group, topic_id).await;
    // Update the group even on failure: members may have joined and initialized state that has just been deleted.
    let deletion = if deleted.is_ok() { Deletion::Done } else { Deletion::Pending };
    groups.delete_shares(group, vec![topic_id], deletion).await?;
    deleted
}

async fn delete_states(
    context: &ShareContext,
    group: &StrBytes,
    topic_id: Uuid,
) -> Result<(), ErrorCode> {
    let count =
        context.node.image().topics.by_id(&topic_id).map_or(0, |topic| topic.partition_count());
    for partition in 0..count {
        let key = ShareKey::new(group, topic_id, partition);
        persister::change(context, &key, &StateRequest::Delete)
            .await
            .map_err(|error| error.code)?;
    }
    Ok(())
}
