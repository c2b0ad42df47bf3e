//! A WriteTxnMarkers request that arrives late or twice does not end the producer's next transaction.
//!
//! The producer uses the protocol from before transaction version 2, as librdkafka does, so all its
//! transactions have the same epoch. A proxy in front of the partition leader records the coordinator's
//! requests, and the tests deliver them again while the next transaction is open.

use protocol_codec::ApiKey;
use protocol_codec::messages::{end_txn, find_coordinator, offset_fetch};
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::coordinator::{
    GROUP_KEY_TYPE, TRANSACTION_KEY_TYPE, is_transient, retry_transient, wait_for_coordinator,
};
use tests::proxy::Proxy;
use tests::topics::create_topic_on;
use tests::transactions::{Producer, describe};

use super::{TOPIC, consumed, latest};

const LEADER: i32 = 1;
const COORDINATOR: i32 = 2;

struct Setup {
    cluster: Cluster,
    proxy: Proxy,
    producer: Producer,
}

impl Setup {
    /// Starts a cluster in which the only replica of the topic is behind the proxy.
    fn start() -> Self {
        let mut cluster = Cluster::new(&[
            // The broker's clock, not the fixed timestamps, decides when the producer expires.
            ("log.message.timestamp.type", "LogAppendTime"),
            ("offsets.topic.num.partitions", "3"),
            ("transaction.state.log.num.partitions", "3"),
            ("transaction.state.log.replication.factor", "3"),
        ]);
        let proxy = Proxy::start(cluster.bootstrap_of(LEADER), ApiKey::WriteTxnMarkers);
        let advertised = format!("PLAINTEXT://{}", proxy.address());
        cluster.configure(LEADER, "advertised.listeners", &advertised);
        cluster.start_all();
        cluster.wait_until_healthy();
        let mut client = Client::connect(&cluster.bootstrap_of(COORDINATOR));
        create_topic_on(&mut client, TOPIC, &[LEADER]);
        let id = key_on(&mut client, TRANSACTION_KEY_TYPE, COORDINATOR);
        let producer = Producer::start(&mut client, &id);
        assert_eq!(cluster.leader(TOPIC, 0, -1), LEADER);
        Self { cluster, proxy, producer }
    }

    fn connect(&self, node: i32) -> Client {
        Client::connect(&self.cluster.bootstrap_of(node))
    }

    /// Connects to the current transaction coordinator.
    fn coordinator(&self) -> Client {
        let id = &self.producer.transactional_id;
        let node = wait_until("a transaction coordinator", || {
            Some(find_coordinator(&mut self.connect(LEADER), TRANSACTION_KEY_TYPE, id))
                .filter(|id| *id >= 0)
        });
        self.connect(node)
    }

    /// Opens a transaction with one record.
    fn produce(&mut self) {
        assert_eq!(
            retry_transient(|| self.producer.add_partition(&mut self.coordinator(), 3, TOPIC)),
            0
        );
        let mut leader = self.connect(LEADER);
        let records = [(1_700_000_000_000, b"v".to_vec())];
        assert_eq!(retry_transient(|| self.producer.append(&mut leader, 11, TOPIC, &records)), 0);
    }

    /// Ends the transaction and waits until its markers are written.
    fn end(&mut self, commit: bool) {
        let end = || {
            let mut coordinator = self.coordinator();
            self.producer.end(&mut coordinator, 3, commit)
        };
        assert_eq!(retry_transient(end), 0);
        let _ = describe(&mut self.coordinator(), &self.producer.transactional_id);
    }

    /// Delivers every request that the coordinator has sent so far, and waits for the responses.
    fn deliver_old_markers(&self) {
        let requests = self.proxy.recorded();
        assert!(requests.len() >= 2, "expected the withheld request and its retry");
        let mut leader = self.connect(LEADER);
        for request in requests {
            leader.send_bare(&request);
            leader.receive_bare().expect("the leader responds");
        }
    }

    /// Checks that the old markers neither end the open transaction nor keep it from being aborted.
    #[track_caller]
    fn assert_open_transaction_survives_old_markers(&mut self) {
        let mut leader = self.connect(LEADER);
        let last_stable_offset = latest(&mut leader, 1);
        self.deliver_old_markers();
        assert_eq!(latest(&mut leader, 1), last_stable_offset, "the transaction was ended");
        self.end(false);
        assert_eq!(consumed(&mut leader, 1), [0], "only the first transaction is committed");
    }
}

/// Returns a transactional ID or group ID whose coordinator is `node`.
fn key_on(client: &mut Client, key_type: i8, node: i32) -> String {
    wait_for_coordinator(client, key_type, "key");
    let mut keys = (0..).map(|number| format!("key-{number}"));
    wait_until(&format!("node {node} is a coordinator"), || {
        let key = keys.next()?;
        (find_coordinator(client, key_type, &key) == node).then_some(key)
    })
}

