//! RemoveRaftVoter: invalid requests. `cluster/voters.rs` covers successful ones.

use crate::differential::compare_responses;
use protocol_codec::Uuid;
use protocol_codec::messages::remove_raft_voter::Request;

#[test]
fn rejects_invalid_voters() {
    compare_responses(|session| {
        let directory = Uuid::from_bytes([7; 16]);
        for (cluster_id, voter_directory_id) in [(Some("other"), directory), (None, Uuid::ZERO)] {
            let cluster_id = cluster_id.map(Into::into);
            let request = Request { cluster_id, voter_id: 9, voter_directory_id };
            let response = session.client.call(0, &request);
            session.note("RemoveRaftVoter", &response.error_code);
        }
    });
}
