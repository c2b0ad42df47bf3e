//! SASL configs: the mechanisms and users of each listener, and the credentials that this node uses with other nodes.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use node_common::sasl_mechanism::SaslMechanism;

use super::error::ConfigError;
use super::jaas::LoginModules;
use super::kerberos::{KerberosConfig, KerberosLogin, Keytab, LoginError, SERVICE_NAME};
use super::listener_keys::ListenerKeys;
use super::listeners::{Endpoint, Listeners};
use super::oauth::{OauthConfig, OauthLogin};
use super::secret::Secret;
use super::settings::Layers;
use super::value::Value;
use crate::jaas::JaasFile;

/// The SASL configuration of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SaslConfig {
    /// The SASL listeners by name.
    listeners: BTreeMap<String, SaslListener>,
    /// `connection.failed.authentication.delay.ms`
    pub failed_authentication_delay: Duration,
    pub delegation_tokens: DelegationTokenSettings,
    /// The credentials for other brokers. `None` if their listener does not use SASL.
    pub to_brokers: Option<SaslIdentity>,
    /// The credentials for controllers. `None` if their listener does not use SASL.
    pub to_controllers: Option<SaslIdentity>,
}

/// Delegation tokens (KIP-48).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DelegationTokenSettings {
    /// `delegation.token.secret.key`, which must be equal on all nodes. `None` disables delegation tokens.
    pub secret_key: Option<Secret>,
    /// `delegation.token.max.lifetime.ms`
    pub max_lifetime_ms: i64,
    /// `delegation.token.expiry.time.ms`
    pub expiry_time_ms: i64,
    /// `delegation.token.expiry.check.interval.ms`
    pub check_interval: Duration,
}

/// The SASL configuration of one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaslListener {
    /// In the order of `sasl.enabled.mechanisms`.
    pub mechanisms: Vec<EnabledMechanism>,
    /// This node's credentials for the same listener on other nodes, if nodes use it to connect to each other.
    pub node_identity: Option<SaslIdentity>,
    /// `sasl.server.max.receive.size`, the frame size limit before authentication.
    pub max_receive_size: usize,
}

/// A mechanism that is enabled on one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnabledMechanism {
    pub mechanism: SaslMechanism,
    pub jaas: Arc<LoginModules>,
    /// The token validation config, for OAUTHBEARER only.
    pub oauth: Option<OauthConfig>,
    /// Whether PLAIN also accepts the passwords of SCRAM users (`barnabas.sasl.plain.scram.users`).
    pub accepts_scram_users: bool,
    /// The keytab and the name rules, for GSSAPI only.
    pub kerberos: Option<KerberosConfig>,
    /// The session lifetime, after which clients must re-authenticate (`connections.max.reauth.ms`).
    pub max_reauth: Option<Duration>,
}

impl EnabledMechanism {
    fn is_plain_without_users(&self) -> bool {
        self.mechanism == SaslMechanism::Plain
            && !self.accepts_scram_users
            && self.jaas.plain_users().next().is_none()
    }
}

/// The credentials for an outgoing SASL connection.
#[derive(Clone, PartialEq, Eq)]
pub struct SaslIdentity {
    pub mechanism: SaslMechanism,
    pub user: String,
    /// For OAUTHBEARER without `oauth`, the token.
    pub password: String,
    /// Whether `user` and `password` are the ID and HMAC of a delegation token.
    pub is_delegation_token: bool,
    /// The source of OAUTHBEARER tokens. If it is set, the token names the user, and `user` is empty.
    pub oauth: Option<Arc<OauthLogin>>,
    /// The source of tickets, for GSSAPI only. `user` is then only a name for messages.
    pub kerberos: Option<Arc<KerberosLogin>>,
}

impl From<KerberosLogin> for SaslIdentity {
    fn from(login: KerberosLogin) -> Self {
        Self {
            mechanism: SaslMechanism::Gssapi,
            user: login.tickets.principal().unwrap_or("the owner of the ticket cache").to_owned(),
            password: String::new(),
            is_delegation_token: false,
            oauth: None,
            kerberos: Some(Arc::new(login)),
        }
    }
}

