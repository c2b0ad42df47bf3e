//! The authorizer configuration: `authorizer.class.name`, super users and the default for resources without ACLs.

use std::collections::HashSet;

use node_common::java_text;
use node_common::principal::Principal;

use super::BrokerConfig;
use super::error::ConfigError;
use super::listeners::Listeners;
use super::settings::Layers;
use super::value::{Value, split_list};

const AUTHORIZER: &str = "authorizer.class.name";
const SUPER_USERS: &str = "super.users";
const EVERYONE: &str = "allow.everyone.if.no.acl.found";
const EARLY: &str = "early.start.listeners";
const KEEP_ACLS: &str = "barnabas.acl.keep.for.deleted.users";

/// The key with which a broker may be less protected than its cluster.
pub const WEAKER_SECURITY: &str = "barnabas.allow.weaker.security";

/// The class name of Kafka's `StandardAuthorizer`, the only supported authorizer.
const CLASS_NAME: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The ZooKeeper-based authorizers, which Kafka 4 has removed.
const FORMER_CLASS_NAMES: [&str; 2] =
    ["kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"];

/// The cases in which the authorizer allows an operation without a matching ACL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthorizerConfig {
    /// `super.users`
    pub super_users: HashSet<Principal>,
    /// `allow.everyone.if.no.acl.found`
    pub everyone_if_no_acl_found: bool,
}

impl BrokerConfig {
    /// Returns the value of [`WEAKER_SECURITY`].
    pub fn allows_weaker_security(&self) -> bool {
        is_enabled(&self.layers, WEAKER_SECURITY)
    }

    /// Returns whether the ACLs of `user` outlive its SCRAM credentials, as far as this node's configs decide that.
    pub(super) fn keeps_acls_of(&self, user: &str) -> bool {
        is_enabled(&self.layers, KEEP_ACLS)
            || self.sasl.has_jaas_user(user)
            || self.authorizer.as_ref().is_some_and(|it| it.everyone_if_no_acl_found)
    }
}

fn is_enabled(layers: &Layers, key: &str) -> bool {
    matches!(layers.value(key), Ok(Some(Value::Boolean(true))))
}

/// Builds the authorizer configuration. Returns `None` if no authorizer is configured.
pub(super) fn build(
    layers: &Layers,
    listeners: &Listeners,
    warnings: &mut Vec<String>,
) -> Result<Option<AuthorizerConfig>, ConfigError> {
    check_early_listeners(layers, listeners)?;
    if is_enabled(layers, WEAKER_SECURITY) {
        warnings.push(format!(
            "{WEAKER_SECURITY} lets this broker start with less security than its cluster; remove it once all brokers have restarted"
        ));
    }
    let given = layers.get(AUTHORIZER);
    let class = given.map_or("", |setting| java_text::trim(&setting.value));
    if class.is_empty() {
        let users = layers.get(SUPER_USERS).filter(|users| !users.value.is_empty());
        if given.is_none() && users.is_some() && !is_enabled(layers, WEAKER_SECURITY) {
            let reason = format!(
                "without an authorizer, every client may do everything; set {AUTHORIZER}={CLASS_NAME}, or remove this config"
            );
            return Err(ConfigError::rejected(SUPER_USERS, users, reason));
        }
        for key in [SUPER_USERS, EVERYONE] {
            if let Some(setting) = layers.get(key) {
                let origin = &setting.origin;
                warnings.push(format!(
                    "{origin}: {key} has no effect without {AUTHORIZER}: all clients are allowed all operations"
                ));
            }
        }
        return Ok(None);
    }
    if FORMER_CLASS_NAMES.contains(&class) {
        let reason = format!(
            "Kafka 4 removed this authorizer along with ZooKeeper; use {CLASS_NAME}, which reads the same ACLs"
        );
        return Err(ConfigError::rejected(AUTHORIZER, given, reason));
    }
    if class != CLASS_NAME {
        let reason =
            format!("Java classes cannot be loaded; the only supported authorizer is {CLASS_NAME}");
        return Err(ConfigError::rejected(AUTHORIZER, given, reason));
    }
    let is_true = |value: &str| java_text::trim(value).eq_ignore_ascii_case("true");
    let everyone = layers.get(EVERYONE);
    Ok(Some(AuthorizerConfig {
        super_users: super_users(layers, warnings)?,
        everyone_if_no_acl_found: everyone.is_some_and(|setting| is_true(&setting.value)),
    }))
}

