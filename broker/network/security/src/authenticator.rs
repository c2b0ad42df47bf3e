//! Authenticates SASL clients against the current listener configs and the credentials in the cluster metadata.
//!
//! A new user can authenticate on this node as soon as the request that created it completes. A deleted user is
//! disconnected at its next request.

mod scram_users;
mod slow_steps;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use arc_swap::ArcSwap;
use broker_config::{EnabledMechanism, SaslConfig, SaslIdentity};
use controller::{MetadataDelta, MetadataImage};
use node_common::logging::repeats;
use node_common::logging::repeats::Client;
use node_common::principal::Principal;
use node_common::salt;
use node_common::sasl_mechanism::SaslMechanism;
use node_common::scram::ScramMechanism;
use node_common::task::spawn;
use parking_lot::Mutex;

use self::failures::{FailureCounts, FailureSource, Recorded, sanitize};
use self::scram_users::{Decoys, ListenerUsers, NodeKeyCache};
use self::slow_steps::SlowSteps;
use super::sasl::exchange::{FrameKind, Framing, Now, SaslExchange, SaslProgress, SaslViolation};
use super::sasl::mechanism::{AuthFailure, Credential, Mechanism};
use super::sasl::plain::{KnownPasswords, PlainServer};
use super::sasl::revocations::{Revocations, Revoked};
use super::sasl::scram::ScramServer;
use crate::context::{ConnectionInfo, ListenerKind};
use crate::delegation_tokens::{TokenIndex, is_orphaned};
use crate::kerberos::{Acceptor, GssapiServer};
use crate::metrics::NO_MECHANISM;
use crate::metrics::{LoginMetrics, LoginOutcome};
use crate::oauth::{OauthServer, TokenValidators};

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
    failures: Arc<FailureCounts>,
    /// As in Kafka, connections that never attempt to authenticate are not counted.
    logins: Arc<LoginMetrics>,
    own_keys: NodeKeyCache,
    validators: TokenValidators,
    has_caught_up: AtomicBool,
    decoys: Decoys,
    kerberos: Arc<Acceptor>,
    slow_steps: SlowSteps,
    known_passwords: Arc<KnownPasswords>,
    tokens: TokenIndex,
}

/// The reason why a SaslHandshake is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandshakeError {
    /// The listener does not use SASL, or the connection cannot re-authenticate now.
    IllegalState,
    /// Another exchange is in progress, and now fails.
    AlreadyInProgress,
    UnsupportedMechanism,
}

impl Authenticator {
    /// Creates an authenticator with empty metadata, and starts the OAUTHBEARER validators.
    pub fn new(config: &SaslConfig, logins: Arc<LoginMetrics>) -> Self {
        let validators = TokenValidators::default();
        validators.reconfigure(config);
        Self {
            config: ArcSwap::from_pointee(config.clone()),
            image: ArcSwap::default(),
            revocations: Revocations::default(),
            failures: Arc::default(),
            logins,
            own_keys: NodeKeyCache::default(),
            validators,
            has_caught_up: AtomicBool::new(false),
            decoys: Decoys::default(),
            kerberos: Arc::default(),
            slow_steps: SlowSteps::default(),
            known_passwords: Arc::default(),
            tokens: TokenIndex::default(),
        }
    }

    /// Counts a login or a refresh of the web console's single sign-on.
    pub fn record_oidc(&self, outcome: LoginOutcome) {
        self.logins.record(&Arc::<str>::from("CONSOLE"), "OIDC", outcome, Instant::now());
    }

    /// Returns the validators of the OAUTHBEARER listeners.
    pub fn validators(&self) -> &TokenValidators {
        &self.validators
    }

    /// Returns the index of the delegation tokens by their HMAC.
    pub fn tokens(&self) -> &TokenIndex {
        &self.tokens
    }

