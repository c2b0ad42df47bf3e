//! Authenticates SASL clients against the current listener configs and the credentials in the cluster metadata.
//!
//! A new user can authenticate on this node as soon as the request that created it completes. A deleted user is
//! disconnected at its next request.

mod scram_users;

use std::sync::Arc;
use std::time::Instant;

use arc_swap::ArcSwap;
use broker_common::logging::repeats;
use broker_common::logging::repeats::Client;
use broker_common::principal::Principal;
use broker_common::salt;
use broker_common::sasl_mechanism::SaslMechanism;
use broker_common::scram::ScramMechanism;
use broker_config::{EnabledMechanism, SaslConfig, SaslIdentity};
use controller::{MetadataDelta, MetadataImage};
use parking_lot::Mutex;

use self::failures::{Failures, Noted, Source, shown};
use self::scram_users::{Decoys, KnownUsers, OwnKeys};
use super::sasl::exchange::{Exchange, Frame, Framing, Now, Progress, Unexpected};
use super::sasl::mechanism::{Credential, Mechanism, Refusal};
use super::sasl::plain::PlainServer;
use super::sasl::revocations::{Revocations, Revoked};
use super::sasl::scram::ScramServer;
use crate::context::ConnectionInfo;
use crate::delegation_tokens::is_orphaned;
use crate::metrics::BY_NOTHING;
use crate::metrics::{LoginMetrics, LoginOutcome};
use crate::oauth::{OauthServer, Validators};

/// The maximum number of characters of a failure reason to log. The reason may echo client input.
const REASON_CHARS_MAX: usize = 200;

/// The maximum number of characters of a name to log. An unauthenticated client can send 512 KiB as a name.
const NAME_CHARS_MAX: usize = 100;

/// The SASL authenticator, shared by all listeners.
#[derive(Debug)]
pub struct Authenticator {
    config: ArcSwap<SaslConfig>,
    image: ArcSwap<MetadataImage>,
    revocations: Revocations,
    failures: Arc<Failures>,
    /// As in Kafka, connections that never attempt to authenticate are not counted.
    logins: Arc<LoginMetrics>,
    own_keys: OwnKeys,
    validators: Validators,
    decoys: Decoys,
}

/// The reason why a SaslHandshake is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandshakeError {
    /// The listener does not use SASL, or the connection cannot re-authenticate now.
    IllegalState,
    /// Another exchange is in progress, and now fails.
    OutOfTurn,
    UnsupportedMechanism,
}

impl Authenticator {
    /// Creates an authenticator with empty metadata, and starts the OAUTHBEARER validators.
    pub fn new(config: &SaslConfig, logins: Arc<LoginMetrics>) -> Self {
        let validators = Validators::default();
        validators.follow(config);
        Self {
            config: ArcSwap::from_pointee(config.clone()),
            image: ArcSwap::default(),
            revocations: Revocations::default(),
            failures: Arc::default(),
            logins,
            own_keys: OwnKeys::default(),
            validators,
            decoys: Decoys::default(),
        }
    }

    /// Applies a metadata change and the resulting config. Call it before responding to the request that caused the
    /// change.
    ///
    /// The image is stored last. A new exchange reads the image's log position first, so everything it reads later is
    /// at least that recent.
    pub fn follow(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>, config: &SaslConfig) {
        let position = image.last_applied.index;
        for (user, mechanism) in image.scram.removed_since(&delta.previous.scram) {
            let credential = Credential::Scram { user: (&*user).into(), mechanism };
            self.revocations.revoke(credential, position);
        }
        self.end_own_password(&delta.previous, image, config);
        let before = self.config.load_full();
        if *before != *config {
            self.validators.follow(config);
            self.config.store(Arc::new(config.clone()));
            for (listener, user) in before.users_missing_in(config) {
                let (listener, user) = (listener.into(), user.into());
                self.revocations.revoke(Credential::Configured { listener, user }, position);
            }
        }
        self.image.store(image.clone());
    }

    /// Revokes sessions that used this node's configured SCRAM password, if the first image contains that user or the
    /// user is deleted. If the user is created later, the sessions continue, as after any password change.
    fn end_own_password(&self, before: &MetadataImage, image: &MetadataImage, config: &SaslConfig) {
        let is_first = before.last_applied.index == 0;
        for (listener, own) in config.nodes() {
            let Some(mechanism) = ScramMechanism::of(own.mechanism) else { continue };
            let is_removed =
                |image: &MetadataImage| image.scram.is_removed(&own.user, mechanism.code());
            let is_found = is_first && image.scram.get(&own.user, mechanism.code()).is_some();
            if is_found || (is_removed(image) && !is_removed(before)) {
                let (listener, user) = (listener.into(), (&*own.user).into());
                let credential = Credential::Configured { listener, user };
                self.revocations.revoke(credential, image.last_applied.index);
            }
        }
    }

