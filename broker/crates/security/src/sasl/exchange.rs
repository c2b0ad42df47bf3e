//! The exchange by which a connection comes to have a name, as a state machine: SaslHandshake, then
//! SaslAuthenticate (KIP-152) or bare messages (KIP-43) until the mechanism is satisfied; later the same again if
//! what the client has shown is valid for some time only (KIP-368).
//!
//! Until then nothing is taken but ApiVersions, once, and these. A connection never changes its principal or its
//! mechanism, and one that was refused takes nothing any more.

use std::time::{Duration, Instant};

use broker_common::sasl_mechanism::SaslMechanism;
use protocol_codec::ApiKey;

use super::mechanism::{Credential, Login, Mechanism, Refusal, Step};
use super::revocations::Revoked;

/// Clients need five at most; a stranger shall not go on for ever.
const FRAMES_MAX: u8 = 32;

/// Nobody authenticates again more often, as in Kafka.
const REAUTH_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Where a connection stands.
#[derive(Debug, Default)]
pub struct Exchange {
    state: State,
    /// Frames of who has yet to say who he is, or says it again. They are counted from the last handshake on.
    frames: u8,
}

#[derive(Debug, Default)]
enum State {
    /// ApiVersions may come, or a handshake.
    #[default]
    Begun,
    /// ApiVersions has been answered.
    Versions,
    Authenticating {
        mechanism: SaslMechanism,
        server: Box<dyn Mechanism>,
        framing: Framing,
        as_of: u64,
        /// Who he is already; he says it again.
        again: Option<Session>,
    },
    Known(Session),
    Refused,
}

/// How the messages of a mechanism come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// Nothing around them but the length: after version 0 of SaslHandshake.
    Bare,
    /// In SaslAuthenticate.
    Requests,
}

/// A client who is known.
#[derive(Clone, Debug)]
struct Session {
    mechanism: SaslMechanism,
    login: Login,
    /// What he has shown was valid at this position of the metadata log.
    as_of: u64,
    ends_at: Option<Instant>,
    /// When he last began to authenticate again.
    renewed_at: Option<Instant>,
}

/// What a frame is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Frame {
    Request,
    /// A message of the mechanism without a request around it.
    Bare,
}

/// Why a frame ends its connection without an answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unexpected {
    #[error(
        "received {0} before authentication, but this listener requires SASL (check the client's \
         security.protocol)"
    )]
    Request(String),
    #[error("received {0} during re-authentication")]
    Interrupted(String),
    #[error("the client sent too many requests without authenticating")]
    TooMuch,
    #[error("the SASL session expired without re-authentication (connections.max.reauth.ms)")]
    Expired,
    #[error("the client's user or token was removed")]
    Revoked,
}

/// What a message of the client leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    pub answer: Vec<u8>,
    /// Set when the client is known now.
    pub known: Option<Known>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Known {
    pub login: Login,
    /// How long this holds; `None`: for ever.
    pub lifetime: Option<Duration>,
}

/// The time, as a clock and as a date.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    pub instant: Instant,
    pub wall_ms: i64,
}

impl Exchange {
    /// Judges a frame before anything else looks at it. `api` is its first two bytes; for `still_valid` see
    /// [`Exchange::confirm`].
    pub fn admit(
        &mut self,
        api: Option<i16>,
        now: Instant,
        still_valid: impl FnOnce(&Credential, u64) -> Result<u64, Revoked>,
    ) -> Result<Frame, Unexpected> {
        self.confirm(still_valid)?;
        if let State::Known(session) = &self.state {
            let is_over = session.ends_at.is_some_and(|end| now > end);
            if is_over && api != Some(ApiKey::SaslHandshake.code()) {
                return Err(Unexpected::Expired);
            }
            return Ok(Frame::Request);
        }
        self.frames += 1;
        if self.frames > FRAMES_MAX {
            return Err(Unexpected::TooMuch);
        }
        let key = api.and_then(ApiKey::from_code);
        let name = || key.map_or("an unknown request".to_owned(), |key| key.to_string());
        match (&self.state, key) {
            (State::Authenticating { framing: Framing::Bare, .. }, _) => Ok(Frame::Bare),
            (State::Begun, Some(ApiKey::ApiVersions | ApiKey::SaslHandshake))
            | (State::Versions, Some(ApiKey::SaslHandshake))
            // A handshake is out of turn then, and is told so.
            | (
                State::Authenticating { .. },
                Some(ApiKey::SaslAuthenticate | ApiKey::SaslHandshake),
            ) => Ok(Frame::Request),
            (State::Authenticating { again: Some(_), .. }, _) => {
                Err(Unexpected::Interrupted(name()))
            }
            _ => Err(Unexpected::Request(name())),
        }
    }

    /// Who the client is, also while he says it again.
    fn session(&self) -> Option<&Session> {
        match &self.state {
            State::Known(session) | State::Authenticating { again: Some(session), .. } => {
                Some(session)
            }
            _ => None,
        }
    }

