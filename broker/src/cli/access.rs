//! Finds the nodes that a command connects to and the credentials for them, which come from options, a client config
//! file or the configuration of a local node.

mod jaas_file;
mod security_args;

use std::fmt;
use std::io::{self, IsTerminal as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::{Arc, Once, OnceLock};

use arc_swap::ArcSwapOption;
use broker_client::Security;
use broker_client::properties::{self, BOOTSTRAP_SERVERS, JAAS, MECHANISM};
use broker_config::tls::StoreSource;
use broker_config::{BrokerConfig, SaslIdentity, SecurityProtocol};
use broker_security::oauth::source::TokenSource;
use broker_security::tls::ClientTls;
use clap::Args;
use node_common::sasl_mechanism::SaslMechanism;

pub(super) use self::security_args::SecurityArgs;
use super::bootstrap::{self, ClusterSelection};
use super::local_node;
use super::output::print_stderr;

/// Kafka's default address, which also applies in containers.
const DEFAULT_ADDRESS: &str = "localhost:9092";

/// Returns the default targets: the nodes of the only local cluster, or else any broker at `default_address`.
fn default_targets(proc: &Path, default_address: &str) -> Result<Vec<BootstrapTarget>, String> {
    local_node::cluster(proc).or_else(|reason| match TcpStream::connect(default_address) {
        Ok(_) => Ok(vec![local_node::target_at(proc, default_address)]),
        // macOS has no /proc.
        Err(_) if reason == local_node::NO_LOCAL_SERVER || !proc.exists() => Err(format!(
            "no broker is listening on {default_address}; start one with barnabas server, or specify \
             another address with --bootstrap HOST:PORT"
        )),
        Err(_) => {
            Err(format!("{reason}, and no broker is listening on {default_address}; specify one with --bootstrap"))
        }
    })
}

/// Returns targets with the credentials of the local nodes at `addresses`, or the default targets if that is empty.
fn local_targets(addresses: &[String]) -> Result<Vec<BootstrapTarget>, String> {
    let proc = Path::new("/proc");
    if addresses.is_empty() {
        return default_targets(proc, DEFAULT_ADDRESS);
    }
    Ok(addresses.iter().map(|address| local_node::target_at(proc, address)).collect())
}

/// Names the selected profile once on a terminal, because the command line does not show which cluster is affected.
fn announce_profile(name: &str) {
    static ANNOUNCED: Once = Once::new();
    if io::stderr().is_terminal() {
        ANNOUNCED.call_once(|| print_stderr(&format!("using profile {name}")));
    }
}

/// Options that select the cluster to connect to.
#[derive(Debug, Args)]
pub(super) struct NodesArgs {
    /// Nodes to connect to; the first that responds is used [default: BARNABAS_BOOTSTRAP, the selected profile, the
    /// nodes on this machine or in this container, or localhost:9092].
    #[arg(
        short,
        long,
        visible_alias = "bootstrap-server",
        value_name = "HOST:PORT",
        value_delimiter = ','
    )]
    pub(super) bootstrap: Vec<String>,
    #[command(flatten)]
    pub(super) security: SecurityArgs,
}

/// A node's address and the credentials for it.
#[derive(Debug)]
pub(super) struct BootstrapTarget {
    pub(super) address: String,
    pub(super) access: ClientAccess,
    /// The text after `-b` with which a suggested command can connect to this node.
    pub(super) tool_args: String,
}

/// The TLS and SASL settings for connecting to a listener.
#[derive(Clone, Default)]
pub(super) struct ClientAccess {
    pub(super) tls: Option<Arc<ClientTls>>,
    pub(super) login: Option<SaslIdentity>,
    /// The listener requires SASL, but the local node has no credentials because a single node needs none.
    pub(super) lacks_credentials: bool,
    /// The OAuth tokens for `login`, which all connections of a command share.
    tokens: Arc<TokenSource>,
    /// Set if no mechanism is configured. The selected one replaces the mechanism in `login`.
    pub(super) choice: Option<MechanismChoice>,
}

/// The state of the automatic selection of a SASL mechanism.
#[derive(Clone, Debug)]
pub(super) struct MechanismChoice {
    /// PLAIN sends the password itself, so it requires TLS with a verified certificate and host name.
    pub(super) allows_plain: bool,
    /// Shared by all connections of a command.
    pub(super) selected: Arc<OnceLock<SaslMechanism>>,
}

impl NodesArgs {
    /// Returns whether the user selected a cluster, as opposed to the default of the local nodes.
    pub(super) fn is_explicit(&self) -> bool {
        // An unknown profile also counts as an explicit selection.
        self.resolve().map_or(true, |bootstrap| bootstrap != ClusterSelection::default())
    }

    /// Returns the nodes to connect to, or a message that explains why there are none.
    pub(super) fn find(&self) -> Result<Vec<BootstrapTarget>, String> {
        let selection = self.resolve()?;
        if let Some(name) = &selection.selected_profile {
            announce_profile(name);
        }
        let file = selection.file.as_deref();
        if file.is_none() && !self.security.configures_security() {
            return local_targets(&selection.addresses);
        }
        let configs = self.security.configs(file)?;
        let addresses = match (selection.addresses(configs.get(BOOTSTRAP_SERVERS)), file) {
            (Some(addresses), _) => addresses,
            (None, None) => local_targets(&[])?.into_iter().map(|target| target.address).collect(),
            (None, Some(file)) => {
                let path = file.display();
                return Err(format!(
                    "{path} has no bootstrap.servers; specify a broker with -b HOST:PORT"
                ));
            }
        };
        let access = self.security.access(&configs).map_err(|reason| match file {
            Some(file) => format!("{}: {reason}", file.display()),
            None => reason,
        })?;
        let file_flag = file.map(|file| format!(" --command-config {}", file.display()));
        let flags = file_flag.unwrap_or_default() + &self.security.public_flags();
        let to_target = |address: String| BootstrapTarget {
            access: access.clone(),
            tool_args: format!("{address}{flags}"),
            address,
        };
        Ok(addresses.into_iter().map(to_target).collect())
    }

