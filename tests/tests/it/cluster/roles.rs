//! Controller-only and broker-only nodes (`process.roles`).

use std::time::Duration;

use protocol_codec::messages::{api_versions, describe_quorum, init_producer_id, metadata};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::{ClientConfig, Offset};
use rustix::process::Signal;
use tests::barnabas::{Barnabas, Node};
use tests::client::{Client, call_once};
use tests::cluster::wait_until;
use tests::kafka::StoppedKafka;
use tests::numbered::NumberedProducer;
use tests::ports::free_port;
use tests::process::TEST_TIMEOUT;
use tests::tool::kcat;
use tests::topics::{create_topic, create_topic_on};

const TOPIC: &str = "apart";
const PARTITIONS: i32 = 3;

/// No session expires during a test.
const LONG_SESSION_MS: &str = "600000";

/// Controllers and brokers in separate processes.
struct SplitCluster {
    /// `controller.quorum.voters`
    voters: String,
    controllers: Vec<(Node, Option<Barnabas>)>,
    brokers: Vec<(Node, Barnabas)>,
}

impl SplitCluster {
    /// Starts the nodes. Controller IDs start at 1 and broker IDs at 11.
    fn start(controllers: usize, brokers: usize) -> Self {
        Self::with_session(controllers, brokers, LONG_SESSION_MS)
    }

    /// Starts the same nodes with this `broker.session.timeout.ms` on the brokers.
    fn with_session(controllers: usize, brokers: usize, session_ms: &str) -> Self {
        let ports: Vec<u16> = (0..controllers).map(|_| free_port()).collect();
        let voters: Vec<String> =
            (1..).zip(&ports).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
        let voters = voters.join(",");
        let controller = |(id, port): (usize, &u16)| {
            let listener = format!("CONTROLLER://127.0.0.1:{port}");
            let node = node(id, "controller", &voters).with("listeners", &listener);
            let running = node.launch();
            (node, Some(running))
        };
        let replicas = brokers.min(2).to_string();
        let broker = |id: usize| {
            let node = node(id, "broker", &voters)
                .with("broker.session.timeout.ms", session_ms)
                .with("default.replication.factor", &replicas)
                .with("offsets.topic.replication.factor", &replicas);
            let running = node.launch();
            (node, running)
        };
        let mut cluster = Self {
            controllers: (1..).zip(&ports).map(controller).collect(),
            brokers: (11..11 + brokers).map(broker).collect(),
            voters: voters.clone(),
        };
        let controllers =
            cluster.controllers.iter_mut().filter_map(|(_, running)| running.as_mut());
        for node in controllers.chain(cluster.brokers.iter_mut().map(|(_, running)| running)) {
            let _ = node.process().wait_for_line("Kafka Server started");
        }
        cluster
    }

    fn bootstrap(&self) -> String {
        self.brokers.iter().map(|(node, _)| node.bootstrap()).collect::<Vec<_>>().join(",")
    }

    fn stop(self) {
        self.brokers.into_iter().for_each(|(_, running)| running.stop());
        self.controllers.into_iter().filter_map(|(_, running)| running).for_each(Barnabas::stop);
    }
}

