//! Mutation tests of the input that is parsed before authentication: PLAIN, SCRAM and OAUTHBEARER messages, JAAS
//! configs and certificates. No input may cause a panic or authenticate by accident.
//!
//! The seeds are fixed, and a failure reports its seed.
//!
//! The submodules are the harnesses of the fuzz targets in `tests/fuzz`. They use only the public API of this crate.

mod certificates;
mod client_hello;
mod codec;
mod console;
mod json_apis;
mod jwt;
mod registry;
mod sasl;

use std::num::NonZeroU32;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use broker_config::LoginModules;
use broker_security::oauth::initial_response::InitialResponse;
use broker_security::oauth::jwks::Jwks;
use broker_security::oauth::jwt::Jwt;
use broker_security::sasl::plain::{PlainServer, client_message};
use broker_security::sasl::scram::{ScramClient, ScramServer, ScramUsers};
use broker_security::sasl::{Credential, Login, Mechanism as _, SaslStep};
use broker_security::tls::verify_client_chain;
use broker_server::run::testing::TestNode;
use node_common::principal::{Groups, Principal};
use node_common::scram::{ScramKeys, ScramMechanism};
use node_common::test_seeds::{first_failure, short_or_long};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair,
};
use rustls_pki_types::{CertificateDer, UnixTime};
use seeded_rng::SeededRng;

/// Bytes that are significant to one of the parsers.
const SPECIAL: &[u8] = b"\0\x01,=.\"\\{}[]; \n\x30\x82\x80\xff";

/// Returns `good` with one to four mutations: bytes are replaced, inserted, removed, repeated or truncated.
fn mutate(good: &[u8], random: &mut SeededRng) -> Vec<u8> {
    let mut bytes = good.to_vec();
    for _ in 0..=random.index(4) {
        let at = random.index(bytes.len());
        let any = u8::try_from(random.index(256)).unwrap();
        let special = SPECIAL[random.index(SPECIAL.len())];
        let byte = if random.index(2) == 0 { any } else { special };
        match random.index(16) {
            0 => bytes.truncate(at),
            1 => bytes.extend_from_within(at..),
            2..=4 => bytes.insert(at, byte),
            5..=7 if !bytes.is_empty() => drop(bytes.remove(at)),
            _ => bytes.get_mut(at).into_iter().for_each(|old| *old = byte),
        }
    }
    bytes
}

fn each_seed(seeds: u64, run: impl Fn(&mut SeededRng) -> Result<(), String>) {
    let failure = first_failure(short_or_long(seeds), |seed| {
        let result = catch_unwind(AssertUnwindSafe(|| run(&mut SeededRng::new(seed))));
        result.unwrap_or_else(|_| Err("panicked".to_owned()))
    });
    assert_eq!(failure, None);
}

fn fail_if(is_wrong: bool, input: &[u8]) -> Result<(), String> {
    if is_wrong { Err(format!("{}", input.escape_ascii())) } else { Ok(()) }
}

#[test]
fn mutated_plain_message_never_authenticates() {
    let jaas =
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"secret\";";
    let users = Arc::new(LoginModules::parse(jaas).unwrap());
    let server = || PlainServer::new("A".into(), users.clone());
    let good = client_message("a", "secret");
    assert!(server().step(&good, 0).is_ok());
    each_seed(20_000, |random| {
        let message = mutate(&good, random);
        let is_good = [good.as_slice(), b"a\0a\0secret"].contains(&message.as_slice());
        fail_if(server().step(&message, 0).is_ok() != is_good, &message)?;
        let settings = mutate(jaas.as_bytes(), random);
        let settings = String::from_utf8_lossy(&settings);
        let _ = LoginModules::parse(&settings);
        let _ = LoginModules::parse_file(&format!("KafkaServer {{ {settings} }};"));
        Ok(())
    });
}

