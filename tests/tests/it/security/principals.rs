//! A client cannot obtain another principal's identity or find out which users exist.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use protocol_codec::ErrorCode;
use protocol_codec::messages::{
    describe_user_scram_credentials, sasl_authenticate, sasl_handshake,
};
use tests::client::Client;
use tests::secured::Secured;

/// U+212A KELVIN SIGN equals `k` under Unicode case folding, but not under Java's `(?i)`.
#[test]
fn a_case_insensitive_mapping_rule_matches_only_ascii_letters() {
    let secured = Secured::new("SSL")
        .with_authorizer()
        .with("super.users", "User:node;User:kafka")
        .with("ssl.principal.mapping.rules", "RULE:(?i)^cn=([a-z]+)$/$1/L,DEFAULT");
    let broker = secured.node().start();
    let describe_users = |common_name: &str| {
        let mut client = Client::connect_as(&secured.access(common_name), &broker.bootstrap());
        client.call(0, &describe_user_scram_credentials::Request::default()).error_code
    };
    assert_eq!(describe_users("Kafka"), 0);
    assert_eq!(describe_users("\u{212a}afka"), ErrorCode::ClusterAuthorizationFailed.code());
    broker.stop();
}

const SCRAM_MECHANISMS: [&str; 2] = ["SCRAM-SHA-256", "SCRAM-SHA-512"];

/// Returns the salt and the iteration count that the broker sends for this name.
fn challenge(
    bootstrap: &str,
    mechanism: &'static str,
    name: &str,
    extensions: &str,
) -> (Vec<u8>, u32) {
    let mut client = Client::connect(bootstrap);
    let handshake = sasl_handshake::Request { mechanism: mechanism.into() };
    assert_eq!(client.call(1, &handshake).error_code, 0);
    let first = format!("n,,n={name},r=nonce{extensions}");
    let response = client.call(2, &sasl_authenticate::Request { auth_bytes: first.into() });
    let text = std::str::from_utf8(&response.auth_bytes).unwrap();
    let (salt, iterations) = text.split_once(",s=").unwrap().1.split_once(",i=").unwrap();
    (BASE64_STANDARD.decode(salt).unwrap(), iterations.parse().unwrap())
}

/// Returns a configuration in which alice and bob have both SCRAM credentials, with different iteration counts.
fn with_scram_users() -> Secured {
    let credentials = SCRAM_MECHANISMS.map(|mechanism| {
        format!(
            "{mechanism}=[name=alice,password=a] {mechanism}=[name=bob,password=b,iterations=8192]"
        )
    });
    Secured::new("SASL_PLAINTEXT").with("barnabas.add.scram", &credentials.join(" "))
}

#[test]
fn tokenauth_does_not_reveal_which_scram_users_exist() {
    for token_secret in ["", "secret"] {
        let secured = with_scram_users().with("delegation.token.secret.key", token_secret);
        let broker = secured.node().start();
        let bootstrap = broker.bootstrap();
        for name in ["alice", "unknown"] {
            let [as_token, as_token_512] =
                SCRAM_MECHANISMS.map(|scram| challenge(&bootstrap, scram, name, ",tokenauth=true"));
            for mechanism in SCRAM_MECHANISMS {
                let (salt, _) = challenge(&bootstrap, mechanism, name, "");
                assert!(salt != as_token.0 && salt != as_token_512.0, "{name} with {mechanism}");
            }
            // A real token has these properties.
            assert_eq!(as_token, as_token_512);
            assert_eq!((as_token.0.len(), as_token.1), (16, 4096));
        }
        broker.stop();
    }
}

#[test]
fn comparing_scram_mechanisms_does_not_reveal_which_users_exist() {
    let secured = with_scram_users();
    let broker = secured.node().start();
    let unknown = (0..30).map(|number| format!("unknown-{number}"));
    for name in unknown.chain(["alice", "bob"].map(str::to_owned)) {
        let [(salt, iterations), (salt_512, iterations_512)] =
            SCRAM_MECHANISMS.map(|mechanism| challenge(&broker.bootstrap(), mechanism, &name, ""));
        assert_ne!(salt, salt_512, "{name}");
        assert_eq!(iterations, iterations_512, "{name}");
    }
    broker.stop();
}
