//! Tests of SCRAM users and delegation tokens that change while clients are connected.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_common::scram::ScramKeys;
use broker_config::{BrokerConfig, Sources};
use controller::image::brokers::BrokerRegistration;
use controller::image::security::{DelegationToken, ScramCredential};
use controller::{LogPosition, MetadataRecord, apply};
use protocol_codec::Uuid;

use super::scram_users::ITERATIONS;
use super::*;
use crate::context::ListenerInfo;
use crate::delegation_tokens::TokenSecret;
use crate::sasl::scram::ScramClient;

const MECHANISM: ScramMechanism = ScramMechanism::Sha256;

const NOW_MS: i64 = 1000;

/// An authenticator whose node user is `node`, and its metadata.
struct World {
    authenticator: Arc<Authenticator>,
    image: Arc<MetadataImage>,
    config: SaslConfig,
}

impl World {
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
        self.authenticator.follow(&delta, &image, &self.config);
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
        let (user, mechanism) = (user.into(), MECHANISM.code());
        self.commit(MetadataRecord::RemoveUserScramCredential { user, mechanism });
    }

    fn connect(&self) -> ConnectionInfo {
        let at = ListenerInfo {
            name: "SASL_PLAINTEXT".into(),
            kind: crate::context::ListenerKind::Broker,
            protocol: broker_config::SecurityProtocol::SaslPlaintext,
        };
        ConnectionInfo::new(1, &at, ([127, 0, 0, 1], 1).into())
    }

    /// Creates a token owned by alice and returns its secret.
    fn make_token(&mut self, id: &str, expiration_timestamp_ms: i64) -> String {
        self.commit(MetadataRecord::DelegationToken(DelegationToken {
            token_id: id.into(),
            owner: "User:alice".into(),
            requester: "User:alice".into(),
            renewers: Vec::new(),
            issue_timestamp_ms: 0,
            max_timestamp_ms: 100_000,
            expiration_timestamp_ms,
        }));
        BASE64_STANDARD.encode(TokenSecret::of_sasl(&self.config).unwrap().hmac(id))
    }

    /// Returns `None` if authentication fails.
    fn log_in(&self, user: &str, password: &str) -> Option<ConnectionInfo> {
        let client = self.converse(&ScramClient::new(MECHANISM, user, password, "abc"))?;
        assert_eq!(&*client.principal().name, user);
        Some(client)
    }

    fn show_token(&self, id: &str, secret: &str) -> Option<ConnectionInfo> {
        self.converse(&ScramClient::new(MECHANISM, id, secret, "abc").by_token())
    }

    fn converse(&self, scram: &ScramClient) -> Option<ConnectionInfo> {
        let client = self.connect();
        self.authenticator.begin(&client, MECHANISM.name(), Framing::Requests).unwrap();
        let now = Now { instant: Instant::now(), wall_ms: NOW_MS };
        let step = |message: &[u8]| self.authenticator.step(&client, message, now).unwrap();
        let (proof, expected) = scram.answer(&step(&scram.first()).ok()?.answer).unwrap();
        let answer = step(&proof).ok()?.answer;
        assert!(expected.is(&answer));
        Some(client)
    }

    /// Returns the salt and iteration count that the server sends for this username.
    fn asks(&self, user: &str) -> String {
        let client = self.connect();
        self.authenticator.begin(&client, MECHANISM.name(), Framing::Requests).unwrap();
        let now = Now { instant: Instant::now(), wall_ms: NOW_MS };
        let first = ScramClient::new(MECHANISM, user, "", "abc").first();
        let answer = self.authenticator.step(&client, &first, now).unwrap().unwrap().answer;
        let answer = String::from_utf8(answer).unwrap();
        answer.split_once(',').unwrap().1.to_owned()
    }

    fn serves(&self, client: &ConnectionInfo) -> bool {
        self.authenticator.admit(client.exchange().unwrap(), &[0, 0], || NOW_MS).is_ok()
    }
}

#[test]
fn a_user_is_gone_with_his_next_request_and_a_changed_password_is_no_removal() {
    let mut world = World::new();
    assert!(world.log_in("alice", "1").is_none());
    world.set_password("alice", "1");
    world.set_password("bob", "1");
    let (alice, bob) = (world.log_in("alice", "1").unwrap(), world.log_in("bob", "1").unwrap());
    world.set_password("alice", "2");
    assert!(world.serves(&alice));
    assert!(world.log_in("alice", "1").is_none());
    assert!(world.authenticator.confirm(&alice, || NOW_MS).is_ok());
    world.remove("alice");
    assert!(
        world.authenticator.confirm(&alice, || NOW_MS).is_err(),
        "a delayed request must fail too"
    );
    // Recreating the user before the next request does not restore the old session.
    world.set_password("alice", "3");
    assert!(!world.serves(&alice));
    assert!(world.serves(&bob));
    assert!(world.log_in("alice", "3").is_some());
}