/// A single user, whose keys also serve as the decoy for unknown users.
#[derive(Clone, Debug)]
struct SingleUser(ScramKeys);

impl ScramUsers for SingleUser {
    fn user(&self, mechanism: ScramMechanism, name: &str) -> Option<(ScramKeys, Login)> {
        let credential = Credential::Scram { user: name.into(), mechanism: mechanism.code() };
        let login = Login {
            principal: Principal::user(name),
            groups: Groups::default(),
            expires_at_ms: None,
            credential,
        };
        (name == "a").then(|| (self.0.clone(), login))
    }

    fn token(&self, _: ScramMechanism, _: &str) -> Option<(ScramKeys, Login)> {
        None
    }

    fn decoy(&self, _: ScramMechanism, _: &str, _is_token: bool) -> ScramKeys {
        self.0.clone()
    }
}

#[test]
fn mutated_scram_proof_never_authenticates() {
    for mechanism in ScramMechanism::ALL {
        let rounds = NonZeroU32::new(4096).unwrap();
        let users =
            SingleUser(ScramKeys::from_password(mechanism, "secret", b"salt".to_vec(), rounds));
        let server = || ScramServer::new(mechanism, Arc::new(users.clone()), "theirs".to_owned());
        let login = |password: &str| {
            let client = ScramClient::new(mechanism, "a", password, "mine");
            let mut server = server();
            let Ok(SaslStep::Challenge(challenge)) = server.step(&client.first(), 0) else {
                panic!()
            };
            (client.first(), client.respond(&challenge).unwrap().0, server)
        };
        let (_, proof, mut known) = login("secret");
        assert!(known.step(&proof, 0).is_ok());
        let (first, proof, _) = login("another");
        each_seed(5000, |random| {
            let changed = [mutate(&first, random), mutate(&proof, random)];
            for (first, last) in [(&changed[0], &proof), (&first, &changed[1])] {
                let mut server = server();
                let is_authenticated =
                    server.step(first, 0).is_ok() && server.step(last, 0).is_ok();
                fail_if(is_authenticated, &[&first[..], b" ", last].concat())?;
            }
            Ok(())
        });
    }
}

#[test]
fn mutated_token_never_verifies() {
    let key = Ed25519KeyPair::generate().unwrap();
    let base64 = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
    let x = base64(key.public_key().as_ref());
    let keys = format!(r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","x":"{x}"}}]}}"#);
    let known = Jwks::parse(keys.as_bytes()).unwrap();
    let signed = [r#"{"alg":"EdDSA"}"#, r#"{"sub":"a","exp":100}"#].map(|s| base64(s.as_bytes()));
    let signed = signed.join(".");
    let token = format!("{signed}.{}", base64(key.sign(signed.as_bytes()).as_ref()));
    assert_eq!(known.verify(&Jwt::parse(&token).unwrap()), Ok(()));
    let message = format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}");
    assert_eq!(InitialResponse::parse(message.as_bytes()).unwrap().token, token);
    each_seed(20_000, |random| {
        let _ = InitialResponse::parse(&mutate(message.as_bytes(), random));
        let _ = Jwks::parse(&mutate(keys.as_bytes(), random));
        let token = mutate(token.as_bytes(), random);
        let text = String::from_utf8_lossy(&token);
        let Ok(jws) = Jwt::parse(&text) else { return Ok(()) };
        fail_if(known.verify(&jws).is_ok() && jws.signed != signed, &token)
    });
}

/// Returns a root CA and a client chain, which has the client certificate and an intermediate CA.
fn chain() -> (CertificateDer<'static>, [CertificateDer<'static>; 2]) {
    let params = |name: &str, is_ca| {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = is_ca;
        params
    };
    let ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = || KeyPair::generate().unwrap();
    let root = CertifiedIssuer::self_signed(params("root", ca), key()).unwrap();
    let middle = CertifiedIssuer::signed_by(params("middle", ca), key(), &root).unwrap();
    let mut client = params("client", IsCa::NoCa);
    client.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let client = client.signed_by(&key(), &middle).unwrap();
    (root.der().clone(), [client.der().clone(), middle.der().clone()])
}