impl SaslConfig {
    /// Returns the config of a listener, or `None` if it does not use SASL.
    pub fn listener(&self, name: &str) -> Option<&SaslListener> {
        self.listeners.get(name)
    }

    /// Returns the token validation configs of all OAUTHBEARER listeners.
    pub fn oauth(&self) -> impl Iterator<Item = &OauthConfig> {
        let mechanisms = self.listeners.values().flat_map(|listener| &listener.mechanisms);
        mechanisms.filter_map(|entry| entry.oauth.as_ref())
    }

    /// Returns startup warnings about token checks that are disabled, and about PLAIN without users.
    pub(super) fn warnings(&self) -> Vec<String> {
        let listeners = self.listeners.iter().flat_map(|(name, listener)| {
            listener.mechanisms.iter().filter_map(move |entry| Some((name, entry.oauth.as_ref()?)))
        });
        let without_users = self.listeners.iter().filter(|(_, listener)| {
            listener.mechanisms.iter().any(EnabledMechanism::is_plain_without_users)
        });
        let without_users = without_users.map(|(name, _)| {
            format!("PLAIN on listener {name} has no users, so clients need another mechanism")
        });
        listeners.flat_map(|(name, oauth)| oauth.warnings(name)).chain(without_users).collect()
    }

    /// Returns the names and the Kerberos configs of all GSSAPI listeners.
    pub fn kerberos(&self) -> impl Iterator<Item = (&str, &KerberosConfig)> {
        self.listeners.iter().filter_map(|(name, listener)| {
            Some((&**name, listener.mechanisms.iter().find_map(|entry| entry.kerberos.as_ref())?))
        })
    }

    /// Returns the SASL/PLAIN users as pairs of listener and username.
    fn plain_users(&self) -> impl Iterator<Item = (&str, &str)> {
        let plain = |entry: &&EnabledMechanism| entry.mechanism == SaslMechanism::Plain;
        self.listeners.iter().flat_map(move |(listener, settings)| {
            let modules = settings.mechanisms.iter().filter(plain);
            modules.flat_map(|entry| entry.jaas.plain_users()).map(|user| (listener.as_str(), user))
        })
    }

    /// Returns whether `user` is a PLAIN user of any listener, or the user with which this node authenticates.
    pub fn has_jaas_user(&self, user: &str) -> bool {
        self.plain_users().any(|(_, name)| name == user)
            || self.node_identities().any(|(_, identity)| identity.user == user)
    }

