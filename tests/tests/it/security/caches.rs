//! Caches that clients fill are bounded in bytes, shared fairly between principals, and hold nothing for denied requests.

use protocol_codec::messages::create_acls::{self, AclCreation};
use protocol_codec::messages::{
    fetch, get_telemetry_subscriptions, metadata, share_acknowledge, share_fetch,
};
use protocol_codec::{ErrorCode, Uuid};
use tests::barnabas::Node;
use tests::client::Client;
use tests::coordinator::eventually;
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::secured::Secured;
use tests::topics::create_topic;

const TOPIC: i8 = 2;
const GROUP: i8 = 3;

/// A node with SASL, the authorizer and a metrics port.
struct Setup {
    secured: Secured,
    node: Node,
    metrics: String,
}

impl Setup {
    fn new(settings: &[(&str, &str)]) -> Self {
        let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
        let metrics = format!("127.0.0.1:{}", free_port());
        let node = secured
            .node()
            .with("barnabas.http.listeners", &format!("http://{metrics}"))
            .with("barnabas.http.metrics.public", "true");
        let node = settings.iter().fold(node, |node, (key, value)| node.with(key, value));
        Self { secured, node, metrics }
    }

    fn connect(&self, user: &str) -> Client {
        Client::connect_as(&self.secured.access(user), &self.node.bootstrap())
    }

    fn allow_read(&self, user: &str, resource_type: i8, name: &str) {
        let creations = vec![AclCreation {
            resource_type,
            resource_name: name.into(),
            resource_pattern_type: 3,
            principal: format!("User:{user}").into(),
            host: "*".into(),
            operation: 3,
            permission_type: 3,
        }];
        let response = self.connect("admin").call(3, &create_acls::Request { creations });
        assert_eq!(response.results[0].error_code, 0);
    }

    /// Creates a topic and waits until its partitions can be fetched.
    fn create_topic(&self, name: &str, partitions: i32) -> Uuid {
        let mut admin = self.connect("admin");
        let id = create_topic(&mut admin, name, partitions, &[]).topic_id;
        let request = fetch_request((0, -1), &[(name, partitions)]);
        let is_ready = |response| fetch_errors(&response).iter().all(|error| *error == 0);
        assert!(eventually(|| is_ready(admin.call(12, &request)).then_some(())).is_some());
        id
    }

    fn used(&self, limit: &str) -> f64 {
        let sample = format!("barnabas_limit_used{{limit=\"{limit}\"}}");
        value(&scrape(&self.metrics), &sample).expect("the metric is exported")
    }

    fn metric(&self, name: &str, cache: &str) -> f64 {
        let sample = format!("barnabas_cache_{name}{{cache=\"{cache}\"}}");
        value(&scrape(&self.metrics), &sample).expect("the metric is exported")
    }
}

/// Returns a request for the first partitions of each topic.
fn fetch_request(
    (session_id, session_epoch): (i32, i32),
    topics: &[(&str, i32)],
) -> fetch::Request {
    let topics = topics.iter().map(|(name, count)| fetch::FetchTopic {
        topic: (*name).into(),
        partitions: (0..*count)
            .map(|partition| fetch::FetchPartition { partition, ..Default::default() })
            .collect(),
        ..Default::default()
    });
    fetch::Request { session_id, session_epoch, topics: topics.collect(), ..Default::default() }
}

fn fetch_errors(response: &fetch::Response) -> Vec<i16> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| partition.error_code).collect()
}

/// Returns the ID of a new fetch session, or 0 if the broker does not create one.
fn open(client: &mut Client, topics: &[(&str, i32)]) -> i32 {
    client.call(12, &fetch_request((0, 0), topics)).session_id
}

/// Sends an incremental fetch without changes and returns its top-level error code.
fn resume(client: &mut Client, id: i32, epoch: i32) -> i16 {
    client.call(12, &fetch_request((id, epoch), &[])).error_code
}

