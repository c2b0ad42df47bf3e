//! OAUTHBEARER (KIP-255, KIP-768): clients show a token of an identity provider instead of a password.
//!
//! | file | holds |
//! |---|---|
//! | `server.rs` | the exchange, and the validators of all listeners |
//! | `first_message.rs` | what the client says |
//! | `jws.rs`, `key_set.rs` | a token, and who has signed it |
//! | `claims.rs` | whom it names, for whom it is and until when |
//! | `provider.rs` | where the keys come from |
//! | `unsecured.rs` | tokens that nobody has signed, for development |
//!
//! Everything but `provider.rs` is pure.

pub mod claims;
pub mod first_message;
pub mod jws;
pub mod key_set;
pub mod provider;
mod server;
pub mod unsecured;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use broker_config::oauth::UnsecuredRules;
use broker_config::{ClaimRules, OauthConfig};

use claims::{Bearer, ClaimError};
use jws::{Jws, NoJws};
use key_set::{KeySet, Unverified};
use provider::Provider;

pub use server::{OauthServer, Validators};

/// How a listener finds out whom a token names.
#[derive(Debug)]
pub enum Validator {
    Signed { rules: ClaimRules, provider: Arc<Provider> },
    Unsecured(UnsecuredRules),
}

/// A token that lets nobody in.
#[derive(Debug, PartialEq, Eq)]
pub struct InvalidToken {
    /// For the log.
    pub why: String,
    /// The JSON that the client gets (RFC 7628, section 3.2.2).
    pub told: String,
}

/// Why a signed token is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Refused {
    #[error(transparent)]
    Malformed(#[from] NoJws),
    #[error(transparent)]
    Unverified(#[from] Unverified),
    #[error(transparent)]
    Claims(#[from] ClaimError),
}

impl Validator {
    /// Starts to look after the keys, if there are any.
    pub fn start(config: &OauthConfig) -> Self {
        match config {
            OauthConfig::Unsecured(rules) => Self::Unsecured(rules.clone()),
            OauthConfig::Signed { rules, keys, pace } => Self::Signed {
                rules: rules.clone(),
                provider: Provider::start(keys.clone(), *pace),
            },
        }
    }

    /// Whom a token names.
    ///
    /// # Errors
    /// [`InvalidToken`].
    pub fn validate(&self, token: &str, now_ms: i64) -> Result<Bearer, InvalidToken> {
        match self {
            Self::Signed { rules, provider } => signed(token, rules, &provider.keys(), now_ms)
                .map_err(|refused| {
                    if let Refused::Unverified(Unverified::NoKey { .. }) = refused {
                        provider.miss_key();
                    }
                    InvalidToken {
                        why: refused.to_string(),
                        told: r#"{"status":"invalid_token"}"#.to_owned(),
                    }
                }),
            Self::Unsecured(rules) => unsecured::check(rules, token, now_ms).map_err(|refused| {
                let told = match refused.missing_scope {
                    None => r#"{"status":"invalid_token"}"#.to_owned(),
                    Some(scope) => {
                        format!(r#"{{"status":"insufficient_scope", "scope":"{scope}"}}"#)
                    }
                };
                InvalidToken { why: refused.why.to_owned(), told }
            }),
        }
    }
}

fn signed(token: &str, rules: &ClaimRules, keys: &KeySet, now_ms: i64) -> Result<Bearer, Refused> {
    let jws = Jws::parse(token)?;
    keys.verify(&jws)?;
    Ok(claims::check(rules, &jws.claims, now_ms)?)
}
