//! Tests of signed tokens, with real keys of each type.

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{KeyPair as RsaKeyPair, KeySize};
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _};
use base64::prelude::{BASE64_URL_SAFE, BASE64_URL_SAFE_NO_PAD, Engine as _};
use node_common::principal::Groups;
use serde_json::{Value, json};

use super::jwks::Jwks;
use super::*;

const NOW_MS: i64 = 1_000_000_000;

fn base64(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

fn token(header: &Value, claims: &Value, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let signed = format!("{}.{}", base64(header.to_string()), base64(claims.to_string()));
    format!("{signed}.{}", base64(sign(signed.as_bytes())))
}

fn rules() -> ClaimRules {
    ClaimRules {
        expected_audience: vec!["other".to_owned(), "kafka".to_owned()],
        expected_issuer: Some("https://idp".to_owned()),
        clock_skew_seconds: 30,
        scope_claim_name: "scope".to_owned(),
        sub_claim_name: "sub".to_owned(),
        groups: None,
    }
}

fn claims() -> Value {
    let now = NOW_MS / 1000;
    json!({"sub": "alice", "aud": "kafka", "iss": "https://idp", "iat": now - 60, "exp": now + 60})
}

struct Rsa(RsaKeyPair);

impl Rsa {
    fn new() -> Self {
        Self(RsaKeyPair::generate(KeySize::Rsa2048).unwrap())
    }

    fn jwk(&self, kid: &str) -> Value {
        let key = self.0.public_key();
        let n = key.modulus();
        let e = key.exponent();
        let [n, e] = [n, e].map(|part| base64(part.big_endian_without_leading_zero()));
        json!({"kty": "RSA", "use": "sig", "kid": kid, "n": n, "e": e})
    }

    fn sign(&self, padding: &'static dyn signature::RsaEncoding, message: &[u8]) -> Vec<u8> {
        let mut signature = vec![0; self.0.public_modulus_len()];
        self.0.sign(padding, &SystemRandom::new(), message, &mut signature).unwrap();
        signature
    }
}

fn key_set(keys: &[Value]) -> Arc<Jwks> {
    Arc::new(Jwks::parse(json!({ "keys": keys }).to_string().as_bytes()).unwrap())
}

fn validate_signed(
    token: &str,
    rules: &ClaimRules,
    keys: &Arc<Jwks>,
    now_ms: i64,
) -> Result<Bearer, TokenError> {
    let provider = JwksProvider::fixed(keys.clone());
    validate_with(&provider, token, &|found| claims::check(rules, found, now_ms))
}

#[test]
fn verifies_tokens_with_each_key_type() {
    let alice = Ok(Bearer {
        name: "alice".to_owned(),
        groups: Groups::default(),
        expires_ms: NOW_MS + 60_000,
    });
    let rsa = Rsa::new();
    let mut keys = vec![rsa.jwk("rsa")];
    let mut tokens = Vec::new();
    let paddings: [(&str, &'static dyn signature::RsaEncoding); 3] = [
        ("RS256", &signature::RSA_PKCS1_SHA256),
        ("RS512", &signature::RSA_PKCS1_SHA512),
        ("PS384", &signature::RSA_PSS_SHA384),
    ];
    for (algorithm, padding) in paddings {
        let header = json!({"alg": algorithm, "kid": "rsa"});
        tokens.push(token(&header, &claims(), |message| rsa.sign(padding, message)));
    }
    for (algorithm, curve, signing) in [
        ("ES256", "P-256", &signature::ECDSA_P256_SHA256_FIXED_SIGNING),
        ("ES384", "P-384", &signature::ECDSA_P384_SHA384_FIXED_SIGNING),
        ("ES512", "P-521", &signature::ECDSA_P521_SHA512_FIXED_SIGNING),
    ] {
        let pair = EcdsaKeyPair::generate(signing).unwrap();
        let point = &pair.public_key().as_ref()[1..];
        let (x, y) = point.split_at(point.len() / 2);
        keys.push(json!({"kty": "EC", "crv": curve, "x": base64(x), "y": base64(y)}));
        let sign =
            |message: &[u8]| pair.sign(&SystemRandom::new(), message).unwrap().as_ref().to_vec();
        tokens.push(token(&json!({ "alg": algorithm }), &claims(), sign));
    }
    let ed = Ed25519KeyPair::generate().unwrap();
    keys.push(json!({"kty": "OKP", "crv": "Ed25519", "x": base64(ed.public_key())}));
    tokens.push(token(&json!({"alg": "EdDSA"}), &claims(), |m| ed.sign(m).as_ref().to_vec()));

    let set = key_set(&keys);
    for token in &tokens {
        assert_eq!(validate_signed(token, &rules(), &set, NOW_MS), alice);
        // Change the claims but keep the signature.
        let (header, rest) = token.split_once('.').unwrap();
        let mallory = base64(claims().to_string().replace("alice", "admin"));
        let forged = format!("{header}.{mallory}.{}", rest.split_once('.').unwrap().1);
        let rejected = validate_signed(&forged, &rules(), &set, NOW_MS);
        assert_eq!(rejected, Err(TokenError::Unverified(VerifyError::Signature)));
    }
}

#[test]
fn accepts_integers_with_a_leading_zero_byte() {
    let rsa = Rsa::new();
    let mut key = rsa.jwk("a");
    for name in ["n", "e"] {
        let bytes = jwt::decode(key[name].as_str().unwrap()).unwrap();
        key[name] = base64([vec![0], bytes].concat()).into();
    }
    let sign = |message: &[u8]| rsa.sign(&signature::RSA_PKCS1_SHA256, message);
    let token = token(&json!({"alg": "RS256"}), &claims(), sign);
    assert!(validate_signed(&token, &rules(), &key_set(&[key]), NOW_MS).is_ok());
}

#[test]
fn accepts_padded_base64_like_kafka() {
    let rsa = Rsa::new();
    let parts = [json!({"alg": "RS256", "kid": "ab"}), claims()];
    let signed = parts.map(|part| BASE64_URL_SAFE.encode(part.to_string())).join(".");
    let signature = rsa.sign(&signature::RSA_PKCS1_SHA256, signed.as_bytes());
    let token = format!("{signed}.{}", BASE64_URL_SAFE.encode(signature));
    assert!(signed.contains("=.") && token.ends_with('='), "{token}");
    assert!(validate_signed(&token, &rules(), &key_set(&[rsa.jwk("ab")]), NOW_MS).is_ok());
}

/// Covers the classic JWT attacks: `alg=none`, and using the public key as an HMAC secret.
#[test]
fn rejects_algorithm_confusion() {
    let rsa = Rsa::new();
    let set = key_set(&[rsa.jwk("a"), json!({"kty": "oct", "kid": "s", "k": base64("secret")})]);
    let public = rsa.0.public_key().as_der().unwrap();
    let hmac = |key: &[u8], message: &[u8]| {
        let key = aws_lc_rs::hmac::Key::new(aws_lc_rs::hmac::HMAC_SHA256, key);
        aws_lc_rs::hmac::sign(&key, message).as_ref().to_vec()
    };
    let rs256 = |message: &[u8]| rsa.sign(&signature::RSA_PKCS1_SHA256, message);
    let other_key = Rsa::new();
    let forged = [
        token(&json!({"alg": "none"}), &claims(), |_| Vec::new()),
        token(&json!({"alg": "None", "kid": "a"}), &claims(), |_| Vec::new()),
        token(&json!({"alg": "HS256"}), &claims(), |message| hmac(public.as_ref(), message)),
        token(&json!({"alg": "HS256", "kid": "s"}), &claims(), |message| hmac(b"secret", message)),
        token(&json!({}), &claims(), rs256),
        token(&json!({"alg": "ES256"}), &claims(), rs256),
        token(&json!({"alg": "RS256", "kid": "b"}), &claims(), rs256),
        token(&json!({"alg": "RS256", "kid": "a", "crit": ["b64"]}), &claims(), rs256),
        token(&json!({"alg": "RS256", "kid": "a"}), &claims(), |message| {
            other_key.sign(&signature::RSA_PKCS1_SHA256, message)
        }),
    ];
    for token in forged {
        let rejected = validate_signed(&token, &rules(), &set, NOW_MS);
        assert!(matches!(rejected, Err(TokenError::Unverified(_))), "{token}: {rejected:?}");
    }
    let good = token(&json!({"alg": "RS256", "kid": "a"}), &claims(), rs256);
    assert!(validate_signed(&good, &rules(), &set, NOW_MS).is_ok());
    assert!(validate_signed(&good, &rules(), &Arc::default(), NOW_MS).is_err());
}

#[test]
fn validates_claims_like_kafka() {
    let check = |changes: &[(&str, Value)]| {
        let mut claims = claims();
        for (name, value) in changes {
            claims[*name] = value.clone();
        }
        claims::check(&rules(), claims.as_object().unwrap(), NOW_MS).map(|bearer| bearer.name)
    };
    let now = NOW_MS / 1000;
    for accepted in [
        vec![],
        vec![("aud", json!(["x", "kafka"]))],
        vec![("exp", json!(now - 29))],
        vec![("nbf", json!(now + 30))],
        vec![("exp", json!(1_000_000.5e3))],
        vec![("scope", json!("read write"))],
        vec![("scope", json!(["read", "write"]))],
        vec![("scope", json!(7))],
    ] {
        assert_eq!(check(&accepted), Ok("alice".to_owned()), "{accepted:?}");
    }
    for (rejected, part) in [
        (("exp", json!(now - 30)), "expired 30 s ago"),
        (("exp", Value::Null), "no claim \"exp\""),
        (("exp", json!("soon")), "no claim \"exp\""),
        (("iat", Value::Null), "no claim \"iat\""),
        (("iat", json!(now + 61)), "expires before"),
        (("nbf", json!(now + 31)), "not valid for another 31 s"),
        (("aud", json!("x")), "its audience is \"x\", expected one of"),
        (("aud", Value::Null), "expected one of"),
        (("aud", json!([])), "expected one of"),
        (("iss", json!("https://idp/")), "its issuer is \"https://idp/\""),
        (("sub", json!("")), "no claim \"sub\""),
        (("sub", json!(" alice")), "starts or ends with a space"),
        (("sub", json!("alice\u{0}")), "starts or ends with a space"),
        (("sub", json!(7)), "no claim \"sub\""),
        (("scope", json!(["a", "a"])), "duplicate or empty scope"),
        (("scope", json!("")), "duplicate or empty scope"),
    ] {
        let message = check(std::slice::from_ref(&rejected)).unwrap_err().to_string();
        assert!(message.contains(part), "{rejected:?}: {message}");
    }
}

#[test]
fn rejects_invalid_jwks() {
    let encryption = json!({"keys": [{"kty": "RSA", "use": "enc", "n": "AQ", "e": "AQ"}]});
    for wrong in ["", "[]", "{}", r#"{"keys":[]}"#, &encryption.to_string()] {
        assert!(Jwks::parse(wrong.as_bytes()).is_err(), "{wrong}");
    }
}
