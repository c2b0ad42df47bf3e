//! Determines how an HTTP client can authenticate.
//!
//! Invariant: a client gets only a principal that it could also get from a Kafka listener at the address that it has
//! connected to. No client is anonymous if any listener requires authentication.
//!
//! A firewall usually hides the inter-broker listener, whose settings are therefore often less strict. It adds only the ways
//! to authenticate that no listener for clients has.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use broker_config::tls::ClientAuth;
use broker_config::{BrokerConfig, Endpoint};
use broker_security::authenticator::http::SaslMethod;
use broker_security::context::{ConnectionInfo, ListenerInfo, ListenerKind};
use broker_security::tls::NodeTls;
use node_common::sasl_mechanism::SaslMechanism;

use crate::connections::{ConnectionAddrs, Peer};

/// The Kafka listeners of this node, as the sources of principals.
#[derive(Debug)]
pub struct KafkaListeners {
    tls: Arc<NodeTls>,
    /// Each listener with its addresses, or with `None` if it is bound to all of them.
    listeners: Vec<(ListenerInfo, Option<Vec<IpAddr>>)>,
}

/// The ways in which the requests of one connection can authenticate.
#[derive(Debug, Default)]
pub struct Methods {
    /// Whether a Kafka listener is bound to the address that the client has connected to.
    pub has_listener: bool,
    /// The mechanisms that verify passwords and tokens.
    pub sasl: Vec<SaslMethod>,
    /// The subject of the certificate, or the anonymous client.
    pub implicit: Option<Arc<ConnectionInfo>>,
}

/// Returns the listeners whose users HTTP accepts. A dedicated controller has only controller listeners.
fn endpoints(config: &BrokerConfig) -> impl Iterator<Item = (&Endpoint, ListenerInfo)> {
    let (endpoints, kind) = if config.roles.is_broker() {
        (&config.listeners.bound, ListenerKind::Broker)
    } else {
        (&config.listeners.controller, ListenerKind::Controller)
    };
    endpoints.iter().map(move |endpoint| {
        let protocol = config.listeners.protocol(&endpoint.name);
        (endpoint, ListenerInfo { name: endpoint.name.as_str().into(), kind, protocol })
    })
}

/// Returns whether all Kafka listeners that provide principals admit anonymous clients.
pub fn is_open(config: &BrokerConfig) -> bool {
    endpoints(config).all(|(_, it)| !it.protocol.has_sasl() && !requires_certificate(config, &it))
}

impl KafkaListeners {
    /// Resolves the addresses of the listeners.
    pub async fn new(config: &BrokerConfig, tls: Arc<NodeTls>) -> Self {
        let mut listeners = Vec::new();
        for (endpoint, info) in Vec::from_iter(endpoints(config)) {
            let mut addresses = None;
            if !endpoint.is_wildcard() {
                // If the name no longer resolves, only local clients can use the listener.
                let found = tokio::net::lookup_host((endpoint.host.as_str(), 0)).await;
                addresses = Some(found.into_iter().flatten().map(|it| it.ip()).collect());
            }
            listeners.push((info, addresses));
        }
        Self { tls, listeners }
    }

