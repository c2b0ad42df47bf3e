//! RemoveRaftVoter: removes a voter from the metadata quorum (KIP-853).

use broker_security::context::RequestContext;
use controller::Voter;
use controller::membership::VoterChange;
use protocol_codec::messages::remove_raft_voter::{Request, Response};
use protocol_codec::{BrokerId, ErrorCode, Uuid};

use crate::handlers::submit::{change_voters, code_and_message};
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    if request.voter_id < 0 || request.voter_directory_id == Uuid::ZERO {
        return Response {
            error_code: ErrorCode::InvalidRequest.into(),
            error_message: Some("Remove voter request didn't include a valid voter".into()),
            ..Default::default()
        };
    }
    let voter =
        Voter { node_id: BrokerId(request.voter_id), directory_id: request.voter_directory_id };
    let changed =
        change_voters(broker, context, request.cluster_id.as_deref(), VoterChange::Remove(voter))
            .await;
    let (error_code, error_message) = code_and_message(changed);
    Response { error_code, error_message, ..Default::default() }
}
