//! A controller's connections to broker-only nodes. A lost connection shows that the broker's process has exited, so it
//! is fenced without waiting for its session timeout. [`super::peers`] does the same between controllers.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_client::{Client, ClientConfig, Handshake, Link, Security};
use broker_common::address::Address;
use broker_config::{PeerConfig, SecurityProtocol};
use bytes::Bytes;
use controller::image::brokers::BrokerEndpoint;
use controller::{ControllerHandle, MetadataImage};
use protocol_codec::ErrorCode;
use protocol_codec::messages::api_versions::{Request, Response};
use protocol_codec::wire::EncodeError;
use tokio::task::JoinHandle;

/// The first ApiVersions version that includes the target node ID (KIP-1242).
const NAMES_NODE_SINCE: i16 = 5;

/// The inter-broker listener according to this node's configuration.
#[derive(Debug)]
pub struct ToBrokers {
    /// Empty if it is not configured, as is common on controller-only nodes.
    pub listener: String,
    pub protocol: SecurityProtocol,
    pub security: Security,
}

/// Monitors the connections to all broker-only nodes until the controller stops.
pub async fn watch(controller: ControllerHandle, to_brokers: ToBrokers, peers: PeerConfig) {
    if to_brokers.protocol.has_sasl() && to_brokers.security.sasl.load().is_none() {
        let listener = to_brokers.listener;
        tracing::info!(%listener, "This controller has no SASL credentials for the inter-broker listener, so it detects \
             failed brokers only by their session timeout");
        return;
    }
    let mut watched: BTreeMap<i32, Watched> = BTreeMap::new();
    let shared = ClientConfig::for_peer(&peers, to_brokers.security.clone());
    let mut seen = 0;
    while controller.applied(seen + 1).await.is_ok() {
        let image = controller.image();
        seen = image.last_applied.index;
        let wanted = addresses(&image, &to_brokers);
        watched.retain(|id, one| wanted.get(id) == Some(&one.address));
        for (id, address) in wanted {
            let begin = || Watched::begin(&controller, &shared, id, address);
            watched.entry(id).or_insert_with(begin);
        }
    }
}

/// Returns the addresses of the broker-only nodes that have a matching listener. Connections to others would fail.
fn addresses(image: &MetadataImage, to_brokers: &ToBrokers) -> BTreeMap<i32, Address> {
    let is_controller = |id: i32| image.voters.members().any(|member| member.node_id == id);
    let brokers = image.brokers.iter().filter(|broker| !is_controller(broker.id));
    let address = brokers.filter_map(|broker| {
        let endpoint = to_brokers.endpoint(&broker.endpoints)?;
        Some((broker.id, Address::new(endpoint.host.clone(), endpoint.port)))
    });
    address.collect()
}

impl ToBrokers {
    fn endpoint<'a>(&self, endpoints: &'a [BrokerEndpoint]) -> Option<&'a BrokerEndpoint> {
        let is_meant = |one: &&BrokerEndpoint| {
            let is_named = self.listener.is_empty() || *one.name == *self.listener;
            is_named && one.security_protocol == self.protocol.code()
        };
        endpoints.iter().find(is_meant)
    }
}

/// Monitors the connection to one broker until it is dropped.
#[derive(Debug)]
struct Watched {
    address: Address,
    watching: JoinHandle<()>,
}

impl Watched {
    fn begin(
        controller: &ControllerHandle,
        shared: &ClientConfig,
        broker_id: i32,
        address: Address,
    ) -> Self {
        let handshake = Some(Arc::new(ForBroker(broker_id)) as Arc<dyn Handshake>);
        let client = Client::connect(address.clone(), ClientConfig { handshake, ..shared.clone() });
        let controller = controller.clone();
        let watching = tokio::spawn(async move {
            let mut link = client.link();
            // Report a loss only after a successful connection. A broker that was never reachable may still be alive.
            while link.wait_for(|link| *link == Link::Connected).await.is_ok() {
                controller.peer_found(broker_id);
                if link.wait_for(|link| matches!(link, Link::Lost(_))).await.is_err() {
                    return;
                }
                controller.peer_lost(broker_id);
            }
        });
        Self { address, watching }
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.watching.abort();
    }
}

/// A handshake that checks the broker's ID, because several brokers may advertise the same address.
#[derive(Debug)]
struct ForBroker(i32);

impl Handshake for ForBroker {
    fn request(&self, client_id: &str) -> Result<Bytes, EncodeError> {
        let request = Request {
            client_software_name: client_id.into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            node_id: self.0,
            ..Request::default()
        };
        broker_client::encode(NAMES_NODE_SINCE, 0, client_id, &request)
    }

    fn judge(&self, answer: Bytes) -> Result<(), String> {
        let answer: Response = broker_client::decode::<Request>(NAMES_NODE_SINCE, answer)
            .map_err(|e| e.to_string())?;
        let is_it = answer.error_code == i16::from(ErrorCode::None);
        is_it
            .then_some(())
            .ok_or_else(|| format!("the node at this address is not broker {}", self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_are_spoken_to_as_their_registration_says() {
        let endpoint = |name: &str, protocol: SecurityProtocol| BrokerEndpoint {
            name: name.into(),
            security_protocol: protocol.code(),
            ..BrokerEndpoint::default()
        };
        let (ssl, plaintext) = (SecurityProtocol::Ssl, SecurityProtocol::Plaintext);
        let endpoints = [endpoint("A", ssl), endpoint("B", plaintext)];
        for (listener, protocol, found) in [
            ("A", ssl, Some("A")),
            ("A", plaintext, None),
            ("B", plaintext, Some("B")),
            ("C", plaintext, None),
            ("", plaintext, Some("B")),
        ] {
            let security = Security::default();
            let to_brokers = ToBrokers { listener: listener.to_owned(), protocol, security };
            let name = to_brokers.endpoint(&endpoints).map(|one| &*one.name);
            assert_eq!(name, found, "{listener} {protocol}");
        }
    }
}