fn super_users(
    layers: &Layers,
    warnings: &mut Vec<String>,
) -> Result<HashSet<Principal>, ConfigError> {
    let setting = layers.get(SUPER_USERS);
    let invalid = |text| {
        let reason = format!(
            "{text:?} is not a valid principal; use the form User:alice and separate principals with semicolons"
        );
        ConfigError::rejected(SUPER_USERS, setting, reason)
    };
    let listed = setting.map_or("", |setting| &setting.value);
    let users = listed_principals(listed).map(|principal| principal.map_err(invalid));
    let users = users.collect::<Result<HashSet<_>, _>>()?;
    // Certificate names contain commas, so this parses as one name, as in Kafka. It is almost certainly a mistake.
    let looks_like_list =
        |user: &&Principal| user.name.split(',').any(|part| part.trim().starts_with("User:"));
    if let Some(two) = users.iter().find(looks_like_list) {
        warnings.push(format!(
            "{SUPER_USERS}: {two} is treated as one user; separate multiple users with semicolons"
        ));
    }
    Ok(users)
}

/// Parses the principals in a `super.users` value. An invalid entry yields its text as the error.
pub fn listed_principals(text: &str) -> impl Iterator<Item = Result<Principal, &str>> {
    let listed = text.split(';').map(java_text::trim).filter(|text| !text.is_empty());
    listed.map(|text| Principal::parse(text).ok_or(text))
}

/// Checks that every early start listener exists. Controller listeners always start early, because the metadata arrives
/// through them. Other listeners may be listed, but do not start early.
fn check_early_listeners(layers: &Layers, listeners: &Listeners) -> Result<(), ConfigError> {
    let Some(setting) = layers.get(EARLY) else { return Ok(()) };
    let exists = |name: &str| {
        let mut all = listeners.bound.iter().chain(&listeners.controller);
        all.any(|endpoint| endpoint.name.eq_ignore_ascii_case(name))
            || listeners.to_controllers.as_deref().is_some_and(|to| to.eq_ignore_ascii_case(name))
    };
    match split_list(&setting.value).into_iter().find(|name| !name.is_empty() && !exists(name)) {
        None => Ok(()),
        Some(name) => {
            let reason =
                format!("listener {name} is not in listeners or controller.listener.names");
            Err(ConfigError::rejected(EARLY, Some(setting), reason))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BrokerConfig, Sources};

    #[test]
    fn unicode_spaces_in_authorizer_settings_are_not_trimmed() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("server.properties");
        std::fs::write(&file, "super.users= User:bob\\u2003 ;User:admin\\u00a0\n").unwrap();
        let load = |class: &str| {
            let overrides = vec![format!("{AUTHORIZER}={class}"), format!("{EVERYONE}=true\u{a0}")];
            BrokerConfig::load(&Sources {
                file: Some(file.clone()),
                overrides,
                ..Sources::default()
            })
        };
        let super_users = ["bob\u{2003}", "admin\u{a0}"].map(Principal::user).into();
        let expected = AuthorizerConfig { super_users, everyone_if_no_acl_found: false };
        assert_eq!(load(CLASS_NAME).unwrap().config.authorizer, Some(expected));
        let error = load("\u{a0}").unwrap_err().to_string();
        assert!(error.contains(AUTHORIZER), "{error}");
    }
}
