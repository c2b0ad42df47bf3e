//! The QuorumHello handshake, which is the first exchange on a connection to another node of the quorum.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use broker_client::Handshake;
use bytes::Bytes;
use controller::bootstrap::{ClusterMembership, PeerInfo};
use controller::image::voters::Voter;
use node_common::address::Address;
use protocol_codec::messages::quorum_hello::{
    QuorumController, QuorumNode, QuorumVoter, Request, Response,
};
use protocol_codec::wire::EncodeError;
use protocol_codec::{BrokerId, ErrorCode, StrBytes};

use super::{LEARNED_ADDRESSES_MAX, QuorumIdentity};

/// The versions of the quorum protocol that this release supports.
const VERSIONS: RangeInclusive<i16> = 0..=0;

/// The placeholder ID of a node that is configured only by address, until its handshake reveals the ID.
pub const UNKNOWN_NODE: BrokerId = BrokerId(-1);

/// The reason that a quorum handshake failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuorumHandshakeError {
    #[error(
        "it runs an incompatible release: it supports quorum protocol versions {min} to {max}, \
         and this node supports {} to {}", VERSIONS.start(), VERSIONS.end()
    )]
    Version { min: i16, max: i16 },
    #[error("expected node {expected} at this address, but found node {found}")]
    OtherNode { found: BrokerId, expected: BrokerId },
    #[error("it belongs to another cluster, {theirs}; this node belongs to {ours}")]
    OtherCluster { theirs: Arc<str>, ours: Arc<str> },
    #[error(
        "it denied this node the ClusterAction permission: add the principal of every node to \
         super.users on all nodes"
    )]
    Denied,
    #[error("it has lost its directory and created a second cluster, so it shuts down")]
    SecondCluster,
}

/// Builds this node's handshake message, including the known controller addresses.
pub fn local_hello(identity: &QuorumIdentity) -> QuorumNode {
    let controller = |(node_id, Address { host, port }): (BrokerId, Address)| QuorumController {
        node_id: node_id.0,
        host: StrBytes::from(&*host),
        port,
    };
    let controllers = identity.addresses().into_iter().map(controller).collect();
    QuorumNode { controllers, ..encode(&identity.peer_info()) }
}

fn encode(peer: &PeerInfo) -> QuorumNode {
    let voter =
        |voter: &Voter| QuorumVoter { node_id: voter.node_id.0, directory_id: voter.directory_id };
    let membership = peer.membership.as_ref();
    QuorumNode {
        min_version: *VERSIONS.start(),
        max_version: *VERSIONS.end(),
        node_id: peer.from.node_id.0,
        directory_id: peer.from.directory_id,
        cluster_id: peer.cluster_id.as_deref().map(StrBytes::from),
        voters: membership.map(|c| c.voters.iter().map(voter).collect()).unwrap_or_default(),
        controllers: Vec::new(),
        has_logs: peer.has_logs,
        initial_voters: peer.initial_voters.iter().map(|id| id.0).collect(),
    }
}

/// Decodes a peer's handshake message.
///
/// # Errors
/// The peer has no quorum protocol version in common with this node.
pub fn decode(hello: &QuorumNode) -> Result<PeerInfo, QuorumHandshakeError> {
    let min = hello.min_version;
    let max = hello.max_version;
    if min > *VERSIONS.end() || max < *VERSIONS.start() {
        return Err(QuorumHandshakeError::Version { min, max });
    }
    let voter = |voter: &QuorumVoter| Voter {
        node_id: BrokerId(voter.node_id),
        directory_id: voter.directory_id,
    };
    let from = Voter { node_id: BrokerId(hello.node_id), directory_id: hello.directory_id };
    let reported_id: Option<Arc<str>> = hello.cluster_id.as_deref().map(Into::into);
    let voters: Vec<Voter> = hello.voters.iter().map(voter).collect();
    // A node that has metadata always reports voters.
    let cluster_id = reported_id.clone().filter(|_| !voters.is_empty());
    let membership = cluster_id.map(|cluster_id| ClusterMembership { cluster_id, voters });
    let initial_voters = hello.initial_voters.iter().copied().map(BrokerId).collect();
    Ok(PeerInfo {
        from,
        cluster_id: reported_id,
        membership,
        has_logs: hello.has_logs,
        initial_voters,
    })
}

/// Decodes a peer's handshake response.
///
/// # Errors
/// The peer denied the request or runs an incompatible release.
pub fn decode_response(response: &Response) -> Result<PeerInfo, QuorumHandshakeError> {
    if response.error_code == ErrorCode::InconsistentClusterId.code() {
        return Err(QuorumHandshakeError::SecondCluster);
    }
    if response.error_code != ErrorCode::None.code() {
        return Err(QuorumHandshakeError::Denied);
    }
    decode(&response.sender)
}

/// Checks that a peer belongs to this node's cluster, or that one of them has no cluster yet.
///
/// # Errors
/// The peer belongs to another cluster.
pub fn check_cluster(
    peer: &PeerInfo,
    identity: &QuorumIdentity,
) -> Result<(), QuorumHandshakeError> {
    match (&peer.cluster_id, identity.cluster_id()) {
        (Some(theirs), Some(ours)) if theirs != ours => {
            Err(QuorumHandshakeError::OtherCluster { theirs: theirs.clone(), ours: ours.clone() })
        }
        _ => Ok(()),
    }
}

