//! Kerberos configs: the options of `Krb5LoginModule` and the `sasl.kerberos.*` keys.

use std::path::PathBuf;

use crate::jaas::LoginModules;

/// The key that names the first component of the brokers' principals.
pub const SERVICE_NAME: &str = "sasl.kerberos.service.name";

/// A principal and the file with its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keytab {
    pub path: PathBuf,
    /// Without a realm, the principal is in the default realm.
    pub principal: String,
}

/// The GSSAPI configuration of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosConfig {
    pub keytab: Keytab,
    /// `sasl.kerberos.principal.to.local.rules`
    pub rules: Vec<String>,
}

/// The source of a client's tickets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TicketSource {
    Keytab(Keytab),
    /// A ticket cache that `kinit` fills. `None` selects the default cache or its default principal.
    Cache {
        name: Option<String>,
        principal: Option<String>,
    },
}

/// The Kerberos credentials for outgoing connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosLogin {
    pub tickets: TicketSource,
    /// The first component of the brokers' principals.
    pub service: String,
}

/// The reason why the options of `Krb5LoginModule` are unusable.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    #[error(
        "GSSAPI (Kerberos, the default mechanism) needs a keytab; select another mechanism, or set \
         com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab=\"FILE\" \
         principal=\"NAME/HOST@REALM\";"
    )]
    NoKeytab,
    #[error("GSSAPI needs the service name of the brokers; set {SERVICE_NAME}, usually to kafka")]
    NoService,
    #[error("the JAAS option serviceName is {0}, but {SERVICE_NAME} is {1}; remove one of them")]
    ConflictingServices(String, String),
}

fn is_true(jaas: &LoginModules, option: &str) -> bool {
    jaas.option(option).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

impl Keytab {
    pub(crate) fn from_jaas(jaas: &LoginModules) -> Result<Self, LoginError> {
        let path = jaas.option("keyTab").filter(|_| is_true(jaas, "useKeyTab"));
        let (path, principal) = path.zip(jaas.option("principal")).ok_or(LoginError::NoKeytab)?;
        let path = match path.split_once(':') {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("file") => rest,
            _ => path,
        };
        Ok(Self { path: path.into(), principal: principal.to_owned() })
    }
}

impl TicketSource {
    /// Returns the client's principal, or `None` if the ticket cache determines it.
    pub fn principal(&self) -> Option<&str> {
        match self {
            Self::Keytab(keytab) => Some(&keytab.principal),
            Self::Cache { principal, .. } => principal.as_deref(),
        }
    }
}

impl KerberosLogin {
    /// Reads the options of `Krb5LoginModule`. `service` is the value of [`SERVICE_NAME`]. A keytab takes precedence
    /// over a ticket cache.
    ///
    /// # Errors
    /// There is no source of tickets, or not exactly one service name.
    pub fn from_jaas(jaas: &LoginModules, service: Option<&str>) -> Result<Self, LoginError> {
        let tickets = match Keytab::from_jaas(jaas) {
            Err(_) if is_true(jaas, "useTicketCache") => TicketSource::Cache {
                name: jaas.option("ticketCache").map(str::to_owned),
                principal: jaas.option("principal").map(str::to_owned),
            },
            keytab => TicketSource::Keytab(keytab?),
        };
        let service = match (jaas.option("serviceName"), service) {
            (Some(option), Some(config)) if option != config => {
                return Err(LoginError::ConflictingServices(option.to_owned(), config.to_owned()));
            }
            (option, config) => option.or(config).ok_or(LoginError::NoService)?,
        };
        Ok(Self { tickets, service: service.to_owned() })
    }
}
