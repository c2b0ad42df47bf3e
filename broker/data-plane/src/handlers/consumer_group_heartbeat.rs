//! ConsumerGroupHeartbeat: a member joins, stays in or leaves a consumer group with server-side assignment (KIP-848).

use broker_coordinator::group::background_task::Subscriber;
use broker_security::context::RequestContext;
use controller::image::features::GROUP_VERSION;
use protocol_codec::messages::consumer_group_heartbeat::{Request, Response};

use super::group_heartbeat::{authorize_group, authorize_topics, client};
use crate::broker::Broker;
use crate::handlers::join_group::random_suffix;

/// The first version in which clients generate their own member ids.
const VERSION_OWN_MEMBER_ID: i16 = 1;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    mut request: Request,
) -> Response {
    let topics = request.subscribed_topic_names.iter().flatten().map(|topic| &**topic);
    let admitted = authorize_group(broker, context, GROUP_VERSION, &request.group_id)
        .and_then(|()| authorize_topics(broker, context, topics));
    if let Err(error) = admitted {
        return Response { error_code: error.into(), ..Response::default() };
    }
    let is_new = request.member_epoch == 0 && request.member_id.is_empty();
    if context.api_version < VERSION_OWN_MEMBER_ID && is_new {
        request.member_id = random_suffix();
    }
    let compiles = request.subscribed_topic_regex.as_ref().is_some_and(|item| !item.is_empty());
    let turn = if compiles { Some(broker.net().cpu.turn(&context.connection).await) } else { None };
    let groups = broker.groups().on_behalf_of(context.connection.principal());
    groups.consumer_group_heartbeat(client(context), Subscriber::new(context), request, turn).await
}
