//! ListTransactions: every filter, with transactions in every stable state.

use crate::differential::{Session, compare_responses};
use protocol_codec::messages::list_transactions;
use tests::barnabas::Node;
use tests::client::Client;
use tests::coordinator::retry_transient;
use tests::transactions::{Producer, describe};

/// The state in which a transactional ID is left.
#[derive(Clone, Copy, PartialEq)]
enum TargetState {
    Initialized,
    Open,
    Ended { committed: bool },
}

/// Drives a transactional ID to a state and returns its producer ID.
fn drive_to(session: &mut Session, id: &str, state: TargetState) -> i64 {
    let client = &mut session.client;
    let mut producer = Producer::start(client, id);
    if state != TargetState::Initialized {
        assert_eq!(retry_transient(|| producer.add_partition(client, 3, "list-t")), 0);
    }
    if let TargetState::Ended { committed } = state {
        assert_eq!(producer.end(client, 3, committed), 0);
        // Kafka completes the transaction after it has responded.
        let _ = describe(client, id);
    }
    producer.id
}

/// Records this scenario's transactions, sorted.
fn list(session: &mut Session, version: i16, request: &list_transactions::Request) {
    let mut response = session.client.call(version, request);
    response.transaction_states.retain(|listed| listed.transactional_id.starts_with("list-"));
    response.transaction_states.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
    response.unknown_state_filters.sort();
    session.note(&format!("ListTransactions version {version} {request:?}"), &response);
}

#[test]
fn filters() {
    compare_responses(|session| {
        let _ = session.topic("list-t", 1);
        for (id, state) in [
            ("list-begun", TargetState::Initialized),
            ("list-open", TargetState::Open),
            ("list-committed", TargetState::Ended { committed: true }),
            ("list-aborted", TargetState::Ended { committed: false }),
        ] {
            let producer_id = drive_to(session, id, state);
            session.mask(format!("producer_id: {producer_id},"), &format!("PRODUCER OF {id}"));
            session.mask(format!("[{producer_id}]"), &format!("[PRODUCER OF {id}]"));
            if id == "list-open" {
                let request = list_transactions::Request {
                    producer_id_filters: vec![producer_id],
                    duration_filter: -1,
                    ..Default::default()
                };
                list(session, 0, &request);
            }
        }
        let all = list_transactions::Request { duration_filter: -1, ..Default::default() };
        for states in [
            &[][..],
            &["Ongoing"],
            &["Empty", "CompleteAbort"],
            &["nonsense"],
            &["ongoing", "Ongoing"],
            &["Dead"],
        ] {
            let state_filters = states.iter().map(|name| (*name).into()).collect();
            list(session, 1, &list_transactions::Request { state_filters, ..all.clone() });
        }
        for duration_filter in [0, 3_600_000, i64::MAX, -7] {
            list(session, 1, &list_transactions::Request { duration_filter, ..all.clone() });
        }
        for pattern in
            ["", "list-.*", "list", ".*en", "list-(open|begun)", "(", r"list-\w+", "(?=l)"]
        {
            let transactional_id_pattern = Some(pattern.into());
            list(
                session,
                2,
                &list_transactions::Request { transactional_id_pattern, ..all.clone() },
            );
        }
    });
}

#[test]
fn producer_id_filters_may_be_in_any_order() {
    let node = Node::new().with("transaction.state.log.num.partitions", "1");
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let [a, _, c] = ["a", "b", "c"].map(|id| Producer::start(&mut client, id).id);
    let request = list_transactions::Request {
        producer_id_filters: vec![c, i64::MAX, i64::MAX, a, -1],
        duration_filter: -1,
        ..Default::default()
    };
    let listed = client.call(1, &request).transaction_states;
    let mut ids: Vec<&str> = listed.iter().map(|state| &*state.transactional_id).collect();
    ids.sort_unstable();
    assert_eq!(ids, ["a", "c"]);
    broker.stop();
}
