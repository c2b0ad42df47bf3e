//! The SASL state machine of a connection: SaslHandshake, then SaslAuthenticate (KIP-152) or raw messages (KIP-43)
//! until the mechanism completes. A session with a limited lifetime repeats this to re-authenticate (KIP-368).
//!
//! Before authentication, only these requests and one ApiVersions are allowed. The principal and the mechanism of a
//! connection never change. After a failure, all frames are rejected.

use std::time::{Duration, Instant};

use node_common::sasl_mechanism::SaslMechanism;
use protocol_codec::ApiKey;

use super::mechanism::{AuthFailure, Credential, Login, Mechanism, SaslStep};
use super::revocations::Revoked;

/// The maximum number of frames before authentication completes. Clients need at most five.
const FRAMES_MAX: u8 = 32;

/// The minimum time between re-authentications, as in Kafka.
const REAUTH_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The first byte of a GSS-API token (RFC 2743, section 3.1). No API key starts with it.
const GSSAPI_TOKEN_TAG: i16 = 0x60;

/// The SASL state of one connection.
#[derive(Debug, Default)]
pub struct SaslExchange {
    state: State,
    /// The number of frames received during authentication. Each handshake resets it.
    frames: u8,
}

#[derive(Debug, Default)]
enum State {
    /// Expects ApiVersions or SaslHandshake.
    #[default]
    Initial,
    /// ApiVersions was handled. Expects SaslHandshake.
    AwaitingHandshake,
    Authenticating {
        mechanism: SaslMechanism,
        server: Box<dyn Mechanism>,
        framing: Framing,
        as_of: u64,
        /// The existing session, during re-authentication.
        previous: Option<Session>,
    },
    Authenticated(Session),
    Failed,
}

/// The framing of SASL messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// Only a length prefix, after SaslHandshake v0.
    Bare,
    /// Wrapped in SaslAuthenticate requests.
    Requests,
}

/// An authenticated session.
#[derive(Clone, Debug)]
struct Session {
    mechanism: SaslMechanism,
    login: Login,
    /// The metadata log position at which the credential was last validated.
    as_of: u64,
    ends_at: Option<Instant>,
    /// When the last re-authentication started.
    renewed_at: Option<Instant>,
}

/// The type of an incoming frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameKind {
    Request,
    /// A raw SASL message without a request header.
    Bare,
}

/// The reason why a frame closes the connection without a response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SaslViolation {
    #[error(
        "received {0} before authentication, but this listener requires SASL (check the client's \
         security.protocol)"
    )]
    Request(String),
    #[error("received {0} during re-authentication")]
    Interrupted(String),
    #[error("the client sent too many requests without authenticating")]
    TooManyFrames,
    #[error("the SASL session expired without re-authentication (connections.max.reauth.ms)")]
    Expired,
    #[error("the client's user or token was removed")]
    Revoked,
}

/// The result of processing one SASL message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaslProgress {
    pub response: Vec<u8>,
    /// Set if authentication is now complete.
    pub authenticated: Option<Authenticated>,
}

/// A completed authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authenticated {
    pub login: Login,
    /// The session lifetime. `None` means unlimited.
    pub lifetime: Option<Duration>,
}

/// The current monotonic time and Unix time.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    pub instant: Instant,
    pub wall_ms: i64,
}

