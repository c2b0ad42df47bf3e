//! Compares the security of raw configs before they are validated.
//!
//! Each Kafka image ignores some of the variables and files that another one reads. Barnabas ignores them too, but only
//! if the node is at least as secure without them.

use super::error::ConfigError;
use super::listeners::SecurityProtocol;
use super::settings::Settings;
use super::value::split_list;

/// Returns the trimmed value of `key`, which is empty if the key is unset.
pub(super) fn text<'a>(settings: &'a Settings, key: &str) -> &'a str {
    settings.get(key).map_or("", |setting| setting.value.trim())
}

/// Returns the uppercase names and the protocols of the node's own listeners and of the controllers' listeners. Invalid
/// entries count as `PLAINTEXT`, and are rejected later.
pub(super) fn protocols(settings: &Settings) -> Vec<(String, SecurityProtocol)> {
    let list = |key| split_list(&text(settings, key).to_uppercase());
    let map = list("listener.security.protocol.map");
    let mut found: Vec<(String, SecurityProtocol)> = Vec::new();
    for entry in [list("listeners"), list("controller.listener.names")].concat() {
        let name = entry.split_once(':').map_or(&*entry, |(name, _)| name);
        let mut mapped = map.iter().filter_map(|entry| entry.split_once(':'));
        let protocol =
            mapped.rfind(|(key, _)| key.trim() == name).map_or(name, |(_, it)| it.trim());
        if found.iter().all(|(known, _)| known != name) {
            found
                .push((name.to_owned(), SecurityProtocol::from_name(protocol).unwrap_or_default()));
        }
    }
    found
}

/// Returns the protections that `settings` enable. Those of a listener are listed twice: with its name, and without it,
/// because two configurations may name their listeners differently.
fn enabled(settings: &Settings) -> Vec<(&'static str, Option<String>)> {
    let mut found = Vec::new();
    for (name, protocol) in protocols(settings) {
        let own = text(settings, &format!("listener.name.{}.ssl.client.auth", name.to_lowercase()));
        let uses_general = own.is_empty() && !protocol.has_sasl();
        let client_auth = if uses_general { text(settings, "ssl.client.auth") } else { own };
        let needs_certificate = protocol.has_tls() && client_auth.eq_ignore_ascii_case("required");
        for (protection, is_enabled) in [
            ("SASL", protocol.has_sasl()),
            ("TLS", protocol.has_tls()),
            ("client certificates", needs_certificate),
        ] {
            if is_enabled {
                found.extend([(protection, None), (protection, Some(name.clone()))]);
            }
        }
    }
    if !text(settings, "authorizer.class.name").is_empty() {
        found.push(("an authorizer", None));
        if !text(settings, "allow.everyone.if.no.acl.found").eq_ignore_ascii_case("true") {
            found.push(("denial without an ACL", None));
        }
        if !text(settings, "super.users").split(';').any(|user| user.trim() == "User:ANONYMOUS") {
            found.push(("ACLs for anonymous clients", None));
        }
    }
    found
}

/// Checks that the `ignored` configs would add no protection to the `effective` ones.
///
/// # Errors
/// They would. The message has the form "`source` would enable SASL, but `reason`".
pub(super) fn check_ignored(
    effective: &Settings,
    ignored: Settings,
    source: &str,
    reason: &str,
) -> Result<(), ConfigError> {
    let mut written = effective.clone();
    written.extend(ignored);
    let present = enabled(effective);
    let listeners = protocols(effective);
    let exists = |name: &String| listeners.iter().any(|(known, _)| known == name);
    let mut wanted = enabled(&written).into_iter().filter(|(_, on)| on.as_ref().is_none_or(exists));
    let Some((protection, listener)) = wanted.find(|it| !present.contains(it)) else {
        return Ok(());
    };
    let listener = listener.map(|name| format!(" on listener {name}")).unwrap_or_default();
    let message = format!("{source} would enable {protection}{listener}, but {reason}");
    Err(ConfigError::Rejected { at: None.into(), message })
}

/// Checks that no key that requires client certificates misses its listener by a separator, as variables easily do.
///
/// # Errors
/// One does, and the listener has no key of its own.
pub(super) fn check_separators(settings: &Settings) -> Result<(), ConfigError> {
    let dotted = |key: &str| key.replace(['_', '-'], ".");
    for (name, _) in protocols(settings).into_iter().filter(|(_, protocol)| protocol.has_tls()) {
        let right = format!("listener.name.{}.ssl.client.auth", name.to_lowercase());
        let is_near =
            |key: &&String| dotted(key) == dotted(&right) && text(settings, key) == "required";
        if let Some(key) = settings.keys().find(is_near).filter(|_| !settings.contains_key(&right))
        {
            let reason = format!(
                "this does not apply to listener {name}; set {right}, in a variable with __ for _ and ___ for -"
            );
            return Err(ConfigError::rejected(key, settings.get(key), reason));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Origin, Setting};

    fn settings(text: &str) -> Settings {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        let setting = |value: &str| Setting { value: value.to_owned(), origin: Origin::Override };
        pairs.map(|(key, value)| (key.to_owned(), setting(value))).collect()
    }

    fn missing(effective: &str, ignored: &str) -> String {
        let result = check_ignored(&settings(effective), settings(ignored), "x", "y");
        result.err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn ignored_configs_must_add_no_protection() {
        const OPEN: &str = "listeners=A://:1 listener.security.protocol.map=A:PLAINTEXT";
        const ACLS: &str = "authorizer.class.name=a allow.everyone.if.no.acl.found=true";
        for (effective, ignored, protection) in [
            (OPEN, "listener.security.protocol.map=a:sasl_plaintext", "SASL"),
            (OPEN, "listeners=SSL://:1", "TLS"),
            (OPEN, ACLS, "an authorizer"),
            (
                "listeners=SSL://:1,A://:2 listener.security.protocol.map=SSL:SSL,A:PLAINTEXT",
                "listener.security.protocol.map=SSL:SSL,A:SSL",
                "TLS on listener A",
            ),
            (
                "authorizer.class.name=a super.users=User:ANONYMOUS",
                "super.users=User:a",
                "ACLs for anonymous clients",
            ),
            (ACLS, "allow.everyone.if.no.acl.found=false", "denial without an ACL"),
            ("listeners=SSL://:1", "ssl.client.auth=required", "client certificates"),
        ] {
            assert_eq!(missing(effective, ignored), format!("x would enable {protection}, but y"));
        }
    }

    #[test]
    fn weaker_and_unused_configs_are_harmless() {
        const OPEN: &str = "listeners=PLAINTEXT://:1";
        assert_eq!(missing("listeners=SASL_SSL://:1", OPEN), "");
        assert_eq!(missing("listeners=SASL_SSL://:1", "listeners=SASL_PLAINTEXT://:1"), "");
        assert_eq!(missing("listeners=SASL_SSL://:1", "ssl.client.auth=required"), "");
        assert_eq!(missing(OPEN, "listener.security.protocol.map=SSL:SSL,PLAINTEXT:PLAINTEXT"), "");
        assert_eq!(missing(OPEN, "ssl.client.auth=required super.users=User:a"), "");
    }
}
