//! Fuzz harness for the server side of the SASL mechanisms.
//!
//! The first byte of an input selects the mechanism. The rest holds the client's messages, separated by line breaks.

use std::num::NonZeroU32;
use std::sync::{Arc, LazyLock};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use broker_config::LoginModules;
use broker_config::oauth::UnsecuredRules;
use broker_security::oauth::{OauthServer, TokenValidator};
use broker_security::sasl::plain::PlainServer;
use broker_security::sasl::scram::{ScramClient, ScramServer, ScramUsers};
use broker_security::sasl::{Credential, Login, Mechanism, SaslStep};
use node_common::principal::{Groups, Principal};
use node_common::scram::{ScramKeys, ScramMechanism};

const PLAIN: u8 = 0;
const SCRAM_SHA_256: u8 = 1;
const SCRAM_SHA_512: u8 = 2;
const OAUTHBEARER: u8 = 3;

/// The only user. SCRAM has to escape the comma and the equals sign.
const USER: &str = "a,l=ice";
const PASSWORD: &str = "secret";

static KEYS: LazyLock<[ScramKeys; 2]> = LazyLock::new(|| {
    let iterations = NonZeroU32::new(4096).unwrap();
    ScramMechanism::ALL
        .map(|mechanism| ScramKeys::from_password(mechanism, PASSWORD, vec![7; 16], iterations))
});

static SEEDS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let parts = [r#"{"alg":"none"}"#, r#"{"sub":"a,l=ice","iat":0,"exp":9.5,"scope":["a"]}"#];
    let token = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".");
    let bearer = format!("n,,\x01host=h\x01auth=Bearer {token}.\x01traceId=1\x01\x01");
    let mut seeds = vec![
        [&[PLAIN], format!("\0{USER}\0{PASSWORD}").as_bytes()].concat(),
        [&[PLAIN], format!("{USER}\0{USER}\0{PASSWORD}").as_bytes()].concat(),
        [&[OAUTHBEARER], bearer.as_bytes()].concat(),
    ];
    for (selector, mechanism) in [SCRAM_SHA_256, SCRAM_SHA_512].into_iter().zip(ScramMechanism::ALL)
    {
        let client = || ScramClient::new(mechanism, USER, PASSWORD, "client-nonce");
        for client in [client(), client().with_token_auth()] {
            let step = server(selector).step(&client.first(), 0);
            let Ok(SaslStep::Challenge(challenge)) = step else { panic!("{step:?}") };
            let (proof, _) = client.respond(&challenge).unwrap();
            seeds.push([vec![selector], client.first(), vec![b'\n'], proof].concat());
        }
    }
    seeds
});

#[derive(Debug)]
struct Users;

impl ScramUsers for Users {
    fn user(&self, mechanism: ScramMechanism, name: &str) -> Option<(ScramKeys, Login)> {
        let credential = Credential::Scram { user: name.into(), mechanism: mechanism.code() };
        let login = Login {
            principal: Principal::user(name),
            groups: Groups::default(),
            expires_at_ms: None,
            credential,
        };
        (name == USER).then(|| (self.decoy(mechanism, name, false), login))
    }

    fn token(&self, mechanism: ScramMechanism, id: &str) -> Option<(ScramKeys, Login)> {
        self.user(mechanism, id)
    }

    fn decoy(&self, mechanism: ScramMechanism, _: &str, _is_token: bool) -> ScramKeys {
        KEYS[usize::from(mechanism == ScramMechanism::Sha512)].clone()
    }
}

fn server(selector: u8) -> Box<dyn Mechanism> {
    static PLAIN_USERS: LazyLock<Arc<LoginModules>> = LazyLock::new(|| {
        let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
        let jaas = format!("{module} required \"user_{USER}\"=\"{PASSWORD}\";");
        Arc::new(LoginModules::parse(&jaas).unwrap())
    });
    let scram = |mechanism| ScramServer::new(mechanism, Arc::new(Users), "server-nonce".to_owned());
    match selector {
        PLAIN => Box::new(PlainServer::new("LISTENER".into(), PLAIN_USERS.clone())),
        SCRAM_SHA_256 => Box::new(scram(ScramMechanism::Sha256)),
        SCRAM_SHA_512 => Box::new(scram(ScramMechanism::Sha512)),
        _ => {
            let validator = TokenValidator::Unsecured(UnsecuredRules::new(|_| None).unwrap());
            Box::new(OauthServer::new(Arc::new(validator)))
        }
    }
}

/// Returns a successful exchange for each mechanism.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    SEEDS.clone()
}

/// Runs one exchange and returns whether it authenticated the client. Panics if it did so without valid credentials.
pub(super) fn run(input: &[u8]) -> bool {
    let [selector, messages @ ..] = input else { return false };
    let selector = selector % 4;
    let mut server = server(selector);
    for message in messages.split(|&byte| byte == b'\n') {
        let login = match server.step(message, 1000) {
            Ok(SaslStep::Challenge(_)) => continue,
            Ok(SaslStep::Done { login, .. }) => login,
            Err(_) => return false,
        };
        // Anyone can write an unsecured token.
        if selector != OAUTHBEARER {
            assert_eq!(login.principal, Principal::user(USER));
            // Each of these seeds ends with the password or the proof.
            let has_secret =
                |seed: &Vec<u8>| message.ends_with(&seed[seed.len() - PASSWORD.len()..]);
            assert!(SEEDS.iter().any(|seed| seed[0] == selector && has_secret(seed)));
        }
        return true;
    }
    false
}
