//! Verifies an HTTP `Authorization` header as the SASL listeners would verify the same password or token.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_common::blocking;
use broker_common::sasl_mechanism::SaslMechanism;
use broker_common::scram::{ScramKeys, ScramMechanism};
use broker_config::EnabledMechanism;
use parking_lot::Mutex;
use subtle::ConstantTimeEq as _;

use super::Authenticator;
use super::scram_users::ListenerUsers;
use crate::context::{ConnectionInfo, ListenerInfo};
use crate::metrics::LoginOutcome;
use crate::sasl::exchange::{Framing, Now};
use crate::sasl::mechanism::{AuthFailure, Login, Mechanism};
use crate::sasl::plain::{PlainServer, client_message};
use crate::sasl::scram::ScramUsers;

/// The last login on an HTTP connection, with the digest of its header. It saves hashing the password for each request.
#[derive(Debug, Default)]
pub struct HttpSession(Mutex<Option<(Vec<u8>, Arc<ConnectionInfo>)>>);

/// The reason why an `Authorization` header is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpLoginError {
    Invalid,
    /// The metadata or the keys of the identity provider are not loaded yet.
    Transient,
}

impl Authenticator {
    /// Returns the client that a Basic or Bearer `header` identifies on one of `listeners`. `wall_ms` is the Unix time.
    ///
    /// # Errors
    /// No enabled mechanism accepts the credentials. The failure is logged, counted and delayed like a SASL failure.
    pub async fn http_login(
        self: &Arc<Self>,
        session: &HttpSession,
        header: &[u8],
        listeners: &[ListenerInfo],
        peer: SocketAddr,
        wall_ms: i64,
    ) -> Result<Arc<ConnectionInfo>, HttpLoginError> {
        let fingerprint = digest(&SHA256, header).as_ref().to_vec();
        let last = session.0.lock().clone();
        if let Some((known, client)) = last
            && bool::from(known.ct_eq(&fingerprint))
            && client.exchange().is_some_and(|it| self.admit(it, &[], || wall_ms).is_ok())
        {
            return Ok(client);
        }
        let (mechanisms, message) = sasl_message(header).ok_or(HttpLoginError::Invalid)?;
        let mut failures = Vec::new();
        for listener in listeners {
            for &mechanism in mechanisms {
                let client = Arc::new(ConnectionInfo::new(0, listener, peer));
                let is_loading = self.may_lack_credentials(&client, mechanism);
                match self.attempt(&client, mechanism, &message, wall_ms).await {
                    None => {}
                    Some(Ok(login)) => {
                        self.log_prior_failures(&client, &login.principal.name);
                        client.authenticated_as(login.principal);
                        self.logins.record(
                            &client.listener,
                            mechanism.name(),
                            LoginOutcome::Success,
                            Instant::now(),
                        );
                        *session.0.lock() = Some((fingerprint, client.clone()));
                        return Ok(client);
                    }
                    Some(Err(mut failure)) => {
                        failure.is_transient |= is_loading;
                        failures.push((client, mechanism, failure));
                    }
                }
            }
        }
        let worst = failures.into_iter().max_by_key(|(_, _, it)| (it.is_transient, it.user_exists));
        let (client, mechanism, failure) = worst.ok_or(HttpLoginError::Invalid)?;
        self.logins.record(
            &client.listener,
            mechanism.name(),
            LoginOutcome::Failure,
            Instant::now(),
        );
        self.log_failure(&client, "HTTP", &failure);
        self.delay_failure().await;
        Err(if failure.is_transient { HttpLoginError::Transient } else { HttpLoginError::Invalid })
    }

    /// Runs a whole exchange. Returns `None` if the client's listener does not enable `mechanism`.
    async fn attempt(
        self: &Arc<Self>,
        client: &ConnectionInfo,
        mechanism: SaslMechanism,
        message: &[u8],
        wall_ms: i64,
    ) -> Option<Result<Login, AuthFailure>> {
        let exchange = client.exchange()?;
        let as_of = self.image.load().last_applied.index;
        let enabled = self.enabled(&client.listener, mechanism)?;
        let server = self.http_server(client, &enabled)?;
        let is_slow = server.is_slow(message);
        let now = Now { instant: Instant::now(), wall_ms };
        let _permits = if is_slow {
            Some(self.slow_steps.acquire(mechanism, client.peer.ip()).await)
        } else {
            None
        };
        let result = blocking::allow_if(is_slow, || {
            let mut exchange = exchange.lock();
            exchange.start((mechanism, server), Framing::Requests, as_of, now.instant);
            match exchange.step(message, now, enabled.max_reauth)? {
                // OAUTHBEARER reports its failure once the client has acknowledged a challenge (RFC 7628).
                Ok(progress) if progress.authenticated.is_none() => {
                    exchange.step(&[1], now, enabled.max_reauth)
                }
                result => Some(result),
            }
        })?;
        result.map(|progress| progress.authenticated.map(|it| it.login)).transpose()
    }

    fn http_server(
        self: &Arc<Self>,
        client: &ConnectionInfo,
        enabled: &EnabledMechanism,
    ) -> Option<Box<dyn Mechanism>> {
        let Some(scram) = ScramMechanism::from_sasl(enabled.mechanism) else {
            return self.server(client, enabled);
        };
        let users = ListenerUsers {
            authenticator: self.clone(),
            listener: client.listener.clone(),
            node_identity: self.own_identity(&client.listener, enabled.mechanism),
        };
        let server = PlainServer::new(client.listener.clone(), Arc::default());
        Some(Box::new(server.with_scram_users(Arc::new(MechanismUsers(scram, users)))))
    }
}

/// Returns the mechanisms that can verify `header`, and its credentials as a PLAIN or OAUTHBEARER message.
fn sasl_message(header: &[u8]) -> Option<(&'static [SaslMechanism], Vec<u8>)> {
    const PASSWORDS: &[SaslMechanism] =
        &[SaslMechanism::Plain, SaslMechanism::ScramSha512, SaslMechanism::ScramSha256];
    const TOKENS: &[SaslMechanism] = &[SaslMechanism::OauthBearer];
    let (scheme, credentials) = str::from_utf8(header).ok()?.split_once(' ')?;
    let credentials = credentials.trim();
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some((TOKENS, format!("n,,\x01auth=Bearer {credentials}\x01\x01").into_bytes()));
    }
    let decoded = String::from_utf8(BASE64_STANDARD.decode(credentials).ok()?).ok()?;
    let (user, password) = decoded.split_once(':')?;
    scheme.eq_ignore_ascii_case("basic").then(|| (PASSWORDS, client_message(user, password)))
}

/// The users of one SCRAM mechanism. A password for a mechanism that the listener does not enable is not valid.
#[derive(Debug)]
struct MechanismUsers(ScramMechanism, ListenerUsers);

impl ScramUsers for MechanismUsers {
    fn user(&self, mechanism: ScramMechanism, name: &str) -> Option<(ScramKeys, Login)> {
        if mechanism == self.0 { self.1.user(mechanism, name) } else { None }
    }

    fn token(&self, _: ScramMechanism, _: &str) -> Option<(ScramKeys, Login)> {
        None
    }

    fn decoy(&self, mechanism: ScramMechanism, name: &str, is_token: bool) -> ScramKeys {
        self.1.decoy(mechanism, name, is_token)
    }
}
