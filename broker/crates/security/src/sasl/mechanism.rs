//! What every SASL mechanism is to the exchange around it: messages in, messages out, and at last who it is.

use std::fmt;

use broker_common::principal::Principal;

/// The server's side of one exchange. It is dropped once it has said [`Step::Done`] or refused.
pub trait Mechanism: fmt::Debug + Send {
    /// Takes the client's next message. `now_ms` is the time since 1970.
    fn step(&mut self, message: &[u8], now_ms: i64) -> Result<Step, Refusal>;

    /// Who the client says he is, as soon as he has said it. For the log.
    fn claims(&self) -> Option<&str>;
}

/// What follows a message of the client.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// The client goes on.
    Challenge(Vec<u8>),
    /// The client is who he says.
    Done { answer: Vec<u8>, login: Login },
}

/// Somebody who has authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    pub principal: Principal,
    /// Until when what he has shown is valid, in milliseconds since 1970; `None`: it does not end.
    pub expires_at_ms: Option<i64>,
    /// What he has shown. When it is taken away, his connections end.
    pub credential: Credential,
}

/// What a client has proven to have.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Credential {
    /// A user of the JAAS settings of a listener.
    Configured { listener: Box<str>, user: Box<str> },
    /// One of `ScramImage`, by its mechanism's number there.
    Scram { user: Box<str>, mechanism: i8 },
    /// A delegation token. Who has one cannot make others with it.
    DelegationToken { id: Box<str> },
    /// A token of an identity provider.
    Bearer,
}

/// Why a client is not let in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// What he is told. `None`: that his credentials are invalid, and not which part of them.
    pub told: Option<String>,
    /// What the log says. Never a password.
    pub why: String,
    /// Who he said he was; empty where he has not.
    pub user: String,
    /// There is such a user, so that somebody may be guessing his password. For the log alone.
    pub is_user: bool,
}

impl Refusal {
    /// A refusal whose reason the client may know.
    pub fn told(why: impl Into<String>) -> Self {
        let why = why.into();
        Self { told: Some(why.clone()), why, user: String::new(), is_user: false }
    }

    /// A refusal whose reason would tell a stranger who there is.
    pub fn silent(why: impl Into<String>) -> Self {
        Self { told: None, why: why.into(), user: String::new(), is_user: false }
    }

    /// The same, of somebody who named a user that there is.
    pub(super) fn at_user(self, is_user: bool) -> Self {
        Self { is_user, ..self }
    }

    /// Notes who he says that he is.
    pub(super) fn of(self, user: Option<&str>) -> Self {
        Self { user: user.unwrap_or_default().to_owned(), ..self }
    }
}
