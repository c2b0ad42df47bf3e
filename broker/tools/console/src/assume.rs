//! Kafka connections that have the identity of a console user.
//!
//! A connection to another broker authenticates as this node, and carries no request until that broker has confirmed the
//! change of identity. A broker without the Console API closes the connection.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use broker_client::cluster::{Cluster, ClusterError, Route, Seed};
use broker_client::json_api::JsonResponse as _;
use broker_client::json_api::console::{ConsoleAction, ConsoleRequest, Identity};
use broker_client::{ClientConfig, Handshake, HandshakeError, LocalBroker, decode, encode};
use broker_data_plane::broker::Broker;
use bytes::Bytes;
use controller::BoxFuture;
use node_common::address::Address;
use protocol_codec::messages::console::Request;
use protocol_codec::wire::EncodeError;
use tokio::net::TcpStream;

#[derive(Debug)]
struct UserConnector {
    broker: Arc<Broker>,
    /// The inter-broker address of this node.
    own: Address,
    identity: Identity,
    address: IpAddr,
}

/// Connects to the cluster as `identity` at `address`. Returns `None` if this node is not registered yet.
pub(super) async fn connect(
    broker: &Arc<Broker>,
    identity: Identity,
    address: IpAddr,
    config: ClientConfig,
) -> Option<Result<Cluster, ClusterError>> {
    let image = broker.image();
    let listener = broker.config().listeners.inter_broker.clone();
    let endpoint = image.brokers.get(broker.node_id())?.endpoint(&listener)?;
    let own = Address { host: endpoint.host.clone(), port: endpoint.port };
    let seed = Seed { address: own.clone(), security: broker.peer_security().brokers.clone() };
    let connector = Arc::new(UserConnector { broker: broker.clone(), own, identity, address });
    let config =
        ClientConfig { handshake: Some(connector.clone()), local: Some(connector), ..config };
    Some(Cluster::connect(&[seed], Route::Advertised, config).await)
}

/// Builds a request to another broker, which rejects it if this node is not registered.
pub(super) fn request(broker: &Broker, action: ConsoleAction) -> Request {
    let proof = broker.net().console.proof().map(|proof| proof.to_string()).unwrap_or_default();
    let body = ConsoleRequest { broker_id: broker.node_id().0, proof, action };
    Request { body: serde_json::json!(body).to_string().into() }
}

impl Handshake for UserConnector {
    fn request(&self, client_id: &str) -> Result<Bytes, EncodeError> {
        let action =
            ConsoleAction::Assume { identity: self.identity.clone(), address: self.address };
        encode(0, 0, client_id, &request(&self.broker, action))
    }

    fn validate(&self, response: Bytes) -> Result<(), HandshakeError> {
        decode::<Request>(0, response)?.checked_body()?;
        Ok(())
    }
}

impl LocalBroker for UserConnector {
    fn connect(&self, address: &Address) -> Option<BoxFuture<io::Result<TcpStream>>> {
        if *address != self.own {
            return None;
        }
        Some(Box::pin(broker_data_plane::connect_as(
            self.broker.clone(),
            self.identity.clone(),
            self.address,
        )))
    }
}