    /// What the client has shown, once he is known.
    pub fn credential(&self) -> Option<&Credential> {
        self.session().map(|session| &session.login.credential)
    }

    /// Whether what a known client has shown still holds. One who authenticates again is judged by that.
    /// `still_valid` is told since which position of the metadata log it need be looked at, and says until which it
    /// has been.
    pub fn confirm(
        &mut self,
        still_valid: impl FnOnce(&Credential, u64) -> Result<u64, Revoked>,
    ) -> Result<(), Unexpected> {
        if let State::Known(session) = &mut self.state {
            let valid = still_valid(&session.login.credential, session.as_of);
            session.as_of = valid.map_err(|Revoked| Unexpected::Revoked)?;
        }
        Ok(())
    }

    /// When the client has to authenticate again, if ever.
    pub fn ends_at(&self) -> Option<Instant> {
        self.session()?.ends_at
    }

    /// Whether the client is known.
    pub fn is_known(&self) -> bool {
        self.session().is_some()
    }

    /// ApiVersions has been answered, and is not answered again before the client is known.
    pub fn versions_told(&mut self) {
        if let State::Begun = self.state {
            self.state = State::Versions;
        }
    }

    /// Whether a handshake may begin now. A client that is known may authenticate again only if his session ends.
    pub fn may_begin(&self, now: Instant) -> bool {
        match &self.state {
            State::Begun | State::Versions => true,
            State::Known(session) => {
                let waits = |at: Instant| now.saturating_duration_since(at) < REAUTH_INTERVAL_MIN;
                session.ends_at.is_some() && !session.renewed_at.is_some_and(waits)
            }
            State::Authenticating { .. } | State::Refused => false,
        }
    }

    /// A handshake has named a mechanism that the listener has. Ask [`Exchange::may_begin`] first. `as_of` is the
    /// position of the metadata log now.
    pub fn begin(
        &mut self,
        (mechanism, server): (SaslMechanism, Box<dyn Mechanism>),
        framing: Framing,
        as_of: u64,
        now: Instant,
    ) {
        let again = match std::mem::take(&mut self.state) {
            State::Known(session) => Some(Session { renewed_at: Some(now), ..session }),
            _ => None,
        };
        self.frames = 0;
        self.state = State::Authenticating { mechanism, server, framing, as_of, again };
    }

    /// The mechanism under way.
    pub fn mechanism(&self) -> Option<SaslMechanism> {
        match &self.state {
            State::Authenticating { mechanism, .. } => Some(*mechanism),
            _ => None,
        }
    }

    /// Takes a message of the mechanism. `None`: none is expected. After a refusal nothing more is taken.
    /// `max_reauth` is how long somebody may be known without showing it again.
    pub fn step(
        &mut self,
        message: &[u8],
        now: Now,
        max_reauth: Option<Duration>,
    ) -> Option<Result<Progress, Refusal>> {
        let before = std::mem::replace(&mut self.state, State::Refused);
        let State::Authenticating { mechanism, mut server, framing, as_of, again } = before else {
            self.state = before;
            return None;
        };
        if let Some(before) = again.as_ref().filter(|before| before.mechanism != mechanism) {
            return Some(Err(Refusal::told(format!(
                "SASL mechanism '{mechanism}' requested by client is not supported for \
                 re-authentication of mechanism '{}'",
                before.mechanism
            ))));
        }
        Some(match server.step(message, now.wall_ms) {
            Ok(Step::Challenge(answer)) => {
                self.state = State::Authenticating { mechanism, server, framing, as_of, again };
                Ok(Progress { answer, known: None })
            }
            Ok(Step::Done { answer, login }) => self
                .know((mechanism, login, as_of), again, now, max_reauth)
                .map(|known| Progress { answer, known: Some(known) }),
            Err(refusal) => Err(refusal.of(server.claims())),
        })
    }

    /// Takes nothing any more.
    pub fn refuse(&mut self) {
        self.state = State::Refused;
    }

    fn know(
        &mut self,
        (mechanism, login, as_of): (SaslMechanism, Login, u64),
        again: Option<Session>,
        now: Now,
        max_reauth: Option<Duration>,
    ) -> Result<Known, Refusal> {
        if let Some(before) = &again {
            let (was, is) = (&before.login.principal, &login.principal);
            if was != is {
                return Err(Refusal::told(format!(
                    "Cannot change principals during re-authentication from {}.{}: {}.{}",
                    was.kind, was.name, is.kind, is.name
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
        let renewed_at = again.and_then(|before| before.renewed_at);
        let ends_at = lifetime.and_then(|lifetime| now.instant.checked_add(lifetime));
        self.state =
            State::Known(Session { mechanism, login: login.clone(), as_of, ends_at, renewed_at });
        Ok(Known { login, lifetime })
    }
}

#[cfg(test)]
mod tests;