fn node(id: usize, role: &str, voters: &str) -> Node {
    Node::new()
        .with("node.id", &id.to_string())
        .with("process.roles", role)
        .with("controller.quorum.voters", voters)
        .with("controller.listener.names", "CONTROLLER")
        .with("broker.session.timeout.ms", LONG_SESSION_MS)
        .with(tests::cluster::REDIRECT_KEY, "0")
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn one_controller_and_one_broker_form_a_cluster() {
    let cluster = SplitCluster::start(1, 1);
    let _ = kcat(&cluster.bootstrap(), "-P -t letters", "Dear Mr. Land Surveyor\n");
    let read = kcat(&cluster.bootstrap(), "-C -t letters -e -q", "");
    assert_eq!(read, "Dear Mr. Land Surveyor\n");
    check_duplicate_broker_stays_responsive(&cluster);
    cluster.stop();
}

fn check_duplicate_broker_stays_responsive(cluster: &SplitCluster) {
    let node = node(11, "broker", &cluster.voters);
    let mut duplicate = node.launch();
    let _ = duplicate.process().wait_for_line("Another running node has node.id=11");
    let is_alive = || call_once(&node.bootstrap(), 0, &api_versions::Request::default()).map(drop);
    wait_until("the waiting broker responds to ApiVersions", is_alive);
    duplicate.kill();
}

/// The metadata cannot change meanwhile, but clients are unaffected.
#[test]
fn brokers_serve_while_all_controllers_are_down() {
    let mut cluster = SplitCluster::with_session(3, 2, "6000");
    let bootstrap = cluster.bootstrap();
    let mut client = Client::connect(&cluster.brokers[0].0.bootstrap());
    let _ = create_topic(&mut client, TOPIC, PARTITIONS, &[]);
    let mut load = NumberedProducer::new(&bootstrap, TOPIC, PARTITIONS);
    load.produce_until_acked(1000);
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", &bootstrap)
        .set("group.id", "faithful")
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .create()
        .expect("the consumer's configuration is valid");
    consumer.subscribe(&[TOPIC]).expect("a topic's name");
    read_and_commit(&consumer);

    for (_, running) in &mut cluster.controllers {
        running.take().expect("a running controller").kill();
    }
    for (_, broker) in &mut cluster.brokers {
        let _ = broker.process().wait_for_line("The active controller does not respond");
    }
    load.produce_until_acked(5000);
    read_and_commit(&consumer);
    drop(consumer);
    let new_producer = init_producer_id::Request {
        transactional_id: None,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    assert_eq!(client.call(4, &new_producer).error_code, 0);

    for (node, running) in &mut cluster.controllers {
        *running = Some(node.launch());
    }
    wait_until("the brokers follow the controllers again", || {
        (observers(&bootstrap)? == [11, 12]).then_some(())
    });
    let (_node, killed) = cluster.brokers.pop().expect("two brokers");
    killed.kill();
    // The remaining broker now leads all partitions.
    load.produce_until_acked(1000);
    load.finish();
    load.check(&bootstrap);
    cluster.stop();
}

/// The leader cannot distinguish a paused follower from one that a new controller has elected.
#[test]
fn without_controllers_a_leader_is_suspended_until_its_follower_returns() {
    let mut cluster = SplitCluster::with_session(1, 2, "6000");
    let leader = cluster.brokers[0].0.bootstrap();
    create_topic_on(&mut Client::connect(&leader), TOPIC, &[11, 12]);
    let mut load = NumberedProducer::new(&leader, TOPIC, 1);
    load.produce_until_acked(100);

    cluster.controllers[0].1.take().expect("a running controller").kill();
    cluster.brokers[1].1.process().signal(Signal::STOP);
    let _ = cluster.brokers[0].1.process().wait_for_line("This broker is isolated");
    cluster.brokers[1].1.process().signal(Signal::CONT);
    load.produce_until_acked(1000);
    load.finish();
    load.check(&leader);
    cluster.brokers.into_iter().for_each(|(_, running)| running.kill());
}

fn read_and_commit(consumer: &BaseConsumer) {
    wait_until("a record", || consumer.poll(Duration::from_millis(50)).and_then(Result::ok));
    let position = consumer.position().expect("a position");
    consumer.commit(&position, CommitMode::Sync).expect("the coordinator is a broker");
    let committed = consumer.committed(TEST_TIMEOUT).expect("the coordinator is a broker");
    assert!(committed.elements().iter().any(|entry| matches!(entry.offset(), Offset::Offset(_))));
}

/// Returns the IDs of the quorum's observers, as reported by the first broker.
fn observers(bootstrap: &str) -> Option<Vec<i32>> {
    let partitions = vec![describe_quorum::RequestPartitionData { partition_index: 0 }];
    let topic_name = "__cluster_metadata".into();
    let topics = vec![describe_quorum::RequestTopicData { topic_name, partitions }];
    let first = bootstrap.split(',').next()?;
    let response = call_once(first, 2, &describe_quorum::Request { topics })?;
    let observers = &response.topics.first()?.partitions.first()?.observers;
    Some(observers.iter().map(|observer| observer.replica_id).collect())
}

/// Each node is formatted with the same cluster ID, as Kafka's instructions describe. None may bootstrap alone.
#[test]
#[ignore = "needs Java; run ./test full"]
fn separately_formatted_nodes_form_one_cluster() {
    let ports = [free_port(), free_port()];
    let voters = format!("1@127.0.0.1:{},2@127.0.0.1:{}", ports[0], ports[1]);
    let start = |id: usize| {
        let own = [("node.id", id.to_string()), ("controller.quorum.voters", voters.clone())];
        let own = own.each_ref().map(|(key, value)| (*key, value.as_str()));
        let formatted = StoppedKafka::formatted(&[], &own);
        let node = Node::new().on(formatted.directory());
        let listeners =
            format!("PLAINTEXT://{},CONTROLLER://127.0.0.1:{}", node.bootstrap(), ports[id - 1]);
        let node = own.iter().fold(node, |node, (key, value)| node.with(key, value));
        let node =
            node.with("listeners", &listeners).with("controller.listener.names", "CONTROLLER");
        let running = node.launch();
        (formatted, node, running)
    };
    let nodes = [1, 2].map(start);
    let bootstrap = nodes[0].1.bootstrap();
    wait_until("two brokers", || {
        let response = call_once(&bootstrap, 12, &metadata::Request::default())?;
        (response.brokers.len() == 2).then_some(())
    });
    // Kill the nodes, because the last one could not complete a controlled shutdown.
    nodes.into_iter().for_each(|(_, _, running)| running.kill());
}

#[test]
fn a_broker_without_a_controller_exits_after_the_registration_timeout() {
    let node = node(11, "broker", &format!("1@127.0.0.1:{}", free_port()))
        .with("initial.broker.registration.timeout.ms", "200");
    let mut broker = node.launch();
    let _ = broker.process().wait_for_line("within initial.broker.registration.timeout.ms=200");
    assert!(!broker.process().wait_for_end().success());
}