#[test]
fn denied_and_excess_unknown_partitions_get_no_fetch_session() {
    let setup = Setup::new(&[]);
    let broker = setup.node.start();
    let _ = setup.create_topic("first", 1);
    let _ = setup.create_topic("second", 1);
    let mut alice = setup.connect("alice");
    let denied = ErrorCode::TopicAuthorizationFailed.code();

    let long_name = "x".repeat(32_000);
    let response = alice.call(12, &fetch_request((0, 0), &[(&*long_name, 1), ("first", 1)]));
    assert_eq!((response.session_id, fetch_errors(&response)), (0, vec![denied; 2]));
    let mut admin = setup.connect("admin");
    assert_eq!(open(&mut admin, &[("first", 1), (&*long_name, 1)]), 0, "an invalid name");
    assert_eq!(open(&mut admin, &[("missing", 1_001)]), 0, "too many unknown partitions");
    let mut by_id = fetch_request((0, 0), &[("", 1)]);
    by_id.topics[0].topic_id = Uuid::from_bytes([7; 16]);
    assert_eq!(alice.call(13, &by_id).session_id, 0, "alice may read no topic");
    assert_eq!(setup.used("fetch_sessions_bytes"), 0.0);

    setup.allow_read("alice", TOPIC, "first");
    let id = open(&mut alice, &[("first", 1)]);
    assert_ne!(id, 0);
    let response = alice.call(12, &fetch_request((id, 1), &[("second", 1)]));
    assert_eq!(fetch_errors(&response), [denied]);
    assert_eq!(setup.used("fetch_sessions_bytes"), 0.0);
    assert_eq!(resume(&mut alice, id, 2), ErrorCode::FetchSessionIdNotFound.code());

    setup.allow_read("alice", TOPIC, "second");
    assert_ne!(open(&mut alice, &[("first", 1), ("second", 1)]), 0);
    broker.stop();
}

#[test]
fn a_fetch_session_keeps_a_partition_that_does_not_exist_yet() {
    let setup = Setup::new(&[]);
    let broker = setup.node.start();
    setup.allow_read("alice", TOPIC, "later");
    let mut alice = setup.connect("alice");
    let id = open(&mut alice, &[("later", 1)]);
    let mut errors = |epoch| fetch_errors(&alice.call(12, &fetch_request((id, epoch), &[])));
    assert_eq!(errors(1), [ErrorCode::UnknownTopicOrPartition.code()]);
    let _ = setup.create_topic("later", 1);
    assert_eq!(errors(2), [0]);
    broker.stop();
}

#[test]
fn fetch_sessions_are_bounded_in_bytes_and_shared_fairly() {
    let mut setup = Setup::new(&[("barnabas.session.cache.max.bytes", "40000")]);
    let broker = setup.node.start();
    let topics = [("topic", 10)];
    let _ = setup.create_topic("topic", 10);
    setup.allow_read("*", TOPIC, "topic");
    let [mut alice, mut bob] = ["alice", "bob"].map(|user| setup.connect(user));
    let fill = |client: &mut Client| -> Vec<i32> {
        (0..100).map(|_| open(client, &topics)).take_while(|id| *id != 0).collect()
    };

    let capacity = fill(&mut alice).len();
    assert!((8..20).contains(&capacity), "{capacity} sessions fit");
    let bob_sessions = fill(&mut bob);
    assert_eq!(bob_sessions.len(), capacity / 2);
    assert!(fill(&mut alice).is_empty());
    assert!(bob_sessions.iter().all(|id| resume(&mut bob, *id, 1) == 0));
    assert!(setup.used("fetch_sessions_bytes") <= 40_000.0);
    assert_eq!(setup.metric("evictions_total", "fetch_sessions"), bob_sessions.len() as f64);
    broker.stop();

    setup.node.set("barnabas.session.cache.max.bytes", "80000");
    let broker = setup.node.start();
    assert!(fill(&mut setup.connect("alice")).len() >= 2 * capacity);
    broker.stop();
}

