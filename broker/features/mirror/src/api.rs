//! The permissions of the Mirror API, which operates cluster mirroring.

use std::sync::Arc;

use broker_client::json_api::mirror::MirrorRequest;
use broker_component::{BodyGuard, Caller, JsonApi};
use broker_security::Operation;
use bytes::Bytes;
use controller::ApiError;

use crate::Mirroring;

/// The Mirror API of any broker.
#[derive(Debug)]
pub struct MirrorApi<'a>(pub &'a Arc<Mirroring>);

impl JsonApi for MirrorApi<'_> {
    type Request = MirrorRequest;

    const GUARDS: &'static [BodyGuard] =
        &[BodyGuard::Describe, BodyGuard::ClientSize(256 << 10, "use fewer patterns")];

    fn operation(request: &MirrorRequest) -> Option<Operation> {
        Some(access(request).0)
    }

    fn change(request: &MirrorRequest) -> Option<String> {
        access(request).1.then(|| format!("the mirror change {request:?}"))
    }

    async fn execute(
        &self,
        caller: &dyn Caller,
        request: MirrorRequest,
    ) -> Result<Bytes, ApiError> {
        let (_, is_change) = access(&request);
        if is_change && let Some(reason) = caller.pending_restore() {
            return Err(ApiError::invalid(reason));
        }
        self.0.handle(request).await
    }
}

/// Returns the operation on the cluster that a request needs, and whether it changes a mirror.
fn access(request: &MirrorRequest) -> (Operation, bool) {
    match request {
        MirrorRequest::Describe { .. }
        | MirrorRequest::Assess { .. }
        | MirrorRequest::CompareGroup { .. }
        | MirrorRequest::Cutovers { .. } => (Operation::Describe, false),
        MirrorRequest::Peer(_) => (Operation::ClusterAction, false),
        MirrorRequest::Check { .. }
        | MirrorRequest::DescribeTransfer { .. }
        | MirrorRequest::CompareOffsets(_) => (Operation::Alter, false),
        MirrorRequest::Promote { dry_run, .. }
        | MirrorRequest::Failover { dry_run, .. }
        | MirrorRequest::Resync { dry_run, .. }
        | MirrorRequest::Delete { dry_run, .. } => (Operation::Alter, !dry_run),
        MirrorRequest::Create { .. }
        | MirrorRequest::Alter { .. }
        | MirrorRequest::AdvanceTransfer { .. }
        | MirrorRequest::Unfence { .. }
        | MirrorRequest::Cancel { .. } => (Operation::Alter, true),
    }
}
