//! Advances the failure detector and probes unresponsive brokers.
//!
//! Fetch responses already prove that a leader is reachable. Any other broker receives an ApiVersions request on a
//! separate connection. The probe distinguishes a slow fetch from a broken link, and it notices the end of a fault
//! when the unreachable broker no longer leads anything.
//!
//! While heartbeats have no response, each probe also asks the peer whether this broker has been fenced.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_client::{Client, ClientConfig};
use controller::MetadataImage;
use node_common::address::Address;
use protocol_codec::messages::{api_versions, describe_cluster};
use protocol_codec::{BrokerId, ErrorCode};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::connectivity::ConnectivityStatus;
use crate::connectivity::detector::TICK_MS;
use crate::node::NodeContext;

pub const TICK: Duration = Duration::from_millis(TICK_MS.unsigned_abs());

/// The first version of ApiVersions that names the expected node (KIP-1242).
const PROBE_VERSION: i16 = 5;

/// A probe reconnects after this time. TCP backs off exponentially, so the old connection would notice the end of a
/// long fault late.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The probe connection to one broker.
struct Probe {
    client: Client,
    request: Option<JoinHandle<()>>,
}

/// Runs until the node stops.
pub async fn run(node: Arc<NodeContext>) {
    let connectivity = &node.connectivity;
    let node_id = node.node_id;
    let mut probes: BTreeMap<BrokerId, Probe> = BTreeMap::new();
    while !node.is_draining() {
        let image = node.image();
        let peers = peers(&node, &image);
        probes.retain(|id, probe| peers.get(id) == Some(probe.client.address()));
        if image.brokers.iter().all(|other| other.id == node_id) {
            // A single broker needs no timer.
            publish(&node, ConnectivityStatus::default());
            if node.controller.wait_for_applied(image.last_applied.index + 1).await.is_err() {
                return;
            }
            continue;
        }
        let silent = connectivity.detector.lock().tick(peers.keys().copied());
        let status = connectivity.detector.lock().status();
        publish(&node, status);
        for (id, address) in peers.into_iter().filter(|(id, _)| silent.contains(id)) {
            probes.entry(id).or_insert_with(|| Probe::connect(&node, address)).send(&node, id);
        }
        sleep(until_next_tick(node.clock.wall_ms())).await;
    }
}

/// Returns between half a tick and one and a half. All brokers tick at the same system time, so each wakes up once for all
/// probes. That time is halfway between two expiries of idle fetches.
fn until_next_tick(wall_ms: i64) -> Duration {
    Duration::from_millis((TICK_MS + TICK_MS / 2 - wall_ms.rem_euclid(TICK_MS)).unsigned_abs())
}

/// Returns the inter-broker addresses of the other active brokers.
fn peers(node: &NodeContext, image: &MetadataImage) -> BTreeMap<BrokerId, Address> {
    let listener = node.config().listeners.inter_broker.clone();
    let others = image.brokers.iter().filter(|other| other.id != node.node_id && other.is_active());
    let addresses = others.filter_map(|other| {
        let endpoint = other.endpoint(&listener)?;
        Some((other.id, Address::new(endpoint.host.clone(), endpoint.port)))
    });
    addresses.collect()
}

fn publish(node: &NodeContext, status: ConnectivityStatus) {
    let sender = &node.connectivity.status;
    let before = sender.borrow().clone();
    if before == status {
        return;
    }
    if status.lost_controller && !before.lost_controller {
        tracing::warn!("The active controller does not respond to this broker's heartbeats");
    }
    for broker_id in status.unreachable.difference(&before.unreachable) {
        tracing::warn!(
            broker_id = broker_id.0,
            "A broker does not respond on its inter-broker listener. Check the network and its \
             advertised.listeners"
        );
    }
    sender.send_replace(status);
}

impl Probe {
    fn connect(node: &NodeContext, address: Address) -> Self {
        let config = ClientConfig {
            client_id: format!("broker-{}-probe", node.node_id).into(),
            request_timeout: PROBE_TIMEOUT,
            lost_after: PROBE_TIMEOUT,
            ..ClientConfig::for_peer(&node.config().peers, node.to_brokers.clone())
        };
        Self { client: Client::connect(address, config), request: None }
    }

    /// Sends a request unless the previous one is still pending.
    fn send(&mut self, node: &Arc<NodeContext>, broker_id: BrokerId) {
        if self.request.as_ref().is_some_and(|request| !request.is_finished()) {
            return;
        }
        let node = node.clone();
        let client = self.client.clone();
        self.request = Some(tokio::spawn(async move {
            let request = api_versions::Request {
                client_software_name: "barnabas".into(),
                client_software_version: env!("CARGO_PKG_VERSION").into(),
                node_id: broker_id.0,
                ..Default::default()
            };
            let response = client.call(PROBE_VERSION, &request).await;
            if response.is_ok_and(|response| response.error_code == ErrorCode::None.code()) {
                node.connectivity.broker_responded(broker_id);
                let lost_controller = node.connectivity.status.borrow().lost_controller;
                if lost_controller && reports_fenced(&client, node.node_id).await {
                    node.connectivity.detector.lock().peer_reported_fencing(broker_id);
                }
            }
        }));
    }
}

/// Returns whether the peer responds with a list of unfenced brokers that lacks `node_id`.
async fn reports_fenced(peer: &Client, node_id: BrokerId) -> bool {
    let response = peer.call(0, &describe_cluster::Request::default()).await;
    response.is_ok_and(|cluster| cluster.brokers.iter().all(|listed| listed.broker_id != node_id.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_coincide_and_no_system_time_shortens_one_below_half() {
        let waits = [7_000, 7_250, 7_499, -1].map(|wall_ms| until_next_tick(wall_ms).as_millis());
        assert_eq!(waits, [750, 500, 251, 251]);
    }
}
