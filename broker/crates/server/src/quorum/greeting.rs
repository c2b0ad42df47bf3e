//! The QuorumHello handshake, which is the first exchange on a connection to another node of the quorum.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use broker_client::Handshake;
use broker_common::address::Address;
use bytes::Bytes;
use controller::formation::{Greeting, Membership};
use controller::image::voters::Voter;
use protocol_codec::messages::quorum_hello::{
    QuorumController, QuorumGreeting, QuorumVoter, Request, Response,
};
use protocol_codec::wire::EncodeError;
use protocol_codec::{ErrorCode, StrBytes};

use super::Identity;

/// The versions of the quorum protocol that this release supports.
const VERSIONS: RangeInclusive<i16> = 0..=0;

/// The placeholder ID of a node that is configured only by address, until its handshake reveals the ID.
pub const UNKNOWN_NODE: i32 = -1;

/// The reason that a quorum handshake failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GreetingError {
    #[error(
        "it runs an incompatible release: it supports quorum protocol versions {min} to {max}, \
         and this node supports {} to {}", VERSIONS.start(), VERSIONS.end()
    )]
    Version { min: i16, max: i16 },
    #[error("expected node {expected} at this address, but found node {found}")]
    OtherNode { found: i32, expected: i32 },
    #[error("it belongs to another cluster, {theirs}; this node belongs to {ours}")]
    OtherCluster { theirs: Arc<str>, ours: Arc<str> },
    #[error(
        "it denied this node the ClusterAction permission: add the principal of every node to \
         super.users on all nodes"
    )]
    Denied,
}

/// Builds this node's handshake message, including the known controller addresses.
pub fn own(identity: &Identity) -> QuorumGreeting {
    let controller = |(node_id, Address { host, port }): (i32, Address)| QuorumController {
        node_id,
        host: StrBytes::from(&*host),
        port,
    };
    let controllers = identity.addresses().into_iter().map(controller).collect();
    QuorumGreeting { controllers, ..encode(&identity.greeting()) }
}

fn encode(greeting: &Greeting) -> QuorumGreeting {
    let voter =
        |voter: &Voter| QuorumVoter { node_id: voter.node_id, directory_id: voter.directory_id };
    let member_of = greeting.member_of.as_ref();
    QuorumGreeting {
        min_version: *VERSIONS.start(),
        max_version: *VERSIONS.end(),
        node_id: greeting.from.node_id,
        directory_id: greeting.from.directory_id,
        cluster_id: greeting.belongs_to.as_deref().map(StrBytes::from),
        voters: member_of.map(|c| c.voters.iter().map(voter).collect()).unwrap_or_default(),
        controllers: Vec::new(),
        has_logs: greeting.has_logs,
    }
}

/// Decodes a peer's handshake message.
///
/// # Errors
/// The peer has no quorum protocol version in common with this node.
pub fn decode(greeting: &QuorumGreeting) -> Result<Greeting, GreetingError> {
    let (min, max) = (greeting.min_version, greeting.max_version);
    if min > *VERSIONS.end() || max < *VERSIONS.start() {
        return Err(GreetingError::Version { min, max });
    }
    let voter =
        |voter: &QuorumVoter| Voter { node_id: voter.node_id, directory_id: voter.directory_id };
    let from = Voter { node_id: greeting.node_id, directory_id: greeting.directory_id };
    let belongs_to: Option<Arc<str>> = greeting.cluster_id.as_deref().map(Into::into);
    let voters: Vec<Voter> = greeting.voters.iter().map(voter).collect();
    // A node that has metadata always reports voters.
    let cluster_id = belongs_to.clone().filter(|_| !voters.is_empty());
    let member_of = cluster_id.map(|cluster_id| Membership { cluster_id, voters });
    Ok(Greeting { from, belongs_to, member_of, has_logs: greeting.has_logs })
}

/// Decodes a peer's handshake response.
///
/// # Errors
/// The peer denied the request or runs an incompatible release.
pub fn answered(answer: &Response) -> Result<Greeting, GreetingError> {
    if answer.error_code != ErrorCode::None.code() {
        return Err(GreetingError::Denied);
    }
    decode(&answer.greeting)
}

/// Checks that a peer belongs to this node's cluster, or that one of them has no cluster yet.
///
/// # Errors
/// The peer belongs to another cluster.
pub fn check_cluster(greeting: &Greeting, identity: &Identity) -> Result<(), GreetingError> {
    match (&greeting.belongs_to, identity.cluster_id()) {
        (Some(theirs), Some(ours)) if theirs != ours => {
            Err(GreetingError::OtherCluster { theirs: theirs.clone(), ours: ours.clone() })
        }
        _ => Ok(()),
    }
}

