//! A delegation token stops working when its user is deleted or an administrator expires it.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_security::sasl::scram::ScramClient;
use node_common::scram::ScramMechanism;
use protocol_codec::ErrorCode;
use protocol_codec::messages::alter_user_scram_credentials::{self, ScramCredentialDeletion};
use protocol_codec::messages::create_delegation_token::{self, Response as Token};
use protocol_codec::messages::{
    describe_delegation_token, expire_delegation_token, metadata, renew_delegation_token,
    sasl_authenticate, sasl_handshake,
};
use tests::client::Client;
use tests::configs::{self, BROKER};
use tests::secured::{Secured, password};

use super::KEY;

const CLIENT_JAAS: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config";

fn secured() -> Secured {
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer().with(KEY, "t-hush");
    let jaas = plain_users(&secured, &["node"]);
    secured.with("listener.name.controller.plain.sasl.jaas.config", &jaas)
}

fn plain_users(secured: &Secured, users: &[&str]) -> String {
    let options: Vec<String> =
        users.iter().map(|user| format!(" user_{user}=\"{}\"", password(user))).collect();
    secured.access("node").login.unwrap().jaas(&options.concat())
}

/// Authenticates with SCRAM-SHA-256. Returns `None` if the broker rejects the credentials.
fn authenticate(bootstrap: &str, scram: &ScramClient) -> Option<Client> {
    let mut client = Client::connect(bootstrap);
    let handshake = sasl_handshake::Request { mechanism: "SCRAM-SHA-256".into() };
    assert_eq!(client.call(1, &handshake).error_code, 0);
    let mut send =
        |bytes: Vec<u8>| client.call(2, &sasl_authenticate::Request { auth_bytes: bytes.into() });
    let (proof, _) = scram.respond(&send(scram.first()).auth_bytes).unwrap();
    (send(proof).error_code == 0).then_some(client)
}

pub(crate) fn use_token(bootstrap: &str, token: &Token) -> Option<Client> {
    let secret = BASE64_STANDARD.encode(&token.hmac);
    let scram = ScramClient::new(ScramMechanism::Sha256, &token.token_id, &secret, "nonce");
    authenticate(bootstrap, &scram.with_token_auth())
}

pub(crate) fn create(client: &mut Client) -> Token {
    let token = client.call(3, &create_delegation_token::Request::default());
    assert_eq!(token.error_code, 0);
    token
}

fn is_served(client: &mut Client) -> bool {
    client.try_call(12, &metadata::Request::default()).is_some()
}

#[test]
fn deleting_a_scram_user_revokes_its_tokens() {
    let secured = secured().with("barnabas.add.scram", "SCRAM-SHA-256=[name=erin,password=e-hush]");
    let node = secured.node();
    let mut broker = node.start();
    let bootstrap = broker.bootstrap();
    let mut admin = Client::connect_as(&secured.admin(), &bootstrap);
    let erin = ScramClient::new(ScramMechanism::Sha256, "erin", "e-hush", "nonce");
    let token = create(&mut authenticate(&bootstrap, &erin).unwrap());
    let other = create(&mut admin);
    let mut connected = use_token(&bootstrap, &token).unwrap();
    assert!(is_served(&mut connected));

    let deletions = vec![ScramCredentialDeletion { name: "erin".into(), mechanism: 1 }];
    let request = alter_user_scram_credentials::Request { deletions, upsertions: Vec::new() };
    assert_eq!(admin.call(0, &request).results[0].error_code, 0);
    assert!(use_token(&bootstrap, &token).is_none());
    assert!(!is_served(&mut connected));
    assert!(use_token(&bootstrap, &other).is_some());
    let line = broker.process().wait_for_line("removed the delegation token");
    assert!(line.contains(&*token.token_id) && line.contains("User:admin"), "{line}");
}

#[test]
fn removing_a_plain_user_revokes_its_tokens() {
    let secured = secured();
    let node = secured.node();
    let bootstrap = node.bootstrap();
    let broker = node.start();
    let [alice, bob, carol] = ["alice", "bob", "carol"]
        .map(|user| create(&mut Client::connect_as(&secured.access(user), &bootstrap)));
    broker.stop();

    let node = node.with(CLIENT_JAAS, &plain_users(&secured, &["node", "admin", "bob", "carol"]));
    let _broker = node.start();
    assert!(use_token(&bootstrap, &alice).is_none());

    let mut connected = [&bob, &carol].map(|token| use_token(&bootstrap, token).unwrap());
    let mut admin = Client::connect_as(&secured.admin(), &bootstrap);
    let jaas = plain_users(&secured, &["node", "admin", "carol"]);
    configs::set(&mut admin, (BROKER, "1"), &[(CLIENT_JAAS, &jaas)]);
    assert!(use_token(&bootstrap, &bob).is_none());
    assert_eq!(connected.each_mut().map(is_served), [false, true]);
}

#[test]
fn a_super_user_can_expire_any_token() {
    let secured = secured();
    let node = secured.node();
    let broker = node.start();
    let bootstrap = broker.bootstrap();
    let [mut admin, mut alice, mut bob] =
        ["admin", "alice", "bob"].map(|user| Client::connect_as(&secured.access(user), &bootstrap));
    let token = create(&mut alice);
    let mut connected = use_token(&bootstrap, &token).unwrap();

    let described = admin.call(3, &describe_delegation_token::Request { owners: None });
    let hmac = described.tokens[0].hmac.clone();
    let renew = renew_delegation_token::Request { hmac: hmac.clone(), renew_period_ms: -1 };
    let expire = expire_delegation_token::Request { hmac, expiry_time_period_ms: -1 };
    let mismatch = ErrorCode::DelegationTokenOwnerMismatch.code();
    assert_eq!(bob.call(2, &expire).error_code, mismatch);
    assert_eq!(admin.call(2, &renew).error_code, mismatch);
    assert!(is_served(&mut connected));
    assert_eq!(admin.call(2, &expire).error_code, 0);
    assert!(use_token(&bootstrap, &token).is_none());
    assert!(!is_served(&mut connected));
}
