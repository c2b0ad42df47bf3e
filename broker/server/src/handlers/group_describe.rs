//! Authorization shared by the APIs that describe groups.

use std::collections::HashSet;

use broker_coordinator::group::described::GroupDescription;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::{ApiKey, ErrorCode, StrBytes};

use broker_data_plane::broker::Broker;
use broker_data_plane::handlers::authorized_operations;

/// Kafka's error message for a consumer or share group with a topic that the client may not describe.
pub(super) const UNAUTHORIZED_TOPICS: &str =
    "The group has described topic(s) that the client is not authorized to describe.";

/// Describes the authorized groups with `query`. Errors for unauthorized groups come first in the result.
pub(super) async fn describe<D: GroupDescription, A: Future<Output = Vec<D>>>(
    broker: &Broker,
    context: &RequestContext,
    mut group_ids: Vec<StrBytes>,
    include_operations: bool,
    query: impl FnOnce(Vec<StrBytes>) -> A,
) -> Vec<D> {
    // A small request can return thousands of members, so each group is described only once.
    let mut unique = HashSet::new();
    group_ids.retain(|group_id| unique.insert(group_id.clone()));
    let may_describe =
        |id: &StrBytes| broker.allows(context, Operation::Describe, Resource::Group(id));
    let (allowed, denied): (Vec<_>, Vec<_>) = group_ids.into_iter().partition(may_describe);
    let rejected = |id: StrBytes| D::rejected(id.clone(), Resource::Group(&id).denied());
    let mut groups: Vec<D> = denied.into_iter().map(rejected).collect();
    // Only a classic group can have an empty ID.
    let is_valid = |id: &StrBytes| !id.is_empty() || context.api_key == ApiKey::DescribeGroups;
    let (allowed, invalid): (Vec<_>, Vec<_>) = allowed.into_iter().partition(is_valid);
    groups.extend(invalid.into_iter().map(|id| D::rejected(id, ErrorCode::InvalidGroupId)));
    let mut described = query(allowed).await;
    if include_operations {
        for group in described.iter_mut().filter(|group| group.is_shown()) {
            let resource = Resource::Group(group.group_id());
            let operations = authorized_operations::for_resource(broker, context, resource);
            group.set_authorized_operations(operations);
        }
    }
    groups.append(&mut described);
    groups
}

/// Returns UNSUPPORTED_VERSION for each group. Admin clients then fall back to DescribeGroups.
pub(super) fn unsupported<D: GroupDescription>(group_ids: Vec<StrBytes>) -> Vec<D> {
    group_ids.into_iter().map(|id| D::rejected(id, ErrorCode::UnsupportedVersion)).collect()
}

/// As in Kafka, replaces a group with an error and `message` if the client may not describe one of its topics.
pub(super) fn hide_topics<D: GroupDescription>(
    broker: &Broker,
    context: &RequestContext,
    groups: &mut [D],
    topics: impl Fn(&D) -> HashSet<&StrBytes>,
    message: &str,
) {
    let may_describe =
        |topic: &&StrBytes| broker.allows(context, Operation::Describe, Resource::Topic(topic));
    for group in groups {
        if !topics(group).iter().all(may_describe) {
            let group_id = group.group_id().clone();
            *group = D::because(group_id, ErrorCode::TopicAuthorizationFailed, message);
        }
    }
}
