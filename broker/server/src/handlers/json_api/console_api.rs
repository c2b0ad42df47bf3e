//! Console: serves the web consoles of other brokers. Kafka has no such API.

use std::sync::{Arc, Weak};
use std::time::Duration;

use broker_client::json_api::console::{ConsoleAction, ConsoleRequest, Identity};
use broker_client::json_api::{JsonResponse as _, encode_body};
use broker_component::{BodyGuard, Caller, JsonApi};
use broker_replication::inter_broker::client_on;
use broker_replication::node::Link;
use broker_security::Operation;
use broker_security::context::ConnectionInfo;
use bytes::Bytes;
use controller::ApiError;
use protocol_codec::messages::console::Request;
use protocol_codec::{BrokerId, ErrorCode, Uuid};
use tokio::time::timeout;

use broker_data_plane::broker::Broker;

/// The longest wait for a broker to confirm its proof.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);

/// The Console API of any broker. It is part of the server, because it changes the principal of its connection.
pub(super) struct ConsoleApi<'a>(pub(super) &'a Broker);

impl JsonApi for ConsoleApi<'_> {
    type Request = ConsoleRequest;

    // The limit allows for thousands of groups.
    const GUARDS: &'static [BodyGuard] =
        &[BodyGuard::Size(256 << 10, "give the user fewer groups")];

    /// The dispatcher has checked `ClusterAction`.
    fn operation(_: &ConsoleRequest) -> Option<Operation> {
        None
    }

    async fn execute(
        &self,
        caller: &dyn Caller,
        request: ConsoleRequest,
    ) -> Result<Bytes, ApiError> {
        encode_body(&execute(self.0, &caller.context().connection, request).await?)
    }
}

async fn execute(
    broker: &Broker,
    connection: &ConnectionInfo,
    request: ConsoleRequest,
) -> Result<Option<Identity>, ApiError> {
    if !is_broker(broker, connection, &request).await {
        let message = "only a registered and reachable broker may send this request, on the inter-broker listener";
        return Err(ApiError::new(ErrorCode::ClusterAuthorizationFailed, message));
    }
    match (request.action, broker.net().console.sessions.get().and_then(Weak::upgrade)) {
        (ConsoleAction::Assume { identity, address }, _) => {
            let id = broker.net().next_connection_id();
            let peer = (address, 0).into();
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
        (ConsoleAction::Confirm, _) | (_, None) => {}
    }
    Ok(None)
}

/// `ClusterAction` is not sufficient, because super users have it, and without an authorizer all clients do.
async fn is_broker(broker: &Broker, connection: &ConnectionInfo, request: &ConsoleRequest) -> bool {
    let Ok(proof) = request.proof.parse::<Uuid>() else { return false };
    if connection.is_assumed() || !broker.config().listeners.accepts_brokers(&connection.listener) {
        return false;
    }
    match request.action {
        ConsoleAction::Confirm => broker.net().console.proof() == Some(proof),
        _ => confirm(broker, BrokerId(request.broker_id), proof).await.is_some(),
    }
}

/// Returns `None` unless the process at the registered address of `sender` has this proof.
async fn confirm(broker: &Broker, sender: BrokerId, proof: Uuid) -> Option<()> {
    let confirmed = &broker.net().console.confirmed;
    let entry = (proof, broker.image().brokers.get(sender)?.incarnation_id);
    if confirmed.lock().get(&sender) == Some(&entry) {
        return Some(());
    }
    let client = client_on(broker.node(), sender, Link::ConsoleProofs)?;
    let broker_id = broker.node_id().0;
    let action = ConsoleAction::Confirm;
    let body = encode_body(&ConsoleRequest { broker_id, proof: proof.to_string(), action }).ok()?;
    let response = timeout(CONFIRM_TIMEOUT, client.call(0, &Request { body })).await.ok()?.ok()?;
    response.checked_body().ok()?;
    confirmed.lock().insert(sender, entry);
    Some(())
}
