//! The search for a starting node's cluster. The node repeats handshakes with the configured controllers, and follows
//! the decision of [`controller::bootstrap`].
//!
//! The configuration need not list the nodes of an existing cluster. Those nodes keep connecting to each voter that
//! they know, so their handshake requests count as evidence too.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use controller::bootstrap::{BootstrapAction, BootstrapError, BootstrapNode, PeerInfo};
use controller::image::voters::Voter;
use node_common::address::Address;
use protocol_codec::BrokerId;
use tokio::time::{Instant, sleep};

use crate::QuorumIdentity;
use crate::peers::QuorumPeers;

/// The interval between handshake rounds.
pub const HANDSHAKE_INTERVAL: Duration = Duration::from_millis(100);

/// The interval between log messages about missing voters.
pub const WAIT_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// The interval at which a single connection is checked. It is short, because the wait delays a single node's startup.
const CONNECTION_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A search for the cluster. The caller must respond to handshakes while it runs.
#[derive(Debug)]
pub struct Discovery<'a> {
    pub identity: &'a QuorumIdentity,
    pub peers: &'a QuorumPeers,
    /// How long the node waits for evidence of an existing cluster before it acts without any.
    pub listen_for: Duration,
}

impl Discovery<'_> {
    /// Waits until it is known which cluster `node` creates or joins. If `uses_config` is true, the configured
    /// controllers replace its initial voters.
    pub async fn find_cluster(
        &self,
        mut node: BootstrapNode,
        uses_config: bool,
    ) -> BootstrapAction {
        let mut log_at = Instant::now() + WAIT_LOG_INTERVAL;
        let mut last_error: Option<BootstrapError> = None;
        // Count rounds instead of reading the clock, because a stalled process receives no handshakes.
        let mut listened = Duration::ZERO;
        loop {
            // Use only the current responses, because a node that responded earlier may have stopped.
            let mut responses = self.peers.handshake_all().await;
            if uses_config {
                node.initial_voters = self.peers.configured_ids();
                self.identity.set_initial_voters(node.initial_voters.clone());
            }
            let mut decision = self.decide(&node, responses.clone());
            if matches!(decision, Err(BootstrapError::TooFewCopies { .. })) {
                // Voters that were added later have copies too.
                responses.extend(self.peers.handshake_unlisted(&responses).await);
                decision = self.decide(&node, responses);
            }
            match &decision {
                Ok(BootstrapAction::Create(_)) if listened < self.listen_for => {}
                Ok(action @ (BootstrapAction::Create(_) | BootstrapAction::Join(_))) => {
                    return action.clone();
                }
                Ok(action) if Instant::now() >= log_at => {
                    log_at = Instant::now() + WAIT_LOG_INTERVAL;
                    let reason = self.peers.missing().unwrap_or_else(|| wait_reason(action));
                    tracing::info!("No cluster yet, {reason}");
                    node_common::systemd::status(&format!("No cluster yet, {reason}"));
                }
                // The other voters may only be starting.
                Err(BootstrapError::TooFewCopies { .. }) if listened < WAIT_LOG_INTERVAL => {}
                Err(error) if last_error.as_ref() != Some(error) => {
                    tracing::error!("This node cannot join its cluster: {error}");
                    last_error = Some(error.clone());
                }
                Ok(_) | Err(_) => {}
            }
            last_error = last_error.filter(|_| decision.is_err());
            sleep(HANDSHAKE_INTERVAL).await;
            listened += HANDSHAKE_INTERVAL;
        }
    }

    /// Prefers the cluster of the configured controllers, so that a misconfigured caller cannot keep a node out of it.
    fn decide(
        &self,
        node: &BootstrapNode,
        responses: Vec<PeerInfo>,
    ) -> Result<BootstrapAction, BootstrapError> {
        let mut known = if responses.iter().any(|peer| peer.membership.is_some()) {
            BTreeMap::new()
        } else {
            self.identity.callers.lock().clone()
        };
        known.extend(responses.into_iter().map(|peer| (peer.from.node_id, peer)));
        node.decide(&known)
    }

    /// Returns the node IDs of the voters that the other nodes of this node's cluster report.
    pub async fn reported_voters(&self) -> Vec<BrokerId> {
        sleep(self.listen_for).await;
        let mut known = self.peers.handshake_all().await;
        known.extend(self.identity.callers.lock().values().cloned());
        let clusters = known.into_iter().filter_map(|peer| peer.membership);
        clusters.flat_map(|cluster| cluster.voters).map(|voter| voter.node_id).collect()
    }

    /// Returns the node at the only configured address, or `None` if there is no response.
    pub async fn identify(&self) -> Option<Voter> {
        let respond = async {
            loop {
                if let Some(peer) = self.peers.handshake_all().await.pop() {
                    return peer.from;
                }
                sleep(CONNECTION_POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(self.listen_for, respond).await.ok()
    }
}

/// Explains why a node that reaches all configured controllers has no cluster.
fn wait_reason(action: &BootstrapAction) -> String {
    match action {
        BootstrapAction::WaitForCreator { creator } => format!("waiting for node {creator} to create it"),
        BootstrapAction::Wait { missing } if !missing.is_empty() => format!(
            "the nodes {missing:?} expect other initial voters. List the same controllers on all nodes"
        ),
        _ => "this node only joins a cluster. Format the first controller with --standalone and start it".to_owned(),
    }
}

/// Returns whether `address` resolves to several machines, like the name of a headless service.
pub async fn has_several_hosts(address: &Address) -> bool {
    let resolved = tokio::net::lookup_host((&*address.host, address.port)).await;
    resolved.is_ok_and(|found| are_several_hosts(found.map(|at| at.ip())))
}

fn are_several_hosts(addresses: impl Iterator<Item = IpAddr>) -> bool {
    let (v4, v6): (BTreeSet<_>, BTreeSet<_>) =
        addresses.filter(|ip| !ip.is_loopback()).partition(IpAddr::is_ipv4);
    v4.len().max(v6.len()) > 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dual_stack_host_is_one_host() {
        let several = |list: &str| are_several_hosts(list.split(' ').map(|ip| ip.parse().unwrap()));
        assert!(!several("10.0.0.1 10.0.0.1 fd00::1 127.0.1.1"));
        assert!(several("10.0.0.1 10.0.0.2"));
        assert!(several("fd00::1 fd00::2"));
    }
}
