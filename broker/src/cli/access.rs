//! Finds the nodes that a command connects to and the credentials for them, which come from a `client.properties` file
//! or from the configuration of a local node.

mod token;

use std::fmt;
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use broker_client::Security;
use broker_common::sasl_mechanism::SaslMechanism;
use broker_config::tls::StoreSource;
use broker_config::{
    BrokerConfig, LoginModules, SaslIdentity, SecurityProtocol, Sources, properties,
};
use broker_security::tls::ClientTls;
use clap::Args;

use self::token::{Token, TokenRetriever};
use super::bootstrap::{self, ClusterSelection};
use super::local_node;

/// A placeholder listener name, used to parse a client's `ssl.*` configs with the broker's config loader.
const LISTENER: &str = "CLIENT";

/// Kafka's default address, which also applies in containers.
const DEFAULT_ADDRESS: &str = "localhost:9092";

/// Returns the default targets: the nodes of the only local cluster, or else any broker at `default_address`.
fn default_targets(proc: &Path, default_address: &str) -> Result<Vec<BootstrapTarget>, String> {
    local_node::cluster(proc).or_else(|reason| match TcpStream::connect(default_address) {
        Ok(_) => Ok(vec![local_node::target_at(proc, default_address)]),
        Err(_) => {
            Err(format!("{reason}, and no broker is listening on {default_address}; specify one with --bootstrap"))
        }
    })
}

/// Options that select the cluster to connect to.
#[derive(Debug, Args)]
pub(super) struct NodesArgs {
    /// Nodes to connect to; the first that responds is used [default: BARNABAS_BOOTSTRAP, the nodes on this machine or
    /// in this container, or localhost:9092].
    #[arg(
        short,
        long,
        visible_alias = "bootstrap-server",
        value_name = "HOST:PORT",
        value_delimiter = ','
    )]
    pub(super) bootstrap: Vec<String>,
    /// Client properties file, as for Kafka's tools: security.protocol, sasl.*, ssl.* and, without -b,
    /// bootstrap.servers [default: BARNABAS_COMMAND_CONFIG, or the local node's credentials].
    #[arg(long, value_name = "FILE")]
    pub(super) command_config: Option<PathBuf>,
    /// Use ~/.config/barnabas/profiles/NAME.properties as the client properties file [default: BARNABAS_PROFILE, unless
    /// -b selects another cluster].
    #[arg(long, value_name = "NAME", conflicts_with = "command_config")]
    pub(super) profile: Option<String>,
}

/// A node's address and the credentials for it.
#[derive(Debug)]
pub(super) struct BootstrapTarget {
    pub(super) address: String,
    pub(super) access: ClientAccess,
    /// The text after `--bootstrap-server` with which Kafka's tools can connect to this node.
    pub(super) tool_args: String,
}

/// The TLS and SASL settings for connecting to a listener.
#[derive(Clone, Default)]
pub(super) struct ClientAccess {
    pub(super) tls: Option<Arc<ClientTls>>,
    pub(super) login: Option<SaslIdentity>,
    /// The listener requires SASL, but the local node has no credentials because a single node needs none.
    pub(super) lacks_credentials: bool,
    /// The source of new OAuth tokens, and the lifetime of the token in `login`.
    tokens: Option<(Arc<TokenRetriever>, Duration)>,
}

impl NodesArgs {
    /// Returns whether the user selected a cluster, as opposed to the default of the local nodes.
    pub(super) fn is_explicit(&self) -> bool {
        // An unknown profile also counts as an explicit selection.
        self.resolve().map_or(true, |bootstrap| bootstrap != ClusterSelection::default())
    }

    /// Returns the nodes to connect to, or a message that explains why there are none.
    pub(super) fn find(&self) -> Result<Vec<BootstrapTarget>, String> {
        let bootstrap = self.resolve()?;
        let Some(file) = &bootstrap.file else {
            if bootstrap.addresses.is_empty() {
                return default_targets(Path::new("/proc"), DEFAULT_ADDRESS);
            }
            let local_target =
                |address: &String| local_node::target_at(Path::new("/proc"), address);
            return Ok(bootstrap.addresses.iter().map(local_target).collect());
        };
        let settings = ClientAccess::properties(file)?;
        let path = file.display();
        let access = ClientAccess::from_properties(&settings)
            .map_err(|reason| format!("{path}: {reason}"))?;
        let to_target = |address: String| BootstrapTarget {
            access: access.clone(),
            tool_args: format!("{address} --command-config {path}"),
            address,
        };
        let addresses = bootstrap.addresses(&settings).ok_or_else(|| {
            format!("{path} has no bootstrap.servers; specify a broker with -b HOST:PORT")
        })?;
        Ok(addresses.into_iter().map(to_target).collect())
    }

