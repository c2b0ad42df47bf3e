//! OAUTHBEARER (KIP-255, KIP-768): clients authenticate with a token from an identity provider.
//!
//! | file | contents |
//! |---|---|
//! | `server.rs` | the SASL exchange, and the validators of all listeners |
//! | `initial_response.rs` | the client's initial response |
//! | `jwt.rs`, `jwks.rs` | JWT parsing and signature verification |
//! | `claims.rs` | validation of subject, audience, issuer and expiry |
//! | `provider.rs` | fetching and refreshing the JWKS |
//! | `unsecured.rs` | unsigned tokens, for development |
//!
//! Only `provider.rs` does I/O.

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

/// Validates the tokens of a listener.
#[derive(Debug)]
pub enum Validator {
    Signed { rules: ClaimRules, provider: Arc<Provider> },
    Unsecured(UnsecuredRules),
}

/// A rejected token.
#[derive(Debug, PartialEq, Eq)]
pub struct InvalidToken {
    /// The reason, for the log only.
    pub why: String,
    /// The JSON error for the client (RFC 7628, section 3.2.2).
    pub told: String,
}

/// The reason why a signed token is rejected.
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
    /// Creates a validator. For signed tokens, this starts the JWKS refresh thread.
    pub fn start(config: &OauthConfig) -> Self {
        match config {
            OauthConfig::Unsecured(rules) => Self::Unsecured(rules.clone()),
            OauthConfig::Signed { rules, keys, pace } => Self::Signed {
                rules: rules.clone(),
                provider: Provider::start(keys.clone(), *pace),
            },
        }
    }

    /// Validates a token and returns its subject and expiry.
    ///
    /// # Errors
    /// The token is malformed, or its signature or claims are invalid.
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
