//! QuorumHello: the handshake in which two nodes of the metadata quorum exchange their identities.

use std::time::Duration;

use broker_quorum::handshake;
use broker_security::context::RequestContext;
use protocol_codec::ErrorCode;
use protocol_codec::messages::quorum_hello::{Request, Response};
use tokio::time::timeout;

use crate::broker::Broker;

/// How long a handshake waits for a sole voter to load its metadata.
const READY_TIMEOUT: Duration = Duration::from_secs(5);

/// Responds with this node's identity, which the sender validates. The response is `INCONSISTENT_CLUSTER_ID` if the
/// request shows that this node has created a second cluster, and the node then shuts down.
pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let identity = broker.identity();
    let checked = handshake::decode(&request.sender)
        .and_then(|peer| handshake::check_cluster(&peer, identity).map(|()| peer));
    match checked {
        Ok(peer) => {
            let local = identity.local_voter();
            let own = identity.peer_info().membership;
            // Only a sole voter becomes ready without this handshake.
            if peer.has_predecessor_of(local)
                && own.is_some_and(|cluster| cluster.voters == [local])
                && let Ok(Ok(image)) = timeout(READY_TIMEOUT, broker.controller().ready()).await
                && peer.reveals_second_cluster(local, &image)
            {
                identity.report_second_cluster(peer.from.node_id);
                let error_code = ErrorCode::InconsistentClusterId.code();
                return Response { error_code, ..Default::default() };
            }
            handshake::learn_addresses(&request.sender, identity);
            // One request carries a whole log entry or metadata snapshot.
            context.connection.lift_frame_limit();
        }
        Err(error) => {
            let node_id = request.sender.node_id;
            // Omit the port, which differs for each connection, so that repeated log lines are deduplicated.
            let host = context.connection.peer.ip();
            tracing::warn!(%host, node_id, "Rejected quorum handshake: {error}");
        }
    }
    Response { sender: handshake::local_hello(identity), ..Default::default() }
}
