//! Connects anonymous users to this node's own Kafka listener, so that they use only a listener that they can reach.
//! With an authorizer, their requests then use an assumed identity, which has their address.
//!
//! The console requires a login if any listener requires authentication. An open listener next to it is presumably for
//! a private network, while the console may be reachable from elsewhere.

use std::net::{IpAddr, Ipv4Addr};

use broker_client::cluster::{Cluster, ClusterError, Route, Seed};
use broker_client::{ClientConfig, Security};
use broker_config::tls::{ClientAuth, TlsConfig};
use broker_config::{BrokerConfig, Endpoint, SecurityProtocol};
use broker_data_plane::broker::Broker;
use broker_security::tls::{ClientTls, TlsError};
use node_common::address::Address;
use node_common::blocking;

/// The reason why the console cannot connect to the cluster.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConsoleConnectError {
    #[error("this node is not serving clients yet")]
    NotServing,
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}

/// Returns the preferred listener for anonymous users, or `None` if the console requires a login.
pub(super) fn open_listener(config: &BrokerConfig) -> Option<Endpoint> {
    let bound = &config.listeners.bound;
    if config.http.oidc.is_some() || !bound.iter().all(|entry| is_open(config, &entry.name)) {
        return None;
    }
    // Prefer the inter-broker listener, because the other brokers have it too.
    bound
        .iter()
        .find(|entry| entry.name == config.listeners.inter_broker)
        .or(bound.first())
        .cloned()
}

/// Returns the listener for an anonymous user. A remote user cannot use `preferred` if it is bound
/// to loopback, and gets a listener on all interfaces instead if there is one.
pub(super) fn reachable(config: &BrokerConfig, preferred: Endpoint, local_ip: IpAddr) -> Endpoint {
    if local_ip.is_loopback() || !preferred.is_loopback() {
        return preferred;
    }
    config
        .listeners
        .bound
        .iter()
        .find(|endpoint| endpoint.is_wildcard())
        .cloned()
        .unwrap_or(preferred)
}

fn is_open(config: &BrokerConfig, listener: &str) -> bool {
    let wants_certificate =
        || config.tls(listener).map_or(true, |tls| tls.client_auth == ClientAuth::Required);
    match config.listeners.protocol(listener) {
        SecurityProtocol::Plaintext => true,
        SecurityProtocol::Ssl => !wants_certificate(),
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => false,
    }
}

/// Connects to the cluster through this node's own listener. `local_ip` is the address that the browser connected to,
/// so a remote user gets access only to listeners that are reachable directly.
pub(super) async fn connect(
    broker: &Broker,
    listener: &Endpoint,
    local_ip: IpAddr,
    client: ClientConfig,
) -> Result<Cluster, ConsoleConnectError> {
    let advertised = broker.endpoint(broker.node_id(), &listener.name);
    let advertised = advertised.ok_or(ConsoleConnectError::NotServing)?;
    let port = u16::try_from(advertised.port).unwrap_or_default();
    let advertised = Address::new(&*advertised.host, port);
    let bound_port = if listener.port == 0 { port } else { listener.port };
    let local_address = Address::new(host(listener, local_ip), bound_port);
    let config = broker.config().clone();
    let tls = if config.listeners.protocol(&listener.name).has_tls() {
        Some(config.tls(&listener.name).map_err(TlsError::from)?)
    } else {
        None
    };
    let is_single = is_single_broker(broker);
    let (address, route) = match &tls {
        // Other brokers are reached over the network, so verify all certificates against the advertised names.
        Some(_) if !is_single => (advertised, Route::Advertised),
        _ => (local_address.clone(), Route::Mapped([(advertised, local_address)].into())),
    };
    let tls =
        tls.map(|settings| blocking::allow(|| client_tls(settings, is_single))).transpose()?;
    let security = Security { tls: tls.map(Into::into), ..Security::default() };
    Ok(Cluster::connect(&[Seed { address, security }], route, client).await?)
}

/// Returns whether this node is the only registered broker.
pub(super) fn is_single_broker(broker: &Broker) -> bool {
    broker.image().brokers.iter().count() == 1
}

/// Builds the client TLS config without the keystore, which would authenticate the user as this node. A single broker
/// only connects to itself, so it skips certificate verification.
fn client_tls(settings: TlsConfig, is_single: bool) -> Result<ClientTls, TlsError> {
    let settings = TlsConfig { keystore: None, ..settings };
    if is_single { ClientTls::open_unverified(&settings) } else { ClientTls::open(&settings) }
}

fn host(listener: &Endpoint, local_ip: IpAddr) -> String {
    let is_any = listener.is_wildcard();
    match local_ip {
        // A local user can reach all addresses of this machine.
        local if local.is_loopback() && !is_any => listener.host.clone(),
        local if local.is_loopback() => Ipv4Addr::LOCALHOST.to_string(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use broker_config::Sources;

    fn auth_mode(given: &[&str]) -> String {
        let overrides = given.iter().map(|entry| (*entry).to_owned()).collect();
        let config = BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap();
        open_listener(&config.config).map_or("login".to_owned(), |it| format!("open {}", it.name))
    }

    #[test]
    fn one_authenticated_listener_requires_login() {
        const MAP: &str = "listener.security.protocol.map=IN:PLAINTEXT,OUT:SASL_PLAINTEXT";
        const SCRAM: &str = "sasl.enabled.mechanisms=SCRAM-SHA-512";
        const BOTH: &str = "listeners=IN://:9092,OUT://:9093";
        const WITHIN: &str = "inter.broker.listener.name=IN";
        assert_eq!(auth_mode(&[]), "open PLAINTEXT");
        assert_eq!(
            auth_mode(&["listeners=SSL://:9092", "security.inter.broker.protocol=SSL"]),
            "open SSL"
        );
        let certified = [
            "listeners=SSL://:9092",
            "security.inter.broker.protocol=SSL",
            "ssl.client.auth=required",
        ];
        assert_eq!(auth_mode(&certified), "login");
        assert_eq!(auth_mode(&[MAP, BOTH, WITHIN, SCRAM]), "login");
        const TOKENS: &str = "sasl.enabled.mechanisms=OAUTHBEARER";
        const UNSIGNED: &str = "listener.name.out.oauthbearer.sasl.jaas.config=\
            org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
            unsecuredLoginStringClaim_sub=\"x\";";
        assert_eq!(auth_mode(&[MAP, BOTH, WITHIN, TOKENS, UNSIGNED]), "login");
    }

    #[test]
    fn console_only_uses_addresses_the_user_can_reach() {
        let at = |listener: &str, local_ip: &str| {
            host(&Endpoint::parse(listener).unwrap(), local_ip.parse().unwrap())
        };
        assert_eq!(at("PLAINTEXT://:9092", "127.0.0.1"), "127.0.0.1");
        assert_eq!(at("PLAINTEXT://10.0.0.1:9092", "::1"), "10.0.0.1");
        assert_eq!(at("PLAINTEXT://localhost:9092", "10.0.0.1"), "10.0.0.1");
    }
}
