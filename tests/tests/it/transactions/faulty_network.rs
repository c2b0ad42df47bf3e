//! A librdkafka producer with default configs, whose network fails once. A commit that succeeds has all of its records,
//! and no others.

use std::net::TcpListener;
use std::thread;

use protocol_codec::ApiKey;
use rdkafka::ClientConfig;
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::cluster::wait_until;
use tests::process::TEST_TIMEOUT;
use tests::proxy::{LateRequest, Proxy};
use tests::topics::create_topic;

use super::{TOPIC, consumed};

struct Setup {
    producer: ThreadedProducer<DefaultProducerContext>,
    proxy: Proxy,
    broker: Barnabas,
    _node: Node,
}

impl Setup {
    /// Starts a producer behind a proxy whose faults affect `api`, and commits a record at offset 0.
    fn start(api: ApiKey) -> Self {
        let node = Node::new();
        let proxy = Proxy::start(node.bootstrap(), api);
        let node = node.with("advertised.listeners", &format!("PLAINTEXT://{}", proxy.address()));
        let broker = node.start();
        let _ = create_topic(&mut Client::connect(&broker.bootstrap()), TOPIC, 1, &[]);
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", proxy.address()).set("transactional.id", "payments");
        let setup = Self { producer: config.create().unwrap(), proxy, broker, _node: node };
        setup.producer.init_transactions(TEST_TIMEOUT).unwrap();
        setup.commit(&["first"]).unwrap();
        setup
    }

    fn send(&self, value: &str) {
        self.producer.send(BaseRecord::<(), str>::to(TOPIC).payload(value)).unwrap();
    }

    fn commit(&self, values: &[&str]) -> Result<(), KafkaError> {
        self.producer.begin_transaction()?;
        values.iter().for_each(|value| self.send(value));
        self.producer.commit_transaction(TEST_TIMEOUT)
    }

    fn committed_offsets(&self) -> Vec<i64> {
        consumed(&mut Client::connect(&self.broker.bootstrap()), 1)
    }

    /// Aborts a transaction whose record is in the log, before the producer can learn that from a retry.
    fn abort_after_lost_response(&self, value: &str) {
        let dead_end = TcpListener::bind("127.0.0.1:0").unwrap();
        self.proxy.switch_to(dead_end.local_addr().unwrap().to_string());
        self.proxy.lose_next_response();
        self.producer.begin_transaction().unwrap();
        self.send(value);
        let reconnected = dead_end.accept().unwrap();
        thread::scope(|scope| {
            // The abort drops the record first, and then needs a connection to the coordinator.
            scope.spawn(|| self.producer.abort_transaction(TEST_TIMEOUT).unwrap());
            wait_until("the record is dropped", || {
                (self.producer.in_flight_count() == 0).then_some(())
            });
            self.proxy.switch_to(self.broker.bootstrap());
            drop((reconnected, dead_end));
        });
    }
}

#[test]
fn the_transaction_after_a_lost_response_and_an_abort_loses_no_record() {
    let setup = Setup::start(ApiKey::Produce);
    for values in [&["other"][..], &["aborted"], &["other", "more"]] {
        let before = setup.committed_offsets().len();
        setup.abort_after_lost_response("aborted");
        if let Err(error) = setup.commit(values) {
            let is_abortable =
                matches!(&error, KafkaError::Transaction(error) if error.txn_requires_abort());
            assert!(is_abortable, "{values:?}: {error}");
            setup.producer.abort_transaction(TEST_TIMEOUT).unwrap();
            setup.commit(values).unwrap();
        }
        assert_eq!(setup.committed_offsets().len(), before + values.len(), "{values:?}");
    }
}

#[test]
fn the_retry_after_a_lost_response_is_acknowledged_and_stored_once() {
    let setup = Setup::start(ApiKey::Produce);
    setup.proxy.lose_next_response();
    setup.commit(&["retried"]).unwrap();
    assert_eq!(setup.proxy.recorded().len(), 3);
    assert_eq!(setup.committed_offsets(), [0, 2]);
}

#[test]
fn the_original_of_a_retried_end_txn_does_not_end_the_next_transaction() {
    let setup = Setup::start(ApiKey::EndTxn);
    let late_commit = setup.proxy.delay_next();
    setup.commit(&["second"]).unwrap();

    let begin_around = |late: LateRequest| {
        setup.producer.begin_transaction().unwrap();
        setup.send("debit");
        setup.producer.flush(TEST_TIMEOUT).unwrap();
        late.deliver();
        setup.send("credit");
        setup.producer.flush(TEST_TIMEOUT).unwrap();
    };
    begin_around(late_commit);
    assert_eq!(setup.committed_offsets(), [0, 2]);
    let late_abort = setup.proxy.delay_next();
    setup.producer.abort_transaction(TEST_TIMEOUT).unwrap();

    begin_around(late_abort);
    setup.producer.commit_transaction(TEST_TIMEOUT).unwrap();
    assert_eq!(setup.committed_offsets(), [0, 2, 7, 8]);
}
