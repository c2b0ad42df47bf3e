//! DescribeLoad, which feeds the charts of the web console. `web_console/outage.rs` covers the sum over a cluster.

use protocol_codec::ApiKey;
use protocol_codec::messages::describe_load::{Request, Response};
use protocol_codec::messages::{api_versions, create_acls, delete_groups};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::secured::Secured;
use tests::topics::create_topic;

use crate::commands::run_cli;
use crate::web_console::{commit, produce};

pub(super) const REQUEST: Request = Request {
    include_samples: true,
    max_topics: 10,
    max_groups: 10,
    include_limits: true,
    include_clients: true,
    partitions_of: Vec::new(),
    samples_of_topic: None,
    samples_of_group: None,
    producers_of: None,
};

/// Kafka's codes for resource types.
pub(super) const TOPIC: i8 = 2;
pub(super) const GROUP: i8 = 3;
const CLUSTER: i8 = 4;

pub(super) fn allow_describe(
    user: &str,
    resource_type: i8,
    name: &str,
) -> create_acls::AclCreation {
    create_acls::AclCreation {
        resource_type,
        resource_name: name.into(),
        principal: format!("User:{user}").as_str().into(),
        host: "*".into(),
        operation: 8,
        permission_type: 3,
        ..Default::default()
    }
}

fn topics(response: &Response) -> Vec<&str> {
    response.topics.iter().map(|topic| &*topic.name).collect()
}

fn lags(response: &Response) -> Vec<(&str, i64)> {
    response.groups.iter().map(|group| (&*group.group_id, group.lag)).collect()
}

#[test]
fn omits_figures_that_acls_hide() {
    let secured = Secured::new("SASL_PLAINTEXT").with_authorizer();
    let node = secured.node().with("barnabas.http.listeners", "http://127.0.0.1:0");
    let broker = node.start();
    let connect = |user| Client::connect_as(&secured.access(user), &broker.bootstrap());
    let [mut admin, mut alice, mut bob] = ["admin", "alice", "bob"].map(connect);
    let creations = vec![
        allow_describe("alice", TOPIC, "orders"),
        allow_describe("alice", TOPIC, "public"),
        allow_describe("alice", GROUP, "billing"),
        allow_describe("bob", CLUSTER, "kafka-cluster"),
        allow_describe("bob", GROUP, "billing"),
    ];
    let created = admin.call(3, &create_acls::Request { creations });
    assert!(created.results.iter().all(|result| result.error_code == 0), "{created:?}");
    for topic in ["orders", "public", "secret"] {
        let _ = create_topic(&mut admin, topic, 1, &[]);
    }
    produce(&mut admin, "orders", &["a", "b", "c"]);
    commit(&mut admin, "billing", 1);
    commit(&mut admin, "audit", 0);

    // The traffic continues, so every later sample also has both topics.
    let (all, of_alice, of_bob) = wait_until("a sample has both topics and groups", || {
        produce(&mut admin, "public", &["d"]);
        produce(&mut admin, "secret", &["e"]);
        let [all, of_alice, of_bob] =
            [&mut admin, &mut alice, &mut bob].map(|client| client.call(0, &REQUEST));
        let has_topics = ["public", "secret"].iter().all(|name| topics(&all).contains(name));
        // The lag is measured separately, and enters the next sample.
        let has_lag = all.samples.iter().flatten().last().is_some_and(|sample| sample.lag == 5);
        (has_topics && has_lag && all.groups.len() == 2).then_some((all, of_alice, of_bob))
    });
    let sample = all.samples.as_ref().unwrap().last().unwrap();
    assert!(sample.records_in > 0.0 && sample.produce_p99_us > 0, "{sample:?}");
    assert_eq!(lags(&all), [("audit", 3), ("billing", 2)]);

    let visible = topics(&of_alice);
    assert!(visible.contains(&"public") && !visible.contains(&"secret"), "{visible:?}");
    assert_eq!(lags(&of_alice), [("billing", 2)]);
    assert_eq!(of_alice.samples, None);
    assert_eq!(of_alice.limits, None);
    assert!(of_bob.limits.is_some());
    assert!(of_alice.clients.is_none() && of_bob.clients.is_some());
    let partitions_of = ["public", "secret", "public"].map(Into::into).to_vec();
    let partitions = alice.call(0, &Request { partitions_of, ..Default::default() }).partitions;
    assert_eq!(partitions.iter().map(|load| &*load.topic).collect::<Vec<_>>(), ["public"]);

    // The lag of a visible group on a hidden topic is hidden too.
    assert!(of_bob.topics.is_empty() && of_bob.groups.is_empty(), "{of_bob:?}");
    let samples = of_bob.samples.unwrap();
    assert!(!samples.is_empty() && samples.iter().all(|sample| sample.lag == -1), "{samples:?}");
    check_histories_and_producers([admin, alice, bob]);
    broker.stop();
}

