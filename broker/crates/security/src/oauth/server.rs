//! OAUTHBEARER as a mechanism of SASL: the client shows his token; if it is refused he is told why, says that he has
//! understood, and then the exchange fails.

use std::sync::Arc;

use broker_common::principal::Principal;
use broker_config::{OauthConfig, SaslConfig};
use parking_lot::Mutex;

use super::Validator;
use super::first_message::FirstMessage;
use crate::sasl::{Credential, Login, Mechanism, Refusal, Step};

/// What a client says who has been told why his token is refused.
const UNDERSTOOD: &[u8] = b"\x01";

/// The validators of all listeners, each of which looks after the keys of a provider.
#[derive(Debug, Default)]
pub struct Validators(Mutex<Vec<(OauthConfig, Arc<Validator>)>>);

impl Validators {
    /// Starts those that these settings want, and ends the others.
    pub fn follow(&self, config: &SaslConfig) {
        let mut started = self.0.lock();
        started.retain(|(of, _)| config.oauth().any(|wanted| wanted == of));
        for wanted in config.oauth() {
            if !started.iter().any(|(of, _)| of == wanted) {
                started.push((wanted.clone(), Arc::new(Validator::start(wanted))));
            }
        }
    }

    /// The one of these settings. A listener whose settings changed a moment ago gets one of its own.
    pub fn of(&self, config: &OauthConfig) -> Arc<Validator> {
        let started = self.0.lock();
        let known = started.iter().find(|(of, _)| of == config).map(|(_, one)| one.clone());
        known.unwrap_or_else(|| Arc::new(Validator::start(config)))
    }
}

/// The server's side of one exchange.
#[derive(Debug)]
pub struct OauthServer {
    validator: Arc<Validator>,
    /// Why the token was refused, as the client has been told it.
    refused: Option<Refusal>,
}

impl OauthServer {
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

    /// A token that was refused names nobody.
    fn claims(&self) -> Option<&str> {
        None
    }
}
