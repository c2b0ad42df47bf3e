//! The connections of followers follow the dynamic configs of their broker, and tolerate slow handshakes.

use protocol_codec::messages::describe_configs::{DescribeConfigsResource, Request};
use protocol_codec::records::BatchBuilder;
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::configs::{self, BROKER};
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::relay::Relay;
use tests::secured::Secured;
use tests::topics::{create_topic, create_topic_on};

use super::produce;

const FETCHERS: &str = "num.replica.fetchers";

#[test]
fn followers_open_as_many_connections_as_configured() {
    const METRIC: &str = "kafka_server_socket_server_metrics_connection_count{";
    let mut cluster = Cluster::new(&[(FETCHERS, "1")]);
    let http = format!("127.0.0.1:{}", free_port());
    cluster.configure(1, "barnabas.http.listeners", &format!("http://{http}"));
    cluster.start_all();
    let client = &mut Client::connect(&cluster.bootstrap_of(1));
    let _ = create_topic(client, "t", 240, &[]);
    let connections = || -> f64 {
        let text = scrape(&http);
        let line = text.lines().find(|line| line.starts_with(METRIC) && line.contains("PLAINTEXT"));
        line.unwrap().rsplit(' ').next().unwrap().parse().unwrap()
    };
    assert!(connections() < 12.0);
    // The count can at most be doubled at a time.
    for count in ["2", "4", "8"] {
        configs::set_for_all_brokers(client, FETCHERS, count);
    }
    wait_until("both followers use more connections", || (connections() >= 12.0).then_some(()));

    create_topic_on(client, "followed", &[2, 1]);
    let leader = &mut Client::connect(&cluster.bootstrap_of(2));
    wait_until("the leader has a record", || {
        (produce(leader, "followed", BatchBuilder::new(), &[0; 1000]).error_code == 0).then_some(())
    });
    wait_until("the follower counts its work", || {
        let text = scrape(&http);
        let bytes = value(&text, "barnabas_replica_fetcher_bytes_total")?;
        let seconds = value(&text, "barnabas_replica_fetcher_busy_seconds_total")?;
        (bytes > 1000.0 && seconds > 0.0).then_some(())
    });
}

/// The machine must have more than 2 GiB of memory.
#[test]
fn a_node_with_more_cores_has_more_fetchers_and_counts_the_requests_of_all_threads() {
    let http = format!("127.0.0.1:{}", free_port());
    let node = Node::new().with("barnabas.http.listeners", &format!("http://{http}"));
    let node = node.run_by(&["env", "TOKIO_WORKER_THREADS=8"]);
    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    let fetchers = |client: &mut Client| {
        let resource = DescribeConfigsResource {
            resource_type: BROKER,
            resource_name: "1".into(),
            configuration_keys: Some(vec![FETCHERS.into()]),
        };
        let response = client.call(4, &Request { resources: vec![resource], ..Request::default() });
        response.results[0].configs[0].value.as_deref().map(str::to_owned)
    };
    assert_eq!(fetchers(client).as_deref(), Some("2"));
    configs::set_for_all_brokers(client, FETCHERS, "1");
    wait_until("the config wins", || (fetchers(client).as_deref() == Some("1")).then_some(()));

    let _ = create_topic(client, "t", 1, &[]);
    std::thread::scope(|scope| {
        for _ in 0..8 {
            let mut client = Client::connect(&broker.bootstrap());
            scope.spawn(move || {
                assert_eq!(produce(&mut client, "t", BatchBuilder::new(), b"value").error_code, 0);
            });
        }
    });
    let records = "kafka_server_brokertopicmetrics_messagesin_total{topic=\"t\"}";
    assert_eq!(value(&scrape(&http), records), Some(8.0));
    broker.stop();
}

#[test]
fn a_follower_authenticates_with_its_changed_credentials() {
    const KEY: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
    let jaas = |password: &str| {
        format!(
            "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"node\" \
             password=\"{password}\" user_node=\"node-secret\" user_admin=\"admin-secret\";"
        )
    };
    let secured = Secured::new("SASL_PLAINTEXT");
    let mut cluster = secured.cluster();
    cluster.configure(2, KEY, &jaas("outdated"));
    cluster.start_all();
    let [mut leader, mut follower] =
        [1, 2].map(|id| Client::connect_as(&secured.admin(), &cluster.bootstrap_of(id)));
    create_topic_on(&mut leader, "t", &[1, 2]);
    let _ = cluster.broker(1).process().wait_for_line("Failed authentication");
    configs::set(&mut follower, (BROKER, "2"), &[(KEY, &jaas("node-secret"))]);
    wait_until("the follower has a record", || {
        (produce(&mut leader, "t", BatchBuilder::new(), b"value").error_code == 0).then_some(())
    });
}

/// TLS and SASL need several round trips, which together exceed the time after which a peer counts as lost.
#[test]
fn a_follower_connects_to_a_leader_with_slow_handshakes() {
    let secured = Secured::new("SASL_SSL");
    let mut cluster = secured.cluster();
    let relay = Relay::start(cluster.bootstrap_of(1));
    relay.set_round_trip(std::time::Duration::from_millis(150));
    cluster.configure(1, "advertised.listeners", &format!("SASL_SSL://{}", relay.address()));
    cluster.start_all();
    cluster.wait_until_healthy();
    let mut leader = Client::connect_as(&secured.admin(), &cluster.bootstrap_of(1));
    create_topic_on(&mut leader, "t", &[1, 2]);
    wait_until("the follower has a record", || {
        (produce(&mut leader, "t", BatchBuilder::new(), b"value").error_code == 0).then_some(())
    });
}
