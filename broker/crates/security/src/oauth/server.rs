//! The server side of SASL/OAUTHBEARER. If the client's token is rejected, the server sends an error challenge, the
//! client acknowledges it, and then authentication fails.

use std::sync::Arc;

use broker_common::principal::Principal;
use broker_config::{OauthConfig, SaslConfig};
use parking_lot::Mutex;

use super::Validator;
use super::first_message::FirstMessage;
use crate::sasl::{Credential, Login, Mechanism, Refusal, Step};

/// The client's acknowledgement of an error challenge.
const UNDERSTOOD: &[u8] = b"\x01";

/// The token validators of all listeners. Each refreshes the keys of one identity provider.
#[derive(Debug, Default)]
pub struct Validators(Mutex<Vec<(OauthConfig, Arc<Validator>)>>);

impl Validators {
    /// Starts the validators that `config` needs and stops the others.
    pub fn follow(&self, config: &SaslConfig) {
        let mut started = self.0.lock();
        started.retain(|(of, _)| config.oauth().any(|wanted| wanted == of));
        for wanted in config.oauth() {
            if !started.iter().any(|(of, _)| of == wanted) {
                started.push((wanted.clone(), Arc::new(Validator::start(wanted))));
            }
        }
    }

    /// Returns the validator for `config`. If the config has just changed, it starts a temporary one.
    pub fn of(&self, config: &OauthConfig) -> Arc<Validator> {
        let started = self.0.lock();
        let known = started.iter().find(|(of, _)| of == config).map(|(_, one)| one.clone());
        known.unwrap_or_else(|| Arc::new(Validator::start(config)))
    }
}

/// The server side of one OAUTHBEARER exchange.
#[derive(Debug)]
pub struct OauthServer {
    validator: Arc<Validator>,
    /// The rejection to return once the client acknowledges the error challenge.
    refused: Option<Refusal>,
}

impl OauthServer {
    /// Starts an exchange that validates tokens with `validator`.
    pub fn new(validator: Arc<Validator>) -> Self {
        Self { validator, refused: None }
    }
}

impl Mechanism for OauthServer {
    fn step(&mut self, message: &[u8], now_ms: i64) -> Result<Step, Refusal> {
        if let Some(refused) = self.refused.take().filter(|_| message == UNDERSTOOD) {
            return Err(refused);
        }
        let first = FirstMessage::parse(message)
            .map_err(|malformed| Refusal::silent(malformed.to_string()))?;
        let bearer = match self.validator.validate(first.token, now_ms) {
            Ok(bearer) => bearer,
            Err(invalid) => {
                let mut refusal = Refusal::told(invalid.told.clone());
                refusal.why = format!("the token was rejected: {}", invalid.why);
                self.refused = Some(refusal);
                return Ok(Step::Challenge(invalid.told.into_bytes()));
            }
        };
        let wanted = first.authorization_id;
        if !wanted.is_empty() && wanted != bearer.name {
            return Err(Refusal::told(format!(
                "Authentication failed: Client requested an authorization id ({wanted}) that is different from \
                 the token's principal name ({})",
                bearer.name
            )));
        }
        let login = Login {
            principal: Principal::user(&bearer.name),
            expires_at_ms: Some(bearer.expires_ms),
            credential: Credential::Bearer,
        };
        Ok(Step::Done { answer: Vec::new(), login })
    }

    /// A rejected token has no trustworthy username.
    fn claims(&self) -> Option<&str> {
        None
    }
}