    fn resolve(&self) -> Result<ClusterSelection, String> {
        bootstrap::select(self, |name| std::env::var(name).ok())
    }
}

impl ClientAccess {
    /// Drops the SASL credentials.
    pub(super) fn without_login(self) -> Self {
        Self { login: None, choice: None, ..self }
    }

    /// Fixes the mechanism of the SASL credentials.
    pub(super) fn with_mechanism(self, mechanism: SaslMechanism) -> Self {
        let login = self.login.map(|login| SaslIdentity { mechanism, ..login });
        Self { login, choice: None, ..self }
    }

    /// Converts the settings for a long-lived client.
    pub(super) fn security(self) -> Security {
        let selected = self.choice.as_ref().and_then(|choice| choice.selected.get().copied());
        if let Some(mechanism) = selected {
            return self.with_mechanism(mechanism).security();
        }
        let sasl = Arc::new(ArcSwapOption::from_pointee(self.login));
        Security { tokens: self.tokens, tls: self.tls, sasl }
    }

    /// Reads a client properties file for Kafka's tools.
    pub(super) fn properties(file: &Path) -> Result<Vec<(String, String)>, String> {
        let path = file.display();
        let text = node_common::bounded_file::read_argument(file)
            .map_err(|error| format!("cannot read {path}: {error}"))?;
        let settings = broker_config::properties::parse(&text.to_latin1())
            .map_err(|error| format!("{path}, {error}"))?;
        Ok(settings.into_iter().map(|entry| (entry.key, entry.value)).collect())
    }

    /// Builds the settings from the properties of the Java client. The last value of a repeated key wins.
    pub(super) fn from_properties(settings: &[(String, String)]) -> Result<Self, String> {
        let last = |key: &str| settings.iter().rev().find(|(entry, _)| entry == key);
        let value = |key: &str| last(key).map(|(_, value)| value.trim());
        let name = value("security.protocol").unwrap_or("PLAINTEXT").to_uppercase();
        let protocol = SecurityProtocol::from_name(&name)
            .ok_or_else(|| format!("security.protocol={name} is not a valid protocol"))?;
        let mut access = Self::default();
        if protocol.has_sasl() {
            let from_file = match (value(JAAS), value(MECHANISM)) {
                (None, Some(mechanism)) => jaas_file::client_config(mechanism)?,
                _ => None,
            };
            let with_file = |key: &str| value(key).or(from_file.as_deref().filter(|_| key == JAAS));
            access.set_login(properties::java_identity(&with_file)?)?;
        }
        if protocol.has_tls() {
            access.tls = Some(properties::open_tls(&properties::java_tls_config(settings)?, true)?);
        }
        Ok(access)
    }

    fn set_login(&mut self, login: SaslIdentity) -> Result<(), String> {
        self.tokens = properties::token_source(&login)?;
        self.login = Some(login);
        Ok(())
    }

    /// Builds the settings with which a node connects to its own listener. `directory` is its working directory.
    ///
    /// The certificate is verified if a password is sent. The host name is not, because the local address may be
    /// missing from the certificate.
    pub(super) fn from_node(
        node: &BrokerConfig,
        listener: &str,
        directory: &Path,
    ) -> Result<Self, String> {
        let protocol = node.listeners.protocol(listener);
        let login = node.sasl.listener(listener).and_then(|sasl| sasl.node_identity.clone());
        let open = if login.is_some() { ClientTls::open } else { ClientTls::open_unverified };
        let tls = protocol.has_tls().then(|| {
            let mut settings = node.tls(listener).map_err(|error| error.to_string())?;
            settings.verifies_hostname = false;
            for store in [&mut settings.keystore, &mut settings.truststore].into_iter().flatten() {
                if let StoreSource::File(path) = &mut store.source {
                    *path = directory.join(&*path);
                }
            }
            open(&settings).map(Arc::new).map_err(|error| error.to_string())
        });
        let tls = tls.transpose()?;
        let lacks_credentials = protocol.has_sasl() && login.is_none();
        Ok(Self { tls, login, lacks_credentials, ..Self::default() })
    }
}

impl fmt::Debug for ClientAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Access");
        debug.field("tls", &self.tls.is_some()).field("login", &self.login);
        debug.finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn falls_back_to_default_address_without_local_node() {
        let proc = tempfile::tempdir().unwrap();
        let kafka = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let default_address = kafka.local_addr().unwrap().to_string();
        assert_eq!(
            default_targets(proc.path(), &default_address).unwrap()[0].address,
            default_address
        );
        for proc in [proc.path().to_owned(), proc.path().join("missing")] {
            let message = default_targets(&proc, "127.0.0.1:1").unwrap_err();
            let expected = "no broker is listening on 127.0.0.1:1; start one";
            assert!(message.starts_with(expected) && message.contains("--bootstrap"), "{message}");
        }
    }
}