#[test]
fn a_fetch_session_belongs_to_its_principal_and_followers_always_get_one() {
    let setup = Setup::new(&[("max.incremental.fetch.session.cache.slots", "2")]);
    let broker = setup.node.start();
    let [mut alice, mut bob, mut node] = ["alice", "bob", "node"].map(|user| setup.connect(user));
    let id = open(&mut alice, &[]);
    assert_ne!(open(&mut alice, &[]), 0);
    assert_eq!(open(&mut alice, &[]), 0);

    // No API returns the broker epoch, which is a small offset in the metadata log.
    let replica_id = node.call(12, &metadata::Request::default()).brokers[0].node_id;
    let follow = |client: &mut Client, replica_epoch| {
        let replica_state = fetch::ReplicaState { replica_id, replica_epoch };
        client.call(17, &fetch::Request { replica_state, ..fetch_request((0, 0), &[]) }).session_id
    };
    assert_eq!(resume(&mut bob, id, 1), ErrorCode::FetchSessionIdNotFound.code());
    assert_eq!(resume(&mut bob, id, -1), 0);
    assert_eq!(resume(&mut alice, id, 1), 0, "bob has not closed the session");

    assert_ne!(open(&mut bob, &[]), 0, "bob takes one of alice's two slots");
    let epoch = (0..200).find(|epoch| follow(&mut node, *epoch) != 0);
    let epoch = epoch.expect("the follower gets a session");
    assert!((0..5).all(|_| follow(&mut node, epoch) != 0));
    assert_eq!(follow(&mut bob, epoch), 0, "bob lacks ClusterAction");
    assert_eq!(setup.used("fetch_sessions"), 2.0);
    broker.stop();
}

/// Sends a ShareFetch for partition 0 of each topic. Returns the top-level error and the errors of the partitions.
fn share(client: &mut Client, member: &str, epoch: i32, topics: &[Uuid]) -> (i16, Vec<i16>) {
    let topics = topics.iter().map(|topic_id| share_fetch::FetchTopic {
        topic_id: *topic_id,
        partitions: vec![share_fetch::FetchPartition::default()],
    });
    let request = share_fetch::Request {
        group_id: Some("group".into()),
        member_id: Some(member.into()),
        share_session_epoch: epoch,
        max_records: 1,
        topics: topics.collect(),
        ..Default::default()
    };
    let response = client.call(2, &request);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    (response.error_code, partitions.map(|partition| partition.error_code).collect())
}

#[test]
fn share_sessions_are_shared_fairly_and_belong_to_their_principal() {
    let setup =
        Setup::new(&[("group.share.max.size", "4"), ("group.share.max.share.sessions", "4")]);
    let broker = setup.node.start();
    setup.allow_read("*", GROUP, "group");
    let [mut alice, mut bob] = ["alice", "bob"].map(|user| setup.connect(user));
    let fill = |client: &mut Client, prefix: &str| {
        (0..10).take_while(|n| share(client, &format!("{prefix}{n}"), 0, &[]).0 == 0).count()
    };
    assert_eq!([fill(&mut alice, "a"), fill(&mut bob, "b"), fill(&mut alice, "c")], [4, 2, 0]);
    let not_found = ErrorCode::ShareSessionNotFound.code();
    assert_eq!(share(&mut alice, "a0", 1, &[]).0, not_found, "the oldest session is evicted");

    for epoch in [0, 1, -1] {
        assert_eq!(share(&mut alice, "b0", epoch, &[]).0, not_found, "epoch {epoch}");
    }
    for share_session_epoch in [1, -1] {
        let request = share_acknowledge::Request {
            group_id: Some("group".into()),
            member_id: Some("b0".into()),
            share_session_epoch,
            ..Default::default()
        };
        assert_eq!(alice.call(2, &request).error_code, not_found);
    }
    assert_eq!(share(&mut bob, "b0", 1, &[]).0, 0);
    broker.stop();
}

