//! The JSON Web Key Set of an identity provider (RFC 7517), and JWT signature verification.
//!
//! The key determines the allowed algorithms, never the token alone. A token with `alg=none`, or one that uses a public
//! key as an HMAC secret, matches no key. Symmetric keys are not supported.

use aws_lc_rs::signature::{
    self, EcdsaVerificationAlgorithm, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey,
};
use broker_config::oauth::KeyUse;
use serde_json::Value;

use super::jwt::{JsonObject, Jwt, decode};

/// The maximum number of keys to try for a token without a `kid`. Providers typically have two or three.
const KEYS_TRIED_MAX: usize = 8;

/// The maximum number of characters of untrusted text to log.
const LOGGED_CHARS_MAX: usize = 80;

const ED25519_NAMES: [&str; 2] = ["EdDSA", "Ed25519"];

/// A set of public keys for verifying signatures.
#[derive(Debug, Default)]
pub struct Jwks {
    keys: Vec<Jwk>,
}

#[derive(Debug)]
struct Jwk {
    id: Option<String>,
    /// The key's `alg`, which restricts it to that algorithm.
    algorithm: Option<String>,
    material: KeyMaterial,
}

#[derive(Debug)]
enum KeyMaterial {
    Rsa { n: Vec<u8>, e: Vec<u8> },
    Ec { curve: &'static Curve, point: Vec<u8> },
    Ed25519(Vec<u8>),
}

#[derive(Debug)]
struct Curve {
    name: &'static str,
    algorithm: &'static str,
    coordinate_bytes: usize,
    verification: &'static EcdsaVerificationAlgorithm,
}

static CURVES: [Curve; 3] = [
    Curve {
        name: "P-256",
        algorithm: "ES256",
        coordinate_bytes: 32,
        verification: &signature::ECDSA_P256_SHA256_FIXED,
    },
    Curve {
        name: "P-384",
        algorithm: "ES384",
        coordinate_bytes: 48,
        verification: &signature::ECDSA_P384_SHA384_FIXED,
    },
    Curve {
        name: "P-521",
        algorithm: "ES512",
        coordinate_bytes: 66,
        verification: &signature::ECDSA_P521_SHA512_FIXED,
    },
];

/// The reason why a token's signature could not be verified.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// No key matches. The provider may have just rotated its keys.
    #[error("the identity provider has no key for it (kid {kid:?}, alg {algorithm:?})")]
    NoKey { kid: Option<String>, algorithm: String },
    #[error("its algorithm {0:?} is not a supported public-key signature")]
    Algorithm(String),
    #[error("its signature is invalid")]
    Signature,
    #[error("it has the unsupported critical headers {0:?}")]
    Critical(String),
}

/// The reason why a JWKS cannot be parsed.
#[derive(Debug, thiserror::Error)]
pub enum JwksError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("the JWKS has no \"keys\" array")]
    NoKeysArray,
    #[error(
        "the JWKS has no usable signature key; with Strimzi's options, a key without a \"use\" needs oauth.jwks.ignore.key.use=true"
    )]
    NoUsableKey,
}

impl Jwks {
    /// Parses `{"keys": [...]}`. Keys that are not for signatures or have an unknown type are skipped.
    ///
    /// # Errors
    /// The JSON is malformed or has no usable key.
    pub fn parse(json: &[u8]) -> Result<Self, JwksError> {
        Self::parse_for(json, KeyUse::SignatureOrUnset)
    }

    /// Like [`Self::parse`], but keeps the keys that `key_use` selects.
    pub(super) fn parse_for(json: &[u8], key_use: KeyUse) -> Result<Self, JwksError> {
        let is_selected = |key: &&Value| match key.get("use").and_then(Value::as_str) {
            Some("sig") => true,
            Some(_) => key_use == KeyUse::Any,
            None => key_use != KeyUse::Signature,
        };
        let set: Value = node_common::json::from_slice(json)?;
        let keys = set.get("keys").and_then(Value::as_array).ok_or(JwksError::NoKeysArray)?;
        let keys: Vec<Jwk> = keys
            .iter()
            .filter(is_selected)
            .filter_map(Value::as_object)
            .filter_map(Jwk::parse)
            .collect();
        if keys.is_empty() {
            return Err(JwksError::NoUsableKey);
        }
        Ok(Self { keys })
    }

