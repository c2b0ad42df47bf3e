//! Parses a JWT in compact form: `HEADER.CLAIMS.SIGNATURE`, each part base64url-encoded (RFC 7515).
//!
//! The crate `jsonwebtoken` (version 12) cannot replace this module, because its parser rejects tokens that Kafka accepts:
//! those with ES512, with padding or without a signature.

use std::time::Duration;

use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::prelude::Engine as _;
use serde_json::{Map, Value};

/// A JSON object.
pub type JsonObject = Map<String, Value>;

/// Accepts padding, because some providers add it and Java allows it.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// The limit for the JSON values in the header or the claims. Parsing happens before authentication, and a value can take a
/// hundred times its size in memory. Identity providers put at most a few hundred groups into a token.
const JSON_VALUES_MAX: usize = 10_000;

/// A parsed but unverified JWT.
#[derive(Debug)]
pub struct Jwt<'a> {
    pub header: JsonObject,
    pub claims: JsonObject,
    /// The signing input, `HEADER.CLAIMS`.
    pub signed: &'a str,
    pub signature: Vec<u8>,
}

/// The reason why a token cannot be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MalformedJwt {
    #[error("it does not have three parts")]
    Parts,
    #[error("one of its parts is not valid base64")]
    Base64,
    #[error("its header or claims are not a JSON object")]
    Json,
    #[error(
        "its header or claims have more than {JSON_VALUES_MAX} JSON values; issue a token with fewer claims"
    )]
    TooManyValues,
}

impl<'a> Jwt<'a> {
    /// Parses a token without verifying it.
    ///
    /// # Errors
    /// The token is malformed or has too many JSON values.
    pub fn parse(token: &'a str) -> Result<Self, MalformedJwt> {
        let (signed, signature) = token.rsplit_once('.').ok_or(MalformedJwt::Parts)?;
        let (header, claims) = signed.split_once('.').ok_or(MalformedJwt::Parts)?;
        if claims.contains('.') {
            return Err(MalformedJwt::Parts);
        }
        Ok(Self {
            header: parse_object(header)?,
            claims: parse_object(claims)?,
            signed,
            signature: decode(signature)?,
        })
    }

    /// Returns the remaining lifetime according to the `exp` claim. A client uses this on its own token, without
    /// verifying it.
    pub fn remaining_lifetime(&self, now_ms: i64) -> Option<Duration> {
        let expires = self.claims.get("exp")?.as_f64()?;
        Some(Duration::try_from_secs_f64(expires - now_ms as f64 / 1000.0).unwrap_or_default())
    }

    /// Returns a string field of the header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.header.get(name).and_then(Value::as_str)
    }
}

fn parse_object(part: &str) -> Result<JsonObject, MalformedJwt> {
    let json = decode(part)?;
    // This also counts punctuation inside strings, so it is an upper bound.
    if json.iter().filter(|byte| matches!(byte, b',' | b'{' | b'[')).count() > JSON_VALUES_MAX {
        return Err(MalformedJwt::TooManyValues);
    }
    node_common::json::from_slice(&json).map_err(|_| MalformedJwt::Json)
}

/// Decodes base64url, with or without padding.
///
/// # Errors
/// The text is not valid base64url.
pub fn decode(text: &str) -> Result<Vec<u8>, MalformedJwt> {
    BASE64.decode(text).map_err(|_| MalformedJwt::Base64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_cannot_nest_documents_to_evade_the_recursion_limit() {
        let header = BASE64.encode(r#"{"a":{"$serde_json::private::RawValue":"1"}}"#);
        assert_eq!(Jwt::parse(&format!("{header}.e30.")).unwrap_err(), MalformedJwt::Json);
    }

    #[test]
    fn a_token_with_too_many_values_is_rejected_before_it_is_parsed() {
        let token = |groups: usize| {
            let claims = serde_json::json!({ "groups": vec!["group"; groups] }).to_string();
            format!("{}.{}.", BASE64.encode("{}"), BASE64.encode(claims))
        };
        assert!(Jwt::parse(&token(JSON_VALUES_MAX / 2)).is_ok());
        assert_eq!(Jwt::parse(&token(JSON_VALUES_MAX)).unwrap_err(), MalformedJwt::TooManyValues);
    }
}
