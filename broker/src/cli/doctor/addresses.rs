//! Checks that each broker is reachable from this machine at its advertised address, a very common mistake.

use std::io;
use std::time::Duration;

use broker_client::{Client, ClientConfig, ClientError, Security};
use broker_common::address::Address;
use protocol_codec::ErrorCode;
use protocol_codec::messages::{Request as _, api_versions};
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::finding::{Check, Finding};
use crate::cli::cluster::view::ClusterView;
use crate::cli::session::{CLIENT_ID, client};

/// The timeout for DNS resolution and for the TCP connection.
const CONNECT_TIME: Duration = Duration::from_secs(3);

/// Longer than the connect timeout, because it includes TLS and SASL.
const ANSWER_TIME: Duration = Duration::from_secs(5);

/// The ApiVersions version in which a broker checks the expected node ID (KIP-1242).
const VERSION_WITH_NODE: i16 = 5;

/// The reason why a broker is unreachable.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Unreached {
    Unresolved,
    Refused,
    Silent,
    /// The port is open, but the handshake or authentication failed.
    NotLetIn(String),
    OtherNode,
    Other(String),
}

/// Probes the advertised address of each unfenced broker.
pub(super) async fn look(view: &ClusterView, security: &Security) -> Vec<Finding> {
    let mut attempts = JoinSet::new();
    for broker in view.brokers.iter().filter(|broker| !broker.is_fenced) {
        let (id, told, security) = (broker.id, broker.address.clone(), security.clone());
        attempts.spawn(async move { (id, reach(&told, id, security).await.err(), told) });
    }
    let mut ended = attempts.join_all().await;
    ended.sort_by_key(|(id, ..)| *id);
    ended.iter().filter_map(|(id, why, told)| Some(judge(*id, told, why.as_ref()?))).collect()
}

async fn reach(told: &str, id: i32, security: Security) -> Result<(), Unreached> {
    let address: Address = told.parse().map_err(Unreached::Other)?;
    let resolved = timeout(CONNECT_TIME, lookup_host((&*address.host, address.port))).await;
    let Ok(Ok(resolved)) = resolved else { return Err(Unreached::Unresolved) };
    let mut why = Unreached::Unresolved;
    for candidate in resolved {
        why = match timeout(CONNECT_TIME, TcpStream::connect(candidate)).await {
            Ok(Ok(_)) => return get_in(address.clone(), id, security).await,
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                Unreached::Refused
            }
            Ok(Err(error)) => Unreached::Other(error.to_string()),
            Err(_) => Unreached::Silent,
        };
    }
    Err(why)
}

/// Connects like a client and checks that the expected node responds.
async fn get_in(address: Address, id: i32, security: Security) -> Result<(), Unreached> {
    let config = ClientConfig { security, ..client(ANSWER_TIME) };
    let client = Client::connect(address, config);
    let not_let_in = |error| match error {
        ClientError::Unreachable { why, .. } | ClientError::Disconnected { why, .. } => {
            Unreached::NotLetIn(why.to_string())
        }
        other => Unreached::NotLetIn(other.to_string()),
    };
    let said = client.call(0, &api_versions::Request::default()).await.map_err(not_let_in)?;
    let of_this = said.api_keys.iter().find(|one| one.api_key == api_versions::Request::KEY.code());
    if of_this.is_none_or(|one| one.max_version < VERSION_WITH_NODE) {
        return Ok(());
    }
    let request = api_versions::Request {
        client_software_name: CLIENT_ID.into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        node_id: id,
        ..Default::default()
    };
    let said = client.call(VERSION_WITH_NODE, &request).await.map_err(not_let_in)?;
    match ErrorCode::from_code(said.error_code) {
        Some(ErrorCode::RebootstrapRequired) => Err(Unreached::OtherNode),
        _ => Ok(()),
    }
}

fn judge(id: i32, told: &str, why: &Unreached) -> Finding {
    let host = told.rsplit_once(':').map_or(told, |(host, _)| host);
    let is_local = matches!(host, "localhost" | "127.0.0.1" | "[::1]" | "::1");
    let (why, mend) = match why {
        Unreached::Unresolved => (
            "that name does not resolve on this machine".to_owned(),
            format!(
                "set advertised.listeners on broker {id} to a name that clients can resolve, or \
                 add {host} to DNS or /etc/hosts"
            ),
        ),
        Unreached::Refused | Unreached::Silent if is_local => (
            "nothing responds at that address on this machine".to_owned(),
            format!(
                "start broker {id} if it is stopped, or set its advertised.listeners to the name \
                 at which other machines and containers reach it"
            ),
        ),
        Unreached::Refused => (
            "the connection was refused".to_owned(),
            format!(
                "start broker {id} if it is stopped, or set the port in its advertised.listeners \
                 to the one that clients can reach"
            ),
        ),
        Unreached::Silent => (
            "the connection timed out".to_owned(),
            format!(
                "open the port in the firewall, or set advertised.listeners on broker {id} to an \
                 address that clients can reach"
            ),
        ),
        Unreached::NotLetIn(why) => (
            format!("the handshake failed: {why}"),
            format!(
                "fix the certificate or credentials, or pass the client settings for broker {id} \
                 with --command-config"
            ),
        ),
        Unreached::OtherNode => (
            "a different node responds at that address".to_owned(),
            format!("give broker {id} a unique address in advertised.listeners"),
        ),
        Unreached::Other(why) => {
            (why.clone(), format!("check advertised.listeners on broker {id}"))
        }
    };
    let message = format!("broker {id} advertises {told}, but {why}; {mend}");
    Finding::problem(Check::Addresses, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_mends_it_fits_the_way_it_fails() {
        let said = |told, why| judge(2, told, &why).message;
        for (told, why, expected) in [
            ("kafka:9092", Unreached::Unresolved, "add kafka to DNS"),
            ("kafka:9092", Unreached::Refused, "start broker 2 if it is stopped, or set the port"),
            ("localhost:9092", Unreached::Refused, "at which other machines and containers"),
            ("kafka:9092", Unreached::Silent, "firewall"),
            ("kafka:9092", Unreached::NotLetIn("expired".to_owned()), "failed: expired; fix the"),
            ("kafka:9092", Unreached::OtherNode, "a unique address"),
        ] {
            let said = said(told, why);
            assert!(said.contains(expected) && said.contains(told), "{said}");
        }
    }
}
