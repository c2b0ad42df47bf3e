//! The TLS state of all listeners of a node. It is reloaded when configs or files change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use broker_config::{BrokerConfig, LiveConfig};
use node_common::clock::Clock;
use parking_lot::Mutex;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::expiry::Expiry;
use super::material::{TlsError, TlsMaterial, TlsSetupError};
use super::renewal::{Renewal, check_time, may_replace};
use super::{ClientTls, ServerSide, ServerTls};

/// How often keystores and truststores are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// The TLS state of this node, by listener name.
#[derive(Debug, Default)]
pub struct NodeTls(BTreeMap<String, ListenerTls>);

/// `server` is set for this node's own listeners, and `client` for listeners that it connects to on other nodes.
#[derive(Debug)]
struct ListenerTls {
    server: Option<Arc<ServerTls>>,
    client: Option<Arc<ClientTls>>,
    /// Whether other nodes connect to this listener. They are assumed to have the same truststore.
    is_inter_node: bool,
    renewal: Mutex<Renewal>,
    /// The days until expiry at the time of the last warning.
    warned_days_left: AtomicI64,
}

/// The server and client configs built from one snapshot.
struct BuiltConfigs {
    server: Option<ServerSide>,
    client: Option<rustls::ClientConfig>,
}

impl NodeTls {
    /// Loads the keys and certificates of all TLS listeners.
    ///
    /// # Errors
    /// The files or configs of a listener are invalid.
    pub fn open(config: &BrokerConfig) -> Result<Self, TlsError> {
        config.check_client_truststores()?;
        let listeners = &config.listeners;
        let own = config.served_listeners();
        let others = listeners.to_controllers.iter().chain([&listeners.inter_broker]);
        let others: BTreeSet<&str> = others.map(String::as_str).collect();
        let has_tls = |name: &&&str| listeners.protocol(name).has_tls();
        let mut all = BTreeMap::new();
        for name in own.union(&others).filter(has_tls) {
            let tls = config.tls(name)?;
            let opened = TlsMaterial::read(tls.clone()).and_then(|material| {
                let serves = own.contains(name);
                let connects = others.contains(name);
                ListenerTls::new(material, serves, connects, !config.controller.quorum.is_empty())
            });
            all.insert((*name).to_owned(), opened.map_err(|problem| problem.for_listener(&tls))?);
        }
        Ok(Self(all))
    }

    /// Returns the state for incoming connections on `listener`, or `None` if it does not use TLS.
    pub fn server(&self, listener: &str) -> Option<&Arc<ServerTls>> {
        self.0.get(listener)?.server.as_ref()
    }

    /// Returns the state for connections to `listener` on other nodes, or `None` if it does not use TLS.
    pub fn client(&self, listener: &str) -> Option<&Arc<ClientTls>> {
        self.0.get(listener)?.client.as_ref()
    }

    /// Returns whether any listener that requests client certificates has a revocation list that names one of `chain`.
    pub fn is_revoked(&self, chain: &[CertificateDer<'_>]) -> bool {
        let servers = self.0.values().filter_map(|listener| listener.server.as_ref());
        servers
            .filter_map(|server| server.0.load().client_verifier.clone())
            .any(|verifier| chain.iter().any(|certificate| verifier.trust.is_revoked(certificate)))
    }

    /// Returns the certificate expiry of each TLS listener of this node.
    pub fn expiries(&self) -> Vec<(&str, Expiry)> {
        let mut expiries = Vec::new();
        for (name, listener) in &self.0 {
            let Some(server) = &listener.server else { continue };
            expiries.extend(server.0.load().expiry().map(|expiry| (name.as_str(), expiry)));
        }
        expiries
    }

    /// Returns the seconds until the first revocation list of each listener expires. They are negative afterwards.
    pub fn crl_seconds_left(&self, now: UnixTime) -> Vec<(&str, i64)> {
        let left = self.0.iter().filter_map(|(name, listener)| {
            let due = listener.server.as_ref()?.0.load().crl_next_update?;
            Some((name.as_str(), due - now.as_secs().cast_signed()))
        });
        left.collect()
    }

    /// Validates changed TLS configs without applying them.
    ///
    /// # Errors
    /// The new configs or files of a listener are invalid.
    pub fn check(&self, config: &BrokerConfig) -> Result<(), TlsError> {
        for (name, listener) in &self.0 {
            let tls = config.tls(name)?;
            if tls != listener.renewal.lock().current().config {
                config.check_client_truststores()?;
                let built = TlsMaterial::read(tls.clone())
                    .and_then(|now| listener.build(&now, &hosts(config, name)));
                built.map_err(|problem| problem.for_listener(&tls))?;
            }
        }
        Ok(())
    }

    /// Reloads changed configs and files. Existing connections are not affected.
    pub fn renew(&self, config: &BrokerConfig) {
        for (name, listener) in &self.0 {
            match config.tls(name) {
                Ok(tls) => listener.renew(name, TlsMaterial::read(tls), &hosts(config, name)),
                Err(error) => tracing::warn!(listener = %name, "{error}"),
            }
        }
    }

    /// Polls the stores for changes until the node stops. Symlinks are resolved each time, because Kubernetes updates a
    /// secret by swapping one.
    pub async fn watch(tls: Weak<Self>, config: Weak<LiveConfig>, clock: Clock) {
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while tls.upgrade().is_some_and(|tls| !tls.0.is_empty()) {
            ticks.tick().await;
            let tls = tls.clone();
            let config = config.clone();
            let poll = move || {
                if let (Some(tls), Some(config)) = (tls.upgrade(), config.upgrade()) {
                    tls.renew(&config.load());
                    let now = u64::try_from(clock.wall_ms()).unwrap_or(0);
                    let now = UnixTime::since_unix_epoch(Duration::from_millis(now));
                    tls.0.iter().for_each(|(name, listener)| listener.warn_if_expiring(name, now));
                }
            };
            if let Err(error) = tokio::task::spawn_blocking(poll).await {
                tracing::error!(%error, "Failed to check keystores and truststores for changes");
            }
        }
    }
}

impl ListenerTls {
    fn new(
        material: TlsMaterial,
        serves: bool,
        connects: bool,
        has_others: bool,
    ) -> Result<Self, TlsSetupError> {
        let is_inter_node = serves && connects && has_others;
        if is_inter_node && let Err(problem) = material.trusts_itself() {
            tracing::warn!(listener = %material.config.listener, "{problem}");
        }
        let server = if serves { Some(Arc::new(ServerTls::new(material.server()?))) } else { None };
        let client =
            if connects { Some(Arc::new(ClientTls::new(material.client()?))) } else { None };
        let renewal = Mutex::new(Renewal::new(material));
        Ok(Self {
            server,
            client,
            is_inter_node,
            renewal,
            warned_days_left: AtomicI64::new(i64::MAX),
        })
    }