/// Merges the controller addresses from the handshake of a node in this cluster.
pub fn learn_addresses(greeting: &QuorumGreeting, identity: &Identity) {
    let at = |one: &QuorumController| (one.node_id, Address::new(&*one.host, one.port));
    let from = Voter { node_id: greeting.node_id, directory_id: greeting.directory_id };
    identity.hear_of(from, greeting.controllers.iter().map(at));
}

/// Logs an error if a peer has this cluster's ID but a different quorum. That happens when two clusters were
/// bootstrapped separately with an ID copied from the same example.
fn say_if_strange(greeting: &Greeting, identity: &Identity) {
    if let Some(theirs) = &greeting.member_of
        && greeting.is_from_other_cluster_than(&identity.greeting())
    {
        tracing::error!(
            "Node {} has this cluster's ID, {}, but reports none of the same voters. The report can \
             be outdated after disks were replaced. Compare `barnabas cluster status` on both \
             nodes before you change or delete anything: different quorums mean two clusters",
            greeting.from.node_id,
            theirs.cluster_id
        );
    }
}

/// Performs the handshake on each new connection to one peer.
#[derive(Debug)]
pub(super) struct Hello {
    pub(super) identity: Arc<Identity>,
    /// The expected node ID, or [`UNKNOWN_NODE`] until the first response.
    pub(super) node_id: Arc<AtomicI32>,
}

impl Handshake for Hello {
    fn request(&self, client_id: &str) -> Result<Bytes, EncodeError> {
        broker_client::encode(0, 0, client_id, &Request { greeting: own(&self.identity) })
    }

    fn judge(&self, answer: Bytes) -> Result<(), String> {
        let answer =
            broker_client::decode::<Request>(0, answer).map_err(|error| error.to_string())?;
        let greeting = answered(&answer).map_err(|error| error.to_string())?;
        check_cluster(&greeting, &self.identity).map_err(|error| error.to_string())?;
        say_if_strange(&greeting, &self.identity);
        learn_addresses(&answer.greeting, &self.identity);
        let found = greeting.from.node_id;
        let expected = self.node_id.load(Ordering::Acquire);
        if expected == UNKNOWN_NODE {
            self.node_id.store(found, Ordering::Release);
        } else if found != expected {
            return Err(GreetingError::OtherNode { found, expected }.to_string());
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
    fn who_greets_says_where_it_is() {
        let voter = |node_id| Voter { node_id, directory_id: Uuid::ONE };
        let identity = |node_id| Identity::new(voter(node_id), None);
        let (unlisted, other) = (identity(4), identity(1));
        let here = |port| Address::new("h", port);
        unlisted.hear_of(voter(4), [(4, here(2)), (5, here(9))]);
        other.hear_of(voter(3), [(4, here(1)), (5, here(5))]);
        learn_addresses(&own(&unlisted), &other);
        assert_eq!(other.address_of(4), Some(here(2)), "a node's own address takes precedence");
        assert_eq!(other.address_of(5), Some(here(5)));
    }

    #[test]
    fn what_is_heard_of_others_stays_short() {
        let me = Voter { node_id: 1, directory_id: Uuid::ONE };
        let identity = Identity::new(me, None);
        let here = |port| Address::new("h", port);
        identity.hear_of(me, (1..1000).map(|id| (id, here(1))));
        for node_id in 1000..2000 {
            identity.hear_of(Voter { node_id, ..me }, [(node_id, here(1))]);
        }
        assert_eq!(own(&identity).controllers.len(), 64);
        identity.hear_of(me, [(1, here(2))]);
        assert_eq!(identity.address_of(1), Some(here(2)), "a known node can change its address");
    }

    /// The node has joined a cluster but has not replicated any metadata yet.
    #[test]
    fn a_node_without_metadata_says_to_which_cluster_it_belongs() {
        let me = Voter { node_id: 2, directory_id: Uuid::ONE };
        let identity = Identity::new(me, Some("c".into()));
        let greeting = decode(&encode(&identity.greeting())).unwrap();
        assert_eq!(
            greeting,
            Greeting { from: me, belongs_to: Some("c".into()), member_of: None, has_logs: false }
        );

        let of_other = Identity::new(me, None);
        assert_eq!(check_cluster(&greeting, &of_other), Ok(()));
        of_other.belong_to("d".into());
        assert!(check_cluster(&greeting, &of_other).is_err());
    }
}