    /// Records that the node has caught up with the metadata after startup, and therefore knows all credentials.
    pub fn set_caught_up(&self) {
        self.has_caught_up.store(true, Ordering::Release);
    }

    /// Returns whether [`Self::set_caught_up`] has been called.
    pub fn has_caught_up(&self) -> bool {
        self.has_caught_up.load(Ordering::Acquire)
    }

    /// Returns whether the client's credentials may be in metadata that this node has not loaded yet. On a controller
    /// listener, only SCRAM qualifies, so that nodes with a wrong static password learn why no quorum forms.
    fn may_lack_credentials(&self, client: &ConnectionInfo, mechanism: SaslMechanism) -> bool {
        !self.has_caught_up()
            && (client.kind == ListenerKind::Broker
                || ScramMechanism::from_sasl(mechanism).is_some())
    }

    /// Applies a metadata change and the resulting config. Call it before responding to the request that caused the
    /// change.
    ///
    /// The image is stored last. A new exchange reads the image's log position first, so everything it reads later is
    /// at least that recent.
    pub fn on_metadata_update(
        &self,
        delta: &MetadataDelta,
        image: &Arc<MetadataImage>,
        config: &SaslConfig,
    ) {
        let position = image.last_applied.index;
        for (user, mechanism) in image.scram.removed_since(&delta.previous.scram) {
            let credential = Credential::Scram { user: (&*user).into(), mechanism };
            self.revocations.revoke(credential, position);
        }
        self.revoke_node_password(&delta.previous, image, config);
        let before = self.config.load_full();
        if *before != *config {
            self.validators.reconfigure(config);
            self.config.store(Arc::new(config.clone()));
            for (listener, user) in before.users_missing_in(config) {
                let listener = listener.into();
                let user = user.into();
                self.revocations.revoke(Credential::Configured { listener, user }, position);
            }
        }
        self.image.store(image.clone());
    }