#[test]
fn the_nodes_own_user_gets_in_until_the_metadata_knows_better() {
    let mut world = World::new();
    assert!(world.log_in("node", "node-secret").is_some());
    assert!(world.log_in("node", "wrong").is_none());
    world.set_password("node", "another");
    assert!(world.log_in("node", "node-secret").is_none());
    assert!(world.log_in("node", "another").is_some());
}

#[test]
fn a_node_whose_user_was_removed_does_not_get_in_by_its_settings() {
    let mut world = World::new();
    world.set_password("alice", "1");
    let early = world.log_in("node", "node-secret").unwrap();
    world.set_password("node", "another");
    assert!(world.serves(&early));
    world.remove("node");
    assert!(!world.serves(&early));
    assert!(world.log_in("node", "node-secret").is_none());
    // The same holds after a restart from a snapshot.
    let mut again = World::new();
    let early = again.log_in("node", "node-secret").unwrap();
    let mut records = Vec::new();
    world.image.to_records(|record| records.push(record));
    records.into_iter().for_each(|record| again.commit(record));
    assert!(!again.serves(&early), "the session started before the metadata was loaded");
    assert!(again.log_in("node", "node-secret").is_none());
}

/// Comparing nodes or repeating a request must not reveal which users exist. Decoys must not depend on a password.
#[test]
fn names_that_nobody_has_are_asked_alike_by_all_nodes() {
    let mut nodes = [World::new(), World::new()];
    let asked = |nodes: &[World; 2], user| nodes.each_ref().map(|node| node.asks(user));
    let [one, other] = asked(&nodes, "nobody");
    assert_ne!(one, other, "the nodes share only their config so far");
    for node in &mut nodes {
        let log_dirs = vec![Uuid::from_bytes([7; 16])];
        let broker = BrokerRegistration { id: 1, log_dirs, ..Default::default() };
        node.commit(MetadataRecord::RegisterBroker(broker));
        node.set_password_of("alice", "1", 8192);
        node.set_password_of("bob", "1", 4096);
    }
    for user in ["nobody", "node"] {
        let [one, other] = asked(&nodes, user);
        assert_eq!((&one, &one), (&other, &nodes[0].asks(user)));
    }
    let iterations = |number: i32| {
        let asked = nodes[0].asks(&number.to_string());
        asked.split_once(",i=").unwrap().1.to_owned()
    };
    let seen: BTreeSet<String> = (0..50).map(iterations).collect();
    assert_eq!(seen, ["4096", "8192"].map(str::to_owned).into());
}

#[test]
fn names_that_nobody_has_look_like_those_of_users_also_when_another_comes() {
    let mut world = World::new();
    world.set_salted_password("alice", "1", 4096, b"1a2b3c4d5e6f7g8h9i0jklmno");
    let ask = |world: &World| {
        let asked = (0..60).map(|number| world.asks(&format!("ghost-{number}")));
        asked.collect::<Vec<String>>()
    };
    let look = |asked: &String| {
        let (salt, iterations) = asked.strip_prefix("s=").unwrap().split_once(",i=").unwrap();
        (BASE64_STANDARD.decode(salt).unwrap().len(), iterations.to_owned())
    };
    let before = ask(&world);
    assert!(
        before.iter().all(|asked| (22..=26).contains(&look(asked).0)),
        "the salt length of Kafka's tools"
    );
    world.set_salted_password("bob", "1", 9000, &[7; 64]);
    let after = ask(&world);
    let changed: Vec<_> = before.iter().zip(&after).filter(|(one, other)| one != other).collect();
    assert!((1..60).contains(&changed.len()));
    // Every decoy that changed now has the shape of bob's credential.
    assert!(changed.iter().all(|(_, asked)| look(asked) == (64, "9000".to_owned())));
}

#[test]
fn a_token_lets_in_as_its_owner_until_it_expires_or_is_removed() {
    let mut world = World::new();
    let secret = world.make_token("lasting", 2 * NOW_MS);
    let over = world.make_token("over", NOW_MS - 1);
    let holder = world.show_token("lasting", &secret).unwrap();
    assert_eq!(holder.principal().to_string(), "User:alice");
    assert!(holder.is_by_delegation_token());
    assert!(world.serves(&holder));
    assert!(world.show_token("lasting", &over).is_none());
    assert!(world.show_token("unknown", &secret).is_none());
    // Tokens and passwords are not interchangeable.
    assert!(world.log_in("lasting", &secret).is_none());
    world.set_password("bob", "1");
    assert!(world.show_token("bob", "1").is_none());
    assert!(!world.log_in("bob", "1").unwrap().is_by_delegation_token());

    assert!(world.show_token("over", &over).is_none());
    // The owner shortens the token's expiry.
    world.make_token("lasting", NOW_MS - 1);
    assert!(!world.serves(&holder));
    world.make_token("lasting", 2 * NOW_MS);
    assert!(world.serves(&holder));
    world.commit(MetadataRecord::RemoveDelegationToken { token_id: "lasting".into() });
    assert!(!world.serves(&holder));
    assert!(world.show_token("lasting", &secret).is_none());
}
