//! The configured metadata quorum: the node's roles, the voters and their addresses.

use node_common::address::Address;
use protocol_codec::BrokerId;

use super::ProcessRoles;
use super::error::ConfigError;
use super::listeners::Listeners;
use super::settings::Layers;
use super::value::split_list;

pub(super) const VOTERS: &str = "controller.quorum.voters";
pub(super) const SERVERS: &str = "controller.quorum.bootstrap.servers";

/// Reads `process.roles`.
///
/// # Errors
/// The list contains no role.
pub(super) fn roles(layers: &Layers) -> Result<ProcessRoles, ConfigError> {
    const KEY: &str = "process.roles";
    let given = layers.get(KEY);
    let roles = given.map_or(Vec::new(), |given| split_list(&given.value));
    let is = |role: &str| roles.iter().any(|given| given == role);
    match (is("broker"), is("controller")) {
        (true, true) => Ok(ProcessRoles::Both),
        (true, false) => Ok(ProcessRoles::Broker),
        (false, true) => Ok(ProcessRoles::Controller),
        (false, false) => {
            Err(ConfigError::rejected(KEY, given, "expected broker, controller, or both"))
        }
    }
}

/// Returns the configured controllers, which may include this node.
///
/// # Errors
/// The list is malformed or conflicts with the node's roles.
pub(super) fn listed(
    layers: &Layers,
    node_id: BrokerId,
    roles: ProcessRoles,
) -> Result<Vec<ConfiguredController>, ConfigError> {
    let values = |key: &str| layers.get(key).map_or(Vec::new(), |s| split_list(&s.value));
    let reject = |key: &str, reason: &str| ConfigError::rejected(key, layers.get(key), reason);
    let mut voters = Vec::new();
    for voter in values(VOTERS) {
        let parsed = parse_voter(&voter);
        voters.push(parsed.ok_or_else(|| reject(VOTERS, "expected id@host:port"))?);
    }
    let is_voter = voters.iter().any(|voter| voter.node_id == Some(node_id));
    if !voters.is_empty() && is_voter != roles.is_controller() {
        let reason = if is_voter {
            format!(
                "if process.roles contains just the 'broker' role, the node id {node_id} must not be \
                 included in the set of voters"
            )
        } else {
            format!("the node id {node_id} must be included in the set of voters")
        };
        return Err(reject(VOTERS, &reason));
    }
    if voters.is_empty() {
        for server in values(SERVERS) {
            let address = parse_address(&server);
            let address = address.ok_or_else(|| reject(SERVERS, "expected host:port"))?;
            voters.push(ConfiguredController { node_id: None, address });
        }
    }
    if roles == ProcessRoles::Broker && voters.is_empty() {
        let reason = "a broker-only node needs the addresses of the controllers: set \
             controller.quorum.bootstrap.servers";
        return Err(reject("process.roles", reason));
    }
    Ok(voters)
}

/// Determines the kind of the quorum, and empties `listed` if its only entry stands for this node.
pub(super) fn classify(
    listed: &mut Vec<ConfiguredController>,
    node_id: BrokerId,
    listeners: &Listeners,
) -> QuorumKind {
    let (kind, is_alone) = match &listed[..] {
        [] => (QuorumKind::Unset, true),
        [only] if only.node_id == Some(node_id) => {
            let unverified = Some(only.address.clone()).filter(|at| !is_own(at, listeners));
            (QuorumKind::Static { unverified }, true)
        }
        [first, ..] if first.node_id.is_some() => (QuorumKind::Static { unverified: None }, false),
        [only] => (QuorumKind::Dynamic, is_own(&only.address, listeners)),
        [..] => (QuorumKind::Dynamic, false),
    };
    if is_alone {
        listed.clear();
    }
    kind
}

/// Returns true if the configuration shows that `address` is a controller listener of this node. Whether any other name
/// leads to this node is known only after a handshake.
fn is_own(address: &Address, listeners: &Listeners) -> bool {
    let is_localhost = |host: &str| matches!(host, "localhost" | "127.0.0.1" | "::1");
    let accepts_localhost =
        |host: &str| is_localhost(host) || matches!(host, "" | "0.0.0.0" | "::");
    let own = listeners.controller.iter().chain(&listeners.advertised_controller);
    own.filter(|own| own.port == address.port).any(|own| {
        *own.host == *address.host || (is_localhost(&address.host) && accepts_localhost(&own.host))
    })
}

/// Returns whether no other node can join this one, because it is its own controller and has no controller listener.
pub(super) fn is_standalone(roles: ProcessRoles, listeners: &Listeners) -> bool {
    roles == ProcessRoles::Both && listeners.controller.is_empty()
}

/// Parses `id@host:port`.
pub fn parse_voter(text: &str) -> Option<ConfiguredController> {
    let (id, address) = text.split_once('@')?;
    let node_id = BrokerId::from_wire(id.trim().parse().ok()?)?;
    Some(ConfiguredController { node_id: Some(node_id), address: parse_address(address)? })
}

fn parse_address(text: &str) -> Option<Address> {
    let (host, port) = text.trim().rsplit_once(':')?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    (!host.is_empty()).then_some(Address::new(host, port.parse().ok()?))
}

/// The config key from which a node learns its controllers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumKind {
    /// Neither key is set.
    Unset,
    /// `controller.quorum.voters`
    Static {
        /// The address of the only voter, if that voter has this node's ID but the address matches none of its listeners.
        unverified: Option<Address>,
    },
    /// `controller.quorum.bootstrap.servers` (KIP-853)
    Dynamic,
}

impl QuorumKind {
    /// Returns whether `controller.quorum.voters` is set.
    pub fn is_static(&self) -> bool {
        matches!(self, Self::Static { .. })
    }
}

/// A quorum node from the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfiguredController {
    /// Present with `controller.quorum.voters`, but not with `controller.quorum.bootstrap.servers`.
    pub node_id: Option<BrokerId>,
    pub address: Address,
}
