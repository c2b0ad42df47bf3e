//! AddRaftVoter: invalid requests. `cluster/voters.rs` covers successful ones.

use crate::differential::compare_responses;
use protocol_codec::Uuid;
use protocol_codec::messages::add_raft_voter::{Listener, Request};

#[test]
fn rejects_invalid_voters() {
    compare_responses(|session| {
        let listeners =
            vec![Listener { name: "CONTROLLER".into(), host: "127.0.0.1".into(), port: 1 }];
        let valid = Request {
            cluster_id: None,
            voter_id: 1,
            voter_directory_id: Uuid::from_bytes([7; 16]),
            listeners,
            timeout_ms: 1000,
            ..Default::default()
        };
        let requests = [
            Request { cluster_id: Some("other".into()), ..valid.clone() },
            Request { voter_directory_id: Uuid::ZERO, ..valid.clone() },
            Request { listeners: Vec::new(), ..valid.clone() },
        ];
        for request in requests {
            let response = session.client.call(0, &request);
            session.note("AddRaftVoter", &response.error_code);
        }
    });
}
