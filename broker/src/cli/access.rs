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
use broker_config::tls::StorePlace;
use broker_config::{
    BrokerConfig, LoginModules, SaslIdentity, SecurityProtocol, Sources, properties,
};
use broker_security::tls::ClientTls;
use clap::Args;

use self::token::{Token, Tokens};
use super::running;
use super::whom::{self, Whom};

/// A placeholder listener name, used to parse a client's `ssl.*` configs with the broker's config loader.
const LISTENER: &str = "ASKED";

/// Kafka's default address, which also applies in containers.
const USUAL_ADDRESS: &str = "localhost:9092";

/// Returns the default targets: the nodes of the only local cluster, or else any broker at `default_address`.
fn unnamed(proc: &Path, usual: &str) -> Result<Vec<Asked>, String> {
    running::cluster(proc).or_else(|why| match TcpStream::connect(usual) {
        Ok(_) => Ok(vec![running::asked(proc, usual)]),
        Err(_) => Err(format!(
            "{why}, and no broker is listening on {usual}; specify one with --bootstrap"
        )),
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
pub(super) struct Asked {
    pub(super) address: String,
    pub(super) access: Access,
    /// The text after `--bootstrap-server` with which Kafka's tools can connect to this node.
    pub(super) tools: String,
}

/// The TLS and SASL settings for connecting to a listener.
#[derive(Clone, Default)]
pub(super) struct Access {
    pub(super) tls: Option<Arc<ClientTls>>,
    pub(super) login: Option<SaslIdentity>,
    /// The listener requires SASL, but the local node has no credentials because a single node needs none.
    pub(super) is_stranger: bool,
    /// The source of new OAuth tokens, and the lifetime of the token in `login`.
    tokens: Option<(Arc<Tokens>, Duration)>,
}

impl NodesArgs {
    /// Returns whether the user selected a cluster, as opposed to the default of the local nodes.
    pub(super) fn are_named(&self) -> bool {
        // An unknown profile also counts as an explicit selection.
        self.whom().map_or(true, |whom| whom != Whom::default())
    }

    /// Returns the nodes to connect to, or a message that explains why there are none.
    pub(super) fn find(&self) -> Result<Vec<Asked>, String> {
        let whom = self.whom()?;
        let Some(file) = &whom.file else {
            if whom.addresses.is_empty() {
                return unnamed(Path::new("/proc"), USUAL_ADDRESS);
            }
            let here = |address: &String| running::asked(Path::new("/proc"), address);
            return Ok(whom.addresses.iter().map(here).collect());
        };
        let settings = Access::properties(file)?;
        let place = file.display();
        let access = Access::of_properties(&settings).map_err(|why| format!("{place}: {why}"))?;
        let asked = |address: String| Asked {
            access: access.clone(),
            tools: format!("{address} --command-config {place}"),
            address,
        };
        let addresses = whom.addresses(&settings).ok_or_else(|| {
            format!("{place} has no bootstrap.servers; specify a broker with -b HOST:PORT")
        })?;
        Ok(addresses.into_iter().map(asked).collect())
    }

    fn whom(&self) -> Result<Whom, String> {
        whom::choose(self, |name| std::env::var(name).ok())
    }
}

impl Access {
    /// Drops the SASL credentials.
    pub(super) fn without_login(self) -> Self {
        Self { login: None, tokens: None, ..self }
    }

    /// Converts the settings for a long-lived client, and starts refreshing the OAuth token if there is one.
    pub(super) fn security(self) -> Security {
        let sasl = Arc::new(ArcSwapOption::from_pointee(self.login));
        if let Some((tokens, lives)) = self.tokens {
            tokens.keep_fresh(lives, &sasl);
        }
        Security { tls: self.tls, sasl }
    }

    /// Reads a client properties file.
    pub(super) fn properties(file: &Path) -> Result<Vec<(String, String)>, String> {
        let place = file.display();
        let text =
            fs::read_to_string(file).map_err(|error| format!("cannot read {place}: {error}"))?;
        let settings = properties::parse(&text).map_err(|error| format!("{place}, {error}"))?;
        Ok(settings.into_iter().map(|one| (one.key, one.value)).collect())
    }

    /// Builds the settings from client properties. The last value of a repeated key wins.
    pub(super) fn of_properties(settings: &[(String, String)]) -> Result<Self, String> {
        let last = |key: &str| settings.iter().rev().find(|(one, _)| one == key);
        let value = |key: &str| last(key).map(|(_, value)| value.trim());
        let name = value("security.protocol").unwrap_or("PLAINTEXT").to_uppercase();
        let protocol = SecurityProtocol::from_name(&name)
            .ok_or_else(|| format!("security.protocol={name} is not a valid protocol"))?;
        let mut access = Self::default();
        if protocol.has_sasl() {
            access.know_login(value)?;
        }
        let mut overrides = vec![
            format!("listeners={LISTENER}://localhost:9092"),
            format!("listener.security.protocol.map={LISTENER}:SSL"),
        ];
        let of_tls = settings.iter().filter(|(key, _)| key.starts_with("ssl."));
        overrides.extend(of_tls.map(|(key, value)| format!("{key}={value}")));
        if protocol.has_tls() {
            let sources = Sources { overrides, ..Sources::default() };
            let config = BrokerConfig::load(&sources).map_err(|error| error.to_string())?;
            access.tls = Some(tls(&config.config)?);
        }
        Ok(access)
    }

    fn know_login<'a>(&mut self, value: impl Fn(&str) -> Option<&'a str>) -> Result<(), String> {
        let mechanism = value("sasl.mechanism").unwrap_or("GSSAPI");
        let mechanism = SaslMechanism::from_name(mechanism).ok_or_else(|| {
            let names = SaslMechanism::ALL.map(SaslMechanism::name).join(", ");
            format!("sasl.mechanism={mechanism} is not supported; use one of {names}")
        })?;
        let jaas = LoginModules::parse(value("sasl.jaas.config").unwrap_or_default());
        let jaas = jaas.map_err(|why| format!("sasl.jaas.config: {why}"))?;
        if mechanism == SaslMechanism::OauthBearer {
            let tokens = Arc::new(Tokens::of(value, &jaas)?);
            let Token { identity, lives } = tokens.fetch()?;
            self.login = Some(identity);
            self.tokens = lives.map(|lives| (tokens, lives));
            return Ok(());
        }
        let said = jaas.option("username").zip(jaas.option("password"));
        let (user, password) = said.ok_or("sasl.jaas.config has no username and password")?;
        let is_by_token =
            jaas.option("tokenauth").is_some_and(|is| is.eq_ignore_ascii_case("true"));
        let (user, password) = (user.to_owned(), password.to_owned());
        self.login = Some(SaslIdentity { mechanism, user, password, is_by_token });
        Ok(())
    }

    /// Builds the settings with which a node connects to its own listener. `directory` is its working directory.
    ///
    /// The certificate is verified if a password is sent. The host name is not, because the local address may be
    /// missing from the certificate.
    pub(super) fn of_node(
        node: &BrokerConfig,
        listener: &str,
        directory: &Path,
    ) -> Result<Self, String> {
        let protocol = node.listeners.protocol(listener);
        let login = node.sasl.listener(listener).and_then(|sasl| sasl.nodes.clone());
        let open = if login.is_some() { ClientTls::open } else { ClientTls::of_anybody };
        let tls = protocol.has_tls().then(|| {
            let mut settings = node.tls(listener).map_err(|error| error.to_string())?;
            settings.identifies_endpoints = false;
            for store in [&mut settings.keystore, &mut settings.truststore].into_iter().flatten() {
                if let StorePlace::File(path) = &mut store.place {
                    *path = directory.join(&*path);
                }
            }
            open(&settings).map(Arc::new).map_err(|error| error.to_string())
        });
        let tls = tls.transpose()?;
        let is_stranger = protocol.has_sasl() && login.is_none();
        Ok(Self { tls, login, is_stranger, tokens: None })
    }
}

fn tls(config: &BrokerConfig) -> Result<Arc<ClientTls>, String> {
    let settings = config.tls(LISTENER).map_err(|error| error.to_string())?;
    ClientTls::open(&settings).map(Arc::new).map_err(|error| error.to_string())
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("Access");
        shown.field("tls", &self.tls.is_some()).field("login", &self.login);
        shown.finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_node_of_ours_whoever_is_at_the_usual_address_is_asked() {
        let proc = tempfile::tempdir().unwrap();
        let kafka = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let usual = kafka.local_addr().unwrap().to_string();
        assert_eq!(unnamed(proc.path(), &usual).unwrap()[0].address, usual);
        assert!(unnamed(proc.path(), "127.0.0.1:1").unwrap_err().contains("--bootstrap"));
    }
}
