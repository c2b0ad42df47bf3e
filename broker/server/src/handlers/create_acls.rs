//! CreateAcls: creates ACLs. Each ACL succeeds or fails independently, unless the request has a deny ACL that denies nothing.

use std::sync::Arc;

use broker_security::context::RequestContext;
use broker_security::{CLUSTER_NAME, Operation, Resource, ResourceType};
use controller::ApiError;
use controller::acl::{AclBinding, DENY, HostPattern, PREFIXED, WILDCARD};
use controller::command::CreateAcls;
use protocol_codec::messages::create_acls::{AclCreation, AclCreationResult, Request, Response};
use protocol_codec::{ErrorCode, StrBytes};

use crate::handlers::submit::{code_and_message, denied, submit};
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let count = request.creations.len();
    if let Err(error) = check_alter_acls(broker, context) {
        return response(vec![Err(error); count]);
    }
    // The allow ACLs of the request may rely on it.
    if let Some(message) = request.creations.iter().find_map(ineffective_denial) {
        return response(vec![Err(ApiError::new(ErrorCode::InvalidRequest, message)); count]);
    }
    let checked: Vec<Result<AclBinding, ApiError>> = request.creations.iter().map(acl).collect();
    let valid: Vec<AclBinding> = checked.iter().filter_map(|acl| acl.clone().ok()).collect();
    let outcomes = submit(broker, context, CreateAcls { acls: valid })
        .await
        .unwrap_or_else(|error| vec![Err(error); count]);
    let mut outcomes = outcomes.into_iter();
    let missing = || Err(ApiError::bare(ErrorCode::UnknownServerError));
    let result = |acl: Result<AclBinding, ApiError>| {
        acl.and_then(|_| outcomes.next().unwrap_or_else(missing))
    };
    response(checked.into_iter().map(result).collect())
}

/// Checks that the client may alter ACLs and that an authorizer is configured.
///
/// # Errors
/// `ClusterAuthorizationFailed` or `SecurityDisabled`.
pub(super) fn check_alter_acls(broker: &Broker, context: &RequestContext) -> Result<(), ApiError> {
    if !broker.allows(context, Operation::Alter, Resource::Cluster) {
        return Err(denied(Resource::Cluster));
    }
    if broker.config().authorizer.is_none() {
        return Err(ApiError::new(ErrorCode::SecurityDisabled, "No Authorizer is configured."));
    }
    Ok(())
}

/// Explains why a deny ACL that Kafka would store can match no request. Kafka's own checks report the other mistakes.
fn ineffective_denial(creation: &AclCreation) -> Option<String> {
    let AclCreation { host, principal, resource_name: name, .. } = creation;
    let (kind, user) = principal.split_once(':').filter(|_| creation.permission_type == DENY)?;
    let is_no_client = match HostPattern::new(host) {
        HostPattern::Invalid => !host.is_empty(),
        HostPattern::Address(address) => address.is_unspecified(),
        HostPattern::Any | HostPattern::Range { .. } => false,
    };
    // A distinguished name has commas too.
    let is_list = user.contains(',') && !user.contains('=');
    let is_no_user = user.is_empty()
        || user.trim() != user
        || is_list
        || user.ends_with('*') && user != WILDCARD;
    let is_topic = creation.resource_type == ResourceType::Topic.code();
    let is_no_resource = match &**name {
        WILDCARD => creation.resource_pattern_type == PREFIXED,
        name => is_topic && name.contains(['*', '?', '+', ',', ' ']),
    };
    let reason = if is_no_client {
        format!("{host} is not the IP address of a client; use an address, a CIDR range or *")
    } else if !["User", "Group"].contains(&kind) || is_no_user {
        format!(
            "no client has the principal \"{principal}\"; use one name in the form User:NAME or Group:NAME"
        )
    } else if is_no_resource {
        format!(
            "no resource matches \"{name}\"; name one resource, or use a prefixed pattern without wildcards"
        )
    } else {
        return None;
    };
    Some(format!("No ACL was created, because a deny ACL would deny nothing: {reason}"))
}

fn acl(creation: &AclCreation) -> Result<AclBinding, ApiError> {
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    let is_cluster = creation.resource_type == ResourceType::Cluster.code();
    if is_cluster && *creation.resource_name != *CLUSTER_NAME {
        return invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}"));
    }
    if creation.resource_name.is_empty() {
        return invalid("Invalid empty resource name".to_owned());
    }
    let text = |text: &StrBytes| Arc::<str>::from(&**text);
    Ok(AclBinding {
        resource_type: creation.resource_type,
        resource_name: text(&creation.resource_name),
        pattern_type: creation.resource_pattern_type,
        principal: text(&creation.principal),
        host: text(&creation.host),
        operation: creation.operation,
        permission_type: creation.permission_type,
    })
}

fn response(results: Vec<Result<(), ApiError>>) -> Response {
    let result = |result: Result<(), ApiError>| {
        // On success Kafka sends an empty message, not null.
        let is_created = result.is_ok();
        let (error_code, error_message) = code_and_message(result);
        let error_message = error_message.or(is_created.then(StrBytes::default));
        AclCreationResult { error_code, error_message }
    };
    Response { results: results.into_iter().map(result).collect(), ..Response::default() }
}