fn check_histories_and_producers(mut users: [Client; 3]) {
    let mut call = |request: Request| users.each_mut().map(|user| user.call(0, &request));
    let mut of_group = |name: &str| {
        let responses = call(Request { samples_of_group: Some(name.into()), ..Default::default() });
        responses.map(|it| it.samples.map(|samples| samples.last().unwrap().lag))
    };
    assert_eq!(of_group("billing"), [Some(2), Some(2), None]);
    assert_eq!(of_group("audit"), [Some(3), None, None]);
    for (topic, expected) in [("public", [true, true, false]), ("secret", [true, false, false])] {
        let name = Some(topic.into());
        let responses = call(Request {
            samples_of_topic: name.clone(),
            producers_of: name,
            ..Default::default()
        });
        let has_traffic = |it: &Response| it.samples.iter().flatten().any(|it| it.bytes_in > 0.0);
        assert_eq!(responses.each_ref().map(has_traffic), expected);
        assert_eq!(responses.map(|it| it.producers.is_some()), [true, false, false]);
    }
}

#[test]
fn a_recreated_topic_does_not_inherit_the_history() {
    let node = Node::new().with("barnabas.http.listeners", "http://127.0.0.1:0");
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let request = Request { samples_of_topic: Some("orders".into()), ..Default::default() };
    let is_empty = |client: &mut Client| client.call(0, &request).samples.unwrap().is_empty();
    let _ = create_topic(&mut client, "orders", 1, &[]);
    produce(&mut client, "orders", &["a"]);
    wait_until("the topic has a history", || (!is_empty(&mut client)).then_some(()));
    let _ = run_cli(&broker.bootstrap(), "topic delete orders --yes").ok();
    let _ = create_topic(&mut client, "orders", 1, &[]);
    wait_until("the history is gone", || is_empty(&mut client).then_some(()));
    broker.stop();
}

#[test]
fn names_the_producers_of_each_topic() {
    let node = Node::new();
    let broker = node.start();
    let connect = |client_id| Client::connect(&broker.bootstrap()).named(client_id);
    let mut client = connect("shop");
    for topic in ["orders", "other"] {
        let _ = create_topic(&mut client, topic, 1, &[]);
    }
    produce(&mut client, "orders", &["a", "b"]);
    // A proxy sends the requests of several clients on one connection.
    let mut client = client.named("proxied");
    produce(&mut client, "orders", &["c"]);
    produce(&mut connect("disconnected"), "orders", &["d"]);
    produce(&mut connect("unrelated"), "other", &["e"]);
    let request = Request { producers_of: Some("orders".into()), ..Default::default() };
    let producers = client.call(0, &request).producers.unwrap();
    let ids: Vec<_> = producers.iter().filter_map(|it| it.client_id.as_deref()).collect();
    assert_eq!(ids, ["disconnected", "proxied", "shop"]);
    let shop = &producers[2];
    assert_eq!(shop.principal.as_deref(), Some("User:ANONYMOUS"));
    assert_eq!(shop.address.as_deref(), Some("127.0.0.1"));
    assert!(shop.records_in > producers[1].records_in && shop.last_write_ms > 0, "{producers:?}");
    broker.stop();
}

#[test]
fn failed_probes_of_the_tools_are_not_client_errors() {
    let node = Node::new();
    let broker = node.start();
    for client_id in ["app", "barnabas-cli", "barnabas-console"] {
        let mut client = Client::connect(&broker.bootstrap()).named(client_id);
        let groups_names = vec!["missing".into()];
        let response = client.call(2, &delete_groups::Request { groups_names });
        assert_ne!(response.results[0].error_code, 0);
    }
    let clients = Client::connect(&broker.bootstrap()).call(0, &REQUEST).clients.unwrap();
    let failing = clients.iter().filter(|it| it.errors > 0.0 || it.last_error != 0);
    assert_eq!(failing.map(|it| it.client_id.as_deref()).collect::<Vec<_>>(), [Some("app")]);
    broker.stop();
}

#[test]
fn is_not_advertised_to_kafka_clients_and_needs_an_http_listener() {
    let node = Node::new().with("barnabas.http.listeners", "");
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let advertised = client.call(2, &api_versions::Request::default()).api_keys;
    assert!(advertised.iter().all(|api| api.api_key != ApiKey::DescribeLoad.code()));
    assert!(!client.call(0, &REQUEST).is_sampling);
    broker.stop();
}
