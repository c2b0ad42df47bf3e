//! Connects console users to this node's own Kafka listener, so that the console has only their permissions.
//!
//! The console requires a login if any listener requires authentication. An open listener next to it is presumably for
//! a private network, while the console may be reachable from elsewhere.

use std::net::{IpAddr, Ipv4Addr};

use broker_client::cluster::{Cluster, ClusterError, Route, Seed};
use broker_client::{ClientConfig, Security};
use broker_common::address::Address;
use broker_common::blocking;
use broker_common::sasl_mechanism::SaslMechanism;
use broker_config::tls::{ClientAuth, TlsConfig};
use broker_config::{BrokerConfig, Endpoint, SaslIdentity, SecurityProtocol};
use broker_security::tls::{ClientTls, TlsError};
use broker_server::broker::Broker;
use controller::image::MetadataImage;

/// How the web console authenticates, and on which listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AuthMode {
    /// No authentication.
    Open(Endpoint),
    /// A user name and password.
    Login(Endpoint),
    /// An OAuth token from an identity provider.
    Token(Endpoint),
    /// The console is unavailable, because authentication requires a client certificate.
    Closed,
}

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

/// The password-based mechanisms, in order of preference.
const PASSWORD_MECHANISMS: [SaslMechanism; 3] =
    [SaslMechanism::ScramSha512, SaslMechanism::ScramSha256, SaslMechanism::Plain];

impl AuthMode {
    pub(super) fn of(config: &BrokerConfig) -> Self {
        let listeners = &config.listeners;
        // Prefer the inter-broker listener, because the other brokers have it too.
        let is_best = |endpoint: &&Endpoint| endpoint.name == listeners.inter_broker;
        let best = listeners.bound.iter().filter(is_best);
        let others = listeners.bound.iter().filter(|endpoint| !is_best(endpoint));
        let bound: Vec<&Endpoint> = best.chain(others).collect();
        let takes_password = |endpoint: &&&Endpoint| !mechanisms(config, &endpoint.name).is_empty();
        if let Some(endpoint) = bound.iter().find(takes_password) {
            return Self::Login((*endpoint).clone());
        }
        let takes_token = |endpoint: &&&Endpoint| {
            has_mechanism(config, &endpoint.name, SaslMechanism::OauthBearer)
        };
        if let Some(endpoint) = bound.iter().find(takes_token) {
            return Self::Token((*endpoint).clone());
        }
        match bound.first() {
            Some(first) if bound.iter().all(|entry| is_open(config, &entry.name)) => {
                Self::Open((*first).clone())
            }
            _ => Self::Closed,
        }
    }
}

/// Returns the listener for an anonymous user in [`AuthMode::Open`]. A remote user cannot use `preferred` if it is bound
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

fn mechanisms(config: &BrokerConfig, listener: &str) -> Vec<SaslMechanism> {
    PASSWORD_MECHANISMS
        .into_iter()
        .filter(|wanted| has_mechanism(config, listener, *wanted))
        .collect()
}

fn has_mechanism(config: &BrokerConfig, listener: &str, wanted: SaslMechanism) -> bool {
    let sasl = config.sasl.listener(listener);
    sasl.is_some_and(|sasl| sasl.mechanisms.iter().any(|entry| entry.mechanism == wanted))
}

/// Chooses a user's SASL mechanism: the first for which the user has SCRAM credentials, or else the last enabled one,
/// whose passwords may be stored elsewhere.
pub(super) fn mechanism(
    config: &BrokerConfig,
    image: &MetadataImage,
    listener: &str,
    user: &str,
) -> Option<SaslMechanism> {
    let has = |wanted: &SaslMechanism| {
        let number = match wanted {
            SaslMechanism::ScramSha256 => 1,
            SaslMechanism::ScramSha512 => 2,
            SaslMechanism::Plain | SaslMechanism::OauthBearer | SaslMechanism::Gssapi => {
                return false;
            }
        };
        image.scram.for_user(user).any(|credential| credential.mechanism == number)
    };
    let enabled = mechanisms(config, listener);
    enabled.iter().copied().find(has).or(enabled.last().copied())
}

/// Connects to the cluster through this node's own listener. `local_ip` is the address that the browser connected to,
/// so a remote user gets access only to listeners that are reachable directly.
pub(super) async fn connect(
    broker: &Broker,
    listener: &Endpoint,
    local_ip: IpAddr,
    login: Option<SaslIdentity>,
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
        // Other brokers also receive the password, so verify all certificates against the advertised names.
        Some(_) if !is_single => (advertised, Route::Advertised),
        _ => (local_address.clone(), Route::Mapped([(advertised, local_address)].into())),
    };
    let tls =
        tls.map(|settings| blocking::allow(|| client_tls(settings, is_single))).transpose()?;
    let security = Security { tls: tls.map(Into::into), ..Security::default() };
    security.sasl.store(login.map(Into::into));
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
        match AuthMode::of(&config.config) {
            AuthMode::Open(endpoint) => format!("open {}", endpoint.name),
            AuthMode::Login(endpoint) => format!("login {}", endpoint.name),
            AuthMode::Token(endpoint) => format!("token {}", endpoint.name),
            AuthMode::Closed => "closed".to_owned(),
        }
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
        assert_eq!(auth_mode(&certified), "closed");
        assert_eq!(auth_mode(&[MAP, BOTH, WITHIN, SCRAM]), "login OUT");
        const TOKENS: &str = "sasl.enabled.mechanisms=OAUTHBEARER";
        const UNSIGNED: &str = "listener.name.out.oauthbearer.sasl.jaas.config=\
            org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
            unsecuredLoginStringClaim_sub=\"x\";";
        assert_eq!(auth_mode(&[MAP, BOTH, WITHIN, TOKENS, UNSIGNED]), "token OUT");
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
