//! A share group is to have no state any more in topics, which the group coordinator and share coordinators both know of.
//!
//! Invariant: the group does not take a partition for begun whose state may be gone, since its leader would serve nobody.
//! So the group writes the deletion down first, and wherever that is cut off, members begin anew or it is repeated.

use broker_coordinator::group::share::states::Deletion;
use broker_coordinator::share::coordinator::event::Question;
use broker_coordinator::share::key::ShareKey;
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use super::persister;
use crate::share::context::ShareContext;

/// Deletes where a group is in a topic.
///
/// # Errors
/// A coordinator stays away. What is left goes with the next try.
pub async fn delete(
    context: &ShareContext,
    group: &StrBytes,
    topic_id: Uuid,
) -> Result<(), ErrorCode> {
    let groups = &context.groups;
    groups.forget_shares(group, vec![topic_id], Deletion::Pending).await?;
    let deleted = delete_states(context, group, topic_id).await;
    // In either case: members may have come meanwhile, and what they began with may be gone.
    let deletion = if deleted.is_ok() { Deletion::Done } else { Deletion::Pending };
    groups.forget_shares(group, vec![topic_id], deletion).await?;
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
        persister::change(context, &key, &Question::Delete)
            .await
            .map_err(|refusal| refusal.error)?;
    }
    Ok(())
}
