//! DescribeGroups: groups with their members and assignments.

use broker_security::context::RequestContext;
use protocol_codec::messages::describe_groups::{Request, Response};

use super::group_describe::describe;
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let Request { groups, include_authorized_operations } = request;
    let query = |ids| broker.groups().describe_groups(context.api_version, ids);
    let groups = describe(broker, context, groups, include_authorized_operations, query).await;
    Response { groups, ..Default::default() }
}
