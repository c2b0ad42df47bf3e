//! Dedicated controllers whose static configs differ from those of the brokers, and requests to controller listeners.
//!
//! The expected results are those of Kafka 4.4.0, except for the cases in docs/reference/compatibility.md.

use protocol_codec::ErrorCode;
use protocol_codec::messages::{
    create_acls, delete_topics, describe_cluster, describe_configs, describe_quorum,
    incremental_alter_configs as alter, metadata,
};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::configs::BROKER;
use tests::coordinator::{GROUP_KEY_TYPE, wait_for_coordinator};
use tests::dedicated::DedicatedCluster;
use tests::kafka::StoppedKafka;
use tests::tool::run;
use tests::topics::create_topic;

use crate::differential::ACL_CONFIGS;

const FETCHERS: &str = "num.replica.fetchers";

/// Sets a config of a node through the listener at `address`, and returns the error code.
fn set(address: &str, node: &str, key: &str, value: &str) -> i16 {
    let config =
        alter::AlterableConfig { name: key.into(), config_operation: 0, value: Some(value.into()) };
    let resource = alter::AlterConfigsResource {
        resource_type: BROKER,
        resource_name: node.into(),
        configs: vec![config],
    };
    let request = alter::Request { resources: vec![resource], validate_only: false };
    Client::connect(address).call(1, &request).responses[0].error_code
}

fn wait_for_value(address: &str, node: &str, key: &str, value: &str) {
    let resource = describe_configs::DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: node.into(),
        configuration_keys: Some(vec![key.into()]),
    };
    let request = describe_configs::Request { resources: vec![resource], ..Default::default() };
    let mut client = Client::connect(address);
    wait_until(&format!("{key}={value} on node {node}"), || {
        let response = client.call(4, &request);
        (response.results[0].configs[0].value.as_deref() == Some(value)).then_some(())
    });
}

#[test]
fn a_broker_validates_changes_against_its_own_configs() {
    let overrides = ("max.connections.per.ip.overrides", "127.0.0.1:100");
    let cluster = DedicatedCluster::start(&[], &[(FETCHERS, "4"), overrides]);
    let broker = cluster.bootstrap();
    assert_eq!(set(&broker, "1", FETCHERS, "1"), ErrorCode::InvalidRequest.code());
    for (node, value) in [("", "5"), ("1", "6"), ("1", "12")] {
        assert_eq!(set(&broker, node, FETCHERS, value), 0, "{value}");
        wait_for_value(&broker, "1", FETCHERS, value);
    }
    // This value is valid only together with the broker's overrides.
    assert_eq!(set(&broker, "1", "max.connections.per.ip", "0"), 0);
}

#[test]
fn a_controller_alters_the_configs_of_any_node() {
    let cluster = DedicatedCluster::start(&[], &[(FETCHERS, "4")]);
    let controller = &cluster.controller;
    let broker = &cluster.bootstrap();
    for (address, node) in [(controller, "100"), (broker, "1")] {
        assert_eq!(set(controller, node, FETCHERS, "6"), 0, "{node}");
        wait_for_value(address, node, FETCHERS, "6");
    }
    assert_eq!(set(controller, "", FETCHERS, "6"), 0);
    assert_eq!(set(controller, "7", FETCHERS, "6"), ErrorCode::BrokerIdNotRegistered.code());
    let invalid = ErrorCode::InvalidRequest.code();
    assert_eq!(set(controller, "1", "log.retention.ms", "0"), invalid);
    assert_eq!(set(broker, "100", FETCHERS, "6"), invalid);
}

