//! QuorumHello: another node of the metadata quorum says who it is and asks the same.

use broker_security::context::RequestContext;
use protocol_codec::messages::quorum_hello::{Request, Response};

use crate::broker::Broker;
use crate::quorum::greeting;

/// Whoever asks judges the answer. Here it is said who comes by mistake.
pub async fn handle(broker: &Broker, context: &RequestContext, request: Request) -> Response {
    let identity = broker.identity();
    let checked = greeting::decode(&request.greeting)
        .and_then(|greeting| greeting::check_cluster(&greeting, identity));
    match checked {
        Ok(()) => greeting::learn_addresses(&request.greeting, identity),
        Err(error) => {
            let node_id = request.greeting.node_id;
            // Without the port, which is another each time: equal lines become one.
            let host = context.connection.peer.ip();
            tracing::warn!(%host, node_id, "Rejected quorum handshake: {error}");
        }
    }
    Response { greeting: greeting::own(identity), ..Default::default() }
}