    /// Returns the SASL/PLAIN users that `other` lacks, as pairs of listener and username.
    pub fn users_missing_in<'a>(&'a self, other: &'a Self) -> Vec<(&'a str, &'a str)> {
        let remaining: HashSet<_> = other.plain_users().collect();
        self.plain_users().filter(|user| !remaining.contains(user)).collect()
    }

    /// Returns this node's credentials for each listener that nodes use to connect to each other.
    pub fn node_identities(&self) -> impl Iterator<Item = (&str, &SaslIdentity)> {
        let listeners = self.listeners.iter();
        listeners.filter_map(|(name, entry)| Some((&**name, entry.node_identity.as_ref()?)))
    }

    /// Reads the configs of all SASL listeners and of the connections to other nodes.
    ///
    /// # Errors
    /// A mechanism is unsupported, or its users or credentials are missing.
    pub(super) fn read(
        layers: &Layers,
        listeners: &Listeners,
        has_quorum: bool,
    ) -> Result<Self, ConfigError> {
        let read = SaslReader { layers };
        let identity = |listener: Option<&String>, key| match listener {
            // A single node does not connect to other nodes.
            _ if !has_quorum && layers.get(key).is_none() => Ok(None),
            Some(name) if listeners.protocol(name).has_sasl() => read.identity(name, key).map(Some),
            _ => Ok(None),
        };
        let to_brokers = Some(&listeners.inter_broker).filter(|name| !name.is_empty());
        let to_controllers = listeners.to_controllers.as_ref();
        let to_brokers = match identity(to_brokers, "sasl.mechanism.inter.broker.protocol") {
            // A controller-only node does not need these credentials. They only help it detect a stopped broker sooner.
            Err(_) if listeners.bound.is_empty() => None,
            identity => identity?,
        };
        let to_controllers = identity(to_controllers, "sasl.mechanism.controller.protocol")?;
        let mut own = BTreeMap::new();
        for Endpoint { name, .. } in listeners.bound.iter().chain(&listeners.controller) {
            if !listeners.protocol(name).has_sasl() {
                continue;
            }
            let nodes = if listeners.controller.iter().any(|endpoint| endpoint.name == *name) {
                to_controllers.clone()
            } else if listeners.accepts_brokers(name) {
                identity(Some(name), "sasl.mechanism.inter.broker.protocol")?
            } else {
                None
            };
            let mechanisms = read.mechanisms(name)?;
            if let Some(nodes) = &nodes
                && mechanisms.iter().all(|entry| entry.mechanism != nodes.mechanism)
            {
                return Err(read.node_mechanism_disabled(name, nodes.mechanism));
            }
            // As in Kafka, PLAIN may have no users, but then clients and nodes must have another mechanism.
            let needs_plain = mechanisms.len() == 1
                || nodes.as_ref().is_some_and(|nodes| nodes.mechanism == SaslMechanism::Plain);
            if needs_plain && mechanisms.iter().any(EnabledMechanism::is_plain_without_users) {
                return Err(read.no_plain_users(name));
            }
            let keys = ListenerKeys { layers, listener: name, mechanism: None };
            let max_receive_size = keys.number("sasl.server.max.receive.size")? as usize;
            let listener = SaslListener { mechanisms, node_identity: nodes, max_receive_size };
            own.insert(name.clone(), listener);
        }
        let number = |key| match layers.value(key) {
            Ok(Some(Value::Number(number))) => u64::try_from(number).unwrap_or(0),
            _ => 0,
        };
        Ok(Self {
            listeners: own,
            failed_authentication_delay: Duration::from_millis(number(
                "connection.failed.authentication.delay.ms",
            )),
            delegation_tokens: DelegationTokenSettings {
                secret_key: match layers.value("delegation.token.secret.key") {
                    Ok(Some(Value::Secret(key))) if !key.is_empty() => Some(Secret::new(key)),
                    _ => None,
                },
                max_lifetime_ms: number("delegation.token.max.lifetime.ms").cast_signed(),
                expiry_time_ms: number("delegation.token.expiry.time.ms").cast_signed(),
                check_interval: Duration::from_millis(number(
                    "delegation.token.expiry.check.interval.ms",
                )),
            },
            to_brokers,
            to_controllers,
        })
    }
}

const ENABLED: &str = "sasl.enabled.mechanisms";
const JAAS_FILE: &str = "barnabas.jaas.file";

struct SaslReader<'a> {
    layers: &'a Layers,
}

