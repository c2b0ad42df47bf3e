//! Tier: operates tiered storage. Kafka has no such API.

mod status;

use broker_client::json_api::tier::TierRequest;
use broker_client::json_api::{JsonResponse as _, encode_body, parse_request};
use broker_restore::{Node, RestoreError};
use broker_security::context::RequestContext;
use broker_security::standard::Requester;
use broker_security::{Operation, Resource};
use bytes::Bytes;
use controller::ApiError;
use protocol_codec::ErrorCode;
use protocol_codec::messages::tier::{Request, Response};

use crate::broker::Broker;
use crate::handlers::submit::denied;
use crate::share::persister::change;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    Response::from_result(execute(broker, context, &request.body).await)
}

async fn execute(
    broker: &Broker,
    context: &RequestContext,
    body: &[u8],
) -> Result<Bytes, ApiError> {
    let authorize = |operation| {
        let is_allowed = broker.allows(context, operation, Resource::Cluster);
        is_allowed.then_some(()).ok_or_else(|| denied(Resource::Cluster))
    };
    // This keeps unauthorized input away from the parser. Alter implies Describe, but ClusterAction does not.
    if !broker.would_allow(context, Operation::ClusterAction, Resource::Cluster) {
        authorize(Operation::Describe)?;
    }
    let request: TierRequest = parse_request(body)?;
    authorize(match request {
        TierRequest::Status | TierRequest::Probe => Operation::Describe,
        TierRequest::Restore { .. } | TierRequest::Verify { .. } => Operation::Alter,
        TierRequest::RestoreOffsets(_)
        | TierRequest::StoreBackup(_)
        | TierRequest::IsScheduleRestored { .. } => Operation::ClusterAction,
    })?;
    execute_authorized(broker, context, request).await
}

async fn execute_authorized(
    broker: &Broker,
    context: &RequestContext,
    request: TierRequest,
) -> Result<Bytes, ApiError> {
    let tier = match broker.tier() {
        Some(tier) => tier,
        None if request == TierRequest::Status => return Ok(Bytes::from_static(b"null")),
        None => return Err(invalid(RestoreError::Disabled)),
    };
    let node = Node {
        tier,
        groups: broker.groups(),
        scheduler: broker.scheduler(),
        features: broker.topic_backups(),
        client_for: &|id| broker.inter_broker_client(id),
        change_share: &|key, request| {
            let context = broker.share_context().clone();
            Box::pin(async move { change(&context, &key, &request).await.map_err(|it| it.code) })
        },
        create_topic: &|name| broker.auto_topics().create([name], None),
    };
    match request {
        TierRequest::Status => {
            let mut status = status::describe(tier);
            if let (Some(cause), Some(reason)) = (&mut status.suspended, broker.pending_restore()) {
                *cause = format!("{cause}. In addition, {reason}");
            }
            encode_body(&status)
        }
        TierRequest::Probe => encode_body(&tier.probe().await),
        TierRequest::StoreBackup(backup) => {
            broker_restore::store_backup(tier, backup).await.map_err(invalid)?;
            encode_body(&())
        }
        TierRequest::Verify { topic, partition, offset } => {
            encode_body(&status::verify(tier, &topic, partition, offset).await?)
        }
        TierRequest::Restore { url, dry_run, mode } => {
            let (principal, peer) = (context.connection.principal(), context.connection.peer);
            let groups = context.connection.groups();
            let operator = Requester { principal, groups: &groups, address: peer.ip() };
            let report = broker_restore::restore(&node, &url, dry_run, mode, operator).await;
            encode_body(&report.map_err(invalid)?)
        }
        TierRequest::IsScheduleRestored { topic, partition } => {
            let result = broker_restore::is_schedule_restored(node.scheduler, &topic, partition);
            encode_body(&result.map_err(invalid)?)
        }
        TierRequest::RestoreOffsets(commits) => {
            encode_body(&broker_restore::commit_offsets(&node, &commits).await)
        }
    }
}

fn invalid(reason: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, reason.to_string())
}