    /// Revokes sessions that used this node's configured SCRAM password, if the first image contains that user or the
    /// user is deleted. If the user is created later, the sessions continue, as after any password change.
    fn revoke_node_password(
        &self,
        before: &MetadataImage,
        image: &MetadataImage,
        config: &SaslConfig,
    ) {
        let is_first = before.last_applied.index == 0;
        for (listener, own) in config.node_identities() {
            let Some(mechanism) = ScramMechanism::from_sasl(own.mechanism) else { continue };
            let is_removed =
                |image: &MetadataImage| image.scram.is_removed(&own.user, mechanism.code());
            let is_found = is_first && image.scram.get(&own.user, mechanism.code()).is_some();
            if is_found || (is_removed(image) && !is_removed(before)) {
                let listener = listener.into();
                let user = (&*own.user).into();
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
        exchange: &Mutex<SaslExchange>,
        frame: &[u8],
        wall_ms: impl Fn() -> i64,
    ) -> Result<FrameKind, SaslViolation> {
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
    ) -> Result<(), SaslViolation> {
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
    fn record_rejected_handshake(&self, client: &ConnectionInfo, exchange: &SaslExchange) {
        let mechanism = exchange.mechanism().map_or(NO_MECHANISM, SaslMechanism::name);
        let outcome = if exchange.is_authenticated() {
            LoginOutcome::ReauthenticationFailure
        } else {
            LoginOutcome::Failure
        };
        self.logins.record(&client.listener, mechanism, outcome, Instant::now());
    }

    /// Returns the names of the mechanisms that are enabled on `listener`.
    pub fn mechanisms(&self, listener: &str) -> Vec<&'static str> {
        let config = self.config.load();
        let mechanisms = config.listener(listener).map(|settings| &settings.mechanisms);
        mechanisms.into_iter().flatten().map(|entry| entry.mechanism.name()).collect()
    }

    /// Starts the exchange that a SaslHandshake requests.
    ///
    /// # Errors
    /// The mechanism is not enabled, or a handshake is not allowed in this state.
    pub fn start_exchange(
        self: &Arc<Self>,
        client: &ConnectionInfo,
        mechanism: &str,
        framing: Framing,
    ) -> Result<(), HandshakeError> {
        let now = Instant::now();
        let exchange = client.exchange().ok_or(HandshakeError::IllegalState)?;
        let mut exchange = exchange.lock();
        if !exchange.can_start(now) {
            if exchange.mechanism().is_none() {
                return Err(HandshakeError::IllegalState);
            }
            self.record_rejected_handshake(client, &exchange);
            exchange.fail();
            return Err(HandshakeError::AlreadyInProgress);
        }
        let as_of = self.image.load().last_applied.index;
        let enabled = SaslMechanism::from_name(mechanism)
            .and_then(|mechanism| self.enabled(&client.listener, mechanism))
            .and_then(|enabled| Some((enabled.mechanism, self.server(client, &enabled)?)));
        let Some(enabled) = enabled else {
            self.record_rejected_handshake(client, &exchange);
            exchange.fail();
            return Err(HandshakeError::UnsupportedMechanism);
        };
        exchange.start(enabled, framing, as_of, now);
        Ok(())
    }

    /// Processes one SASL message from the client. Returns `None` if no exchange is in progress.
    pub fn step(
        &self,
        client: &ConnectionInfo,
        message: &[u8],
        now: Now,
    ) -> Option<Result<SaslProgress, AuthFailure>> {
        let mut exchange = client.exchange()?.lock();
        let mechanism = exchange.mechanism()?;
        let max_reauth =
            self.enabled(&client.listener, mechanism).and_then(|entry| entry.max_reauth);
        let is_reauth = exchange.is_authenticated();
        let was_rejected = exchange.rejection().is_some();
        let result = exchange.step(message, now, max_reauth)?;
        if let Ok(SaslProgress { authenticated: Some(session), .. }) = &result {
            client.set_groups(session.login.groups.clone());
            client.authenticated_as(session.login.principal.clone());
            self.log_prior_failures(client, &session.login.principal.name);
        }
        let outcome = match (&result, is_reauth) {
            (Ok(SaslProgress { authenticated: Some(_), .. }), false) => LoginOutcome::Success,
            (Ok(SaslProgress { authenticated: Some(_), .. }), true) => {
                LoginOutcome::ReauthenticationSuccess
            }
            (Ok(_), _) if exchange.rejection().is_none() => return Some(result),
            // This failure was counted with the challenge that revealed it.
            (Err(_), _) if was_rejected => return Some(result),
            (_, false) => LoginOutcome::Failure,
            (_, true) => LoginOutcome::ReauthenticationFailure,
        };
        self.logins.record(&client.listener, mechanism.name(), outcome, now.instant);
        Some(result)
    }

    /// Sleeps for `connection.failed.authentication.delay.ms`, which slows down password guessing.
    pub async fn delay_failure(&self) {
        let delay = self.config.load().failed_authentication_delay;
        tokio::time::sleep(delay).await;
    }

    /// Logs the first failed authentication of a source, and later the number of repeats. Existing users are counted
    /// separately, so that made-up names cannot hide an attack on them.
    #[allow(clippy::if_same_then_else, reason = "repeated log lines are counted per call site")]
    pub fn log_failure(&self, client: &ConnectionInfo, mechanism: &str, rejection: &AuthFailure) {
        let source = FailureSource {
            address: client.peer.ip(),
            listener: (&*client.listener).into(),
            mechanism: sanitize(mechanism, NAME_CHARS_MAX).into(),
            user: sanitize(&rejection.user, NAME_CHARS_MAX).into(),
            user_exists: rejection.user_exists,
        };
        match self.failures.record(&source) {
            Recorded::Counted => return,
            Recorded::Uncounted => {}
            Recorded::First => {
                let failures = self.failures.clone();
                let source = source.clone();
                spawn(async move {
                    tokio::time::sleep(failures::WINDOW).await;
                    log_repeats(&source, failures.end(&source), "");
                });
            }
        }
        let unknown = || "unknown software".to_owned();
        let software = client
            .client_software()
            .map_or_else(unknown, |(name, version)| format!("{name} {version}"));
        let software = sanitize(&software, NAME_CHARS_MAX);
        let reason = sanitize(&rejection.reason, REASON_CHARS_MAX);
        log_for_source(&source, || {
            if source.user_exists {
                tracing::warn!("Failed authentication of {source}, {software}: {reason}");
            } else {
                tracing::warn!("Failed authentication of {source}, {software}: {reason}");
            }
        });
    }

    /// Logs the pending failure counts for a user that has just authenticated, because a guess may have succeeded.
    fn log_prior_failures(&self, client: &ConnectionInfo, user: &str) {
        for (source, count) in self.failures.take_for_user(&sanitize(user, NAME_CHARS_MAX)) {
            log_repeats(
                &source,
                count,
                &format!(", before a successful authentication from {}", client.peer.ip()),
            );
        }
    }

    fn enabled(&self, listener: &str, mechanism: SaslMechanism) -> Option<EnabledMechanism> {
        let config = self.config.load();
        let mut mechanisms = config.listener(listener)?.mechanisms.iter();
        mechanisms.find(|entry| entry.mechanism == mechanism).cloned()
    }

    fn server(
        self: &Arc<Self>,
        client: &ConnectionInfo,
        enabled: &EnabledMechanism,
    ) -> Option<Box<dyn Mechanism>> {
        let mechanism = match enabled.mechanism {
            SaslMechanism::Plain => {
                let listener = client.listener.clone();
                let mut server = PlainServer::new(listener.clone(), enabled.jaas.clone());
                if enabled.accepts_scram_users {
                    let users = ListenerUsers {
                        authenticator: self.clone(),
                        listener,
                        node_identity: None,
                    };
                    server = server.with_scram_users(Arc::new(users), self.known_passwords.clone());
                }
                return Some(Box::new(server));
            }
            SaslMechanism::OauthBearer => {
                // Every listener with OAUTHBEARER has this config.
                let oauth = enabled.oauth.as_ref()?;
                return Some(Box::new(OauthServer::new(self.validators.get(oauth))));
            }
            SaslMechanism::Gssapi => {
                let config = enabled.kerberos.clone()?;
                return Some(Box::new(GssapiServer::new(self.kerberos.clone(), config)));
            }
            SaslMechanism::ScramSha256 => ScramMechanism::Sha256,
            SaslMechanism::ScramSha512 => ScramMechanism::Sha512,
        };
        let users = ListenerUsers {
            authenticator: self.clone(),
            listener: client.listener.clone(),
            node_identity: self.own_identity(&client.listener, enabled.mechanism),
        };
        Some(Box::new(ScramServer::new(mechanism, Arc::new(users), salt::random())))
    }

    /// Returns this node's own credentials for `listener`, if they use `mechanism`.
    fn own_identity(&self, listener: &str, mechanism: SaslMechanism) -> Option<SaslIdentity> {
        let config = self.config.load();
        let nodes = config.listener(listener)?.node_identity.as_ref();
        nodes.filter(|identity| identity.mechanism == mechanism).cloned()
    }
}

fn log_repeats(source: &FailureSource, count: u64, suffix: &str) {
    if count > 0 {
        log_for_source(source, || {
            tracing::warn!("Failed authentication of {source}: {count} more times{suffix}");
        });
    }
}

fn log_for_source(source: &FailureSource, log: impl FnOnce()) {
    let client = Client { principal: Principal::anonymous(), host: source.address };
    repeats::for_client(client, log);
}

pub(crate) mod failures;
pub mod http;
pub mod responses;
pub mod startup_auth;
#[cfg(test)]
mod tests;