    fn resolve(&self) -> Result<ClusterSelection, String> {
        bootstrap::select(self, |name| std::env::var(name).ok())
    }
}

impl ClientAccess {
    /// Drops the SASL credentials.
    pub(super) fn without_login(self) -> Self {
        Self { login: None, tokens: None, ..self }
    }

    /// Converts the settings for a long-lived client, and starts refreshing the OAuth token if there is one.
    pub(super) fn security(self) -> Security {
        let sasl = Arc::new(ArcSwapOption::from_pointee(self.login));
        if let Some((tokens, lifetime)) = self.tokens {
            tokens.spawn_refresh(lifetime, &sasl);
        }
        Security { tls: self.tls, sasl }
    }

    /// Reads a client properties file.
    pub(super) fn properties(file: &Path) -> Result<Vec<(String, String)>, String> {
        let path = file.display();
        let text =
            fs::read_to_string(file).map_err(|error| format!("cannot read {path}: {error}"))?;
        let settings = properties::parse(&text).map_err(|error| format!("{path}, {error}"))?;
        Ok(settings.into_iter().map(|entry| (entry.key, entry.value)).collect())
    }

    /// Builds the settings from client properties. The last value of a repeated key wins.
    pub(super) fn from_properties(settings: &[(String, String)]) -> Result<Self, String> {
        let last = |key: &str| settings.iter().rev().find(|(entry, _)| entry == key);
        let value = |key: &str| last(key).map(|(_, value)| value.trim());
        let name = value("security.protocol").unwrap_or("PLAINTEXT").to_uppercase();
        let protocol = SecurityProtocol::from_name(&name)
            .ok_or_else(|| format!("security.protocol={name} is not a valid protocol"))?;
        let mut access = Self::default();
        if protocol.has_sasl() {
            access.load_login(value)?;
        }
        let mut overrides = vec![
            format!("listeners={LISTENER}://localhost:9092"),
            format!("listener.security.protocol.map={LISTENER}:SSL"),
        ];
        let tls_settings = settings.iter().filter(|(key, _)| key.starts_with("ssl."));
        overrides.extend(tls_settings.map(|(key, value)| format!("{key}={value}")));
        if protocol.has_tls() {
            let sources = Sources { overrides, ..Sources::default() };
            let config = BrokerConfig::load(&sources).map_err(|error| error.to_string())?;
            access.tls = Some(tls(&config.config)?);
        }
        Ok(access)
    }

    fn load_login<'a>(&mut self, value: impl Fn(&str) -> Option<&'a str>) -> Result<(), String> {
        let mechanism = value("sasl.mechanism").unwrap_or("GSSAPI");
        let mechanism = SaslMechanism::from_name(mechanism).ok_or_else(|| {
            let names = SaslMechanism::ALL.map(SaslMechanism::name).join(", ");
            format!("sasl.mechanism={mechanism} is not supported; use one of {names}")
        })?;
        let jaas = LoginModules::parse(value("sasl.jaas.config").unwrap_or_default());
        let jaas = jaas.map_err(|reason| format!("sasl.jaas.config: {reason}"))?;
        if mechanism == SaslMechanism::OauthBearer {
            let tokens = Arc::new(TokenRetriever::from_properties(value, &jaas)?);
            let Token { identity, lifetime } = tokens.fetch()?;
            self.login = Some(identity);
            self.tokens = lifetime.map(|lifetime| (tokens, lifetime));
            return Ok(());
        }
        let credentials = jaas.option("username").zip(jaas.option("password"));
        let (user, password) =
            credentials.ok_or("sasl.jaas.config has no username and password")?;
        let is_by_token =
            jaas.option("tokenauth").is_some_and(|is| is.eq_ignore_ascii_case("true"));
        let (user, password) = (user.to_owned(), password.to_owned());
        self.login =
            Some(SaslIdentity { mechanism, user, password, is_delegation_token: is_by_token });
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
        Ok(Self { tls, login, lacks_credentials, tokens: None })
    }
}

fn tls(config: &BrokerConfig) -> Result<Arc<ClientTls>, String> {
    let settings = config.tls(LISTENER).map_err(|error| error.to_string())?;
    ClientTls::open(&settings).map(Arc::new).map_err(|error| error.to_string())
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
        assert!(default_targets(proc.path(), "127.0.0.1:1").unwrap_err().contains("--bootstrap"));
    }
}
