//! SyncGroup: returns a member's assignment for the current generation.

use broker_coordinator::runtime::owned::owned_str;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::messages::sync_group::{Request, Response};

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let group_id = owned_str(&request.group_id);
    let groups = broker.groups().on_behalf_of(context.connection.principal());
    let response = groups.sync_group(context.api_version, request).await;
    // The dispatcher authorized the request before it waited for the leader's assignment.
    let group = Resource::Group(&group_id);
    if !broker.allows(context, Operation::Read, group) {
        return Response { error_code: group.denied().into(), ..Default::default() };
    }
    response
}