impl SaslReader<'_> {
    fn mechanisms(&self, listener: &str) -> Result<Vec<EnabledMechanism>, ConfigError> {
        let keys = ListenerKeys { layers: self.layers, listener, mechanism: None };
        let names = keys.list(ENABLED)?;
        if names.is_empty() {
            let reason = format!("listener {listener} uses SASL but has no mechanism");
            return Err(keys.rejected(ENABLED, reason));
        }
        let mut enabled = Vec::new();
        for name in names {
            let mechanism = parse_mechanism(&name).map_err(|reason| {
                keys.rejected(ENABLED, format!("{reason} for listener {listener}"))
            })?;
            self.check_callback_handler(listener, mechanism)?;
            let jaas = Arc::new(self.jaas(listener, mechanism)?);
            let is_plain = mechanism == SaslMechanism::Plain;
            let accepts_scram_users = is_plain && keys.flag("barnabas.sasl.plain.scram.users")?;
            let oauth = (mechanism == SaslMechanism::OauthBearer)
                .then(|| OauthConfig::for_listener(self.layers, listener, &jaas))
                .transpose()?;
            let kerberos = (mechanism == SaslMechanism::Gssapi)
                .then(|| self.kerberos(listener, &jaas))
                .transpose()?;
            let keys = ListenerKeys { mechanism: Some(mechanism), ..keys };
            let max_reauth = Some(keys.number("connections.max.reauth.ms")?).filter(|ms| *ms > 0);
            let max_reauth = max_reauth.map(Duration::from_millis);
            enabled.push(EnabledMechanism {
                mechanism,
                jaas,
                oauth,
                accepts_scram_users,
                kerberos,
                max_reauth,
            });
        }
        Ok(enabled)
    }

    fn kerberos(&self, listener: &str, jaas: &LoginModules) -> Result<KerberosConfig, ConfigError> {
        let keys =
            ListenerKeys { layers: self.layers, listener, mechanism: Some(SaslMechanism::Gssapi) };
        let keytab = Keytab::from_jaas(jaas)
            .map_err(|error| keys.rejected(ENABLED, self.kerberos_error(listener, &error)))?;
        Ok(KerberosConfig { keytab, rules: keys.list("sasl.kerberos.principal.to.local.rules")? })
    }

    fn kerberos_error(&self, listener: &str, error: &LoginError) -> String {
        match error {
            LoginError::NoKeytab => {
                format!("{error} in {}", self.jaas_key(listener, SaslMechanism::Gssapi))
            }
            _ => error.to_string(),
        }
    }

    /// Rejects a custom server callback handler. Ignoring it would authenticate clients by other rules than the
    /// operator has configured.
    fn check_callback_handler(
        &self,
        listener: &str,
        mechanism: SaslMechanism,
    ) -> Result<(), ConfigError> {
        let built_in = match mechanism {
            SaslMechanism::Plain => {
                "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler"
            }
            SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512 => {
                "org.apache.kafka.common.security.scram.internals.ScramServerCallbackHandler"
            }
            SaslMechanism::Gssapi => {
                "org.apache.kafka.common.security.authenticator.SaslServerCallbackHandler"
            }
            // `OauthConfig` checks the handler of this mechanism.
            SaslMechanism::OauthBearer => return Ok(()),
        };
        let keys = ListenerKeys { layers: self.layers, listener, mechanism: Some(mechanism) };
        let key = keys.prefixed_name("sasl.server.callback.handler.class");
        match self.layers.get(&key) {
            Some(setting) if !["", built_in].contains(&setting.value.trim()) => {
                let reason = format!(
                    "Barnabas cannot load Java classes; remove this setting to use the built-in {mechanism} \
                     authentication"
                );
                Err(ConfigError::rejected(&key, Some(setting), reason))
            }
            _ => Ok(()),
        }
    }

    /// Returns the JAAS config of a mechanism on a listener. It may be empty, because SCRAM needs it only for outgoing
    /// connections.
    fn jaas(&self, listener: &str, mechanism: SaslMechanism) -> Result<LoginModules, ConfigError> {
        let key = self.jaas_key(listener, mechanism);
        let Some(setting) = self.layers.get(&key) else {
            let section = self.layers.jaas_file.section(listener, mechanism).unwrap_or_default();
            // Java substitutes system properties in a JAAS file. Here the placeholder would become the password.
            if section.has_placeholder() {
                let reason = format!(
                    "an option for {mechanism} contains a ${{...}} placeholder, which is not expanded in a \
                     JAAS file; write the value itself, or use {key} with a config provider"
                );
                return Err(ConfigError::rejected(JAAS_FILE, self.layers.get(JAAS_FILE), reason));
            }
            return Ok(section);
        };
        LoginModules::parse(&setting.value)
            .map_err(|reason| ConfigError::rejected(&key, Some(setting), reason))
    }

    /// Returns the credentials with which this node authenticates to `listener` on other nodes.
    fn identity(&self, listener: &str, key: &str) -> Result<SaslIdentity, ConfigError> {
        let given = self.layers.get(key);
        let name = given.map_or("GSSAPI", |setting| setting.value.trim());
        let reject = |reason: String| ConfigError::rejected(key, given, reason);
        let mechanism = parse_mechanism(name).map_err(|reason| {
            reject(format!("{reason} for connections to listener {listener} of other nodes"))
        })?;
        if mechanism == SaslMechanism::OauthBearer {
            let keys = ListenerKeys { layers: self.layers, listener, mechanism: Some(mechanism) };
            let login = OauthLogin::for_listener(keys, &self.jaas(listener, mechanism)?)?;
            return Ok(Arc::new(login).into());
        }
        let jaas = self.jaas(listener, mechanism)?;
        if mechanism == SaslMechanism::Gssapi {
            let keys = ListenerKeys { layers: self.layers, listener, mechanism: Some(mechanism) };
            let login = KerberosLogin::from_jaas(&jaas, keys.text(SERVICE_NAME)?.as_deref());
            return login
                .map(SaslIdentity::from)
                .map_err(|error| reject(self.kerberos_error(listener, &error)));
        }
        let user = jaas.option("username").filter(|user| !user.is_empty());
        // An empty password would let any client authenticate as a node.
        let password = jaas.option("password").filter(|password| !password.is_empty());
        let Some((user, password)) = user.zip(password) else {
            let key = self.jaas_key(listener, mechanism);
            return Err(reject(format!(
                "{key} must set username=\"...\" password=\"...\", which this node uses to \
                 authenticate to other nodes"
            )));
        };
        let user = user.to_owned();
        let password = password.to_owned();
        Ok(SaslIdentity {
            mechanism,
            user,
            password,
            is_delegation_token: false,
            oauth: None,
            kerberos: None,
        })
    }

    /// Returns `listener.name.LISTENER.MECHANISM.sasl.jaas.config`, the only form that Kafka reads for a listener.
    fn jaas_key(&self, listener: &str, mechanism: SaslMechanism) -> String {
        let keys = ListenerKeys { layers: self.layers, listener, mechanism: Some(mechanism) };
        keys.prefixed_name("sasl.jaas.config")
    }

    fn node_mechanism_disabled(&self, listener: &str, mechanism: SaslMechanism) -> ConfigError {
        let reason = format!(
            "the list must contain {mechanism}, which nodes use to authenticate on listener {listener}"
        );
        ListenerKeys { layers: self.layers, listener, mechanism: None }.rejected(ENABLED, reason)
    }

    fn no_plain_users(&self, listener: &str) -> ConfigError {
        let key = self.jaas_key(listener, SaslMechanism::Plain);
        let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
        let hint = match self.layers.get("sasl.jaas.config") {
            Some(_) => {
                " (sasl.jaas.config without the listener and mechanism prefix applies only to clients)"
            }
            None => "",
        };
        let reason = format!(
            "PLAIN on listener {listener} has no users{hint}; add them like this: {module} \
             user_alice=\"PASSWORD\"; or set barnabas.sasl.plain.scram.users=true"
        );
        ConfigError::rejected(&key, self.layers.get(&key), reason)
    }
}

