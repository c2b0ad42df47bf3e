//! Loads the certificates and SASL credentials that client configs describe. These functions block.

use std::sync::Arc;

use broker_config::jvm::SystemProperties;
use broker_config::oauth::OauthLogin;
use broker_config::tls::TlsConfig;
use broker_config::{BrokerConfig, LoginModules, SaslIdentity, Sources};
use broker_security::oauth::source::TokenSource;
use broker_security::tls::ClientTls;
use node_common::address::Address;
use node_common::sasl_mechanism::SaslMechanism;

use super::{BOOTSTRAP_SERVERS, ClientConfigs, JAAS, MECHANISM, kerberos};
use crate::Security;
use crate::cluster::Seed;

/// A placeholder listener name, used to parse a client's `ssl.*` configs with the broker's config loader.
const LISTENER: &str = "CLIENT";

/// The login module for librdkafka's OAuth configs, which have no `sasl.jaas.config`.
const OAUTH_JAAS: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;";

impl ClientConfigs {
    /// Returns the bootstrap servers of an unattended client, which can neither prompt for a password nor select a
    /// mechanism.
    ///
    /// # Errors
    /// `bootstrap.servers` is missing or invalid, or the credentials cannot be loaded.
    pub fn seeds(&self) -> Result<Vec<Seed>, String> {
        let security = self.security()?;
        let servers = self.get(BOOTSTRAP_SERVERS).unwrap_or_default().split(',').map(str::trim);
        let mut seeds = Vec::new();
        for server in servers.filter(|server| !server.is_empty()) {
            let address = server
                .parse::<Address>()
                .map_err(|error| format!("{BOOTSTRAP_SERVERS}: {error}"))?;
            seeds.push(Seed { address, security: security.clone() });
        }
        if seeds.is_empty() {
            return Err(format!("{BOOTSTRAP_SERVERS} is missing; list the brokers as HOST:PORT"));
        }
        Ok(seeds)
    }

    fn security(&self) -> Result<Security, String> {
        let protocol = self.protocol()?;
        let mut security = Security::default();
        if protocol.has_tls() {
            security.tls = Some(open_tls(&self.tls_config()?, self.verifies_certificate()?)?);
        }
        if protocol.has_sasl() {
            if self.get(MECHANISM).is_none() && !self.uses_kerberos() {
                return Err(format!("SASL requires a mechanism; set {MECHANISM}"));
            }
            let missing = |name: &str| format!("SASL requires a {name}; set sasl.{name} or {JAAS}");
            let identity = self.identity(&|_| Err(missing("password")))?;
            let identity = identity.ok_or_else(|| missing("username"))?;
            security.tokens = token_source(&identity)?;
            security.sasl.store(Some(Arc::new(identity)));
        }
        Ok(security)
    }

    /// Parses the `ssl.*` configs.
    pub fn tls_config(&self) -> Result<TlsConfig, String> {
        java_tls_config(&self.java_tls_configs()?)
    }

    /// Returns the SASL credentials, or `None` if the mechanism needs a user and there is none. The default mechanism
    /// is SCRAM-SHA-512. If the password is missing, `ask_password` is called with the user's name.
    pub fn identity(
        &self,
        ask_password: &dyn Fn(&str) -> Result<String, String>,
    ) -> Result<Option<SaslIdentity>, String> {
        if self.uses_oauth() {
            let identity = java_identity(&|key| match key {
                MECHANISM => Some(SaslMechanism::OauthBearer.name()),
                JAAS => self.get(key).or(Some(OAUTH_JAAS)),
                _ => self.get(key),
            });
            return identity.map(Some);
        }
        if self.uses_kerberos() {
            return kerberos::identity(|key| self.get(key)).map(Some);
        }
        let mechanism = match self.get(MECHANISM) {
            Some(name) => mechanism(&name.to_uppercase())?,
            None => SaslMechanism::ScramSha512,
        };
        let jaas = self.get(JAAS).map(parse_jaas).transpose()?.unwrap_or_default();
        let Some(user) = self.user() else { return Ok(None) };
        let password = match self.password() {
            Some(password) => password,
            None => ask_password(&user)?,
        };
        Ok(Some(password_identity(mechanism, user, password, &jaas)))
    }
}

/// Returns the SASL credentials in the Java client's properties, with that client's defaults.
pub fn java_identity<'a>(value: &dyn Fn(&str) -> Option<&'a str>) -> Result<SaslIdentity, String> {
    let mechanism = mechanism(value(MECHANISM).unwrap_or("GSSAPI"))?;
    if mechanism == SaslMechanism::Gssapi {
        return kerberos::identity(value);
    }
    let jaas = parse_jaas(value(JAAS).unwrap_or_default())?;
    if mechanism == SaslMechanism::OauthBearer {
        let login = OauthLogin::for_client(value, &jaas).map_err(|error| error.to_string())?;
        return Ok(Arc::new(login).into());
    }
    let credentials = jaas.option("username").zip(jaas.option("password"));
    let (user, password) = credentials.ok_or("sasl.jaas.config has no username and password")?;
    Ok(password_identity(mechanism, user.to_owned(), password.to_owned(), &jaas))
}

/// Obtains the first OAuth token of `identity`, and returns the source that refreshes it. The source is idle with other
/// credentials.
pub fn token_source(identity: &SaslIdentity) -> Result<Arc<TokenSource>, String> {
    let Some(login) = &identity.oauth else { return Ok(Arc::default()) };
    TokenSource::connect(login).map(Arc::new).map_err(|error| error.to_string())
}

/// Loads the keys and certificates that `config` names.
pub fn open_tls(config: &TlsConfig, verifies_certificate: bool) -> Result<Arc<ClientTls>, String> {
    let open = if verifies_certificate { ClientTls::open } else { ClientTls::open_unverified };
    open(config).map(Arc::new).map_err(|error| error.to_string())
}

fn parse_jaas(text: &str) -> Result<LoginModules, String> {
    LoginModules::parse(text).map_err(|reason| format!("{JAAS}: {reason}"))
}

fn password_identity(
    mechanism: SaslMechanism,
    user: String,
    password: String,
    jaas: &LoginModules,
) -> SaslIdentity {
    let is_delegation_token =
        jaas.option("tokenauth").is_some_and(|is| is.eq_ignore_ascii_case("true"));
    SaslIdentity { mechanism, user, password, is_delegation_token, oauth: None, kerberos: None }
}

fn mechanism(name: &str) -> Result<SaslMechanism, String> {
    SaslMechanism::from_name(name).ok_or_else(|| {
        let names = SaslMechanism::ALL.map(SaslMechanism::name).join(", ");
        format!("sasl.mechanism={name} is not supported; use one of {names}")
    })
}

/// Parses the `ssl.*` entries of the Java client's properties.
pub fn java_tls_config(settings: &[(String, String)]) -> Result<TlsConfig, String> {
    let mut overrides = vec![
        format!("listeners={LISTENER}://localhost:9092"),
        format!("listener.security.protocol.map={LISTENER}:SSL"),
    ];
    let tls_settings = settings.iter().filter(|(key, _)| key.starts_with("ssl."));
    overrides.extend(tls_settings.map(|(key, value)| format!("{key}={value}")));
    let sources = Sources { overrides, ..Sources::default() };
    let loaded = BrokerConfig::load(&sources).map_err(|error| error.to_string())?;
    let mut tls = loaded.config.tls(LISTENER).map_err(|error| error.to_string())?;
    tls.truststore = tls.truststore.or_else(|| SystemProperties::of_process().truststore());
    Ok(tls)
}