/// Creates a topic automatically unless it exists. Returns its partition count and replication factor.
fn shape(client: &mut Client, name: &str) -> (usize, usize) {
    let topic = metadata::MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let request = metadata::Request {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    wait_until("the topic exists", || {
        let partitions = client.call(12, &request).topics.remove(0).partitions;
        partitions.first().map(|first| (partitions.len(), first.replica_nodes.len()))
    })
}

#[test]
fn new_topics_get_the_defaults_of_the_controller() {
    let on_controller = [("num.partitions", "5"), ("default.replication.factor", "2")];
    let mut cluster = DedicatedCluster::start(&on_controller, &[]);
    let mut without_defaults = Client::connect(&cluster.bootstrap());
    cluster.add_broker(&[("num.partitions", "3")]);
    let mut with_default = Client::connect(&cluster.bootstrap());
    assert_eq!(shape(&mut without_defaults, "first"), (5, 2));
    assert_eq!(shape(&mut with_default, "second"), (3, 2));
    let created = create_topic(&mut with_default, "third", -1, &[]);
    assert_eq!((created.num_partitions, created.replication_factor), (5, 2));
}

#[test]
fn the_controller_can_disable_topic_deletion() {
    let cluster = DedicatedCluster::start(&[("delete.topic.enable", "false")], &[]);
    let mut client = Client::connect(&cluster.bootstrap());
    let _ = create_topic(&mut client, "kept", 1, &[]);
    let request = delete_topics::Request { topic_names: vec!["kept".into()], ..Default::default() };
    let code = client.call(5, &request).responses[0].error_code;
    assert_eq!(code, ErrorCode::TopicDeletionDisabled.code());
}

#[test]
fn a_broker_inherits_min_insync_replicas_from_the_controller() {
    let key = "min.insync.replicas";
    let mut cluster = DedicatedCluster::start(&[(key, "2")], &[]);
    wait_for_value(&cluster.bootstrap(), "1", key, "2");
    assert_eq!(set(&cluster.bootstrap(), "", key, "3"), 0);
    cluster.add_broker(&[]);
    wait_for_value(&cluster.bootstrap(), "2", key, "3");
}

/// Starts a cluster whose controller allows only `ClusterAction` on the cluster resource.
fn with_strict_controller(on_broker: &[(&str, &str)]) -> DedicatedCluster {
    let on_broker = [on_broker, &[("barnabas.allow.weaker.security", "true")]].concat();
    let cluster = DedicatedCluster::start(ACL_CONFIGS, &on_broker);
    assert_eq!(set(&cluster.bootstrap(), "", FETCHERS, "1"), 0);
    let allow_cluster_action = create_acls::AclCreation {
        resource_type: 4,
        resource_name: "kafka-cluster".into(),
        resource_pattern_type: 3,
        principal: "User:ANONYMOUS".into(),
        host: "*".into(),
        operation: 9,
        permission_type: 3,
    };
    let request = create_acls::Request { creations: vec![allow_cluster_action] };
    assert_eq!(Client::connect(&cluster.controller).call(3, &request).results[0].error_code, 0);
    cluster
}

#[test]
fn the_authorizer_of_the_controller_checks_admin_requests_to_a_broker() {
    let lenient = [ACL_CONFIGS, &[("super.users", "User:ANONYMOUS")]].concat();
    for on_broker in [Vec::new(), lenient] {
        let cluster = with_strict_controller(&on_broker);
        let denied = ErrorCode::ClusterAuthorizationFailed.code();
        wait_until("the broker denies the change", || {
            (set(&cluster.bootstrap(), "", FETCHERS, "1") == denied).then_some(())
        });
    }
}

#[test]
fn describe_cluster_on_a_controller_requires_alter() {
    let cluster = with_strict_controller(&[]);
    let request = describe_cluster::Request { endpoint_type: 2, ..Default::default() };
    let response = Client::connect(&cluster.controller).call(1, &request);
    assert_eq!(response.error_code, ErrorCode::ClusterAuthorizationFailed.code());
    assert!(response.brokers.is_empty());
}

#[test]
fn internal_topics_grow_to_the_replication_factor_of_the_brokers() {
    let key = "offsets.topic.replication.factor";
    let on_broker = [(key, "2"), ("offsets.topic.num.partitions", "1")];
    let mut cluster = DedicatedCluster::start(&[(key, "1")], &on_broker);
    let mut client = Client::connect(&cluster.bootstrap());
    wait_for_coordinator(&mut client, GROUP_KEY_TYPE, "group");
    cluster.add_broker(&on_broker);
    wait_until("a second replica", || {
        (shape(&mut client, "__consumer_offsets") == (1, 2)).then_some(())
    });
}

#[test]
fn describe_quorum_lists_the_endpoint_of_a_single_controller() {
    let cluster = DedicatedCluster::start(&[], &[]);
    let partitions = vec![describe_quorum::RequestPartitionData { partition_index: 0 }];
    let topic_name = "__cluster_metadata".into();
    let topics = vec![describe_quorum::RequestTopicData { topic_name, partitions }];
    let request = describe_quorum::Request { topics };
    for address in [&cluster.controller, &cluster.bootstrap()] {
        let mut client = Client::connect(address);
        let node = wait_until("a node is listed", || client.call(2, &request).nodes.pop());
        let listener = &node.listeners[0];
        assert_eq!((node.node_id, &*listener.name), (100, "CONTROLLER"));
        assert_eq!(format!("{}:{}", listener.host, listener.port), cluster.controller);
    }
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn kafka_features_upgrades_to_a_release() {
    let formatted = StoppedKafka::formatted(&["--release-version", "4.2"], &[]);
    let node = Node::new().on(formatted.directory());
    let broker = node.start();
    let features = |arguments: &str| {
        run("kafka-features", &format!("--bootstrap-server {} {arguments}", node.bootstrap()))
    };
    let _ = features("upgrade --release-version 4.3").ok();
    let described = features("describe").ok();
    for (name, level) in [("metadata.version", "4.3-IV0"), ("kraft.version", "1")] {
        let line = described.lines().find(|line| line.contains(name)).unwrap_or_default();
        assert!(line.contains(&format!("FinalizedVersionLevel: {level}")), "{described}");
    }
    assert!(!features("disable --feature eligible.leader.replicas.version").success);
    broker.stop();
}
