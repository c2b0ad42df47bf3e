//! What the APIs have in common that describe groups: who sees which, and what he may do to them.

use std::collections::HashSet;

use broker_coordinator::group::described::Described;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::{ApiKey, ErrorCode, StrBytes};

use super::authorized_operations;
use crate::broker::Broker;

/// What Kafka says of consumer groups and share groups of whose topics some are hidden.
pub(super) const HIDDEN: &str =
    "The group has described topic(s) that the client is not authorized to describe.";

/// The groups that `ask` describes, those first that who asks may not see. `operations`: whether he wants to know what
/// he may do.
pub(super) async fn describe<D: Described, A: Future<Output = Vec<D>>>(
    broker: &Broker,
    context: &RequestContext,
    mut group_ids: Vec<StrBytes>,
    operations: bool,
    ask: impl FnOnce(Vec<StrBytes>) -> A,
) -> Vec<D> {
    // A few bytes ask for thousands of members: each group is described once.
    let mut named = HashSet::new();
    group_ids.retain(|group_id| named.insert(group_id.clone()));
    let sees = |id: &StrBytes| broker.allows(context, Operation::Describe, Resource::Group(id));
    let (seen, denied): (Vec<_>, Vec<_>) = group_ids.into_iter().partition(sees);
    let refused = |id: StrBytes| D::refused(id.clone(), Resource::Group(&id).denied());
    let mut groups: Vec<D> = denied.into_iter().map(refused).collect();
    // Only a classic group can have an empty ID.
    let is_valid = |id: &StrBytes| !id.is_empty() || context.api_key == ApiKey::DescribeGroups;
    let (seen, invalid): (Vec<_>, Vec<_>) = seen.into_iter().partition(is_valid);
    groups.extend(invalid.into_iter().map(|id| D::refused(id, ErrorCode::InvalidGroupId)));
    let mut described = ask(seen).await;
    if operations {
        for group in described.iter_mut().filter(|group| group.is_shown()) {
            let resource = Resource::Group(group.group_id());
            let operations = authorized_operations::of(broker, context, resource);
            group.set_authorized_operations(operations);
        }
    }
    groups.append(&mut described);
    groups
}

/// Returns UNSUPPORTED_VERSION for each group. Admin clients then fall back to DescribeGroups.
pub(super) fn unsupported<D: Described>(group_ids: Vec<StrBytes>) -> Vec<D> {
    group_ids.into_iter().map(|id| D::refused(id, ErrorCode::UnsupportedVersion)).collect()
}

/// Kafka's way: who may not see a topic of a group does not see the group's members. `message` says so.
pub(super) fn hide_topics<D: Described>(
    broker: &Broker,
    context: &RequestContext,
    groups: &mut [D],
    topics: impl Fn(&D) -> HashSet<&StrBytes>,
    message: &str,
) {
    let sees =
        |topic: &&StrBytes| broker.allows(context, Operation::Describe, Resource::Topic(topic));
    for group in groups {
        if !topics(group).iter().all(sees) {
            let group_id = group.group_id().clone();
            *group = D::because(group_id, ErrorCode::TopicAuthorizationFailed, message);
        }
    }
}
