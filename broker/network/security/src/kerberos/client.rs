//! The client side of GSSAPI, for nodes and the CLI.
//!
//! With a keytab, the library keeps the tickets in memory. It replaces them when a connection needs them after half of
//! their lifetime, and keeps the old ones if that fails. The renewal has its own thread, so that a connection can use the
//! old tickets while the KDC hangs.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use broker_config::kerberos::{KerberosLogin, Keytab, TicketSource};
use node_common::bounded_file;
use parking_lot::Mutex;
use storage_fs::detached::spawn_detached;
use tokio::sync::{Semaphore, oneshot};

use super::gss::{Context, Credentials, KerberosError, Name, Usage};
use super::{NO_SECURITY_LAYER, keytab_name};

/// Limits the threads that wait for the KDC. Like the library's ticket cache, it belongs to the process.
static KDC_THREADS: Semaphore = Semaphore::const_new(16);

/// The principals whose ticket cache has a renewal thread.
static RENEWING: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// How long a connection waits for a renewal before it tries the old tickets. It is far below the election timeout.
const RENEWAL_WAIT: Duration = Duration::from_millis(100);

/// A keytab without keys, with which the library cannot ask the KDC for a renewal.
const EMPTY_KEYTAB: &str = "MEMORY:empty";

/// `KDC_ERR_S_PRINCIPAL_UNKNOWN` (RFC 4120).
const UNKNOWN_SERVICE: u8 = 7;

/// The client side of one GSSAPI exchange. It also authenticates the server.
#[derive(Debug)]
pub struct GssapiClient {
    context: Context,
    credentials: Credentials,
    server: Name,
}

impl GssapiClient {
    /// Obtains a ticket for the broker on `host`, and returns the first message.
    ///
    /// # Errors
    /// The library or the credentials are missing, or the KDC issues no ticket.
    pub async fn start(
        login: &KerberosLogin,
        host: &str,
    ) -> Result<(Self, Vec<u8>), KerberosError> {
        let permit = KDC_THREADS.acquire().await;
        let login = login.clone();
        let host = host.to_lowercase();
        let (sender, receiver) = oneshot::channel();
        // On Tokio's blocking pool, a KDC that hangs would delay the shutdown.
        let thread = spawn_detached("kerberos", move || {
            let _permit = permit;
            let _cancelled = sender.send(Self::start_blocking(&login, &host));
        });
        thread.map_err(|error| KerberosError::new(format!("cannot start a thread: {error}")))?;
        receiver.await.map_err(|_| KerberosError::new("the Kerberos thread panicked"))?
    }

    fn start_blocking(login: &KerberosLogin, host: &str) -> Result<(Self, Vec<u8>), KerberosError> {
        let initiate = |credentials: Credentials| Self::initiate(credentials, login, host);
        if let TicketSource::Keytab(keytab) = &login.tickets {
            let tickets = login.tickets.clone();
            let renew = move || credentials(&tickets).map(drop);
            let use_cache = || cached_credentials(keytab).and_then(initiate).ok();
            if let Some(started) = while_renewing(&keytab.principal, renew, use_cache)? {
                return Ok(started);
            }
        }
        initiate(credentials(&login.tickets)?)
    }

    fn initiate(
        credentials: Credentials,
        login: &KerberosLogin,
        host: &str,
    ) -> Result<(Self, Vec<u8>), KerberosError> {
        let mut unknown = Vec::new();
        for server in server_names(login, host)? {
            let mut context = Context::new()?;
            match context.initiate(&credentials, &server, &[]) {
                Ok(token) => return Ok((Self { context, credentials, server }, token)),
                Err(error) if error.code == Some(UNKNOWN_SERVICE) => {
                    unknown.push(error.to_string());
                }
                Err(error) => return Err(error),
            }
        }
        unknown.dedup();
        Err(KerberosError::new(format!(
            "{}; check sasl.kerberos.service.name, and use the host name in the broker's principal",
            unknown.join(", ")
        )))
    }

    /// Verifies the response to the first message, and returns the second message.
    ///
    /// # Errors
    /// The server does not have the key of its principal.
    pub fn verify_server(&mut self, token: &[u8]) -> Result<Vec<u8>, KerberosError> {
        self.context.initiate(&self.credentials, &self.server, token)
    }

    /// Returns the last message, which selects no security layer from the server's offer.
    ///
    /// # Errors
    /// The offer is invalid, or requires a security layer.
    pub fn finish(mut self, offer: &[u8]) -> Result<Vec<u8>, KerberosError> {
        match self.context.unwrap(offer)?[..] {
            [layers, _, _, _] if layers & NO_SECURITY_LAYER != 0 => {
                self.context.wrap(&[NO_SECURITY_LAYER, 0, 0, 0])
            }
            _ => Err(KerberosError::new("the server requires a SASL security layer")),
        }
    }
}

