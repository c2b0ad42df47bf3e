//! Tests of SCRAM users and delegation tokens that change while clients are connected.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_config::{BrokerConfig, Sources};
use controller::image::brokers::BrokerRegistration;
use controller::image::security::{DelegationToken, ScramCredential};
use controller::{LogPosition, MetadataRecord, apply};
use node_common::scram::ScramKeys;
use protocol_codec::{BrokerId, Uuid};

use super::scram_users::ITERATIONS;
use super::*;
use crate::context::ListenerInfo;
use crate::delegation_tokens::TokenSecret;
use crate::sasl::scram::ScramClient;

const MECHANISM: ScramMechanism = ScramMechanism::Sha256;

const NOW_MS: i64 = 1000;

/// An authenticator whose node user is `node`, and its metadata.
struct Fixture {
    authenticator: Arc<Authenticator>,
    image: Arc<MetadataImage>,
    config: SaslConfig,
}

impl Fixture {
    fn new() -> Self {
        let jaas = "org.apache.kafka.common.security.scram.ScramLoginModule required \
                    username=\"node\" password=\"node-secret\";";
        let overrides = [
            "listeners=SASL_PLAINTEXT://localhost:9092",
            "security.inter.broker.protocol=SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=SCRAM-SHA-256",
            "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256",
            "delegation.token.secret.key=hush",
            &format!("listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config={jaas}"),
        ]
        .map(str::to_owned);
        let sources = Sources { overrides: overrides.to_vec(), ..Sources::default() };
        let config = BrokerConfig::load(&sources).unwrap().config.sasl;
        let authenticator = Arc::new(Authenticator::new(&config, Arc::default()));
        Self { authenticator, image: Arc::default(), config }
    }

    fn commit(&mut self, record: MetadataRecord) {
        let position = LogPosition { index: self.image.last_applied.index + 1, term: 1 };
        let image = Arc::new(apply(&self.image, position, &[record]).unwrap());
        let delta = MetadataDelta::between(&self.image, &image);
        self.authenticator.on_metadata_update(&delta, &image, &self.config);
        self.image = image;
    }

    fn set_password(&mut self, user: &str, password: &str) {
        self.set_password_of(user, password, 4096);
    }

    fn set_password_of(&mut self, user: &str, password: &str, iterations: i32) {
        self.set_salted_password(user, password, iterations, b"salt");
    }

    fn set_salted_password(&mut self, user: &str, password: &str, iterations: i32, salt: &[u8]) {
        let keys = ScramKeys::from_password(MECHANISM, password, salt.to_vec(), ITERATIONS);
        self.commit(MetadataRecord::UserScramCredential(ScramCredential {
            user: user.into(),
            mechanism: MECHANISM.code(),
            salt: keys.salt,
            stored_key: keys.stored_key,
            server_key: keys.server_key,
            iterations,
        }));
    }

    fn remove(&mut self, user: &str) {
        let user = user.into();
        let mechanism = MECHANISM.code();
        self.commit(MetadataRecord::RemoveUserScramCredential { user, mechanism });
    }

    fn connect(&self) -> ConnectionInfo {
        let at = ListenerInfo {
            name: "SASL_PLAINTEXT".into(),
            kind: ListenerKind::Broker,
            protocol: broker_config::SecurityProtocol::SaslPlaintext,
        };
        ConnectionInfo::new(1, &at, ([127, 0, 0, 1], 1).into())
    }

    /// Creates a token owned by alice and returns its secret.
    fn create_token(&mut self, id: &str, expiration_timestamp_ms: i64) -> String {
        self.commit(MetadataRecord::DelegationToken(DelegationToken {
            token_id: id.into(),
            owner: "User:alice".into(),
            requester: "User:alice".into(),
            renewers: Vec::new(),
            issue_timestamp_ms: 0,
            max_timestamp_ms: 100_000,
            expiration_timestamp_ms,
            is_from_jaas_user: false,
        }));
        BASE64_STANDARD.encode(TokenSecret::from_sasl(&self.config).unwrap().hmac(id))
    }

    /// Returns `None` if authentication fails.
    fn authenticate(&self, user: &str, password: &str) -> Option<ConnectionInfo> {
        let client = self.run_exchange(&ScramClient::new(MECHANISM, user, password, "abc"))?;
        assert_eq!(&*client.principal().name, user);
        Some(client)
    }

    fn use_token(&self, id: &str, secret: &str) -> Option<ConnectionInfo> {
        self.run_exchange(&ScramClient::new(MECHANISM, id, secret, "abc").with_token_auth())
    }

