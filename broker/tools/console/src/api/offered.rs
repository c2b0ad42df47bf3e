//! `GET /api/permissions`: the changes that the web console offers to a user. The brokers still authorize each change.
//!
//! This node's authorizer decides, because the Kafka protocol cannot report permissions on transactional IDs or on
//! topics that do not exist yet.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use broker_admin::acls::operation_name;
use broker_admin::topics::protect_internal;
use broker_data_plane::broker::Broker;
use broker_security::context::{ConnectionInfo, RequestContext};
use broker_security::{Decision, Operation, Resource, ResourceType};
use node_common::principal::Principal;
use protocol_codec::ApiKey;
use serde::{Deserialize, Serialize};

use super::ApiError;
use crate::user::ConsoleUser;

#[derive(Debug, Deserialize)]
pub(super) struct ResourceQuery {
    resource: String,
    name: Option<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct Offered {
    operations: Vec<String>,
}

pub(super) async fn list(
    user: ConsoleUser,
    State(broker): State<Arc<Broker>>,
    Query(query): Query<ResourceQuery>,
) -> Result<Json<Offered>, ApiError> {
    use Operation::{Alter, AlterConfigs, Create, Delete, Read, Write};
    let context = context_of(&user);
    let (resource, candidates): (_, &[Operation]) =
        match (query.resource.as_str(), query.name.as_deref()) {
            ("cluster", _) => (Resource::Cluster, &[Alter, AlterConfigs]),
            // Create on the cluster allows every topic name.
            ("topic", None) => (Resource::Cluster, &[Create]),
            ("topic", Some(name)) if protect_internal(name).is_err() => {
                (Resource::Topic(name), &[AlterConfigs])
            }
            ("topic", Some(name)) => (Resource::Topic(name), &[Write, Delete, Alter, AlterConfigs]),
            ("group", name) => (Resource::Group(name.unwrap_or_default()), &[Read, Delete]),
            _ => return Err(ApiError::bad_request("resource must be cluster, topic or group")),
        };
    let may_create_some = || {
        broker.authorizer().authorize_any(&context, Create, ResourceType::Topic)
            == Decision::Allowed
    };
    let allowed = candidates.iter().copied().filter(|operation| {
        broker.would_allow(&context, *operation, resource)
            || (*operation == Create && may_create_some())
    });
    let operations = allowed.map(|operation| operation_name(operation.code())).collect();
    Ok(Json(Offered { operations }))
}

/// Returns a context in which the authorizer sees the console user.
pub(super) fn context_of(user: &ConsoleUser) -> RequestContext {
    let mut context = RequestContext::internal(ApiKey::Metadata, 0);
    let principal = user.user.as_deref().map_or_else(Principal::anonymous, Principal::user);
    let connection =
        ConnectionInfo::assumed(0, "", (user.address, 0).into(), &principal.name, &user.groups);
    context.connection = Arc::new(connection);
    context
}
