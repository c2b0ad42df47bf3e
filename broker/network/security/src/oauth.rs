//! OAUTHBEARER (KIP-255, KIP-768): clients authenticate with a token from an identity provider.
//!
//! | file | contents |
//! |---|---|
//! | `server.rs` | the SASL exchange, and the validators of all listeners |
//! | `initial_response.rs` | the client's initial response |
//! | `jwt.rs`, `jwks.rs` | JWT parsing and signature verification |
//! | `claims.rs` | validation of subject, audience, issuer and expiry |
//! | `provider.rs` | fetching and refreshing the JWKS |
//! | `oidc.rs` | single sign-on for the web console |
//! | `unsecured.rs` | unsigned tokens, for development |
//! | `source.rs` | obtaining and refreshing the tokens of outgoing connections |
//! | `request.rs`, `credentials.rs` | requests to the identity provider, and their credentials |

pub mod claims;
mod credentials;
pub mod initial_response;
pub mod jwks;
pub mod jwt;
pub mod oidc;
pub(crate) mod provider;
mod request;
mod server;
pub mod source;
pub mod unsecured;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use broker_config::oauth::{StrimziRules, UnsecuredRules};
use broker_config::{ClaimRules, OauthConfig};

use claims::{Bearer, ClaimError};
use jwks::VerifyError;
use jwt::{JsonObject, Jwt, MalformedJwt};
use provider::JwksProvider;

pub use server::{OauthServer, TokenValidators};

/// Validates the tokens of a listener.
#[derive(Debug)]
pub enum TokenValidator {
    Signed { rules: ClaimRules, provider: Arc<JwksProvider> },
    Strimzi { rules: StrimziRules, provider: Arc<JwksProvider> },
    Unsecured(UnsecuredRules),
}

/// A rejected token.
#[derive(Debug, PartialEq, Eq)]
pub struct InvalidToken {
    /// The reason, for the log only.
    pub reason: String,
    /// The JSON error for the client (RFC 7628, section 3.2.2). `None` if the token cannot be verified at the moment.
    pub client_error: Option<String>,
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
    #[error("the keys of the identity provider are not loaded or have expired")]
    NoKeys,
    #[error("its key is unknown, and the keys of the identity provider are being refreshed")]
    Refreshing,
}

impl TokenValidator {
    /// Creates a validator. For signed tokens, this starts the JWKS refresh thread.
    pub fn start(config: &OauthConfig) -> Self {
        match config {
            OauthConfig::Unsecured(rules) => Self::Unsecured(rules.clone()),
            OauthConfig::Strimzi { rules, keys, refresh } => Self::Strimzi {
                rules: rules.clone(),
                provider: JwksProvider::start(keys.clone(), *refresh),
            },
            OauthConfig::Signed { rules, keys, refresh } => Self::Signed {
                rules: rules.clone(),
                provider: JwksProvider::start(keys.clone(), *refresh),
            },
        }
    }

    fn provider(&self) -> Option<&JwksProvider> {
        match self {
            Self::Signed { provider, .. } | Self::Strimzi { provider, .. } => {
                Some(provider.as_ref())
            }
            Self::Unsecured(_) => None,
        }
    }

    /// Validates a token and returns its subject and expiry.
    ///
    /// # Errors
    /// The token is malformed, its signature or claims are invalid, or its key is not available at the moment.
    pub fn validate(&self, token: &str, now_ms: i64) -> Result<Bearer, InvalidToken> {
        match self {
            Self::Signed { rules, provider } => {
                Ok(validate_with(provider, token, &|found| claims::check(rules, found, now_ms))?)
            }
            Self::Strimzi { rules, provider } => Ok(validate_with(provider, token, &|found| {
                claims::check_strimzi(rules, found, now_ms)
            })?),
            Self::Unsecured(rules) => unsecured::check(rules, token, now_ms).map_err(|error| {
                let client_error = match error.missing_scope {
                    None => r#"{"status":"invalid_token"}"#.to_owned(),
                    Some(scope) => {
                        format!(r#"{{"status":"insufficient_scope", "scope":"{scope}"}}"#)
                    }
                };
                InvalidToken { reason: error.reason.to_owned(), client_error: Some(client_error) }
            }),
        }
    }
}

impl From<TokenError> for InvalidToken {
    fn from(error: TokenError) -> Self {
        let is_final = !matches!(error, TokenError::NoKeys | TokenError::Refreshing);
        let client_error = is_final.then(|| r#"{"status":"invalid_token"}"#.to_owned());
        Self { reason: error.to_string(), client_error }
    }
}

fn validate_with(
    provider: &JwksProvider,
    token: &str,
    check_claims: &dyn Fn(&JsonObject) -> Result<Bearer, ClaimError>,
) -> Result<Bearer, TokenError> {
    let jws = Jwt::parse(token)?;
    let keys = provider.keys().ok_or(TokenError::NoKeys)?;
    let Err(error) = keys.verify(&jws) else { return Ok(check_claims(&jws.claims)?) };
    let kid = jws.header("kid");
    // Without a key ID, a new key is indistinguishable from a wrong signature.
    let may_be_new =
        matches!((&error, kid), (VerifyError::NoKey { .. }, _) | (VerifyError::Signature, None));
    if may_be_new && !provider.confirm_unknown(kid.unwrap_or(token), &keys) {
        return Err(TokenError::Refreshing);
    }
    Err(error.into())
}
