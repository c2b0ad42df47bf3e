//! LeaveGroup: removes members from a classic group.

use broker_security::context::RequestContext;
use protocol_codec::messages::leave_group::{Request, Response};

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    broker.groups().leave_group(context.api_version, request).await
}
