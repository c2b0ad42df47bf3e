//! Verifies an HTTP `Authorization` header as the SASL listeners would verify the same password or token.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_config::{EnabledMechanism, SaslConfig};
use controller::MetadataImage;
use node_common::blocking;
use node_common::sasl_mechanism::SaslMechanism;
use node_common::scram::{ScramKeys, ScramMechanism};

use super::Authenticator;
use super::scram_users::ListenerUsers;
use crate::context::{ConnectionInfo, ListenerInfo};
use crate::metrics::LoginOutcome;
use crate::sasl::exchange::{Framing, Now};
use crate::sasl::mechanism::{AuthFailure, Credential, Login, Mechanism};
use crate::sasl::plain::{PlainServer, client_message};
use crate::sasl::scram::ScramUsers;

const PASSWORDS: &[SaslMechanism] =
    &[SaslMechanism::Plain, SaslMechanism::ScramSha512, SaslMechanism::ScramSha256];
const TOKENS: &[SaslMechanism] = &[SaslMechanism::OauthBearer];

/// A mechanism of a Kafka listener that may verify the credentials of an HTTP client.
pub type SaslMethod = (ListenerInfo, SaslMechanism);

/// An exchange that is ready for the client's only message.
struct Attempt {
    client: Arc<ConnectionInfo>,
    enabled: EnabledMechanism,
    server: Box<dyn Mechanism>,
    /// The position of the metadata log before the config was read.
    as_of: u64,
}

/// A login that outlives its connection. [`Authenticator::is_current`] revalidates it.
#[derive(Debug)]
pub struct FormLogin {
    pub client: Arc<ConnectionInfo>,
    password_digest: Option<Vec<u8>>,
}

/// The reason why an `Authorization` header is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpLoginError {
    Invalid,
    /// The metadata or the keys of the identity provider are not loaded yet.
    Transient,
}

impl Authenticator {
    /// Returns the client that a Basic or Bearer `header` identifies with one of `methods`. `wall_ms` is the Unix time.
    ///
    /// # Errors
    /// No enabled mechanism accepts the credentials. The failure is logged, counted and delayed like a SASL failure.
    pub async fn http_login(
        self: &Arc<Self>,
        header: &[u8],
        methods: &[SaslMethod],
        peer: SocketAddr,
        wall_ms: i64,
    ) -> Result<Arc<ConnectionInfo>, HttpLoginError> {
        let (mechanisms, message) = sasl_message(header).ok_or(HttpLoginError::Invalid)?;
        self.verify(mechanisms, &message, methods, peer, wall_ms).await.map_err(|failure| {
            if failure.is_transient { HttpLoginError::Transient } else { HttpLoginError::Invalid }
        })
    }

    /// Verifies a login form. `secret` is the password of `user`, or a token if there is no user.
    ///
    /// # Errors
    /// As [`Self::http_login`].
    pub async fn form_login(
        self: &Arc<Self>,
        user: Option<&str>,
        secret: &str,
        methods: &[SaslMethod],
        peer: SocketAddr,
        wall_ms: i64,
    ) -> Result<FormLogin, AuthFailure> {
        // These are read first, so that a password change during the verification also ends the login.
        let image = self.image.load_full();
        let config = self.config.load_full();
        let (mechanisms, message) = match user {
            Some(user) => (PASSWORDS, client_message(user, secret)),
            None => (TOKENS, bearer_message(secret.trim())),
        };
        let client = self.verify(mechanisms, &message, methods, peer, wall_ms).await?;
        Ok(FormLogin { password_digest: password_digest(&client, &image, &config), client })
    }

    /// Returns whether the password of a login is unchanged, or its token has not expired.
    pub fn is_current(&self, login: &FormLogin, wall_ms: i64) -> bool {
        let expires_at_ms = login.client.exchange().and_then(|it| it.lock().login()?.expires_at_ms);
        expires_at_ms.is_none_or(|end| wall_ms < end)
            && self.confirm(&login.client, || wall_ms).is_ok()
            && login.password_digest
                == password_digest(&login.client, &self.image.load(), &self.config.load())
    }

