//! Checks that each broker is reachable from this machine at its advertised address, a very common mistake.

use std::io;
use std::time::Duration;

use broker_admin::doctor::{Check, Finding};
use broker_admin::status::ClusterView;
use broker_client::{Client, ClientConfig, ClientError, Security};
use node_common::address::Address;
use node_common::sort::OrderBy as _;
use node_common::task::TaskSet;
use protocol_codec::ErrorCode;
use protocol_codec::messages::{Request as _, api_versions};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use crate::cli::session::{CLIENT_ID, client_config};

/// The timeout for DNS resolution and for the TCP connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Longer than the connect timeout, because it includes TLS and SASL.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The ApiVersions version in which a broker checks the expected node ID (KIP-1242).
const VERSION_WITH_NODE: i16 = 5;

/// The reason why a broker is unreachable.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ProbeError {
    Unresolved,
    Refused,
    TimedOut,
    /// The port is open, but the handshake or authentication failed.
    Handshake(String),
    OtherNode,
    Other(String),
}

/// Probes the advertised address of each unfenced broker.
pub(super) async fn check(view: &ClusterView, security: &Security) -> Vec<Finding> {
    let mut attempts = TaskSet::default();
    for broker in view.brokers.iter().filter(|broker| !broker.is_fenced) {
        let id = broker.id;
        let advertised = broker.address.clone();
        let security = security.clone();
        attempts
            .spawn(async move { (id, probe(&advertised, id, security).await.err(), advertised) });
    }
    let mut results = attempts.join_all().await;
    results.order_by_key(|(id, ..)| *id);
    results
        .iter()
        .filter_map(|(id, reason, advertised)| Some(to_finding(*id, advertised, reason.as_ref()?)))
        .collect()
}

async fn probe(advertised: &str, id: i32, security: Security) -> Result<(), ProbeError> {
    let address =
        advertised.parse::<Address>().map_err(|error| ProbeError::Other(error.to_string()))?;
    let resolved = timeout(CONNECT_TIMEOUT, lookup_host((&*address.host, address.port))).await;
    let Ok(Ok(resolved)) = resolved else { return Err(ProbeError::Unresolved) };
    let mut reason = ProbeError::Unresolved;
    for candidate in resolved {
        reason = match timeout(CONNECT_TIMEOUT, TcpStream::connect(candidate)).await {
            Ok(Ok(_)) => return handshake(address.clone(), id, security).await,
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                ProbeError::Refused
            }
            Ok(Err(error)) => ProbeError::Other(error.to_string()),
            Err(_) => ProbeError::TimedOut,
        };
    }
    Err(reason)
}

/// Connects like a client and checks that the expected node responds.
async fn handshake(address: Address, id: i32, security: Security) -> Result<(), ProbeError> {
    let config = ClientConfig { security, ..client_config(REQUEST_TIMEOUT) };
    let client = Client::connect(address, config);
    let handshake_error = |error| match error {
        ClientError::Unreachable { reason, .. } | ClientError::Disconnected { reason, .. } => {
            ProbeError::Handshake(reason.to_string())
        }
        other => ProbeError::Handshake(other.to_string()),
    };
    let response =
        client.call(0, &api_versions::Request::default()).await.map_err(handshake_error)?;
    let supported =
        response.api_keys.iter().find(|api| api.api_key == api_versions::Request::KEY.code());
    if supported.is_none_or(|api| api.max_version < VERSION_WITH_NODE) {
        return Ok(());
    }
    let request = api_versions::Request {
        client_software_name: CLIENT_ID.into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        node_id: id,
        ..Default::default()
    };
    let response = client.call(VERSION_WITH_NODE, &request).await.map_err(handshake_error)?;
    match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::RebootstrapRequired) => Err(ProbeError::OtherNode),
        _ => Ok(()),
    }
}

fn to_finding(id: i32, advertised: &str, reason: &ProbeError) -> Finding {
    let host = advertised.rsplit_once(':').map_or(advertised, |(host, _)| host);
    let is_local = matches!(host, "localhost" | "127.0.0.1" | "[::1]" | "::1");
    let (reason, fix) = match reason {
        ProbeError::Unresolved => (
            "that name does not resolve on this machine".to_owned(),
            format!(
                "set advertised.listeners on broker {id} to a name that clients can resolve, or \
                 add {host} to DNS or /etc/hosts"
            ),
        ),
        ProbeError::Refused | ProbeError::TimedOut if is_local => (
            "nothing responds at that address on this machine".to_owned(),
            format!(
                "start broker {id} if it is stopped, or set its advertised.listeners to the name \
                 at which other machines and containers reach it"
            ),
        ),
        ProbeError::Refused => (
            "the connection was refused".to_owned(),
            format!(
                "start broker {id} if it is stopped, or set the port in its advertised.listeners \
                 to the one that clients can reach"
            ),
        ),
        ProbeError::TimedOut => (
            "the connection timed out".to_owned(),
            format!(
                "open the port in the firewall, or set advertised.listeners on broker {id} to an \
                 address that clients can reach"
            ),
        ),
        ProbeError::Handshake(reason) => (
            format!("the handshake failed: {reason}"),
            format!(
                "fix the certificate or credentials, or pass the client settings for broker {id} \
                 with --command-config"
            ),
        ),
        ProbeError::OtherNode => (
            "a different node responds at that address".to_owned(),
            format!("give broker {id} a unique address in advertised.listeners"),
        ),
        ProbeError::Other(reason) => {
            (reason.clone(), format!("check advertised.listeners on broker {id}"))
        }
    };
    let message = format!("broker {id} advertises {advertised}, but {reason}; {fix}");
    Finding::problem(Check::Addresses, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_a_fix_for_each_failure() {
        let message_for = |advertised, reason| to_finding(2, advertised, &reason).message;
        for (advertised, reason, expected) in [
            ("kafka:9092", ProbeError::Unresolved, "add kafka to DNS"),
            ("kafka:9092", ProbeError::Refused, "start broker 2 if it is stopped, or set the port"),
            ("localhost:9092", ProbeError::Refused, "at which other machines and containers"),
            ("kafka:9092", ProbeError::TimedOut, "firewall"),
            ("kafka:9092", ProbeError::Handshake("expired".to_owned()), "failed: expired; fix the"),
            ("kafka:9092", ProbeError::OtherNode, "a unique address"),
        ] {
            let message = message_for(advertised, reason);
            assert!(message.contains(expected) && message.contains(advertised), "{message}");
        }
    }
}