    fn run_exchange(&self, scram: &ScramClient) -> Option<ConnectionInfo> {
        let client = self.connect();
        self.authenticator.start_exchange(&client, MECHANISM.name(), Framing::Requests).unwrap();
        let now = Now { instant: Instant::now(), wall_ms: NOW_MS };
        let step = |message: &[u8]| self.authenticator.step(&client, message, now).unwrap();
        let (proof, expected) = scram.respond(&step(&scram.first()).ok()?.response).unwrap();
        let response = step(&proof).ok()?.response;
        assert!(expected.matches(&response));
        Some(client)
    }

    /// Returns the salt and iteration count that the server sends for this username.
    fn challenge_for(&self, user: &str) -> String {
        let client = self.connect();
        self.authenticator.start_exchange(&client, MECHANISM.name(), Framing::Requests).unwrap();
        let now = Now { instant: Instant::now(), wall_ms: NOW_MS };
        let first = ScramClient::new(MECHANISM, user, "", "abc").first();
        let response = self.authenticator.step(&client, &first, now).unwrap().unwrap().response;
        let response = String::from_utf8(response).unwrap();
        response.split_once(',').unwrap().1.to_owned()
    }

    fn serves(&self, client: &ConnectionInfo) -> bool {
        self.authenticator.admit(client.exchange().unwrap(), &[0, 0], || NOW_MS).is_ok()
    }
}

#[test]
fn deleting_user_revokes_sessions_but_password_change_does_not() {
    let mut fixture = Fixture::new();
    assert!(fixture.authenticate("alice", "1").is_none());
    fixture.set_password("alice", "1");
    fixture.set_password("bob", "1");
    let alice = fixture.authenticate("alice", "1").unwrap();
    let bob = fixture.authenticate("bob", "1").unwrap();
    fixture.set_password("alice", "2");
    assert!(fixture.serves(&alice));
    assert!(fixture.authenticate("alice", "1").is_none());
    assert!(fixture.authenticator.confirm(&alice, || NOW_MS).is_ok());
    fixture.remove("alice");
    assert!(
        fixture.authenticator.confirm(&alice, || NOW_MS).is_err(),
        "a delayed request must fail too"
    );
    // Recreating the user before the next request does not restore the old session.
    fixture.set_password("alice", "3");
    assert!(!fixture.serves(&alice));
    assert!(fixture.serves(&bob));
    assert!(fixture.authenticate("alice", "3").is_some());
}

#[test]
fn metadata_overrides_configured_node_password() {
    let mut fixture = Fixture::new();
    assert!(fixture.authenticate("node", "node-secret").is_some());
    assert!(fixture.authenticate("node", "wrong").is_none());
    fixture.set_password("node", "another");
    assert!(fixture.authenticate("node", "node-secret").is_none());
    assert!(fixture.authenticate("node", "another").is_some());
}

#[test]
fn deleted_node_user_cannot_use_configured_password() {
    let mut fixture = Fixture::new();
    fixture.set_password("alice", "1");
    let early = fixture.authenticate("node", "node-secret").unwrap();
    fixture.set_password("node", "another");
    assert!(fixture.serves(&early));
    fixture.remove("node");
    assert!(!fixture.serves(&early));
    assert!(fixture.authenticate("node", "node-secret").is_none());
    // The same holds after a restart from a snapshot.
    let mut restarted = Fixture::new();
    let early = restarted.authenticate("node", "node-secret").unwrap();
    let mut records = Vec::new();
    fixture.image.to_records(|record| records.push(record));
    records.into_iter().for_each(|record| restarted.commit(record));
    assert!(!restarted.serves(&early), "the session started before the metadata was loaded");
    assert!(restarted.authenticate("node", "node-secret").is_none());
}

/// Comparing nodes or repeating a request must not reveal which users exist. Decoys must not depend on a password.
#[test]
fn all_nodes_send_the_same_decoys() {
    let mut nodes = [Fixture::new(), Fixture::new()];
    let challenges =
        |nodes: &[Fixture; 2], user| nodes.each_ref().map(|node| node.challenge_for(user));
    let [first, other] = challenges(&nodes, "nobody");
    assert_ne!(first, other, "the nodes share only their config so far");
    for node in &mut nodes {
        let log_dirs = vec![Uuid::from_bytes([7; 16])];
        let broker = BrokerRegistration { id: BrokerId(1), log_dirs, ..Default::default() };
        node.commit(MetadataRecord::RegisterBroker(broker));
        node.set_password_of("alice", "1", 8192);
        node.set_password_of("bob", "1", 4096);
    }
    for user in ["nobody", "node"] {
        let [first, other] = challenges(&nodes, user);
        assert_eq!((&first, &first), (&other, &nodes[0].challenge_for(user)));
    }
    let iterations = |number: i32| {
        let challenge = nodes[0].challenge_for(&number.to_string());
        challenge.split_once(",i=").unwrap().1.to_owned()
    };
    let seen: BTreeSet<String> = (0..50).map(iterations).collect();
    assert_eq!(seen, ["4096", "8192"].map(str::to_owned).into());
}

