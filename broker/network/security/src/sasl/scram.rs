//! SCRAM (RFC 5802): client and server authenticate each other without sending the password or anything replayable.
//!
//! An unknown user gets a normal challenge with a stable salt, and fails at the same step and after the same work as a
//! wrong password.

mod client;
mod messages;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use node_common::scram::ScramKeys;
use node_common::scram::ScramMechanism;
use subtle::ConstantTimeEq as _;

pub use client::{ChallengeError, ScramClient};

use self::messages::{ClientFinal, ClientFirst, ServerFirst};
use super::mechanism::{AuthFailure, Login, Mechanism, SaslStep};

/// The size limit of a client message, which is normally a few hundred bytes. The first message is retained and partly
/// echoed, so without a limit an unauthenticated client could hold three copies of 512 KiB.
pub(super) const MESSAGE_BYTES_MAX: usize = 8 << 10;

/// The credential store of a SCRAM server.
pub trait ScramUsers: fmt::Debug + Send + Sync {
    /// Returns the keys of a user, and the login to grant after a valid proof.
    fn user(&self, mechanism: ScramMechanism, name: &str) -> Option<(ScramKeys, Login)>;

    /// Returns the keys of a delegation token, and the login of its owner.
    fn token(&self, mechanism: ScramMechanism, id: &str) -> Option<(ScramKeys, Login)>;

    /// Returns stable substitute keys for an unknown user or, with `is_token`, an unknown delegation token.
    ///
    /// The two must be unrelated. Otherwise equal salts would show that no user has this name.
    fn decoy(&self, mechanism: ScramMechanism, name: &str, is_token: bool) -> ScramKeys;
}

/// The server side of one SCRAM exchange.
#[derive(Debug)]
pub struct ScramServer {
    mechanism: ScramMechanism,
    users: Arc<dyn ScramUsers>,
    /// This server's part of the nonce.
    nonce: String,
    claimed: Option<String>,
    state: State,
}

#[derive(Debug)]
enum State {
    Initial,
    /// The server has sent its challenge and waits for the proof.
    Challenged(Box<Challenged>),
    Finished,
}

#[derive(Debug)]
struct Challenged {
    first: ClientFirst,
    challenge: ServerFirst,
    keys: ScramKeys,
    /// `None` if the user does not exist.
    login: Option<Login>,
}

impl ScramServer {
    /// Starts an exchange. `nonce` must be random and unique.
    pub fn new(mechanism: ScramMechanism, users: Arc<dyn ScramUsers>, nonce: String) -> Self {
        Self { mechanism, users, nonce, claimed: None, state: State::Initial }
    }

    fn challenge(&mut self, message: &[u8]) -> Result<Challenged, AuthFailure> {
        let first = ClientFirst::parse(message)
            .ok_or_else(|| AuthFailure::private("Invalid SCRAM client first message format"))?;
        self.claimed = Some(first.user.clone());
        if first.authorization_id.as_ref().is_some_and(|id| *id != first.user) {
            return Err(AuthFailure::public(
                "Authentication failed: Client requested an authorization id that is different from \
                 username",
            ));
        }
        let found = if first.is_token {
            self.users.token(self.mechanism, &first.user)
        } else {
            self.users.user(self.mechanism, &first.user)
        };
        let decoy = self.users.decoy(self.mechanism, &first.user, first.is_token);
        let (keys, login) = match found {
            Some((keys, login)) => (keys, Some(login)),
            None => (decoy, None),
        };
        if keys.iterations < ScramMechanism::ITERATIONS_MIN {
            let actual = keys.iterations;
            let min = ScramMechanism::ITERATIONS_MIN;
            return Err(AuthFailure::private(format!(
                "the user's credential has {actual} iterations, but at least {min} are required; \
                 set the password again"
            )));
        }
        let nonce = format!("{}{}", first.nonce, self.nonce);
        let challenge = ServerFirst { nonce, salt: keys.salt.clone(), iterations: keys.iterations };
        Ok(Challenged { first, challenge, keys, login })
    }
}

impl Challenged {
    fn verify(
        self,
        mechanism: ScramMechanism,
        message: &[u8],
        now_ms: i64,
    ) -> Result<SaslStep, AuthFailure> {
        let last = ClientFinal::parse(message)
            .ok_or_else(|| AuthFailure::private("Invalid SCRAM client final message format"))?;
        // A replayed message with another nonce would still carry a valid proof (CVE-2024-56128). Only the suffix is
        // compared, because librdkafka before 2.6.1 sends the client nonce twice.
        if !last.nonce.ends_with(&self.challenge.nonce) {
            return Err(AuthFailure::private("Invalid client nonce in the final client message"));
        }
        if last.channel_binding != self.first.gs2_header.as_bytes() {
            return Err(AuthFailure::private(
                "the client requested channel binding, which is not supported",
            ));
        }
        let signed =
            format!("{},{},{}", self.first.bare, self.challenge.text(), last.without_proof);
        let signature = mechanism.hmac(&self.keys.stored_key, signed.as_bytes());
        let client_key = xor(&signature, &last.proof);
        let stored_key = mechanism.digest(&client_key);
        let is_proven = last.proof.len() == signature.len()
            && bool::from(stored_key.ct_eq(&self.keys.stored_key));
        let signature = mechanism.hmac(&self.keys.server_key, signed.as_bytes());
        match self.login {
            Some(Login { expires_at_ms: Some(end), .. }) if is_proven && end < now_ms => {
                Err(AuthFailure::public("The delegation token has expired"))
            }
            Some(login) if is_proven => {
                Ok(SaslStep::Done { response: messages::server_final(&signature).into(), login })
            }
            login => Err(AuthFailure::private(match (login.is_some(), self.first.is_token) {
                (true, false) => "wrong password",
                (false, false) => "the user does not exist for this mechanism",
                (true, true) => {
                    "wrong secret; delegation.token.secret.key must be the same on all nodes"
                }
                (false, true) => {
                    "the delegation token does not exist, its requester was removed, or delegation.token.secret.key is not set"
                }
            })
            .with_user_exists(login.is_some())),
        }
    }
}

impl Mechanism for ScramServer {
    fn step(&mut self, message: &[u8], now_ms: i64) -> Result<SaslStep, AuthFailure> {
        if message.len() > MESSAGE_BYTES_MAX {
            self.state = State::Finished;
            return Err(AuthFailure::private(format!(
                "the SCRAM message has {} bytes, but the limit is {MESSAGE_BYTES_MAX}",
                message.len()
            )));
        }
        match std::mem::replace(&mut self.state, State::Finished) {
            State::Initial => {
                let challenged = self.challenge(message)?;
                let response = challenged.challenge.text().into_bytes();
                self.state = State::Challenged(Box::new(challenged));
                Ok(SaslStep::Challenge(response))
            }
            State::Challenged(challenged) => challenged.verify(self.mechanism, message, now_ms),
            State::Finished => Err(AuthFailure::private("the exchange has already finished")),
        }
    }

    fn claimed_user(&self) -> Option<&str> {
        self.claimed.as_deref()
    }
}

fn xor(a: &[u8], b: &[u8]) -> Vec<u8> {
    a.iter().zip(b).map(|(a, b)| a ^ b).collect()
}
