//! ShareGroupHeartbeat: a member joins, stays in or leaves a share group (KIP-932).

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::image::features::SHARE_VERSION;
use protocol_codec::ErrorCode;
use protocol_codec::messages::share_group_heartbeat::{Request, Response};

use super::group_heartbeat::{authorize_group, authorize_topics, client};
use super::share_partition::is_valid_member_id;
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    if !request.barnabas_failing.is_empty() {
        if !broker.allows(context, Operation::ClusterAction, Resource::Cluster) {
            return Response {
                error_code: Resource::Cluster.denied().into(),
                ..Response::default()
            };
        }
        return broker.groups().shares_failing(&request).await;
    }
    let topics = request.subscribed_topic_names.iter().flatten().map(|topic| &**topic);
    let admitted = authorize_group(broker, context, SHARE_VERSION, &request.group_id)
        .and_then(|()| {
            is_valid_member_id(&request.member_id).then_some(()).ok_or(ErrorCode::InvalidRequest)
        })
        .and_then(|()| authorize_topics(broker, context, topics));
    if let Err(error) = admitted {
        return Response { error_code: error.into(), ..Response::default() };
    }
    let groups = broker.groups().on_behalf_of(context.connection.principal());
    groups.share_group_heartbeat(client(context), request).await
}
