//! Turns authorization failures into messages that name the missing permission and the command that grants it.

use std::net::Ipv4Addr;

use axum::http::StatusCode;
use broker_admin::acls::{AccessCheck, operation_name};
use broker_client::cluster::ClusterError;
use broker_security::{CLUSTER_NAME, Operation, ResourceType};
use node_common::principal::{Groups, Principal};
use protocol_codec::ErrorCode;

use super::ApiError;
use crate::user::ConsoleUser;

/// Returns an error mapper for a request that requires `operation` on the cluster.
pub(super) fn on_cluster(
    user: &ConsoleUser,
    operation: Operation,
) -> impl Fn(ClusterError) -> ApiError {
    on_resource(user, operation, ResourceType::Cluster, CLUSTER_NAME)
}

/// Returns an error mapper for a request that requires `operation` on a group, a transactional ID or the cluster.
/// Other errors keep their message.
pub(super) fn on_resource(
    user: &ConsoleUser,
    operation: Operation,
    kind: ResourceType,
    name: &str,
) -> impl Fn(ClusterError) -> ApiError {
    let denial = match kind {
        ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
        ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        _ => ErrorCode::ClusterAuthorizationFailed,
    };
    move |error| {
        if error.code() != Some(denial) {
            return error.into();
        }
        ApiError::new(StatusCode::FORBIDDEN, missing(user, operation, kind, name))
    }
}

/// Returns the message for a user who may not perform `operation` on the cluster.
pub(super) fn missing_on_cluster(user: &ConsoleUser, operation: Operation) -> String {
    missing(user, operation, ResourceType::Cluster, CLUSTER_NAME)
}

fn missing(user: &ConsoleUser, operation: Operation, kind: ResourceType, name: &str) -> String {
    let resource = match kind {
        ResourceType::Group => format!("group {name}"),
        ResourceType::TransactionalId => format!("transactional ID {name}"),
        _ => "the cluster".to_owned(),
    };
    let check = AccessCheck {
        principal: user.user.as_deref().map_or_else(Principal::anonymous, Principal::user),
        groups: Groups::default(),
        address: Ipv4Addr::UNSPECIFIED.into(),
        operation,
        kind,
        name: name.to_owned(),
    };
    format!(
        "{} does not have the {} permission on {resource}; an administrator can grant it with: {}",
        check.principal,
        operation_name(operation.code()),
        check.allow_command("")
    )
}
