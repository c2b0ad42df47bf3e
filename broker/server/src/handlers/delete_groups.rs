//! DeleteGroups: deletes empty groups and their offsets.

use std::collections::HashSet;

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::messages::delete_groups::{DeletableGroupResult, Request, Response};
use protocol_codec::{ErrorCode, StrBytes};

use broker_data_plane::broker::Broker;
use broker_data_plane::share::deletion;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let mut seen = HashSet::new();
    let unique = request.groups_names.into_iter().filter(|group_id| seen.insert(group_id.clone()));
    let may_delete = |id: &StrBytes| broker.allows(context, Operation::Delete, Resource::Group(id));
    let (allowed, denied): (Vec<_>, Vec<_>) = unique.partition(may_delete);
    let mut deletable = Vec::with_capacity(allowed.len());
    let mut errors = Vec::new();
    for group_id in allowed {
        match delete_share_state(broker, &group_id).await {
            Ok(()) => deletable.push(group_id),
            Err(error) => errors.push((group_id, error)),
        }
    }
    let mut results = broker.groups().delete_groups(deletable).await;
    errors.extend(denied.into_iter().map(|id| {
        let error = Resource::Group(&id).denied();
        (id, error)
    }));
    results.extend(errors.into_iter().map(|(group_id, error)| DeletableGroupResult {
        group_id,
        error_code: error.into(),
        ..Default::default()
    }));
    Response { results, ..Default::default() }
}

/// Deletes a share group's state from the share coordinators. This must happen before the group is deleted, or a new
/// group with the same id would be fenced by the old state epoch. Does nothing for other or non-empty groups.
async fn delete_share_state(broker: &Broker, group_id: &StrBytes) -> Result<(), ErrorCode> {
    let Ok((_, states)) = broker.groups().share_states(group_id, true).await else { return Ok(()) };
    for topic_id in states.topics() {
        deletion::delete(broker.share_context(), group_id, topic_id).await?;
    }
    Ok(())
}
