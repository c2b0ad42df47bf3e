//! A transaction cannot complete while one of its partitions has no leader. Only its own producer is affected.

use protocol_codec::messages::find_coordinator;
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::coordinator::{TRANSACTION_KEY_TYPE, retry_transient, wait_for_coordinator};
use tests::topics::create_topic_on;
use tests::transactions::Producer;

const LEADER: i32 = 1;
const COORDINATOR: i32 = 2;
const KILLED: i32 = 3;

const TOPIC: &str = "reached";
const TOPIC_LOST: &str = "unreachable";

/// Initializes two producers whose coordinator is [`COORDINATOR`].
fn init_two_producers(client: &mut Client) -> [Producer; 2] {
    wait_for_coordinator(client, TRANSACTION_KEY_TYPE, "id");
    let mut ids = (0..).map(|number| format!("id-{number}")).filter(|id| {
        let coordinator_keys = vec![id.as_str().into()];
        let key_type = TRANSACTION_KEY_TYPE;
        let find = find_coordinator::Request { key_type, coordinator_keys, ..Default::default() };
        client.call(4, &find).coordinators[0].node_id == COORDINATOR
    });
    let ids = [ids.next(), ids.next()];
    ids.map(|id| Producer::start(client, &id.expect("an ID on this coordinator")))
}

fn append(client: &mut Client, producer: &mut Producer, topic: &str) -> i16 {
    producer.append(client, 12, topic, &[(0, b"v".to_vec())])
}

#[test]
fn a_transaction_that_cannot_be_finished_delays_no_other() {
    let mut cluster = Cluster::start(&[("transaction.state.log.replication.factor", "3")]);
    let mut coordinator = Client::connect(&cluster.bootstrap_of(COORDINATOR));
    create_topic_on(&mut coordinator, TOPIC, &[LEADER]);
    create_topic_on(&mut coordinator, TOPIC_LOST, &[KILLED]);
    cluster.wait_until_healthy();
    let [mut stuck, mut healthy] = init_two_producers(&mut coordinator);
    let mut lost = Client::connect(&cluster.bootstrap_of(KILLED));
    assert_eq!(retry_transient(|| append(&mut lost, &mut stuck, TOPIC_LOST)), 0);
    cluster.kill(KILLED);
    cluster.wait_until_fenced(KILLED);
    assert_eq!(stuck.end(&mut coordinator, 5, true), 0, "the commit is decided");

    let mut leader = Client::connect(&cluster.bootstrap_of(LEADER));
    let mut waiting = Client::connect(&cluster.bootstrap_of(LEADER));
    wait_until("transactions end while the next one of another producer waits", || {
        std::thread::scope(|scope| {
            let next = scope.spawn(|| append(&mut waiting, &mut stuck, TOPIC));
            // Repeat, because the first transaction may finish before the blocked request arrives.
            for _ in 0..3 {
                assert_eq!(retry_transient(|| append(&mut leader, &mut healthy, TOPIC)), 0);
                assert_eq!(healthy.end(&mut coordinator, 5, true), 0);
            }
            (!next.is_finished()).then_some(())
        })
    });
}