    /// Tries each method that uses one of `mechanisms`. Those that need no hashing come first.
    async fn verify(
        self: &Arc<Self>,
        mechanisms: &[SaslMechanism],
        message: &[u8],
        methods: &[SaslMethod],
        peer: SocketAddr,
        wall_ms: i64,
    ) -> Result<Arc<ConnectionInfo>, AuthFailure> {
        let mut attempts: Vec<Attempt> = methods
            .iter()
            .filter(|(_, mechanism)| mechanisms.contains(mechanism))
            .filter_map(|method| self.prepare(method, peer))
            .collect();
        let mut failures = Vec::new();
        let mut turn = None;
        while !attempts.is_empty() {
            let quick = attempts.iter().position(|it| !it.server.is_slow(message));
            let index = quick.unwrap_or(0);
            let client = attempts[index].client.clone();
            let mechanism = attempts[index].enabled.mechanism;
            if quick.is_none() && turn.is_none() {
                turn = Some(self.wait_for_turn(&client, mechanism, "HTTP", message).await);
                // Another login may have verified the same password in the meantime.
                continue;
            }
            let is_loading = self.may_lack_credentials(&client, mechanism);
            let attempt = attempts.remove(index);
            match blocking::allow_if(quick.is_none(), || attempt.run(message, wall_ms)) {
                None => {}
                Some(Ok(login)) => {
                    self.log_prior_failures(&client, &login.principal.name);
                    client.set_groups(login.groups.clone());
                    client.authenticated_as(login.principal);
                    let outcome = LoginOutcome::Success;
                    self.logins.record(&client.listener, mechanism.name(), outcome, Instant::now());
                    return Ok(client);
                }
                Some(Err(mut failure)) => {
                    failure.is_transient |= is_loading;
                    failures.push((client, mechanism, failure));
                }
            }
        }
        drop(turn);
        let worst = failures.into_iter().max_by_key(|(_, _, it)| (it.is_transient, it.user_exists));
        let (client, mechanism, failure) =
            worst.ok_or_else(|| AuthFailure::public("no listener accepts such credentials"))?;
        self.logins.record(
            &client.listener,
            mechanism.name(),
            LoginOutcome::Failure,
            Instant::now(),
        );
        self.log_failure(&client, "HTTP", &failure);
        self.delay_failure().await;
        Err(failure)
    }

    /// Returns `None` if the listener no longer enables the mechanism.
    fn prepare(
        self: &Arc<Self>,
        (listener, mechanism): &SaslMethod,
        peer: SocketAddr,
    ) -> Option<Attempt> {
        let client = Arc::new(ConnectionInfo::new(0, listener, peer));
        let as_of = self.image.load().last_applied.index;
        let enabled = self.enabled(&listener.name, *mechanism)?;
        let server = self.http_server(&client, &enabled)?;
        Some(Attempt { client, enabled, server, as_of })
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
        Some(Box::new(server.with_scram_users(
            Arc::new(MechanismUsers(scram, users)),
            self.known_passwords.clone(),
        )))
    }
}

impl Attempt {
    fn run(self, message: &[u8], wall_ms: i64) -> Option<Result<Login, AuthFailure>> {
        let Self { client, enabled, server, as_of } = self;
        let now = Now { instant: Instant::now(), wall_ms };
        let mut exchange = client.exchange()?.lock();
        exchange.start((enabled.mechanism, server), Framing::Requests, as_of, now.instant);
        match exchange.step(message, now, enabled.max_reauth)? {
            Ok(progress) => progress
                .authenticated
                .map(|it| Ok(it.login))
                .or_else(|| exchange.rejection().map(Err)),
            Err(failure) => Some(Err(failure)),
        }
    }
}

/// Returns the mechanisms that can verify `header`, and its credentials as a PLAIN or OAUTHBEARER message.
fn sasl_message(header: &[u8]) -> Option<(&'static [SaslMechanism], Vec<u8>)> {
    let (scheme, credentials) = str::from_utf8(header).ok()?.split_once(' ')?;
    let credentials = credentials.trim();
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some((TOKENS, bearer_message(credentials)));
    }
    let decoded = String::from_utf8(BASE64_STANDARD.decode(credentials).ok()?).ok()?;
    let (user, password) = decoded.split_once(':')?;
    scheme.eq_ignore_ascii_case("basic").then(|| (PASSWORDS, client_message(user, password)))
}

fn bearer_message(token: &str) -> Vec<u8> {
    format!("n,,\x01auth=Bearer {token}\x01\x01").into_bytes()
}

/// Returns a value that changes with the stored password of `client`, or `None` if it has none.
fn password_digest(
    client: &ConnectionInfo,
    image: &MetadataImage,
    config: &SaslConfig,
) -> Option<Vec<u8>> {
    let credential = client.exchange()?.lock().credential()?.clone();
    let stored = match &credential {
        Credential::Scram { user, mechanism } => {
            image.scram.get(user, *mechanism)?.stored_key.as_slice()
        }
        Credential::Configured { listener, user } => {
            let listener = config.listener(listener)?;
            let own = listener.node_identity.as_ref().filter(|own| *own.user == **user);
            let plain = listener.mechanisms.iter().find_map(|it| it.jaas.plain_password(user));
            // A stored credential replaces the configured SCRAM password of this node.
            let own = own.filter(|_| image.scram.for_user(user).next().is_none());
            plain.or(own.map(|own| own.password.as_str()))?.as_bytes()
        }
        Credential::DelegationToken { .. } | Credential::Bearer | Credential::Kerberos => {
            return None;
        }
    };
    Some(digest(&SHA256, stored).as_ref().to_vec())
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
