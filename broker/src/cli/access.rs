//! Whom the commands ask that look at a running cluster, and how they get in at a secured listener: as a
//! `client.properties` says, or as the node that runs here, whose configuration they can read.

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

/// The listener that stands for the one that is asked, in the settings that are made of a client's.
const LISTENER: &str = "ASKED";

/// Where a broker of any make is, in a container too, unless it was told otherwise.
const USUAL_ADDRESS: &str = "localhost:9092";

/// Whom to ask where nobody is named: the one cluster whose nodes run here, or else whoever listens at the usual address.
fn unnamed(proc: &Path, usual: &str) -> Result<Vec<Asked>, String> {
    running::cluster(proc).or_else(|why| match TcpStream::connect(usual) {
        Ok(_) => Ok(vec![running::asked(proc, usual)]),
        Err(_) => Err(format!(
            "{why}, and no broker is listening on {usual}; specify one with --bootstrap"
        )),
    })
}

/// The nodes that a command asks.
#[derive(Debug, Args)]
pub(super) struct NodesArgs {
    /// Nodes to ask, of which the first that answers counts [default: BARNABAS_BOOTSTRAP, or those that run on
    /// this machine or in this container, or localhost:9092].
    #[arg(
        short,
        long,
        visible_alias = "bootstrap-server",
        value_name = "HOST:PORT",
        value_delimiter = ','
    )]
    pub(super) bootstrap: Vec<String>,
    /// How to get in, as Kafka's tools take it: security.protocol, sasl.* and ssl.* of a client, and
    /// bootstrap.servers where -b is not said [default: BARNABAS_COMMAND_CONFIG, or as the node that runs here].
    #[arg(long, value_name = "FILE")]
    pub(super) command_config: Option<PathBuf>,
    /// Both by one name: ~/.config/barnabas/profiles/NAME.properties is such a file [default: BARNABAS_PROFILE,
    /// unless -b names another cluster].
    #[arg(long, value_name = "NAME", conflicts_with = "command_config")]
    pub(super) profile: Option<String>,
}

/// The address of a node, and how to get in there.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) address: String,
    pub(super) access: Access,
    /// What Kafka's tools are told after `--bootstrap-server` to get in there.
    pub(super) tools: String,
}

/// What a listener wants of those who connect.
#[derive(Clone, Default)]
pub(super) struct Access {
    pub(super) tls: Option<Arc<ClientTls>>,
    pub(super) login: Option<SaslIdentity>,
    /// The listener wants a login, and this node has none: who is alone needs none.
    pub(super) is_stranger: bool,
    /// Where tokens come from that follow the one in `login`, and for how long that one is good.
    tokens: Option<(Arc<Tokens>, Duration)>,
}

impl NodesArgs {
    /// Whether it was said whom to ask. Else it is the nodes of this machine.
    pub(super) fn are_named(&self) -> bool {
        // A profile that there is not names one too.
        self.whom().map_or(true, |whom| whom != Whom::default())
    }

    /// # Errors
    /// Why there is nobody to ask.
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
    /// Only as far as everybody gets.
    pub(super) fn without_login(self) -> Self {
        Self { login: None, tokens: None, ..self }
    }

    /// The same for a client that keeps its connections.
    pub(super) fn security(self) -> Security {
        let sasl = Arc::new(ArcSwapOption::from_pointee(self.login));
        if let Some((tokens, lives)) = self.tokens {
            tokens.keep_fresh(lives, &sasl);
        }
        Security { tls: self.tls, sasl }
    }

    /// The keys and values of such a file.
    pub(super) fn properties(file: &Path) -> Result<Vec<(String, String)>, String> {
        let place = file.display();
        let text =
            fs::read_to_string(file).map_err(|error| format!("cannot read {place}: {error}"))?;
        let settings = properties::parse(&text).map_err(|error| format!("{place}, {error}"))?;
        Ok(settings.into_iter().map(|one| (one.key, one.value)).collect())
    }

    /// As a client with these keys and values, of which the last of equal ones counts.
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

    /// As a node gets in at this listener of itself. Where it says its password it wants to know to whom; the
    /// name by which the listener is reached here need not be in the certificate. `directory` is where it runs.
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