#[test]
fn decoys_imitate_the_shapes_of_real_users() {
    let mut fixture = Fixture::new();
    fixture.set_salted_password("alice", "1", 4096, b"1a2b3c4d5e6f7g8h9i0jklmno");
    let challenges = |fixture: &Fixture| {
        let challenge = (0..60).map(|number| fixture.challenge_for(&format!("ghost-{number}")));
        challenge.collect::<Vec<String>>()
    };
    let shape = |challenge: &String| {
        let (salt, iterations) = challenge.strip_prefix("s=").unwrap().split_once(",i=").unwrap();
        (BASE64_STANDARD.decode(salt).unwrap().len(), iterations.to_owned())
    };
    let before = challenges(&fixture);
    assert!(
        before.iter().all(|challenge| (22..=26).contains(&shape(challenge).0)),
        "the salt length of Kafka's tools"
    );
    fixture.set_salted_password("bob", "1", 9000, &[7; 64]);
    let after = challenges(&fixture);
    let changed: Vec<_> =
        before.iter().zip(&after).filter(|(first, other)| first != other).collect();
    assert!((1..60).contains(&changed.len()));
    // Every decoy that changed now has the shape of bob's credential.
    assert!(changed.iter().all(|(_, challenge)| shape(challenge) == (64, "9000".to_owned())));
}

#[test]
fn token_authenticates_as_owner_until_expired_or_removed() {
    let mut fixture = Fixture::new();
    let secret = fixture.create_token("lasting", 2 * NOW_MS);
    let expired = fixture.create_token("over", NOW_MS - 1);
    let holder = fixture.use_token("lasting", &secret).unwrap();
    assert_eq!(holder.principal().to_string(), "User:alice");
    assert!(holder.uses_delegation_token());
    assert!(fixture.serves(&holder));
    assert!(fixture.use_token("lasting", &expired).is_none());
    assert!(fixture.use_token("unknown", &secret).is_none());
    // Tokens and passwords are not interchangeable.
    assert!(fixture.authenticate("lasting", &secret).is_none());
    fixture.set_password("bob", "1");
    assert!(fixture.use_token("bob", "1").is_none());
    assert!(!fixture.authenticate("bob", "1").unwrap().uses_delegation_token());

    assert!(fixture.use_token("over", &expired).is_none());
    // The owner shortens the token's expiry.
    fixture.create_token("lasting", NOW_MS - 1);
    assert!(!fixture.serves(&holder));
    fixture.create_token("lasting", 2 * NOW_MS);
    assert!(fixture.serves(&holder));
    fixture.commit(MetadataRecord::RemoveDelegationToken { token_id: "lasting".into() });
    assert!(!fixture.serves(&holder));
    assert!(fixture.use_token("lasting", &secret).is_none());
}

#[tokio::test]
async fn a_known_http_password_ends_with_its_credential() {
    let mut fixture = Fixture::new();
    fixture.set_password("alice", "a:b");
    let authenticator = fixture.authenticator.clone();
    let ConnectionInfo { listener: name, kind, protocol, peer, .. } = fixture.connect();
    let methods = [(ListenerInfo { name, kind, protocol }, SaslMechanism::ScramSha256)];
    let login = async |credentials: &str| {
        let header = format!("Basic {}", BASE64_STANDARD.encode(credentials));
        let result = authenticator.http_login(header.as_bytes(), &methods, peer, NOW_MS).await;
        result.map(|client| client.principal().clone())
    };
    assert_eq!(login("bob:b").await, Err(http::HttpLoginError::Transient));
    authenticator.set_caught_up();
    assert_eq!(login("alice:a:b").await, Ok(Principal::user("alice")));
    assert_eq!(login("alice:a").await, Err(http::HttpLoginError::Invalid));
    {
        // While this address has no turn, only the known password is accepted.
        let client = fixture.connect();
        let _turn = authenticator.wait_for_turn(&client, SaslMechanism::ScramSha256, "", &[]).await;
        assert_eq!(login("alice:a:b").await, Ok(Principal::user("alice")));
        let limit = std::time::Duration::from_millis(1);
        assert!(tokio::time::timeout(limit, login("alice:guess")).await.is_err());
        assert_eq!(authenticator.failures.take_for_user("alice").len(), 1);
    }
    fixture.set_password("alice", "new");
    assert_eq!(login("alice:a:b").await, Err(http::HttpLoginError::Invalid));
    assert_eq!(login("alice:new").await, Ok(Principal::user("alice")));
    fixture.remove("alice");
    assert_eq!(login("alice:new").await, Err(http::HttpLoginError::Invalid));
}
