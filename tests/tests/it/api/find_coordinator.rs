//! FindCoordinator for groups and transactional IDs, in every version.

use crate::differential::compare_responses;
use protocol_codec::messages::find_coordinator::Request;
use tests::coordinator::{TRANSACTION_KEY_TYPE, wait_for_coordinator};

fn request(version: i16, key: &str, key_type: i8) -> Request {
    if version >= 4 {
        Request { coordinator_keys: vec![key.into()], key_type, ..Default::default() }
    } else {
        Request { key: key.into(), key_type, ..Default::default() }
    }
}

#[test]
fn every_version_finds_a_groups_coordinator() {
    compare_responses(|session| {
        session.wait_for_coordinator("find-coordinator");
        for version in 0..=6 {
            let _ = session.call(version, &request(version, "find-coordinator", 0));
        }
        let several = Request {
            coordinator_keys: vec!["a".into(), "b".into()],
            key_type: 0,
            ..Default::default()
        };
        let _ = session.call(4, &several);
        let _ = session.call(4, &request(4, "x", 9));
    });
}

#[test]
fn every_version_finds_a_transactional_ids_coordinator() {
    compare_responses(|session| {
        let find = |version| request(version, "find-transactions", TRANSACTION_KEY_TYPE);
        wait_for_coordinator(&mut session.client, TRANSACTION_KEY_TYPE, "find-transactions");
        for version in 1..=6 {
            let _ = session.call(version, &find(version));
        }
    });
}
