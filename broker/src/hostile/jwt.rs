//! Fuzz harness for JWTs and JSON Web Key Sets.
//!
//! The first byte of an input selects the format of the rest. A mutated token has an invalid signature, so one form holds
//! the header and the claims as JSON, and the harness signs them.

use std::sync::LazyLock;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use broker_config::ClaimRules;
use broker_config::oauth::UnsecuredRules;
use broker_security::oauth::jwks::Jwks;
use broker_security::oauth::jwt::Jwt;
use broker_security::oauth::{claims, unsecured};

/// A complete token.
const TOKEN: u8 = 0;
/// The header and the claims, separated by a line break.
const UNSIGNED: u8 = 1;
const KEY_SET: u8 = 2;

const NOW_SECONDS: i64 = 1000;
const HEADER: &str = r#"{"alg":"EdDSA","kid":"ed","typ":"JWT"}"#;
const CLAIMS: &str = r#"{"sub":"alice","iss":"idp","aud":["web","kafka"],"iat":900,"nbf":9e2,"exp":2000.5,"scope":["a","b"]}"#;

static KEY: LazyLock<Ed25519KeyPair> =
    LazyLock::new(|| Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap());
static KEYS: LazyLock<Jwks> = LazyLock::new(|| Jwks::parse(key_set().as_bytes()).unwrap());
static VALID_TOKEN: LazyLock<String> = LazyLock::new(|| sign(HEADER.as_bytes(), CLAIMS.as_bytes()));

fn base64(bytes: &[u8]) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

fn key_set() -> String {
    let x = base64(KEY.public_key().as_ref());
    let n = base64(&[0xc5; 256]);
    let c = base64(&[3; 32]);
    format!(
        r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","kid":"ed","use":"sig","x":"{x}"}},
        {{"kty":"RSA","alg":"RS256","n":"{n}","e":"AQAB"}},{{"kty":"EC","crv":"P-256","x":"{c}","y":"{c}"}}]}}"#
    )
}

fn sign(header: &[u8], claims: &[u8]) -> String {
    let signed = format!("{}.{}", base64(header), base64(claims));
    format!("{signed}.{}", base64(KEY.sign(signed.as_bytes()).as_ref()))
}

/// Returns a valid input of each form, and tokens for the other algorithms.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    let unsigned = |header: &str| [&[UNSIGNED], format!("{header}\n{CLAIMS}").as_bytes()].concat();
    vec![
        [&[TOKEN], VALID_TOKEN.as_bytes()].concat(),
        [&[KEY_SET], key_set().as_bytes()].concat(),
        unsigned(HEADER),
        unsigned(r#"{"alg":"RS256"}"#),
        unsigned(r#"{"alg":"ES256"}"#),
        unsigned(r#"{"alg":"none","crit":["exp"]}"#),
    ]
}

/// Validates one token and returns whether it was accepted. Panics if an accepted token is forged or expired.
pub(super) fn run(input: &[u8]) -> bool {
    let [selector, rest @ ..] = input else { return false };
    match selector % 3 {
        TOKEN => {
            let token = String::from_utf8_lossy(rest);
            let is_accepted = validate(&token, &KEYS);
            let (signed, _) = VALID_TOKEN.rsplit_once('.').unwrap();
            assert!(!is_accepted || token.starts_with(&format!("{signed}.")));
            is_accepted
        }
        UNSIGNED => {
            let mut parts = rest.splitn(2, |&byte| byte == b'\n');
            let (Some(header), Some(claims)) = (parts.next(), parts.next()) else { return false };
            let unsecured = format!("{}.{}.", base64(header), base64(claims));
            let _ = unsecured::check(
                &UnsecuredRules::new(|_| None).unwrap(),
                &unsecured,
                NOW_SECONDS * 1000,
            );
            validate(&sign(header, claims), &KEYS)
        }
        _ => Jwks::parse(rest).is_ok_and(|keys| validate(&VALID_TOKEN, &keys)),
    }
}

fn validate(token: &str, keys: &Jwks) -> bool {
    let rules = ClaimRules {
        expected_audience: vec!["kafka".to_owned()],
        expected_issuer: Some("idp".to_owned()),
        clock_skew_seconds: 0,
        scope_claim_name: "scope".to_owned(),
        sub_claim_name: "sub".to_owned(),
        groups: None,
    };
    let Ok(jws) = Jwt::parse(token) else { return false };
    let _ = jws.remaining_lifetime(NOW_SECONDS * 1000);
    let (Ok(()), Ok(bearer)) =
        (keys.verify(&jws), claims::check(&rules, &jws.claims, NOW_SECONDS * 1000))
    else {
        return false;
    };
    assert_eq!(jws.claims["sub"], bearer.name);
    assert_eq!(jws.claims["iss"], "idp");
    assert!(jws.claims["exp"].as_f64().unwrap() > NOW_SECONDS as f64);
    true
}
