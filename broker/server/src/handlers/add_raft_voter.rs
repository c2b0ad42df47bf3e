//! AddRaftVoter: promotes an observer of the metadata quorum to a voter (KIP-853).

use broker_security::context::RequestContext;
use controller::Voter;
use controller::membership::VoterChange;
use protocol_codec::messages::add_raft_voter::{Request, Response};
use protocol_codec::{BrokerId, ErrorCode, Uuid};

use crate::handlers::submit::{change_voters, code_and_message};
use broker_data_plane::broker::Broker;

/// Responds once the node is a voter, regardless of `ack_when_committed`. The request's endpoints are ignored, because
/// the controller has registered its own.
pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let rejected = |message: &str| Response {
        error_code: ErrorCode::InvalidRequest.into(),
        error_message: Some(message.into()),
        ..Default::default()
    };
    if request.voter_id < 0 || request.voter_directory_id == Uuid::ZERO {
        return rejected("Add voter request didn't include a valid voter");
    }
    if request.listeners.is_empty() {
        return rejected("Add voter request didn't include an endpoint");
    }
    let voter =
        Voter { node_id: BrokerId(request.voter_id), directory_id: request.voter_directory_id };
    let changed =
        change_voters(broker, context, request.cluster_id.as_deref(), VoterChange::Add(voter))
            .await;
    let (error_code, error_message) = code_and_message(changed);
    Response { error_code, error_message, ..Default::default() }
}
