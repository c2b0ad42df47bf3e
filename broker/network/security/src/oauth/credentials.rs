//! Reads or creates the credentials of an OAuth client: files, signed assertions (RFC 7523) and unsigned tokens.

use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, RSA_PKCS1_SHA256, RsaKeyPair,
};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use broker_config::oauth::{Assertion, CredentialSource};
use node_common::clock::system_ms;
use node_common::{bounded_file, salt};
use pkcs8::EncryptedPrivateKeyInfoRef;
use serde_json::{Value, json};

use super::jwt::JsonObject;

/// An unusable file or option. The message contains no secret.
#[derive(Debug, thiserror::Error)]
#[error("cannot use {name}: {reason}")]
pub(super) struct CredentialError {
    name: String,
    reason: String,
}

fn unusable(path: &Path, reason: impl Display) -> CredentialError {
    CredentialError { name: path.display().to_string(), reason: reason.to_string() }
}

/// Returns the current value of a credential.
pub(super) fn resolve(source: &CredentialSource) -> Result<String, CredentialError> {
    match source {
        CredentialSource::Text(text) => Ok(text.reveal().to_owned()),
        CredentialSource::File(path) => read(path),
        CredentialSource::Signed(assertion) => signed(assertion),
        CredentialSource::Unsigned { options, lifetime } => unsigned(options, *lifetime),
    }
}

fn read(path: &Path) -> Result<String, CredentialError> {
    let text = bounded_file::read_to_string(path).map_err(|error| unusable(path, error))?;
    match text.trim() {
        "" => Err(unusable(path, "the file is empty")),
        trimmed => Ok(trimmed.to_owned()),
    }
}

fn encode(part: &Value) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(part.to_string())
}

fn signed(assertion: &Assertion) -> Result<String, CredentialError> {
    let template: JsonObject = match &assertion.template_file {
        Some(path) => serde_json::from_str(&read(path)?)
            .map_err(|_| unusable(path, "expected a JSON object"))?,
        None => JsonObject::new(),
    };
    let [mut header, mut claims] = ["header", "payload"]
        .map(|name| template.get(name).and_then(Value::as_object).cloned().unwrap_or_default());
    header.insert("alg".to_owned(), json!(assertion.algorithm));
    header.insert("typ".to_owned(), json!("JWT"));
    for (name, value) in &assertion.claims {
        claims.insert((*name).to_owned(), json!(value));
    }
    let now = system_ms() / 1000;
    claims.insert("iat".to_owned(), json!(now));
    claims.insert("exp".to_owned(), json!(now + assertion.lifetime.as_secs().cast_signed()));
    claims.insert("nbf".to_owned(), json!(now - assertion.backdating.as_secs().cast_signed()));
    if assertion.includes_id {
        claims.insert("jti".to_owned(), json!(salt::random()));
    }
    let input = format!("{}.{}", encode(&Value::Object(header)), encode(&Value::Object(claims)));
    let Assertion { algorithm, key_file, .. } = assertion;
    let signature = sign(algorithm, &private_key(assertion)?, input.as_bytes()).ok_or_else(|| {
        let fix = "check sasl.oauthbearer.assertion.algorithm, or convert the key with openssl pkcs8 -topk8";
        unusable(key_file, format!("expected a PKCS#8 key for {algorithm}; {fix}"))
    })?;
    Ok(format!("{input}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
}

/// Returns the decrypted key in DER format. As in Kafka, the PEM delimiters are optional.
fn private_key(assertion: &Assertion) -> Result<Vec<u8>, CredentialError> {
    let path = &assertion.key_file;
    let pem = read(path)?;
    let digits: String = pem.lines().map(str::trim).filter(|line| !line.starts_with('-')).collect();
    let der = BASE64_STANDARD.decode(digits).map_err(|_| unusable(path, "expected one PEM key"))?;
    let Ok(encrypted) = EncryptedPrivateKeyInfoRef::try_from(der.as_slice()) else {
        return Ok(der.clone());
    };
    let passphrase = assertion.passphrase.as_ref().map_or("", |secret| secret.reveal());
    let key = encrypted.decrypt(passphrase).map_err(|_| {
        unusable(path, "sasl.oauthbearer.assertion.private.key.passphrase does not decrypt the key")
    })?;
    Ok(key.as_bytes().to_vec())
}

fn sign(algorithm: &str, key: &[u8], input: &[u8]) -> Option<Vec<u8>> {
    let random = SystemRandom::new();
    match algorithm {
        "ES256" => {
            let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key).ok()?;
            Some(pair.sign(&random, input).ok()?.as_ref().to_vec())
        }
        "RS256" => {
            let pair = RsaKeyPair::from_pkcs8(key).ok()?;
            let mut signature = vec![0; pair.public_modulus_len()];
            pair.sign(&RSA_PKCS1_SHA256, &random, input, &mut signature).ok()?;
            Some(signature)
        }
        _ => None,
    }
}

/// Creates a token for development from the `unsecuredLogin` options of KIP-255.
fn unsigned(options: &[(String, String)], lifetime: Duration) -> Result<String, CredentialError> {
    let mut claims = JsonObject::new();
    for (option, text) in options {
        let Some((kind, name)) = option.split_once("Claim_") else { continue };
        let value = match (kind, text.chars().next()) {
            ("Number", _) => Value::from(text.parse::<f64>().map_err(|_| CredentialError {
                name: format!("unsecuredLogin{option}"),
                reason: format!("expected a number, but found {text}"),
            })?),
            ("List", Some(delimiter)) => text.split(delimiter).skip(1).collect::<Value>(),
            ("List", None) => json!([]),
            _ => json!(text),
        };
        claims.insert(name.to_owned(), value);
    }
    let now = system_ms() / 1000;
    claims.insert("iat".to_owned(), json!(now));
    claims.insert("exp".to_owned(), json!(now + lifetime.as_secs().cast_signed()));
    Ok(format!("{}.{}.", encode(&json!({"alg": "none"})), encode(&Value::Object(claims))))
}
