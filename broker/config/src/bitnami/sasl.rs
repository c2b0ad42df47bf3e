//! Derives the JAAS configs and the SCRAM users from Bitnami's variables for clients, brokers and controllers.
//!
//! Each listener accepts the users that it accepts in the image: a controller listener only the controllers' user, and
//! the inter-broker listener also the clients.

use std::path::Path;

use node_common::sasl_mechanism::SaslMechanism;

use super::{Bitnami, CONFIG_DIR, built_in, rejected};
use crate::bootstrap_users;
use crate::error::ConfigError;
use crate::protections::{protocols, text};
use crate::reader::ADD_SCRAM;
use crate::settings::{Origin, Setting, Settings};
use crate::value::split_list;

pub(super) const JAAS_FILE: &str = "barnabas.jaas.file";

/// The JAAS file that the image uses if it is mounted. Releases before Kafka 3.5 otherwise generate it.
pub(super) const JAAS_NAME: &str = "kafka_jaas.conf";

const ENABLED: &str = "sasl.enabled.mechanisms";
const USERS: &str = "KAFKA_CLIENT_USERS";
const PASSWORDS: &str = "KAFKA_CLIENT_PASSWORDS";

/// The variables and the config with which one kind of node authenticates.
struct Role {
    user: &'static str,
    default_user: &'static str,
    password: &'static str,
    mechanism: &'static str,
}

const BROKER: Role = Role {
    user: "KAFKA_INTER_BROKER_USER",
    default_user: "user",
    password: "KAFKA_INTER_BROKER_PASSWORD",
    mechanism: "sasl.mechanism.inter.broker.protocol",
};

const CONTROLLER: Role = Role {
    user: "KAFKA_CONTROLLER_USER",
    default_user: "controller_user",
    password: "KAFKA_CONTROLLER_PASSWORD",
    mechanism: "sasl.mechanism.controller.protocol",
};

#[derive(Clone, Copy)]
struct User<'a> {
    name: &'a str,
    password: &'a str,
    origin: &'a Origin,
}

impl Bitnami {
    pub(super) fn derive_sasl(
        &self,
        settings: &mut Settings,
        is_new: bool,
        warnings: &mut Vec<String>,
    ) -> Result<(), ConfigError> {
        // Scripts name the file that the image would generate.
        let jaas_file = Path::new(text(settings, JAAS_FILE));
        if jaas_file == Path::new(CONFIG_DIR).join(JAAS_NAME) && self.file(JAAS_NAME).is_none() {
            settings.remove(JAAS_FILE);
        }
        let clients = self.clients()?;
        let protocols = protocols(settings);
        let controllers = split_list(&text(settings, "controller.listener.names").to_uppercase());
        let names = protocols.iter().map(|(name, _)| name);
        let inter_broker = inter_broker(settings, names.filter(|it| !controllers.contains(it)));
        let listeners = protocols.iter().filter(|(_, protocol)| protocol.has_sasl());
        if listeners.clone().next().is_none() {
            warnings.extend(clients.first().map(|user| {
                format!("{} has no effect, because no listener uses SASL", user.origin)
            }));
            return Ok(());
        }
        let default = || built_in("PLAIN,SCRAM-SHA-256,SCRAM-SHA-512");
        settings.entry(ENABLED.to_owned()).or_insert_with(default);
        let has_other_users = settings.keys().any(|key| {
            [JAAS_FILE, ADD_SCRAM].contains(&key.as_str()) || key.ends_with(".sasl.jaas.config")
        });
        for (listener, _) in listeners {
            let prefix = format!("listener.name.{}", listener.to_lowercase());
            if controllers.contains(listener) {
                let node = self.node(settings, &prefix, &CONTROLLER)?;
                if let Some((mechanism, _)) = node {
                    settings.entry(format!("{prefix}.{ENABLED}")).or_insert(built_in(mechanism));
                }
                add_users(settings, &prefix, &[], node);
                continue;
            }
            let node = match *listener == inter_broker {
                true => self.node(settings, &prefix, &BROKER)?,
                false => None,
            };
            let has_no_user = clients.is_empty() && !has_other_users && node.is_none();
            if is_new && has_no_user && !password_mechanisms(settings, &prefix).is_empty() {
                return Err(no_default_password(listener, &format!("{USERS} and {PASSWORDS}")));
            }
            let plain = jaas_key(&prefix, SaslMechanism::Plain);
            let logs_in_from_file = *listener == inter_broker
                && node.is_none()
                && text(settings, BROKER.mechanism) == "PLAIN"
                && !settings.contains_key(&plain);
            add_users(settings, &prefix, &clients, node);
            if logs_in_from_file {
                // The config would hide the JAAS file's section, which alone has the node's own password.
                settings.remove(&plain);
            }
        }
        Ok(())
    }