impl SaslExchange {
    /// Checks whether a frame is allowed in the current state. `api` is its first two bytes. For `still_valid`, see
    /// [`SaslExchange::confirm`].
    ///
    /// # Errors
    /// The frame is not allowed, or the session has expired or was revoked.
    pub fn admit(
        &mut self,
        api: Option<i16>,
        now: Instant,
        still_valid: impl FnOnce(&Credential, u64) -> Result<u64, Revoked>,
    ) -> Result<FrameKind, SaslViolation> {
        self.confirm(still_valid)?;
        if let State::Authenticated(session) = &self.state {
            let is_expired = session.ends_at.is_some_and(|end| now > end);
            if is_expired && api != Some(ApiKey::SaslHandshake.code()) {
                return Err(SaslViolation::Expired);
            }
            return Ok(FrameKind::Request);
        }
        self.frames += 1;
        if self.frames > FRAMES_MAX {
            return Err(SaslViolation::TooManyFrames);
        }
        let key = api.and_then(ApiKey::from_code);
        let name = || key.map_or("an unknown request".to_owned(), |key| key.to_string());
        match (&self.state, key) {
            (State::Authenticating { framing: Framing::Bare, .. }, _) => Ok(FrameKind::Bare),
            // Older Go clients start GSSAPI without a handshake, which Kafka allowed before 4.0.
            (State::Initial, None) if api.is_some_and(|api| api >> 8 == GSSAPI_TOKEN_TAG) => Ok(FrameKind::Bare),
            (State::Initial, Some(ApiKey::ApiVersions | ApiKey::SaslHandshake))
            | (State::AwaitingHandshake, Some(ApiKey::SaslHandshake))
            // A second handshake is admitted so that it gets an error response.
            | (
                State::Authenticating { .. },
                Some(ApiKey::SaslAuthenticate | ApiKey::SaslHandshake),
            ) => Ok(FrameKind::Request),
            (State::Authenticating { previous: Some(_), .. }, _) => {
                Err(SaslViolation::Interrupted(name()))
            }
            _ => Err(SaslViolation::Request(name())),
        }
    }

    /// Returns the current session, also during re-authentication.
    fn session(&self) -> Option<&Session> {
        match &self.state {
            State::Authenticated(session)
            | State::Authenticating { previous: Some(session), .. } => Some(session),
            _ => None,
        }
    }

    /// Returns the client's identity, once it is authenticated.
    pub fn login(&self) -> Option<&Login> {
        self.session().map(|session| &session.login)
    }

    /// Returns the client's credential, once it is authenticated.
    pub fn credential(&self) -> Option<&Credential> {
        self.session().map(|session| &session.login.credential)
    }

    /// Revalidates the credential of an authenticated session, except during re-authentication. `still_valid` receives
    /// the metadata position of the last check and returns the new one.
    ///
    /// # Errors
    /// The credential was revoked.
    pub fn confirm(
        &mut self,
        still_valid: impl FnOnce(&Credential, u64) -> Result<u64, Revoked>,
    ) -> Result<(), SaslViolation> {
        if let State::Authenticated(session) = &mut self.state {
            let valid = still_valid(&session.login.credential, session.as_of);
            session.as_of = valid.map_err(|Revoked| SaslViolation::Revoked)?;
        }
        Ok(())
    }

    /// Returns when the session expires, if it does.
    pub fn ends_at(&self) -> Option<Instant> {
        self.session()?.ends_at
    }

    /// Returns whether the client is authenticated.
    pub fn is_authenticated(&self) -> bool {
        self.session().is_some()
    }

    /// Records that ApiVersions was handled. It is not allowed again until the client is authenticated.
    pub fn on_api_versions(&mut self) {
        if let State::Initial = self.state {
            self.state = State::AwaitingHandshake;
        }
    }

    /// Returns whether a handshake is allowed now. Only a session with a limited lifetime can re-authenticate.
    pub fn can_start(&self, now: Instant) -> bool {
        match &self.state {
            State::Initial | State::AwaitingHandshake => true,
            State::Authenticated(session) => {
                let is_recent =
                    |at: Instant| now.saturating_duration_since(at) < REAUTH_INTERVAL_MIN;
                session.ends_at.is_some() && !session.renewed_at.is_some_and(is_recent)
            }
            State::Authenticating { .. } | State::Failed => false,
        }
    }

