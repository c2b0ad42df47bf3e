//! A controller's connections to broker-only nodes. A lost connection shows that the broker's process has exited, so it
//! is fenced without waiting for its session timeout. [`super::peers`] does the same between controllers.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_client::{Client, ClientConfig, ConnectionState, Handshake, Security};
use broker_config::{PeerConfig, SecurityProtocol};
use bytes::Bytes;
use controller::image::brokers::BrokerEndpoint;
use controller::{ControllerHandle, MetadataImage};
use node_common::address::Address;
use node_common::task::spawn;
use protocol_codec::messages::api_versions::{Request, Response};
use protocol_codec::wire::EncodeError;
use protocol_codec::{BrokerId, ErrorCode};
use tokio::task::JoinHandle;

/// The first ApiVersions version that includes the target node ID (KIP-1242).
const API_VERSIONS_WITH_NODE_ID: i16 = 5;

/// The inter-broker listener according to this node's configuration.
#[derive(Debug)]
pub struct InterBrokerListener {
    /// Empty if it is not configured, as is common on controller-only nodes.
    pub listener: String,
    pub protocol: SecurityProtocol,
    pub security: Security,
}

/// Monitors the connections to all broker-only nodes until the controller stops.
pub async fn watch(
    controller: ControllerHandle,
    inter_broker: InterBrokerListener,
    peers: PeerConfig,
) {
    if inter_broker.protocol.has_sasl() && inter_broker.security.sasl.load().is_none() {
        let listener = inter_broker.listener;
        tracing::info!(%listener, "This controller has no SASL credentials for the inter-broker listener, so it detects \
             failed brokers only by their session timeout");
        return;
    }
    let mut watched: BTreeMap<BrokerId, BrokerWatcher> = BTreeMap::new();
    let shared = ClientConfig::for_peer(&peers, inter_broker.security.clone());
    let mut seen = 0;
    while controller.wait_for_applied(seen + 1).await.is_ok() {
        let image = controller.image();
        seen = image.last_applied.index;
        let wanted = addresses(&image, &inter_broker);
        watched.retain(|id, entry| wanted.get(id) == Some(&entry.address));
        for (id, address) in wanted {
            let start = || BrokerWatcher::start(&controller, &shared, id, address);
            watched.entry(id).or_insert_with(start);
        }
    }
}

/// Returns the addresses of the broker-only nodes that have a matching listener. Connections to others would fail.
fn addresses(
    image: &MetadataImage,
    inter_broker: &InterBrokerListener,
) -> BTreeMap<BrokerId, Address> {
    let is_controller = |id: BrokerId| image.voters.members().any(|member| member.node_id == id);
    let brokers = image.brokers.iter().filter(|broker| !is_controller(broker.id));
    let address = brokers.filter_map(|broker| {
        let endpoint = inter_broker.endpoint(&broker.endpoints)?;
        Some((broker.id, Address::new(endpoint.host.clone(), endpoint.port)))
    });
    address.collect()
}

impl InterBrokerListener {
    fn endpoint<'a>(&self, endpoints: &'a [BrokerEndpoint]) -> Option<&'a BrokerEndpoint> {
        let matches = |entry: &&BrokerEndpoint| {
            let is_named = self.listener.is_empty() || *entry.name == *self.listener;
            is_named && entry.security_protocol == self.protocol.code()
        };
        endpoints.iter().find(matches)
    }
}

/// Monitors the connection to one broker until it is dropped.
#[derive(Debug)]
struct BrokerWatcher {
    address: Address,
    task: JoinHandle<()>,
}

impl BrokerWatcher {
    fn start(
        controller: &ControllerHandle,
        shared: &ClientConfig,
        broker_id: BrokerId,
        address: Address,
    ) -> Self {
        let handshake = Some(Arc::new(BrokerIdHandshake(broker_id)) as Arc<dyn Handshake>);
        let client = Client::connect(address.clone(), ClientConfig { handshake, ..shared.clone() });
        let controller = controller.clone();
        let task = spawn(async move {
            let mut link = client.link();
            // Report a loss only after a successful connection. A broker that was never reachable may still be alive.
            while link.wait_for(|link| *link == ConnectionState::Connected).await.is_ok() {
                controller.peer_reconnected(broker_id);
                if link.wait_for(|link| matches!(link, ConnectionState::Lost(_))).await.is_err() {
                    return;
                }
                controller.peer_lost(broker_id);
            }
        });
        Self { address, task }
    }
}

impl Drop for BrokerWatcher {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A handshake that checks the broker's ID, because several brokers may advertise the same address.
#[derive(Debug)]
struct BrokerIdHandshake(BrokerId);

/// The peer is not the expected broker.
#[derive(Debug, thiserror::Error)]
#[error("the node at this address is not broker {0}")]
struct WrongBroker(BrokerId);

impl Handshake for BrokerIdHandshake {
    fn request(&self, client_id: &str) -> Result<Bytes, EncodeError> {
        let request = Request {
            client_software_name: client_id.into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            node_id: self.0.0,
            ..Request::default()
        };
        broker_client::encode(API_VERSIONS_WITH_NODE_ID, 0, client_id, &request)
    }

    fn validate(&self, response: Bytes) -> Result<(), broker_client::HandshakeError> {
        let response: Response =
            broker_client::decode::<Request>(API_VERSIONS_WITH_NODE_ID, response)?;
        let is_expected = response.error_code == i16::from(ErrorCode::None);
        is_expected.then_some(()).ok_or_else(|| WrongBroker(self.0).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selects_endpoint_by_listener_name_and_protocol() {
        let endpoint = |name: &str, protocol: SecurityProtocol| BrokerEndpoint {
            name: name.into(),
            security_protocol: protocol.code(),
            ..BrokerEndpoint::default()
        };
        let ssl = SecurityProtocol::Ssl;
        let plaintext = SecurityProtocol::Plaintext;
        let endpoints = [endpoint("A", ssl), endpoint("B", plaintext)];
        for (listener, protocol, found) in [
            ("A", ssl, Some("A")),
            ("A", plaintext, None),
            ("B", plaintext, Some("B")),
            ("C", plaintext, None),
            ("", plaintext, Some("B")),
        ] {
            let security = Security::default();
            let inter_broker =
                InterBrokerListener { listener: listener.to_owned(), protocol, security };
            let name = inter_broker.endpoint(&endpoints).map(|entry| &*entry.name);
            assert_eq!(name, found, "{listener} {protocol}");
        }
    }
}