    /// Pairs the entries of [`USERS`] and [`PASSWORDS`].
    fn clients(&self) -> Result<Vec<User<'_>>, ConfigError> {
        let Some(given) = self.get(PASSWORDS) else {
            return match self.get(USERS) {
                Some(users) => Err(rejected(Some(users), format!("{PASSWORDS} must also be set"))),
                None => Ok(Vec::new()),
            };
        };
        let names = entries(self.get(USERS).map_or("user", |users| &users.value));
        let passwords = entries(&given.value);
        if names.len() != passwords.len() {
            let message = format!(
                "expected one password for each of the {} names in {USERS}, but found {}; commas, \
                 semicolons and spaces separate them",
                names.len(),
                passwords.len()
            );
            return Err(rejected(Some(given), message));
        }
        let user = |(name, password)| User { name, password, origin: &given.origin };
        Ok(names.into_iter().zip(passwords).map(user).collect())
    }

    /// Returns the mechanism and the user with which nodes authenticate on a listener, unless other configs provide them.
    fn node(
        &self,
        settings: &Settings,
        prefix: &str,
        role: &Role,
    ) -> Result<Option<(SaslMechanism, User<'_>)>, ConfigError> {
        let mechanism = SaslMechanism::from_name(text(settings, role.mechanism));
        let Some(mechanism) = mechanism.filter(|it| has_passwords(*it)) else { return Ok(None) };
        let Some(password) = self.get(role.password) else {
            let key = jaas_key(prefix, mechanism);
            if settings.contains_key(&key) || settings.contains_key(JAAS_FILE) {
                return Ok(None);
            }
            let listener = prefix.trim_start_matches("listener.name.").to_uppercase();
            return Err(no_default_password(&listener, role.password));
        };
        let name = self.get(role.user).map_or(role.default_user, |user| &user.value);
        Ok(Some((mechanism, User { name, password: &password.value, origin: &password.origin })))
    }
}

fn entries(list: &str) -> Vec<&str> {
    let entries = list.split(|c: char| c == ',' || c == ';' || c.is_ascii_whitespace());
    entries.filter(|entry| !entry.is_empty()).collect()
}

/// Returns the name of the inter-broker listener, given the names of the listeners for clients and brokers.
fn inter_broker<'a>(settings: &Settings, mut names: impl Iterator<Item = &'a String>) -> String {
    let keys = ["inter.broker.listener.name", "security.inter.broker.protocol"];
    let given = keys.map(|key| text(settings, key)).into_iter().find(|name| !name.is_empty());
    let only = names.next().filter(|_| names.next().is_none());
    given.or(only.map(String::as_str)).unwrap_or("PLAINTEXT").to_uppercase()
}

fn has_passwords(mechanism: SaslMechanism) -> bool {
    !matches!(mechanism, SaslMechanism::OauthBearer | SaslMechanism::Gssapi)
}

/// Returns the PLAIN and SCRAM mechanisms of a listener.
fn password_mechanisms(settings: &Settings, prefix: &str) -> Vec<SaslMechanism> {
    let list = settings.get(&format!("{prefix}.{ENABLED}")).or(settings.get(ENABLED));
    let names = split_list(list.map_or("", |list| &list.value));
    let mechanisms = names.iter().filter_map(|name| SaslMechanism::from_name(name));
    mechanisms.filter(|mechanism| has_passwords(*mechanism)).collect()
}

fn jaas_key(prefix: &str, mechanism: SaslMechanism) -> String {
    format!("{prefix}.{}.sasl.jaas.config", mechanism.name().to_lowercase())
}

/// Lets `clients` and other nodes authenticate on a listener.
fn add_users(
    settings: &mut Settings,
    prefix: &str,
    clients: &[User<'_>],
    node: Option<(SaslMechanism, User<'_>)>,
) {
    for mechanism in password_mechanisms(settings, prefix) {
        let is_plain = mechanism == SaslMechanism::Plain;
        let own = node.filter(|(used, _)| *used == mechanism).map(|(_, user)| user);
        // The node's password comes first, because it takes precedence if a client has the same name.
        let accepted = if is_plain { node.map(|(_, user)| user) } else { own };
        let users: Vec<User<'_>> = accepted.into_iter().chain(clients.iter().copied()).collect();
        let mut options = String::new();
        if let Some(User { name, password, .. }) = own {
            options += &format!(" username={} password={}", quoted(name), quoted(password));
        }
        let class = if is_plain {
            for User { name, password, .. } in users.iter().rev() {
                options += &format!(" {}={}", quoted(&format!("user_{name}")), quoted(password));
            }
            "plain.PlainLoginModule"
        } else {
            users.iter().for_each(|user| add_scram_user(settings, mechanism, user));
            "scram.ScramLoginModule"
        };
        if let Some(first) = users.first().filter(|_| !options.is_empty()) {
            // The users of a configured module stay. Of two options with the same name, the later one applies.
            let key = jaas_key(prefix, mechanism);
            let value = match text(settings, &key).strip_suffix(';') {
                Some(module) => format!("{module}{options};"),
                None => format!("org.apache.kafka.common.security.{class} required{options};"),
            };
            settings.insert(key, Setting { value, origin: first.origin.clone() });
        }
    }
}

/// Adds a bootstrap user, unless one with this name and mechanism is already listed.
fn add_scram_user(settings: &mut Settings, mechanism: SaslMechanism, user: &User<'_>) {
    let User { name, password, origin } = *user;
    let empty = || Setting { value: String::new(), origin: origin.clone() };
    let list = &mut settings.entry(ADD_SCRAM.to_owned()).or_insert_with(empty).value;
    let listed = bootstrap_users::parse(list).unwrap_or_default();
    if !listed.iter().any(|it| it.name() == name && it.mechanism().name() == mechanism.name()) {
        *list += &format!(" {mechanism}=[name=\"{name}\",password=\"{password}\"]");
    }
}

/// Returns `text` as a string of a JAAS config.
fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

fn no_default_password(listener: &str, variables: &str) -> ConfigError {
    let message = format!(
        "listener {listener} uses SASL, but Barnabas does not use Bitnami's default password, which \
         is public; set {variables}"
    );
    rejected(None, message)
}