/// Merges the controller addresses from the handshake of a node in this cluster.
pub fn learn_addresses(hello: &QuorumNode, identity: &QuorumIdentity) {
    let at = |controller: &QuorumController| {
        (BrokerId(controller.node_id), Address::new(&*controller.host, controller.port))
    };
    let from = Voter { node_id: BrokerId(hello.node_id), directory_id: hello.directory_id };
    identity.merge_addresses(from, hello.controllers.iter().map(at));
}

/// Records a handshake request that arrives during startup, for [`crate::discovery`].
pub fn record_caller(hello: &QuorumNode, identity: &QuorumIdentity) {
    let Ok(peer) = decode(hello) else { return };
    if check_cluster(&peer, identity).is_err() {
        return;
    }
    learn_addresses(hello, identity);
    let mut callers = identity.callers.lock();
    callers.remove(&peer.from.node_id);
    if (peer.membership.is_some() || peer.has_logs) && callers.len() < LEARNED_ADDRESSES_MAX {
        callers.insert(peer.from.node_id, peer);
    }
}

/// Logs an error if a peer has this cluster's ID but a different quorum. That happens when two clusters were
/// bootstrapped separately with an ID copied from the same example.
fn log_if_split_cluster(peer: &PeerInfo, identity: &QuorumIdentity) {
    if let Some(theirs) = &peer.membership
        && peer.is_from_other_cluster_than(&identity.peer_info())
    {
        tracing::error!(
            "Node {} has this cluster's ID, {}, but reports none of the same voters. The report can \
             be outdated after disks were replaced. Compare `barnabas cluster status` on both \
             nodes before you change or delete anything: different quorums mean two clusters",
            peer.from.node_id,
            theirs.cluster_id
        );
    }
}

/// Performs the handshake on each new connection to one peer.
#[derive(Debug)]
pub(crate) struct QuorumHandshake {
    pub(crate) identity: Arc<QuorumIdentity>,
    /// The expected node ID, or [`UNKNOWN_NODE`] until the first response.
    pub(crate) node_id: Arc<AtomicI32>,
}

impl Handshake for QuorumHandshake {
    fn request(&self, client_id: &str) -> Result<Bytes, EncodeError> {
        broker_client::encode(0, 0, client_id, &Request { sender: local_hello(&self.identity) })
    }

    fn validate(&self, response: Bytes) -> Result<(), broker_client::HandshakeError> {
        let response = broker_client::decode::<Request>(0, response)?;
        let peer = decode_response(&response)?;
        check_cluster(&peer, &self.identity)?;
        log_if_split_cluster(&peer, &self.identity);
        learn_addresses(&response.sender, &self.identity);
        let found = peer.from.node_id;
        let expected = BrokerId(self.node_id.load(Ordering::Acquire));
        if expected == UNKNOWN_NODE {
            self.node_id.store(found.0, Ordering::Release);
        } else if found != expected {
            return Err(QuorumHandshakeError::OtherNode { found, expected }.into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use protocol_codec::Uuid;

    use super::*;

    /// A controller that is in no configuration can become leader, and the others must be able to reach it.
    #[test]
    fn peer_address_is_learned_from_its_handshake() {
        let voter = |id| Voter { node_id: BrokerId(id), directory_id: Uuid::ONE };
        let identity = |node_id| QuorumIdentity::new(voter(node_id), None);
        let unlisted = identity(4);
        let other = identity(1);
        let here = |port| Address::new("h", port);
        unlisted.merge_addresses(voter(4), [(BrokerId(4), here(2)), (BrokerId(5), here(9))]);
        other.merge_addresses(voter(3), [(BrokerId(4), here(1)), (BrokerId(5), here(5))]);
        learn_addresses(&local_hello(&unlisted), &other);
        assert_eq!(
            other.address_of(BrokerId(4)),
            Some(here(2)),
            "a node's own address takes precedence"
        );
        assert_eq!(other.address_of(BrokerId(5)), Some(here(5)));
    }

    #[test]
    fn learned_addresses_are_bounded() {
        let local = Voter { node_id: BrokerId(1), directory_id: Uuid::ONE };
        let identity = QuorumIdentity::new(local, None);
        let here = |port| Address::new("h", port);
        identity.merge_addresses(local, (1..1000).map(|id| (BrokerId(id), here(1))));
        for node_id in (1000..2000).map(BrokerId) {
            identity.merge_addresses(Voter { node_id, ..local }, [(node_id, here(1))]);
        }
        assert_eq!(local_hello(&identity).controllers.len(), 64);
        identity.merge_addresses(local, [(BrokerId(1), here(2))]);
        assert_eq!(
            identity.address_of(BrokerId(1)),
            Some(here(2)),
            "a known node can change its address"
        );
    }

    /// The node has joined a cluster but has not replicated any metadata yet.
    #[test]
    fn node_without_metadata_reports_its_cluster_id() {
        let local = Voter { node_id: BrokerId(2), directory_id: Uuid::ONE };
        let identity = QuorumIdentity::new(local, Some("c".into()));
        let peer = decode(&encode(&identity.peer_info())).unwrap();
        assert_eq!(
            peer,
            PeerInfo {
                from: local,
                cluster_id: Some("c".into()),
                membership: None,
                has_logs: false,
                initial_voters: Vec::new(),
            }
        );

        let other = QuorumIdentity::new(local, None);
        assert_eq!(check_cluster(&peer, &other), Ok(()));
        other.set_cluster_id("d".into());
        assert!(check_cluster(&peer, &other).is_err());
    }
}
