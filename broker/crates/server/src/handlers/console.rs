//! Console: serves the web consoles of other brokers. Kafka has no such API.

use std::sync::{Arc, Weak};

use broker_client::json_api::console::{ConsoleAction, ConsoleRequest, Identity};
use broker_client::json_api::{JsonResponse as _, encode_body, parse_request};
use broker_security::context::{ConnectionInfo, RequestContext};
use controller::ApiError;
use protocol_codec::messages::console::{Request, Response};
use protocol_codec::{ErrorCode, Uuid};

use crate::broker::Broker;

/// The size limit of a request, which allows for thousands of groups.
const BODY_BYTES_MAX: usize = 256 << 10;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let result = execute(broker, &context.connection, &request.body).await;
    Response::from_result(result.and_then(|identity| encode_body(&identity)))
}

async fn execute(
    broker: &Broker,
    connection: &ConnectionInfo,
    body: &[u8],
) -> Result<Option<Identity>, ApiError> {
    if body.len() > BODY_BYTES_MAX {
        return Err(ApiError::invalid(format!(
            "the request has {} bytes, but the limit is {BODY_BYTES_MAX}; give the user fewer groups",
            body.len()
        )));
    }
    let request = parse_request::<ConsoleRequest>(body)?;
    if !is_broker(broker, connection, &request.incarnation_id) {
        let message =
            "only a registered broker may send this request, on the inter-broker listener";
        return Err(ApiError::new(ErrorCode::ClusterAuthorizationFailed, message));
    }
    match (request.action, broker.net().console.sessions.get().and_then(Weak::upgrade)) {
        (ConsoleAction::Assume { identity, address }, _) => {
            let (id, peer) = (broker.net().next_connection_id(), (address, 0).into());
            let person = ConnectionInfo::assumed(
                id,
                &connection.listener,
                peer,
                &identity.user,
                &identity.groups,
            );
            connection.successor.get_or_init(|| Arc::new(person));
        }
        (ConsoleAction::Resolve { secret }, Some(sessions)) => {
            let resolved = sessions.resolve(secret).await;
            return resolved.map_err(|reason| ApiError::new(ErrorCode::RequestTimedOut, reason));
        }
        (ConsoleAction::End { secret }, Some(sessions)) => sessions.end(&secret),
        (_, None) => {}
    }
    Ok(None)
}

/// `ClusterAction` is not sufficient, because super users have it, and without an authorizer all clients do.
fn is_broker(broker: &Broker, connection: &ConnectionInfo, incarnation_id: &str) -> bool {
    let Ok(id) = incarnation_id.parse::<Uuid>() else { return false };
    !connection.is_assumed()
        && id != Uuid::ZERO
        && broker.config().listeners.accepts_brokers(&connection.listener)
        && broker.image().brokers.iter().any(|registered| registered.incarnation_id == id)
}