    /// Returns the methods of a connection, which are determined at its first request.
    pub fn methods<'a>(
        &self,
        config: &BrokerConfig,
        addrs: ConnectionAddrs,
        peer: &'a Peer,
    ) -> &'a Methods {
        peer.state.get::<OnceLock<Methods>>().get_or_init(|| self.find_methods(config, addrs, peer))
    }

    fn find_methods(&self, config: &BrokerConfig, addrs: ConnectionAddrs, peer: &Peer) -> Methods {
        let local = addrs.local.ip();
        let reachable = self.listeners.iter().filter(|(_, addresses)| {
            local.is_loopback() || addresses.as_ref().is_none_or(|it| it.contains(&local))
        });
        let reachable: Vec<&ListenerInfo> = reachable.map(|(listener, _)| listener).collect();
        let is_internal = |it: &ListenerInfo| config.listeners.accepts_brokers(&it.name);
        let for_clients: Vec<_> = reachable.iter().copied().filter(|it| !is_internal(it)).collect();
        let chain = peer.certificates.as_slice();
        let is_revoked = self.tls.is_revoked(chain);
        let trusting = |it: &ListenerInfo| {
            self.tls.server(&it.name).filter(|tls| !is_revoked && tls.accepts(chain))
        };
        let admits =
            |it: &ListenerInfo| !requires_certificate(config, it) || trusting(it).is_some();
        let mut methods = Methods { has_listener: !reachable.is_empty(), ..Methods::default() };
        let mut certified = None;
        let mut anonymous = None;
        for listener in reachable {
            let preferred = if is_internal(listener) { for_clients.as_slice() } else { &[] };
            let client = ConnectionInfo::new(0, listener, addrs.peer);
            if listener.protocol.has_sasl() {
                // The listeners share the SCRAM users, so a password must not evade a required certificate.
                if admits(listener)
                    && preferred.iter().all(|it| !it.protocol.has_sasl() || admits(it))
                {
                    let taken: Vec<_> =
                        preferred.iter().flat_map(|it| mechanisms(config, it)).collect();
                    let own =
                        mechanisms(config, listener).into_iter().filter(|it| !taken.contains(it));
                    methods.sasl.extend(own.map(|it| (listener.clone(), it)));
                }
            } else if preferred.iter().all(|it| !requests_certificate(config, it))
                && let Some(tls) = trusting(listener)
            {
                if let Ok(principal) = tls.principal(chain) {
                    client.authenticated_as(principal);
                    certified = certified.or(Some(client));
                }
            } else if is_open(config) {
                anonymous = Some(client);
            }
        }
        methods.implicit = certified.or(anonymous).map(Arc::new);
        methods
    }
}

fn mechanisms(config: &BrokerConfig, listener: &ListenerInfo) -> Vec<SaslMechanism> {
    let enabled = config.sasl.listener(&listener.name).into_iter().flat_map(|it| &it.mechanisms);
    enabled.map(|it| it.mechanism).collect()
}

fn requires_certificate(config: &BrokerConfig, listener: &ListenerInfo) -> bool {
    listener.protocol.has_tls()
        && config.tls(&listener.name).map_or(true, |tls| tls.client_auth == ClientAuth::Required)
}

fn requests_certificate(config: &BrokerConfig, listener: &ListenerInfo) -> bool {
    let requests = |auth| matches!(auth, ClientAuth::Requested | ClientAuth::Required);
    listener.protocol.has_tls()
        && config.tls(&listener.name).map_or(true, |tls| requests(tls.client_auth))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use broker_config::Sources;

    use super::*;

    /// Returns whether a client at `local` may be anonymous, and the mechanisms that it may use.
    async fn allowed(configs: &str, local: &str) -> (bool, String) {
        let overrides = configs.split(' ').map(str::to_owned).collect();
        let config =
            BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap().config;
        let access = KafkaListeners::new(&config, Arc::default()).await;
        let local = SocketAddr::new(local.parse().unwrap(), 1);
        let peer = Peer::default();
        let addrs = ConnectionAddrs { peer: local, local, is_encrypted: true };
        let methods = access.methods(&config, addrs, &peer);
        let names = methods.sasl.iter().map(|(it, mechanism)| format!("{}:{mechanism}", it.name));
        (methods.implicit.is_some(), names.collect::<Vec<_>>().join(" "))
    }

    #[tokio::test]
    async fn a_private_listener_is_not_exposed_at_other_addresses() {
        for (local, is_allowed) in [("10.0.0.1", true), ("127.0.0.1", true), ("192.0.2.1", false)] {
            assert_eq!(
                allowed("listeners=PLAINTEXT://10.0.0.1:9092", local).await,
                (is_allowed, String::new())
            );
        }
    }

    #[tokio::test]
    async fn the_inter_broker_listener_adds_only_mechanisms_that_clients_lack() {
        let sasl = "listeners=IN://:9092,OUT://:9093 inter.broker.listener.name=IN \
                    listener.security.protocol.map=IN:SASL_PLAINTEXT,OUT:SASL_SSL \
                    sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512 \
                    listener.name.out.sasl.enabled.mechanisms=SCRAM-SHA-512";
        let expected = "IN:SCRAM-SHA-256 OUT:SCRAM-SHA-512".to_owned();
        assert_eq!(allowed(sasl, "::1").await, (false, expected));
        let both = format!("{sasl} listener.name.out.ssl.client.auth=required");
        assert_eq!(allowed(&both, "::1").await, (false, String::new()));
    }
}
