//! The server side of GSSAPI. It never contacts the KDC, and reads the keytab for each client, so new keys apply at once.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::sync::{Arc, OnceLock};

use broker_config::kerberos::{KerberosConfig, Keytab};
use node_common::principal::{Groups, Principal};
use parking_lot::Mutex;

use super::gss::{Context, Credentials, KerberosError, Name, Usage};
use super::rules::NameRules;
use super::{NO_SECURITY_LAYER, default_realm, keytab_name};
use crate::sasl::{AuthFailure, Credential, Login, Mechanism, SaslStep};

/// The security layers and the buffer size of 64 KiB that Kafka offers.
const OFFER: [u8; 4] = [NO_SECURITY_LAYER, 1, 0, 0];

/// `KRB_AP_ERR_TKT_NYV` and `KRB_AP_ERR_REPEAT` (RFC 4120). The client's next attempt can succeed.
const TRANSIENT_CODES: [u8; 2] = [33, 34];

/// The maximum number of cached rule lists. Each listener and each config change can add one.
const RULE_LISTS_MAX: usize = 16;

/// The state that the GSSAPI exchanges of a node share.
#[derive(Debug, Default)]
pub(crate) struct Acceptor {
    /// The library's replay cache. By default it is a file in `/var/tmp`, which may be read-only or full.
    replay_cache: OnceLock<OwnedFd>,
    rules: Mutex<BTreeMap<Vec<String>, Arc<NameRules>>>,
}

impl Acceptor {
    pub(super) fn credentials(&self, keytab: &Keytab) -> Result<Credentials, KerberosError> {
        let name = Name::principal(&keytab.principal)?;
        let cache = self.replay_cache().map_err(|error| {
            KerberosError::new(format!("cannot create the replay cache: {error}"))
        })?;
        let cache = format!("file2:/proc/self/fd/{}", cache.as_raw_fd());
        let store = [(c"keytab", keytab_name(keytab)?), (c"rcache", cache)];
        Credentials::acquire(Some(&name), Usage::Accept, &store)
    }

    fn replay_cache(&self) -> io::Result<&OwnedFd> {
        match self.replay_cache.get() {
            Some(file) => Ok(file),
            None => memory_file().map(|file| self.replay_cache.get_or_init(|| file)),
        }
    }

    fn rules(&self, text: &[String]) -> Result<Arc<NameRules>, KerberosError> {
        let mut cache = self.rules.lock();
        if let Some(rules) = cache.get(text) {
            return Ok(rules.clone());
        }
        if cache.len() >= RULE_LISTS_MAX {
            cache.clear();
        }
        let rules = Arc::new(NameRules::parse(text)?);
        cache.insert(text.to_vec(), rules.clone());
        Ok(rules)
    }
}

#[cfg(target_os = "linux")]
fn memory_file() -> io::Result<OwnedFd> {
    Ok(rustix::fs::memfd_create("kerberos-replay-cache", rustix::fs::MemfdFlags::CLOEXEC)?)
}

#[cfg(not(target_os = "linux"))]
fn memory_file() -> io::Result<OwnedFd> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The server side of one GSSAPI exchange.
#[derive(Debug)]
pub(crate) struct GssapiServer {
    acceptor: Arc<Acceptor>,
    config: KerberosConfig,
    /// The client's Kerberos principal, once its ticket is verified.
    client: Option<String>,
    accepted: Option<Accepted>,
}

/// The negotiation of the security layer, in which the client proves that it has the session key.
#[derive(Debug)]
struct Accepted {
    context: Context,
    principal: Principal,
    has_offered: bool,
}

impl GssapiServer {
    pub(crate) fn new(acceptor: Arc<Acceptor>, config: KerberosConfig) -> Self {
        Self { acceptor, config, client: None, accepted: None }
    }

    fn accept(&mut self, token: &[u8]) -> Result<SaslStep, AuthFailure> {
        let unavailable = |error: KerberosError| AuthFailure::transient(error.to_string());
        let credentials = self.acceptor.credentials(&self.config.keytab).map_err(unavailable)?;
        let rules = self.acceptor.rules(&self.config.rules).map_err(unavailable)?;
        let mut context = Context::new()?;
        let (client, response) = context.accept(&credentials, token)?;
        let user = rules.apply(self.client.insert(client), &default_realm())?;
        let accepted = Accepted { context, principal: Principal::user(&user), has_offered: false };
        let accepted = self.accepted.insert(accepted);
        if response.is_empty() { accepted.offer() } else { Ok(SaslStep::Challenge(response)) }
    }
}

impl Accepted {
    fn offer(&mut self) -> Result<SaslStep, AuthFailure> {
        self.has_offered = true;
        Ok(SaslStep::Challenge(self.context.wrap(&OFFER)?))
    }

    fn finish(&mut self, selection: &[u8]) -> Result<SaslStep, AuthFailure> {
        // As in Kafka, the authorization ID after the four bytes is ignored.
        if !matches!(self.context.unwrap(selection)?[..], [NO_SECURITY_LAYER, _, _, _, ..]) {
            return Err(AuthFailure::private(
                "the client selected a SASL security layer; use TLS instead",
            ));
        }
        // As in Kafka, the session outlives the ticket.
        let login = Login {
            principal: self.principal.clone(),
            groups: Groups::default(),
            expires_at_ms: None,
            credential: Credential::Kerberos,
        };
        Ok(SaslStep::Done { response: Vec::new(), login })
    }
}

impl Mechanism for GssapiServer {
    fn step(&mut self, message: &[u8], _now_ms: i64) -> Result<SaslStep, AuthFailure> {
        match &mut self.accepted {
            None => self.accept(message),
            Some(accepted) if accepted.has_offered => accepted.finish(message),
            Some(accepted) => accepted.offer(),
        }
    }

    fn is_slow(&self, _message: &[u8]) -> bool {
        self.accepted.is_none()
    }

    fn claimed_user(&self) -> Option<&str> {
        self.client.as_deref()
    }
}

impl From<KerberosError> for AuthFailure {
    fn from(error: KerberosError) -> Self {
        if error.code.is_some_and(|code| TRANSIENT_CODES.contains(&code)) {
            Self::transient(error.to_string())
        } else {
            Self::private(error.to_string())
        }
    }
}