    /// Validates new material and builds its configs.
    fn build(
        &self,
        material: &TlsMaterial,
        hosts: &[ServerName<'_>],
    ) -> Result<BuiltConfigs, TlsSetupError> {
        let chain = material.chain()?;
        // Check the validity period only of a new certificate, so that a truststore change is not blocked by the
        // current one.
        if self.server.as_ref().is_none_or(|server| server.0.load().chain[..] != chain[..]) {
            check_time(&chain, UnixTime::now())?;
        }
        let server = match &self.server {
            Some(server) => {
                let new = material.server()?;
                let old = server.0.load();
                may_replace(&old.chain, &new.chain, &material.config, hosts)?;
                if old.client_chain != old.chain && old.client_chain != new.client_chain {
                    check_time(&new.client_chain, UnixTime::now())?;
                    may_replace(&old.client_chain, &new.client_chain, &material.config, &[])?;
                }
                Some(new)
            }
            None => None,
        };
        let client = self.client.as_ref().map(|_| material.client()).transpose()?;
        if self.is_inter_node {
            material.trusts_itself()?;
        }
        Ok(BuiltConfigs { server, client })
    }

    fn renew(
        &self,
        listener: &str,
        material: Result<TlsMaterial, TlsSetupError>,
        hosts: &[ServerName<'_>],
    ) {
        let mut renewal = self.renewal.lock();
        let material = match material {
            Ok(now) if renewal.observe(&now) => now,
            Ok(_) => return,
            Err(problem) => {
                if renewal.unreadable(&problem) {
                    log_reload_failure(listener, &problem);
                }
                return;
            }
        };
        match self.build(&material, hosts) {
            Ok(built) => {
                self.install(built);
                renewal.applied(material);
                tracing::info!(%listener, "Reloaded the TLS keys and certificates");
            }
            Err(problem) => {
                if renewal.rejected(material, &problem) {
                    log_reload_failure(listener, &problem);
                }
            }
        }
    }

    fn install(&self, built: BuiltConfigs) {
        if let (Some(server), Some(new)) = (&self.server, built.server) {
            server.0.store(Arc::new(new));
        }
        if let (Some(client), Some(new)) = (&self.client, built.client) {
            client.0.store(Arc::new(new));
        }
    }

    /// Logs a daily warning if the certificate expires soon.
    fn warn_if_expiring(&self, listener: &str, now: UnixTime) {
        let Some(server) = &self.server else { return };
        let Some(expiry) = server.0.load().expiry() else { return };
        let Some(warning) = expiry.warning(now) else { return };
        let days = expiry.days_left(now);
        if self.warned_days_left.swap(days, Ordering::Relaxed) != days {
            tracing::warn!(%listener, "{warning}");
        }
    }
}

/// Returns the advertised hosts of a listener of this node.
fn hosts(config: &BrokerConfig, listener: &str) -> Vec<ServerName<'static>> {
    let hosts = config.advertised_hosts(listener).into_iter();
    hosts.filter_map(|host| super::hosts::server_name(host).ok()).collect()
}

fn log_reload_failure(listener: &str, problem: &TlsSetupError) {
    tracing::warn!(%listener, "Failed to reload the TLS keys and certificates, keeping the old ones: {problem}");
}
