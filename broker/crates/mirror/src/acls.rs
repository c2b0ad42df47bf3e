//! The sync of ACLs, and the SCRAM users that the operator must create. ACLs are only added, never removed.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use broker_client::json_api::mirror::groups::AclsStatus;
use controller::acl::{ALLOW, ANY, AclBinding};
use controller::{Command, CommandOutcome, MetadataImage};
use protocol_codec::ErrorCode;
use protocol_codec::messages::{describe_acls, describe_user_scram_credentials};

use crate::context::Context;

const ACLS_PER_COMMAND: usize = 1_000;

/// Creates the source's ACLs that this cluster lacks.
pub(crate) async fn sync(context: &Context, source: &Cluster) -> AclsStatus {
    let mut status = AclsStatus::default();
    let copied = copy(context, source, &mut status).await;
    status.error = copied.err();
    match missing_users(&context.node.image(), source).await {
        Ok(users) => status.missing_users = users,
        Err(error) => _ = status.error.get_or_insert(read_error("SCRAM users", &error)),
    }
    status
}

async fn copy(context: &Context, source: &Cluster, status: &mut AclsStatus) -> Result<(), String> {
    if context.node.config().authorizer.is_none() {
        return Err("this cluster does not enforce ACLs; set authorizer.class.name".to_owned());
    }
    let acls = source_acls(source).await.map_err(|error| read_error("ACLs", &error))?;
    let mut missing: BTreeSet<AclBinding> = acls.into_iter().collect();
    for entry in context.node.image().acls.iter() {
        if missing.remove(&entry.binding) {
            status.copied += 1;
        } else {
            status.local_only += 1;
        }
    }
    // Without all deny entries, an allow entry could grant more than it does on the source.
    let (allows, denies): (Vec<_>, Vec<_>) =
        missing.into_iter().partition(|acl| acl.permission_type == ALLOW);
    create(context, &denies, status).await?;
    create(context, &allows, status).await
}

/// Creates the valid ACLs, and returns an error if any is invalid.
async fn create(
    context: &Context,
    acls: &[AclBinding],
    status: &mut AclsStatus,
) -> Result<(), String> {
    let mut outcome = Ok(());
    for chunk in acls.chunks(ACLS_PER_COMMAND) {
        let command = Command::CreateAcls { acls: chunk.to_vec() };
        let results = match context.node.controller.submit(command).await {
            Ok(CommandOutcome::CreateAcls(results)) => results,
            Ok(other) => return Err(format!("cannot create ACLs: unexpected outcome {other:?}")),
            Err(error) => return Err(format!("cannot create ACLs: {error}")),
        };
        for (acl, result) in chunk.iter().zip(results) {
            match result {
                Ok(()) => {
                    tracing::info!(?acl, "Copied an ACL from the source of a mirror");
                    status.copied += 1;
                }
                Err(error) => {
                    outcome = Err(format!(
                        "cannot copy an ACL of {} for {}: {error}; correct or remove it on the source",
                        acl.principal, acl.resource_name
                    ));
                }
            }
        }
    }
    outcome
}

fn read_error(subject: &str, error: &ClusterError) -> String {
    let fix = match error.code() {
        Some(ErrorCode::ClusterAuthorizationFailed) => {
            "; grant the mirror's user Describe on the cluster"
        }
        Some(ErrorCode::SecurityDisabled) => "; disable the mirror's ACL sync",
        _ => "",
    };
    format!("cannot read the source's {subject}: {error}{fix}")
}

/// Returns all ACLs of the source.
///
/// # Errors
/// The DescribeAcls request fails. The code is `SECURITY_DISABLED` if the source has no authorizer.
pub(crate) async fn source_acls(source: &Cluster) -> Result<Vec<AclBinding>, ClusterError> {
    let request = describe_acls::Request {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let response = source.send(SendTo::Any, &request).await?;
    check(response.error_code, response.error_message.as_deref())?;
    let mut acls = Vec::new();
    for resource in &response.resources {
        acls.extend(resource.acls.iter().map(|acl| AclBinding {
            resource_type: resource.resource_type,
            resource_name: Arc::from(&*resource.resource_name),
            pattern_type: resource.pattern_type,
            principal: Arc::from(&*acl.principal),
            host: Arc::from(&*acl.host),
            operation: acl.operation,
            permission_type: acl.permission_type,
        }));
    }
    Ok(acls)
}

/// Returns the source's SCRAM users that have no credential in `image`, ordered by name. The list is empty for a source
/// that has no API for SCRAM users.
///
/// # Errors
/// The DescribeUserScramCredentials request fails.
pub(crate) async fn missing_users(
    image: &MetadataImage,
    source: &Cluster,
) -> Result<Vec<String>, ClusterError> {
    let request = describe_user_scram_credentials::Request { users: None };
    let response = match source.send(SendTo::Any, &request).await {
        Err(ClusterError::Unsupported { .. }) => return Ok(Vec::new()),
        response => response?,
    };
    check(response.error_code, response.error_message.as_deref())?;
    let found = response.results.iter().filter(|entry| entry.error_code == 0);
    let users: BTreeSet<String> = found.map(|entry| entry.user.to_string()).collect();
    Ok(users.into_iter().filter(|user| image.scram.for_user(user).next().is_none()).collect())
}
