//! Kerberos authentication: the SASL mechanism GSSAPI (RFC 4752), without a security layer.
//!
//! | file | contents |
//! |---|---|
//! | `gss.rs` | loads and calls the MIT Kerberos library |
//! | `server.rs`, `client.rs` | the two sides of the exchange |
//! | `rules.rs` | maps principals to usernames |

mod client;
mod gss;
mod rules;
mod server;

use broker_config::SaslConfig;
use broker_config::jvm::SystemProperties;
use broker_config::kerberos::{KerberosConfig, KerberosLogin, Keytab};
use node_common::bounded_file;

pub use client::GssapiClient;
pub use gss::KerberosError;
pub use rules::NameRules;
pub(crate) use server::{Acceptor, GssapiServer};

/// The bit that offers or selects neither integrity nor encryption. Kafka leaves both to TLS.
const NO_SECURITY_LAYER: u8 = 1;

/// Checks that each GSSAPI listener can accept clients. This reads files, but does not contact the KDC.
///
/// # Errors
/// The library or its config file is missing, a rule is invalid, or a keytab lacks the listener's principal.
pub fn check(config: &SaslConfig) -> Result<(), KerberosError> {
    for (listener, kerberos) in config.kerberos() {
        NameRules::parse(&kerberos.rules)
            .and_then(|_| check_config_file())
            .and_then(|()| Acceptor::default().credentials(&kerberos.keytab))
            .map_err(|error| {
                KerberosError::new(format!("GSSAPI on listener {listener}: {error}"))
            })?;
    }
    Ok(())
}

/// Checks the file in `java.security.krb5.conf`. The library skips a missing file, and then has no default realm.
fn check_config_file() -> Result<(), KerberosError> {
    let properties = SystemProperties::of_process();
    let Some(path) = properties.get("java.security.krb5.conf") else { return Ok(()) };
    bounded_file::check(path).map_err(|error| {
        KerberosError::new(format!("cannot read {path} (-Djava.security.krb5.conf): {error}"))
    })
}

/// Checks that `login` has or obtains a ticket. This blocks until the KDC responds.
///
/// # Errors
/// The credentials are missing, or the KDC is unreachable or rejects them.
pub fn check_login(login: &KerberosLogin) -> Result<(), KerberosError> {
    client::credentials(&login.tickets).map(drop)
}

/// Returns the username of a listener's own principal, or `None` if it cannot be mapped.
pub(crate) fn own_user(config: &KerberosConfig) -> Option<String> {
    let principal = gss::Name::principal(&config.keytab.principal).ok()?.text().ok()?;
    NameRules::parse(&config.rules).ok()?.apply(&principal, &default_realm()).ok()
}

/// Returns `default_realm` of `krb5.conf`, or an empty string if there is none.
fn default_realm() -> String {
    let qualified = gss::Name::principal("user").and_then(|name| name.text()).unwrap_or_default();
    qualified.strip_prefix("user@").unwrap_or_default().to_owned()
}

/// Returns the library's name for a keytab. A device or a pipe is rejected, because reading it may never end.
fn keytab_name(keytab: &Keytab) -> Result<String, KerberosError> {
    let path = keytab.path.display();
    bounded_file::check(&keytab.path)
        .map_err(|error| KerberosError::new(format!("cannot read the keytab {path}: {error}")))?;
    Ok(format!("FILE:{path}"))
}
