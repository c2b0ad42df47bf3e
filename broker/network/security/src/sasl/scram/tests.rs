//! Tests of the SCRAM client and server against each other, the example in RFC 7677, and forged messages.

use std::num::NonZeroU32;

use node_common::principal::{Groups, Principal};

use super::super::mechanism::Credential;
use super::*;

const ROUNDS: NonZeroU32 = NonZeroU32::new(4096).unwrap();

#[derive(Debug)]
struct SingleUser {
    name: &'static str,
    keys: ScramKeys,
}

impl ScramUsers for SingleUser {
    fn user(&self, _: ScramMechanism, name: &str) -> Option<(ScramKeys, Login)> {
        let login = Login {
            principal: Principal::user(name),
            groups: Groups::default(),
            expires_at_ms: None,
            credential: Credential::Scram { user: name.into(), mechanism: 1 },
        };
        (name == self.name).then(|| (self.keys.clone(), login))
    }

    fn token(&self, _: ScramMechanism, _: &str) -> Option<(ScramKeys, Login)> {
        None
    }

    fn decoy(&self, mechanism: ScramMechanism, name: &str, _is_token: bool) -> ScramKeys {
        ScramKeys::from_password(mechanism, "", name.into(), ROUNDS)
    }
}

fn server(mechanism: ScramMechanism, name: &'static str, password: &str) -> ScramServer {
    let salt = b"[m\x99h\x9d\x125\x8e\xec\xa0K\x14\x126\xfa\x81".to_vec();
    let keys = ScramKeys::from_password(mechanism, password, salt, ROUNDS);
    let nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0".to_owned();
    ScramServer::new(mechanism, Arc::new(SingleUser { name, keys }), nonce)
}

fn challenge(server: &mut ScramServer, message: &[u8]) -> Vec<u8> {
    match server.step(message, 0) {
        Ok(SaslStep::Challenge(challenge)) => challenge,
        other => panic!("{}: {other:?}", message.escape_ascii()),
    }
}

