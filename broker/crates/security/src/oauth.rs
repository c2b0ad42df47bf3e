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
pub mod initial_response;
pub mod jwks;
pub mod jwt;
pub(crate) mod provider;
mod server;
pub mod unsecured;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use broker_config::oauth::UnsecuredRules;
use broker_config::{ClaimRules, OauthConfig};

use claims::{Bearer, ClaimError};
use jwks::{Jwks, VerifyError};
use jwt::{Jwt, MalformedJwt};
use provider::JwksProvider;

pub use server::{OauthServer, TokenValidators};

/// Validates the tokens of a listener.
#[derive(Debug)]
pub enum TokenValidator {
    Signed { rules: ClaimRules, provider: Arc<JwksProvider> },
    Unsecured(UnsecuredRules),
}

/// A rejected token.
#[derive(Debug, PartialEq, Eq)]
pub struct InvalidToken {
    /// The reason, for the log only.
    pub reason: String,
    /// The JSON error for the client (RFC 7628, section 3.2.2).
    pub client_error: String,
}

/// The reason why a signed token is rejected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum TokenError {
    #[error(transparent)]
    Malformed(#[from] MalformedJwt),
    #[error(transparent)]
    Unverified(#[from] VerifyError),
    #[error(transparent)]
    Claims(#[from] ClaimError),
}

impl TokenValidator {
    /// Creates a validator. For signed tokens, this starts the JWKS refresh thread.
    pub fn start(config: &OauthConfig) -> Self {
        match config {
            OauthConfig::Unsecured(rules) => Self::Unsecured(rules.clone()),
            OauthConfig::Signed { rules, keys, refresh } => Self::Signed {
                rules: rules.clone(),
                provider: JwksProvider::start(keys.clone(), *refresh),
            },
        }
    }

    /// Validates a token and returns its subject and expiry.
    ///
    /// # Errors
    /// The token is malformed, or its signature or claims are invalid.
    pub fn validate(&self, token: &str, now_ms: i64) -> Result<Bearer, InvalidToken> {
        match self {
            Self::Signed { rules, provider } => {
                validate_signed(token, rules, &provider.keys(), now_ms).map_err(|error| {
                    if let TokenError::Unverified(VerifyError::NoKey { .. }) = error {
                        provider.request_refresh();
                    }
                    InvalidToken {
                        reason: error.to_string(),
                        client_error: r#"{"status":"invalid_token"}"#.to_owned(),
                    }
                })
            }
            Self::Unsecured(rules) => unsecured::check(rules, token, now_ms).map_err(|error| {
                let client_error = match error.missing_scope {
                    None => r#"{"status":"invalid_token"}"#.to_owned(),
                    Some(scope) => {
                        format!(r#"{{"status":"insufficient_scope", "scope":"{scope}"}}"#)
                    }
                };
                InvalidToken { reason: error.reason.to_owned(), client_error }
            }),
        }
    }
}

fn validate_signed(
    token: &str,
    rules: &ClaimRules,
    keys: &Jwks,
    now_ms: i64,
) -> Result<Bearer, TokenError> {
    let jws = Jwt::parse(token)?;
    keys.verify(&jws)?;
    Ok(claims::check(rules, &jws.claims, now_ms)?)
}