/// An unsupported SASL mechanism. `names` lists the supported ones.
#[derive(Debug, thiserror::Error)]
#[error("{name} is not supported; use one of {names}")]
struct UnknownMechanism {
    name: String,
    names: String,
}

fn parse_mechanism(name: &str) -> Result<SaslMechanism, UnknownMechanism> {
    let names = SaslMechanism::ALL.map(SaslMechanism::name).join(", ");
    SaslMechanism::from_name(name).ok_or_else(|| UnknownMechanism { name: name.to_owned(), names })
}

impl From<Arc<OauthLogin>> for SaslIdentity {
    fn from(login: Arc<OauthLogin>) -> Self {
        Self {
            mechanism: SaslMechanism::OauthBearer,
            user: String::new(),
            password: String::new(),
            is_delegation_token: false,
            oauth: Some(login),
            kerberos: None,
        }
    }
}

/// Omits the password, to keep it out of logs.
impl fmt::Debug for SaslIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SaslIdentity")
            .field("mechanism", &self.mechanism)
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;

pub(super) fn read_jaas_file(layers: &Layers) -> Result<JaasFile, ConfigError> {
    let Some(setting) = layers.get(JAAS_FILE) else { return Ok(JaasFile(BTreeMap::new())) };
    let reject = |reason: String| ConfigError::rejected(JAAS_FILE, Some(setting), reason);
    let text = node_common::bounded_file::read_to_string(&setting.value)
        .map_err(|error| reject(format!("cannot read the file: {error}")))?;
    LoginModules::parse_file(&text).map(JaasFile).map_err(|error| reject(error.to_string()))
}