    /// Starts authentication with an enabled mechanism. Check [`SaslExchange::can_start`] first. `as_of` is the current
    /// position of the metadata log.
    pub fn start(
        &mut self,
        (mechanism, server): (SaslMechanism, Box<dyn Mechanism>),
        framing: Framing,
        as_of: u64,
        now: Instant,
    ) {
        let previous = match std::mem::take(&mut self.state) {
            State::Authenticated(session) => Some(Session { renewed_at: Some(now), ..session }),
            _ => None,
        };
        self.frames = 0;
        self.state = State::Authenticating { mechanism, server, framing, as_of, previous };
    }

    /// Returns the mechanism of the exchange in progress.
    pub fn mechanism(&self) -> Option<SaslMechanism> {
        match &self.state {
            State::Authenticating { mechanism, .. } => Some(*mechanism),
            _ => None,
        }
    }

    /// Returns whether [`SaslExchange::step`] needs its own thread for this message.
    pub fn is_slow(&self, message: &[u8]) -> bool {
        matches!(&self.state, State::Authenticating { server, .. } if server.is_slow(message))
    }

    /// Returns the failure that the last challenge has revealed to the client.
    pub(crate) fn rejection(&self) -> Option<AuthFailure> {
        let State::Authenticating { server, .. } = &self.state else { return None };
        server.rejection().cloned()
    }

    /// Processes one SASL message, or returns `None` if no exchange is in progress. After an error, all frames are
    /// rejected. `max_reauth` is the maximum session lifetime.
    pub fn step(
        &mut self,
        message: &[u8],
        now: Now,
        max_reauth: Option<Duration>,
    ) -> Option<Result<SaslProgress, AuthFailure>> {
        let before = std::mem::replace(&mut self.state, State::Failed);
        let State::Authenticating { mechanism, mut server, framing, as_of, previous } = before
        else {
            self.state = before;
            return None;
        };
        if let Some(before) = previous.as_ref().filter(|before| before.mechanism != mechanism) {
            return Some(Err(AuthFailure::public(format!(
                "SASL mechanism '{mechanism}' requested by client is not supported for \
                 re-authentication of mechanism '{}'",
                before.mechanism
            ))));
        }
        Some(match server.step(message, now.wall_ms) {
            Ok(SaslStep::Challenge(response)) => {
                self.state = State::Authenticating { mechanism, server, framing, as_of, previous };
                Ok(SaslProgress { response, authenticated: None })
            }
            Ok(SaslStep::Done { response, login }) => self
                .complete((mechanism, login, as_of), previous, now, max_reauth)
                .map(|authenticated| SaslProgress { response, authenticated: Some(authenticated) }),
            Err(rejection) => Err(rejection.with_user(server.claimed_user())),
        })
    }

    /// Fails the exchange, so that all further frames are rejected.
    pub fn fail(&mut self) {
        self.state = State::Failed;
    }

    fn complete(
        &mut self,
        (mechanism, login, as_of): (SaslMechanism, Login, u64),
        previous: Option<Session>,
        now: Now,
        max_reauth: Option<Duration>,
    ) -> Result<Authenticated, AuthFailure> {
        if let Some(before) = &previous {
            let old = &before.login.principal;
            let new = &login.principal;
            if old != new {
                return Err(AuthFailure::public(format!(
                    "Cannot change principals during re-authentication from {}.{}: {}.{}",
                    old.kind, old.name, new.kind, new.name
                )));
            }
        }
        let until = |end_ms: i64| {
            Duration::from_millis(u64::try_from(end_ms.saturating_sub(now.wall_ms)).unwrap_or(0))
        };
        let lifetime = match (login.expires_at_ms.map(until), max_reauth) {
            (Some(left), Some(max)) => Some(left.min(max)),
            (left, max) => left.or(max),
        };
        let renewed_at = previous.and_then(|before| before.renewed_at);
        let ends_at = lifetime.and_then(|lifetime| now.instant.checked_add(lifetime));
        self.state = State::Authenticated(Session {
            mechanism,
            login: login.clone(),
            as_of,
            ends_at,
            renewed_at,
        });
        Ok(Authenticated { login, lifetime })
    }
}

#[cfg(test)]
mod tests;
