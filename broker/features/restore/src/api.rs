//! The Tier API, which operates tiered storage and the restore.

mod status;

use broker_client::json_api::encode_body;
use broker_client::json_api::tier::TierRequest;
use broker_component::{BodyGuard, Caller, JsonApi};
use broker_security::Operation;
use broker_security::standard::Requester;
use bytes::Bytes;
use controller::ApiError;
use protocol_codec::ErrorCode;

use crate::backup::relay::store_backup;
use crate::error::RestoreError;
use crate::node::Node;
use crate::offsets::commit_offsets;
use crate::restore::{abort, restore};
use crate::schedule_backup::prune_copies;
use crate::schedules::is_schedule_restored;
use crate::transactions::has_commit_marker;

/// The Tier API of any broker. It has no [`Node`] if the broker has no bucket.
#[derive(Debug)]
pub struct TierApi<'a>(pub Option<Node<'a>>);

impl JsonApi for TierApi<'_> {
    type Request = TierRequest;

    const GUARDS: &'static [BodyGuard] = &[BodyGuard::Describe];

    fn operation(request: &TierRequest) -> Option<Operation> {
        Some(match request {
            TierRequest::Status | TierRequest::Probe => Operation::Describe,
            TierRequest::Restore(_)
            | TierRequest::AbortRestore { .. }
            | TierRequest::Verify { .. } => Operation::Alter,
            TierRequest::RestoreOffsets(_)
            | TierRequest::StoreBackup(_)
            | TierRequest::BeginScheduleBackup { .. }
            | TierRequest::HasCommitMarker { .. }
            | TierRequest::IsScheduleRestored { .. } => Operation::ClusterAction,
        })
    }

    async fn execute(&self, caller: &dyn Caller, request: TierRequest) -> Result<Bytes, ApiError> {
        let node = match &self.0 {
            Some(node) => node,
            None if request == TierRequest::Status => return Ok(Bytes::from_static(b"null")),
            None => return Err(invalid(RestoreError::Disabled)),
        };
        let tier = node.tier;
        match request {
            TierRequest::Status => {
                let mut status = status::describe(tier);
                status.transport = node.transport.status();
                if let (Some(cause), Some(reason)) =
                    (&mut status.suspended, caller.pending_restore())
                {
                    *cause = format!("{cause}. In addition, {reason}");
                }
                encode_body(&status)
            }
            TierRequest::Probe => encode_body(&tier.probe().await),
            TierRequest::StoreBackup(backup) => {
                encode_body(&store_backup(tier, backup).await.map_err(invalid)?)
            }
            TierRequest::BeginScheduleBackup { topic_id, partition, leader_epoch } => {
                let sequence = prune_copies(tier, (topic_id, partition), leader_epoch).await;
                encode_body(&sequence.map_err(invalid)?)
            }
            TierRequest::Verify { topic, partition, offset } => {
                encode_body(&status::verify(tier, &topic, partition, offset).await?)
            }
            TierRequest::Restore(request) => {
                let connection = &caller.context().connection;
                let groups = connection.groups();
                let operator = Requester {
                    principal: connection.principal(),
                    groups: &groups,
                    address: connection.peer.ip(),
                };
                let report = restore(node, &request, operator).await;
                encode_body(&report.map_err(invalid)?)
            }
            TierRequest::AbortRestore { url, dry_run } => {
                encode_body(&abort(tier, &url, dry_run).await.map_err(invalid)?)
            }
            TierRequest::IsScheduleRestored { topic, partition } => {
                let result = is_schedule_restored(node.scheduler, &topic, partition);
                encode_body(&result.map_err(invalid)?)
            }
            TierRequest::HasCommitMarker { topic_id, partition, producer_id, offset } => {
                let result = has_commit_marker(tier, (topic_id, partition), producer_id, offset);
                encode_body(&result.await.map_err(invalid)?)
            }
            TierRequest::RestoreOffsets(commits) => {
                encode_body(&commit_offsets(node, &commits).await)
            }
        }
    }
}

fn invalid(reason: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, reason.to_string())
}
