//! DeleteAcls: deletes the ACLs that match each filter.

use std::sync::Arc;

use broker_security::context::RequestContext;
use controller::ApiError;
use controller::acl::{AclBinding, AclBindingFilter};
use controller::command::DeleteAcls;
use protocol_codec::messages::delete_acls::{
    DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes};

use crate::handlers::create_acls::check_alter_acls;
use crate::handlers::submit::{code_and_message, submit};
use broker_data_plane::broker::Broker;

type AclFilterResult = Result<Vec<AclBinding>, ApiError>;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let count = request.filters.len();
    if let Err(error) = check_alter_acls(broker, context) {
        return response(vec![Err(error); count]);
    }
    let filters = request.filters.iter().map(filter).collect();
    response(
        submit(broker, context, DeleteAcls { filters })
            .await
            .unwrap_or_else(|error| vec![Err(error); count]),
    )
}

fn filter(filter: &DeleteAclsFilter) -> AclBindingFilter {
    let text = |text: &Option<StrBytes>| text.as_deref().map(Arc::from);
    AclBindingFilter {
        resource_type: filter.resource_type_filter,
        resource_name: text(&filter.resource_name_filter),
        pattern_type: filter.pattern_type_filter,
        principal: text(&filter.principal_filter),
        host: text(&filter.host_filter),
        operation: filter.operation,
        permission_type: filter.permission_type,
    }
}

fn response(results: Vec<AclFilterResult>) -> Response {
    let result = |result: AclFilterResult| {
        let (matching_acls, result) = match result {
            Ok(mut acls) => {
                acls.sort_unstable();
                (acls.iter().map(matching).collect(), Ok(()))
            }
            Err(error) => (Vec::new(), Err(error)),
        };
        let (error_code, error_message) = code_and_message(result);
        DeleteAclsFilterResult { error_code, error_message, matching_acls }
    };
    Response { filter_results: results.into_iter().map(result).collect(), ..Response::default() }
}

fn matching(acl: &AclBinding) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        resource_type: acl.resource_type,
        resource_name: StrBytes::from(&*acl.resource_name),
        pattern_type: acl.pattern_type,
        principal: StrBytes::from(&*acl.principal),
        host: StrBytes::from(&*acl.host),
        operation: acl.operation,
        permission_type: acl.permission_type,
        error_code: ErrorCode::None.into(),
        error_message: None,
    }
}
