//! The Kerberos credentials of a client, from the configs of the Java client or librdkafka.

use broker_config::kerberos::{KerberosLogin, Keytab, SERVICE_NAME, TicketSource};
use broker_config::{LoginModules, SaslIdentity};
use node_common::sasl_mechanism::SaslMechanism;

use super::{JAAS, KERBEROS_KEYTAB, KERBEROS_PRINCIPAL, jaas_client_section};

/// librdkafka's default for `sasl.kerberos.service.name`.
const DEFAULT_SERVICE: &str = "kafka";

/// Returns the configured credentials, or else those of the default ticket cache.
pub(super) fn identity<'a>(
    value: impl Fn(&str) -> Option<&'a str>,
) -> Result<SaslIdentity, String> {
    let principal = value(KERBEROS_PRINCIPAL).map(str::to_owned);
    let service = value(SERVICE_NAME).unwrap_or(DEFAULT_SERVICE).to_owned();
    if let Some(path) = value(KERBEROS_KEYTAB) {
        let principal =
            principal.ok_or_else(|| format!("{KERBEROS_KEYTAB} requires {KERBEROS_PRINCIPAL}"))?;
        let tickets = TicketSource::Keytab(Keytab { path: path.into(), principal });
        return Ok(KerberosLogin { tickets, service }.into());
    }
    let jaas = match value(JAAS) {
        Some(text) => Some(LoginModules::parse(text).map_err(|error| format!("{JAAS}: {error}"))?),
        None => jaas_client_section()?
            .map(|(_, section)| section.only(SaslMechanism::Gssapi.module()))
            .filter(|modules| !modules.is_empty()),
    };
    let login = match jaas {
        Some(jaas) => KerberosLogin::from_jaas(&jaas, value(SERVICE_NAME))
            .map_err(|error| error.to_string())?,
        None => KerberosLogin { tickets: TicketSource::Cache { name: None, principal }, service },
    };
    Ok(login.into())
}
