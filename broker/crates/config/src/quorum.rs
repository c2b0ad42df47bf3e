//! The configured metadata quorum: the node's roles, the voters and their addresses.

use std::net::IpAddr;

use broker_common::address::Address;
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
            Err(ConfigError::refused(KEY, given, "expected broker, controller, or both"))
        }
    }
}

/// Returns the configured controllers, or an empty list if this node is the only one.
///
/// # Errors
/// The list is malformed or conflicts with the node's roles.
pub(super) fn listed(
    layers: &Layers,
    node_id: BrokerId,
    roles: ProcessRoles,
) -> Result<Vec<ConfiguredController>, ConfigError> {
    let values = |key: &str| layers.get(key).map_or(Vec::new(), |s| split_list(&s.value));
    let reject = |key: &str, reason: &str| ConfigError::refused(key, layers.get(key), reason);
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
    match roles {
        ProcessRoles::Broker if voters.is_empty() => {
            let reason = "a broker-only node needs the addresses of the controllers: set \
                 controller.quorum.bootstrap.servers";
            return Err(reject("process.roles", reason));
        }
        ProcessRoles::Broker => {}
        ProcessRoles::Controller | ProcessRoles::Both if voters.len() < 2 => voters.clear(),
        ProcessRoles::Controller | ProcessRoles::Both => {}
    }
    Ok(voters)
}

/// Returns the expected number of brokers, if it is known: 1 if no other node can join, otherwise one per controller.
pub(super) fn expected_brokers(
    roles: ProcessRoles,
    listed: &[ConfiguredController],
    listeners: &Listeners,
) -> Option<usize> {
    let is_closed = listeners.controller.is_empty();
    let is_known = roles == ProcessRoles::Both && (is_closed || !listed.is_empty());
    is_known.then_some(listed.len().max(1))
}

/// Returns a warning if the bootstrap list is one address of another host, such as a headless service. Each node would
/// then bootstrap its own cluster. `own_hosts` are this node's hostnames.
pub(super) fn single_address_warning(layers: &Layers, own_hosts: &[&str]) -> Option<String> {
    if layers.get(VOTERS).is_some_and(|voters| !split_list(&voters.value).is_empty()) {
        return None;
    }
    let servers = split_list(&layers.get(SERVERS)?.value);
    let [server] = &servers[..] else { return None };
    let host = parse_address(server)?.host;
    let is_local = host.parse().map_or(&*host == "localhost", |ip: IpAddr| ip.is_loopback());
    (!is_local && !own_hosts.contains(&&*host)).then(|| {
        format!(
            "{SERVERS}={server} has only one address, so this node forms a single-node cluster. \
             If there are more nodes, list all of them on every node"
        )
    })
}

fn parse_voter(text: &str) -> Option<ConfiguredController> {
    let (id, address) = text.split_once('@')?;
    let node_id = BrokerId::from_wire(id.trim().parse().ok()?)?;
    Some(ConfiguredController { node_id: Some(node_id), address: parse_address(address)? })
}

fn parse_address(text: &str) -> Option<Address> {
    let (host, port) = text.trim().rsplit_once(':')?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    (!host.is_empty()).then_some(Address::new(host, port.parse().ok()?))
}

/// A quorum node from the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfiguredController {
    /// Present with `controller.quorum.voters`, but not with `controller.quorum.bootstrap.servers`.
    pub node_id: Option<BrokerId>,
    pub address: Address,
}