#[test]
fn denied_and_unknown_partitions_get_no_share_session() {
    let setup = Setup::new(&[]);
    let broker = setup.node.start();
    let topic = setup.create_topic("topic", 1);
    setup.allow_read("alice", GROUP, "group");
    let mut alice = setup.connect("alice");
    let not_found = ErrorCode::ShareSessionNotFound.code();
    for (topic, error) in
        [(topic, ErrorCode::TopicAuthorizationFailed), (Uuid::ONE, ErrorCode::UnknownTopicId)]
    {
        assert_eq!(share(&mut alice, "a", 0, &[topic]), (0, vec![error.code()]));
        assert_eq!(share(&mut alice, "a", 1, &[]).0, not_found);
        assert_eq!(share(&mut alice, "a", 0, &[]).0, 0);
        assert_eq!(share(&mut alice, "a", 1, &[topic]), (0, vec![error.code()]));
        assert_eq!(setup.used("share_sessions_bytes"), 0.0);
    }

    // The session must survive an unknown topic, or the client could not acknowledge the records of the other one.
    setup.allow_read("alice", TOPIC, "topic");
    assert_eq!(share(&mut alice, "a", 0, &[topic, Uuid::ONE]).0, 0);
    let (error, partitions) = share(&mut alice, "a", 1, &[]);
    assert_eq!(error, 0);
    assert!(partitions.contains(&ErrorCode::UnknownTopicId.code()), "{partitions:?}");

    // A waiting request would hold an uncharged copy of such a session.
    let request = share_fetch::Request {
        group_id: Some("group".into()),
        member_id: Some("a".into()),
        share_session_epoch: 2,
        max_records: -1,
        min_bytes: 1,
        max_wait_ms: i32::MAX,
        ..Default::default()
    };
    assert_eq!(alice.call(2, &request).error_code, 0);
    broker.stop();
}

#[test]
fn one_principal_cannot_take_all_memory_for_share_partitions() {
    let setup = Setup::new(&[("barnabas.session.cache.max.bytes", "8000")]);
    let broker = setup.node.start();
    let topics: Vec<Uuid> = (0..7).map(|n| setup.create_topic(&format!("topic-{n}"), 1)).collect();
    setup.allow_read("*", GROUP, "group");
    setup.allow_read("*", TOPIC, "*");
    let rejected = |client: &mut Client, member, topics| {
        let (_, errors) = share(client, member, 0, topics);
        errors.iter().filter(|error| **error == ErrorCode::ReplicaNotAvailable.code()).count()
    };
    let [mut alice, mut bob] = ["alice", "bob"].map(|user| setup.connect(user));
    assert_eq!(rejected(&mut alice, "a", &topics[..6]), 1);
    assert_eq!(rejected(&mut bob, "b", &topics[6..]), 0);
    let rejections = value(&scrape(&setup.metrics), "barnabas_share_partitions_rejections_total");
    assert!(rejections.is_some_and(|count| count >= 1.0), "{rejections:?}");
    drop((alice, bob));
    let used =
        || value(&scrape(&setup.metrics), r#"barnabas_limit_used{limit="share_partitions_bytes"}"#);
    assert!(eventually(|| (used() == Some(0.0)).then_some(())).is_some(), "{:?}", used());
    broker.stop();
}

#[test]
fn a_telemetry_instance_belongs_to_its_principal() {
    let setup = Setup::new(&[]);
    let broker = setup.node.start();
    let request = get_telemetry_subscriptions::Request { client_instance_id: Uuid::ONE };
    assert_eq!(setup.connect("alice").call(0, &request).error_code, 0);
    assert_eq!(setup.connect("bob").call(0, &request).error_code, ErrorCode::InvalidRequest.code());
    assert_eq!(setup.used("client_telemetry"), 1.0);
    broker.stop();
}