    /// Checks whether a frame is allowed in the connection's SASL state. `wall_ms` returns the Unix time in
    /// milliseconds.
    ///
    /// # Errors
    /// The frame is not allowed, or the session has expired or was revoked.
    pub fn admit(
        &self,
        exchange: &Mutex<Exchange>,
        frame: &[u8],
        wall_ms: impl Fn() -> i64,
    ) -> Result<Frame, Unexpected> {
        let api = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
        exchange.lock().admit(api, Instant::now(), |credential, as_of| {
            self.still_valid(credential, as_of, wall_ms)
        })
    }

    /// Checks that the client's credential is still valid, after its request has been delayed.
    ///
    /// # Errors
    /// The credential was revoked.
    pub fn confirm(
        &self,
        client: &ConnectionInfo,
        wall_ms: impl FnOnce() -> i64,
    ) -> Result<(), Unexpected> {
        let Some(exchange) = client.exchange() else { return Ok(()) };
        exchange.lock().confirm(|credential, as_of| self.still_valid(credential, as_of, wall_ms))
    }

    /// Revalidates a credential that was valid at metadata position `as_of`, and returns the new position.
    fn still_valid(
        &self,
        credential: &Credential,
        as_of: u64,
        wall_ms: impl FnOnce() -> i64,
    ) -> Result<u64, Revoked> {
        let Credential::DelegationToken { id } = credential else {
            return self.revocations.still_valid(credential, as_of);
        };
        // The token's expiry may have been shortened since the client authenticated.
        let image = self.image.load();
        let token = image.delegation_tokens.get(id).ok_or(Revoked)?;
        // The users can only change together with the metadata.
        let position = image.last_applied.index;
        if token.is_expired(wall_ms())
            || (position > as_of && is_orphaned(token, &image, &self.config.load()))
        {
            return Err(Revoked);
        }
        Ok(position)
    }

    /// Records a rejected handshake in the metrics.
    fn note_refused(&self, client: &ConnectionInfo, exchange: &Exchange) {
        let mechanism = exchange.mechanism().map_or(BY_NOTHING, SaslMechanism::name);
        let outcome = if exchange.is_known() {
            LoginOutcome::ReauthenticationFailure
        } else {
            LoginOutcome::Failure
        };
        self.logins.note(&client.listener, mechanism, outcome, Instant::now());
    }