/// Loads the client's tickets. With a keytab, this contacts the KDC if they are missing or due for renewal.
pub(super) fn credentials(tickets: &TicketSource) -> Result<Credentials, KerberosError> {
    let store = match tickets {
        TicketSource::Keytab(keytab) => {
            vec![(c"client_keytab", keytab_name(keytab)?), (c"ccache", memory_cache(keytab))]
        }
        TicketSource::Cache { name: Some(name), .. } => vec![(c"ccache", cache_name(name)?)],
        TicketSource::Cache { name: None, .. } => Vec::new(),
    };
    let name = tickets.principal().map(Name::principal).transpose()?;
    Credentials::acquire(name.as_ref(), Usage::Initiate, &store)
}

/// Loads the tickets of an earlier login without contacting the KDC.
fn cached_credentials(keytab: &Keytab) -> Result<Credentials, KerberosError> {
    let store = [(c"client_keytab", EMPTY_KEYTAB.to_owned()), (c"ccache", memory_cache(keytab))];
    Credentials::acquire(Some(&Name::principal(&keytab.principal)?), Usage::Initiate, &store)
}

fn memory_cache(keytab: &Keytab) -> String {
    format!("MEMORY:{}", keytab.principal)
}

/// Starts `renew` in the background, and returns the result of `use_cache`. Only if that is `None` does it wait for the
/// renewal to end.
fn while_renewing<T>(
    principal: &str,
    renew: impl FnOnce() -> Result<(), KerberosError> + Send + 'static,
    use_cache: impl FnOnce() -> Option<T>,
) -> Result<Option<T>, KerberosError> {
    let renewal = spawn_renewal(principal, renew);
    renewal.recv_timeout(RENEWAL_WAIT).unwrap_or(Ok(()))?;
    let result = use_cache();
    if result.is_none() {
        renewal.recv().unwrap_or(Ok(()))?;
    }
    Ok(result)
}

/// Runs `renew` on a new thread. If the principal already has one, the returned channel is closed.
fn spawn_renewal(
    principal: &str,
    renew: impl FnOnce() -> Result<(), KerberosError> + Send + 'static,
) -> Receiver<Result<(), KerberosError>> {
    let (sender, receiver) = sync_channel(1);
    if !RENEWING.lock().insert(principal.to_owned()) {
        return receiver;
    }
    let name = principal.to_owned();
    let thread = spawn_detached("kerberos-renew", move || {
        let result = renew();
        RENEWING.lock().remove(&name);
        let _gone = sender.send(result);
    });
    if let Err(error) = thread {
        RENEWING.lock().remove(principal);
        tracing::warn!("Failed to start the thread that renews Kerberos tickets: {error}");
    }
    receiver
}

/// Returns the library's name for a ticket cache. A pipe is rejected, because it would occupy one of the
/// [`KDC_THREADS`] forever.
fn cache_name(name: &str) -> Result<String, KerberosError> {
    let (kind, path) = name.split_once(':').unwrap_or(("FILE", name));
    if !kind.eq_ignore_ascii_case("FILE") {
        return Ok(name.to_owned());
    }
    bounded_file::check(path).map_err(|error| {
        KerberosError::new(format!("cannot read the ticket cache {path}: {error}"))
    })?;
    Ok(format!("FILE:{path}"))
}

/// Returns the principals that the broker on `host` may have, the most likely one first.
fn server_names(login: &KerberosLogin, host: &str) -> Result<Vec<Name>, KerberosError> {
    let service = &login.service;
    let address = host.parse::<IpAddr>().ok();
    // Java uses a fully qualified name unchanged, but by default the library replaces it with the result of a reverse
    // lookup. An empty realm stands for the client's realm.
    let mut names =
        vec![Name::principal(&format!("{service}/{host}@"))?, Name::service(service, host)?];
    if address.is_some() || !host.contains('.') {
        names.reverse();
    }
    // The CLI connects to a local node over the loopback interface, with that node's own keytab.
    let is_local = host == "localhost" || address.is_some_and(|address| address.is_loopback());
    if let Some(own) = login.tickets.principal()
        && is_local
        && own.starts_with(&format!("{service}/"))
    {
        names.push(Name::principal(own)?);
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hung_renewal_blocks_no_connection_and_is_not_repeated() {
        let (_kdc, response) = sync_channel::<()>(1);
        let hang = move || response.recv().map_err(|_| KerberosError::new("no response"));
        let fail = || Err(KerberosError::new("rejected"));
        assert_eq!(while_renewing("hung", hang, || Some(1)), Ok(Some(1)));
        assert_eq!(while_renewing("hung", fail, || None::<u8>), Ok(None));
        for _ in 0..2 {
            assert_eq!(
                while_renewing("other", fail, || None::<u8>),
                Err(KerberosError::new("rejected"))
            );
        }
    }

    #[test]
    fn a_ticket_cache_must_be_a_regular_file() {
        for name in ["/dev/null", "FILE:/dev/null"] {
            let tickets = TicketSource::Cache { name: Some(name.to_owned()), principal: None };
            let error = credentials(&tickets).unwrap_err().to_string();
            assert!(error.contains("expected a regular file"), "{error}");
        }
    }
}