#[test]
fn the_example_of_rfc_7677() {
    let mut server = server(ScramMechanism::Sha256, "user", "pencil");
    let nonce = "rOprNGfwEbeRWgbNEkqO";
    let client = ScramClient::new(ScramMechanism::Sha256, "user", "pencil", nonce);
    assert_eq!(client.first(), b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
    let challenge = challenge(&mut server, &client.first());
    assert_eq!(
        String::from_utf8_lossy(&challenge),
        "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
    );
    let (last, expected) = client.respond(&challenge).unwrap();
    assert_eq!(
        String::from_utf8_lossy(&last),
        "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
         p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
    );
    let Ok(SaslStep::Done { response, login }) = server.step(&last, 0) else { panic!("refused") };
    assert_eq!(response, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    assert!(expected.matches(&response) && !expected.matches(b"v="));
    assert_eq!(login.principal.to_string(), "User:user");
    assert!(server.step(&last, 0).is_err());
}

#[test]
fn authenticates_with_special_characters() {
    for mechanism in ScramMechanism::ALL {
        for (name, password) in [("a,b=c", "=2C,"), ("K.", "Schloss ä"), ("=3D", "\u{a0}")] {
            let mut server = server(mechanism, name, password);
            let client = ScramClient::new(mechanism, name, password, "abc");
            let (last, expected) =
                client.respond(&challenge(&mut server, &client.first())).unwrap();
            let Ok(SaslStep::Done { response, login }) = server.step(&last, 0) else {
                panic!("{name}")
            };
            assert!(expected.matches(&response));
            assert_eq!(&*login.principal.name, name);
        }
    }
}

#[test]
fn unknown_user_fails_like_wrong_password() {
    let rejection = |name: &str, password: &str| {
        let mut server = server(ScramMechanism::Sha512, "frieda", "secret");
        let client = ScramClient::new(ScramMechanism::Sha512, name, password, "abc");
        let challenge = challenge(&mut server, &client.first());
        let (last, _) = client.respond(&challenge).unwrap();
        assert_eq!(server.claimed_user(), Some(name));
        (server.step(&last, 0).unwrap_err().client_message, challenge.len())
    };
    let wrong = rejection("frieda", "Secret");
    let unknown = rejection("sixteen-letters!", "secret");
    assert_eq!((wrong.clone(), wrong.0), (unknown, None));
}

/// Old librdkafka sends and signs the client nonce twice.
#[test]
fn accepts_old_librdkafka_nonce() {
    let mechanism = ScramMechanism::Sha256;
    let mut server = server(mechanism, "user", "pencil");
    let client = ScramClient::new(mechanism, "user", "pencil", "abc");
    let challenge = challenge(&mut server, &client.first());
    let challenge = ServerFirst::parse(&challenge).unwrap();
    let salted = mechanism.salted_password("pencil", &challenge.salt, ROUNDS);
    let client_key = mechanism.client_key(&salted);
    let without_proof =
        messages::client_final_without_proof("n,,", &format!("abc{}", challenge.nonce));
    let signed = format!("n=user,r=abc,{},{without_proof}", challenge.text());
    let signature = mechanism.hmac(&mechanism.digest(&client_key), signed.as_bytes());
    let last = messages::client_final(&without_proof, &xor(&client_key, &signature));
    assert!(matches!(server.step(last.as_bytes(), 0), Ok(SaslStep::Done { .. })));
}

/// A recorded or modified exchange must not authenticate.
#[test]
fn rejects_forged_final_messages() {
    let forge = |alter: &dyn Fn(String) -> String| {
        let mut server = server(ScramMechanism::Sha256, "user", "pencil");
        let client = ScramClient::new(ScramMechanism::Sha256, "user", "pencil", "abc");
        let (last, _) = client.respond(&challenge(&mut server, &client.first())).unwrap();
        server.step(alter(String::from_utf8(last).unwrap()).as_bytes(), 0)
    };
    assert!(forge(&|last| last).is_ok());
    for (from, to) in [
        ("r=abc", "r="),
        ("r=abc", "r=abcabc"),
        ("r=abc", "r=abd"),
        ("c=biws", "c=biwsYQ=="),
        ("c=biws", "c=eSws"),
        ("c=biws,", ""),
        (",p=", ",x=y,p="),
        (",p=", ",p=AAAA"),
        (",p=", ",q="),
    ] {
        assert!(forge(&|last| last.replacen(from, to, 1)).is_err(), "{from} -> {to}");
    }
    assert!(forge(&|last| last[..last.find(",p=").unwrap() + 3].to_owned()).is_err());
}

#[test]
fn accepts_same_first_messages_as_kafka() {
    for good in [
        "n,,n=user,r=abc",
        "n,a=user,n=user,r=abc",
        "n,,m=x,n=user,r=abc",
        "n,,n=user,r=abc,some=thing,tokenauth=false",
    ] {
        let challenge =
            challenge(&mut server(ScramMechanism::Sha256, "user", "x"), good.as_bytes());
        assert!(challenge.starts_with(b"r=abc%hv"), "{good}");
    }
    for bad in [
        "",
        "n,,",
        "y,,n=user,r=abc",
        "p=tls-unique,,n=user,r=abc",
        "n,a=other,n=user,r=abc",
        "n,,n=us=er,r=abc",
        "n,,n=,r=abc",
        "n,,n=user,r=",
        "n,,n=user,r=a b",
        "n,,n=user",
        "n,,n=user,r=abc,1=2",
        "n,,n=user,r=abc,",
    ] {
        let rejected = server(ScramMechanism::Sha256, "user", "x").step(bad.as_bytes(), 0);
        assert!(rejected.is_err(), "{bad}");
    }
}

#[test]
fn client_rejects_invalid_challenge() {
    for challenge in [
        "",
        "r=abc,s=AAAA,i=4096",
        "r=xabcdef,s=AAAA,i=4096",
        "r=abcdef,s=AAAA,i=1",
        "r=abcdef,s=AAAA,i=4294967295",
        "r=abcdef,s=A,i=4096",
    ] {
        let client = ScramClient::new(ScramMechanism::Sha256, "user", "pencil", "abc");
        assert!(client.respond(challenge.as_bytes()).is_err(), "{challenge}");
    }
}

#[test]
fn rejects_oversized_first_message() {
    let step = |bytes: usize| {
        let nonce = "a".repeat(bytes);
        server(ScramMechanism::Sha256, "user", "pencil")
            .step(format!("n,,n=user,r={nonce}").as_bytes(), 0)
    };
    assert!(step(1000).is_ok());
    assert!(step(500_000).unwrap_err().reason.contains("500012 bytes"));
}