#[test]
fn mutated_certificate_never_changes_principal() {
    let (root, good) = chain();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000));
    let name =
        |presented: &[CertificateDer<'_>]| verify_client_chain(vec![root.clone()], presented, now);
    assert_eq!(name(&good).as_deref(), Some("CN=client"));
    each_seed(3000, |random| {
        let mut presented = good.clone();
        let certificate = &mut presented[random.index(2)];
        *certificate = mutate(certificate, random).into();
        fail_if(name(&presented).is_some_and(|name| name != "CN=client"), &presented[0])
    });
}

/// Runs a fuzz harness on `count` mutations of its seeds.
fn fuzz(count: u64, seeds: &[Vec<u8>], run: impl Fn(&[u8]) -> bool) {
    each_seed(count, |random| {
        run(&mutate(&seeds[random.index(seeds.len())], random));
        Ok(())
    });
}

#[test]
fn fuzz_sasl_messages() {
    let seeds = sasl::seeds();
    assert!(seeds.iter().all(|seed| sasl::run(seed)));
    fuzz(3000, &seeds, sasl::run);
}

#[test]
fn fuzz_jwts() {
    let seeds = jwt::seeds();
    let accepted: Vec<_> = seeds.iter().map(|seed| jwt::run(seed)).collect();
    assert_eq!(accepted, [true, true, true, false, false, false]);
    fuzz(3000, &seeds, jwt::run);
}

#[test]
fn fuzz_certificates() {
    let seeds = certificates::seeds();
    let accepted: Vec<_> = seeds.iter().map(|seed| certificates::run(seed)).collect();
    assert_eq!(accepted, [true; 6]);
    fuzz(1000, &seeds, certificates::run);
}

#[tokio::test(flavor = "multi_thread")]
async fn fuzz_console_requests() {
    let (address, overrides) = console::config();
    let overrides: Vec<_> = overrides.iter().map(String::as_str).collect();
    let node = TestNode::start_with_http(&overrides, broker_console::start).await;
    let client = tokio::task::spawn_blocking(move || {
        let console = console::Console::connect(address);
        fuzz(300, &console::seeds(), |input| console.run(input));
    });
    client.await.unwrap();
    node.stop().await;
}

#[test]
fn fuzz_client_hellos() {
    let seeds = client_hello::seeds();
    let changed: Vec<_> = seeds.iter().map(|seed| client_hello::run(seed)).collect();
    assert_eq!(changed, [false, true, true, true]);
    fuzz(20_000, &seeds, client_hello::run);
}

#[test]
fn fuzz_codec() {
    let seeds = codec::seeds();
    let converted: Vec<_> = seeds.iter().map(|seed| codec::run(seed)).collect();
    assert_eq!(converted, [true; 3]);
    fuzz(500, &seeds, codec::run);
}

#[test]
fn fuzz_registry_routes() {
    let seeds = registry::seeds();
    let succeeded: Vec<_> = seeds.iter().map(|seed| registry::run(seed)).collect();
    assert_eq!(succeeded, [true; 9]);
    fuzz(1000, &seeds, registry::run);
}

#[tokio::test(flavor = "multi_thread")]
async fn fuzz_json_apis() {
    let bucket = tempfile::tempdir().unwrap();
    let (address, overrides) = json_apis::config(bucket.path());
    let overrides: Vec<_> = overrides.iter().map(String::as_str).collect();
    let node = TestNode::start(&overrides).await;
    let client = tokio::task::spawn_blocking(move || {
        let apis = json_apis::JsonApis::connect(address);
        fuzz(1000, &json_apis::seeds(), |input| apis.run(input));
    });
    client.await.unwrap();
    node.stop().await;
}