    /// Returns the names of the mechanisms that are enabled on `listener`.
    pub fn mechanisms(&self, listener: &str) -> Vec<&'static str> {
        let config = self.config.load();
        let mechanisms = config.listener(listener).map(|settings| &settings.mechanisms);
        mechanisms.into_iter().flatten().map(|one| one.mechanism.name()).collect()
    }

    /// Starts the exchange that a SaslHandshake requests.
    ///
    /// # Errors
    /// The mechanism is not enabled, or a handshake is not allowed in this state.
    pub fn begin(
        self: &Arc<Self>,
        client: &ConnectionInfo,
        mechanism: &str,
        framing: Framing,
    ) -> Result<(), HandshakeError> {
        let now = Instant::now();
        let exchange = client.exchange().ok_or(HandshakeError::IllegalState)?;
        let mut exchange = exchange.lock();
        if !exchange.may_begin(now) {
            if exchange.mechanism().is_none() {
                return Err(HandshakeError::IllegalState);
            }
            self.note_refused(client, &exchange);
            exchange.refuse();
            return Err(HandshakeError::OutOfTurn);
        }
        let as_of = self.image.load().last_applied.index;
        let enabled = SaslMechanism::from_name(mechanism)
            .and_then(|mechanism| self.enabled(&client.listener, mechanism))
            .and_then(|enabled| Some((enabled.mechanism, self.server(client, &enabled)?)));
        let Some(enabled) = enabled else {
            self.note_refused(client, &exchange);
            exchange.refuse();
            return Err(HandshakeError::UnsupportedMechanism);
        };
        exchange.begin(enabled, framing, as_of, now);
        Ok(())
    }

    /// Processes one SASL message from the client. Returns `None` if no exchange is in progress.
    pub fn step(
        &self,
        client: &ConnectionInfo,
        message: &[u8],
        now: Now,
    ) -> Option<Result<Progress, Refusal>> {
        let mut exchange = client.exchange()?.lock();
        let mechanism = exchange.mechanism()?;
        let max_reauth = self.enabled(&client.listener, mechanism).and_then(|one| one.max_reauth);
        let is_again = exchange.is_known();
        let result = exchange.step(message, now, max_reauth)?;
        if let Ok(Progress { known: Some(known), .. }) = &result {
            client.authenticated_as(known.login.principal.clone());
            self.report_guesses(client, &known.login.principal.name);
        }
        let outcome = match (&result, is_again) {
            (Ok(Progress { known: None, .. }), _) => return Some(result),
            (Ok(_), false) => LoginOutcome::Success,
            (Ok(_), true) => LoginOutcome::ReauthenticationSuccess,
            (Err(_), false) => LoginOutcome::Failure,
            (Err(_), true) => LoginOutcome::ReauthenticationFailure,
        };
        self.logins.note(&client.listener, mechanism.name(), outcome, now.instant);
        Some(result)
    }

    /// Sleeps for `connection.failed.authentication.delay.ms`, which slows down password guessing.
    pub async fn hold_back(&self) {
        let delay = self.config.load().failed_authentication_delay;
        tokio::time::sleep(delay).await;
    }

    /// Logs the first failed authentication of a source, and later the number of repeats. Existing users are counted
    /// separately, so that made-up names cannot hide an attack on them.
    #[allow(clippy::if_same_then_else, reason = "repeated log lines are counted per call site")]
    pub fn report(&self, client: &ConnectionInfo, mechanism: &str, refusal: &Refusal) {
        let source = Source {
            address: client.peer.ip(),
            listener: (&*client.listener).into(),
            mechanism: shown(mechanism, NAME_CHARS_MAX).into(),
            user: shown(&refusal.user, NAME_CHARS_MAX).into(),
            is_user: refusal.is_user,
        };
        match self.failures.note(&source) {
            Noted::Counted => return,
            Noted::Uncounted => {}
            Noted::First => {
                let (failures, source) = (self.failures.clone(), source.clone());
                tokio::spawn(async move {
                    tokio::time::sleep(failures::WINDOW).await;
                    say_more(&source, failures.end(&source), "");
                });
            }
        }
        let unknown = || "unknown software".to_owned();
        let software = client
            .client_software()
            .map_or_else(unknown, |(name, version)| format!("{name} {version}"));
        let software = shown(&software, NAME_CHARS_MAX);
        let why = shown(&refusal.why, REASON_CHARS_MAX);
        about(&source, || {
            if source.is_user {
                tracing::warn!("Failed authentication of {source}, {software}: {why}");
            } else {
                tracing::warn!("Failed authentication of {source}, {software}: {why}");
            }
        });
    }

    /// Logs the pending failure counts for a user that has just authenticated, because a guess may have succeeded.
    fn report_guesses(&self, client: &ConnectionInfo, user: &str) {
        for (source, count) in self.failures.of_user(&shown(user, NAME_CHARS_MAX)) {
            say_more(
                &source,
                count,
                &format!(", before a successful authentication from {}", client.peer.ip()),
            );
        }
    }

    fn enabled(&self, listener: &str, mechanism: SaslMechanism) -> Option<EnabledMechanism> {
        let config = self.config.load();
        let mut mechanisms = config.listener(listener)?.mechanisms.iter();
        mechanisms.find(|one| one.mechanism == mechanism).cloned()
    }

    fn server(
        self: &Arc<Self>,
        client: &ConnectionInfo,
        enabled: &EnabledMechanism,
    ) -> Option<Box<dyn Mechanism>> {
        let mechanism = match enabled.mechanism {
            SaslMechanism::Plain => {
                let listener = client.listener.clone();
                return Some(Box::new(PlainServer::new(listener, enabled.jaas.clone())));
            }
            SaslMechanism::OauthBearer => {
                // Every listener with OAUTHBEARER has this config.
                let oauth = enabled.oauth.as_ref()?;
                return Some(Box::new(OauthServer::new(self.validators.of(oauth))));
            }
            SaslMechanism::ScramSha256 => ScramMechanism::Sha256,
            SaslMechanism::ScramSha512 => ScramMechanism::Sha512,
        };
        let users = KnownUsers {
            authenticator: self.clone(),
            listener: client.listener.clone(),
            own: self.own_identity(&client.listener, enabled.mechanism),
        };
        Some(Box::new(ScramServer::new(mechanism, Arc::new(users), salt::random())))
    }

    /// Returns this node's own credentials for `listener`, if they use `mechanism`.
    fn own_identity(&self, listener: &str, mechanism: SaslMechanism) -> Option<SaslIdentity> {
        let config = self.config.load();
        let nodes = config.listener(listener)?.nodes.as_ref();
        nodes.filter(|identity| identity.mechanism == mechanism).cloned()
    }
}

fn say_more(source: &Source, count: u64, then: &str) {
    if count > 0 {
        about(source, || {
            tracing::warn!("Failed authentication of {source}: {count} more times{then}");
        });
    }
}

fn about(source: &Source, log: impl FnOnce()) {
    let client = Client { principal: Principal::anonymous(), host: source.address };
    repeats::about(client, log);
}

pub mod answers;
pub mod failures;
pub mod reception;
#[cfg(test)]
mod tests;