    /// Verifies the signature of a token.
    ///
    /// # Errors
    /// No key matches, the signature is invalid, or the token has a `crit` header.
    pub fn verify(&self, jwt: &Jwt<'_>) -> Result<(), VerifyError> {
        if let Some(critical) = jwt.header.get("crit") {
            return Err(VerifyError::Critical(truncate_for_log(&critical.to_string())));
        }
        let algorithm = jwt.header("alg").unwrap_or_default();
        if rsa(algorithm).is_none()
            && !ED25519_NAMES.contains(&algorithm)
            && CURVES.iter().all(|curve| curve.algorithm != algorithm)
        {
            return Err(VerifyError::Algorithm(truncate_for_log(algorithm)));
        }
        let kid = jwt.header("kid");
        let fits = |key: &&Jwk| {
            (kid.is_none() || key.id.as_deref() == kid)
                && key.algorithm.as_deref().is_none_or(|only| only == algorithm)
                && key.material.supports(algorithm)
        };
        let mut fitting = self.keys.iter().filter(fits).take(KEYS_TRIED_MAX).peekable();
        if fitting.peek().is_none() {
            return Err(VerifyError::NoKey {
                kid: kid.map(truncate_for_log),
                algorithm: truncate_for_log(algorithm),
            });
        }
        let has_signed =
            |key: &Jwk| key.material.has_signed(algorithm, jwt.signed.as_bytes(), &jwt.signature);
        if fitting.any(has_signed) { Ok(()) } else { Err(VerifyError::Signature) }
    }
}

impl Jwk {
    fn parse(key: &JsonObject) -> Option<Self> {
        let text = |name| key.get(name).and_then(Value::as_str);
        let bytes = |name| decode(text(name)?).ok();
        // RFC 7518 forbids leading zeros, but Java's `BigInteger.toByteArray` adds one as a sign byte.
        let integer = |name| -> Option<Vec<u8>> {
            Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect())
        };
        let material = match text("kty")? {
            "RSA" => KeyMaterial::Rsa { n: integer("n")?, e: integer("e")? },
            "EC" => {
                let curve = CURVES.iter().find(|curve| text("crv") == Some(curve.name))?;
                let mut point = vec![4];
                for coordinate in [integer("x")?, integer("y")?] {
                    let missing = curve.coordinate_bytes.checked_sub(coordinate.len())?;
                    point.extend(std::iter::repeat_n(0, missing));
                    point.extend(coordinate);
                }
                KeyMaterial::Ec { curve, point }
            }
            "OKP" if text("crv") == Some("Ed25519") => KeyMaterial::Ed25519(bytes("x")?),
            _ => return None,
        };
        let owned = |name| text(name).map(str::to_owned);
        Some(Self { id: owned("kid"), algorithm: owned("alg"), material })
    }
}

impl KeyMaterial {
    fn supports(&self, algorithm: &str) -> bool {
        match self {
            Self::Rsa { .. } => rsa(algorithm).is_some(),
            Self::Ec { curve, .. } => curve.algorithm == algorithm,
            Self::Ed25519(_) => ED25519_NAMES.contains(&algorithm),
        }
    }

    fn has_signed(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        let verified = match self {
            Self::Rsa { n, e } => match rsa(algorithm) {
                Some(rsa) => RsaPublicKeyComponents { n, e }.verify(rsa, message, signature),
                None => return false,
            },
            Self::Ec { curve, point } => {
                UnparsedPublicKey::new(curve.verification, point).verify(message, signature)
            }
            Self::Ed25519(key) => {
                UnparsedPublicKey::new(&signature::ED25519, key).verify(message, signature)
            }
        };
        verified.is_ok()
    }
}

fn truncate_for_log(text: &str) -> String {
    text.chars().take(LOGGED_CHARS_MAX).collect()
}

fn rsa(algorithm: &str) -> Option<&'static RsaParameters> {
    Some(match algorithm {
        "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
        "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
        "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}