/// Returns the coordinator's node ID, or -1 if there is none.
fn find_coordinator(client: &mut Client, key_type: i8, key: &str) -> i32 {
    let coordinator_keys = vec![key.into()];
    let request = find_coordinator::Request { key_type, coordinator_keys, ..Default::default() };
    client.call(4, &request).coordinators[0].node_id
}

fn committed_offset(client: &mut Client, group: &str) -> i64 {
    let topic =
        offset_fetch::OffsetFetchRequestTopic { name: TOPIC.into(), partition_indexes: vec![0] };
    let request = offset_fetch::Request {
        group_id: group.into(),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    wait_until("the group coordinator has loaded", || {
        let response = client.call(7, &request);
        (!is_transient(response.error_code))
            .then(|| response.topics[0].partitions[0].committed_offset)
    })
}

#[test]
fn a_delayed_marker_does_not_commit_the_next_transaction() {
    let mut setup = Setup::start();
    setup.produce();
    setup.proxy.withhold_next();
    setup.end(true);

    // The coordinator has retried on a new connection, in the same leader epoch.
    setup.produce();
    setup.assert_open_transaction_survives_old_markers();

    // The coordinator changes. In the second round the partition already has a marker of the new one.
    setup.cluster.stop(COORDINATOR);
    setup.cluster.start_all();
    setup.cluster.wait_until_healthy();
    for _ in 0..2 {
        setup.produce();
        setup.assert_open_transaction_survives_old_markers();
    }

    // After a restart the leader no longer has the last attempt in memory.
    setup.produce();
    setup.cluster.stop(LEADER);
    setup.cluster.start_all();
    setup.cluster.wait_until_healthy();
    setup.assert_open_transaction_survives_old_markers();

    // After a failover the partition has a later leader epoch.
    setup.produce();
    setup.cluster.kill(LEADER);
    setup.cluster.wait_until_fenced(LEADER);
    setup.cluster.start_all();
    setup.cluster.wait_until_healthy();
    setup.assert_open_transaction_survives_old_markers();
}

#[test]
fn a_delayed_marker_does_not_commit_the_offsets_of_the_next_transaction() {
    let mut setup = Setup::start();
    let mut coordinator = setup.connect(COORDINATOR);
    let mut leader = setup.connect(LEADER);
    let group = key_on(&mut leader, GROUP_KEY_TYPE, LEADER);
    let mut send_offset = |producer: &Producer, offset| {
        assert_eq!(retry_transient(|| producer.add_offsets(&mut coordinator, 3, &group)), 0);
        assert_eq!(
            retry_transient(|| producer.commit_offset(&mut leader, 3, &group, (TOPIC, offset))),
            0
        );
    };
    setup.cluster.wait_until_healthy();
    send_offset(&setup.producer, 10);
    setup.proxy.withhold_next();
    setup.end(true);

    send_offset(&setup.producer, 20);
    setup.deliver_old_markers();
    setup.end(false);
    assert_eq!(committed_offset(&mut leader, &group), 10);
}

#[test]
fn a_marker_that_waits_for_a_follower_delays_no_verification() {
    const FOLLOWER: i32 = 3;
    // The marker cannot be committed without the follower, and does not time out during the test.
    let mut cluster = Cluster::start(&[
        ("transaction.state.log.num.partitions", "3"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
        ("min.insync.replicas", "2"),
        ("broker.session.timeout.ms", "600000"),
        ("request.timeout.ms", "600000"),
    ]);
    let [mut leader, mut coordinator] =
        [LEADER, COORDINATOR].map(|id| Client::connect(&cluster.bootstrap_of(id)));
    create_topic_on(&mut leader, TOPIC, &[LEADER, FOLLOWER]);
    create_topic_on(&mut coordinator, "other", &[COORDINATOR]);
    let begin = |client: &mut Client, node, topic| {
        let id = key_on(client, TRANSACTION_KEY_TYPE, node);
        let producer = Producer::start(client, &id);
        assert_eq!(retry_transient(|| producer.add_partition(client, 3, topic)), 0);
        producer
    };
    let ending = begin(&mut coordinator, COORDINATOR, TOPIC);
    let mut writing = begin(&mut leader, LEADER, "other");

    cluster.freeze(FOLLOWER);
    let end = end_txn::Request {
        transactional_id: ending.transactional_id.as_str().into(),
        producer_id: ending.id,
        producer_epoch: ending.epoch,
        committed: true,
    };
    coordinator.send(3, &end);
    let segment = cluster.data_of(LEADER).join(format!("{TOPIC}-0/{:020}.log", 0));
    wait_until("the leader has the marker", || segment.metadata().ok().filter(|it| it.len() > 0));
    // The verification takes the same route as the marker.
    let mut client = Client::connect(&cluster.bootstrap_of(COORDINATOR));
    assert_eq!(writing.append(&mut client, 11, "other", &[(1_700_000_000_000, vec![0])]), 0);
    assert_eq!(latest(&mut leader, 0), 0, "the marker still waits");
}
